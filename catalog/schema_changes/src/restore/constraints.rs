//! Constraints that involve a table which is not restored. They are added as by ALTER TABLE, and so are validated.

use super::copy::Copier;
use super::counterparts::Kind;
use super::dependents::exists_without_it;
use crate::dependency::Object;
use crate::table::{constraint, foreign_key};
use crate::{CatalogChange, NewCheck, NewForeignKey, describe};
use catalog::definitions::{Context, Definition};
use catalog::{
    ColumnId, ConstraintDescriptor, ConstraintKind, ForeignKey, Oid, Privileges, Result, Rights,
    TableDescriptor,
};
use sql_error::{SqlError, sqlstate};

/// Some rows violate a restored `constraint`: marks it NOT VALID, with those that it is cloned from, and says so.
///
/// # Errors
/// 42P01 if its table is gone.
pub fn keep_as_not_valid(change: &mut CatalogChange, constraint: Oid) -> Result<()> {
    let Some((table, own)) = change.catalog.constraint(constraint) else { return Ok(()) };
    let (mut table, own) = (change.edit_table(table.oid)?, own.clone());
    let edited = table.constraints.iter_mut().filter(|other| other.oid == constraint);
    edited.for_each(|own| own.validated = false);
    let (name, holder) = (&own.name, describe::shown(change, table.schema, &table.name));
    change.put_table(table);
    match own.parent {
        Some(parent) => return keep_as_not_valid(change, parent),
        None if own.validated => change.notice(format!(
            "constraint \"{name}\" on table {holder} is restored as NOT VALID, because some rows violate it: ALTER TABLE ... VALIDATE CONSTRAINT names one"
        )),
        None => {}
    }
    Ok(())
}

impl Copier<'_> {
    /// Removes the foreign keys to tables that are not restored, and notes them for later. A copy with a new name
    /// loses them: they would block changes of the live tables, or pass those on to its rows.
    pub(super) fn postpone_foreign_keys(&mut self, table: &mut TableDescriptor) {
        let is_outside = |own: &mut ConstraintDescriptor| match &own.kind {
            ConstraintKind::ForeignKey(key) => !self.copies.contains_key(&key.referenced_table),
            _ => false,
        };
        let outside: Vec<_> = table.constraints.extract_if(.., is_outside).collect();
        if self.has_new_name {
            for own in outside {
                let (key, holder) = (&own.name, &table.name);
                self.change.notice(format!(
                    "foreign key \"{key}\" of table \"{holder}\" is left out, because the table that it references is not restored with it"
                ));
            }
            return;
        }
        let holder = table.oid;
        self.postponed.extend(outside.iter().map(|own| Object::Constraint(holder, own.oid)));
    }

    pub(super) fn dependent_constraint(&mut self, old: &TableDescriptor, oid: Oid) -> Result<()> {
        let Some(constraint) = old.constraint(oid).filter(|_| !self.copies.contains_key(&oid))
        else {
            return Ok(());
        };
        let holder = self.holder(old.oid)?;
        let holder = self.change.table(holder)?;
        let is_clone = constraint.parent.is_some() && holder.parent().is_some();
        let has_survived = self.is_same_cluster && holder.constraint(oid).is_some();
        if is_clone || has_survived || holder.constraint_named(&constraint.name).is_some() {
            return Ok(());
        }
        let name = Some(constraint.name.clone());
        let not_valid = !constraint.validated && !holder.is_partitioned();
        let new = match &constraint.kind {
            ConstraintKind::ForeignKey(key) => {
                let (referenced_table, referenced_columns) = self.referenced(key, holder.owner)?;
                let new = NewForeignKey {
                    name,
                    columns: self.column_names(old, holder.oid, &key.columns),
                    referenced_table,
                    referenced_columns,
                    on_delete: key.on_delete,
                    on_update: key.on_update,
                    match_type: key.match_type,
                    has_period: key.has_period,
                    set_on_delete: self.column_names(old, holder.oid, &key.columns_set_on_delete()),
                    deferrable: constraint.deferrable,
                    initially_deferred: constraint.initially_deferred,
                    not_valid,
                    not_enforced: key.not_enforced,
                };
                foreign_key::add_foreign_key(self.change, holder.oid, new)?
            }
            ConstraintKind::Check(check) => {
                let text = Definition { sql: &check.sql, context: Context::Row(Some(old)) };
                self.provide_for(old.database, &[text], Vec::new())?;
                let columns = self.column_names(old, holder.oid, &check.columns);
                let (sql, no_inherit) = (check.sql.clone(), check.no_inherit);
                let new = NewCheck {
                    name,
                    sql,
                    columns,
                    not_valid,
                    no_inherit,
                    not_enforced: check.not_enforced,
                    is_not_null: check.is_not_null,
                };
                let new = constraint::add_check(self.change, holder.oid, new)?;
                self.check_definitions(holder.oid)?;
                new
            }
            _ => return Err(exists_without_it()),
        };
        self.copies.insert(oid, new);
        Ok(())
    }

    /// The table and the columns that a foreign key references here. `owner` is that of the table that gets the key.
    fn referenced(&self, key: &ForeignKey, owner: Oid) -> Result<(Oid, Vec<String>)> {
        let (source, catalog) = (self.source, &self.change.catalog);
        let gone = || {
            SqlError::new(sqlstate::UNDEFINED_TABLE, "the table that it references does not exist")
        };
        let old = source.table(key.referenced_table).ok_or_else(gone)?;
        let found = self.copies.get(&old.oid).copied();
        let found = found.or_else(|| self.counterparts().find(Kind::Relation, old.oid));
        let parent = found.and_then(|oid| catalog.table(oid));
        let parent = parent.filter(|table| table.materialized.is_none()).ok_or_else(gone)?;
        let names = self.column_names(old, parent.oid, &key.referenced_columns);
        if !self.is_trusted([old.oid, parent.oid], [old.owner, parent.owner]) {
            // The parent's owner can delete rows through the key, and the holder's owner can probe for values.
            let ids = names.iter().filter_map(|name| Some(parent.column_named(name)?.1.id));
            let (ids, rights) = (Vec::from_iter(ids), Rights::of(owner, parent.database, catalog));
            if !self.is_superuser(parent.owner)
                || !rights.has_on_columns(Privileges::REFERENCES, parent.oid, &ids, catalog)
            {
                return Err(self.another_owner(&parent.name, parent.owner));
            }
        }
        Ok((parent.oid, names))
    }

    /// What some columns of `old` are called in `new`, which stands for it.
    pub(super) fn column_names(
        &self,
        old: &TableDescriptor,
        new: Oid,
        ids: &[ColumnId],
    ) -> Vec<String> {
        let itself =
            self.change.catalog.table(new).filter(|_| self.is_same_cluster && new == old.oid);
        let column = |id: &ColumnId| itself.and_then(|own| own.column(*id)).or(old.column(*id));
        ids.iter().filter_map(column).map(|column| column.name.clone()).collect()
    }
}
