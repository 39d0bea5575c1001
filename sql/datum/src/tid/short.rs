//! The block and the offset under which clients know a row's `tid`.
//!
//! ```text
//! blocks from 2^27   a key that is one integer: the block holds it, and the offset the version
//! blocks from 7·2^28 any other key: a handle, which only its session can resolve
//! ```
//!
//! Offsets run from 1 to 32767 and blocks stay below 2^31, because some clients read both as signed numbers. Other blocks, and
//! offset zero, mean only themselves, so the bounds that tools compare `ctid` with keep their order.

use super::{ANY_VERSION, Place, SHORT_BYTES, of_row, place, split};
use crate::tid_handles::{HANDLES, Handles};
use crate::{ArrayValue, Datum, SqlType};
use std::ops::Range;
use std::sync::Arc;

const NUMBER_BLOCKS: Range<u32> = 1 << 27..7 << 28;
const HANDLE_BLOCKS: Range<u32> = 7 << 28..(1 << 31) - (1 << 16);
const OFFSETS: u64 = ANY_VERSION as u64;
const _: () = assert!(HANDLES == (HANDLE_BLOCKS.end - HANDLE_BLOCKS.start) as u64 * OFFSETS);

/// What a client gets for `tid`. Without `handles`, a row that would need one is known by its place.
pub(crate) fn exported(tid: &Arc<[u8]>, handles: Option<&Handles>) -> Arc<[u8]> {
    let is_row = tid.len() > SHORT_BYTES && tid[4..SHORT_BYTES] != [0, 0];
    let Some((key, version)) = split(tid).filter(|_| is_row) else { return tid.clone() };
    let block = match key {
        Place::Number(number) => u32::try_from(number).ok(),
        Place::Key(_) => None,
    };
    let block = block.and_then(|number| number.checked_add(NUMBER_BLOCKS.start));
    match (block.filter(|block| NUMBER_BLOCKS.contains(block)), handles, place(tid)) {
        (Some(block), ..) => joined(block, version),
        (None, Some(handles), _) => {
            let number = handles.number_of(tid);
            joined(HANDLE_BLOCKS.start + (number / OFFSETS) as u32, 1 + (number % OFFSETS) as u16)
        }
        (None, None, Some(Datum::Bytea(place))) => place,
        (None, None, _) => tid.clone(),
    }
}

/// The reverse of [`exported`]. A handle that is not among `handles` stays as it is.
pub(crate) fn imported(tid: &[u8], handles: Option<&Handles>) -> Datum {
    let row = parts(tid).and_then(|(block, offset)| {
        if NUMBER_BLOCKS.contains(&block) && block > NUMBER_BLOCKS.start {
            return Some(of_row(Place::Number((block - NUMBER_BLOCKS.start).into()), offset));
        }
        handles?.row_of(handle_number(block, offset)?).map(Datum::Bytea)
    });
    row.unwrap_or_else(|| Datum::bytea(tid))
}

/// Whether `tid` is a handle that its session has dropped, or one of another session.
pub fn is_lost_handle(tid: &[u8]) -> bool {
    parts(tid).is_some_and(|(block, offset)| handle_number(block, offset).is_some())
}

/// `value` with handles in the place of rows, ready for its binary form. `None` if `ty` is neither `tid` nor an array of it.
pub fn with_handles(value: &Datum, ty: &SqlType, handles: Option<&Handles>) -> Option<Datum> {
    mapped(value, ty, |tid| Datum::Bytea(exported(tid, handles)))
}

/// The reverse of [`with_handles`].
pub fn with_rows(value: Datum, ty: &SqlType, handles: Option<&Handles>) -> Datum {
    mapped(&value, ty, |tid| imported(tid, handles)).unwrap_or(value)
}

#[inline]
fn mapped(value: &Datum, ty: &SqlType, map: impl Fn(&Arc<[u8]>) -> Datum) -> Option<Datum> {
    match value {
        Datum::Bytea(tid) if *ty == SqlType::Tid => Some(map(tid)),
        Datum::Array(array) if array.element == SqlType::Tid => {
            let item = |item: &Datum| match item {
                Datum::Bytea(tid) => map(tid),
                other => other.clone(),
            };
            let (items, dims) = (array.items.iter().map(item).collect(), array.dims.clone());
            Some(Datum::Array(Arc::new(ArrayValue { element: SqlType::Tid, dims, items })))
        }
        _ => None,
    }
}

fn joined(block: u32, offset: u16) -> Arc<[u8]> {
    block.to_be_bytes().into_iter().chain(offset.to_be_bytes()).collect()
}

/// `None` unless `tid` is a plain value with an offset that [`exported`] may give.
fn parts(tid: &[u8]) -> Option<(u32, u16)> {
    let &[a, b, c, d, high, low] = tid else { return None };
    let offset = u16::from_be_bytes([high, low]);
    (1..=ANY_VERSION).contains(&offset).then_some((u32::from_be_bytes([a, b, c, d]), offset))
}

fn handle_number(block: u32, offset: u16) -> Option<u64> {
    let number = || u64::from(block - HANDLE_BLOCKS.start) * OFFSETS + u64::from(offset - 1);
    HANDLE_BLOCKS.contains(&block).then(number)
}
