//! Hands the new keys of a table to the transaction, in chunks.
//!
//! They should come in key order. Then each part of the transaction goes to one range, the leader's check for duplicates is one seek,
//! and the replicas ingest the part as a file.

use super::sorter::{Merge, Run};
use core_domain::PackedRows;
use executor::execution::ExecContext;
use executor::table_code::TableCode;
use executor::write::violation;
use sql_error::SqlResult;
use system_tables::ChangePhase;

/// The first chunk is large enough to be written without a lock for each key.
const FIRST_CHUNK_BYTES: usize = 1 << 20;
const CHUNK_BYTES: usize = 128 << 10;

pub(super) struct Loader<'a> {
    code: &'a TableCode,
    ctx: &'a ExecContext,
    chunk: PackedRows,
    bytes_max: usize,
}

impl<'a> Loader<'a> {
    pub fn new(code: &'a TableCode, ctx: &'a ExecContext) -> Self {
        Self { code, ctx, chunk: PackedRows::default(), bytes_max: FIRST_CHUNK_BYTES }
    }

    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        self.chunk.push(key, value);
    }

    pub fn is_full(&self) -> bool {
        self.chunk.bytes() >= self.bytes_max
    }

    /// # Errors
    /// 23505, perhaps for a key of an earlier chunk.
    pub async fn write_chunk(&mut self) -> SqlResult<()> {
        self.ctx.note_work(0, self.chunk.bytes()).await?;
        self.bytes_max = CHUNK_BYTES;
        insert(self.code, self.chunk.take(), self.ctx).await
    }

    /// # Errors
    /// As [`write_chunk`](Self::write_chunk) and [`Merge::new`].
    pub async fn merge(&mut self, runs: Vec<Run>) -> SqlResult<()> {
        let mut merge = Merge::new(runs)?;
        self.ctx.host.progress().enter(ChangePhase::Loading);
        while merge.take_next(|key, value| self.push(key, value))? {
            if self.is_full() {
                self.write_chunk().await?;
            }
        }
        self.ctx.host.progress().enter(ChangePhase::Scanning);
        Ok(())
    }

    /// Writes the rest, and waits until all keys are checked.
    ///
    /// # Errors
    /// 23505.
    pub async fn finish(mut self) -> SqlResult<()> {
        if !self.chunk.is_empty() {
            self.write_chunk().await?;
        }
        insert(self.code, PackedRows::default(), self.ctx).await
    }
}

/// Writes what must be new. A duplicate may be found late, at the latest by a call without rows.
pub(super) async fn insert(code: &TableCode, new: PackedRows, ctx: &ExecContext) -> SqlResult<()> {
    ctx.add_data(&code.table, new.bytes())?;
    if let Some(key) = ctx.txn.insert(new, ctx.wait()).await? {
        return Err(violation::duplicate_in_new(code, &key, &ctx.types)?);
    }
    Ok(ctx.txn.spill().await?)
}
