//! Decides which table locks a schema change puts off, and does its work on rows beside the writers.
//!
//! A change is online if its tables are large, or if the transaction has put off locks before. It then holds only SHARE UPDATE
//! EXCLUSIVE, which keeps other changes out, until `transaction/settle.rs` takes the modes that PostgreSQL has.

use crate::server::Server;
use crate::server::copies::TableCopy;
use crate::state::Session;
use crate::state::transaction::Block;
use crate::transaction::{lock_table, settle};
use async_trait::async_trait;
use catalog::table::ROWS_INDEX;
use catalog::{Catalog, TableDescriptor, difference};
use core_domain::limits::Limit;
use core_domain::{Key, ReadAt, ScanOptions, Span};
use ddl::{AtCommit, SchemaChange};
use executor::execution::ExecContext;
use executor::progress::Pacer;
use jobs::Run;
use plan::DdlPlan;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use syntax::locks::TableLockMode;
use system_tables::{ChangeKind, ChangeProgress};

pub(super) type TableLock = (u32, TableLockMode);

/// Tables that take longer to measure count as large.
const MEASURING_MAX: Duration = Duration::from_millis(500);

/// Whether the statement lets other transactions pass while it waits for a lock.
pub(super) fn is_polite(session: &Session, plan: &DdlPlan) -> bool {
    session.effective.online_schema_changes || plan.asks_to_be_online()
}

/// Whether the statement is a transaction of its own.
pub(super) fn is_alone(session: &Session) -> bool {
    session.txn.block == Block::None && !session.routines.is_nested()
}

/// Those of `locks` that the statement puts off. `None` if it is not online. `committed` has the tables that others know.
pub(super) async fn locks_to_defer(
    session: &Session,
    (plan, change): (&DdlPlan, Option<&SchemaChange>),
    locks: &[TableLock],
    committed: &Catalog,
    ctx: &ExecContext,
) -> Option<BTreeSet<TableLock>> {
    let deferred = session.txn.deferred_locks.as_deref();
    // Later statements would read at a snapshot that lacks the rows of the writers which come first.
    let keeps_snapshot = session.txn.isolation.keeps_snapshot()
        && !is_alone(session)
        && !matches!(plan, DdlPlan::Refresh { .. });
    if !plan.can_be_online()
        || keeps_snapshot
        || !is_polite(session, plan)
        || change.is_some_and(|change| !change.can_be_online() || change.locks_sequences(plan))
        || ctx.txn.summary().defers_locks
        || deferred.is_some_and(|own| own.is_working)
    {
        return None;
    }
    // Writers may wait for rows that the transaction has locked, so it must not wait for them later.
    let is_harmless =
        |mode| matches!(mode, TableLockMode::AccessShare | TableLockMode::ShareUpdateExclusive);
    let held = session.txn.table_locks_held().iter().filter(|(_, mode)| !is_harmless(*mode));
    let held: HashSet<u32> = held.map(|(table, _)| *table).collect();
    let can_wait = |(table, mode): &TableLock| {
        mode.keeps_writers_out()
            && !held.contains(table)
            && committed.relation_by_oid(*table).is_some()
    };
    let later: BTreeSet<TableLock> = locks.iter().copied().filter(can_wait).collect();
    if deferred.is_some() || matches!(plan, DdlPlan::Refresh { concurrently: true, .. }) {
        return Some(later);
    }
    let has_work = change?.has_work() || matches!(plan, DdlPlan::Refresh { .. });
    let tables = later.iter().filter_map(|(oid, _)| committed.table(*oid)).map(|own| &**own);
    let bytes = Limit::OnlineChangeBytes.of(session.effective.online_schema_change_min_size);
    let is_online = !later.is_empty()
        && (has_work || !is_alone(session))
        && !matches!(
            tokio::time::timeout(MEASURING_MAX, are_below(tables, bytes, ctx)).await,
            Ok(Ok(true))
        );
    is_online.then_some(later)
}

/// Whether the rows of `tables` take less than `bytes` together. A row with large values counts as much as those.
async fn are_below(
    tables: impl Iterator<Item = &TableDescriptor>,
    mut bytes: usize,
    ctx: &ExecContext,
) -> SqlResult<bool> {
    let ids: BTreeSet<_> = tables.filter(|own| !own.is_partitioned()).map(|own| own.id).collect();
    let mut spans =
        Vec::from_iter(ids.into_iter().map(|id| Span::prefix(Key::index_prefix(id, ROWS_INDEX))));
    let read_at = ReadAt::Sample(ctx.snapshot.max(ctx.host.shared().kv.now().await?));
    while bytes > 0 && !spans.is_empty() {
        let options = ScanOptions { read_at, ..ScanOptions::default() };
        let page = ctx.txn.scan_spans(&spans, options, None).await?;
        bytes = bytes.saturating_sub(page.rows.bytes());
        for (_, row) in page.rows.iter().filter(|(_, row)| catalog::rows::has_externals(row)) {
            let values = catalog::rows::externals_of(row)?;
            bytes = bytes.saturating_sub(values.iter().map(|(_, own)| own.bytes as usize).sum());
        }
        spans.drain(..page.finished);
        if let Some((first, rest)) = spans.first_mut().zip(page.rest) {
            *first = rest;
        }
    }
    Ok(bytes > 0)
}

/// Takes `locks`, but in place of those that are `later` only what keeps other schema changes out.
///
/// # Errors
/// What ends a lock wait.
pub(super) async fn defer(
    session: &mut Session,
    locks: &[TableLock],
    later: &BTreeSet<TableLock>,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let for_now = |lock: &TableLock| match later.contains(lock) {
        true => (lock.0, TableLockMode::ShareUpdateExclusive),
        false => *lock,
    };
    lock_table::hold_for_long(session, &Vec::from_iter(locks.iter().map(for_now)), ctx).await
}

/// The statement goes on with the plan for which it has [deferred](defer) these locks.
pub(super) fn note_deferred(
    session: &mut Session,
    later: BTreeSet<TableLock>,
    committed: &Catalog,
    ctx: &ExecContext,
) {
    session.txn.edit_deferred_locks(|own| {
        let tables = later.iter().filter_map(|(oid, _)| committed.table(*oid));
        tables.for_each(|table| own.backlog.expect_writers(table));
        own.locks.extend(later);
        own.lock_timeout = own.lock_timeout.into_iter().chain(ctx.lock_timeout).min();
    });
}

/// Gives the new storage of rewritten tables their placement, before any row is written there.
///
/// # Errors
/// 57014; the system range is unavailable.
pub(super) async fn place_copies(
    session: &Session,
    change: &SchemaChange,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let changed = difference::changed_tables(&ctx.catalog, change.catalog());
    let moved =
        changed.filter_map(|(old, new)| new.filter(|new| old.is_some_and(|old| old.id != new.id)));
    let copies = moved.map(|own| TableCopy { table: own.oid, storage: own.id, txn: ctx.txn.id() });
    let (copies, server, core) = (Vec::from_iter(copies), &session.server, &session.core);
    let is_placed = tokio::select! {
        biased;
        is_placed = server.place_copies(copies) => is_placed?,
        error = core.limit_reached(ctx.limits) => return Err(error),
    };
    if !is_placed {
        let message = "the table's new storage still has replicas outside replica_localities";
        let detail = "The rewrite goes on, and the replicas move in the background.";
        ctx.notice(SqlError::warning(sqlstate::WARNING, message).with_detail(detail));
    }
    Ok(())
}

/// Does the work of an online change on the rows that are there.
pub(super) async fn carry_out(
    session: &mut Session,
    change: SchemaChange,
    ctx: &Arc<ExecContext>,
) -> SqlResult<AtCommit> {
    let (core, server) = (session.core.clone(), session.server.clone());
    let is_shared =
        |table: u32| server.catalog.known().is_some_and(|own| own.table(table).is_some());
    let blocks_writers = |(table, mode): &TableLock| mode.keeps_writers_out() && is_shared(*table);
    let pacer = Arc::new(ChangePacer {
        server: server.clone(),
        job: session.job.clone(),
        pauses: !session.txn.table_locks_held().iter().any(blocks_writers),
        pacer: jobs::Pacer::default(),
    });
    let mut backlog = ddl::Backlog::default();
    session.txn.edit_deferred_locks(|own| (own.is_working, backlog) = (true, own.backlog.clone()));
    let (has_work, reporting) = (change.has_work(), core.progress.begin(Some(pacer.clone())));
    let done = tokio::select! {
        biased;
        done = session.lending(Box::pin(change.carry_out(Some(&mut backlog), ctx))) => done?,
        never = pacer.pacer.watch_clients(&*server), if has_work => match never {},
    };
    let progress = core.progress.report();
    drop(reporting);
    let mut is_locked = false;
    session.txn.edit_deferred_locks(|own| {
        (own.is_working, own.backlog, is_locked) = (false, backlog, own.locks.is_empty());
        own.progress = progress.or(own.progress);
    });
    // A routine has needed the locks. Routines must read the table under the catalog that they have read it under so far.
    if is_locked {
        settle::settle(session).await?;
    }
    Ok(done)
}

/// So many times `job_time_share`. The more a step writes, the more the replicas go on working during its pauses.
fn time_shares(kind: ChangeKind) -> f64 {
    match kind {
        ChangeKind::Validation => 4.0,
        ChangeKind::Index(_) | ChangeKind::Reindex(_) => 1.0,
        ChangeKind::Rewrite => 0.72,
    }
}

struct ChangePacer {
    server: Arc<Server>,
    job: Option<Arc<Run<Server>>>,
    /// False if writers of some table wait for the transaction.
    pauses: bool,
    pacer: jobs::Pacer,
}

#[async_trait]
impl Pacer for ChangePacer {
    async fn pause(&self, report: ChangeProgress, began: Instant, bytes: usize) {
        if let Some(job) = &self.job {
            let mut progress = job.progress.lock();
            (progress.fraction, progress.bytes) =
                (report.fraction(), progress.bytes + bytes as u64);
            job.tracker.progress();
            job.tracker.pause();
        }
        if self.pauses {
            let settings = self.server.settings.current();
            self.pacer.pause(&settings, time_shares(report.kind), began.elapsed(), bytes).await;
            admission::controller().admit(admission::Priority::Job).await;
        }
        self.job.iter().for_each(|job| job.tracker.begin_step());
    }
}
