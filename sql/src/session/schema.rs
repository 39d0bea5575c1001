//! The session's part in a schema change: the catalog's lock, table locks and fences. `exec::ddl` does the work.

use super::Session;
use super::transaction::Block;
use crate::error::{SqlError, SqlResult};
use crate::exec::context::ExecContext;
use crate::exec::ddl::{self, SchemaChange};
use crate::server::audit::audit_kind;
use crate::server::{Server, catalog_cache};
use crate::session::prepared::Prepared;
use crate::settings::Effective;
use catalog::{Catalog, TableDescriptor, persistence};
use core_domain::{Key, KvTransaction, ReadAt, Span};
use planner::{DdlPlan, Plan, Planned, TableLockMode};
use std::sync::Arc;

/// Executes a plan that was made on the newest catalog, which is locked; answers the tag.
pub(super) async fn execute(
    session: &mut Session,
    plan: &DdlPlan,
    planned: &Planned,
    ctx: &Arc<ExecContext>,
) -> SqlResult<String> {
    refuse_in_block(session, plan)?;
    if plan.is_concurrent() && Box::pin(session.start_index_job(plan, planned, ctx)).await? {
        return Ok(planned.tag.0.to_owned());
    }
    let named = ddl::tables_of(plan, &ctx.catalog);
    for (table, mode) in &named {
        hold_table(session, *table, *mode, ctx).await?;
    }
    let ids = match plan.is_local() && !matches!(plan, DdlPlan::Drop { .. }) {
        true => Some(session.server.temporary_ids().await?),
        false => None,
    };
    let change = SchemaChange::new(plan, ids, ctx)?;
    let (changed, created_table) = (change.catalog().clone(), change.created_table());
    if let Err(too_early) = session.server.require_placement()
        && changed.has_placement_rules()
    {
        return Err(too_early);
    }
    // CASCADE may reach tables that the statement does not name.
    let is_named = |oid| named.iter().any(|(table, _)| *table == oid);
    let stays = |old: &Arc<TableDescriptor>| {
        changed.table(old.oid).is_some_and(|new| Arc::ptr_eq(old, new))
    };
    for old in ctx.catalog.tables().filter(|old| !is_named(old.oid) && !stays(old)) {
        hold_table(session, old.oid, TableLockMode::AccessExclusive, ctx).await?;
    }
    let work = change.carry_out(ctx).await?;
    ctx.warn_of_ignored(planned);
    session.txn.at_commit.append(work);
    session.note_change(&ctx.catalog, &changed, plan.is_local());
    match plan {
        DdlPlan::CreateTableAs { table, query, with_data, .. } => {
            let Some(table) = created_table else {
                let is_view = table.materialized.is_some();
                return Ok(
                    if is_view { "CREATE MATERIALIZED VIEW" } else { "CREATE TABLE AS" }.to_owned()
                );
            };
            let rows = match with_data {
                true => ddl::fill_table(table, query, &changed, ctx).await?,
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

impl Session {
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
        let ctx = ctx.acting_for(view.owner);
        ddl::fill_table(table, &query, changed, &ctx).await.map(drop)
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

/// Keeps other sessions out with a table lock. A fence stops the writers of nodes that the lock does not reach.
pub(super) async fn hold_table(
    session: &mut Session,
    table: u32,
    mode: TableLockMode,
    ctx: &ExecContext,
) -> SqlResult<()> {
    if catalog::temporary::is_temporary(table) {
        return Ok(());
    }
    // A fence also refuses transactions that only lock rows, as foreign-key checks do. Wait for them.
    let is_fenced = mode.keeps_writers_out() && !ctx.txn.is_alone().await?;
    let mode = if is_fenced { mode.max(TableLockMode::Exclusive) } else { mode };
    let guards = session.txn.guards(&session.server, ctx.txn.id().0);
    guards.hold(table, mode, &session.core, ctx.limits).await?;
    if !is_fenced {
        return Ok(());
    }
    let Some(table) = ctx.catalog.table(table) else { return Ok(()) };
    let rows = Span::prefix(Key::table_prefix(table.id));
    Ok(ctx.txn.fence(&rows, &persistence::version_key()).await?)
}

fn refuse_in_block(session: &Session, plan: &DdlPlan) -> SqlResult<()> {
    let what = match plan {
        DdlPlan::CreateDatabase { .. } => "CREATE DATABASE",
        DdlPlan::DropDatabase { .. } => "DROP DATABASE",
        DdlPlan::CreateIndex { concurrently: true, .. } => "CREATE INDEX CONCURRENTLY",
        DdlPlan::Drop { concurrently: true, .. } => "DROP INDEX CONCURRENTLY",
        _ => return Ok(()),
    };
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
