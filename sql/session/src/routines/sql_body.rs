//! Routines in language SQL: a list of statements, of which the last one gives the result.

use super::frame::Body;
use crate::planning::describe;
use crate::state::calls::SqlBody;
use catalog::routine::RoutineDescriptor;
use datum::{ColumnType, Datum, SqlType};
use executor::nested::{Executed, Nested, NestedPlan};
use executor::stream::ColumnDesc;
use expr::{BoundCast, BoundRoutine, CoercionContext};
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::{Arc, OnceLock};

impl SqlBody {
    pub(super) fn parse(
        routine: &Arc<RoutineDescriptor>,
        bound: Arc<BoundRoutine>,
    ) -> SqlResult<Self> {
        let statements =
            binder::body_statements(routine).map_err(|error| error.within(&routine.body))?;
        let statements =
            statements.into_iter().map(|statement| (statement, OnceLock::new())).collect();
        let fields = match bound.result.ty.composite() {
            Some(own) => Some(own.names.iter().cloned().zip(own.fields.clone()).collect()),
            None => Some(bound.columns.clone()).filter(|columns| !columns.is_empty()),
        };
        Ok(Self { routine: routine.clone(), bound, statements, fields })
    }

    /// Plans the statements, and checks the type of the result. Schema changes are planned only when they run.
    pub(super) async fn validate(&self, body: &mut Body<'_>) -> SqlResult<()> {
        let mut columns = None;
        for (at, (statement, _)) in self.statements.iter().enumerate() {
            columns = None;
            if !statement.has_result_plan() {
                continue;
            }
            match self.plan(at, body).await {
                Ok(plan) => {
                    if plan.0.planned().is_late {
                        body.session.server.require_feature(core_domain::Feature::LateSql)?;
                    }
                    columns = plan.0.planned().columns.as_deref().map(describe);
                }
                // The privileges that count are those of a call.
                Err(error) if error.sqlstate == sqlstate::INSUFFICIENT_PRIVILEGE => return Ok(()),
                Err(error) => return Err(self.in_context(error, "")),
            }
        }
        self.check(columns.as_deref()).map_err(|error| self.in_context(error, ""))
    }

    /// Returns one value for each row.
    pub(super) async fn call(&self, args: &[Datum], body: &mut Body<'_>) -> SqlResult<Vec<Datum>> {
        let returns_void = self.bound.result.ty == SqlType::Void;
        let mut last = Executed::default();
        for at in 0..self.statements.len() {
            let needs_one =
                at + 1 == self.statements.len() && !self.routine.returns_set && !returns_void;
            let plan = self
                .plan(at, body)
                .await
                .map_err(|error| self.in_context(error, " during startup"))?;
            let executed = body.execute(plan, args, if needs_one { 1 } else { usize::MAX }).await;
            last = executed
                .map_err(|error| self.in_context(error, &format!(" statement {}", at + 1)))?;
        }
        self.check(last.columns.as_deref())
            .map_err(|error| self.in_context(error, " during startup"))?;
        let mut values = Vec::with_capacity(last.rows.len());
        if let Some(columns) = last.columns.as_deref().filter(|_| !returns_void) {
            for row in std::mem::take(&mut last.rows) {
                values.push(self.result(row, columns, body).await?);
            }
        }
        if !self.routine.returns_set {
            values.resize(1, Datum::Null);
        }
        Ok(values)
    }

    async fn plan(&self, at: usize, body: &mut Body<'_>) -> SqlResult<&NestedPlan> {
        let (statement, cached) = &self.statements[at];
        if let Some(plan) = cached.get() {
            return Ok(plan);
        }
        let variables = binder::routine_variables(&self.routine, &self.bound.parameters);
        let search_path = self.routine.standard_body.as_ref().map(|own| own.search_path.clone());
        let plan = body.plan_under(statement, variables, search_path).await?;
        Ok(cached.get_or_init(|| plan))
    }

    /// Whether the last statement gives the result in one column, and not one column for each field.
    fn is_whole(&self, columns: &[ColumnDesc]) -> bool {
        let (result, is_row) = (&self.bound.result.ty, |ty: &SqlType| {
            *ty == SqlType::Record || ty.composite().is_some()
        });
        match columns {
            _ if !is_row(result) => true,
            [only] if is_row(&only.ty.ty) && !self.routine.is_procedure() => {
                only.ty.ty == *result || only.ty.ty == SqlType::Record || *result == SqlType::Record
            }
            _ => false,
        }
    }

    /// # Errors
    /// 42P13 unless the last statement's `columns` can be assigned to the result.
    fn check(&self, columns: Option<&[ColumnDesc]>) -> SqlResult<()> {
        let result = &self.bound.result;
        let problem = match (columns, &self.fields) {
            _ if result.ty == SqlType::Void => None,
            (None, _) => Some(
                "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING."
                    .to_owned(),
            ),
            (Some(columns), _) if self.is_whole(columns) => match columns {
                [only]
                    if self.fields.is_some()
                        || result.ty == SqlType::Record
                        || is_assignable(&only.ty, result) =>
                {
                    None
                }
                [only] => Some(format!("Actual return type is {}.", only.ty.ty.name())),
                _ => Some("Final statement must return exactly one column.".to_owned()),
            },
            (Some(columns), Some(fields)) => {
                mismatch(&Vec::from_iter(columns.iter().map(|own| own.ty.clone())), fields)
            }
            (Some(_), None) => None,
        };
        let Some(problem) = problem else { return Ok(()) };
        let message =
            format!("return type mismatch in function declared to return {}", result.name());
        Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message).with_detail(problem))
    }

    async fn result(
        &self,
        mut row: Row,
        columns: &[ColumnDesc],
        body: &mut Body<'_>,
    ) -> SqlResult<Datum> {
        let result = &self.bound.result;
        let mut types: Vec<ColumnType> = columns.iter().map(|own| own.ty.clone()).collect();
        if self.is_whole(columns) {
            match (row.swap_remove(0), &self.fields) {
                (Datum::Record(record), Some(fields)) => {
                    types = record.types.iter().cloned().map(ColumnType::from).collect();
                    if let Some(problem) = mismatch(&types, fields) {
                        let message =
                            "function return row and query-specified return row do not match";
                        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message)
                            .with_detail(problem));
                    }
                    row = Arc::unwrap_or_clone(record).fields;
                }
                (value, _) if result.ty == SqlType::Record => return Ok(value),
                (value, _) => return body.convert(value, &types[0], result).await,
            }
        }
        let own_fields = || columns.iter().map(|own| (own.name.clone(), own.ty.clone())).collect();
        let fields = self.fields.clone().unwrap_or_else(own_fields);
        for ((value, from), (_, to)) in row.iter_mut().zip(&types).zip(&fields) {
            *value = body.convert(std::mem::take(value), from, to).await?;
        }
        let names = fields.iter().map(|(name, _)| name.clone()).collect();
        let record = Datum::named_record(
            Some(names),
            fields.into_iter().map(|(_, ty)| ty.ty).collect(),
            row,
        );
        body.convert(record, &SqlType::Record.into(), result).await
    }

    fn in_context(&self, error: SqlError, place: &str) -> SqlError {
        error.add_context(format!("SQL function \"{}\"{place}", self.routine.name))
    }
}

fn is_assignable(from: &ColumnType, to: &ColumnType) -> bool {
    from.ty == to.ty || BoundCast::find(from, to, CoercionContext::Assignment).is_some()
}

fn mismatch(types: &[ColumnType], fields: &[(Arc<str>, ColumnType)]) -> Option<String> {
    if types.len() != fields.len() {
        let amount = if types.len() < fields.len() { "few" } else { "many" };
        return Some(format!("Final statement returns too {amount} columns."));
    }
    let at = types.iter().zip(fields).position(|(from, (_, to))| !is_assignable(from, to))?;
    let (from, to) = (types[at].ty.name(), fields[at].1.ty.name());
    Some(format!("Final statement returns {from} instead of {to} at column {}.", at + 1))
}
