//! The values of text search: `tsvector`, `tsquery`, and what configurations and dictionaries consist of.
//!
//! Splitting text into words, stemming and matching are in `expr`.
//! <https://www.postgresql.org/docs/15/datatype-textsearch.html>

mod builder;
mod config;
mod definition;
mod literal;
mod query;
mod token;
mod vector;

pub use builder::QueryBuilder;
pub use config::{Config, Dictionary};
pub use definition::{Definition, Lexizer, Mapping, Template};
pub use literal::parse_query_with;
pub use query::{Node, Operator, Term, TsQuery, checksum};
pub use token::TokenKind;
pub use vector::{Lexeme, Position, TsVector};

/// The longest lexeme.
pub const WORD_BYTES_MAX: usize = 2046;

/// The lexemes of one vector or query together.
const TOTAL_BYTES_MAX: usize = (1 << 20) - 1;

/// The letter of each weight, from 0 to 3.
pub const WEIGHT_LETTERS: [char; 4] = ['D', 'C', 'B', 'A'];

/// The weight with this letter, in either case.
pub fn weight_of(letter: char) -> Option<u8> {
    (0..).zip(WEIGHT_LETTERS).find(|(_, own)| own.eq_ignore_ascii_case(&letter)).map(|(at, _)| at)
}
