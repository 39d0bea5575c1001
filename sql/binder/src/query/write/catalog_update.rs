//! The two writes to system tables that are accepted.
//!
//! Rails follows `UPDATE pg_constraint SET convalidated = false` with VALIDATE CONSTRAINT, to check fixtures that it has loaded with
//! foreign keys disabled. Migrations turn `pg_index.indisready` off and on around a large write. That is ignored.

use crate::planned::{ddl, skip};
use crate::query::from::{named_source, virtual_scan};
use crate::query::scalar::row_expr::expr_without_subquery;
use crate::scope::Clause;
use crate::state::Binder;
use catalog::Relation;
use plan::{DdlPlan, Planned, VirtualTableRef};
use syntax::Result;
use syntax::ast::{ExprKind, TableAlias, Update};

/// `None` for any other UPDATE.
pub(super) fn update_of_catalog(
    binder: &mut Binder<'_>,
    update: &Update,
) -> Result<Option<Planned>> {
    let [assignment] = update.set.as_slice() else { return Ok(None) };
    let is_plain = update.with.is_none()
        && update.from.is_empty()
        && update.returning.items.is_empty()
        && update.current_of.is_none();
    if is_plain
        && update.table.name() == "pg_index"
        && matches!(&assignment.columns[..], [own] if own.name.name == "indisready")
        && matches!(binder.relation(&update.table)?, Relation::Virtual(_))
        && binder.context.rights.is_unrestricted()
    {
        binder
            .found
            .ignore("a change of pg_index.indisready", "writes always maintain the indexes");
        return Ok(Some(skip("no index is changed".to_owned(), "UPDATE 0")));
    }
    if !is_plain
        || update.table.name() != "pg_constraint"
        || !matches!(assignment.value.kind, ExprKind::Bool(false))
        || !matches!(&assignment.columns[..], [own] if own.name.name == "convalidated")
    {
        return Ok(None);
    }
    let Relation::Virtual(table) = binder.relation(&update.table)? else { return Ok(None) };
    let alias = update.alias.clone().map(|name| TableAlias { name, columns: Vec::new() });
    let scope = named_source(binder, virtual_scan(table), &update.table, alias.as_ref())?.scope;
    let mut filter = None;
    if let Some(condition) = &update.filter {
        let bound = expr_without_subquery(binder, condition, scope, Clause::Where)?;
        filter = Some(binder.resolver.coerce_to_boolean(bound, "argument of WHERE")?);
    }
    let plan = DdlPlan::InvalidateConstraints { catalog: VirtualTableRef(table), filter };
    Ok(Some(ddl(plan, "UPDATE")))
}
