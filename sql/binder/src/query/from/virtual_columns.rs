//! Virtual generated columns that are read through a parent.
//!
//! Each table stores the values of its own expression. PostgreSQL computes them at the read, with the expression of the
//! table that the query names. So where a child or a partition has another, the scan computes the parent's.

use super::system_columns::ScanUse;
use crate::query::write::bind_generated;
use crate::state::Binder;
use catalog::{ColumnDescriptor, TableDescriptor};
use expr::Expr;
use plan::{Rel, RelNode};
use sql_error::SqlError;
use syntax::Result;

/// The ordinals of those columns of `parent` for which a table below it has another expression.
fn overridden(binder: &Binder<'_>, parent: &TableDescriptor) -> Vec<usize> {
    if !parent.covers_others() || !parent.columns.iter().any(ColumnDescriptor::is_virtual) {
        return Vec::new();
    }
    let tree = binder.context.catalog.table_tree(parent.oid);
    let differs = |column: &ColumnDescriptor| {
        let sql = column.generated.as_ref().map(|own| &own.sql);
        let mut others = tree.iter().filter_map(|table| table.column_named(&column.name));
        column.is_virtual()
            && others.any(|(_, other)| other.generated.as_ref().map(|own| &own.sql) != sql)
    };
    (0..parent.columns.len()).filter(|at| differs(&parent.columns[*at])).collect()
}

fn unsupported() -> SqlError {
    SqlError::unsupported(
        "reading a virtual column that a child overrides while locking or writing",
    )
}

/// For a write to `parent` whose clauses are bound.
///
/// # Errors
/// 0A000 if they read such a column, since a write sees the stored values.
pub(crate) fn refuse_overridden(binder: &Binder<'_>, parent: &TableDescriptor) -> Result<()> {
    let is_read =
        |at: &usize| binder.found.uses.get(&parent.oid).is_some_and(|own| own.contains(at));
    if overridden(binder, parent).iter().any(is_read) { Err(unsupported()) } else { Ok(()) }
}

/// `rows` begin with the columns of `parent`.
///
/// # Errors
/// 0A000 if such rows are to be locked: the recheck of a changed row would read the stored value.
pub(super) fn with_expressions_of(
    binder: &mut Binder<'_>,
    parent: &TableDescriptor,
    rows: Rel,
    usage: ScanUse,
) -> Result<Rel> {
    let overridden = overridden(binder, parent);
    match usage {
        _ if overridden.is_empty() => return Ok(rows),
        ScanUse::Change | ScanUse::ChangeWithoutXmin | ScanUse::Merge => return Ok(rows),
        ScanUse::Lock => return Err(unsupported()),
        ScanUse::Read => {}
    }
    let fields = rows.fields.clone();
    let column = |at: usize| Expr::column(at, fields[at].ty.clone());
    let mut exprs: Vec<Expr> = (0..fields.len()).map(column).collect();
    for (at, expr) in bind_generated(binder, parent, None)? {
        if overridden.contains(&at) {
            exprs[at] = expr;
        }
    }
    Ok(Rel::new(RelNode::Project { input: Box::new(rows), exprs }, fields))
}
