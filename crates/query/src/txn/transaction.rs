//! The handle of a transaction: its identity, its beginning, and its end without a commit.
//!
//! ```text
//! begin ─▶ statement ─▶ reads at the snapshot, own writes on top
//!                    └▶ locks at leaders, each with the version that it found
//!                    └▶ writes, buffered
//!       ─▶ commit (commit.rs) or rollback; dropping the handle rolls back in the background
//! ```
//!
//! A transaction's id is its start timestamp. It gets one only when it first locks or writes, and has a virtual id until then.

use crate::commit::bulk::{Bulk, roll_back_bulk};
use crate::commit::release::{Leftover, release};
use crate::txn::TxnContext;
use crate::txn::grants::Grants;
use crate::txn::state::TxnState;
use core_domain::{
    CommitGate, CommitPoint, Key, KvError, KvResult, NodeId, TxnId, TxnOptions, TxnStatus,
    WaitLimit, out_of_line,
};
use parking_lot::Mutex;
use placement::Epoch;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use transactions::TXN_EXPIRY;

/// What a transaction holds in memory unless told otherwise. Beyond that, it spills.
const MEMORY_BYTES_MAX: u64 = 256 << 20;
/// Set in virtual ids, and in no timestamp.
const VIRTUAL_ID_FLAG: u64 = 1 << 63;
/// The low bits of a virtual id count a node's transactions. The node's id is above them.
const VIRTUAL_ID_COUNTER_BITS: u32 = 40;
static VIRTUAL_ID_COUNTER: AtomicU64 = AtomicU64::new(0);

pub(crate) struct Transaction {
    pub(super) context: Arc<TxnContext>,
    pub(super) id: OnceLock<TxnId>,
    /// Stands for `id` until that is set. Other nodes may see it, as the holder of a table lock.
    pub(super) virtual_id: TxnId,
    pub(super) options: TxnOptions,
    began: Instant,
    pub(super) me: Weak<Transaction>,
    pub(super) state: Mutex<TxnState>,
    /// Set when the first part is written ahead of the commit.
    pub(super) bulk: OnceLock<Arc<Bulk>>,
    pub(super) memory_bytes_max: AtomicU64,
    /// A majority confirms what leaders answer.
    pub(super) by_quorum: AtomicBool,
    /// Set if writes are provisional: the number of other nodes that must have a copy.
    pub(super) provisional: OnceLock<usize>,
    pub(super) fence_wait_limit: OnceLock<Arc<dyn WaitLimit>>,
    pub(super) commit_gate: OnceLock<Arc<dyn CommitGate>>,
    /// Keeps the renewal of advisory locks from overlapping their release.
    pub(super) turn: tokio::sync::Mutex<()>,
}

impl Transaction {
    /// # Errors
    /// `options.as_of` lies in the future, or the oracle is needed to tell and is unavailable.
    pub(crate) async fn begin(
        context: &Arc<TxnContext>,
        options: TxnOptions,
    ) -> KvResult<Arc<Self>> {
        let held = match options.as_of {
            None => context.snapshots.hold(),
            Some(past) => context.snapshots.hold_past(past),
        };
        if let Some(past) = options.as_of
            && context.oracle.last_drawn().is_none_or(|(drawn, _)| past > drawn)
            && context.sender.edge().is_none_or(|edge| past > edge.position())
            && past > context.oracle.draw().await?
        {
            return Err(KvError::Internal("a snapshot from the future was asked for".into()));
        }
        Ok(Self::new(context.clone(), options, held))
    }

    pub(super) fn new(
        context: Arc<TxnContext>,
        options: TxnOptions,
        held: Arc<Epoch>,
    ) -> Arc<Self> {
        let number = VIRTUAL_ID_COUNTER.fetch_add(1, Ordering::Relaxed);
        let virtual_id = virtual_id(context.sender.node(), number);
        Arc::new_cyclic(|me| Self {
            context,
            id: OnceLock::new(),
            virtual_id,
            options,
            began: Instant::now(),
            me: me.clone(),
            bulk: OnceLock::new(),
            memory_bytes_max: AtomicU64::new(MEMORY_BYTES_MAX),
            by_quorum: AtomicBool::new(false),
            provisional: OnceLock::new(),
            fence_wait_limit: OnceLock::new(),
            commit_gate: OnceLock::new(),
            turn: tokio::sync::Mutex::default(),
            state: Mutex::new(TxnState::new(options, held)),
        })
    }

    pub(crate) fn id(&self) -> TxnId {
        *self.id.get().unwrap_or(&self.virtual_id)
    }

    /// Allocates the start timestamp, unless the transaction has one.
    pub(crate) async fn ensure_id(&self) -> KvResult<()> {
        if self.id.get().is_none() {
            let drawn = TxnId(self.context.oracle.draw().await?.0);
            self.id.get_or_init(|| drawn);
        }
        Ok(())
    }

    /// Rule 28: call it before the first request of a commit that is decided at `primary`. `None` for provisional writes.
    pub(super) async fn pass_commit_gate(&self, primary: Option<&Key>) -> KvResult<()> {
        let Some(gate) = self.commit_gate.get() else { return Ok(()) };
        gate.admit(primary.map(|key| CommitPoint { txn: self.id(), primary: key.clone() })).await
    }

    pub(crate) fn remember_rollback(&self) {
        self.remember_end(TxnStatus::RolledBack);
    }

    /// For a transaction that leaves no status record.
    pub(crate) fn remember_end(&self, status: TxnStatus) {
        if let Some(id) = self.id.get() {
            self.context.registry.remember_end(*id, status);
        }
    }

    pub(crate) fn memory_bytes_max(&self) -> u64 {
        self.memory_bytes_max.load(Ordering::Relaxed)
    }

    pub(crate) fn age(&self) -> Duration {
        self.began.elapsed()
    }

    pub(crate) fn running(&self) -> KvResult<()> {
        let mut state = self.state.lock();
        if state.confirmed.is_some_and(|at| at.elapsed() >= TXN_EXPIRY) {
            // The leaders may have given its advisory locks to others.
            state.ended = true;
        }
        match state.ended {
            true => Err(KvError::Aborted { txn: self.id() }),
            false => Ok(()),
        }
    }

    pub(crate) fn is_by_quorum(&self) -> bool {
        self.by_quorum.load(Ordering::Relaxed)
    }

    pub(crate) fn is_provisional(&self) -> bool {
        self.provisional.get().is_some()
    }

    /// Undoes what has reached leaders. After the end of the transaction, it only releases the locks that are left.
    pub(super) async fn roll_back(&self) {
        let ended = self.state.lock().ended;
        if !ended {
            self.remember_rollback();
        }
        if let Some(bulk) = self.bulk.get().filter(|_| !ended) {
            out_of_line(|| roll_back_bulk(&self.context.commit, self.id(), bulk)).await;
        }
        let left = self.end();
        if !left.touched.is_empty() {
            release(&self.context.commit, self.id(), left).await;
        }
    }

    /// Ends the transaction. Only the first call returns locks to release.
    pub(crate) fn end(&self) -> Leftover {
        let mut state = self.state.lock();
        state.ended = true;
        state.buffer.clear();
        state.lock_steps.clear();
        state.grants = Grants::default();
        (state.held, state.held_id) = (None, None);
        Leftover {
            touched: std::mem::take(&mut state.touched).into_values().collect(),
            locked: std::mem::take(&mut state.locked).into_keys().collect(),
        }
    }
}

fn virtual_id(node: NodeId, number: u64) -> TxnId {
    let counter = number & ((1 << VIRTUAL_ID_COUNTER_BITS) - 1);
    TxnId(VIRTUAL_ID_FLAG | (node.0 << VIRTUAL_ID_COUNTER_BITS) | counter)
}

impl Drop for Transaction {
    fn drop(&mut self) {
        let undecided = !self.state.get_mut().ended;
        let left = self.end();
        if let Some(id) = self.id.get() {
            self.context.registry.unregister(*id);
        }
        if left.touched.is_empty() {
            return;
        }
        if undecided {
            self.remember_rollback();
        }
        // Without a runtime the process is ending, and the locks with it.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let (context, id) = (self.context.clone(), self.id());
            let bulk = self.bulk.get().filter(|_| undecided).cloned();
            runtime.spawn(async move {
                if let Some(bulk) = bulk {
                    out_of_line(|| roll_back_bulk(&context.commit, id, &bulk)).await;
                }
                release(&context.commit, id, left).await;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn virtual_ids_are_unique_in_a_cluster() {
        let names = [(1, 0), (1, 1), (2, 0), (2, 1), (9, (1 << VIRTUAL_ID_COUNTER_BITS) - 1)];
        let names = names.map(|(node, number)| virtual_id(NodeId(node), number));
        assert!(names.is_sorted_by(|a, b| a < b), "{names:?}");
        assert!(names.iter().all(|name| name.0 >= VIRTUAL_ID_FLAG));
    }
}
