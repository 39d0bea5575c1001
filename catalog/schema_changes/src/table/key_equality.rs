//! Where a nondeterministic collation may decide whether keys are equal.
//!
//! Ordered indexes hold its sort keys, so they find and refuse equal texts by themselves. What compares bytes instead
//! is refused here: exclusion constraints, partition keys, and keys of a composite type.

use crate::CatalogChange;
use catalog::partition::KeyPart;
use catalog::{ColumnId, ForeignKey, IndexDescriptor, Oid, Result, TableDescriptor, collation};
use datum::{Collator, SqlType};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;

/// For an index whose collations are settled.
pub(super) fn check_key_equality(
    change: &CatalogChange,
    table: &TableDescriptor,
    index: &IndexDescriptor,
) -> Result<()> {
    let is_constraint = index.unique || !index.exclusion.is_empty();
    for (at, (_, ty)) in table.index_keys(index).into_iter().enumerate() {
        if is_constraint && has_nondeterministic_field(change, &ty.ty) {
            return Err(not_supported_for("the fields of a key"));
        }
        let column = index.columns[at].column;
        let collator = match index.key_collation(at).and_then(|own| own.collation) {
            Some(oid) => change.catalog.nondeterministic_collator(oid),
            None => table.column(column).and_then(|own| change.catalog.column_equality(own)),
        };
        if collator.is_none() {
            continue;
        }
        let mut classes = index.operator_classes.iter().filter(|(own, _)| *own == at);
        if let Some((_, class)) = classes.find(|(_, class)| class.ends_with("_pattern_ops")) {
            return Err(not_supported_for(&format!("operator class \"{class}\"")));
        }
        if !index.exclusion.is_empty() {
            return Err(not_supported_for("exclusion constraints"));
        }
        // Equal texts could go to different partitions.
        let routes_by_it = |part: &KeyPart| part.columns().contains(&column);
        if index.unique && table.partition_key_parts().iter().any(routes_by_it) {
            return Err(not_supported_for("partition keys"));
        }
    }
    Ok(())
}

pub(super) fn check_partition_equality(
    change: &CatalogChange,
    ty: &SqlType,
    collator: Option<&Collator>,
) -> Result<()> {
    if collator.is_some_and(|own| !own.is_deterministic()) || has_nondeterministic_field(change, ty)
    {
        return Err(not_supported_for("partition keys"));
    }
    Ok(())
}

/// Both columns of a pair and the referenced index must agree on which texts are equal.
pub(super) fn check_reference_equality(
    change: &CatalogChange,
    child: &TableDescriptor,
    key: &ForeignKey,
) -> Result<()> {
    let Some(parent) = change.catalog.table(key.referenced_table) else { return Ok(()) };
    let Some(index) = parent.index(key.referenced_index) else { return Ok(()) };
    let of_column = |table: &TableDescriptor, id: ColumnId| {
        change.catalog.column_equality(table.column(id)?).cloned()
    };
    for (column, referenced) in key.columns.iter().zip(&key.referenced_columns) {
        let at = index.columns.iter().position(|own| own.column == *referenced);
        let of_index = at.and_then(|at| index.collator(at)).filter(|own| !own.is_deterministic());
        let wanted = of_column(parent, *referenced);
        if of_column(child, *column) != wanted || of_index != wanted.as_ref() {
            return Err(not_supported_for("a foreign key between different collations")
                .with_hint("Give both columns and the referenced index the same collation."));
        }
    }
    Ok(())
}

/// After a column of `table` has got another collation.
pub(super) fn check_table_equality(change: &CatalogChange, table: Oid) -> Result<()> {
    let own = change.table(table)?;
    own.indexes.iter().try_for_each(|index| check_key_equality(change, &own, index))?;
    own.foreign_keys().try_for_each(|(_, key)| check_reference_equality(change, &own, key))?;
    change
        .catalog
        .referenced_by(table)
        .try_for_each(|(child, _, key)| check_reference_equality(change, child, key))
}

fn has_nondeterministic_field(change: &CatalogChange, ty: &SqlType) -> bool {
    let (mut open, mut seen) = (vec![ty.clone()], BTreeSet::new());
    while let Some(ty) = open.pop() {
        let ty = ty.element_type().unwrap_or(ty);
        let Some(composite) = ty.composite().filter(|_| seen.insert(ty.oid())) else {
            continue;
        };
        for (at, field) in composite.fields.iter().enumerate() {
            let declared = change.catalog.field_collation(ty.oid(), at);
            let collation = collation::column_collation(field, declared);
            if collation.and_then(|oid| change.catalog.nondeterministic_collator(oid)).is_some() {
                return true;
            }
            open.push(field.ty.clone());
        }
    }
    false
}

fn not_supported_for(what: &str) -> SqlError {
    SqlError::new(
        sqlstate::FEATURE_NOT_SUPPORTED,
        format!("nondeterministic collations are not supported for {what}"),
    )
}
