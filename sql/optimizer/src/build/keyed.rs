//! Lookups into the right side of an outer, semi or anti join, if that is a view or has joins of its own.
//!
//! ```text
//! a LEFT JOIN (b JOIN c ON c.id = b.c) ON b.id = a.b
//!
//! for each batch of a     the rows of b with those ids, joined with c
//! ```
//!
//! One table of the subplan, its *driver*, is read by the join's conditions, and the subplan begins there. The subplan then gives at
//! least all partners of the batch, and the join tests its conditions on them.

use super::builder::{Builder, Built};
use super::union::Union;
use crate::cost::Wanted;
use crate::guide::Penalty;
use crate::logical::{Col, Joins, Logical, Member, Tree};
use crate::read;
use expr::Expr;
use plan::conditions::reads;
use plan::hints::Feature;
use plan::physical::{Estimate, JoinType, Op};
use syntax::Result;

/// A cheaper subplan is always read whole.
const WHOLE_COST_MIN: f64 = 500.0;

/// Each level plans the levels within it twice.
const NESTING_MAX: usize = 3;

/// A subplan that needs key rows.
#[derive(Clone)]
pub(super) struct Keyed {
    /// Its estimate is for one key row.
    pub built: Built,
    pub key_cols: Vec<Col>,
    pub penalty: Penalty,
}

/// The read that the subplan under construction begins with.
pub(super) struct Driver {
    /// The first column that its tree defines.
    col: Col,
    read: Built,
}

impl Builder<'_> {
    /// `None` if no table of `member` can be read by its conditions. `whole`: the estimate of reading all of it.
    pub fn keyed_member(
        &mut self,
        joins: &Joins,
        member: &Member,
        whole: Estimate,
    ) -> Result<Option<Keyed>> {
        let is_cheap = whole.total < WHOLE_COST_MIN && !self.estimator.guide.is_active();
        if is_cheap || self.drivers.len() == NESTING_MAX {
            return Ok(None);
        }
        let is_left = |col: Col| {
            joins.members.iter().any(|own| own.tree.own.contains(&col))
                && !member.tree.own.contains(&col)
        };
        let candidates = possible_drivers(&member.tree).into_iter().filter_map(|table| {
            let is_other = |col: Col| member.tree.own.contains(&col) && !table.own.contains(&col);
            let is_usable =
                |own: &&Expr| table.is_read_by(own) && reads(own, is_left) && !reads(own, is_other);
            let on = Vec::from_iter(member.on.iter().filter(is_usable));
            let cost = self.lookup_cost(table, &on)?;
            Some((table, on, cost))
        });
        let candidates = Vec::from_iter(candidates);
        let has_choice = candidates.len() > 1;
        let Some((table, on, _)) = candidates.into_iter().min_by(|a, b| Penalty::compare(a.2, b.2))
        else {
            return Ok(None);
        };
        let Some(Keyed { built: read, key_cols, .. }) = self.keyed_read(table, &on, &is_left)
        else {
            return Ok(None);
        };
        if has_choice || self.estimator.guide.feature_of(&table.own, Feature::LookupFirst).is_some()
        {
            self.note_feature(&read.node, &table.own, Feature::LookupFirst, true);
        }
        self.drivers.push(Driver { col: table.own.start, read });
        let keyed_reads = self.keyed_reads;
        self.loops += 1;
        let built = self.tree(&member.tree, Wanted::default());
        self.loops -= 1;
        self.drivers.pop();
        // The plans around it do not depend on these key rows.
        self.keyed_reads = keyed_reads;
        let built = built?;
        Ok(Some(Keyed { penalty: self.penalty(&built), built, key_cols }))
    }

    /// For one left row. `None` if the conditions `on` do not narrow the read.
    fn lookup_cost(&self, table: &Tree, on: &[&Expr]) -> Option<(Penalty, f64)> {
        let estimate = match &*table.node {
            _ if on.is_empty() => None,
            Logical::Scan(scan) => read::lookup(&self.estimator, scan, on),
            node => Union::of_scans(node)?.lookup(&self.estimator, on),
        };
        let is_hinted = self.estimator.guide.feature_of(&table.own, Feature::LookupFirst);
        let preference = match is_hinted {
            Some(true) => Penalty::default(),
            None => Penalty::BROKEN_HINT,
            Some(false) => Penalty::BROKEN_HINT + Penalty::BROKEN_HINT,
        };
        estimate.map(|(own, penalty)| (penalty + preference, own.total))
    }

    /// The read of a table or a union of tables by the conditions `on`.
    pub fn keyed_read(
        &mut self,
        table: &Tree,
        on: &[&Expr],
        is_left: &dyn Fn(Col) -> bool,
    ) -> Option<Keyed> {
        let mut key_cols =
            Vec::from_iter(on.iter().flat_map(|own| own.columns()).filter(|col| is_left(*col)));
        key_cols.sort_unstable();
        key_cols.dedup();
        let built = match &*table.node {
            Logical::Scan(scan) => {
                let request =
                    read::Request { joined: on, ..read::Request::new(scan, Wanted::default()) };
                self.read(scan, read::best(&self.estimator, &request), &key_cols)
            }
            node => self.union_lookup(Union::of_scans(node)?, on, &key_cols),
        };
        Some(Keyed { penalty: self.penalty(&built), built, key_cols })
    }

    /// The driver's read, if `tree` is the driver.
    pub fn as_driver(&mut self, tree: &Tree) -> Option<Built> {
        let is_table = matches!(*tree.node, Logical::Scan(_) | Logical::Append { .. });
        let driver = self.drivers.last().filter(|own| is_table && own.col == tree.own.start)?;
        self.keyed_reads += 1;
        Some(driver.read.clone())
    }

    pub fn has_driver(&self, tree: &Tree) -> bool {
        self.drivers.last().is_some_and(|driver| tree.own.contains(&driver.col))
    }
}

impl Keyed {
    /// As the right side of a join whose left rows have the columns `left`.
    pub fn beside(self, left: &[Col]) -> Option<Built> {
        let positions = self.key_cols.iter().map(|col| left.iter().position(|own| own == col));
        let (keys, estimate) = (positions.collect::<Option<_>>()?, self.built.estimate());
        Some(self.built.under(estimate, |input| Op::Keyed { input, keys }))
    }
}

/// The tables of which each row of `tree` has a row, so that leaving out rows of one leaves out only the rows that have them.
fn possible_drivers(tree: &Tree) -> Vec<&Tree> {
    let (mut found, mut open) = (Vec::new(), vec![tree]);
    while let Some(tree) = open.pop() {
        match &*tree.node {
            Logical::Scan(_) | Logical::Append { .. } => found.push(tree),
            Logical::Filter { input, .. } | Logical::Map { input, .. } => open.push(input),
            Logical::Apply(apply) => open.push(&apply.left),
            Logical::Joins(joins) => {
                let inner = joins.members.iter().filter(|member| member.kind == JoinType::Inner);
                open.extend(inner.map(|member| &member.tree));
            }
            _ => {}
        }
    }
    found
}
