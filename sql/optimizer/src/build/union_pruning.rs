//! Conditions that prune partitions only while the plan runs: they compare a partition key with a column of another relation.

use super::builder::Builder;
use crate::cost;
use crate::logical::{Col, Partitions};
use expr::{Comparison, Expr};
use plan::conditions::reads;
use plan::physical::{Estimate, RuntimePruning, bounded};
use plan::{PartitionTree, is_key_part};

/// The share of the arms that comparisons are expected to leave, unless they give the table's whole key.
const COMPARED_SHARE: f64 = 0.25;

pub(super) struct Prunable<'t> {
    partitions: &'t Partitions,
    /// All that read a key, also with constants: those may give the key's other parts.
    conjuncts: Vec<Expr>,
    /// Of the arms, for one execution or left row.
    share: f64,
}

impl<'t> Prunable<'t> {
    /// `joined`: the conditions of a lookup join.
    pub fn of(partitions: Option<&'t Partitions>, joined: &[&Expr]) -> Option<Self> {
        let partitions = partitions?;
        let Partitions { tree, leaves, scan } = partitions;
        let is_own = |col: Col| scan.cols.contains(&col);
        let is_foreign = |expr: &Expr| reads(expr, |col| !is_own(col));
        let parts = key_parts(tree, scan.cols.start);
        let key_cols = Vec::from_iter(parts.iter().flat_map(Expr::columns));
        let conjuncts: Vec<Expr> = (scan.conjuncts.iter().chain(joined.iter().copied()))
            .filter(|own| !own.is_volatile() && reads(own, |col| key_cols.contains(&col)))
            .cloned()
            .collect();
        if !conjuncts.iter().any(is_foreign) {
            return None;
        }
        let comparisons_of = |part: &Expr| -> Vec<(Comparison, &Expr)> {
            let all = conjuncts.iter().filter_map(Expr::as_collated_comparison);
            let sides = all.flat_map(|(op, a, b, _)| [(op, a, b), (op, b, a)]);
            let own =
                sides.filter(|(_, key, value)| is_key_part(part, key) && !reads(value, is_own));
            own.map(|(op, _, value)| (op, value)).collect()
        };
        let is_given =
            |part: &Expr| comparisons_of(part).iter().any(|(op, _)| *op == Comparison::Eq);
        let is_compared = |part: &Expr| {
            comparisons_of(part)
                .iter()
                .any(|(op, value)| *op != Comparison::Ne && is_foreign(value))
        };
        let root_key = tree.key_from(scan.cols.start);
        let share = if root_key.iter().all(is_given) && root_key.iter().any(is_compared) {
            1.0 / bounded(tree.children.len().min(leaves.len()) as f64)
        } else if parts.iter().any(is_compared) {
            COMPARED_SHARE.max(1.0 / bounded(leaves.len() as f64))
        } else {
            1.0
        };
        Some(Self { partitions, conjuncts, share })
    }

    pub fn saves_work(&self) -> bool {
        self.share < 1.0
    }

    /// From that of reading `all` arms.
    pub fn estimate(&self, all: Estimate) -> Estimate {
        let total = cost::PRUNING + all.total * self.share;
        Estimate { rows: bounded(all.rows * self.share), startup: all.startup.min(total), total }
    }
}

impl Builder<'_> {
    /// `left`: the columns of a lookup join's key rows. `is_reversed`: the arms are in descending order of their bounds.
    pub fn runtime_pruning(
        &mut self,
        prunable: Prunable<'_>,
        left: &[Col],
        is_reversed: bool,
    ) -> RuntimePruning {
        let Prunable { partitions: Partitions { tree, leaves, scan }, mut conjuncts, .. } =
            prunable;
        self.place(&mut conjuncts, &Vec::from_iter(left.iter().copied().chain(scan.cols.clone())));
        let position = |at: usize| if is_reversed { leaves.len() - 1 - at } else { at };
        let arms = leaves.iter().enumerate().map(|(at, leaf)| (*leaf, position(at))).collect();
        RuntimePruning { tree: tree.clone(), conjuncts, key_width: left.len(), arms }
    }
}

/// The different parts of the keys at all levels, over columns that are numbered from `start`.
fn key_parts(tree: &PartitionTree, start: Col) -> Vec<Expr> {
    let (mut parts, mut open) = (Vec::new(), vec![tree]);
    while let Some(node) = open.pop() {
        for part in node.key_from(start) {
            if !parts.contains(&part) {
                parts.push(part);
            }
        }
        open.extend(node.children.iter().filter(|child| child.map.is_some()));
    }
    parts
}
