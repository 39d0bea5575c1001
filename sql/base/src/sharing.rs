//! Which holder of a value counts it against the memory budget.
//!
//! Copies of a large value share one allocation. A function that passes its argument down through a thousand calls uses
//! that memory once, so only the holder that has the value first counts it.

use crate::memory::Row;
use datum::Datum;
use std::sync::Arc;

/// The bytes that are freed when `value` is dropped, roughly. Takes constant time for a shared value.
#[inline]
pub fn own_bytes(value: &Datum) -> usize {
    match shared_address(value) {
        Some(_) => 0,
        None => value.size_bytes(),
    }
}

/// The bytes of the rows of a set-returning function. A value that a row shares with the row before it counts once, as the
/// parent of nested items in JSON_TABLE does.
pub fn set_bytes(rows: &[Row]) -> usize {
    let (mut bytes, mut previous): (usize, &[Datum]) = (size_of_val(rows), &[]);
    for row in rows {
        for (at, value) in row.iter().enumerate() {
            let above = previous.get(at).and_then(shared_address);
            let is_repeated = above.is_some() && above == shared_address(value);
            bytes += if is_repeated { size_of::<Datum>() } else { value.size_bytes() };
        }
        previous = row;
    }
    bytes
}

/// The address of the value's allocation, if another `Datum` refers to it too.
pub fn shared_address(value: &Datum) -> Option<usize> {
    fn of<T: ?Sized>(allocation: &Arc<T>) -> Option<usize> {
        (Arc::strong_count(allocation) > 1).then(|| Arc::as_ptr(allocation).addr())
    }
    match value {
        Datum::Text(text) | Datum::Json(text) | Datum::Citext(text) | Datum::Ltree(text) => {
            of(text)
        }
        Datum::Multirange(set) => of(set),
        Datum::Figure(figure) => of(figure),
        Datum::Bytea(bytes) => of(bytes),
        Datum::Jsonb(json) => json.shared_address(),
        Datum::Jsonpath(path) => of(path),
        Datum::Bits(bits) => of(bits),
        Datum::Hstore(map) => of(map),
        Datum::Tsquery(query) => of(query),
        Datum::Array(array) => of(array),
        Datum::Record(record) => of(record),
        _ => None,
    }
}
