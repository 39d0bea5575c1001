//! Arguments of kernels, taken out of their datums. Resolution has made the types right; a wrong one is a bug of ours
//! and says so.

use datum::{
    ArrayValue, BitString, Cube, Datum, Figure, Hstore, Inet, Interval, JsonPath, JsonbValue, Lsn,
    Multirange, Numeric, Range, RangeSet, SqlType, TsQuery, TsVector,
};
use expr::Result;
use metering::Metered;
use std::sync::Arc;

pub(crate) fn mismatch<T>(args: &[Datum]) -> Result<T> {
    Err(expr::wrong_arguments(args))
}

macro_rules! take {
    ($($name:ident: $ty:ty = $variant:ident),* $(,)?) => {
        $(pub(crate) fn $name(args: &[Datum], index: usize) -> Result<$ty> {
            match args.get(index) {
                Some(Datum::$variant(value)) => Ok(*value),
                _ => mismatch(args),
            }
        })*
    };
}

take! {
    boolean: bool = Bool, int4: i32 = Int4, int8: i64 = Int8, float8: f64 = Float8,
    date: i32 = Date, time: i64 = Time, timestamp: i64 = Timestamp, timestamptz: i64 = Timestamptz,
    interval: Interval = Interval, oid: u32 = Oid, inet: Inet = Inet, macaddr: [u8; 6] = Macaddr,
    money: i64 = Money, macaddr8: [u8; 8] = Macaddr8, lsn: Lsn = Lsn,
}

pub(crate) fn text(args: &[Datum], index: usize) -> Result<&str> {
    match args.get(index) {
        Some(
            Datum::Text(value) | Datum::Json(value) | Datum::Citext(value) | Datum::Ltree(value),
        ) => Ok(value),
        _ => mismatch(args),
    }
}

macro_rules! borrow {
    ($($name:ident: $ty:ty = $variant:ident),* $(,)?) => {
        $(pub(crate) fn $name(args: &[Datum], index: usize) -> Result<&$ty> {
            match args.get(index) {
                Some(Datum::$variant(value)) => Ok(value),
                _ => mismatch(args),
            }
        })*
    };
}

borrow! {
    bytes: [u8] = Bytea, numeric: Numeric = Numeric, jsonb: JsonbValue = Jsonb,
    array: Arc<ArrayValue> = Array, bits: BitString = Bits, range: Range = Range,
    jsonpath: JsonPath = Jsonpath, hstore: Hstore = Hstore, tsvector: TsVector = Tsvector,
    tsquery: TsQuery = Tsquery, multirange: Multirange = Multirange, figure: Figure = Figure,
    cube: Cube = Cube, vector: datum::Vector = Vector,
}

pub(crate) fn range_set(args: &[Datum], index: usize) -> Result<RangeSet<'_>> {
    args.get(index).and_then(RangeSet::of).map_or_else(|| mismatch(args), Ok)
}

/// An optional argument, where present.
pub(crate) fn int4_or(args: &[Datum], index: usize, default: i32) -> Result<i32> {
    if args.len() > index { int4(args, index) } else { Ok(default) }
}

pub(crate) fn text_or<'a>(args: &'a [Datum], index: usize, default: &'a str) -> Result<&'a str> {
    if args.len() > index { text(args, index) } else { Ok(default) }
}

/// A text, or those of an array without its NULLs.
pub(crate) fn each_text(value: &Datum) -> impl Iterator<Item = &str> {
    let items = value.as_array().map_or(std::slice::from_ref(value), |array| &array.items);
    items.iter().filter_map(Datum::as_str)
}

pub(crate) fn texts(items: impl IntoIterator<Item = impl Into<Datum>>) -> Datum {
    Datum::array(SqlType::Text, items.into_iter().map(Into::<Datum>::into).metered().collect())
}
