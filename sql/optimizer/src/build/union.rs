//! UNION ALL, inheritance trees and partitioned tables. If the arms are scans, their indexes serve orders and lookup joins.
//!
//! ```text
//! ORDER BY the key of range partitions    the partitions one after another, until the reader has enough
//! ORDER BY other columns                  a merge of the arms
//! a join                                  each arm looks up the left rows that pruning leaves it
//! ```

use super::builder::{Builder, Built};
use super::union_pruning::Prunable;
use crate::access::terms::is_ordered_by;
use crate::cost::{self, Wanted};
use crate::estimate::Estimator;
use crate::guide::Penalty;
use crate::logical::{Col, Logical, Output, Partitions, Scan, substituted};
use crate::read::{self, Best};
use expr::Expr;
use plan::SortKey;
use plan::hints::Feature;
use plan::optimize::Methods;
use plan::physical::{DynamicAppend, Estimate, Node, Op, Sort, bounded};
use std::sync::Arc;
use syntax::Result;
use syntax::schema::PartitionStrategy;

/// Each arm of a merge holds a page of rows.
const MERGED_ARMS_MAX: usize = 1024;

/// Arms without an index for the order are sorted, if they have at most so many rows together.
const SORTED_ROWS_MAX: f64 = 10_000.0;

/// As `Logical::Append`.
#[derive(Clone, Copy)]
pub(super) struct Union<'t> {
    pub arms: &'t [Output],
    pub cols: &'t [Col],
    pub partitions: Option<&'t Partitions>,
}

impl<'t> Union<'t> {
    /// `None` unless each arm is a scan without volatile conditions.
    pub fn of_scans(node: &'t Logical) -> Option<Self> {
        let Logical::Append { arms, cols, partitions } = node else { return None };
        Some(Self { arms, cols, partitions: partitions.as_deref() }).filter(Self::has_only_scans)
    }

    fn has_only_scans(&self) -> bool {
        let is_pure = |(_, scan): &(&Output, &Scan)| !scan.conjuncts.iter().any(Expr::is_volatile);
        !self.arms.is_empty() && self.scans().filter(is_pure).count() == self.arms.len()
    }

    pub fn scans(&self) -> impl Iterator<Item = (&'t Output, &'t Scan)> + use<'t> {
        self.arms.iter().filter_map(|arm| match &*arm.tree.node {
            Logical::Scan(scan) => Some((arm, scan)),
            _ => None,
        })
    }

    /// `expr` over the columns of an arm.
    pub fn in_arm(&self, expr: &Expr, arm: &Output) -> Expr {
        substituted(expr, self.cols, &arm.exprs)
    }

    fn keys_in_arm(&self, keys: &[SortKey], arm: &Output) -> Vec<SortKey> {
        keys.iter().map(|key| SortKey { expr: self.in_arm(&key.expr, arm), ..*key }).collect()
    }

    /// The first of the wanted keys, as far as they are its columns. Only a reader that stops early gains from an order.
    pub fn own_keys<'w>(&self, wanted: Wanted<'w>) -> &'w [SortKey] {
        let is_own = |key: &&SortKey| matches!(key.expr.sorted_value().0, Expr::Column { index, .. } if self.cols.contains(index));
        let count = wanted.order.iter().take_while(is_own).count();
        if wanted.rows.is_some() && !wanted.may_be_rough { &wanted.order[..count] } else { &[] }
    }

    /// Whether each arm has only lower values of `key` than the next.
    fn ascends_by(&self, key: &SortKey) -> bool {
        let Some(Partitions { tree, leaves, scan }) = self.partitions else { return false };
        let (Some(map), [Expr::Column { index: ordinal, .. }]) = (&tree.map, &tree.key[..]) else {
            return false;
        };
        let (value, order) = key.expr.sorted_value();
        let has_range = |leaf| tree.positions.contains_key(leaf) && map.default != Some(*leaf);
        map.strategy == PartitionStrategy::Range
            && matches!(value, Expr::Column { index, .. } if *index == scan.cols.start + ordinal)
            && is_ordered_by(tree.table.partition_key_parts()[0].collator.as_ref(), order)
            && leaves.iter().all(has_range)
    }

    /// Whether indexes give the scans an order, but for a few rows.
    fn has_indexes_for(&self, estimator: &Estimator<'_>, wanted: Wanted<'_>) -> bool {
        let (mut has_any, mut unordered_rows) = (false, 0.0);
        for (arm, scan) in self.scans() {
            let keys = self.keys_in_arm(wanted.order, arm);
            let request = read::Request::new(scan, Wanted::new(&keys, wanted.rows));
            match read::best(estimator, &request) {
                best if best.path.sorted > 0 => has_any = true,
                best => unordered_rows += best.estimate.rows,
            }
            if unordered_rows > SORTED_ROWS_MAX {
                return false;
            }
        }
        has_any
    }

    /// The cost of finding one left row's partners, if the join's conditions `on` narrow the scans or prune them.
    pub fn lookup(&self, estimator: &Estimator<'_>, on: &[&Expr]) -> Option<(Estimate, Penalty)> {
        let (mut is_narrowed, mut estimates, mut penalty) = (false, Vec::new(), Penalty::default());
        for (arm, scan) in self.scans() {
            let best = self.lookup_in(estimator, arm, scan, on);
            is_narrowed |= best.is_lookup(scan);
            penalty = penalty + best.penalty;
            estimates.push(best.estimate);
        }
        let (all, prunable) = (in_turn(&estimates), self.prunable(estimator, on));
        let is_pruned = prunable.as_ref().is_some_and(Prunable::saves_work);
        (is_narrowed || is_pruned).then(|| (prunable.map_or(all, |own| own.estimate(all)), penalty))
    }

    fn prunable(&self, estimator: &Estimator<'_>, on: &[&Expr]) -> Option<Prunable<'t>> {
        let prunes = !estimator.guide.is_disabled(Methods::PARTITION_PRUNING);
        Prunable::of(self.partitions.filter(|_| prunes), on)
    }

    fn lookup_in(
        &self,
        estimator: &Estimator<'_>,
        arm: &Output,
        scan: &Scan,
        on: &[&Expr],
    ) -> Best {
        let own = Vec::from_iter(on.iter().map(|condition| self.in_arm(condition, arm)));
        let joined = Vec::from_iter(&own);
        let request =
            read::Request { joined: &joined, ..read::Request::new(scan, Wanted::default()) };
        read::best(estimator, &request)
    }
}

impl Builder<'_> {
    /// The rows of each arm in turn.
    pub fn union(&mut self, union: Union<'_>, wanted: Wanted<'_>) -> Result<Built> {
        let arms = union.arms.iter().map(|arm| self.output(arm, self.fields(union.cols), wanted));
        let arms = arms.collect::<Result<_>>()?;
        Ok(self.combined(union, arms, Vec::new(), false))
    }

    /// The rows in the order of at least the first wanted key. `None` if that takes sorting most of them.
    pub fn union_in_order(
        &mut self,
        union: Union<'_>,
        wanted: Wanted<'_>,
    ) -> Result<Option<Built>> {
        let keys = union.own_keys(wanted);
        let Some(first) = keys.first() else { return Ok(None) };
        let ascends = union.ascends_by(first);
        let is_possible = match union.has_only_scans() {
            true => {
                (ascends || union.arms.len() <= MERGED_ARMS_MAX)
                    && union.has_indexes_for(&self.estimator, Wanted::new(keys, wanted.rows))
            }
            // `rewrite::limit_arms` has given each partition its own sort and LIMIT.
            false => {
                ascends
                    && union.arms.iter().all(|arm| matches!(*arm.tree.node, Logical::Limit { .. }))
            }
        };
        if !is_possible {
            return Ok(None);
        }
        let mut arms = Vec::new();
        for arm in union.arms {
            let own = union.keys_in_arm(keys, arm);
            let built = self.tree(&arm.tree, Wanted::new(&own, wanted.rows))?;
            arms.push((built.sorted, self.selected(built, &arm.exprs, self.fields(union.cols))));
        }
        let sorted = arms.iter().map(|(sorted, _)| *sorted).filter(|sorted| *sorted > 0).min();
        let mut keys = keys[..sorted.unwrap_or(keys.len())].to_vec();
        self.place(keys.iter_mut().map(|key| &mut key.expr), union.cols);
        let in_order = |(sorted, arm)| if sorted > 0 { arm } else { sorted_arm(arm, &keys) };
        let (arms, sorted) = (arms.into_iter().map(in_order).collect(), keys.len());
        let built = match ascends {
            true => self.combined(union, arms, Vec::new(), first.descending),
            false => self.combined(union, arms, keys, false),
        };
        Ok(Some(Built { sorted, ..built }))
    }

    /// `node` has the rows of `union` in no order, although its scans might have given the `wanted` one.
    pub fn note_unordered(&mut self, node: &Arc<Node>, union: Union<'_>, wanted: Wanted<'_>) {
        if !union.own_keys(wanted).is_empty() && union.has_only_scans() {
            for (_, scan) in union.scans() {
                self.note_feature(node, &scan.cols, Feature::Ordered, false);
            }
        }
    }

    /// Its reads for a lookup join with the conditions `on`, whose key rows have the columns `left`.
    pub fn union_lookup(&mut self, union: Union<'_>, on: &[&Expr], left: &[Col]) -> Built {
        let mut arms = Vec::new();
        for (arm, scan) in union.scans() {
            let best = union.lookup_in(&self.estimator, arm, scan, on);
            let read = self.read(scan, best, left);
            let projection = self.projection(&read, &arm.exprs, self.fields(union.cols));
            arms.push(projection.unwrap_or(read.node));
        }
        let (all, prunable) = (in_turn(&estimates_of(&arms)), union.prunable(&self.estimator, on));
        let estimate = prunable.as_ref().map_or(all, |own| own.estimate(all));
        let pruning = prunable.map(|own| self.runtime_pruning(own, left, false));
        let append = DynamicAppend { arms, merge_keys: Vec::new(), pruning };
        self.node(Op::DynamicAppend(Arc::new(append)), union.cols.to_vec(), estimate)
    }

    pub fn append(&self, arms: Vec<Arc<Node>>, layout: Vec<Col>) -> Built {
        let estimate = in_turn(&estimates_of(&arms));
        self.node(Op::Append(arms.into()), layout, estimate)
    }

    /// `arms` are those of `union`, built. With `is_reversed`, the last is read first.
    fn combined(
        &mut self,
        union: Union<'_>,
        mut arms: Vec<Arc<Node>>,
        merge_keys: Vec<SortKey>,
        is_reversed: bool,
    ) -> Built {
        if is_reversed {
            arms.reverse();
        }
        let prunable = union.prunable(&self.estimator, &[]);
        if merge_keys.is_empty() && prunable.is_none() {
            return self.append(arms, union.cols.to_vec());
        }
        let estimates = estimates_of(&arms);
        let all = if merge_keys.is_empty() { in_turn(&estimates) } else { merged(&estimates) };
        let estimate = prunable.as_ref().map_or(all, |own| own.estimate(all));
        let pruning = prunable.map(|own| self.runtime_pruning(own, &[], is_reversed));
        let append = DynamicAppend { arms, merge_keys, pruning };
        self.node(Op::DynamicAppend(Arc::new(append)), union.cols.to_vec(), estimate)
    }
}

fn sorted_arm(input: Arc<Node>, keys: &[SortKey]) -> Arc<Node> {
    let (below, fields) = (input.estimate, input.fields.clone());
    let estimate = below.blocked(below.rows, cost::sort(below.rows, None));
    let keys = keys.to_vec();
    let sort = Sort { input, keys, presorted: 0, is_rough: false, bound: None, is_parallel: false };
    Arc::new(Node { op: Op::Sort(Arc::new(sort)), fields, estimate })
}

fn estimates_of(arms: &[Arc<Node>]) -> Vec<Estimate> {
    arms.iter().map(|arm| arm.estimate).collect()
}

fn in_turn(arms: &[Estimate]) -> Estimate {
    Estimate {
        rows: bounded(arms.iter().map(|arm| arm.rows).sum()),
        startup: arms.first().map_or(0.0, |arm| arm.startup),
        total: arms.iter().map(|arm| arm.total).sum(),
    }
}

fn merged(arms: &[Estimate]) -> Estimate {
    let all = in_turn(arms);
    let startup = arms.iter().map(|arm| arm.until(1.0)).sum();
    Estimate { startup, ..all.streamed(all.rows, cost::sort(all.rows, Some(arms.len() as f64))) }
}
