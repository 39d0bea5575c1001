//! A vector index and its table, as one transaction reads them.

use crate::execution::{ExecContext, Shared};
use crate::large_values::ValueReader;
use crate::profile::ReadCounts;
use crate::table_code::{IndexCode, TableCode, VectorCode};
use crate::vector_queue::QueueReader;
use async_trait::async_trait;
use catalog::IndexId;
use core_domain::{Key, KvTransaction, ReadAt, Timestamp, Value};
use datum::{Datum, PgVersion, TypeContext};
use expr::Needs;
use expr::{EvalContext, NoSession};
use parking_lot::Mutex;
use sql_base::cpu;
use sql_error::{SqlError, SqlResult};
use std::time::Instant;
use vector_tree::{Position, Store, Tree};

/// Rows are fetched in groups of about so many bytes. The store cannot end such a request by size, so the first group is small.
const FETCHED_BYTES: usize = 4 << 20;
const FIRST_FETCHED_ROWS: usize = 64;

pub struct Snapshot<'a> {
    pub(super) shared: &'a Shared,
    pub(super) txn: &'a dyn KvTransaction,
    /// How the rows are read, and how the index is.
    pub(crate) read_at: ReadAt,
    pub(super) index_at: ReadAt,
    pub(super) code: &'a TableCode,
    pub(super) index: &'a IndexCode,
    pub vector: &'a VectorCode,
    pub(super) counts: Mutex<ReadCounts>,
    /// The ordinals that the index depends on.
    pub(crate) columns: Vec<usize>,
    at: Timestamp,
    /// `None` in the background.
    ctx: Option<&'a ExecContext>,
    types: TypeContext,
}

impl<'a> Snapshot<'a> {
    /// That of the statement that `txn` has begun last, for work without a session.
    pub fn new(
        code: &'a TableCode,
        index: IndexId,
        txn: &'a dyn KvTransaction,
        shared: &'a Shared,
    ) -> SqlResult<Self> {
        let index = code.index(index)?;
        let vector = index.vector.as_ref().ok_or_else(|| {
            SqlError::internal(format!("{} is no vector index", index.index.name))
        })?;
        let mut columns = Vec::from_iter(index.columns());
        columns.sort_unstable();
        columns.dedup();
        let (at, counts) = (txn.statement().snapshot.unwrap_or_default(), Mutex::default());
        // The later version accepts every row that a writer of either has accepted.
        let types = TypeContext { version: PgVersion::V18, ..TypeContext::default() };
        Ok(Self {
            shared,
            txn,
            read_at: ReadAt::Snapshot,
            index_at: ReadAt::Snapshot,
            code,
            index,
            vector,
            counts,
            columns,
            at,
            ctx: None,
            types,
        })
    }

    pub(crate) fn of_statement(
        code: &'a TableCode,
        index: IndexId,
        read_at: ReadAt,
        ctx: &'a ExecContext,
    ) -> SqlResult<Self> {
        Ok(Self {
            read_at,
            index_at: read_at,
            at: ctx.snapshot,
            ctx: Some(ctx),
            ..Self::new(code, index, &*ctx.txn, ctx.host.shared())?
        })
    }

    pub(super) async fn tree(&self) -> SqlResult<Tree> {
        Tree::open(
            self.vector.tree_id(),
            self.vector.space.width(),
            self.shared.vector_cache.clone(),
            self,
        )
        .await
    }

    pub(super) async fn queue(&self) -> SqlResult<QueueReader<'a>> {
        self.vector.queue.read(self.txn, self.index_at, self.at).await
    }

    /// The keys of the rows with these key columns.
    pub(super) fn row_keys<'k>(&self, suffixes: impl Iterator<Item = &'k [u8]>) -> Vec<Key> {
        suffixes.map(|suffix| self.code.row_keys.of_suffix(suffix)).collect()
    }

    /// For each of `rows` that exists and belongs in the index, `visit` gets its number, the stored row and the indexed value.
    pub(super) async fn visit(
        &self,
        rows: &[Key],
        mut visit: impl FnMut(usize, Value, Datum) -> SqlResult<()> + Send,
    ) -> SqlResult<()> {
        let (mut start, mut count) = (0, FIRST_FETCHED_ROWS);
        while start < rows.len() {
            self.checkpoint()?;
            let values =
                self.get(&rows[start..rows.len().min(start + count)], self.read_at).await?;
            let bytes: usize = values.iter().flatten().map(Value::len).sum();
            for (at, stored) in (start..).zip(values) {
                let Some(stored) = stored else { continue };
                let mut row = self.code.decode(&stored, &self.columns)?;
                let large = ValueReader {
                    txn: self.txn,
                    read_at: self.read_at,
                    lock_holder: None,
                    eval: self.eval(),
                };
                large.fetch_row(&mut row, Needs::all).await?;
                if let Some(value) = self.indexed_value(&row)? {
                    visit(at, stored, value)?;
                }
            }
            start += count;
            count = (count * FETCHED_BYTES / bytes.max(1)).clamp(1, 8 * count);
        }
        Ok(())
    }

    /// `None` if the index leaves the row out.
    pub(crate) fn indexed_value(&self, row: &[Datum]) -> SqlResult<Option<Datum>> {
        match self.index.key_values(row, &self.eval()) {
            Err(error) if self.index.may_lack_entries(&error) => Ok(None),
            values => Ok(values?.and_then(|mut values| values.pop())),
        }
    }

    pub(super) fn eval(&self) -> EvalContext<'_> {
        match self.ctx {
            Some(ctx) => EvalContext::new(&self.types, &*ctx.host),
            None => EvalContext::new(&self.types, &NoSession),
        }
    }

    pub(super) async fn get(&self, keys: &[Key], read_at: ReadAt) -> SqlResult<Vec<Option<Value>>> {
        let values = match keys {
            [] => return Ok(Vec::new()),
            [key] => vec![self.txn.get(key, read_at).await?],
            _ => self.txn.multi_get(keys, read_at).await?,
        };
        *self.counts.lock() +=
            ReadCounts { keys: keys.len() as u64, requests: 1, ..ReadCounts::default() };
        Ok(values)
    }
}

#[async_trait]
impl Store for Snapshot<'_> {
    type Error = SqlError;

    async fn records(&self, keys: Vec<Vec<u8>>) -> SqlResult<Vec<Option<Value>>> {
        let keys = Vec::from_iter(keys.iter().map(|key| self.vector.key(key)));
        self.get(&keys, self.index_at).await
    }

    async fn positions(&self, rows: &[Vec<u8>]) -> SqlResult<Vec<Option<Position>>> {
        let (keys, mut positions) =
            (self.row_keys(rows.iter().map(Vec::as_slice)), vec![None; rows.len()]);
        self.visit(&keys, |at, _, value| {
            positions[at] = Some(self.vector.position(&value));
            Ok(())
        })
        .await?;
        Ok(positions)
    }

    fn checkpoint(&self) -> SqlResult<()> {
        match self.ctx {
            Some(ctx) => ctx.check_cancel()?,
            None => cpu::checkpoint(Instant::now(), || false),
        }
        Ok(())
    }
}
