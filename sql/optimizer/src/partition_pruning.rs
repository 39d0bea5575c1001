//! The partitions that a plan was made for.
//!
//! A key is compared with constants, parameters and stable expressions as they are in this execution. The plan is kept
//! with its [`Pruning`], and serves only the executions that are left with the same partitions. A partition that the
//! statement has not locked is always left out: the session has pruned it by conditions of the same query.

use catalog::TableDescriptor;
use expr::Expr;
use plan::PartitionTree;
use plan::optimize::{Environment, Methods};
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
        env: Environment<'_>,
    ) -> Self {
        let conjuncts = conjuncts.to_vec();
        let mut pruning = Self { tree: tree.clone(), start, conjuncts, leaves: Vec::new() };
        pruning.leaves = pruning.choose(env).into_iter().cloned().collect();
        pruning
    }

    /// In the order of their bounds.
    pub(crate) fn leaves(&self) -> &[Arc<TableDescriptor>] {
        &self.leaves
    }

    /// Whether another execution is left with the same partitions.
    pub fn holds(&self, env: Environment<'_>) -> bool {
        self.choose(env).iter().map(|leaf| leaf.oid).eq(self.leaves.iter().map(|leaf| leaf.oid))
    }

    fn choose(&self, env: Environment<'_>) -> Vec<&Arc<TableDescriptor>> {
        let prunes = !env.options.disabled.has(Methods::PARTITION_PRUNING);
        let conjuncts = if prunes { &self.conjuncts[..] } else { &[] };
        let mut leaves = self.tree.leaves_for(conjuncts, self.start, &[], env.eval);
        leaves.retain(|leaf| env.tables.may_use_partition(self.tree.table.oid, leaf.oid));
        leaves
    }
}
