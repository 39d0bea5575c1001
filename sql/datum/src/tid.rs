//! `tid`, the type of `ctid`: the key of a row within its table.
//!
//! A value is held as bytes, which order as the values do.
//!
//! ```text
//! (block,offset)   4 bytes, 2 bytes, big-endian   as in PostgreSQL; a row whose key is one integer from 1 to 65535 has (0,key)
//! (0,0x…)          6 zero bytes, then the key     any other row
//! ```
//!
//! So all rows are in block zero, and a tool that reads a table by ranges of blocks misses none.

use crate::text::tid::SHORT_BYTES;
use crate::{Datum, SqlType, codec};

/// In place of a length byte: four bytes with the length follow.
const LONG_PAYLOAD: u8 = u8::MAX;

/// The `ctid` of the row with these key values, none of them NULL.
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

/// The reverse of [`of_key`]. `None` if `tid` is no key of these types.
pub fn key(tid: &[u8], types: &[SqlType]) -> Option<Vec<Datum>> {
    let (&[_, _, _, _, high, low], mut rest) = tid.split_first_chunk::<SHORT_BYTES>()?;
    if let ([], [ty]) = (rest, types) {
        let mut payload = Vec::new();
        codec::write_datum(&Datum::Int4(u16::from_be_bytes([high, low]).into()), &mut payload);
        return Some(vec![codec::read_datum(ty, &payload).ok()?]);
    }
    let read = |ty: &SqlType| {
        let length = match *rest.split_off_first()? {
            LONG_PAYLOAD => u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?) as usize,
            length => usize::from(length),
        };
        codec::read_datum(ty, rest.split_off(..length)?).ok()
    };
    types.iter().map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::tid::{format, parse};

    #[test]
    fn a_tid_gives_its_key_back_and_survives_its_text() {
        let long = Datum::text("x".repeat(300));
        for values in [
            vec![Datum::Int2(7)],
            vec![Datum::Int8(65_535)],
            vec![Datum::Int4(0)],
            vec![Datum::Int8(65_536)],
            vec![Datum::text("")],
            vec![Datum::Int4(7), long, Datum::Bool(true)],
        ] {
            let types = Vec::from_iter(values.iter().map(Datum::natural_type));
            let Datum::Bytea(bytes) = of_key(&values) else { panic!("no bytes") };
            assert_eq!(key(&bytes, &types), Some(values.clone()));
            let mut text = String::new();
            format(&bytes, &mut text);
            assert_eq!(parse(&text).unwrap(), of_key(&values), "{text}");
        }
    }
}
