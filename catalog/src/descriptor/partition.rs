//! Declarative partitions.
//!
//! A partitioned table has a [`PartitionKey`] and no rows. Each partition is a table of its own with a
//! [`PartitionOf`], and may be partitioned in turn. It has the columns of its parent, matched by name: their order and
//! ids may differ. It also has a clone of each index, constraint and row trigger of its parent, linked by `parent`.
//!
//! ```text
//! children.rs  which partitions each table has
//! map.rs       the sorted bounds of one table's partitions, for routing and pruning
//! hash.rs      the hash of a key, which equals PostgreSQL's
//! ```

mod children;
mod hash;
mod map;

pub(crate) use children::Partitions;
pub use hash::{HashVersion, hash_key};
pub use map::{PartitionMap, RangePartition};

use crate::{
    Catalog, CatalogError, ColumnId, ConstraintDescriptor, ForeignKey, IndexDescriptor,
    IndexExpression, Oid, Result, TableDescriptor,
};
use datum::{Collator, ColumnType, Datum};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
pub use syntax::schema::{PartitionBound, PartitionStrategy, RangeValue};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionKey {
    pub strategy: PartitionStrategy,
    pub parts: Vec<KeyPart>,
    /// Fixed when the table is created.
    #[serde(default, skip_serializing_if = "HashVersion::is_default")]
    pub hash_version: HashVersion,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPart {
    pub source: KeySource,
    /// The COLLATE clause.
    #[serde(with = "crate::collation::reference")]
    pub collation: Option<Oid>,
    /// What orders text. `None`: its bytes.
    pub collator: Option<Collator>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeySource {
    Column(ColumnId),
    Expression(IndexExpression),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionOf {
    pub parent: Oid,
    /// Values are encoded by `datum::codec`, NULL as `None`. [`Catalog::partition_bound`] decodes them.
    pub bound: PartitionBound<Option<Vec<u8>>>,
}

impl KeyPart {
    /// `table` is the partitioned table.
    pub fn ty<'a>(&'a self, table: &'a TableDescriptor) -> &'a ColumnType {
        match &self.source {
            KeySource::Column(id) => &table.column(*id).expect("key columns cannot be dropped").ty,
            KeySource::Expression(expression) => &expression.ty,
        }
    }

    /// The column that it is, or those that it is computed from.
    pub fn columns(&self) -> &[ColumnId] {
        match &self.source {
            KeySource::Column(id) => std::slice::from_ref(id),
            KeySource::Expression(expression) => &expression.columns,
        }
    }

    pub fn expression(&self) -> Option<&IndexExpression> {
        match &self.source {
            KeySource::Column(_) => None,
            KeySource::Expression(expression) => Some(expression),
        }
    }

    pub(crate) fn expression_mut(&mut self) -> Option<&mut IndexExpression> {
        match &mut self.source {
            KeySource::Column(_) => None,
            KeySource::Expression(expression) => Some(expression),
        }
    }
}

impl TableDescriptor {
    pub fn is_partitioned(&self) -> bool {
        self.partition_key.is_some()
    }

    /// The default unless it is partitioned by hash.
    pub fn hash_version(&self) -> HashVersion {
        self.partition_key.as_ref().map(|key| key.hash_version).unwrap_or_default()
    }

    /// Whether its partition key is, or is computed from, this column.
    pub fn is_partitioned_by(&self, column: ColumnId) -> bool {
        self.partition_key_parts().iter().any(|part| part.columns().contains(&column))
    }

    /// The table that it is a partition of.
    pub fn parent(&self) -> Option<Oid> {
        self.partition_of.as_ref().map(|link| link.parent)
    }

    /// Empty unless it is partitioned.
    pub fn partition_key_parts(&self) -> &[KeyPart] {
        self.partition_key.as_ref().map_or(&[], |key| &key.parts)
    }

    /// For each of its columns, the ordinal in `other`, which is a table of the same partition tree.
    pub fn ordinals_in(&self, other: &TableDescriptor) -> Vec<usize> {
        other.ordinals(self.columns.iter().map(|column| self.column_in(column.id, other)))
    }

    /// The id that one of its columns has in `other`, which is a table of the same partition tree.
    pub fn column_in(&self, id: ColumnId, other: &TableDescriptor) -> ColumnId {
        let Some(own) = self.column(id) else { return id };
        if other.column(id).is_some_and(|column| column.name == own.name) {
            return id;
        }
        other.column_named(&own.name).expect("a partition has the columns of its parent").1.id
    }
}

impl Catalog {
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
        let damaged = || CatalogError::corrupt(format_args!("bound of \"{}\"", partition.name));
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
