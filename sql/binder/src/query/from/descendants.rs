//! The scan that covers a table and those that inherit from it.
//!
//! It is a UNION ALL, so the optimizer needs no rule for it. Each arm gives [located rows](plan::PartitionTree).

use super::system_columns::ctid_of;
use super::{Source, stored_table, table_scan};
use crate::state::Binder;
use catalog::TableDescriptor;
use datum::{Datum, SqlType};
use expr::Expr;
use plan::{Field, Rel, RelNode};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{ObjectName, TableAlias};
use syntax::options::SetOperator;

/// The located rows of `parent` and, unless `only`, of its descendants.
pub(super) fn with_descendants(
    binder: &mut Binder<'_>,
    parent: &Arc<TableDescriptor>,
    name: &ObjectName,
    alias: Option<&TableAlias>,
    only: bool,
) -> Result<Source> {
    let Source { rel: Rel { mut fields, .. }, mut scope } =
        stored_table(binder, parent, name, alias, false)?;
    for (name, ty) in [("ctid", SqlType::Tid), ("tableoid", SqlType::Oid)] {
        scope.add_system_column(name, Expr::column(fields.len(), ty.clone()));
        fields.push(Field::new(name, ty.into()));
    }
    let tables = if only { vec![parent] } else { binder.context.catalog.table_tree(parent.oid) };
    let mut arms = Vec::with_capacity(tables.len());
    for table in tables {
        binder.resolver.grow(table.columns.len() + fields.len())?;
        let input = table_scan(table, true);
        let column = |at: usize| Expr::column(at, input.fields[at].ty.clone());
        let mut exprs: Vec<Expr> = parent.ordinals_in(table).into_iter().map(column).collect();
        exprs.push(ctid_of(binder, table)?);
        exprs.push(Expr::constant(Datum::Oid(table.oid), SqlType::Oid));
        arms.push(Rel::new(RelNode::Project { input: Box::new(input), exprs }, fields.clone()));
    }
    Ok(Source { rel: union_all(arms), scope })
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
