//! CREATE, ALTER and DROP EVENT TRIGGER.

use super::cursor::Parser;
use crate::ast::{EventTriggerStmt, Stmt};
use crate::error::Result;
use crate::lexer::Tok;
use crate::schema::TriggerEnabled;
use sql_error::SqlError;

impl Parser<'_> {
    pub(super) fn create_event_trigger(&mut self) -> Result<Stmt> {
        self.expect_words(&["event", "trigger"])?;
        let name = self.name()?;
        self.expect_word("on")?;
        let event = self.label()?;
        let tags = if self.accept_word("when") { self.tag_filter()? } else { Vec::new() };
        self.expect_word("execute")?;
        self.accept_one_of(&["function", "procedure"]).ok_or_else(|| self.unexpected())?;
        let function = self.routine_name()?;
        self.parenthesised(
            |p| if p.peek() == &Tok::RParen { Ok(()) } else { Err(p.unexpected()) },
        )?;
        Ok(Stmt::EventTrigger(EventTriggerStmt::Create { name, event, tags, function }))
    }

    fn tag_filter(&mut self) -> Result<Vec<String>> {
        let variable = self.name()?.name;
        if variable != "tag" {
            return Err(SqlError::syntax(format!("unrecognized filter variable \"{variable}\"")));
        }
        self.expect_word("in")?;
        self.parenthesised(|p| p.list(|p| Ok(p.string()?.to_ascii_uppercase())))
    }

    pub(super) fn alter_event_trigger(&mut self) -> Result<Stmt> {
        self.expect_words(&["event", "trigger"])?;
        let name = self.name()?;
        let stmt = if self.accept_words(&["rename", "to"]) {
            EventTriggerStmt::Rename(name, self.name()?)
        } else if self.accept_words(&["owner", "to"]) {
            EventTriggerStmt::Owner(name, self.role_spec()?)
        } else if self.accept_word("disable") {
            EventTriggerStmt::Enable(name, TriggerEnabled::Disabled)
        } else {
            self.expect_word("enable")?;
            let enabled = match self.accept_one_of(&["replica", "always"]) {
                Some(0) => TriggerEnabled::Replica,
                Some(_) => TriggerEnabled::Always,
                None => TriggerEnabled::Origin,
            };
            EventTriggerStmt::Enable(name, enabled)
        };
        Ok(Stmt::EventTrigger(stmt))
    }

    /// After DROP EVENT TRIGGER.
    pub(super) fn drop_event_triggers(&mut self) -> Result<Stmt> {
        let (if_exists, names) = (self.if_exists(), self.list(|p| p.name())?);
        self.cascade();
        Ok(Stmt::EventTrigger(EventTriggerStmt::Drop { names, if_exists }))
    }
}
