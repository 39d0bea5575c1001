//! Whether a statement's conditions imply the predicate of a partial index. Only constants count: a plan must be right
//! for any values of its parameters.

use crate::conditions::rejects_nulls;
use crate::keys::{encode_alike, key_column};
use datum::{Datum, compare_as};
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
        let (column, op, values) = match condition {
            Expr::Column { .. } => return Some(Self::boolean(condition, &Datum::Bool(true))),
            Expr::Not(arg) => return Some(Self::boolean(arg, &Datum::Bool(false))),
            Expr::InList { arg, list, negated, .. } => {
                (&**arg, if *negated { Comparison::Ne } else { Comparison::Eq }, list.as_slice())
            }
            _ => match condition.as_comparison()? {
                (op, value @ Expr::Const(..), column) => {
                    (column, op.swapped(), std::slice::from_ref(value))
                }
                (op, column, value) => (column, op, std::slice::from_ref(value)),
            },
        };
        let constant = |value: &'e Expr| {
            let is_alike = encode_alike(value.sql_type(), column.sql_type());
            value.as_const().filter(|value| is_alike && !value.is_null())
        };
        Some(Self { column, op, values: values.iter().map(constant).collect::<Option<_>>()? })
    }

    fn boolean(column: &'e Expr, value: &'static Datum) -> Self {
        Self { column, op: Comparison::Eq, values: vec![value] }
    }

    fn is_within(&self, wanted: &Self) -> bool {
        use Comparison::{Eq, Ge, Gt, Le, Lt, Ne};
        if self.column != wanted.column || self.column.is_volatile() {
            return false;
        }
        let passes = |op: Comparison, value: &Datum| {
            let ty = self.column.sql_type();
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
            _ => return false,
        };
        self.values.iter().all(|value| passes(op, value))
    }
}
