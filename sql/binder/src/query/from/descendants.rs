//! The scan that covers a table and those that inherit from it.
//!
//! It is a UNION ALL, so the optimizer needs no rule for it. Each arm gives [located rows](plan::PartitionTree).

use super::system_columns::{add_xmin, place_of};
use super::{Source, stored_table, table_scan};
use crate::state::Binder;
use catalog::TableDescriptor;
use datum::{Datum, SqlType};
use expr::Expr;
use plan::{Field, Label, Rel, RelNode};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{ObjectName, TableAlias};
use syntax::options::SetOperator;

/// The located rows of `parent` and, unless `only`, of its descendants. `xmin` follows each if it `has_xmin`.
pub(super) fn with_descendants(
    binder: &mut Binder<'_>,
    parent: &Arc<TableDescriptor>,
    name: &ObjectName,
    alias: Option<&TableAlias>,
    only: bool,
    has_xmin: bool,
) -> Result<Source> {
    let Source { rel: Rel { mut fields, label, .. }, mut scope } =
        stored_table(binder, parent, name, alias, false)?;
    scope.add_system_column("tableoid", Expr::column(fields.len() + 1, SqlType::Oid));
    fields.extend([
        Field::new("ctid", SqlType::Tid.into()),
        Field::new("tableoid", SqlType::Oid.into()),
    ]);
    fields.extend(has_xmin.then(|| Field::new("xmin", SqlType::Xid.into())));
    let tables = if only { vec![parent] } else { binder.context.catalog.table_tree(parent.oid) };
    let mut arms = Vec::with_capacity(tables.len());
    for table in tables {
        binder.resolver.grow(table.columns.len() + fields.len())?;
        let (mut input, width) = (table_scan(table, true), table.columns.len());
        input.label = label.as_deref().map(|label| {
            let (parent, is_continuation) = (Some(parent.clone()), !arms.is_empty());
            Arc::new(Label { parent, is_continuation, ..label.clone() })
        });
        if has_xmin {
            add_xmin(&mut input, table);
        }
        let column = |at: usize| Expr::column(at, input.fields[at].ty.clone());
        let mut exprs: Vec<Expr> = parent.ordinals_in(table).into_iter().map(column).collect();
        exprs.push(place_of(binder, table, table, width + usize::from(has_xmin))?);
        exprs.push(Expr::constant(Datum::Oid(table.oid), SqlType::Oid));
        exprs.extend(has_xmin.then(|| column(width)));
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
