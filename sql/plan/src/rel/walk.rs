//! Walks over a relational tree.

use super::{
    AggregateCall, ApplyKind, FrameBound, ProjectItem, Rel, RelNode, SetCall, SortKey,
    TableFunctionCall, TableFunctionSource, WindowCall, WindowFunction,
};
use catalog::Oid;
use expr::Expr;
use syntax::options::SetOperator;

/// What one operator of a plan counts as when a statement grows, in nodes of expressions.
pub const NODES_PER_OPERATOR: usize = 50;

impl Rel {
    /// The nodes directly below; the flag says whether one is the right side of an Apply.
    pub fn inputs_mut(&mut self) -> Vec<(&mut Rel, bool)> {
        match &mut self.node {
            RelNode::Scan { .. }
            | RelNode::VirtualScan { .. }
            | RelNode::Values { .. }
            | RelNode::TableFunction { .. }
            | RelNode::CteRef { .. } => Vec::new(),
            RelNode::Filter { input, .. }
            | RelNode::Project { input, .. }
            | RelNode::ProjectSet { input, .. }
            | RelNode::Aggregate { input, .. }
            | RelNode::Window { input, .. }
            | RelNode::Sort { input, .. }
            | RelNode::Limit { input, .. }
            | RelNode::Distinct { input }
            | RelNode::Barrier { input }
            | RelNode::DistinctOn { input, .. }
            | RelNode::LockRows { input, .. } => vec![(&mut **input, false)],
            RelNode::Join { left, right, .. } | RelNode::SetOp { left, right, .. } => {
                vec![(&mut **left, false), (&mut **right, false)]
            }
            RelNode::Apply { left, right, .. } => {
                vec![(&mut **left, false), (&mut **right, true)]
            }
            RelNode::RecursiveUnion { base, step, .. } => {
                vec![(&mut **base, false), (&mut **step, false)]
            }
            RelNode::With { ctes, body } => ctes
                .iter_mut()
                .map(|cte| (&mut cte.rel, false))
                .chain([(&mut **body, false)])
                .collect(),
        }
    }

    /// The expressions of this node itself.
    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match &mut self.node {
            RelNode::Scan { sample, .. } => match sample {
                Some(sample) => {
                    std::iter::once(&mut sample.percent).chain(&mut sample.seed).collect()
                }
                None => Vec::new(),
            },
            RelNode::VirtualScan { .. }
            | RelNode::Distinct { .. }
            | RelNode::Barrier { .. }
            | RelNode::SetOp { .. }
            | RelNode::With { .. }
            | RelNode::CteRef { .. }
            | RelNode::RecursiveUnion { .. }
            | RelNode::LockRows { .. } => Vec::new(),
            RelNode::Values { rows } => rows.iter_mut().flatten().collect(),
            RelNode::Filter { predicate, .. } => vec![predicate],
            RelNode::Project { exprs, .. } => exprs.iter_mut().collect(),
            RelNode::ProjectSet { items, .. } => items
                .iter_mut()
                .flat_map(|item| match item {
                    ProjectItem::Scalar(expr) => vec![expr],
                    ProjectItem::Set(call) => set_call(call),
                })
                .collect(),
            RelNode::TableFunction { functions, .. } => {
                functions.iter_mut().flat_map(TableFunctionCall::exprs_mut).collect()
            }
            RelNode::Join { on, filter, .. } => {
                on.iter_mut().flat_map(|(left, right)| [left, right]).chain(filter).collect()
            }
            RelNode::Aggregate { groups, calls, .. } => groups
                .iter_mut()
                .chain(calls.iter_mut().flat_map(AggregateCall::exprs_mut))
                .collect(),
            RelNode::Window { calls, .. } => {
                calls.iter_mut().flat_map(WindowCall::exprs_mut).collect()
            }
            RelNode::Sort { keys, .. } => sort_keys(keys),
            RelNode::Limit { limit, offset, ties, .. } => limit
                .iter_mut()
                .chain(offset)
                .chain(ties.iter_mut().flat_map(|keys| sort_keys(keys)))
                .collect(),
            RelNode::DistinctOn { keys, .. } => keys.iter_mut().collect(),
            RelNode::Apply { kind, guard, .. } => {
                kind.test_mut().into_iter().chain(guard).collect()
            }
        }
    }

    /// Every expression of the tree, with how many right sides of Applies it is in.
    pub fn walk_exprs_mut(&mut self, depth: usize, visit: &mut dyn FnMut(&mut Expr, usize)) {
        for expr in self.exprs_mut() {
            visit(expr, depth);
        }
        for (input, is_right) in self.inputs_mut() {
            input.walk_exprs_mut(depth + usize::from(is_right), visit);
        }
    }

    /// Every outer column that points out of this tree: its depth as seen from the tree's root, and
    /// its index. May be changed.
    pub fn walk_outer_mut(&mut self, visit: &mut dyn FnMut(&mut usize, &mut usize)) {
        self.walk_exprs_mut(0, &mut |expr, inside| {
            expr.transform(&mut |part| {
                if let Expr::OuterColumn { depth, index, .. } = part
                    && *depth >= inside
                {
                    let mut from_root = *depth - inside;
                    visit(&mut from_root, index);
                    *depth = from_root + inside;
                }
            });
        });
    }

    /// Whether it reads the row of the `depth`-th Apply around it (0: the nearest).
    pub fn reads_outer(&mut self, depth: usize) -> bool {
        let mut found = false;
        self.walk_outer_mut(&mut |own, _| found |= *own == depth);
        found
    }

    /// Moves outer references when an Apply around it disappears or appears.
    pub fn shift_outer(&mut self, by: isize) {
        self.walk_outer_mut(&mut |depth, _| *depth = depth.saturating_add_signed(by));
    }

    /// Operators on the longest path from here to a leaf.
    pub fn depth(&mut self) -> usize {
        let (mut deepest, mut open) = (0, vec![(self, 1)]);
        while let Some((rel, depth)) = open.pop() {
            deepest = deepest.max(depth);
            open.extend(rel.inputs_mut().into_iter().map(|(input, _)| (input, depth + 1)));
        }
        deepest
    }

    /// What a copy of the tree costs, in nodes of expressions.
    pub fn size(&mut self) -> usize {
        let mut nodes = 0;
        self.walk_mut(0, &mut |rel, _| {
            nodes += NODES_PER_OPERATOR + rel.width();
            nodes += rel.exprs_mut().iter().map(|expr| expr.size()).sum::<usize>();
        });
        nodes
    }

    /// The rows of all `arms` in their order, as a tree of logarithmic depth. `None` if there are none.
    pub fn union_all(mut arms: Vec<Rel>) -> Option<Rel> {
        if arms.len() < 2 {
            return arms.pop();
        }
        let right = Box::new(Self::union_all(arms.split_off(arms.len() / 2))?);
        let left = Box::new(Self::union_all(arms)?);
        let fields = left.fields.clone();
        Some(Rel::new(RelNode::SetOp { op: SetOperator::Union, all: true, left, right }, fields))
    }

    pub fn width(&self) -> usize {
        self.fields.len()
    }

    /// Whether the rows of `table` are read anywhere in it.
    pub fn reads(&self, table: Oid) -> bool {
        self.has(|node| match node {
            RelNode::Scan { partitions: Some(tree), .. } => {
                tree.tables().any(|own| own.oid == table)
            }
            RelNode::Scan { table: own, .. } => own.oid == table,
            _ => false,
        })
    }

    pub fn reads_any_table(&self) -> bool {
        self.has(|node| matches!(node, RelNode::Scan { .. }))
    }

    /// Whether rows are locked anywhere in it.
    pub fn locks_rows(&self) -> bool {
        self.has(|node| matches!(node, RelNode::LockRows { .. }))
    }

    fn has(&self, is_wanted: impl Fn(&RelNode) -> bool) -> bool {
        let mut found = false;
        self.clone().walk_mut(0, &mut |rel, _| found |= is_wanted(&rel.node));
        found
    }

    /// Every node, top down.
    pub fn walk_mut(&mut self, depth: usize, visit: &mut dyn FnMut(&mut Rel, usize)) {
        visit(self, depth);
        for (input, is_right) in self.inputs_mut() {
            input.walk_mut(depth + usize::from(is_right), visit);
        }
    }
}

fn set_call(call: &mut SetCall) -> Vec<&mut Expr> {
    call.args.iter_mut().collect()
}

fn sort_keys(keys: &mut [SortKey]) -> Vec<&mut Expr> {
    keys.iter_mut().map(|key| &mut key.expr).collect()
}

impl AggregateCall {
    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        let order = self.order.iter_mut().map(|key| &mut key.expr);
        self.args.iter_mut().chain(order).chain(&mut self.filter).collect()
    }
}

impl WindowCall {
    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        let mut all = match &mut self.function {
            WindowFunction::Window { args, .. } => args.iter_mut().collect(),
            WindowFunction::Aggregate(call) => call.exprs_mut(),
        };
        all.extend(&mut self.partition);
        all.extend(self.order.iter_mut().map(|key| &mut key.expr));
        for bound in [&mut self.frame.start, &mut self.frame.end] {
            match bound {
                FrameBound::Preceding(expr) | FrameBound::Following(expr) => {
                    all.push(expr);
                }
                FrameBound::UnboundedPreceding
                | FrameBound::CurrentRow
                | FrameBound::UnboundedFollowing => {}
            }
        }
        all
    }
}

impl TableFunctionCall {
    pub fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        match &mut self.source {
            TableFunctionSource::Set(call) => set_call(call),
            TableFunctionSource::Scalar(expr) => vec![expr],
        }
    }
}

impl ApplyKind {
    /// The test of ANY or ALL, over [left][right].
    pub fn test(&self) -> Option<&Expr> {
        match self {
            ApplyKind::Any { test } | ApplyKind::All { test } => Some(test),
            _ => None,
        }
    }

    /// Its condition over [left][right].
    pub fn test_mut(&mut self) -> Option<&mut Expr> {
        match self {
            ApplyKind::Any { test } | ApplyKind::All { test } => Some(test),
            ApplyKind::LateralLeft { on } => on.as_mut(),
            ApplyKind::Scalar
            | ApplyKind::ScalarRow
            | ApplyKind::Exists
            | ApplyKind::Array
            | ApplyKind::Lateral => None,
        }
    }

    /// Whether it may give any number of rows for one left row.
    pub fn is_lateral(&self) -> bool {
        matches!(self, ApplyKind::Lateral | ApplyKind::LateralLeft { .. })
    }
}
