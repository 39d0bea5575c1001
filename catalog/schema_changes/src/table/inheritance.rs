//! INHERITS, INHERIT and NO INHERIT, and how changes of a parent reach its descendants.
//!
//! The rules are those of <https://www.postgresql.org/docs/15/ddl-inherit.html>.

use super::partition::checks::{check_column, check_constraints};
use super::{column, constraint, not_null, partition};
use crate::dependency::Object;
use crate::{CatalogChange, DropBehavior, NewColumn, NewTable, Validation, describe, removal};
use catalog::collation::column_collation;
use catalog::inheritance::{Inheritance, Member};
use catalog::temporary::is_temporary;
use catalog::{
    CheckConstraint, ConstraintDescriptor, ConstraintKind, NotNullScope, Oid, Result,
    TableDescriptor,
};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;

/// Generations in one hierarchy. New columns and checks descend by recursion.
const LEVELS_MAX: usize = 32;

/// ALTER TABLE ... INHERIT. The table must already have the columns and checks of `parent`.
///
/// # Errors
/// 42804 if it does not, 42P07 for a repeated or circular link, 42809 for a table that cannot take part.
pub fn inherit(change: &mut CatalogChange, table: Oid, parent: Oid) -> Result<()> {
    not_null::declare_all(change, table)?;
    link_child(change, table, parent)?;
    let (own, above) = (change.table(table)?, change.table(parent)?);
    above.columns.iter().try_for_each(|column| check_column(&above, column, &own))?;
    check_constraints(&above, &own)?;
    let mut inherited = above.checks().filter(|(own, _)| above.passes_on(Member::Check(&own.name)));
    inherited.try_for_each(|(wanted, _)| match own.check_named(&wanted.name) {
        Some((found, _)) => expect_as_valid(found, wanted, &own),
        None => Ok(()),
    })
}

/// ALTER TABLE ... NO INHERIT. The table keeps its columns and checks.
///
/// # Errors
/// 42P01 if it is not a child of `parent`.
pub fn disinherit(change: &mut CatalogChange, table: Oid, parent: Oid) -> Result<()> {
    let mut edited = change.edit_table(table)?;
    if edited.parent().is_some() {
        return Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            "cannot change inheritance of a partition",
        ));
    }
    if !edited.inheritance.parents.contains(&parent) {
        let (above, name) = (describe::relation_name(change, parent), &edited.name);
        let message = format!("relation \"{above}\" is not a parent of relation \"{name}\"");
        return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, message));
    }
    edited.inheritance.parents.retain(|own| *own != parent);
    change.catalog.forget_stale_members(&mut edited);
    change.put_table(edited);
    change.edit_links(parent, |links| links.children.retain(|own| *own != table))
}

/// Puts the columns of the parents in front of those that `new` declares. Returns the names of the undeclared ones.
pub(super) fn merge_inherited_columns(
    change: &mut CatalogChange,
    new: &mut NewTable,
) -> Result<Vec<String>> {
    if new.inherits.parents.is_empty() {
        return Ok(Vec::new());
    }
    let (mut merged, mut conflicts) = (Vec::<NewColumn>::new(), BTreeSet::new());
    for parent in &new.inherits.parents {
        for column in NewColumn::inherited(&*change.table(*parent)?) {
            let Some(known) = merged.iter_mut().find(|own| own.name == column.name) else {
                merged.push(column);
                continue;
            };
            let name = &column.name;
            change.notice(format!("merging multiple inherited definitions of column \"{name}\""));
            if merge_inherited(known, &column)? {
                conflicts.insert(column.name);
            }
        }
    }
    let mut undeclared: Vec<String> = merged.iter().map(|own| own.name.clone()).collect();
    let inherited_count = merged.len();
    for (position, column) in std::mem::take(&mut new.columns).into_iter().enumerate() {
        let name = column.name.clone();
        let Some(at) = merged[..inherited_count].iter().position(|own| own.name == name) else {
            merged.push(column);
            continue;
        };
        let verb = if at == position { "merging" } else { "moving and merging" };
        change.notice(format!("{verb} column \"{name}\" with inherited definition"));
        let has_default = column.default.is_some()
            || column.auto.is_some()
            || new.inherits.null_defaults.contains(&name);
        if has_default || column.generated.is_some() {
            conflicts.remove(&name);
        }
        merged[at] = merge_declared(&merged[at], column, has_default)?;
        undeclared.retain(|own| *own != name);
    }
    if let Some(name) = conflicts.first() {
        let is_generated = merged.iter().any(|own| own.name == *name && own.generated.is_some());
        let what = if is_generated { "generation expressions" } else { "default values" };
        let message = format!("column \"{name}\" inherits conflicting {what}");
        return Err(SqlError::new(sqlstate::INVALID_COLUMN_DEFINITION, message)
            .with_hint("To resolve the conflict, specify a default explicitly."));
    }
    new.columns = merged;
    Ok(undeclared)
}

/// For a table that has just got its columns, and has no constraints yet.
pub(super) fn link_new_child(
    change: &mut CatalogChange,
    table: Oid,
    parents: &[Oid],
    undeclared: &[String],
) -> Result<()> {
    parents.iter().try_for_each(|parent| link_child(change, table, *parent))?;
    // A check is enforced if any parent enforces it.
    for is_enforced in [true, false] {
        for parent in parents {
            let above = change.table(*parent)?;
            for constraint in
                above.constraints.iter().filter(|own| own.kind.is_enforced() == is_enforced)
            {
                let valid = ConstraintDescriptor { validated: is_enforced, ..constraint.clone() };
                constrain_child(change, &above, &valid, table)?;
            }
        }
    }
    let columns = super::column_ids(&*change.table(table)?, undeclared)?;
    match columns.is_empty() {
        true => Ok(()),
        false => change.edit_links(table, |links| links.columns = columns),
    }
}

fn link_child(change: &mut CatalogChange, table: Oid, parent: Oid) -> Result<()> {
    let (own, above) = (change.table(table)?, change.table(parent)?);
    expect_fit(&own, &above)?;
    if table == parent || change.catalog.descendants(table).contains(&parent) {
        let detail = format!("\"{}\" is already a child of \"{}\".", above.name, own.name);
        let error = SqlError::new(sqlstate::DUPLICATE_TABLE, "circular inheritance not allowed");
        return Err(error.with_detail(detail));
    }
    let levels = levels(change, parent, |links| &links.parents)
        + levels(change, table, |links| &links.children);
    if levels > LEVELS_MAX {
        let message = format!("inheritance can be nested at most {LEVELS_MAX} levels deep");
        return Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, message));
    }
    change.edit_links(table, |links| links.parents.push(parent))?;
    change.edit_links(parent, |links| links.children.push(table))
}

/// The tables on the longest path from `table` in one direction, itself included.
fn levels(change: &CatalogChange, table: Oid, next: fn(&Inheritance) -> &Vec<Oid>) -> usize {
    let step = |level: &BTreeSet<Oid>| {
        let tables = level.iter().filter_map(|oid| change.catalog.table(*oid));
        let next: BTreeSet<Oid> = tables.flat_map(|own| next(&own.inheritance)).copied().collect();
        (!next.is_empty()).then_some(next)
    };
    std::iter::successors(Some(BTreeSet::from([table])), step).count()
}

/// Repeats a change of `table` once on each descendant, unless the statement says ONLY.
pub(super) fn in_descendants<T>(
    change: &mut CatalogChange,
    table: Oid,
    mut repeat: impl FnMut(&mut CatalogChange, Oid) -> Result<T>,
) -> Result<()> {
    if change.is_only || change.is_recursing {
        return Ok(());
    }
    change.is_recursing = true;
    let descendants = change.catalog.descendants(table);
    let result = descendants.into_iter().try_for_each(|own| repeat(change, own).map(drop));
    change.is_recursing = false;
    result
}

/// For a change that must also reach the partitions or the children of `table`.
pub(super) fn refuse_only_parent(
    change: &CatalogChange,
    table: Oid,
    message: impl Into<String>,
) -> Result<()> {
    match change.is_only && change.table(table)?.has_children() {
        true => Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message)),
        false => partition::refuse_only(change, table, message),
    }
}

/// Refuses to `verb` a member that `table` or a descendant inherits from a table that the change does not reach.
pub(super) fn refuse_if_inherited(
    change: &CatalogChange,
    table: Oid,
    member: Member<'_>,
    verb: &str,
) -> Result<()> {
    if change.is_recursing {
        return Ok(());
    }
    let tree = change.catalog.table_tree(table);
    let reached: BTreeSet<Oid> = tree.iter().map(|own| own.oid).collect();
    let mut parents = tree.iter().flat_map(|own| change.catalog.parents_with(own, member));
    match parents.all(|parent| reached.contains(&parent)) {
        true => Ok(()),
        false => Err(inherited_error(member, verb)),
    }
}

/// A child that has the column already keeps its own.
pub(super) fn add_column_to_children(
    change: &mut CatalogChange,
    table: Oid,
    new: &NewColumn,
) -> Result<()> {
    for child in change.table(table)?.inheritance.children.clone() {
        let (own, name) = (change.table(child)?, &new.name);
        let Some((_, found)) = own.column_named(name) else {
            let column = column::add_column(change, child, new.clone())?;
            change.edit_links(child, |links| links.columns.push(column))?;
            continue;
        };
        let differs = |sqlstate, what| {
            let message =
                format!("child table \"{}\" has different {what} for column \"{name}\"", own.name);
            Err(SqlError::new(sqlstate, message))
        };
        if found.ty != new.ty {
            return differs(sqlstate::DATATYPE_MISMATCH, "type");
        }
        if column_collation(&found.ty, found.collation) != collation_of(new) {
            return differs(sqlstate::COLLATION_MISMATCH, "collation");
        }
        change
            .notice(format!("merging definition of column \"{name}\" for child \"{}\"", own.name));
    }
    Ok(())
}

/// Call it for each new check.
pub(super) fn constrain_children(
    change: &mut CatalogChange,
    table: Oid,
    constraint: Oid,
) -> Result<()> {
    let table = change.table(table)?;
    let wanted = table.constraint(constraint).expect("the caller has just added it");
    let mut children = table.inheritance.children.iter();
    children.try_for_each(|child| constrain_child(change, &table, wanted, *child))
}

fn constrain_child(
    change: &mut CatalogChange,
    parent: &TableDescriptor,
    wanted: &ConstraintDescriptor,
    child: Oid,
) -> Result<()> {
    let ConstraintKind::Check(
        check @ CheckConstraint { no_inherit: false, is_not_null: false, .. },
    ) = &wanted.kind
    else {
        return Ok(());
    };
    let (table, name) = (change.table(child)?, &wanted.name);
    if let Some((found, own)) = table.check_named(name).filter(|(_, own)| own.sql == check.sql) {
        if own.no_inherit {
            return Err(conflicting_check(name, "non-inherited", &table));
        }
        change.notice(format!("merging constraint \"{name}\" with inherited definition"));
        return expect_as_valid(found, wanted, &table);
    }
    let mut columns = Vec::from_iter(check.columns.iter().map(|id| parent.column_in(*id, &table)));
    columns.sort_unstable();
    let kind = ConstraintKind::Check(CheckConstraint { columns, ..check.clone() });
    let constraint = constraint::attach_constraint(
        change,
        child,
        name.clone(),
        kind,
        wanted.validated,
        false,
        false,
    )?;
    if wanted.validated {
        change.update.validations.push(Validation::Constraint { table: child, constraint });
    }
    change.edit_links(child, |links| links.checks.push(constraint))?;
    constrain_children(change, child, constraint)
}

/// If `table` has this check only from its parents, makes it its own too, and returns it.
pub(super) fn declare_inherited_check(
    change: &mut CatalogChange,
    table: Oid,
    name: &str,
    check: &CheckConstraint,
) -> Result<Option<Oid>> {
    let own = change.table(table)?;
    let Some((found, _)) = own
        .check_named(name)
        .filter(|(_, found)| found.sql == check.sql && !own.declares(Member::Check(name)))
    else {
        return Ok(None);
    };
    if check.no_inherit {
        return Err(conflicting_check(name, "inherited", &own));
    }
    if check.not_enforced && found.kind.is_enforced() {
        return Err(conflicting_check(name, "enforced", &own));
    }
    if !check.not_enforced && !found.kind.is_enforced() {
        if own.has_children() {
            return Err(SqlError::unsupported(
                "enforcing an inherited check in a table with children",
            ));
        }
        let mut edited = change.edit_table(table)?;
        for merged in edited.constraints.iter_mut().filter(|it| it.oid == found.oid) {
            (merged.kind, merged.validated) = (ConstraintKind::Check(check.clone()), true);
        }
        change.put_table(edited);
        change.update.validations.push(Validation::Constraint { table, constraint: found.oid });
    }
    change.notice(format!("merging constraint \"{name}\" with inherited definition"));
    change.edit_links(table, |links| links.checks.retain(|oid| *oid != found.oid))?;
    Ok(Some(found.oid))
}

/// Drops a column or a check, also in the descendants that have it from this table alone.
pub(super) fn drop_member(
    change: &mut CatalogChange,
    table: Oid,
    member: Member<'_>,
    behavior: DropBehavior,
) -> Result<()> {
    let root = change.table(table)?;
    if change.catalog.parents_with(&root, member).next().is_some() {
        return Err(inherited_error(member, "drop"));
    }
    let descendants = change.catalog.descendants(table);
    let mut losing = BTreeSet::from([table]);
    // A table with several parents may come before one of them.
    for _ in 0..if change.is_only { 0 } else { LEVELS_MAX } {
        let loses = |oid: &&Oid| {
            change.catalog.table(**oid).is_some_and(|own| {
                !own.declares(member)
                    && change.catalog.parents_with(own, member).all(|it| losing.contains(&it))
            })
        };
        let more: Vec<Oid> = descendants.iter().filter(loses).copied().collect();
        if more.len() + 1 == losing.len() {
            break;
        }
        losing.extend(more);
    }
    let object = |oid: &Oid| {
        let own = change.catalog.table(*oid)?;
        Some(match member {
            Member::Column(name) => Object::Column(*oid, own.column_named(name)?.1.id),
            Member::Check(name) => Object::Constraint(*oid, own.check_named(name)?.0.oid),
        })
    };
    let targets: Vec<Object> = losing.iter().filter_map(object).collect();
    removal::drop_objects(change, &targets, behavior)?;
    for oid in descendants {
        let Ok(mut edited) = change.edit_table(oid) else { continue };
        change.catalog.forget_stale_members(&mut edited);
        change.put_table(edited);
    }
    Ok(())
}

/// # Errors
/// 0A000 if CASCADE has taken an inherited column from `table`, and left it in a parent.
pub(crate) fn check_inherited_columns(
    change: &CatalogChange,
    table: &TableDescriptor,
) -> Result<()> {
    let parents = table.inheritance.parents.iter().filter_map(|oid| change.catalog.table(*oid));
    let mut inherited = parents.flat_map(|parent| &parent.columns);
    match inherited.find(|column| table.column_named(&column.name).is_none()) {
        Some(column) => Err(SqlError::unsupported(format_args!(
            "dropping the inherited column \"{}\" of table \"{}\" by CASCADE",
            column.name, table.name
        ))),
        None => Ok(()),
    }
}

fn expect_fit(table: &TableDescriptor, parent: &TableDescriptor) -> Result<()> {
    let name = &parent.name;
    let (sqlstate, message) = if table.parent().is_some() {
        (sqlstate::WRONG_OBJECT_TYPE, "cannot change inheritance of a partition".to_owned())
    } else if table.of_type.is_some() {
        (sqlstate::WRONG_OBJECT_TYPE, "cannot change inheritance of typed table".to_owned())
    } else if table.is_partitioned() {
        (sqlstate::WRONG_OBJECT_TYPE, "cannot change inheritance of partitioned table".to_owned())
    } else if parent.is_partitioned() {
        (sqlstate::WRONG_OBJECT_TYPE, format!("cannot inherit from partitioned table \"{name}\""))
    } else if parent.parent().is_some() {
        (sqlstate::WRONG_OBJECT_TYPE, format!("cannot inherit from partition \"{name}\""))
    } else if parent.materialized.is_some() {
        (
            sqlstate::WRONG_OBJECT_TYPE,
            format!("inherited relation \"{name}\" is not a table or foreign table"),
        )
    } else if is_temporary(parent.oid) && !is_temporary(table.oid) {
        (sqlstate::WRONG_OBJECT_TYPE, format!("cannot inherit from temporary relation \"{name}\""))
    } else if is_temporary(table.oid) && !is_temporary(parent.oid) {
        return Err(SqlError::unsupported("a temporary child of a permanent table"));
    } else if let Some(own) = table
        .triggers
        .iter()
        .find(|own| own.for_each_row && (own.old_table.is_some() || own.new_table.is_some()))
    {
        let (trigger, table) = (&own.name, &table.name);
        (
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!(
                "trigger \"{trigger}\" prevents table \"{table}\" from becoming an inheritance child"
            ),
        )
    } else if table.inheritance.parents.contains(&parent.oid) {
        (
            sqlstate::DUPLICATE_TABLE,
            format!("relation \"{name}\" would be inherited from more than once"),
        )
    } else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate, message))
}

fn collation_of(column: &NewColumn) -> Option<Oid> {
    column_collation(&column.ty, column.collation)
}

/// `kind` begins the message.
fn expect_same_type(known: &NewColumn, other: &NewColumn, kind: &str) -> Result<()> {
    let conflict = |sqlstate, what| {
        SqlError::new(sqlstate, format!("{kind} \"{}\" has a {what} conflict", known.name))
    };
    if known.ty != other.ty {
        let detail = format!("{} versus {}", known.ty.ty.name(), other.ty.ty.name());
        return Err(conflict(sqlstate::DATATYPE_MISMATCH, "type").with_detail(detail));
    }
    match collation_of(known) == collation_of(other) {
        true => Ok(()),
        false => Err(conflict(sqlstate::COLLATION_MISMATCH, "collation")),
    }
}

/// Merges the column of a further parent into `known`. Returns whether their defaults or generation expressions conflict.
fn merge_inherited(known: &mut NewColumn, other: &NewColumn) -> Result<bool> {
    expect_same_type(known, other, "inherited column")?;
    let name = &known.name;
    if known.generated.is_some() != other.generated.is_some()
        || known.is_virtual != other.is_virtual
    {
        let message = format!("inherited column \"{name}\" has a generation conflict");
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    known.not_null |= other.not_null;
    known.inherits_not_null |= other.inherits_not_null;
    known.not_null_name = known.not_null_name.take().or_else(|| other.not_null_name.clone());
    known.default = known.default.take().or_else(|| other.default.clone());
    Ok(other.default.is_some() && known.default != other.default
        || known.generated != other.generated)
}

/// `has_default`: the declaration says what the column's default is.
fn merge_declared(
    inherited: &NewColumn,
    mut own: NewColumn,
    has_default: bool,
) -> Result<NewColumn> {
    expect_same_type(inherited, &own, "column")?;
    inherited.check_override(has_default, own.generated.as_ref().map(|_| own.is_virtual))?;
    if inherited.not_null {
        let no_inherit = std::mem::take(&mut own.not_null_scope) == NotNullScope::NoInherit;
        let name = std::mem::replace(&mut own.not_null_name, inherited.not_null_name.clone());
        own.inherits_not_null = true;
        if std::mem::replace(&mut own.not_null, true) {
            own.declare_not_null(name, no_inherit)?;
        }
    }
    if !has_default && own.generated.is_none() {
        (own.default, own.generated) = (inherited.default.clone(), inherited.generated.clone());
        own.is_virtual = inherited.is_virtual;
    }
    Ok(own)
}

/// A valid check of a parent holds for all rows below it.
fn expect_as_valid(
    own: &ConstraintDescriptor,
    wanted: &ConstraintDescriptor,
    table: &TableDescriptor,
) -> Result<()> {
    if wanted.kind.is_enforced() && !own.kind.is_enforced() {
        return Err(conflicting_check(&own.name, "NOT ENFORCED", table));
    }
    match wanted.validated && !own.validated {
        true => Err(conflicting_check(&own.name, "NOT VALID", table)),
        false => Ok(()),
    }
}

fn conflicting_check(name: &str, kind: &str, table: &TableDescriptor) -> SqlError {
    let message = format!(
        "constraint \"{name}\" conflicts with {kind} constraint on relation \"{}\"",
        table.name
    );
    SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message)
}

fn inherited_error(member: Member<'_>, verb: &str) -> SqlError {
    let message = match member {
        Member::Column(name) => format!("cannot {verb} inherited column \"{name}\""),
        Member::Check(name) => format!("cannot {verb} inherited constraint \"{name}\""),
    };
    SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message)
}
