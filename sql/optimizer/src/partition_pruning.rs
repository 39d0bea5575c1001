//! The partitions that a plan was made for.
//!
//! A key is compared with constants, parameters and stable expressions as they are in this execution. The plan is kept
//! with its [`Pruning`], and serves only the executions that are left with the same partitions.

use catalog::TableDescriptor;
use expr::{EvalContext, Expr};
use plan::PartitionTree;
use std::sync::Arc;

pub(crate) struct Pruning {
    tree: Arc<PartitionTree>,
    /// The number of the table's first column in `conjuncts`.
    start: usize,
    conjuncts: Vec<Expr>,
    leaves: Vec<Arc<TableDescriptor>>,
}

impl Pruning {
    pub(crate) fn new(
        tree: &Arc<PartitionTree>,
        start: usize,
        conjuncts: &[Expr],
        eval: &EvalContext<'_>,
    ) -> Self {
        let conjuncts = conjuncts.to_vec();
        let mut pruning = Self { tree: tree.clone(), start, conjuncts, leaves: Vec::new() };
        pruning.leaves = pruning.choose(eval).into_iter().cloned().collect();
        pruning
    }

    /// In the order of their bounds.
    pub(crate) fn leaves(&self) -> &[Arc<TableDescriptor>] {
        &self.leaves
    }

    /// Whether another execution is left with the same partitions.
    pub fn holds(&self, eval: &EvalContext<'_>) -> bool {
        self.choose(eval).iter().map(|leaf| leaf.oid).eq(self.leaves.iter().map(|leaf| leaf.oid))
    }

    fn choose(&self, eval: &EvalContext<'_>) -> Vec<&Arc<TableDescriptor>> {
        self.tree.leaves_for(&self.conjuncts, self.start, &[], eval)
    }
}
