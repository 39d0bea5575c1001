//! The search for the order and the methods of joins.
//!
//! Plans grow one member at a time. For each set of members the search keeps the plan that is cheapest in all and the
//! one that is cheapest for the reader, who may want an order or only the first rows. That is dynamic programming over
//! left-deep trees, where a hash join may build on either side. With many members only the cheapest few sets of each
//! size go on, which bounds the time by the square of their number.
//!
//! A member is added without a condition only if no member with one can be. If the result is costly, a second search also joins two
//! plans of several members each, which gives bushy trees.
//!
//! Under hints and settings, "cheapest" means the least penalty, and then the least cost. A given order admits only some sets, and
//! allows joins without a condition. If no plan has that order, the search runs again without it.

use super::builder::Built;
use super::keyed::Keyed;
use super::system::SystemScan;
use super::union::Union;
use crate::conditions::{equal_dates, split_sides};
use crate::cost::{self, Wanted};
use crate::estimate::Estimator;
use crate::guide::{JoinRules, Penalty, Set};
use crate::logical::{Col, Joins, Scan};
use crate::read;
use crate::rewrite::join_graph::{classes, equal_columns};
use datum::SqlType;
use expr::work::STEP;
use expr::{Comparison, Expr};
use plan::conditions::reads;
use plan::hints::Feature;
use plan::keys::key_column;
use plan::optimize::Methods;
use plan::physical::{Estimate, JoinMethod, JoinType, Node, Op, bounded};
use sql_error::SqlError;
use std::collections::HashMap;
use std::rc::Rc;
use syntax::Result;

/// Up to this many members, every connected set is tried.
const EXHAUSTIVE_MEMBERS_MAX: usize = 8;
const BEAM_WIDTH: usize = 12;

/// Bushy trees are tried if the best other plan costs at least so much.
const BUSHY_COST_MIN: f64 = 50_000.0;

/// The least share of rows that an anti join, or a condition above a left join, is expected to keep.
const UNMATCHED_MIN: f64 = 0.1;

pub(super) enum Source<'j> {
    /// Its access depends on how it is joined.
    Table(&'j Scan),
    Plan(Built),
}

/// The ways to read one member.
pub(super) struct Ways<'j> {
    pub source: Source<'j>,
    /// Of reading all of it.
    pub estimate: Estimate,
    pub penalty: Penalty,
    /// Of a union: in the wanted order.
    pub ordered: Option<(Built, Penalty)>,
    /// Of a subplan: by the conditions of its join.
    pub keyed: Option<Keyed>,
}

struct Input<'j> {
    ways: Ways<'j>,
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
pub(super) struct Candidate {
    set: Set,
    estimate: Estimate,
    /// Without that of a sort above.
    penalty: Penalty,
    pub first: usize,
    /// The first member is read in the wanted order, so many keys of it, in runs of so many rows.
    pub sorted: usize,
    run_rows: f64,
    pub steps: Vec<Step>,
}

/// One join with the plan so far.
#[derive(Clone)]
pub(super) struct Step {
    pub side: Side,
    pub method: JoinMethod,
    /// It tries each pair of rows, although it has equalities to hash.
    pub avoids_hashing: bool,
    pub estimate: Estimate,
}

/// The right side of a join.
#[derive(Clone)]
pub(super) enum Side {
    Member(usize),
    Joined(Rc<Candidate>),
}

/// What the equalities of a join are like.
struct Keys {
    /// The share of pairs that pass all its conditions.
    share: f64,
    is_hashed: bool,
    /// Whether the left and the right side have a key for which a scan can take a runtime filter.
    are_screened: [bool; 2],
}

pub(super) struct Search<'j> {
    pub joins: &'j Joins,
    pub rules: JoinRules,
    inputs: Vec<Input<'j>>,
    predicates: Vec<Predicate<'j>>,
    pub wanted: Wanted<'j>,
    /// In a keyed subplan: the member that has the driver, with which every plan begins.
    pub driver: Option<usize>,
    /// Large hash joins will run on DataFusion.
    is_vectorized: bool,
    /// By member and predicates: the cost of one lookup, if an index answers it.
    lookups: HashMap<(usize, Vec<usize>), Option<(Estimate, Penalty)>>,
}

/// The predicates that become due in a join, by number.
#[derive(Default)]
pub(super) struct Due {
    pub on: Vec<usize>,
    /// Tested on the result of an outer, semi or anti join.
    pub after: Vec<usize>,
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
    /// `ways` has one for each member.
    pub fn new(
        joins: &'j Joins,
        ways: Vec<Ways<'j>>,
        rules: JoinRules,
        wanted: Wanted<'j>,
        is_vectorized: bool,
    ) -> Self {
        let predicates = predicates(joins);
        let input = |(at, ways)| {
            let own = predicates.iter().filter(|predicate| predicate.owner == Some(at));
            let requires = own.fold(0, |set, predicate| set | predicate.members) & !(1 << at);
            Input { ways, requires }
        };
        let inputs = ways.into_iter().enumerate().map(input).collect();
        Self {
            joins,
            rules,
            inputs,
            predicates,
            wanted,
            driver: None,
            is_vectorized,
            lookups: HashMap::new(),
        }
    }

    pub fn ways(&self, at: usize) -> &Ways<'j> {
        &self.inputs[at].ways
    }

    /// Those that read no member.
    pub fn constant_conditions(&self) -> Vec<Expr> {
        let constant = self.predicates.iter().filter(|predicate| predicate.members == 0);
        constant.map(|predicate| predicate.expr.clone()).collect()
    }

    pub fn run(&mut self, estimator: &Estimator<'_>) -> Result<Rc<Candidate>> {
        if self.rules.has_order() {
            match self.search(estimator, true)? {
                Some(ordered) => return Ok(ordered),
                None => self.rules.forget_order(),
            }
        }
        let deep = self.search(estimator, false)?;
        let deep =
            deep.ok_or_else(|| SqlError::internal("the planner has found no order of joins"))?;
        let rank = self.rank(estimator, &deep);
        if self.inputs.len() < 4 || rank < (Penalty::default(), BUSHY_COST_MIN) {
            return Ok(deep);
        }
        let bushy = self.search(estimator, true)?;
        Ok(bushy.filter(|bushy| self.rank(estimator, bushy) < rank).unwrap_or(deep))
    }

    fn search(
        &mut self,
        estimator: &Estimator<'_>,
        is_bushy: bool,
    ) -> Result<Option<Rc<Candidate>>> {
        let count = self.inputs.len();
        // By their number of joins.
        let mut levels: Vec<Vec<Rc<Candidate>>> =
            vec![(0..count).flat_map(|at| self.starts(estimator, at)).map(Rc::new).collect()];
        for joins in 1..count {
            let mut next: Vec<Candidate> = Vec::new();
            for (below, level) in
                levels.iter().enumerate().skip(if is_bushy { 1.min(joins - 1) } else { joins - 1 })
            {
                for left in level {
                    estimator.env.eval.charge(STEP * count * (1 + self.predicates.len()))?;
                    let sides = match joins - 1 - below {
                        0 => Vec::from_iter(self.addable(left.set).into_iter().map(Side::Member)),
                        others => self.joinable(left, &levels[others]),
                    };
                    for side in &sides {
                        if self.rules.admits(left.set | side.set()) {
                            next.extend(self.extend(estimator, left, side));
                        }
                    }
                }
            }
            levels.push(self.survivors(estimator, next).into_iter().map(Rc::new).collect());
        }
        let all = levels.pop().into_iter().flatten();
        Ok(all.min_by(|a, b| Penalty::compare(self.rank(estimator, a), self.rank(estimator, b))))
    }

    /// Those of `plans` that have other members than `left`, and an equality with it.
    fn joinable(&self, left: &Candidate, plans: &[Rc<Candidate>]) -> Vec<Side> {
        let is_joinable = |right: &&Rc<Candidate>| {
            let connects =
                |own: &Predicate<'_>| own.class.is_some() && own.is_due(left.set, right.set, true);
            left.set & right.set == 0
                && right.sorted == 0
                && self.is_inner(left.first)
                && self.is_inner(right.first)
                && (self.rules.needs(left.set | right.set) || self.predicates.iter().any(connects))
        };
        plans.iter().filter(is_joinable).cloned().map(Side::Joined).collect()
    }

    /// Its penalty and its cost for the reader.
    fn rank(&self, estimator: &Estimator<'_>, candidate: &Candidate) -> (Penalty, f64) {
        let Candidate { estimate, penalty, sorted, run_rows, .. } = *candidate;
        let sorting = estimator.guide.sorting(self.wanted.order.len(), sorted);
        (penalty + sorting, self.wanted.price(estimate, sorted, run_rows))
    }

    fn survivors(&self, estimator: &Estimator<'_>, mut all: Vec<Candidate>) -> Vec<Candidate> {
        all.sort_by_key(|candidate| candidate.set);
        let (mut kept, is_guided) =
            (Vec::new(), estimator.guide.is_active() || self.rules.has_order());
        for same in all.chunk_by(|a, b| a.set == b.set) {
            let best = |rank: &dyn Fn(&Candidate) -> (Penalty, f64),
                        admits: fn(&Candidate) -> bool| {
                let admitted = (0..same.len()).filter(|at| admits(&same[*at]));
                admitted.min_by(|a, b| Penalty::compare(rank(&same[*a]), rank(&same[*b])))
            };
            let in_all = |own: &Candidate| (own.penalty, own.estimate.total);
            // Only a plan in no order can be the hashed side of a later join, which a hint may ask for.
            let unordered = is_guided.then(|| best(&in_all, |own| own.sorted == 0)).flatten();
            let chosen = [
                best(&in_all, |_| true),
                best(&|own| self.rank(estimator, own), |_| true),
                unordered,
            ];
            let is_new = |at: &usize| !chosen[..*at].contains(&chosen[*at]);
            kept.extend(
                (0..chosen.len()).filter(is_new).filter_map(|at| Some(same[chosen[at]?].clone())),
            );
        }
        if self.inputs.len() > EXHAUSTIVE_MEMBERS_MAX {
            // Each row that is left will cost something in the joins to come.
            let outlook = |own: &Candidate| {
                let (penalty, price) = self.rank(estimator, own);
                (penalty, price + own.estimate.rows * cost::PROBE)
            };
            kept.sort_by(|a, b| Penalty::compare(outlook(a), outlook(b)));
            let rest = kept.split_off(BEAM_WIDTH.min(kept.len()));
            kept.extend(rest.into_iter().filter(|own| self.rules.needs(own.set)));
        }
        kept
    }

    /// For running the member `at` as an inner join with its distinct keys, or as it is written.
    fn deduplication(&self, estimator: &Estimator<'_>, at: usize, is_on: bool) -> Penalty {
        let guide = &estimator.guide;
        let hint = guide.feature(self.rules.names[at], Feature::Deduplicate);
        Penalty::BROKEN_HINT.when(hint == Some(!is_on) && !self.is_inner(at))
            + Penalty::DISABLED.when(is_on && guide.is_disabled(Methods::HASH_AGGREGATE))
    }

    /// The plans that begin with a member.
    fn starts(&self, estimator: &Estimator<'_>, at: usize) -> Vec<Candidate> {
        if self.driver.is_some_and(|driver| driver != at) {
            return Vec::new();
        }
        let input = self.ways(at);
        let mut plain = Candidate {
            set: 1 << at,
            estimate: input.estimate,
            penalty: input.penalty,
            first: at,
            sorted: 0,
            run_rows: 1.0,
            steps: Vec::new(),
        };
        if let Some(keys) = self.semi_keys(at) {
            let rows = estimator.groups(keys.into_iter(), input.estimate.rows);
            plain.estimate = input.estimate.blocked(rows, input.estimate.rows * cost::HASHED_ROW);
            plain.penalty = plain.penalty + self.deduplication(estimator, at, true);
            return vec![plain];
        }
        if self.joins.members[at].kind != JoinType::Inner {
            return Vec::new();
        }
        if let &Some((ref ordered, penalty)) = &input.ordered {
            let (estimate, sorted) = (ordered.estimate(), ordered.sorted);
            let keys = self.wanted.order[..sorted].iter().map(|key| &key.expr);
            let run_rows = estimate.rows / estimator.groups(keys, estimate.rows);
            return vec![plain.clone(), Candidate { estimate, penalty, sorted, run_rows, ..plain }];
        }
        let Source::Table(scan) = input.source else { return vec![plain] };
        let ordered = self.ordered_read(estimator, scan).map(|best| Candidate {
            estimate: best.estimate,
            penalty: best.penalty,
            sorted: best.path.sorted,
            run_rows: best.run_rows,
            ..plain.clone()
        });
        [plain].into_iter().chain(ordered).collect()
    }

    /// The cheapest access that gives at least the first of the wanted keys.
    pub fn ordered_read(&self, estimator: &Estimator<'_>, scan: &Scan) -> Option<read::Best> {
        let is_own =
            |expr: &Expr| matches!(expr, Expr::Column { index, .. } if scan.cols.contains(index));
        let own = self.wanted.order.iter().take_while(|key| is_own(&key.expr)).count();
        let own = own.max(self.wanted.may_be_rough.into());
        let wanted =
            Wanted { order: self.wanted.order.get(..own).filter(|_| own > 0)?, ..self.wanted };
        let rank = |best: &read::Best| {
            let sorting = estimator.guide.sorting(self.wanted.order.len(), best.path.sorted);
            (best.penalty + sorting, wanted.price(best.estimate, best.path.sorted, best.run_rows))
        };
        let all = read::candidates(estimator, &read::Request::new(scan, wanted)).into_iter();
        all.filter(|best| best.path.sorted > 0).min_by(|a, b| Penalty::compare(rank(a), rank(b)))
    }

    /// The member's columns in its conditions, if it is a semi join of only equalities between these and other members.
    pub fn semi_keys(&self, at: usize) -> Option<Vec<&'j Expr>> {
        let member = &self.joins.members[at];
        if member.kind != JoinType::Semi || member.on.is_empty() {
            return None;
        }
        let is_own = |col: Col| member.tree.own.contains(&col);
        let key = |condition: &'j Expr| {
            // Other conditions equate the row's key, on which that `xmin` depends.
            let xmins = crate::rewrite::ctid::compared_xmins(condition).into_iter().flatten();
            if let [own] =
                Vec::from_iter(xmins.filter(|own| key_column(own).is_some_and(is_own)))[..]
            {
                return Some(own);
            }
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
            let mut due = self.predicates.iter().filter(|own| own.is_due(set, 1 << at, false));
            due.any(|predicate| predicate.members & set != 0)
        });
        if self.rules.has_order() {
            return [connected, others].concat();
        }
        if connected.is_empty() { others } else { connected }
    }

    fn is_inner(&self, at: usize) -> bool {
        self.joins.members[at].kind == JoinType::Inner
    }

    pub fn kind(&self, side: &Side) -> JoinType {
        side.member().map_or(JoinType::Inner, |at| self.joins.members[at].kind)
    }

    pub fn due(&self, set: Set, side: &Side) -> Due {
        let mut due = Due::default();
        for (number, predicate) in self.predicates.iter().enumerate() {
            if !predicate.is_due(set, side.set(), side.member().is_none())
                || (predicate.is_implied && self.repeats(&due.on, predicate, side))
            {
                continue;
            }
            match self.kind(side) == JoinType::Inner || predicate.owner == side.member() {
                true => due.on.push(number),
                false => due.after.push(number),
            }
        }
        due
    }

    /// Whether one of `earlier` equates the same column of `side` with the same class. Joined members have made their columns of a
    /// class equal.
    fn repeats(&self, earlier: &[usize], predicate: &Predicate<'_>, side: &Side) -> bool {
        let column = |expr| {
            let tree = &self.joins.members[side.member()?].tree;
            equal_columns(expr).and_then(|pair| pair.into_iter().find(|own| tree.is_read_by(own)))
        };
        let mut earlier = earlier.iter().map(|number| &self.predicates[*number]);
        predicate.class.is_some()
            && earlier.any(|other| {
                other.class == predicate.class && column(other.expr) == column(predicate.expr)
            })
    }

    pub fn exprs(&self, numbers: &[usize]) -> Vec<&'j Expr> {
        numbers.iter().map(|number| self.predicates[*number].expr).collect()
    }

    /// The plans that join `left` with `side`, one for each method.
    fn extend(
        &mut self,
        estimator: &Estimator<'_>,
        left: &Candidate,
        side: &Side,
    ) -> Vec<Candidate> {
        let (due, kind, a) = (self.due(left.set, side), self.kind(side), left.estimate);
        let (b, reading) = match side {
            Side::Member(at) => (self.ways(*at).estimate, self.ways(*at).penalty),
            Side::Joined(joined) => (joined.estimate, joined.penalty),
        };
        let set = left.set | side.set();
        let Keys { share, is_hashed, are_screened } = self.keys(estimator, &due.on, side);
        let partners = b.rows * share;
        let joined = a.rows
            * match kind {
                JoinType::Inner => partners,
                JoinType::Left | JoinType::Full => partners.max(1.0),
                JoinType::Semi => partners.min(1.0),
                JoinType::Anti => (1.0 - partners).max(UNMATCHED_MIN),
            };
        let passing = estimator.selectivity(self.exprs(&due.after), &|_| true).max(UNMATCHED_MIN);
        let rows = bounded(self.rules.corrected(set, joined * passing));
        let stops_early = matches!(kind, JoinType::Semi | JoinType::Anti);
        let is_vectorized = self.is_vectorized && is_hashed && left.sorted == 0;
        let priced = |rows: f64| if is_vectorized { cost::vectorized(rows) } else { rows };
        // The share of a probe side that passes the runtime filter.
        let passing = |probe: Estimate, table: Estimate, is_screened: bool| {
            let is_large = probe.rows >= cost::VECTORIZED_ROWS_MIN;
            if is_vectorized && is_screened && is_large {
                (table.rows * share).min(1.0)
            } else {
                1.0
            }
        };
        let probing = |probe: Estimate, passing: f64| match is_hashed {
            true if passing < 1.0 => {
                priced(probe.rows * passing) * cost::PROBE + probe.rows * cost::SCREENED_ROW
            }
            true => priced(probe.rows) * cost::PROBE,
            false => a.rows * b.rows * cost::ROW,
        };
        let output = priced(bounded(joined)) * cost::ROW;
        let hashing = b.total + priced(b.rows) * cost::HASHED_ROW;
        let drops_left = matches!(kind, JoinType::Inner | JoinType::Semi);
        let hashed = a.streamed(
            rows,
            hashing + probing(a, passing(a, b, are_screened[0] && drops_left)) + output,
        );
        let mut plans =
            vec![(JoinMethod::HashRight, Estimate { startup: a.startup + hashing, ..hashed })];
        let outer_side = self.rules.outer_side(set);
        if a.rows < b.rows || outer_side.is_some() {
            let passing = passing(b, a, are_screened[1]);
            let fixed = match side.member().map(|at| &self.ways(at).source) {
                Some(Source::Plan(built)) if passing < 1.0 => scan_cost(&built.node).min(b.total),
                _ => b.total,
            };
            let startup = a.blocked(rows, priced(a.rows) * cost::HASHED_ROW).startup;
            let built = Estimate { rows, startup, total: startup + priced(rows) * cost::ROW };
            let probed = built
                .streamed(rows, fixed + (b.total - fixed) * passing + probing(b, passing) + output);
            let startup = if stops_early { probed.total } else { probed.startup };
            plans.push((JoinMethod::HashLeft, Estimate { startup, ..probed }));
        }
        let in_memory = if is_hashed { Methods::HASH_JOIN } else { Methods::MATERIALIZED_JOIN };
        let penalty = |method| reading + self.rules.penalty(set, method);
        let step = |method, avoids_hashing, estimate| Step {
            side: side.clone(),
            method,
            avoids_hashing,
            estimate,
        };
        let mut steps = Vec::new();
        for (method, estimate) in plans {
            steps.push((step(method, false, estimate), penalty(in_memory)));
            if penalty(Methods::MATERIALIZED_JOIN) < penalty(in_memory) {
                let each_pair = estimate.streamed(rows, a.rows * b.rows * cost::ROW);
                steps.push((step(method, true, each_pair), penalty(Methods::MATERIALIZED_JOIN)));
            }
        }
        if let Some((one, penalty)) =
            side.member().and_then(|at| self.lookup(estimator, at, due.on))
        {
            let alone = if one.rows > 1.0 { cost::LONE_SEEK } else { 0.0 };
            let each = if stops_early { one.until(1.0) + alone } else { one.total };
            let estimate =
                a.streamed(rows, a.rows * (each + cost::PROBE) + bounded(joined) * cost::ROW);
            let penalty = penalty + self.rules.penalty(set, Methods::LOOKUP_JOIN);
            steps.push((step(JoinMethod::Lookup, false, estimate), penalty));
        }
        steps.retain(|(step, _)| match step.method {
            // A plan that began in order for nothing has a cheaper twin.
            JoinMethod::HashLeft => left.sorted == 0 && outer_side != Some(left.set),
            JoinMethod::HashRight | JoinMethod::Lookup => outer_side != Some(side.set()),
        });
        let as_written = side.member().map(|at| self.deduplication(estimator, at, false));
        let candidate = |(step, penalty): (Step, Penalty)| Candidate {
            set,
            estimate: step.estimate,
            penalty: left.penalty + penalty + as_written.unwrap_or_default(),
            first: left.first,
            sorted: left.sorted,
            run_rows: bounded(left.run_rows * rows / a.rows),
            steps: [&left.steps[..], &[step]].concat(),
        };
        steps.into_iter().map(candidate).collect()
    }

    fn keys(&self, estimator: &Estimator<'_>, on: &[usize], side: &Side) -> Keys {
        let members =
            self.joins.members.iter().enumerate().filter(|(at, _)| side.set() & 1 << at != 0);
        let is_right = |col: Col| members.clone().any(|(_, member)| member.tree.own.contains(&col));
        let (mut lefts, mut rights, mut share) = (Vec::new(), Vec::new(), 1.0);
        let mut is_hashed = false;
        for (position, number) in on.iter().enumerate() {
            let predicate = &self.predicates[*number];
            match split_sides(predicate.expr, Comparison::Eq, |col| !is_right(col), is_right) {
                Some(_) if self.repeats(&on[..position], predicate, side) => {}
                // It only repeats the other condition in a form that can be hashed.
                Some((left, _))
                    if *left.sql_type() == SqlType::Date
                        && self.follows_from_times(on, predicate) =>
                {
                    is_hashed = true
                }
                Some((left, right)) => {
                    is_hashed = true;
                    lefts.push(left);
                    rights.push(right);
                }
                None => share *= estimator.selectivity([predicate.expr], &|_| true),
            }
        }
        let values = self.key_values(estimator, &lefts).max(self.key_values(estimator, &rights));
        let is_screened = |key: &&Expr| {
            let is_integer = key.sql_type().is_integer() || *key.sql_type() == SqlType::Date;
            is_integer && estimator.origin_rows(key).is_some()
        };
        let are_screened = [&lefts, &rights].map(|keys| keys.iter().any(is_screened));
        Keys { share: share / values, is_hashed, are_screened }
    }

    fn follows_from_times(&self, on: &[usize], predicate: &Predicate<'_>) -> bool {
        self.exprs(on).into_iter().filter_map(equal_dates).any(|derived| derived == *predicate.expr)
    }

    /// How many combinations of values one side's join keys have.
    fn key_values(&self, estimator: &Estimator<'_>, keys: &[&Expr]) -> f64 {
        let (mut values, mut rows_max) = (1.0, 1.0_f64);
        for key in keys {
            let mut members = self.joins.members.iter().zip(&self.inputs);
            let input = members
                .find(|(member, _)| member.tree.is_read_by(key))
                .map(|(_, input)| &input.ways);
            let input_rows = input.map_or(1.0, |input| input.estimate.rows);
            // What is no stored column is taken to be a key of its input.
            let (mut distinct, rows) = match estimator.origin_rows(key) {
                Some(rows) => (estimator.distinct(key), rows),
                None => (input_rows, input_rows),
            };
            if let (Some(Ways { source: Source::Table(scan), .. }), Some(col)) =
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
        bounded(values * estimator.combinations_factor(keys)).min(rows_max)
    }

    /// The cost of finding one left row's partners by an index that the join's conditions narrow.
    fn lookup(
        &mut self,
        estimator: &Estimator<'_>,
        at: usize,
        on: Vec<usize>,
    ) -> Option<(Estimate, Penalty)> {
        let (Ways { source, keyed, .. }, joined) = (&self.inputs[at].ways, self.exprs(&on));
        let node = &*self.joins.members[at].tree.node;
        if let Some(keyed) = keyed {
            return Some((keyed.built.estimate(), keyed.penalty));
        }
        if let Some(scan) = SystemScan::of(node) {
            return scan.lookup(&joined).map(|estimate| (estimate, Penalty::default()));
        }
        *self.lookups.entry((at, on)).or_insert_with(|| match source {
            Source::Table(scan) => read::lookup(estimator, scan, &joined),
            Source::Plan(_) if joined.is_empty() => None,
            Source::Plan(_) => Union::of_scans(node)?.lookup(estimator, &joined),
        })
    }
}

impl Predicate<'_> {
    /// `is_joined`: the predicates within `added` have been tested.
    fn is_due(&self, set: Set, added: Set, is_joined: bool) -> bool {
        self.members & added != 0
            && self.members & !(set | added) == 0
            && (!is_joined || self.members & set != 0)
    }
}

impl Side {
    pub fn set(&self) -> Set {
        match self {
            Self::Member(at) => 1 << at,
            Self::Joined(joined) => joined.set,
        }
    }

    fn member(&self) -> Option<usize> {
        match self {
            Self::Member(at) => Some(*at),
            Self::Joined(_) => None,
        }
    }
}

/// The part of a plan's cost that remains however few rows a runtime filter leaves.
fn scan_cost(root: &Node) -> f64 {
    let (mut open, mut total) = (vec![root], 0.0);
    while let Some(node) = open.pop() {
        match &node.op {
            Op::Vectorized(input) | Op::Filter { input, .. } | Op::Project { input, .. } => {
                open.push(input)
            }
            Op::Aggregate(aggregate) => open.push(&aggregate.input),
            Op::Join(join) if join.method != JoinMethod::Lookup => {
                open.extend([&*join.left, &*join.right])
            }
            _ => total += node.estimate.total,
        }
    }
    total
}
