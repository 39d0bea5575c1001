//! The rows that cursors are positioned on, for WHERE CURRENT OF.
//!
//! A row is found by its key, and the transaction may change that key, or delete the row and give the key to another.
//! So writers report these events, and each cursor follows its row:
//!
//! ```text
//! FETCH c                            key 1
//! UPDATE t SET id = 11 WHERE id = 1  key 11
//! SAVEPOINT s; DELETE FROM t         none
//! ROLLBACK TO s                      key 11
//! ```
//!
//! Other transactions cannot do either, because the cursor has locked the row.

use core_domain::{Key, KvSavepoints, SavepointId, SavepointKind};
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// A row that a cursor has fetched.
pub struct CurrentRow {
    fetched_key: Key,
    /// Its later keys, each with a place in the transaction's writes. `None`: it was deleted.
    moves: Mutex<Vec<(u64, Option<Key>)>>,
}

impl CurrentRow {
    /// `None` if the transaction has deleted the row, or moved it to another partition.
    pub fn key(&self) -> Option<Key> {
        self.moves
            .lock()
            .last()
            .map_or_else(|| Some(self.fetched_key.clone()), |(_, to)| to.clone())
    }
}

/// Those of all cursors of a session.
#[derive(Default)]
pub struct CurrentRows(Mutex<Vec<Weak<CurrentRow>>>);

impl CurrentRows {
    /// Follows the row with this key until the result is dropped.
    pub fn follow(&self, fetched_key: Key) -> Arc<CurrentRow> {
        let row = Arc::new(CurrentRow { fetched_key, moves: Mutex::default() });
        let mut all = self.0.lock();
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(&row));
        row
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().iter().all(|row| row.strong_count() == 0)
    }

    /// `txn` has given the row at `from` the key `to`, or else has deleted it.
    pub(crate) fn note_move(&self, from: &Key, to: Option<&Key>, txn: &dyn KvSavepoints) {
        for row in self.0.lock().iter().filter_map(Weak::upgrade) {
            if row.key().as_ref() == Some(from) {
                row.moves.lock().push((txn.savepoint(SavepointKind::Position).0, to.cloned()));
            }
        }
    }

    pub fn rollback_to(&self, savepoint: SavepointId) {
        for row in self.0.lock().iter().filter_map(Weak::upgrade) {
            row.moves.lock().retain(|(place, _)| *place < savepoint.0);
        }
    }
}
