//! Whether a statement's conditions imply the predicate of a partial index. Only constants count: the optimizer puts the
//! values of parameters in their place first.

use crate::conditions::{rejects_nulls, unlabelled};
use crate::keys::{encode_alike, key_column};
use datum::{Datum, SqlType, compare_as};
use expr::{Comparison, Expr};

/// Whether `predicate` is true for every row for which all `conjuncts` are. May answer false when it is.
pub fn implies(conjuncts: &[Expr], predicate: &Expr) -> bool {
    match predicate {
        Expr::And(all) => all.iter().all(|term| implies(conjuncts, term)),
        _ => conjuncts.iter().any(|known| follows(known, predicate)),
    }
}

fn follows(known: &Expr, wanted: &Expr) -> bool {
    match (known, wanted) {
        _ if known == wanted => true,
        (_, Expr::And(all)) => all.iter().all(|term| follows(known, term)),
        (Expr::Or(branches), _) => branches.iter().all(|branch| follows(branch, wanted)),
        (_, Expr::Or(branches)) => branches.iter().any(|branch| follows(known, branch)),
        (Expr::And(all), _) => all.iter().any(|term| follows(term, wanted)),
        // A row that is not NULL may still have NULL fields.
        (_, Expr::IsNull { arg, negated: true }) if !arg.sql_type().is_record() => {
            key_column(arg).is_some_and(|column| rejects_nulls(known, &|other| other == column))
        }
        _ => match (Restriction::of(known), Restriction::of(wanted)) {
            (Some(known), Some(wanted)) => known.is_within(&wanted),
            _ => false,
        },
    }
}

/// `column <op> value`, for any of the values; for `<>`, for all of them.
struct Restriction<'e> {
    column: &'e Expr,
    op: Comparison,
    values: Vec<&'e Datum>,
}

impl<'e> Restriction<'e> {
    fn of(condition: &'e Expr) -> Option<Self> {
        let list_op = |is_negated| if is_negated { Comparison::Ne } else { Comparison::Eq };
        let (column, op, (ty, values)) = match condition {
            Expr::Column { .. } => return Some(Self::boolean(condition, &Datum::Bool(true))),
            Expr::Not(arg) => return Some(Self::boolean(arg, &Datum::Bool(false))),
            Expr::InList { arg, list, negated, .. } => {
                (&**arg, list_op(*negated), constants(list)?)
            }
            // Dumps write IN in this form.
            Expr::AnyAll { op, left, array, all } => {
                let is_plain = op.def.comparison() == Some(list_op(*all))
                    && op.order.is_none()
                    && op.routine.is_none();
                (&**left, list_op(*all), elements(array).filter(|_| is_plain)?)
            }
            _ => match condition.as_comparison()? {
                (op, value, column) if unlabelled(value).as_const().is_some() => {
                    (column, op.swapped(), constants(std::slice::from_ref(value))?)
                }
                (op, column, value) => (column, op, constants(std::slice::from_ref(value))?),
            },
        };
        let is_comparable =
            encode_alike(&ty, column.sql_type()) && !values.iter().any(|value| value.is_null());
        is_comparable.then_some(Self { column, op, values })
    }

    fn boolean(column: &'e Expr, value: &'static Datum) -> Self {
        Self { column, op: Comparison::Eq, values: vec![value] }
    }

    fn is_within(&self, wanted: &Self) -> bool {
        use Comparison::{Eq, Ge, Gt, Le, Lt, Ne};
        let is_same_column = self.column == wanted.column
            || (key_column(self.column).is_some_and(|own| key_column(wanted.column) == Some(own))
                && encode_alike(self.column.sql_type(), wanted.column.sql_type()));
        if !is_same_column || self.column.is_volatile() {
            return false;
        }
        let ty = self.column.sql_type();
        let passes = |op: Comparison, value: &Datum| {
            let holds = |other: &&Datum| op.holds(compare_as(ty, value, other));
            match op {
                Ne => wanted.values.iter().all(holds),
                _ => wanted.values.iter().any(holds),
            }
        };
        let op = match (self.op, wanted.op) {
            (Eq, op) | (Ge, op @ (Gt | Ge)) | (Le, op @ (Lt | Le)) => op,
            (Gt, Gt | Ge) => Ge,
            (Lt, Lt | Le) => Le,
            (Ne, Ne) => {
                let is_excluded = |value: &&Datum| {
                    self.values.iter().any(|own| compare_as(ty, own, value).is_eq())
                };
                return wanted.values.iter().all(is_excluded);
            }
            _ => return false,
        };
        self.values.iter().all(|value| passes(op, value))
    }
}

/// The values of `exprs` and their type, if all are constants that compare alike.
fn constants(exprs: &[Expr]) -> Option<(SqlType, Vec<&Datum>)> {
    let ty = exprs.first()?.sql_type();
    let value =
        |expr| unlabelled(expr).as_const().filter(|_| encode_alike(Expr::sql_type(expr), ty));
    Some((ty.clone(), exprs.iter().map(value).collect::<Option<_>>()?))
}

/// The same for the elements of an array.
fn elements(array: &Expr) -> Option<(SqlType, Vec<&Datum>)> {
    let ty = array.sql_type().element_type()?;
    match unlabelled(array) {
        Expr::Const(Datum::Array(array), _) => Some((ty, array.items.iter().collect())),
        Expr::Array { elements, .. } => {
            let (own, values) = constants(elements)?;
            (!own.is_array()).then_some((ty, values))
        }
        _ => None,
    }
}
