//! EXPLAIN in a session that has hypothetical or hidden indexes.
//!
//! The statement is bound a second time, on a copy of the catalog that has them. That plan lives only in [`explain`]: it reaches
//! no cache, and the only function that gets it cannot execute.

use crate::planning::describe;
use crate::prepared::Prepared;
use crate::state::Session;
use catalog::deparse::Names;
use catalog::{Catalog, Oid};
use datum::Datum;
use executor::execution::ExecContext;
use executor::statement::Outcome;
use executor::stream::RowStream;
use plan::{Plan, Planned};
use schema_changes::hypothetical::assuming;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Whether `plan` is an EXPLAIN without ANALYZE that must see the session's indexes.
#[inline]
pub(super) fn applies(session: &Session, plan: &Plan) -> bool {
    matches!(plan, Plan::Explain(explain) if !explain.options.analyze)
        && !session.core.hypothetical.lock().is_empty()
        && session.core.settings.lock().show("hypopg.enabled").is_ok_and(|own| own == "on")
}

/// `planned`: the statement as it is bound on the real catalog.
pub(super) async fn explain(
    session: &mut Session,
    planned: &Planned,
    ctx: &ExecContext,
    prepared: &Prepared,
) -> SqlResult<Outcome> {
    let memory = Kept::new();
    let catalog = Arc::new(catalog_for(session, planned, ctx, &memory)?);
    let parsed =
        prepared.parsed.as_ref().ok_or_else(|| SqlError::internal("EXPLAIN has no text"))?;
    let planned = session.bind_on(&catalog, parsed, &prepared.param_types)?;
    let Plan::Explain(statement) = &planned.plan else {
        return Err(SqlError::internal("EXPLAIN has become another statement"));
    };
    ctx.warn_of_ignored(&planned);
    let lines = executor::explain::assuming(statement, &planned, catalog, ctx).await?;
    let rows = lines.into_iter().map(|line| vec![Datum::text(line)]).collect();
    let columns = prepared.columns.clone().unwrap_or_else(|| describe(&[]));
    Ok(Outcome::Rows { columns, rows: RowStream::ready_tagged(rows, "EXPLAIN") })
}

/// Leaves out the indexes that no longer fit their tables, and those on tables that the current role may not read in full.
fn catalog_for(
    session: &Session,
    planned: &Planned,
    ctx: &ExecContext,
    memory: &Kept,
) -> SqlResult<Catalog> {
    let catalog = &*ctx.catalog;
    let mut reached = BTreeSet::<Oid>::new();
    for used in &planned.uses {
        let below = catalog.table_tree(used.relation).into_iter();
        reached.extend(below.chain(catalog.ancestors(used.relation)).map(|table| table.oid));
    }
    let (mut all, hidden) = {
        let own = session.core.hypothetical.lock();
        (Vec::from_iter(own.all.values().cloned()), Vec::from_iter(own.hidden.iter().copied()))
    };
    all.retain(|own| reached.contains(&own.new.table) && !hidden.contains(&own.oid));
    let mut added = Vec::new();
    for index in all {
        ctx.check_cancel()?;
        if ctx.host.rights().reads_table(Some(index.new.table), catalog) {
            // Each partition gets a descriptor of its own, and the catalog a copy of that.
            let tables = catalog.table_tree(index.new.table).len();
            memory.bytes(2 * tables * index.bytes())?;
            added.extend(index.in_catalog(catalog, Names::qualifying(ctx.database)));
        }
    }
    Ok(assuming(catalog, &added, &hidden))
}
