//! Builds the joins that the search has chosen.

use super::Grouping;
use super::builder::{Builder, Built};
use super::executors::Placement;
use super::join_search::{Candidate, Search, Side, Source, Ways};
use super::system::SystemScan;
use super::union::Union;
use crate::conditions::{hash_keys, split_sides};
use crate::cost::{self, Wanted};
use crate::decisions::Decision;
use crate::guide::{JoinRules, Penalty, Set};
use crate::logical::{Col, Joins, Logical, Member, Tree};
use crate::read;
use expr::{Comparison, Expr};
use plan::Access;
use plan::hints::{Feature, quoted};
use plan::keys::key_column;
use plan::optimize::Methods;
use plan::physical::{Estimate, Join, JoinMethod, JoinType, Node, Op};
use sql_error::SqlError;
use std::ops::Range;
use std::sync::Arc;
use syntax::Result;

/// DataFusion keeps so many hashed rows in much less memory.
const VECTORIZED_HASHED_ROWS_MIN: f64 = 500_000.0;

/// A transient index takes the place of a table in a join only if it gives at most so many rows. Lookups into it are then impossible.
const INDEXED_ROWS_MAX: f64 = 100.0;

/// A plan for some members of a list of joins.
struct Part {
    built: Built,
    set: Set,
    /// The member that its outermost side reads.
    outermost: usize,
    /// Its order, as `Leading` writes it. `None` if hints cannot name all its members.
    order: Option<String>,
}

/// One join, apart from its sides.
#[derive(Clone, Copy)]
struct Joining<'j> {
    kind: JoinType,
    method: JoinMethod,
    avoids_hashing: bool,
    conditions: &'j [&'j Expr],
    estimate: Estimate,
    wanted: Wanted<'j>,
}

/// The members of a list of joins, as hints see them.
#[derive(Clone, Copy)]
struct Members<'m> {
    rules: &'m JoinRules,
    /// The columns of each.
    cols: &'m [&'m Range<Col>],
}

impl Builder<'_> {
    pub fn joins(&mut self, joins: &Joins, wanted: Wanted<'_>) -> Result<Built> {
        let ways = joins.members.iter().map(|member| self.ways(joins, member, wanted));
        let ways = ways.collect::<Result<_>>()?;
        let cols = Vec::from_iter(joins.members.iter().map(|member| &member.tree.own));
        let rules = self.join_rules(&cols)?;
        let mut search = Search::new(joins, ways, rules, wanted, self.may_vectorize(wanted));
        search.driver = joins.members.iter().position(|member| self.has_driver(&member.tree));
        let best = search.run(&self.estimator)?;
        let whole = self.replay(&search, &best, Members { rules: &search.rules, cols: &cols })?;
        let outermost = &joins.members[whole.outermost];
        let plan = self.finished(whole, &search.rules);
        if best.sorted == 0 && outermost.kind == JoinType::Inner {
            match (&*outermost.tree.node, Union::of_scans(&outermost.tree.node)) {
                (Logical::Scan(scan), _)
                    if search.ordered_read(&self.estimator, scan).is_some() =>
                {
                    self.note_feature(&plan.node, &scan.cols, Feature::Ordered, false);
                }
                (_, Some(union)) => self.note_unordered(&plan.node, union, wanted),
                _ => {}
            }
        }
        Ok(self.filter(plan, search.constant_conditions(), 1.0))
    }

    /// The smaller side is hashed, unless a hint gives the sides.
    pub fn full_join(
        &mut self,
        sides: [&Tree; 2],
        on: &[Expr],
        wanted: Wanted<'_>,
    ) -> Result<Built> {
        let cols = sides.map(|side| &side.own);
        let rules = self.join_rules(&cols)?;
        let [left, right] =
            [self.tree(sides[0], Wanted::default())?, self.tree(sides[1], Wanted::default())?];
        let is_smaller = left.estimate().rows < right.estimate().rows;
        let mut parts = [self.part(left, 0, &rules), self.part(right, 1, &rules)];
        let both = parts[0].set | parts[1].set;
        if rules.outer_side(both).map_or(is_smaller, |outer| outer == parts[1].set) {
            parts.reverse();
        }
        let (a, b) = (parts[0].built.estimate(), parts[1].built.estimate());
        let own = b.blocked(rules.corrected(both, a.rows + b.rows), b.rows * cost::HASHED_ROW);
        let joining = Joining {
            kind: JoinType::Full,
            method: JoinMethod::HashRight,
            avoids_hashing: false,
            conditions: &Vec::from_iter(on),
            estimate: own.streamed(own.rows, a.total + a.rows * cost::PROBE),
            wanted,
        };
        let whole = self.joined(joining, parts, Members { rules: &rules, cols: &cols });
        Ok(self.finished(whole, &rules))
    }

    fn join_rules(&self, cols: &[&Range<Col>]) -> Result<JoinRules> {
        let guide = &self.estimator.guide;
        self.estimator.env.eval.charge(expr::work::STEP * guide.hints.len())?;
        Ok(guide.joins(cols))
    }

    fn part(&self, built: Built, member: usize, rules: &JoinRules) -> Part {
        let relations = &self.estimator.guide.relations.list;
        let order = rules.names[member].map(|at| quoted(&relations[at].name).into_owned());
        Part { built, set: 1 << member, outermost: member, order }
    }

    fn finished(&mut self, whole: Part, rules: &JoinRules) -> Built {
        let verdicts =
            rules.verdicts.iter().map(|(hint, verdict)| Decision::Verdict(*hint, *verdict));
        let order = whole.order.filter(|_| whole.set.count_ones() > 1).map(Decision::Order);
        verdicts.chain(order).for_each(|own| self.decisions.note(&whole.built.node, own));
        whole.built
    }

    fn ways<'j>(
        &mut self,
        joins: &Joins,
        member: &'j Member,
        wanted: Wanted<'_>,
    ) -> Result<Ways<'j>> {
        let effects = (self.volatile, self.locks);
        let (source, estimate, penalty) = self.source(&member.tree, wanted)?;
        let mut ways = Ways { source, estimate, penalty, ordered: None, keyed: None };
        match (&*member.tree.node, Union::of_scans(&member.tree.node), member.kind) {
            _ if self.has_driver(&member.tree) => {}
            (_, Some(union), JoinType::Inner) => {
                let ordered = self.union_in_order(union, wanted)?;
                ways.ordered = ordered.map(|built| (built.clone(), self.penalty(&built)));
            }
            (Logical::Scan(_) | Logical::Append { .. }, ..) | (.., JoinType::Inner) => {}
            // It may run many times.
            _ if effects != (self.volatile, self.locks) => {}
            _ => ways.keyed = self.keyed_member(joins, member, estimate)?,
        }
        Ok(ways)
    }

    /// With the estimate of reading all of it.
    fn source<'j>(
        &mut self,
        tree: &'j Tree,
        wanted: Wanted<'_>,
    ) -> Result<(Source<'j>, Estimate, Penalty)> {
        let built = match &*tree.node {
            Logical::Scan(scan) if !self.has_driver(tree) => {
                let mut best =
                    read::best(&self.estimator, &read::Request::new(scan, Wanted::default()));
                if !wanted.takes_all() && best.path.access.is_whole_table() {
                    best.estimate.total += read::cache_savings(&self.estimator, scan);
                }
                let hint = self.estimator.guide.feature_of(&scan.cols, Feature::TransientIndex);
                let is_few = hint.unwrap_or(best.estimate.rows <= INDEXED_ROWS_MAX);
                match is_few.then(|| self.transient_index(scan, &best, Wanted::default())).flatten()
                {
                    Some(built) => built,
                    None => return Ok((Source::Table(scan), best.estimate, best.penalty)),
                }
            }
            _ => self.once(|own| own.tree(tree, Wanted::default()))?,
        };
        let (estimate, penalty) = (built.estimate(), self.penalty(&built));
        Ok((Source::Plan(built), estimate, penalty))
    }

    fn replay(
        &mut self,
        search: &Search<'_>,
        best: &Candidate,
        members: Members<'_>,
    ) -> Result<Part> {
        let first = self.first(search, best);
        let mut plan = self.part(first, best.first, members.rules);
        for step in &best.steps {
            let due = search.due(plan.set, &step.side);
            let mut on = search.exprs(&due.on);
            let right = match &step.side {
                Side::Joined(joined) => self.replay(search, joined, members)?,
                Side::Member(at) => {
                    let built =
                        self.member(search, *at, step.method, &mut on, &plan.built.layout)?;
                    if search.semi_keys(*at).is_some() {
                        self.note_feature(
                            &built.node,
                            members.cols[*at],
                            Feature::Deduplicate,
                            false,
                        );
                    }
                    self.part(built, *at, members.rules)
                }
            };
            let joining = Joining {
                kind: search.kind(&step.side),
                method: step.method,
                avoids_hashing: step.avoids_hashing,
                conditions: &on,
                estimate: step.estimate,
                wanted: search.wanted,
            };
            plan = self.joined(joining, [plan, right], members);
            let after = search.exprs(&due.after).into_iter().cloned().collect();
            plan.built = self.filter(plan.built, after, 1.0);
        }
        Ok(plan)
    }

    /// The member `at` as the right side of a join whose left rows have the columns `left`. It may change the join's conditions `on`.
    fn member<'j>(
        &mut self,
        search: &Search<'j>,
        at: usize,
        method: JoinMethod,
        on: &mut Vec<&'j Expr>,
        left: &[Col],
    ) -> Result<Built> {
        let tree = &search.joins.members[at].tree;
        Ok(match (&search.ways(at).source, method) {
            (Source::Plan(_), JoinMethod::Lookup)
                if let Some(scan) = SystemScan::of(&tree.node) =>
            {
                let key = scan.key(on.iter().copied());
                on.extend(scan.conjuncts);
                self.system_rows(scan, key, left)
            }
            (Source::Plan(_), JoinMethod::Lookup) => {
                let keyed = search.ways(at).keyed.clone();
                let keyed = keyed.or_else(|| self.keyed_read(tree, on, &|col| left.contains(&col)));
                let lost = || SqlError::internal("the planner has lost the keys of a lookup");
                keyed.and_then(|keyed| keyed.beside(left)).ok_or_else(lost)?
            }
            (Source::Plan(built), _) => built.clone(),
            (Source::Table(scan), JoinMethod::Lookup) => {
                let request =
                    read::Request { joined: on, ..read::Request::new(scan, Wanted::default()) };
                let best = read::best(&self.estimator, &request);
                // Without conditions the join looks up one left row at a time, and a search finds only its partners.
                let mut joined = scan.conjuncts.len()..scan.conjuncts.len() + on.len();
                if matches!(best.path.access, Access::Inverted(_))
                    && joined.all(|at| best.path.guaranteed.contains(&at))
                {
                    on.clear();
                }
                self.read(scan, best, left)
            }
            (Source::Table(_), _) => self.once(|own| own.tree(tree, Wanted::default()))?,
        })
    }

    fn first(&mut self, search: &Search<'_>, best: &Candidate) -> Built {
        let built = match &search.ways(best.first).source {
            Source::Plan(built) => match &search.ways(best.first).ordered {
                Some((ordered, _)) if best.sorted > 0 => ordered.clone(),
                _ => built.clone(),
            },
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
        let cols = &search.joins.members[best.first].tree.own;
        let grouping = Grouping { groups, calls: Vec::new(), layout, cols };
        let built = self.grouping(built, grouping, Vec::new());
        self.note_feature(&built.node, cols, Feature::Deduplicate, true);
        built
    }

    /// One join, with what it decides in the terms of hints.
    fn joined(
        &mut self,
        joining: Joining<'_>,
        [left, right]: [Part; 2],
        members: Members<'_>,
    ) -> Part {
        let (rules, set) = (members.rules, left.set | right.set);
        let mut sides = [&left, &right];
        if joining.method == JoinMethod::HashLeft {
            sides.reverse();
        }
        let [outer, inner] = sides;
        let order =
            outer.order.as_ref().zip(inner.order.as_ref()).map(|(a, b)| format!("({a} {b})"));
        let (outermost, sets) = (outer.outermost, [outer.set, inner.set]);
        let inner_cols = members.cols[inner.outermost];
        let (built, method) = self.join(joining, [left.built, right.built], inner_cols);

        let names =
            (0..rules.names.len()).filter(|at| set & 1 << at != 0).map(|at| rules.names[at]);
        let join = names.collect::<Option<Vec<usize>>>().map(|mut names| {
            names.sort_unstable();
            Decision::Join(names, method)
        });
        let verdicts =
            rules.verdicts_of(set, method).map(|(hint, own)| Decision::Verdict(hint, own));
        let pairs = rules.pairs_of(sets).map(|(hint, number)| Decision::Pair(hint, number));
        let penalty = Decision::Penalty(rules.penalty(set, method));
        for decision in join.into_iter().chain(verdicts).chain(pairs).chain([penalty]) {
            self.decisions.note(&built.node, decision);
        }
        Part { built, set, outermost, order }
    }

    /// With its method. Hints name it by the subtree that defines `cols`.
    fn join(
        &mut self,
        joining: Joining<'_>,
        [left, right]: [Built; 2],
        cols: &Range<Col>,
    ) -> (Built, Methods) {
        let Joining { kind, method, avoids_hashing, conditions, estimate, wanted } = joining;
        let (mut on, mut rest) = (Vec::new(), Vec::new());
        let (is_left, is_right) =
            (|col| left.layout.contains(&col), |col| right.layout.contains(&col));
        for condition in conditions {
            match split_sides(condition, Comparison::Eq, is_left, is_right)
                .filter(|_| !avoids_hashing)
            {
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
        let needs_memory = hashed.rows >= VECTORIZED_HASHED_ROWS_MIN;
        let is_large = needs_memory
            || (self.may_vectorize(wanted)
                && !on.is_empty()
                && (is_bulky(&left.node) || is_bulky(&right.node)));
        let placement = match method != JoinMethod::Lookup && sorted == 0 {
            // A plan that was pinned while the table was small must not run out of memory later.
            true if needs_memory => self.large_placement(Feature::VectorizeJoin),
            true => self.placement(Feature::VectorizeJoin, cols, is_large),
            false => Placement::ON_ROWS,
        };
        let used = match method {
            JoinMethod::Lookup => Methods::LOOKUP_JOIN,
            _ if on.is_empty() => Methods::MATERIALIZED_JOIN,
            _ => Methods::HASH_JOIN,
        };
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
        (Built { node: self.placed_on(placement, cols, node), layout, sorted }, used)
    }
}

/// Whether a hash join with this input gains from DataFusion.
fn is_bulky(input: &Node) -> bool {
    input.estimate.rows >= cost::VECTORIZED_ROWS_MIN
        || matches!(&input.op, Op::Read(read)
            if read.access.is_whole_table() && input.estimate.total >= cost::LARGE_SCAN)
}
