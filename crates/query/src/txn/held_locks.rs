//! What a transaction holds at the leaders of its ranges: its locks.
//!
//! ```text
//! lock ─▶ touch: where to release ─▶ leader ─▶ noted, with the version that was newest
//!    ROLLBACK TO: steps undone, newest first      the end: released wherever touched
//! ```

use super::{advisory, commit, deferred_locks, facts, large, parallel_locks, provisional};
use crate::commit::phases::PART_BYTES_MAX;
use crate::commit::release::{Leftover, Touched};
use crate::registry::UNKNOWN;
use crate::routing::sender::surprise;
use crate::txn::duplicate_locks::LockRequest;
use crate::txn::grants::Release;
use crate::txn::state::{Locking, TxnState};
use crate::txn::transaction::Transaction;
use core_domain::hash::HashMap;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{
    Key, KvError, KvResult, LockMode, LockedValue, ReadSpan, SavepointId, Span, Timestamp, TxnId,
    WaitPolicy,
};
use replication::RangeDescriptor;
use std::sync::atomic::AtomicBool;
use std::time::Instant;
use transactions::{RangeRequest, RangeResponse};

/// A lock, and the newest version when it was taken (protocol.md, rule 3).
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeldLock {
    pub mode: LockMode,
    /// For an advisory lock, the last schema epoch in which it is known to have been held.
    pub seen: Timestamp,
    /// `ForUpdate` was asked for, which `mode` does not tell once the row is written.
    was_for_update: bool,
    /// The number of the call that asked for it last, and what was held before that.
    call: u64,
    before: Option<LockMode>,
}

impl HeldLock {
    pub fn is_for_update(&self) -> bool {
        // It may have been weakened since.
        self.was_for_update && self.mode.covers(LockMode::ForUpdate)
    }
}

/// A lock that was asked for, or asked to be stronger, after a savepoint.
pub(crate) struct LockStep {
    /// The latest one at the time.
    savepoint: SavepointId,
    key: Key,
    /// What was held of the key before.
    before: Option<LockMode>,
}

impl TxnState {
    /// Forgets what was locked since `savepoint`: keys to be freed, and those to be held in a weaker
    /// mode again.
    pub(crate) fn undo_locks(
        &mut self,
        savepoint: SavepointId,
    ) -> (Vec<Key>, Vec<(Key, LockMode)>) {
        let mut before = HashMap::default();
        while let Some(step) = self.lock_steps.pop_if(|step| step.savepoint >= savepoint) {
            // The oldest step of a key is what counts.
            before.insert(step.key, step.before);
        }
        let (mut freed, mut weakened) = (Vec::new(), Vec::new());
        let snapshot = self.snapshot.unwrap_or_default();
        for (key, mode) in before {
            // What it says of the row was seen, and nobody is kept from changing that any more.
            if let (Some(reads), Some(held)) = (&mut self.reads, self.locked.get(&key)) {
                reads.note_key(&key, snapshot.max(held.seen));
            }
            match (mode, self.locked.get_mut(&key)) {
                (Some(mode), Some(held)) => {
                    held.mode = mode;
                    weakened.push((key, mode));
                }
                // Unlocked since.
                (Some(_), None) => {}
                (None, _) => freed.push(key),
            }
        }
        (freed, weakened)
    }

    fn hold(
        &mut self,
        key: &Key,
        mode: LockMode,
        seen: Timestamp,
        was_there: bool,
    ) -> KvResult<()> {
        let call = self.lock_calls;
        let new = HeldLock { mode, seen, was_for_update: false, call, before: None };
        let held = self.locked.entry(key.clone()).or_insert(new);
        if held.call != call {
            (held.call, held.before) = (call, Some(held.mode));
        }
        // A deletion that was seen may have been collected since: the commit looks closer.
        if held.seen != seen && seen != Timestamp::ZERO {
            if held.mode != LockMode::KeyShare || !was_there {
                // The lock was lost in between and somebody else wrote.
                return Err(KvError::Conflict { key: key.clone(), other: UNKNOWN });
            }
            // Others may change the rest of a row whose key is held.
            held.seen = seen;
        }
        held.was_for_update = held.is_for_update() || mode == LockMode::ForUpdate;
        held.mode = held.mode.and(mode);
        Ok(())
    }

    /// How many of `keys`, from the first, go into one request, and by which snapshot it judges them. What was claimed
    /// and written is the transaction's own, however young the deletion below it is.
    pub(super) fn judged_alike(
        &self,
        keys: &[Key],
        snapshot: Timestamp,
    ) -> (usize, Option<Timestamp>) {
        let is_own = |key: &Key| {
            self.locked.get(key).is_some_and(|held| held.seen > snapshot)
                && self.buffer.get(key).is_some()
        };
        let first = is_own(&keys[0]);
        (keys.iter().take_while(|key| is_own(key) == first).count(), (!first).then_some(snapshot))
    }

    /// The leader must find these held, or refuse the request.
    fn held_among(&self, keys: &[Key]) -> Vec<Key> {
        if self.locked.is_empty() || self.locking == Locking::Deferred {
            return Vec::new();
        }
        keys.iter().filter(|key| self.locked.contains_key(*key)).cloned().collect()
    }

    /// Of `keys`, those that are held and not written, and how they are to be held then.
    pub(crate) fn only_hold(&mut self, keys: &[Key]) -> Vec<(Key, LockMode)> {
        let mut weakened = Vec::new();
        for key in keys.iter().filter(|key| self.buffer.get(key).is_none()) {
            if let Some(held) = self.locked.get_mut(key) {
                held.mode = held.mode.unchanging();
                held.was_for_update = held.mode == LockMode::ForUpdate;
                weakened.push((key.clone(), held.mode));
            }
        }
        weakened
    }

    /// Undoes the last call for locks on `keys`: those to be freed, and those to be held in a weaker mode again.
    pub(crate) fn undo_call(&mut self, keys: &[Key]) -> (Vec<Key>, Vec<(Key, LockMode)>) {
        let (mut freed, mut weakened) = (Vec::new(), Vec::new());
        for key in keys {
            let call = self.lock_calls;
            match self.locked.get_mut(key) {
                Some(held) if held.call == call && held.before.is_none() => {
                    if self.buffer.get(key).is_none() {
                        self.locked.remove(key);
                        freed.push(key.clone());
                    }
                }
                Some(held) => {
                    if held.call == call {
                        (held.mode, held.call) = (held.before.unwrap_or(held.mode), 0);
                    }
                    weakened.push((key.clone(), held.mode));
                }
                None => freed.push(key.clone()),
            }
        }
        (freed, weakened)
    }
}

impl Transaction {
    pub(crate) fn touch(&self, descriptor: &RangeDescriptor, key: &Key) {
        let first = {
            let mut state = self.state.lock();
            let first = state.touched.is_empty();
            state
                .touched
                .entry(descriptor.range)
                .or_insert_with(|| Touched { key: key.clone(), generation: descriptor.generation });
            first
        };
        if first {
            self.context.registry.register(self.id(), self.me.clone());
        }
    }

    /// The snapshot by which [`lock`](core_domain::KvLocks::lock) judges.
    pub(super) fn conflict_snapshot(&self) -> Option<Timestamp> {
        self.options.isolation.keeps_snapshot().then(|| self.state.lock().snapshot).flatten()
    }

    /// A newer version than `snapshot`'s is a conflict.
    pub(crate) async fn lock_all(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
        snapshot: Option<Timestamp>,
    ) -> KvResult<Vec<LockedValue>> {
        if let [key] = keys
            && let Some(locked) = self.lock_at_once(key, mode, |_| true)
        {
            return match locked {
                Ok(locked) => Ok(vec![locked]),
                Err(error) => Err(Box::pin(self.name_the_other(error)).await),
            };
        }
        Box::pin(self.request_locks(keys, mode, wait, snapshot)).await
    }

    async fn request_locks(
        &self,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
        snapshot: Option<Timestamp>,
    ) -> KvResult<Vec<LockedValue>> {
        self.running()?;
        self.refuse_past("lock")?;
        if self.is_provisional() {
            return provisional::look(self, keys).await;
        }
        if deferred_locks::defers_locks(self)
            && let Some(noted) =
                Box::pin(deferred_locks::note_deferred_locks(self, keys, mode, wait)).await?
        {
            return Ok(noted);
        }
        self.ensure_id().await?;
        if matches!(wait, WaitPolicy::Wait(_)) {
            parallel_locks::release_expected(self).await?;
        }
        let waited_before = {
            let mut state = self.state.lock();
            state.lock_calls += 1;
            state.guarantee.waited
        };
        let started = Instant::now();
        if self.bulk.get().is_some() {
            Box::pin(large::settle_keys(self, keys)).await?;
        }
        let mut answers = Vec::with_capacity(keys.len());
        if !self.context.closed.is_alone()
            && let Some(locked) =
                Box::pin(parallel_locks::lock_in_parallel(self, keys, mode, wait, snapshot)).await?
        {
            self.note_locks(keys, mode, locked, &mut answers).await?;
        }
        while answers.len() < keys.len() {
            let left = &keys[answers.len()..];
            let descriptor = self.context.sender.locate(&left[0]).await?;
            let run = left.iter().take_while(|key| descriptor.span.contains(key)).count().max(1);
            let (run, snapshot) = match snapshot {
                Some(snapshot) => self.state.lock().judged_alike(&left[..run], snapshot),
                None => (run, None),
            };
            self.note_steps(&left[..run], mode);
            let Some(locked) =
                self.lock_in_range(&descriptor, &left[..run], mode, wait, snapshot).await?
            else {
                continue;
            };
            self.note_locks(left, mode, locked, &mut answers).await?;
        }
        // Whatever it was for.
        self.state.lock().guarantee.waited = waited_before + started.elapsed();
        if keys.first().is_some_and(Key::is_advisory) {
            Box::pin(advisory::note_advisory_grant(self, started)).await?;
        }
        Ok(answers)
    }

    async fn note_locks(
        &self,
        keys: &[Key],
        mode: LockMode,
        locked: Vec<LockedValue>,
        answers: &mut Vec<LockedValue>,
    ) -> KvResult<()> {
        if locked.len() > 1 && mode != LockMode::Unchanged {
            let held = &mut self.state.lock().locked;
            // Some of the keys may be held already.
            held.reserve(locked.len().saturating_sub(held.len()));
        }
        for (key, locked) in keys.iter().zip(locked) {
            match self.note_lock(key, mode, locked) {
                Ok(locked) => answers.push(locked),
                Err(error) => return Err(Box::pin(self.name_the_other(error)).await),
            }
        }
        Ok(())
    }

    /// `None` if the keys must be located and asked for again.
    pub(super) async fn lock_in_range(
        &self,
        descriptor: &RangeDescriptor,
        keys: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
        snapshot: Option<Timestamp>,
    ) -> KvResult<Option<Vec<LockedValue>>> {
        self.touch(descriptor, &keys[0]);
        commit::allocate_floor_beside(self, descriptor);
        let held = self.state.lock().held_among(keys);
        let sending = LockRequest::new(self, keys, mode);
        let witnesses = sending.witnesses(&descriptor.span)?;
        self.note_steps(&witnesses, mode);
        let all = [keys, &witnesses].concat();
        let request = RangeRequest::Lock { txn: self.id(), keys: all, held, mode, wait, snapshot };
        let answer = self.ask_noting(descriptor, request, &sending.is_repeated).await;
        let counts = sending.finish();
        let (mut values, stamp) = match answer?.filter(|_| counts) {
            Some(RangeResponse::Locked(values)) => (values, Timestamp::ZERO),
            Some(RangeResponse::Stamped { values, stamp }) => (values, stamp),
            Some(other) => return Err(surprise("a lock", &other)),
            None => return Ok(None),
        };
        let (asked, got) = (keys.len() + witnesses.len(), values.len());
        if got != asked {
            let text = format!("rule 3: {got} answers to a request for {asked} locks");
            return Err(KvError::Internal(text));
        }
        if stamp != Timestamp::ZERO {
            let grants = &mut self.state.lock().grants;
            if grants.take_overtaken(keys, stamp) {
                return Ok(None);
            }
            for (key, locked) in keys.iter().chain(&witnesses).zip(&values) {
                grants.note(key, mode, locked, stamp);
            }
        }
        for (witness, locked) in witnesses.iter().zip(values.drain(keys.len()..)) {
            self.note_lock(witness, mode, locked)?;
        }
        Ok(Some(values))
    }

    /// Remembers what is about to be locked, if there is a savepoint: a request that fails or is given
    /// up may have locked some of it.
    pub(crate) fn note_steps(&self, keys: &[Key], mode: LockMode) {
        if mode == LockMode::Unchanged {
            return;
        }
        let mut state = self.state.lock();
        let Some(savepoint) = state.buffer.last_savepoint() else { return };
        for key in keys {
            let before = state.locked.get(key).map(|held| held.mode);
            if before.is_none_or(|before| !before.covers(mode)) {
                state.lock_steps.push(LockStep { savepoint, key: key.clone(), before });
            }
        }
    }

    /// Remembers a lock; own writes lie over the committed value.
    pub(crate) fn note_lock(
        &self,
        key: &Key,
        mode: LockMode,
        locked: LockedValue,
    ) -> KvResult<LockedValue> {
        let LockedValue::Locked { value, committed_at, there_since } = locked else {
            return Ok(locked);
        };
        facts::report_lock(self, key, mode);
        let mut state = self.state.lock();
        if state.ended {
            return Err(KvError::Aborted { txn: self.id() });
        }
        state.newest_met = state.newest_met.max(committed_at);
        if mode != LockMode::Unchanged {
            state.hold(key, mode, committed_at, value.is_some())?;
        }
        if key.is_advisory() {
            state.confirmed.get_or_insert_with(Instant::now);
            // Its holder reads and writes nothing, and may live as long as its session.
            state.held = None;
            if let Some(held) = state.locked.get_mut(key) {
                held.seen = held.seen.max(there_since);
            }
        }
        let value = match state.buffer.get(key) {
            Some(own) => own.clone(),
            None => value,
        };
        Ok(LockedValue::Locked { value, committed_at, there_since })
    }

    /// The commit of a transaction without writes: each leader checks its locks in the request that releases them. All
    /// were held when this was called, which is the commit point.
    ///
    /// # Errors
    /// `LockLost`. The caller releases the rest.
    pub(crate) async fn release_if_held(&self) -> KvResult<()> {
        if is_planted(PlantedBug::ReadersCommitWithLostLocks) {
            return Ok(());
        }
        let mut all: Vec<(Key, LockMode)> = {
            let state = self.state.lock();
            state.locked.iter().map(|(key, held)| (key.clone(), held.mode)).collect()
        };
        all.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let mut left = &all[..];
        while let Some((first, _)) = left.first() {
            let descriptor = self.context.sender.locate(first).await?;
            let in_range = left.partition_point(|(key, _)| descriptor.span.contains(key));
            let mut bytes = 0;
            let fits = |(key, _): &&(Key, LockMode)| {
                bytes += key.len();
                bytes <= PART_BYTES_MAX
            };
            let count = left[..in_range].iter().take_while(fits).count().max(1);
            let is_last = count >= in_range;
            let request = RangeRequest::CheckLocks {
                txn: self.id(),
                locks: left[..count].to_vec(),
                // Not the leader's own span: after a merge that has locks which are yet to be checked.
                release: is_last.then(|| descriptor.span.clone()),
            };
            if self.ask(&descriptor, request).await?.is_none() {
                continue;
            }
            left = &left[count..];
            let touched = &mut self.state.lock().touched;
            let is_unsplit = |at: &Touched| at.generation == descriptor.generation;
            if is_last && touched.get(&descriptor.range).is_some_and(is_unsplit) {
                touched.remove(&descriptor.range);
            }
        }
        Ok(())
    }

    /// Releases the locks on those of `keys` that are not written.
    pub(super) async fn unlock_unwritten(&self, keys: &[Key]) -> KvResult<()> {
        self.running()?;
        if keys.is_empty() || self.is_provisional() {
            return Ok(());
        }
        parallel_locks::release_expected(self).await?;
        // What is being asserted is held, until that is done.
        let _turn = match advisory::has_advisory_locks(self) {
            true => Some(self.turn.lock().await),
            false => None,
        };
        let unwritten: Vec<Key> = {
            let mut state = self.state.lock();
            let unwritten = keys.iter().filter(|key| state.buffer.get(key).is_none());
            let unwritten: Vec<Key> = unwritten.cloned().collect();
            for key in &unwritten {
                state.locked.remove(key);
            }
            if state.confirmed.is_some() && !state.locked.keys().any(Key::is_advisory) {
                state.confirmed = None;
            }
            unwritten
        };
        self.release_keys(unwritten).await
    }

    /// Gives back what the last call for locks has added on `keys`.
    pub(super) async fn undo_last_request(&self, keys: &[Key]) -> KvResult<()> {
        parallel_locks::release_expected(self).await?;
        let (freed, weakened) = self.state.lock().undo_call(keys);
        self.release_keys(freed).await?;
        self.weaken_keys(weakened).await
    }

    pub(crate) async fn release_keys(&self, keys: Vec<Key>) -> KvResult<()> {
        if deferred_locks::defers_locks(self) {
            return Ok(());
        }
        let request = |keys| RangeRequest::ReleaseKeys { txn: self.id(), keys };
        self.state.lock().grants.forget(&keys);
        let release = Release::new(self);
        self.ask_each_range(keys, |key| key, request, &release.is_repeated).await?;
        release.finish();
        Ok(())
    }

    /// Holds keys in weaker modes again.
    pub(crate) async fn weaken_keys(&self, locks: Vec<(Key, LockMode)>) -> KvResult<()> {
        if deferred_locks::defers_locks(self) {
            return Ok(());
        }
        let request = |locks| RangeRequest::WeakenKeys { txn: self.id(), locks };
        self.state.lock().grants.weaken(&locks);
        let release = Release::new(self);
        self.ask_each_range(locks, |(key, _)| key, request, &release.is_repeated).await?;
        release.finish();
        Ok(())
    }

    /// Reads one key in each range that the commit will need. Those of blind writes may never have been
    /// asked for anything.
    pub(crate) async fn ask_leaders(&self) -> KvResult<()> {
        let keys: Vec<Key> = {
            let state = self.state.lock();
            let written = state.buffer.iter().map(|(key, _)| key);
            written.chain(state.locked.keys().filter(|key| !key.is_advisory())).cloned().collect()
        };
        if keys.is_empty() {
            return Ok(());
        }
        let places = self.context.sender.locate_all(keys).await?.into_iter();
        let at = self.context.oracle.draw().await?;
        let request = |keys| RangeRequest::Get { keys, at };
        let keys = places.map(|(_, key)| key).collect();
        self.ask_each_range(keys, |key| key, request, &AtomicBool::new(false)).await
    }

    /// Where locks were asked for, by the ranges' keys alone.
    pub(crate) fn touched(&self) -> Leftover {
        let touched = self.state.lock().touched.values().cloned().collect();
        Leftover { touched, locked: Vec::new() }
    }
}

impl Transaction {
    /// A lock was lost and somebody wrote: finds out who.
    pub(crate) async fn name_the_other(&self, error: KvError) -> KvError {
        let KvError::Conflict { key, other: UNKNOWN } = &error else { return error };
        let since = self.state.lock().locked.get(key).map(|held| held.seen).unwrap_or_default();
        match self.writer_since(key, since).await {
            Some(other) => KvError::Conflict { key: key.clone(), other },
            None => error,
        }
    }

    /// Who has written `key` after `since`; `None`: nobody, or its leader does not say.
    pub(crate) async fn writer_since(&self, key: &Key, since: Timestamp) -> Option<TxnId> {
        let at = self.context.oracle.draw().await.ok()?;
        let reads = vec![ReadSpan { span: Span::point(key.clone()), since }];
        let request = RangeRequest::Validate { txn: self.id(), at, reads, passed: Vec::new() };
        match self.context.sender.at_key(key, request).await {
            Err(KvError::Conflict { other, .. }) => Some(other),
            Ok(_) | Err(_) => None,
        }
    }
}
