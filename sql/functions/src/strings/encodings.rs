//! Conversion between character encodings, and their names and numbers.

use crate::args::{bytes, int4, text};
use datum::binary::text_of;
use datum::{Datum, Encoding};
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::{Result, Volatility};
use sql_error::SqlError;

pub(crate) fn register(r: &mut Registry) {
    r.volatility(Volatility::Immutable);
    r.strict("convert_from(bytea, text) text", |args, _| {
        Ok(decoded(bytes(args, 0)?, named(text(args, 1)?, "source ")?)?.into())
    });
    r.strict("convert_to(text, text) bytea", |args, _| {
        encoded(text(args, 0)?, named(text(args, 1)?, "destination ")?)
    });
    r.strict("convert(bytea, text, text) bytea", |args, _| {
        let from = named(text(args, 1)?, "source ")?;
        let to = named(text(args, 2)?, "destination ")?;
        let value = bytes(args, 0)?;
        match (from, to) {
            (Encoding::SQL_ASCII, Encoding::SQL_ASCII) => Ok(args[0].clone()),
            (Encoding::SQL_ASCII, only) | (only, Encoding::SQL_ASCII) => {
                decoded(value, only).map(|_| args[0].clone())
            }
            _ => encoded(&decoded(value, from)?, to),
        }
    });
    r.strict("length(bytea, name) int4", |args, _| {
        let (value, encoding) = (bytes(args, 0)?, named(text(args, 1)?, "")?);
        let length = match encoding.character_bytes_max() {
            1 => value.len(),
            _ => decoded(value, encoding)?.chars().count(),
        };
        Ok(Datum::Int4(i32::try_from(length).map_err(|_| SqlError::out_of_range("integer"))?))
    });
    r.strict("pg_encoding_max_length(int4) int4", |args, _| {
        let encoding = Encoding::numbered(int4(args, 0)?);
        Ok(encoding.map_or(Datum::Null, |found| Datum::Int4(found.character_bytes_max().into())))
    });
    r.volatility(Volatility::Stable);
    r.strict("pg_encoding_to_char(int4) name", |args, _| {
        Ok(Encoding::numbered(int4(args, 0)?).map_or("", Encoding::name).into())
    });
    r.strict("pg_char_to_encoding(name) int4", |args, _| {
        Ok(Datum::Int4(Encoding::named(text(args, 0)?).map_or(-1, Encoding::number)))
    });
    r.strict("getdatabaseencoding() name", |_, _| Ok(Encoding::UTF8.name().into()));
    r.strict("pg_client_encoding() name", |_, call| {
        Ok(call.ctx.facts.setting("client_encoding")?.map_or(Datum::Null, Datum::from))
    })
    .reads_session = true;
    r.volatility(Volatility::Immutable);
}

fn named(name: &str, which: &str) -> Result<Encoding> {
    let invalid = || format!("invalid {which}encoding name \"{name}\"");
    Encoding::named(name).ok_or_else(|| SqlError::invalid_parameter(invalid()))?.supported()
}

fn decoded(value: &[u8], encoding: Encoding) -> Result<String> {
    if encoding.needs_conversion() {
        check_bytes(value.len().saturating_mul(3))?;
    }
    Ok(text_of(&encoding.decode(value)?)?.to_owned())
}

fn encoded(value: &str, encoding: Encoding) -> Result<Datum> {
    let converted = encoding.encode(value.as_bytes())?;
    check_bytes(converted.len())?;
    Ok(Datum::bytea(converted))
}
