//! Where a nondeterministic collation may decide whether keys are equal.
//!
//! Ordered indexes hold its sort keys, so they find and refuse equal texts by themselves. What compares bytes instead
//! is refused here: exclusion constraints, partition keys, and keys of a composite type.

use super::CatalogChange;
use crate::partition::KeyPart;
use crate::table::{ColumnId, ForeignKey};
use crate::{CatalogError, IndexDescriptor, Oid, Result, TableDescriptor};
use datum::{Collator, SqlType};
use std::collections::BTreeSet;

impl CatalogChange {
    /// For an index whose collations are settled.
    pub(super) fn check_key_equality(
        &self,
        table: &TableDescriptor,
        index: &IndexDescriptor,
    ) -> Result<()> {
        let is_constraint = index.unique || !index.exclusion.is_empty();
        for (at, (_, ty)) in table.index_keys(index).into_iter().enumerate() {
            if is_constraint && self.has_nondeterministic_field(&ty.ty) {
                return Err(not_supported_for("the fields of a key"));
            }
            let column = index.columns[at].column;
            let collator = match index.key_collation(at).and_then(|own| own.collation) {
                Some(oid) => self.catalog.nondeterministic_collator(oid),
                None => table.column(column).and_then(|own| self.catalog.column_equality(own)),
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
        &self,
        ty: &SqlType,
        collator: Option<&Collator>,
    ) -> Result<()> {
        if collator.is_some_and(|own| !own.is_deterministic())
            || self.has_nondeterministic_field(ty)
        {
            return Err(not_supported_for("partition keys"));
        }
        Ok(())
    }

    /// Both columns of a pair and the referenced index must agree on which texts are equal.
    pub(super) fn check_reference_equality(
        &self,
        child: &TableDescriptor,
        key: &ForeignKey,
    ) -> Result<()> {
        let Some(parent) = self.catalog.table(key.referenced_table) else { return Ok(()) };
        let Some(index) = parent.index(key.referenced_index) else { return Ok(()) };
        let of_column = |table: &TableDescriptor, id: ColumnId| {
            self.catalog.column_equality(table.column(id)?).cloned()
        };
        for (column, referenced) in key.columns.iter().zip(&key.referenced_columns) {
            let at = index.columns.iter().position(|own| own.column == *referenced);
            let of_index =
                at.and_then(|at| index.collator(at)).filter(|own| !own.is_deterministic());
            let wanted = of_column(parent, *referenced);
            if of_column(child, *column) != wanted || of_index != wanted.as_ref() {
                return Err(not_supported_for("a foreign key between different collations")
                    .hint("Give both columns and the referenced index the same collation."));
            }
        }
        Ok(())
    }

    /// After a column of `table` has got another collation.
    pub(super) fn check_table_equality(&self, table: Oid) -> Result<()> {
        let own = self.table(table)?;
        own.indexes.iter().try_for_each(|index| self.check_key_equality(&own, index))?;
        own.foreign_keys().try_for_each(|(_, key)| self.check_reference_equality(&own, key))?;
        self.catalog
            .referenced_by(table)
            .try_for_each(|(child, _, key)| self.check_reference_equality(child, key))
    }

    fn has_nondeterministic_field(&self, ty: &SqlType) -> bool {
        let (mut open, mut seen) = (vec![ty.clone()], BTreeSet::new());
        while let Some(ty) = open.pop() {
            let ty = ty.element_type().unwrap_or(ty);
            let Some(composite) = ty.composite().filter(|_| seen.insert(ty.oid())) else {
                continue;
            };
            for (at, field) in composite.fields.iter().enumerate() {
                let declared = self.catalog.field_collation(ty.oid(), at);
                let collation = crate::collation::column_collation(field, declared);
                if collation.and_then(|oid| self.catalog.nondeterministic_collator(oid)).is_some() {
                    return true;
                }
                open.push(field.ty.clone());
            }
        }
        false
    }
}

fn not_supported_for(what: &str) -> CatalogError {
    CatalogError::new("0A000", format!("nondeterministic collations are not supported for {what}"))
}
