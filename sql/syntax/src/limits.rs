//! How large a statement may be. Each limit lies above what ORMs and dump files send, and bounds the memory, stack or
//! time that planning takes. docs/reference/limits.md lists them. How far binding may expand a statement is `expr::Resolver::grow`.

use crate::error::Result;
use sql_error::{SqlError, sqlstate};

/// Tokens in one query string. A literal is one token, however long.
const TOKENS_MAX: usize = 5_000_000;

/// Items of a comma-separated list, or terms of one AND or OR.
const LIST_ITEMS_MAX: usize = 1_000_000;

/// Entries of a select list, RETURNING, ROW, VALUES row, GROUP BY or ORDER BY: PostgreSQL's limit.
const COLUMNS_MAX: usize = 1664;

/// Columns of all the tables that one FROM clause joins: PostgreSQL's limit.
const JOIN_COLUMNS_MAX: usize = 32_767;

/// Subqueries in one clause. Each adds a column to the rows below it.
const SUBQUERIES_MAX: usize = COLUMNS_MAX;

/// Operators on top of each other in a plan, with its views and WITH queries expanded. Executors recurse this deep.
const PLAN_DEPTH_MAX: usize = 4000;

fn check(count: usize, max: usize, sqlstate: &'static str, what: &str, unit: &str) -> Result<()> {
    match count > max {
        true => Err(SqlError::new(sqlstate, format!("{what} can have at most {max} {unit}"))),
        false => Ok(()),
    }
}

pub(crate) fn check_tokens(count: usize) -> Result<()> {
    check(count, TOKENS_MAX, sqlstate::PROGRAM_LIMIT_EXCEEDED, "a query string", "tokens").map_err(
        |error| error.with_hint("Send the statements one by one, or load the rows with COPY."),
    )
}

pub(crate) fn check_list(count: usize) -> Result<()> {
    check(count, LIST_ITEMS_MAX, sqlstate::PROGRAM_LIMIT_EXCEEDED, "lists", "items")
}

/// `what` is plural: "target lists".
pub fn check_columns(what: &str, count: usize) -> Result<()> {
    check(count, COLUMNS_MAX, sqlstate::TOO_MANY_COLUMNS, what, "entries")
}

pub fn check_join_columns(count: usize) -> Result<()> {
    check(count, JOIN_COLUMNS_MAX, sqlstate::PROGRAM_LIMIT_EXCEEDED, "joins", "columns")
}

pub fn check_subqueries(count: usize) -> Result<()> {
    check(count, SUBQUERIES_MAX, sqlstate::STATEMENT_TOO_COMPLEX, "a clause", "subqueries")
}

pub fn check_plan_depth(depth: usize) -> Result<()> {
    check(depth, PLAN_DEPTH_MAX, sqlstate::STATEMENT_TOO_COMPLEX, "a plan", "levels").map_err(
        |error| error.with_hint("Simplify the statement: its views or queries nest too deep."),
    )
}
