//! Removes the columns, calls, subqueries and left joins that nothing reads, and notes what depends on parameters.
//!
//! One pass from the root suffices: every reader of a column lies above the node that defines it, or in a subquery that
//! is visited first. Volatile expressions stay, as in PostgreSQL.

use crate::logical::{Apply, Col, Columns, Joins, Logical, Member, Query, Scan, Tree};
use catalog::{IndexState, RowKey};
use expr::{Comparison, Expr, Volatility};
use plan::ApplyKind;
use plan::conditions::reads;
use plan::keys::{encode_alike, key_column};
use plan::physical::JoinType;
use plan::stack::with_stack;

pub(crate) fn prune(query: &mut Query) {
    let Query { root, columns, variable_scans, variable_counts, .. } = query;
    variable_scans.clear();
    variable_counts.clear();
    let used = vec![false; columns.len()];
    let mut pruner = Pruner { columns, used, variable_scans, variable_counts };
    root.exprs.iter().for_each(|expr| pruner.mark(expr));
    pruner.tree(&mut root.tree);
}

struct Pruner<'q> {
    columns: &'q Columns,
    used: Vec<bool>,
    variable_scans: &'q mut Vec<Scan>,
    variable_counts: &'q mut Vec<Expr>,
}

impl Pruner<'_> {
    fn mark(&mut self, expr: &Expr) {
        expr.any(&mut |part| {
            if let Expr::Column { index, .. } = part {
                self.used[*index] = true;
            }
            false
        });
    }

    fn tree(&mut self, tree: &mut Tree) {
        while let Some(simpler) = self.trim(&mut tree.node) {
            *tree = simpler;
        }
        tree.node.exprs_mut().into_iter().for_each(|expr| self.mark(expr));
        for input in tree.node.inputs_mut() {
            with_stack(|| self.tree(input));
        }
    }

    /// Answers the node's input if nothing of the node is left.
    fn trim(&mut self, node: &mut Logical) -> Option<Tree> {
        let used = &self.used;
        match node {
            Logical::Scan(scan) => {
                // A partition with a primary key has no row id: the node above it fills that column.
                let table = &self.columns.tables[scan.table];
                let has_row_id = table.is_partitioned() || table.row_key() == RowKey::Hidden;
                let width = if has_row_id { scan.cols.len() } else { table.columns.len() };
                scan.output = (0..width).filter(|at| used[scan.cols.start + at]).collect();
                let conjuncts: Vec<Expr> =
                    scan.conjuncts.iter().filter(|c| varies(c)).cloned().collect();
                if !conjuncts.is_empty() {
                    self.variable_scans.push(Scan { conjuncts, ..scan.clone() });
                }
            }
            Logical::Limit { limit, offset, .. } => {
                self.variable_counts
                    .extend(limit.iter().chain(&*offset).filter(|e| varies(e)).cloned());
            }
            Logical::Virtual { ordinals, cols, .. } => {
                keep_used(ordinals, cols, used);
                cols.retain(|col| used[*col]);
            }
            Logical::Append { arms, cols, .. } => {
                arms.iter_mut().for_each(|arm| keep_used(&mut arm.exprs, cols, used));
                cols.retain(|col| used[*col]);
            }
            Logical::Map { input, computed } => {
                computed.retain(|(col, expr)| used[*col] || expr.is_volatile());
                return computed.is_empty().then(|| input.take());
            }
            Logical::Aggregate { calls, .. } => calls.retain_mut(|(col, call)| {
                used[*col] || call.exprs_mut().iter().any(|expr| expr.is_volatile())
            }),
            Logical::Window { input, calls } => {
                calls.retain_mut(|(col, call)| {
                    used[*col] || call.exprs_mut().iter().any(|expr| expr.is_volatile())
                });
                return calls.is_empty().then(|| input.take());
            }
            Logical::Apply(apply) => return self.trim_apply(apply),
            Logical::Joins(joins) => return self.trim_joins(joins),
            _ => {}
        }
        None
    }

    fn trim_apply(&self, apply: &mut Apply) -> Option<Tree> {
        match &mut apply.kind {
            ApplyKind::Lateral => {
                keep_used(&mut apply.right.exprs, &apply.right_cols, &self.used);
                apply.right_cols.retain(|col| self.used[*col]);
                apply.added.clone_from(&apply.right_cols);
                return None;
            }
            ApplyKind::LateralLeft { .. } => return None,
            ApplyKind::Exists => (apply.right.exprs, apply.right_cols) = Default::default(),
            _ => {}
        }
        let is_needed = apply.added.iter().any(|col| self.used[*col]) || !apply.is_pure();
        (!is_needed).then(|| apply.left.take())
    }

    fn trim_joins(&self, joins: &mut Joins) -> Option<Tree> {
        for at in (0..joins.members.len()).rev() {
            let member = &joins.members[at];
            let later = joins.members[at + 1..].iter().flat_map(|other| &other.on);
            if member.kind == JoinType::Left
                && !member.tree.own.clone().any(|col| self.used[col])
                && !later.chain(&joins.conjuncts).any(|other| member.tree.is_read_by(other))
                && self.has_one_partner(member)
            {
                joins.members.remove(at);
            }
        }
        match (joins.members.as_mut_slice(), joins.conjuncts.is_empty()) {
            ([only], true) => Some(only.tree.take()),
            _ => None,
        }
    }

    /// Whether the member's `on` gives a value for each column of a unique index.
    fn has_one_partner(&self, member: &Member) -> bool {
        let Logical::Scan(scan) = &*member.tree.node else { return false };
        let is_given = |ordinal: &usize| {
            member.on.iter().filter_map(Expr::as_comparison).any(|(op, a, b)| {
                let gives = |column: &Expr, value: &Expr| {
                    key_column(column) == Some(scan.cols.start + ordinal)
                        && encode_alike(column.sql_type(), value.sql_type())
                        && !reads(value, |col| scan.cols.contains(&col))
                };
                op == Comparison::Eq && (gives(a, b) || gives(b, a))
            })
        };
        let table = &self.columns.tables[scan.table];
        let mut whole = table.unique_indexes().filter(|index| {
            let is_deferrable = table.constraint_of_index(index.oid).is_some_and(|c| c.deferrable);
            index.state == IndexState::Public
                && index.is_plain()
                && !is_deferrable
                && !index.lacks_partitions
        });
        !member.on.iter().chain(&scan.conjuncts).any(Expr::is_volatile)
            && whole.any(|index| table.index_ordinals(index).iter().all(is_given))
    }
}

/// Keeps the items whose column is used.
fn keep_used<T>(items: &mut Vec<T>, cols: &[Col], used: &[bool]) {
    let mut cols = cols.iter();
    items.retain(|_| cols.next().is_some_and(|col| used[*col]));
}

/// Whether its value may differ between executions.
fn varies(expr: &Expr) -> bool {
    expr.volatility() == Volatility::Stable
        || expr.any(&mut |part| matches!(part, Expr::Param { .. }))
}
