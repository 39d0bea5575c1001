//! The table locks that a schema change takes before it begins.

use catalog::{Catalog, Relation};
use planner::{AlterTable, DdlPlan, NewConstraint, TableLockMode, TriggerChange};

/// How existing tables must be held while the plan is carried out.
pub(crate) fn tables_of(plan: &DdlPlan, catalog: &Catalog) -> Vec<(u32, TableLockMode)> {
    let named = named_tables(plan, catalog).into_iter().flat_map(|(table, mode)| {
        catalog.partition_tree(table).into_iter().map(move |own| (own.oid, mode))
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
        DdlPlan::Refresh { table, .. } => vec![(*table, TableLockMode::AccessExclusive)],
        DdlPlan::Drop { objects, .. } => tables_behind(objects),
        DdlPlan::Trigger(table, TriggerChange::Create { .. }) => {
            vec![(*table, TableLockMode::ShareRowExclusive)]
        }
        DdlPlan::AlterRelation { relation, .. }
        | DdlPlan::Trigger(relation, _)
        | DdlPlan::Policy(relation, _) => tables_behind(&[*relation]),
        _ => Vec::new(),
    }
}
