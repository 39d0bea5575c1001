//! Inverted indexes: a row has one entry for each *term* of its value, such as an array's elements.
//!
//! ```text
//! keys.rs        terms as keys
//! terms.rs       the terms of a stored value
//! jsonb.rs       the terms of jsonb, in values and queries
//! interval.rs    the same for ranges and networks
//! jsonpath.rs    the terms that a jsonpath requires
//! query.rs       the terms that a row must have to satisfy an operator
//! postings.rs    such requirements as unions and intersections
//! ```
//!
//! `tags @> $1` is planned as a [`Match`]. When `$1` is `{a,b}`, it becomes the intersection of the rows with the term
//! `a` and those with the term `b`. If terms cannot decide a condition, the scan rechecks the rows that they find.

mod interval;
mod jsonb;
mod jsonpath;
mod keys;
mod postings;
mod query;
mod terms;

pub use interval::Interval;
pub use keys::{TermKeys, fingerprint, row_suffix};
pub use postings::{Postings, TermQuery};
pub use query::serves;
pub use terms::terms_of;

use catalog::IndexId;
use catalog::index_method::TermClass;
use datum::SqlType;
use expr::Expr;

/// Finds exactly the rows that satisfy `search`, in the order of their keys.
#[derive(Clone, Debug)]
pub struct InvertedScan {
    pub search: Search,
    /// Only columns of the row key are read, so a row is fetched only to recheck it.
    pub covering: bool,
}

/// A condition that inverted indexes answer. Its parts may use different indexes.
#[derive(Clone, Debug)]
pub enum Search {
    Match(Box<Match>),
    All(Vec<Search>),
    Any(Vec<Search>),
}

/// `key <operator> value`.
#[derive(Clone, Debug)]
pub struct Match {
    /// An inverted index, or for `=` an ordered one on a single column that is not unique.
    pub index: IndexId,
    /// The key's position in the index.
    pub key: usize,
    pub class: TermClass,
    pub key_type: SqlType,
    /// As it is written with the key on its left.
    pub operator: &'static str,
    /// A key expression, as in a `KeyRange`.
    pub value: Expr,
    /// `value` is the array of `<operator> ANY (...)`.
    pub is_list: bool,
    /// The condition over the table's row, in which the column `TableDescriptor::first_expression` stands for `value`.
    pub test: Expr,
    /// That of a partial index.
    pub predicate: Option<Expr>,
    /// The key is an expression.
    pub is_computed: bool,
}

impl Search {
    pub fn matches(&self) -> Vec<&Match> {
        match self {
            Search::Match(own) => vec![own],
            Search::All(parts) | Search::Any(parts) => {
                parts.iter().flat_map(Search::matches).collect()
            }
        }
    }

    pub fn values_mut(&mut self) -> Vec<&mut Expr> {
        match self {
            Search::Match(own) => vec![&mut own.value],
            Search::All(parts) | Search::Any(parts) => {
                parts.iter_mut().flat_map(Search::values_mut).collect()
            }
        }
    }
}
