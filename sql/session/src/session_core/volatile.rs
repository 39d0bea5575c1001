//! The `now()` and the sequence values of a transaction behind a proxy, which its replay on another node gets again.

use super::SessionCore;
use catalog::Oid;
use executor::sequence::Origin;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// A transaction that takes more values is not replayed.
const VALUES_MAX: usize = 10_000;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct SequenceValue {
    pub sequence: Oid,
    pub value: i64,
    pub origin: Origin,
}

/// What a transaction has taken since its last report.
#[derive(Serialize, Deserialize)]
pub(crate) struct Piece {
    pub started_at: i64,
    /// The number of values in its earlier pieces.
    pub offset: usize,
    pub values: Vec<SequenceValue>,
}

#[derive(Default)]
pub(crate) struct Volatile {
    /// By the running transaction, each with whether it was replayed.
    taken: Vec<(SequenceValue, bool)>,
    /// How many of them the proxy has. `None`: it lacks `now()` too.
    reported: Option<usize>,
    replayed_start: Option<i64>,
    to_replay: VecDeque<SequenceValue>,
}

impl Volatile {
    /// Pieces that do not continue the first are ignored.
    pub fn replay(&mut self, pieces: Vec<Piece>) {
        self.replayed_start = pieces.first().map(|piece| piece.started_at);
        for piece in pieces {
            if Some(piece.started_at) == self.replayed_start && piece.offset == self.to_replay.len()
            {
                self.to_replay.extend(piece.values);
            }
        }
    }

    /// Returns the new transaction's `now()`.
    pub fn start_transaction(&mut self, now: i64) -> i64 {
        self.taken.clear();
        self.reported = None;
        self.replayed_start.take().unwrap_or_else(|| {
            self.to_replay.clear();
            now
        })
    }

    pub fn is_complete(&self) -> bool {
        self.taken.len() < VALUES_MAX
    }

    pub fn take_piece(&mut self, started_at: i64) -> Option<Piece> {
        let before = self.reported.replace(self.taken.len());
        let offset = before.unwrap_or(0);
        let values = self.taken.iter().skip(offset).map(|(value, _)| *value).collect();
        (before != self.reported).then_some(Piece { started_at, offset, values })
    }

    fn note(&mut self, value: SequenceValue, is_replayed: bool) {
        if self.is_complete() {
            self.taken.push((value, is_replayed));
        }
    }
}

impl SessionCore {
    /// The value that the transaction has got from `sequence` at this point before it moved.
    pub(crate) fn replay_value(&self, sequence: Oid) -> Option<SequenceValue> {
        let mut volatile = self.proxied.get()?.volatile.lock();
        let at = volatile.to_replay.iter().position(|value| value.sequence == sequence)?;
        let value = volatile.to_replay.remove(at)?;
        volatile.note(value, true);
        Some(value)
    }

    pub(crate) fn has_values_to_replay(&self) -> bool {
        self.proxied.get().is_some_and(|proxied| !proxied.volatile.lock().to_replay.is_empty())
    }

    pub(crate) fn record_value(&self, value: SequenceValue) {
        if let Some(proxied) = self.proxied.get() {
            proxied.volatile.lock().note(value, false);
        }
    }

    /// The transaction's first statement runs again, and its client has seen none of its values.
    pub(crate) fn rewind_values(&self) {
        let Some(proxied) = self.proxied.get() else { return };
        let volatile = &mut *proxied.volatile.lock();
        let kept = volatile.reported.unwrap_or(0);
        for (value, _) in volatile.taken.drain(kept..).rev().filter(|(_, replayed)| *replayed) {
            volatile.to_replay.push_front(value);
        }
    }
}
