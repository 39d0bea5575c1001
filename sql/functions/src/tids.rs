//! The functions from which the binder computes `ctid`, and by which the optimizer finds rows by it.

use datum::{ArrayValue, Datum, SqlType, tid};
use expr::Result;
use expr::registry::Registry;
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;

pub(crate) fn register(r: &mut Registry) {
    r.strict("tid_of_key(any...) tid", |args, _| Ok(tid::of_key(args)));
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
        let (row, mut is_found) = (bytes(&args[0])?, Datum::Bool(false));
        for item in args[1].as_array().iter().flat_map(|array| &array.items) {
            match item {
                Datum::Null => is_found = Datum::Null,
                _ if tid::matches(row, bytes(item)?) => return Ok(Datum::Bool(true)),
                _ => {}
            }
        }
        Ok(is_found)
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
    match at.filter(|_| !tid.is_null() && tid::can_be_key_part(ty)) {
        Some(at) => Ok(tid::key_part(bytes(tid)?, at, ty).unwrap_or(Datum::Null)),
        None => Ok(Datum::Null),
    }
}

fn mapped(array: &Datum, element: SqlType, map: impl Fn(&Datum) -> Result<Datum>) -> Result<Datum> {
    let Some(array) = array.as_array() else { return Ok(Datum::Null) };
    let items = array.items.iter().map(map).collect::<Result<_>>()?;
    Ok(Datum::Array(Arc::new(ArrayValue::new(element, items))))
}
