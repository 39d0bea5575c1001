//! MERGE.

use super::cursor::Parser;
use crate::ast::{Merge, MergeAction, MergeClause, MergeMatch, TableRef, With};
use crate::error::Result;
use crate::lexer::Tok;
use sql_error::{SqlError, sqlstate};

const CLAUSES_MAX: usize = 1000;

impl Parser<'_> {
    pub(super) fn merge(&mut self, with: Option<With>) -> Result<Merge> {
        self.expect_words(&["merge", "into"])?;
        let TableRef { name: table, only } = self.table_ref()?;
        let alias = self.target_alias("using")?;
        self.expect_word("using")?;
        let source = self.from_item()?;
        self.expect_word("on")?;
        let on = self.expr()?;
        let mut clauses = vec![self.merge_clause()?];
        while self.at_word("when") {
            if clauses.len() == CLAUSES_MAX {
                let message = format!("MERGE can have at most {CLAUSES_MAX} WHEN clauses");
                return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
            }
            clauses.push(self.merge_clause()?);
        }
        Ok(Merge { with, table, only, alias, source, on, clauses, returning: self.returning()? })
    }

    fn merge_clause(&mut self) -> Result<MergeClause> {
        let pos = self.pos();
        self.expect_word("when")?;
        let is_matched = !self.accept_word("not");
        self.expect_word("matched")?;
        let when = if is_matched {
            MergeMatch::Matched
        } else if self.accept_words(&["by", "source"]) {
            MergeMatch::NotBySource
        } else {
            self.accept_words(&["by", "target"]);
            MergeMatch::NotByTarget
        };
        let condition = self.accept_word("and").then(|| self.expr()).transpose()?;
        self.expect_word("then")?;
        let action = if self.accept_word("do") {
            self.expect_word("nothing")?;
            MergeAction::Nothing
        } else if when == MergeMatch::NotByTarget {
            self.merge_insert()?
        } else if self.accept_word("delete") {
            MergeAction::Delete
        } else {
            self.expect_words(&["update", "set"])?;
            MergeAction::Update(self.assignments()?)
        };
        Ok(MergeClause { when, condition, action, pos })
    }

    fn merge_insert(&mut self) -> Result<MergeAction> {
        self.expect_word("insert")?;
        if self.accept_words(&["default", "values"]) {
            return Ok(MergeAction::Insert {
                columns: Vec::new(),
                overriding: None,
                values: Vec::new(),
            });
        }
        let columns = match self.peek() {
            Tok::LParen => self.assigned_columns()?,
            _ => Vec::new(),
        };
        let overriding = self.overriding()?;
        self.expect_word("values")?;
        Ok(MergeAction::Insert { columns, overriding, values: self.parenthesised(Self::exprs)? })
    }
}
