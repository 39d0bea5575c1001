//! The names of NOT NULL constraints, and those that are NOT VALID.
//!
//! NOT NULL is a property of a column, not a [`ConstraintDescriptor`](catalog::ConstraintDescriptor). The column stores a
//! name only if a statement or a parent gave one. Otherwise the name is `table_column_not_null`, from the present names of both.
//! The previous release ignored these names, so another constraint may have the same name. That one is found first.
//!
//! Plans trust a column's NOT NULL, so one that is NOT VALID is a check with a mark, until it is validated.

use super::{column, constraint, partition};
use crate::{CatalogChange, NewCheck};
use catalog::inheritance::Member;
use catalog::naming::free_name;
use catalog::{BoundSql, Oid, Result, TableDescriptor};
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
    let chosen = other_name(&*change.table(table)?, column);
    column::set_not_null(change, table, column)?;
    let Some(name) = name else { return Ok(()) };
    let own = change.table(table)?;
    let given = own.column_named(column).and_then(|(_, found)| found.not_null_name.as_deref());
    let has_parent = own.parent().is_some() || !own.inheritance.parents.is_empty();
    if given.is_some_and(|given| given != name) && !has_parent && chosen.is_none() {
        let message = format!(
            "cannot create not-null constraint \"{name}\" on column \"{column}\" of table \"{}\"",
            own.name
        );
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    expect_free(&own, column, name)?;
    name_not_null(change, table, column, given, name)
}

/// The same with NOT VALID: it holds for the rows that are written from now on.
///
/// # Errors
/// 42710 if the name is taken, 42703 if there is no such column.
pub fn add_invalid_not_null(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    name: Option<&str>,
) -> Result<()> {
    let own = change.table(table)?;
    let (_, found) =
        own.column_named(column).ok_or_else(|| SqlError::no_column(column, &own.name))?;
    if found.not_null {
        return add_not_null(change, table, column, name);
    }
    if own.invalid_not_null(found.id).is_some() {
        return Ok(());
    }
    change.require_upgraded("NOT NULL constraints that are NOT VALID")?;
    let is_taken = |name: &str| expect_free(&own, column, name).is_err();
    let name =
        name.map_or_else(|| free_name(&own.name, column, "not_null", is_taken), str::to_owned);
    expect_free(&own, column, &name)?;
    let (sql, columns) = (BoundSql::has_value(column), vec![column.to_owned()]);
    let check = NewCheck {
        name: Some(name),
        sql,
        columns,
        not_valid: true,
        is_not_null: true,
        ..NewCheck::default()
    };
    constraint::add_check(change, table, check).map(drop)
}

/// The name for a new NOT NULL of `column`, if another constraint has the usual one. Migrations give that to the check that
/// comes before SET NOT NULL.
pub(super) fn other_name(table: &TableDescriptor, column: &str) -> Option<String> {
    table.column_named(column).filter(|(_, own)| !own.not_null)?;
    let name =
        free_name(&table.name, column, "not_null", |name| table.constraint_named(name).is_some());
    Some(name).filter(|name| !name.ends_with("not_null"))
}

/// Takes the NOT VALID constraint off `column` in `table` alone. Returns its name.
pub(super) fn take_invalid_not_null(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
) -> Result<Option<String>> {
    let mut edited = change.edit_table(table)?;
    let found = edited.column_named(column).and_then(|(_, own)| edited.invalid_not_null(own.id));
    let Some((oid, name)) = found.map(|own| (own.oid, own.name.clone())) else { return Ok(None) };
    edited.constraints.retain(|own| own.oid != oid);
    change.put_table(edited);
    change.drop_comments(catalog::builtin::class::CONSTRAINT, oid, None);
    Ok(Some(name))
}

/// # Errors
/// 42P16 if `column` has its NOT NULL from a parent, which PostgreSQL 15 lets an inheritance child drop.
pub(super) fn refuse_dropping_inherited(
    change: &CatalogChange,
    table: &TableDescriptor,
    column: &str,
) -> Result<()> {
    let Some((_, own)) = table.column_named(column).filter(|_| !change.is_recursing) else {
        return Ok(());
    };
    let name = match table.invalid_not_null(own.id) {
        Some(check) => {
            let is_inherited = check.parent.is_some()
                || change.catalog.parents_with(table, Member::Check(&check.name)).next().is_some();
            is_inherited.then(|| check.name.clone())
        }
        None => table
            .not_null_name(own)
            .filter(|_| change.is_version_18() && inherits_not_null(change, table, column)),
    };
    name.map_or(Ok(()), |name| Err(inherited(table, &name)))
}

fn inherited(table: &TableDescriptor, name: &str) -> SqlError {
    let message =
        format!("cannot drop inherited constraint \"{name}\" of relation \"{}\"", table.name);
    SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message)
}

/// DROP CONSTRAINT. Returns whether `name` is that of a NOT NULL constraint.
///
/// At version 15, IF EXISTS finds only a name that was given. Migrations for it often add and drop a CHECK called `table_column_not_null`,
/// and running such a migration twice must not make the column nullable.
pub(super) fn drop_named_not_null(
    change: &mut CatalogChange,
    table: Oid,
    name: &str,
    if_exists: bool,
) -> Result<bool> {
    let own = change.table(table)?;
    let found = own
        .not_null_named(name)
        .filter(|it| !if_exists || it.not_null_name.is_some() || change.is_version_18());
    let Some(column) = found.filter(|_| own.constraint_named(name).is_none()) else {
        return Ok(false);
    };
    if inherits_not_null(change, &own, &column.name) {
        return Err(inherited(&own, name));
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
