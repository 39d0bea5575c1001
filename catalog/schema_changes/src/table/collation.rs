//! The collations of columns and index keys.

use super::{column, key_equality, partition};
use crate::{CatalogChange, Validation};
use catalog::collation::{DEFAULT_COLLATION, KeyCollation, column_collation};
use catalog::{IndexDescriptor, Oid, Result, TableDescriptor};

/// For ALTER COLUMN TYPE, after the type is set. `None` is the type's own collation. The table is rewritten if
/// entries of its indexes may change, and checks that read the column are tested again.
pub fn set_collation(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    new: Option<Oid>,
) -> Result<()> {
    partition::in_covered(change, table, |change, own| set_collation(change, own, column, new))?;
    let mut old = None;
    let id = column::edit_column(change, table, column, |column, _| {
        old = std::mem::replace(&mut column.collation, new);
        Ok(())
    })?;
    let mut edited = change.edit_table(table)?;
    let new = edited.column(id).and_then(|column| column_collation(&column.ty, new));
    let old = old.unwrap_or(DEFAULT_COLLATION);
    let has_changed = new.is_some_and(|new| new != old);
    let (mut indexes, mut needs_rewrite) = (edited.indexes.clone(), false);
    for (index, before) in indexes.iter_mut().zip(&edited.indexes) {
        let mut expressions = before.expressions.iter();
        for (at, key) in before.columns.iter().enumerate() {
            let expression = edited.ordinal(key.column).is_none().then(|| expressions.next());
            let own = before.key_collation(at);
            let follows = match expression.flatten() {
                None => key.column == id,
                Some(expression) => {
                    let had = own.and_then(|own| own.collation).unwrap_or(DEFAULT_COLLATION);
                    expression.columns.contains(&id) && had == old
                }
            };
            if follows && !own.is_some_and(|own| own.is_declared) {
                index.collations.retain(|own| own.at != at);
                index.collations.push(KeyCollation::new(at, new, false));
            }
        }
        settle_collations(change, &edited, index);
        needs_rewrite |=
            (0..index.columns.len()).any(|at| index.collator(at) != before.collator(at));
        needs_rewrite |= has_changed && !index.is_plain();
    }
    edited.indexes = indexes;
    if needs_rewrite {
        change.rewrite(&mut edited)?;
    }
    let checks = edited
        .checks()
        .filter(|(own, check)| has_changed && own.validated && check.columns.contains(&id));
    let checks = checks.map(|(own, _)| Validation::Constraint { table, constraint: own.oid });
    change.update.validations.extend(checks);
    change.put_table(edited);
    key_equality::check_table_equality(change, table)
}

/// Gives each key its column's collation, unless it has one, and the collator that goes with it.
pub(super) fn settle_collations(
    change: &CatalogChange,
    table: &TableDescriptor,
    index: &mut IndexDescriptor,
) {
    let settle = |(at, (_, ty))| {
        let own = index.key_collation(at);
        let of_column = || table.column(index.columns[at].column)?.collation;
        let collation = column_collation(ty, own.and_then(|own| own.collation).or_else(of_column))?;
        // These classes are for LIKE, which needs the order of bytes.
        let is_by_bytes = index
            .operator_classes
            .iter()
            .any(|(own, class)| *own == at && class.ends_with("_pattern_ops"));
        let collator =
            change.catalog.collator(table.database, collation).filter(|_| !is_by_bytes).cloned();
        let is_declared = own.is_some_and(|own| own.is_declared);
        let is_implied = collator.is_none()
            && !is_declared
            && column_collation(ty, of_column()) == Some(collation);
        (!is_implied).then(|| KeyCollation {
            collator,
            ..KeyCollation::new(at, Some(collation), is_declared)
        })
    };
    let settled = table.index_keys(index).into_iter().enumerate().filter_map(settle).collect();
    index.collations = settled;
}
