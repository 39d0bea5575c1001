//! Declarative partitions.
//!
//! A partitioned table has a [`PartitionKey`] and no rows. Each partition is a table of its own with a
//! [`PartitionOf`], and may be partitioned in turn. It has the columns of its parent, matched by name: their order and
//! ids may differ. It also has a clone of each index, constraint and row trigger of its parent, linked by `parent`.

use crate::{ColumnId, IndexExpression, Oid, TableDescriptor};
use datum::{Collator, ColumnType, SqlType};
use serde::{Deserialize, Serialize};
use syntax::schema::{PartitionBound, PartitionStrategy};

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
    #[serde(with = "crate::descriptor::collation::reference")]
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

/// Which types hash as in PostgreSQL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HashVersion {
    /// Numbers, OIDs, text, `bytea`, `uuid`, `pg_lsn`, booleans, dates, `time` and timestamps.
    #[default]
    Scalars,
    /// All that PostgreSQL can hash, except enums. From format 8.
    Composites,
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

impl HashVersion {
    /// The oldest version that hashes as much of `ty` as the newest does.
    pub fn needed_by(ty: &SqlType) -> Self {
        use SqlType as T;
        match ty {
            T::Char | T::Timetz | T::Interval | T::Inet | T::Cidr | T::Macaddr => Self::Composites,
            T::Citext | T::Hstore | T::Jsonb | T::Range(_) => Self::Composites,
            T::Macaddr8 | T::Multirange(_) | T::Ltree | T::Cube | T::Earth => Self::Composites,
            T::Array(_) | T::Int2Vector | T::OidVector | T::Vector(_) => Self::Composites,
            _ if ty.is_record() => Self::Composites,
            _ => Self::Scalars,
        }
    }

    /// Whether a value of `ty` has the same hash in a table that a dump creates, here or in PostgreSQL.
    pub fn survives_dump(self, ty: &ColumnType) -> bool {
        if self == Self::Scalars && Self::needed_by(&ty.ty) != self {
            return false;
        }
        match (ty.element(), ty.ty.composite()) {
            (Some(element), _) => self.survives_dump(&element),
            (None, Some(composite)) => composite.fields.iter().all(|own| self.survives_dump(own)),
            (None, None) => {
                !ty.ty.is_enum()
                    && !matches!(
                        ty.ty,
                        SqlType::Ltree | SqlType::Cube | SqlType::Earth | SqlType::Vector(_)
                    )
            }
        }
    }

    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
