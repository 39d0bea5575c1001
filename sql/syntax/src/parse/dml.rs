//! INSERT, UPDATE, DELETE.

use super::cursor::Parser;
use crate::ast::{
    AssignedColumn, Assignment, ConflictTarget, Delete, Expr, Ident, Indirection, Insert,
    InsertFrom, OnConflictClause, Overriding, ReturningClause, TableRef, Update, With,
};
use crate::error::Result;
use crate::lexer::Tok;

impl Parser<'_> {
    pub(super) fn insert(&mut self, with: Option<With>) -> Result<Insert> {
        let pos = self.pos();
        self.expect_words(&["insert", "into"])?;
        let table = self.object_name()?;
        let alias = match self.accept_word("as") {
            true => Some(self.name()?),
            false => None,
        };
        let columns = match self.peek() {
            // `INSERT INTO t (SELECT ...)` has a query, not columns.
            Tok::LParen if !self.at_query() => self.assigned_columns()?,
            _ => Vec::new(),
        };
        let overriding = self.overriding()?;
        let source = if self.accept_words(&["default", "values"]) {
            InsertFrom::DefaultValues
        } else if self.at_query() {
            InsertFrom::Query(Box::new(self.query()?))
        } else {
            return Err(self.unexpected());
        };
        let on_conflict = self.on_conflict()?;
        let returning = self.returning()?;
        Ok(Insert { with, table, alias, columns, overriding, source, on_conflict, returning, pos })
    }

    pub(super) fn overriding(&mut self) -> Result<Option<Overriding>> {
        if !self.accept_word("overriding") {
            return Ok(None);
        }
        let which = self.accept_one_of(&["system", "user"]).ok_or_else(|| self.unexpected())?;
        self.expect_word("value")?;
        Ok(Some([Overriding::System, Overriding::User][which]))
    }

    pub(super) fn assigned_columns(&mut self) -> Result<Vec<AssignedColumn>> {
        self.parenthesised(|p| p.list(Self::assigned_column))
    }

    fn assigned_column(&mut self) -> Result<AssignedColumn> {
        let (name, mut path) = (self.name()?, Vec::new());
        loop {
            if self.accept(&Tok::LBracket) {
                path.push(Indirection::Subscript(self.subscript()?));
            } else if self.accept(&Tok::Dot) {
                if self.at_op("*") {
                    return Err(sql_error::SqlError::unsupported("row expansion via \"*\" here"));
                }
                path.push(Indirection::Field(self.label()?));
            } else {
                return Ok(AssignedColumn { name, path });
            }
        }
    }

    fn on_conflict(&mut self) -> Result<Option<OnConflictClause>> {
        if !self.at_words(&["on", "conflict"]) {
            return Ok(None);
        }
        self.advance();
        let pos = self.pos();
        self.advance();
        let target = if self.accept_words(&["on", "constraint"]) {
            Some(ConflictTarget::Constraint(self.name()?))
        } else if self.peek() == &Tok::LParen {
            let keys = self.parenthesised(|p| p.list(|p| Ok((p.expr()?, p.accept_name()))))?;
            let (columns, classes) = keys.into_iter().unzip();
            let filter = match self.accept_word("where") {
                true => Some(self.expr()?),
                false => None,
            };
            Some(ConflictTarget::Columns { columns, classes, filter })
        } else {
            None
        };
        self.expect_word("do")?;
        if self.accept_word("nothing") {
            return Ok(Some(OnConflictClause { target, update: None, pos }));
        }
        self.expect_words(&["update", "set"])?;
        let set = self.assignments()?;
        let filter = match self.accept_word("where") {
            true => Some(self.expr()?),
            false => None,
        };
        Ok(Some(OnConflictClause { target, update: Some((set, filter)), pos }))
    }

    pub(super) fn assignments(&mut self) -> Result<Vec<Assignment>> {
        self.list(|p| {
            if p.peek() == &Tok::LParen {
                let columns = p.assigned_columns()?;
                p.expect_equal()?;
                let value = p.expr()?;
                return Ok(Assignment { columns, value, multiple: true });
            }
            let column = p.assigned_column()?;
            p.expect_equal()?;
            Ok(Assignment { columns: vec![column], value: p.expr()?, multiple: false })
        })
    }

    fn expect_equal(&mut self) -> Result<()> {
        if self.accept_op("=") { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(super) fn returning(&mut self) -> Result<ReturningClause> {
        let mut clause = ReturningClause::default();
        if !self.accept_word("returning") {
            return Ok(clause);
        }
        let alias = |p: &mut Self| {
            let version = p.accept_one_of(&["old", "new"]).ok_or_else(|| p.unexpected())?;
            p.expect_word("as")?;
            Ok((version, p.name()?))
        };
        if self.accept_word("with") {
            for (version, name) in self.parenthesised(|p| p.list(alias))? {
                if clause.aliases[version].replace(name).is_some() {
                    let word = ["OLD", "NEW"][version];
                    let message = format!("{word} cannot be specified multiple times");
                    return Err(sql_error::SqlError::syntax(message));
                }
            }
        }
        clause.items = self.select_items()?;
        Ok(clause)
    }

    /// The target's alias; SET and USING are not one.
    pub(super) fn target_alias(&mut self, stop: &str) -> Result<Option<Ident>> {
        if self.accept_word("as") {
            return self.name().map(Some);
        }
        Ok(if self.at_word(stop) { None } else { self.accept_name() })
    }

    /// WHERE, or WHERE CURRENT OF cursor.
    fn where_clause(&mut self) -> Result<(Option<Expr>, Option<Ident>)> {
        if !self.accept_word("where") {
            return Ok((None, None));
        }
        if self.accept_words(&["current", "of"]) {
            return Ok((None, Some(self.name()?)));
        }
        Ok((Some(self.expr()?), None))
    }

    pub(super) fn update(&mut self, with: Option<With>) -> Result<Update> {
        self.expect_word("update")?;
        let TableRef { name: table, only } = self.table_ref()?;
        let alias = self.target_alias("set")?;
        self.expect_word("set")?;
        let set = self.assignments()?;
        let from = if self.accept_word("from") { self.from_list()? } else { Vec::new() };
        let (filter, current_of) = self.where_clause()?;
        let returning = self.returning()?;
        Ok(Update { with, table, only, alias, set, from, filter, current_of, returning })
    }

    pub(super) fn delete(&mut self, with: Option<With>) -> Result<Delete> {
        self.expect_words(&["delete", "from"])?;
        let TableRef { name: table, only } = self.table_ref()?;
        let alias = self.target_alias("using")?;
        let using = if self.accept_word("using") { self.from_list()? } else { Vec::new() };
        let (filter, current_of) = self.where_clause()?;
        let returning = self.returning()?;
        Ok(Delete { with, table, only, alias, using, filter, current_of, returning })
    }
}
