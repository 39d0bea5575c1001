//! Deals rows out by their keys, to the nodes of a distributed plan or to the parts of a join that spills.
//!
//! The hash is our own because all nodes must agree on it, whatever processor they run on.

use super::stage::batch_of;
use crate::kernels::Exact;
use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::take_arrays;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, SortField};
use datafusion_common::{Result, internal_datafusion_err};
use datafusion_physical_expr::PhysicalExpr;
use std::sync::Arc;

pub(super) struct Partitioner {
    /// Equal values must have equal bytes.
    pub keys: Vec<Arc<dyn PhysicalExpr>>,
    pub count: usize,
    pub rule: Rule,
}

pub(super) enum Rule {
    /// The rows of one part spread evenly under another seed.
    Hash { seed: u64 },
    /// For one integer key: ascending intervals, each with its first value and its part. The first also takes NULL.
    Intervals(Vec<(i64, usize)>),
}

impl Partitioner {
    /// The parts that get rows of `batch`, each with its number.
    pub fn split(&self, batch: &RecordBatch) -> Result<Vec<(usize, RecordBatch)>> {
        if self.count == 1 {
            return Ok(vec![(0, batch.clone())]);
        }
        let parts = self.rows_by_part(batch)?.into_iter().enumerate();
        let parts = parts.filter(|(_, rows)| !rows.is_empty());
        parts.map(|(part, rows)| Ok((part, taken(batch, rows)?))).collect()
    }

    pub fn only(&self, batch: &RecordBatch, part: usize) -> Result<RecordBatch> {
        taken(batch, self.rows_by_part(batch)?.swap_remove(part))
    }

    fn rows_by_part(&self, batch: &RecordBatch) -> Result<Vec<Vec<u32>>> {
        let count = batch.num_rows();
        let mut keys = self.keys.iter().map(|key| key.evaluate(batch)?.into_array(count));
        let even_share = count / self.count + count / 16;
        let mut parts = Vec::from_iter((0..self.count).map(|_| Vec::with_capacity(even_share)));
        match &self.rule {
            Rule::Hash { seed } => {
                let mut hashes = vec![mixed(*seed, 1); count];
                keys.try_for_each(|values| add_column(&values?, &mut hashes))?;
                for (row, hash) in (0..).zip(hashes) {
                    parts[(((hash >> 32) * self.count as u64) >> 32) as usize].push(row);
                }
            }
            Rule::Intervals(intervals) => {
                let values = keys.next().transpose()?.and_then(|values| Exact::of(&values));
                let Exact { values, nulls, .. } =
                    values.ok_or_else(|| internal_datafusion_err!("a key is not an integer"))?;
                for (row, value) in values.iter().enumerate() {
                    let is_null = nulls.as_ref().is_some_and(|nulls| nulls.is_null(row));
                    let part = part_of(if is_null { i64::MIN } else { *value }, intervals);
                    parts[part].push(row as u32);
                }
            }
        }
        Ok(parts)
    }
}

fn part_of(value: i64, intervals: &[(i64, usize)]) -> usize {
    let after = intervals.partition_point(|(first, _)| *first <= value);
    intervals.get(after.saturating_sub(1)).map_or(0, |(_, part)| *part)
}

fn taken(batch: &RecordBatch, rows: Vec<u32>) -> Result<RecordBatch> {
    let rows = UInt32Array::from(rows);
    batch_of(&batch.schema(), take_arrays(batch.columns(), &rows, None)?, rows.len())
}

fn add_column(values: &ArrayRef, hashes: &mut [u64]) -> Result<()> {
    if values.data_type().is_signed_integer()
        && let Some(Exact { values, nulls, .. }) = Exact::of(values)
    {
        for (row, hash) in hashes.iter_mut().enumerate() {
            let is_null = nulls.as_ref().is_some_and(|nulls| nulls.is_null(row));
            *hash = mixed(*hash, if is_null { 0 } else { values[row].cast_unsigned() });
        }
        return Ok(());
    }
    let converter = RowConverter::new(vec![SortField::new(values.data_type().clone())])?;
    let rows = converter.convert_columns(std::slice::from_ref(values))?;
    for (row, hash) in rows.iter().zip(hashes) {
        for chunk in row.data().chunks(8) {
            *hash = mixed(*hash, chunk.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)));
        }
    }
    Ok(())
}

/// The finalizer of SplitMix64.
fn mixed(hash: u64, word: u64) -> u64 {
    let mut bits = hash.wrapping_add(word).wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
