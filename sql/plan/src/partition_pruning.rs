//! Which partitions can have rows that meet some conditions.
//!
//! The optimizer asks with the parameters of an execution. A running plan asks again with the values of an outer query, or of a
//! join's left row.

use crate::access::spans::{Fit, fit};
use crate::conditions::{is_same, reads};
use crate::keys::{compares_exactly, key_column};
use crate::partitions::PartitionTree;
use catalog::snapshot::partitions::{PartitionMap, RangePartition};
use catalog::{Oid, TableDescriptor};
use datum::{Datum, SqlType, TextOrder};
use expr::{Comparison, EvalContext, Expr, RowPair};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::schema::PartitionStrategy;

impl PartitionTree {
    /// The leaves that `conjuncts` allow, in the order of their bounds. The table's columns are numbered from `start` there.
    /// `known` has the values of the columns from 0, as far as there are any.
    pub fn leaves_for(
        &self,
        conjuncts: &[Expr],
        start: usize,
        known: &[Datum],
        eval: &EvalContext<'_>,
    ) -> Vec<&Arc<TableDescriptor>> {
        let mut tables = self.tables_for(conjuncts, start, known, eval);
        tables.retain(|table| !table.is_partitioned());
        tables
    }

    /// The same with the partitioned tables whose bounds have decided it, each before its partitions.
    pub fn tables_for(
        &self,
        conjuncts: &[Expr],
        start: usize,
        known: &[Datum],
        eval: &EvalContext<'_>,
    ) -> Vec<&Arc<TableDescriptor>> {
        let (mut tables, mut open) = (Vec::new(), vec![self]);
        while let Some(node) = open.pop() {
            tables.push(&node.table);
            let Some(map) = &node.map else { continue };
            let level = Level { table: &node.table, map, key: node.key_from(start), known, eval };
            let Some(chosen) = level.all(conjuncts) else {
                open.extend(node.children.iter().rev());
                continue;
            };
            let mut positions =
                Vec::from_iter(chosen.iter().filter_map(|oid| node.positions.get(oid)));
            positions.sort_unstable();
            open.extend(positions.into_iter().rev().map(|at| &node.children[*at]));
        }
        tables
    }

    /// Its key, with the root's columns numbered from `start`.
    pub fn key_from(&self, start: usize) -> Vec<Expr> {
        let mut key = self.key.clone();
        key.iter_mut().for_each(|part| part.map_columns(&|ordinal| start + ordinal));
        key
    }
}

/// Whether comparisons with `expr` prune by this part of a partition key.
pub fn is_key_part(part: &Expr, expr: &Expr) -> bool {
    match part {
        Expr::Column { index, .. } => key_column(expr) == Some(*index),
        _ => is_same(part, expr),
    }
}

/// Direct partitions. `None`: all of them.
type Chosen = Option<BTreeSet<Oid>>;

/// `key[part] <op> value`. An equality with NULL stands for IS NULL.
struct Term {
    part: usize,
    op: Comparison,
    value: Datum,
}

/// One partitioned table.
struct Level<'a> {
    table: &'a TableDescriptor,
    map: &'a PartitionMap,
    key: Vec<Expr>,
    known: &'a [Datum],
    eval: &'a EvalContext<'a>,
}

impl Level<'_> {
    fn all(&self, conjuncts: &[Expr]) -> Chosen {
        let terms: Vec<Term> =
            conjuncts.iter().filter_map(|own| self.terms(own)).flatten().collect();
        let compound = conjuncts.iter().filter_map(|own| self.compound(own));
        compound.chain(self.meeting(&terms)).reduce(|a, b| &a & &b)
    }

    fn compound(&self, condition: &Expr) -> Chosen {
        match condition {
            Expr::And(terms) => self.all(terms),
            Expr::Or(branches) => {
                union(branches.iter().map(|own| self.all(std::slice::from_ref(own))))
            }
            Expr::InList { equal, arg, list, negated: false, .. }
                if equal.def.name == "=" && equal.order.is_none() =>
            {
                let part = self.part(arg)?;
                union(
                    list.iter().map(|item| self.equal_to(part, self.value(item)?, item.sql_type())),
                )
            }
            Expr::AnyAll { op, left, array, all: false }
                if op.def.name == "=" && op.order.is_none() =>
            {
                let (part, ty) = (self.part(left)?, array.sql_type().element_type()?);
                let Datum::Array(array) = self.value(array)? else { return None };
                union(array.items.iter().map(|item| self.equal_to(part, item.clone(), &ty)))
            }
            _ => None,
        }
    }

    fn equal_to(&self, part: usize, value: Datum, ty: &SqlType) -> Chosen {
        if value.is_null() {
            return Some(BTreeSet::new());
        }
        self.meeting(&self.fitted(part, Comparison::Eq, value, ty)?)
    }

    /// What a simple condition implies for the key.
    fn terms(&self, condition: &Expr) -> Option<Vec<Term>> {
        let equal = |key: &Expr, value| {
            Some(vec![Term { part: self.part(key)?, op: Comparison::Eq, value }])
        };
        let Some((op, left, right, order)) = condition.as_collated_comparison() else {
            return match condition {
                Expr::RowCompare { op, pairs } => Some(self.of_rows(*op, pairs)),
                // A record also IS NULL if all its fields are.
                Expr::IsNull { arg, negated: false } if !arg.sql_type().is_record() => {
                    equal(arg, Datum::Null)
                }
                Expr::Not(arg) => equal(arg, Datum::Bool(false)),
                _ => equal(condition, Datum::Bool(true)),
            };
        };
        self.compared(op, left, right, order)
    }

    /// An equality holds for each field. An order implies the same of the first fields, or that they are equal.
    fn of_rows(&self, op: Comparison, pairs: &[RowPair]) -> Vec<Term> {
        let (op, count) = match op {
            Comparison::Eq => (op, pairs.len()),
            Comparison::Lt | Comparison::Le => (Comparison::Le, 1),
            Comparison::Gt | Comparison::Ge => (Comparison::Ge, 1),
            Comparison::Ne => (op, 0),
        };
        let of_pair = |pair: &RowPair| {
            let order = pair.less.as_ref().unwrap_or(&pair.equal).order.as_ref();
            self.compared(op, &pair.left, &pair.right, order)
        };
        pairs.iter().take(count).filter_map(of_pair).flatten().collect()
    }

    fn compared(
        &self,
        op: Comparison,
        left: &Expr,
        right: &Expr,
        order: Option<&TextOrder>,
    ) -> Option<Vec<Term>> {
        let (part, op, value) = match self.part(left) {
            Some(part) => (part, op, right),
            None => (self.part(right)?, op.swapped(), left),
        };
        let collator = self.table.partition_key_parts()[part].collator.as_ref();
        if order.map(TextOrder::collator) != collator.map(Some)
            && (op != Comparison::Eq || order.is_some())
        {
            return None;
        }
        match self.value(value)? {
            // No row meets it, so the one partition for NULL is more than enough.
            Datum::Null => Some(vec![Term { part, op: Comparison::Eq, value: Datum::Null }]),
            known => self.fitted(part, op, known, value.sql_type()),
        }
    }

    /// A comparison with a value of type `ty`, as comparisons with values of the key's type.
    fn fitted(&self, part: usize, op: Comparison, value: Datum, ty: &SqlType) -> Option<Vec<Term>> {
        use Comparison::{Eq, Ge, Gt, Le, Lt};
        let key = self.key[part].sql_type();
        if !compares_exactly(ty, key)
            && !matches!((ty, key), (SqlType::Timestamptz, SqlType::Date | SqlType::Timestamp))
        {
            return None;
        }
        let (low, high) = match fit(value, key, self.eval)? {
            Fit::Exact(value) => return Some(vec![Term { part, op, value }]),
            Fit::Between(below, above) => {
                (above.clone().or_else(|| below.clone()), below.or(above))
            }
            Fit::Around(low, high) => (Some(low), Some(high)),
        };
        let low =
            low.filter(|_| matches!(op, Eq | Ge | Gt)).map(|value| Term { part, op: Ge, value });
        let high =
            high.filter(|_| matches!(op, Eq | Le | Lt)).map(|value| Term { part, op: Le, value });
        Some(low.into_iter().chain(high).collect())
    }

    fn part(&self, expr: &Expr) -> Option<usize> {
        self.key.iter().position(|part| is_key_part(part, expr))
    }

    /// `None` if it is not known yet, or fails.
    fn value(&self, expr: &Expr) -> Option<Datum> {
        let is_known = !reads(expr, |column| column >= self.known.len())
            && !expr.is_volatile()
            && !expr.calls_routine();
        is_known.then(|| expr.eval(self.known, self.eval).ok()).flatten()
    }

    /// The partitions with keys that meet all `terms`.
    fn meeting(&self, terms: &[Term]) -> Chosen {
        let map = self.map;
        let equal = |part| terms.iter().find(|term| term.part == part && term.op == Comparison::Eq);
        let prefix: Vec<Datum> =
            (0..self.key.len()).map_while(equal).map(|term| term.value.clone()).collect();
        if prefix.len() == self.key.len() {
            return Some(map.route(&prefix).into_iter().collect());
        }
        let next: Vec<&Term> = terms.iter().filter(|term| term.part == prefix.len()).collect();
        match map.strategy {
            _ if prefix.is_empty() && next.is_empty() => None,
            PartitionStrategy::Hash => None,
            PartitionStrategy::List => {
                let meets = |value| {
                    next.iter().all(|term| term.op.holds(map.compare(0, value, &term.value)))
                };
                let listed = map.values().filter(|(value, _)| meets(value));
                Some(listed.map(|(_, table)| table).chain(map.default).collect())
            }
            PartitionStrategy::Range if prefix.iter().any(Datum::is_null) => {
                Some(map.default.into_iter().collect())
            }
            PartitionStrategy::Range => Some(self.ranges(&prefix, &next)),
        }
    }

    /// The key begins with `prefix`, and its next part meets `next`.
    fn ranges(&self, prefix: &[Datum], next: &[&Term]) -> BTreeSet<Oid> {
        let map = self.map;
        let mut limits = vec![(Comparison::Ge, prefix.to_vec()), (Comparison::Le, prefix.to_vec())];
        limits.extend(
            next.iter().map(|term| (term.op, [prefix, std::slice::from_ref(&term.value)].concat())),
        );
        let ends_late_enough = |range: &&RangePartition| {
            limits.iter().all(|(op, key)| match op {
                Comparison::Ge if key.len() < self.key.len() => {
                    map.compare_to_key(&range.to, key).is_ge()
                }
                Comparison::Ge | Comparison::Gt => map.compare_to_key(&range.to, key).is_gt(),
                Comparison::Lt | Comparison::Le | Comparison::Eq | Comparison::Ne => true,
            })
        };
        let lowest = limits.iter().find(|(op, key)| {
            matches!(op, Comparison::Ge | Comparison::Gt) && key.len() == self.key.len()
        });
        let begins_early_enough = |range: &&RangePartition| {
            limits.iter().all(|(op, key)| {
                !matches!(op, Comparison::Lt | Comparison::Le)
                    || op.holds(map.compare_to_key(&range.from, key))
            })
        };
        let candidates = map.ranges_from(lowest.map(|(_, key)| key.as_slice()));
        let ranges: Vec<&RangePartition> =
            candidates.take_while(begins_early_enough).filter(ends_late_enough).collect();
        let default = map.default.filter(|_| !self.covers(&ranges, &limits));
        ranges.iter().map(|range| range.table).chain(default).collect()
    }

    /// Whether `ranges` hold every key within `limits`, so that the default partition has none.
    fn covers(&self, ranges: &[&RangePartition], limits: &[(Comparison, Vec<Datum>)]) -> bool {
        let (Some(first), Some(last), map) = (ranges.first(), ranges.last(), self.map) else {
            return false;
        };
        let whole = || limits.iter().filter(|(_, key)| key.len() == self.key.len());
        let begins = whole().any(|(op, key)| {
            matches!(op, Comparison::Ge | Comparison::Gt)
                && map.compare_to_key(&first.from, key).is_le()
        });
        let ends = whole().any(|(op, key)| match op {
            Comparison::Lt => map.compare_to_key(&last.to, key).is_ge(),
            Comparison::Le => map.compare_to_key(&last.to, key).is_gt(),
            _ => false,
        });
        begins
            && ends
            && ranges.windows(2).all(|pair| map.compare_bounds(&pair[0].to, &pair[1].from).is_eq())
    }
}

fn union(mut all: impl Iterator<Item = Chosen>) -> Chosen {
    all.try_fold(BTreeSet::new(), |mut union, own| {
        union.extend(own?);
        Some(union)
    })
}
