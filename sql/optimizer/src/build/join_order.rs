//! Builds the joins that the search has chosen.

use super::builder::{Builder, Built};
use super::join_search::{Candidate, Search, Side, Source, Ways};
use super::system::SystemScan;
use super::union::Union;
use crate::conditions::{hash_keys, split_sides};
use crate::cost::{self, Wanted};
use crate::logical::{Col, Joins, Logical, Member, Tree};
use crate::read;
use expr::{Comparison, Expr};
use plan::Access;
use plan::keys::key_column;
use plan::physical::{Estimate, Join, JoinMethod, JoinType, Node, Op};
use sql_error::SqlError;
use std::sync::Arc;
use syntax::Result;

/// DataFusion keeps so many hashed rows in much less memory.
const VECTORIZED_HASHED_ROWS_MIN: f64 = 500_000.0;

/// A transient index takes the place of a table in a join only if it gives at most so many rows. Lookups into it are then impossible.
const INDEXED_ROWS_MAX: f64 = 100.0;

impl Builder<'_> {
    pub fn joins(&mut self, joins: &Joins, wanted: Wanted<'_>) -> Result<Built> {
        let ways = joins.members.iter().map(|member| self.ways(joins, member, wanted));
        let ways = ways.collect::<Result<_>>()?;
        let mut search = Search::new(joins, ways, wanted, self.may_vectorize(wanted));
        search.driver = joins.members.iter().position(|member| self.has_driver(&member.tree));
        let best = search.run(&self.estimator)?;
        let plan = self.replay(&search, &best)?;
        Ok(self.filter(plan, search.constant_conditions(), 1.0))
    }

    fn ways<'j>(
        &mut self,
        joins: &Joins,
        member: &'j Member,
        wanted: Wanted<'_>,
    ) -> Result<Ways<'j>> {
        let effects = (self.volatile, self.locks);
        let (source, estimate) = self.source(&member.tree, wanted)?;
        let mut ways = Ways { source, estimate, ordered: None, keyed: None };
        match (&*member.tree.node, Union::of_scans(&member.tree.node), member.kind) {
            _ if self.has_driver(&member.tree) => {}
            (_, Some(union), JoinType::Inner) => {
                ways.ordered = self.union_in_order(union, wanted)?
            }
            (Logical::Scan(_) | Logical::Append { .. }, ..) | (.., JoinType::Inner) => {}
            // It may run many times.
            _ if effects != (self.volatile, self.locks) => {}
            _ => ways.keyed = self.keyed_member(joins, member, estimate)?,
        }
        Ok(ways)
    }

    /// With the estimate of reading all of it.
    fn source<'j>(&mut self, tree: &'j Tree, wanted: Wanted<'_>) -> Result<(Source<'j>, Estimate)> {
        let built = match &*tree.node {
            Logical::Scan(scan) if !self.has_driver(tree) => {
                let mut best =
                    read::best(&self.estimator, &read::Request::new(scan, Wanted::default()));
                if !wanted.takes_all() && best.path.access.is_whole_table() {
                    best.estimate.total += read::cache_savings(&self.estimator, scan);
                }
                let is_few = best.estimate.rows <= INDEXED_ROWS_MAX;
                match is_few.then(|| self.transient_index(scan, &best, Wanted::default())).flatten()
                {
                    Some(built) => built,
                    None => return Ok((Source::Table(scan), best.estimate)),
                }
            }
            _ => self.once(|own| own.tree(tree, Wanted::default()))?,
        };
        let estimate = built.estimate();
        Ok((Source::Plan(built), estimate))
    }

    fn replay(&mut self, search: &Search<'_>, best: &Candidate) -> Result<Built> {
        let (mut plan, mut set) = (self.first(search, best), 1 << best.first);
        for step in &best.steps {
            let due = search.due(set, &step.side);
            let mut on = search.exprs(&due.on);
            let right = match &step.side {
                Side::Joined(joined) => self.replay(search, joined)?,
                Side::Member(at) => match (&search.ways(*at).source, step.method) {
                    (Source::Plan(_), JoinMethod::Lookup)
                        if let Some(scan) =
                            SystemScan::of(&search.joins.members[*at].tree.node) =>
                    {
                        let key = scan.key(on.iter().copied());
                        on.extend(scan.conjuncts);
                        self.system_rows(scan, key, &plan.layout)
                    }
                    (Source::Plan(_), JoinMethod::Lookup) => {
                        let (tree, left) = (&search.joins.members[*at].tree, &plan.layout);
                        let keyed = search.ways(*at).keyed.clone();
                        let keyed = keyed
                            .or_else(|| self.keyed_read(tree, &on, &|col| left.contains(&col)));
                        let lost =
                            || SqlError::internal("the planner has lost the keys of a lookup");
                        keyed.and_then(|keyed| keyed.beside(left)).ok_or_else(lost)?
                    }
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
                    (Source::Table(_), _) => self
                        .once(|own| own.tree(&search.joins.members[*at].tree, Wanted::default()))?,
                },
            };
            let kind = search.kind(&step.side);
            plan = self.join(kind, step.method, [plan, right], &on, step.estimate, search.wanted);
            plan = self.filter(plan, search.exprs(&due.after).into_iter().cloned().collect(), 1.0);
            set |= step.side.set();
        }
        Ok(plan)
    }

    fn first(&mut self, search: &Search<'_>, best: &Candidate) -> Built {
        let built = match &search.ways(best.first).source {
            Source::Plan(built) => match &search.ways(best.first).ordered {
                Some(ordered) if best.sorted > 0 => ordered.clone(),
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
        wanted: Wanted<'_>,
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
        let is_large = hashed.rows >= VECTORIZED_HASHED_ROWS_MIN
            || (self.may_vectorize(wanted)
                && !on.is_empty()
                && (is_bulky(&left.node) || is_bulky(&right.node)));
        let is_large = is_large && method != JoinMethod::Lookup && sorted == 0;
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

/// Whether a hash join with this input gains from DataFusion.
fn is_bulky(input: &Node) -> bool {
    input.estimate.rows >= cost::VECTORIZED_ROWS_MIN
        || matches!(&input.op, Op::Read(read)
            if read.access.is_whole_table() && input.estimate.total >= cost::LARGE_SCAN)
}
