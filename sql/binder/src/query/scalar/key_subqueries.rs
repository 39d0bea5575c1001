//! Finds the subqueries of a WHERE clause whose values could bound a scan of an index.
//!
//! Those run before the scan, as in PostgreSQL. Any other runs only when a row needs it.

use crate::scope::{Placeholder, placeholders};
use crate::state::Binder;
use catalog::{IndexState, Oid};
use expr::Expr;
use plan::keys::key_column;

/// Their numbers in the current level.
pub(super) fn key_subqueries(binder: &Binder<'_>, predicate: &Expr) -> Vec<usize> {
    let mentioned = predicate.columns().into_iter().filter_map(|index| origin(binder, index));
    Finder { binder, mentioned: mentioned.collect() }.in_condition(predicate).unwrap_or_default()
}

struct Finder<'b, 'c> {
    binder: &'b Binder<'c>,
    /// The stored columns that the clause reads, by table and ordinal.
    mentioned: Vec<(Oid, usize)>,
}

impl Finder<'_, '_> {
    /// `None` if no index answers `condition`.
    fn in_condition(&self, condition: &Expr) -> Option<Vec<usize>> {
        let (left, right) = match (condition, condition.as_collated_comparison()) {
            (Expr::And(terms), _) => {
                let found = Vec::from_iter(terms.iter().filter_map(|term| self.in_condition(term)));
                return (!found.is_empty()).then(|| found.concat());
            }
            (Expr::Or(branches), _) => {
                let found = branches.iter().map(|branch| self.in_condition(branch));
                return found.collect::<Option<Vec<_>>>().map(|found| found.concat());
            }
            (
                Expr::IsNull { arg, negated: false } | Expr::InList { arg, negated: false, .. },
                _,
            ) => {
                return self.is_key(arg).then(Vec::new);
            }
            (Expr::AnyAll { left, array, all: false, .. }, _) => (&**left, &**array),
            (_, Some((_, left, right, _))) => (left, right),
            (_, None) => return None,
        };
        let value = match (self.is_key(left), self.is_key(right)) {
            (true, false) => right,
            (false, true) => left,
            _ => return None,
        };
        match (&placeholders(value)[..], &value.columns()[..]) {
            ([Placeholder::Subquery(number, 0)], [_]) => Some(vec![*number]),
            (_, []) => Some(Vec::new()),
            _ => None,
        }
    }

    fn is_key(&self, expr: &Expr) -> bool {
        if let Expr::Call { func, .. } = expr {
            return func.def.name == "tid_with_version";
        }
        let Some((oid, ordinal)) = key_column(expr).and_then(|index| origin(self.binder, index))
        else {
            return false;
        };
        let Some(table) = self.binder.context.catalog.table(oid) else { return false };
        let is_reached = |ordinals: Vec<usize>| {
            let mut leading =
                ordinals.iter().take_while(|own| self.mentioned.contains(&(oid, **own)));
            leading.any(|own| *own == ordinal)
        };
        let mut indexes = table
            .secondary_indexes()
            .filter(|index| index.state == IndexState::Public && index.is_ordered());
        is_reached(table.row_key_ordinals())
            || table
                .partition_key_parts()
                .iter()
                .any(|part| part.columns().contains(&table.columns[ordinal].id))
            || indexes.any(|index| is_reached(table.index_ordinals(index)))
    }
}

/// The stored column that the level's column `index` is.
fn origin(binder: &Binder<'_>, index: usize) -> Option<(Oid, usize)> {
    let is_it = |expr: &Expr| matches!(expr, Expr::Column { index: own, .. } if *own == index);
    binder.levels.last()?.scope.columns.iter().find(|column| is_it(&column.expr))?.origin
}
