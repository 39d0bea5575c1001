//! The session's part in a schema change whose locks are held (`schema_locks.rs`). `ddl` does the work.

use super::online;
use super::schema_locks::{self, BegunDdl, LockedChange, Source};
use crate::planning::describe;
use crate::prepared::Prepared;
use crate::routines;
use crate::server::Server;
use crate::server::audit::audit_kind;
use crate::server::peers::{Signal, authorize_signal_to};
use crate::session_core::SessionCore;
use crate::state::Session;
use crate::state::own_catalog::OwnCatalog;
use crate::state::transaction::Block;
use crate::transaction::begin::snapshot_schema;
use catalog::{Catalog, TableDescriptor, difference};
use datum::Datum;
use ddl::SchemaChange;
use ddl::events::{DdlReport, event_tag};
use executor::execution::ExecContext;
use executor::fill::fill_table;
use executor::statement::Outcome;
use executor::stream::RowStream;
use executor::write::fire_truncate;
use plan::{DdlPlan, Plan};
use settings::{Effective, Restriction, UNPRIVILEGED};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::{Duration, Instant};
use syntax::locks::TableLockMode;
use syntax::schema::TriggerTiming;

/// How long DROP DATABASE waits for other sessions to end, as in PostgreSQL.
const DEPARTURE_TIMEOUT: Duration = Duration::from_secs(5);
const DEPARTURE_INTERVAL: Duration = Duration::from_millis(10);

/// # Errors
/// 25001 for a statement that cannot run in a block; 42501 for a session without a role.
pub(super) fn refuse_unless_allowed(session: &Session, begun: &BegunDdl) -> SqlResult<()> {
    refuse_in_block(session, begun.statement()?)?;
    if begun.ctx.role() == 0 && begun.ctx.host.rights().is_enforced() {
        let tag = begun.plan.planned.tag.0;
        let message = format!("permission denied to execute {tag} as {UNPRIVILEGED}");
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
    }
    Ok(())
}

/// Carries out a change.
pub(super) async fn execute(
    session: &mut Session,
    begun: &BegunDdl,
    LockedChange { change, named, keys, is_online }: LockedChange,
    mut report: Option<&mut DdlReport>,
) -> SqlResult<Outcome> {
    let (plan, planned, ctx) = (begun.statement()?, &begun.plan.planned, &begun.ctx);
    let (changed, created_table) = (change.catalog().clone(), change.created_table());
    if changed.temporary_version() != ctx.catalog.temporary_version() {
        ctx.refuse_if_restricted(Restriction::AllowsDeferral, "create temporary table")?;
    }
    refuse_pending_events(planned.tag.0, &changed, ctx)?;
    let mut truncated = truncated_tables(plan, &named, &changed, ctx);
    truncated.iter_mut().for_each(|table| table.is_trusted &= !session.is_subscriber);
    if let Some((report, tag)) = report.as_deref_mut().zip(event_tag(plan, planned)) {
        report.add(plan, tag, &change, ctx)?;
    }
    let updated_rows = change.updated_rows();
    let created_routine = change.created_routine();
    let stale_indexes = ddl::stale_indexes(&changed, ctx)?;
    let work = carry_out(session, change, &truncated, is_online, ctx).await?;
    executor::change_log::log_schema_change(plan, &changed, ctx)?;
    ctx.warn_of_ignored(planned);
    session.txn.at_commit.append(work);
    let shared = session.note_change(&ctx.catalog, &changed);
    if let Some(base) = begun.base.as_ref().filter(|_| !keys.is_empty()) {
        session.txn.catalog = Some(OwnCatalog::new(base.with_change(shared, &keys)));
    }
    if !truncated.is_empty() {
        let ctx = Arc::new(ctx.with_catalog(changed.clone(), &[]));
        session.lending(fire_all(&truncated, TriggerTiming::After, &ctx)).await?;
    }
    if let Some(routine) = created_routine {
        Box::pin(routines::validate_routine(session, routine)).await?;
    }
    for index in stale_indexes {
        Box::pin(rebuild_stale_index(session, &changed, index)).await?;
    }
    let tag = match plan {
        DdlPlan::CreateTableAs { table, query, with_data, explain, .. } => {
            let is_view = table.materialized.is_some();
            // A query that REFRESH would refuse fails now.
            let ctx = if is_view { ctx.maintaining_for([], None) } else { ctx.clone() };
            let filled = created_table.filter(|_| *with_data).map(|oid| (oid, &changed));
            if let Some(options) = explain {
                let explaining = executor::explain::fill_table(filled, query, *options, &ctx);
                let lines = match created_table {
                    Some(_) => session.lending(explaining).await?,
                    None => Vec::new(),
                };
                let rows = lines.into_iter().map(|line| vec![Datum::text(line)]).collect();
                let columns = describe(planned.columns.as_deref().unwrap_or_default());
                return Ok(Outcome::Rows {
                    columns,
                    rows: RowStream::ready_tagged(rows, "EXPLAIN"),
                });
            }
            match filled {
                Some((oid, catalog)) => {
                    let rows = session.lending(fill_table(oid, &query.plan, catalog, &ctx)).await?;
                    format!("SELECT {rows}")
                }
                None if is_view => "CREATE MATERIALIZED VIEW".to_owned(),
                None => "CREATE TABLE AS".to_owned(),
            }
        }
        DdlPlan::AlterType { ty, for_tables: Some(actions), .. } => {
            for table in schema_changes::table::typed::tables_of(&changed, *ty) {
                let name = catalog::deparse::qualified(&changed, table.schema, &table.name);
                let sql = format!("ALTER TABLE {name} {actions}");
                let statement = syntax::parse_one(&sql, catalog::TABLE_OPTIONS)?;
                Box::pin(execute_element(session, &statement, None)).await?;
            }
            planned.tag.0.to_owned()
        }
        DdlPlan::InvalidateConstraints { .. } => format!("UPDATE {updated_rows}"),
        DdlPlan::Refresh { table, query: Some(_), .. } => {
            refresh_as_owner(session, *table, &changed, ctx).await?;
            planned.tag.0.to_owned()
        }
        DdlPlan::CreateSchema { name, elements, owner, if_not_exists } => {
            if *if_not_exists
                && !elements.is_empty()
                && ctx.catalog.schema_oid(ctx.database, name).is_some()
            {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "CREATE SCHEMA IF NOT EXISTS cannot include schema elements",
                ));
            }
            for element in elements {
                Box::pin(execute_in_schema(
                    session,
                    element,
                    name,
                    owner.is_some(),
                    report.as_deref_mut(),
                ))
                .await?;
            }
            planned.tag.0.to_owned()
        }
        _ => planned.tag.0.to_owned(),
    };
    Ok(Outcome::Complete { tag })
}

/// It is a statement of its own, so it needs the privileges of REINDEX, and the routines that it calls see the change.
async fn rebuild_stale_index(session: &mut Session, catalog: &Catalog, oid: u32) -> SqlResult<()> {
    let (table, index) =
        catalog.index(oid).ok_or_else(|| SqlError::internal("the index is gone"))?;
    let rebuilding = format!("rebuilding index \"{}\"", index.name);
    let name = catalog::deparse::qualified(catalog, table.schema, &index.name);
    let statement = syntax::parse_one(&format!("REINDEX INDEX {name}"), catalog::TABLE_OPTIONS)?;
    execute_element(session, &statement, None).await.map_err(|error| {
        error.with_context(format!("{rebuilding}, which may use the text search object"))
    })?;
    let mut notice = SqlError::warning("00000", rebuilding);
    notice.severity = sql_error::Severity::Notice;
    session.core.notice(notice);
    Ok(())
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
    let emptied = difference::changed_tables(before, after).filter_map(|(old, new)| old.zip(new));
    let emptied = emptied.filter(|(old, new)| new.id != old.id).map(|(old, _)| old.oid);
    for oid in named.iter().map(|(oid, _)| *oid).chain(emptied) {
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
    let keeps_rows = |old: &TableDescriptor, new: Option<&Arc<TableDescriptor>>| {
        new.is_some_and(|new| new.id == old.id && new.columns == old.columns)
    };
    let deferred = ctx.host.deferred().lock();
    let pending = difference::changed_tables(&ctx.catalog, after).find_map(|(old, new)| {
        old.filter(|old| !keeps_rows(old, new) && deferred.has_trigger_events(old.oid))
    });
    let Some(name) = pending.map(|table| &table.name) else { return Ok(()) };
    Err(SqlError::new(
        sqlstate::OBJECT_IN_USE,
        format!("cannot {command} \"{name}\" because it has pending trigger events"),
    ))
}

/// Fires BEFORE TRUNCATE triggers and carries out the change.
///
/// # Errors
/// 0A000 if a routine changes the schema meanwhile: `change` would undo that.
async fn carry_out(
    session: &mut Session,
    change: SchemaChange,
    truncated: &[Truncated],
    is_online: bool,
    ctx: &Arc<ExecContext>,
) -> SqlResult<ddl::AtCommit> {
    fn is_same<T>(old: Option<Arc<T>>, new: Option<&Arc<T>>) -> bool {
        old.as_ref().map(Arc::as_ptr) == new.map(Arc::as_ptr)
    }
    let (shared, temporary) =
        (session.txn.catalog.clone(), session.txn.temporary.clone().flatten());
    let work = if is_online {
        Box::pin(online::carry_out(session, change, ctx)).await?
    } else {
        let work = async {
            fire_all(truncated, TriggerTiming::Before, ctx).await?;
            let _reporting = change.has_work().then(|| ctx.host.progress().begin(None));
            change.carry_out(None, ctx).await
        };
        session.lending(work).await?
    };
    if is_same(shared, session.txn.catalog.as_ref())
        && is_same(temporary, session.txn.temporary.iter().flatten().next())
    {
        return Ok(work);
    }
    Err(SqlError::unsupported("a schema change in a function that another schema change calls"))
}

/// Before DROP DATABASE: waits for the sessions in it to leave. With FORCE, returns those of other nodes instead.
///
/// # Errors
/// 42501 if the role of `ctx` may not end one of them.
pub(super) async fn await_sessions_of_dropped(
    server: &Server,
    core: &SessionCore,
    plan: &DdlPlan,
    ctx: &ExecContext,
) -> SqlResult<Vec<i32>> {
    match plan {
        DdlPlan::DropDatabase { name, force: true, .. } => {
            return Box::pin(remote_sessions_in(server, core, name, ctx)).await;
        }
        DdlPlan::DropDatabase { name, .. } => await_departures(server, core, name).await,
        _ => {}
    }
    Ok(Vec::new())
}

pub(super) async fn terminate_all(server: &Server, core: &SessionCore, pids: Vec<i32>) {
    for pid in pids {
        if let Err(reason) = Box::pin(server.signal(pid, Signal::Terminate)).await {
            let text = format!("session {pid} may not have ended: {reason}");
            core.notice(SqlError::warning(sqlstate::WARNING, text));
        }
    }
}

/// The process ids of the sessions in `database` on other nodes.
///
/// # Errors
/// 42501 if the role of `ctx` may not end one of them.
async fn remote_sessions_in(
    server: &Server,
    core: &SessionCore,
    database: &str,
    ctx: &ExecContext,
) -> SqlResult<Vec<i32>> {
    let (report, unheard) = server.report_of_all().await;
    unheard.warn(core, "sessions", "ended");
    let mut sessions = report.sessions;
    sessions.retain(|own| own.database == database && own.node != server.config.node.0);
    // The server's own sessions have no role.
    for session in sessions.iter().filter(|session| session.role != 0) {
        authorize_signal_to(session.role, true, ctx.host.rights(), &ctx.catalog)?;
    }
    Ok(sessions.iter().map(|session| session.pid).collect())
}

/// A client's close returns before its session has ended here.
async fn await_departures(server: &Server, core: &SessionCore, database: &str) {
    let began = Instant::now();
    while database != core.database
        && began.elapsed() < DEPARTURE_TIMEOUT
        && server.sessions().iter().any(|session| session.database == database)
    {
        tokio::time::sleep(DEPARTURE_INTERVAL).await;
    }
}

/// The owner wrote the query, so it must not run with the privileges of the role that refreshes it.
async fn refresh_as_owner(
    session: &mut Session,
    table: u32,
    changed: &Arc<Catalog>,
    ctx: &Arc<ExecContext>,
) -> SqlResult<()> {
    let view = ctx
        .catalog
        .table(table)
        .ok_or_else(|| SqlError::internal("the materialized view is gone"))?;
    let name = catalog::deparse::qualified(&ctx.catalog, view.schema, &view.name);
    let statement =
        syntax::parse_one(&format!("REFRESH MATERIALIZED VIEW {name}"), catalog::TABLE_OPTIONS)?;
    let mut as_owner = Effective::clone(&session.effective);
    as_owner.identity.actor.role = view.owner;
    let own = std::mem::replace(&mut session.effective, Arc::new(as_owner));
    let planned = snapshot_schema::bind_at_snapshot(session, &ctx.catalog, &statement, &[]);
    session.effective = own;
    let Plan::Ddl(plan) = planned?.plan else {
        return Err(SqlError::internal("REFRESH is no schema change"));
    };
    let DdlPlan::Refresh { query: Some(query), .. } = *plan else {
        return Err(SqlError::internal("REFRESH has no query"));
    };
    let ctx = ctx.maintaining(table);
    session.lending(fill_table(table, &query.plan, changed, &ctx)).await.map(drop)
}

/// The event has the statement without its literals, so it never shows a password.
pub(crate) fn audit_at_commit(session: &mut Session, plan: &DdlPlan, prepared: &Prepared) {
    let (Some(kind), Some(parsed)) = (audit_kind(plan), &prepared.parsed) else { return };
    let current = &session.effective.identity.user;
    let acting = if *current == session.core.user {
        String::new()
    } else {
        format!("as role \"{current}\" ")
    };
    let description = format!(
        "{acting}in database \"{}\" ran {}",
        session.core.database, parsed.fingerprint.text
    );
    session.txn.at_commit.audit.push((kind, description));
}

fn refuse_in_block(session: &Session, plan: &DdlPlan) -> SqlResult<()> {
    let what = match plan {
        DdlPlan::CreateDatabase { .. } => "CREATE DATABASE",
        DdlPlan::DropDatabase { .. } => "DROP DATABASE",
        DdlPlan::Undrop(_) => "UNDROP",
        DdlPlan::CreateIndex { concurrently: true, .. } => "CREATE INDEX CONCURRENTLY",
        DdlPlan::Drop { concurrently: true, .. } => "DROP INDEX CONCURRENTLY",
        _ => return Ok(()),
    };
    if session.routines.is_nested() {
        return Err(SqlError::new(
            sqlstate::ACTIVE_SQL_TRANSACTION,
            format!("{what} cannot be executed from a function"),
        ));
    }
    // A job repeats the statement in a block, so that it can check the result before COMMIT.
    if session.txn.block == Block::None || session.job.is_some() {
        return Ok(());
    }
    Err(SqlError::new(
        sqlstate::ACTIVE_SQL_TRANSACTION,
        format!("{what} cannot run inside a transaction block"),
    ))
}

/// CREATE SCHEMA's elements: DDL with the new schema first in the search path, `as_owner` after AUTHORIZATION.
async fn execute_in_schema(
    session: &mut Session,
    statement: &syntax::Statement,
    schema: &str,
    as_owner: bool,
    report: Option<&mut DdlReport>,
) -> SqlResult<()> {
    let catalog = session.catalog().await?;
    let mut schemas = vec![schema.to_owned()];
    schemas.extend(session.effective.schemas.iter().cloned());
    let before = session.effective.clone();
    let mut changed = Effective { schemas: schemas.into(), ..(*before).clone() };
    if let Some(schema) = catalog.schema_named(session.database.oid, schema).filter(|_| as_owner) {
        changed.identity.actor.role = schema.owner;
    }
    session.effective = Arc::new(changed);
    let result = execute_element(session, statement, report).await;
    session.effective = before;
    result
}

async fn execute_element(
    session: &mut Session,
    parsed: &syntax::Statement,
    report: Option<&mut DdlReport>,
) -> SqlResult<()> {
    let source = Source { parsed, prepared: None };
    let begun = schema_locks::plan_ddl(session, source, &Arc::from([])).await?;
    if !matches!(begun.plan.planned.plan, Plan::Ddl(_)) {
        return Err(SqlError::unsupported("this statement in CREATE SCHEMA"));
    }
    schema_locks::run_ddl(session, begun, source, report).await.map(drop)
}
