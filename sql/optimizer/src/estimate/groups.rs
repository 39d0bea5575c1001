//! Corrections for columns that are not independent, from the statistics of their groups.
//!
//! The caller first estimates as if all columns were independent, and then multiplies by a factor from here. The factor is
//! exactly one unless the statement uses every column of some group.
//!
//! ```text
//! 100 cities, 1,000 zip codes, 1,000 combinations      independent      factor
//! WHERE city = 'Lyon' AND zip = '69001'                 1 / 100,000      100
//! GROUP BY city, zip                                    100,000          1 / 100
//! ```
//!
//! A column counts in one group only, the widest. Ranges and IN lists stay independent.

use super::{Estimator, ITEMS_MAX};
use crate::logical::Col;
use catalog::ColumnId;
use catalog::statistics::GroupStatistics;
use datum::{Datum, SqlType, eq_as};
use expr::{Comparison, Expr};
use plan::conditions::reads;
use plan::keys::key_column;

/// A stored column that is in some group.
#[derive(Clone, Copy)]
pub(super) struct Member<'e> {
    expr: &'e Expr,
    /// Its table's place in `Columns::tables`.
    pub table: usize,
    id: ColumnId,
}

/// A condition that gives a [`Member`] one value.
pub(super) struct Equality<'e> {
    member: Member<'e>,
    value: Operand<'e>,
    /// Its selectivity by itself.
    share: f64,
}

enum Operand<'e> {
    Expr(&'e Expr),
    Bool(bool),
}

impl Estimator<'_> {
    /// The number of combinations of `exprs`, relative to the product of their numbers of distinct values. At most one.
    pub(crate) fn combinations_factor(&self, exprs: &[&Expr]) -> f64 {
        if exprs.len() < 2 {
            return 1.0;
        }
        let members: Vec<_> = exprs.iter().filter_map(|expr| self.member(expr)).collect();
        self.members_factor(&members)
    }

    /// [`combinations_factor`](Self::combinations_factor) of columns that are known to be in groups.
    pub(super) fn members_factor(&self, members: &[Member<'_>]) -> f64 {
        let mut factor = 1.0;
        for (group, positions) in self.cover(members) {
            let counts = positions.iter().map(|at| self.distinct(members[*at].expr));
            // The group's count leaves out rows with a NULL, and comes from a sample.
            let least = counts.clone().fold(1.0, f64::max);
            factor *= (group.distinct.max(least) / counts.product::<f64>()).min(1.0);
        }
        factor
    }

    pub(super) fn member<'e>(&self, expr: &'e Expr) -> Option<Member<'e>> {
        let (table, ordinal) = self.columns.origins[key_column(expr)?]?;
        let id = self.columns.tables[table].columns.get(ordinal)?.id;
        let is_grouped = self.of_table(table)?.groups.iter().any(|own| own.columns.contains(&id));
        is_grouped.then_some(Member { expr, table, id })
    }

    /// `share` is the selectivity of `condition`.
    pub(super) fn grouped_equality<'e>(
        &self,
        condition: &'e Expr,
        share: f64,
        is_local: &dyn Fn(Col) -> bool,
    ) -> Option<Equality<'e>> {
        let (column, value) = match condition {
            Expr::Column { .. } => (condition, Operand::Bool(true)),
            Expr::Not(arg) => (&**arg, Operand::Bool(false)),
            other => match other.as_comparison()? {
                (Comparison::Eq, a, b) if !reads(b, is_local) => (a, Operand::Expr(b)),
                (Comparison::Eq, a, b) if !reads(a, is_local) => (b, Operand::Expr(a)),
                _ => return None,
            },
        };
        let member = self.member(column).filter(|_| reads(column, is_local))?;
        Some(Equality { member, value, share })
    }

    /// The share of rows for which all `equalities` hold, relative to the product of their own shares.
    pub(super) fn equalities_factor(&self, equalities: &[Equality<'_>]) -> f64 {
        if equalities.len() < 2 {
            return 1.0;
        }
        let members: Vec<_> = equalities.iter().map(|own| own.member).collect();
        let mut factor = 1.0;
        for (group, positions) in self.cover(&members) {
            let covered: Vec<_> = positions.iter().map(|at| &equalities[*at]).collect();
            let independent: f64 = covered.iter().map(|own| own.share).product();
            if independent > 0.0 {
                let rarest = covered.iter().map(|own| own.share).fold(1.0, f64::min);
                factor *= self.combination_share(group, &covered).min(rarest) / independent;
            }
        }
        factor
    }

    /// `equalities` are in the order of the group's columns.
    fn combination_share(&self, group: &GroupStatistics, equalities: &[&Equality<'_>]) -> f64 {
        // A combination of frequent values is taken to be more frequent than the average one.
        let skew = |own: &&Equality<'_>| {
            own.share / self.equal(own.member.expr, None).max(f64::MIN_POSITIVE)
        };
        let average = (1.0 - group.null_fraction) / group.distinct.max(1.0);
        let estimate = average * equalities.iter().map(skew).product::<f64>();
        let values: Option<Vec<_>> = equalities.iter().map(|own| self.stored_value(own)).collect();
        let Some(values) = values else { return estimate };
        let (mut rest, mut least) = (1.0 - group.null_fraction, 1.0);
        for (common, share) in &group.common {
            if common.iter().zip(&values).all(|(own, (value, ty))| eq_as(ty, own, value)) {
                return *share;
            }
            rest -= share;
            least = *share;
        }
        estimate.min(least).min(rest.max(0.0))
    }

    /// `None` if the value is not known yet.
    fn stored_value(&self, equality: &Equality<'_>) -> Option<(Datum, &SqlType)> {
        let (_, ty) = self.of_column(key_column(equality.member.expr)?)?;
        let value = match equality.value {
            Operand::Expr(expr) => self.as_stored(self.value(expr)?, ty)?,
            Operand::Bool(value) => Datum::Bool(value),
        };
        Some((value, ty))
    }

    /// Groups that consist of `members` and share none of them, each with the positions of its columns there.
    fn cover(&self, members: &[Member<'_>]) -> Vec<(&GroupStatistics, Vec<usize>)> {
        let members = &members[..members.len().min(ITEMS_MAX)];
        let mut found: Vec<(&GroupStatistics, Vec<usize>)> = Vec::new();
        for (at, Member { table, .. }) in members.iter().enumerate() {
            if members[..at].iter().any(|earlier| earlier.table == *table) {
                continue;
            }
            let position =
                |id: &ColumnId| members.iter().position(|own| own.table == *table && own.id == *id);
            for group in self.of_table(*table).into_iter().flat_map(|known| &known.groups) {
                let positions: Option<Vec<usize>> = group.columns.iter().map(position).collect();
                let Some(positions) = positions else { continue };
                let mut taken = found.iter().flat_map(|(_, taken)| taken);
                if !taken.any(|at| positions.contains(at))
                    && self.columns.tables[*table].covers_column_group(&group.columns)
                {
                    found.push((group, positions));
                }
            }
        }
        found
    }
}
