//! Parameters that stand where an index's definition has a constant.
//!
//! ```text
//! status = $1        with $1 = 'open'   implies the predicate  status = 'open'
//! doc ->> $1 = $2    with $1 = 'kind'   has the expression     doc ->> 'kind'
//! ```
//!
//! Such a parameter is replaced by its value, and the plan then serves only executions with that value. If countless values imply a
//! predicate, such as `email <> ''`, that becomes a further condition instead, and one plan serves them all.

use crate::folding::fold;
use crate::plain_conditions::plain;
use catalog::TableDescriptor;
use datum::Datum;
use expr::{Comparison, EvalContext, Expr};
use plan::conditions::{is_same, reads, unlabelled};
use plan::implies;
use plan::optimize::Environment;
use std::mem::discriminant;
use std::sync::Arc;

/// Larger expressions and values are not tried.
const NODES_MAX: usize = 64;
const VALUE_BYTES_MAX: usize = 4096;

/// What a query must have for some index to serve it. Its columns are numbered as the query's are.
pub(crate) enum Requirement {
    /// A conjunct of a partial index's predicate.
    Implied(Expr),
    /// An indexed expression with a constant.
    Contained(Expr),
}

impl Requirement {
    /// Those of the indexes of `table`, whose columns are numbered from `start`.
    pub fn of_table(
        table: &Arc<TableDescriptor>,
        start: usize,
        env: Environment<'_>,
    ) -> Vec<Arc<Self>> {
        let renumbered = |mut expr: Expr| {
            expr.map_columns(&|ordinal| start + ordinal);
            expr
        };
        let mut all = Vec::new();
        for index in table.secondary_indexes().filter(|index| !index.is_plain()) {
            if let Some(mut predicate) = env.tables.index_predicate(table, index.id) {
                predicate.transform(&mut |part| fold(part, env.eval));
                all.extend(
                    plain(renumbered(predicate)).into_conjuncts().into_iter().map(Self::Implied),
                );
            }
            let expressions = env.tables.index_expressions(table, index.id).into_iter().flatten();
            let with_constants =
                expressions.filter(|key| key.any(&mut |part| part.as_const().is_some()));
            all.extend(with_constants.map(renumbered).map(Self::Contained));
        }
        all.into_iter().map(Arc::new).collect()
    }

    /// Whether it depends on the values of parameters if `expr` meets it. `is_conjunct`: `expr` holds for every wanted row.
    pub fn is_open_for(&self, expr: &Expr, is_conjunct: bool) -> bool {
        let own = match self {
            Self::Implied(own) if is_conjunct => own,
            Self::Contained(own)
                if discriminant(unlabelled(own)) == discriminant(unlabelled(expr))
                    && own.sql_type() == expr.sql_type() =>
            {
                own
            }
            Self::Implied(_) | Self::Contained(_) => return false,
        };
        let mut nodes = 0;
        let is_large = expr.any(&mut |_| {
            nodes += 1;
            nodes > NODES_MAX
        });
        let columns = own.columns();
        !is_large
            && !parameters(expr).is_empty()
            && reads(expr, |col| columns.contains(&col))
            && !self.is_met_by(expr)
    }

    /// `expr` with the values of its parameters, if it then meets the requirement.
    pub fn met_with_values(&self, expr: &Expr, eval: &EvalContext<'_>) -> Option<Expr> {
        let mut bound = expr.clone();
        bound.transform(&mut |part| match value_of(part, eval) {
            Some(value) => *part = Expr::Const(value, part.ty().clone()),
            None => fold(part, eval),
        });
        self.is_met_by(&bound).then_some(bound)
    }

    /// Its predicate, if that admits countless values.
    pub fn wide_predicate(&self) -> Option<&Expr> {
        let Self::Implied(predicate) = self else { return None };
        let is_wide = match predicate {
            Expr::InList { negated, .. } => *negated,
            Expr::AnyAll { all, .. } => *all,
            other => other.as_comparison().is_some_and(|(op, ..)| op != Comparison::Eq),
        };
        is_wide.then_some(predicate)
    }

    fn is_met_by(&self, expr: &Expr) -> bool {
        match self {
            Self::Implied(predicate) => implies(std::slice::from_ref(expr), predicate),
            Self::Contained(indexed) => is_same(indexed, expr),
        }
    }
}

/// Those of `expr`.
pub(crate) fn parameters(expr: &Expr) -> Vec<Expr> {
    let mut found = Vec::new();
    expr.any(&mut |part| {
        found.extend(matches!(part, Expr::Param { .. }).then(|| part.clone()));
        false
    });
    found
}

/// `None` unless `expr` is a parameter whose value may be kept in a plan.
pub(crate) fn value_of(expr: &Expr, eval: &EvalContext<'_>) -> Option<Datum> {
    let value = matches!(expr, Expr::Param { .. }).then(|| expr.eval(&[], eval).ok())??;
    (value.size_bytes() <= VALUE_BYTES_MAX && !matches!(value, Datum::External(_))).then_some(value)
}
