//! PRIMARY KEY, UNIQUE, EXCLUDE and CHECK constraints.

use super::definition::{NewCheck, NewExclusion, NewIndex, NewKeyConstraint};
use super::name::{free_name, joined};
use super::{CatalogChange, Validation};
use crate::error::CatalogError;
use crate::inheritance::Member;
use crate::table::{
    CheckConstraint, ColumnId, ConstraintDescriptor, ConstraintKind, IndexColumn, IndexDescriptor,
    IndexState, ROWS_INDEX, TableDescriptor, TemporalKey,
};
use crate::{Oid, Result};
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

impl CatalogChange {
    /// ALTER TABLE ... ADD PRIMARY KEY.
    pub fn add_primary_key(
        &mut self,
        table: Oid,
        key: NewKeyConstraint,
        placement: PrimaryKeyPlacement,
    ) -> Result<Oid> {
        let constraint = self.attach_primary_key(table, key, placement)?;
        crate::options::check(&self.edit_table(table)?)?;
        Ok(constraint)
    }

    pub(super) fn attach_primary_key(
        &mut self,
        table: Oid,
        new: NewKeyConstraint,
        placement: PrimaryKeyPlacement,
    ) -> Result<Oid> {
        let edited = self.edit_table(table)?;
        expect_no_primary_key(&edited)?;
        let columns = key_columns(&edited, &new.columns, "primary key")?;
        let include = key_columns(&edited, &new.include, "primary key")?;
        let name = self.key_name(&edited, &new, "")?;
        new.columns.iter().try_for_each(|column| self.set_not_null(table, column))?;
        let mut edited = self.edit_table(table)?;
        if placement == PrimaryKeyPlacement::Rewrite {
            self.rewrite(&mut edited)?;
        }
        self.put_table(edited);
        let in_place = placement != PrimaryKeyPlacement::Beside;
        let index = key_index(&name, &columns, include, true, false);
        let id = if in_place { ROWS_INDEX } else { 0 };
        let index = IndexDescriptor { id, options: new.options, ..index };
        let (index, _) = self.attach_index(table, index)?;
        let oid = self.attach_constraint(
            table,
            name,
            ConstraintKind::PrimaryKey { index },
            true,
            new.deferrable,
            new.initially_deferred,
        )?;
        self.index_partitions(index, placement)?;
        Ok(oid)
    }

    pub fn add_unique(&mut self, table: Oid, new: NewKeyConstraint) -> Result<Oid> {
        let edited = self.edit_table(table)?;
        let columns = key_columns(&edited, &new.columns, "unique")?;
        let include = key_columns(&edited, &new.include, "unique")?;
        let parts = joined(new.columns.iter().chain(&new.include).map(String::as_str));
        let name = self.key_name(&edited, &new, &parts)?;
        let index = key_index(&name, &columns, include, false, new.nulls_not_distinct);
        let (index, _) =
            self.attach_index(table, IndexDescriptor { options: new.options, ..index })?;
        let oid = self.attach_constraint(
            table,
            name,
            ConstraintKind::Unique { index },
            true,
            new.deferrable,
            new.initially_deferred,
        )?;
        self.index_partitions(index, PrimaryKeyPlacement::Beside)?;
        Ok(oid)
    }

    /// Filling the constraint's index also checks the existing rows.
    pub fn add_exclusion(&mut self, table: Oid, new: NewExclusion) -> Result<Oid> {
        if self.table(table)?.is_partitioned() {
            if new.temporal.is_some() {
                return Err(CatalogError::unsupported("WITHOUT OVERLAPS on a partitioned table"));
            }
            return Err(CatalogError::new(
                "0A000",
                "exclusion constraints are not supported on partitioned tables",
            ));
        }
        let mut index = NewIndex { table, ..new.index };
        if new.temporal == Some(TemporalKey::Primary) {
            let own = self.table(table)?;
            expect_no_primary_key(&own)?;
            index.columns.iter().try_for_each(|key| self.set_not_null(table, &key.name))?;
            index
                .name
                .get_or_insert_with(|| self.free_relation_name(own.schema, &own.name, "", "pkey"));
        }
        let label = if new.temporal.is_some() { "key" } else { "excl" };
        let index = self.index_descriptor(index, label)?;
        let name = index.name.clone();
        let (index, _) = self.attach_index(
            table,
            IndexDescriptor { exclusion: new.operators, temporal: new.temporal, ..index },
        )?;
        let kind = ConstraintKind::Exclusion { index };
        self.attach_constraint(table, name, kind, true, new.deferrable, new.initially_deferred)
    }

    /// ADD CONSTRAINT name PRIMARY KEY | UNIQUE USING INDEX: the index takes the name.
    pub fn add_unique_using_index(
        &mut self,
        index: Oid,
        new: &NewKeyConstraint,
        primary: bool,
    ) -> Result<Oid> {
        let found = self.catalog.index(index);
        let (table, found) = found.ok_or_else(|| CatalogError::no_relation(&index.to_string()))?;
        if table.is_partitioned() {
            return Err(CatalogError::new(
                "0A000",
                "ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables",
            ));
        }
        expect_fit_for_key(table, found)?;
        let (table, was) = (table.oid, found.name.clone());
        let columns: Vec<ColumnId> = found.columns.iter().map(|c| c.column).collect();
        let name = new.name.clone().unwrap_or_else(|| was.clone());
        if name != was {
            self.notice(format!(
                "ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{was}\" to \"{name}\""
            ));
            self.rename_relation(index, &name)?;
        }
        let kind = match primary {
            true => ConstraintKind::PrimaryKey { index },
            false => ConstraintKind::Unique { index },
        };
        if primary {
            let mut edited = self.edit_table(table)?;
            expect_no_primary_key(&edited)?;
            for index_of in edited.indexes.iter_mut().filter(|i| i.oid == index) {
                index_of.primary = true;
            }
            for id in columns {
                let at = edited.ordinal(id).expect("index columns are live");
                if !edited.columns[at].not_null {
                    edited.columns[at].not_null = true;
                    self.update.validations.push(Validation::NotNull { table, column: id });
                }
            }
            self.put_table(edited);
        }
        self.attach_constraint(table, name, kind, true, new.deferrable, new.initially_deferred)
    }

    pub fn add_check(&mut self, table: Oid, new: NewCheck) -> Result<Oid> {
        let edited = self.edit_table(table)?;
        let mut columns = super::table::column_ids(&edited, &new.columns)?;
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
        };
        if let Some(inherited) = self.declare_inherited_check(table, &name, &check)? {
            return Ok(inherited);
        }
        let kind = ConstraintKind::Check(check);
        if let Some(own) =
            edited.constraint_named(&name).filter(|own| own.parent.is_some() && own.kind == kind)
        {
            self.notice(format!("merging constraint \"{name}\" with inherited definition"));
            return Ok(own.oid);
        }
        if !new.no_inherit {
            self.refuse_only_parent(table, "constraint must be added to child tables too")?;
        }
        let oid = self.attach_constraint(table, name, kind, !new.not_valid, false, false)?;
        self.constrain_partitions(table, oid)?;
        self.constrain_children(table, oid)?;
        if !new.not_valid {
            self.update.validations.push(Validation::Constraint { table, constraint: oid });
        }
        Ok(oid)
    }

    /// VALIDATE CONSTRAINT: the constraint counts as valid and its rows are to be checked.
    pub fn validate_constraint(&mut self, table: Oid, name: &str) -> Result<()> {
        let mut edited = self.edit_table(table)?;
        match edited.constraint_named(name) {
            Some(found) if !found.kind.is_enforced() => {
                return Err(CatalogError::new("55000", "cannot validate NOT ENFORCED constraint"));
            }
            None if edited.not_null_named(name).is_some() => return Ok(()),
            _ => {}
        }
        let relation = edited.name.clone();
        let constraint = edited.constraints.iter_mut().find(|c| c.name == name);
        let constraint = constraint.ok_or_else(|| CatalogError::no_constraint(name, &relation))?;
        if !constraint.validated {
            constraint.validated = true;
            let constraint = constraint.oid;
            self.put_table(edited);
            self.update.validations.push(Validation::Constraint { table, constraint });
            self.refuse_only(table, "constraint must be validated on child tables too")?;
            self.in_constraint_clones(table, constraint, Self::validate_constraint)?;
            if self.table(table)?.passes_on(Member::Check(name)) {
                self.refuse_only_parent(table, "constraint must be validated on child tables too")?;
                self.in_descendants(table, |change, own| change.validate_constraint(own, name))?;
            }
        }
        Ok(())
    }

    /// Marks a check or a foreign key as NOT VALID, so that VALIDATE CONSTRAINT tests the rows again.
    ///
    /// # Errors
    /// 0A000 for any other constraint.
    pub fn invalidate_constraint(&mut self, table: Oid, constraint: Oid) -> Result<()> {
        let mut edited = self.edit_table(table)?;
        for own in edited.constraints.iter_mut().filter(|own| own.oid == constraint) {
            if own.index().is_some() {
                return Err(CatalogError::unsupported("marking a key as not validated"));
            }
            own.validated = false;
        }
        self.put_table(edited);
        Ok(())
    }

    /// ALTER CONSTRAINT.
    ///
    /// # Errors
    /// 42704 if there is no such constraint, 42809 if it is no foreign key.
    pub fn set_deferral(
        &mut self,
        table: Oid,
        name: &str,
        deferrable: bool,
        initially_deferred: bool,
    ) -> Result<()> {
        let mut edited = self.edit_table(table)?;
        let relation = edited.name.clone();
        let constraint = edited.constraints.iter_mut().find(|c| c.name == name);
        let constraint = constraint.ok_or_else(|| CatalogError::no_constraint(name, &relation))?;
        if !matches!(constraint.kind, ConstraintKind::ForeignKey(_)) {
            let what = format!(
                "constraint \"{name}\" of relation \"{relation}\" is not a foreign key constraint"
            );
            return Err(CatalogError::new("42809", what));
        }
        (constraint.deferrable, constraint.initially_deferred) = (deferrable, initially_deferred);
        let oid = constraint.oid;
        self.refuse_inherited(
            constraint.parent,
            format!("cannot alter constraint \"{name}\" on relation \"{relation}\""),
        )?;
        self.refuse_only(table, "constraint must be altered in child tables too")?;
        self.put_table(edited);
        self.in_constraint_clones(table, oid, |change, own, name| {
            change.set_deferral(own, name, deferrable, initially_deferred)
        })
    }

    pub fn rename_constraint(&mut self, table: Oid, from: &str, to: &str) -> Result<()> {
        if self.rename_not_null(table, from, to)? {
            return Ok(());
        }
        let mut edited = self.edit_table(table)?;
        let found = edited.constraint_named(from);
        let found = found.ok_or_else(|| {
            let what =
                format!("constraint \"{from}\" for table \"{}\" does not exist", edited.name);
            CatalogError::new("42704", what)
        })?;
        if let Some(index) = found.index() {
            return self.rename_relation(index, to);
        }
        expect_free_constraint(&edited, to)?;
        if edited.passes_on(Member::Check(from)) {
            self.refuse_if_inherited(table, Member::Check(from), "rename")?;
            self.refuse_inherited(
                found.parent,
                format!("cannot rename inherited constraint \"{from}\""),
            )?;
            self.refuse_only_parent(
                table,
                format!("inherited constraint \"{from}\" must be renamed in child tables too"),
            )?;
            self.in_covered(table, |change, own| change.rename_constraint(own, from, to))?;
        }
        if let Some(constraint) = edited.constraints.iter_mut().find(|c| c.name == from) {
            constraint.name = to.to_owned();
        }
        self.put_table(edited);
        Ok(())
    }

    pub(super) fn attach_constraint(
        &mut self,
        table: Oid,
        name: String,
        kind: ConstraintKind,
        validated: bool,
        deferrable: bool,
        initially_deferred: bool,
    ) -> Result<Oid> {
        let mut table = self.edit_table(table)?;
        expect_free_constraint(&table, &name)?;
        if let ConstraintKind::ForeignKey(key) = &kind {
            self.check_reference_equality(&table, key)?;
        }
        let (oid, validated) = (self.allocate_oid(), validated && kind.is_enforced());
        table.constraints.push(ConstraintDescriptor {
            oid,
            name,
            kind,
            validated,
            deferrable,
            initially_deferred,
            parent: None,
        });
        self.put_table(table);
        Ok(oid)
    }

    /// The name of a key's constraint and index: given, or chosen. Empty `parts`: a primary key.
    fn key_name(
        &self,
        table: &TableDescriptor,
        new: &NewKeyConstraint,
        parts: &str,
    ) -> Result<String> {
        match &new.name {
            Some(name) => {
                expect_free_constraint(table, name)?;
                self.expect_free_name(table.schema, name)?;
                Ok(name.clone())
            }
            None => {
                let label = if parts.is_empty() { "pkey" } else { "key" };
                Ok(self.free_relation_name(table.schema, &table.name, parts, label))
            }
        }
    }
}

pub(super) fn expect_no_primary_key(table: &TableDescriptor) -> Result<()> {
    if !table.indexes.iter().any(IndexDescriptor::is_declared_primary) {
        return Ok(());
    }
    let what = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
    Err(CatalogError::new("42P16", what))
}

/// A constraint can take over only an index that its own definition would create again, as in a dump.
fn expect_fit_for_key(table: &TableDescriptor, index: &IndexDescriptor) -> Result<()> {
    let name = &index.name;
    if table.constraint_of_index(index.oid).is_some() {
        let what = format!("index \"{name}\" is already associated with a constraint");
        return Err(CatalogError::new("55000", what));
    }
    if !index.is_valid() {
        return Err(CatalogError::new("55000", format!("index \"{name}\" is not valid")));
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
    Err(CatalogError::new("42809", what).detail(detail))
}

pub(super) fn expect_free_constraint(table: &TableDescriptor, name: &str) -> Result<()> {
    table.constraint_named(name).map_or(Ok(()), |_| Err(constraint_exists(table, name)))
}

pub(super) fn constraint_exists(table: &TableDescriptor, name: &str) -> CatalogError {
    let what = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
    CatalogError::new("42710", what)
}

fn key_columns(table: &TableDescriptor, names: &[String], kind: &str) -> Result<Vec<ColumnId>> {
    let mut seen = HashSet::new();
    let mut ids = Vec::with_capacity(names.len());
    for name in names {
        let found = table.column_named(name).map(|(_, c)| c.id);
        ids.push(found.ok_or_else(|| CatalogError::no_key_column(name))?);
        if !seen.insert(name) {
            let what = format!("column \"{name}\" appears twice in {kind} constraint");
            return Err(CatalogError::new("42701", what));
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
