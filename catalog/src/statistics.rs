//! What sampling has found out about a table's rows. The planner estimates with it; no result depends on it.

use crate::table::ColumnId;
use datum::Datum;

#[derive(Clone, Debug, Default)]
pub struct TableStatistics {
    pub rows: f64,
    /// A column that was added or changed after the sample was taken has no entry.
    pub columns: Vec<ColumnStatistics>,
}

/// Values have the column's type. Fractions are of all rows of the table.
#[derive(Clone, Debug)]
pub struct ColumnStatistics {
    pub column: ColumnId,
    pub null_fraction: f64,
    /// The number of distinct values other than NULL; zero if the type has no equality.
    pub distinct: f64,
    /// The average stored size of a value that is not NULL.
    pub bytes: f64,
    /// The most common values with their fractions, most common first.
    pub common: Vec<(Datum, f64)>,
    /// Ascending bounds of buckets that hold equally many of the other values. Empty, or at least two.
    pub histogram: Vec<Datum>,
}

impl TableStatistics {
    pub fn column(&self, id: ColumnId) -> Option<&ColumnStatistics> {
        self.columns.iter().find(|column| column.column == id)
    }
}
