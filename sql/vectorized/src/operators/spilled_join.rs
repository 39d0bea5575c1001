//! A hash join whose table does not fit in memory, as a Grace hash join.
//!
//! ```text
//! hashed rows   ─▶ 32 parts in a file ─┐
//!                                      ├─▶ each pair of parts is joined in memory, or split again
//! probing rows  ─▶ 32 parts in a file ─┘
//! ```

use super::hash_join::{HashJoin, Table};
use super::partitioner::{Partitioner, Rule};
use super::spool::{PageFile, Pending, Spool};
use super::stage::{Batches, replayed};
use super::widths::in_batches;
use crate::fault::{from_sql, into_datafusion};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion_common::Result;
use datafusion_execution::TaskContext;
use datafusion_physical_expr::PhysicalExpr;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use sql_base::memory::{self, Kept};
use std::sync::Arc;

const PARTS: usize = 32;
/// A part that is still too large after so many splits has few keys, and splitting does not help.
const SPLITS_MAX: u64 = 3;
/// So many pairs are joined at once.
const READERS_MAX: usize = 4;
/// Their tables get the first of these shares of the memory budget that is free.
const WORKSPACE_SHARES: [usize; 3] = [6, 16, 64];

pub(super) struct SpilledJoin {
    join: Arc<HashJoin>,
    /// Of the hashed rows, and of the probing ones.
    schemas: [SchemaRef; 2],
    pairs: Mutex<Vec<Pair>>,
    /// Reserved before the first row leaves: a sort or aggregate above takes whatever memory is free.
    workspace: Kept,
    readers: usize,
}

struct Pair {
    hashed: Spool,
    probing: Spool,
    splits: u64,
}

impl SpilledJoin {
    /// Reads all probing rows.
    pub async fn new(
        join: Arc<HashJoin>,
        schemas: [SchemaRef; 2],
        readers: usize,
        hashed: Vec<Spool>,
        probing: Batches,
    ) -> Result<Self> {
        let pairs = Mutex::new(join.pair_with(hashed, probing, 0).await?);
        let mut workspace = Kept::new();
        let reserved = WORKSPACE_SHARES.iter().fold(None, |last, share| match last {
            Some(Ok(())) => last,
            _ => Some(workspace.resize(memory::budget() / share)),
        });
        from_sql(reserved.transpose())?;
        Ok(Self { join, schemas, pairs, workspace, readers: readers.min(READERS_MAX) })
    }

    /// Some of the join's rows. All partitions together give all.
    pub fn partition(self: Arc<Self>, at: usize, context: Arc<TaskContext>) -> Batches {
        if at >= self.readers {
            return stream::empty().boxed();
        }
        let joined = stream::try_unfold((self, context), |(own, context)| async move {
            let Some(pair) = own.pairs.lock().pop() else { return Ok(None) };
            own.join_pair(pair, &context).await.map(|batches| Some((batches, (own, context))))
        });
        joined.try_flatten().boxed()
    }

    /// Gives no rows if it has split the pair instead.
    async fn join_pair(&self, pair: Pair, context: &Arc<TaskContext>) -> Result<Batches> {
        let Pair { hashed, probing, splits } = pair;
        let rows = context.session_config().batch_size();
        let (mut hashed, probing) =
            (hashed.into_batches(), in_batches(probing.into_batches(), rows));
        let (mut table, prepaid) = (Table::default(), self.workspace.counted() / self.readers);
        let bytes_max = (splits < SPLITS_MAX).then_some(prepaid);
        if !table.read(&self.join, &mut hashed, bytes_max, prepaid).await? {
            let parts = self.join.spill_hashed(table, hashed, splits).await?;
            let pairs = self.join.pair_with(parts, probing, splits).await?;
            self.pairs.lock().extend(pairs);
            return Ok(stream::empty().boxed());
        }
        let [of_hashed, of_probing] = self.schemas.clone();
        let probing = replayed(of_probing, probing);
        let plan = self.join.in_memory((table, of_hashed), probing, context.clone())?;
        Ok(plan.execute(0, context.clone())?.boxed())
    }
}

impl HashJoin {
    /// Splits the rows of `table` and `rest`, which have been split so many times before.
    pub(super) async fn spill_hashed(
        &self,
        mut table: Table,
        rest: BoxStream<'_, Result<RecordBatch>>,
        splits: u64,
    ) -> Result<Vec<Spool>> {
        let all = stream::iter(std::mem::take(&mut table.batches)).map(Ok).chain(rest).boxed();
        drop(table);
        self.spill(all, self.on.iter().map(|(key, _)| key.clone()).collect(), splits).await
    }

    async fn pair_with(
        &self,
        hashed: Vec<Spool>,
        probing: Batches,
        splits: u64,
    ) -> Result<Vec<Pair>> {
        let keys = self.on.iter().map(|(_, key)| key.clone()).collect();
        let parts = hashed.into_iter().zip(self.spill(probing, keys, splits).await?);
        Ok(parts.map(|(hashed, probing)| Pair { hashed, probing, splits: splits + 1 }).collect())
    }

    async fn spill(
        &self,
        mut input: BoxStream<'_, Result<RecordBatch>>,
        keys: Vec<Arc<dyn PhysicalExpr>>,
        splits: u64,
    ) -> Result<Vec<Spool>> {
        // The nodes of a distributed plan have got their rows under the seed zero.
        let (partitioner, file) = (
            Partitioner { keys, count: PARTS, rule: Rule::Hash { seed: splits + 1 } },
            PageFile::new()?,
        );
        let mut parts =
            Vec::from_iter((0..PARTS).map(|_| (Pending::default(), Spool::in_file(&file))));
        let page_bytes = 2 * memory::batch_bytes_max() / PARTS;
        while let Some(batch) = input.try_next().await? {
            self.facts.check_cancel().map_err(into_datafusion)?;
            for (at, rows) in partitioner.split(&batch)? {
                let (pending, spool) = &mut parts[at];
                pending.push(rows);
                if pending.bytes >= page_bytes {
                    pending.take()?.into_iter().try_for_each(|page| spool.push(page))?;
                }
            }
        }
        let finish = |(mut pending, mut spool): (Pending, Spool)| {
            pending.take()?.into_iter().try_for_each(|page| spool.push(page))?;
            Ok(spool)
        };
        parts.into_iter().map(finish).collect()
    }
}
