//! Gives partitions the indexes and constraints of their parent.
//!
//! If a partition already has an equivalent one, that one is linked to the parent's. Otherwise the partition gets a
//! clone, which it passes on to its own partitions.

use crate::table::{self, constraint};
use crate::{CatalogChange, PrimaryKeyPlacement, Validation, describe};
use catalog::naming::{free_name, joined};
use catalog::partition::KeySource;
use catalog::table::{ExclusionOperator, ROWS_INDEX};
use catalog::{
    ConstraintDescriptor, ConstraintKind, IndexDescriptor, Oid, Result, TableDescriptor,
};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;

/// ALTER INDEX ... ATTACH PARTITION.
///
/// # Errors
/// 55000 if the index is not on a partition that still lacks one, 42P17 if the definitions differ.
pub fn attach_partition_index(change: &mut CatalogChange, parent: Oid, index: Oid) -> Result<()> {
    let ((above, wanted), (table, own)) = (find_index(change, parent)?, find_index(change, index)?);
    let (sqlstate, detail) = if own.parent == Some(parent) {
        return complete_index(change, parent);
    } else if !above.is_partitioned() {
        (sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not a partitioned index.", wanted.name))
    } else if table.parent() != Some(above.oid) {
        (
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!(
                "Index \"{}\" is not an index on any partition of table \"{}\".",
                own.name, above.name
            ),
        )
    } else if table.indexes.iter().any(|other| other.parent == Some(parent)) {
        (
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("Another index is already attached for partition \"{}\".", table.name),
        )
    } else if own.parent.is_some() {
        (
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("Index \"{}\" is already attached to another index.", own.name),
        )
    } else if !is_equivalent(&above, &wanted, &table, &own) {
        (sqlstate::INVALID_OBJECT_DEFINITION, "The index definitions do not match.".to_owned())
    } else {
        link_index(change, parent, index)?;
        return complete_index(change, parent);
    };
    let message =
        format!("cannot attach index \"{}\" as a partition of index \"{}\"", own.name, wanted.name);
    Err(SqlError::new(sqlstate, message).with_detail(detail))
}

/// Call it for each new index, after its constraint is added.
pub(crate) fn index_partitions(
    change: &mut CatalogChange,
    oid: Oid,
    placement: PrimaryKeyPlacement,
) -> Result<()> {
    let (table, index) = find_index(change, oid)?;
    if !table.is_partitioned() {
        return Ok(());
    }
    check_covers_key(&table, &index)?;
    // ONLY applies to the table that the statement names, not to a clone.
    if !change.is_only || index.parent.is_some() {
        for partition in super::partition_oids(change, table.oid) {
            clone_index(change, oid, partition, placement)?;
        }
    }
    complete_index(change, oid)
}

/// Call it for each new check and foreign key.
pub(crate) fn constrain_partitions(change: &mut CatalogChange, table: Oid, oid: Oid) -> Result<()> {
    let table = change.table(table)?;
    let constraint = table.constraint(oid).expect("the caller has just added it");
    super::partition_oids(change, table.oid)
        .into_iter()
        .try_for_each(|own| clone_constraint(change, &table, constraint, own))
}

pub(super) fn clone_index(
    change: &mut CatalogChange,
    parent: Oid,
    partition: Oid,
    placement: PrimaryKeyPlacement,
) -> Result<()> {
    let ((above, wanted), mut table) = (find_index(change, parent)?, change.edit_table(partition)?);
    let mut free = table.indexes.iter().filter(|own| own.parent.is_none() && !own.lacks_partitions);
    if let Some(own) = free.find(|own| is_equivalent(&above, &wanted, &table, own)) {
        return link_index(change, parent, own.oid);
    }
    let mut clone = IndexDescriptor { id: 0, ..translated(&above, &wanted, &table) };
    let constraint = above.constraint_of_index(parent);
    let keys = table.index_keys(&clone).into_iter().map(|(name, _)| name);
    let included = clone.include.iter().filter_map(|id| Some(table.column(*id)?.name.as_str()));
    let (parts, label) = match constraint {
        _ if clone.is_declared_primary() => (String::new(), "pkey"),
        Some(_) if !clone.exclusion.is_empty() && clone.temporal.is_none() => {
            (joined(keys.chain(included)), "excl")
        }
        Some(_) => (joined(keys.chain(included)), "key"),
        None => (joined(keys.chain(included)), "idx"),
    };
    let name = table::free_relation_name(change, table.schema, &table.name, &parts, label);
    if clone.is_declared_primary() {
        constraint::expect_no_primary_key(&table)?;
    }
    if wanted.id == ROWS_INDEX {
        clone.id = ROWS_INDEX;
        if placement != PrimaryKeyPlacement::Empty {
            change.rewrite(&mut table)?;
            change.put_table(table);
        }
    }
    let (index, _) =
        table::attach_index(change, partition, IndexDescriptor { name: name.clone(), ..clone })?;
    if let Some(own) = constraint {
        let kind = match wanted.primary {
            _ if !wanted.exclusion.is_empty() => ConstraintKind::Exclusion { index },
            true => ConstraintKind::PrimaryKey { index },
            false => ConstraintKind::Unique { index },
        };
        constraint::attach_constraint(
            change,
            partition,
            name,
            kind,
            true,
            own.deferrable,
            own.initially_deferred,
        )?;
    }
    link_index(change, parent, index)?;
    index_partitions(change, index, placement)
}

/// For checks and foreign keys. Other constraints are cloned with their indexes.
pub(super) fn clone_constraint(
    change: &mut CatalogChange,
    above: &TableDescriptor,
    wanted: &ConstraintDescriptor,
    partition: Oid,
) -> Result<()> {
    let table = change.table(partition)?;
    let ConstraintDescriptor {
        mut name, mut kind, validated, deferrable, initially_deferred, ..
    } = wanted.clone();
    let is_check = matches!(kind, ConstraintKind::Check(_));
    match &mut kind {
        ConstraintKind::Check(check) if !check.is_not_null => {
            check.columns.iter_mut().for_each(|id| *id = above.column_in(*id, &table));
            check.columns.sort_unstable();
        }
        ConstraintKind::ForeignKey(key) => {
            key.columns.iter_mut().for_each(|id| *id = above.column_in(*id, &table));
            name = free_name(&name, "", "", |name| table.constraint_named(name).is_some());
        }
        _ => return Ok(()),
    }
    // A partition may enforce a check that its parent does not.
    let is_alike = |own: &ConstraintKind| match (own, &kind) {
        (ConstraintKind::Check(own), ConstraintKind::Check(check)) if check.not_enforced => {
            own.sql == check.sql
        }
        _ => *own == kind,
    };
    let existing = table.constraints.iter().find(|own| {
        (own.parent, own.deferrable, own.initially_deferred)
            == (None, deferrable, initially_deferred)
            && is_alike(&own.kind)
            && (own.validated || !validated)
            && (own.name == name || !is_check)
    });
    if let Some(own) = existing {
        return link_constraint(change, wanted.oid, partition, own.oid);
    }
    let constraint = constraint::attach_constraint(
        change,
        partition,
        name,
        kind,
        validated,
        deferrable,
        initially_deferred,
    )?;
    if validated {
        change.update.validations.push(Validation::Constraint { table: partition, constraint });
    }
    link_constraint(change, wanted.oid, partition, constraint)?;
    constrain_partitions(change, partition, constraint)
}

/// Repeats a change of a constraint on its clones. `repeat` gets each partition and the clone's name there.
pub(crate) fn in_constraint_clones(
    change: &mut CatalogChange,
    table: Oid,
    constraint: Oid,
    repeat: impl Fn(&mut CatalogChange, Oid, &str) -> Result<()>,
) -> Result<()> {
    super::in_partitions(change, table, |change, partition| {
        let table = change.table(partition)?;
        let mut clones = table.constraints.iter().filter(|own| own.parent == Some(constraint));
        clones.try_for_each(|clone| repeat(change, partition, &clone.name))
    })
}

fn link_index(change: &mut CatalogChange, parent: Oid, index: Oid) -> Result<()> {
    edit_index(change, index, |own| own.parent = Some(parent))?;
    let ((above, _), (table, _)) = (find_index(change, parent)?, find_index(change, index)?);
    match above.constraint_of_index(parent).zip(table.constraint_of_index(index)) {
        Some((parent, own)) => link_constraint(change, parent.oid, table.oid, own.oid),
        None => Ok(()),
    }
}

fn link_constraint(
    change: &mut CatalogChange,
    parent: Oid,
    table: Oid,
    constraint: Oid,
) -> Result<()> {
    let mut table = change.edit_table(table)?;
    for own in table.constraints.iter_mut().filter(|own| own.oid == constraint) {
        own.parent = Some(parent);
    }
    change.put_table(table);
    Ok(())
}

/// Works out `lacks_partitions` for an index, and for those above it if that has changed.
fn complete_index(change: &mut CatalogChange, oid: Oid) -> Result<()> {
    let (table, index) = find_index(change, oid)?;
    let serves = |own: &IndexDescriptor| own.parent == Some(oid) && !own.lacks_partitions;
    // A dump attaches the indexes of the newest partitions last.
    let lacks =
        !change.catalog.partitions_of(table.oid).rev().all(|own| own.indexes.iter().any(serves));
    if lacks == index.lacks_partitions {
        return Ok(());
    }
    edit_index(change, oid, |own| own.lacks_partitions = lacks)?;
    index.parent.map_or(Ok(()), |parent| complete_index(change, parent))
}

fn edit_index(
    change: &mut CatalogChange,
    oid: Oid,
    edit: impl FnMut(&mut IndexDescriptor),
) -> Result<()> {
    let mut table = change.edit_table_of(oid)?;
    table.indexes.iter_mut().filter(|own| own.oid == oid).for_each(edit);
    change.put_table(table);
    Ok(())
}

fn find_index(change: &CatalogChange, oid: Oid) -> Result<(Arc<TableDescriptor>, IndexDescriptor)> {
    let found = change.catalog.index(oid).map(|(table, index)| (table.clone(), index.clone()));
    found.ok_or_else(|| {
        SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("\"{}\" is not an index", describe::relation_name(change, oid)),
        )
    })
}

/// An index of `from`, over the column ids of `to`.
fn translated(
    from: &TableDescriptor,
    index: &IndexDescriptor,
    to: &TableDescriptor,
) -> IndexDescriptor {
    let mut index = IndexDescriptor { parent: None, lacks_partitions: false, ..index.clone() };
    let keys = index.columns.iter_mut().map(|key| &mut key.column);
    let read = index.expressions.iter_mut().flat_map(|key| &mut key.columns);
    keys.chain(read).chain(&mut index.include).for_each(|id| *id = from.column_in(*id, to));
    index
}

/// Whether `own`, an index of `table`, can stand for the index `wanted` of its parent `above`.
fn is_equivalent(
    above: &TableDescriptor,
    wanted: &IndexDescriptor,
    table: &TableDescriptor,
    own: &IndexDescriptor,
) -> bool {
    let wanted = translated(above, wanted, table);
    own.is_valid()
        && (own.unique, own.nulls_not_distinct) == (wanted.unique, wanted.nulls_not_distinct)
        && (&own.method, &own.operator_classes) == (&wanted.method, &wanted.operator_classes)
        && (&own.include, &own.predicate) == (&wanted.include, &wanted.predicate)
        && (&own.collations, &own.exclusion) == (&wanted.collations, &wanted.exclusion)
        && own.columns.iter().map(|key| key.column).eq(wanted.columns.iter().map(|key| key.column))
        && own
            .expressions
            .iter()
            .map(|key| &key.sql)
            .eq(wanted.expressions.iter().map(|key| &key.sql))
        && (above.constraint_of_index(wanted.oid).is_none()
            || table.constraint_of_index(own.oid).is_some())
}

/// Each partition enforces a unique index alone, so equal keys must belong to the same partition.
fn check_covers_key(table: &TableDescriptor, index: &IndexDescriptor) -> Result<()> {
    let is_exclusion = !index.exclusion.is_empty();
    let kind = match index.is_declared_primary() {
        true => "PRIMARY KEY",
        false if is_exclusion && index.temporal.is_none() => "EXCLUDE",
        false => "UNIQUE",
    };
    for part in table.partition_key_parts().iter().filter(|_| index.unique || is_exclusion) {
        let KeySource::Column(id) = part.source else {
            let message = format!("unsupported {kind} constraint with partition key definition");
            let detail = format!(
                "{kind} constraints cannot be used when partition keys include expressions."
            );
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
        };
        if index.columns.iter().all(|key| key.column != id) {
            let message =
                "unique constraint on partitioned table must include all partitioning columns";
            let (name, column) = (&table.name, table.column(id).map_or("", |own| &own.name));
            let detail = format!(
                "{kind} constraint on table \"{name}\" lacks column \"{column}\" which is part of the partition key."
            );
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
        }
        let operators =
            index.columns.iter().zip(&index.exclusion).filter(|(key, _)| key.column == id);
        let operators = Vec::from_iter(operators.map(|(_, operator)| *operator));
        if let Some(operator) =
            operators.first().filter(|_| !operators.contains(&ExclusionOperator::Equal))
        {
            let (column, operator) = (table.column(id).map_or("", |own| &own.name), operator.sql());
            let message = format!(
                "cannot match partition key to index on column \"{column}\" using non-equal operator \"{operator}\""
            );
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
    }
    Ok(())
}
