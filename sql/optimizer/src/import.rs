//! From a `Rel` to the logical tree.
//!
//! A projection leaves no node: its expressions take the place of its columns wherever those are read. That flattens
//! views and subqueries, and the select list is computed last, after any sort and LIMIT. An expression becomes a
//! column of a `Map` only if it matters where it is computed: it is volatile, too large to copy, or must turn NULL in
//! an outer join.

use crate::conditions::{conjuncts_of, equality, turns_null};
use crate::decorrelate;
use crate::folding::fold;
use crate::index_constants::Requirement;
use crate::logical::{
    Apply, Col, Columns, Joins, Lock, Logical, Member, Output, Query, Tree, WithQuery,
};
use crate::switches::Decider;
use datum::SqlType;
use expr::work::STEP;
use expr::{EvalContext, Expr};
use plan::optimize::Environment;
use plan::physical::JoinType;
use plan::stack::with_stack;
use plan::{
    AggregateCall, ApplyKind, CteId, Field, JoinKind, ProjectItem, Rel, RelNode, RowSource,
    SortKey, WindowCall,
};
use std::sync::Arc;
use syntax::Result;
use syntax::options::SetOperator;

/// Larger expressions are computed once instead of being copied to each reader.
const COPIED_NODES_MAX: usize = 48;

/// Grouping sets copy their input only up to this size in all.
const REPEATED_NODES_MAX: usize = 100_000;

/// `joined`: the subqueries that become joins, by number. `None` if one of them cannot.
pub(crate) fn import(rel: &Rel, joined: &[usize], env: Environment<'_>) -> Result<Option<Query>> {
    let mut importer = Importer {
        columns: Columns::default(),
        outer: Vec::new(),
        shared_inputs: 0,
        subqueries: 0,
        joined,
        has_joined_all: true,
        decider: Decider::new(env.eval),
        eval: env.eval,
        env,
    };
    let root = importer.rel(rel)?;
    importer.columns.relations.name_copies();
    let (fields, columns, switches) =
        (rel.fields.clone(), importer.columns, importer.decider.into_switches());
    Ok(importer.has_joined_all.then(|| Query {
        root,
        subqueries: importer.subqueries,
        fields,
        columns,
        variable_scans: Vec::new(),
        variable_counts: Vec::new(),
        switches,
        prunings: Vec::new(),
    }))
}

struct Importer<'a> {
    columns: Columns,
    /// The left rows of the Applies around, the nearest last.
    outer: Vec<Vec<Expr>>,
    shared_inputs: u32,
    /// Counts the Applies so far.
    subqueries: usize,
    joined: &'a [usize],
    has_joined_all: bool,
    decider: Decider<'a>,
    eval: &'a EvalContext<'a>,
    env: Environment<'a>,
}

impl Importer<'_> {
    fn rel(&mut self, rel: &Rel) -> Result<Output> {
        self.eval.charge(STEP * (1 + rel.width()))?;
        self.columns.check_size()?;
        with_stack(|| self.node(rel))
    }

    fn node(&mut self, rel: &Rel) -> Result<Output> {
        let start = self.columns.len();
        let (node, exprs) = match &rel.node {
            RelNode::Scan { table, columns, row_id, sample, partitions } => {
                let mut scan = self.columns.add_table(table, &rel.fields);
                self.columns.relations.add(
                    rel.label.as_ref(),
                    start,
                    Some(table),
                    partitions.as_ref(),
                );
                self.decider.requirements.extend(Requirement::of_table(table, start, self.env));
                let mut hidden = usize::from(*row_id);
                if let Some(partitions) = partitions {
                    self.columns.partitions.insert(scan.table, partitions.clone());
                    self.columns.add(Field::new("tableoid", SqlType::Oid.into()));
                    (scan.cols.end, hidden) = (self.columns.len(), 2);
                }
                let ordinals = columns.iter().copied().chain((table.columns.len()..).take(hidden));
                let exprs = ordinals.map(|ordinal| self.columns.expr(start + ordinal)).collect();
                let mut node = Logical::Scan(scan);
                if let Some(sample) = sample {
                    node =
                        Logical::Sample { input: self.tree(node, start), sample: sample.clone() };
                    self.translate_all(node.exprs_mut(), &[]);
                }
                (node, exprs)
            }
            RelNode::VirtualScan { table, columns } => {
                let ordinals = columns.clone();
                self.leaf(rel, |cols| Logical::Virtual { table: *table, ordinals, cols })
            }
            RelNode::Values { rows } => {
                self.leaf(rel, |cols| Logical::Values { rows: rows.clone(), cols })
            }
            RelNode::TableFunction { functions, ordinality } => {
                let (functions, ordinality) = (functions.clone(), *ordinality);
                self.leaf(rel, |cols| Logical::Functions { functions, ordinality, cols })
            }
            RelNode::CteRef { id, name } => {
                self.leaf(rel, |cols| Logical::WithRef { id: *id, name: name.clone(), cols })
            }
            RelNode::Filter { input, predicate } => {
                let Output { tree, exprs } = self.rel(input)?;
                let conjuncts = self.conjuncts(predicate, &exprs);
                (Logical::Filter { input: tree, conjuncts }, exprs)
            }
            RelNode::Barrier { input } => {
                self.columns.hides_rows = true;
                let Output { tree, exprs } = self.rel(input)?;
                (Logical::Barrier { input: tree }, exprs)
            }
            RelNode::Project { input, exprs } => {
                let input = self.rel(input)?;
                return Ok(self.project(input, exprs));
            }
            RelNode::ProjectSet { input, items } => self.project_set(input, items)?,
            RelNode::Join { kind, left, right, on, filter } => {
                self.join(*kind, left, right, on, filter.as_ref())?
            }
            RelNode::Aggregate { input, groups, sets: None, calls, groupings }
                if groupings.is_empty() =>
            {
                let input = self.rel(input)?;
                return Ok(self.aggregate(input, groups, calls));
            }
            RelNode::Aggregate { input, groups, sets, calls, groupings } => {
                let all = [(0..groups.len()).collect()];
                let sets = sets.as_deref().unwrap_or(&all);
                let (mut groups, mut calls) = (groups.clone(), calls.clone());
                let computed = compute_volatile_once(input, &mut groups, &mut calls);
                let (groups, calls) = (&groups, &calls);
                let (queries, input) =
                    self.shared_input(computed.as_ref().unwrap_or(input), sets.len())?;
                let arms =
                    sets.iter().map(|set| self.grouping_set(&input, groups, set, calls, groupings));
                let arms = arms.collect::<Result<_>>()?;
                let (node, exprs) =
                    self.combined(rel, |cols| Logical::Append { arms, cols, partitions: None });
                match queries.is_empty() {
                    true => (node, exprs),
                    false => (Logical::With { queries, body: self.tree(node, start) }, exprs),
                }
            }
            RelNode::Window { input, calls } => {
                let input = self.rel(input)?;
                return Ok(self.windows(input, calls));
            }
            RelNode::Sort { input, keys } => {
                let Output { tree, exprs } = self.rel(input)?;
                let mut keys = self.sort_keys(keys, &exprs);
                for key in &mut keys {
                    self.decider.all_parts(&mut key.expr);
                    self.decider.meet_requirements(&mut key.expr, false);
                }
                keys.retain(|key| tree.is_read_by(&key.expr) || key.expr.is_volatile());
                if keys.is_empty() {
                    return Ok(Output { tree, exprs });
                }
                (Logical::Sort { input: tree, keys }, exprs)
            }
            RelNode::Limit { input, limit, offset, ties } => {
                let Output { tree, exprs } = self.rel(input)?;
                let [limit, offset] =
                    [limit, offset].map(|count| count.as_ref().map(|e| self.translated(e, &[])));
                let ties = ties.as_ref().map(|keys| self.sort_keys(keys, &exprs));
                (Logical::Limit { input: tree, limit, offset, ties }, exprs)
            }
            RelNode::Distinct { input } => {
                let input = self.rel(input)?;
                return Ok(self.distinct(input));
            }
            RelNode::DistinctOn { input, keys } => {
                let Output { tree, exprs } = self.rel(input)?;
                let keys = keys.iter().map(|key| self.translated(key, &exprs)).collect();
                (Logical::DistinctOn { input: tree, keys }, exprs)
            }
            RelNode::SetOp { op: SetOperator::Union, all, .. } => {
                let arms = union_arms(rel, *all).into_iter().map(|arm| self.rel(arm));
                let arms = arms.collect::<Result<_>>()?;
                let (node, exprs) =
                    self.combined(rel, |cols| Logical::Append { arms, cols, partitions: None });
                let union = Output { tree: self.tree(node, start), exprs };
                return Ok(if *all { union } else { self.distinct(union) });
            }
            RelNode::SetOp { op, all, left, right } => {
                let (intersect, all) = (*op == SetOperator::Intersect, *all);
                let sides = [self.rel(left)?, self.rel(right)?];
                self.combined(rel, |cols| Logical::SetOp { intersect, all, sides, cols })
            }
            RelNode::With { ctes, body } => {
                let mut queries = Vec::new();
                for cte in ctes {
                    let (id, name, is_read_in_part) =
                        (cte.id, cte.name.clone(), cte.is_read_in_part);
                    queries.push(WithQuery {
                        id,
                        name,
                        output: self.rel(&cte.rel)?,
                        is_read_in_part,
                    });
                }
                let Output { tree, exprs } = self.rel(body)?;
                (Logical::With { queries, body: tree }, exprs)
            }
            RelNode::RecursiveUnion { id, name, all, base, step } => {
                let (id, name, all) = (*id, name.clone(), *all);
                let terms = [self.rel(base)?, self.rel(step)?];
                self.combined(rel, |cols| Logical::Recursion { id, name, all, terms, cols })
            }
            RelNode::Apply { kind, left, right, guard } => {
                self.apply(rel, kind, left, right, guard.as_ref())?
            }
            RelNode::LockRows { input, sources } => self.lock(rel, input, sources)?,
        };
        Ok(Output { tree: self.tree(node, start), exprs })
    }

    fn tree(&self, node: Logical, start: Col) -> Tree {
        Tree::new(node, start..self.columns.len())
    }

    fn fresh(&mut self, fields: &[Field]) -> Vec<Col> {
        fields.iter().map(|field| self.columns.add(field.clone())).collect()
    }

    /// A node with new columns for the fields of `rel`.
    fn combined(
        &mut self,
        rel: &Rel,
        node: impl FnOnce(Vec<Col>) -> Logical,
    ) -> (Logical, Vec<Expr>) {
        let cols = self.fresh(&rel.fields);
        let exprs = self.columns.exprs(&cols);
        (node(cols), exprs)
    }

    /// The same for a node without an input, whose expressions are still those of `rel`.
    fn leaf(&mut self, rel: &Rel, node: impl FnOnce(Vec<Col>) -> Logical) -> (Logical, Vec<Expr>) {
        self.columns.relations.add(rel.label.as_ref(), self.columns.len(), None, None);
        if rel.fields.is_empty() {
            // A relation is found by its first column.
            self.columns.add(Field::new("", SqlType::Bool.into()));
        }
        let (mut node, exprs) = self.combined(rel, node);
        self.translate_all(node.exprs_mut(), &[]);
        (node, exprs)
    }

    fn project(&mut self, input: Output, exprs: &[Expr]) -> Output {
        let exprs: Vec<Expr> = exprs.iter().map(|e| self.translated(e, &input.exprs)).collect();
        // A stable function may read what a volatile one beside it has set.
        let is_volatile = exprs.iter().any(Expr::is_volatile);
        self.computing(Output { tree: input.tree, exprs }, |expr| {
            let is_leaf = expr.children().is_empty() && !matches!(expr, Expr::Call { .. });
            !is_leaf && (is_volatile || expr.size() > COPIED_NODES_MAX)
        })
    }

    /// Makes columns of the expressions for which `is_due` holds.
    fn computing(&mut self, output: Output, is_due: impl Fn(&Expr) -> bool) -> Output {
        let Output { mut tree, mut exprs } = output;
        let mut computed = Vec::new();
        for expr in exprs.iter_mut().filter(|expr| is_due(expr)) {
            let col = self.columns.add_for(expr);
            computed.push((col, std::mem::replace(expr, self.columns.expr(col))));
        }
        if !computed.is_empty() {
            let start = tree.own.start;
            tree = self.tree(Logical::Map { input: tree, computed }, start);
        }
        Output { tree, exprs }
    }

    fn project_set(&mut self, input: &Rel, items: &[ProjectItem]) -> Result<(Logical, Vec<Expr>)> {
        let input = self.rel(input)?;
        let (mut calls, mut exprs) = (Vec::new(), Vec::new());
        for item in items {
            exprs.push(match item {
                ProjectItem::Scalar(expr) => self.translated(expr, &input.exprs),
                ProjectItem::Set(call) => {
                    let mut call = call.clone();
                    self.translate_all(&mut call.args, &input.exprs);
                    let col = self.columns.add(Field::new(call.function.def.name, call.ty.clone()));
                    calls.push((col, call));
                    self.columns.expr(col)
                }
            });
        }
        Ok((Logical::Sets { input: input.tree, calls }, exprs))
    }

    /// One node for each different window; its select list: [input][calls].
    fn windows(&mut self, input: Output, calls: &[WindowCall]) -> Output {
        let Output { mut tree, mut exprs } = input;
        let mut calls = calls.to_vec();
        self.translate_all(calls.iter_mut().flat_map(WindowCall::exprs_mut), &exprs);
        let (start, first) = (tree.own.start, exprs.len());
        exprs.extend(calls.iter().map(|call| Expr::null(call.ty.clone())));
        let mut open: Vec<(usize, WindowCall)> = calls.into_iter().enumerate().collect();
        while let Some((_, call)) = open.first() {
            let (partition, order) = (call.partition.clone(), call.order.clone());
            let mut alike: Vec<(usize, WindowCall)>;
            (alike, open) = open
                .into_iter()
                .partition(|(_, own)| own.partition == partition && own.order == order);
            // The sort and the window must see the same value of a volatile key.
            let keys = partition.into_iter().chain(order.into_iter().map(|key| key.expr)).collect();
            let keys = self.computing(Output { tree, exprs: keys }, Expr::is_volatile);
            let mut calls = Vec::new();
            for (at, mut call) in alike.drain(..) {
                let own =
                    call.partition.iter_mut().chain(call.order.iter_mut().map(|key| &mut key.expr));
                own.zip(&keys.exprs).for_each(|(own, key)| own.clone_from(key));
                let col = self.columns.add(Field::new("window", call.ty.clone()));
                exprs[first + at] = self.columns.expr(col);
                calls.push((col, call));
            }
            tree = self.tree(Logical::Window { input: keys.tree, calls }, start);
        }
        Output { tree, exprs }
    }

    /// One side of a join. What an outer join may fill with NULLs must be NULL when its columns are.
    fn side(&mut self, rel: &Rel, is_nullable: bool) -> Result<Output> {
        let output = self.rel(rel)?;
        let own = output.tree.own.clone();
        Ok(self.computing(output, |expr| is_nullable && !turns_null(expr, &own)))
    }

    fn join(
        &mut self,
        kind: JoinKind,
        left: &Rel,
        right: &Rel,
        pairs: &[(Expr, Expr)],
        filter: Option<&Expr>,
    ) -> Result<(Logical, Vec<Expr>)> {
        let left = self.side(left, matches!(kind, JoinKind::Right | JoinKind::Full))?;
        let right = self.side(right, matches!(kind, JoinKind::Left | JoinKind::Full))?;
        let mut on = Vec::new();
        for (a, b) in pairs {
            on.push(equality(self.translated(a, &left.exprs), self.translated(b, &right.exprs))?);
        }
        let (width, mut exprs) = (left.exprs.len(), left.exprs);
        exprs.extend(right.exprs);
        on.extend(filter.into_iter().flat_map(|e| self.conjuncts(e, &exprs)));
        let (left, right) = (left.tree, right.tree);
        let own = left.own.start..right.own.end;
        let has_condition = !pairs.is_empty() || filter.is_some();
        if has_condition && matches!(kind, JoinKind::Inner | JoinKind::Left | JoinKind::Right) {
            self.columns.relations.written_joins.push(own.clone());
        }
        let (first, second, kind) = match kind {
            JoinKind::Full => return Ok((Logical::FullJoin { left, right, on }, exprs)),
            JoinKind::Inner => (left, right, JoinType::Inner),
            JoinKind::Left => (left, right, JoinType::Left),
            JoinKind::Right => (right, left, JoinType::Left),
            JoinKind::Semi { .. } => (left, right, JoinType::Semi),
            JoinKind::Anti => (left, right, JoinType::Anti),
        };
        if matches!(kind, JoinType::Semi | JoinType::Anti) {
            exprs.truncate(width);
        }
        let conjuncts = if kind == JoinType::Inner { std::mem::take(&mut on) } else { Vec::new() };
        let first = Member { tree: first, kind: JoinType::Inner, on: Vec::new() };
        let members = vec![first, Member { tree: second, kind, on }];
        let joins = Logical::Joins(Joins { members, conjuncts: Vec::new(), implied: Vec::new() });
        Ok((Logical::Filter { input: Tree::new(joins, own), conjuncts }, exprs))
    }

    /// Its select list: [groups][calls].
    fn aggregate(&mut self, input: Output, groups: &[Expr], calls: &[AggregateCall]) -> Output {
        let mut calls = calls.to_vec();
        self.translate_all(calls.iter_mut().flat_map(AggregateCall::exprs_mut), &input.exprs);
        let exprs = groups.iter().map(|group| self.translated(group, &input.exprs)).collect();
        let Output { tree, exprs } =
            self.computing(Output { tree: input.tree, exprs }, Expr::is_volatile);
        self.grouped(tree, exprs, calls)
    }

    fn distinct(&mut self, input: Output) -> Output {
        let mut groups = input.exprs;
        if groups.is_empty() {
            // Without any group, an aggregate has a row even if its input has none.
            groups.push(Expr::bool(true));
            return Output { exprs: Vec::new(), ..self.grouped(input.tree, groups, Vec::new()) };
        }
        self.grouped(input.tree, groups, Vec::new())
    }

    fn grouped(&mut self, input: Tree, groups: Vec<Expr>, calls: Vec<AggregateCall>) -> Output {
        let (start, first) = (input.own.start, self.columns.len());
        let groups =
            groups.into_iter().map(|group| (self.columns.add_for(&group), group)).collect();
        let field = |call: &AggregateCall| Field::new(call.function.def.name, call.ty.clone());
        let calls = calls.into_iter().map(|call| (self.columns.add(field(&call)), call)).collect();
        let exprs = (first..self.columns.len()).map(|col| self.columns.expr(col)).collect();
        Output { tree: self.tree(Logical::Aggregate { input, groups, calls }, start), exprs }
    }

    /// The input of several grouping sets. Each reads it anew, unless it is large or may give other rows each time:
    /// then it becomes a WITH query.
    fn shared_input(&mut self, input: &Rel, sets: usize) -> Result<(Vec<WithQuery>, Rel)> {
        let (mut copy, mut is_repeatable) = (input.clone(), true);
        copy.walk_mut(0, &mut |rel, _| {
            is_repeatable &= !matches!(rel.node, RelNode::Scan { sample: Some(_), .. })
                && !rel.exprs_mut().iter().any(|expr| expr.is_volatile());
        });
        if sets == 1 || (is_repeatable && copy.size().saturating_mul(sets) <= REPEATED_NODES_MAX) {
            return Ok((Vec::new(), copy));
        }
        let output = self.rel(input)?;
        // Above the binder's numbers, and below those of subplans that run once.
        self.shared_inputs += 1;
        let (id, name) = (CteId(u32::MAX / 2 + self.shared_inputs), "grouped".to_owned());
        let reference = Rel::new(RelNode::CteRef { id, name: name.clone() }, copy.fields);
        Ok((vec![WithQuery { id, name, output, is_read_in_part: false }], reference))
    }

    /// One set's rows: [groups][calls][groupings].
    fn grouping_set(
        &mut self,
        input: &Rel,
        groups: &[Expr],
        set: &[usize],
        calls: &[AggregateCall],
        groupings: &[Vec<usize>],
    ) -> Result<Output> {
        let input = self.rel(input)?;
        let chosen: Vec<Expr> = set.iter().map(|group| groups[*group].clone()).collect();
        let Output { tree, exprs: found } = self.aggregate(input, &chosen, calls);
        let shown = |(at, group): (usize, &Expr)| match set.iter().position(|own| *own == at) {
            Some(position) => found[position].clone(),
            None => Expr::null(group.ty().clone()),
        };
        let mut exprs: Vec<Expr> = groups.iter().enumerate().map(shown).collect();
        exprs.extend_from_slice(&found[set.len()..]);
        for grouping in groupings {
            let bit = |bits: i32, group: &usize| (bits << 1) | i32::from(!set.contains(group));
            exprs.push(Expr::int4(grouping.iter().fold(0, bit)));
        }
        Ok(Output { tree, exprs })
    }

    fn apply(
        &mut self,
        rel: &Rel,
        kind: &ApplyKind,
        left: &Rel,
        right: &Rel,
        guard: Option<&Expr>,
    ) -> Result<(Logical, Vec<Expr>)> {
        let Output { tree: left, exprs } = self.rel(left)?;
        self.outer.push(exprs);
        let output = self.rel(right);
        let mut exprs = self.outer.pop().unwrap_or_default();
        let (right, width) = (output?, exprs.len());
        let relations = &mut self.columns.relations;
        relations.subqueries.truncate(self.subqueries);
        relations.subqueries.push(relations.within(&right.tree.own).next());
        self.subqueries += 1;
        if self.joined.contains(&(self.subqueries - 1)) {
            let mut kind = kind.clone();
            self.translate_all(kind.test_mut(), &[&exprs[..], &right.exprs].concat());
            let Some(joined) =
                decorrelate::joined(&kind, guard.is_some(), left, right, &mut self.columns)
            else {
                self.has_joined_all = false;
                return Ok(self.combined(rel, |cols| Logical::Values { rows: Vec::new(), cols }));
            };
            exprs.extend(joined.exprs);
            return Ok((*joined.tree.node, exprs));
        }
        let right_cols: Vec<Col> = right.exprs.iter().map(|e| self.columns.add_for(e)).collect();
        let guard = guard.map(|guard| self.translated(guard, &exprs));
        let mut kind = kind.clone();
        exprs.extend(self.columns.exprs(&right_cols));
        self.translate_all(kind.test_mut(), &exprs);
        let mut added = right_cols.clone();
        if !kind.is_lateral() && !matches!(kind, ApplyKind::Scalar | ApplyKind::ScalarRow) {
            added = self.fresh(&rel.fields[width..]);
            exprs.truncate(width);
            exprs.extend(self.columns.exprs(&added));
        }
        Ok((Logical::Apply(Apply { kind, left, right, right_cols, added, guard }), exprs))
    }

    fn lock(
        &mut self,
        rel: &Rel,
        input: &Rel,
        sources: &[RowSource],
    ) -> Result<(Logical, Vec<Expr>)> {
        let mut query = input.clone();
        let mut outer: Vec<((usize, usize), Expr)> = Vec::new();
        query.walk_outer_mut(&mut |depth, index| {
            if !outer.iter().any(|(known, _)| *known == (*depth, *index)) {
                let row = &self.outer[self.outer.len() - 1 - *depth];
                outer.push(((*depth, *index), row[*index].clone()));
            }
        });
        // Rows are locked in the order in which they come.
        let (joined, before) = (std::mem::take(&mut self.joined), self.subqueries);
        let (input, sources, query) = (self.rel(input)?, sources.to_vec(), Arc::new(query));
        (self.joined, self.subqueries) = (joined, before);
        Ok(self.combined(rel, |cols| Logical::Lock(Lock { input, cols, sources, query, outer })))
    }

    /// The conditions that a row must meet for `predicate`, as this execution's parameters leave them.
    fn conjuncts(&self, predicate: &Expr, row: &[Expr]) -> Vec<Expr> {
        let conjuncts = self.decider.conjuncts(self.translated(predicate, row).into_conjuncts());
        conjuncts.into_iter().flat_map(conjuncts_of).collect()
    }

    fn sort_keys(&self, keys: &[SortKey], row: &[Expr]) -> Vec<SortKey> {
        let mut keys = keys.to_vec();
        self.translate_all(keys.iter_mut().map(|key| &mut key.expr), row);
        keys
    }

    fn translated(&self, expr: &Expr, row: &[Expr]) -> Expr {
        let mut copy = expr.clone();
        self.translate_all([&mut copy], row);
        copy
    }

    /// Puts the expressions of `row` and of the outer rows in the place of their columns, and folds constants.
    fn translate_all<'e>(&self, exprs: impl IntoIterator<Item = &'e mut Expr>, row: &[Expr]) {
        for expr in exprs {
            expr.transform(&mut |part| match part {
                Expr::Column { index, .. } => *part = row[*index].clone(),
                Expr::OuterColumn { depth, index, .. } => {
                    *part = self.outer[self.outer.len() - 1 - *depth][*index].clone();
                }
                Expr::Or(_) => self.decider.junction(part),
                _ => fold(part, self.eval),
            });
        }
    }
}

/// Makes columns of the volatile keys and arguments of an aggregation, so that all its grouping sets see the same values.
/// `None` if there are none.
fn compute_volatile_once(
    input: &Rel,
    groups: &mut [Expr],
    calls: &mut [AggregateCall],
) -> Option<Rel> {
    let (mut fields, mut computed) = (input.fields.clone(), Vec::new());
    // The arguments of the others are not evaluated for every row, or are repeated as sort keys.
    let plain = calls.iter_mut().filter(|call| call.filter.is_none() && call.order.is_empty());
    let all = groups.iter_mut().chain(plain.flat_map(|call| &mut call.args));
    for expr in all.filter(|expr| expr.is_volatile()) {
        let column = Expr::column(fields.len(), expr.ty().clone());
        fields.push(Field::new("?column?", expr.ty().clone()));
        computed.push(std::mem::replace(expr, column));
    }
    (!computed.is_empty()).then(|| {
        let columns =
            input.fields.iter().enumerate().map(|(at, own)| Expr::column(at, own.ty.clone()));
        let (input, exprs) = (Box::new(input.clone()), columns.chain(computed).collect());
        Rel::new(RelNode::Project { input, exprs }, fields)
    })
}

/// What a chain of unions combines, in order. Under UNION, an inner UNION ALL may as well keep its duplicates.
fn union_arms(rel: &Rel, all: bool) -> Vec<&Rel> {
    let (mut arms, mut open) = (Vec::new(), vec![rel]);
    while let Some(rel) = open.pop() {
        match &rel.node {
            RelNode::SetOp { op: SetOperator::Union, all: inner, left, right }
                if *inner || !all =>
            {
                open.extend([&**right, &**left]);
            }
            _ => arms.push(rel),
        }
    }
    arms
}
