//! The order and the methods of joins.
//!
//! Plans grow one member at a time. For each set of members the search keeps the plan that is cheapest in all and the
//! one that is cheapest for the reader, who may want an order or only the first rows. That is dynamic programming over
//! left-deep trees, where a hash join may build on either side. With many members only the cheapest few sets of each
//! size go on, which bounds the time by the square of their number.
//!
//! A member is added without a condition only if no member with one can be.

use super::builder::{Builder, Built};
use super::conditions::{hash_keys, split_sides};
use super::cost::{self, Wanted, bounded};
use super::estimate::Estimator;
use super::join_graph::{classes, equal_columns};
use super::logical::{Col, Joins, Logical, Scan, reads};
use super::read;
use crate::Result;
use crate::access::terms::key_column;
use crate::plan::Access;
use crate::plan::physical::{Estimate, Join, JoinMethod, JoinType, Node, Op};
use expr::work::STEP;
use expr::{Comparison, Expr};
use std::collections::HashMap;
use std::sync::Arc;

/// Members by their bits.
type Set = u32;

/// Up to this many members, every connected set is tried.
const EXHAUSTIVE_MEMBERS_MAX: usize = 8;
const BEAM_WIDTH: usize = 12;

/// The least share of rows that an anti join, or a condition above a left join, is expected to keep.
const UNMATCHED_MIN: f64 = 0.1;

/// DataFusion keeps so many hashed rows in much less memory.
const VECTORIZED_HASHED_ROWS_MIN: f64 = 500_000.0;

enum Source<'j> {
    /// Its access depends on how it is joined.
    Table(&'j Scan),
    Plan(Built),
}

struct Input<'j> {
    source: Source<'j>,
    /// Of reading all of it.
    estimate: Estimate,
    /// The members that must come before it.
    requires: Set,
}

struct Predicate<'j> {
    expr: &'j Expr,
    /// It is tested when the last of these is joined.
    members: Set,
    /// The outer, semi or anti join whose condition it is.
    owner: Option<usize>,
    /// For an equality of two columns: the number of their class of equal columns.
    class: Option<usize>,
    is_implied: bool,
}

#[derive(Clone)]
struct Candidate {
    set: Set,
    estimate: Estimate,
    first: usize,
    /// The first member is read in the wanted order, so many keys of it, in runs of so many rows.
    sorted: usize,
    run_rows: f64,
    steps: Vec<(usize, JoinMethod)>,
}

struct Search<'j> {
    joins: &'j Joins,
    inputs: Vec<Input<'j>>,
    predicates: Vec<Predicate<'j>>,
    wanted: Wanted<'j>,
    /// By member and predicates: the cost of one lookup, if an index answers it.
    lookups: HashMap<(usize, Vec<usize>), Option<Estimate>>,
}

/// The predicates that become due when a member is added, by number.
#[derive(Default)]
struct Due {
    on: Vec<usize>,
    /// Tested on the result of an outer, semi or anti join.
    after: Vec<usize>,
}

impl Builder<'_> {
    pub fn joins(&mut self, joins: &Joins, wanted: Wanted<'_>) -> Result<Built> {
        let predicates = predicates(joins);
        let mut inputs = Vec::new();
        for (at, member) in joins.members.iter().enumerate() {
            let own = predicates.iter().filter(|predicate| predicate.owner == Some(at));
            let requires = own.fold(0, |set, predicate| set | predicate.members) & !(1 << at);
            let (source, estimate) = match &*member.tree.node {
                Logical::Scan(scan) => {
                    let best =
                        read::best(&self.estimator, &read::Request::new(scan, Wanted::default()));
                    (Source::Table(scan), best.estimate)
                }
                _ => {
                    let built = self.once(|own| own.tree(&member.tree, Wanted::default()))?;
                    let estimate = built.estimate();
                    (Source::Plan(built), estimate)
                }
            };
            inputs.push(Input { source, estimate, requires });
        }
        let mut search = Search { joins, inputs, predicates, wanted, lookups: HashMap::new() };
        let best = search.run(&self.estimator)?;
        self.replay(&mut search, &best)
    }

    fn replay(&mut self, search: &mut Search<'_>, best: &Candidate) -> Result<Built> {
        let mut plan = self.first(search, best);
        let mut state = Candidate {
            set: 1 << best.first,
            estimate: plan.estimate(),
            steps: Vec::new(),
            ..*best
        };
        for (at, method) in &best.steps {
            let due = search.due(state.set, *at);
            let mut on = search.exprs(&due.on);
            let right = match (&search.inputs[*at].source, method) {
                (Source::Plan(built), _) => built.clone(),
                (Source::Table(scan), JoinMethod::Lookup) => {
                    let request = read::Request {
                        joined: &on,
                        ..read::Request::new(scan, Wanted::default())
                    };
                    let best = read::best(&self.estimator, &request);
                    // Without conditions the join looks up one left row at a time, and a search finds only its partners.
                    let mut joined = scan.conjuncts.len()..scan.conjuncts.len() + on.len();
                    if matches!(best.path.access, Access::Inverted(_))
                        && joined.all(|at| best.path.guaranteed.contains(&at))
                    {
                        on.clear();
                    }
                    self.read(scan, best, &plan.layout)
                }
                (Source::Table(_), _) => {
                    self.once(|own| own.tree(&search.joins.members[*at].tree, Wanted::default()))?
                }
            };
            let mut next = search.extend(&self.estimator, &state, *at).into_iter();
            state = next.rfind(|own| own.steps.last() == Some(&(*at, *method))).unwrap_or(state);
            plan = self.join(
                search.joins.members[*at].kind,
                *method,
                [plan, right],
                &on,
                state.estimate,
            );
            plan = self.filter(plan, search.exprs(&due.after).into_iter().cloned().collect(), 1.0);
        }
        let constant = search.predicates.iter().filter(|predicate| predicate.members == 0);
        Ok(self.filter(plan, constant.map(|predicate| predicate.expr.clone()).collect(), 1.0))
    }

    fn first(&mut self, search: &Search<'_>, best: &Candidate) -> Built {
        let built = match &search.inputs[best.first].source {
            Source::Plan(built) => built.clone(),
            Source::Table(scan) => {
                let ordered =
                    (best.sorted > 0).then(|| search.ordered_read(&self.estimator, scan)).flatten();
                let any =
                    || read::best(&self.estimator, &read::Request::new(scan, Wanted::default()));
                let read = ordered.unwrap_or_else(any);
                self.read(scan, read, &[])
            }
        };
        let Some(keys) = search.semi_keys(best.first) else { return built };
        // One row for each value of the keys finds each partner once, so an inner join gives the semi join's rows.
        let layout: Vec<Col> = keys.iter().filter_map(|key| key_column(key)).collect();
        let groups = self.estimator.columns.exprs(&layout);
        let (op, estimate, is_large) = self.grouping(built, groups, Vec::new(), Vec::new());
        let built = self.node(Op::Aggregate(Arc::new(op)), layout, estimate);
        Built { node: self.vectorized_if(is_large, built.node), ..built }
    }

    /// One join with all of `conditions`.
    pub fn join(
        &mut self,
        kind: JoinType,
        method: JoinMethod,
        [left, right]: [Built; 2],
        conditions: &[&Expr],
        estimate: Estimate,
    ) -> Built {
        let (mut on, mut rest) = (Vec::new(), Vec::new());
        let (is_left, is_right) =
            (|col| left.layout.contains(&col), |col| right.layout.contains(&col));
        for condition in conditions {
            match split_sides(condition, Comparison::Eq, is_left, is_right) {
                Some((a, b)) => on.push(hash_keys(a, b)),
                None => rest.push((*condition).clone()),
            }
        }
        self.place(on.iter_mut().map(|(a, _)| a), &left.layout);
        self.place(on.iter_mut().map(|(_, b)| b), &right.layout);
        let both = [&left.layout[..], &right.layout].concat();
        let filter = (!rest.is_empty()).then(|| self.placed(&Expr::conjunction(rest), &both));
        let (layout, fields) = match kind {
            JoinType::Semi | JoinType::Anti => (left.layout, left.node.fields.clone()),
            _ => (both, [&left.node.fields[..], &right.node.fields].concat()),
        };
        let sorted =
            if method == JoinMethod::HashLeft || kind == JoinType::Full { 0 } else { left.sorted };
        let hashed =
            if method == JoinMethod::HashLeft { left.node.estimate } else { right.node.estimate };
        let is_large = method != JoinMethod::Lookup
            && sorted == 0
            && hashed.rows >= VECTORIZED_HASHED_ROWS_MIN;
        let join = Join {
            kind,
            method,
            left: left.node,
            right: right.node,
            on,
            filter,
            keeps_order: sorted > 0,
        };
        let node = Arc::new(Node { op: Op::Join(Arc::new(join)), fields, estimate });
        Built { node: self.vectorized_if(is_large, node), layout, sorted }
    }
}

fn predicates(joins: &Joins) -> Vec<Predicate<'_>> {
    let classes = classes(joins.conjuncts.iter().take(500).chain(&joins.implied));
    let predicate = |expr, owner: Option<usize>, is_implied| {
        let read =
            joins.members.iter().enumerate().filter(|(_, member)| member.tree.is_read_by(expr));
        let members = read.map(|(at, _)| at).chain(owner).fold(0, |set, at| set | 1 << at);
        let pair = equal_columns(expr).filter(|_| owner.is_none());
        let class = pair.and_then(|[a, _]| classes.iter().position(|class| class.contains(&a)));
        Predicate { expr, members, owner, class, is_implied }
    };
    let owned = joins.members.iter().enumerate();
    let owned = owned.flat_map(|(at, member)| member.on.iter().map(move |expr| (expr, at)));
    let mut all: Vec<_> = owned.map(|(expr, at)| predicate(expr, Some(at), false)).collect();
    all.extend(joins.conjuncts.iter().map(|expr| predicate(expr, None, false)));
    all.extend(joins.implied.iter().map(|expr| predicate(expr, None, true)));
    all
}

impl<'j> Search<'j> {
    fn run(&mut self, estimator: &Estimator<'_>) -> Result<Candidate> {
        let count = self.inputs.len();
        let mut level: Vec<Candidate> =
            (0..count).flat_map(|at| self.starts(estimator, at)).collect();
        for _ in 1..count {
            let mut next: Vec<Candidate> = Vec::new();
            for candidate in &level {
                estimator.env.eval.charge(STEP * count * (1 + self.predicates.len()))?;
                for at in self.addable(candidate.set) {
                    next.extend(self.extend(estimator, candidate, at));
                }
            }
            level = self.survivors(next);
        }
        let best = level.into_iter().min_by(|a, b| self.price(a).total_cmp(&self.price(b)));
        best.ok_or_else(|| {
            crate::PlanError::new("XX000", "the planner has found no order of joins")
        })
    }

    fn price(&self, candidate: &Candidate) -> f64 {
        self.wanted.price(candidate.estimate, candidate.sorted, candidate.run_rows)
    }

    fn survivors(&self, mut all: Vec<Candidate>) -> Vec<Candidate> {
        all.sort_by_key(|candidate| candidate.set);
        let mut kept = Vec::new();
        for same in all.chunk_by(|a, b| a.set == b.set) {
            let cheapest = |cost: &dyn Fn(&Candidate) -> f64| {
                (0..same.len()).min_by(|a, b| cost(&same[*a]).total_cmp(&cost(&same[*b])))
            };
            let (in_all, for_reader) =
                (cheapest(&|own| own.estimate.total), cheapest(&|own| self.price(own)));
            let best = in_all.into_iter().chain(for_reader.filter(|at| Some(*at) != in_all));
            kept.extend(best.map(|at| same[at].clone()));
        }
        if self.inputs.len() > EXHAUSTIVE_MEMBERS_MAX {
            // Each row that is left will cost something in the joins to come.
            let outlook = |own: &Candidate| self.price(own) + own.estimate.rows * cost::PROBE;
            kept.sort_by(|a, b| outlook(a).total_cmp(&outlook(b)));
            kept.truncate(BEAM_WIDTH);
        }
        kept
    }

    /// The plans that begin with a member.
    fn starts(&self, estimator: &Estimator<'_>, at: usize) -> Vec<Candidate> {
        let input = &self.inputs[at];
        let mut plain = Candidate {
            set: 1 << at,
            estimate: input.estimate,
            first: at,
            sorted: 0,
            run_rows: 1.0,
            steps: Vec::new(),
        };
        if let Some(keys) = self.semi_keys(at) {
            let rows = estimator.groups(keys.into_iter(), input.estimate.rows);
            plain.estimate = input.estimate.blocked(rows, input.estimate.rows * cost::HASHED_ROW);
            return vec![plain];
        }
        if self.joins.members[at].kind != JoinType::Inner {
            return Vec::new();
        }
        let Source::Table(scan) = input.source else { return vec![plain] };
        let ordered = self.ordered_read(estimator, scan).map(|best| Candidate {
            estimate: best.estimate,
            sorted: best.path.sorted,
            run_rows: best.run_rows,
            ..plain.clone()
        });
        [plain].into_iter().chain(ordered).collect()
    }

    /// The cheapest access that gives at least the first of the wanted keys.
    fn ordered_read(&self, estimator: &Estimator<'_>, scan: &Scan) -> Option<read::Best> {
        let is_own =
            |expr: &Expr| matches!(expr, Expr::Column { index, .. } if scan.cols.contains(index));
        let own = self.wanted.order.iter().take_while(|key| is_own(&key.expr)).count();
        let wanted =
            Wanted { order: self.wanted.order.get(..own).filter(|_| own > 0)?, ..self.wanted };
        let price =
            |best: &read::Best| wanted.price(best.estimate, best.path.sorted, best.run_rows);
        let all = read::candidates(estimator, &read::Request::new(scan, wanted)).into_iter();
        all.filter(|best| best.path.sorted > 0).min_by(|a, b| price(a).total_cmp(&price(b)))
    }

    /// The member's columns in its conditions, if it is a semi join of only equalities between these and other members.
    fn semi_keys(&self, at: usize) -> Option<Vec<&'j Expr>> {
        let member = &self.joins.members[at];
        if member.kind != JoinType::Semi || member.on.is_empty() {
            return None;
        }
        let is_own = |col: Col| member.tree.own.contains(&col);
        let key = |condition: &'j Expr| {
            let (other, own) = split_sides(condition, Comparison::Eq, |col| !is_own(col), is_own)?;
            let is_joined = self.joins.members.iter().any(|member| member.tree.is_read_by(other));
            (is_joined && key_column(own).is_some()).then_some(own)
        };
        member.on.iter().map(key).collect()
    }

    fn addable(&self, set: Set) -> Vec<usize> {
        let is_ready = |at: &usize| set & 1 << at == 0 && self.inputs[*at].requires & !set == 0;
        // An outer, semi or anti join needs a left side of which it is no part.
        let has_inner = (0..self.inputs.len()).any(|at| set & 1 << at != 0 && self.is_inner(at));
        let ready =
            (0..self.inputs.len()).filter(is_ready).filter(|at| has_inner || self.is_inner(*at));
        let (connected, others): (Vec<usize>, Vec<usize>) = ready.partition(|at| {
            let mut due = self.predicates.iter().filter(|own| own.is_due(set, *at));
            due.any(|predicate| predicate.members & set != 0)
        });
        if connected.is_empty() { others } else { connected }
    }

    fn is_inner(&self, at: usize) -> bool {
        self.joins.members[at].kind == JoinType::Inner
    }

    fn due(&self, set: Set, at: usize) -> Due {
        let mut due = Due::default();
        for (number, predicate) in self.predicates.iter().enumerate() {
            if !predicate.is_due(set, at)
                || (predicate.is_implied && self.repeats(&due.on, predicate, at))
            {
                continue;
            }
            match self.is_inner(at) || predicate.owner == Some(at) {
                true => due.on.push(number),
                false => due.after.push(number),
            }
        }
        due
    }

    /// Whether one of `earlier` equates the same column of member `at` with the same class.
    fn repeats(&self, earlier: &[usize], predicate: &Predicate<'_>, at: usize) -> bool {
        let tree = &self.joins.members[at].tree;
        let column = |expr| {
            equal_columns(expr).and_then(|pair| pair.into_iter().find(|own| tree.is_read_by(own)))
        };
        let mut earlier = earlier.iter().map(|number| &self.predicates[*number]);
        predicate.class.is_some()
            && earlier.any(|other| {
                other.class == predicate.class && column(other.expr) == column(predicate.expr)
            })
    }

    fn exprs(&self, numbers: &[usize]) -> Vec<&'j Expr> {
        numbers.iter().map(|number| self.predicates[*number].expr).collect()
    }

    /// The plans that add a member to `left`, one for each method.
    fn extend(&mut self, estimator: &Estimator<'_>, left: &Candidate, at: usize) -> Vec<Candidate> {
        let due = self.due(left.set, at);
        let (kind, a, b) = (self.joins.members[at].kind, left.estimate, self.inputs[at].estimate);
        let (share, is_hashed) = self.selectivity(estimator, &due.on, at);
        let partners = b.rows * share;
        let joined = a.rows
            * match kind {
                JoinType::Inner => partners,
                JoinType::Left | JoinType::Full => partners.max(1.0),
                JoinType::Semi => partners.min(1.0),
                JoinType::Anti => (1.0 - partners).max(UNMATCHED_MIN),
            };
        let rows = bounded(
            joined * estimator.selectivity(self.exprs(&due.after), &|_| true).max(UNMATCHED_MIN),
        );
        let stops_early = matches!(kind, JoinType::Semi | JoinType::Anti);
        let output = bounded(joined) * cost::ROW;
        let tried = if is_hashed { a.rows * cost::PROBE } else { a.rows * b.rows * cost::ROW };
        let hashing = b.total + b.rows * cost::HASHED_ROW;
        let hashed = a.streamed(rows, hashing + tried + output);
        let mut plans =
            vec![(JoinMethod::HashRight, Estimate { startup: a.startup + hashing, ..hashed })];
        if a.rows < b.rows {
            let built = a.blocked(rows, a.rows * cost::HASHED_ROW);
            let probed = built.streamed(
                rows,
                b.total + if is_hashed { b.rows * cost::PROBE } else { tried } + output,
            );
            let startup = if stops_early { probed.total } else { probed.startup };
            plans.push((JoinMethod::HashLeft, Estimate { startup, ..probed }));
        }
        if let Some(one) = self.lookup(estimator, at, due.on) {
            let each = if stops_early { one.until(1.0) } else { one.total };
            plans.push((
                JoinMethod::Lookup,
                a.streamed(rows, a.rows * (each + cost::PROBE) + output),
            ));
        }
        let candidate = |(method, estimate): (JoinMethod, Estimate)| Candidate {
            set: left.set | 1 << at,
            estimate,
            first: left.first,
            sorted: if method == JoinMethod::HashLeft { 0 } else { left.sorted },
            run_rows: bounded(left.run_rows * rows / a.rows),
            steps: [&left.steps[..], &[(at, method)]].concat(),
        };
        // A plan that began in order for nothing has a cheaper twin.
        plans.retain(|(method, _)| left.sorted == 0 || *method != JoinMethod::HashLeft);
        plans.into_iter().map(candidate).collect()
    }

    /// The share of pairs that pass, and whether any of the conditions can be hashed.
    fn selectivity(&self, estimator: &Estimator<'_>, on: &[usize], at: usize) -> (f64, bool) {
        let is_right = |col: Col| self.joins.members[at].tree.own.contains(&col);
        let (mut lefts, mut rights, mut share) = (Vec::new(), Vec::new(), 1.0);
        for (position, number) in on.iter().enumerate() {
            let predicate = &self.predicates[*number];
            match split_sides(predicate.expr, Comparison::Eq, |col| !is_right(col), is_right) {
                Some(_) if self.repeats(&on[..position], predicate, at) => {}
                Some((left, right)) => {
                    lefts.push(left);
                    rights.push(right);
                }
                None => share *= estimator.selectivity([predicate.expr], &|_| true),
            }
        }
        let values = self.key_values(estimator, &lefts).max(self.key_values(estimator, &rights));
        (share / values, !rights.is_empty())
    }

    /// How many combinations of values one side's join keys have.
    fn key_values(&self, estimator: &Estimator<'_>, keys: &[&Expr]) -> f64 {
        let (mut values, mut rows_max) = (1.0, 1.0_f64);
        for key in keys {
            let mut members = self.joins.members.iter().zip(&self.inputs);
            let input =
                members.find(|(member, _)| member.tree.is_read_by(key)).map(|(_, input)| input);
            let input_rows = input.map_or(1.0, |input| input.estimate.rows);
            // What is no stored column is taken to be a key of its input.
            let (mut distinct, rows) = match estimator.origin_rows(key) {
                Some(rows) => (estimator.distinct(key), rows),
                None => (input_rows, input_rows),
            };
            if let (Some(Input { source: Source::Table(scan), .. }), Some(col)) =
                (input, key_column(key))
            {
                // Conditions on the key itself leave fewer values, not fewer rows for each value.
                let only_key =
                    |c: &&Expr| !reads(c, |other| other != col && scan.cols.contains(&other));
                distinct *= estimator.of_scan(scan, scan.conjuncts.iter().filter(only_key));
            }
            values = bounded(values * bounded(distinct));
            rows_max = rows_max.max(rows);
        }
        values.min(rows_max)
    }

    /// The cost of finding one left row's partners by an index that the join's conditions narrow.
    fn lookup(&mut self, estimator: &Estimator<'_>, at: usize, on: Vec<usize>) -> Option<Estimate> {
        let Source::Table(scan) = self.inputs[at].source else { return None };
        if on.is_empty() || scan.conjuncts.iter().any(Expr::is_volatile) {
            return None;
        }
        let joined = self.exprs(&on);
        *self.lookups.entry((at, on)).or_insert_with(|| {
            let request =
                read::Request { joined: &joined, ..read::Request::new(scan, Wanted::default()) };
            let best = read::best(estimator, &request);
            best.path.used.iter().any(|used| *used >= scan.conjuncts.len()).then_some(best.estimate)
        })
    }
}

impl Predicate<'_> {
    fn is_due(&self, set: Set, added: usize) -> bool {
        self.members & 1 << added != 0 && self.members & !(set | 1 << added) == 0
    }
}
