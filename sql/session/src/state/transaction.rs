//! The transaction a session is in.
//!
//! ```text
//!            begin_implicit        BEGIN
//!   None ───────────────▶ Implicit ──────▶ Explicit      a failed statement sets `failed`
//!    ▲  ◀── end_implicit ────┘                 │          until ROLLBACK or ROLLBACK TO
//!    └────────── COMMIT, ROLLBACK ─────────────┘
//! ```
//!
//! In `None` every statement is its own transaction and may be executed again from its start when
//! it loses a race. The key-value transaction is begun by the first statement that needs one.

use super::deferred_locks::DeferredLocks;
use super::own_catalog::OwnCatalog;
use super::temporary::TemporaryObjects;
use crate::prepared::VersionedPlan;
use crate::server::Server;
use crate::session_core::SessionCore;
use admission::wait_limit;
use catalog::temporary::is_temporary;
use catalog::{Catalog, Oid};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{
    CommitCheck, ConsistencyLevel, IsolationLevel, KvResult, KvTransaction, ReplicationMode,
    SavepointId, SavepointKind, Timestamp, TxnId, TxnOptions, out_of_line,
};
use datum::TypeContext;
use ddl::AtCommit;
use executor::displaced::Displaced;
use executor::large_objects::Descriptors;
use executor::suspended::{Suspended, SuspendedQueries};
use locks::{TableCheck, TableGuards};
use parking_lot::Mutex;
use plan::Planned;
use settings::Effective;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use syntax::locks::TableLockMode;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// A failed block's rollback is awaited for so long, even if its statement was cancelled or has timed out.
const ROLLBACK_WAIT_MIN: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Block {
    #[default]
    None,
    /// Several statements of one simple query, or a pipeline until Sync.
    Implicit,
    Explicit,
}

#[derive(Default)]
pub struct Transaction {
    pub block: Block,
    pub(crate) failed: bool,
    /// Set by a row stream that failed after its statement had answered.
    pub(crate) stream_failed: Arc<AtomicBool>,
    pub kv: Option<Arc<dyn KvTransaction>>,
    /// The task that rolls `kv` back, if the block failed where the session could not wait.
    pub(crate) rollback: Option<JoinHandle<()>>,
    /// Of `kv`, if that keeps its snapshot.
    pub(crate) displaced: Option<Arc<Displaced>>,
    pub isolation: IsolationLevel,
    pub(crate) read_only: bool,
    /// How its writes are replicated; `None`: nothing written yet.
    pub(crate) replication: Option<ReplicationMode>,
    /// AS OF SYSTEM TIME: the moment that is read, and how it was asked for.
    pub as_of: Option<Timestamp>,
    pub(crate) as_of_text: Option<Arc<str>>,
    pub savepoints: Vec<Savepoint>,
    /// How many cursors it has declared.
    pub(crate) cursors: usize,
    pub(crate) suspended: SuspendedQueries,
    pub(crate) large_objects: Descriptors,
    /// Microseconds since 1970: `now()`.
    pub(crate) started_at: i64,
    /// When `transaction_timeout` ends it.
    pub(crate) deadline: Option<Instant>,
    /// The session's type context with `now`.
    pub(crate) types: Option<Arc<TypeContext>>,
    /// The shared catalog, if this transaction has changed it.
    pub(crate) catalog: Option<Arc<OwnCatalog>>,
    /// The session's temporary objects, if this transaction has changed them.
    pub(crate) temporary: Option<Option<Arc<TemporaryObjects>>>,
    pub at_commit: AtCommit,
    pub(crate) guards: Option<TableGuards>,
    pub(crate) deferred_locks: Option<Arc<DeferredLocks>>,
    /// The value of `TableLocks::changes` when `kv` began.
    pub(crate) table_changes: u64,
    /// By LOCK TABLE: its first query cannot begin anew without giving them back.
    pub(crate) has_locked_tables: bool,
    /// When LOCK TABLE last got a strong lock. At every consistency level, it reads nothing older and writes
    /// nothing provisionally from then on.
    pub(crate) locked_at: Option<Timestamp>,
    /// What a SERIALIZABLE transaction's statements have named or called.
    pub(crate) definitions: BTreeSet<Oid>,
    /// When the transaction last made sure that the known catalog was current, apart from its snapshots.
    pub(crate) schema_at: Timestamp,
    /// Up to where its table locks are known to have held.
    pub(crate) tables_proved_at: Timestamp,
    pub(crate) idle: Idle,
    /// The catalog as of the first snapshot. Once there is one, SET TRANSACTION comes too late.
    pub(crate) snapshot_catalog: Option<Arc<Catalog>>,
    /// Behind a proxy: the client's messages if the commit succeeds.
    pub(crate) reply: Option<Vec<u8>>,
    /// The client's COMMIT is ending it, without AND CHAIN.
    pub(crate) is_plain_commit: bool,
    /// It stands for a block that was lost with its node.
    pub(crate) loss: Option<Loss>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Loss {
    /// The client takes the block for intact.
    Unreported,
    Reported,
}

/// A savepoint by name, and what a return to it restores.
pub struct Savepoint {
    pub name: String,
    pub kv: Option<SavepointId>,
    pub(crate) settings_mark: usize,
    /// Of the tables held.
    pub(crate) guards_mark: usize,
    pub(crate) deferred_locks: Option<Arc<DeferredLocks>>,
    pub(crate) advisory_mark: usize,
    /// Of notifications and channels.
    pub(crate) pending_mark: usize,
    pub(crate) cursors_mark: usize,
    pub(crate) portals_mark: u64,
    pub(crate) large_objects_mark: u64,
    pub(crate) analyses_mark: usize,
    pub(crate) read_only: bool,
    pub constraints: executor::deferred::Mark,
    pub catalog: Option<Arc<OwnCatalog>>,
    pub(crate) temporary: Option<Option<Arc<TemporaryObjects>>>,
    pub at_commit: AtCommit,
}

impl Transaction {
    /// The key-value transaction, begun now if it has not been.
    pub(crate) async fn open(&mut self, server: &Server) -> KvResult<Arc<dyn KvTransaction>> {
        if let Some(kv) = &self.kv {
            return Ok(kv.clone());
        }
        let (isolation, as_of) = (self.isolation, self.as_of);
        // Of one that only reads, SERIALIZABLE notes nothing: it must never come to write.
        let may_be_lifted = self.has_locked_tables || self.savepoints.iter().any(|s| !s.read_only);
        let read_only = self.read_only && (as_of.is_some() || !may_be_lifted);
        let options = TxnOptions { isolation, read_only, as_of };
        self.table_changes = server.locks.tables().changes();
        let kv = server.kv.begin(options).await?;
        server.opened(&kv);
        self.kv = Some(kv.clone());
        self.displaced = isolation.keeps_snapshot().then(Arc::default);
        // Savepoints made before have nothing to undo: they are at the start.
        if self.savepoints.iter().any(|s| s.kv.is_none()) {
            let start = kv.savepoint(SavepointKind::Writes);
            for savepoint in &mut self.savepoints {
                savepoint.kv.get_or_insert(start);
            }
        }
        Ok(kv)
    }

    /// What the transaction holds of tables.
    pub(crate) fn guards(&mut self, server: &Server, owner: u64) -> &mut TableGuards {
        let changes = self.table_changes;
        self.guards
            .get_or_insert_with(|| TableGuards::new(server.locks.clone(), owner).since(changes))
    }

    /// Returns when the tables are free on all nodes.
    pub(crate) async fn release_tables(&mut self) {
        self.deferred_locks = None;
        if let Some(guards) = self.guards.take() {
            guards.release().await;
        }
    }

    /// Waits until a rollback in the background has released its row locks.
    pub(crate) async fn await_rollback(&mut self) {
        if let Some(task) = self.rollback.take() {
            // The task goes on if the wait is interrupted.
            let _ = out_of_line(|| wait_limit::within(ROLLBACK_WAIT_MIN, task)).await;
        }
    }

    pub fn is_explicit(&self) -> bool {
        self.block == Block::Explicit
    }

    pub fn has_failed(&self) -> bool {
        self.failed || self.stream_failed.load(Ordering::Acquire)
    }

    /// Whether nothing of the block has happened yet: its first statement may be executed again.
    pub(crate) fn is_untouched(&self) -> bool {
        self.kv.is_none()
            && self.snapshot_catalog.is_none()
            && self.catalog.is_none()
            && self.temporary.is_none()
    }

    pub(crate) fn idle_state(&self) -> &'static str {
        match (self.block, self.has_failed()) {
            (Block::Explicit, true) => "idle in transaction (aborted)",
            (Block::Explicit, false) => "idle in transaction",
            (Block::None | Block::Implicit, _) => "idle",
        }
    }

    /// The running transaction is known by this id from now on, also to those who wait for its tables or
    /// advisory locks: a circle that runs through its rows as well would not be found otherwise.
    pub(crate) fn go_by(&mut self, core: &SessionCore, id: TxnId) {
        core.txn_id.store(id.0, Ordering::Relaxed);
        if let Some(guards) = &mut self.guards {
            guards.rename(id.0);
        }
    }

    pub(crate) fn find_savepoint(&self, name: &str) -> SqlResult<usize> {
        self.savepoints
            .iter()
            .rposition(|s| s.name == name)
            .ok_or_else(|| SqlError::new("3B001", format!("savepoint \"{name}\" does not exist")))
    }

    pub(crate) fn tables_held(&self) -> usize {
        self.guards.as_ref().map_or(0, TableGuards::mark)
    }

    pub(crate) fn table_locks_held(&self) -> &[(u32, TableLockMode)] {
        self.guards.as_ref().map(TableGuards::locks).unwrap_or_default()
    }

    /// What remains to be proved of the weak locks, if there are any.
    pub(crate) fn table_check(&self, txn: &dyn KvTransaction) -> Option<TableCheck> {
        Some(self.guards.as_ref()?.check(txn.id())?.after(self.idle.released_at()))
    }

    pub(crate) fn has_unproved_locks(&self, at: Timestamp) -> bool {
        at > self.tables_proved_at
            && !is_planted(PlantedBug::OwnChangeProvesNothing)
            && self.guards.as_ref().is_some_and(|guards| guards.relies_before(at))
    }

    /// A statement is about to use a schema that changed at `changed`, after earlier statements. If that change missed
    /// one of their locks, the transaction must not see both schemas, even if it never writes.
    pub(crate) async fn prove_tables(
        &mut self,
        txn: &dyn KvTransaction,
        changed: Timestamp,
    ) -> SqlResult<()> {
        if self.has_unproved_locks(changed)
            && let Some(check) = self.table_check(txn)
        {
            check.verify(changed).await?;
            self.tables_proved_at = changed;
        }
        Ok(())
    }

    pub(crate) fn note_definition(&mut self, oid: Oid) {
        if self.isolation == IsolationLevel::Serializable && !is_temporary(oid) {
            self.definitions.insert(oid);
        }
    }

    pub(crate) fn note_definitions(&mut self, planned: &Planned) {
        let relations = planned.uses.iter().map(|used| &used.relation);
        for oid in relations.chain(&planned.routines).chain(&planned.types) {
            self.note_definition(*oid);
        }
    }

    pub(crate) fn finishable(&self) -> impl Iterator<Item = Suspended> {
        self.suspended.finishable(self.savepoints.last().and_then(|newest| newest.kv))
    }

    /// `query` belongs to `plan`, which has just begun.
    pub(crate) fn keep_suspended(&mut self, query: &Suspended, plan: &VersionedPlan) {
        let acts = plan.calls_routines || plan.planned.acts_until_end;
        let began =
            self.kv.as_ref().filter(|_| acts).map(|kv| kv.savepoint(SavepointKind::Position));
        self.suspended.add(query, &plan.read_tables, began);
    }

    pub(crate) fn refuse_provisional(&self) -> SqlResult<()> {
        match self.replication {
            Some(ReplicationMode::Provisional) => {
                let what = "NOTIFY in a transaction whose writes are provisional";
                Err(SqlError::unsupported(what)
                    .with_hint("A transaction that begins with NOTIFY writes through Raft."))
            }
            Some(ReplicationMode::Quorum) | None => Ok(()),
        }
    }

    pub(crate) fn keeps_a_snapshot(&self, core: &SessionCore) -> bool {
        self.isolation.keeps_snapshot()
            || self.as_of.is_some()
            || self.replication == Some(ReplicationMode::Provisional)
            || self.large_objects.may_keep_snapshot()
            || core.has_exported_snapshot.load(Ordering::Relaxed)
            || is_planted(PlantedBug::IdleTransactionHoldsGarbage)
    }

    pub(crate) fn asks_leaders(&self, effective: &Effective) -> bool {
        effective.consistency == ConsistencyLevel::Strong
            || self.replication == Some(ReplicationMode::Quorum)
    }

    /// Whether a block's next statement reads what is committed by now.
    pub(crate) fn reads_newest(&self, effective: &Effective) -> bool {
        !self.isolation.keeps_snapshot()
            && effective.consistency == ConsistencyLevel::Strong
            && !self.has_failed()
    }

    /// As every statement of a block holds what it has read.
    pub(crate) fn holds_read_tables(&mut self, plan: &VersionedPlan) -> bool {
        let Some(guards) = &mut self.guards else { return false };
        plan.read_tables.iter().all(|table| guards.hold_now(*table, TableLockMode::AccessShare))
    }
}

pub fn lost_transaction() -> SqlError {
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, "the transaction was lost with its node")
        .with_detail("The session has moved to another node, where the transaction could not be replayed. It has committed nothing.")
        .with_hint("The transaction might succeed if retried.")
}

pub fn failed_block() -> SqlError {
    SqlError::new(
        "25P02",
        "current transaction is aborted, commands ignored until end of transaction block",
    )
}

/// The rounds of one transaction.
#[derive(Default)]
pub(crate) struct Idle {
    /// Statements do not put it off, or a transaction of many short ones would never have a round.
    pub next_round: Mutex<Option<Instant>>,
    pub released_at: Mutex<Timestamp>,
}

impl Idle {
    /// The table locks have held until then, and older versions may be gone. Zero before the first round.
    pub fn released_at(&self) -> Timestamp {
        *self.released_at.lock()
    }
}
