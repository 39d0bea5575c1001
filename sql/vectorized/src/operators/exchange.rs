//! Parallel plans. A source may have several partitions, which stay apart through filters, projections, the probe side of joins and
//! partial aggregates. An exchange runs each as a task, and deals their rows out to new partitions.
//!
//! DataFusion has operators for this, but its tasks would keep the runtime's workers from Raft while they compute.

use super::stage::{Batches, Plan, from_states, partitions, stage};
use arrow::record_batch::RecordBatch;
use datafusion_common::{DataFusionError, Result, internal_err};
use datafusion_common_runtime::SpawnedTask;
use datafusion_execution::memory_pool::MemoryConsumer;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{LexOrdering, PhysicalExpr};
use datafusion_physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, Time};
use datafusion_physical_plan::repartition::BatchPartitioner;
use datafusion_physical_plan::sorts::streaming_merge::StreamingMergeBuilder;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use plan::stack::with_stack;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::mpsc;

/// Batches that wait in one new partition, for each task.
const WAITING_BATCHES: usize = 2;

type Sender = mpsc::Sender<Result<RecordBatch>>;
type Receiver = mpsc::Receiver<Result<RecordBatch>>;

/// All rows in one partition.
pub(super) fn gathered(input: Plan) -> Plan {
    if partitions(&input) == 1 { input } else { exchange(input, Vec::new(), 1) }
}

/// The rows of partitions that are each sorted by `keys`, in that order.
pub(super) fn merged(input: Plan, keys: LexOrdering) -> Plan {
    stage(input.schema(), 1, move |_, context| {
        let (schema, keys, mut firsts) = (input.schema(), keys.clone(), Vec::new());
        for partition in 0..partitions(&input) {
            let input = input.clone();
            let own = stage(schema.clone(), 1, move |_, context| {
                Ok(input.execute(partition, context)?.boxed())
            });
            firsts.push(exchange(own, Vec::new(), 1).execute(0, context.clone())?.into_future());
        }
        let merge = async move {
            // This starts all sorts at once.
            let sorted = join_all(firsts).await.into_iter().map(|(first, rest)| {
                let all =
                    RecordBatchStreamAdapter::new(schema.clone(), stream::iter(first).chain(rest));
                Box::pin(all) as SendableRecordBatchStream
            });
            StreamingMergeBuilder::new()
                .with_streams(sorted.collect())
                .with_schema(schema.clone())
                .with_expressions(&keys)
                .with_metrics(BaselineMetrics::new(&ExecutionPlanMetricsSet::new(), 0))
                .with_batch_size(context.session_config().batch_size())
                .with_reservation(MemoryConsumer::new("merge").register(context.memory_pool()))
                .build()
        };
        Ok(stream::once(merge).try_flatten().boxed())
    })
}

/// As many partitions as `input` has, with equal `keys` in the same one. They must be read at the same time.
pub(super) fn hashed(input: Plan, keys: Vec<Arc<dyn PhysicalExpr>>) -> Plan {
    let outputs = partitions(&input);
    exchange(input, keys, outputs)
}

/// The tasks start at the first poll: a join does not poll its probe side before it has built its table, if at all.
fn exchange(input: Plan, keys: Vec<Arc<dyn PhysicalExpr>>, outputs: usize) -> Plan {
    let (schema, inputs) = (input.schema(), partitions(&input));
    let (senders, receivers): (_, Vec<_>) =
        (0..outputs).map(|_| mpsc::channel(WAITING_BATCHES * inputs)).unzip();
    let unstarted = Mutex::new(Some((input, senders)));
    let run = Arc::new(Run {
        unstarted,
        keys,
        tasks: Mutex::default(),
        unfinished: Arc::new(inputs.into()),
    });
    let states = receivers.into_iter().map(|receiver| (receiver, run.clone()));
    from_states(schema, states, |(receiver, run), context| {
        let batches = async move { run.start(&context).map(|()| received(receiver, run)) };
        stream::once(batches).try_flatten().boxed()
    })
}

/// Belongs to the new partitions together. When the last is dropped, so are the tasks.
struct Run {
    unstarted: Mutex<Option<(Plan, Vec<Sender>)>>,
    keys: Vec<Arc<dyn PhysicalExpr>>,
    tasks: Mutex<Vec<SpawnedTask<()>>>,
    /// The tasks that have not sent all their rows.
    unfinished: Arc<AtomicUsize>,
}

impl Run {
    fn start(&self, context: &Arc<TaskContext>) -> Result<()> {
        let Some((input, senders)) = self.unstarted.lock().take() else { return Ok(()) };
        for partition in 0..partitions(&input) {
            let batches = with_stack(|| input.execute(partition, context.clone()))?;
            let partitioner = (senders.len() > 1).then(|| {
                BatchPartitioner::new_hash_partitioner(
                    self.keys.clone(),
                    senders.len(),
                    Time::new(),
                )
            });
            let (partitioner, senders) = (partitioner.transpose()?, senders.clone());
            let unfinished = self.unfinished.clone();
            let task = async move {
                match deal(batches, partitioner, &senders).await {
                    Ok(()) => drop(unfinished.fetch_sub(1, Ordering::AcqRel)),
                    Err(error) => report(Arc::new(error), &senders).await,
                }
            };
            let task = telemetry::trace::inherit(sql_base::cpu::supervised(task));
            self.tasks.lock().push(SpawnedTask::spawn(task));
        }
        Ok(())
    }
}

async fn deal(
    mut batches: SendableRecordBatchStream,
    mut partitioner: Option<BatchPartitioner>,
    senders: &[Sender],
) -> Result<()> {
    while let Some(batch) = poll_fn(|task| with_stack(|| batches.poll_next_unpin(task))).await {
        let mut parts = Vec::new();
        match &mut partitioner {
            None => parts.push((0, batch?)),
            Some(partitioner) => partitioner.partition(batch?, |partition, part| {
                parts.push((partition, part));
                Ok(())
            })?,
        }
        for (partition, part) in parts {
            // A partition that has been dropped wants no rows.
            drop(senders[partition].send(Ok(part)).await);
        }
    }
    Ok(())
}

async fn report(error: Arc<DataFusionError>, senders: &[Sender]) {
    for sender in senders {
        drop(sender.send(Err(DataFusionError::Shared(error.clone()))).await);
    }
}

fn received(receiver: Receiver, run: Arc<Run>) -> Batches {
    let batches = stream::try_unfold((receiver, run), |(mut receiver, run)| async move {
        match receiver.recv().await {
            Some(batch) => Ok(Some((batch?, (receiver, run)))),
            None if run.unfinished.load(Ordering::Acquire) == 0 => Ok(None),
            None => internal_err!("a task of a parallel plan has ended early"),
        }
    });
    batches.fuse().boxed()
}
