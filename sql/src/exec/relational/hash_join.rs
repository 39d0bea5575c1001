//! Runs a hash join. DataFusion builds one table, which all partitions of the other input probe.
//!
//! The rows of the table are read before that. Their keys make the runtime filters, and their widths limit the join's batches.

use super::fault::from_sql;
use super::kernel::Kernel;
use super::memory::{self, Kept};
use super::stage::{Batches, Plan, from_states, partitions, replayed, stage};
use super::widths::{batch_bytes, may_be_wide, row_widths};
use crate::exec::runtime_filter::{KeySet, RuntimeFilter};
use crate::exec::vector::Exact;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::{DataFusionError, JoinType, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExecBuilder, PartitionMode};
use futures::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;
use tokio::sync::OnceCell;

/// A table whose keys would take more than this share of the memory budget gives no runtime filter.
const FILTER_KEYS_SHARE: usize = 64;

/// A batch in which every row has the widest partner may be so many times as large as others.
const WIDEST_BATCH_FACTOR: usize = 8;

/// Its left side is the hashed one.
pub(super) struct HashJoin {
    pub on: Vec<(Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>)>,
    pub kind: JoinType,
    pub filter: Option<JoinFilter>,
    /// The positions of the result's columns among those of both sides.
    pub projection: Vec<usize>,
    /// Each with its key, over the hashed rows.
    pub filters: Vec<(Kernel, Arc<RuntimeFilter>)>,
}

/// What the partitions share.
struct Run {
    join: HashJoin,
    inputs: [Plan; 2],
    started: OnceCell<Result<(Plan, Arc<TaskContext>), Arc<DataFusionError>>>,
}

impl HashJoin {
    /// The first of `inputs` has one partition.
    pub fn plan(self, inputs: [Plan; 2]) -> Result<Plan> {
        let (schema, count) = (self.over(inputs.clone())?.schema(), partitions(&inputs[1]));
        let run = Arc::new(Run { join: self, inputs, started: OnceCell::new() });
        Ok(from_states(schema, (0..count).map(|at| (at, run.clone())), |(at, run), context| {
            stream::once(async move { run.partition(at, context).await }).try_flatten().boxed()
        }))
    }

    fn over(&self, [hashed, probing]: [Plan; 2]) -> Result<Plan> {
        HashJoinExecBuilder::new(hashed, probing, self.on.clone(), self.kind)
            .with_partition_mode(PartitionMode::CollectLeft)
            .with_filter(self.filter.clone())
            .with_projection(Some(self.projection.clone()))
            .build_exec()
    }

    fn complete_filters(&self, batches: &[RecordBatch]) -> Result<()> {
        let rows: usize = batches.iter().map(RecordBatch::num_rows).sum();
        if rows * size_of::<i64>() > memory::budget() / FILTER_KEYS_SHARE {
            return Ok(());
        }
        for (key, filter) in &self.filters {
            let mut keys = Vec::with_capacity(rows);
            for batch in batches {
                let Some(Exact { values, nulls, .. }) = Exact::of(&key.values(batch)?) else {
                    return Ok(());
                };
                match nulls {
                    None => keys.extend_from_slice(&values),
                    Some(nulls) => keys.extend(nulls.valid_indices().map(|row| values[row])),
                }
            }
            if let (RuntimeFilter::Keys(place), Some(set)) = (&**filter, KeySet::new(&keys)) {
                place.get_or_init(|| set);
            }
        }
        Ok(())
    }
}

impl Run {
    async fn partition(&self, at: usize, context: Arc<TaskContext>) -> Result<Batches> {
        let start = || async { self.start(context).await.map_err(Arc::new) };
        match self.started.get_or_init(start).await {
            Ok((plan, context)) => Ok(plan.execute(at, context.clone())?.boxed()),
            Err(error) => Err(DataFusionError::Shared(error.clone())),
        }
    }

    async fn start(&self, context: Arc<TaskContext>) -> Result<(Plan, Arc<TaskContext>)> {
        let [hashed, probing] = self.inputs.clone();
        let (mut batches, kept, mut widest) = (Vec::new(), Kept::new(), 1);
        let (mut input, is_wide) =
            (hashed.execute(0, context.clone())?, may_be_wide(&hashed.schema(), []));
        while let Some(batch) = input.try_next().await? {
            from_sql(kept.bytes(batch_bytes(&batch)))?;
            if is_wide {
                widest = row_widths(&batch).into_iter().fold(widest, usize::max);
            }
            batches.push(batch);
        }
        drop(input);
        self.join.complete_filters(&batches)?;
        let config = context.session_config().clone();
        let rows = (WIDEST_BATCH_FACTOR * memory::batch_bytes_max() / widest)
            .clamp(1, config.batch_size());
        // DataFusion counts the rows from here on.
        let table = replayed(hashed.schema(), stream::iter(batches).map(Ok).boxed());
        let probing = stage(probing.schema(), partitions(&probing), move |at, _| {
            Ok(probing.execute(at, context.clone())?.boxed())
        });
        Ok((self.join.over([table, probing])?, memory::task_context(config.with_batch_size(rows))))
    }
}
