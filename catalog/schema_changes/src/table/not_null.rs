//! The names of NOT NULL constraints.
//!
//! NOT NULL is a property of a column, not a [`ConstraintDescriptor`](catalog::ConstraintDescriptor). The column stores a
//! name only if a statement or a parent gave one. Otherwise the name is `table_column_not_null`, from the present names of both.
//! The previous release ignored these names, so another constraint may have the same name. That one is found first.

use super::{column, constraint, partition};
use crate::CatalogChange;
use catalog::{Oid, Result, TableDescriptor};
use sql_error::{SqlError, sqlstate};

/// The table constraint `[CONSTRAINT name] NOT NULL column`.
///
/// # Errors
/// 42710 if the name is taken, 55000 if the column's constraint was given another name.
pub fn add_not_null(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    name: Option<&str>,
) -> Result<()> {
    column::set_not_null(change, table, column)?;
    let Some(name) = name else { return Ok(()) };
    let own = change.table(table)?;
    let given = own.column_named(column).and_then(|(_, found)| found.not_null_name.as_deref());
    let has_parent = own.parent().is_some() || !own.inheritance.parents.is_empty();
    if given.is_some_and(|given| given != name) && !has_parent {
        let message = format!(
            "cannot create not-null constraint \"{name}\" on column \"{column}\" of table \"{}\"",
            own.name
        );
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    expect_free(&own, column, name)?;
    name_not_null(change, table, column, given, name)
}

/// DROP CONSTRAINT. Returns whether `name` is that of a NOT NULL constraint.
///
/// IF EXISTS finds only a name that was given. Migrations often add and drop a CHECK called `table_column_not_null`,
/// and running such a migration twice must not make the column nullable.
pub(super) fn drop_named_not_null(
    change: &mut CatalogChange,
    table: Oid,
    name: &str,
    if_exists: bool,
) -> Result<bool> {
    let own = change.table(table)?;
    let found = own.not_null_named(name).filter(|it| !if_exists || it.not_null_name.is_some());
    let Some(column) = found.filter(|_| own.constraint_named(name).is_none()) else {
        return Ok(false);
    };
    if inherits_not_null(change, &own, &column.name) {
        let message =
            format!("cannot drop inherited constraint \"{name}\" of relation \"{}\"", own.name);
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    column::drop_not_null(change, table, &column.name).map(|()| true)
}

/// RENAME CONSTRAINT. Returns whether `from` is the name of a NOT NULL constraint.
pub(super) fn rename_not_null(
    change: &mut CatalogChange,
    table: Oid,
    from: &str,
    to: &str,
) -> Result<bool> {
    let own = change.table(table)?;
    let found = own.not_null_named(from).filter(|_| own.constraint_named(from).is_none());
    let Some(column) = found else { return Ok(false) };
    if inherits_not_null(change, &own, &column.name) {
        let message = format!("cannot rename inherited constraint \"{from}\"");
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    expect_free(&own, &column.name, to)?;
    name_not_null(change, table, &column.name, Some(from), to).map(|()| true)
}

/// Names the constraint in `table`, and in the covered tables where it is still called `old`.
fn name_not_null(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    old: Option<&str>,
    new: &str,
) -> Result<()> {
    column::edit_column(change, table, column, |own, _| {
        if own.not_null && (own.not_null_name.is_none() || own.not_null_name.as_deref() == old) {
            own.not_null_name = Some(new.to_owned());
        }
        Ok(())
    })?;
    partition::in_covered(change, table, |change, own| name_not_null(change, own, column, old, new))
}

fn inherits_not_null(change: &CatalogChange, table: &TableDescriptor, column: &str) -> bool {
    let parents = table.inheritance.parents.iter().copied().chain(table.parent());
    parents
        .filter_map(|oid| change.catalog.table(oid)?.column_named(column))
        .any(|(_, own)| own.not_null)
}

/// No constraint of `table` but the NOT NULL of `column` may be called `name`.
fn expect_free(table: &TableDescriptor, column: &str, name: &str) -> Result<()> {
    if table.not_null_named(name).is_some_and(|own| own.name != column) {
        return Err(constraint::constraint_exists(table, name));
    }
    constraint::expect_free_constraint(table, name)
}
