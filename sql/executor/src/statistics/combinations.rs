//! The statistics of a group of columns, from the combinations of values in a sample.
//!
//! The methods are those for one column (`summary.rs`). A combination is represented by its 64-bit hash, so a group takes
//! 16 bytes for each sampled row however wide its values are. Only the common combinations are decoded again.

use super::summary::{ENTRIES_MAX, estimate_distinct, significant};
use catalog::ColumnId;
use catalog::statistics::GroupStatistics;
use datum::Datum;
use sql_error::SqlResult;
use std::cmp::Reverse;

/// What a sample holds of one group.
#[derive(Default)]
pub(super) struct GroupSample {
    /// The hash of each combination without a NULL or a wide value, and the number of its row in the sample.
    pub hashes: Vec<(u64, usize)>,
    /// Rows with a NULL in any of the columns.
    pub nulls: usize,
    /// Other rows with a value that was too wide to be kept. Each counts as different from all others.
    pub wide: usize,
}

impl GroupSample {
    /// The sample has at least one row. `values_of` decodes the combination in a row. The common combinations may take
    /// `list_bytes_max` of memory.
    ///
    /// # Errors
    /// That of `values_of`.
    pub fn summarize(
        mut self,
        columns: Vec<ColumnId>,
        table_rows: f64,
        list_bytes_max: usize,
        values_of: impl Fn(usize) -> SqlResult<Vec<Datum>>,
    ) -> SqlResult<GroupStatistics> {
        let present = (self.hashes.len() + self.wide) as f64;
        let sampled = present + self.nulls as f64;
        let null_fraction = self.nulls as f64 / sampled;
        if self.hashes.is_empty() && self.wide == 0 {
            return Ok(GroupStatistics {
                columns,
                null_fraction,
                distinct: 0.0,
                common: Vec::new(),
            });
        }
        self.hashes.sort_unstable();
        let runs = self.hashes.chunk_by(|a, b| a.0 == b.0);
        // The size of each run of equal combinations, and its first row.
        let mut runs: Vec<(usize, usize)> = runs.map(|run| (run.len(), run[0].1)).collect();
        let seen = runs.len() + self.wide;
        runs.retain(|(count, _)| *count > 1);
        let in_table = (table_rows * present / sampled).round();
        let distinct = estimate_distinct(seen, seen - runs.len(), present, in_table);

        let is_whole_domain = runs.len() == seen && seen <= ENTRIES_MAX;
        runs.sort_unstable_by_key(|(count, row)| (Reverse(*count), *row));
        runs.truncate(ENTRIES_MAX);
        if !is_whole_domain && sampled < table_rows {
            let counts: Vec<f64> = runs.iter().map(|(count, _)| *count as f64).collect();
            runs.truncate(significant(&counts, null_fraction, distinct, sampled, table_rows));
        }
        let (mut common, mut bytes) = (Vec::new(), 0);
        for (count, row) in runs {
            let values = values_of(row)?;
            bytes += values.iter().map(Datum::size_bytes).sum::<usize>();
            if bytes > list_bytes_max {
                break;
            }
            common.push((values, count as f64 / sampled));
        }
        Ok(GroupStatistics { columns, null_fraction, distinct, common })
    }
}
