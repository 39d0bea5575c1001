//! The names of NOT NULL constraints.
//!
//! NOT NULL is a property of a column, not a [`ConstraintDescriptor`](crate::ConstraintDescriptor). The column stores a
//! name only if a statement or a parent gave one. Otherwise the name is `table_column_not_null`, from the present names of both.
//! The previous release ignored these names, so another constraint may have the same name. That one is found first.

use super::CatalogChange;
use super::name::free_name;
use crate::types::DomainDescriptor;
use crate::{CatalogError, ColumnDescriptor, Oid, Result, TableDescriptor};

impl TableDescriptor {
    /// The name of a column's NOT NULL constraint, if it has one.
    pub fn not_null_name(&self, column: &ColumnDescriptor) -> Option<String> {
        let is_taken = |name: &str| {
            self.constraint_named(name).is_some()
                || self.columns.iter().any(|own| own.not_null_name.as_deref() == Some(name))
        };
        let chosen = || free_name(&self.name, &column.name, "not_null", is_taken);
        column.not_null.then(|| column.not_null_name.clone().unwrap_or_else(chosen))
    }

    /// The column whose NOT NULL constraint has this name.
    pub(super) fn not_null_named(&self, name: &str) -> Option<&ColumnDescriptor> {
        self.columns.iter().find(|own| self.not_null_name(own).as_deref() == Some(name))
    }
}

impl DomainDescriptor {
    /// The name of the NOT NULL constraint of the domain called `domain`, if it has one.
    pub(crate) fn not_null_name(&self, domain: &str) -> Option<String> {
        let is_taken = |name: &str| self.checks.iter().any(|check| check.name == name);
        self.not_null.then(|| free_name(domain, "", "not_null", is_taken))
    }
}

impl CatalogChange {
    /// The table constraint `[CONSTRAINT name] NOT NULL column`.
    ///
    /// # Errors
    /// 42710 if the name is taken, 55000 if the column's constraint was given another name.
    pub fn add_not_null(&mut self, table: Oid, column: &str, name: Option<&str>) -> Result<()> {
        self.set_not_null(table, column)?;
        let Some(name) = name else { return Ok(()) };
        let own = self.table(table)?;
        let given = own.column_named(column).and_then(|(_, found)| found.not_null_name.as_deref());
        let has_parent = own.parent().is_some() || !own.inheritance.parents.is_empty();
        if given.is_some_and(|given| given != name) && !has_parent {
            let message = format!(
                "cannot create not-null constraint \"{name}\" on column \"{column}\" of table \"{}\"",
                own.name
            );
            return Err(CatalogError::new("55000", message));
        }
        expect_free(&own, column, name)?;
        self.name_not_null(table, column, given, name)
    }

    /// DROP CONSTRAINT. Returns whether `name` is that of a NOT NULL constraint.
    ///
    /// IF EXISTS finds only a name that was given. Migrations often add and drop a CHECK called `table_column_not_null`,
    /// and running such a migration twice must not make the column nullable.
    pub(super) fn drop_named_not_null(
        &mut self,
        table: Oid,
        name: &str,
        if_exists: bool,
    ) -> Result<bool> {
        let own = self.table(table)?;
        let found = own.not_null_named(name).filter(|it| !if_exists || it.not_null_name.is_some());
        let Some(column) = found.filter(|_| own.constraint_named(name).is_none()) else {
            return Ok(false);
        };
        if self.inherits_not_null(&own, &column.name) {
            let message =
                format!("cannot drop inherited constraint \"{name}\" of relation \"{}\"", own.name);
            return Err(CatalogError::new("42P16", message));
        }
        self.drop_not_null(table, &column.name).map(|()| true)
    }

    /// RENAME CONSTRAINT. Returns whether `from` is the name of a NOT NULL constraint.
    pub(super) fn rename_not_null(&mut self, table: Oid, from: &str, to: &str) -> Result<bool> {
        let own = self.table(table)?;
        let found = own.not_null_named(from).filter(|_| own.constraint_named(from).is_none());
        let Some(column) = found else { return Ok(false) };
        if self.inherits_not_null(&own, &column.name) {
            let message = format!("cannot rename inherited constraint \"{from}\"");
            return Err(CatalogError::new("42P16", message));
        }
        expect_free(&own, &column.name, to)?;
        self.name_not_null(table, &column.name, Some(from), to).map(|()| true)
    }

    /// Names the constraint in `table`, and in the covered tables where it is still called `old`.
    fn name_not_null(
        &mut self,
        table: Oid,
        column: &str,
        old: Option<&str>,
        new: &str,
    ) -> Result<()> {
        self.edit_column(table, column, |own, _| {
            if own.not_null && (own.not_null_name.is_none() || own.not_null_name.as_deref() == old)
            {
                own.not_null_name = Some(new.to_owned());
            }
            Ok(())
        })?;
        self.in_covered(table, |change, own| change.name_not_null(own, column, old, new))
    }

    fn inherits_not_null(&self, table: &TableDescriptor, column: &str) -> bool {
        let parents = table.inheritance.parents.iter().copied().chain(table.parent());
        parents
            .filter_map(|oid| self.catalog.table(oid)?.column_named(column))
            .any(|(_, own)| own.not_null)
    }
}

/// No constraint of `table` but the NOT NULL of `column` may be called `name`.
fn expect_free(table: &TableDescriptor, column: &str, name: &str) -> Result<()> {
    if table.not_null_named(name).is_some_and(|own| own.name != column) {
        return Err(super::constraint::constraint_exists(table, name));
    }
    super::constraint::expect_free_constraint(table, name)
}
