//! Table inheritance: `CREATE TABLE child () INHERITS (parent)`.
//!
//! A child has all columns and checks of its parents, matched by name, and may have more. Queries, UPDATE and DELETE of a
//! parent cover its descendants. Keys, indexes, foreign keys, triggers and policies belong to each table alone.
//!
//! Both ends store each link. So a change of the link changes both descriptors, and locks both tables.

use crate::{Catalog, CheckConstraint, ColumnId, ConstraintDescriptor, Oid, TableDescriptor};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::sync::Arc;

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
            Member::Check(name) => self.check_named(name).is_some_and(|(_, own)| !own.no_inherit),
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

impl Catalog {
    /// A table and all that a statement on it covers: its partitions or its descendants. Each comes once.
    pub fn table_tree(&self, table: Oid) -> Vec<&Arc<TableDescriptor>> {
        let Some(root) = self.table(table).filter(|own| own.has_children()) else {
            return self.partition_tree(table);
        };
        let (mut all, mut seen, mut at) = (vec![root], HashSet::new(), 0);
        while let Some(&next) = all.get(at) {
            let unseen = next.inheritance.children.iter().filter(|oid| seen.insert(**oid));
            all.extend(unseen.filter_map(|oid| self.table(*oid)));
            at += 1;
        }
        all
    }

    /// The children of a table, their children, and so on. Partitions do not count.
    pub fn descendants(&self, table: Oid) -> Vec<Oid> {
        match self.table(table).is_some_and(|own| own.has_children()) {
            true => self.table_tree(table).iter().skip(1).map(|own| own.oid).collect(),
            false => Vec::new(),
        }
    }

    /// What `table` no longer gets from any parent becomes its own.
    pub(crate) fn forget_stale_members(&self, table: &mut TableDescriptor) {
        let Inheritance { mut columns, mut checks, .. } = table.inheritance.clone();
        let is_inherited = |member| self.parents_with(table, member).next().is_some();
        columns.retain(|id| {
            table.column(*id).is_some_and(|own| is_inherited(Member::Column(&own.name)))
        });
        checks.retain(|oid| {
            table.constraint(*oid).is_some_and(|own| is_inherited(Member::Check(&own.name)))
        });
        (table.inheritance.columns, table.inheritance.checks) = (columns, checks);
    }

    /// The direct parents from which `table` inherits the member.
    pub fn parents_with<'a>(
        &'a self,
        table: &'a TableDescriptor,
        member: Member<'a>,
    ) -> impl Iterator<Item = Oid> + 'a {
        let has_it = move |oid: &Oid| self.table(*oid).is_some_and(|own| own.passes_on(member));
        table.inheritance.parents.iter().copied().filter(has_it)
    }
}
