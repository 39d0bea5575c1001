//! What a transaction can do without waiting: no future, no request. Whoever hears `None` asks in the ordinary way,
//! as if nothing had been tried.

use super::guesses;
use crate::txn::transaction::Transaction;
use core_domain::probes::CodeProbe;
use core_domain::{
    Key, KvResult, LockMode, LockedValue, PointRead, ScanOptions, Span, SpansPage, Timestamp,
    TxnId, Value,
};
use replication::Leadership;
use transactions::{KeyUse, ScanRef};

impl Transaction {
    /// Reads the newest rows of leaders that are trusted, and writes to its buffer.
    pub(super) fn is_plain(&self) -> bool {
        !self.options.isolation.keeps_snapshot()
            && self.options.as_of.is_none()
            && self.bulk.get().is_none()
            && !self.is_provisional()
            && !self.is_by_quorum()
            && self.running().is_ok()
    }

    pub(super) fn get_at_once(&self, key: &Key) -> Option<PointRead> {
        if !self.is_plain() {
            return None;
        }
        let own = {
            let state = self.state.lock();
            // Nobody else has changed it since the snapshot before: it is locked.
            state.buffer.get(key).cloned().map(|own| (own, state.snapshot.unwrap_or_default()))
        };
        match own {
            Some((own, at)) => Some(self.context.leader_reads.point_here(own, at)),
            None => self.context.leader_reads.try_read_point(key),
        }
    }

    pub(super) fn begin_writing_at_once(&self) -> Option<Timestamp> {
        if !self.is_plain() {
            return None;
        }
        if self.id.get().is_none() {
            let drawn = TxnId(self.context.sender.try_draw()?.0);
            self.id.get_or_init(|| drawn);
        }
        Some(self.start_at(self.context.sender.try_draw()?, false, false))
    }

    pub(super) fn lock_row_at_once(&self, key: &Key, mode: LockMode) -> Option<Value> {
        let (snapshot, own) = {
            let state = self.state.lock();
            (state.snapshot?, state.buffer.get(key).map(Option::is_some))
        };
        let is_shown = |locked: &LockedValue| match locked {
            LockedValue::Locked { value, there_since, .. } => {
                own.unwrap_or(value.is_some()) && *there_since <= snapshot
            }
            LockedValue::Skipped => false,
        };
        match self.lock_at_once(key, mode, is_shown)?.ok()? {
            LockedValue::Locked { value, .. } => value,
            LockedValue::Skipped => None,
        }
    }

    pub(super) fn claim_at_once(&self, key: &Key) -> Option<Timestamp> {
        let own = self.state.lock().buffer.get(key).map(Option::is_some);
        let is_free = |locked: &LockedValue| matches!(locked, LockedValue::Locked { value, .. } if !own.unwrap_or(value.is_some()));
        match self.lock_at_once(key, LockMode::Exclusive, is_free)?.ok()? {
            LockedValue::Locked { committed_at, .. } => Some(committed_at),
            LockedValue::Skipped => None,
        }
    }

    /// As a request for the lock, if this node leads the key and its newest committed version is `acceptable`.
    pub(crate) fn lock_at_once(
        &self,
        key: &Key,
        mode: LockMode,
        acceptable: impl FnOnce(&LockedValue) -> bool,
    ) -> Option<KvResult<LockedValue>> {
        let id = *self.id.get()?;
        let sender = &self.context.sender;
        let replica = sender.store.group_at(key)?;
        if !self.is_plain() {
            return None;
        }
        if !matches!(replica.leadership(), Leadership::Serving { .. }) {
            return guesses::guess_lock(self, &replica, key, mode, acceptable);
        }
        let held = {
            let mut state = self.state.lock();
            // Its lock needs a witness, which only a request takes.
            if state.duplicates.as_ref().is_some_and(|duplicates| duplicates.contains(key)) {
                return None;
            }
            state.lock_calls += 1;
            state.locked.get(key).map(|held| held.mode)
        };
        // Before it is held: it is freed whatever comes next.
        self.touch(&replica.descriptor(), key);
        self.note_steps(std::slice::from_ref(key), mode);
        let (locked, stamp) =
            sender.evaluator().try_lock(&*replica, id, key, (mode, held), acceptable)?;
        if stamp != Timestamp::ZERO {
            let grants = &mut self.state.lock().grants;
            if grants.take_overtaken(std::slice::from_ref(key), stamp) {
                return None;
            }
            grants.note(key, mode, &locked, stamp);
        }
        self.served_here();
        Some(self.note_lock(key, mode, locked))
    }

    /// The commit timestamp of the row that a follower here shows under `key`, as of the schema epoch or later.
    pub(super) fn find_at_follower(&self, key: &Key) -> Option<Timestamp> {
        let sender = &self.context.sender;
        let follower = sender.store.group_at(key)?;
        if follower.leadership() != Leadership::Follower || self.bulk.get().is_some() {
            return None;
        }
        let epoch = self.context.oracle.catalog_changed();
        let found = sender.evaluator().try_get_closed(&*follower, key, epoch)?.1?;
        let (snapshot, mut state) = (self.conflict_snapshot(), self.state.lock());
        let is_shown = found.value.is_some()
            && state.buffer.get(key).is_none()
            && snapshot.is_none_or(|snapshot| found.commit <= snapshot);
        CodeProbe::ParentFoundNearby.reach_if(is_shown);
        is_shown.then(|| state.newest_met = state.newest_met.max(found.commit))?;
        Some(found.commit)
    }

    /// As a request for the committed value at `at`, if this node leads the key.
    pub(crate) fn read_at_once(&self, key: &Key, at: Timestamp) -> Option<Option<Value>> {
        let read = || self.context.sender.try_get(key, at, KeyUse::Query);
        Some(self.read_here(at, read)?.and_then(|(_, value)| value))
    }

    /// The same for keys that are all in one range.
    pub(super) fn read_many_at_once(
        &self,
        keys: &[Key],
        at: Timestamp,
    ) -> Option<Vec<Option<Value>>> {
        self.read_here(at, || self.context.sender.try_get_many(keys, at))
    }

    /// The same for a page of spans that are all in one range.
    pub(super) fn scan_at_once(
        &self,
        spans: &[Span],
        options: &ScanOptions,
        at: Timestamp,
    ) -> Option<SpansPage> {
        let ScanOptions { reverse, rows_max, bytes_max, .. } = *options;
        let scan = ScanRef { spans, at, reverse, rows_max, bytes_max, pushdown: None };
        self.read_here(at, || self.context.sender.try_scan(scan))
    }

    /// Tries `read` at a leader on this node, unless a read at `at` needs more than the committed rows under its lease.
    fn read_here<T>(&self, at: Timestamp, read: impl FnOnce() -> Option<T>) -> Option<T> {
        let needs_request = {
            let state = self.state.lock();
            state.near.is_some() || state.checks_reads_at(at)
        };
        if self.bulk.get().is_some() || self.is_by_quorum() || needs_request {
            return None;
        }
        let answer = read()?;
        self.served_here();
        Some(answer)
    }
}
