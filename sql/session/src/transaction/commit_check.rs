//! A commit proves what its transaction relied on (rule 22). This module gathers the checks:
//!
//! ```text
//! tables, with their indexes, constraints, triggers and policies   `sql/locks/src/table/proofs.rs`
//! what SERIALIZABLE has used: routines, types, relations           `used_definitions.rs`
//! sequences                                                        `sequence_checks.rs`
//! advisory locks                                                   `sql/locks/src/advisory.rs`
//! ```
//!
//! A table lock counts from the first statement that relies on it:
//!
//! ```text
//! statement   lock its tables ─▶ snapshot, current plan ─▶ no recorded lock in the way? ─▶ rely on the locks
//!                  ▲                                          │ wait for its holder
//!                  └──────────────────────────────────────────┘
//! COMMIT      no conflicting lock was recorded since
//! ```

use super::begin::snapshot_schema;
use super::{lock_table, sequence_checks, settle, used_definitions};
use crate::prepared::VersionedPlan;
use crate::state::Session;
use crate::state::transaction::Transaction;
use catalog::Catalog;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{
    CommitCheck, ConsistencyLevel, IsolationLevel, KvTransaction, Timestamp, out_of_line,
};
use executor::execution::ExecContext;
use locks::Requester;
use plan::Plan;
use settings::Effective;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Session {
    /// Replaces a statement's `error` by 40001 if a schema change has missed one of the transaction's locks. The error may
    /// follow from that change, which the transaction should not have seen.
    pub(crate) async fn blame_lost_table_lock(&mut self, error: &mut SqlError) {
        let changed = self.server.catalog.last_change();
        let is_transient =
            matches!(error.sqlstate.get(..2), Some("08" | "40" | "53" | "57" | "58"));
        if is_transient || !self.txn.has_unproved_locks(changed) {
            return;
        }
        let Some(kv) = self.txn.kv.clone() else { return };
        let (core, limits) = (self.core.clone(), self.limits());
        let proved = tokio::select! {
            biased;
            proved = self.txn.prove_tables(&*kv, changed) => proved,
            _ = core.limit_reached(limits) => return,
        };
        if let Some(lost) =
            proved.err().filter(|lost| lost.sqlstate == sqlstate::SERIALIZATION_FAILURE)
        {
            *error = lost;
        }
    }
}

/// For a statement that has begun with a current plan. Returns false if it has waited for a lock, and must begin again.
///
/// # Errors
/// What ends a lock wait.
pub(crate) async fn rely_on_tables(
    session: &mut Session,
    plan: &VersionedPlan,
    ctx: &ExecContext,
) -> SqlResult<bool> {
    session.txn.note_definitions(&plan.planned);
    let writes = matches!(plan.planned.plan, Plan::Write(_));
    session.core.statement_writes.store(writes, Ordering::Release);
    if session.txn.has_unproved_locks(session.server.catalog.last_change()) {
        out_of_line(|| {
            session
                .txn
                .prove_tables(&*ctx.txn, snapshot_schema::schema_since(&session.server, plan))
        })
        .await?;
    }
    let Some(guards) = session.txn.guards.as_mut().filter(|guards| guards.has_unused()) else {
        return Ok(true);
    };
    if ctx.is_provisional || session.txn.as_of.is_some() {
        return Ok(true);
    }
    // A kept snapshot may be older than the catalog that the plan follows.
    let mut at = ctx.snapshot.max(session.txn.schema_at);
    if plan.planned.plan.writes() {
        at = at.max(Timestamp(ctx.txn.id().0));
    } else if ctx.txn.statement().guarantee.served != ConsistencyLevel::Strong {
        // Such a read may be stale anyway, and must not need the system range. The lock counts from the first write.
        return Ok(true);
    }
    if guards.try_rely(at) {
        return Ok(true);
    }
    Ok(out_of_line(|| rely_after_waiting(session, &*ctx.txn, at, true)).await?.is_none())
}

/// `None` if no recorded lock is in the way, so that the transaction relies on its locks from `at` on. Otherwise whether
/// it has waited for one.
pub(super) async fn rely_after_waiting(
    session: &mut Session,
    txn: &dyn KvTransaction,
    at: Timestamp,
    may_wait: bool,
) -> SqlResult<Option<bool>> {
    let limits = session.limits();
    if session.txn.guards.is_none() {
        return Ok(None);
    }
    let (server, core) = (session.server.clone(), session.core.clone());
    let requester = Requester { manager: &server.locks, txn, core: &*core, limits, may_wait };
    let guards = session.txn.guards(&server, txn.id().0);
    let waited = guards.outwait_recorded(at, requester).await?;
    CodeProbe::RecordedLockAwaited.reach_if(waited.is_some());
    match waited {
        None => guards.rely(at),
        Some(true) => lock_table::reload_catalog(session).await.map(drop)?,
        Some(false) => {}
    }
    Ok(waited)
}

/// What may wait or fail before the commit. Returns the catalog that the commit will store, if the schema changes.
pub(super) async fn prepare_commit(session: &mut Session) -> SqlResult<Option<Arc<Catalog>>> {
    if session.txn.deferred_locks.is_some() {
        out_of_line(|| settle::settle(session)).await?;
    }
    if session.txn.has_locked_tables {
        out_of_line(|| lock_table::confirm_table_locks(&session.txn)).await?;
    }
    if session.core.advisory.is_in_use() {
        out_of_line(|| session.core.advisory.prove()).await?;
    }
    if session.txn.catalog.is_none() {
        return Ok(None);
    }
    let catalog = out_of_line(|| session.write_catalog()).await?;
    if let Some((job, kv)) = session.job.as_ref().zip(session.txn.kv.as_deref()) {
        out_of_line(|| job.commit_with(kv, session.txn.at_commit.keeps_staged)).await?;
    }
    Ok(catalog)
}

/// The last step before the commit, when everything is written.
///
/// # Errors
/// 40001 from a check that needs no commit timestamp.
pub(super) async fn add_commit_checks(session: &Session) -> SqlResult<()> {
    let Some(kv) = session.txn.kv.as_deref() else { return Ok(()) };
    sequence_checks::check_sequences_at_commit(session, kv);
    if is_planted(PlantedBug::TruncatedReadsAreValid)
        && session.txn.isolation == IsolationLevel::Serializable
    {
        return Ok(());
    }
    used_definitions::check_definitions_at_commit(session, kv)?;
    // A standalone query commits at its snapshot, for which the advisory locks are proved already.
    if session.core.advisory.is_in_use() && (kv.summary().has_writes || session.txn.is_explicit()) {
        session.core.advisory.check_at_commit(kv);
    }
    check_tables_at_commit(&session.txn, &session.effective, kv).await
}

async fn check_tables_at_commit(
    txn: &Transaction,
    effective: &Effective,
    kv: &dyn KvTransaction,
) -> SqlResult<()> {
    if is_planted(match txn.catalog {
        Some(_) => PlantedBug::OwnChangeProvesNothing,
        None => PlantedBug::TableLocksProveNothing,
    }) {
        return Ok(());
    }
    let Some(guards) = &txn.guards else { return Ok(()) };
    let Some(check) = txn.table_check(kv) else { return Ok(()) };
    if kv.summary().has_writes || txn.has_locked_tables || guards.holds_more_than_reads() {
        kv.check_at_commit(Arc::new(check));
        return Ok(());
    }
    // A reader commits at its last snapshot, so it needs no timestamp. With only one, there is nothing to prove.
    if !txn.isolation.keeps_snapshot()
        && effective.consistency == ConsistencyLevel::Strong
        && let Some(snapshot) = kv.statement().snapshot
        && check.began_before(snapshot)
    {
        check.verify(snapshot).await?;
    }
    Ok(())
}
