//! What a transaction can do without waiting: no future, no request. Whoever hears `None` asks in the ordinary way,
//! as if nothing had been tried.

use super::Transaction;
use crate::routing::sender::Served;
use core_domain::{Key, LockMode, LockedValue, PointRead, Timestamp, TxnId, Value};
use replication::Leadership;

impl Transaction {
    /// Reads the newest rows of leaders that are trusted, and writes to its buffer.
    fn is_plain(&self) -> bool {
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
            Some((own, at)) => Some(self.shared.point_here(own, at)),
            None => self.shared.try_read_point(key),
        }
    }

    pub(super) fn begin_writing_at_once(&self) -> Option<Timestamp> {
        if !self.is_plain() {
            return None;
        }
        if self.id.get().is_none() {
            let drawn = TxnId(self.shared.sender.try_draw()?.0);
            self.id.get_or_init(|| drawn);
        }
        Some(self.start_at(self.shared.sender.try_draw()?, false, false))
    }

    pub(super) fn lock_at_once(&self, key: &Key, mode: LockMode) -> Option<Value> {
        let id = *self.id.get()?;
        let sender = &self.shared.sender;
        let replica = sender.store.group_at(key)?;
        if !self.is_plain() || !matches!(replica.leadership(), Leadership::Serving { .. }) {
            return None;
        }
        let snapshot = {
            let mut state = self.state.lock();
            if state.locked.contains_key(key) || state.buffer.get(key).is_some() {
                return None;
            }
            state.lock_calls += 1;
            state.snapshot?
        };
        // Before it is held: it is freed whatever comes next.
        self.touch(&replica.descriptor(), key);
        self.note_steps(std::slice::from_ref(key), mode);
        let locked = sender.evaluator().try_lock(&*replica, id, key, mode, snapshot)?;
        self.served(Served { node: sender.node(), ..Served::default() });
        match self.note_lock(key, mode, locked) {
            Ok(LockedValue::Locked { value, .. }) => value,
            Ok(LockedValue::Skipped) | Err(_) => None,
        }
    }
}
