//! EXPLAIN of a schema change. It works the change out, and takes none of its locks.

use super::online;
use crate::planning::describe;
use crate::prepared::{Prepared, VersionedPlan};
use crate::state::Session;
use datum::Datum;
use ddl::SchemaChange;
use executor::explain::{self, Action};
use executor::statement::Outcome;
use executor::stream::RowStream;
use plan::{DdlPlan, ExplainOptions, Plan};
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The schema change that `plan` explains. CREATE TABLE AS shows its query instead.
pub(crate) fn explained(plan: &Plan) -> Option<(&DdlPlan, ExplainOptions)> {
    let Plan::Explain(explain) = plan else { return None };
    match &explain.plan.plan {
        Plan::Ddl(ddl) if !matches!(**ddl, DdlPlan::CreateTableAs { .. }) => {
            Some((ddl, explain.options))
        }
        _ => None,
    }
}

pub(crate) async fn explain_change(
    session: &mut Session,
    plan: &Arc<VersionedPlan>,
    ctx: &executor::execution::ExecContext,
    prepared: &Prepared,
) -> SqlResult<Outcome> {
    let (statement, options) =
        explained(&plan.planned.plan).ok_or_else(|| SqlError::internal("no change to explain"))?;
    let ids = match statement.is_local() {
        true => Some(session.server.temporary_ids().await?),
        false => None,
    };
    let change = SchemaChange::new(
        statement,
        (ids, None),
        (ctx.catalog.next_oid(), &Default::default()),
        ctx,
    )?;
    let mut locks = ddl::tables_of(statement, &ctx.catalog);
    locks.extend(change.tables_reached(&locks, &ctx.catalog));
    let committed = session.server.catalog.current().await?;
    let later =
        online::locks_to_defer(session, (statement, Some(&change)), &locks, &committed, ctx).await;
    let mut actions = Vec::new();
    for lock in BTreeSet::from_iter(locks) {
        let Some(relation) = ctx.catalog.relation_by_oid(lock.0) else { continue };
        let is_later = later.as_ref().is_some_and(|later| later.contains(&lock));
        let taken = if is_later { "at the end, briefly" } else { "at once" };
        let details = vec![("Lock Mode", lock.1.name().to_owned()), ("Taken", taken.to_owned())];
        actions.push(Action { kind: "Lock", relation: relation.name().to_owned(), details });
    }
    if let DdlPlan::Refresh { table, query: Some(_), .. } = statement {
        let refresh =
            |name: &String| Action { kind: "Refresh", relation: name.clone(), details: Vec::new() };
        actions.extend(ctx.catalog.table(*table).map(|view| refresh(&view.name)));
    }
    actions.extend(change.actions(ctx)?);
    let mode = if later.is_some() { "online" } else { "direct" };
    let lines = explain::schema_change(mode, actions, options).into_iter();
    let rows =
        RowStream::ready_tagged(lines.map(|line| vec![Datum::text(line)]).collect(), "EXPLAIN");
    let columns = prepared.columns.clone().unwrap_or_else(|| describe(&[]));
    Ok(Outcome::Rows { columns, rows })
}
