//! ALTER TABLE on one column.

use super::definition::{AutoIncrement, NewColumn, SequenceOptions};
use super::dependency::Object;
use super::dependents::column_readers;
use super::{CatalogChange, Validation};
use crate::BoundSql;
use crate::conflict::rename_merge;
use crate::error::CatalogError;
use crate::inheritance::Member;
use crate::table::{ColumnDescriptor, ColumnId, Generated, Identity, TableDescriptor};
use crate::types::contains_any_type;
use crate::{Oid, Result};
use datum::{ColumnType, SqlType};

impl CatalogChange {
    /// ADD COLUMN. Existing rows are not touched if they read as NULL or as `new.missing`;
    /// otherwise (a volatile default, a sequence, a generated column) `rewrites` asks for a copy,
    /// in which the executor computes the column like for an INSERT.
    pub fn add_column(&mut self, table: Oid, new: NewColumn) -> Result<ColumnId> {
        let constant = new.missing.as_ref().is_some_and(|d| !d.is_null());
        let computed = new.auto.is_some()
            || new.generated.is_some()
            || (new.default.is_some() && new.missing.is_none())
            || self.has_domain_rules(&new.ty);
        self.refuse_if_indexed_whole(table)?;
        self.refuse_if_hashed_whole(table)?;
        let not_null = new.not_null;
        if self.table(table)?.parent().is_some() && !self.is_recursing {
            return Err(CatalogError::new("42809", "cannot add column to a partition"));
        }
        let column = self.append_column(table, new.clone())?;
        let added = find(&*self.table(table)?, &new.name)?.clone();
        self.added_columns.push((table, added));
        self.add_column_to_covered(table, new)?;
        if computed {
            let mut edited = self.edit_table(table)?;
            self.rewrite(&mut edited)?;
            self.put_table(edited);
        } else if not_null && !constant {
            self.update.validations.push(Validation::NotNull { table, column });
        }
        Ok(column)
    }

    fn add_column_to_covered(&mut self, table: Oid, mut new: NewColumn) -> Result<()> {
        self.refuse_only_parent(table, "column must be added to child tables too")?;
        let is_identity = matches!(new.auto.take(), Some(AutoIncrement::Identity { .. }));
        // Partitions share the sequence of a SERIAL column.
        let added = find(&*self.table(table)?, &new.name)?.clone();
        (new.default, new.not_null) = (added.default, added.not_null);
        if is_identity && self.catalog.table_tree(table).len() > 1 {
            let message = "cannot recursively add identity column to table that has child tables";
            return Err(CatalogError::new("42P16", message));
        }
        self.in_partitions(table, |change, own| change.add_column(own, new.clone()))?;
        self.add_column_to_children(table, &new)
    }

    /// Whether a domain forbids or replaces the NULL that old rows have in a new column, or must test its default.
    fn has_domain_rules(&self, ty: &ColumnType) -> bool {
        contains_any_type(ty, &|oid| {
            self.catalog
                .defined_type(oid)
                .and_then(|own| own.domain())
                .is_some_and(|d| d.not_null || d.default.is_some() || !d.checks.is_empty())
        })
    }

    /// Of a table or a view. Stored SQL text is left to [`respell_definitions`](Self::respell_definitions).
    pub fn rename_column(&mut self, table: Oid, from: &str, to: &str) -> Result<()> {
        if self.catalog.view(table).is_some() {
            return self.rename_view_column(table, from, to);
        }
        let mut edited = self.edit_table(table)?;
        let id = find(&edited, from)?.id;
        if edited.column_named(to).is_some() {
            let what = format!("column \"{to}\" of relation \"{}\" already exists", edited.name);
            return Err(CatalogError::new("42701", what));
        }
        self.refuse_inherited(
            edited.parent(),
            format!("cannot rename inherited column \"{from}\""),
        )?;
        self.refuse_if_inherited(table, Member::Column(from), "rename")?;
        self.refuse_only_parent(
            table,
            format!("inherited column \"{from}\" must be renamed in child tables too"),
        )?;
        self.in_covered(table, |change, own| change.rename_column(own, from, to))?;
        rename_merge(&mut edited, from, Some(to));
        for column in edited.columns.iter_mut().filter(|column| column.id == id) {
            column.name = to.to_owned();
        }
        self.put_table(edited);
        Ok(())
    }

    /// SET DEFAULT (`Some`) or DROP DEFAULT.
    pub fn set_default(
        &mut self,
        table: Oid,
        column: &str,
        default: Option<&BoundSql>,
    ) -> Result<()> {
        let (bound, sequences) = match default {
            Some(sql) => self.bind_default(sql),
            None => (None, Vec::new()),
        };
        self.edit_column(table, column, |column, relation| {
            if column.identity.is_some() {
                let what = format!(
                    "column \"{}\" of relation \"{relation}\" is an identity column",
                    column.name
                );
                let error = CatalogError::new("42601", what);
                let hint = "Use ALTER TABLE ... ALTER COLUMN ... DROP IDENTITY instead.";
                return Err(if default.is_none() { error.hint(hint) } else { error });
            }
            if column.generated.is_some() {
                let what = format!(
                    "column \"{}\" of relation \"{relation}\" is a generated column",
                    column.name
                );
                return Err(CatalogError::new("42601", what));
            }
            column.default = bound;
            column.default_sequences = sequences;
            Ok(())
        })?;
        self.in_covered(table, |change, own| change.set_default(own, column, default))
    }

    /// SET NOT NULL; existing rows are to be checked.
    pub fn set_not_null(&mut self, table: Oid, column: &str) -> Result<()> {
        let mut was = true;
        let id = self.edit_column(table, column, |column, _| {
            was = column.not_null;
            column.not_null = true;
            Ok(())
        })?;
        if !was {
            self.update.validations.push(Validation::NotNull { table, column: id });
        }
        if self
            .catalog
            .partitions_of(table)
            .any(|own| find(own, column).is_ok_and(|own| !own.not_null))
        {
            self.refuse_only(table, "constraint must be added to child tables too")?;
        }
        self.in_covered(table, |change, own| change.set_not_null(own, column))
    }

    pub fn drop_not_null(&mut self, table: Oid, column: &str) -> Result<()> {
        let edited = self.edit_table(table)?;
        let id = find(&edited, column)?.id;
        self.refuse_only(
            table,
            "cannot remove constraint from only the partitioned table when partitions exist",
        )?;
        let requiring = self
            .catalog
            .ancestors(table)
            .find(|own| find(own, column).is_ok_and(|own| own.not_null));
        self.refuse_inherited(
            requiring.map(|own| own.oid),
            format!("column \"{column}\" is marked NOT NULL in parent table"),
        )?;
        let primary = edited.indexes.iter().find(|index| index.is_declared_primary());
        if primary.is_some_and(|i| i.columns.iter().any(|c| c.column == id)) {
            let what = format!("column \"{column}\" is in a primary key");
            return Err(CatalogError::new("42P16", what));
        }
        if edited
            .replica_identity_index()
            .is_some_and(|index| index.key_columns().any(|own| own == id))
        {
            let what = format!("column \"{column}\" is in index used as replica identity");
            return Err(CatalogError::new("42P16", what));
        }
        self.edit_column(table, column, |column, relation| {
            if column.identity.is_some() {
                let what = format!(
                    "column \"{}\" of relation \"{relation}\" is an identity column",
                    column.name
                );
                return Err(CatalogError::new("42601", what));
            }
            (column.not_null, column.not_null_name) = (false, None);
            Ok(())
        })?;
        self.in_covered(table, |change, own| change.drop_not_null(own, column))
    }

    /// ALTER COLUMN TYPE. `default` is the default converted to the new type, if there is one; `computes`: USING gives
    /// the rows new values. Answers whether rows must be converted; then `rewrites` has the table, and foreign keys over
    /// the column are to be checked.
    pub fn set_type(
        &mut self,
        table: Oid,
        column: &str,
        ty: ColumnType,
        default: Option<BoundSql>,
        computes: bool,
    ) -> Result<bool> {
        let edited = self.edit_table(table)?;
        let found = find(&edited, column)?;
        let (id, old) = (found.id, found.ty.clone());
        if found.is_virtual() {
            super::table::check_virtual_type(column, &ty)?;
        }
        self.refuse_partition_column(&edited, id, "alter")?;
        self.refuse_if_inherited(table, Member::Column(column), "alter")?;
        self.refuse_only_parent(
            table,
            format!("type of inherited column \"{column}\" must be changed in child tables too"),
        )?;
        if let Some(identity) = &found.identity {
            if !ty.ty.is_integer() {
                let what = "identity column type must be smallint, integer, or bigint";
                return Err(CatalogError::new("22023", what));
            }
            let sequence = identity.sequence;
            self.alter_sequence(sequence, Some(ty.ty.clone()), &SequenceOptions::default())?;
        }
        self.refuse_if_stored(table)?;
        self.refuse_retyping_if_used(&edited, found)?;
        self.in_covered(table, |change, own| {
            change.set_type(own, column, ty.clone(), None, computes)
        })?;
        let convert = computes || !reads_as(&old, &ty);
        self.edit_column(table, column, |column, _| {
            column.ty = ty;
            if column.default.is_some() && default.is_some() {
                column.default = default;
            }
            if convert {
                column.missing = None;
            }
            Ok(())
        })?;
        self.settle_indexes_on(table, id)?;
        if convert {
            self.rewrite_column(table, id)?;
        }
        Ok(convert)
    }

    /// Asks for a rewrite that gives a column new values, and for a check of the foreign keys over it.
    fn rewrite_column(&mut self, table: Oid, id: ColumnId) -> Result<()> {
        let mut edited = self.edit_table(table)?;
        self.rewrite(&mut edited)?;
        let own = edited.foreign_keys().filter(|(_, key)| key.columns.contains(&id));
        let own = own.map(|(constraint, _)| (table, constraint));
        let others = self.catalog.referenced_by(table);
        let others = others.filter(|(_, _, key)| key.referenced_columns.contains(&id));
        let others = others.map(|(holder, constraint, _)| (holder.oid, constraint));
        let held = own.chain(others).filter(|(_, constraint)| constraint.validated);
        let held =
            held.map(|(table, found)| Validation::Constraint { table, constraint: found.oid });
        let held: Vec<_> = held.collect();
        self.update.validations.extend(held);
        self.put_table(edited);
        Ok(())
    }

    /// SET EXPRESSION. `uses` names the columns that `sql` reads.
    ///
    /// # Errors
    /// 55000 if the column is not generated, 42P17 if it would read one that is, 0A000 if its expression would differ
    /// from that of a parent or a child.
    pub fn set_expression(
        &mut self,
        table: Oid,
        column: &str,
        sql: &BoundSql,
        uses: &[String],
    ) -> Result<()> {
        let current = self.table(table)?;
        let found = find(&current, column)?;
        if found.generated.is_none() {
            let what = format!(
                "column \"{column}\" of relation \"{}\" is not a generated column",
                current.name
            );
            return Err(CatalogError::new("55000", what));
        }
        for name in uses {
            if find(&current, name)?.generated.is_some() {
                let what = format!(
                    "cannot use generated column \"{name}\" in column generation expression"
                );
                return Err(CatalogError::new("42P17", what));
            }
        }
        if !self.is_recursing && self.shares_expression(&current, column) {
            return Err(CatalogError::unsupported("SET EXPRESSION on a part of a table hierarchy"));
        }
        self.in_covered(table, |change, own| change.set_expression(own, column, sql, uses))?;
        let (sql, uses) = (sql.clone(), super::table::column_ids(&current, uses)?);
        let generated = Generated { sql, uses, is_virtual: found.is_virtual() };
        let id = self.edit_column(table, column, |column, _| {
            column.generated = Some(generated);
            Ok(())
        })?;
        self.rewrite_column(table, id)
    }

    /// Whether a table that the statement does not reach must have the same expression for `column`.
    fn shares_expression(&self, table: &TableDescriptor, column: &str) -> bool {
        let tree = self.catalog.table_tree(table.oid);
        let is_outside = |oid: &Oid| tree.iter().all(|own| own.oid != *oid);
        let parents = tree.iter().flat_map(|own| own.inheritance.parents.iter().copied());
        let mut outside = parents
            .filter(is_outside)
            .chain(table.parent())
            .filter_map(|oid| self.catalog.table(oid));
        (self.is_only && tree.len() > 1)
            || outside.any(|own| find(own, column).is_ok_and(|own| own.generated.is_some()))
    }

    /// Views, policies, triggers and standard bodies were checked against the column's present type.
    fn refuse_retyping_if_used(
        &self,
        table: &TableDescriptor,
        column: &ColumnDescriptor,
    ) -> Result<()> {
        let Some(&user) = column_readers(&self.catalog, table, column).first() else {
            return Ok(());
        };
        let (place, prefix) = match user {
            Object::Trigger(..) => ("in a trigger definition", ""),
            Object::Policy(..) => ("in a policy definition", ""),
            Object::Listing(..) => ("by a publication WHERE clause", ""),
            Object::Routine(_) => ("by a function or procedure", ""),
            _ => ("by a view or rule", "rule _RETURN on "),
        };
        let detail =
            format!("{prefix}{} depends on column \"{}\"", self.describe(user), column.name);
        Err(CatalogError::new("0A000", format!("cannot alter type of a column used {place}"))
            .detail(detail))
    }

    /// Call it after the column's type has changed.
    fn settle_indexes_on(&mut self, table: Oid, id: ColumnId) -> Result<()> {
        let (current, mut edited) = (self.table(table)?, self.edit_table(table)?);
        for index in &mut edited.indexes {
            if index.columns.iter().any(|key| key.column == id) {
                self.settle_method(&current, index)?;
            }
        }
        self.put_table(edited);
        Ok(())
    }

    /// ADD GENERATED ... AS IDENTITY.
    pub fn add_identity(&mut self, table: Oid, column: &str, auto: AutoIncrement) -> Result<()> {
        let AutoIncrement::Identity { always, options } = auto else {
            return Err(CatalogError::unsupported("ALTER COLUMN ... ADD SERIAL"));
        };
        let edited = self.edit_table(table)?;
        let found = find(&edited, column)?;
        let relation = &edited.name;
        if found.identity.is_some() {
            let what = format!(
                "column \"{column}\" of relation \"{relation}\" is already an identity column"
            );
            return Err(CatalogError::new("55000", what));
        }
        if found.default.is_some() {
            let what = format!(
                "column \"{column}\" of relation \"{relation}\" already has a default value"
            );
            return Err(CatalogError::new("55000", what));
        }
        if !found.not_null {
            let what = format!(
                "column \"{column}\" of relation \"{relation}\" must be declared NOT NULL before identity can be added"
            );
            return Err(CatalogError::new("55000", what));
        }
        let sequence = self.owned_sequence(table, column, found.ty.ty.clone(), options)?;
        self.edit_column(table, column, |column, _| {
            column.identity = Some(Identity { always, sequence });
            Ok(())
        })
        .map(drop)
    }

    /// DROP IDENTITY [IF EXISTS], and SET GENERATED.
    pub fn drop_identity(&mut self, table: Oid, column: &str, if_exists: bool) -> Result<()> {
        let mut sequence = None;
        let name = self.edit_table(table)?.name;
        self.edit_column(table, column, |column, _| {
            sequence = column.identity.take().map(|i| i.sequence);
            Ok(())
        })?;
        match sequence {
            Some(sequence) => self.drop_relations(&[sequence], super::DropBehavior::Restrict),
            None => {
                let what =
                    format!("column \"{column}\" of relation \"{name}\" is not an identity column");
                if !if_exists {
                    return Err(CatalogError::new("55000", what));
                }
                self.notice(format!("{what}, skipping"));
                Ok(())
            }
        }
    }

    /// # Errors
    /// 42703 if there is no such column, 55000 if it is no identity column.
    pub fn identity_sequence(&self, table: Oid, column: &str) -> Result<Oid> {
        let table = self.edit_table(table)?;
        let about = format!("column \"{column}\" of relation \"{}\"", table.name);
        let (_, found) = table
            .column_named(column)
            .ok_or_else(|| CatalogError::new("42703", format!("{about} does not exist")))?;
        let identity = found.identity.ok_or_else(|| {
            CatalogError::new("55000", format!("{about} is not an identity column"))
        })?;
        Ok(identity.sequence)
    }

    pub fn set_identity_always(&mut self, table: Oid, column: &str, always: bool) -> Result<()> {
        self.edit_column(table, column, |column, relation| match &mut column.identity {
            Some(identity) => {
                identity.always = always;
                Ok(())
            }
            None => Err(CatalogError::new(
                "55000",
                format!(
                    "column \"{}\" of relation \"{relation}\" is not an identity column",
                    column.name
                ),
            )),
        })
        .map(drop)
    }

    /// DROP EXPRESSION: the column keeps its values.
    pub fn drop_expression(&mut self, table: Oid, column: &str) -> Result<()> {
        self.refuse_inherited(
            self.table(table)?.parent(),
            "cannot drop generation expression from inherited column",
        )?;
        self.refuse_if_inherited(table, Member::Column(column), "drop generation expression from")?;
        self.refuse_only_parent(
            table,
            "ALTER TABLE / DROP EXPRESSION must be applied to child tables too",
        )?;
        self.in_covered(table, |change, own| change.drop_expression(own, column))?;
        self.edit_column(table, column, |column, relation| {
            if column.is_virtual() {
                let what =
                    "ALTER TABLE / DROP EXPRESSION is not supported for virtual generated columns";
                return Err(CatalogError::new("0A000", what));
            }
            if column.generated.take().is_none() {
                let what = format!(
                    "column \"{}\" of relation \"{relation}\" is not a stored generated column",
                    column.name
                );
                return Err(CatalogError::new("55000", what));
            }
            Ok(())
        })
        .map(drop)
    }

    pub(super) fn edit_column(
        &mut self,
        table: Oid,
        column: &str,
        edit: impl FnOnce(&mut ColumnDescriptor, &str) -> Result<()>,
    ) -> Result<ColumnId> {
        let mut edited = self.edit_table(table)?;
        let id = find(&edited, column)?.id;
        let relation = edited.name.clone();
        let at = edited.ordinal(id).expect("the column was found in this table");
        edit(&mut edited.columns[at], &relation)?;
        self.put_table(edited);
        Ok(id)
    }
}

fn find<'a>(table: &'a TableDescriptor, column: &str) -> Result<&'a ColumnDescriptor> {
    let found = table.column_named(column).map(|(_, c)| c);
    found.ok_or_else(|| CatalogError::no_column(column, &table.name))
}

/// Whether every stored value of `old` is, byte for byte, a valid value of `new`.
fn reads_as(old: &ColumnType, new: &ColumnType) -> bool {
    let text = |ty: &SqlType| matches!(ty, SqlType::Text | SqlType::Varchar);
    if old == new {
        return true;
    }
    let widened = new.typmod == -1 || (old.typmod >= 0 && new.typmod >= old.typmod);
    if new.domain.is_some() {
        return false;
    }
    if text(&old.ty) && text(&new.ty) {
        return widened;
    }
    match (&old.ty, &new.ty) {
        (SqlType::Numeric, SqlType::Numeric) => new.typmod == -1,
        _ => false,
    }
}
