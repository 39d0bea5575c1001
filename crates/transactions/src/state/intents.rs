//! What is prewritten in one range, as its leader remembers it: the family `lock`, without what is under way.
//!
//! ```text
//! prewrite, resolve ─▶ flight on the keys ─▶ applied: remembered here as it is on disk, and the flight lands
//! ```
//!
//! Whoever evaluates a key waits for its flight first. Whoever reads below the flight sees the key as it was before.

use crate::record::{Intents, LockIntent, WriteIntent};
use crate::request::{ForeignIntent, RangeError};
use core_domain::{Key, KvError, LockMode, Span, Timestamp, TxnId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use storage::{Cf, EngineReader, IterOptions, keyspace};

/// Intents reported at once: who met them finishes them, and looks again.
const REPORTED_MAX: usize = 4096;

/// Only keys with intents. A split leaves those of the right half behind: ask for spans of the range.
#[derive(Debug, Default)]
pub(crate) struct IntentTable(BTreeMap<Key, Intents>);

impl IntentTable {
    pub fn load(reader: &dyn EngineReader, span: &Span) -> Result<Self, KvError> {
        let (lower, upper) = keyspace::span_bounds(span);
        let options = IterOptions { lower: Some(lower), upper, ..IterOptions::default() };
        let mut cursor = reader.iter(Cf::Lock, options);
        let mut table = Self::default();
        cursor.seek_to_first();
        while cursor.valid() {
            let (key, _) = keyspace::decode_key(cursor.key())?;
            table.0.insert(key, Intents::decode(cursor.value())?);
            cursor.next();
        }
        cursor.status()?;
        Ok(table)
    }

    pub fn on(&self, key: &Key) -> Option<&Intents> {
        if self.0.is_empty() { None } else { self.0.get(key) }
    }

    pub fn write_on(&self, key: &Key) -> Option<&WriteIntent> {
        self.on(key)?.write.as_ref()
    }

    pub fn set(&mut self, key: Key, intents: Intents) {
        match intents.is_empty() {
            true => drop(self.0.remove(&key)),
            false => drop(self.0.insert(key, intents)),
        }
    }

    /// Forgets what lies outside of `span`.
    pub fn keep(&mut self, span: &Span) {
        self.0.retain(|key, _| span.contains(key));
    }

    pub fn is_empty_in(&self, span: &Span) -> bool {
        self.within(span).next().is_none()
    }

    /// The lowest timestamp at which one of the writes in `span` may commit.
    pub fn lowest_in(&self, span: &Span) -> Option<Timestamp> {
        self.writes(span).map(|(_, write)| write.min_commit).min()
    }

    /// Writes in `span` that are in somebody's way.
    pub fn writes_in(
        &self,
        span: &Span,
        in_the_way: impl Fn(&WriteIntent) -> bool,
    ) -> Vec<ForeignIntent> {
        let met = self.writes(span).filter(|(_, write)| in_the_way(write));
        met.map(|(key, write)| foreign_write(key, write)).collect()
    }

    /// The keys in `span` that have intents.
    pub fn keys_in(&self, span: &Span) -> impl Iterator<Item = &Key> {
        self.within(span).map(|(key, _)| key)
    }

    /// Writes and locks in `span` of transactions that began before `before`; not all if there are many.
    pub fn before(&self, span: &Span, before: Timestamp) -> Vec<ForeignIntent> {
        let old = self.all(span).filter(|intent| Timestamp(intent.txn.0) < before);
        old.take(REPORTED_MAX).collect()
    }

    /// One write or lock of `txn` in `span`.
    pub fn one_of(&self, span: &Span, txn: TxnId) -> Option<ForeignIntent> {
        self.all(span).find(|intent| intent.txn == txn)
    }

    /// Those of `keys` for which a request in `mode` must wait until a prepared transaction is finished.
    pub fn prepared_among<'k>(
        &self,
        keys: impl Iterator<Item = &'k Key>,
        mode: LockMode,
    ) -> BTreeSet<Key> {
        if self.0.is_empty() {
            return BTreeSet::new();
        }
        keys.filter(|key| self.on(key).is_some_and(|on| on.is_prepared_against(mode)))
            .cloned()
            .collect()
    }

    /// Without the locks of prepared transactions, which need no resolution.
    fn all(&self, span: &Span) -> impl Iterator<Item = ForeignIntent> {
        self.within(span).flat_map(|(key, intents)| {
            let write = intents.write.iter().map(|write| foreign_write(key, write));
            let locks = intents.locks.iter().filter(|lock| !lock.is_prepared());
            write.chain(locks.map(|lock| foreign_lock(key, lock)))
        })
    }

    /// Whether `txn` may lock or write `keys`: after a change of leader, intents are all that is left of the locks
    /// of their transactions.
    ///
    /// # Errors
    /// `Intents` of others in the way.
    pub fn refuse_foreign<'k>(
        &self,
        txn: TxnId,
        keys: impl Iterator<Item = (&'k Key, LockMode)>,
    ) -> Result<(), RangeError> {
        refuse(self.foreign(txn, keys))
    }

    /// Intents of others that keep `txn` from `keys`.
    pub fn foreign<'k>(
        &self,
        txn: TxnId,
        keys: impl Iterator<Item = (&'k Key, LockMode)>,
    ) -> Vec<ForeignIntent> {
        let mut foreign = Vec::new();
        if self.0.is_empty() {
            return foreign;
        }
        for (key, mode) in keys {
            let Some(intents) = self.0.get(key) else { continue };
            let write = intents.write.iter().filter(|write| write.txn != txn);
            foreign.extend(write.map(|write| foreign_write(key, write)));
            let against = |lock: &&LockIntent| lock.txn != txn && lock.mode.conflicts_with(mode);
            foreign
                .extend(intents.locks.iter().filter(against).map(|lock| foreign_lock(key, lock)));
        }
        foreign
    }

    fn writes(&self, span: &Span) -> impl Iterator<Item = (&Key, &WriteIntent)> {
        self.within(span).filter_map(|(key, intents)| Some((key, intents.write.as_ref()?)))
    }

    fn within(&self, span: &Span) -> impl Iterator<Item = (&Key, &Intents)> {
        let upper = match span.end.is_empty() {
            true => Bound::Unbounded,
            false => Bound::Excluded(&span.end),
        };
        let some = !self.0.is_empty() && !span.is_empty();
        some.then(|| self.0.range::<Key, _>((Bound::Included(&span.start), upper)))
            .into_iter()
            .flatten()
    }
}

/// What the disk has on `key`.
pub(crate) fn on_disk(reader: &dyn EngineReader, key: &Key) -> Result<Intents, KvError> {
    let stored = reader.get(Cf::Lock, &keyspace::encode_key(key.as_ref()))?;
    stored.map_or_else(|| Ok(Intents::default()), |stored| Intents::decode(&stored))
}

/// Lets the sender resolve `foreign`, by finding out what became of them. If there are only locks of prepared transactions, that is a conflict.
pub(crate) fn refuse(mut foreign: Vec<ForeignIntent>) -> Result<(), RangeError> {
    let is_prepared = |intent: &ForeignIntent| intent.min_commit == Timestamp::MAX;
    if let Some(first) = foreign.first().filter(|_| foreign.iter().all(is_prepared)) {
        return Err(KvError::Conflict { key: first.key.clone(), other: first.txn }.into());
    }
    foreign.retain(|intent| !is_prepared(intent));
    foreign.truncate(REPORTED_MAX);
    if foreign.is_empty() { Ok(()) } else { Err(RangeError::Intents(foreign)) }
}

fn foreign_lock(key: &Key, lock: &LockIntent) -> ForeignIntent {
    ForeignIntent {
        key: key.clone(),
        txn: lock.txn,
        primary: lock.primary.clone(),
        min_commit: lock.min_commit,
        is_fence: false,
    }
}

pub(crate) fn foreign_write(key: &Key, intent: &WriteIntent) -> ForeignIntent {
    ForeignIntent {
        key: key.clone(),
        txn: intent.txn,
        primary: intent.primary.clone(),
        min_commit: intent.min_commit,
        is_fence: false,
    }
}
