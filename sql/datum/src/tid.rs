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

use crate::Datum;
use crate::varint::{push_int, read_int};

/// A block and an offset.
pub(crate) const SHORT_BYTES: usize = 6;
/// The version of a row whose `xmin` is not known. It matches any other.
const ANY_VERSION: u16 = i16::MAX.cast_unsigned();
const NUMBER_TAG: u8 = 1;
const KEY_TAG: u8 = 2;

/// A row's key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place<'a> {
    /// One value, whose payload is that of this positive integer.
    Number(i64),
    /// The payloads, each after its length.
    Key(&'a [u8]),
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
        Place::Number(number) if let Ok(offset) = u16::try_from(number) => {
            Datum::bytea([&[0; 4], &offset.to_be_bytes()[..]].concat())
        }
        Place::Number(number) => {
            let payload = payload_of(number);
            Datum::bytea([&[0; SHORT_BYTES], &[payload.len() as u8][..], &payload].concat())
        }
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
pub(crate) fn split(tid: &[u8]) -> Option<(Place<'_>, u16)> {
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
    let number = read_int(payload).filter(|number| *number > 0)?;
    (usize::from(*length) == payload.len() && payload_of(number) == payload).then_some(number)
}

pub(crate) fn payload_of(number: i64) -> Vec<u8> {
    let mut payload = Vec::with_capacity(size_of::<i64>());
    push_int(number, &mut payload);
    payload
}
