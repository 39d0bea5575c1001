//! Casts of the extension `hstore`: to JSON, and from arrays.

use crate::error::{EvalResult, Result};
use crate::limits::push_json_string;
use datum::{ArrayValue, Datum, Hstore};
use sql_error::{SqlError, sqlstate};

/// With `is_loose`, values that look like numbers or Booleans lose their quotes.
pub fn to_json(map: &Hstore, is_loose: bool) -> Result<String> {
    let is_number = |text: &str| {
        text.starts_with(|c: char| c == '-' || c.is_ascii_digit())
            && text.ends_with(|c: char| c.is_ascii_digit())
            && datum::json::validate(text).is_ok()
    };
    let mut out = String::from("{");
    for (index, (key, value)) in map.iter().enumerate() {
        out.extend((index > 0).then_some(", "));
        push_json_string(key, &mut out)?;
        out.push_str(": ");
        match value {
            None => out.push_str("null"),
            Some("t") if is_loose => out.push_str("true"),
            Some("f") if is_loose => out.push_str("false"),
            Some(text) if is_loose && is_number(text) => out.push_str(text),
            Some(text) => push_json_string(text, &mut out)?,
        }
    }
    Ok(out + "}")
}

/// From keys and values in turn, or from rows of two.
pub fn from_array(array: &ArrayValue) -> EvalResult {
    match array.dims[..] {
        [_] if array.len() % 2 == 1 => {
            Err(subscript_error("array must have even number of elements"))
        }
        [_, columns] if columns.length != 2 => Err(subscript_error("array must have two columns")),
        [_, _, _, ..] => Err(subscript_error("wrong number of array subscripts")),
        _ => from_datums(array.items.chunks(2).map(|pair| (&pair[0], pair.get(1)))),
    }
}

pub fn from_datums<'a>(pairs: impl Iterator<Item = (&'a Datum, Option<&'a Datum>)>) -> EvalResult {
    let pairs = pairs.map(|(key, value)| Some((key.as_str()?, value.and_then(Datum::as_str))));
    Ok(pairs.collect::<Option<Hstore>>().ok_or_else(Hstore::null_key)?.into())
}

pub fn subscript_error(message: &str) -> SqlError {
    SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, message)
}
