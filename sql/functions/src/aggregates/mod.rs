//! The built-in aggregates, each as an [`Accumulator`].

mod collect;
mod logic;
mod ordered_set;
mod range_union;
mod statistics;
pub(crate) mod steps;
mod sum;
pub(crate) mod vectors;

pub(crate) use logic::register_extremes;

use datum::Datum;
use expr::registry::Registry;
use expr::{Accumulator, BoundFunction};
use sql_error::SqlError;

fn foreign_state() -> SqlError {
    SqlError::internal("merging the state of another aggregate")
}

fn first(args: &[Datum]) -> &Datum {
    static NULL: Datum = Datum::Null;
    args.first().unwrap_or(&NULL)
}

pub(crate) fn register(r: &mut Registry) {
    sum::register(r);
    logic::register(r);
    collect::register(r);
    statistics::register(r);
    ordered_set::register(r);
}

/// Those that came with format 8.
pub(crate) fn register_late(r: &mut Registry) {
    range_union::register(r);
    logic::register_late(r);
    collect::register_late(r);
}

type New = fn(&BoundFunction) -> Box<dyn Accumulator>;
