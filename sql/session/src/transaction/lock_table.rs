//! LOCK TABLE, and the strong locks of schema changes: held as every statement holds its own tables (sql/locks/src/table/locks.rs), and
//! recorded so that no conflicting transaction commits (sql/locks/src/table/records.rs).
//!
//! A transaction that reads the past can write no such record. After its
//! LOCK TABLE, the commit asks the other nodes whether they have upheld the lock, and scans the table for other writes.

use super::{begin, commit_check, settle};
use crate::planning;
use crate::prepared::{Prepared, VersionedPlan};
use crate::state::Session;
use crate::state::transaction::{Block, Transaction};
use catalog::table::ROWS_INDEX;
use catalog::temporary::is_temporary;
use core_domain::{
    ConsistencyLevel, Key, KvTransaction, ReadSpan, ReplicationMode, Span, StatementState,
    Timestamp,
};
use executor::execution::ExecContext;
use executor::statement::Outcome;
use locks::{Requester, prepared};
use plan::{Plan, UtilityPlan};
use sql_base::limits::Limits;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use syntax::locks::TableLockMode;

/// It begins no statement: a snapshot that is taken afterwards has what was waited for.
///
/// # Errors
/// 25P01 outside a transaction block; 0A000 for a strong mode with provisional writes; 55P03, and
/// what else ends a wait; 42P01 if a name has no table after the wait.
pub(crate) async fn lock_named_tables(
    session: &mut Session,
    plan: &Arc<VersionedPlan>,
    prepared: &Arc<Prepared>,
) -> SqlResult<Outcome> {
    let (mut plan, mut locked) = (plan.clone(), Vec::new());
    // After a wait, a name may stand for another table, or a table have other partitions.
    while let Plan::Utility(UtilityPlan::LockTable { tables, mode, nowait }) = &plan.planned.plan
        && *tables != locked
    {
        lock_tables(session, tables, *mode, *nowait, &plan).await?;
        locked.clone_from(tables);
        plan = planning::plan_to_run(session, prepared).await?;
    }
    Ok(Outcome::Complete { tag: plan.planned.tag.0.to_owned() })
}

async fn lock_tables(
    session: &mut Session,
    tables: &[u32],
    mode: TableLockMode,
    nowait: bool,
    plan: &VersionedPlan,
) -> SqlResult<()> {
    if session.txn.block == Block::None {
        let message = "LOCK TABLE can only be used in transaction blocks";
        return Err(SqlError::new("25P01", message));
    }
    session.txn.has_locked_tables = true;
    let kv = begin::open_transaction(session, plan).await?;
    let (core, server, limits) = (session.core.clone(), session.server.clone(), session.limits());
    if mode.is_strong() && session.txn.replication == Some(ReplicationMode::Provisional) {
        let what = "LOCK TABLE in this mode in a transaction whose writes are provisional";
        return Err(SqlError::unsupported(what));
    }
    if mode.keeps_writers_out() && !session.causal.dots.is_empty() {
        // They could not be merged while the table is locked.
        begin::await_own_hints(session).await?;
    }
    // A transaction that reads the past can lock no key.
    let is_recorded = mode.is_strong() && session.txn.as_of.is_none();
    let is_shared = tables.iter().any(|table| !is_temporary(*table));
    let refuse = |table: Option<&u32>| {
        let name = table.and_then(|oid| plan.catalog.table(*oid)).map(|table| table.name.as_str());
        let name = name.unwrap_or_default();
        SqlError::new("55P03", format!("could not obtain lock on relation \"{name}\""))
    };
    session.txn.go_by(&session.core, kv.id());
    Box::pin(settle::settle_for(session, tables)).await?;
    for table in tables {
        let guards = session.txn.guards(&server, kv.id().0);
        if !nowait {
            guards.hold(*table, mode, &*core, limits).await?;
        } else if !guards.try_hold(*table, mode, &*core, limits).await? {
            return Err(refuse(Some(table)));
        }
    }
    if is_recorded && is_shared && !record_locks(session, &*kv, !nowait).await? {
        return Err(refuse(tables.first()));
    }
    follow_changed_tables(session, true).await?;
    let locked_at = match mode.is_strong() && is_shared {
        true => Some(reload_catalog(session).await?),
        false => None,
    };
    if !mode.is_strong() && is_shared && !rely_on_weak_lock(session, &*kv, !nowait).await? {
        return Err(refuse(tables.first()));
    }
    session.txn.locked_at = session.txn.locked_at.max(locked_at);
    let now = session.catalog().await?;
    for table in tables.iter().filter_map(|oid| now.table(*oid)) {
        if let Some(since) = locked_at.filter(|_| !is_recorded && !is_temporary(table.oid)) {
            // Without the indexes, which a concurrent build may fill meanwhile.
            let span = Span::prefix(Key::index_prefix(table.id, ROWS_INDEX));
            let rows = mode.keeps_writers_out().then_some(ReadSpan { span, since });
            session.txn.guards(&server, kv.id().0).note_explicit(table.oid, mode, rows);
        }
    }
    Ok(())
}

/// Takes the locks of a schema change. From then on, no transaction with a conflicting lock commits, on any node. Each
/// call costs a cluster one consensus round. `is_polite`: other transactions pass it while it waits for a long one.
///
/// # Errors
/// What ends a lock wait.
pub(crate) async fn hold_strongly(
    session: &mut Session,
    locks: &[(u32, TableLockMode)],
    is_polite: bool,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let locks = acquire_strongly(session, locks, is_polite, ctx).await?;
    if locks.is_empty() {
        return Ok(());
    }
    enforce(session, &locks, &*ctx.txn, ctx.limits).await
}

/// The same for an online change, which may take hours. It records its locks even on a node that is alone, so that others can join.
///
/// # Errors
/// What ends a lock wait.
pub(crate) async fn hold_for_long(
    session: &mut Session,
    locks: &[(u32, TableLockMode)],
    ctx: &ExecContext,
) -> SqlResult<()> {
    if acquire_strongly(session, locks, true, ctx).await?.is_empty() {
        return Ok(());
    }
    record_locks(session, &*ctx.txn, true).await.map(drop)
}

/// Returns the locks without those of temporary tables, which need none.
async fn acquire_strongly(
    session: &mut Session,
    locks: &[(u32, TableLockMode)],
    is_polite: bool,
    ctx: &ExecContext,
) -> SqlResult<Vec<(u32, TableLockMode)>> {
    let locks: Vec<_> = locks.iter().copied().filter(|(table, _)| !is_temporary(*table)).collect();
    if locks.is_empty() {
        return Ok(locks);
    }
    let (core, server) = (session.core.clone(), session.server.clone());
    let guards = session.txn.guards(&server, ctx.txn.id().0);
    if is_polite {
        let acquired = guards.wanted(&locks, &*core).acquire(&*core, ctx.limits, None).await?;
        guards.keep_all(acquired);
    } else {
        if server.locks.has_peers() {
            guards.hold_free(&locks).await;
        }
        for &(table, mode) in &locks {
            guards.hold(table, mode, &*core, ctx.limits).await?;
        }
    }
    Ok(locks)
}

/// The transaction has just acquired the strong `locks`.
///
/// # Errors
/// What ends a lock wait.
pub(super) async fn enforce(
    session: &mut Session,
    locks: &[(u32, TableLockMode)],
    txn: &dyn KvTransaction,
    limits: Limits,
) -> SqlResult<()> {
    // Not before the wait for the locks: from here on no second node can join.
    if !txn.is_alone().await? {
        return record_locks(session, txn, true).await.map(drop);
    }
    // Recording does this too.
    let kv = &*session.server.kv;
    Box::pin(prepared::outwait(kv, locks, &*session.core, limits, true)).await.map(drop)
}

/// Locks the [`exclusive_tables`](VersionedPlan::exclusive_tables) of `plan`, on all nodes.
///
/// # Errors
/// What ends a lock wait.
pub(crate) async fn hold_read_mostly(
    session: &mut Session,
    plan: &VersionedPlan,
    txn: &dyn KvTransaction,
) -> SqlResult<()> {
    // The statement is about to be refused there.
    if session.txn.replication == Some(ReplicationMode::Provisional) {
        return Ok(());
    }
    session.server.require_centre("writing to a read_mostly table")?;
    let limits = session.limits();
    for table in &plan.exclusive_tables {
        let guards = session.txn.guards(&session.server, txn.id().0);
        guards.hold(*table, TableLockMode::Exclusive, &*session.core, limits).await?;
    }
    record_locks(session, txn, true).await.map(drop)
}

/// Returns false if NOWAIT has met another transaction's recorded lock.
async fn record_locks(
    session: &mut Session,
    txn: &dyn KvTransaction,
    may_wait: bool,
) -> SqlResult<bool> {
    let (server, core, limits) = (session.server.clone(), session.core.clone(), session.limits());
    let requester = Requester { manager: &server.locks, txn, core: &*core, limits, may_wait };
    let id = requester.limited(async { Ok(txn.assign_id().await?) }).await?;
    session.txn.go_by(&session.core, id);
    session.txn.guards(&server, id.0).record(requester).await
}

/// The lock counts from now on, although no statement may ever use its table. Returns false if NOWAIT has met a recorded
/// lock. Causal and eventual sessions rely on it from their first write.
async fn rely_on_weak_lock(
    session: &mut Session,
    txn: &dyn KvTransaction,
    may_wait: bool,
) -> SqlResult<bool> {
    if session.txn.as_of.is_some() || !session.txn.asks_leaders(&session.effective) {
        return Ok(true);
    }
    let StatementState { snapshot, guarantee, .. } = txn.statement();
    let snapshot = snapshot.filter(|_| guarantee.served == ConsistencyLevel::Strong);
    if snapshot.is_none() && session.txn.schema_at <= session.txn.idle.released_at() {
        reload_catalog(session).await?;
    }
    loop {
        let at = snapshot.unwrap_or_default().max(session.txn.schema_at);
        match commit_check::rely_after_waiting(session, txn, at, may_wait).await? {
            Some(true) => {}
            Some(false) => return Ok(false),
            None => return Ok(true),
        }
    }
}

/// Before the commit of a transaction that has run LOCK TABLE without recording the lock.
///
/// # Errors
/// 40001 if another node has not upheld a strong lock.
pub(super) async fn confirm_table_locks(txn: &Transaction) -> SqlResult<()> {
    let (Some(guards), Some(kv)) = (&txn.guards, &txn.kv) else { return Ok(()) };
    // A node without peers checks too, because edge nodes may have written.
    if !guards.has_explicit() {
        return Ok(());
    }
    guards.protected_rows().for_each(|rows| kv.require_unchanged(rows.clone()));
    guards.confirm().await
}

/// The transaction has just locked tables that another transaction has held strongly since it began. It learns their
/// new schema, so that its commit need not fail.
///
/// Its first snapshot does that too. `is_without_snapshot`: the running statement takes none.
pub(super) async fn follow_changed_tables(
    session: &mut Session,
    is_without_snapshot: bool,
) -> SqlResult<()> {
    let (Some(guards), Some(_)) = (&mut session.txn.guards, &session.txn.kv) else {
        return Ok(());
    };
    let mut changed = guards.take_changed();
    changed.retain(|(table, _)| !is_temporary(*table));
    let has_begun = session.txn.snapshot_catalog.is_some();
    let is_needed = (has_begun || is_without_snapshot)
        && session.txn.asks_leaders(&session.effective)
        && !changed.is_empty();
    if !is_needed || session.txn.as_of.is_some() {
        return Ok(());
    }
    reload_catalog(session).await.map(drop)
}

/// Returns a new timestamp, as of which the known catalog is current.
pub(super) async fn reload_catalog(session: &mut Session) -> SqlResult<Timestamp> {
    let reloaded = async {
        let now = session.server.kv.now().await?;
        session.server.catalog.refresh().await.map(|_| now)
    };
    session.txn.schema_at = tokio::select! {
        biased;
        now = reloaded => now?,
        error = session.core.limit_reached(session.limits()) => return Err(error),
    };
    Ok(session.txn.schema_at)
}
