//! Table inheritance: `CREATE TABLE child () INHERITS (parent)`.
//!
//! A child has all columns and checks of its parents, matched by name, and may have more. Queries, UPDATE and DELETE of a
//! parent cover its descendants. Keys, indexes, foreign keys, triggers and policies belong to each table alone.
//!
//! Both ends store each link. So a change of the link changes both descriptors, and locks both tables.

use crate::{CheckConstraint, ColumnId, ConstraintDescriptor, Oid, TableDescriptor};
use serde::{Deserialize, Serialize};

/// A table's links to its parents and children.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inheritance {
    /// In the order in which they were named.
    pub parents: Vec<Oid>,
    pub children: Vec<Oid>,
    /// The columns that the table has not declared itself. They go when the last parent drops them.
    pub columns: Vec<ColumnId>,
    /// The same for its check constraints.
    pub checks: Vec<Oid>,
}

/// What a child gets from a parent, by name.
#[derive(Clone, Copy, Debug)]
pub enum Member<'a> {
    Column(&'a str),
    Check(&'a str),
}

impl Inheritance {
    pub fn is_empty(&self) -> bool {
        self.parents.is_empty() && self.children.is_empty()
    }
}

impl TableDescriptor {
    pub fn has_children(&self) -> bool {
        !self.inheritance.children.is_empty()
    }

    /// Whether a statement that names it also covers other tables: partitions or children.
    pub fn covers_others(&self) -> bool {
        self.is_partitioned() || self.has_children()
    }

    pub fn check_named(&self, name: &str) -> Option<(&ConstraintDescriptor, &CheckConstraint)> {
        self.checks().find(|(own, _)| own.name == name)
    }

    /// Whether it has the member, and passes it on to its children.
    pub fn passes_on(&self, member: Member<'_>) -> bool {
        match member {
            Member::Column(name) => self.column_named(name).is_some(),
            Member::Check(name) => {
                self.check_named(name).is_some_and(|(_, own)| !own.no_inherit && !own.is_not_null)
            }
        }
    }

    /// `attislocal` and `conislocal`, apart from partitions.
    pub fn declares(&self, member: Member<'_>) -> bool {
        let Inheritance { columns, checks, .. } = &self.inheritance;
        match member {
            Member::Column(name) => {
                self.column_named(name).is_none_or(|(_, own)| !columns.contains(&own.id))
            }
            Member::Check(name) => {
                self.check_named(name).is_none_or(|(own, _)| !checks.contains(&own.oid))
            }
        }
    }
}
