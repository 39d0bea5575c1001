//! PRIMARY KEY, UNIQUE, EXCLUDE and CHECK constraints.

use super::partition::{self, clones};
use super::{inheritance, key_equality, not_null};
use crate::dependency::Object;
use crate::{
    CatalogChange, DropBehavior, NewCheck, NewExclusion, NewIndex, NewKeyConstraint, Validation,
    removal,
};
use catalog::inheritance::Member;
use catalog::naming::{free_name, joined};
use catalog::table::ROWS_INDEX;
use catalog::{
    CheckConstraint, ColumnId, ConstraintDescriptor, ConstraintKind, IndexColumn, IndexDescriptor,
    IndexState, Oid, Result, TableDescriptor, TemporalKey, options,
};
use sql_error::SqlError;
use std::collections::HashSet;

/// What ADD PRIMARY KEY does about rows that are already there, keyed by something else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrimaryKeyPlacement {
    /// There are no rows: just key them by it from now on.
    Empty,
    /// Copy the rows so that they are keyed by it: one look-up per point read ever after.
    Rewrite,
    /// Leave the rows where they are and keep the key as a unique index beside them.
    Beside,
}

/// ALTER TABLE ... ADD PRIMARY KEY.
pub fn add_primary_key(
    change: &mut CatalogChange,
    table: Oid,
    key: NewKeyConstraint,
    placement: PrimaryKeyPlacement,
) -> Result<Oid> {
    let constraint = attach_primary_key(change, table, key, placement)?;
    options::check(&change.edit_table(table)?)?;
    Ok(constraint)
}

pub(super) fn attach_primary_key(
    change: &mut CatalogChange,
    table: Oid,
    new: NewKeyConstraint,
    placement: PrimaryKeyPlacement,
) -> Result<Oid> {
    let edited = change.edit_table(table)?;
    expect_no_primary_key(&edited)?;
    require_deferral(change, &new)?;
    // Two rows cannot be stored under one key, not even until the end of a statement.
    let placement = if new.deferrable && !change.has_older_nodes {
        PrimaryKeyPlacement::Beside
    } else {
        placement
    };
    let columns = key_columns(&edited, &new.columns, "primary key")?;
    let include = key_columns(&edited, &new.include, "primary key")?;
    let name = key_name(change, &edited, &new, "")?;
    new.columns.iter().try_for_each(|column| not_null::require_for_key(change, table, column))?;
    let mut edited = change.edit_table(table)?;
    if placement == PrimaryKeyPlacement::Rewrite {
        change.rewrite(&mut edited)?;
    }
    change.put_table(edited);
    let in_place = placement != PrimaryKeyPlacement::Beside;
    let index = key_index(&name, &columns, include, true, false);
    let id = if in_place { ROWS_INDEX } else { 0 };
    let index = IndexDescriptor { id, options: new.options, ..index };
    let (index, _) = super::attach_index(change, table, index)?;
    let oid = attach_constraint(
        change,
        table,
        name,
        ConstraintKind::PrimaryKey { index },
        true,
        new.deferrable,
        new.initially_deferred,
    )?;
    clones::index_partitions(change, index, placement)?;
    Ok(oid)
}

fn require_deferral(change: &CatalogChange, key: &NewKeyConstraint) -> Result<()> {
    if key.initially_deferred {
        change.require_upgraded("primary keys that are INITIALLY DEFERRED")
    } else {
        Ok(())
    }
}

pub fn add_unique(change: &mut CatalogChange, table: Oid, new: NewKeyConstraint) -> Result<Oid> {
    let edited = change.edit_table(table)?;
    let columns = key_columns(&edited, &new.columns, "unique")?;
    let include = key_columns(&edited, &new.include, "unique")?;
    let parts = joined(new.columns.iter().chain(&new.include).map(String::as_str));
    let name = key_name(change, &edited, &new, &parts)?;
    let index = key_index(&name, &columns, include, false, new.nulls_not_distinct);
    let (index, _) =
        super::attach_index(change, table, IndexDescriptor { options: new.options, ..index })?;
    let oid = attach_constraint(
        change,
        table,
        name,
        ConstraintKind::Unique { index },
        true,
        new.deferrable,
        new.initially_deferred,
    )?;
    clones::index_partitions(change, index, PrimaryKeyPlacement::Beside)?;
    Ok(oid)
}

/// Filling the constraint's index also checks the existing rows.
pub fn add_exclusion(change: &mut CatalogChange, table: Oid, new: NewExclusion) -> Result<Oid> {
    if change.table(table)?.is_partitioned() {
        change.require_upgraded("exclusion constraints on partitioned tables")?;
    }
    let mut index = NewIndex { table, ..new.index };
    if new.temporal == Some(TemporalKey::Primary) {
        let own = change.table(table)?;
        expect_no_primary_key(&own)?;
        index
            .columns
            .iter()
            .try_for_each(|key| not_null::require_for_key(change, table, &key.name))?;
        index.name.get_or_insert_with(|| {
            super::free_relation_name(change, own.schema, &own.name, "", "pkey")
        });
    }
    let label = if new.temporal.is_some() { "key" } else { "excl" };
    let index = super::index_descriptor(change, index, label)?;
    let name = index.name.clone();
    let (index, _) = super::attach_index(
        change,
        table,
        IndexDescriptor { exclusion: new.operators, temporal: new.temporal, ..index },
    )?;
    let kind = ConstraintKind::Exclusion { index };
    let oid =
        attach_constraint(change, table, name, kind, true, new.deferrable, new.initially_deferred)?;
    clones::index_partitions(change, index, PrimaryKeyPlacement::Beside)?;
    Ok(oid)
}

/// ADD CONSTRAINT name PRIMARY KEY | UNIQUE USING INDEX: the index takes the name.
pub fn add_unique_using_index(
    change: &mut CatalogChange,
    index: Oid,
    new: &NewKeyConstraint,
    primary: bool,
) -> Result<Oid> {
    let found = change.catalog.index(index);
    let (table, found) = found.ok_or_else(|| SqlError::no_relation(&index.to_string()))?;
    if table.is_partitioned() {
        return Err(SqlError::new(
            "0A000",
            "ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables",
        ));
    }
    expect_fit_for_key(table, found)?;
    let (table, was) = (table.oid, found.name.clone());
    let columns: Vec<ColumnId> = found.columns.iter().map(|c| c.column).collect();
    let name = new.name.clone().unwrap_or_else(|| was.clone());
    if name != was {
        change.notice(format!(
            "ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{was}\" to \"{name}\""
        ));
        super::rename_relation(change, index, &name)?;
    }
    let kind = match primary {
        true => ConstraintKind::PrimaryKey { index },
        false => ConstraintKind::Unique { index },
    };
    if primary {
        require_deferral(change, new)?;
        let own = change.table(table)?;
        expect_no_primary_key(&own)?;
        for column in columns.iter().filter_map(|id| own.column(*id)) {
            not_null::require_for_key(change, table, &column.name)?;
        }
        let mut edited = change.edit_table(table)?;
        for index_of in edited.indexes.iter_mut().filter(|i| i.oid == index) {
            index_of.primary = true;
        }
        change.put_table(edited);
    }
    attach_constraint(change, table, name, kind, true, new.deferrable, new.initially_deferred)
}

pub fn add_check(change: &mut CatalogChange, table: Oid, new: NewCheck) -> Result<Oid> {
    let edited = change.edit_table(table)?;
    let mut columns = super::column_ids(&edited, &new.columns)?;
    columns.sort_unstable();
    columns.dedup();
    let name = match new.name {
        Some(name) => name,
        None => {
            let part = match columns.as_slice() {
                [only] => edited.column(*only).map_or("", |c| c.name.as_str()),
                _ => "",
            };
            free_name(&edited.name, part, "check", |n| edited.constraint_named(n).is_some())
        }
    };
    let check = CheckConstraint {
        sql: new.sql,
        columns,
        no_inherit: new.no_inherit,
        not_enforced: new.not_enforced,
        is_not_null: new.is_not_null,
    };
    if let Some(inherited) = inheritance::declare_inherited_check(change, table, &name, &check)? {
        return Ok(inherited);
    }
    let kind = ConstraintKind::Check(check);
    if let Some(own) =
        edited.constraint_named(&name).filter(|own| own.parent.is_some() && own.kind == kind)
    {
        change.notice(format!("merging constraint \"{name}\" with inherited definition"));
        return Ok(own.oid);
    }
    if !new.no_inherit {
        inheritance::refuse_only_parent(
            change,
            table,
            "constraint must be added to child tables too",
        )?;
    }
    let oid = attach_constraint(change, table, name, kind, !new.not_valid, false, false)?;
    clones::constrain_partitions(change, table, oid)?;
    inheritance::constrain_children(change, table, oid)?;
    if !new.not_valid {
        change.update.validations.push(Validation::Constraint { table, constraint: oid });
    }
    Ok(oid)
}

/// VALIDATE CONSTRAINT: the constraint counts as valid and its rows are to be checked.
pub fn validate_constraint(change: &mut CatalogChange, table: Oid, name: &str) -> Result<()> {
    let mut edited = change.edit_table(table)?;
    if let Some(ordinal) = edited.invalid_not_null_named(name) {
        return not_null::validate(change, table, &edited.columns[ordinal].name);
    }
    match edited.constraint_named(name) {
        Some(found) if !found.kind.is_enforced() => {
            return Err(SqlError::new("55000", "cannot validate NOT ENFORCED constraint"));
        }
        None if edited.not_null_named(name).is_some() => return Ok(()),
        _ => {}
    }
    let relation = edited.name.clone();
    let constraint = edited.constraints.iter_mut().find(|c| c.name == name);
    let constraint = constraint.ok_or_else(|| SqlError::no_constraint(name, &relation))?;
    if !constraint.validated {
        constraint.validated = true;
        let constraint = constraint.oid;
        change.put_table(edited);
        change.update.validations.push(Validation::Constraint { table, constraint });
        partition::refuse_only(change, table, "constraint must be validated on child tables too")?;
        clones::in_constraint_clones(change, table, constraint, validate_constraint)?;
        if change.table(table)?.passes_on(Member::Check(name)) {
            inheritance::refuse_only_parent(
                change,
                table,
                "constraint must be validated on child tables too",
            )?;
            inheritance::in_descendants(change, table, |change, own| {
                validate_constraint(change, own, name)
            })?;
        }
    }
    Ok(())
}

/// Marks a check or a foreign key as NOT VALID, so that VALIDATE CONSTRAINT tests the rows again.
///
/// # Errors
/// 0A000 for any other constraint.
pub fn invalidate_constraint(
    change: &mut CatalogChange,
    table: Oid,
    constraint: Oid,
) -> Result<()> {
    let mut edited = change.edit_table(table)?;
    for own in edited.constraints.iter_mut().filter(|own| own.oid == constraint) {
        if own.index().is_some() {
            return Err(SqlError::unsupported("marking a key as not validated"));
        }
        own.validated = false;
    }
    change.put_table(edited);
    Ok(())
}

/// ALTER CONSTRAINT.
///
/// # Errors
/// 42704 if there is no such constraint, 42809 if it is no foreign key.
pub fn set_deferral(
    change: &mut CatalogChange,
    table: Oid,
    name: &str,
    deferrable: bool,
    initially_deferred: bool,
) -> Result<()> {
    let mut edited = change.edit_table(table)?;
    let relation = edited.name.clone();
    let constraint = edited.constraints.iter_mut().find(|c| c.name == name);
    let constraint = constraint.ok_or_else(|| SqlError::no_constraint(name, &relation))?;
    if !matches!(constraint.kind, ConstraintKind::ForeignKey(_)) {
        let what = format!(
            "constraint \"{name}\" of relation \"{relation}\" is not a foreign key constraint"
        );
        return Err(SqlError::new("42809", what));
    }
    (constraint.deferrable, constraint.initially_deferred) = (deferrable, initially_deferred);
    let oid = constraint.oid;
    partition::refuse_inherited(
        change,
        constraint.parent,
        format!("cannot alter constraint \"{name}\" on relation \"{relation}\""),
    )?;
    partition::refuse_only(change, table, "constraint must be altered in child tables too")?;
    change.put_table(edited);
    clones::in_constraint_clones(change, table, oid, |change, own, name| {
        set_deferral(change, own, name, deferrable, initially_deferred)
    })
}

pub fn rename_constraint(
    change: &mut CatalogChange,
    table: Oid,
    from: &str,
    to: &str,
) -> Result<()> {
    if not_null::rename_not_null(change, table, from, to)? {
        return Ok(());
    }
    let mut edited = change.edit_table(table)?;
    let found = edited.constraint_named(from);
    let found = found.ok_or_else(|| {
        let what = format!("constraint \"{from}\" for table \"{}\" does not exist", edited.name);
        SqlError::new("42704", what)
    })?;
    if let Some(index) = found.index() {
        return super::rename_relation(change, index, to);
    }
    expect_free_constraint(&edited, to)?;
    if edited.passes_on(Member::Check(from)) {
        inheritance::refuse_if_inherited(change, table, Member::Check(from), "rename")?;
        partition::refuse_inherited(
            change,
            found.parent,
            format!("cannot rename inherited constraint \"{from}\""),
        )?;
        inheritance::refuse_only_parent(
            change,
            table,
            format!("inherited constraint \"{from}\" must be renamed in child tables too"),
        )?;
        partition::in_covered(change, table, |change, own| {
            rename_constraint(change, own, from, to)
        })?;
    }
    if let Some(constraint) = edited.constraints.iter_mut().find(|c| c.name == from) {
        constraint.name = to.to_owned();
    }
    change.put_table(edited);
    Ok(())
}

/// ALTER TABLE ... DROP CONSTRAINT.
pub fn drop_constraint(
    change: &mut CatalogChange,
    table: Oid,
    name: &str,
    if_exists: bool,
    behavior: DropBehavior,
) -> Result<()> {
    if not_null::drop_named_not_null(change, table, name, if_exists)? {
        return Ok(());
    }
    let edited = change.edit_table(table)?;
    match edited.constraint_named(name) {
        Some(found) => {
            let parent = found.parent.or_else(|| edited.index(found.index()?)?.parent);
            partition::refuse_inherited(
                change,
                parent,
                format!(
                    "cannot drop inherited constraint \"{name}\" of relation \"{}\"",
                    edited.name
                ),
            )?;
            if matches!(found.kind, ConstraintKind::Check(_)) {
                partition::refuse_only(
                    change,
                    table,
                    "cannot remove constraint from only the partitioned table when partitions exist",
                )?;
                return inheritance::drop_member(change, table, Member::Check(name), behavior);
            }
            removal::drop_objects(change, &[Object::Constraint(table, found.oid)], behavior)
        }
        None if if_exists => {
            change.notice(format!(
                "constraint \"{name}\" of relation \"{}\" does not exist, skipping",
                edited.name
            ));
            Ok(())
        }
        None => Err(SqlError::no_constraint(name, &edited.name)),
    }
}

pub(super) fn attach_constraint(
    change: &mut CatalogChange,
    table: Oid,
    name: String,
    kind: ConstraintKind,
    validated: bool,
    deferrable: bool,
    initially_deferred: bool,
) -> Result<Oid> {
    let mut table = change.edit_table(table)?;
    expect_free_constraint(&table, &name)?;
    if let ConstraintKind::ForeignKey(key) = &kind {
        key_equality::check_reference_equality(change, &table, key)?;
    }
    let (oid, validated) = (change.allocate_oid(), validated && kind.is_enforced());
    table.constraints.push(ConstraintDescriptor {
        oid,
        name,
        kind,
        validated,
        deferrable,
        initially_deferred,
        parent: None,
    });
    change.put_table(table);
    Ok(oid)
}

/// The name of a key's constraint and index: given, or chosen. Empty `parts`: a primary key.
fn key_name(
    change: &CatalogChange,
    table: &TableDescriptor,
    new: &NewKeyConstraint,
    parts: &str,
) -> Result<String> {
    match &new.name {
        Some(name) => {
            expect_free_constraint(table, name)?;
            change.expect_free_name(table.schema, name)?;
            Ok(name.clone())
        }
        None => {
            let label = if parts.is_empty() { "pkey" } else { "key" };
            Ok(free_name(&table.name, parts, label, |name| {
                change.catalog.relation(table.schema, name).is_some()
                    || table.constraint_named(name).is_some()
            }))
        }
    }
}

pub(super) fn expect_no_primary_key(table: &TableDescriptor) -> Result<()> {
    if !table.indexes.iter().any(IndexDescriptor::is_declared_primary) {
        return Ok(());
    }
    let what = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
    Err(SqlError::new("42P16", what))
}

/// A constraint can take over only an index that its own definition would create again, as in a dump.
fn expect_fit_for_key(table: &TableDescriptor, index: &IndexDescriptor) -> Result<()> {
    let name = &index.name;
    if table.constraint_of_index(index.oid).is_some() {
        let what = format!("index \"{name}\" is already associated with a constraint");
        return Err(SqlError::new("55000", what));
    }
    if !index.is_valid() {
        return Err(SqlError::new("55000", format!("index \"{name}\" is not valid")));
    }
    let sorts_otherwise = |(at, key): &(usize, &IndexColumn)| {
        key.descending
            || key.nulls_first
            || index.operator_classes.iter().any(|(own, _)| own == at)
            || index.collations.iter().any(|own| own.at == *at && own.is_declared)
    };
    let what = if !index.unique {
        format!("\"{name}\" is not a unique index")
    } else if !index.expressions.is_empty() {
        format!("index \"{name}\" contains expressions")
    } else if index.predicate.is_some() {
        format!("\"{name}\" is a partial index")
    } else if let Some((at, _)) = index.columns.iter().enumerate().find(sorts_otherwise) {
        format!("index \"{name}\" column number {} does not have default sorting behavior", at + 1)
    } else {
        return Ok(());
    };
    let detail = "Cannot create a primary key or unique constraint using such an index.";
    Err(SqlError::new("42809", what).with_detail(detail))
}

pub(super) fn expect_free_constraint(table: &TableDescriptor, name: &str) -> Result<()> {
    table.constraint_named(name).map_or(Ok(()), |_| Err(constraint_exists(&table.name, name)))
}

pub(super) fn constraint_exists(table: &str, name: &str) -> SqlError {
    let what = format!("constraint \"{name}\" for relation \"{table}\" already exists");
    SqlError::new("42710", what)
}

fn key_columns(table: &TableDescriptor, names: &[String], kind: &str) -> Result<Vec<ColumnId>> {
    let mut seen = HashSet::new();
    let mut ids = Vec::with_capacity(names.len());
    for name in names {
        let found = table.column_named(name).map(|(_, c)| c.id);
        ids.push(found.ok_or_else(|| SqlError::no_key_column(name))?);
        if !seen.insert(name) {
            let what = format!("column \"{name}\" appears twice in {kind} constraint");
            return Err(SqlError::new("42701", what));
        }
    }
    Ok(ids)
}

fn key_index(
    name: &str,
    columns: &[ColumnId],
    include: Vec<ColumnId>,
    primary: bool,
    nulls_not_distinct: bool,
) -> IndexDescriptor {
    let ascending =
        |column: &ColumnId| IndexColumn { column: *column, descending: false, nulls_first: false };
    IndexDescriptor {
        oid: 0,
        id: 0,
        name: name.to_owned(),
        unique: true,
        primary,
        nulls_not_distinct,
        columns: columns.iter().map(ascending).collect(),
        include,
        predicate: None,
        method: "btree".to_owned(),
        state: IndexState::Public,
        ..IndexDescriptor::default()
    }
}
