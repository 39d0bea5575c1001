//! Text search. <https://www.postgresql.org/docs/15/textsearch.html>
//!
//! ```text
//!   "The fat rats" ─tokenizer─▶ The, fat, rats ─dictionary─▶ fat, rat ─vectors─▶ 'fat':2 'rat':3 ─┐ matching
//!   "fat & rats"   ─queries, with the same two steps for each operand──────────▶ 'fat' & 'rat'   ─┘ rank, headline
//! ```
//!
//! Rows and indexes store what the tokenizer and the dictionaries yield, so their output must not change.
//! There is one parser, and users cannot define configurations or dictionaries.

mod dictionary;
mod excerpt;
mod headline;
mod inspect;
mod json;
mod matching;
mod queries;
mod rank;
mod rewrite;
mod token;
mod tokenizer;
mod vectors;

pub(crate) use vectors::to_tsvector;

use datum::Datum;
use datum::search::Config;
use expr::registry::Registry;
use expr::{EvalContext, Kernel, Result};
use token::TokenKind;

/// The token types that `config` indexes, each with the oid of its dictionary.
pub(crate) fn token_dictionaries(config: Config) -> Vec<(i32, u32)> {
    TokenKind::ALL
        .iter()
        .filter_map(|kind| Some((kind.id(), kind.dictionary(config)?.oid())))
        .collect()
}

pub(crate) fn register(r: &mut Registry) {
    vectors::register(r);
    json::register(r);
    queries::register(r);
    rewrite::register(r);
    matching::register(r);
    rank::register(r);
    headline::register(r);
    inspect::register(r);
}

/// Registers a function with and without a first argument of type `regconfig`. Its kernel calls [`split_config`].
fn configurable(r: &mut Registry, signature: &'static str, kernel: Kernel) {
    r.strict(signature.replacen('(', "(regconfig, ", 1).leak(), kernel);
    expr::registry::reads_setting(r.strict(signature, kernel));
}

/// The configuration of a call, and its other arguments.
fn split_config<'a>(args: &'a [Datum], ctx: &EvalContext<'_>) -> Result<(Config, &'a [Datum])> {
    match args {
        [Datum::Oid(oid), rest @ ..] => Ok((Config::from_oid(*oid)?, rest)),
        _ => Ok((default_config(ctx)?, args)),
    }
}

fn default_config(ctx: &EvalContext<'_>) -> Result<Config> {
    Config::parse(&ctx.setting("default_text_search_config")?)
}
