//! Accounting of work, so that every long computation hears cancel requests and time-outs, and stops before memory runs out.
//!
//! Code that loops without awaiting calls [`EvalContext::charge`] with a rough cost. A unit is the cost of looking at
//! one byte. Every function call and cast is charged for its arguments, so a kernel that is linear in them needs
//! nothing more; one that is not charges inside its loop. Whenever a thread has accumulated [`UNITS_PER_CHECK`], the
//! session is asked whether the statement may go on.
//!
//! Functions, casts and aggregates run under a guard of [`metering`], which reserves [`metering::ALLOWANCE`] times their arguments. A kernel
//! that allocates more must pass a checkpoint first: `charge`, `check_bytes`, or one of `metering` itself.
//! `sql/functions/tests/it/hostile_arguments` holds everything in the registry to both rules.

use crate::context::EvalContext;
use crate::error::Result;
use crate::limits::check_length;
use datum::{Datum, Jsonb};
use metering::UNITS_PER_CHECK;
use sql_error::SqlError;
use std::cell::Cell;
use std::cmp::Ordering;
use std::panic::{self, AssertUnwindSafe};

pub use metering::{STEP, exempt, step};

/// A single charge of this size announces a computation that may not check again for milliseconds.
const UNITS_LONG: usize = 256 << 10;

thread_local! {
    /// Units since this thread's last check. Per thread, so that the row path shares no cache line for it.
    static UNCHECKED: Cell<usize> = const { Cell::new(0) };
}

impl EvalContext<'_> {
    /// Runs `work` on input of this `weight`, with `allowance` times as many bytes reserved.
    ///
    /// # Errors
    /// Those of `work` and [`charge`](Self::charge); 53200.
    #[inline]
    pub(crate) fn guarded<T>(
        &self,
        weight: usize,
        allowance: usize,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.charge(STEP + weight)?;
        metering::guarded(
            || self.facts.check_cancel(),
            || {
                metering::reserve(allowance * weight);
                work()
            },
        )
    }

    /// Accounts for `units` of work that the caller is about to do.
    ///
    /// # Errors
    /// 57014 after a cancel request or when the statement's time is over.
    #[inline]
    pub fn charge(&self, units: usize) -> Result<()> {
        metering::reserve(0);
        let unchecked = UNCHECKED.get().saturating_add(units);
        if unchecked < UNITS_PER_CHECK {
            UNCHECKED.set(unchecked);
            return Ok(());
        }
        self.check(units)
    }

    /// Accounts for one pass over `values`.
    ///
    /// # Errors
    /// As [`charge`](Self::charge).
    #[inline]
    pub fn charge_for(&self, values: &[Datum]) -> Result<()> {
        self.charge(STEP + weight_of(values))
    }

    #[cold]
    fn check(&self, units: usize) -> Result<()> {
        UNCHECKED.set(0);
        if units >= UNITS_LONG {
            self.facts.expect_long_computation();
        }
        self.facts.check_cancel().or_else(metering::raise)
    }

    /// How many levels of records `value` has. To be asked of a new record: its fields may share their parts, so that
    /// every later pass over it takes far longer than it took to make.
    ///
    /// # Errors
    /// 54000 if it would be too large without sharing; those of [`charge`](Self::charge).
    pub fn record_depth(&self, value: &Datum) -> Result<usize> {
        self.measure(value, 0, &mut 0)
    }

    fn measure(&self, value: &Datum, depth: usize, bytes: &mut usize) -> Result<usize> {
        let (parts, depth) = match value {
            Datum::Record(record) => (&record.fields, depth + 1),
            Datum::Array(array) => (&array.items, depth),
            // The outermost record has too few fields to matter.
            _ if depth <= 1 => return Ok(depth),
            scalar => {
                let size = scalar.size_bytes();
                *bytes += size - size_of::<Datum>();
                return self.charge(size).map(|()| depth);
            }
        };
        *bytes += size_of_val(parts.as_slice());
        self.charge(STEP * parts.len())?;
        let mut deepest = depth;
        for part in parts {
            deepest = deepest.max(self.measure(part, depth, bytes)?);
        }
        check_length(*bytes).map(|()| deepest)
    }

    /// A stable sort that can be cancelled. After an error `items` are in any order.
    ///
    /// # Errors
    /// As [`charge`](Self::charge).
    pub fn sort<T>(&self, items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) -> Result<()> {
        // A comparison cannot return an error, so it unwinds, which the standard sort allows for.
        // `resume_unwind` does not call the panic hook.
        let sorted = panic::catch_unwind(AssertUnwindSafe(|| {
            items.sort_by(|a, b| match self.charge(STEP) {
                Ok(()) => compare(a, b),
                Err(error) => panic::resume_unwind(Box::new(error)),
            });
        }));
        sorted.map_err(|payload| match payload.downcast::<SqlError>() {
            Ok(error) => *error,
            Err(panicked) => panic::resume_unwind(panicked),
        })
    }
}

#[inline]
pub(crate) fn weight_of(values: &[Datum]) -> usize {
    values.iter().map(weight).sum()
}

/// The cost of one pass over a value, estimated in constant time.
#[inline]
fn weight(value: &Datum) -> usize {
    match value {
        Datum::Text(text) | Datum::Json(text) | Datum::Citext(text) | Datum::Ltree(text) => {
            text.len()
        }
        Datum::Multirange(set) => size_of_val(set.ranges()),
        Datum::Jsonpath(_) | Datum::Range(_) | Datum::Vector(_) => value.size_bytes(),
        Datum::Figure(figure) => figure.vertices().len() * STEP,
        Datum::Tsvector(vector) => vector.stored().len(),
        Datum::Tsquery(query) => query.node_count() * STEP,
        Datum::Hstore(map) => map.iter().len() * STEP,
        Datum::Bits(bits) => bits.len(),
        Datum::External(value) => value.unfetched(),
        Datum::Bytea(bytes) => bytes.len(),
        // Multiplication, division and printing grow faster than the digits.
        Datum::Numeric(_) => (value.size_bytes() - size_of::<Datum>()) * STEP,
        Datum::Array(array) => array.len() * STEP,
        Datum::Record(record) => record.fields.len() * STEP,
        Datum::Jsonb(json) if let Some(payload) = json.payload() => payload.len(),
        Datum::Jsonb(json) => match &**json {
            Jsonb::Array(items) => items.len() * STEP,
            Jsonb::Object(object) => object.len() * STEP,
            Jsonb::String(text) => text.len(),
            Jsonb::Null | Jsonb::Bool(_) | Jsonb::Number(_) => 0,
        },
        _ => 0,
    }
}
