//! Statistics objects (CREATE STATISTICS), and the groups of columns that ANALYZE describes together.
//!
//! ```text
//! CREATE STATISTICS ON city, zip, state FROM t      (city, zip, state) (city, zip) (city, state) (zip, state)
//! CREATE INDEX ON t (a, b, c)                       (a, b) (a, b, c)
//! PRIMARY KEY (x, y, z)                             (x, y)
//! ```
//!
//! A whole unique key is no group: it has as many combinations as the table has rows, which the planner assumes anyway.

use crate::{ColumnId, IndexDescriptor, Oid, TableDescriptor};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;

/// The most groups of one table. Each costs ANALYZE one pass over its sample.
const GROUPS_MAX: usize = 32;
/// So many leading columns of an index form groups.
const INDEX_COLUMNS_MAX: usize = 4;

/// A part of its table's descriptor. Its owner is the table's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatisticsObject {
    pub oid: Oid,
    /// It need not be the table's.
    pub schema: Oid,
    pub name: String,
    /// Ascending, and at least two.
    pub columns: Vec<ColumnId>,
    /// Ascending, and never empty. They are only shown: ANALYZE computes the same for every group.
    pub kinds: Vec<StatisticsKind>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StatisticsKind {
    Distinct,
    Dependencies,
    CommonValues,
}

impl StatisticsKind {
    pub const ALL: [Self; 3] = [Self::Distinct, Self::Dependencies, Self::CommonValues];

    /// Its name in CREATE STATISTICS.
    pub fn word(self) -> &'static str {
        match self {
            Self::Distinct => "ndistinct",
            Self::Dependencies => "dependencies",
            Self::CommonValues => "mcv",
        }
    }
}

impl TableDescriptor {
    /// The groups to analyze, widest first, each in ascending order. If there are too many, statistics objects go before
    /// indexes, and indexes before the pairs within an object.
    pub fn column_groups(&self) -> Vec<Vec<ColumnId>> {
        let objects = self.statistics.iter().map(|own| own.columns.clone());
        let prefixes = self.valid_indexes().flat_map(|index| {
            (2..=grouped_columns(index)).map(move |count| {
                index.columns[..count].iter().map(|key| key.column).collect::<Vec<_>>()
            })
        });
        let pairs = self.statistics.iter().flat_map(|own| pairs_of(&own.columns));
        let mut groups: Vec<Vec<ColumnId>> = Vec::new();
        for mut group in objects.chain(prefixes).chain(pairs) {
            group.sort_unstable();
            group.dedup();
            if group.len() > 1 && groups.len() < GROUPS_MAX && !groups.contains(&group) {
                groups.push(group);
            }
        }
        groups.sort_by_key(|group| Reverse(group.len()));
        groups
    }

    /// Whether a statistics object or an index still covers a group of an earlier analysis.
    pub fn covers_column_group(&self, group: &[ColumnId]) -> bool {
        let in_object = |own: &StatisticsObject| group.iter().all(|id| own.columns.contains(id));
        let in_index = |index: &IndexDescriptor| {
            let leading = &index.columns[..grouped_columns(index)];
            group.iter().all(|id| leading.iter().any(|key| key.column == *id))
        };
        self.statistics.iter().any(in_object) || self.valid_indexes().any(in_index)
    }
}

/// How many of the leading columns of `index` form groups.
fn grouped_columns(index: &IndexDescriptor) -> usize {
    let is_key = (index.unique || index.primary) && index.predicate.is_none();
    let plain = index.columns.iter().take_while(|key| key.column != ColumnId::EXPRESSION).count();
    plain.min(index.columns.len().saturating_sub(usize::from(is_key))).min(INDEX_COLUMNS_MAX)
}

fn pairs_of(columns: &[ColumnId]) -> Vec<Vec<ColumnId>> {
    let mut pairs = Vec::new();
    for (at, first) in columns.iter().enumerate() {
        pairs.extend(columns[at + 1..].iter().map(|second| vec![*first, *second]));
    }
    pairs
}
