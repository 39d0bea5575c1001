//! Partition trees, and the routing of rows to partitions.
//!
//! ```text
//! children.rs  which partitions each table has
//! map.rs       the sorted bounds of one table's partitions, for routing and pruning
//! hash.rs      the hash of a key, which equals PostgreSQL's
//! ```

pub(super) mod children;
mod hash;
mod map;

pub(crate) use children::Partitions;
pub use hash::hash_key;
pub use map::{PartitionMap, RangePartition};

use crate::{
    Catalog, ConstraintDescriptor, ForeignKey, IndexDescriptor, Oid, Result, TableDescriptor,
};
use datum::Datum;
use sql_error::SqlError;
use std::sync::Arc;
use syntax::schema::PartitionBound;

impl Catalog {
    /// The identity of `column`. From version 18 on, a partition has that of its parent.
    pub fn identity_of(
        &self,
        table: &TableDescriptor,
        column: &crate::ColumnDescriptor,
        version: datum::PgVersion,
    ) -> Option<crate::Identity> {
        let is_shared = table.parent().is_some() && version == datum::PgVersion::V18;
        let shared =
            || self.ancestors(table.oid).find_map(|own| own.column_named(&column.name)?.1.identity);
        column.identity.or_else(|| is_shared.then(shared)?)
    }

    /// A table and the partitions at all levels below it, parents first.
    pub fn partition_tree(&self, table: Oid) -> Vec<&Arc<TableDescriptor>> {
        let mut all: Vec<_> = self.table(table).into_iter().collect();
        let mut at = 0;
        while let Some(oid) = all.get(at).map(|table| table.oid) {
            all.extend(self.partitions_of(oid));
            at += 1;
        }
        all
    }

    /// The tables that hold the rows of `table`: itself, unless it is partitioned.
    pub fn leaf_partitions(&self, table: Oid) -> Vec<&Arc<TableDescriptor>> {
        self.partition_tree(table).into_iter().filter(|own| !own.is_partitioned()).collect()
    }

    /// The parent of a partition, then that table's parent, and so on.
    pub fn ancestors(&self, table: Oid) -> impl Iterator<Item = &Arc<TableDescriptor>> {
        std::iter::successors(self.table(table), |own| self.table(own.parent()?)).skip(1)
    }

    /// # Errors
    /// XX001 if the table is no partition, or its bound is damaged.
    pub fn partition_bound(&self, partition: &TableDescriptor) -> Result<PartitionBound> {
        let damaged = || SqlError::corrupt_catalog(format_args!("bound of \"{}\"", partition.name));
        let link = partition.partition_of.as_ref().ok_or_else(damaged)?;
        let parent = self.table(link.parent).ok_or_else(damaged)?;
        link.bound.try_map(|at, value| {
            let Some(bytes) = value else { return Ok(Datum::Null) };
            let part = parent.partition_key_parts().get(at).ok_or_else(damaged)?;
            datum::codec::read_datum(&part.ty(parent).ty, bytes).map_err(|_| damaged())
        })
    }

    /// The index of `partition` that is `index`, or is cloned from it over any number of levels.
    pub fn partition_index<'a>(
        &self,
        index: Oid,
        partition: &'a TableDescriptor,
    ) -> Option<&'a IndexDescriptor> {
        partition.indexes.iter().find(|own| {
            let parent = |oid: &Oid| self.index(*oid)?.1.parent;
            std::iter::successors(Some(own.oid), parent).any(|oid| oid == index)
        })
    }

    /// The foreign keys that point at the ancestors of `partition`, each as if it pointed at the partition.
    pub fn referenced_through_ancestors(
        &self,
        partition: &TableDescriptor,
    ) -> Vec<(&Arc<TableDescriptor>, &ConstraintDescriptor, ForeignKey)> {
        let all = self.ancestors(partition.oid).flat_map(|own| self.referenced_by(own.oid));
        all.filter_map(|(holder, own, key)| {
            Some((holder, own, self.foreign_key_to(key, partition)?))
        })
        .collect()
    }

    /// A foreign key to a partitioned table, as if it pointed at one of that table's partitions.
    pub fn foreign_key_to(
        &self,
        key: &ForeignKey,
        partition: &TableDescriptor,
    ) -> Option<ForeignKey> {
        let referenced = self.table(key.referenced_table)?;
        let columns = key.referenced_columns.iter().map(|id| referenced.column_in(*id, partition));
        Some(ForeignKey {
            referenced_table: partition.oid,
            referenced_index: self.partition_index(key.referenced_index, partition)?.oid,
            referenced_columns: columns.collect(),
            ..key.clone()
        })
    }
}
