//! The parents and descendants of tables.

use crate::descriptor::inheritance::{Inheritance, Member};
use crate::{Catalog, Oid, TableDescriptor};
use std::collections::HashSet;
use std::sync::Arc;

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
    pub fn forget_stale_members(&self, table: &mut TableDescriptor) {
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

    /// How many direct parents give `table` the NOT NULL of `column`.
    pub fn not_null_parents(&self, table: &TableDescriptor, column: &str) -> usize {
        let parents = table.inheritance.parents.iter().copied().chain(table.parent());
        parents
            .filter(|oid| self.table(*oid).is_some_and(|own| own.passes_not_null(column)))
            .count()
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
