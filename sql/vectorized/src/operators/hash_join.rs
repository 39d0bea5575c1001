//! Runs a hash join. DataFusion builds one table, which all partitions of the other input probe.
//!
//! The rows of the table are read before that. Their keys make the runtime filters, their widths limit the join's batches, and their
//! size decides whether the join spills (`spilled_join.rs`).

use super::exchange::gathered;
use super::kernel::Kernel;
use super::partitioner::Partitioner;
use super::spilled_join::SpilledJoin;
use super::stage::{Batches, Plan, from_states, partitions, replayed, stage};
use super::widths::{batch_bytes, is_unbounded, may_be_wide, row_widths, unbounded_bytes};
use crate::fault::from_sql;
use crate::kernels::Exact;
use crate::runtime;
use crate::runtime_filter::{KeySet, RuntimeFilter};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion_common::{DataFusionError, JoinType, Result, resources_err};
use datafusion_execution::TaskContext;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_plan::joins::utils::JoinFilter;
use datafusion_physical_plan::joins::{HashJoinExecBuilder, PartitionMode};
use expr::SessionFacts;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use sql_base::memory::{self, Kept};
use std::sync::Arc;
use tokio::sync::OnceCell;

/// A table whose keys would take more than this share of the memory budget gives no runtime filter.
const FILTER_KEYS_SHARE: usize = 64;
/// The workers of a distributed plan must decide that alike, whatever their budgets.
const SHARED_FILTER_KEYS_MAX: usize = 2 << 20;

/// A batch in which every row has the widest partner may be so many times as large as others.
const WIDEST_BATCH_FACTOR: usize = 8;

/// A larger table than this share of the memory budget spills, which leaves room for the statement's other operators.
const TABLE_SHARE: usize = 3;
/// What DataFusion's table takes for each row, beside its values.
const ENTRY_BYTES: usize = 40;

/// Its left side is the hashed one.
pub(super) struct HashJoin {
    pub on: Vec<(Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>)>,
    pub kind: JoinType,
    pub filter: Option<JoinFilter>,
    /// The positions of the result's columns among those of both sides.
    pub projection: Vec<usize>,
    /// Each with its key, over the hashed rows.
    pub filters: Vec<(Kernel, Arc<RuntimeFilter>)>,
    /// Other workers apply the same filters. A group that has lost rows to theirs must be dropped here, too.
    pub are_filters_shared: bool,
    /// Only this part of the hashed rows goes into the table.
    pub own_part: Option<(Partitioner, usize)>,
    pub facts: Arc<dyn SessionFacts>,
}

/// The first hashed rows, counted as if they were in a hash table.
#[derive(Default)]
pub(super) struct Table {
    pub batches: Vec<RecordBatch>,
    kept: Kept,
}

/// What the partitions share.
struct Run {
    join: Arc<HashJoin>,
    inputs: [Plan; 2],
    started: OnceCell<Result<Started, Arc<DataFusionError>>>,
}

enum Started {
    InMemory(Plan),
    Spilled(Arc<SpilledJoin>),
}

impl HashJoin {
    /// The first of `inputs` has one partition.
    pub fn plan(self, inputs: [Plan; 2]) -> Result<Plan> {
        let (schema, count) = (self.over(inputs.clone())?.schema(), partitions(&inputs[1]));
        let run = Arc::new(Run { join: Arc::new(self), inputs, started: OnceCell::new() });
        Ok(from_states(schema, (0..count).map(|at| (at, run.clone())), |(at, run), context| {
            stream::once(async move { run.partition(at, context).await }).try_flatten().boxed()
        }))
    }

    /// The join of a complete table, with the partitions of `probing`.
    pub fn in_memory(
        &self,
        (table, schema): (Table, SchemaRef),
        probing: Plan,
        context: Arc<TaskContext>,
    ) -> Result<Plan> {
        let wide = table.batches.iter().filter(|_| may_be_wide(&schema, []));
        let widest = wide.flat_map(row_widths).fold(1, usize::max);
        let config = context.session_config().clone();
        let rows = (WIDEST_BATCH_FACTOR * memory::batch_bytes_max() / widest)
            .clamp(1, config.batch_size());
        let hashed = replayed(schema, stream::iter(table.batches).map(Ok).boxed());
        let probing = stage(probing.schema(), partitions(&probing), move |at, _| {
            Ok(probing.execute(at, context.clone())?.boxed())
        });
        let (join, kept) = (self.over([hashed, probing])?, Arc::new(table.kept));
        let context = runtime::uncounted_task_context(config.with_batch_size(rows));
        Ok(stage(join.schema(), partitions(&join), move |at, _| {
            let kept = kept.clone();
            let batches = join.execute(at, context.clone())?;
            Ok(batches.inspect(move |_| _ = &kept).boxed())
        }))
    }

    fn over(&self, [hashed, probing]: [Plan; 2]) -> Result<Plan> {
        HashJoinExecBuilder::new(hashed, probing, self.on.clone(), self.kind)
            .with_partition_mode(PartitionMode::CollectLeft)
            .with_filter(self.filter.clone())
            .with_projection(Some(self.projection.clone()))
            .build_exec()
    }

    /// What these hashed rows take in a table, which also keeps their computed keys.
    fn table_bytes(&self, batch: &RecordBatch) -> Result<usize> {
        let mut bytes = batch_bytes(batch) + ENTRY_BYTES * batch.num_rows();
        for (key, _) in &self.on {
            if !key.is::<Column>() && is_unbounded(&key.data_type(batch.schema_ref())?) {
                bytes += unbounded_bytes(&key.evaluate(batch)?.into_array(batch.num_rows())?);
            }
        }
        Ok(bytes)
    }

    /// Adds the keys of `batch` to those of each filter. Leaves no lists if the keys are too many.
    fn collect_keys(&self, batch: &RecordBatch, lists: &mut Vec<Vec<i64>>) -> Result<()> {
        let keys_max = match self.are_filters_shared {
            true => SHARED_FILTER_KEYS_MAX,
            false => memory::budget() / FILTER_KEYS_SHARE / size_of::<i64>(),
        };
        let mut is_usable = true;
        for ((key, _), keys) in self.filters.iter().zip(&mut *lists) {
            match Exact::of(&key.values(batch)?) {
                Some(Exact { values, nulls: None, .. }) => keys.extend_from_slice(&values),
                Some(Exact { values, nulls: Some(nulls), .. }) => {
                    keys.extend(nulls.valid_indices().map(|row| values[row]));
                }
                None => is_usable = false,
            }
            is_usable &= keys.len() <= keys_max;
        }
        if !is_usable {
            lists.clear();
        }
        Ok(())
    }

    fn complete_filters(&self, lists: Vec<Vec<i64>>) -> Result<()> {
        for ((_, filter), keys) in self.filters.iter().zip(lists) {
            match (&**filter, KeySet::new(&keys)) {
                (RuntimeFilter::Keys(place), Some(set)) => _ = place.set(set),
                _ if self.are_filters_shared => {
                    return resources_err!(
                        "The runtime filter of a join does not fit query_memory."
                    );
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl Table {
    /// Reads `input` to its end, or until the table exceeds `bytes_max`, and returns whether it is complete. The first `prepaid` bytes are
    /// reserved already.
    ///
    /// # Errors
    /// Without `bytes_max`, 53200 if the table does not fit.
    pub async fn read(
        &mut self,
        join: &HashJoin,
        input: &mut BoxStream<'_, Result<RecordBatch>>,
        bytes_max: Option<usize>,
        prepaid: usize,
    ) -> Result<bool> {
        let mut bytes = 0;
        while let Some(batch) = input.try_next().await? {
            bytes += join.table_bytes(&batch)?;
            self.batches.push(batch);
            let reserved = self.kept.resize(bytes.saturating_sub(prepaid));
            match bytes_max {
                Some(bytes_max) if bytes > bytes_max || reserved.is_err() => return Ok(false),
                _ => from_sql(reserved)?,
            }
        }
        Ok(true)
    }
}

impl Run {
    async fn partition(&self, at: usize, context: Arc<TaskContext>) -> Result<Batches> {
        let start = || async { self.start(context.clone()).await.map_err(Arc::new) };
        match self.started.get_or_init(start).await {
            Ok(Started::InMemory(plan)) => Ok(plan.execute(at, context)?.boxed()),
            Ok(Started::Spilled(join)) => Ok(join.clone().partition(at, context)),
            Err(error) => Err(DataFusionError::Shared(error.clone())),
        }
    }

    async fn start(&self, context: Arc<TaskContext>) -> Result<Started> {
        let (join, [hashed, probing]) = (&self.join, self.inputs.clone());
        let (mut lists, mut table) = (vec![Vec::new(); join.filters.len()], Table::default());
        let own_rows = |batch: Result<RecordBatch>| {
            let batch = batch?;
            join.collect_keys(&batch, &mut lists)?;
            match &join.own_part {
                Some((partitioner, part)) => partitioner.only(&batch, *part),
                None => Ok(batch),
            }
        };
        let mut input = hashed.execute(0, context.clone())?.map(own_rows).boxed();
        if table.read(join, &mut input, Some(memory::budget() / TABLE_SHARE), 0).await? {
            drop(input);
            join.complete_filters(lists)?;
            return join
                .in_memory((table, hashed.schema()), probing, context)
                .map(Started::InMemory);
        }
        let hashed_parts = join.spill_hashed(table, input, 0).await?;
        join.complete_filters(lists)?;
        let (schemas, readers) = ([hashed.schema(), probing.schema()], partitions(&probing));
        let probing = gathered(probing).execute(0, context)?.boxed();
        let spilled = SpilledJoin::new(join.clone(), schemas, readers, hashed_parts, probing);
        Ok(Started::Spilled(Arc::new(spilled.await?)))
    }
}
