//! Partitioned tables. The binder makes one scan of such a table, and the optimizer chooses its partitions.

use super::{Source, stored_table};
use crate::context::BindContext;
use crate::query::scalar::variables::standalone;
use crate::query::write::{row_scope, stored_expr};
use crate::scope::Clause;
use crate::state::Binder;
use catalog::TableDescriptor;
use catalog::partition::KeySource;
use datum::SqlType;
use expr::Expr;
use plan::{Field, PartitionConstraint, PartitionTree, RelNode};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{ObjectName, TableAlias};

/// # Errors
/// XX001 if a bound is damaged.
pub fn partition_tree(
    table: &Arc<TableDescriptor>,
    context: &BindContext<'_>,
) -> Result<Arc<PartitionTree>> {
    standalone(context, |binder| partitions_below(binder, table, table).map(Arc::new))
}

/// Admits every row if `table` is not a partition.
///
/// # Errors
/// XX001 if a bound is damaged.
pub fn partition_constraint(
    table: &Arc<TableDescriptor>,
    context: &BindContext<'_>,
) -> Result<PartitionConstraint> {
    standalone(context, |binder| {
        let (mut levels, mut child) = (Vec::new(), table.oid);
        for parent in context.catalog.ancestors(table.oid) {
            levels.push((
                key_over(binder, parent, table)?,
                context.catalog.partition_map(parent.oid)?,
                child,
            ));
            child = parent.oid;
        }
        levels.reverse();
        Ok(PartitionConstraint { levels })
    })
}

/// The located rows of the partitions of `table`, and with `only` no rows.
pub(super) fn with_partitions(
    binder: &mut Binder<'_>,
    table: &Arc<TableDescriptor>,
    name: &ObjectName,
    alias: Option<&TableAlias>,
    only: bool,
) -> Result<Source> {
    let mut source = stored_table(binder, table, name, alias, false)?;
    // A view must not come to depend on the columns of partition keys.
    let uses = std::mem::take(&mut binder.found.uses);
    let mut tree = partitions_below(binder, table, table)?;
    binder.found.uses = uses;
    if only {
        tree.children.clear();
        tree.positions.clear();
    }
    if let RelNode::Scan { partitions, .. } = &mut source.rel.node {
        *partitions = Some(Arc::new(tree));
    }
    source.rel.fields.extend([
        Field::new("", SqlType::Int8.into()),
        Field::new("tableoid", SqlType::Oid.into()),
    ]);
    let tableoid = Expr::column(table.columns.len() + 1, SqlType::Oid);
    source.scope.add_system_column("tableoid", tableoid);
    Ok(source)
}

/// The ordinals of a partitioned table's columns that are in the row key of any partition.
pub(crate) fn row_key_columns(binder: &Binder<'_>, table: &TableDescriptor) -> BTreeSet<usize> {
    let mut columns = BTreeSet::new();
    for leaf in binder.context.catalog.leaf_partitions(table.oid) {
        let ordinals = leaf.ordinals_in(table);
        columns.extend(leaf.row_key_ordinals().into_iter().map(|own| ordinals[own]));
    }
    columns
}

fn partitions_below(
    binder: &mut Binder<'_>,
    table: &Arc<TableDescriptor>,
    root: &TableDescriptor,
) -> Result<PartitionTree> {
    let catalog = binder.context.catalog;
    let map = table.is_partitioned().then(|| catalog.partition_map(table.oid)).transpose()?;
    let mut children = Vec::new();
    for child in map.iter().flat_map(|map| map.in_order()).filter_map(|oid| catalog.table(oid)) {
        children.push(binder.deeper(|b| partitions_below(b, child, root))?);
    }
    let positions = children.iter().map(|child| child.table.oid).zip(0..).collect();
    Ok(PartitionTree {
        table: table.clone(),
        key: key_over(binder, table, root)?,
        children,
        map,
        positions,
    })
}

/// The partition key of `table` over a row of `other`, which is in the same tree.
fn key_over(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    other: &TableDescriptor,
) -> Result<Vec<Expr>> {
    let parts = table.partition_key_parts().iter().map(|part| match &part.source {
        KeySource::Column(id) => {
            let ordinal = other.ordinals([table.column_in(*id, other)])[0];
            Ok(Expr::column(ordinal, part.ty(table).clone()))
        }
        KeySource::Expression(expression) => stored_expr(
            binder,
            &expression.sql,
            row_scope(other, &table.name, 0),
            Clause::IndexPredicate,
        ),
    });
    parts.collect()
}
