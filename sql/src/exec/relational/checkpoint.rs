//! DataFusion's optimiser and operators compute without awaiting, so they would hear neither a cancel request nor a
//! time-out. These wrappers check between two nodes that a rule rewrites, and between two batches.

use super::fault::into_datafusion;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::ReplaceChildrenOptions;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use expr::SessionFacts;
use futures::StreamExt;
use std::fmt;
use std::sync::Arc;

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

/// The same rules, each checking before it rewrites a node.
pub fn rules(rules: Vec<Rule>, facts: &Arc<dyn SessionFacts>) -> Vec<Rule> {
    let checked = |inner| Arc::new(Checked { inner, facts: facts.clone() }) as Rule;
    rules.into_iter().map(checked).collect()
}

/// The same plan with a check above each node that can give many batches for one that it takes: sources, joins, sorts
/// and aggregates.
pub fn plan(
    plan: Arc<dyn ExecutionPlan>,
    facts: &Arc<dyn SessionFacts>,
) -> Result<Arc<dyn ExecutionPlan>> {
    let checked = plan.transform_up(|inner| {
        facts.check_cancel().map_err(into_datafusion)?;
        if inner.children().len() == 1 && !inner.is::<SortExec>() && !inner.is::<AggregateExec>() {
            return Ok(Transformed::no(inner));
        }
        let checked = Checked { inner, facts: facts.clone() };
        Ok(Transformed::yes(Arc::new(checked) as Arc<dyn ExecutionPlan>))
    });
    Ok(checked?.data)
}

struct Checked<T> {
    inner: T,
    facts: Arc<dyn SessionFacts>,
}

impl<T: fmt::Debug> fmt::Debug for Checked<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl OptimizerRule for Checked<Rule> {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.inner.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        self.facts.check_cancel().map_err(into_datafusion)?;
        self.inner.rewrite(plan, config)
    }
}

impl DisplayAs for Checked<Arc<dyn ExecutionPlan>> {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Checked<Arc<dyn ExecutionPlan>> {
    fn name(&self) -> &'static str {
        "Checked"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.inner.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.inner]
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
        Ok(Arc::new(Self { inner: children.swap_remove(0), facts: self.facts.clone() }))
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { inner: children.swap_remove(0), facts: self.facts.clone() }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let facts = self.facts.clone();
        let batches = self.inner.execute(partition, context)?.map(move |batch| {
            facts.check_cancel().map_err(into_datafusion)?;
            batch
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.inner.schema(), batches)))
    }
}
