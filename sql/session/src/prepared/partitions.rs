//! The table locks of a plan whose partitions [follow from its parameters](executor::partition_choice).
//!
//! The statement locks each partitioned table that it names, so no partition comes or goes meanwhile. Below it, it locks only the
//! chosen partitions. A tree that the statement also reaches by a foreign key, or by another name, stays locked as a whole.

use super::tables::{Shared, reached_tables};
use catalog::{Catalog, Oid};
use datum::{Datum, TypeContext};
use executor::execution::ChosenPartitions;
use executor::partition_choice::PartitionChoice;
use executor::table_code::TableCodes;
use expr::{EvalContext, SessionFacts};
use plan::{Plan, Planned};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use syntax::locks::TableLockMode;

pub(crate) struct PartitionLocks {
    choice: PartitionChoice,
    /// The table that the plan writes.
    target: Option<Oid>,
    /// The plan's `shared_tables` without the partitions among which it chooses.
    shared_tables: Vec<Shared>,
    /// The same for its `read_tables`.
    read_tables: Vec<Oid>,
}

/// What one execution locks in place of its plan's lists.
pub(crate) struct ChosenLocks {
    pub shared_tables: Vec<Shared>,
    pub read_tables: Vec<Oid>,
    pub partitions: Arc<ChosenPartitions>,
    /// The time and formats with which the partitions were chosen. The execution must use the same.
    pub types: Arc<TypeContext>,
}

impl PartitionLocks {
    /// `None` if every execution locks all of `shared` and `read`.
    pub(crate) fn of(
        planned: &Planned,
        shared: &[Shared],
        read: &[Oid],
        catalog: &Arc<Catalog>,
        codes: &TableCodes,
    ) -> Option<Self> {
        let mut named = planned.uses.iter().filter_map(|used| catalog.table(used.relation));
        if !named.any(|table| table.is_partitioned()) {
            return None;
        }
        let target = match &planned.plan {
            Plan::Write(write) => Some(write.table.oid),
            _ => None,
        };
        let mut ways: HashMap<Oid, usize> = HashMap::new();
        for table in reached_tables(planned, catalog) {
            *ways.entry(table).or_default() += 1;
        }
        let mut choice = PartitionChoice::of(&planned.plan, catalog, codes);
        choice.retain(|root| {
            let is_named = planned.uses.iter().any(|used| used.relation == root);
            let own_ways = usize::from(is_named) + usize::from(target == Some(root));
            catalog.partition_tree(root).iter().all(|table| ways.get(&table.oid) == Some(&own_ways))
        });
        let below =
            choice.tables().flat_map(|root| catalog.partition_tree(root).into_iter().skip(1));
        let optional: HashSet<Oid> = below.map(|table| table.oid).collect();
        if optional.is_empty() {
            return None;
        }
        let shared_tables =
            shared.iter().copied().filter(|(table, _)| !optional.contains(table)).collect();
        let read_tables = read.iter().copied().filter(|table| !optional.contains(table)).collect();
        Some(Self { choice, target, shared_tables, read_tables })
    }

    /// The tables that every execution locks.
    pub(crate) fn fixed_tables(&self) -> impl Iterator<Item = &Oid> {
        self.read_tables.iter().chain(self.shared_tables.iter().map(|(table, _)| table))
    }

    /// `None` if this execution must lock all partitions.
    pub(crate) fn choose(
        &self,
        catalog: &Catalog,
        params: &[Datum],
        types: Arc<TypeContext>,
        facts: &dyn SessionFacts,
    ) -> Option<ChosenLocks> {
        let chosen =
            self.choice.choose(catalog, &EvalContext::new(&types, facts).with_params(params))?;
        let (mut shared_tables, mut read_tables) =
            (self.shared_tables.clone(), self.read_tables.clone());
        for (root, partitions) in &chosen {
            let mut partitions = Vec::from_iter(partitions.iter().copied());
            // Schema changes also lock a parent before its partitions, so the two do not deadlock.
            partitions.sort_by_key(|partition| catalog.ancestors(*partition).count());
            if self.target == Some(*root) {
                let mode = TableLockMode::RowExclusive;
                shared_tables.extend(partitions.into_iter().map(|partition| (partition, mode)));
            } else {
                read_tables.extend(partitions);
            }
        }
        Some(ChosenLocks { shared_tables, read_tables, partitions: Arc::new(chosen), types })
    }
}

impl ChosenLocks {
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Oid> {
        self.read_tables.iter().chain(self.shared_tables.iter().map(|(table, _)| table))
    }
}
