//! Locks on intervals, made of ordinary key locks (Gray et al., "Granularity of Locks in a Shared Data Base").
//!
//! The positions of each group form a tree in which a node has four children. A writer locks the nodes that make up its
//! interval exclusively, and their ancestors in share mode. Two writers conflict exactly if their intervals overlap.
//!
//! ```text
//!                    0..15 S                        the interval 3..8
//!      0..3 S      4..7 X      8..11 S    12..15
//!   0  1  2  3 X             8 X  9 10 11
//! ```

use crate::execution::ExecContext;
use core_domain::{Key, KvError, LockMode, SavepointKind, WaitPolicy};
use plan::access::inverted::{Interval, TermKeys};
use sql_error::SqlResult;
use std::collections::BTreeMap;

const CHILD_BITS: u32 = 2;

/// Locks that are to be taken together.
#[derive(Default)]
pub(super) struct IntervalLocks(BTreeMap<Key, LockMode>);

impl IntervalLocks {
    pub fn add(&mut self, group: &TermKeys, interval: Interval) {
        let mut nodes = vec![(0_u8, Interval::ALL)];
        while let Some((depth, node)) = nodes.pop() {
            if node.last < interval.first || interval.last < node.first {
                continue;
            }
            // Inverted, because zero bytes take twice the room in a key.
            let key = group.prefix_of(&[&[depth][..], &(!node.first).to_be_bytes()].concat());
            if interval.first <= node.first && node.last <= interval.last {
                self.0.insert(key, LockMode::Exclusive);
                continue;
            }
            self.0.entry(key).or_insert(LockMode::Share);
            let reach = (node.last - node.first) >> CHILD_BITS;
            let starts = (0..1 << CHILD_BITS).map(|child| node.first + child * (reach + 1));
            nodes.extend(starts.map(|first| (depth + 1, Interval { first, last: first + reach })));
        }
    }

    /// Takes two requests if all are free. Otherwise it waits in key order, so that two callers cannot deadlock.
    pub async fn acquire(&self, ctx: &ExecContext) -> SqlResult<()> {
        let before = ctx.txn.savepoint(SavepointKind::Locks);
        if self.try_all(LockMode::Share, ctx).await?
            && self.try_all(LockMode::Exclusive, ctx).await?
        {
            return Ok(());
        }
        ctx.txn.release_since(before).await?;
        for (mode, keys) in self.runs() {
            ctx.txn.claim(&keys, mode, ctx.wait()).await?;
        }
        Ok(())
    }

    async fn try_all(&self, mode: LockMode, ctx: &ExecContext) -> SqlResult<bool> {
        let keys: Vec<Key> =
            self.0.iter().filter(|(_, own)| **own == mode).map(|(key, _)| key.clone()).collect();
        if keys.is_empty() {
            return Ok(true);
        }
        match ctx.txn.claim(&keys, mode, WaitPolicy::NoWait).await {
            Ok(_) => Ok(true),
            Err(KvError::LockNotAvailable { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Consecutive keys with the same mode.
    fn runs(&self) -> Vec<(LockMode, Vec<Key>)> {
        let all: Vec<_> = self.0.iter().collect();
        let runs = all.chunk_by(|a, b| a.1 == b.1);
        runs.map(|run| (*run[0].1, run.iter().map(|(key, _)| (*key).clone()).collect())).collect()
    }
}
