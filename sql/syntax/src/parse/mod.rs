//! Text into statements: a recursive-descent parser of PostgreSQL's grammar.
//!
//! ```text
//! cursor.rs    Parser: looking, expecting, errors, names, lists
//! types.rs     type names                     expr.rs       expressions, by precedence
//! call.rs      functions and SQL's own call syntax
//! sql_json.rs  SQL/JSON syntax                xml.rs        XMLELEMENT and its kind
//! unnamed.rs   aliases for subqueries without one
//! query.rs     SELECT, VALUES, WITH, FROM     dml.rs        INSERT, UPDATE, DELETE
//! statement.rs which statement it is          session.rs    transactions, settings, cursors
//! utility.rs   COPY, VACUUM, EXPLAIN, ...
//! create.rs    CREATE                         alter.rs      ALTER
//! drop.rs      DROP                           comment.rs    COMMENT ON
//! constraints.rs  constraints of columns and tables
//! grant.rs     privileges                     jobs.rs       BACKUP, RESTORE, CANCEL JOB
//! routines.rs  functions, CALL, DO            triggers.rs   triggers and policies
//! partitions.rs  partition keys and bounds    statistics.rs  statistics objects
//! role.rs      roles
//! ```
//!
//! Each node carries its position; the binder's errors need them, and no general SQL parser keeps
//! those of operators and function names. Nesting is bounded by [`NESTING_MAX`]: deeper text is
//! 54001, never a crash.

mod alter;
mod call;
mod collations;
mod comment;
mod constraints;
mod create;
mod cursor;
mod defined_types;
mod dml;
mod drop;
mod event_triggers;
mod expr;
mod grant;
mod jobs;
mod merge;
mod operators;
pub(crate) mod options;
mod partitions;
mod query;
mod replication;
mod role;
pub(crate) mod routines;
mod session;
mod sql_json;
mod statement;
mod statistics;
mod text_search;
mod triggers;
mod types;
mod unnamed;
pub(crate) mod utility;
mod xml;

use crate::ast::{Statement, Stmt};
use crate::error::{Interrupt, Result};
use crate::fingerprint::Fingerprint;
use crate::hint_comment;
use crate::lexer::{Tok, tokenize, tokenize_interruptible};
use cursor::Parser;
use options::TableOptionRules;
use std::sync::Arc;

/// How deep expressions and queries may nest.
pub const NESTING_MAX: usize = 1000;

/// All statements of a query string. Positions of errors count in the whole string.
///
/// An empty statement (`;;`) is left out; a string of nothing else gives an empty list.
pub fn parse(sql: &str, rules: TableOptionRules) -> Result<Vec<Statement>> {
    parse_interruptible(sql, rules, &|| Ok(()))
}

/// As [`parse`], for text that may be long.
pub fn parse_interruptible(
    sql: &str,
    rules: TableOptionRules,
    interrupt: Interrupt<'_>,
) -> Result<Vec<Statement>> {
    let tokens = tokenize_interruptible(sql, interrupt)?;
    let mut parser = Parser::new(sql, &tokens, rules, interrupt);
    let mut statements = Vec::new();
    loop {
        while parser.accept(&Tok::Semicolon) {}
        if parser.peek() == &Tok::End {
            return Ok(statements);
        }
        statements.push(parser.nested_statement()?);
        if !matches!(parser.peek(), Tok::Semicolon | Tok::End) {
            return Err(parser.unexpected());
        }
    }
}

/// Exactly one statement, or the empty one: what Parse and PREPARE take.
pub fn parse_one(sql: &str, rules: TableOptionRules) -> Result<Statement> {
    let mut statements = parse(sql, rules)?;
    match statements.len() {
        0 => Ok(Statement {
            text: sql.into(),
            offset: 0,
            fingerprint: Fingerprint::default(),
            ast: Arc::new(Stmt::Empty),
            as_of: None,
            scope: None,
            ignored: Vec::new(),
            hints: None,
        }),
        1 => Ok(statements.remove(0)),
        _ => Err(sql_error::SqlError::syntax(
            "cannot insert multiple commands into a prepared statement",
        )),
    }
}

/// The statements of `BEGIN ATOMIC ... END`. `RETURN expression` becomes a SELECT.
pub fn parse_standard_body(sql: &str, rules: TableOptionRules) -> Result<Vec<Statement>> {
    let tokens = tokenize(sql)?;
    Parser::new(sql, &tokens, rules, &|| Ok(()))
        .standard_body(|p| p.statement_with_text(Parser::body_statement))
}

/// An expression alone: a default, a check.
pub fn parse_expr(sql: &str) -> Result<crate::ast::Expr> {
    let tokens = tokenize(sql)?;
    let mut parser = Parser::new(sql, &tokens, TableOptionRules::NONE, &|| Ok(()));
    let expr = parser.expr()?;
    match parser.peek() {
        Tok::End => Ok(expr),
        _ => Err(parser.unexpected()),
    }
}

/// A type's name alone, as `regtype` takes it.
pub fn parse_type_name(text: &str) -> Option<crate::ast::TypeName> {
    let tokens = tokenize(text).ok()?;
    let mut parser = Parser::new(text, &tokens, TableOptionRules::NONE, &|| Ok(()));
    parser.type_name().ok().filter(|_| parser.peek() == &Tok::End)
}

/// The parts of `schema."Name"`, folded as in a statement; `None` if it is not a name.
pub fn identifiers(text: &str) -> Option<Vec<String>> {
    let tokens = tokenize(text).ok()?;
    let mut parts = Vec::new();
    for (i, token) in tokens.iter().enumerate() {
        match (&token.tok, i % 2) {
            (Tok::Word(name) | Tok::Quoted(name), 0) => parts.push(name.clone()),
            (Tok::Dot, 1) => {}
            (Tok::End, 1) => return Some(parts),
            _ => return None,
        }
    }
    None
}

impl Parser<'_> {
    fn nested_statement(&mut self) -> Result<Statement> {
        self.statement_with_text(Self::statement)
    }

    /// A statement with its own text; positions inside count from its start.
    fn statement_with_text(
        &mut self,
        statement: fn(&mut Self) -> Result<Stmt>,
    ) -> Result<Statement> {
        let outer = self.base;
        let (first, start) = (self.at, self.token().start);
        let leading = hint_comment::find(self.sql, self.tokens, first..first);
        let start = leading.map_or(start, |comment| comment.start);
        self.base = start;
        let outer_as_of = self.as_of.take();
        let ignored_before = self.ignored.len();
        let mut ast = self.nested(statement)?;
        let as_of = std::mem::replace(&mut self.as_of, outer_as_of);
        self.base = outer;
        let found = hint_comment::find(self.sql, self.tokens, first..self.at);
        let end = self.previous_end().max(found.as_ref().map_or(0, |comment| comment.end));
        let comment = found.map(|comment| &self.sql[comment]);
        let hints: Option<Arc<str>> = comment.map(|comment| hint_comment::content(comment).into());
        if let (Stmt::Prepare { statement, .. }, Some(comment)) = (&mut ast, comment)
            && statement.hints.is_none()
        {
            // At the end of its text, the comment moves no position.
            statement.text = format!("{} {comment}", statement.text).into();
            statement.hints.clone_from(&hints);
        }
        Ok(Statement {
            text: self.sql[start..end].into(),
            hints,
            offset: self.positions.of(start) - 1,
            fingerprint: Fingerprint::of(self.sql, &self.tokens[first..self.at]),
            ast: Arc::new(ast),
            scope: None,
            as_of,
            ignored: self.ignored.split_off(ignored_before),
        })
    }
}
