//! The functions from which the binder computes `ctid`, and by which the optimizer finds rows by it.

use datum::{ArrayValue, Datum, SqlType, tid, tid_keys};
use expr::Result;
use expr::registry::Registry;
use sql_error::{SqlError, sqlstate};
use std::cell::RefCell;
use std::sync::{Arc, Weak};

pub(crate) fn register(r: &mut Registry) {
    r.strict("tid_of_key(any...) tid", |args, _| Ok(tid_keys::of_key(args)));
    r.strict("tid_with_version(tid, xid) tid", |args, call| {
        // A node of the previous release would find no row for it.
        Ok(match (&args[1], call.ctx.types.is_upgrading) {
            (Datum::Oid(xmin), false) => {
                tid::with_version(bytes(&args[0])?, *xmin).unwrap_or_else(|| args[0].clone())
            }
            _ => args[0].clone(),
        })
    });
    r.strict("tid_place(tid) tid", |args, _| place(&args[0]));
    r.strict("tid_matches(tid, tid) bool", |args, _| {
        Ok(Datum::Bool(tid::matches(bytes(&args[0])?, bytes(&args[1])?)))
    });
    r.strict("tid_matches_any(tid, tid[]) bool", |args, _| {
        let (Datum::Array(array), row) = (&args[1], bytes(&args[0])?) else {
            return Ok(Datum::Null);
        };
        SORTED.with_borrow_mut(|sorted| Ok(sorted.of(array)?.find(array, row)))
    });
    // The last argument says whether the `ctid` that it is compared with has a version.
    r.strict("tid_comparable(tid, bool) tid", |args, call| {
        let value = bytes(&args[0])?;
        if call.ctx.types.is_upgrading {
            place(&args[0])
        } else if args[1].as_bool() != Some(true) {
            Ok(tid::with_version(value, 0).unwrap_or_else(|| args[0].clone()))
        } else if tid::lacks_version(value) {
            let message = "NOT IN cannot compare ctid with a value that has no version";
            Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Use NOT EXISTS."))
        } else {
            Ok(args[0].clone())
        }
    });
    // The last argument gives the type.
    r.lenient("tid_key(tid, int4, anyelement) anyelement", |args, call| {
        key_part(&args[0], &args[1], call.arg_type(2))
    });
    r.lenient("tid_keys(tid[], int4, anyelement) anyarray", |args, call| {
        let ty = call.arg_type(2);
        mapped(&args[0], ty.clone(), |item| key_part(item, &args[1], ty))
    });
}

thread_local! {
    /// The rows of a scan are all compared with one array.
    static SORTED: RefCell<Sorted> = RefCell::default();
}

/// The positions of an array's values, in the order of their places.
#[derive(Default)]
struct Sorted {
    array: Weak<ArrayValue>,
    positions: Vec<u32>,
}

impl Sorted {
    fn of(&mut self, array: &Arc<ArrayValue>) -> Result<&Self> {
        if self.array.as_ptr() != Arc::as_ptr(array) {
            let values = (0..).zip(&array.items).filter(|(_, item)| !item.is_null());
            let mut values: Vec<(u32, &[u8])> =
                values.map(|(at, item)| Ok((at, bytes(item)?))).collect::<Result<_>>()?;
            values.sort_unstable_by(|a, b| tid::compare_places(a.1, b.1));
            let positions = values.iter().map(|(at, _)| *at).collect();
            *self = Self { array: Arc::downgrade(array), positions };
        }
        Ok(self)
    }

    fn find(&self, array: &ArrayValue, row: &[u8]) -> Datum {
        let value = |at: &u32| bytes(&array.items[*at as usize]).unwrap_or_default();
        let first =
            self.positions.partition_point(|at| tid::compare_places(value(at), row).is_lt());
        let same_place = self.positions[first..].iter().map(value);
        let is_found = (same_place.take_while(|own| tid::compare_places(own, row).is_eq()))
            .any(|own| tid::matches(own, row));
        if is_found || self.positions.len() == array.items.len() {
            Datum::Bool(is_found)
        } else {
            Datum::Null
        }
    }
}

/// # Errors
/// 55000 for a handle that stands for no row any more.
fn bytes(tid: &Datum) -> Result<&[u8]> {
    match tid {
        Datum::Bytea(bytes) if tid::short::is_lost_handle(bytes) => {
            let message = "this ctid is from another session or from an earlier transaction";
            Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Read it in the transaction that uses it, or use the primary key."))
        }
        Datum::Bytea(bytes) => Ok(bytes),
        _ => Err(SqlError::internal("a tid has no bytes")),
    }
}

fn place(tid: &Datum) -> Result<Datum> {
    Ok(tid::place(bytes(tid)?).unwrap_or_else(|| tid.clone()))
}

/// NULL if no row can have `tid`, or the type is none whose bytes are checked when they are read.
fn key_part(tid: &Datum, at: &Datum, ty: &SqlType) -> Result<Datum> {
    let at = at.as_i64().and_then(|at| usize::try_from(at).ok());
    match at.filter(|_| !tid.is_null() && tid_keys::can_be_key_part(ty)) {
        Some(at) => Ok(tid_keys::key_part(bytes(tid)?, at, ty).unwrap_or(Datum::Null)),
        None => Ok(Datum::Null),
    }
}

fn mapped(array: &Datum, element: SqlType, map: impl Fn(&Datum) -> Result<Datum>) -> Result<Datum> {
    let Some(array) = array.as_array() else { return Ok(Datum::Null) };
    let items = array.items.iter().map(map).collect::<Result<_>>()?;
    Ok(Datum::Array(Arc::new(ArrayValue::new(element, items))))
}
