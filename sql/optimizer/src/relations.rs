//! The leaves of a query that hints can name, and where their columns are.
//!
//! Relations are numbered in the order of their columns, so those within a subtree are a range. The partitions and the descendants
//! of a table count as that table.

use catalog::TableDescriptor;
use plan::{Label, PartitionTree};
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Relations {
    pub list: Vec<Relation>,
    /// By the first column of each leaf.
    by_column: HashMap<usize, usize>,
    /// The first relation of each subquery, by the subquery's number.
    pub subqueries: Vec<Option<usize>>,
    /// The columns of each join that is written with a condition.
    pub written_joins: Vec<Range<usize>>,
}

pub(crate) struct Relation {
    pub label: Arc<Label>,
    /// That of its label. Grouping sets read their input several times: those copies are `t@1`, `t@2`.
    pub name: String,
    /// Its first column.
    start: usize,
    /// The table that the query names.
    pub table: Option<Arc<TableDescriptor>>,
    pub partitions: Option<Arc<PartitionTree>>,
    pub presence: Presence,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    /// Nothing needs it, or a switch has turned it off.
    Removed,
    /// Pruning has left none of its partitions.
    Empty,
    Read,
}

impl Relations {
    /// A leaf whose columns begin at `start`. One that the binder has not named is left out.
    pub fn add(
        &mut self,
        label: Option<&Arc<Label>>,
        start: usize,
        table: Option<&Arc<TableDescriptor>>,
        partitions: Option<&Arc<PartitionTree>>,
    ) {
        let Some(label) = label.filter(|label| !label.name.is_empty()) else { return };
        if !(label.is_continuation && self.list.last().is_some_and(|last| last.name == label.name))
        {
            self.list.push(Relation {
                label: label.clone(),
                name: label.name.clone(),
                start,
                table: label.parent.as_ref().or(table).cloned(),
                partitions: partitions.cloned(),
                presence: Presence::Removed,
            });
        }
        self.by_column.insert(start, self.list.len() - 1);
    }

    /// The scan that begins at `start` reads a partition of the table that begins at `parent`.
    pub fn add_partition(&mut self, parent: usize, start: usize) {
        if let Some(relation) = self.at(parent) {
            self.by_column.insert(start, relation);
        }
    }

    /// Once all have been added.
    pub fn name_copies(&mut self) {
        let mut copies = HashMap::<String, Vec<usize>>::new();
        for (at, relation) in self.list.iter().enumerate() {
            copies.entry(relation.name.clone()).or_default().push(at);
        }
        for (name, copies) in copies.into_iter().filter(|(_, copies)| copies.len() > 1) {
            for (number, at) in (1..).zip(copies) {
                self.list[at].name = format!("{name}@{number}");
            }
        }
    }

    /// The finished tree has a leaf that begins at `start`.
    pub fn note_leaf(&mut self, start: usize, is_scan: bool) {
        if let Some(relation) = self.at(start).map(|at| &mut self.list[at]) {
            let is_pruned = relation.partitions.is_some() && !is_scan;
            relation.presence = if is_pruned { Presence::Empty } else { Presence::Read };
        }
    }

    /// That of the leaf whose columns begin at `start`.
    pub fn at(&self, start: usize) -> Option<usize> {
        self.by_column.get(&start).copied()
    }

    /// Those of the subtree that defines these columns.
    pub fn within(&self, cols: &Range<usize>) -> Range<usize> {
        let before = |col: usize| self.list.partition_point(|relation| relation.start < col);
        match before(cols.start)..before(cols.end) {
            none if none.is_empty() && !cols.is_empty() => {
                self.at(cols.start).map_or(none, |partitioned| partitioned..partitioned + 1)
            }
            some => some,
        }
    }

    /// The one by which hints name that subtree.
    pub fn first(&self, cols: &Range<usize>) -> Option<usize> {
        self.within(cols).find(|at| self.is_present(*at))
    }

    pub fn is_present(&self, at: usize) -> bool {
        self.list[at].presence != Presence::Removed
    }
}
