//! Frees the locks of transactions that seem dead.
//!
//! Such a transaction may be alive, and claim its locks from the next leader. So a range with a lock horizon replicates the
//! lapse first (rule 27). Its locks stay until then.

use super::large_writer::waiting_room;
use crate::context::RangeContext;
use crate::lock_table::LockTable;
use crate::node_state::NodeState;
use crate::request::RangeError;
use crate::state::gate::Gate;
use core_domain::{Key, TxnId};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;

/// Transactions whose heartbeats have stopped.
pub(crate) struct Lapses {
    node: Arc<NodeState>,
    txns: Vec<TxnId>,
    /// One whose expiry has passed this has been heard of again, and keeps its locks.
    expired_by: Duration,
}

impl Lapses {
    /// Frees what needs no record now. The future, if there is one, frees the rest.
    pub fn free(
        node: &Arc<NodeState>,
        txns: Vec<TxnId>,
        expired_by: Duration,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let lapses = Self { node: node.clone(), txns, expired_by };
        let pending = lapses.free_unrecorded();
        (!pending.is_empty()).then_some(async move {
            let recorded = pending.iter().map(|(gate, txns)| lapses.record_and_free(gate, txns));
            for error in join_all(recorded).await.into_iter().filter_map(Result::err) {
                tracing::debug!(%error, "expired locks stay until their lapse is replicated");
            }
            lapses.forget_those_without_rows();
        })
    }

    fn is_dead(&self, table: &LockTable, txn: TxnId) -> bool {
        !table.is_alive(txn, self.expired_by)
    }

    /// Returns the ranges that need a record, each with the transactions that have locks there.
    fn free_unrecorded(&self) -> Vec<(Arc<Gate>, Vec<TxnId>)> {
        let mut rows: Vec<(Key, TxnId)> = Vec::new();
        for &txn in &self.txns {
            rows.extend(rows_of(&self.node.locks.lock(), txn).map(|key| (key.clone(), txn)));
        }
        rows.sort_unstable();
        let mut pending = Vec::new();
        if !rows.is_empty() {
            self.node.gates.with_all(|gates| {
                for gate in gates {
                    let mut state = gate.state.lock();
                    let Some(span) = state.locked_span() else { continue };
                    let first = rows.partition_point(|(key, _)| *key < span.start);
                    let count = rows[first..].partition_point(|(key, _)| span.contains(key));
                    let here = rows.drain(first..first + count);
                    if count == 0 || state.allow_unrecorded_lapse() {
                        self.release(here);
                    } else {
                        let mut txns: Vec<TxnId> = here.map(|(_, txn)| txn).collect();
                        txns.sort_unstable();
                        txns.dedup();
                        pending.push((gate.clone(), txns));
                    }
                }
                // Requests have taken these while their range lost its leader.
                self.release(rows.drain(..));
            });
        }
        self.forget_those_without_rows();
        pending
    }

    fn release(&self, rows: impl Iterator<Item = (Key, TxnId)>) {
        let mut table = self.node.locks.lock();
        for (key, txn) in rows {
            if self.is_dead(&table, txn) {
                table.release_keys(txn, [&key]);
            }
        }
    }

    async fn record_and_free(&self, gate: &Arc<Gate>, txns: &[TxnId]) -> Result<(), RangeError> {
        let group = self.node.holders.get().and_then(|holders| holders.group(gate.range));
        let Some(group) = group else { return Ok(()) };
        let range = RangeContext::new(&self.node, &group, gate);
        let admission = range.admit_effects().await?;
        let free = || {
            let mut table = self.node.locks.lock();
            for &txn in txns {
                if self.is_dead(&table, txn) {
                    let is_here = |key: &&Key| admission.descriptor.span.contains(key);
                    let here: Vec<Key> = rows_of(&table, txn).filter(is_here).cloned().collect();
                    table.release_keys(txn, &here);
                }
            }
        };
        range.record_lapses(&admission, txns, free).await.map(drop)
    }

    /// Also ends their waits, and frees their advisory locks.
    fn forget_those_without_rows(&self) {
        let mut table = self.node.locks.lock();
        for &txn in &self.txns {
            if self.is_dead(&table, txn) && rows_of(&table, txn).next().is_none() {
                table.lapse(txn);
            }
        }
    }
}

/// The locks of `txn` that its coordinator could claim.
fn rows_of(table: &LockTable, txn: TxnId) -> impl Iterator<Item = &Key> {
    let room = waiting_room(txn);
    table.keys_of(txn).filter(move |key| !key.is_advisory() && **key != room)
}
