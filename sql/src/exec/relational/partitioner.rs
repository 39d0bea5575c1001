//! Deals rows out by a hash of their keys, to the nodes of a distributed plan or to the parts of a join that spills.
//!
//! The hash is our own because all nodes must agree on it, whatever processor they run on.

use super::stage::batch_of;
use crate::exec::vector::Exact;
use datafusion::arrow::array::{ArrayRef, UInt32Array};
use datafusion::arrow::compute::take_arrays;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::Result;
use datafusion::physical_expr::PhysicalExpr;
use std::sync::Arc;

pub(super) struct Partitioner {
    /// Equal values must have equal bytes.
    pub keys: Vec<Arc<dyn PhysicalExpr>>,
    pub count: usize,
    /// The rows of one part spread evenly under another seed.
    pub seed: u64,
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
        let mut hashes = vec![mixed(self.seed, 1); batch.num_rows()];
        for key in &self.keys {
            add_column(&key.evaluate(batch)?.into_array(batch.num_rows())?, &mut hashes)?;
        }
        let mut parts = vec![Vec::new(); self.count];
        for (row, hash) in (0..).zip(hashes) {
            parts[(((hash >> 32) * self.count as u64) >> 32) as usize].push(row);
        }
        Ok(parts)
    }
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
