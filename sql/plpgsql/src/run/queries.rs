//! Statements that run SQL: with INTO, as text built at run time, and as CALL.

use super::Frame;
use super::context::within;
use super::plans::described;
use crate::ast::{Dynamic, IntoClause, Query, Sql};
use crate::checks::ExtraCheck;
use datum::Datum;
use executor::nested::Executed;
use plan::Plan;
use sql_base::memory::Kept;
use sql_base::sharing::own_bytes;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use syntax::{Statement, Variables};

/// The parsed text of EXECUTE, with the values of USING.
pub(super) struct Command {
    pub statements: Vec<Statement>,
    pub variables: Variables,
    pub values: Vec<Datum>,
    pub context: Arc<str>,
    /// Counts the values, and the copies of the text.
    _kept: Kept,
}

impl Frame<'_> {
    pub(super) async fn sql_statement(
        &mut self,
        sql: &Sql,
        into: Option<&IntoClause>,
    ) -> SqlResult<()> {
        let plan = self.plan(sql).await?;
        let planned = plan.0.planned();
        let is_write = matches!(planned.tag.0, "INSERT" | "UPDATE" | "DELETE" | "MERGE");
        let is_query = planned.tag.0 == "SELECT" && planned.columns.is_some();
        let second_row = match into {
            Some(into) if !into.is_strict && !is_write => *self
                .too_many_rows
                .get_or_insert_with(|| ExtraCheck::named("too_many_rows", self.host)),
            _ => ExtraCheck::Error,
        };
        let rows_max = if second_row == ExtraCheck::Off { 1 } else { 2 };
        let result = self.run_plan(sql, &plan, rows_max).await?;
        self.row_count = result.count;
        if is_write || is_query {
            self.set_found(result.count > 0);
        }
        let Some(into) = into else {
            return if result.columns.is_some() { Err(no_destination(is_query)) } else { Ok(()) };
        };
        if let Some(mut problem) = wrong_row_count(&result, into.is_strict) {
            let name = |id: usize| self.program.variables[id].name.clone();
            problem.detail = self
                .show_parameters(planned.variables.iter().map(|id| (name(*id), &self.values[*id])));
            problem.hint = (result.rows.len() > 1)
                .then(|| "Make sure the query returns a single row, or use LIMIT 1.".to_owned());
            second_row.report(problem, self.host)?;
        }
        self.assign_first_row(&into.targets, result).await
    }

    pub(super) async fn execute(
        &mut self,
        dynamic: &Dynamic,
        into: Option<&IntoClause>,
    ) -> SqlResult<()> {
        let command = self.command(dynamic).await?;
        let result = self.run_command(&command, false).await?;
        self.row_count = result.count;
        let Some(into) = into else { return Ok(()) };
        if into.is_strict
            && let Some(mut problem) = wrong_row_count(&result, true)
        {
            let names = (1..).map(|number| format!("${number}"));
            problem.detail = self.show_parameters(names.zip(&command.values));
            return Err(problem);
        }
        self.assign_first_row(&into.targets, result).await
    }

    /// The first rows of the query of FOR.
    pub(super) async fn start_loop(&mut self, query: &Query) -> SqlResult<Executed> {
        let command = match query {
            Query::Static(sql) => {
                let plan = self.plan(sql).await?;
                self.publish(Some(&sql.context));
                let result = self.host.start_loop(&plan, &self.values).await;
                return result.map_err(|error| within(error, Some(&sql.context)));
            }
            Query::Dynamic(dynamic) => self.command(dynamic).await?,
        };
        self.run_command(&command, true).await
    }

    /// All rows of the query of RETURN QUERY.
    pub(super) async fn rows_of(&mut self, query: &Query) -> SqlResult<Executed> {
        match query {
            Query::Static(sql) => self.query(sql, usize::MAX).await,
            Query::Dynamic(dynamic) => {
                let command = self.command(dynamic).await?;
                self.run_command(&command, false).await
            }
        }
    }

    pub(super) async fn command(&mut self, dynamic: &Dynamic) -> SqlResult<Command> {
        let Some(text) = self.evaluate_text(&dynamic.text).await? else {
            return Err(SqlError::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                "query string argument of EXECUTE is null",
            ));
        };
        let mut variables = Variables { numbered: dynamic.using.len(), ..Variables::default() };
        let (mut values, kept) = (Vec::with_capacity(dynamic.using.len()), Kept::new());
        kept.bytes(2 * text.len())?;
        for argument in &dynamic.using {
            let (value, ty) = self.evaluate(argument).await?;
            kept.bytes(own_bytes(&value))?;
            variables.types.push(described(&value, ty));
            values.push(value);
        }
        let context = format!("SQL statement \"{text}\"").into();
        let statements = self.host.parse(&text)?;
        Ok(Command { statements, variables, values, context, _kept: kept })
    }

    /// Returns the result of the last statement.
    async fn run_command(&mut self, command: &Command, is_loop: bool) -> SqlResult<Executed> {
        let in_command = |error| within(error, Some(&command.context));
        self.publish(Some(&command.context));
        let mut result = Executed::default();
        for statement in &command.statements {
            let plan =
                self.host.plan(statement, command.variables.clone()).await.map_err(in_command)?;
            let is_select =
                statement.text.get(..6).is_some_and(|w| w.eq_ignore_ascii_case("select"));
            if is_select && plan.0.planned().columns.is_none() {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "EXECUTE of SELECT ... INTO is not implemented",
                )
                .with_hint("Use EXECUTE ... INTO, or EXECUTE of CREATE TABLE ... AS."));
            }
            let running = match is_loop && command.statements.len() == 1 {
                true => self.host.start_loop(&plan, &command.values),
                false => self.host.execute(&plan, &command.values, usize::MAX),
            };
            result = running.await.map_err(in_command)?;
        }
        Ok(result)
    }

    /// Runs CALL or DO. The values of a procedure's output parameters go to the variables that were passed for them.
    pub(super) async fn call(&mut self, sql: &Sql) -> SqlResult<()> {
        let plan = self.plan(sql).await?;
        let mut outputs = Vec::new();
        if let Plan::Call(call) = &plan.0.planned().plan {
            for (output, column) in
                call.outputs.iter().zip(plan.0.planned().columns.iter().flatten())
            {
                let variable = output.ok_or_else(|| not_writable(&column.name))?;
                self.program.variables[variable].check_assignable()?;
                outputs.push((variable, &column.ty));
            }
        }
        self.hold_loop_cursors(false).await?;
        let row = self.run_plan(sql, &plan, 1).await?.rows.pop().unwrap_or_default();
        for ((variable, ty), value) in outputs.into_iter().zip(row) {
            self.assign(variable, value, ty).await?;
        }
        Ok(())
    }

    /// The DETAIL that `print_strict_params` asks for.
    fn show_parameters<'v>(
        &self,
        parameters: impl Iterator<Item = (String, &'v Datum)>,
    ) -> Option<String> {
        if !self.program.options.print_strict_params {
            return None;
        }
        let shown = Vec::from_iter(parameters.map(|(name, value)| {
            if value.is_null() {
                return format!("{name} = NULL");
            }
            let text = expr::cast::output_text(value, &value.natural_type(), &self.host.eval());
            format!("{name} = '{}'", text.as_deref().unwrap_or("...").replace('\'', "''"))
        }));
        (!shown.is_empty()).then(|| format!("parameters: {}", shown.join(", ")))
    }
}

fn wrong_row_count(result: &Executed, needs_row: bool) -> Option<SqlError> {
    match result.rows.len() {
        0 if needs_row && result.columns.is_some() => {
            Some(SqlError::new(sqlstate::NO_DATA_FOUND, "query returned no rows"))
        }
        0 | 1 => None,
        _ => Some(SqlError::new(sqlstate::TOO_MANY_ROWS, "query returned more than one row")),
    }
}

fn no_destination(is_query: bool) -> SqlError {
    let mut error =
        SqlError::new(sqlstate::SYNTAX_ERROR, "query has no destination for result data");
    error.hint = is_query
        .then(|| "If you want to discard the results of a SELECT, use PERFORM instead.".to_owned());
    error
}

fn not_writable(parameter: &str) -> SqlError {
    let message = format!(
        "procedure parameter \"{parameter}\" is an output parameter but corresponding argument is not writable"
    );
    SqlError::new(sqlstate::SYNTAX_ERROR, message)
}
