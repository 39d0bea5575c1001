//! Bytes of values inside row payloads: compact, order-irrelevant, unversioned (the row around them has the version).
//! A payload has no length of its own: the row format knows where it ends and which columns are NULL.
//!
//! | type | bytes |
//! |---|---|
//! | bool, "char" | 1 |
//! | integers, oid, money, date, time, timestamp(tz) | little endian two's complement, only as many bytes as needed: 0 is none |
//! | float4, float8 | 4, 8, little endian |
//! | numeric | scale u8 (252: a u16 follows; 253, 254, 255: -infinity, infinity, NaN), then the mantissa as an integer |
//! | text, citext, json, jsonpath, xml, ltree and its patterns, query_int, bytea, uuid, macaddr, macaddr8 | as they are |
//! | pg_lsn | as the int8 with the same bits |
//! | inet, cidr | family (2 or 3), prefix length, 0, the number of octets, the octets |
//! | bit, bit varying | the number of bits u32 big endian, then the bits from the highest of each byte |
//! | range | flags u8 as on the wire, then the bounds that exist as items |
//! | multirange | its ranges as items |
//! | timetz | offset i32, then µs as an integer |
//! | interval | months i32, days i32, then µs as an integer |
//! | jsonb | tag byte, then by tag: [`mod@jsonb_tag`] |
//! | array | dimensions u8, (length, lower bound) i32 each, then items |
//! | hstore, tsvector, tsquery, cube, figures | see their modules |
//! | enum | its label's key |
//! | composite type | ff ff, then items; missing ones at the end are NULL |
//! | record | count u16, types as in [`write_type`], then items, then sized field names if it has any |
//!
//! Items carry a varint: 0 for NULL, else their length plus one.

pub use crate::jsonb_codec::jsonb_tag;
use crate::jsonb_codec::push_jsonb;
use crate::numeric_codec::push_numeric;
pub use crate::numeric_codec::read_numeric;
pub use crate::varint::read_int;
use crate::varint::{push_int, push_varint, read_sized, read_varint};
use crate::{
    ArrayDim, ArrayValue, BitString, Datum, Inet, Interval, JsonPath, Multirange, Range, Result,
    SqlType, TsVector, binary,
};
use sql_error::SqlError;
use std::borrow::Cow;
use std::sync::Arc;

pub use crate::inline_type::{read_type, write_type};

/// Where an anonymous record has its count.
const COMPOSITE_MARK: [u8; 2] = [0xff; 2];

/// Appends the payload. NULL appends nothing.
pub fn write_datum(datum: &Datum, out: &mut Vec<u8>) {
    metering::reserve(datum.flat_bytes());
    match datum {
        Datum::Null => {}
        Datum::Bool(v) => out.push(u8::from(*v)),
        Datum::Int2(v) => push_int(i64::from(*v), out),
        Datum::Int4(v) => push_int(i64::from(*v), out),
        Datum::Int8(v) | Datum::Money(v) => push_int(*v, out),
        Datum::Oid(v) => push_int(i64::from(*v), out),
        Datum::Float4(v) => out.extend_from_slice(&v.to_le_bytes()),
        Datum::Float8(v) => out.extend_from_slice(&v.to_le_bytes()),
        Datum::Numeric(v) => push_numeric(v, out),
        Datum::Text(v) | Datum::Json(v) | Datum::Citext(v) | Datum::Ltree(v) => {
            out.extend_from_slice(v.as_bytes())
        }
        Datum::Bytea(v) => out.extend_from_slice(v),
        Datum::Date(v) => push_int(i64::from(*v), out),
        Datum::Time(v) | Datum::Timestamp(v) | Datum::Timestamptz(v) => push_int(*v, out),
        Datum::Timetz { micros, offset } => {
            out.extend_from_slice(&offset.to_le_bytes());
            push_int(*micros, out);
        }
        Datum::Interval(v) => {
            out.extend_from_slice(&v.months.to_le_bytes());
            out.extend_from_slice(&v.days.to_le_bytes());
            push_int(v.micros, out);
        }
        Datum::Uuid(v) => out.extend_from_slice(v),
        Datum::Jsonb(v) => match v.payload() {
            Some(payload) => {
                metering::reserve(payload.len());
                out.extend_from_slice(payload);
            }
            None => push_jsonb(v, out),
        },
        Datum::Jsonpath(v) => out.extend_from_slice(v.source().as_bytes()),
        Datum::Inet(v) => v.write(false, out),
        Datum::Macaddr(v) => out.extend_from_slice(v),
        Datum::Bits(v) => v.write(out),
        Datum::Hstore(v) => v.write(out),
        Datum::Tsvector(v) => out.extend_from_slice(v.stored()),
        Datum::Tsquery(v) => v.write(out),
        Datum::Range(v) => push_range(v, out),
        Datum::Multirange(v) => {
            v.ranges().iter().for_each(|own| push_sized_item(|out| push_range(own, out), out))
        }
        Datum::Macaddr8(v) => out.extend_from_slice(v),
        Datum::Lsn(v) => push_int(v.0.cast_signed(), out),
        Datum::Figure(v) => out.extend(v.bytes()),
        Datum::Vector(v) => v.write(out),
        Datum::Cube(v) => v.write(out),
        Datum::Char(v) => out.push(*v),
        Datum::Array(v) => {
            out.push(v.dims.len() as u8);
            for dim in &v.dims {
                out.extend_from_slice(&dim.length.to_le_bytes());
                out.extend_from_slice(&dim.lower.to_le_bytes());
            }
            v.items.iter().for_each(|item| push_item(item, out));
        }
        Datum::Enum(v) => out.extend_from_slice(&v.label().key),
        Datum::External(v) => v.unfetched(),
        Datum::Record(v) if v.of.is_some() => {
            out.extend_from_slice(&COMPOSITE_MARK);
            v.fields.iter().for_each(|field| push_item(field, out));
        }
        Datum::Record(v) => {
            out.extend_from_slice(&(v.fields.len() as u16).to_le_bytes());
            for at in 0..v.fields.len() {
                write_type(v.types.get(at).unwrap_or(&SqlType::Unknown), out);
            }
            v.fields.iter().for_each(|field| push_item(field, out));
            for name in v.names.iter().flat_map(|names| names.iter()) {
                push_varint(name.len() as u64, out);
                out.extend_from_slice(name.as_bytes());
            }
        }
    }
}

/// The payload of a value, which is not copied if it is a text or a bytea.
///
/// # Errors
/// 53200.
pub fn payload(datum: &Datum) -> Result<Cow<'_, [u8]>> {
    if let Some(bytes) = datum.as_str().map(str::as_bytes).or(datum.as_bytes()) {
        return Ok(bytes.into());
    }
    metering::bounded(0, || {
        let mut bytes = Vec::new();
        write_datum(datum, &mut bytes);
        Ok(bytes.into())
    })
}

/// As [`read_datum`]. A text or a bytea keeps `payload` instead of a copy.
///
/// # Errors
/// XX001 if it is damaged; 53200.
pub fn read_shared(ty: &SqlType, payload: Arc<[u8]>) -> Result<Datum> {
    let variant = match ty {
        SqlType::Bytea => return Ok(Datum::Bytea(payload)),
        SqlType::Text | SqlType::Varchar | SqlType::Bpchar | SqlType::Xml => {
            Some(Datum::Text as fn(_) -> _)
        }
        SqlType::Json => Some(Datum::Json as fn(_) -> _),
        _ => None,
    };
    match variant.filter(|_| std::str::from_utf8(&payload).is_ok()) {
        #[allow(unsafe_code)]
        // SAFETY: the bytes are UTF-8, and `str` has the layout of `[u8]`.
        Some(variant) => {
            Ok(variant(unsafe { Arc::from_raw(Arc::into_raw(payload) as *const str) }))
        }
        None => metering::bounded(metering::ALLOWANCE * payload.len(), || read_datum(ty, &payload)),
    }
}

fn push_item(datum: &Datum, out: &mut Vec<u8>) {
    if datum.is_null() {
        return out.push(0);
    }
    push_sized_item(|payload| write_datum(datum, payload), out);
}

fn push_range(range: &Range, out: &mut Vec<u8>) {
    out.push(range.flags());
    range.values().for_each(|bound| push_item(bound, out));
}

fn push_sized_item(write: impl FnOnce(&mut Vec<u8>), out: &mut Vec<u8>) {
    let mut payload = Vec::new();
    write(&mut payload);
    metering::reserve(payload.len());
    push_varint(payload.len() as u64 + 1, out);
    out.extend_from_slice(&payload);
}

/// Reads a payload that is the whole of `input`; never yields NULL.
pub fn read_datum(ty: &SqlType, input: &[u8]) -> Result<Datum> {
    let damaged = || SqlError::corrupted(format!("damaged stored value of type {ty}"));
    let text = || std::str::from_utf8(input).map_err(|_| damaged());
    let int = || read_int(input).ok_or_else(damaged);
    let small = || int().and_then(|v| i32::try_from(v).map_err(|_| damaged()));
    Ok(match ty {
        SqlType::Bool => Datum::Bool(*input.first().ok_or_else(damaged)? != 0),
        SqlType::Char => Datum::Char(*input.first().ok_or_else(damaged)?),
        SqlType::Int2 => Datum::Int2(i16::try_from(int()?).map_err(|_| damaged())?),
        SqlType::Int4 => Datum::Int4(small()?),
        SqlType::Int8 => Datum::Int8(int()?),
        SqlType::Float4 => {
            Datum::Float4(f32::from_le_bytes(input.try_into().map_err(|_| damaged())?))
        }
        SqlType::Float8 => {
            Datum::Float8(f64::from_le_bytes(input.try_into().map_err(|_| damaged())?))
        }
        SqlType::Numeric => Datum::Numeric(read_numeric(input).ok_or_else(damaged)?),
        SqlType::Text
        | SqlType::Varchar
        | SqlType::Bpchar
        | SqlType::Name
        | SqlType::Unknown
        | SqlType::Refcursor
        | SqlType::Cstring
        | SqlType::Aclitem
        | SqlType::Xml
        | SqlType::Lquery
        | SqlType::Ltxtquery
        | SqlType::QueryInt
        | SqlType::Void => Datum::text(text()?),
        SqlType::Json => Datum::Json(Arc::from(text()?)),
        SqlType::Bytea | SqlType::Tid => Datum::bytea(input),
        SqlType::Date => Datum::Date(small()?),
        SqlType::Time => Datum::Time(int()?),
        SqlType::Timestamp => Datum::Timestamp(int()?),
        SqlType::Timestamptz => Datum::Timestamptz(int()?),
        SqlType::Timetz => {
            let (offset, rest) = input.split_first_chunk::<4>().ok_or_else(damaged)?;
            Datum::Timetz {
                micros: read_int(rest).ok_or_else(damaged)?,
                offset: i32::from_le_bytes(*offset),
            }
        }
        SqlType::Interval => {
            let (months, rest) = input.split_first_chunk::<4>().ok_or_else(damaged)?;
            let (days, rest) = rest.split_first_chunk::<4>().ok_or_else(damaged)?;
            Datum::Interval(Interval {
                months: i32::from_le_bytes(*months),
                days: i32::from_le_bytes(*days),
                micros: read_int(rest).ok_or_else(damaged)?,
            })
        }
        SqlType::Uuid => Datum::Uuid(input.try_into().map_err(|_| damaged())?),
        SqlType::Jsonb => Datum::Jsonb(crate::JsonbValue::read(input).ok_or_else(damaged)?),
        SqlType::Jsonpath => JsonPath::parse(text()?).map_err(|_| damaged())?.into(),
        SqlType::Inet | SqlType::Cidr => Inet::read(input, false).map_err(|_| damaged())?.into(),
        SqlType::Macaddr => Datum::Macaddr(input.try_into().map_err(|_| damaged())?),
        SqlType::Bit | SqlType::Varbit => BitString::read(input).ok_or_else(damaged)?.into(),
        SqlType::Money => Datum::Money(int()?),
        SqlType::PgLsn => crate::Lsn(int()?.cast_unsigned()).into(),
        SqlType::Range(range) => {
            let (flags, mut rest) = input.split_first().ok_or_else(damaged)?;
            let bound = || read_item(&range.element(), &mut rest)?.ok_or_else(damaged);
            Range::from_flags(range.clone(), *flags, bound).map_err(|_| damaged())?.into()
        }
        SqlType::Multirange(range) => {
            let (part, mut rest, mut ranges) = (SqlType::Range(range.clone()), input, Vec::new());
            while !rest.is_empty() {
                let Some(Datum::Range(own)) = read_item(&part, &mut rest)? else {
                    return Err(damaged());
                };
                ranges.push(Arc::unwrap_or_clone(own));
            }
            Multirange::new(range.clone(), ranges).into()
        }
        SqlType::Macaddr8 => Datum::Macaddr8(input.try_into().map_err(|_| damaged())?),
        SqlType::Ltree => Datum::Ltree(text()?.into()),
        SqlType::Citext => Datum::Citext(text()?.into()),
        SqlType::Tsvector => TsVector::from_stored(input).ok_or_else(damaged)?.into(),
        SqlType::Hstore
        | SqlType::Tsquery
        | SqlType::Figure(_)
        | SqlType::Vector(_)
        | SqlType::Cube
        | SqlType::Earth => {
            binary::decode_at(0, &ty.clone().into(), input).map_err(|_| damaged())?
        }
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
        | SqlType::Regrole => Datum::Oid(u32::try_from(int()?).map_err(|_| damaged())?),
        SqlType::Int2Vector => read_array(&SqlType::Int2, input)?.ok_or_else(damaged)?,
        SqlType::OidVector => read_array(&SqlType::Oid, input)?.ok_or_else(damaged)?,
        SqlType::Array(element) => read_array(element, input)?.ok_or_else(damaged)?,
        SqlType::Record => read_record(input)?.ok_or_else(damaged)?,
        SqlType::Defined(defined) => match defined.composite() {
            Some(composite) => {
                let mut rest = input.strip_prefix(&COMPOSITE_MARK).ok_or_else(damaged)?;
                let mut fields = Vec::with_capacity(composite.fields.len());
                for field in &composite.fields {
                    if !rest.is_empty() {
                        fields.push(read_item(&field.ty, &mut rest)?.ok_or_else(damaged)?);
                    }
                }
                defined.record(fields)
            }
            None => defined.value_with_key(input)?,
        },
    })
}

fn read_item(ty: &SqlType, rest: &mut &[u8]) -> Result<Option<Datum>> {
    let Some(marker) = read_varint(rest) else {
        return Ok(None);
    };
    let Some(length) = marker.checked_sub(1) else {
        return Ok(Some(Datum::Null));
    };
    match usize::try_from(length).ok().and_then(|length| rest.split_at_checked(length)) {
        Some((payload, after)) => {
            *rest = after;
            read_datum(ty, payload).map(Some)
        }
        None => Ok(None),
    }
}

fn read_array(element: &SqlType, input: &[u8]) -> Result<Option<Datum>> {
    let Some((&count, mut rest)) = input.split_first() else {
        return Ok(None);
    };
    let mut dims = Vec::with_capacity(usize::from(count));
    for _ in 0..count {
        let Some((bytes, after)) = rest.split_first_chunk::<8>() else {
            return Ok(None);
        };
        let word = |at: usize| {
            i32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
        };
        dims.push(ArrayDim { length: word(0), lower: word(4) });
        rest = after;
    }
    let mut items = Vec::new();
    while !rest.is_empty() {
        match read_item(element, &mut rest)? {
            Some(item) => items.push(item),
            None => return Ok(None),
        }
    }
    Ok(Some(Datum::Array(Arc::new(ArrayValue { element: element.clone(), dims, items }))))
}

fn read_record(input: &[u8]) -> Result<Option<Datum>> {
    let Some((count, mut rest)) = input.split_first_chunk::<2>() else {
        return Ok(None);
    };
    let mut types = Vec::new();
    for _ in 0..u16::from_le_bytes(*count) {
        let Some(ty) = read_type(&mut rest) else { return Ok(None) };
        types.push(ty);
    }
    let mut fields = Vec::with_capacity(types.len());
    for ty in &types {
        match read_item(ty, &mut rest)? {
            Some(field) => fields.push(field),
            None => return Ok(None),
        }
    }
    let mut names = Vec::new();
    while !rest.is_empty() {
        match read_sized(&mut rest).and_then(|name| std::str::from_utf8(name).ok()) {
            Some(name) => names.push(Arc::from(name)),
            None => return Ok(None),
        }
    }
    let names = (!names.is_empty()).then(|| names.into());
    Ok(Some(Datum::named_record(names, types.into(), fields)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hex::push_hex;
    use crate::{ColumnType, TypeContext, text};

    fn stored(ty: SqlType, value: &str) -> String {
        let ctx = TypeContext::default();
        let datum = text::parse(&ColumnType::plain(ty.clone()), value, &ctx).unwrap();
        let mut bytes = Vec::new();
        write_datum(&datum, &mut bytes);
        let back = read_datum(&ty, &bytes).unwrap();
        assert_eq!(text::to_string(&back, &ty, &ctx), value, "{ty}");
        let mut hex = String::new();
        push_hex(&bytes, &mut hex);
        hex
    }

    /// These bytes are on disks: a change here is a change of the row format's version.
    #[test]
    fn stored_bytes_are_golden() {
        for (ty, value, want) in [
            (SqlType::Bool, "t", "01"),
            (SqlType::Int4, "0", ""),
            (SqlType::Int4, "-1", "ff"),
            (SqlType::Int4, "127", "7f"),
            (SqlType::Int4, "128", "8000"),
            (SqlType::Int8, "-9223372036854775808", "0000000000000080"),
            (SqlType::Float8, "-0", "0000000000000080"),
            (SqlType::Numeric, "1.50", "029600"),
            (SqlType::Numeric, "0.000", "03"),
            (SqlType::Numeric, "NaN", "ff"),
            (SqlType::Numeric, "-Infinity", "fd"),
            (SqlType::Numeric, "18446744073709551616", "00000000000000000001"),
            (SqlType::Text, "abc", "616263"),
            (SqlType::Date, "1970-01-02", "01"),
            (SqlType::Timestamp, "1970-01-01 00:00:00.000256", "0001"),
            (SqlType::Timestamp, "infinity", "ffffffffffffff7f"),
            (SqlType::Timetz, "00:00:00.000001+01", "100e000001"),
            (SqlType::Interval, "1 mon 2 days", "0100000002000000"),
            (SqlType::Oid, "4294967295", "ffffffff00"),
            (SqlType::Cidr, "10.0.0.0/8", "02080004 0a000000"),
            (SqlType::Macaddr, "08:00:2b:01:02:03", "08002b010203"),
            (SqlType::Varbit, "101", "00000003 a0"),
            (SqlType::Money, "$2.56", "0001"),
            (SqlType::PgLsn, "0/100", "0001"),
            (SqlType::Range(crate::RangeType::Int4), "[0,7)", "02 01 0207"),
            (SqlType::Citext, "Ab", "4162"),
            (SqlType::Hstore, r#""a"=>NULL"#, "00000001 0000000161 ffffffff"),
            (SqlType::Tsvector, "'a':1A,3 'b'", "0161 04c0010003 0162 00"),
            (SqlType::Tsquery, "'a':*B <2> 'b'", "00000003 02040002 0100006200 0104016100"),
            (SqlType::Jsonpath, "$", "24"),
            (SqlType::Jsonb, "{\"a\": [1, null, true, \"x\"]}", "06010161050403020001000204 0178"),
            (SqlType::array_of(SqlType::Int4), "{7,NULL,0}", "0103000000010000000207 0001"),
            (SqlType::array_of(SqlType::Text), "{}", "00"),
            (SqlType::array_of(SqlType::Text), "[0:1]={a,\"\"}", "01020000000000000002 6101"),
        ] {
            assert_eq!(stored(ty.clone(), value), want.replace(' ', ""), "{ty} {value}");
        }
    }

    #[test]
    fn damaged_bytes_are_errors_not_panics() {
        for ty in SqlType::SCALARS {
            for length in 0..20 {
                for fill in [0u8, 1, 0x7f, 0xff] {
                    let _ = read_datum(&ty, &vec![fill; length]);
                    let _ = read_datum(&SqlType::array_of(ty.clone()), &vec![fill; length]);
                }
            }
        }
        assert_eq!(read_datum(&SqlType::Int4, &[0xff; 9]).unwrap_err().sqlstate, "XX001");
    }
}
