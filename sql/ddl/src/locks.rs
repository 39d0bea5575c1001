//! The table locks of a schema change: those of the tables that it names, reads, or reaches without naming them.

use catalog::temporary::is_temporary;
use catalog::{Catalog, ConstraintKind, ObjectKey, Relation, TableDescriptor, difference};
use plan::{AlterTable, DdlPlan, NewConstraint, Planned, TriggerChange};
use schema_changes::{CatalogUpdate, Validation};
use std::cmp::Reverse;
use std::collections::HashSet;
use syntax::locks::TableLockMode;

type TableLock = (u32, TableLockMode);

/// The weak locks on tables that a statement consults besides those of its query: the sources of LIKE, of a view and of
/// a database, and the tables that a foreign key is validated against.
pub fn sources_of(plan: &DdlPlan, planned: &Planned, catalog: &Catalog) -> Vec<TableLock> {
    match plan {
        DdlPlan::CreateTable { .. } | DdlPlan::CreateView { .. } => {
            let tables = planned.uses.iter().filter_map(|used| catalog.table(used.relation));
            tables.map(|table| (table.oid, TableLockMode::AccessShare)).collect()
        }
        DdlPlan::CreateDatabase { template: Some(template), .. } => {
            let tables = catalog.tables_of(*template).filter(|own| !is_temporary(own.oid));
            tables.map(|table| (table.oid, TableLockMode::AccessShare)).collect()
        }
        DdlPlan::AlterTable { table, actions, .. } => {
            let referenced = |action: &AlterTable| {
                let AlterTable::ValidateConstraint(name) = action else { return None };
                match &catalog.table(*table)?.constraint_named(name)?.kind {
                    ConstraintKind::ForeignKey(key) => Some(key.referenced_table),
                    _ => None,
                }
            };
            let trees =
                actions.iter().filter_map(referenced).flat_map(|it| catalog.partition_tree(it));
            trees.map(|table| (table.oid, TableLockMode::RowShare)).collect()
        }
        _ => Vec::new(),
    }
}

/// The strong locks that `update` needs on tables and views of `before`, besides the `named` ones. They follow from the descriptors
/// that differ, so they cover CASCADE, partitions and the users of a type alike.
pub fn tables_reached(
    named: &[TableLock],
    before: &Catalog,
    update: &CatalogUpdate,
) -> Vec<TableLock> {
    let after = &*update.catalog;
    let is_named: HashSet<u32> = named.iter().map(|(table, _)| *table).collect();
    let (mut locks, mut trees) = (Vec::new(), Vec::new());
    for (old, new) in difference::changed_tables(before, after) {
        let (old, new) = (old.map(|it| &**it), new.map(|it| &**it));
        if let Some(old) = old
            && (!is_named.contains(&old.oid) || new.is_none_or(|new| new.id != old.id))
        {
            locks.push((old.oid, TableLockMode::AccessExclusive));
        }
        trees.extend(referenced_tables(old, new));
        // The foreign keys to a partitioned table gain or lose rows with its partitions.
        if old.and_then(TableDescriptor::parent) != new.and_then(TableDescriptor::parent) {
            for (catalog, table) in [(before, old), (after, new)] {
                let holders =
                    table.into_iter().flat_map(|it| catalog.referenced_through_ancestors(it));
                locks.extend(
                    holders.map(|(holder, ..)| (holder.oid, TableLockMode::ShareRowExclusive)),
                );
            }
        }
    }
    let rewritten: HashSet<u32> = update.rewrites.iter().map(|rewrite| rewrite.table).collect();
    // A foreign key is validated again if its columns are converted.
    for validation in &update.validations {
        if let Validation::Constraint { table, constraint } = *validation
            && let Some(old) = before.table(table).and_then(|old| old.constraint(constraint))
            && let ConstraintKind::ForeignKey(key) = &old.kind
            && rewritten.contains(&table)
        {
            trees.push((key.referenced_table, TableLockMode::AccessExclusive));
        }
    }
    trees.sort_unstable();
    trees.dedup();
    for (root, mode) in trees {
        locks.extend(before.partition_tree(root).iter().map(|table| (table.oid, mode)));
    }
    for validation in &update.validations {
        let (Validation::Constraint { table, .. }
        | Validation::Partition { table, .. }
        | Validation::NotNull { table, .. }
        | Validation::Index { table, .. }
        | Validation::Domain { table, .. }) = *validation;
        if !is_named.contains(&table) {
            locks.push((table, TableLockMode::Share));
        }
    }
    locks.retain(|(table, _)| before.table(*table).is_some());
    for object in difference::changed_objects(before, after) {
        if let ObjectKey::View(view) = object
            && before.view(view).is_some()
        {
            locks.push((view, TableLockMode::AccessExclusive));
        }
    }
    // Each of the strong modes here conflicts with all that a lower one does.
    locks.sort_unstable_by_key(|(table, mode)| (*table, Reverse(*mode)));
    locks.dedup_by_key(|(table, _)| *table);
    locks
}

/// The other ends of the foreign keys that a table gains or loses, with PostgreSQL's modes. A key that a partition has
/// from its parent goes without a lock: the parent's key stays.
fn referenced_tables(
    old: Option<&TableDescriptor>,
    new: Option<&TableDescriptor>,
) -> Vec<TableLock> {
    let gained = new.into_iter().flat_map(TableDescriptor::foreign_keys).filter(|(own, _)| {
        old.and_then(|old| old.constraint(own.oid)).is_none_or(|was| {
            was.parent != own.parent || was.kind.is_enforced() != own.kind.is_enforced()
        })
    });
    let lost = old.into_iter().flat_map(TableDescriptor::foreign_keys).filter(|(own, _)| {
        own.parent.is_none() && new.and_then(|new| new.constraint(own.oid)).is_none()
    });
    let gained = gained.map(|(_, key)| (key.referenced_table, TableLockMode::ShareRowExclusive));
    gained
        .chain(lost.map(|(_, key)| (key.referenced_table, TableLockMode::AccessExclusive)))
        .collect()
}

/// How existing tables must be held while the plan is carried out.
pub fn tables_of(plan: &DdlPlan, catalog: &Catalog) -> Vec<(u32, TableLockMode)> {
    // A child that already has a new column or check stays as it is, but must not drop it meanwhile.
    let with_descendants = match plan {
        DdlPlan::AlterTable { table, actions, only: false } => {
            actions.iter().any(AlterTable::reaches_descendants).then_some(*table)
        }
        _ => None,
    };
    let named = named_tables(plan, catalog).into_iter().flat_map(|(table, mode)| {
        let tree = match with_descendants == Some(table) {
            true => catalog.table_tree(table),
            false => catalog.partition_tree(table),
        };
        tree.into_iter().map(move |own| (own.oid, mode))
    });
    let parents = changed_parents(plan, catalog).into_iter();
    parents.map(|parent| (parent, TableLockMode::AccessExclusive)).chain(named).collect()
}

/// The tables that gain or lose a partition. Their other partitions stay unlocked.
fn changed_parents(plan: &DdlPlan, catalog: &Catalog) -> Vec<u32> {
    match plan {
        DdlPlan::CreateTable { partition_of: Some((parent, _)), .. } => vec![*parent],
        DdlPlan::AlterTable { table, actions, .. } if moved_partition(actions).is_some() => {
            vec![*table]
        }
        DdlPlan::Drop { objects, .. } => {
            objects.iter().filter_map(|oid| catalog.table(*oid)?.parent()).collect()
        }
        _ => Vec::new(),
    }
}

fn moved_partition(actions: &[AlterTable]) -> Option<u32> {
    match actions {
        [AlterTable::AttachPartition(oid, _) | AlterTable::DetachPartition(oid)] => Some(*oid),
        _ => None,
    }
}

/// The tables that are locked together with their partitions.
fn named_tables(plan: &DdlPlan, catalog: &Catalog) -> Vec<(u32, TableLockMode)> {
    let tables_behind = |oids: &[u32]| -> Vec<(u32, TableLockMode)> {
        let table = |oid: &u32| match catalog.relation_by_oid(*oid) {
            Some(Relation::Table(table) | Relation::Index(table, _)) => {
                Some((table.oid, TableLockMode::AccessExclusive))
            }
            Some(Relation::View(_) | Relation::Sequence(_) | Relation::Virtual(_)) | None => None,
        };
        oids.iter().filter_map(table).collect()
    };
    match plan {
        DdlPlan::AlterTable { table, actions, .. } => {
            if let Some(partition) = moved_partition(actions) {
                return tables_behind(&[partition]);
            }
            // Validation need not block writes: concurrent transactions already enforce the constraint.
            let validates = |action| matches!(action, &AlterTable::ValidateConstraint(_));
            let mut mode = match actions.iter().all(validates) {
                true => TableLockMode::ShareUpdateExclusive,
                false => TableLockMode::ShareRowExclusive,
            };
            let mut tables = Vec::new();
            for action in actions.iter().filter(|action| !validates(action)) {
                let constraints = match action {
                    AlterTable::AddConstraint(constraint) => std::slice::from_ref(constraint),
                    AlterTable::AddColumn { constraints, .. } => constraints.as_slice(),
                    _ => &[],
                };
                let keys = constraints.iter().filter_map(|constraint| match constraint {
                    NewConstraint::ForeignKey(key) => {
                        Some((key.referenced_table, TableLockMode::ShareRowExclusive))
                    }
                    _ => None,
                });
                tables.extend(keys);
                if !matches!(
                    action,
                    AlterTable::AddConstraint(NewConstraint::ForeignKey(_))
                        | AlterTable::EnableTriggers(..)
                ) {
                    mode = TableLockMode::AccessExclusive;
                }
            }
            tables.insert(0, (*table, mode));
            tables
        }
        DdlPlan::CreateTable { table, .. } => {
            let referenced = table.foreign_keys.iter().map(|key| key.referenced_table);
            let others = referenced.filter(|oid| *oid != 0);
            others.map(|oid| (oid, TableLockMode::ShareRowExclusive)).collect()
        }
        DdlPlan::CreateIndex { index, .. } => vec![(index.table, TableLockMode::Share)],
        DdlPlan::Truncate { tables, .. } => {
            tables.iter().map(|table| (*table, TableLockMode::AccessExclusive)).collect()
        }
        DdlPlan::Reindex { indexes, only_checks: false, .. } => tables_behind(indexes),
        DdlPlan::Refresh { table, .. } => vec![(*table, TableLockMode::AccessExclusive)],
        DdlPlan::Drop { objects, .. } => tables_behind(objects),
        DdlPlan::Trigger(table, TriggerChange::Create { .. }) => {
            vec![(*table, TableLockMode::ShareRowExclusive)]
        }
        DdlPlan::Publication(change) => change
            .tables(catalog)
            .into_iter()
            .map(|table| (table, TableLockMode::ShareUpdateExclusive))
            .collect(),
        DdlPlan::Statistics(change) => {
            let tables = change.tables(catalog).into_iter();
            tables.map(|table| (table, TableLockMode::ShareUpdateExclusive)).collect()
        }
        DdlPlan::AlterRelation { relation, .. }
        | DdlPlan::Trigger(relation, _)
        | DdlPlan::Policy(relation, _) => tables_behind(&[*relation]),
        _ => Vec::new(),
    }
}
