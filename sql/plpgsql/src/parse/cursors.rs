//! OPEN, FETCH and MOVE, and the arguments of bound cursors.

use super::Parser;
use super::embedded::unknown_variable;
use super::tokens::syntax;
use crate::ast::{Action, CursorCall, Direction, Query, Sql, VariableId};
use datum::SqlType;
use executor::nested::Nested;
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::options::FetchDirection::{self, Absolute, Backward, First, Forward, Last, Relative};
use syntax::{Statement, Tok};

/// The DECLARE statement that opens a cursor for `query`. The session replaces the cursor's name.
pub(crate) fn declare_cursor(
    query: &Statement,
    scroll: Option<bool>,
    host: &dyn Nested,
) -> SqlResult<Statement> {
    let scroll = scroll.map_or("", |scrolls| if scrolls { "SCROLL " } else { "NO SCROLL " });
    match host.parse(&format!("DECLARE c {scroll}CURSOR FOR {}", query.text)) {
        Err(error) if error.sqlstate == sqlstate::SYNTAX_ERROR => {
            Err(SqlError::unsupported("a cursor for a statement other than SELECT"))
        }
        parsed => Ok(parsed?.remove(0)),
    }
}

impl Parser<'_> {
    /// Takes the next name if it is a cursor variable.
    pub(super) fn accept_cursor(&mut self) -> Option<VariableId> {
        let first = self.at;
        let name = self.dotted_name();
        let cursor =
            self.variable_named(&name).filter(|id| self.variables[*id].ty.ty == SqlType::Refcursor);
        if cursor.is_none() {
            self.at = first;
        }
        cursor
    }

    pub(super) fn cursor(&mut self) -> SqlResult<VariableId> {
        let name = self.target_name()?;
        let (id, parts) = self.resolve(&name).ok_or_else(|| unknown_variable(&name))?;
        if parts < name.len() || self.word() == "[" {
            return Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                "cursor variable must be a simple variable",
            ));
        }
        if self.variables[id].ty.ty != SqlType::Refcursor {
            let name = &self.variables[id].name;
            let message = format!("variable \"{name}\" must be of type cursor or refcursor");
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        }
        Ok(id)
    }

    pub(super) fn scroll(&mut self) -> SqlResult<Option<bool>> {
        if self.accept("no") {
            return self.expect("scroll").map(|()| Some(false));
        }
        Ok(self.accept("scroll").then_some(true))
    }

    pub(super) fn cursor_query(&mut self, scroll: Option<bool>) -> SqlResult<Sql> {
        let query = self.statement_until(";")?;
        Ok(Sql { statement: declare_cursor(&query.statement, scroll, self.host)?, ..query })
    }

    pub(super) fn open(&mut self) -> SqlResult<Action> {
        let cursor = self.cursor()?;
        if let Some(call) = self.cursor_call(cursor)? {
            return Ok(Action::OpenBound(call));
        }
        let scroll = self.scroll()?;
        self.expect("for")?;
        let query = match self.word() {
            "execute" => self.query(";")?,
            _ => Query::Static(self.cursor_query(scroll)?),
        };
        Ok(Action::Open { cursor, query, scroll })
    }

    /// Reads the arguments of a bound cursor. `None` if the variable is not bound.
    pub(super) fn cursor_call(&mut self, variable: VariableId) -> SqlResult<Option<CursorCall>> {
        let Some(cursor) = self.variables[variable].cursor.clone() else { return Ok(None) };
        let name = self.variables[variable].name.clone();
        let arguments = match (cursor.arguments.is_empty(), self.accept("(")) {
            (true, false) => Vec::new(),
            (false, true) => self.cursor_arguments(&name, &cursor.arguments)?,
            (true, true) => return Err(syntax(format!("cursor \"{name}\" has no arguments"))),
            (false, false) => return Err(syntax(format!("cursor \"{name}\" has arguments"))),
        };
        Ok(Some(CursorCall { variable, cursor, arguments }))
    }

    fn cursor_arguments(&mut self, cursor: &str, declared: &[VariableId]) -> SqlResult<Vec<Sql>> {
        let mut arguments: Vec<Option<Sql>> = declared.iter().map(|_| None).collect();
        for mut position in 0..declared.len() {
            if position > 0 && !self.accept(",") {
                return Err(syntax(format!("not enough arguments for cursor \"{cursor}\"")));
            }
            if *self.peek_at(1) == Tok::Assign
                || matches!(self.peek_at(1), Tok::Op(op) if op == "=>")
            {
                let name = self.name()?;
                self.advance();
                let named = declared.iter().position(|id| self.variables[*id].name == name);
                position = named.ok_or_else(|| {
                    syntax(format!("cursor \"{cursor}\" has no argument named \"{name}\""))
                })?;
            }
            if arguments[position].replace(self.expression(&[")", ","])?).is_some() {
                let name = &self.variables[declared[position]].name;
                return Err(syntax(format!(
                    "value for parameter \"{name}\" of cursor \"{cursor}\" specified more than once"
                )));
            }
        }
        if !self.accept(")") {
            return Err(syntax(format!("too many arguments for cursor \"{cursor}\"")));
        }
        Ok(arguments.into_iter().flatten().collect())
    }

    pub(super) fn fetch(&mut self, is_move: bool) -> SqlResult<Action> {
        let (direction, is_one_row, cursor) = match self.accept_cursor() {
            Some(cursor) => (Direction::Fixed(Forward(Some(1))), true, cursor),
            None => {
                let (direction, is_one_row) = self.direction()?;
                if !self.accept("from") && !self.accept("in") {
                    return Err(self.error_here("expected FROM or IN"));
                }
                (direction, is_one_row, self.cursor()?)
            }
        };
        if is_move {
            return Ok(Action::Fetch { cursor, direction, into: None });
        }
        if !is_one_row {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "FETCH statement cannot return multiple rows",
            ));
        }
        self.expect("into")?;
        Ok(Action::Fetch { cursor, direction, into: Some(self.targets()?) })
    }

    /// The direction, and whether it reaches one row at most.
    fn direction(&mut self) -> SqlResult<(Direction, bool)> {
        let fixed = [
            ("next", Forward(Some(1))),
            ("prior", Backward(Some(1))),
            ("first", First),
            ("last", Last),
        ];
        if let Some((_, direction)) = self.accept_from(&fixed) {
            return Ok((Direction::Fixed(direction), true));
        }
        let jumps: [(_, fn(i64) -> FetchDirection); 2] =
            [("absolute", Absolute), ("relative", Relative)];
        if let Some((_, jump)) = self.accept_from(&jumps) {
            return Ok((Direction::Computed(jump, self.expression(&["from", "in"])?), true));
        }
        let is_backward = !self.accept("forward") && self.accept("backward");
        let walk = if is_backward { backward } else { forward };
        Ok(if self.accept("all") {
            (Direction::Fixed(if is_backward { Backward(None) } else { Forward(None) }), false)
        } else if matches!(self.word(), "from" | "in") {
            (Direction::Fixed(walk(1)), true)
        } else {
            (Direction::Computed(walk, self.expression(&["from", "in"])?), false)
        })
    }
}

fn forward(count: i64) -> FetchDirection {
    let rows = Some(count.unsigned_abs());
    if count < 0 { Backward(rows) } else { Forward(rows) }
}

fn backward(count: i64) -> FetchDirection {
    forward(count.saturating_neg())
}
