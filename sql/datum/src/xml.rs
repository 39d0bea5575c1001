//! The type `xml`: text that is a well-formed document, or well-formed content of an element. It is kept as it was written.
//!
//! Entities are never expanded, and nothing outside the text is read.

use crate::Result;
use sql_error::{SqlError, sqlstate};
use std::collections::HashSet;
use xmlparser::{ElementEnd, Reference, Stream, Token, Tokenizer};

const PREDEFINED_ENTITIES: [&str; 5] = ["amp", "apos", "gt", "lt", "quot"];

/// # Errors
/// 2200M if it must be a document and is none, 2200N if it is not even content.
pub fn check(text: &str, must_be_document: bool) -> Result<()> {
    let as_document = || well_formed(Tokenizer::from(text), true);
    if must_be_document {
        return as_document().map_err(|why| {
            SqlError::new(sqlstate::INVALID_XML_DOCUMENT, "invalid XML document").with_detail(why)
        });
    }
    // Content may have a declaration, and a document type if it is a document.
    let start = declaration_length(text).unwrap_or(0);
    let content = well_formed(Tokenizer::from_fragment(text, start..text.len()), false);
    content.or_else(|why| as_document().or(Err(why))).map_err(|why| {
        SqlError::new(sqlstate::INVALID_XML_CONTENT, "invalid XML content").with_detail(why)
    })
}

/// As PostgreSQL prints it: the declaration is left out unless it has another version than 1.0 or says `standalone`, and never names
/// the encoding.
pub(crate) fn format(text: &str, out: &mut String) {
    let Some(Ok(Token::Declaration { version, standalone, span, .. })) =
        Tokenizer::from(text).next()
    else {
        return out.push_str(text);
    };
    let rest = &text[span.end()..];
    match push_declaration(version.as_str(), standalone, out) {
        true => out.push_str(rest),
        false => out.push_str(rest.strip_prefix('\n').unwrap_or(rest)),
    }
}

/// XMLCONCAT. The result has one declaration, with what those of all parts agree on.
pub fn concat(parts: &[&str]) -> String {
    let declared = |text| match Tokenizer::from(text).next() {
        Some(Ok(Token::Declaration { version, standalone, .. })) => {
            (Some(version.as_str()), standalone)
        }
        _ => (None, None),
    };
    let (version, standalone) = parts
        .iter()
        .map(|part| declared(*part))
        .reduce(|a, b| (a.0.filter(|_| a.0 == b.0), a.1.zip(b.1).map(|(a, b)| a && b)))
        .unwrap_or_default();
    let mut all = String::new();
    push_declaration(version.unwrap_or("1.0"), standalone, &mut all);
    all.extend(parts.iter().map(|part| &part[declaration_length(part).unwrap_or(0)..]));
    all
}

/// XMLROOT. A `standalone` of `None` keeps what the declaration of `text` says.
pub fn with_declaration(text: &str, version: &str, standalone: Option<Option<bool>>) -> String {
    let standalone = standalone.unwrap_or_else(|| match Tokenizer::from(text).next() {
        Some(Ok(Token::Declaration { standalone, .. })) => standalone,
        _ => None,
    });
    let mut all = String::new();
    push_declaration(version, standalone, &mut all);
    all + &text[declaration_length(text).unwrap_or(0)..]
}

/// Returns false, and writes nothing, for one that says only what holds anyway.
fn push_declaration(version: &str, standalone: Option<bool>, out: &mut String) -> bool {
    let standalone = match standalone {
        None if version == "1.0" => return false,
        None => "",
        Some(true) => " standalone=\"yes\"",
        Some(false) => " standalone=\"no\"",
    };
    out.extend(["<?xml version=\"", version, "\"", standalone, "?>"]);
    true
}

fn declaration_length(text: &str) -> Option<usize> {
    match Tokenizer::from(text).next()? {
        Ok(Token::Declaration { span, .. }) => Some(span.end()),
        _ => None,
    }
}

/// The error is the detail of the message.
fn well_formed(tokens: Tokenizer<'_>, needs_element: bool) -> Result<(), String> {
    let (mut open, mut attributes, mut has_element) = (Vec::new(), HashSet::new(), false);
    // `None` if an external subset may declare any.
    let mut entities = Some(HashSet::from(PREDEFINED_ENTITIES));
    for token in tokens {
        metering::step();
        match token.map_err(|error| error.to_string())? {
            Token::ElementStart { prefix, local, .. } => {
                open.push((prefix.as_str(), local.as_str()));
                (attributes, has_element) = (HashSet::new(), true);
            }
            Token::Attribute { prefix, local, value, .. } => {
                reserve_growth(&attributes);
                if !attributes.insert((prefix.as_str(), local.as_str())) {
                    return Err(format!("attribute {local} is repeated"));
                }
                check_references(&value, entities.as_ref())?;
            }
            Token::ElementEnd { end: ElementEnd::Empty, .. } => _ = open.pop(),
            Token::ElementEnd { end: ElementEnd::Close(prefix, local), .. } => {
                let started = open.pop().filter(|own| *own == (prefix.as_str(), local.as_str()));
                started.ok_or_else(|| format!("end tag {local} has no start tag"))?;
            }
            Token::Text { text } => check_references(&text, entities.as_ref())?,
            Token::ProcessingInstruction { target, .. } if target.eq_ignore_ascii_case("xml") => {
                return Err("a declaration must come first".to_owned());
            }
            Token::DtdStart { external_id: Some(_), .. }
            | Token::EmptyDtd { external_id: Some(_), .. } => entities = None,
            Token::EntityDeclaration { name, .. } => {
                entities.iter().for_each(reserve_growth);
                entities.iter_mut().for_each(|known| _ = known.insert(name.as_str()));
            }
            _ => {}
        }
    }
    match open.pop() {
        Some((_, name)) => Err(format!("element {name} is not closed")),
        None if needs_element && !has_element => Err("a document needs an element".to_owned()),
        None => Ok(()),
    }
}

/// A full hash table moves to one of more than twice its capacity.
fn reserve_growth<T>(set: &HashSet<T>) {
    metering::reserve(3 * set.capacity() * size_of::<T>());
}

fn check_references(text: &str, entities: Option<&HashSet<&str>>) -> Result<(), String> {
    for (at, _) in text.match_indices('&') {
        match Stream::from(&text[at..]).consume_reference().map_err(|error| error.to_string())? {
            Reference::Entity(name) if entities.is_some_and(|known| !known.contains(name)) => {
                return Err(format!("entity {name} is not defined"));
            }
            _ => {}
        }
    }
    Ok(())
}
