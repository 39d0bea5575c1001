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

use super::idle::Idle;
use super::own_catalog::OwnCatalog;
use super::temporary::TemporaryObjects;
use crate::locks::table_locks::TableGuards;
use crate::server::Server;
use admission::wait_limit;
use catalog::{Catalog, Oid};
use core_domain::{
    IsolationLevel, KvResult, KvTransaction, ReplicationMode, SavepointId, SavepointKind,
    Timestamp, TxnOptions,
};
use datum::TypeContext;
use executor::ddl::AtCommit;
use executor::displaced::Displaced;
use executor::suspended::SuspendedQueries;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// A failed block's rollback is awaited for so long, even if its statement was cancelled or has timed out.
const ROLLBACK_WAIT_MIN: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Block {
    #[default]
    None,
    /// Several statements of one simple query, or a pipeline until Sync.
    Implicit,
    Explicit,
}

#[derive(Default)]
pub(crate) struct Transaction {
    pub block: Block,
    pub failed: bool,
    /// Set by a row stream that failed after its statement had answered.
    pub stream_failed: Arc<AtomicBool>,
    pub kv: Option<Arc<dyn KvTransaction>>,
    /// The task that rolls `kv` back, if the block failed where the session could not wait.
    pub rollback: Option<JoinHandle<()>>,
    /// Of `kv`, if that keeps its snapshot.
    pub displaced: Option<Arc<Displaced>>,
    pub isolation: IsolationLevel,
    pub read_only: bool,
    /// How its writes are replicated; `None`: nothing written yet.
    pub replication: Option<ReplicationMode>,
    /// AS OF SYSTEM TIME: the moment that is read, and how it was asked for.
    pub as_of: Option<Timestamp>,
    pub as_of_text: Option<Arc<str>>,
    pub savepoints: Vec<Savepoint>,
    /// How many cursors it has declared.
    pub cursors: usize,
    pub suspended: SuspendedQueries,
    /// Microseconds since 1970: `now()`.
    pub started_at: i64,
    /// When `transaction_timeout` ends it.
    pub deadline: Option<Instant>,
    /// The session's type context with `now`.
    pub types: Option<Arc<TypeContext>>,
    /// The shared catalog, if this transaction has changed it.
    pub catalog: Option<Arc<OwnCatalog>>,
    /// The session's temporary objects, if this transaction has changed them.
    pub temporary: Option<Option<Arc<TemporaryObjects>>>,
    pub at_commit: AtCommit,
    pub guards: Option<TableGuards>,
    /// The value of `TableLocks::changes` when `kv` began.
    pub table_changes: u64,
    /// By LOCK TABLE: its first query cannot begin anew without giving them back.
    pub has_locked_tables: bool,
    /// When LOCK TABLE last got a strong lock. At every consistency level, it reads nothing older and writes
    /// nothing provisionally from then on.
    pub locked_at: Option<Timestamp>,
    /// What a SERIALIZABLE transaction's statements have named or called.
    pub definitions: BTreeSet<Oid>,
    /// When the transaction last made sure that the known catalog was current, apart from its snapshots.
    pub schema_at: Timestamp,
    /// Up to where its table locks are known to have held.
    pub tables_proved_at: Timestamp,
    pub idle: Idle,
    /// The catalog as of the first snapshot. Once there is one, SET TRANSACTION comes too late.
    pub snapshot_catalog: Option<Arc<Catalog>>,
}

/// A savepoint by name, and what a return to it restores.
pub(crate) struct Savepoint {
    pub name: String,
    pub kv: Option<SavepointId>,
    pub settings_mark: usize,
    /// Of the tables held.
    pub guards_mark: usize,
    pub advisory_mark: usize,
    /// Of notifications and channels.
    pub pending_mark: usize,
    pub cursors_mark: usize,
    pub portals_mark: u64,
    pub analyses_mark: usize,
    pub read_only: bool,
    pub constraints: executor::deferred::Mark,
    pub catalog: Option<Arc<OwnCatalog>>,
    pub temporary: Option<Option<Arc<TemporaryObjects>>>,
    pub at_commit: AtCommit,
}

impl Transaction {
    /// The key-value transaction, begun now if it has not been.
    pub async fn open(&mut self, server: &Arc<Server>) -> KvResult<Arc<dyn KvTransaction>> {
        if let Some(kv) = &self.kv {
            return Ok(kv.clone());
        }
        let (isolation, as_of) = (self.isolation, self.as_of);
        // Of one that only reads, SERIALIZABLE notes nothing: it must never come to write.
        let may_be_lifted = self.has_locked_tables || self.savepoints.iter().any(|s| !s.read_only);
        let read_only = self.read_only && (as_of.is_some() || !may_be_lifted);
        let options = TxnOptions { isolation, read_only, as_of };
        self.table_changes = server.table_locks.changes();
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
    pub fn guards(&mut self, server: &Arc<Server>, owner: u64) -> &mut TableGuards {
        let changes = self.table_changes;
        self.guards.get_or_insert_with(|| TableGuards::new(server.clone(), owner).since(changes))
    }

    /// Returns when the tables are free on all nodes.
    pub async fn release_tables(&mut self) {
        if let Some(guards) = self.guards.take() {
            guards.release().await;
        }
    }

    /// Waits until a rollback in the background has released its row locks.
    pub async fn await_rollback(&mut self) {
        if let Some(task) = self.rollback.take() {
            // The task goes on if the wait is interrupted.
            let _ = Box::pin(wait_limit::within(ROLLBACK_WAIT_MIN, task)).await;
        }
    }

    pub fn is_explicit(&self) -> bool {
        self.block == Block::Explicit
    }
}
