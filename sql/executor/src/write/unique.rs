//! Unique values: their places are claimed before they are written.
//!
//! As a rule all are free, and one request claims them. Else it goes as in PostgreSQL (manual, 64.5), row after row and
//! index after index, and who waits has what came before and nothing of what comes after:
//!
//! ```text
//! free                                        claimed
//! being inserted, or its row being changed    waited for, then looked at again
//! taken, also if its row is only locked       the end: that is the duplicate which is named
//! ```
//!
//! All that is asked of the present. What a snapshot still shows in a free place is kept aside (`displaced.rs`).

use super::lock_refused;
use super::row::Placed;
use super::writer::Writer;
use crate::displaced::{self, Displaced, OldRow};
use crate::table_code::{IndexCode, TableCode};
use core_domain::hash::{HashMap, HashSet};
use core_domain::{
    IsolationLevel, Key, KvError, LockMode, LockedValue, ReadAt, Timestamp, TxnId, Unlock, Value,
    WaitPolicy,
};
use expr::Needs;
use sql_error::{READ_WRITE_DEPENDENCIES, SqlError, SqlResult};
use std::slice::from_ref;

/// Which keys hold something now, as far as this statement has locked or written them.
#[derive(Clone, Default)]
pub(super) struct Occupied(HashMap<Key, Place>);

#[derive(Clone)]
enum Place {
    /// No snapshot shows anything there.
    Unused,
    Free,
    Taken(Value),
}

impl From<Option<Value>> for Place {
    fn from(value: Option<Value>) -> Self {
        value.map_or(Place::Free, Place::Taken)
    }
}

impl FromIterator<(Key, Option<Value>)> for Occupied {
    fn from_iter<I: IntoIterator<Item = (Key, Option<Value>)>>(keys: I) -> Self {
        Self(keys.into_iter().map(|(key, value)| (key, value.into())).collect())
    }
}

impl Occupied {
    pub fn extend(&mut self, other: Occupied) {
        match self.0.capacity() {
            0 => *self = other,
            _ => self.0.extend(other.0),
        }
    }

    pub fn reserve(&mut self, keys: usize) {
        self.0.reserve(keys);
    }

    pub fn forget(&mut self, key: &Key) {
        self.0.remove(key);
    }

    pub fn knows(&self, key: &Key) -> bool {
        self.0.contains_key(key)
    }

    pub fn set(&mut self, key: Key, value: Option<Value>) {
        self.0.insert(key, value.into());
    }

    /// `key` holds nothing, and was last written at `committed_at`.
    pub fn set_free(&mut self, key: Key, committed_at: Timestamp) {
        let place = if committed_at == Timestamp::ZERO { Place::Unused } else { Place::Free };
        self.0.insert(key, place);
    }

    pub fn get(&self, key: &Key) -> Option<&Value> {
        match self.0.get(key)? {
            Place::Taken(value) => Some(value),
            Place::Unused | Place::Free => None,
        }
    }

    /// Whether somebody may still see a row where `key` holds none.
    pub fn was_used(&self, key: &Key) -> bool {
        matches!(self.0.get(key), Some(Place::Free))
    }
}

impl Writer<'_> {
    /// Those that the entries of unique indexes depend on.
    pub(super) fn unique_columns(&self) -> impl Iterator<Item = usize> {
        self.code.indexes.iter().filter(|own| own.index.unique).flat_map(IndexCode::columns)
    }

    /// Claims where new rows go, as far as the first place that is taken.
    pub(super) async fn claim_places(&self, placed: &[&Placed]) -> SqlResult<Occupied> {
        let keys = exclusive_keys(&self.code, placed.iter().copied());
        self.claim_in_turn(&keys, &HashSet::default()).await
    }

    /// Claims `keys` in their order, as far as the first that another row has. `left`: those of them that the statement's
    /// own rows are about to leave.
    pub(super) async fn claim_in_turn(
        &self,
        mut keys: &[Key],
        left: &HashSet<Key>,
    ) -> SqlResult<Occupied> {
        let mut occupied = Occupied::default();
        let is_taken =
            |found: &Occupied, key: &Key| found.get(key).is_some() && !left.contains(key);
        let mut together = keys.len();
        while !keys.is_empty() {
            let (next, rest) = keys.split_at(together.min(keys.len()));
            match self.try_claim(next).await? {
                Some(found) if !next.iter().any(|key| is_taken(&found, key)) => {
                    occupied.extend(found)
                }
                Some(_) | None => {
                    self.ctx.txn.unlock(next, Unlock::LastRequest).await?;
                    let [key] = next else {
                        together = 1;
                        continue;
                    };
                    match left.contains(key) {
                        true => occupied.extend(self.claim(next.to_vec(), self.ctx.wait()).await?),
                        false => occupied.set(key.clone(), Box::pin(self.await_place(key)).await?),
                    }
                    if is_taken(&occupied, key) {
                        break;
                    }
                }
            }
            (keys, together) = (rest, 2 * together);
        }
        Ok(occupied)
    }

    /// What `key` holds once nobody changes that any more. If nothing, it is claimed.
    async fn await_place(&self, key: &Key) -> SqlResult<Option<Value>> {
        let (txn, wait) = (&self.ctx.txn, self.ctx.wait());
        loop {
            self.ctx.check_cancel()?;
            let found = match self.settled(key, WaitPolicy::NoWait).await {
                Err(error) if error.is_row_locked() => {
                    match txn.multi_get(from_ref(key), ReadAt::Untracked).await?[0] {
                        Some(_) => self.settled(key, wait).await?,
                        // Those who insert one value have their turns in the order of their coming.
                        None => None,
                    }
                }
                found => found?,
            };
            let found = match found {
                Some(found) => found,
                None => {
                    let claimed = self.claim(vec![key.clone()], wait).await?;
                    let Some(found) = claimed.get(key) else { return Ok(None) };
                    // Whoever changes that row may want its index entries, too.
                    txn.unlock(from_ref(key), Unlock::LastRequest).await?;
                    found.clone()
                }
            };
            if let Some(index) = self.code.index_of(key) {
                self.settled(&index.keys.row_key(key, &found)?, wait).await?;
            }
            // Read, since the client learns of it: SERIALIZABLE looks again.
            if let Some(found) = txn.get(key, ReadAt::Latest).await? {
                return Ok(Some(found));
            }
        }
    }

    /// The newest value of `key` at a moment when nobody is changing it.
    pub(super) async fn settled(&self, key: &Key, wait: WaitPolicy) -> SqlResult<Option<Value>> {
        match self.ctx.txn.claim(from_ref(key), LockMode::Unchanged, wait).await?.pop() {
            Some(LockedValue::Locked { value, .. }) => Ok(value),
            Some(LockedValue::Skipped) | None => Err(lock_refused()),
        }
    }

    /// `None`: somebody would have to be waited for. Some of `keys` may be held all the same.
    pub(super) async fn try_claim(&self, keys: &[Key]) -> SqlResult<Option<Occupied>> {
        match self.claim(keys.to_vec(), WaitPolicy::NoWait).await {
            Err(error) if error.is_row_locked() => Ok(None),
            claimed => claimed.map(Some),
        }
    }

    /// Locks places, taken or not, in key order.
    pub(super) async fn claim(&self, mut keys: Vec<Key>, wait: WaitPolicy) -> SqlResult<Occupied> {
        let mut occupied = Occupied::default();
        if keys.is_empty() {
            return Ok(occupied);
        }
        keys.sort_unstable();
        keys.dedup();
        let ctx = self.ctx;
        let locked = ctx.txn.claim(&keys, LockMode::Exclusive, wait).await?;
        let mut freed = Vec::new();
        occupied.reserve(keys.len());
        for (key, locked) in keys.into_iter().zip(locked) {
            let LockedValue::Locked { value, committed_at, .. } = locked else {
                return Err(lock_refused());
            };
            if value.is_none() && committed_at > ctx.snapshot && !ctx.is_displaced(&key) {
                freed.push(key.clone());
            }
            let is_unused = value.is_none() && committed_at == Timestamp::ZERO;
            occupied.0.insert(key, if is_unused { Place::Unused } else { value.into() });
        }
        if let Some(displaced) = &ctx.displaced
            && !freed.is_empty()
            && !ctx.is_provisional
        {
            Box::pin(self.displace(&freed, displaced)).await?;
        }
        Ok(occupied)
    }

    /// Keeps the rows that the snapshot shows in places that were `freed` since.
    async fn displace(&self, freed: &[Key], displaced: &Displaced) -> SqlResult<()> {
        let txn = &self.ctx.txn;
        if txn.summary().sees_hints {
            // Under provisional writes, an entry need not be of the row that it leads to.
            return Err(displaced::changed(&freed[0]).into());
        }
        let mut rows = Vec::new();
        for (key, shown) in freed.iter().zip(txn.multi_get(freed, ReadAt::Untracked).await?) {
            rows.extend(shown.map(|shown| self.code.row_key(key, &shown)).transpose()?);
        }
        let values = txn.multi_get(&rows, ReadAt::Untracked).await?;
        for (key, value) in rows.into_iter().zip(values) {
            let Some(value) = value.filter(|_| !displaced.has(&key)) else { continue };
            let mut row = self.code.decode_all(&value)?;
            let needs = || Needs::columns(self.code.indexes.iter().flat_map(IndexCode::columns));
            self.ctx.values_at(ReadAt::Untracked).fetch_row(&mut row, needs).await?;
            let mut entries = Vec::new();
            for index in &self.code.indexes {
                entries.extend(self.old_entry(index, &row, &key)?.map(|entry| entry.key));
            }
            displaced.keep(&**txn, OldRow { key, value }, entries)?;
        }
        Ok(())
    }

    /// Of the places of new rows, those where a SERIALIZABLE transaction has looked.
    pub(super) fn looked_for(&self, placed: &[Placed]) -> Vec<Key> {
        if self.ctx.txn.options().isolation != IsolationLevel::Serializable {
            return Vec::new();
        }
        let mut keys = exclusive_keys(&self.code, placed);
        keys.retain(|key| self.ctx.txn.has_read(key));
        keys
    }

    /// Whoever has looked for a row, and found none, has to begin anew if there is one by now: it would not insert it.
    ///
    /// # Errors
    /// 40001.
    pub(super) async fn refuse_newer(
        &self,
        mut looked_for: Vec<Key>,
        occupied: &Occupied,
    ) -> SqlResult<()> {
        looked_for.retain(|key| occupied.get(key).is_some());
        if looked_for.is_empty() {
            return Ok(());
        }
        let shown = self.ctx.txn.multi_get(&looked_for, ReadAt::Untracked).await?;
        match looked_for.into_iter().zip(shown).find(|(_, shown)| shown.is_none()) {
            Some((key, _)) => {
                let mut error = SqlError::from(KvError::Conflict { key, other: TxnId(0) });
                error.message = READ_WRITE_DEPENDENCIES.to_owned();
                Err(error)
            }
            None => Ok(()),
        }
    }
}

/// Where another row may be in the way of `placed`.
pub(super) fn exclusive_keys<'p>(
    code: &TableCode,
    placed: impl IntoIterator<Item = &'p Placed>,
) -> Vec<Key> {
    placed.into_iter().flat_map(|place| place.unique_keys(code)).cloned().collect()
}
