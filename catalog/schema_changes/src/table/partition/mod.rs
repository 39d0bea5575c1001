//! PARTITION BY, ATTACH and DETACH PARTITION, and how other changes of a table reach its partitions.
//!
//! ```text
//! checks.rs  whether a bound and a table fit a parent
//! clones.rs  the indexes and constraints that partitions get from their parent
//! ```

pub(super) mod checks;
pub mod clones;

use super::{column_ids, inheritance, key_equality, trigger};
use crate::removal::objects;
use crate::{
    CatalogChange, NewIndexColumn, NewPartitionKey, PrimaryKeyPlacement, Validation, describe,
};
use catalog::collation::column_collation;
use catalog::index_checks::check_indexable;
use catalog::partition::{HashVersion, KeyPart, KeySource, PartitionKey, PartitionOf};
use catalog::{ColumnId, ConstraintDescriptor, IndexExpression, Oid, Result, TableDescriptor};
use sql_error::{SqlError, sqlstate};
use syntax::schema::{PartitionBound, PartitionStrategy};

const KEY_PARTS_MAX: usize = 32;

/// The table's rows, and those of the default partition, are to be checked.
///
/// # Errors
/// 42P16 or 42P17 for a bound that does not fit; 42804 or 42809 for a table that does not.
pub fn attach_partition(
    change: &mut CatalogChange,
    parent: Oid,
    table: Oid,
    bound: PartitionBound,
) -> Result<()> {
    link_partition(change, parent, table, bound, PrimaryKeyPlacement::Rewrite)?;
    super::not_null::yield_to_parent(change, table)?;
    validate_partition(change, table, false);
    validate_default_partition(change, table)
}

/// The table keeps the indexes and constraints that it got from `parent`, and loses the triggers.
///
/// # Errors
/// 42P01 if it is not a partition of `parent`.
pub fn detach_partition(change: &mut CatalogChange, parent: Oid, table: Oid) -> Result<()> {
    let above = change.table(parent)?;
    checks::expect_partitioned(&above)?;
    if change.catalog.table(table).and_then(|own| own.parent()) != Some(parent) {
        let (name, above) = (describe::relation_name(change, table), &above.name);
        let message = format!("relation \"{name}\" is not a partition of relation \"{above}\"");
        return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, message));
    }
    trigger::drop_trigger_clones(change, table, |_| true)?;
    objects::touch_relatives(change, table);
    let mut edited = change.edit_table(table)?;
    for (holder, constraint, _) in change.catalog.referenced_through_ancestors(&edited) {
        change
            .update
            .validations
            .push(Validation::Constraint { table: holder.oid, constraint: constraint.oid });
    }
    edited.partition_of = None;
    edited.indexes.iter_mut().for_each(|index| index.parent = None);
    edited.constraints.iter_mut().for_each(|constraint| constraint.parent = None);
    change.put_table(edited);
    Ok(())
}

pub(super) fn set_partition_key(
    change: &mut CatalogChange,
    table: Oid,
    new: &NewPartitionKey,
) -> Result<()> {
    if new.parts.len() > KEY_PARTS_MAX {
        let message = format!("cannot partition using more than {KEY_PARTS_MAX} columns");
        return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, message));
    }
    if new.strategy == PartitionStrategy::List && new.parts.len() > 1 {
        let message = "cannot use \"list\" partition strategy with more than one column";
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    }
    let mut table = change.edit_table(table)?;
    let parts: Vec<KeyPart> =
        new.parts.iter().map(|part| key_part(change, &table, part)).collect::<Result<_>>()?;
    let needed = parts.iter().map(|part| HashVersion::needed_by(&part.ty(&table).ty)).max();
    let needed = needed.filter(|_| new.strategy == PartitionStrategy::Hash);
    let hash_version = needed.unwrap_or_default();
    table.partition_key = Some(PartitionKey { strategy: new.strategy, parts, hash_version });
    change.put_table(table);
    Ok(())
}

fn key_part(
    change: &CatalogChange,
    table: &TableDescriptor,
    new: &NewIndexColumn,
) -> Result<KeyPart> {
    if new.operator_class.is_some() {
        return Err(SqlError::unsupported("an operator class in a partition key"));
    }
    let name = new.name.clone();
    let (source, of_column) = match (new.expression.clone(), table.column_named(&name)) {
        (Some((sql, ty, uses)), _) => {
            let columns = column_ids(table, &uses)?;
            (KeySource::Expression(IndexExpression { sql, ty, name, columns }), None)
        }
        (None, Some((_, column))) => (KeySource::Column(column.id), column.collation),
        (None, None) => {
            let message = format!("column \"{name}\" named in partition key does not exist");
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
        }
    };
    let collation = new.collation.filter(|(_, is_declared)| *is_declared).map(|(oid, _)| oid);
    let part = KeyPart { source, collation, collator: None };
    let mut columns = part.columns().iter().filter_map(|id| table.column(*id));
    if let Some(column) = columns.find(|column| column.generated.is_some()) {
        let detail = format!("Column \"{}\" is a generated column.", column.name);
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "cannot use generated column in partition key",
        )
        .with_detail(detail));
    }
    check_indexable(part.ty(table))?;
    let in_force =
        column_collation(part.ty(table), new.collation.map(|(oid, _)| oid).or(of_column));
    let collator = in_force.and_then(|oid| change.catalog.collator(table.database, oid)).cloned();
    key_equality::check_partition_equality(change, &part.ty(table).ty, collator.as_ref())?;
    Ok(KeyPart { collator, ..part })
}

/// Makes `table` a partition, and gives it its parent's indexes, constraints and triggers.
pub(super) fn link_partition(
    change: &mut CatalogChange,
    parent: Oid,
    table: Oid,
    mut bound: PartitionBound,
    placement: PrimaryKeyPlacement,
) -> Result<()> {
    let (above, mut edited) = (change.table(parent)?, change.edit_table(table)?);
    checks::expect_partitioned(&above)?;
    checks::check_table(&change.catalog, &above, &edited)?;
    if change.is_version_18() {
        checks::check_own_generation(&above, &edited)?;
    }
    above.columns.iter().try_for_each(|column| checks::check_column(&above, column, &edited))?;
    checks::check_bound(&change.catalog, &above, &edited.name, &bound)?;
    if placement != PrimaryKeyPlacement::Empty {
        checks::check_constraints(&above, &edited)?;
    }
    if let PartitionBound::List(values) = &mut bound {
        let mut seen = std::collections::HashSet::new();
        values.retain(|value| seen.insert(encode(value)));
    }
    let bound = bound.try_map(|_, value| Result::<_>::Ok(encode(value)))?;
    edited.partition_of = Some(PartitionOf { parent, bound });
    change.put_table(edited);
    objects::touch_relatives(change, table);
    for index in &above.indexes {
        clones::clone_index(change, index.oid, table, placement)?;
    }
    for constraint in &above.constraints {
        let validated = constraint.validated || placement == PrimaryKeyPlacement::Empty;
        clones::clone_constraint(
            change,
            &above,
            &ConstraintDescriptor { validated, ..constraint.clone() },
            table,
        )?;
    }
    above
        .triggers
        .iter()
        .try_for_each(|own| trigger::clone_trigger(change, parent, own, table, false))
}

/// The default partition beside a new partition must have none of its keys.
pub(super) fn validate_default_partition(change: &mut CatalogChange, new: Oid) -> Result<()> {
    let default =
        change.table(new)?.parent().and_then(|parent| change.catalog.default_partition(parent));
    if let Some(default) = default.filter(|default| *default != new) {
        validate_partition(change, default, true);
    }
    Ok(())
}

fn validate_partition(change: &mut CatalogChange, table: Oid, is_default: bool) {
    let leaves = change.catalog.leaf_partitions(table).into_iter();
    change
        .update
        .validations
        .extend(leaves.map(|leaf| Validation::Partition { table: leaf.oid, is_default }));
}

/// Repeats a change of `table` on its direct partitions, unless the statement says ONLY.
pub(super) fn in_partitions<T>(
    change: &mut CatalogChange,
    table: Oid,
    mut repeat: impl FnMut(&mut CatalogChange, Oid) -> Result<T>,
) -> Result<()> {
    if change.is_only {
        return Ok(());
    }
    let was_recursing = std::mem::replace(&mut change.is_recursing, true);
    let result =
        partition_oids(change, table).into_iter().try_for_each(|own| repeat(change, own).map(drop));
    change.is_recursing = was_recursing;
    result
}

/// The same for its partitions or its descendants.
pub(super) fn in_covered<T>(
    change: &mut CatalogChange,
    table: Oid,
    mut repeat: impl FnMut(&mut CatalogChange, Oid) -> Result<T>,
) -> Result<()> {
    in_partitions(change, table, &mut repeat)?;
    inheritance::in_descendants(change, table, repeat)
}

/// For a change that must also reach the partitions of `table`.
pub(super) fn refuse_only(
    change: &CatalogChange,
    table: Oid,
    message: impl Into<String>,
) -> Result<()> {
    match change.is_only && change.catalog.partitions_of(table).next().is_some() {
        true => Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message)),
        false => Ok(()),
    }
}

/// For a change that a partition may only get from its parent. `parent` is the link of the changed object.
pub(super) fn refuse_inherited(
    change: &CatalogChange,
    parent: Option<Oid>,
    message: impl Into<String>,
) -> Result<()> {
    match parent.is_some() && !change.is_recursing {
        true => Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message)),
        false => Ok(()),
    }
}

/// Refuses to `verb` a column that `table` inherits, or that it or one of its partitions is partitioned by.
pub(super) fn refuse_partition_column(
    change: &CatalogChange,
    table: &TableDescriptor,
    id: ColumnId,
    verb: &str,
) -> Result<()> {
    let name = table.column(id).map_or("", |column| &column.name);
    refuse_inherited(change, table.parent(), format!("cannot {verb} inherited column \"{name}\""))?;
    let mut tree = change.catalog.partition_tree(table.oid).into_iter();
    let Some(keyed) = tree.find(|own| own.is_partitioned_by(table.column_in(id, own))) else {
        return Ok(());
    };
    let message = format!(
        "cannot {verb} column \"{name}\" because it is part of the partition key of relation \"{}\"",
        keyed.name
    );
    Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message))
}

pub(super) fn partition_oids(change: &CatalogChange, table: Oid) -> Vec<Oid> {
    change.catalog.partitions_of(table).map(|own| own.oid).collect()
}

fn encode(value: &datum::Datum) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    datum::codec::write_datum(value, &mut bytes);
    (!value.is_null()).then_some(bytes)
}
