//! Between the key of a row and its [`tid`](crate::tid).

use crate::tid::{Place, SHORT_BYTES, payload_of, split};
use crate::{Datum, SqlType, codec};

/// In place of a length byte: four bytes with the length follow.
const LONG_PAYLOAD: u8 = u8::MAX;

/// The place of the row with these key values, none of them NULL.
pub fn of_key(key: &[Datum]) -> Datum {
    let mut bytes = vec![0; SHORT_BYTES];
    if let [value @ (Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_))] = key
        && let Some(offset @ 1..) = value.as_i64().and_then(|own| u16::try_from(own).ok())
    {
        bytes[4..].copy_from_slice(&offset.to_be_bytes());
        return Datum::bytea(bytes);
    }
    let mut payload = Vec::new();
    for value in key {
        payload.clear();
        codec::write_datum(value, &mut payload);
        metering::reserve(payload.len());
        match u8::try_from(payload.len()) {
            Ok(length) if length != LONG_PAYLOAD => bytes.push(length),
            _ => {
                bytes.extend([LONG_PAYLOAD].into_iter().chain((payload.len() as u32).to_be_bytes()))
            }
        }
        bytes.extend_from_slice(&payload);
    }
    Datum::bytea(bytes)
}

/// Whether any bytes from a client are safe to read as a value of `ty`.
pub fn can_be_key_part(ty: &SqlType) -> bool {
    ty.is_integer()
        || matches!(
            ty,
            SqlType::Uuid | SqlType::Text | SqlType::Varchar | SqlType::Bytea | SqlType::Bool
        )
}

/// The value at position `at` of the key in `tid`, if that can be of type `ty`.
pub fn key_part(tid: &[u8], at: usize, ty: &SqlType) -> Option<Datum> {
    match split(tid)?.0 {
        Place::Number(number) if at == 0 => codec::read_datum(ty, &payload_of(number)).ok(),
        Place::Number(_) => None,
        Place::Key(key) => codec::read_datum(ty, payloads(key).nth(at)?).ok(),
    }
}

fn payloads(mut key: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = match *key.split_off_first()? {
            LONG_PAYLOAD => u32::from_be_bytes(key.split_off(..4)?.try_into().ok()?) as usize,
            length => usize::from(length),
        };
        key.split_off(..length)
    })
}

/// The reverse of [`of_key`]. `None` if `tid` is no key of these types.
pub fn key(tid: &[u8], types: &[SqlType]) -> Option<Vec<Datum>> {
    types.iter().enumerate().map(|(at, ty)| key_part(tid, at, ty)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tid::{matches, short, with_version};
    use crate::tid_handles::Handles;
    use crate::{TypeContext, text};
    use std::sync::Arc;

    fn bytes(tid: &Datum) -> &[u8] {
        let Datum::Bytea(bytes) = tid else { panic!("no bytes") };
        bytes
    }

    fn row(key: &[Datum], xmin: u32) -> Datum {
        with_version(bytes(&of_key(key)), xmin).unwrap()
    }

    fn read(printed: &str, ctx: &TypeContext) -> Datum {
        text::parse(&SqlType::Tid.into(), printed, ctx).unwrap()
    }

    #[test]
    fn a_tid_gives_its_key_back_and_survives_its_text() {
        let long = Datum::text("x".repeat(300));
        let ctx = TypeContext { tids: Some(Arc::new(Handles::new(7))), ..TypeContext::default() };
        for values in [
            vec![Datum::Int2(7)],
            vec![Datum::Int8(65_535)],
            vec![Datum::Int4(0)],
            vec![Datum::Int8(65_536)],
            vec![Datum::Int8(i64::MAX)],
            vec![Datum::text("")],
            vec![Datum::text("a")],
            vec![Datum::Int4(7), long, Datum::Bool(true)],
        ] {
            let types = Vec::from_iter(values.iter().map(Datum::natural_type));
            let (place, current, earlier) = (of_key(&values), row(&values, 5), row(&values, 6));
            for tid in [&place, &current] {
                assert_eq!(key(bytes(tid), &types), Some(values.clone()));
                assert_eq!(read(&text::to_string(tid, &SqlType::Tid, &ctx), &ctx), *tid);
                assert!(matches(bytes(tid), bytes(&current)));
            }
            assert!(!matches(bytes(&earlier), bytes(&current)));
            assert!(!text::to_string(&current, &SqlType::Tid, &ctx).contains('x'));
        }
    }

    #[test]
    fn the_rows_of_ascending_numbers_ascend_within_block_zero() {
        let numbers = [1, 2, 255, 256, 65_535, 65_536, 1 << 40];
        let rows = numbers.map(|number| row(&[Datum::Int8(number)], 9 + number as u32));
        assert!(rows.is_sorted_by(|a, b| bytes(a) < bytes(b)));
        assert!(
            bytes(&rows[0]) > &[0, 0, 0, 0, 0, 1][..] && bytes(&rows[6]) < &[0, 0, 0, 1, 0, 0][..]
        );
    }

    #[test]
    fn a_handle_that_was_dropped_stands_for_no_row() {
        let handles = Arc::new(Handles::new(u64::MAX));
        let ctx = TypeContext { tids: Some(handles.clone()), ..TypeContext::default() };
        let print = |n: u16| {
            text::to_string(&row(&[Datum::text(format!("a long key {n}"))], 5), &SqlType::Tid, &ctx)
        };
        let printed: Vec<String> = (0..5000).map(print).collect();
        assert_eq!(print(0), printed[0]);
        assert!(!short::is_lost_handle(bytes(&read(&printed[0], &ctx))));
        handles.end_transaction();
        assert!(short::is_lost_handle(bytes(&read(&printed[0], &ctx))));
        assert!(!short::is_lost_handle(bytes(&read(&printed[4999], &ctx))));
    }
}
