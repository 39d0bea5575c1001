//! `to_tsvector` of text, and the functions that take vectors apart or change them.

use super::{Config, configurable, dictionary};
use crate::args::{array, each_text, mismatch, text, texts, tsvector};
use datum::search::{Lexeme, Position, WEIGHT_LETTERS, weight_of};
use datum::{Datum, SqlType, TsVector};
use expr::registry::Registry;
use expr::{EvalContext, EvalResult, Invocation, Result};
use sql_error::{SqlError, sqlstate};
use std::collections::{HashMap, HashSet};

/// Of one lexeme in a parsed text; one less than a literal can have.
const POSITIONS_MAX: usize = 255;

/// More than fit into a vector.
const LEXEMES_MAX: usize = 1 << 18;

pub(super) fn register(r: &mut Registry) {
    configurable(r, "to_tsvector(text) tsvector", |args, call| {
        let (config, args) = Config::of_call(args, call)?;
        to_tsvector(&config, &[text(args, 0)?], call.ctx)
    });
    r.operator("tsvector || tsvector tsvector", concatenate);
    r.operator_function("tsvector_concat(tsvector, tsvector) tsvector", "||");
    r.strict("length(tsvector) int4", |args, _| {
        Ok(Datum::Int4(tsvector(args, 0)?.lexemes().count() as i32))
    });
    r.strict("strip(tsvector) tsvector", |args, _| {
        vector(tsvector(args, 0)?.lexemes().map(|lexeme| (lexeme.word, None)))
    });
    r.strict("setweight(tsvector, \"char\") tsvector", set_weight);
    r.strict("setweight(tsvector, \"char\", text[]) tsvector", set_weight);
    for signature in ["ts_delete(tsvector, text) tsvector", "ts_delete(tsvector, text[]) tsvector"]
    {
        r.strict(signature, |args, _| {
            let deleted = words(&args[1]);
            vector(occurrences(args, 0)?.filter(|(word, _)| !deleted.contains(word)))
        });
    }
    r.strict("ts_filter(tsvector, \"char\"[]) tsvector", |args, _| {
        let kept = array(args, 1)?.items.iter().map(weight).collect::<Result<HashSet<_>>>()?;
        vector(
            occurrences(args, 0)?
                .filter(|(_, own)| own.is_some_and(|own| kept.contains(&own.weight))),
        )
    });
    r.strict("tsvector_to_array(tsvector) text[]", |args, _| {
        Ok(texts(tsvector(args, 0)?.lexemes().map(|lexeme| lexeme.word)))
    });
    r.strict("array_to_tsvector(text[]) tsvector", |args, _| {
        let words = array(args, 0)?.items.iter().map(|item| match item.as_str() {
            None => Err(SqlError::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                "lexeme array may not contain nulls",
            )),
            Some("") => Err(SqlError::new(
                sqlstate::ZERO_LENGTH_CHARACTER_STRING,
                "lexeme array may not contain empty strings",
            )),
            Some(word) => Ok((word, None)),
        });
        vector(words.collect::<Result<Vec<_>>>()?)
    });
    r.set_of(
        "unnest(tsvector) record",
        "lexeme text, positions int2[], weights text[]",
        |args, _| Ok(tsvector(args, 0)?.lexemes().map(unnested).collect()),
    );
}

/// The vector of several texts, whose positions run on from one to the next.
///
/// # Errors
/// 54000 if the vector is too long.
pub(crate) fn to_tsvector(config: &Config, texts: &[&str], ctx: &EvalContext<'_>) -> EvalResult {
    let mut builder = VectorBuilder::default();
    for text in texts {
        builder.add(config, text, ctx)?;
    }
    builder.finish()
}

#[derive(Default)]
pub(super) struct VectorBuilder {
    lexemes: HashMap<String, Vec<Position>>,
    /// The last position that is taken.
    at: usize,
}

impl VectorBuilder {
    /// Returns whether the text had a lexeme.
    pub fn add(&mut self, config: &Config, text: &str, ctx: &EvalContext<'_>) -> Result<bool> {
        let mut has_lexeme = false;
        dictionary::lexemes(config, text, ctx, |lexeme| {
            self.at += 1;
            let Some(lexeme) = lexeme else { return Ok(()) };
            metering::reserve(3 * self.lexemes.capacity() * size_of::<(String, Vec<Position>)>());
            if self.lexemes.len() > LEXEMES_MAX {
                return Err(SqlError::new(
                    sqlstate::PROGRAM_LIMIT_EXCEEDED,
                    "string is too long for tsvector",
                ));
            }
            has_lexeme = true;
            let (positions, next) =
                (self.lexemes.entry(lexeme).or_default(), Position::new(self.at, 0));
            if positions.len() < POSITIONS_MAX && positions.last() != Some(&next) {
                positions.push(next);
            }
            Ok(())
        })?;
        Ok(has_lexeme)
    }

    pub fn skip_position(&mut self) {
        self.at += 1;
    }

    pub fn finish(self) -> EvalResult {
        vector(
            self.lexemes
                .iter()
                .flat_map(|(word, all)| all.iter().map(|own| (word.as_str(), Some(*own)))),
        )
    }
}

fn vector<'a>(occurrences: impl IntoIterator<Item = (&'a str, Option<Position>)>) -> EvalResult {
    Ok(TsVector::new(occurrences)?.into())
}

fn occurrences(
    args: &[Datum],
    index: usize,
) -> Result<impl Iterator<Item = (&str, Option<Position>)>> {
    Ok(tsvector(args, index)?.lexemes().flat_map(Lexeme::occurrences))
}

/// The positions of the second vector continue after the last of the first.
fn concatenate(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let last = occurrences(args, 0)?.filter_map(|(_, own)| Some(own?.at)).max().unwrap_or(0);
    let shifted = |own: Position| Position::new((own.at + last).into(), own.weight);
    vector(
        occurrences(args, 0)?
            .chain(occurrences(args, 1)?.map(|(word, own)| (word, own.map(shifted)))),
    )
}

fn set_weight(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    let (weight, only) = (weight(&args[1])?, args.get(2).map(words));
    vector(occurrences(args, 0)?.map(|(word, position)| match &only {
        Some(only) if !only.contains(word) => (word, position),
        _ => (word, position.map(|own| Position { weight, ..own })),
    }))
}

fn words(value: &Datum) -> HashSet<&str> {
    each_text(value).collect()
}

fn weight(value: &Datum) -> Result<u8> {
    match *value {
        Datum::Char(byte) => weight_of(byte.into()).ok_or_else(|| {
            SqlError::invalid_parameter(format!("unrecognized weight: \"{}\"", byte.escape_ascii()))
        }),
        Datum::Null => Err(SqlError::new(
            sqlstate::NULL_VALUE_NOT_ALLOWED,
            "weight array may not contain nulls",
        )),
        _ => mismatch(std::slice::from_ref(value)),
    }
}

fn unnested(lexeme: Lexeme<'_>) -> Vec<Datum> {
    if lexeme.is_stripped() {
        return vec![lexeme.word.into(), Datum::Null, Datum::Null];
    }
    let positions = lexeme.positions().map(|own| Datum::Int2(own.at as i16)).collect();
    let weights = lexeme.positions().map(|own| WEIGHT_LETTERS[usize::from(own.weight)].to_string());
    vec![lexeme.word.into(), Datum::array(SqlType::Int2, positions), texts(weights)]
}
