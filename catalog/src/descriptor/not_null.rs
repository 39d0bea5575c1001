//! NOT NULL constraints.
//!
//! NOT NULL is a property of a column, not a [`ConstraintDescriptor`]. The column stores a name only if a statement or a parent
//! gave one. Otherwise the name is `table_column_not_null`, from the present names of both. Release 0.3 ignored these names, so
//! another constraint may have the same name. That one is found first.
//!
//! Plans trust a column's NOT NULL, so one that is NOT VALID is a check with a mark, until it is validated. Either form passes
//! from a parent to a child by the name of its column.

use crate::naming::free_name;
use crate::{ColumnDescriptor, ColumnId, ConstraintDescriptor, TableDescriptor};
use serde::{Deserialize, Serialize};

/// How the NOT NULL of a column relates to those of the table's parents and children.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotNullScope {
    /// If a parent has it too, it goes when the last parent drops it.
    #[default]
    Plain,
    /// It stays when the parents drop theirs.
    Declared,
    NoInherit,
}

/// A NOT NULL constraint in either form.
pub struct NotNull {
    pub name: String,
    pub is_valid: bool,
    pub scope: NotNullScope,
}

impl TableDescriptor {
    pub fn not_null_of(&self, column: &str) -> Option<NotNull> {
        let (_, own) = self.column_named(column)?;
        let invalid = || Some(self.invalid_not_null(own.id)?.name.clone());
        let name = self.not_null_name(own).or_else(invalid)?;
        Some(NotNull { name, is_valid: own.not_null, scope: own.not_null_scope })
    }

    /// Whether its children and partitions get a NOT NULL on `column` from it.
    pub fn passes_not_null(&self, column: &str) -> bool {
        self.column_named(column).is_some_and(|(_, own)| {
            own.not_null_scope != NotNullScope::NoInherit
                && (own.not_null || self.invalid_not_null(own.id).is_some())
        })
    }

    /// The name of a column's NOT NULL constraint, if it has one.
    pub fn not_null_name(&self, column: &ColumnDescriptor) -> Option<String> {
        let is_taken = |name: &str| {
            self.constraint_named(name).is_some()
                || self.columns.iter().any(|own| own.not_null_name.as_deref() == Some(name))
        };
        let chosen = || free_name(&self.name, &column.name, "not_null", is_taken);
        column.not_null.then(|| column.not_null_name.clone().unwrap_or_else(chosen))
    }

    /// The NOT NULL constraint of `column` that is NOT VALID, if it has one.
    pub fn invalid_not_null(&self, column: ColumnId) -> Option<&ConstraintDescriptor> {
        let mut checks = self.checks();
        checks.find(|(_, own)| own.is_not_null && own.columns == [column]).map(|(own, _)| own)
    }

    /// The ordinal of the column that the constraint `name` is such a constraint of.
    pub fn invalid_not_null_named(&self, name: &str) -> Option<usize> {
        let (_, check) =
            self.checks().find(|(own, check)| check.is_not_null && own.name == name)?;
        self.ordinal(*check.columns.first()?)
    }

    /// The column whose NOT NULL constraint has this name.
    pub fn not_null_named(&self, name: &str) -> Option<&ColumnDescriptor> {
        self.columns.iter().find(|own| self.not_null_name(own).as_deref() == Some(name))
    }
}
