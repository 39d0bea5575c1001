//! PARTITION BY, ATTACH and DETACH PARTITION, and how other changes of a table reach its partitions.
//!
//! ```text
//! checks.rs  whether a bound and a table fit a parent
//! clones.rs  the indexes and constraints that partitions get from their parent
//! ```

pub(super) mod checks;
mod clones;

use super::table::{check_indexable, column_ids};
use super::{CatalogChange, NewIndexColumn, NewPartitionKey, PrimaryKeyPlacement, Validation};
use crate::collation::column_collation;
use crate::partition::{
    HashVersion, KeyPart, KeySource, PartitionBound, PartitionKey, PartitionOf, PartitionStrategy,
};
use crate::types::contains_type;
use crate::{CatalogError, ColumnId, IndexExpression, Oid, Result, TableDescriptor};

const KEY_PARTS_MAX: usize = 32;

impl CatalogChange {
    /// ONLY: the following changes of a partitioned table leave its partitions alone, or fail if they cannot.
    pub fn set_only(&mut self, is_only: bool) {
        self.is_only = is_only;
    }

    /// The table's rows, and those of the default partition, are to be checked.
    ///
    /// # Errors
    /// 42P16 or 42P17 for a bound that does not fit; 42804 or 42809 for a table that does not.
    pub fn attach_partition(
        &mut self,
        parent: Oid,
        table: Oid,
        bound: PartitionBound,
    ) -> Result<()> {
        self.link_partition(parent, table, bound, PrimaryKeyPlacement::Rewrite)?;
        self.validate_partition(table, false);
        self.validate_default_partition(table)
    }

    /// The table keeps the indexes and constraints that it got from `parent`, and loses the triggers.
    ///
    /// # Errors
    /// 42P01 if it is not a partition of `parent`.
    pub fn detach_partition(&mut self, parent: Oid, table: Oid) -> Result<()> {
        let above = self.table(parent)?;
        checks::expect_partitioned(&above)?;
        if self.catalog.table(table).and_then(|own| own.parent()) != Some(parent) {
            let (name, above) = (self.relation_name(table), &above.name);
            let message = format!("relation \"{name}\" is not a partition of relation \"{above}\"");
            return Err(CatalogError::new("42P01", message));
        }
        self.drop_trigger_clones(table, |_| true)?;
        self.touch_relatives(table);
        let mut edited = self.edit_table(table)?;
        for (holder, constraint, _) in self.catalog.referenced_through_ancestors(&edited) {
            self.update
                .validations
                .push(Validation::Constraint { table: holder.oid, constraint: constraint.oid });
        }
        edited.partition_of = None;
        edited.indexes.iter_mut().for_each(|index| index.parent = None);
        edited.constraints.iter_mut().for_each(|constraint| constraint.parent = None);
        self.put_table(edited);
        Ok(())
    }

    pub(super) fn set_partition_key(&mut self, table: Oid, new: &NewPartitionKey) -> Result<()> {
        if new.parts.len() > KEY_PARTS_MAX {
            let message = format!("cannot partition using more than {KEY_PARTS_MAX} columns");
            return Err(CatalogError::new("54011", message));
        }
        if new.strategy == PartitionStrategy::List && new.parts.len() > 1 {
            let message = "cannot use \"list\" partition strategy with more than one column";
            return Err(CatalogError::new("42P17", message));
        }
        let mut table = self.edit_table(table)?;
        let parts: Vec<KeyPart> =
            new.parts.iter().map(|part| self.key_part(&table, part)).collect::<Result<_>>()?;
        let needed = parts.iter().map(|part| HashVersion::needed_by(&part.ty(&table).ty)).max();
        let needed = needed.filter(|_| new.strategy == PartitionStrategy::Hash);
        let hash_version = needed.unwrap_or_default();
        table.partition_key = Some(PartitionKey { strategy: new.strategy, parts, hash_version });
        self.put_table(table);
        Ok(())
    }

    /// A new field of the composite type `ty` would change the hash of values that are stored.
    pub(super) fn refuse_if_hashed_whole(&self, ty: Oid) -> Result<()> {
        let hashes = |table: &TableDescriptor| {
            table.hash_version() == HashVersion::Composites
                && table.partition_key_parts().iter().any(|part| contains_type(part.ty(table), ty))
        };
        match self.catalog.containing([ty]).tables().find(|table| hashes(table)) {
            Some(table) => Err(CatalogError::unsupported(format_args!(
                "adding a field to a type that table \"{}\" is hash-partitioned by",
                table.name
            ))),
            None => Ok(()),
        }
    }

    fn key_part(&self, table: &TableDescriptor, new: &NewIndexColumn) -> Result<KeyPart> {
        if new.operator_class.is_some() {
            return Err(CatalogError::unsupported("an operator class in a partition key"));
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
                return Err(CatalogError::new("42703", message));
            }
        };
        let collation = new.collation.filter(|(_, is_declared)| *is_declared).map(|(oid, _)| oid);
        let part = KeyPart { source, collation, collator: None };
        let mut columns = part.columns().iter().filter_map(|id| table.column(*id));
        if let Some(column) = columns.find(|column| column.generated.is_some()) {
            let detail = format!("Column \"{}\" is a generated column.", column.name);
            return Err(CatalogError::new("42P17", "cannot use generated column in partition key")
                .detail(detail));
        }
        check_indexable(part.ty(table))?;
        let in_force =
            column_collation(part.ty(table), new.collation.map(|(oid, _)| oid).or(of_column));
        let collator = in_force.and_then(|oid| self.catalog.collator(table.database, oid)).cloned();
        self.check_partition_equality(&part.ty(table).ty, collator.as_ref())?;
        Ok(KeyPart { collator, ..part })
    }

    /// Makes `table` a partition, and gives it its parent's indexes, constraints and triggers.
    pub(super) fn link_partition(
        &mut self,
        parent: Oid,
        table: Oid,
        mut bound: PartitionBound,
        placement: PrimaryKeyPlacement,
    ) -> Result<()> {
        let (above, mut edited) = (self.table(parent)?, self.edit_table(table)?);
        checks::expect_partitioned(&above)?;
        checks::check_table(&self.catalog, &above, &edited)?;
        checks::check_bound(&self.catalog, &above, &edited.name, &bound)?;
        if placement != PrimaryKeyPlacement::Empty {
            checks::check_constraints(&above, &edited)?;
        }
        if let PartitionBound::List(values) = &mut bound {
            let mut seen = std::collections::HashSet::new();
            values.retain(|value| seen.insert(encode(value)));
        }
        let bound = bound.try_map(|_, value| Result::Ok(encode(value)))?;
        edited.partition_of = Some(PartitionOf { parent, bound });
        self.put_table(edited);
        self.touch_relatives(table);
        for index in &above.indexes {
            self.clone_index(index.oid, table, placement)?;
        }
        for constraint in &above.constraints {
            let validated = constraint.validated || placement == PrimaryKeyPlacement::Empty;
            self.clone_constraint(
                &above,
                &crate::ConstraintDescriptor { validated, ..constraint.clone() },
                table,
            )?;
        }
        above.triggers.iter().try_for_each(|own| self.clone_trigger(parent, own, table, false))
    }

    /// The default partition beside a new partition must have none of its keys.
    pub(super) fn validate_default_partition(&mut self, new: Oid) -> Result<()> {
        let default =
            self.table(new)?.parent().and_then(|parent| self.catalog.default_partition(parent));
        if let Some(default) = default.filter(|default| *default != new) {
            self.validate_partition(default, true);
        }
        Ok(())
    }

    fn validate_partition(&mut self, table: Oid, is_default: bool) {
        let leaves = self.catalog.leaf_partitions(table).into_iter();
        self.update
            .validations
            .extend(leaves.map(|leaf| Validation::Partition { table: leaf.oid, is_default }));
    }

    /// Raises the version of each table that routes or accepts other rows when `partition` comes or goes, so that no
    /// writer goes on with its old descriptor.
    pub(super) fn touch_relatives(&mut self, partition: Oid) {
        let mut all: Vec<Oid> = self.catalog.ancestors(partition).map(|own| own.oid).collect();
        let Some(&parent) = all.first() else { return };
        for root in self.catalog.default_partition(parent).into_iter().chain([partition]) {
            all.extend(self.tree_oids(root));
        }
        for oid in all {
            self.edit_table(oid).into_iter().for_each(|table| self.put_table(table));
        }
    }

    /// Repeats a change of `table` on its direct partitions, unless the statement says ONLY.
    pub(super) fn in_partitions<T>(
        &mut self,
        table: Oid,
        mut repeat: impl FnMut(&mut Self, Oid) -> Result<T>,
    ) -> Result<()> {
        if self.is_only {
            return Ok(());
        }
        let was_recursing = std::mem::replace(&mut self.is_recursing, true);
        let result =
            self.partition_oids(table).into_iter().try_for_each(|own| repeat(self, own).map(drop));
        self.is_recursing = was_recursing;
        result
    }

    /// The same for its partitions or its descendants.
    pub(super) fn in_covered<T>(
        &mut self,
        table: Oid,
        mut repeat: impl FnMut(&mut Self, Oid) -> Result<T>,
    ) -> Result<()> {
        self.in_partitions(table, &mut repeat)?;
        self.in_descendants(table, repeat)
    }

    /// For a change that must also reach the partitions of `table`.
    pub(super) fn refuse_only(&self, table: Oid, message: impl Into<String>) -> Result<()> {
        match self.is_only && self.catalog.partitions_of(table).next().is_some() {
            true => Err(CatalogError::new("42P16", message)),
            false => Ok(()),
        }
    }

    /// For a change that a partition may only get from its parent. `parent` is the link of the changed object.
    pub(super) fn refuse_inherited(
        &self,
        parent: Option<Oid>,
        message: impl Into<String>,
    ) -> Result<()> {
        match parent.is_some() && !self.is_recursing {
            true => Err(CatalogError::new("42P16", message)),
            false => Ok(()),
        }
    }

    /// Refuses to `verb` a column that `table` inherits, or that it or one of its partitions is partitioned by.
    pub(super) fn refuse_partition_column(
        &self,
        table: &TableDescriptor,
        id: ColumnId,
        verb: &str,
    ) -> Result<()> {
        let name = table.column(id).map_or("", |column| &column.name);
        self.refuse_inherited(
            table.parent(),
            format!("cannot {verb} inherited column \"{name}\""),
        )?;
        let mut tree = self.catalog.partition_tree(table.oid).into_iter();
        let Some(keyed) = tree.find(|own| own.is_partitioned_by(table.column_in(id, own))) else {
            return Ok(());
        };
        let message = format!(
            "cannot {verb} column \"{name}\" because it is part of the partition key of relation \"{}\"",
            keyed.name
        );
        Err(CatalogError::new("42P16", message))
    }

    pub(super) fn partition_oids(&self, table: Oid) -> Vec<Oid> {
        self.catalog.partitions_of(table).map(|own| own.oid).collect()
    }

    pub(super) fn tree_oids(&self, table: Oid) -> Vec<Oid> {
        self.catalog.partition_tree(table).iter().map(|own| own.oid).collect()
    }
}

fn encode(value: &datum::Datum) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    datum::codec::write_datum(value, &mut bytes);
    (!value.is_null()).then_some(bytes)
}
