//! Text search. <https://www.postgresql.org/docs/15/textsearch.html>
//!
//! ```text
//!   "The fat rats" ─tokenizer─▶ The, fat, rats ─dictionary─▶ fat, rat ─vectors─▶ 'fat':2 'rat':3 ─┐ matching
//!   "fat & rats"   ─queries, with the same two steps for each operand──────────▶ 'fat' & 'rat'   ─┘ rank, headline
//! ```
//!
//! Rows and indexes store what the tokenizer and the dictionaries yield, so their output must not change.
//! There is one parser.

mod config;
mod dictionary;
mod excerpt;
mod headline;
mod inspect;
mod json;
mod matching;
mod queries;
mod rank;

mod tokenizer;
mod vectors;

pub(crate) use config::{Config, dictionary};
pub(crate) use vectors::to_tsvector;

use datum::search::TokenKind;
use expr::Kernel;
use expr::registry::Registry;

pub(crate) fn register(r: &mut Registry) {
    vectors::register(r);
    json::register(r);
    queries::register(r);
    matching::register(r);
    rank::register(r);
    headline::register(r);
    inspect::register(r);
}

/// Registers a function with and without a first argument of type `regconfig`. Its kernel calls [`Config::of_call`].
fn configurable(r: &mut Registry, signature: &'static str, kernel: Kernel) {
    r.strict(signature.replacen('(', "(regconfig, ", 1).leak(), kernel);
    expr::registry::reads_setting(r.strict(signature, kernel));
}
