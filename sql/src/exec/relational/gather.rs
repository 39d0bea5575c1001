//! Parallel plans. A source may have several partitions, which DataFusion keeps apart through filters, projections, the
//! probe side of joins and partial aggregates. Below every other operator, [`Gather`] runs them as tasks and merges them.

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::execution_plan::{
    ReplaceChildrenOptions, replace_children_if_necessary,
};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchReceiverStream;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
};
use futures::StreamExt;
use planner::stack::with_stack;
use std::collections::HashSet;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// Puts a [`Gather`] wherever an operator needs all rows.
#[derive(Debug)]
pub struct GatherPartitions {
    /// The first column of each aggregate that has so few groups that each partition should aggregate its own rows.
    pub partial_aggregates: HashSet<String>,
}

impl GatherPartitions {
    fn takes_partitions(&self, node: &Plan, child: usize) -> bool {
        match node.downcast_ref::<AggregateExec>() {
            Some(aggregate) => {
                // A partial aggregate's own columns are named after its states.
                let group = aggregate.group_expr().expr().first().map(|(_, name)| name.as_str());
                let first = group.or_else(|| Some(aggregate.aggr_expr().first()?.name()));
                *aggregate.mode() == AggregateMode::Partial
                    && first.is_some_and(|name| self.partial_aggregates.contains(name))
            }
            None => {
                node.is::<FilterExec>()
                    || node.is::<ProjectionExec>()
                    || (node.is::<HashJoinExec>() && child == 1)
            }
        }
    }
}

impl PhysicalOptimizerRule for GatherPartitions {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let gathered = plan.transform_up(|node| {
            let child = |(at, child): (usize, &Plan)| match self.takes_partitions(&node, at) {
                true => child.clone(),
                false => gathered(child.clone()),
            };
            let children = node.children().into_iter().enumerate().map(child).collect();
            replace_children_if_necessary(node, children).map(Transformed::yes)
        });
        Ok(self::gathered(gathered?.data))
    }

    fn name(&self) -> &str {
        "gather_partitions"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn gathered(input: Plan) -> Plan {
    if input.output_partitioning().partition_count() == 1 {
        return input;
    }
    Arc::new(Gather {
        properties: CoalescePartitionsExec::new(input.clone()).properties().clone(),
        input,
    })
}

/// As DataFusion's `CoalescePartitionsExec`, but its tasks leave the runtime's workers to Raft when they compute long.
#[derive(Debug)]
struct Gather {
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl DisplayAs for Gather {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Gather {
    fn name(&self) -> &'static str {
        "Gather"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn replace_children(
        self: Arc<Self>,
        mut children: Vec<Plan>,
        _: ReplaceChildrenOptions,
    ) -> Result<Plan> {
        Ok(gathered(children.swap_remove(0)))
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(gathered(children.swap_remove(0)))
    }

    /// The tasks start at the first poll: a join does not poll its probe side before it has built its table, if at all.
    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (schema, count) = (self.schema(), self.input.output_partitioning().partition_count());
        let partitions = (0..count).map(|partition| self.input.execute(partition, context.clone()));
        let partitions = partitions.collect::<Result<Vec<_>>>()?;
        let mut tasks = RecordBatchReceiverStream::builder(schema.clone(), count);
        let start = async move {
            for mut batches in partitions {
                let sender = tasks.tx();
                tasks.spawn(telemetry::trace::inherit(crate::cpu::supervised(async move {
                    while let Some(batch) =
                        poll_fn(|task| with_stack(|| batches.poll_next_unpin(task))).await
                    {
                        let has_failed = batch.is_err();
                        if sender.send(batch).await.is_err() || has_failed {
                            break;
                        }
                    }
                    Ok(())
                })));
            }
            tasks.build()
        };
        let merged = futures::stream::once(start).flatten();
        Ok(Box::pin(datafusion::physical_plan::stream::RecordBatchStreamAdapter::new(
            schema, merged,
        )))
    }
}
