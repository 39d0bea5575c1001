//! Which of DataFusion's rules run. A plan does what SQL says, in that order.
//!
//! These do not, besides those for sources and functions that we do not have:
//!
//! ```text
//! PushDownFilter       conditions are where the planner has put them. Moved, they fail for rows that would have been left out
//! FilterPushdown       before, or pass others: without columns below an aggregate, as `1 = a` to the other side of a join
//! EnsureRequirements   takes away sorts of subqueries whose order OFFSET, aggregates and readers see. `gather.rs`
//!                      merges partitions instead
//! ```
//!
//! And for DataFusion 55, a column that is constant on the side of an outer join that may be missing is constant in the
//! result, too (`EquivalenceGroup::join`). Sorts and groups would trust that: nothing is known above such a join.

use super::gather::GatherPartitions;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::JoinType;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::{Optimizer, OptimizerRule};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::combine_partial_final_agg::CombinePartialFinalAggregate;
use datafusion::physical_optimizer::ensure_coop::EnsureCooperative;
use datafusion::physical_optimizer::join_selection::JoinSelection;
use datafusion::physical_optimizer::limit_pushdown::LimitPushdown;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::physical_optimizer::sanity_checker::SanityCheckPlan;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use std::fmt;
use std::sync::Arc;

pub fn logical() -> Vec<Arc<dyn OptimizerRule + Send + Sync>> {
    let left_out = PushDownFilter::new();
    let mut rules = Optimizer::new().rules;
    rules.retain(|rule| rule.name() != left_out.name());
    rules
}

pub fn physical(gather: GatherPartitions) -> Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> {
    vec![
        Arc::new(JoinSelection::new()),
        Arc::new(gather),
        Arc::new(DoubtOuterJoins),
        Arc::new(CombinePartialFinalAggregate::new()),
        Arc::new(ProjectionPushdown::new()),
        Arc::new(LimitPushdown::new()),
        Arc::new(EnsureCooperative::new()),
        Arc::new(SanityCheckPlan::new()),
    ]
}

#[derive(Debug)]
struct DoubtOuterJoins;

impl PhysicalOptimizerRule for DoubtOuterJoins {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let doubted = plan.transform_up(|node| {
            let hashed = node.downcast_ref::<HashJoinExec>().map(HashJoinExec::join_type);
            let nested = node.downcast_ref::<NestedLoopJoinExec>();
            match hashed.or(nested.map(NestedLoopJoinExec::join_type)) {
                Some(JoinType::Left | JoinType::Right | JoinType::Full) => {
                    Ok(Transformed::yes(Arc::new(Unassuming::new(node)) as Arc<dyn ExecutionPlan>))
                }
                _ => Ok(Transformed::no(node)),
            }
        });
        Ok(doubted?.data)
    }

    fn name(&self) -> &str {
        "doubt_outer_joins"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The rows of its input, of whose order and equal columns nothing is known.
#[derive(Debug)]
struct Unassuming {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
}

impl Unassuming {
    fn new(input: Arc<dyn ExecutionPlan>) -> Self {
        let nothing = EquivalenceProperties::new(input.schema());
        let properties = PlanProperties::clone(input.properties()).with_eq_properties(nothing);
        Self { input, properties: Arc::new(properties) }
    }
}

impl DisplayAs for Unassuming {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Unassuming")
    }
}

impl ExecutionPlan for Unassuming {
    fn name(&self) -> &'static str {
        "Unassuming"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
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
        mut children: Vec<Arc<dyn ExecutionPlan>>,
        _: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self::new(children.swap_remove(0))))
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self::new(children.swap_remove(0))))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
