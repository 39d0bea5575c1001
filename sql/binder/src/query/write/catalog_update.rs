//! The two writes to system tables that are accepted.
//!
//! Rails follows `UPDATE pg_constraint SET convalidated = false` with VALIDATE CONSTRAINT, to check fixtures that it has loaded with
//! foreign keys disabled. Migrations turn `pg_index.indisready` off and on around a large write, and then REINDEX. That is ignored.

use super::Binder;
use super::alter::{ddl, skip};
use super::from::virtual_scan;
use super::scope::Clause;
use catalog::Relation;
use plan::{DdlPlan, Planned, VirtualTableRef};
use syntax::Result;
use syntax::ast::{ExprKind, TableAlias, Update};

impl Binder<'_> {
    /// `None` for any other UPDATE.
    pub(super) fn update_of_catalog(&mut self, update: &Update) -> Result<Option<Planned>> {
        let [assignment] = update.set.as_slice() else { return Ok(None) };
        let is_plain = update.with.is_none()
            && update.from.is_empty()
            && update.returning.items.is_empty()
            && update.current_of.is_none();
        if is_plain
            && update.table.name() == "pg_index"
            && matches!(&assignment.columns[..], [own] if own.name.name == "indisready")
            && matches!(self.relation(&update.table)?, Relation::Virtual(_))
            && self.context.rights.is_unrestricted()
        {
            self.ignore("a change of pg_index.indisready", "writes always maintain the indexes");
            return Ok(Some(skip("no index is changed".to_owned(), "UPDATE 0")));
        }
        if !is_plain
            || update.table.name() != "pg_constraint"
            || !matches!(assignment.value.kind, ExprKind::Bool(false))
            || !matches!(&assignment.columns[..], [own] if own.name.name == "convalidated")
        {
            return Ok(None);
        }
        let Relation::Virtual(table) = self.relation(&update.table)? else { return Ok(None) };
        let alias = update.alias.clone().map(|name| TableAlias { name, columns: Vec::new() });
        let scope = self.named(virtual_scan(table), &update.table, alias.as_ref())?.scope;
        let mut filter = None;
        if let Some(condition) = &update.filter {
            let bound = self.expr_without_subquery(condition, scope, Clause::Where)?;
            filter = Some(self.resolver.coerce_to_boolean(bound, "argument of WHERE")?);
        }
        let plan = DdlPlan::InvalidateConstraints { catalog: VirtualTableRef(table), filter };
        Ok(Some(ddl(plan, "UPDATE")))
    }
}
