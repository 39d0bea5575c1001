//! How a table's rows are found: by which index, and in which parts of it.
//!
//! `a IN (1, 2) AND b > $1` on an index `(a, b, c)` is
//! `KeyRange { prefix: [OneOf([1, 2])], bounds: [Compare(Gt, $1)] }`, which is two spans of keys once `$1` is known.
//!
//! Key expressions read no column of the table. They are constants, parameters and stable functions of these; in a
//! lookup join they also read the left row. Their type may differ from the key column's: see `access::spans`.

pub mod entries;
pub mod inverted;
pub mod nearest;
pub mod shard_merge;
pub mod spans;

use catalog::table::ROWS_INDEX;
use catalog::{IndexId, TableDescriptor};
use datum::Datum;
use expr::{Comparison, Expr};
use inverted::InvertedScan;
use nearest::NearestScan;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Access {
    /// Rows computed from nothing: `SELECT 1`, `VALUES`. Only in an `OltpPlan`.
    Values(Vec<Vec<Expr>>),
    /// The row with this primary key, all columns given.
    PkGet { key: Vec<Expr> },
    /// Parts of one index, in its order; of a sharded one only with `merges_shards`. `covering`: the entries of this secondary index hold every column that is
    /// read, so the rows are not fetched.
    Index { range: KeyRange, covering: bool },
    /// The rows that any of the ranges finds, each once, in the order of their row keys.
    Union(Vec<KeyRange>),
    /// The rows that a search of inverted indexes finds, in the same order.
    #[serde(skip)]
    Inverted(Box<InvertedScan>),
    /// The rows of a vector index, roughly in the order of their distances.
    #[serde(skip)]
    Nearest(Box<NearestScan>),
}

impl Access {
    pub fn full_scan() -> Self {
        Access::Index { range: KeyRange::all(ROWS_INDEX), covering: false }
    }

    /// Whether it reads the rows themselves, by their keys.
    pub fn is_by_row_key(&self) -> bool {
        matches!(self, Access::Index { range, .. } if range.index == ROWS_INDEX)
    }

    /// Whether it names at most one key.
    pub fn is_point(&self) -> bool {
        let is_single = |part: &KeyPart| matches!(part, KeyPart::Equal(_));
        match self {
            Access::PkGet { .. } => true,
            Access::Index { range, .. } => range.is_unique && range.prefix.iter().all(is_single),
            Access::Values(_) | Access::Union(_) | Access::Inverted(_) | Access::Nearest(_) => {
                false
            }
        }
    }

    /// How many keys or spans it names at most.
    pub fn spans_max(&self) -> usize {
        let of_range = |range: &KeyRange| {
            range.prefix.iter().map(KeyPart::count).fold(1, usize::saturating_mul)
        };
        match self {
            Access::Values(_) | Access::PkGet { .. } => 1,
            Access::Index { range, .. } => of_range(range),
            Access::Union(ranges) => ranges.iter().map(of_range).fold(0, usize::saturating_add),
            Access::Inverted(_) | Access::Nearest(_) => usize::MAX,
        }
    }

    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match self {
            Access::Values(rows) => rows.iter_mut().flatten().collect(),
            Access::PkGet { key } => key.iter_mut().collect(),
            Access::Index { range, .. } => range.exprs_mut(),
            Access::Union(ranges) => ranges.iter_mut().flat_map(KeyRange::exprs_mut).collect(),
            Access::Inverted(scan) => scan.search.values_mut(),
            Access::Nearest(scan) => scan.values_mut(),
        }
    }
}

/// The entries whose leading columns match `prefix` and whose next column is within all `bounds`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyRange {
    /// `ROWS_INDEX` for the rows themselves, also in a table without a primary key.
    pub index: IndexId,
    pub prefix: Vec<KeyPart>,
    /// Any bound excludes the NULLs of its column.
    pub bounds: Vec<KeyBound>,
    /// `prefix` gives a value for every column of a unique index: each combination is one key.
    pub is_unique: bool,
    /// The index is read from its end to its start.
    pub reverse: bool,
    /// The index is sharded, and the reader relies on its order.
    pub merges_shards: bool,
}

impl KeyRange {
    pub fn all(index: IndexId) -> Self {
        let (prefix, bounds) = (Vec::new(), Vec::new());
        Self { index, prefix, bounds, is_unique: false, reverse: false, merges_shards: false }
    }

    pub fn is_everything(&self) -> bool {
        self.prefix.is_empty() && self.bounds.is_empty()
    }

    /// How many spans it reads side by side for each combination of values. One if it names a whole key, or all rows in any order.
    pub fn shards_read(&self, table: &TableDescriptor) -> u8 {
        let Some(index) = table.index_by_id(self.index) else { return 1 };
        let skips = matches!(self.prefix.first(), Some(KeyPart::Skip(_)));
        let names_key = self.prefix.len() == index.columns.len() && !skips;
        let is_sequential = self.index == ROWS_INDEX && self.is_everything() && !self.merges_shards;
        index.shards.filter(|_| !names_key && !is_sequential).unwrap_or(1)
    }

    fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        let mut all = Vec::new();
        for part in &mut self.prefix {
            match part {
                KeyPart::Equal(expr) | KeyPart::AnyOf(expr) => all.push(expr),
                KeyPart::OneOf(exprs) => all.extend(exprs),
                KeyPart::IsNull | KeyPart::Skip(_) => {}
            }
        }
        for bound in &mut self.bounds {
            match bound {
                KeyBound::Compare(_, expr) | KeyBound::Prefix(_, expr) => all.push(expr),
                KeyBound::Row(_, exprs) => all.extend(exprs),
                KeyBound::NotNull => {}
            }
        }
        all
    }
}

/// The values of one leading column. A NULL value matches nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum KeyPart {
    Equal(Expr),
    /// `IN (1, $1)`.
    OneOf(Vec<Expr>),
    /// `= ANY(array)`.
    AnyOf(Expr),
    IsNull,
    /// Any value of the first column: a skip scan. The rest of the range narrows the entries with one of these common values. All
    /// other entries are read too, so the range holds more rows than its conditions do.
    Skip(Arc<[Datum]>),
}

impl KeyPart {
    /// How many values it has; an array may have any number.
    pub fn count(&self) -> usize {
        match self {
            KeyPart::Equal(_) | KeyPart::IsNull => 1,
            KeyPart::OneOf(values) => values.len(),
            KeyPart::AnyOf(_) => usize::MAX,
            // Each gap counts too.
            KeyPart::Skip(common) => 2 * common.len() + 1,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum KeyBound {
    /// `column <op> value`.
    Compare(Comparison, Expr),
    /// `(column, the next ones) <op> (values)`, where the columns have one direction in the index.
    Row(Comparison, Vec<Expr>),
    /// The column starts with the fixed prefix of a pattern.
    Prefix(PatternKind, Expr),
    NotNull,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PatternKind {
    Like,
    Regex,
    /// `starts_with` and `^@`: the whole text is the prefix.
    Literal,
}

impl Access {
    /// Whether it reads all rows of the table in the order in which they are stored, which the column cache can do.
    pub fn is_whole_table(&self) -> bool {
        self.is_by_row_key()
            && matches!(self, Self::Index { range, .. } if range.is_everything() && !range.reverse && !range.merges_shards)
    }
}
