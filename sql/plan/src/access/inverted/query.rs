//! The terms that a row must have to satisfy an operator, once the operator's value is known.

use super::terms::{self, trigram_term};
use super::{Interval, Match, Postings, TermKeys, TermQuery, jsonb, jsonpath};
use crate::access::spans::{Fit, fit};
use crate::keys::compares_exactly;
use catalog::index_method::TermClass;
use core_domain::TableId;
use datum::search::{Node, Operator};
use datum::{Datum, SqlType};
use expr::{EvalContext, Result, trigram};

/// Similarities are compared in single precision.
const SIMILARITY_ROUNDING: f64 = 1e-6;

/// Whether terms of this class can narrow `key <operator> value`.
pub fn serves(class: TermClass, operator: &str, key: &SqlType, value: &SqlType) -> bool {
    match class {
        TermClass::Scalar => {
            matches!(operator, "=" | "<" | "<=" | ">" | ">=") && compares_exactly(value, key)
        }
        TermClass::Array => matches!(operator, "@>" | "<@" | "&&" | "=") && value == key,
        TermClass::Jsonb | TermClass::JsonbPaths if *value == SqlType::Jsonpath => {
            matches!(operator, "@?" | "@@")
        }
        TermClass::Jsonb | TermClass::Hstore => matches!(operator, "@>" | "?" | "?|" | "?&"),
        TermClass::JsonbPaths => operator == "@>",
        TermClass::Lexemes => matches!(operator, "@@" | "@@@"),
        TermClass::Trigrams => {
            matches!(operator, "~~" | "~~*" | "~" | "~*" | "=" | "%" | "%>" | "%>>")
        }
        TermClass::Interval if matches!(key, SqlType::Range(_) | SqlType::Multirange(_)) => {
            // A network has other positions by itself than as the bound of a range.
            matches!(operator, "&&" | "@>" | "<@" | "=")
                && !matches!(value, SqlType::Inet | SqlType::Cidr)
        }
        TermClass::Interval => matches!(operator, "&&" | "<<" | "<<=" | ">>" | ">>=" | "="),
        TermClass::Opaque | TermClass::Distance(_) => false,
    }
}

impl Match {
    /// The rows that may match if its `value` is this.
    ///
    /// # Errors
    /// 57014 if the statement is cancelled.
    pub fn query(
        &self,
        table: TableId,
        value: &Datum,
        eval: &EvalContext<'_>,
    ) -> Result<TermQuery> {
        let keys = TermKeys::new(table, self.index, self.key as u8);
        match value {
            Datum::Array(list) if self.is_list => {
                let each = list.items.iter().map(|item| self.query_for(item, &keys, eval));
                Ok(TermQuery::any(each.collect::<Result<Vec<_>>>()?))
            }
            _ => self.query_for(value, &keys, eval),
        }
    }

    fn query_for(
        &self,
        value: &Datum,
        keys: &TermKeys,
        eval: &EvalContext<'_>,
    ) -> Result<TermQuery> {
        eval.charge_for(std::slice::from_ref(value))?;
        Ok(match (self.class, value) {
            (_, Datum::Null) => TermQuery::NOTHING,
            (TermClass::Scalar, _) => self.scalar(value, keys, eval)?,
            (TermClass::Array, Datum::Array(array)) => self.array(&array.items, keys)?,
            (TermClass::Jsonb | TermClass::JsonbPaths, Datum::Jsonb(wanted)) => {
                jsonb::containing(wanted, keys)?
            }
            (TermClass::Jsonb | TermClass::JsonbPaths, Datum::Jsonpath(path)) => {
                jsonpath::query(self.operator, path, keys, eval)?
            }
            (TermClass::Hstore, Datum::Hstore(pairs)) => TermQuery::all(
                pairs.iter().map(|(name, value)| keys.term(&terms::pair(name, value))),
            ),
            (TermClass::Jsonb | TermClass::Hstore, Datum::Text(name)) => {
                keys.term(&terms::key(name))
            }
            (TermClass::Jsonb | TermClass::Hstore, Datum::Array(names)) => {
                let each = names
                    .items
                    .iter()
                    .filter_map(Datum::as_str)
                    .map(|name| keys.term(&terms::key(name)));
                if self.operator == "?|" { TermQuery::any(each) } else { TermQuery::all(each) }
            }
            (TermClass::Lexemes, Datum::Tsquery(query)) => {
                query.root().map_or(TermQuery::NOTHING, |root| lexemes(root, false, keys))
            }
            (TermClass::Trigrams, Datum::Text(text) | Datum::Citext(text)) => {
                self.trigrams(text, keys, eval)?
            }
            (TermClass::Interval, _) => self.interval(value, keys),
            _ => TermQuery::EVERYTHING,
        })
    }

    fn scalar(&self, value: &Datum, keys: &TermKeys, eval: &EvalContext<'_>) -> Result<TermQuery> {
        let Some(Fit::Exact(value)) = fit(value.clone(), &self.key_type, eval) else {
            return Ok(TermQuery::EVERYTHING);
        };
        let term = terms::scalar(&value, &self.key_type)?;
        let span = match self.operator {
            "=" => return Ok(keys.term(&term)),
            "<" | "<=" => keys.between(&[], &term),
            _ => keys.between(&term, &[]),
        };
        Ok(TermQuery { postings: Postings::Between(span), is_exact: false })
    }

    fn array(&self, items: &[Datum], keys: &TermKeys) -> Result<TermQuery> {
        let each = terms::elements(items, &self.key_type)?.into_iter().map(|term| keys.term(&term));
        let query = match self.operator {
            "@>" if items.iter().any(Datum::is_null) => TermQuery::NOTHING,
            "@>" => TermQuery::all(each),
            "&&" => TermQuery::any(each),
            "=" if !items.is_empty() => TermQuery::all(each).inexact(),
            _ => TermQuery::any(each.chain([keys.term(&[])])).inexact(),
        };
        // Terms leave out the padding of char(n).
        let element = self.key_type.element_type();
        Ok(query.exact_if(element.is_some_and(|ty| ty != SqlType::Bpchar && !ty.is_record())))
    }

    fn trigrams(&self, text: &str, keys: &TermKeys, eval: &EvalContext<'_>) -> Result<TermQuery> {
        let mut trigrams = match self.operator {
            "~~" | "~~*" => trigram::of_like_pattern(text),
            "~" | "~*" => trigram::of_like_pattern(&regex_as_like(text).unwrap_or_default()),
            _ => trigram::of_text(text),
        };
        if self.operator.starts_with('~') {
            // Some collations fold a capital sigma by its place in the word.
            trigrams.retain(|trigram| !trigram.iter().any(|c| matches!(c, 'σ' | 'ς')));
        }
        let each = trigrams.iter().map(|trigram| keys.term(&trigram_term(trigram)));
        if !self.operator.starts_with('%') {
            return Ok(TermQuery::all(each).inexact());
        }
        // No kind of similarity exceeds the share of the value's trigrams that a row has.
        let share = trigram::threshold(self.operator, eval)? - SIMILARITY_ROUNDING;
        if share <= 0.0 {
            return Ok(TermQuery::EVERYTHING);
        }
        let needed = ((share * trigrams.len() as f64).ceil() as usize).max(1);
        let postings = Postings::AtLeast(needed, each.map(|term| term.postings).collect());
        Ok(TermQuery { postings, is_exact: false })
    }

    fn interval(&self, value: &Datum, keys: &TermKeys) -> TermQuery {
        let empty = keys.term(&[]).inexact();
        let Some(interval) = Interval::of(value) else {
            return if self.operator == "@>" { TermQuery::EVERYTHING } else { empty };
        };
        let overlapping =
            TermQuery { postings: Postings::Spans(interval.overlapping(keys)), is_exact: false };
        match self.operator {
            "=" => keys.term(&interval.term()).inexact(),
            "<@" => TermQuery::any([overlapping, empty]),
            _ => overlapping,
        }
    }
}

/// Entries have neither positions nor weights. Within a phrase, `!a` does not say that a row lacks `a`.
fn lexemes(node: &Node, in_phrase: bool, keys: &TermKeys) -> TermQuery {
    let of = |part: &Node, in_phrase| crate::stack::with_stack(|| lexemes(part, in_phrase, keys));
    match node {
        Node::Term(term) => {
            let word = term.word.as_bytes();
            let query = if term.is_prefix { keys.starting_with(word) } else { keys.term(word) };
            query.exact_if(term.weights == 0)
        }
        Node::Not(_) => TermQuery::EVERYTHING,
        Node::Binary(Operator::Or, a, b) => TermQuery::any([of(a, in_phrase), of(b, in_phrase)]),
        Node::Binary(Operator::Phrase(_), a, b) => {
            TermQuery::all([of(a, true), of(b, true)]).inexact()
        }
        Node::Binary(Operator::And, a, b) => match (&**a, &**b) {
            (kept, Node::Not(unwanted)) | (Node::Not(unwanted), kept) if !in_phrase => {
                of(kept, false).except(of(unwanted, false))
            }
            _ => TermQuery::all([of(a, in_phrase), of(b, in_phrase)]),
        },
    }
}

/// A LIKE pattern that matches at least what `regex` does. `None` if that has groups, alternatives, classes or escapes.
fn regex_as_like(regex: &str) -> Option<String> {
    let mut pattern = String::from("%");
    for c in regex.chars() {
        match c {
            '(' | '|' | '[' | '{' | '\\' => return None,
            '*' if pattern.len() == 1 => return None,
            '*' | '?' => {
                pattern.pop();
                pattern.push('%');
            }
            _ => pattern.push(if c.is_ascii_alphanumeric() { c } else { '%' }),
        }
    }
    Some(pattern + "%")
}
