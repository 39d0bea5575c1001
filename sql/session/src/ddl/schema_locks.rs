//! Plans a DDL statement and takes its locks.
//!
//! ```text
//! newest catalog ─▶ bind ─▶ lock named tables ─▶ work out the change ─▶ lock other tables, keys ─▶ OIDs ─▶ schema.rs
//!       ▲                                                                  │ the catalog has moved
//!       └──────────────────────────────────────────────────────────────────┘
//! ```
//!
//! The binder checks privileges, so a role locks only what it may change or use. A statement goes on once it has held all of
//! its locks since before its catalog was the newest. That takes a second round at most, unless a wait changes what it needs.

mod job;

use super::checkpoints::Checkpoints;
use super::online::{self, TableLock};
use super::{change_job, schema};
use crate::planning;
use crate::prepared::tables::mode_of_reading;
use crate::prepared::{Prepared, VersionedPlan};
use crate::server::{Server, catalog_commit};
use crate::state::Session;
use crate::state::transaction::{Block, Transaction};
use crate::transaction::begin::{self, snapshot_schema};
use crate::transaction::{commit_check, lock_table, past, settle, two_phase};
use catalog::{Catalog, difference};
use core_domain::time::cluster_micros;
use core_domain::{Feature, KvTransaction, LockMode, StatementMode, Timestamp};
use datum::Datum;
use ddl::SchemaChange;
use ddl::undo::Past;
use executor::execution::ExecContext;
use locks::changed_despite_lock;
use plan::{DdlPlan, Plan};
use schema_changes::private::{PrivateCatalog, SchemaLocks};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use syntax::locks::TableLockMode;

/// What a DDL statement is planned from.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub parsed: &'a syntax::Statement,
    /// `None` for an element of CREATE SCHEMA.
    pub prepared: Option<&'a Prepared>,
}

/// A DDL statement that has begun.
pub(crate) struct BegunDdl {
    pub plan: Arc<VersionedPlan>,
    pub ctx: Arc<ExecContext>,
    /// What it was planned on. `None` if it changes only temporary objects.
    pub base: Option<PrivateCatalog>,
}

/// A change whose locks are held.
pub(crate) struct LockedChange {
    pub change: SchemaChange,
    /// The tables that the statement names.
    pub named: Vec<(u32, TableLockMode)>,
    /// Empty if no record of the shared catalog changes.
    pub keys: SchemaLocks,
    /// Some of its table locks are put off.
    pub is_online: bool,
}

/// What a statement has done before it was planned again.
#[derive(Default)]
struct EarlierRounds {
    /// The key locks that it has taken.
    keys: SchemaLocks,
    awaited_dependents: bool,
    /// `None` if the statement cannot be a job with checkpoints.
    checkpoints: Option<Checkpoints>,
}

impl<'a> Source<'a> {
    pub fn of(prepared: &'a Prepared) -> SqlResult<Self> {
        let parsed = prepared.parsed.as_deref();
        let parsed = parsed.ok_or_else(|| SqlError::internal("DDL without a statement"))?;
        Ok(Self { parsed, prepared: Some(prepared) })
    }
}

impl BegunDdl {
    pub fn statement(&self) -> SqlResult<&DdlPlan> {
        match &self.plan.planned.plan {
            Plan::Ddl(statement) => Ok(statement),
            _ => Err(SqlError::internal("a schema change has become another statement")),
        }
    }
}

/// A change of temporary objects begins like any other statement that writes.
pub(crate) async fn begin_ddl(
    session: &mut Session,
    plan: &Arc<VersionedPlan>,
    prepared: &Arc<Prepared>,
    params: &Arc<[Datum]>,
) -> SqlResult<BegunDdl> {
    if plan.planned.is_late {
        session.server.require_feature(Feature::LateSql)?;
    }
    let is_local =
        |plan: &VersionedPlan| matches!(&plan.planned.plan, Plan::Ddl(ddl) if ddl.is_local());
    if is_local(plan) {
        let (plan, ctx) = session.hold_and_begin(plan, prepared, params).await?;
        // On a newer catalog, DROP ... IF EXISTS may have found a permanent table.
        if is_local(&plan) {
            return Ok(BegunDdl { plan, ctx, base: None });
        }
    }
    if session.txn.block == Block::None && session.txn.kv.is_none() {
        session.start_transaction(cluster_micros());
    }
    if session.txn.as_of.is_some() {
        let tag = plan.planned.tag.0;
        let message = format!("cannot execute {tag} in a read-only transaction");
        return Err(SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, message));
    }
    if !session.causal.dots.is_empty() {
        // It may drop, rewrite or check the rows that they change. Before anything is held that merging needs.
        begin::await_own_hints(session).await?;
    }
    plan_ddl(session, Source::of(prepared)?, params).await
}

/// Binds a statement on the newest catalog, and begins it.
pub(super) async fn plan_ddl(
    session: &mut Session,
    source: Source<'_>,
    params: &Arc<[Datum]>,
) -> SqlResult<BegunDdl> {
    let kv = session.txn.open(&session.server).await?;
    let (core, limits) = (session.core.clone(), session.limits());
    let newest = tokio::select! {
        biased;
        newest = catalog_for_ddl(session, &*kv) => newest?,
        error = core.limit_reached(limits) => return Err(error),
    };
    let base = session.txn.private_catalog(newest)?;
    let catalog = session.with_temporary(base.catalog().clone())?;
    let types = source.prepared.map_or(&[][..], |prepared| &prepared.param_types);
    let planned = session.bind_on(&catalog, source.parsed, types)?;
    if planned.is_late {
        session.server.require_feature(Feature::LateSql)?;
    }
    let mut plan = Arc::new(planning::versioned(session, &catalog, planned));
    let ctx = begin::begin_statement(session, &plan, params.clone()).await?;
    if let Some(prepared) = source.prepared {
        plan = snapshot_schema::fit_to_snapshot(session, plan, prepared)?;
    }
    Ok(BegunDdl { plan, ctx, base: Some(base) })
}

async fn catalog_for_ddl(session: &mut Session, kv: &dyn KvTransaction) -> SqlResult<Arc<Catalog>> {
    let first_snapshot = match session.txn.snapshot_catalog {
        None => Some(kv.begin_statement(StatementMode::Write).await?),
        Some(_) => kv.assign_id().await.map(|_| None)?,
    };
    session.txn.go_by(&session.core, kv.id());
    session.txn.guards(&session.server, kv.id().0).note_catalog_lock();
    session
        .txn
        .newest_catalog(
            &session.server,
            first_snapshot.filter(|_| !session.txn.isolation.keeps_snapshot()),
        )
        .await
}

/// Runs a statement, which is planned again while its locks require that.
pub(super) async fn run_ddl(
    session: &mut Session,
    mut begun: BegunDdl,
    source: Source<'_>,
    report: Option<&mut ddl::events::DdlReport>,
) -> SqlResult<executor::statement::Outcome> {
    let mut earlier = EarlierRounds::default();
    if source.prepared.is_some() && begun.statement()?.can_be_online() {
        earlier.checkpoints = Box::pin(Checkpoints::load(session, &begun.ctx)).await?;
    }
    loop {
        schema::refuse_unless_allowed(session, &begun)?;
        if let Some(mut locked) = Box::pin(lock_change(session, &begun, &mut earlier)).await? {
            if locked.is_online {
                let preparing =
                    prepare_online(session, &begun, source, &mut locked, earlier.checkpoints);
                Box::pin(preparing).await?;
            }
            let indexed = locked.change.indexed_tables();
            return match Box::pin(schema::execute(session, &begun, locked, report)).await {
                Err(error) if error.sqlstate.starts_with("23") => {
                    let lost = Box::pin(find_taken_index_id(session, &begun, &indexed)).await;
                    Err(lost.unwrap_or(error))
                }
                result => result,
            };
        }
        begun = Box::pin(plan_ddl(session, source, &begun.ctx.params)).await?;
    }
}

/// Checks for disk space, starts the job of a statement that is a transaction of its own, and places the copies of tables.
async fn prepare_online(
    session: &mut Session,
    begun: &BegunDdl,
    source: Source<'_>,
    LockedChange { change, named, .. }: &mut LockedChange,
    checkpoints: Option<Checkpoints>,
) -> SqlResult<()> {
    let ctx = &begun.ctx;
    // A resumed change has used some of the room that it needs.
    if checkpoints.as_ref().and_then(Checkpoints::first_oid).is_none() {
        session.server.require_room(change.disk_needs(ctx)).await?;
    }
    if let Some(prepared) = source.prepared.filter(|_| online::is_alone(session)) {
        change_job::start(session, (begun.statement()?, prepared), named, ctx).await?;
    }
    if let Some((checkpoints, job)) = checkpoints.zip(session.job.clone()) {
        checkpoints.stage(change, job);
    }
    online::place_copies(session, change, ctx).await
}

/// After a lost lock, another transaction may have given its own index the id of a new one. The build then meets that
/// index's entries, and must not blame the rows.
async fn find_taken_index_id(
    session: &mut Session,
    begun: &BegunDdl,
    tables: &[u32],
) -> Option<SqlError> {
    let before = begun.base.as_ref().filter(|_| !tables.is_empty())?.committed();
    let (core, limits) = (session.core.clone(), session.limits());
    let newest = tokio::select! {
        biased;
        newest = session.txn.newest_catalog(&session.server, None) => newest.ok()?,
        _ = core.limit_reached(limits) => return None,
    };
    let next_id = |catalog: &Catalog, table: u32| catalog.table(table).map(|own| own.next_index);
    let table =
        tables.iter().find(|table| next_id(before, **table) != next_id(&newest, **table))?;
    Some(changed_despite_lock(*table, before))
}

/// `None` if the statement must be planned again.
async fn lock_change(
    session: &mut Session,
    begun: &BegunDdl,
    earlier: &mut EarlierRounds,
) -> SqlResult<Option<LockedChange>> {
    let (statement, ctx) = (begun.statement()?, &begun.ctx);
    let tables_held = session.txn.tables_held();
    let named = ddl::tables_of(statement, &ctx.catalog);
    let ids = match statement.is_local() && !matches!(statement, DdlPlan::Drop { .. }) {
        true => Some(session.server.temporary_ids().await?),
        false => None,
    };
    let past = Box::pin(find_past(session, begun)).await?.map(Arc::new);
    let reserved = earlier.checkpoints.as_ref().map(|own| own.index_ids().clone());
    let reserved = reserved.unwrap_or_default();
    let work_out = |first_oid| {
        SchemaChange::new(statement, (ids.clone(), past.clone()), (first_oid, &reserved), ctx)
    };
    let Some(base) = &begun.base else {
        hold_directly(session, statement, &named, ctx).await?;
        let (change, keys) = (work_out(ctx.catalog.next_oid())?, SchemaLocks::default());
        return Ok(Some(LockedChange { change, named, keys, is_online: false }));
    };
    let expected_oid = session.server.expected_oid(base.committed());
    // The choice of locks depends on the change. Its errors count only once the named tables are locked.
    let early = (statement.can_be_online() && online::is_polite(session, statement))
        .then(|| work_out(expected_oid));
    let worked_out = early.as_ref().and_then(|early| early.as_ref().ok());
    let reached = worked_out.map(|change| change.tables_reached(&named, &ctx.catalog));
    let locks = [&named[..], reached.as_deref().unwrap_or_default()].concat();
    let later =
        online::locks_to_defer(session, (statement, worked_out), &locks, base.committed(), ctx)
            .await;
    match &later {
        Some(later) => online::defer(session, &locks, later, ctx).await?,
        None => hold_directly(session, statement, &locks, ctx).await?,
    }
    if !hold_sources(session, begun).await? {
        return Ok(None);
    }
    let first_oid = match early {
        Some(_) => expected_oid,
        None => session.server.expected_oid(base.committed()),
    };
    session
        .server
        .services
        .subscriptions
        .get()?
        .refuse_drop(&*session.server.kv, statement, ctx)
        .await?;
    let to_terminate =
        schema::await_sessions_of_dropped(&session.server, &session.core, statement, ctx).await?;
    two_phase::refuse_drop_of_database(&*session.server.kv, statement, ctx).await?;
    let mut change = match early.unwrap_or_else(|| work_out(first_oid)) {
        Ok(change) => change,
        Err(error) => {
            let is_refused_drop = error.sqlstate == sqlstate::DEPENDENT_OBJECTS_STILL_EXIST
                && !earlier.awaited_dependents;
            if is_refused_drop {
                earlier.awaited_dependents = true;
                await_dependents(statement, base, first_oid, ctx).await?;
            }
            let has_waited = is_refused_drop || session.txn.tables_held() > tables_held;
            return if has_waited && session.txn.has_moved(&session.server, base).await? {
                Ok(None)
            } else {
                Err(error)
            };
        }
    };
    schema::terminate_all(&session.server, &session.core, to_terminate).await;
    if reached.is_none() {
        hold_directly(session, statement, &change.tables_reached(&named, &ctx.catalog), ctx)
            .await?;
    }
    if change.locks_sequences(statement) {
        settle::settle_early(session, "This statement restarts or drops a sequence.").await?;
    }
    if let Some(checkpoints) = &mut earlier.checkpoints
        && later.is_some()
        && earlier.keys.is_empty()
        && Box::pin(checkpoints.reserve(&session.server, &change)).await?
    {
        return Ok(None);
    }
    let keys = change.key_locks(base.catalog(), first_oid);
    let mut is_new = session.txn.tables_held() > tables_held;
    let missing = keys.without(base.locks()).without(&earlier.keys);
    catalog_commit::acquire(&*ctx.txn, &missing, ctx.wait()).await?;
    earlier.keys.extend(&missing);
    is_new |= !missing.is_empty();
    if is_new && session.txn.has_moved(&session.server, base).await?
        || !commit_check::rely_on_tables(session, &begun.plan, ctx).await?
    {
        return Ok(None);
    }
    let count = change.catalog().next_oid() - first_oid;
    if let Some(checkpoints) = &mut earlier.checkpoints {
        let planned = (later.is_some(), &keys, count);
        if Box::pin(checkpoints.discard_if_stale(session, planned, base.committed())).await? {
            return Ok(None);
        }
    }
    if count > 0 {
        let first = match earlier.checkpoints.as_ref().and_then(Checkpoints::first_oid) {
            Some(first) => first,
            None => {
                session.server.take_oids(count, base.committed(), &*ctx.txn, ctx.wait()).await?
            }
        };
        if first != first_oid {
            change = work_out(first)?;
        }
    }
    if let Some(template) = statement.template().filter(|_| past.is_none()) {
        let Some(at) = session.txn.unchanged_until(&session.server, template, base).await? else {
            return Ok(None);
        };
        change.copy_as_of(at);
    }
    if !session.server.undrop_retention().is_zero() {
        change.keep_removed(statement, base.committed(), ctx)?;
    }
    // A source of the statement may have made the transaction settle, in which case it was planned again.
    let is_online = later.is_some();
    if let Some(later) = later {
        online::note_deferred(session, later, base.committed(), ctx);
    }
    Ok(Some(LockedChange { change, named, keys, is_online }))
}

/// The earlier state that the statement copies from, if it does.
async fn find_past(session: &Session, begun: &BegunDdl) -> SqlResult<Option<Past>> {
    match (begun.statement()?, &begun.base) {
        (DdlPlan::CreateDatabase { template: Some(template), as_of: Some(text), .. }, _) => {
            let at = past::moment(session, text).await?;
            let catalog = session.server.catalog.at(at).await?;
            Past::of_template(*template, at, catalog, &begun.ctx).await.map(Some)
        }
        (statement, Some(base)) => Past::of_removal(statement, base.committed(), &begun.ctx).await,
        (_, None) => Ok(None),
    }
}

async fn hold_directly(
    session: &mut Session,
    statement: &DdlPlan,
    locks: &[TableLock],
    ctx: &ExecContext,
) -> SqlResult<()> {
    settle::settle_for(session, &Vec::from_iter(locks.iter().map(|(table, _)| *table))).await?;
    lock_table::hold_strongly(session, locks, online::is_polite(session, statement), ctx).await
}

/// Takes the weak locks on the tables that the statement reads. False if one is new, and so later than the snapshot.
async fn hold_sources(session: &mut Session, begun: &BegunDdl) -> SqlResult<bool> {
    let (plan, ctx, before) = (&begun.plan, &begun.ctx, session.txn.tables_held());
    let statement = begun.statement()?;
    let mode = statement.query().map_or(TableLockMode::AccessShare, |it| mode_of_reading(&it.plan));
    let read = plan.read_tables.iter().map(|table| (*table, mode));
    let mut others = ddl::sources_of(statement, &plan.planned, &ctx.catalog);
    // Their definitions cannot change, and a validation follows their writers.
    others.retain(|(table, _)| !session.txn.is_unsettled(*table));
    settle::settle_for(session, &plan.held_tables()).await?;
    if !plan.exclusive_tables.is_empty() {
        lock_table::hold_read_mostly(session, plan, &*ctx.txn).await?;
    }
    for (table, mode) in plan.shared_tables.iter().copied().chain(read).chain(others) {
        let guards = session.txn.guards(&session.server, ctx.txn.id().0);
        guards.hold(table, mode, &*session.core, ctx.limits).await?;
    }
    Ok(session.txn.tables_held() == before)
}

impl Transaction {
    /// The committed catalog as of now. `now` is a timestamp that has just been allocated, if there is one.
    async fn newest_catalog(
        &mut self,
        server: &Server,
        now: Option<Timestamp>,
    ) -> SqlResult<Arc<Catalog>> {
        let now = match now {
            Some(now) => now,
            None => server.kv.now().await?,
        };
        server.catalog.current().await?;
        server.catalog.catch_up().await?;
        self.schema_at = now;
        server.catalog.current().await
    }

    /// A new timestamp, if the tables of `database` are then still as `base` has them.
    async fn unchanged_until(
        &mut self,
        server: &Server,
        database: u32,
        base: &PrivateCatalog,
    ) -> SqlResult<Option<Timestamp>> {
        let now = server.kv.now().await?;
        let newest = self.newest_catalog(server, Some(now)).await?;
        let mut changed =
            difference::changed_tables(base.committed(), &newest).filter_map(|(a, b)| a.or(b));
        Ok(changed.all(|table| table.database != database).then_some(now))
    }

    /// Whether a schema change has committed since the catalog below `base` was the newest.
    async fn has_moved(&mut self, server: &Server, base: &PrivateCatalog) -> SqlResult<bool> {
        Ok(self.newest_catalog(server, None).await?.version() != base.committed().version())
    }
}

/// Waits for the transactions that change the objects for which a DROP was refused: they may be dropping those. It locks nothing.
async fn await_dependents(
    statement: &DdlPlan,
    base: &PrivateCatalog,
    first_oid: u32,
    ctx: &ExecContext,
) -> SqlResult<()> {
    // If CASCADE would not help either, the refusal stands.
    if let Ok(locks) = SchemaChange::locks_of_cascade(statement, base.catalog(), first_oid, ctx) {
        let requests = locks.without(base.locks()).requests();
        let keys: Vec<_> = requests.into_iter().flat_map(|(_, keys)| keys).collect();
        ctx.txn.claim(&keys, LockMode::Unchanged, ctx.wait()).await?;
    }
    Ok(())
}
