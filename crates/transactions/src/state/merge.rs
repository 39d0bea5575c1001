//! What a merge does to the state that transactions have in the two ranges (rule 10).
//!
//! | State | After the merge |
//! |---|---|
//! | Versions, intents, status records | Stored by key, so they stay. The leader reads the intents again. |
//! | Records of large transactions, fences, the lock horizon | Stored beside a range's first key: moved to the left range's, and combined |
//! | Locks | Kept by key on the node that leads both ranges, so they stay |
//! | `max_ts`, pushes | The leader starts again above a fresh timestamp, as under rule 2 |
//! | Closed timestamp | The lower of the two, on every replica |
//! | Garbage collection thresholds | Kept per node, so they stay |

use super::fences::Fences;
use super::hidden::{self, Hidden};
use crate::lock_horizon::LockHorizon;
use core_domain::{Key, KvResult};
use replication::EngineOp;
use storage::{EngineReader, WriteBatch};

/// Moves the records of the range that begins at `right` to the one that begins at `left`. Part of apply, so it looks
/// at nothing but the applied state.
pub(crate) fn merge_records(
    reader: &dyn EngineReader,
    batch: &mut WriteBatch,
    left: &Key,
    right: &Key,
) -> KvResult<()> {
    let mut ops = Fences::merge(reader, left, right)?;
    ops.extend(LockHorizon::merge(reader, left, right)?);
    let mut of_left = hidden::load(reader, left)?;
    for (txn, record) in hidden::load(reader, right)? {
        ops.push(EngineOp { value: None, ..record.op(right, txn) });
        let combined = match of_left.remove(&txn) {
            Some(other) => combine(other, record),
            None => record,
        };
        ops.push(combined.op(left, txn));
    }
    ops.into_iter().for_each(|op| op.stage(batch));
    Ok(())
}

/// The record of a large transaction that has one in both ranges: the one that has come further.
///
/// A split copies records to a half that may have none of the versions, and is then never told the outcome. So an open
/// record says nothing against any other. A transaction that is prepared on one side only takes its commit timestamp
/// after it has prepared the merged range, and so above every read of the other side.
fn combine(left: Hidden, right: Hidden) -> Hidden {
    let progress = |record: &Hidden| match record {
        Hidden::Open | Hidden::Committing(_) => (0, 0),
        // Readers must ask from the lower of two timestamps on.
        Hidden::Prepared { min_commit, .. } => (1, u64::MAX - min_commit.0),
        Hidden::RolledBack => (2, 0),
        Hidden::Committed(_) => (3, 0),
    };
    std::cmp::max_by_key(left, right, progress)
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::{Timestamp, TxnId};
    use storage::{CrashEngine, Engine};

    #[test]
    fn a_large_transaction_keeps_its_most_advanced_record() {
        let (left, right) = (Key::from(&b"a"[..]), Key::from(&b"m"[..]));
        let prepared = |at| Hidden::Prepared { primary: left.clone(), min_commit: Timestamp(at) };
        let committed = || Hidden::Committed(Timestamp(9));
        let cases = [
            (None, Hidden::Open, Hidden::Open),
            (Some(committed()), Hidden::Open, committed()),
            (Some(prepared(5)), committed(), committed()),
            (Some(Hidden::Open), prepared(5), prepared(5)),
            (Some(prepared(3)), prepared(5), prepared(3)),
            (Some(Hidden::RolledBack), prepared(5), Hidden::RolledBack),
        ];
        for (on_left, on_right, expected) in cases {
            let (engine, txn) = (CrashEngine::new(), TxnId(7));
            let mut batch = WriteBatch::new();
            let ops = on_left.map(|record| record.op(&left, txn)).into_iter();
            ops.chain([on_right.op(&right, txn)]).for_each(|op| op.stage(&mut batch));
            engine.write(batch, false).unwrap();

            let mut batch = WriteBatch::new();
            merge_records(&engine, &mut batch, &left, &right).unwrap();
            engine.write(batch, false).unwrap();
            let merged = hidden::load(&engine, &left).unwrap();
            assert_eq!(merged[&txn].op(&left, txn), expected.op(&left, txn));
            assert!(hidden::load(&engine, &right).unwrap().is_empty());
        }
    }
}
