//! Order-preserving, self-delimiting bytes of values inside keys: comparing the bytes compares the values.
//!
//! ```text
//!   value  ::= marker payload                marker: 00 NULL (first) | 01 value | 02 NULL (last)
//!   DESC inverts every bit of the payload; the marker stays, since NULLS FIRST|LAST is chosen apart.
//! ```
//!
//! | type | payload |
//! |---|---|
//! | bool, "char" | 1 byte |
//! | int2/4/8, money, date, time, timestamp(tz) | big endian, sign bit flipped |
//! | oid | big endian |
//! | float4/8 | big endian bits; positive: sign flipped, negative: all flipped; one NaN above all, one zero |
//! | numeric | class (01 -inf, 02 negative, 03 zero, 04 positive, 05 inf, 06 NaN); then for finite non-zero: decimal exponent of the first digit + 2^23 in 3 bytes, pairs of digits + 1, 00; inverted if negative |
//! | text, bytea | bytes with 00 written 00 ff, then 00 01 |
//! | citext | as text, in lower case |
//! | uuid, macaddr, macaddr8 | 16 bytes, 6 bytes, 8 bytes |
//! | pg_lsn | 8 bytes, big-endian |
//! | ltree | as text, with 01 for each dot |
//! | inet, cidr | 04 or 06, the network's octets, the prefix length, the address's octets |
//! | bit, bit varying | the bits as bytea, then their number as u32 |
//! | range, multirange, jsonb | see the modules `range` and `jsonb` |
//! | interval | its span in µs (30 days a month) as i128, sign flipped |
//! | timetz | UTC µs as i64, seconds west as i32, signs flipped |
//! | hstore, tsvector, tsquery, cube | its sort key, then its row payload, each as bytea |
//! | enum | its label's key, as bytea |
//! | composite type | per field 02 payload, or 03 for NULL; NULLs at the end are left out; then 04 |
//! | array | per item 02 payload, or 03 for NULL; 01 at the end; dimensions u8, lengths, lower bounds as i32 |
//!
//! Equal values have equal bytes, so that unique indexes work: `char(n)` loses its trailing blanks, numeric its display
//! scale, interval its units. [`is_lossless`] says which types come back exactly.

use std::net::IpAddr;
use std::sync::Arc;

use num_bigint::BigInt;

use crate::interval::MICROS_PER_DAY;
use crate::numeric::pow10;
use crate::{
    ArrayDim, ArrayValue, BitString, ColumnType, Datum, Inet, Interval, Numeric, Result, SqlType,
    citext, codec, ltree, typmod,
};
use sql_error::{SqlError, sqlstate};

mod jsonb;
mod range;

const NULL_FIRST: u8 = 0;
const VALUE: u8 = 1;
const NULL_LAST: u8 = 2;

const EXPONENT_BIAS: i64 = 1 << 23;
const CLASS_NEG_INFINITY: u8 = 1;
const CLASS_NEGATIVE: u8 = 2;
const CLASS_ZERO: u8 = 3;
const CLASS_POSITIVE: u8 = 4;
const CLASS_INFINITY: u8 = 5;
const CLASS_NAN: u8 = 6;

const ARRAY_END: u8 = 1;
const ARRAY_ITEM: u8 = 2;
const ARRAY_NULL: u8 = 3;
/// Above `ARRAY_NULL`, since it stands for any number of NULL fields. Keys stay valid when a field is added.
const COMPOSITE_END: u8 = 4;

/// Appends one value. `ty` is the key column's type, which the datum must be of (integers of other widths are
/// converted). Fails for types that have no order here (json, jsonpath, records).
pub fn encode(
    datum: &Datum,
    ty: &SqlType,
    desc: bool,
    nulls_first: bool,
    out: &mut Vec<u8>,
) -> Result<()> {
    if datum.is_null() {
        out.push(if nulls_first { NULL_FIRST } else { NULL_LAST });
        return Ok(());
    }
    out.push(VALUE);
    let start = out.len();
    encode_value(datum, ty, out)?;
    if desc {
        out[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
    Ok(())
}

/// Reads one value from the front of `input` and moves it on.
pub fn decode(ty: &ColumnType, desc: bool, nulls_first: bool, input: &mut &[u8]) -> Result<Datum> {
    let Some(mut reader) = read_marker(&ty.ty, desc, nulls_first, input)? else {
        return Ok(Datum::Null);
    };
    let Some(datum) = decode_value(&ty.ty, &mut reader) else { return Err(damaged(&ty.ty)) };
    *input = reader.rest;
    if ty.typmod < 0 { Ok(datum) } else { refit(datum, ty) }
}

/// Moves `input` past one value. It may not notice that the value is damaged.
pub fn skip(ty: &SqlType, desc: bool, nulls_first: bool, input: &mut &[u8]) -> Result<()> {
    if let Some(mut reader) = read_marker(ty, desc, nulls_first, input)? {
        skip_value(ty, &mut reader).ok_or_else(|| damaged(ty))?;
        *input = reader.rest;
    }
    Ok(())
}

/// Returns a reader of the payload. For NULL, it moves `input` past the marker instead.
#[inline]
fn read_marker<'a>(
    ty: &SqlType,
    desc: bool,
    nulls_first: bool,
    input: &mut &'a [u8],
) -> Result<Option<Reader<'a>>> {
    let null = if nulls_first { NULL_FIRST } else { NULL_LAST };
    let bytes: &'a [u8] = input;
    match bytes.split_first() {
        Some((&VALUE, rest)) => Ok(Some(Reader { rest, flip: if desc { 0xff } else { 0 } })),
        Some((&marker, rest)) if marker == null => {
            *input = rest;
            Ok(None)
        }
        _ => Err(damaged(ty)),
    }
}

/// Whether a type can be a key column at all.
pub fn is_indexable(ty: &SqlType) -> bool {
    match ty {
        SqlType::Void | SqlType::Record | SqlType::Unknown | SqlType::Cstring => false,
        SqlType::Array(element) => is_indexable(element),
        SqlType::Defined(defined) => defined
            .composite()
            .is_none_or(|composite| composite.fields.iter().all(|field| is_indexable(&field.ty))),
        other => other.has_equality(),
    }
}

/// Whether decoding gives back exactly what was encoded. If not, the row value must hold the column too.
pub fn is_lossless(ty: &ColumnType) -> bool {
    match &ty.ty {
        SqlType::Float4
        | SqlType::Float8
        | SqlType::Interval
        | SqlType::Jsonb
        | SqlType::Vector(_)
        | SqlType::Cube
        | SqlType::Earth
        | SqlType::Citext => false,
        SqlType::Range(range) | SqlType::Multirange(range) => is_lossless(&range.element().into()),
        SqlType::Numeric => ty.numeric_precision_scale().is_some(),
        SqlType::Bpchar => ty.length().is_some(),
        SqlType::Array(_) => ty.element().is_some_and(|element| is_lossless(&element)),
        other => is_indexable(other) && !other.is_record(),
    }
}

/// What the type's modifier restores: blanks of `char(n)`, digits after the point of `numeric(p,s)`.
fn refit(datum: Datum, ty: &ColumnType) -> Result<Datum> {
    let element = match &ty.ty {
        SqlType::Array(element) => element,
        other => other,
    };
    match element {
        SqlType::Numeric | SqlType::Bpchar if ty.typmod >= 0 => typmod::apply(datum, ty, true),
        _ => Ok(datum),
    }
}

fn damaged(ty: &SqlType) -> SqlError {
    SqlError::corrupted(format!("damaged key of type {ty}"))
}

fn mismatch(datum: &Datum, ty: &SqlType) -> SqlError {
    SqlError::new(
        sqlstate::FEATURE_NOT_SUPPORTED,
        format!("a value of type {} cannot be a key of type {ty}", datum.natural_type()),
    )
}

fn encode_value(datum: &Datum, ty: &SqlType, out: &mut Vec<u8>) -> Result<()> {
    let integer = || datum.as_i64().ok_or_else(|| mismatch(datum, ty));
    match (ty, datum) {
        (SqlType::Int2, _) => {
            let v = i16::try_from(integer()?).map_err(|_| mismatch(datum, ty))?;
            out.extend_from_slice(&(v ^ i16::MIN).to_be_bytes());
        }
        (SqlType::Int4, _) => {
            let v = i32::try_from(integer()?).map_err(|_| mismatch(datum, ty))?;
            out.extend_from_slice(&(v ^ i32::MIN).to_be_bytes());
        }
        (SqlType::Int8, _) => push_i64(integer()?, out),
        (_, Datum::Bool(v)) => out.push(u8::from(*v)),
        (_, Datum::Char(v)) => out.push(*v),
        (_, Datum::Oid(v)) => out.extend_from_slice(&v.to_be_bytes()),
        (_, Datum::Date(v)) => out.extend_from_slice(&(v ^ i32::MIN).to_be_bytes()),
        (_, Datum::Time(v) | Datum::Timestamp(v) | Datum::Timestamptz(v) | Datum::Money(v)) => {
            push_i64(*v, out)
        }
        (SqlType::Float4, Datum::Float4(v)) => {
            let bits = if v.is_nan() { f32::NAN } else { v + 0.0 }.to_bits();
            let mask = if bits >> 31 == 1 { u32::MAX } else { 1 << 31 };
            out.extend_from_slice(&(bits ^ mask).to_be_bytes());
        }
        (SqlType::Float8, Datum::Float8(v)) => {
            let bits = if v.is_nan() { f64::NAN } else { v + 0.0 }.to_bits();
            let mask = if bits >> 63 == 1 { u64::MAX } else { 1 << 63 };
            out.extend_from_slice(&(bits ^ mask).to_be_bytes());
        }
        (_, Datum::Numeric(v)) => encode_numeric(v, out),
        (SqlType::Bpchar, Datum::Text(v)) => push_bytes(v.trim_end_matches(' ').as_bytes(), out),
        (_, Datum::Text(v)) => push_bytes(v.as_bytes(), out),
        (_, Datum::Bytea(v)) => push_bytes(v, out),
        (_, Datum::Uuid(v)) => out.extend_from_slice(v),
        (_, Datum::Macaddr(v)) => out.extend_from_slice(v),
        (_, Datum::Inet(v)) => encode_inet(*v, out),
        (_, Datum::Bits(v)) => {
            push_bytes(v.bytes(), out);
            out.extend(v.length_bytes());
        }
        (_, Datum::Citext(v)) => push_bytes(citext::fold(v).as_bytes(), out),
        (_, Datum::Range(v)) => range::encode(v, out)?,
        (_, Datum::Multirange(v)) => range::encode_all(v, out)?,
        (_, Datum::Macaddr8(v)) => out.extend_from_slice(v),
        (_, Datum::Lsn(v)) => out.extend_from_slice(&v.0.to_be_bytes()),
        (_, Datum::Ltree(v)) => push_bytes(&Vec::from_iter(ltree::sort_key(v)), out),
        (_, Datum::Vector(v)) => {
            push_with_payload(&v.sort_key(), &v.without_negative_zeros().into(), out)
        }
        (_, Datum::Cube(v)) => push_with_payload(&v.sort_key(), &v.normalized().into(), out),
        (_, Datum::Hstore(v)) => push_with_payload(&v.sort_key(), datum, out),
        (_, Datum::Tsvector(v)) => push_with_payload(&v.sort_key(), datum, out),
        (_, Datum::Tsquery(v)) => push_with_payload(&v.sort_key(), datum, out),
        (_, Datum::Jsonb(v)) => jsonb::encode(v, out),
        (_, Datum::Interval(v)) => {
            out.extend_from_slice(&(v.span_micros() ^ i128::MIN).to_be_bytes());
        }
        (_, Datum::Timetz { micros, offset }) => {
            push_i64(micros - i64::from(*offset) * 1_000_000, out);
            out.extend_from_slice(&(-offset ^ i32::MIN).to_be_bytes());
        }
        (_, Datum::Array(v)) => {
            for item in &v.items {
                if item.is_null() {
                    out.push(ARRAY_NULL);
                } else {
                    out.push(ARRAY_ITEM);
                    encode_value(item, &v.element, out)?;
                }
            }
            out.push(ARRAY_END);
            out.push(v.dims.len() as u8);
            let lengths = v.dims.iter().map(|dim| dim.length);
            for word in lengths.chain(v.dims.iter().map(|dim| dim.lower)) {
                out.extend_from_slice(&(word ^ i32::MIN).to_be_bytes());
            }
        }
        (_, Datum::Enum(v)) => push_bytes(&v.label().key, out),
        (SqlType::Defined(_), Datum::Record(v)) => {
            let count = v.fields.iter().rposition(|field| !field.is_null()).map_or(0, |at| at + 1);
            for (field, ty) in v.fields[..count].iter().zip(&*v.types) {
                if field.is_null() {
                    out.push(ARRAY_NULL);
                } else {
                    out.push(ARRAY_ITEM);
                    encode_value(field, ty, out)?;
                }
            }
            out.push(COMPOSITE_END);
        }
        _ => return Err(mismatch(datum, ty)),
    }
    Ok(())
}

fn push_i64(v: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(&(v ^ i64::MIN).to_be_bytes());
}

fn push_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.reserve(bytes.len() + 2);
    for piece in bytes.split_inclusive(|byte| *byte == 0) {
        out.extend_from_slice(piece);
        if piece.last() == Some(&0) {
            out.push(0xff);
        }
    }
    out.extend_from_slice(&[0, 1]);
}

fn push_with_payload(sort_key: &[u8], datum: &Datum, out: &mut Vec<u8>) {
    let mut payload = Vec::new();
    codec::write_datum(datum, &mut payload);
    push_bytes(sort_key, out);
    push_bytes(&payload, out);
}

fn encode_inet(inet: Inet, out: &mut Vec<u8>) {
    let (version, unused_octets) = if inet.address().is_ipv4() { (4, 12) } else { (6, 0) };
    out.push(version);
    out.extend(&inet.network().number().to_be_bytes()[unused_octets..]);
    out.push(inet.prefix());
    out.extend(&inet.number().to_be_bytes()[unused_octets..]);
}

fn encode_numeric(n: &Numeric, out: &mut Vec<u8>) {
    let trimmed = n.trim_scale();
    let class = match trimmed.signum() {
        None => CLASS_NAN,
        Some(0) => CLASS_ZERO,
        Some(-1) if n.is_infinite() => CLASS_NEG_INFINITY,
        Some(-1) => CLASS_NEGATIVE,
        Some(_) if n.is_infinite() => CLASS_INFINITY,
        Some(_) => CLASS_POSITIVE,
    };
    out.push(class);
    if class != CLASS_NEGATIVE && class != CLASS_POSITIVE {
        return;
    }
    let start = out.len();
    // Exact: the scale is the least that holds the value, and zeros before the point are trimmed here.
    let scale = i64::from(trimmed.scale().unwrap_or(0));
    let digits = match trimmed.to_i128_parts() {
        Some((mantissa, _)) => mantissa.unsigned_abs().to_string(),
        None => trimmed.to_parts().map_or(String::new(), |(m, _)| m.magnitude().to_string()),
    };
    let exponent = digits.len() as i64 - 1 - scale;
    out.extend_from_slice(&((exponent + EXPONENT_BIAS) as u32).to_be_bytes()[1..]);
    for pair in digits.trim_end_matches('0').as_bytes().chunks(2) {
        let units = pair.get(1).map_or(0, |b| b - b'0');
        out.push((pair[0] - b'0') * 10 + units + 1);
    }
    out.push(0);
    if class == CLASS_NEGATIVE {
        out[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
}

struct Reader<'a> {
    rest: &'a [u8],
    /// ff under DESC.
    flip: u8,
}

impl Reader<'_> {
    fn byte(&mut self) -> Option<u8> {
        let (byte, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(byte ^ self.flip)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, rest) = self.rest.split_first_chunk::<N>()?;
        self.rest = rest;
        Some(head.map(|byte| byte ^ self.flip))
    }

    fn i32(&mut self) -> Option<i32> {
        Some(i32::from_be_bytes(self.array()?) ^ i32::MIN)
    }

    fn i64(&mut self) -> Option<i64> {
        Some(i64::from_be_bytes(self.array()?) ^ i64::MIN)
    }

    fn bytes(&mut self) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        loop {
            match self.byte()? {
                0 => match self.byte()? {
                    0xff => out.push(0),
                    1 => return Some(out),
                    _ => return None,
                },
                byte => out.push(byte),
            }
        }
    }

    /// As [`bytes`](Self::bytes), without a copy.
    fn skip_bytes(&mut self) -> Option<()> {
        loop {
            let zero = self.rest.iter().position(|byte| *byte == self.flip)?;
            self.rest = &self.rest[zero + 1..];
            match self.byte()? {
                0xff => {}
                1 => return Some(()),
                _ => return None,
            }
        }
    }

    fn text(&mut self) -> Option<Datum> {
        let rest = self.rest;
        // An ascending text without escapes is stored as it is.
        if self.flip == 0
            && let Some(end) = rest.iter().position(|byte| *byte == 0)
            && rest.get(end + 1) == Some(&1)
        {
            self.rest = &rest[end + 2..];
            return std::str::from_utf8(&rest[..end]).ok().map(Datum::text);
        }
        String::from_utf8(self.bytes()?).ok().map(Datum::from)
    }
}

/// The common types of key columns are not decoded.
fn skip_value(ty: &SqlType, r: &mut Reader<'_>) -> Option<()> {
    let width: usize = match ty {
        SqlType::Int2 => 2,
        SqlType::Int4 | SqlType::Date => 4,
        SqlType::Int8 | SqlType::Timestamp | SqlType::Timestamptz => 8,
        SqlType::Uuid => 16,
        SqlType::Text | SqlType::Varchar | SqlType::Bpchar | SqlType::Bytea => {
            return r.skip_bytes();
        }
        _ => return decode_value(ty, r).map(drop),
    };
    r.rest = r.rest.get(width..)?;
    Some(())
}

fn decode_value(ty: &SqlType, r: &mut Reader<'_>) -> Option<Datum> {
    Some(match ty {
        SqlType::Bool => Datum::Bool(r.byte()? != 0),
        SqlType::Char => Datum::Char(r.byte()?),
        SqlType::Int2 => Datum::Int2(i16::from_be_bytes(r.array()?) ^ i16::MIN),
        SqlType::Int4 => Datum::Int4(r.i32()?),
        SqlType::Int8 => Datum::Int8(r.i64()?),
        SqlType::Oid
        | SqlType::Xid
        | SqlType::Regclass
        | SqlType::Regtype
        | SqlType::Regproc
        | SqlType::Regprocedure
        | SqlType::Regoper
        | SqlType::Regoperator
        | SqlType::Regnamespace
        | SqlType::Regconfig
        | SqlType::Regdictionary
        | SqlType::Regrole => Datum::Oid(u32::from_be_bytes(r.array()?)),
        SqlType::Float4 => {
            let bits = u32::from_be_bytes(r.array()?);
            let mask = if bits >> 31 == 1 { 1 << 31 } else { u32::MAX };
            Datum::Float4(f32::from_bits(bits ^ mask))
        }
        SqlType::Float8 => {
            let bits = u64::from_be_bytes(r.array()?);
            let mask = if bits >> 63 == 1 { 1 << 63 } else { u64::MAX };
            Datum::Float8(f64::from_bits(bits ^ mask))
        }
        SqlType::Numeric => Datum::Numeric(decode_numeric(r)?),
        SqlType::Text | SqlType::Varchar | SqlType::Bpchar | SqlType::Name | SqlType::Refcursor => {
            r.text()?
        }
        SqlType::Bytea | SqlType::Tid => Datum::Bytea(r.bytes()?.into()),
        SqlType::Date => Datum::Date(r.i32()?),
        SqlType::Time => Datum::Time(r.i64()?),
        SqlType::Timestamp => Datum::Timestamp(r.i64()?),
        SqlType::Timestamptz => Datum::Timestamptz(r.i64()?),
        SqlType::Timetz => {
            let utc = r.i64()?;
            let offset = r.i32()?.checked_neg()?;
            Datum::Timetz { micros: utc.checked_add(i64::from(offset) * 1_000_000)?, offset }
        }
        SqlType::Uuid => Datum::Uuid(r.array()?),
        SqlType::Macaddr => Datum::Macaddr(r.array()?),
        SqlType::Inet | SqlType::Cidr => decode_inet(r)?.into(),
        SqlType::Bit | SqlType::Varbit => {
            let bytes = r.bytes()?;
            BitString::read(&[&r.array::<4>()?[..], &bytes].concat())?.into()
        }
        SqlType::Money => Datum::Money(r.i64()?),
        SqlType::Citext => Datum::Citext(String::from_utf8(r.bytes()?).ok()?.into()),
        SqlType::Hstore
        | SqlType::Tsvector
        | SqlType::Tsquery
        | SqlType::Vector(_)
        | SqlType::Cube
        | SqlType::Earth => {
            r.bytes()?;
            codec::read_datum(ty, &r.bytes()?).ok()?
        }
        SqlType::Range(ty) => range::decode(ty, r)?.into(),
        SqlType::Multirange(ty) => range::decode_all(ty, r)?.into(),
        SqlType::Macaddr8 => Datum::Macaddr8(r.array()?),
        SqlType::PgLsn => crate::Lsn(u64::from_be_bytes(r.array()?)).into(),
        SqlType::Ltree => Datum::Ltree(ltree::from_sort_key(&r.bytes()?)?.into()),
        SqlType::Xml | SqlType::Lquery | SqlType::Ltxtquery | SqlType::QueryInt => r.text()?,
        SqlType::Aclitem => r.text()?,
        SqlType::Jsonb => Datum::Jsonb(jsonb::decode(r)?.into()),
        SqlType::Interval => {
            Datum::Interval(interval_of_span(i128::from_be_bytes(r.array()?) ^ i128::MIN)?)
        }
        SqlType::Int2Vector => decode_array(&SqlType::Int2, r)?,
        SqlType::OidVector => decode_array(&SqlType::Oid, r)?,
        SqlType::Array(element) => decode_array(element, r)?,
        SqlType::Defined(defined) => match defined.composite() {
            Some(composite) => defined.record(decode_fields(&composite.fields, r)?),
            None => defined.value_with_key(&r.bytes()?).ok()?,
        },
        SqlType::Figure(_)
        | SqlType::Json
        | SqlType::Jsonpath
        | SqlType::Void
        | SqlType::Cstring
        | SqlType::Unknown
        | SqlType::Record => {
            return None;
        }
    })
}

/// An interval of this span: as days and time, or with months where the days would not fit.
fn interval_of_span(span: i128) -> Option<Interval> {
    let day = i128::from(MICROS_PER_DAY);
    let fitted = |count: i128| count.clamp(i32::MIN.into(), i32::MAX.into());
    let months = if i32::try_from(span / day).is_ok() { 0 } else { fitted(span / day / 30) };
    let days = fitted(span / day - months * 30);
    let micros = i64::try_from(span - (months * 30 + days) * day).ok()?;
    Some(Interval { months: months as i32, days: days as i32, micros })
}

fn decode_array(element: &SqlType, r: &mut Reader<'_>) -> Option<Datum> {
    let mut items = Vec::new();
    loop {
        match r.byte()? {
            ARRAY_END => break,
            ARRAY_NULL => items.push(Datum::Null),
            ARRAY_ITEM => items.push(decode_value(element, r)?),
            _ => return None,
        }
    }
    let count = r.byte()?;
    let lengths: Vec<i32> = (0..count).map(|_| r.i32()).collect::<Option<_>>()?;
    let lowers: Vec<i32> = (0..count).map(|_| r.i32()).collect::<Option<_>>()?;
    let dims =
        lengths.into_iter().zip(lowers).map(|(length, lower)| ArrayDim { length, lower }).collect();
    Some(Datum::Array(Arc::new(ArrayValue { element: element.clone(), dims, items })))
}

fn decode_fields(types: &[ColumnType], r: &mut Reader<'_>) -> Option<Vec<Datum>> {
    let mut fields = Vec::new();
    loop {
        match r.byte()? {
            COMPOSITE_END => return Some(fields),
            ARRAY_NULL => fields.push(Datum::Null),
            ARRAY_ITEM => fields.push(decode_value(&types.get(fields.len())?.ty, r)?),
            _ => return None,
        }
    }
}

fn decode_inet(r: &mut Reader<'_>) -> Option<Inet> {
    let version = r.byte()?;
    let address = |r: &mut Reader<'_>| match version {
        4 => r.array::<4>().map(IpAddr::from),
        6 => r.array::<16>().map(IpAddr::from),
        _ => None,
    };
    let (_network, prefix) = (address(r)?, r.byte()?);
    Inet::new(address(r)?, prefix)
}

fn decode_numeric(r: &mut Reader<'_>) -> Option<Numeric> {
    let negative = match r.byte()? {
        CLASS_NEG_INFINITY => return Some(Numeric::NEG_INFINITY),
        CLASS_ZERO => return Some(Numeric::ZERO),
        CLASS_INFINITY => return Some(Numeric::INFINITY),
        CLASS_NAN => return Some(Numeric::NAN),
        CLASS_NEGATIVE => true,
        CLASS_POSITIVE => false,
        _ => return None,
    };
    let flip = if negative { 0xff } else { 0 };
    let [a, b, c] = r.array::<3>()?.map(|byte| byte ^ flip);
    let exponent = i64::from(u32::from_be_bytes([0, a, b, c])) - EXPONENT_BIAS;
    let mut digits = 0i64;
    let mut mantissa = BigInt::ZERO;
    let mut small = 0i64;
    loop {
        let byte = r.byte()? ^ flip;
        if byte == 0 {
            break;
        }
        let pair = i64::from(byte) - 1;
        if digits < 18 {
            small = small * 100 + pair;
        } else {
            if digits == 18 {
                mantissa = BigInt::from(small);
            }
            mantissa = mantissa * 100 + pair;
        }
        digits += 2;
    }
    if digits <= 18 {
        mantissa = BigInt::from(small);
    }
    if negative {
        mantissa = -mantissa;
    }
    // The mantissa's last digit stands at 10^(exponent - digits + 1).
    let scale = digits - 1 - exponent;
    Some(if scale <= 0 {
        Numeric::from_bigint(mantissa * pow10(u32::try_from(-scale).ok()?), 0)
    } else {
        Numeric::from_bigint(mantissa, u32::try_from(scale).ok()?).trim_scale()
    })
}

#[cfg(test)]
mod tests;
