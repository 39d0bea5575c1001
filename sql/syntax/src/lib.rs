//! SQL text in, syntax trees out, by PostgreSQL's grammar.
//!
//! `select a from t; commit` gives two [`Statement`]s, each with its own text, its tree and its fingerprint.
//!
//! ```text
//! parse/        the recursive-descent parser
//! ast/          the syntax tree, and `Statement`
//! fingerprint   identifies a statement apart from its literals
//! hint_comment  finds the comment with a statement's hints
//! lexer/        tokens, on top of sqlparser's tokenizer
//! variables     the names that a routine declares for its statements
//! options       clauses that plans hold as they were written
//! locks         lock modes
//! schema        clauses that descriptors store as they were written
//! limits        how large a statement may be
//! position      byte offsets as character positions
//! error         interrupts and warnings
//! ```
//!
//! Invariants: nothing here looks up a name, performs I/O or reads a clock. No text overflows the stack: nesting is bounded.

pub mod ast;
mod error;
mod fingerprint;
mod hint_comment;
mod lexer;
pub mod limits;
pub mod locks;
pub mod options;
mod parse;
mod position;
pub mod schema;
mod variables;

pub use ast::Statement;
pub use error::{Interrupt, Result, ignored_text};
pub use fingerprint::Fingerprint;
pub use lexer::{Tok, Token, tokenize};
pub use parse::options::{TableOptionRules, set_view_option};
pub use parse::routines::parallel_named;
pub use parse::utility::option_is_on;
pub use parse::{
    identifiers, parse, parse_expr, parse_interruptible, parse_one, parse_standard_body,
    parse_type_name,
};
pub use position::Positions;
pub use variables::{RoutineScope, VariableConflict, VariableName, VariableType, Variables};
