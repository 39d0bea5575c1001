//! RAISE and ASSERT, which make errors and notices, and GET DIAGNOSTICS, which reads them.

use super::Frame;
use crate::ast::{Diagnostic, ErrorField, Raise, Sql, Target};
use crate::checks::switch;
use crate::conditions::sqlstate_of;
use datum::Datum;
use sql_error::{Severity, SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;

impl Frame<'_> {
    pub(super) async fn raise(&mut self, raise: &Raise) -> SqlResult<()> {
        let mut fields = BTreeMap::new();
        if let Some(condition) = &raise.condition {
            fields.insert(ErrorField::Sqlstate, condition.clone());
        }
        if let Some((first, pieces)) = raise.format.split_first() {
            let mut message = first.clone();
            for (argument, piece) in raise.arguments.iter().zip(pieces) {
                message += self.evaluate_text(argument).await?.as_deref().unwrap_or("<NULL>");
                message += piece;
            }
            fields.insert(ErrorField::Message, message);
        }
        for (keyword, field, value) in &raise.options {
            let Some(value) = self.evaluate_text(value).await? else {
                return Err(SqlError::new(
                    sqlstate::NULL_VALUE_NOT_ALLOWED,
                    "RAISE statement option cannot be null",
                ));
            };
            if fields.insert(*field, value).is_some() {
                let message = format!("RAISE option already specified: {}", keyword.to_uppercase());
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
            }
        }
        let report = report(raise.severity, fields)?;
        if raise.severity == Severity::Error {
            return Err(report);
        }
        let context = self.call_stack().join("\n");
        self.host.notice(report.with_context(context)).await
    }

    /// The caught error again, with the CONTEXT of the place where it first occurred.
    pub(super) fn reraise(&mut self) -> SqlError {
        let Some(error) = self.caught.clone() else {
            return outside_handler("RAISE without parameters");
        };
        self.location = None;
        error
    }

    pub(super) async fn assert(&mut self, condition: &Sql, message: Option<&Sql>) -> SqlResult<()> {
        let is_off = switch("plpgsql.check_asserts", self.host) == Some(false);
        if is_off || self.is_true(condition).await? {
            return Ok(());
        }
        let message = match message {
            Some(message) => self.evaluate_text(message).await?,
            None => None,
        };
        Err(SqlError::new(
            sqlstate::ASSERT_FAILURE,
            message.as_deref().unwrap_or("assertion failed"),
        ))
    }

    pub(super) async fn diagnostics(
        &mut self,
        is_stacked: bool,
        items: &[(Target, Diagnostic)],
    ) -> SqlResult<()> {
        if is_stacked && self.caught.is_none() {
            return Err(outside_handler("GET STACKED DIAGNOSTICS"));
        }
        for (target, item) in items {
            let value = match item {
                Diagnostic::RowCount => Datum::Int8(self.row_count as i64),
                Diagnostic::RoutineOid => Datum::Oid(self.program.signature.oid),
                Diagnostic::CallStack => Datum::text(self.call_stack().join("\n")),
                Diagnostic::Error(field) => {
                    Datum::text(self.caught_field(*field).unwrap_or_default())
                }
            };
            let ty = value.natural_type().into();
            self.assign_target(target, value, &ty).await?;
        }
        Ok(())
    }

    fn caught_field(&mut self, field: ErrorField) -> Option<String> {
        let error = self.caught.as_ref()?;
        match field {
            ErrorField::Sqlstate => Some(error.sqlstate.clone()),
            ErrorField::Message => Some(error.message.clone()),
            ErrorField::Detail => error.detail.clone(),
            ErrorField::Hint => error.hint.clone(),
            ErrorField::Column => error.column.clone(),
            ErrorField::Constraint => error.constraint.clone(),
            ErrorField::DataType => error.data_type.clone(),
            ErrorField::Table => error.table.clone(),
            ErrorField::Schema => error.schema.clone(),
            ErrorField::Context => {
                // The error has the lines up to this frame, but not those of the callers.
                let mut lines = Vec::from_iter(error.context.clone());
                lines.extend(self.call_stack().into_iter().skip(1));
                Some(lines.join("\n"))
            }
        }
    }
}

/// The error or notice with these fields. Its message defaults to the condition.
fn report(severity: Severity, mut fields: BTreeMap<ErrorField, String>) -> SqlResult<SqlError> {
    let mut take = |field| fields.remove(&field);
    let condition = take(ErrorField::Sqlstate);
    let sqlstate = match (condition.as_deref(), severity) {
        (None | Some(sqlstate::SUCCESSFUL_COMPLETION), Severity::Error) => {
            sqlstate::RAISE_EXCEPTION
        }
        (Some(condition), _) => sqlstate_of(condition)?,
        (None, Severity::Warning) => sqlstate::WARNING,
        (None, _) => sqlstate::SUCCESSFUL_COMPLETION,
    };
    let message = take(ErrorField::Message).or_else(|| condition.clone());
    let mut report = SqlError::new(sqlstate, message.unwrap_or_else(|| sqlstate.to_owned()));
    report.severity = severity;
    report.detail = take(ErrorField::Detail);
    report.hint = take(ErrorField::Hint);
    report.column = take(ErrorField::Column);
    report.constraint = take(ErrorField::Constraint);
    report.data_type = take(ErrorField::DataType);
    report.table = take(ErrorField::Table);
    report.schema = take(ErrorField::Schema);
    report.routine = Some("exec_stmt_raise");
    Ok(report)
}

fn outside_handler(statement: &str) -> SqlError {
    SqlError::new(
        sqlstate::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER,
        format!("{statement} cannot be used outside an exception handler"),
    )
}
