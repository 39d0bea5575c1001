//! Tables with children: INHERITS in CREATE TABLE, and the scan that covers a parent's descendants.
//!
//! That scan is a UNION ALL, so the optimizer needs no rule for it. Each arm gives [located rows](crate::PartitionTree).

use super::Binder;
use super::from::{Source, table_scan};
use super::table::{NamedType, row_of};
use catalog::{Relation, TableDescriptor};
use datum::{Datum, SqlType};
use expr::Expr;
use plan::{Field, Rel, RelNode};
use schema_changes::NewTable;
use std::sync::Arc;
use syntax::ast::{CreateTableStmt, ObjectName, TableAlias};
use syntax::options::SetOperator;
use syntax::{PlanError, Result};

impl Binder<'_> {
    /// Adds the parents to `table`, and their columns to `row`. Returns the names of the generated ones.
    pub(super) fn inherit(
        &mut self,
        stmt: &CreateTableStmt,
        table: &mut NewTable,
        row: &mut Vec<NamedType>,
    ) -> Result<Vec<String>> {
        if stmt.partition_by.is_some() && !stmt.inherits.is_empty() {
            let message = "cannot create partitioned table as inheritance child";
            return Err(PlanError::new("42P17", message));
        }
        let mut generated = Vec::new();
        for name in &stmt.inherits {
            let parent = self.parent_table(name)?;
            table.inherits.parents.push(parent.oid);
            let mut more = row_of(&parent);
            more.retain(|column| row.iter().all(|own| own.name != column.name));
            row.append(&mut more);
            let columns = parent.columns.iter().filter(|own| own.generated.is_some());
            generated.extend(columns.map(|own| own.name.clone()));
        }
        Ok(generated)
    }

    pub(super) fn parent_table(&mut self, name: &ObjectName) -> Result<Arc<TableDescriptor>> {
        match self.relation(name)? {
            Relation::Table(table) => Ok(table.clone()),
            Relation::Virtual(_) => Err(PlanError::unsupported("inheriting from a system table")),
            other => {
                let message = format!(
                    "inherited relation \"{}\" is not a table or foreign table",
                    other.name()
                );
                Err(PlanError::new("42809", message))
            }
        }
    }

    /// The located rows of `parent` and, unless `only`, of its descendants.
    pub(super) fn with_descendants(
        &mut self,
        parent: &Arc<TableDescriptor>,
        name: &ObjectName,
        alias: Option<&TableAlias>,
        only: bool,
    ) -> Result<Source> {
        let Source { rel: Rel { mut fields, .. }, mut scope } =
            self.stored(parent, name, alias, false)?;
        for (name, ty) in [("ctid", SqlType::Tid), ("tableoid", SqlType::Oid)] {
            scope.add_system_column(name, Expr::column(fields.len(), ty.clone()));
            fields.push(Field::new(name, ty.into()));
        }
        let tables = if only { vec![parent] } else { self.context.catalog.table_tree(parent.oid) };
        let mut arms = Vec::with_capacity(tables.len());
        for table in tables {
            self.resolver.grow(table.columns.len() + fields.len())?;
            let input = table_scan(table, true);
            let column = |at: usize| Expr::column(at, input.fields[at].ty.clone());
            let mut exprs: Vec<Expr> = parent.ordinals_in(table).into_iter().map(column).collect();
            exprs.push(self.ctid_of(table)?);
            exprs.push(Expr::constant(Datum::Oid(table.oid), SqlType::Oid));
            arms.push(Rel::new(RelNode::Project { input: Box::new(input), exprs }, fields.clone()));
        }
        Ok(Source { rel: union_all(arms), scope })
    }
}

/// A balanced tree, whose depth stays small for thousands of children.
fn union_all(mut arms: Vec<Rel>) -> Rel {
    if arms.len() == 1 {
        return arms.remove(0);
    }
    let right = Box::new(union_all(arms.split_off(arms.len() / 2)));
    let (fields, left) = (right.fields.clone(), Box::new(union_all(arms)));
    Rel::new(RelNode::SetOp { op: SetOperator::Union, all: true, left, right }, fields)
}
