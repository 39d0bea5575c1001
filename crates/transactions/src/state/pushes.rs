//! Pushed transactions, in the memory of their primary's leader (rule 5).

use core_domain::{Timestamp, TxnId};
use std::collections::HashMap;

/// Pushes that a leader remembers one by one.
const PUSHES_MAX: usize = 1024;

/// Which transactions must commit above what.
#[derive(Default)]
pub(crate) struct Pushes {
    /// For everybody.
    floor: Timestamp,
    of: HashMap<TxnId, Timestamp>,
}

impl Pushes {
    /// Everything pushed so far was pushed below `floor`.
    pub fn start_above(&mut self, floor: Timestamp) {
        self.floor = self.floor.max(floor);
        self.of.clear();
    }

    pub fn push(&mut self, txn: TxnId, above: Timestamp) {
        if self.of.len() >= PUSHES_MAX {
            let highest = self.of.values().copied().max().unwrap_or_default();
            self.start_above(highest);
        }
        let pushed = self.of.entry(txn).or_default();
        *pushed = above.max(*pushed);
    }

    /// `txn` must not commit at this or below.
    pub fn against(&self, txn: TxnId) -> Timestamp {
        self.of.get(&txn).copied().unwrap_or_default().max(self.floor)
    }

    /// If `txn` must not commit at `commit`, the timestamp that it has to exceed.
    pub fn refusal(&self, txn: TxnId, commit: Timestamp) -> Option<Timestamp> {
        let above = self.against(txn);
        (commit <= above).then_some(above)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pushes_are_never_forgotten_however_many() {
        let mut pushes = Pushes::default();
        assert_eq!(pushes.against(TxnId(1)), Timestamp::ZERO);
        pushes.push(TxnId(1), Timestamp(50));
        pushes.push(TxnId(1), Timestamp(40));
        assert_eq!(pushes.against(TxnId(1)), Timestamp(50));
        for txn in 0..3 * PUSHES_MAX as u64 {
            pushes.push(TxnId(100 + txn), Timestamp(60 + txn));
        }
        assert!(pushes.of.len() <= PUSHES_MAX);
        for txn in 0..3 * PUSHES_MAX as u64 {
            assert!(pushes.against(TxnId(100 + txn)) >= Timestamp(60 + txn));
        }
    }
}
