//! The session's part in a schema change: the catalog's lock, table locks and fences. `exec::ddl` does the work.

use super::Session;
use super::transaction::Block;
use crate::error::{SqlError, SqlResult};
use crate::exec::context::ExecContext;
use crate::exec::ddl::{self, SchemaChange};
use crate::exec::write::fire_truncate;
use crate::server::audit::audit_kind;
use crate::server::peers::{Signal, authorize_signal_to};
use crate::server::{Server, catalog_cache};
use crate::session::prepared::Prepared;
use crate::settings::{Effective, Restriction, UNPRIVILEGED};
use catalog::trigger::TriggerTiming;
use catalog::{Catalog, TableDescriptor};
use core_domain::{Feature, Key, KvTransaction, ReadAt};
use planner::{DdlPlan, Plan, Planned, TableLockMode};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long DROP DATABASE waits for other sessions to end, as in PostgreSQL.
const DEPARTURE_TIMEOUT: Duration = Duration::from_secs(5);
const DEPARTURE_INTERVAL: Duration = Duration::from_millis(10);

/// Executes a plan that was made on the newest catalog, which is locked; answers the tag.
pub(super) async fn execute(
    session: &mut Session,
    plan: &DdlPlan,
    planned: &Planned,
    ctx: &Arc<ExecContext>,
) -> SqlResult<String> {
    refuse_in_block(session, plan)?;
    if ctx.role() == 0 && ctx.host.rights().is_enforced() {
        let message = format!("permission denied to execute {} as {UNPRIVILEGED}", planned.tag.0);
        return Err(SqlError::new("42501", message));
    }
    if plan.is_concurrent() && Box::pin(session.start_index_job(plan, planned, ctx)).await? {
        return Ok(planned.tag.0.to_owned());
    }
    let named = ddl::tables_of(plan, &ctx.catalog);
    session.hold_strongly(&named, ctx).await?;

    let ids = match plan.is_local() && !matches!(plan, DdlPlan::Drop { .. }) {
        true => Some(session.server.temporary_ids().await?),
        false => None,
    };
    let mut to_terminate = Vec::new();
    match plan {
        DdlPlan::DropDatabase { name, force: false, .. } => session.await_departures(name).await,
        DdlPlan::DropDatabase { name, force: true, .. } => {
            to_terminate = Box::pin(session.remote_sessions_in(name, ctx)).await?;
        }
        _ => {}
    }
    let change = SchemaChange::new(plan, ids, ctx)?;
    for pid in to_terminate {
        if let Err(reason) = Box::pin(session.server.signal(pid, Signal::Terminate)).await {
            let text = format!("session {pid} may not have ended: {reason}");
            session.core.notice(SqlError::warning("01000", text));
        }
    }
    let (changed, created_table) = (change.catalog().clone(), change.created_table());
    if changed.temporary_version() != ctx.catalog.temporary_version() {
        ctx.refuse_if_restricted(Restriction::AllowsDeferral, "create temporary table")?;
    }
    if let Err(too_early) = session.server.require_placement()
        && changed.has_placement_rules()
    {
        return Err(too_early);
    }
    if !plan.is_local() && change.needs_format_7() {
        session.server.require_feature(Feature::Applications)?;
    }
    // CASCADE may reach tables that the statement does not name.
    let is_named = |oid| named.iter().any(|(table, _)| *table == oid);
    let stays = |old: &Arc<TableDescriptor>| {
        changed.table(old.oid).is_some_and(|new| Arc::ptr_eq(old, new))
    };
    let reached = ctx.catalog.tables().filter(|old| !is_named(old.oid) && !stays(old));
    let validated = change.validated_tables().into_iter().filter(|oid| !is_named(*oid));
    let unnamed = reached.map(|old| (old.oid, TableLockMode::AccessExclusive));
    let unnamed: Vec<_> = unnamed.chain(validated.map(|oid| (oid, TableLockMode::Share))).collect();
    session.hold_strongly(&unnamed, ctx).await?;
    refuse_pending_events(planned.tag.0, &changed, ctx)?;
    let truncated = truncated_tables(plan, &named, &changed, ctx);
    let created_routine = change.created_routine();
    let work = session.carry_out(change, &truncated, ctx).await?;
    ctx.warn_of_ignored(planned);
    session.txn.at_commit.append(work);
    session.note_change(&ctx.catalog, &changed, plan.is_local());
    if !truncated.is_empty() {
        let ctx = Arc::new(ctx.with_catalog(changed.clone(), &[]));
        session.lending(fire_all(&truncated, TriggerTiming::After, &ctx)).await?;
    }
    if let Some(routine) = created_routine {
        Box::pin(session.validate_routine(routine)).await?;
    }
    match plan {
        DdlPlan::CreateTableAs { table, query, with_data, .. } => {
            let is_view = table.materialized.is_some();
            let Some(table) = created_table else {
                return Ok(
                    if is_view { "CREATE MATERIALIZED VIEW" } else { "CREATE TABLE AS" }.to_owned()
                );
            };
            // A query that REFRESH would refuse fails now.
            let ctx = if is_view { ctx.maintaining_for([], None) } else { ctx.clone() };
            let rows = match with_data {
                true => session.lending(ddl::fill_table(table, query, &changed, &ctx)).await?,
                false => 0,
            };
            Ok(if planned.tag.0 == "CREATE MATERIALIZED VIEW" {
                planned.tag.0.to_owned()
            } else {
                format!("SELECT {rows}")
            })
        }
        DdlPlan::Refresh { table, query: Some(_) } => {
            session.refresh_as_owner(*table, &changed, ctx).await?;
            Ok(planned.tag.0.to_owned())
        }
        DdlPlan::CreateSchema { name, elements, owner, if_not_exists } => {
            if *if_not_exists
                && !elements.is_empty()
                && ctx.catalog.schema_oid(ctx.database, name).is_some()
            {
                return Err(SqlError::new(
                    "0A000",
                    "CREATE SCHEMA IF NOT EXISTS cannot include schema elements",
                ));
            }
            for element in elements {
                Box::pin(session.execute_in_schema(element, name, owner.is_some())).await?;
            }
            Ok(planned.tag.0.to_owned())
        }
        _ => Ok(planned.tag.0.to_owned()),
    }
}

/// A table with triggers that a TRUNCATE empties.
struct Truncated {
    oid: u32,
    /// Its triggers run as the statement's role. Otherwise its owner has needed only REFERENCES to be included.
    is_trusted: bool,
}

/// The named ones, then those of CASCADE.
fn truncated_tables(
    plan: &DdlPlan,
    named: &[(u32, TableLockMode)],
    after: &Catalog,
    ctx: &ExecContext,
) -> Vec<Truncated> {
    let (mut tables, before) = (Vec::<Truncated>::new(), &ctx.catalog);
    let DdlPlan::Truncate { tables: asked, .. } = plan else { return tables };
    let owner = |oid: &u32| before.table(*oid).map(|table| table.owner);
    let is_trusted = |role: u32| {
        role == ctx.role()
            || ctx.is_all_powerful(role)
            || asked.iter().filter_map(owner).any(|own| own == role)
    };
    let emptied =
        before.tables().filter(|old| after.table(old.oid).is_some_and(|new| new.id != old.id));
    for oid in named.iter().map(|(oid, _)| *oid).chain(emptied.map(|old| old.oid)) {
        if !before.triggers_on(oid).is_empty() && tables.iter().all(|own| own.oid != oid) {
            tables.push(Truncated { oid, is_trusted: owner(&oid).is_some_and(is_trusted) });
        }
    }
    tables
}

async fn fire_all(
    truncated: &[Truncated],
    timing: TriggerTiming,
    ctx: &Arc<ExecContext>,
) -> SqlResult<()> {
    for Truncated { oid, is_trusted } in truncated {
        if let Some(table) = ctx.catalog.table(*oid) {
            let ctx = if *is_trusted { ctx.clone() } else { ctx.acting_for(ctx.owner_of(table)) };
            fire_truncate(&ctx, table, timing).await?;
        }
    }
    Ok(())
}

/// Deferred trigger events hold rows in the layout that their table has now.
fn refuse_pending_events(command: &str, after: &Catalog, ctx: &ExecContext) -> SqlResult<()> {
    let keeps_rows = |old: &Arc<TableDescriptor>| {
        after.table(old.oid).is_some_and(|new| {
            Arc::ptr_eq(old, new) || (new.id == old.id && new.columns == old.columns)
        })
    };
    let deferred = ctx.host.deferred().lock();
    let pending =
        ctx.catalog.tables().find(|old| !keeps_rows(old) && deferred.has_trigger_events(old.oid));
    let Some(name) = pending.map(|table| &table.name) else { return Ok(()) };
    Err(SqlError::new(
        "55006",
        format!("cannot {command} \"{name}\" because it has pending trigger events"),
    ))
}

impl Session {
    /// Fires BEFORE TRUNCATE triggers and carries out the change.
    ///
    /// # Errors
    /// 0A000 if a routine changes the schema meanwhile: `change` would undo that.
    async fn carry_out(
        &mut self,
        change: SchemaChange,
        truncated: &[Truncated],
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<ddl::AtCommit> {
        fn is_same<T>(old: Option<Arc<T>>, new: Option<&Arc<T>>) -> bool {
            old.as_ref().map(Arc::as_ptr) == new.map(Arc::as_ptr)
        }
        let (shared, temporary) = (self.txn.catalog.clone(), self.txn.temporary.clone().flatten());
        let work = async {
            fire_all(truncated, TriggerTiming::Before, ctx).await?;
            change.carry_out(ctx).await
        };
        let work = self.lending(work).await?;
        if is_same(shared, self.txn.catalog.as_ref())
            && is_same(temporary, self.txn.temporary.iter().flatten().next())
        {
            return Ok(work);
        }
        Err(SqlError::unsupported("a schema change in a function that another schema change calls"))
    }

    /// The process ids of the sessions in `database` on other nodes.
    ///
    /// # Errors
    /// 42501 if the role of `ctx` may not end one of them.
    async fn remote_sessions_in(&self, database: &str, ctx: &ExecContext) -> SqlResult<Vec<i32>> {
        let (report, unheard) = self.server.report_of_all().await;
        unheard.warn(&self.core, "sessions", "ended");
        let mut sessions = report.sessions;
        sessions.retain(|own| own.database == database && own.node != self.server.config.node.0);
        // The server's own sessions have no role.
        for session in sessions.iter().filter(|session| session.role != 0) {
            authorize_signal_to(session.role, true, ctx.host.rights(), &ctx.catalog)?;
        }
        Ok(sessions.iter().map(|session| session.pid).collect())
    }

    /// A client's close returns before its session has ended here.
    async fn await_departures(&self, database: &str) {
        let began = Instant::now();
        while database != self.core.database
            && began.elapsed() < DEPARTURE_TIMEOUT
            && self.server.sessions().iter().any(|session| session.database == database)
        {
            tokio::time::sleep(DEPARTURE_INTERVAL).await;
        }
    }

    /// The owner wrote the query, so it must not run with the privileges of the role that refreshes it.
    async fn refresh_as_owner(
        &mut self,
        table: u32,
        changed: &Arc<Catalog>,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<()> {
        let view = ctx
            .catalog
            .table(table)
            .ok_or_else(|| SqlError::internal("the materialized view is gone"))?;
        let name = catalog::deparse::qualified(&ctx.catalog, view.schema, &view.name);
        let statement = planner::parse_one(&format!("REFRESH MATERIALIZED VIEW {name}"))?;
        let mut as_owner = Effective::clone(&self.effective);
        as_owner.identity.actor.role = view.owner;
        let own = std::mem::replace(&mut self.effective, Arc::new(as_owner));
        let planned = self.bind_on(&ctx.catalog, &statement, &[]);
        self.effective = own;
        let Plan::Ddl(plan) = planned?.plan else {
            return Err(SqlError::internal("REFRESH is no schema change"));
        };
        let DdlPlan::Refresh { query: Some(query), .. } = *plan else {
            return Err(SqlError::internal("REFRESH has no query"));
        };
        let ctx = ctx.maintaining(table);
        self.lending(ddl::fill_table(table, &query, changed, &ctx)).await.map(drop)
    }

    /// The event has the statement without its literals, so it never shows a password.
    pub(super) fn audit_at_commit(&mut self, plan: &DdlPlan, prepared: &Prepared) {
        let (Some(kind), Some(parsed)) = (audit_kind(plan), &prepared.parsed) else { return };
        let current = &self.effective.identity.user;
        let acting = if *current == self.core.user {
            String::new()
        } else {
            format!("as role \"{current}\" ")
        };
        let description = format!(
            "{acting}in database \"{}\" ran {}",
            self.core.database, parsed.fingerprint.text
        );
        self.txn.at_commit.audit.push((kind, description));
    }
}

fn refuse_in_block(session: &Session, plan: &DdlPlan) -> SqlResult<()> {
    let what = match plan {
        DdlPlan::CreateDatabase { .. } => "CREATE DATABASE",
        DdlPlan::DropDatabase { .. } => "DROP DATABASE",
        DdlPlan::CreateIndex { concurrently: true, .. } => "CREATE INDEX CONCURRENTLY",
        DdlPlan::Drop { concurrently: true, .. } => "DROP INDEX CONCURRENTLY",
        _ => return Ok(()),
    };
    if session.is_nested() {
        return Err(SqlError::new("25001", format!("{what} cannot be executed from a function")));
    }
    if session.txn.block == Block::None {
        return Ok(());
    }
    Err(SqlError::new("25001", format!("{what} cannot run inside a transaction block")))
}

/// Gives committed table groups ranges of their own. One that gets none shares its neighbour's.
pub(super) async fn split_off(server: Arc<Server>, groups: Vec<u32>) {
    for group in groups {
        if let Err(error) = server.kv.split_at(&Key::group_start(group)).await {
            tracing::warn!(%error, group, "failed to split off a new database's range");
        }
    }
}

/// The newest catalog, once its lock is held.
pub(super) async fn newest(
    session: &Session,
    txn: &dyn KvTransaction,
    version: u64,
) -> SqlResult<Arc<catalog::Catalog>> {
    if let Some(changed) = &session.txn.catalog {
        return Ok(changed.clone());
    }
    let known = session.server.catalog.current().await?;
    if known.version() == version {
        return Ok(known);
    }
    // First: another change may come as soon as it is loaded, should the lock have been lost.
    let now = session.server.kv.now().await?;
    let loaded = catalog_cache::load(txn, ReadAt::Latest).await?;
    let loaded = loaded.ok_or_else(|| SqlError::internal("the catalog is gone"))?;
    let loaded = Arc::new(loaded);
    session.server.catalog.install(loaded.clone(), now);
    Ok(loaded)
}
