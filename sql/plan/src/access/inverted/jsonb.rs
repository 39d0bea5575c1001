//! The terms of jsonb: each scalar with the path to it. `jsonb_ops` adds the keys that `?` finds.
//!
//! ```text
//! term    ::= 'p' step* scalar | 'k' key
//! step    ::= '.' key ff | '['                     ff occurs in no UTF-8
//! scalar  ::= 'n' | 't' | 'f' | '#' number | '"' text
//!
//! {"a": [1, {"b": "x"}]}      p.a␃[#1    p.a␃[.b␃"x    ka        (␃ is ff)
//! ```
//!
//! A path is shortened after each step as a term is. It has no array positions, so it cannot tell whether two scalars
//! are in the same element. Empty arrays and objects have no terms. Only such queries need a recheck.

use super::keys::shortened;
use super::terms::{self, Term};
use super::{Postings, TermKeys, TermQuery};
use datum::{Datum, Jsonb, SqlType};
use expr::Result;

pub(super) const ROOT: &[u8] = b"p";

pub(super) fn keys(json: &Jsonb) -> Vec<Term> {
    let string = |item: &Jsonb| match item {
        Jsonb::String(text) => Some(terms::key(text)),
        _ => None,
    };
    match json {
        Jsonb::Object(object) => {
            object.entries().iter().map(|(name, _)| terms::key(name)).collect()
        }
        Jsonb::Array(items) => items.iter().filter_map(string).collect(),
        scalar => string(scalar).into_iter().collect(),
    }
}

pub(super) fn add_paths(json: &Jsonb, path: &[u8], out: &mut Vec<Term>) -> Result<()> {
    out.extend(scalar_term(json, path)?);
    children(json, path).try_for_each(|(child, path)| deeper(|| add_paths(child, &path, out)))
}

/// `@> wanted`.
pub(super) fn containing(wanted: &Jsonb, keys: &TermKeys) -> Result<TermQuery> {
    let own = containing_at(wanted, ROOT, keys)?;
    // At the top, an array also contains each of its scalars.
    let in_array = scalar_term(wanted, &[ROOT, b"["].concat())?;
    Ok(TermQuery::any([own].into_iter().chain(in_array.map(|term| keys.term(&term)))))
}

fn containing_at(wanted: &Jsonb, path: &[u8], keys: &TermKeys) -> Result<TermQuery> {
    if let Some(term) = scalar_term(wanted, path)? {
        return Ok(keys.term(&term));
    }
    let mut parts = Vec::new();
    for (child, path) in children(wanted, path) {
        let part = deeper(|| containing_at(child, &path, keys))?;
        let is_decided =
            matches!(wanted, Jsonb::Object(_)) || matches!(part.postings, Postings::Term(_));
        parts.push(part.exact_if(is_decided));
    }
    Ok(TermQuery::all(parts))
}

fn children<'j>(json: &'j Jsonb, path: &[u8]) -> impl Iterator<Item = (&'j Jsonb, Term)> {
    let (entries, items) = match json {
        Jsonb::Object(object) => (object.entries(), &[][..]),
        Jsonb::Array(items) => (&[][..], &items[..]),
        _ => (&[][..], &[][..]),
    };
    let members = entries.iter().map(move |(name, value)| (value, member_path(path, name)));
    members.chain(items.iter().map(move |item| (item, element_path(path))))
}

pub(super) fn member_path(path: &[u8], name: &str) -> Term {
    shortened(&[path, b".", name.as_bytes(), b"\xff"].concat()).into_owned()
}

pub(super) fn element_path(path: &[u8]) -> Term {
    shortened(&[path, b"["].concat()).into_owned()
}

pub(super) fn scalar_term(json: &Jsonb, path: &[u8]) -> Result<Option<Term>> {
    Ok(Some(match json {
        Jsonb::Array(_) | Jsonb::Object(_) => return Ok(None),
        Jsonb::Null => [path, b"n"].concat(),
        Jsonb::Bool(true) => [path, b"t"].concat(),
        Jsonb::Bool(false) => [path, b"f"].concat(),
        Jsonb::String(text) => [path, b"\"", text.as_bytes()].concat(),
        Jsonb::Number(number) => {
            [path, b"#", &terms::scalar(&Datum::Numeric(number.clone()), &SqlType::Numeric)?]
                .concat()
        }
    }))
}

pub(super) fn deeper<T>(step: impl FnOnce() -> T) -> T {
    crate::stack::with_stack(step)
}
