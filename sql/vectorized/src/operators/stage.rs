//! Operators of our own, among DataFusion's.
//!
//! DataFusion sees nothing of a stage but its schema and its number of partitions. So it infers no order and no constant through one.
//! That matters: version 55 takes a column that is constant on the nullable side of an outer join to be constant in its result.

use crate::fault::into_datafusion;
use arrow::array::{ArrayRef, BooleanArray};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{Result, internal_datafusion_err};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion_physical_plan::execution_plan::{Boundedness, EmissionType, ReplaceChildrenOptions};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
};
use expr::SessionFacts;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt, future};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;

pub(super) type Plan = Arc<dyn ExecutionPlan>;
pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

/// `start` starts one partition.
pub(super) fn stage(
    schema: SchemaRef,
    partitions: usize,
    start: impl Fn(usize, Arc<TaskContext>) -> Result<Batches> + Send + Sync + 'static,
) -> Plan {
    let properties = PlanProperties::new(
        EquivalenceProperties::new(schema),
        Partitioning::UnknownPartitioning(partitions),
        EmissionType::Incremental,
        Boundedness::Bounded,
    );
    Arc::new(Stage { properties: Arc::new(properties), start: Box::new(start) })
}

pub(super) fn partitions(plan: &Plan) -> usize {
    plan.properties().partitioning.partition_count()
}

/// Changes each batch of `input`, and drops those that are left without rows.
pub(super) fn mapped(
    input: Plan,
    schema: SchemaRef,
    change: impl Fn(RecordBatch) -> Result<RecordBatch> + Send + Sync + 'static,
) -> Plan {
    let change = Arc::new(change);
    stage(schema, partitions(&input), move |partition, context| {
        let change = change.clone();
        let changed = input.execute(partition, context)?.map(move |batch| change(batch?));
        Ok(changed.try_filter(|batch| future::ready(batch.num_rows() > 0)).boxed())
    })
}

/// DataFusion's operators compute without awaiting, so they would hear neither a cancel request nor a time-out. This checks after each
/// of their batches.
pub(super) fn checked(input: Plan, facts: &Arc<dyn SessionFacts>) -> Plan {
    let (schema, facts) = (input.schema(), facts.clone());
    mapped(input, schema, move |batch| {
        facts.check_cancel().map(|()| batch).map_err(into_datafusion)
    })
}

/// At the first poll of each partition, `run` gets the batches of that partition of `input`.
pub(super) fn consuming<F>(
    input: Plan,
    schema: SchemaRef,
    run: impl Fn(Batches, Arc<TaskContext>) -> F + Send + Sync + 'static,
) -> Plan
where
    F: Future<Output = Result<Batches>> + Send + 'static,
{
    stage(schema, partitions(&input), move |partition, context| {
        let batches = input.execute(partition, context.clone())?.fuse().boxed();
        Ok(stream::once(run(batches, context)).try_flatten().boxed())
    })
}

/// Each partition starts from its own state, which the plan then holds no more.
pub(super) fn from_states<S: Send + 'static>(
    schema: SchemaRef,
    states: impl IntoIterator<Item = S>,
    start: impl Fn(S, Arc<TaskContext>) -> Batches + Send + Sync + 'static,
) -> Plan {
    let states = Vec::from_iter(states.into_iter().map(|state| Mutex::new(Some(state))));
    stage(schema, states.len(), move |partition, context| {
        let state = states[partition].lock().take();
        Ok(start(state.ok_or_else(|| internal_datafusion_err!("an input is read twice"))?, context))
    })
}

/// Gives `batches` to its first reader.
pub(super) fn replayed(schema: SchemaRef, batches: Batches) -> Plan {
    from_states(schema, [batches], |batches, _| batches)
}

/// Columns are known by their positions. All may be NULL.
pub(super) fn schema_of(types: impl IntoIterator<Item = DataType>) -> SchemaRef {
    let fields =
        types.into_iter().enumerate().map(|(at, ty)| Field::new(format!("c{at}"), ty, true));
    Arc::new(Schema::new(Vec::from_iter(fields)))
}

pub(super) fn batch_of(
    schema: &SchemaRef,
    columns: Vec<ArrayRef>,
    rows: usize,
) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &options)?)
}

pub(super) fn filtered(batch: RecordBatch, passes: &BooleanArray) -> Result<RecordBatch> {
    match passes.true_count() == batch.num_rows() {
        true => Ok(batch),
        false => Ok(filter_record_batch(&batch, passes)?),
    }
}

struct Stage {
    properties: Arc<PlanProperties>,
    start: Box<dyn Fn(usize, Arc<TaskContext>) -> Result<Batches> + Send + Sync>,
}

impl fmt::Debug for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl DisplayAs for Stage {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Stage {
    fn name(&self) -> &'static str {
        "Stage"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(self: Arc<Self>, _: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        Ok(self)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let batches = (self.start)(partition, context)?;
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
