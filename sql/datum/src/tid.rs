//! `tid`, the type of `ctid`: the key of a row within its table, and a hash of its version.
//!
//! A value is held as bytes, which order as the values do.
//!
//! ```text
//! plain      block (4 bytes), offset (2)                       as in PostgreSQL
//! place      (0,key) for a key that is one integer up to 65535, else 6 zero bytes and the key
//! row        (0,key or 65535), 1, key (8 bytes), version (2)   a key that is one positive integer
//!            (0,1), 2, the key, version (2)                    any other
//! ```
//!
//! A *place* has no version, and matches every version of its row. It is what `ctid` was in release 0.3, and is until an upgrade
//! from that is complete. All rows are in block zero, so a tool that reads a table by ranges of blocks misses none.
//!
//! Clients get a row's value as a block and an offset that stand for it: see [`short`].

pub mod short;

use crate::text::tid::SHORT_BYTES;
use crate::{Datum, SqlType, codec};

/// The version of a row whose `xmin` is not known. It matches any other.
const ANY_VERSION: u16 = i16::MAX.cast_unsigned();
const NUMBER_TAG: u8 = 1;
const KEY_TAG: u8 = 2;

/// A row's key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place<'a> {
    /// One value, whose payload is that of this positive integer.
    Number(i64),
    /// The payloads, each after its length.
    Key(&'a [u8]),
}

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

/// The `ctid` of the row at `place` that has `xmin`, which is zero if it is not known.
pub fn with_version(place: &[u8], xmin: u32) -> Option<Datum> {
    Some(of_row(split(place)?.0, version(xmin)))
}

/// Two versions of a row have different `ctid`s, unless this is the same for both.
pub fn version(xmin: u32) -> u16 {
    match xmin {
        0 => ANY_VERSION,
        _ => 1 + (xmin % u32::from(ANY_VERSION - 1)) as u16,
    }
}

/// The place of a row's `tid`. Equal keys give equal places. `None` if it is no row's.
pub fn place(tid: &[u8]) -> Option<Datum> {
    Some(match split(tid)?.0 {
        Place::Number(number) => of_key(&[Datum::Int8(number)]),
        Place::Key(key) => Datum::bytea([&[0; SHORT_BYTES], key].concat()),
    })
}

/// Whether both are of one row, and of the same version if both have one.
pub fn matches(a: &[u8], b: &[u8]) -> bool {
    split(a).zip(split(b)).is_some_and(|((a, version_a), (b, version_b))| {
        a == b && (version_a == version_b || version_a.max(version_b) == ANY_VERSION)
    })
}

/// An order in which the values that may [match](matches()) are equal.
pub fn compare_places(a: &[u8], b: &[u8]) -> std::cmp::Ordering {
    split(a).map(|own| own.0).cmp(&split(b).map(|own| own.0))
}

/// Whether it stands for every version of a row.
pub fn lacks_version(tid: &[u8]) -> bool {
    split(tid).is_some_and(|(_, version)| version == ANY_VERSION)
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

fn of_row(place: Place<'_>, version: u16) -> Datum {
    let mut bytes = vec![0; 4];
    match place {
        Place::Number(number) => {
            bytes.extend(u16::try_from(number).unwrap_or(u16::MAX).to_be_bytes());
            bytes.push(NUMBER_TAG);
            bytes.extend(number.to_be_bytes());
        }
        Place::Key(key) => {
            bytes.extend([0, 1, KEY_TAG]);
            bytes.extend_from_slice(key);
        }
    }
    bytes.extend(version.to_be_bytes());
    Datum::bytea(bytes)
}

/// `None` for a plain value outside block zero, or at its start.
fn split(tid: &[u8]) -> Option<(Place<'_>, u16)> {
    let (&[0, 0, 0, 0, high, low], rest) = tid.split_first_chunk::<SHORT_BYTES>()? else {
        return None;
    };
    match (u16::from_be_bytes([high, low]), rest) {
        (0, []) => None,
        (0, key) => Some((number_in(key).map_or(Place::Key(key), Place::Number), ANY_VERSION)),
        (offset, []) => Some((Place::Number(offset.into()), ANY_VERSION)),
        (_, [tag, rest @ ..]) => {
            let (key, version) = rest.split_last_chunk::<2>()?;
            let place = match *tag {
                NUMBER_TAG => Place::Number(i64::from_be_bytes(key.try_into().ok()?)),
                _ => Place::Key(key),
            };
            Some((place, u16::from_be_bytes(*version)))
        }
    }
}

fn number_in(key: &[u8]) -> Option<i64> {
    let (length, payload) = key.split_first()?;
    let number = codec::read_datum(&SqlType::Int8, payload.get(..8).unwrap_or(payload)).ok()?;
    let number = number.as_i64().filter(|number| *number > 0)?;
    (usize::from(*length) == payload.len() && payload_of(number) == payload).then_some(number)
}

fn payload_of(number: i64) -> Vec<u8> {
    let mut payload = Vec::with_capacity(size_of::<i64>());
    codec::write_datum(&Datum::Int8(number), &mut payload);
    payload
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
    use super::short::Handles;
    use super::*;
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
