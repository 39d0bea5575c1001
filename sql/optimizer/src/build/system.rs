//! Reads of system relations. One that has a condition on a key computes only the rows with that key.

use super::builder::{Builder, Built};
use crate::cost;
use crate::logical::{Col, Logical, Tree};
use expr::{Comparison, Expr};
use plan::VirtualTableRef;
use plan::conditions::reads;
use plan::keys::key_column;
use plan::physical::{Estimate, Op, SystemKey};
use std::sync::Arc;

/// Guesses: the rows of a system relation, and those with one value of a key.
const ALL_ROWS: f64 = 200.0;
const KEY_ROWS: f64 = 2.0;
/// What it costs to compute a row from the catalog.
const ROW_COST: f64 = 10.0 * cost::ROW;

/// A system relation with the conditions that are tested on it.
#[derive(Clone, Copy)]
pub(super) struct SystemScan<'t> {
    pub table: VirtualTableRef,
    pub ordinals: &'t [usize],
    pub cols: &'t [Col],
    pub conjuncts: &'t [Expr],
}

impl<'t> SystemScan<'t> {
    pub fn of(node: &'t Logical) -> Option<Self> {
        let (input, conjuncts) = match node {
            Logical::Filter { input: Tree { node, .. }, conjuncts } => (&**node, &conjuncts[..]),
            other => (other, &[][..]),
        };
        let Logical::Virtual { table, ordinals, cols } = input else { return None };
        Some(Self { table: *table, ordinals, cols, conjuncts })
    }

    /// The best key that one of `conditions` restricts to a list of values.
    pub fn key<'c>(&self, conditions: impl Iterator<Item = &'c Expr> + Clone) -> Option<SystemKey> {
        self.table.0.keys().find_map(|ordinal| {
            let col = self.cols[self.ordinals.iter().position(|own| *own == ordinal)?];
            let values = conditions.clone().find_map(|condition| self.values_of(col, condition))?;
            Some(SystemKey { ordinal, values })
        })
    }

    /// The cost of finding one left row's partners by a key in the join's conditions `on`.
    pub fn lookup(&self, on: &[&Expr]) -> Option<Estimate> {
        let equalities = on.iter().copied().filter(|own| own.as_comparison().is_some());
        let can_be_joined =
            !self.conjuncts.iter().any(|own| own.is_volatile() || own.calls_routine());
        self.key(equalities).filter(|_| can_be_joined).map(|_| estimate(KEY_ROWS))
    }

    /// How many of its first conditions compare one of its columns with a constant. A subquery tests those only once: pg_dump
    /// searches `pg_cast` so for each function.
    pub fn fixed_conjuncts(&self) -> usize {
        let is_fixed = |own: &&Expr| matches!(own.as_comparison(), Some((_, Expr::Column { index, .. }, Expr::Const(..))) if self.cols.contains(index));
        self.conjuncts.iter().take_while(is_fixed).count()
    }

    fn values_of(&self, col: Col, condition: &Expr) -> Option<Vec<Expr>> {
        let is_key = |expr: &Expr| key_column(expr) == Some(col);
        let values = match (condition, condition.as_comparison()) {
            (_, Some((Comparison::Eq, key, value))) if is_key(key) => std::slice::from_ref(value),
            (_, Some((Comparison::Eq, value, key))) if is_key(key) => std::slice::from_ref(value),
            (Expr::InList { equal, arg, list, negated: false, .. }, _)
                if equal.order.is_none() && is_key(arg) =>
            {
                list
            }
            (Expr::AnyAll { op, left, array, all: false }, _)
                if op.def.name == "=" && op.order.is_none() && is_key(left) =>
            {
                std::slice::from_ref(&**array)
            }
            _ => return None,
        };
        let is_free = |value: &Expr| {
            !value.is_volatile()
                && !value.calls_routine()
                && !reads(value, |own| self.cols.contains(&own))
        };
        values.iter().all(is_free).then(|| values.to_vec())
    }
}

impl Builder<'_> {
    /// Its rows before its conditions are tested. The values of `key` are over the columns `left`.
    pub fn system_rows(
        &mut self,
        scan: SystemScan<'_>,
        mut key: Option<SystemKey>,
        left: &[Col],
    ) -> Built {
        self.place(key.iter_mut().flat_map(|key| &mut key.values), left);
        let rows = key.as_ref().map_or(ALL_ROWS, |key| KEY_ROWS * key.values.len() as f64);
        let op = Op::Virtual {
            table: scan.table,
            columns: scan.ordinals.into(),
            key: key.map(Arc::new),
        };
        self.node(op, scan.cols.to_vec(), estimate(rows))
    }
}

fn estimate(rows: f64) -> Estimate {
    Estimate::default().streamed(rows, rows * ROW_COST)
}
