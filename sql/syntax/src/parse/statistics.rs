//! CREATE, ALTER and DROP STATISTICS.

use super::cursor::Parser;
use crate::ast::{CreateStatisticsStmt, StatisticsAction, StatisticsStmt, Stmt};
use crate::error::Result;
use crate::lexer::Tok;
use sql_error::{SqlError, sqlstate};

impl Parser<'_> {
    pub(super) fn create_statistics(&mut self) -> Result<Stmt> {
        self.expect_word("statistics")?;
        let if_not_exists = self.if_not_exists();
        let has_name = if_not_exists || !(self.at_word("on") || self.peek() == &Tok::LParen);
        let name = has_name.then(|| self.object_name()).transpose()?;
        let kinds = self.optional_name_list()?;
        self.expect_word("on")?;
        let keys = self.list(|p| {
            let is_expression =
                p.peek() == &Tok::LParen || matches!(p.peek_at(1), Tok::LParen | Tok::Dot);
            if is_expression { p.expr().map(|_| None) } else { p.name().map(Some) }
        })?;
        self.expect_word("from")?;
        let table = self.table_ref()?.name;
        // An alias has no use without expressions.
        if self.accept_word("as") {
            self.name()?;
        } else {
            self.accept_name();
        }
        let joins = ["join", "inner", "left", "right", "full", "cross", "natural"];
        if self.peek() == &Tok::Comma || self.at_one_of(&joins) {
            let message = "only a single relation is allowed in CREATE STATISTICS";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let Some(columns) = keys.into_iter().collect() else {
            self.ignore(
                "CREATE STATISTICS on expressions",
                "the planner has statistics only of columns",
            );
            let notice = "no statistics object is created".to_owned();
            return Ok(Stmt::Skip { notice, tag: "CREATE STATISTICS" });
        };
        let create = CreateStatisticsStmt { name, if_not_exists, kinds, columns, table };
        Ok(Stmt::Statistics(StatisticsStmt::Create(create)))
    }

    pub(super) fn alter_statistics(&mut self) -> Result<Stmt> {
        self.expect_word("statistics")?;
        let (if_exists, name) = (self.if_exists(), self.object_name()?);
        // PostgreSQL has IF EXISTS for this form only.
        if if_exists || self.at_words(&["set", "statistics"]) {
            self.expect_words(&["set", "statistics"])?;
            return self.unsupported("ALTER STATISTICS SET STATISTICS");
        }
        let action = if self.accept_words(&["rename", "to"]) {
            StatisticsAction::Rename(self.name()?)
        } else if self.accept_words(&["set", "schema"]) {
            StatisticsAction::SetSchema(self.name()?)
        } else {
            self.expect_words(&["owner", "to"])?;
            StatisticsAction::Owner(self.role_spec()?)
        };
        Ok(Stmt::Statistics(StatisticsStmt::Alter { name, action }))
    }

    /// After DROP STATISTICS.
    pub(super) fn drop_statistics(&mut self) -> Result<Stmt> {
        let (if_exists, names) = (self.if_exists(), self.object_names()?);
        // Nothing depends on a statistics object.
        self.cascade();
        Ok(Stmt::Statistics(StatisticsStmt::Drop { names, if_exists }))
    }
}
