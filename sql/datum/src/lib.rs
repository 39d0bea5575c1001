//! SQL types and values: what a value is, how it is ordered, and every form in which it leaves memory.
//!
//! ```text
//!   text "1.50"  ──text::parse──▶            ┌──▶ text::format     "1.50"          psql, COPY, casts to text
//!   wire bytes   ──binary::decode──▶  Datum ─┼──▶ binary::encode   network order   binary protocol, binary COPY
//!   row payload  ──codec::read_datum─▶       ├──▶ codec::write_datum               row values on disk
//!   key bytes    ──memcmp::decode──▶         └──▶ memcmp::encode   order preserving keys on disk
//! ```
//!
//! One worked example: `'1.50'::numeric(12,2)` is `text::parse(&ColumnType::new(Numeric, typmod), "1.50", &ctx)`,
//! gives `Datum::Numeric` with mantissa 150 and display scale 2, and prints as `1.50` again; as a key it
//! is the same bytes as `1.5`, since the two are equal.
//!
//! Imports run down this list:
//!
//! ```text
//! memcmp, codec, binary, text    the forms above
//! collation, compare, typmod     order, equality and type modifiers
//! value                          Datum, and the values that hold others: arrays, records, ranges
//! external                       a value that is stored outside its row
//! datetime, bit_string, aclitem  operations whose messages name a type
//! types                          SqlType and ColumnType, including the types that the catalog defines
//! numeric, jsonb, figure, ...    one representation each; they know neither Datum nor SqlType
//! reader, varint, calendar, ...  building blocks for those
//! ```
//!
//! What datum does not know: tables, names of relations (a `regclass` is its oid here), SQL syntax (but for
//! `keywords`: which words need quotes), functions by name, sessions, clocks. All time-dependent input (`'now'`) reads `TypeContext::now`.
//!
//! Conventions: `Text`, `Varchar`, `Bpchar`, `Name`, `Refcursor`, `Aclitem`, `Xml`, `Lquery`, `Ltxtquery`, `QueryInt`, `Unknown` all carry `Datum::Text`;
//! `Cube` and `Earth` carry `Datum::Cube`; `Oid`, `Xid` and `Reg*` carry
//! `Datum::Oid`; `Int2Vector` and `OidVector` carry `Datum::Array`; `Inet` and `Cidr` carry `Datum::Inet`; `Bit` and
//! `Varbit` carry `Datum::Bits`. Dates are days and timestamps microseconds since
//! 1970-01-01; `i32`/`i64` `MIN`/`MAX` are -infinity/infinity. Every message and SQLSTATE is PostgreSQL 15's.

pub mod aclitem;
pub mod binary;
mod bit_string;
pub mod blanks;
pub mod boolean_query;
mod calendar;
pub mod citext;
pub mod codec;
mod collation;
mod compare;
mod context;
mod cube;
pub mod datetime;
mod encoding;
pub mod external;
pub mod figure;
pub mod float;
pub mod hex;
mod hstore;
mod inline_type;
mod input;
mod interval;
pub mod interval_fields;
pub mod json;
pub mod json_options;
mod jsonb;
mod jsonb_codec;
mod jsonb_value;
pub mod jsonpath;
pub mod keywords;
pub mod letters;
mod lsn;
pub mod ltree;
pub mod macaddr;
mod measures;
pub mod memcmp;
mod money;
mod network;
pub mod numeric;
mod numeric_codec;
mod portable;
mod reader;
pub mod reg;
pub mod search;
pub mod seeded_hash;
mod since;
pub mod stored_jsonb;
pub mod text;
pub mod tid;
pub mod tid_handles;
pub mod tid_keys;
mod types;
pub mod typmod;
mod value;
mod varint;
mod vector;
pub mod xid;
pub mod xml;
mod zone;

pub use bit_string::BitString;
pub use collation::{COLLATION_VERSION, Collator, TextOrder, compare_in};
pub use compare::{compare_as, eq_as, hash_as, key};
pub use context::{
    ByteaOutput, DateOrder, DateStyle, DateStyleFormat, IntervalStyle, PgVersion, TypeContext,
};
pub use cube::Cube;
pub use encoding::Encoding;
pub use figure::{Figure, FigureType};
pub use hstore::Hstore;
pub use interval::Interval;
pub use jsonb::{Jsonb, JsonbObject};
pub use jsonb_value::JsonbValue;
pub use jsonpath::JsonPath;
pub use lsn::Lsn;
pub use network::Inet;
pub use numeric::Numeric;
pub use search::{TsQuery, TsVector};
pub use since::Since;
pub use sql_error::SqlResult as Result;
pub use thread_safe::thread_safe;
pub use types::defined::{self, DefinedType, Domain};
pub use types::{Category, ColumnType, DefinedRange, RangeType, RecordShape, SqlType, field_name};
pub use value::{
    ArrayDim, ArrayValue, Cut, Datum, EnumValue, Multirange, Range, RangeSet, RecordValue,
};
pub use vector::{Vector, VectorType};
pub use zone::{TimeZone, ZoneInstant};

/// Makes room for a value of `bytes` in an output buffer. A long one gets some more, so that what follows does not double the buffer.
#[inline]
pub fn reserve_output(out: &mut Vec<u8>, bytes: usize) {
    const LONG_BYTES: usize = 1 << 20;
    if bytes >= LONG_BYTES {
        out.reserve(bytes + LONG_BYTES);
    }
}
