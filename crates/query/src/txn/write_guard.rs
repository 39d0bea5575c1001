//! Subjects each commit that changes the cluster's data to the node's [`WriteGuard`](core_domain::standby::WriteGuard).

use super::provisional;
use crate::txn::transaction::Transaction;
use core_domain::standby::needs_guard;
use core_domain::{CommitReceipt, KvError, KvResult};

/// Call it while the writes are still in the buffer.
pub(super) fn guard_buffer(transaction: &Transaction) {
    let has_spilled = transaction.has_spilled();
    let is_needed =
        needs_guard(transaction.state.lock().buffer.iter().map(|(key, _)| key), has_spilled);
    if is_needed {
        guard_commit(transaction);
    }
}

pub(super) fn guard_commit(transaction: &Transaction) {
    if let Some(guard) = transaction.context.write_guard.get() {
        transaction.state.lock().checks.guard_with(guard.clone(), transaction.id());
    }
}

/// A provisional commit asks no other node, so it goes by what this one knows. A node that has reported its pending writes
/// to a fence acknowledges no later one.
pub(super) async fn commit_provisionally(
    transaction: &Transaction,
    copies: usize,
) -> KvResult<CommitReceipt> {
    let is_read_only =
        || transaction.context.write_guard.get().is_some_and(|guard| guard.is_read_only());
    if transaction.has_writes() && is_read_only() {
        return Err(KvError::ReadOnly);
    }
    let receipt = provisional::commit_provisionally(transaction, copies).await?;
    if receipt.hint.is_some() && is_read_only() {
        return Err(KvError::OutcomeUnknown { txn: transaction.id() });
    }
    Ok(receipt)
}
