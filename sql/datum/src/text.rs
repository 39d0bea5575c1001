//! Text input and output of every type: what literals, text parameters, COPY and casts from and to text run.

use crate::blanks::{TrimBlanks, trim};
use crate::boolean_query::BooleanQuery;
use crate::ltree::{self, LabelPattern, PathPattern};
use crate::search::{Config, Dictionary};
use crate::vector::Vector;
use crate::{
    BitString, ByteaOutput, ColumnType, Cube, Datum, Figure, Hstore, Inet, Interval, JsonPath,
    Multirange, Range, Result, SqlType, TsQuery, TsVector, TypeContext, datetime, float, json,
    macaddr, money, typmod, xml,
};
use sql_error::{SqlError, sqlstate};
use std::fmt::Write as _;
use std::sync::Arc;

mod array;
mod containers;
mod multirange;
mod numbers;
mod range;
mod record;
pub(crate) mod tid;

pub use crate::hex::push_hex;
pub use containers::Progress;

/// Longest `name` in bytes (`NAMEDATALEN - 1`).
pub const NAME_BYTES_MAX: usize = 63;

/// The type's input function. A type modifier is applied by the rules of assignment (too long a text is an error);
/// explicit casts parse without modifier and then call [`typmod::apply`]. Never yields NULL.
pub fn parse(ty: &ColumnType, input: &str, ctx: &TypeContext) -> Result<Datum> {
    crate::input::guarded(input.len(), || parse_fitted(ty, input, ctx))
}

fn parse_interval(input: &str, typmod: i32, ctx: &TypeContext) -> Result<Datum> {
    let interval = datetime::parse_interval_in(ctx.interval_style, input, typmod)?;
    if interval.is_infinite() && !ctx.has_infinite_intervals() {
        let message = format!("invalid input syntax for type interval: \"{input}\"");
        return Err(SqlError::new(sqlstate::INVALID_DATETIME_FORMAT, message)
            .with_hint("Infinite intervals need postgresql_version 18 and cluster version 9."));
    }
    Ok(Datum::Interval(interval))
}

fn parse_fitted(ty: &ColumnType, input: &str, ctx: &TypeContext) -> Result<Datum> {
    let datum = match &ty.ty {
        SqlType::Interval => parse_interval(input, ty.typmod, ctx)?,
        SqlType::Array(element) => {
            // Elements are fitted one by one.
            let element = ColumnType::new((**element).clone(), ty.typmod);
            return array::parse(&element, input, ctx);
        }
        SqlType::Varchar | SqlType::Bpchar if ty.typmod >= 0 => {
            return Ok(typmod::fitted(input, ty, false)?.unwrap_or_else(|| Datum::text(input)));
        }
        plain => parse_plain(plain, input, ctx)?,
    };
    if ty.typmod < 0 { Ok(datum) } else { typmod::apply(datum, ty, false) }
}

fn parse_plain(ty: &SqlType, input: &str, ctx: &TypeContext) -> Result<Datum> {
    Ok(match ty {
        SqlType::Bool => Datum::Bool(parse_bool(input)?),
        SqlType::Int2 => Datum::Int2(numbers::integer(input, "smallint", ctx)?),
        SqlType::Int4 => Datum::Int4(numbers::integer(input, "integer", ctx)?),
        SqlType::Int8 => Datum::Int8(numbers::integer(input, "bigint", ctx)?),
        SqlType::Float4 => Datum::Float4(float::parse_f32(input)?),
        SqlType::Float8 => Datum::Float8(float::parse_f64(input)?),
        SqlType::Numeric => Datum::Numeric(numbers::numeric(input, ctx)?),
        SqlType::Text
        | SqlType::Varchar
        | SqlType::Bpchar
        | SqlType::Refcursor
        | SqlType::Cstring
        | SqlType::Unknown => Datum::text(input),
        SqlType::Void => Datum::void(),
        SqlType::Aclitem => crate::aclitem::Item::parse(input, || None)?.to_string().into(),
        SqlType::Name => Datum::text(cut_name(input)),
        SqlType::Char => one_byte(input),
        SqlType::Tid => tid::parse(input, ctx)?,
        SqlType::Bytea => Datum::Bytea(parse_bytea(input)?),
        SqlType::Date => Datum::Date(datetime::parse_date(input, ctx)?),
        SqlType::Time => Datum::Time(datetime::parse_time(input, ctx)?),
        SqlType::Timetz => {
            let (micros, offset) = datetime::parse_timetz(input, ctx)?;
            Datum::Timetz { micros, offset }
        }
        SqlType::Timestamp => Datum::Timestamp(datetime::parse_timestamp(input, ctx)?),
        SqlType::Timestamptz => Datum::Timestamptz(datetime::parse_timestamptz(input, ctx)?),
        SqlType::Interval => parse_interval(input, -1, ctx)?,
        SqlType::Uuid => Datum::Uuid(parse_uuid(input)?),
        SqlType::Json => {
            json::validate(input)?;
            Datum::Json(Arc::from(input))
        }
        SqlType::Jsonb => Datum::Jsonb(json::parse(input)?.into()),
        SqlType::Jsonpath => JsonPath::parse(input)?.into(),
        SqlType::Inet => Inet::parse(input)?.into(),
        SqlType::Cidr => Inet::parse_cidr(input)?.into(),
        SqlType::Macaddr => Datum::Macaddr(macaddr::parse(input)?),
        SqlType::Bit | SqlType::Varbit => BitString::parse(input)?.into(),
        SqlType::Money => Datum::Money(money::parse(input)?),
        SqlType::Range(range) => Range::parse(range, input, ctx)?.into(),
        SqlType::Multirange(range) => Multirange::parse(range, input, ctx)?.into(),
        SqlType::Macaddr8 => Datum::Macaddr8(macaddr::parse_wide(input)?),
        SqlType::PgLsn => Datum::Lsn(input.parse()?),
        SqlType::Figure(figure) => Figure::parse(*figure, input)?.into(),
        SqlType::Xml => xml::check(input, ctx.is_xml_document).map(|()| Datum::text(input))?,
        SqlType::Ltree => ltree::check(input).map(|()| Datum::Ltree(input.into()))?,
        SqlType::Lquery => PathPattern::parse(input)?.to_string().into(),
        SqlType::Ltxtquery => BooleanQuery::parse(input, LabelPattern::parse)?.to_string().into(),
        SqlType::QueryInt => BooleanQuery::of_integers(input)?.to_string().into(),
        SqlType::Vector(ty) => Vector::parse(*ty, input)?.into(),
        SqlType::Cube => Cube::parse(input)?.into(),
        SqlType::Earth => {
            let point = Cube::parse(input)?;
            point.check_on_earth().map(|()| point.into())?
        }
        SqlType::Citext => Datum::Citext(input.into()),
        SqlType::Hstore => Hstore::parse(input)?.into(),
        SqlType::Tsvector => TsVector::parse(input)?.into(),
        SqlType::Tsquery => TsQuery::parse(input)?.into(),
        SqlType::Regconfig | SqlType::Regdictionary => Datum::Oid(parse_search_name(ty, input)?),
        SqlType::Oid | SqlType::Xid => Datum::Oid(parse_oid(input, ty.sql_name())?),
        SqlType::Regtype => Datum::Oid(parse_regtype(input)?),
        // Names of relations, functions, schemas and roles are looked up by those who know the catalog.
        SqlType::Regclass
        | SqlType::Regproc
        | SqlType::Regprocedure
        | SqlType::Regoper
        | SqlType::Regoperator
        | SqlType::Regnamespace
        | SqlType::Regrole => Datum::Oid(match input.trim_blanks() {
            "-" if !ty.names_operator() => 0,
            _ => parse_oid(input, ty.sql_name())?,
        }),
        SqlType::Int2Vector => array::parse_vector(&SqlType::Int2, input, ctx)?,
        SqlType::OidVector => array::parse_vector(&SqlType::Oid, input, ctx)?,
        SqlType::Defined(defined) => match defined.composite() {
            Some(fields) => defined.record(record::parse_fields(fields, input, ctx)?),
            None => defined.value_named(input)?,
        },
        SqlType::Record => {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "input of anonymous composite types is not implemented",
            ));
        }
        SqlType::Array(element) => {
            return array::parse(&ColumnType::plain((**element).clone()), input, ctx);
        }
    })
}

fn parse_search_name(ty: &SqlType, input: &str) -> Result<u32> {
    match input.parse() {
        Ok(oid) => Ok(oid),
        Err(_) if input == "-" => Ok(0),
        Err(_) if *ty == SqlType::Regconfig => Ok(Config::parse(input)?.oid),
        Err(_) => Ok(Dictionary::parse(input)?.oid()),
    }
}

/// The type's output function. NULL appends nothing; the caller writes what NULL is in its format.
///
/// The text of an array or a record is cut short beyond 1 GiB. A result must come from [`try_format`] instead.
pub fn format(datum: &Datum, ty: &SqlType, ctx: &TypeContext, out: &mut String) {
    metering::reserve(datum.flat_bytes());
    match datum {
        Datum::External(value) => value.unfetched(),
        Datum::Null => {}
        Datum::Bool(v) => out.push(if *v { 't' } else { 'f' }),
        Datum::Int2(v) => push_int(i64::from(*v), out),
        Datum::Int4(v) => push_int(i64::from(*v), out),
        Datum::Int8(v) => push_int(*v, out),
        Datum::Float4(v) => float::format_f32(*v, ctx.extra_float_digits, out),
        Datum::Float8(v) => float::format_f64(*v, ctx.extra_float_digits, out),
        Datum::Numeric(v) => {
            let _ = write!(out, "{v}");
        }
        Datum::Text(v) if matches!(ty, SqlType::Xml) => xml::format(v, out),
        Datum::Text(v) | Datum::Json(v) | Datum::Citext(v) | Datum::Ltree(v) => out.push_str(v),
        Datum::Bytea(v) if matches!(ty, SqlType::Tid) => tid::format(v, ctx, out),
        Datum::Bytea(v) => format_bytea(v, ctx.bytea_output, out),
        Datum::Date(v) => datetime::format_date(*v, ctx, out),
        Datum::Time(v) => datetime::format_time(*v, out),
        Datum::Timetz { micros, offset } => datetime::format_timetz(*micros, *offset, out),
        Datum::Timestamp(v) => datetime::format_timestamp(*v, ctx, out),
        Datum::Timestamptz(v) => datetime::format_timestamptz(*v, ctx, out),
        Datum::Interval(v) => format_interval(*v, ctx, out),
        Datum::Uuid(v) => format_uuid(v, out),
        Datum::Jsonb(v) => v.format(out),
        Datum::Jsonpath(v) => out.push_str(&v.to_string()),
        Datum::Inet(v) if *ty == SqlType::Cidr => out.push_str(&v.with_prefix_text()),
        Datum::Inet(v) => out.push_str(&v.to_string()),
        Datum::Macaddr(v) => macaddr::format(v, out),
        Datum::Macaddr8(v) => macaddr::format(v, out),
        Datum::Lsn(v) => out.push_str(&v.to_string()),
        Datum::Bits(v) => out.push_str(&v.to_string()),
        Datum::Money(v) => money::format(*v, out),
        Datum::Range(v) => v.format(ctx, out),
        Datum::Multirange(v) => v.format(ctx, out),
        Datum::Figure(v) => v.format(ctx, out),
        Datum::Vector(v) => v.format(out),
        Datum::Cube(v) => v.format(ctx, out),
        Datum::Hstore(v) => v.format(out),
        Datum::Tsvector(v) => v.format(out),
        Datum::Tsquery(v) => v.format(out),
        Datum::Oid(v) => match (ty, SqlType::from_oid(*v)) {
            (SqlType::Regtype, Some(named)) => out.push_str(&named.name()),
            (SqlType::Regconfig, _) if let Ok(config) = Config::from_oid(*v) => {
                out.push_str(config.name)
            }
            (SqlType::Regdictionary, _) if let Ok(own) = Dictionary::from_oid(*v) => {
                out.push_str(&own.name())
            }
            _ if *v == 0 && ty.is_reg() && !ty.names_operator() => {
                out.push('-');
            }
            _ => push_int(i64::from(*v), out),
        },
        // A zero byte is the empty text.
        Datum::Char(0) => {}
        Datum::Char(v @ 0x80..) => out.push_str(&format!("\\{v:o}")),
        Datum::Char(v) => out.push(char::from(*v)),
        Datum::Array(v) if !containers::is_container(datum, ty) => {
            array::format_vector(v, ctx, out)
        }
        Datum::Array(_) | Datum::Record(_) => {
            if containers::format::<SqlError>(datum, ty, ctx, out, &mut |_| Ok(())).is_err() {
                out.push_str("...");
            }
        }
        Datum::Enum(v) => out.push_str(&v.label().name),
    }
}

/// As [`format`]. `progress` is called during the output of an array or a record.
///
/// # Errors
/// 54000 if the text is too long; those of `progress`.
#[inline]
pub fn try_format<E: From<SqlError>>(
    datum: &Datum,
    ty: &SqlType,
    ctx: &TypeContext,
    out: &mut String,
    progress: Progress<'_, E>,
) -> std::result::Result<(), E> {
    if containers::is_container(datum, ty) {
        return containers::format(datum, ty, ctx, out, progress);
    }
    format(datum, ty, ctx, out);
    Ok(())
}

pub fn to_string(datum: &Datum, ty: &SqlType, ctx: &TypeContext) -> String {
    let mut out = String::new();
    format(datum, ty, ctx, &mut out);
    out
}

fn format_interval(v: Interval, ctx: &TypeContext, out: &mut String) {
    datetime::format_interval(v, ctx, out);
}

fn push_int(v: i64, out: &mut String) {
    let mut digits = [0; 20];
    out.extend(decimal(v, &mut digits).iter().map(|d| char::from(*d)));
}

/// An integer's text, which lies at the end of `digits`: `i64::MIN` has 19 digits and a sign.
pub fn decimal(v: i64, digits: &mut [u8; 20]) -> &[u8] {
    let mut at = digits.len();
    let mut rest = v.unsigned_abs();
    loop {
        at -= 1;
        digits[at] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    if v < 0 {
        at -= 1;
        digits[at] = b'-';
    }
    &digits[at..]
}

fn parse_int<T: TryFrom<i64>>(input: &str, name: &'static str) -> Result<T> {
    if let Some(value) = input.parse::<i64>().ok().and_then(|wide| T::try_from(wide).ok()) {
        return Ok(value);
    }
    let text = trim(input);
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return Err(SqlError::invalid_syntax(name, input));
    }
    let wide = text.parse::<i64>().ok();
    wide.and_then(|v| T::try_from(v).ok()).ok_or_else(|| SqlError::value_out_of_range(name, input))
}

/// Any unambiguous beginning of true, false, yes, no, on, off; 1 and 0.
fn parse_bool(input: &str) -> Result<bool> {
    let word = trim(input).to_ascii_lowercase();
    let begins = |full: &str, least: usize| word.len() >= least && full.starts_with(word.as_str());
    if begins("true", 1) || begins("yes", 1) || word == "on" || word == "1" {
        Ok(true)
    } else if begins("false", 1) || begins("no", 1) || begins("off", 2) || word == "0" {
        Ok(false)
    } else {
        Err(SqlError::invalid_syntax("boolean", input))
    }
}

/// Unsigned, or negative as two's complement.
fn parse_oid(input: &str, name: &str) -> Result<u32> {
    let text = trim(input);
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return Err(SqlError::invalid_syntax(name, input));
    }
    let fits = |v: i64| u32::try_from(v).ok().or_else(|| i32::try_from(v).ok().map(|v| v as u32));
    text.parse::<i64>().ok().and_then(fits).ok_or_else(|| SqlError::value_out_of_range(name, input))
}

fn parse_regtype(input: &str) -> Result<u32> {
    let text = trim(input);
    if text == "-" {
        return Ok(0);
    }
    if text.bytes().all(|b| b.is_ascii_digit()) && !text.is_empty() {
        return parse_oid(text, "regtype");
    }
    let lower = text.to_ascii_lowercase();
    let bare = lower.strip_prefix("pg_catalog.").unwrap_or(&lower);
    SqlType::from_name(bare).map(|ty| ty.oid()).ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("type \"{text}\" does not exist"))
    })
}

/// Cut to 63 bytes, at a character's boundary.
pub fn cut_name(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

fn parse_bytea(input: &str) -> Result<Arc<[u8]>> {
    match input.strip_prefix("\\x") {
        Some(hex) => crate::hex::decode(hex).map_or_else(|| parse_hex(hex).map(Arc::from), Ok),
        None => parse_bytea_escape(input).map(Arc::from),
    }
}

/// Whether the text of a [`Datum::Bytea`] of type `ty` is `\x` and its hexadecimal digits.
pub fn is_hex(ty: &SqlType, ctx: &TypeContext) -> bool {
    matches!((ty, ctx.bytea_output), (SqlType::Bytea, ByteaOutput::Hex))
}

/// Hexadecimal pairs, with blanks between them: also `decode(…, 'hex')`.
pub fn parse_hex(hex: &str) -> Result<Vec<u8>> {
    let error = |message: String| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message);
    let mut out = Vec::with_capacity(hex.len() / 2);
    let mut chars = hex.chars();
    let digit = |c: char| {
        c.to_digit(16).ok_or_else(|| error(format!("invalid hexadecimal digit: \"{c}\"")))
    };
    while let Some(c) = chars.next() {
        if matches!(c, ' ' | '\n' | '\t' | '\r') {
            continue;
        }
        let high = digit(c)?;
        let low = chars
            .next()
            .ok_or_else(|| error("invalid hexadecimal data: odd number of digits".to_owned()))?;
        out.push((high * 16 + digit(low)?) as u8);
    }
    Ok(out)
}

/// `\\` and `\ooo`: also `decode(…, 'escape')`.
pub fn parse_bytea_escape(input: &str) -> Result<Vec<u8>> {
    let b = input.as_bytes();
    let mut out = Vec::with_capacity(b.len());
    let mut at = 0;
    while at < b.len() {
        match (b[at], b.get(at + 1..at + 4)) {
            (b'\\', _) if b.get(at + 1) == Some(&b'\\') => {
                out.push(b'\\');
                at += 2;
            }
            (b'\\', Some(&[x @ b'0'..=b'3', y @ b'0'..=b'7', z @ b'0'..=b'7'])) => {
                out.push((x - b'0') * 64 + (y - b'0') * 8 + (z - b'0'));
                at += 4;
            }
            (b'\\', _) => {
                return Err(SqlError::new(
                    sqlstate::INVALID_TEXT_REPRESENTATION,
                    "invalid input syntax for type bytea",
                ));
            }
            (byte, _) => {
                out.push(byte);
                at += 1;
            }
        }
    }
    Ok(out)
}

pub fn format_bytea(bytes: &[u8], form: ByteaOutput, out: &mut String) {
    match form {
        ByteaOutput::Hex => {
            out.push_str("\\x");
            push_hex(bytes, out);
        }
        ByteaOutput::Escape => {
            for &byte in bytes {
                metering::charge(1);
                match byte {
                    b'\\' => out.push_str("\\\\"),
                    0x20..=0x7e => out.push(char::from(byte)),
                    _ => {
                        let _ = write!(out, "\\{byte:03o}");
                    }
                }
            }
        }
    }
}

/// 32 hexadecimal digits, a hyphen allowed after each group of four, braces allowed around all.
fn parse_uuid(input: &str) -> Result<[u8; 16]> {
    let error = || SqlError::invalid_syntax("uuid", input);
    let body = match input.strip_prefix('{') {
        Some(rest) => rest.strip_suffix('}').ok_or_else(error)?,
        None => input,
    };
    let mut uuid = [0u8; 16];
    let mut digits = 0usize;
    let mut hyphen_allowed = false;
    for c in body.bytes() {
        if c == b'-' && hyphen_allowed {
            hyphen_allowed = false;
            continue;
        }
        let value = char::from(c).to_digit(16).ok_or_else(error)? as u8;
        let byte = uuid.get_mut(digits / 2).ok_or_else(error)?;
        *byte = *byte << 4 | value;
        digits += 1;
        hyphen_allowed = digits.is_multiple_of(4) && digits < 32;
    }
    if digits == 32 { Ok(uuid) } else { Err(error()) }
}

fn format_uuid(uuid: &[u8; 16], out: &mut String) {
    let mut buffer = [0; 32];
    let digits: &str = faster_hex::hex_encode(&uuid[..], &mut buffer[..])
        .expect("each byte has room for two digits");
    for (at, part) in [0..8, 8..12, 12..16, 16..20, 20..32].into_iter().enumerate() {
        if at > 0 {
            out.push('-');
        }
        out.push_str(&digits[part]);
    }
}

/// A `"char"`: the byte that `\ooo` stands for, or else the first byte.
pub fn one_byte(input: &str) -> Datum {
    let octal =
        input.strip_prefix('\\').filter(|digits| digits.len() == 3 && !digits.starts_with('+'));
    let escaped = octal.and_then(|digits| u8::from_str_radix(digits, 8).ok());
    Datum::Char(escaped.or(input.bytes().next()).unwrap_or(0))
}

#[cfg(test)]
mod tests;
