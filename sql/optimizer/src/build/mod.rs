//! The physical operator for each logical node. Every node is planned once; what its reader wants goes down as a hint.

pub(crate) mod builder;
mod executors;
mod extremes;
mod join_order;
mod join_search;
mod keyed;
mod system;
mod transient_index;
mod union;
mod union_pruning;

use crate::conditions::{hash_keys, split_fields, terms_of};
use crate::cost::{self, Wanted};
use crate::decisions::Decision;
use crate::guide::Penalty;
use crate::logical::{self, Col, Logical, Output, Scan, Tree};
use crate::read;
use builder::{Builder, Built};
use datum::SqlType;
use executors::Placement;
use expr::work::STEP;
use expr::{BoolTest, Comparison, Expr};
use plan::access::nearest::distance_of;
use plan::conditions::reads;
use plan::hints::Feature;
use plan::optimize::{Executor, Methods, VectorIndexes};
use plan::physical::{
    Aggregate, Apply, Estimate, Limit, Lock, Node, Op, Recursion, Sort, Step, WithQuery, bounded,
};
use plan::stack::with_stack;
use plan::{
    AggregateCall, ApplyKind, Field, ProjectItem, SortKey, TableFunctionCall, WindowCall,
    WindowFunction,
};
use std::ops::Range;
use std::sync::Arc;
use syntax::Result;
use system::SystemScan;
use union::Union;

/// Guesses where nothing is known.
const FUNCTION_ROWS: f64 = 100.0;
const WORKING_TABLE_ROWS: f64 = 10.0;
const RECURSION_ROUNDS: f64 = 10.0;
const ROWS_PER_GROUP: f64 = 10.0;

/// An aggregate, apart from its input.
struct Grouping<'t> {
    groups: Vec<Expr>,
    calls: Vec<AggregateCall>,
    /// Its own columns.
    layout: Vec<Col>,
    /// Those that its input defines.
    cols: &'t Range<Col>,
}

impl Builder<'_> {
    pub fn tree(&mut self, tree: &Tree, wanted: Wanted<'_>) -> Result<Built> {
        self.estimator.env.eval.charge(8 * STEP)?;
        if let Some(read) = self.as_driver(tree) {
            return Ok(read);
        }
        with_stack(|| self.logical(&tree.node, wanted))
    }

    fn logical(&mut self, node: &Logical, wanted: Wanted<'_>) -> Result<Built> {
        let unordered = Wanted::new(&[], wanted.rows.filter(|_| wanted.order.is_empty()));
        Ok(match node {
            Logical::Scan(scan) => self.scan(scan, wanted),
            Logical::Barrier { input } => self.tree(input, wanted)?,
            Logical::Sample { input, sample } => {
                let (input, mut sample) = (self.tree(input, Wanted::default())?, sample.clone());
                self.place(std::iter::once(&mut sample.percent).chain(&mut sample.seed), &[]);
                self.volatile += usize::from(sample.seed.is_none());
                let estimate = input.estimate();
                input.under(estimate, |input| Op::Sample { input, sample: Arc::new(sample) })
            }
            Logical::Filter { conjuncts, .. }
                if let Some(scan) = SystemScan::of(node)
                    && let Some(key) = scan.key(conjuncts.iter()) =>
            {
                let rows = self.system_rows(scan, Some(key), &[]);
                self.filter(rows, conjuncts.clone(), 1.0)
            }
            Logical::Filter { input, conjuncts }
                if self.loops > 0
                    && let Some(scan) = SystemScan::of(node)
                    && let (fixed @ [_, ..], rest @ [_, ..]) =
                        conjuncts.split_at(scan.fixed_conjuncts()) =>
            {
                let [first, second] = [fixed, rest]
                    .map(|part| self.estimator.selectivity(part, &|col| input.own.contains(&col)));
                let kept = self.once(|own| {
                    let rows = own.system_rows(scan, None, &[]);
                    Ok(own.filter(rows, fixed.to_vec(), first))
                })?;
                self.filter(kept, rest.to_vec(), second)
            }
            Logical::Virtual { table, ordinals, cols } => self.system_rows(
                SystemScan { table: *table, ordinals, cols, conjuncts: &[] },
                None,
                &[],
            ),
            Logical::Values { rows, cols } => {
                let mut rows = rows.clone();
                self.place(rows.iter_mut().flatten(), &[]);
                let count = rows.len() as f64;
                self.leaf(Op::Values(rows.into()), cols, count)
            }
            Logical::Functions { functions, ordinality, cols } => {
                let mut functions = functions.clone();
                let rows =
                    functions.iter().map(|call| self.function_rows(call)).fold(1.0, f64::max);
                self.place(functions.iter_mut().flat_map(TableFunctionCall::exprs_mut), &[]);
                self.leaf(
                    Op::Functions { functions: functions.into(), ordinality: *ordinality },
                    cols,
                    rows,
                )
            }
            Logical::WithRef { id, name, cols } => {
                self.stateful += 1;
                let rows = self.with_rows.get(id).copied().unwrap_or(WORKING_TABLE_ROWS);
                self.leaf(
                    Op::WithRef { id: *id, name: name.clone(), keys: Arc::default() },
                    cols,
                    rows,
                )
            }
            Logical::Filter { input, conjuncts } => {
                let share = self.estimator.selectivity(conjuncts, &|col| input.own.contains(&col));
                let cols = &input.own;
                let input = self.once(|own| own.tree(input, wanted.filtered(share)))?;
                let is_large = input.estimate().rows >= cost::VECTORIZED_ROWS_MIN;
                let built = self.filter(input, conjuncts.clone(), share);
                if built.sorted > 0
                    || !self.may_vectorize(wanted)
                    || !has_columns_below(&built.node)
                {
                    return Ok(built);
                }
                match self.placement(Feature::VectorizeFilter, cols, is_large) {
                    own if own.is_vectorized => {
                        Built { node: self.placed_on(own, cols, built.node), ..built }
                    }
                    _ => {
                        self.note_feature(&built.node, cols, Feature::VectorizeFilter, false);
                        built
                    }
                }
            }
            Logical::Map { input, computed } => {
                let input = self.tree(input, wanted)?;
                self.map(input, computed)
            }
            Logical::Sets { input, calls } => {
                let input = self.tree(input, unordered)?;
                let mut sets: Vec<_> = calls.iter().map(|(_, call)| call.clone()).collect();
                self.place(sets.iter_mut().flat_map(|call| &mut call.args), &input.layout);
                let passed = positions(&input.node.fields).map(ProjectItem::Scalar);
                let items = passed.chain(sets.into_iter().map(ProjectItem::Set)).collect();
                let rows = input.estimate().rows * ROWS_PER_GROUP;
                let estimate = input.estimate().streamed(rows, rows * cost::ROW);
                let layout = input.layout.into_iter().chain(calls.iter().map(|(col, _)| *col));
                self.node(Op::ProjectSet { input: input.node, items }, layout.collect(), estimate)
            }
            Logical::Joins(joins) => self.joins(joins, wanted)?,
            Logical::FullJoin { left, right, on } => self.full_join([left, right], on, wanted)?,
            Logical::Apply(apply) => self.apply(apply, wanted)?,
            Logical::Aggregate { input, groups, calls } => {
                self.aggregate(input, groups, calls, wanted)?
            }
            Logical::Window { input, calls } => self.window(input, calls, wanted, None)?,
            Logical::Sort { input, keys } => Built {
                sorted: keys_in_order(node, wanted),
                ..self.sort(input, keys, unordered.rows, None)?
            },
            Logical::Limit { input, limit, offset, ties } => Built {
                sorted: keys_in_order(&input.node, wanted),
                ..self.limit(input, limit.as_ref(), offset.as_ref(), ties.as_deref())?
            },
            Logical::DistinctOn { input, keys } => {
                let input = self.tree(input, unordered.filtered(1.0 / ROWS_PER_GROUP))?;
                let rows = input.estimate().rows;
                let estimate = input
                    .estimate()
                    .streamed(self.estimator.groups(keys.iter(), rows), rows * cost::ROW);
                let mut keys = keys.clone();
                self.place(&mut keys, &input.layout);
                input.under(estimate, |input| Op::DistinctOn { input, keys: keys.into() })
            }
            Logical::Append { arms, cols, partitions } => {
                let union = Union { arms, cols, partitions: partitions.as_deref() };
                match self.union_in_order(union, wanted)? {
                    Some(built) => built,
                    None => {
                        let built = self.union(union, unordered)?;
                        self.note_unordered(&built.node, union, wanted);
                        built
                    }
                }
            }
            Logical::SetOp { intersect, all, sides, cols } => {
                let [left, right] = self.both(sides, cols, 0)?;
                let (a, b) = (left.estimate, right.estimate);
                let estimate =
                    b.blocked(a.rows, b.rows * cost::HASHED_ROW).streamed(a.rows, a.total);
                self.node(
                    Op::SetOp { intersect: *intersect, all: *all, left, right },
                    cols.clone(),
                    estimate,
                )
            }
            Logical::With { queries, body } => self.with(queries, body, wanted)?,
            Logical::Recursion { id, name, all, terms, cols } => {
                let [base, step] = self.both(terms, cols, 1)?;
                let (first, round) = (base.estimate, step.estimate);
                let rows = first.rows + RECURSION_ROUNDS * round.rows;
                let estimate = first.streamed(rows, RECURSION_ROUNDS * round.total);
                let recursion = Recursion { id: *id, name: name.clone(), all: *all, base, step };
                self.node(Op::Recursion(Arc::new(recursion)), cols.clone(), estimate)
            }
            Logical::Lock(lock) => {
                self.stateful += 1;
                self.locks += 1;
                let input = self.output(&lock.input, self.fields(&lock.cols), unordered)?;
                let (sources, query, mut outer) =
                    (lock.sources.clone(), lock.query.clone(), lock.outer.clone());
                self.place(outer.iter_mut().map(|(_, value)| value), &[]);
                let rows = input.estimate.rows;
                let estimate = input.estimate.streamed(rows, rows * cost::GET);
                self.node(
                    Op::Lock(Arc::new(Lock { input, sources, query, outer })),
                    lock.cols.clone(),
                    estimate,
                )
            }
        })
    }

    fn leaf(&self, op: Op, cols: &[Col], rows: f64) -> Built {
        self.node(op, cols.to_vec(), Estimate::default().streamed(rows, rows * cost::ROW))
    }

    fn function_rows(&self, call: &TableFunctionCall) -> f64 {
        let plan::TableFunctionSource::Set(call) = &call.source else { return 1.0 };
        let count = |expr: &Expr| self.estimator.count(expr);
        match (call.function.def.name, call.args.as_slice()) {
            ("unnest", [array]) => self.estimator.length(array),
            ("generate_series", [from, to]) => {
                count(to).zip(count(from)).map_or(FUNCTION_ROWS, |(to, from)| to - from + 1.0)
            }
            _ => FUNCTION_ROWS,
        }
    }

    /// Conditions that read no column of the table are tested once, before it is read.
    fn scan(&mut self, scan: &Scan, wanted: Wanted<'_>) -> Built {
        let is_constant = |c: &Expr| !c.is_volatile() && !reads(c, |col| scan.cols.contains(&col));
        if !scan.conjuncts.iter().any(is_constant) {
            let best = read::best(&self.estimator, &read::Request::new(scan, wanted));
            // An index that a skip scan reads could also be read whole, for its order. So could one that a hint keeps unordered.
            let passes_order = !wanted.order.is_empty()
                && (best.path.skips() || self.estimator.rule(scan).forbids_order());
            let built = self
                .transient_index(scan, &best, wanted)
                .unwrap_or_else(|| self.read(scan, best, &[]));
            if passes_order {
                self.note_feature(&built.node, &scan.cols, Feature::Ordered, false);
            }
            return built;
        }
        let (constant, conjuncts) = scan.conjuncts.iter().cloned().partition(is_constant);
        let input = self.scan(&Scan { conjuncts, ..scan.clone() }, wanted);
        self.filter(input, constant, 1.0)
    }

    fn map(&mut self, input: Built, computed: &[(Col, Expr)]) -> Built {
        let (cols, mut exprs): (Vec<Col>, Vec<Expr>) = computed.iter().cloned().unzip();
        self.place(&mut exprs, &input.layout);
        let exprs = positions(&input.node.fields).chain(exprs).collect();
        let rows = input.estimate().rows;
        let estimate = input.estimate().streamed(rows, rows * cost::ROW);
        let built = self.node(
            Op::Project { input: input.node, exprs },
            [input.layout, cols].concat(),
            estimate,
        );
        Built { sorted: input.sorted, ..built }
    }

    /// `bound`: as for [`sort`](Self::sort), if no call depends on the rows beyond it.
    fn window(
        &mut self,
        input: &Tree,
        calls: &[(Col, WindowCall)],
        wanted: Wanted<'_>,
        bound: Option<(Expr, Option<Expr>)>,
    ) -> Result<Built> {
        let (cols, mut calls): (Vec<Col>, Vec<WindowCall>) = calls.iter().cloned().unzip();
        let mut keys: Vec<SortKey> =
            calls[0].partition.iter().map(ascending).chain(calls[0].order.clone()).collect();
        keys.retain(|key| input.is_read_by(&key.expr));
        let sorted =
            keys.iter().zip(wanted.order).take_while(|(own, wanted)| own == wanted).count();
        let input = match keys.is_empty() {
            true => self.tree(input, Wanted::default())?,
            false => self.sort(
                input,
                &keys,
                wanted.rows.filter(|_| sorted == wanted.order.len()),
                bound,
            )?,
        };
        self.place(calls.iter_mut().flat_map(WindowCall::exprs_mut), &input.layout);
        let rows = input.estimate().rows;
        let estimate =
            input.estimate().streamed(rows, rows * cost::HASHED_ROW * calls.len() as f64);
        let op = Op::Window { input: input.node, calls: calls.into() };
        Ok(Built { sorted, ..self.node(op, [input.layout, cols].concat(), estimate) })
    }

    /// `loops`: 1 if the second runs many times.
    fn both(
        &mut self,
        [first, second]: &[Output; 2],
        cols: &[Col],
        loops: usize,
    ) -> Result<[Arc<Node>; 2]> {
        let first = self.output(first, self.fields(cols), Wanted::default())?;
        self.loops += loops;
        let second = self.output(second, self.fields(cols), Wanted::default());
        self.loops -= loops;
        Ok([first, second?])
    }

    fn with(
        &mut self,
        queries: &[logical::WithQuery],
        body: &Tree,
        wanted: Wanted<'_>,
    ) -> Result<Built> {
        let (mut built, mut cost) = (Vec::new(), 0.0);
        for logical::WithQuery { id, name, output, is_read_in_part } in queries {
            let fields = output.exprs.iter().map(|expr| Field::new("?column?", expr.ty().clone()));
            let node = self.output(output, fields.collect(), Wanted::default())?;
            self.with_rows.insert(*id, node.estimate.rows);
            cost += node.estimate.total;
            built.push(WithQuery {
                id: *id,
                name: name.clone(),
                node,
                is_read_in_part: *is_read_in_part,
            });
        }
        let body = self.tree(body, wanted)?;
        let estimate = body.estimate().streamed(body.estimate().rows, cost);
        Ok(body.under(estimate, |body| Op::With { queries: built, body }))
    }

    fn apply(&mut self, apply: &logical::Apply, wanted: Wanted<'_>) -> Result<Built> {
        let left = self.tree(&apply.left, wanted)?;
        let (volatile, stateful) = (self.volatile, self.stateful);
        let rows = matches!(apply.kind, ApplyKind::Exists).then_some(1.0);
        let fields = self.fields(&apply.right_cols);
        let runs = self.runs;
        let asking = bounded(left.estimate().rows * self.guarded_share(apply));
        self.runs = bounded(runs * asking);
        let (mut right, outer) = self.subquery(&apply.right, fields, Wanted::new(&[], rows))?;
        self.runs = runs;
        let is_volatile = self.volatile != volatile;
        let may_memoize = !is_volatile && !self.estimator.guide.is_disabled(Methods::MEMOIZE);
        let is_repeatable = outer.is_empty() || may_memoize;
        if self.loops > 0
            && outer.is_empty()
            && (self.volatile, self.stateful) == (volatile, stateful)
        {
            right = self.hoist(right);
        }
        let (a, b) = (left.estimate(), right.estimate);
        let mut bindings = self.estimator.columns.exprs(&outer);
        let is_memoized = is_repeatable && !apply.kind.is_lateral();
        let runs = match outer.is_empty() || is_memoized {
            true => self.estimator.groups(bindings.iter(), asking),
            false => asking,
        };
        let each = cost::SUBQUERY + b.until(rows.unwrap_or(b.rows));
        let rows = if apply.kind.is_lateral() { a.rows * b.rows } else { a.rows };
        let estimate = a.streamed(rows, runs * each + rows * cost::ROW);

        let is_right = |col: Col| apply.right_cols.contains(&col);
        let sides = match &apply.kind {
            ApplyKind::Any { test } => split_fields(test, Comparison::Eq, is_right),
            ApplyKind::All { test } => split_fields(test, Comparison::Ne, is_right),
            _ => None,
        };
        let hashed = sides.into_iter().flatten().map(|(a, b)| hash_keys(a, b));
        let hashed = hashed
            .map(|(a, b)| (self.placed(&a, &left.layout), self.placed(&b, &apply.right_cols)))
            .collect();
        let (mut kind, mut guard) = (apply.kind.clone(), apply.guard.clone());
        self.place(bindings.iter_mut().chain(&mut guard), &left.layout);
        self.place(kind.test_mut(), &[&left.layout[..], &apply.right_cols].concat());
        let op = Apply {
            kind,
            left: left.node,
            right,
            bindings,
            guard,
            is_repeatable,
            is_volatile,
            hashed,
        };
        let layout = [&left.layout[..], &apply.added].concat();
        let built = self.node(Op::Apply(Arc::new(op)), layout, estimate);
        if !outer.is_empty() || apply.kind.is_lateral() {
            self.note_feature(&built.node, &apply.right.tree.own, Feature::Unnest, false);
        }
        Ok(Built { sorted: left.sorted, ..built })
    }

    /// The share of the left rows that pass the guard. Its terms that come from an AND have mostly been tested below.
    fn guarded_share(&self, apply: &logical::Apply) -> f64 {
        let is_from_and = |term: &&Expr| matches!(term, Expr::Not(arg) if matches!(**arg, Expr::IsBool { test: BoolTest::False, .. }));
        let terms = apply.guard.iter().flat_map(terms_of).filter(|term| !is_from_and(term));
        self.estimator.selectivity(terms, &|col| apply.left.own.contains(&col))
    }

    fn aggregate(
        &mut self,
        input: &Tree,
        groups: &[(Col, Expr)],
        calls: &[(Col, AggregateCall)],
        wanted: Wanted<'_>,
    ) -> Result<Built> {
        let layout = groups.iter().map(|(col, _)| *col).chain(calls.iter().map(|(col, _)| *col));
        let exprs = groups.iter().map(|(_, expr)| expr.clone()).collect();
        let grouping = Grouping {
            groups: exprs,
            calls: calls.iter().map(|(_, call)| call.clone()).collect(),
            layout: layout.collect(),
            cols: &input.own,
        };
        if let Some(presorted) = self.groups_to_sort(input, groups) {
            let keys = Vec::from_iter(presorted.iter().map(|at| ascending(&groups[*at].1)));
            let sorted = self.sort(input, &keys, None, None)?;
            let built = self.grouping(sorted, grouping, presorted);
            self.note_feature(&built.node, &input.own, Feature::SortGroups, true);
            return Ok(built);
        }
        // Under a LIMIT, an input in the wanted order lets the first groups come early.
        let group_of = |key: &SortKey| {
            groups.iter().position(
                |(col, _)| matches!(key.expr, Expr::Column { index, .. } if index == *col),
            )
        };
        let order = if wanted.rows.is_some() { wanted.order } else { &[] };
        let mut presorted: Vec<usize> = order.iter().map_while(group_of).collect();
        let keys = order.iter().zip(&presorted);
        let keys: Vec<SortKey> =
            keys.map(|(key, at)| SortKey { expr: groups[*at].1.clone(), ..key.clone() }).collect();
        let rows = wanted.rows.filter(|_| !keys.is_empty()).map(|rows| rows * ROWS_PER_GROUP);
        let input = match self.extremes(input, groups, calls)? {
            Some(ends) => ends,
            None => self.tree(input, Wanted::new(&keys, rows))?,
        };
        presorted.truncate(input.sorted);
        Ok(Built { sorted: presorted.len(), ..self.grouping(input, grouping, presorted) })
    }

    /// The groups by which the input is sorted first, if a hint or `enable_hashagg` asks for that and there are such.
    fn groups_to_sort(&self, input: &Tree, groups: &[(Col, Expr)]) -> Option<Vec<usize>> {
        let guide = &self.estimator.guide;
        let avoids_hashing =
            guide.is_disabled(Methods::HASH_AGGREGATE) && !guide.is_disabled(Methods::SORT);
        if !guide.feature_of(&input.own, Feature::SortGroups).unwrap_or(avoids_hashing) {
            return None;
        }
        let can_sort =
            |at: &usize| input.is_read_by(&groups[*at].1) && sorts_into_groups(&groups[*at].1);
        Some(Vec::from_iter((0..groups.len()).filter(can_sort))).filter(|some| !some.is_empty())
    }

    /// `presorted`: the groups by which `input` is sorted.
    fn grouping(&mut self, input: Built, grouping: Grouping<'_>, presorted: Vec<usize>) -> Built {
        let Grouping { mut groups, mut calls, layout, cols } = grouping;
        let below = input.estimate();
        let rows = self.estimator.groups(groups.iter(), below.rows);
        let is_vectorized =
            presorted.is_empty() && self.estimator.env.options.executor != Executor::Row;
        let may_be_large = presorted.is_empty() && !self.has_large_values(&input);
        let priced = |rows: f64| if is_vectorized { cost::vectorized(rows) } else { rows };
        let cost = priced(below.rows) * (cost::PROBE + cost::ROW * calls.len() as f64)
            + priced(rows) * cost::HASHED_ROW;
        let estimate = if presorted.is_empty() {
            below.blocked(rows, cost)
        } else {
            below.streamed(rows, cost)
        };
        let is_large = may_be_large && below.rows >= cost::VECTORIZED_ROWS_MIN;
        let exprs = groups.iter_mut().chain(calls.iter_mut().flat_map(AggregateCall::exprs_mut));
        self.place(exprs, &input.layout);
        let mut placement = Placement::ON_ROWS;
        if presorted.is_empty() {
            placement = self.placement(Feature::VectorizeAggregate, cols, is_large);
            if calls.iter().all(AggregateCall::takes_any_order) {
                let input = may_be_large.then_some(below);
                placement = self.or_parallel(placement, Feature::ParallelAggregate, cols, input);
            }
        }
        let is_disabled = presorted.is_empty()
            && !groups.is_empty()
            && self.estimator.guide.is_disabled(Methods::HASH_AGGREGATE);
        let (input, is_parallel) = (input.node, placement.is_parallel);
        let op = Aggregate { input, groups, calls, presorted, is_parallel, step: Step::Whole };
        let built = self.node(Op::Aggregate(Arc::new(op)), layout, estimate);
        self.decisions.note(&built.node, Decision::Penalty(Penalty::DISABLED.when(is_disabled)));
        Built { node: self.placed_on(placement, cols, built.node), ..built }
    }

    /// `bound`: the LIMIT and OFFSET directly above, placed.
    fn sort(
        &mut self,
        input: &Tree,
        keys: &[SortKey],
        rows: Option<f64>,
        bound: Option<(Expr, Option<Expr>)>,
    ) -> Result<Built> {
        let distance = keys.first().and_then(distance_of);
        // Hybrid searches number the nearest rows in this way.
        if distance.is_some()
            && let Logical::Window { input, calls } = &*input.node
            && calls.iter().all(|(_, call)| ranks_by(call, keys))
        {
            return Ok(Built {
                sorted: 0,
                ..self.window(input, calls, Wanted::new(keys, rows), bound)?
            });
        }
        let may_be_rough = bound.is_some()
            && self.estimator.env.options.vector_indexes != VectorIndexes::Unusable
            && distance
                .is_some_and(|(_, operands)| operands.iter().any(|own| !input.is_read_by(own)));
        let cols = &input.own;
        let input = self.tree(input, Wanted { may_be_rough, ..Wanted::new(keys, rows) })?;
        let is_rough = may_be_rough && input.sorted == 1;
        let (mut presorted, below) = (input.sorted, input.estimate());
        let input = Built { sorted: 0, ..input };
        if presorted == keys.len() && !is_rough {
            return Ok(input);
        }
        let guide = &self.estimator.guide;
        let avoids_incremental =
            guide.sorting(keys.len(), 0) < guide.sorting(keys.len(), presorted);
        let ignores_order = presorted > 0
            && !is_rough
            && guide.feature_of(cols, Feature::FullSort).unwrap_or(avoids_incremental);
        if ignores_order {
            presorted = 0;
        }
        let penalty = guide.sorting(keys.len(), presorted);
        let kept = rows.filter(|_| bound.is_some());
        let estimate = match presorted {
            0 => below.blocked(below.rows, cost::sort(below.rows, kept)),
            _ => below.streamed(below.rows, cost::sort(below.rows, Some(ROWS_PER_GROUP))),
        };
        let mut keys = keys.to_vec();
        self.place(keys.iter_mut().map(|key| &mut key.expr), &input.layout);
        let may_be_large = presorted == 0 && !self.has_large_values(&input);
        let is_large =
            may_be_large && kept.unwrap_or(below.rows).min(below.rows) >= cost::VECTORIZED_ROWS_MIN;
        let mut placement = Placement::ON_ROWS;
        if presorted == 0 {
            // The startup cost belongs to an aggregate or a hash table below.
            let input =
                may_be_large.then_some(Estimate { total: below.total - below.startup, ..below });
            placement = self.placement(Feature::VectorizeSort, cols, is_large);
            placement = self.or_parallel(placement, Feature::ParallelSort, cols, input);
        }
        let is_parallel = placement.is_parallel;
        let sort = |input| {
            Op::Sort(Arc::new(Sort { input, keys, presorted, is_rough, bound, is_parallel }))
        };
        let built = input.under(estimate, sort);
        self.decisions.note(&built.node, Decision::Penalty(penalty));
        if ignores_order {
            self.note_feature(&built.node, cols, Feature::FullSort, true);
        }
        Ok(Built { node: self.placed_on(placement, cols, built.node), ..built })
    }

    fn limit(
        &mut self,
        input: &Tree,
        limit: Option<&Expr>,
        offset: Option<&Expr>,
        ties: Option<&[SortKey]>,
    ) -> Result<Built> {
        let skipped = offset.and_then(|offset| self.estimator.count(offset)).unwrap_or(0.0);
        let count = limit.and_then(|limit| self.estimator.count(limit));
        let rows = count.map(|count| count + skipped);
        let [limit, offset] =
            [limit, offset].map(|count| count.map(|count| self.placed(count, &[])));
        let is_steady = ties.is_none() && !limit.iter().chain(&offset).any(Expr::is_volatile);
        let input = match (&*input.node, &limit) {
            (Logical::Sort { input, keys }, Some(limit)) if is_steady => {
                self.sort(input, keys, rows, Some((limit.clone(), offset.clone())))?
            }
            _ => self.tree(input, Wanted::new(&[], rows))?,
        };
        let mut ties = ties.map(<[SortKey]>::to_vec);
        self.place(ties.iter_mut().flatten().map(|key| &mut key.expr), &input.layout);
        let below = input.estimate();
        let estimate = Estimate {
            rows: bounded(count.unwrap_or(below.rows).min(below.rows - skipped)),
            startup: below.until(skipped),
            total: below.until(rows.unwrap_or(below.rows)),
        };
        Ok(input.under(estimate, |input| Op::Limit(Arc::new(Limit { input, limit, offset, ties }))))
    }
}

fn ascending(expr: &Expr) -> SortKey {
    SortKey { expr: expr.clone(), descending: false, nulls_first: false }
}

/// Whether the values that a sort by `expr` takes for equal are those of one group.
fn sorts_into_groups(expr: &Expr) -> bool {
    use SqlType::*;
    let ty = expr.sql_type();
    expr.sorted_value().1.is_none()
        && (ty.is_integer()
            || matches!(
                ty,
                Bool | Numeric | Text | Varchar | Bytea | Date | Timestamp | Timestamptz | Uuid
            ))
}

/// How many of the wanted keys are in order because `node` sorts by them.
fn keys_in_order(node: &Logical, wanted: Wanted<'_>) -> usize {
    let (Logical::Sort { keys, .. }, false) = (node, wanted.may_be_rough) else { return 0 };
    let pairs = keys.iter().zip(wanted.order);
    pairs.take_while(|(own, wanted)| own == wanted && !own.expr.is_volatile()).count()
}

/// Whether the rows that a filter tests come from DataFusion or from a whole table, at most with the results of subqueries.
fn has_columns_below(mut node: &Node) -> bool {
    loop {
        node = match &node.op {
            Op::Filter { input, .. } | Op::Project { input, .. } => input,
            Op::Apply(apply) if apply.bindings.is_empty() => &apply.left,
            Op::Read(read) => return read.access.is_whole_table(),
            other => return matches!(other, Op::Vectorized(_)),
        };
    }
}

/// Whether its value depends only on the rows that come before in the order of `keys`.
fn ranks_by(call: &WindowCall, keys: &[SortKey]) -> bool {
    let WindowFunction::Window { function, .. } = &call.function else { return false };
    matches!(function.def.name, "row_number" | "rank" | "dense_rank")
        && call.partition.is_empty()
        && call.order == keys
}

/// Each field as a column.
fn positions(fields: &[Field]) -> impl Iterator<Item = Expr> {
    fields.iter().enumerate().map(|(at, field)| Expr::column(at, field.ty.clone()))
}
