//! The constants of a long IN list as a hash set, so that a row costs one look-up whatever the list's length.

use super::{BoundFunction, Volatility};
use crate::context::EvalContext;
use crate::tree::Expr;
use datum::{Datum, SqlType};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::fmt;

/// Shorter lists are searched item by item.
pub(crate) const ITEMS_MIN: usize = 16;

#[derive(Serialize, Deserialize)]
pub struct ValueSet {
    values: HashSet<Datum>,
    has_null: bool,
}

impl ValueSet {
    /// `None` if the list is short, has an item that is no literal, or `equal` is not the equality of datums.
    pub(crate) fn of(equal: &BoundFunction, list: &[Expr], ctx: &EvalContext<'_>) -> Option<Self> {
        let [left, right] = equal.arg_types.as_slice() else { return None };
        if list.len() < ITEMS_MIN || !compare_as_datums(&left.ty, &right.ty) {
            return None;
        }
        let mut values = HashSet::with_capacity(list.len());
        for item in list {
            let is_literal = |e: &Expr| {
                matches!(e, Expr::Const(..) | Expr::Cast { .. }) || e.sorted_value().1.is_some()
            };
            if item.any(&mut |e| !is_literal(e)) || item.volatility() != Volatility::Immutable {
                return None;
            }
            // An item that fails does so when a row reaches it.
            values.insert(item.eval(&[], ctx).ok()?);
        }
        let has_null = values.remove(&Datum::Null);
        Some(Self { values, has_null })
    }

    /// `value IN (...)` for a value that is not NULL.
    pub(crate) fn contains(&self, value: &Datum) -> Datum {
        match self.values.contains(value) {
            false if self.has_null => Datum::Null,
            found => Datum::Bool(found),
        }
    }
}

fn compare_as_datums(left: &SqlType, right: &SqlType) -> bool {
    use SqlType::{Bytea, Date, Float8, Numeric, Text, Timestamp, Timestamptz, Uuid};
    let is_plain =
        matches!(left, Text | Bytea | Uuid | Numeric | Float8 | Date | Timestamp | Timestamptz);
    (left.is_integer() && right.is_integer()) || (is_plain && left == right)
}

impl fmt::Debug for ValueSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ValueSet({})", self.values.len())
    }
}
