//! `ts_headline`: its options, and the excerpts of a document with the query's words marked.
//! <https://www.postgresql.org/docs/15/textsearch-controls.html#TEXTSEARCH-HEADLINE>

use super::dictionary::recognize;
use super::excerpt::{Excerpts, Limits, Token};
use super::tokenizer::tokenize;
use super::{Config, TokenKind, configurable, json};
use crate::args::{int4, text_or, tsquery};
use datum::search::Position;
use datum::{Datum, SqlType, TsQuery};
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::work::STEP;
use expr::{EvalContext, Result};
use sql_error::{SqlError, sqlstate};

pub(super) fn register(r: &mut Registry) {
    for ty in ["text", "json", "jsonb"] {
        for options in ["", ", text"] {
            configurable(
                r,
                format!("ts_headline({ty}, tsquery{options}) {ty}").leak(),
                |args, call| {
                    let (config, args) = Config::of_call(args, call)?;
                    let (query, options) =
                        (tsquery(args, 1)?, Options::parse(text_or(args, 2, "")?, call)?);
                    let of_text = |text: &str| {
                        headline(
                            &tokens(&config, text, query, call.ctx)?,
                            query,
                            &options,
                            call.ctx,
                        )
                    };
                    match &args[0] {
                        Datum::Text(text) => Ok(of_text(text)?.into()),
                        document => json::map_strings(document, call.ctx, of_text),
                    }
                },
            );
        }
    }
}

fn tokens<'a>(
    config: &Config,
    text: &'a str,
    query: &TsQuery,
    ctx: &EvalContext<'_>,
) -> Result<Vec<Token<'a>>> {
    let terms: Vec<_> = query.terms().collect();
    let (mut tokens, mut at) = (Vec::new(), 0);
    tokenize(text, ctx, |kind, text| {
        ctx.charge(STEP * terms.len())?;
        let lexeme = recognize(config, kind, text);
        at = Position::MAX.min(at + u16::from(lexeme.is_some()));
        let hit = lexeme
            .flatten()
            .filter(|lexeme| terms.iter().any(|term| term.names(lexeme.as_bytes())));
        tokens.push(Token { kind, text, at, hit });
        check_bytes(size_of_val(&tokens[..]))
    })?;
    Ok(tokens)
}

fn headline(
    tokens: &[Token<'_>],
    query: &TsQuery,
    options: &Options,
    ctx: &EvalContext<'_>,
) -> Result<String> {
    let shown = match options.highlights_all && options.limits.fragments_max == 0 {
        true => vec![true; tokens.len()],
        false => Excerpts { tokens, limits: options.limits, ctx }.choose(query)?,
    };
    let (mut out, mut previous) = (String::new(), None);
    for (index, token) in tokens.iter().enumerate().filter(|(index, _)| shown[*index]) {
        if previous.replace(index).is_some_and(|previous| previous + 1 < index) {
            out.push_str(&options.delimiter);
        }
        match token.kind {
            TokenKind::Tag if !options.highlights_all => out.push(' '),
            kind if kind.is_compound() => {}
            _ if token.hit.is_some() => out.extend([&*options.start, token.text, &*options.stop]),
            _ => out.push_str(token.text),
        }
        check_bytes(out.len())?;
    }
    Ok(out)
}

struct Options {
    limits: Limits,
    highlights_all: bool,
    start: String,
    stop: String,
    delimiter: String,
}

impl Options {
    fn parse(list: &str, call: &expr::Invocation<'_>) -> Result<Self> {
        let has_minimal_covers = !call.bound.gives_released_result;
        let mut own = Self {
            limits: Limits {
                words_min: 15,
                words_max: 35,
                short_bytes_max: 3,
                fragments_max: 0,
                has_minimal_covers,
            },
            highlights_all: false,
            start: "<b>".to_owned(),
            stop: "</b>".to_owned(),
            delimiter: " ... ".to_owned(),
        };
        let mut rest = list.trim_start_matches(is_separator);
        while !rest.is_empty() {
            let (name, value) = next_option(&mut rest).ok_or_else(|| {
                SqlError::new(
                    sqlstate::SYNTAX_ERROR,
                    format!("invalid parameter list format: \"{list}\""),
                )
            })?;
            own.set(name, value, call.ctx)?;
        }
        let problem = match own.limits {
            _ if own.highlights_all => return Ok(own),
            Limits { words_min, words_max, .. } if words_min >= words_max => {
                "MinWords should be less than MaxWords"
            }
            Limits { words_min: ..=0, .. } => "MinWords should be positive",
            Limits { short_bytes_max: ..0, .. } => "ShortWord should be >= 0",
            Limits { fragments_max: ..0, .. } => "MaxFragments should be >= 0",
            _ => return Ok(own),
        };
        Err(SqlError::invalid_parameter(problem))
    }

    fn set(&mut self, name: &str, value: String, ctx: &EvalContext<'_>) -> Result<()> {
        let number = || int4(&[datum::text::parse(&SqlType::Int4.into(), &value, ctx.types)?], 0);
        match &*name.to_ascii_lowercase() {
            "minwords" => self.limits.words_min = number()?,
            "maxwords" => self.limits.words_max = number()?,
            "shortword" => self.limits.short_bytes_max = number()?,
            "maxfragments" => self.limits.fragments_max = number()?,
            "startsel" => self.start = value,
            "stopsel" => self.stop = value,
            "fragmentdelimiter" => self.delimiter = value,
            "highlightall" => {
                self.highlights_all =
                    matches!(&*value.to_ascii_lowercase(), "1" | "on" | "true" | "t" | "y" | "yes");
            }
            _ => {
                return Err(SqlError::invalid_parameter(format!(
                    "unrecognized headline parameter: \"{name}\""
                )));
            }
        }
        Ok(())
    }
}

fn is_separator(c: char) -> bool {
    c == ',' || c.is_ascii_whitespace()
}

/// `name = value`, where the value may be in single or double quotes.
fn next_option<'a>(rest: &mut &'a str) -> Option<(&'a str, String)> {
    let (name, text) = rest.split_once('=')?;
    let text = text.trim_ascii_start();
    let mut chars = text[usize::from(text.starts_with("E'"))..].chars();
    let mut value = String::new();
    match chars.next()? {
        quote @ ('"' | '\'') => loop {
            let c = chars.next()?;
            if (c == quote || (c, quote) == ('\\', '\'')) && chars.as_str().starts_with(c) {
                chars.next();
            } else if c == quote {
                break;
            }
            value.push(c);
        },
        first => value
            .extend([first].into_iter().chain(chars.by_ref().take_while(|c| !is_separator(*c)))),
    }
    *rest = chars.as_str().trim_start_matches(is_separator);
    Some((name.trim_ascii_end().trim_matches('"'), value))
}
