//! Changes of [NOT NULL constraints](catalog::NotNull), and how they reach partitions and children.

use super::{column, constraint, partition};
use crate::{CatalogChange, NewNotNull, NewTable, Validation};
use catalog::naming::free_name;
use catalog::{
    BoundSql, CheckConstraint, ConstraintKind, NotNullScope, Oid, Result, TableDescriptor,
    TemporalKey,
};
use sql_error::{SqlError, sqlstate};

const UNFIT: &str = sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;

/// ALTER TABLE ... ADD of the table constraint.
///
/// # Errors
/// 42710 if the name is taken, 55000 if the column has a constraint with another name or other properties.
pub fn add_not_null(change: &mut CatalogChange, table: Oid, new: &NewNotNull) -> Result<()> {
    let (own, column) = (change.table(table)?, &new.column);
    let (_, stored) =
        own.column_named(column).ok_or_else(|| SqlError::no_column(column, &own.name))?;
    new.name.iter().try_for_each(|name| expect_free(&own, column, name))?;
    if let Some(found) = own.not_null_of(column) {
        if new.no_inherit != (found.scope == NotNullScope::NoInherit) {
            return Err(fixed_scope(UNFIT, &own, &found.name));
        }
        if !found.is_valid && !new.not_valid {
            let (name, table) = (&found.name, &own.name);
            let message =
                format!("incompatible NOT VALID constraint \"{name}\" on relation \"{table}\"");
            return Err(SqlError::new(UNFIT, message).with_hint("Use VALIDATE CONSTRAINT."));
        }
        if let Some(name) = new.name.as_ref().filter(|name| **name != found.name) {
            let has_parent = own.parent().is_some() || !own.inheritance.parents.is_empty();
            if (stored.not_null_name.is_some() || !found.is_valid) && !has_parent {
                let message = format!(
                    "cannot create not-null constraint \"{name}\" on column \"{column}\" of table \"{}\"",
                    own.name
                );
                return Err(SqlError::new(UNFIT, message));
            }
            rename_covered(change, table, column, &found.name, name)?;
        }
    }
    constrain(change, table, new, UNFIT)?;
    declare(change, table, column)
}

/// SET NOT NULL; existing rows are to be checked.
pub fn set_not_null(change: &mut CatalogChange, table: Oid, column: &str) -> Result<()> {
    let own = change.table(table)?;
    let found = own.not_null_of(column).filter(|own| own.scope == NotNullScope::NoInherit);
    if let Some(found) = found.filter(|_| !change.is_only) {
        return Err(fixed_scope(sqlstate::FEATURE_NOT_SUPPORTED, &own, &found.name));
    }
    validate(change, table, column)?;
    declare(change, table, column)
}

/// Makes the constraint valid, or adds one.
pub(super) fn validate(change: &mut CatalogChange, table: Oid, column: &str) -> Result<()> {
    let no_inherit = !change.table(table)?.passes_not_null(column)
        && change.table(table)?.not_null_of(column).is_some();
    let new = NewNotNull { column: column.to_owned(), no_inherit, ..NewNotNull::default() };
    constrain(change, table, &new, sqlstate::FEATURE_NOT_SUPPORTED)
}

/// For a column of a new primary key.
///
/// # Errors
/// 55000 if its constraint is NOT VALID or NO INHERIT.
pub(super) fn require_for_key(change: &mut CatalogChange, table: Oid, column: &str) -> Result<()> {
    let mut tables = vec![table];
    tables.extend(partition::partition_oids(change, table).into_iter().filter(|_| change.is_only));
    for oid in tables {
        let found = change.table(oid)?.not_null_of(column);
        if let Some(found) =
            found.filter(|own| !own.is_valid || own.scope == NotNullScope::NoInherit)
        {
            let mark = if found.is_valid { "NO INHERIT" } else { "NOT VALID" };
            let message = format!("cannot create primary key on column \"{column}\"");
            let detail = format!("The constraint \"{}\" is marked {mark}.", found.name);
            return Err(SqlError::new(UNFIT, message).with_detail(detail));
        }
    }
    let new = NewNotNull { column: column.to_owned(), ..NewNotNull::default() };
    constrain(change, table, &new, UNFIT)
}

/// Gives the constraint of a new column to the children that had such a column already.
pub(super) fn pass_on(change: &mut CatalogChange, table: Oid, column: &str) -> Result<()> {
    let own = change.table(table)?;
    match own.has_children() && own.passes_not_null(column) {
        true => validate(change, table, column),
        false => Ok(()),
    }
}

/// ALTER CONSTRAINT ... INHERIT or NO INHERIT. With the latter, children keep theirs.
///
/// # Errors
/// 42704 or 42809 if `name` is no NOT NULL constraint, 55000 if a parent has it too.
pub fn set_inherit(
    change: &mut CatalogChange,
    table: Oid,
    name: &str,
    inherits: bool,
) -> Result<()> {
    let own = change.table(table)?;
    let Some(column) = column_of(&own, name) else {
        own.constraint_named(name).ok_or_else(|| SqlError::no_constraint(name, &own.name))?;
        let message = format!(
            "constraint \"{name}\" of relation \"{}\" is not a not-null constraint",
            own.name
        );
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
    };
    if inherits == own.passes_not_null(column) {
        return Ok(());
    }
    if inherits {
        let not_valid = own.invalid_not_null_named(name).is_some();
        declare_below(change, table, column)?;
        set_scope(change, table, column, NotNullScope::Plain)?;
        let new = NewNotNull { column: column.to_owned(), not_valid, ..NewNotNull::default() };
        return constrain(change, table, &new, sqlstate::FEATURE_NOT_SUPPORTED);
    }
    if !own.is_partitioned() && change.catalog.not_null_parents(&own, column) > 0 {
        let message =
            format!("cannot alter inherited constraint \"{name}\" on relation \"{}\"", own.name);
        return Err(SqlError::new(UNFIT, message));
    }
    set_scope(change, table, column, NotNullScope::NoInherit)?;
    own.inheritance.children.iter().try_for_each(|child| declare(change, *child, column))
}

/// DROP NOT NULL. At version 18, a descendant keeps its constraint if it has declared it, or has it from another parent.
pub fn drop_not_null(change: &mut CatalogChange, table: Oid, column: &str) -> Result<()> {
    column::refuse_shared_identity(change, table, column)?;
    let own = change.table(table)?;
    if !change.is_version_18() {
        let message =
            "cannot remove constraint from only the partitioned table when partitions exist";
        partition::refuse_only(change, table, message)?;
    }
    let found = own.not_null_of(column);
    if let Some(found) = found.filter(|_| change.catalog.not_null_parents(&own, column) > 0) {
        let message = format!("column \"{column}\" is marked NOT NULL in parent table");
        partition::refuse_inherited(change, own.parent(), message)?;
        if change.is_version_18() || !found.is_valid {
            return Err(inherited(&own, &found.name));
        }
    }
    declare_below(change, table, column)?;
    release(change, table, column)?;
    let mut others = covered(change, table);
    loop {
        let loses = |oid: &mut Oid| {
            change.catalog.table(*oid).is_some_and(|own| {
                own.not_null_of(column).is_some_and(|found| {
                    !change.is_version_18()
                        || found.scope == NotNullScope::Plain
                            && change.catalog.not_null_parents(own, column) == 0
                })
            })
        };
        let losing = Vec::from_iter(others.extract_if(.., loses));
        if losing.is_empty() {
            return Ok(());
        }
        losing.into_iter().try_for_each(|oid| release(change, oid, column))?;
    }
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
    let is_derived = own.not_null_named(name).is_some_and(|it| it.not_null_name.is_none());
    let found =
        column_of(&own, name).filter(|_| !if_exists || !is_derived || change.is_version_18());
    let Some(column) = found else { return Ok(false) };
    if change.catalog.not_null_parents(&own, column) > 0 {
        return Err(inherited(&own, name));
    }
    drop_not_null(change, table, column).map(|()| true)
}

/// RENAME CONSTRAINT. Returns whether `from` is the name of a NOT NULL constraint.
pub(super) fn rename_not_null(
    change: &mut CatalogChange,
    table: Oid,
    from: &str,
    to: &str,
) -> Result<bool> {
    let own = change.table(table)?;
    let Some(column) = column_of(&own, from) else { return Ok(false) };
    if change.catalog.not_null_parents(&own, column) > 0 {
        let message = format!("cannot rename inherited constraint \"{from}\"");
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    expect_free(&own, column, to)?;
    rename_covered(change, table, column, from, to).map(|()| true)
}

/// Moves the table constraints of a new table to its columns, with those that its primary key implies.
///
/// # Errors
/// 42601 or 42804 if they conflict, 42710 if two columns get one name.
pub(super) fn declare_in_new(new: &mut NewTable) -> Result<()> {
    for NewNotNull { column, name, no_inherit, .. } in std::mem::take(&mut new.not_nulls) {
        let mut others = new.columns.iter().filter(|own| own.name != column);
        if name.is_some() && others.any(|own| own.declared_not_null_name() == name.as_deref()) {
            return Err(constraint::constraint_exists(&new.name, &name.unwrap_or_default()));
        }
        let own = new.columns.iter_mut().find(|own| own.name == column);
        let own = own.ok_or_else(|| SqlError::no_column(&column, &new.name))?;
        if let Some((a, b)) =
            own.declared_not_null_name().zip(name.as_deref()).filter(|(a, b)| a != b)
        {
            let message = format!("conflicting not-null constraint names \"{a}\" and \"{b}\"");
            return Err(SqlError::syntax(message));
        }
        own.declare_not_null(name, no_inherit)?;
    }
    let temporal = new.exclusions.iter().filter(|own| own.temporal == Some(TemporalKey::Primary));
    let temporal = temporal.flat_map(|own| &own.index.columns).map(|key| &key.name);
    for key in new.primary_key.iter().flat_map(|own| &own.columns).chain(temporal) {
        let mut own = new.columns.iter_mut().filter(|own| own.name == *key);
        own.try_for_each(|own| own.declare_not_null(None, false))?;
    }
    // Two parents may use one name for different columns.
    let mut names = std::collections::HashSet::new();
    for own in new.columns.iter_mut().filter(|own| own.inherits_not_null) {
        own.not_null_name.take_if(|name| !names.insert(name.clone()));
    }
    Ok(())
}

/// What a column of `table` can store of `scope`.
///
/// # Errors
/// 0A000 for NO INHERIT in a partitioned table, 55000 for it during an upgrade.
pub(super) fn stored_scope(
    change: &CatalogChange,
    table: &TableDescriptor,
    scope: NotNullScope,
) -> Result<NotNullScope> {
    if scope == NotNullScope::NoInherit {
        refuse_no_inherit_if(table.is_partitioned())?;
        change.require_upgraded("NOT NULL constraints with NO INHERIT")?;
    }
    Ok(if change.has_older_nodes { NotNullScope::Plain } else { scope })
}

pub(super) fn refuse_no_inherit_if(is_refused: bool) -> Result<()> {
    let message = "not-null constraints on partitioned tables cannot be NO INHERIT";
    match is_refused {
        true => Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)),
        false => Ok(()),
    }
}

/// Call it before `table` gets a parent: what it has from no parent so far is its own.
pub(super) fn declare_all(change: &mut CatalogChange, table: Oid) -> Result<()> {
    let own = change.table(table)?;
    own.columns.iter().try_for_each(|column| declare_if_own(change, table, &column.name))
}

/// Call it after ATTACH PARTITION: a partition does not keep what it has in common with its parent.
pub(super) fn yield_to_parent(change: &mut CatalogChange, table: Oid) -> Result<()> {
    let own = change.table(table)?;
    for column in own.columns.iter().filter(|own| own.not_null_scope == NotNullScope::Declared) {
        if change.catalog.not_null_parents(&own, &column.name) > 0 {
            set_scope(change, table, &column.name, NotNullScope::Plain)?;
        }
    }
    Ok(())
}

/// # Errors
/// 42804 or 42P17 unless `table` has the constraint that it would inherit from `parent`.
pub(super) fn check_child(
    parent: &TableDescriptor,
    table: &TableDescriptor,
    column: &str,
) -> Result<()> {
    let Some(wanted) = parent.not_null_of(column).filter(|_| parent.passes_not_null(column)) else {
        return Ok(());
    };
    let Some(own) = table.not_null_of(column) else {
        let message = format!("column \"{column}\" in child table must be marked NOT NULL");
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    };
    let kind = match own.scope {
        NotNullScope::NoInherit => "non-inherited",
        _ if wanted.is_valid && !own.is_valid => "NOT VALID",
        _ => return Ok(()),
    };
    let message = format!(
        "constraint \"{}\" conflicts with {kind} constraint on child table \"{}\"",
        own.name, table.name
    );
    Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message))
}

/// Gives the constraint to `table` and to all that it covers. `conflict`: the SQLSTATE if one of those has NO INHERIT.
fn constrain(
    change: &mut CatalogChange,
    table: Oid,
    new: &NewNotNull,
    conflict: &'static str,
) -> Result<()> {
    let column = &new.column;
    let is_lacking = |own: &TableDescriptor| {
        own.not_null_of(column).is_none_or(|own| !own.is_valid && !new.not_valid)
    };
    if change.catalog.partitions_of(table).any(|own| is_lacking(own)) {
        partition::refuse_only(change, table, "constraint must be added to child tables too")?;
    }
    declare_below(change, table, column)?;
    constrain_alone(change, table, new)?;
    if new.no_inherit {
        return set_scope(change, table, column, NotNullScope::NoInherit);
    }
    let name = change.table(table)?.not_null_of(column).map(|own| own.name);
    for oid in covered(change, table) {
        let own = change.table(oid)?;
        if let Some(found) = own.not_null_of(column).filter(|_| !own.passes_not_null(column)) {
            return Err(fixed_scope(conflict, &own, &found.name));
        }
        let name = name.clone().filter(|name| expect_free(&own, column, name).is_ok());
        constrain_alone(change, oid, &NewNotNull { name, ..new.clone() })?;
    }
    Ok(())
}

/// A constraint that exists keeps its name.
fn constrain_alone(change: &mut CatalogChange, table: Oid, new: &NewNotNull) -> Result<()> {
    let (own, column) = (change.table(table)?, &new.column);
    let found = own.not_null_of(column);
    if found.as_ref().is_some_and(|own| own.is_valid || new.not_valid) {
        return Ok(());
    }
    let (_, stored) =
        own.column_named(column).ok_or_else(|| SqlError::no_column(column, &own.name))?;
    let given = found.map(|own| own.name).or_else(|| new.name.clone());
    let chosen =
        free_name(&own.name, column, "not_null", |name| expect_free(&own, column, name).is_err());
    if new.not_valid {
        change.require_upgraded("NOT NULL constraints that are NOT VALID")?;
        let check = ConstraintKind::Check(CheckConstraint {
            sql: BoundSql::has_value(column),
            columns: vec![stored.id],
            no_inherit: false,
            not_enforced: false,
            is_not_null: true,
        });
        let name = given.unwrap_or(chosen);
        return constraint::attach_constraint(change, table, name, check, false, false, false)
            .map(drop);
    }
    remove_check(change, table, column)?;
    // Migrations give the usual name to the check that comes before SET NOT NULL.
    let name = given.or_else(|| Some(chosen).filter(|name| !name.ends_with("not_null")));
    let id = column::edit_column(change, table, column, |own, _| {
        (own.not_null, own.not_null_name) = (true, name);
        Ok(())
    })?;
    change.update.validations.push(Validation::NotNull { table, column: id });
    Ok(())
}

/// Takes the constraint off `table` alone.
fn release(change: &mut CatalogChange, table: Oid, column: &str) -> Result<()> {
    let own = change.table(table)?;
    let (_, found) =
        own.column_named(column).ok_or_else(|| SqlError::no_column(column, &own.name))?;
    let has_it = |index: &catalog::IndexDescriptor| index.key_columns().any(|id| id == found.id);
    let (sqlstate, what) = if own.indexes.iter().any(|it| it.is_declared_primary() && has_it(it)) {
        (sqlstate::INVALID_TABLE_DEFINITION, "is in a primary key".to_owned())
    } else if own.replica_identity_index().is_some_and(has_it) {
        (sqlstate::INVALID_TABLE_DEFINITION, "is in index used as replica identity".to_owned())
    } else if found.identity.is_some() {
        (sqlstate::SYNTAX_ERROR, format!("of relation \"{}\" is an identity column", own.name))
    } else {
        remove_check(change, table, column)?;
        let id = column::edit_column(change, table, column, |own, _| {
            (own.not_null, own.not_null_name) = (false, None);
            own.not_null_scope = NotNullScope::Plain;
            Ok(())
        })?;
        change.drop_comments(catalog::builtin::class::CONSTRAINT, table, Some(i32::from(id.0)));
        return Ok(());
    };
    Err(SqlError::new(sqlstate, format!("column \"{column}\" {what}")))
}

/// Removes the check that stands for a NOT VALID constraint, if there is one.
fn remove_check(change: &mut CatalogChange, table: Oid, column: &str) -> Result<()> {
    let mut edited = change.edit_table(table)?;
    let found = edited.column_named(column).and_then(|(_, own)| edited.invalid_not_null(own.id));
    let Some(oid) = found.map(|own| own.oid) else { return Ok(()) };
    edited.constraints.retain(|own| own.oid != oid);
    change.put_table(edited);
    change.drop_comments(catalog::builtin::class::CONSTRAINT, oid, None);
    Ok(())
}

/// The partitions and descendants that the statement reaches.
fn covered(change: &CatalogChange, table: Oid) -> Vec<Oid> {
    let others = change.catalog.table_tree(table).into_iter().skip(1);
    others.filter(|_| !change.is_only).map(|own| own.oid).collect()
}

/// A statement has named the constraint of `table` itself. That matters only if a parent has it too.
fn declare(change: &mut CatalogChange, table: Oid, column: &str) -> Result<()> {
    let own = change.table(table)?;
    match own.passes_not_null(column) && change.catalog.not_null_parents(&own, column) > 0 {
        true => set_scope(change, table, column, NotNullScope::Declared),
        false => Ok(()),
    }
}

/// Call it before the constraint of `table` comes or goes: what a descendant has from no parent so far is its own.
fn declare_below(change: &mut CatalogChange, table: Oid, column: &str) -> Result<()> {
    covered(change, table).into_iter().try_for_each(|oid| declare_if_own(change, oid, column))
}

fn declare_if_own(change: &mut CatalogChange, table: Oid, column: &str) -> Result<()> {
    let own = change.table(table)?;
    match own.passes_not_null(column) && change.catalog.not_null_parents(&own, column) == 0 {
        true => set_scope(change, table, column, NotNullScope::Declared),
        false => Ok(()),
    }
}

fn set_scope(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    scope: NotNullScope,
) -> Result<()> {
    let own = change.table(table)?;
    let scope = stored_scope(change, &own, scope)?;
    if own.column_named(column).is_some_and(|(_, own)| own.not_null_scope == scope) {
        return Ok(());
    }
    let edited = column::edit_column(change, table, column, |own, _| {
        own.not_null_scope = scope;
        Ok(())
    });
    edited.map(drop)
}

/// Names the constraint in `table`, and in the covered tables where it is still called `old` or has no name of its own.
fn rename_covered(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    old: &str,
    new: &str,
) -> Result<()> {
    let passes = change.table(table)?.passes_not_null(column);
    let others = covered(change, table).into_iter().filter(|_| passes);
    for oid in Vec::from_iter(std::iter::once(table).chain(others)) {
        let mut edited = change.edit_table(oid)?;
        if edited.invalid_not_null_named(old).is_some_and(|at| edited.columns[at].name == column) {
            let checks = edited.constraints.iter_mut().filter(|own| own.name == old);
            checks.for_each(|own| new.clone_into(&mut own.name));
        }
        for own in edited.columns.iter_mut().filter(|own| own.name == column && own.not_null) {
            if own.not_null_name.as_deref().is_none_or(|name| name == old) {
                own.not_null_name = Some(new.to_owned());
            }
        }
        change.put_table(edited);
    }
    Ok(())
}

/// The column whose constraint has this name, in either form.
fn column_of<'t>(table: &'t TableDescriptor, name: &str) -> Option<&'t str> {
    let column = match table.constraint_named(name) {
        Some(_) => &table.columns[table.invalid_not_null_named(name)?],
        None => table.not_null_named(name)?,
    };
    Some(&column.name)
}

/// No constraint of `table` but the NOT NULL of `column` may be called `name`.
fn expect_free(table: &TableDescriptor, column: &str, name: &str) -> Result<()> {
    match column_of(table, name) {
        Some(own) if own == column => Ok(()),
        Some(_) => Err(constraint::constraint_exists(&table.name, name)),
        None => constraint::expect_free_constraint(table, name),
    }
}

fn inherited(table: &TableDescriptor, name: &str) -> SqlError {
    let message =
        format!("cannot drop inherited constraint \"{name}\" of relation \"{}\"", table.name);
    SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message)
}

fn fixed_scope(sqlstate: &'static str, table: &TableDescriptor, name: &str) -> SqlError {
    let message = format!(
        "cannot change NO INHERIT status of NOT NULL constraint \"{name}\" on relation \"{}\"",
        table.name
    );
    SqlError::new(sqlstate, message).with_hint("Use ALTER TABLE ... ALTER CONSTRAINT.")
}
