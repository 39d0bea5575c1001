//! `*=` and its kin, which compare the representations of values: to them, `1.0` and `1.00` differ.

use crate::args::mismatch;
use datum::{Datum, codec};
use expr::registry::Registry;
use expr::{EvalResult, Invocation};
use sql_error::{SqlError, sqlstate};
use std::cmp::Ordering;

pub(crate) fn register(r: &mut Registry) {
    for symbol in ["*=", "*<>", "*<", "*<=", "*>", "*>="] {
        r.operator(format!("record {symbol} record bool").leak(), compare_records);
    }
}

fn compare_records(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let [Datum::Record(left), Datum::Record(right)] = args else { return mismatch(args) };
    let mut order = Ordering::Equal;
    for (a, b) in left.fields.iter().zip(&right.fields) {
        order = a.is_null().cmp(&b.is_null());
        if order.is_eq() && std::mem::discriminant(a) != std::mem::discriminant(b) {
            return Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                "cannot compare dissimilar column types",
            ));
        }
        order = order.then_with(|| a.cmp(b)).then_with(|| image(a).cmp(&image(b)));
        if order.is_ne() {
            break;
        }
    }
    if order.is_eq() && left.fields.len() != right.fields.len() {
        return Err(SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            "cannot compare record types with different numbers of columns",
        ));
    }
    // An operator's symbol lists the orders for which it holds.
    Ok(Datum::Bool(call.bound.def.name.contains(match order {
        Ordering::Less => '<',
        Ordering::Equal => '=',
        Ordering::Greater => '>',
    })))
}

fn image(value: &Datum) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::write_datum(value, &mut bytes);
    bytes
}
