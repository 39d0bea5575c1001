//! Tables: columns, indexes, constraints.
//!
//! Columns are named by [`ColumnId`] wherever they are stored (index columns, constraint columns,
//! rows), since ids survive renames and drops; execution works with *ordinals*, positions in
//! `TableDescriptor::columns`. `ordinal` and the `*_ordinals` methods translate.

use super::collation::KeyCollation;
use super::inheritance::Inheritance;
use super::not_null::NotNullScope;
use super::partition::{PartitionKey, PartitionOf};
use super::policy::RowSecurity;
use super::publication::Publishing;
use super::statistics_object::StatisticsObject;
use super::trigger::TriggerDescriptor;
use crate::{BoundSql, IndexKind, Materialized, Oid, TableOptions};
use core_domain::TableId;
use datum::{ColumnType, SqlType};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use syntax::schema::{ForeignKeyAction, ForeignKeyMatch};

/// A column's number for life, counted from one: pg_attribute.attnum. Never reused in its table.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ColumnId(pub u16);

impl ColumnId {
    /// What the ACL of a system column is stored under: its negative `attnum`.
    pub fn of_system_column(name: &str) -> Option<Self> {
        let place = crate::SYSTEM_COLUMNS.iter().rev().position(|own| *own == name)?;
        Some(Self(u16::MAX - place as u16))
    }

    pub fn is_of_system_column(self) -> bool {
        usize::from(u16::MAX - self.0) < crate::SYSTEM_COLUMNS.len()
    }
}

/// An index's number within its table's keyspace. The rows themselves are index 1.
pub type IndexId = u32;

/// Where the rows are: `/table/<id>/1/<row key>`.
pub const ROWS_INDEX: IndexId = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    /// Where its keys are. TRUNCATE and rewrites give it a new one.
    pub id: TableId,
    /// Live columns in order of id; what `SELECT *` shows and what ordinals count.
    pub columns: Vec<ColumnDescriptor>,
    /// The id that the next added column gets.
    pub next_column: ColumnId,
    pub next_index: IndexId,
    /// The primary key's index too; `IndexDescriptor::id == ROWS_INDEX` if the rows are its entries.
    pub indexes: Vec<IndexDescriptor>,
    pub constraints: Vec<ConstraintDescriptor>,
    pub options: TableOptions,
    /// Counts this table's schema changes; part of plan-cache keys.
    pub version: u64,
    /// New hidden row ids must be at least this. A restored table has ids from another cluster's counter.
    #[serde(default, skip_serializing_if = "is_default")]
    pub row_id_min: i64,
    /// Of a materialized view, whose rows only REFRESH writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub materialized: Option<Materialized>,
    /// In the order of their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<TriggerDescriptor>,
    /// After DISABLE TRIGGER ALL: writes to this table neither check foreign keys nor run their actions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub foreign_keys_disabled: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub row_security: RowSecurity,
    /// Of a partitioned table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_key: Option<PartitionKey>,
    /// Of a partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_of: Option<PartitionOf>,
    /// What CREATE STATISTICS has defined.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub statistics: Vec<StatisticsObject>,
    #[serde(default, skip_serializing_if = "Inheritance::is_empty")]
    pub inheritance: Inheritance,
    #[serde(default, skip_serializing_if = "is_default")]
    pub publishing: Publishing,
    /// Of a typed table. From format 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of_type: Option<OfType>,
}

/// The composite type whose attributes are the columns of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfType(#[serde(with = "column_type_serde")] pub ColumnType);

datum::thread_safe!(TableDescriptor);

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Columns make up most of a stored catalog, so their empty fields are not stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnDescriptor {
    pub id: ColumnId,
    pub name: String,
    #[serde(with = "column_type_serde")]
    pub ty: ColumnType,
    pub not_null: bool,
    /// DEFAULT as SQL text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<BoundSql>,
    /// What rows written before `ADD COLUMN ... DEFAULT constant` read as: a value, encoded by
    /// `datum::codec`. Such rows are never rewritten.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(with = "core_domain::record::optional_bytes")]
    pub missing: Option<Vec<u8>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generated: Option<Generated>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Identity>,
    /// Sequences that `default` calls `nextval` on; `DROP SEQUENCE` looks here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub default_sequences: Vec<Oid>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(with = "crate::descriptor::collation::reference")]
    pub collation: Option<Oid>,
    /// The name that a statement gave to its NOT NULL constraint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_null_name: Option<String>,
    /// From format 9.
    #[serde(default, skip_serializing_if = "is_default")]
    pub not_null_scope: NotNullScope,
}

/// GENERATED ALWAYS AS (sql).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generated {
    pub sql: BoundSql,
    pub uses: Vec<ColumnId>,
    /// VIRTUAL. Its values are computed and stored like those of a STORED column.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_virtual: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// GENERATED ALWAYS rather than BY DEFAULT.
    pub always: bool,
    pub sequence: Oid,
}

#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct IndexDescriptor {
    pub oid: Oid,
    pub id: IndexId,
    pub name: String,
    pub unique: bool,
    pub primary: bool,
    /// UNIQUE NULLS NOT DISTINCT.
    pub nulls_not_distinct: bool,
    pub columns: Vec<IndexColumn>,
    /// INCLUDE columns.
    pub include: Vec<ColumnId>,
    /// Its entries have their values. An index that was built before format 9 lacks them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stores_include: bool,
    /// WHERE of a partial index, SQL text.
    pub predicate: Option<BoundSql>,
    /// The access method asked for. `kind` says what is stored.
    pub method: String,
    pub state: IndexState,
    /// One for each of `columns` that is [`ColumnId::EXPRESSION`], in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expressions: Vec<IndexExpression>,
    /// Those that are not their type's default, by position in `columns`. Those for patterns order text by its
    /// bytes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operator_classes: Vec<(usize, String)>,
    /// Of the keys that are not in the order of bytes, or have another collation than their column.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub collations: Vec<KeyCollation>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: IndexKind,
    /// For the index of an EXCLUDE constraint, the operator of each of `columns`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclusion: Vec<ExclusionOperator>,
    /// The index of the partitioned table that this one is attached to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<Oid>,
    /// It was created ON ONLY a partitioned table, and some partition has no index attached to it yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lacks_partitions: bool,
    /// `WITH (...)` as given, for dumps and schema tools.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<(String, String)>,
    /// For the index of a key WITHOUT OVERLAPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub temporal: Option<TemporalKey>,
    /// Its keys begin with one of so many shard numbers: see [`crate::keys`]. From format 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shards: Option<u8>,
}

/// A key WITHOUT OVERLAPS. It is stored and enforced as an exclusion constraint, with `&&` on its last column and `=` on
/// the others. Its index is neither `unique` nor `primary`, so only the system catalogs present it as a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TemporalKey {
    Primary,
    Unique,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExclusionOperator {
    Equal,
    NotEqual,
    Overlaps,
    Adjacent,
}

impl ExclusionOperator {
    pub fn sql(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::NotEqual => "<>",
            Self::Overlaps => "&&",
            Self::Adjacent => "-|-",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexExpression {
    /// SQL text over the table's columns.
    pub sql: BoundSql,
    #[serde(with = "column_type_serde")]
    pub ty: ColumnType,
    /// What `pg_attribute` calls it.
    pub name: String,
    pub columns: Vec<ColumnId>,
}

impl ColumnId {
    /// In an index, stands for the next of its expressions.
    pub const EXPRESSION: Self = Self(0);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexColumn {
    pub column: ColumnId,
    pub descending: bool,
    pub nulls_first: bool,
}

/// How far an index is built or dropped. Writers maintain it before readers may use it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum IndexState {
    /// Writers remove entries, and add none.
    DeleteOnly,
    /// Writers remove and add entries. Older rows may lack theirs.
    WriteOnly,
    #[default]
    Public,
    /// Public, but filled after the snapshot of the transaction that has this copy of the catalog. Never stored.
    NewerThanSnapshot,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConstraintDescriptor {
    pub oid: Oid,
    pub name: String,
    pub kind: ConstraintKind,
    /// False after ADD CONSTRAINT ... NOT VALID, and while it is not enforced.
    pub validated: bool,
    pub deferrable: bool,
    pub initially_deferred: bool,
    /// The constraint of the partitioned table that this one is cloned from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<Oid>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConstraintKind {
    /// OID of the index that enforces it.
    PrimaryKey {
        index: Oid,
    },
    Unique {
        index: Oid,
    },
    Check(CheckConstraint),
    ForeignKey(ForeignKey),
    /// The index has the operators.
    Exclusion {
        index: Oid,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckConstraint {
    /// SQL text over this table's columns, without the word CHECK.
    pub sql: BoundSql,
    pub columns: Vec<ColumnId>,
    /// The table's children do not get it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_inherit: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub not_enforced: bool,
    /// It stands for a NOT NULL constraint on its one column that is NOT VALID. Validation makes the column NOT NULL instead.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_not_null: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKey {
    /// Of the table that holds the constraint.
    pub columns: Vec<ColumnId>,
    pub referenced_table: Oid,
    /// In the order of `columns`.
    pub referenced_columns: Vec<ColumnId>,
    /// The unique index of the referenced table that answers look-ups.
    pub referenced_index: Oid,
    pub on_delete: ForeignKeyAction,
    pub on_update: ForeignKeyAction,
    pub match_type: ForeignKeyMatch,
    /// The list of ON DELETE SET NULL or SET DEFAULT, as positions in `columns`. Empty: all of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_on_delete: Vec<usize>,
    /// The last column is a PERIOD, and the referenced index is that of a key WITHOUT OVERLAPS.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_period: bool,
    /// Writes neither check it nor run its actions.
    #[serde(default, skip_serializing_if = "is_default")]
    pub not_enforced: bool,
}

impl ForeignKey {
    /// The columns in the list of ON DELETE SET NULL or SET DEFAULT.
    pub fn columns_set_on_delete(&self) -> Vec<ColumnId> {
        self.set_on_delete.iter().map(|at| self.columns[*at]).collect()
    }
}

/// What the rows of a table are keyed by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowKey<'a> {
    /// The primary key's columns.
    PrimaryKey(&'a IndexDescriptor),
    /// A hidden int8, unique in the table, that no column shows.
    Hidden,
}

impl TableDescriptor {
    pub fn ordinal(&self, column: ColumnId) -> Option<usize> {
        // Without dropped columns the ordinal is the id less one; look there first.
        let guess = usize::from(column.0).wrapping_sub(1);
        match self.columns.get(guess) {
            Some(c) if c.id == column => Some(guess),
            _ => self.columns.binary_search_by_key(&column, |c| c.id).ok(),
        }
    }

    /// Ordinals of columns that a descriptor of this table names.
    pub fn ordinals(&self, columns: impl IntoIterator<Item = ColumnId>) -> Vec<usize> {
        columns
            .into_iter()
            .map(|c| self.ordinal(c).expect("a descriptor names only live columns of its table"))
            .collect()
    }

    pub fn column(&self, id: ColumnId) -> Option<&ColumnDescriptor> {
        self.ordinal(id).map(|at| &self.columns[at])
    }

    pub fn column_named(&self, name: &str) -> Option<(usize, &ColumnDescriptor)> {
        self.columns.iter().enumerate().find(|(_, c)| c.name == name)
    }

    pub fn row_key(&self) -> RowKey<'_> {
        match self.indexes.iter().find(|i| i.id == ROWS_INDEX) {
            Some(index) => RowKey::PrimaryKey(index),
            None => RowKey::Hidden,
        }
    }

    /// Ordinals of the columns that rows are keyed by, in key order; empty for a hidden row id.
    pub fn row_key_ordinals(&self) -> Vec<usize> {
        match self.row_key() {
            RowKey::PrimaryKey(index) => self.index_ordinals(index),
            RowKey::Hidden => Vec::new(),
        }
    }

    /// Ordinals of the columns that a foreign key may refer to: who changes one of them changes the row's keys.
    pub fn key_ordinals(&self) -> Vec<usize> {
        let whole = self.unique_indexes().filter(|index| index.is_plain());
        let temporal = self.indexes.iter().filter(|index| index.temporal.is_some());
        let unique = whole.chain(temporal).flat_map(|index| self.index_ordinals(index));
        self.row_key_ordinals().into_iter().chain(unique).collect()
    }

    pub fn primary_index(&self) -> Option<&IndexDescriptor> {
        self.indexes.iter().find(|i| i.primary)
    }

    /// Whether this descriptor also reads what was written by `earlier`, one of the same table: since then columns,
    /// indexes and constraints have at most been dropped.
    pub fn reads_rows_of(&self, earlier: &TableDescriptor) -> bool {
        self.id == earlier.id
            && self.columns.iter().all(|column| earlier.columns.contains(column))
            && self.valid_indexes().all(|index| earlier.indexes.contains(index))
            && self.constraints.iter().all(|constraint| earlier.constraints.contains(constraint))
    }

    /// Ordinals of the primary key as SQL sees it, wherever it is stored.
    pub fn primary_key_ordinals(&self) -> Vec<usize> {
        self.primary_index().map(|i| self.index_ordinals(i)).unwrap_or_default()
    }

    /// The indexes that hold entries of their own: all except the one the rows are stored in.
    pub fn secondary_indexes(&self) -> impl Iterator<Item = &IndexDescriptor> {
        self.indexes.iter().filter(|i| i.id != ROWS_INDEX)
    }

    /// All but those that are being built or dropped.
    pub fn valid_indexes(&self) -> impl Iterator<Item = &IndexDescriptor> {
        self.indexes.iter().filter(|i| i.is_valid())
    }

    /// An index that is being built or dropped.
    pub fn invalid_index(&self) -> Option<&IndexDescriptor> {
        self.indexes.iter().find(|i| !i.is_valid())
    }

    /// The indexes that can tell a duplicate, primary key first.
    pub fn unique_indexes(&self) -> impl Iterator<Item = &IndexDescriptor> {
        let primary = self.indexes.iter().filter(|i| i.primary);
        let all = primary.chain(self.valid_indexes().filter(|i| i.unique && !i.primary));
        all.filter(|i| !i.lacks_partitions)
    }

    /// Expressions are numbered from [`first_expression`](Self::first_expression) on.
    pub fn index_ordinals(&self, index: &IndexDescriptor) -> Vec<usize> {
        let mut expressions = self.first_expression()..;
        let ordinal = |key: &IndexColumn| self.ordinal(key.column).or_else(|| expressions.next());
        index.columns.iter().filter_map(ordinal).collect()
    }

    /// Of the INCLUDE columns whose values the entries of `index` have.
    pub fn included_ordinals(&self, index: &IndexDescriptor) -> Vec<usize> {
        match index.stores_include && index.id != ROWS_INDEX {
            true => self.ordinals(index.include.iter().copied()),
            false => Vec::new(),
        }
    }

    /// The ordinal after that of the hidden row id.
    pub fn first_expression(&self) -> usize {
        self.columns.len() + 1
    }

    /// The table with a column for the hidden row id and one for each expression of `index`, named by its text.
    /// In it, that index is on plain columns.
    pub fn with_keys_of(&self, index: &IndexDescriptor) -> Cow<'_, Self> {
        if index.expressions.is_empty() {
            return Cow::Borrowed(self);
        }
        let mut table = self.clone();
        let row_id = (String::new(), ColumnType::plain(SqlType::Int8));
        let keys = index.expressions.iter().map(|key| (key.sql.to_string(), key.ty.clone()));
        // The highest ids, which no table reaches.
        let ids = u16::MAX - index.expressions.len() as u16..=u16::MAX;
        table.columns.extend(std::iter::once(row_id).chain(keys).zip(ids.clone()).map(
            |((name, ty), id)| ColumnDescriptor {
                id: ColumnId(id),
                name,
                ty,
                not_null: false,
                default: None,
                missing: None,
                generated: None,
                identity: None,
                default_sequences: Vec::new(),
                collation: None,
                not_null_name: None,
                not_null_scope: crate::NotNullScope::Plain,
            },
        ));
        for own in table.indexes.iter_mut().filter(|own| own.id == index.id) {
            let keys = own.columns.iter_mut().filter(|key| key.column == ColumnId::EXPRESSION);
            keys.zip(ids.clone().skip(1)).for_each(|(key, id)| key.column = ColumnId(id));
            own.expressions.clear();
        }
        Cow::Owned(table)
    }

    /// The name and the type of each key of an index.
    pub fn index_keys<'a>(&'a self, index: &'a IndexDescriptor) -> Vec<(&'a str, &'a ColumnType)> {
        let key = |ordinal: usize| match ordinal.checked_sub(self.first_expression()) {
            Some(at) => (index.expressions[at].name.as_str(), &index.expressions[at].ty),
            None => (self.columns[ordinal].name.as_str(), &self.columns[ordinal].ty),
        };
        self.index_ordinals(index).into_iter().map(key).collect()
    }

    /// The types of its columns and of the expressions in its indexes and partition key.
    pub fn types(&self) -> impl Iterator<Item = &ColumnType> {
        let keys = self.indexes.iter().flat_map(|index| &index.expressions).map(|key| &key.ty);
        let parts =
            self.partition_key_parts().iter().filter_map(|part| Some(&part.expression()?.ty));
        let of = self.of_type.iter().map(|own| &own.0);
        self.columns.iter().map(|column| &column.ty).chain(keys).chain(parts).chain(of)
    }

    pub fn types_mut(&mut self) -> impl Iterator<Item = &mut ColumnType> {
        let keys =
            self.indexes.iter_mut().flat_map(|index| &mut index.expressions).map(|key| &mut key.ty);
        let parts = self.partition_key.iter_mut().flat_map(|key| &mut key.parts);
        let parts = parts.filter_map(|part| Some(&mut part.expression_mut()?.ty));
        let of = self.of_type.iter_mut().map(|own| &mut own.0);
        self.columns.iter_mut().map(|column| &mut column.ty).chain(keys).chain(parts).chain(of)
    }

    pub fn index(&self, oid: Oid) -> Option<&IndexDescriptor> {
        self.indexes.iter().find(|i| i.oid == oid)
    }

    pub fn index_by_id(&self, id: IndexId) -> Option<&IndexDescriptor> {
        self.indexes.iter().find(|i| i.id == id)
    }

    pub fn constraint_named(&self, name: &str) -> Option<&ConstraintDescriptor> {
        self.constraints.iter().find(|c| c.name == name)
    }

    pub fn constraint(&self, oid: Oid) -> Option<&ConstraintDescriptor> {
        self.constraints.iter().find(|c| c.oid == oid)
    }

    /// The PRIMARY KEY, UNIQUE or EXCLUDE constraint that `index` enforces.
    pub fn constraint_of_index(&self, index: Oid) -> Option<&ConstraintDescriptor> {
        self.constraints.iter().find(|c| c.index() == Some(index))
    }

    pub fn checks(&self) -> impl Iterator<Item = (&ConstraintDescriptor, &CheckConstraint)> {
        self.constraints.iter().filter_map(|c| match &c.kind {
            ConstraintKind::Check(check) => Some((c, check)),
            ConstraintKind::PrimaryKey { .. }
            | ConstraintKind::Unique { .. }
            | ConstraintKind::Exclusion { .. }
            | ConstraintKind::ForeignKey(_) => None,
        })
    }

    /// Foreign keys that this table holds. Those pointing at it: `Catalog::referenced_by`.
    pub fn foreign_keys(&self) -> impl Iterator<Item = (&ConstraintDescriptor, &ForeignKey)> {
        self.constraints.iter().filter_map(|c| match &c.kind {
            ConstraintKind::ForeignKey(key) => Some((c, key)),
            ConstraintKind::PrimaryKey { .. }
            | ConstraintKind::Unique { .. }
            | ConstraintKind::Exclusion { .. }
            | ConstraintKind::Check(_) => None,
        })
    }

    /// The foreign keys that writes to this table must obey.
    pub fn enforced_foreign_keys(
        &self,
    ) -> impl Iterator<Item = (&ConstraintDescriptor, &ForeignKey)> {
        self.foreign_keys().filter(|(_, key)| !key.not_enforced)
    }
}

impl ColumnDescriptor {
    pub fn is_virtual(&self) -> bool {
        self.generated.as_ref().is_some_and(|own| own.is_virtual)
    }
}

impl IndexDescriptor {
    /// `pg_index.indisprimary`. Unlike `primary`, it includes a key WITHOUT OVERLAPS.
    pub fn is_declared_primary(&self) -> bool {
        self.primary || self.temporal == Some(TemporalKey::Primary)
    }

    /// `pg_index.indisunique`. Unlike `unique`, it includes a key WITHOUT OVERLAPS.
    pub fn is_declared_unique(&self) -> bool {
        self.unique || self.temporal.is_some()
    }

    pub fn key_collation(&self, at: usize) -> Option<&KeyCollation> {
        self.collations.iter().find(|own| own.at == at)
    }

    /// What orders the key at this position; `None`: its bytes.
    pub fn collator(&self, at: usize) -> Option<&datum::Collator> {
        self.key_collation(at)?.collator.as_ref()
    }

    /// `pg_index.indisvalid`: it is not being built or dropped, so no current row lacks its entry.
    pub fn is_valid(&self) -> bool {
        matches!(self.state, IndexState::Public | IndexState::NewerThanSnapshot)
    }

    /// It has an entry for every row, made of columns alone.
    pub fn is_plain(&self) -> bool {
        self.predicate.is_none() && self.expressions.is_empty()
    }

    /// The columns that its keys are, or are computed from.
    pub fn key_columns(&self) -> impl Iterator<Item = ColumnId> {
        let plain =
            self.columns.iter().map(|key| key.column).filter(|id| *id != ColumnId::EXPRESSION);
        plain.chain(self.expressions.iter().flat_map(|key| key.columns.iter().copied()))
    }
}

impl ConstraintKind {
    pub fn is_enforced(&self) -> bool {
        match self {
            Self::Check(check) => !check.not_enforced,
            Self::ForeignKey(key) => !key.not_enforced,
            Self::PrimaryKey { .. } | Self::Unique { .. } | Self::Exclusion { .. } => true,
        }
    }
}

impl ConstraintDescriptor {
    /// The index behind a PRIMARY KEY, UNIQUE or EXCLUDE constraint.
    pub fn index(&self) -> Option<Oid> {
        match &self.kind {
            ConstraintKind::PrimaryKey { index }
            | ConstraintKind::Unique { index }
            | ConstraintKind::Exclusion { index } => Some(*index),
            ConstraintKind::Check(_) | ConstraintKind::ForeignKey(_) => None,
        }
    }
}

/// Types are stored as PostgreSQL's type OID and typmod: stable whatever our enum looks like.
pub(crate) mod column_type_serde {
    use super::{ColumnType, SqlType};
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    pub fn serialize<S: Serializer>(ty: &ColumnType, to: S) -> Result<S::Ok, S::Error> {
        (ty.oid(), ty.declared_typmod()).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<ColumnType, D::Error> {
        let (oid, typmod) = <(u32, i32)>::deserialize(from)?;
        if oid >= crate::FIRST_NORMAL_OID {
            return Ok(crate::descriptor::types::unlinked(oid));
        }
        let ty = SqlType::from_oid(oid)
            .ok_or_else(|| D::Error::custom(format_args!("unknown type OID {oid}")))?;
        Ok(ColumnType::new(ty, typmod))
    }
}
