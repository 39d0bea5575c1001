//! OPEN, FETCH, MOVE and CLOSE. A cursor belongs to the session, and a `refcursor` variable holds its name.

use super::Frame;
use super::context::within;
use crate::ast::{CursorCall, Direction, Query, Sql, Targets, VariableId};
use crate::parse::declare_cursor;
use datum::{Datum, PgVersion, SqlType};
use executor::nested::{Executed, NestedPlan};
use plan::FetchPlan;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use syntax::options::FetchDirection;

/// The cursor of a running FOR loop.
pub(super) struct LoopCursor {
    name: String,
    /// The variable's value before the loop: NULL if the session chose the name.
    variable_before: Datum,
    locks_rows: bool,
    /// Rows that the loop has not seen yet, in reverse order.
    fetched: Executed,
    /// Whether `fetched` has all remaining rows, and the session's cursor is closed.
    is_held: bool,
}

impl Frame<'_> {
    pub(super) async fn open(
        &mut self,
        cursor: VariableId,
        query: &Query,
        scroll: Option<bool>,
    ) -> SqlResult<()> {
        let command = match query {
            Query::Static(sql) => return self.open_static(cursor, sql).await,
            Query::Dynamic(dynamic) => self.command(dynamic).await?,
        };
        let [query] = command.statements.as_slice() else {
            return Err(SqlError::new(
                sqlstate::INVALID_CURSOR_DEFINITION,
                "cannot open multi-query plan as cursor",
            ));
        };
        let declare = declare_cursor(query, scroll, self.host)?;
        let plan = self.host.plan(&declare, command.variables).await;
        let plan = plan.map_err(|error| within(error, Some(&command.context)))?;
        self.open_plan(cursor, &plan, &command.values, &command.context).await
    }

    pub(super) async fn open_bound(&mut self, call: &CursorCall) -> SqlResult<()> {
        for (argument, variable) in call.arguments.iter().zip(&call.cursor.arguments) {
            let (value, ty) = self.evaluate(argument).await?;
            self.assign(*variable, value, &ty).await?;
        }
        self.open_static(call.variable, &call.cursor.query).await
    }

    async fn open_static(&mut self, cursor: VariableId, sql: &Sql) -> SqlResult<()> {
        let (plan, values) = (self.plan(sql).await?, self.values.to_vec());
        self.open_plan(cursor, &plan, &values, &sql.context).await
    }

    async fn open_plan(
        &mut self,
        cursor: VariableId,
        plan: &NestedPlan,
        values: &[Datum],
        context: &Arc<str>,
    ) -> SqlResult<()> {
        let name = self.values[cursor].as_str();
        if name.is_none() {
            self.program.variables[cursor].check_assignable()?;
        }
        self.publish(Some(context));
        let variable = &self.program.variables[cursor];
        let is_named_by_default = variable.cursor.is_some() && name == Some(&*variable.name);
        let name = match self.host.open_cursor(name, plan, values).await {
            // PostgreSQL 18 gives each bound cursor a new name. Programs of earlier releases rely on the variable's, so a
            // cursor gets another only if a caller has taken that.
            Err(error)
                if error.sqlstate == sqlstate::DUPLICATE_CURSOR
                    && is_named_by_default
                    && !self.open_bound_cursors.contains(&cursor)
                    && self.host.eval().types.version == PgVersion::V18 =>
            {
                self.host.open_cursor(None, plan, values).await?
            }
            opened => opened?,
        };
        if is_named_by_default {
            self.open_bound_cursors.insert(cursor);
        }
        self.values.set(cursor, Datum::text(name))
    }

    pub(super) async fn fetch(
        &mut self,
        cursor: VariableId,
        direction: &Direction,
        into: Option<&Targets>,
    ) -> SqlResult<()> {
        let cursor = self.cursor_name(cursor)?;
        let direction = match direction {
            Direction::Fixed(direction) => *direction,
            Direction::Computed(direction, count) => {
                let null = || {
                    SqlError::new(
                        sqlstate::NULL_VALUE_NOT_ALLOWED,
                        "relative or absolute cursor position is null",
                    )
                };
                direction(self.evaluate_as(count, SqlType::Int4).await?.as_i64().ok_or_else(null)?)
            }
        };
        self.publish(None);
        let result =
            self.host.fetch(&FetchPlan { cursor, direction, is_move: into.is_none() }).await?;
        self.set_count(result.count);
        match into {
            Some(targets) => self.assign_first_row(targets, result).await,
            None => Ok(()),
        }
    }

    pub(super) fn close(&mut self, cursor: VariableId) -> SqlResult<()> {
        let name = self.cursor_name(cursor)?;
        if self.loop_cursors.iter().any(|cursor| cursor.name == name) {
            return Err(SqlError::new(
                sqlstate::INVALID_CURSOR_STATE,
                format!("cannot drop pinned portal \"{name}\""),
            ));
        }
        self.open_bound_cursors.remove(&cursor);
        self.host.close_cursor(&name)
    }

    fn cursor_name(&self, cursor: VariableId) -> SqlResult<String> {
        self.values[cursor].as_str().map(str::to_owned).ok_or_else(|| {
            let variable = &self.program.variables[cursor].name;
            SqlError::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                format!("cursor variable \"{variable}\" is null"),
            )
        })
    }

    pub(super) async fn open_loop_cursor(&mut self, call: &CursorCall) -> SqlResult<()> {
        let variable_before = self.values[call.variable].clone();
        self.open_bound(call).await?;
        let locks_rows = self.plan(&call.cursor.query).await?.0.planned().plan.writes();
        let (name, fetched) = (self.cursor_name(call.variable)?, Executed::default());
        self.loop_cursors.push(LoopCursor {
            name,
            variable_before,
            locks_rows,
            fetched,
            is_held: false,
        });
        Ok(())
    }

    /// A result whose last row is the next one for the innermost loop. It fetches one row at a time, for the sake of
    /// WHERE CURRENT OF.
    pub(super) async fn read_loop_cursor(&mut self) -> SqlResult<&mut Executed> {
        let cursor = self.loop_cursors.last_mut().expect("the loop has opened its cursor");
        if !cursor.is_held {
            cursor.fetched = self.host.fetch(&forward(&cursor.name, Some(1))).await?;
        }
        Ok(&mut cursor.fetched)
    }

    /// Reads the rest of each loop's rows, because the end of the transaction would close its cursor. A cursor that
    /// locks rows is left open unless the end `is_certain`.
    pub(super) async fn hold_loop_cursors(&mut self, is_certain: bool) -> SqlResult<()> {
        for cursor in &mut self.loop_cursors {
            if !cursor.is_held && (is_certain || !cursor.locks_rows) {
                cursor.fetched = self.host.fetch(&forward(&cursor.name, None)).await?;
                cursor.fetched.rows.reverse();
                cursor.is_held = true;
                self.host.close_cursor(&cursor.name)?;
            }
        }
        Ok(())
    }

    pub(super) fn close_loop_cursor(&mut self, variable: VariableId) -> SqlResult<()> {
        let cursor = self.loop_cursors.pop().expect("the loop has opened its cursor");
        if !cursor.is_held {
            self.host.close_cursor(&cursor.name)?;
        }
        self.open_bound_cursors.remove(&variable);
        self.values.set(variable, cursor.variable_before)
    }
}

fn forward(cursor: &str, rows: Option<u64>) -> FetchPlan {
    FetchPlan {
        cursor: cursor.to_owned(),
        direction: FetchDirection::Forward(rows),
        is_move: false,
    }
}
