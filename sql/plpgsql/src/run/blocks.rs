//! Blocks: their variables, and their exception handlers.
//!
//! A block with handlers runs in a subtransaction. An error undoes the block's changes to the database, but not those
//! to variables.

use super::{Flow, Frame};
use crate::ast::{Block, Declaration, Exceptions};
use crate::checks::setting;
use datum::{Datum, SqlType};
use sql_base::memory::Kept;
use sql_error::{Severity, SqlError, SqlResult, sqlstate};

impl<'a> Frame<'a> {
    pub(super) async fn block(&mut self, block: &'a Block) -> SqlResult<Flow> {
        for declaration in &block.declarations {
            self.initialize(declaration).await?;
        }
        self.enter(block.line, "during statement block entry");
        let flow = match &block.exceptions {
            None => self.statements(&block.body).await?,
            Some(exceptions) => self.guarded(block, exceptions).await?,
        };
        Ok(if matches!(flow, Flow::Exit(level) if level == block.level) {
            Flow::Next
        } else {
            flow
        })
    }

    async fn initialize(&mut self, declaration: &Declaration) -> SqlResult<()> {
        self.enter(declaration.line, "during statement block local variable initialization");
        let variable = &self.program.variables[declaration.variable];
        let (value, ty) = match &declaration.default {
            Some(default) if variable.ty.ty == SqlType::Record => {
                return Box::pin(self.assign_record(declaration.variable, default)).await;
            }
            Some(default) => self.evaluate(default).await?,
            None if variable.cursor.is_some() => {
                self.open_bound_cursors.remove(&declaration.variable);
                (Datum::text(&variable.name), variable.ty.clone())
            }
            None => (Datum::Null, SqlType::Text.into()),
        };
        self.assign(declaration.variable, value, &ty).await
    }

    async fn guarded(&mut self, block: &'a Block, exceptions: &'a Exceptions) -> SqlResult<Flow> {
        self.host.begin_subtransaction();
        let error = match self.statements(&block.body).await {
            Ok(flow) => {
                self.host.release_subtransaction();
                return Ok(flow);
            }
            Err(error) => self.locate(error),
        };
        let undone = self.host.rollback_subtransaction().await;
        let handler = exceptions.handlers.iter().find(|(conditions, _)| {
            conditions.iter().any(|condition| condition.matches(&error.sqlstate))
        });
        let Some((_, handler)) = handler.filter(|_| self.can_catch(&error)) else {
            return Err(error);
        };
        undone?;
        self.values.set(exceptions.sqlstate, Datum::text(&error.sqlstate))?;
        self.values.set(exceptions.sqlerrm, Datum::text(&error.message))?;
        let texts = [&error.detail, &error.hint].into_iter().flatten().map(String::len);
        let kept = Kept::new();
        kept.bytes(error.message.len() + texts.sum::<usize>())?;
        let outer = self.caught.replace(error);
        let flow = self.statements(handler).await;
        self.caught = outer;
        flow
    }

    /// At READ COMMITTED, PostgreSQL has no serialization failures. The session answers one by running the statement
    /// again, so WHEN OTHERS must not swallow it.
    fn can_catch(&self, error: &SqlError) -> bool {
        let level = || setting("transaction_isolation", self.host).unwrap_or_default();
        let is_conflict = error.retryable && error.sqlstate == sqlstate::SERIALIZATION_FAILURE;
        // Another role has set the time limit or sent the cancel.
        let is_imposed = error.sqlstate == sqlstate::QUERY_CANCELED
            && !error.is_raised()
            && self.host.is_restricted();
        error.severity == Severity::Error
            && !is_imposed
            && !(is_conflict && level().starts_with("read "))
    }
}
