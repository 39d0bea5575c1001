//! The terms of a stored value. NULL has none.
//!
//! | Class | Terms |
//! |---|---|
//! | Scalar | The value, as in an ordered index |
//! | Array | Each element that is not NULL, likewise. The empty array has the empty term. |
//! | Jsonb, JsonbPaths | See `jsonb.rs` |
//! | Lexemes, Trigrams | Each, in UTF-8 |
//! | Hstore | For each pair `k` and the key; and `p`, the key and, unless the value is NULL, 00 and the value |
//! | Interval | See `interval.rs`. The empty range has the empty term. |

use super::{Interval, jsonb};
use catalog::index_method::TermClass;
use datum::{Datum, SqlType, memcmp};
use expr::trigram::{self, Trigram};
use expr::work::STEP;
use expr::{EvalContext, Result};
use sql_error::sqlstate;

pub(super) type Term = Vec<u8>;

/// In any order, and perhaps repeated.
///
/// # Errors
/// 57014 if the statement is cancelled.
pub fn terms_of(
    class: TermClass,
    value: &Datum,
    ty: &SqlType,
    eval: &EvalContext<'_>,
) -> Result<Vec<Vec<u8>>> {
    let terms = match (class, value) {
        (_, Datum::Null) | (TermClass::Opaque | TermClass::Distance(_), _) => Vec::new(),
        (TermClass::Scalar, _) => vec![scalar(value, ty)?],
        (TermClass::Array, Datum::Array(array)) if array.is_empty() => vec![Term::new()],
        (TermClass::Array, Datum::Array(array)) => elements(&array.items, ty)?,
        (TermClass::Jsonb | TermClass::JsonbPaths, Datum::Jsonb(json)) => {
            let mut terms = if class == TermClass::Jsonb { jsonb::keys(json) } else { Vec::new() };
            jsonb::add_paths(json, jsonb::ROOT, &mut terms)?;
            terms
        }
        (TermClass::Lexemes, Datum::Tsvector(vector)) => {
            vector.lexemes().map(|lexeme| lexeme.word.into()).collect()
        }
        (TermClass::Trigrams, Datum::Text(text) | Datum::Citext(text)) => {
            trigram::of_text(text).iter().map(trigram_term).collect()
        }
        (TermClass::Hstore, Datum::Hstore(pairs)) => {
            pairs.iter().flat_map(|(name, value)| [key(name), pair(name, value)]).collect()
        }
        (TermClass::Interval, _) => {
            vec![Interval::of(value).map(Interval::term).unwrap_or_default()]
        }
        _ => {
            return Err(sql_error::SqlError::new(
                sqlstate::INTERNAL_ERROR,
                format!("a value of type {ty} has no {class:?} terms"),
            ));
        }
    };
    eval.charge(STEP * terms.len())?;
    Ok(terms)
}

pub(super) fn scalar(value: &Datum, ty: &SqlType) -> Result<Term> {
    let mut term = Term::new();
    memcmp::encode(value, ty, false, false, &mut term)?;
    Ok(term)
}

pub(super) fn elements(items: &[Datum], array: &SqlType) -> Result<Vec<Term>> {
    let ty = array.element_type().unwrap_or_else(|| array.clone());
    items.iter().filter(|item| !item.is_null()).map(|item| scalar(item, &ty)).collect()
}

/// Of a key of jsonb or hstore.
pub(super) fn key(name: &str) -> Term {
    [b"k", name.as_bytes()].concat()
}

pub(super) fn pair(name: &str, value: Option<&str>) -> Term {
    match value {
        Some(value) => [b"p", name.as_bytes(), b"\0", value.as_bytes()].concat(),
        None => [b"p", name.as_bytes()].concat(),
    }
}

pub(super) fn trigram_term(trigram: &Trigram) -> Term {
    String::from_iter(trigram).into_bytes()
}
