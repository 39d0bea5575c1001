//! Plans embedded SQL when it first runs, keeps the plans, and evaluates expressions.
//!
//! A `record` variable has the fields of the row that it was last given. A plan that reads one remembers those fields,
//! and is replaced when they differ. The session replans for all other reasons, such as a changed table.

use super::context::within;
use super::{Frame, Typed};
use crate::ast::{Sql, SqlKind, VariableId};
use crate::program::PlanEntry;
use datum::{ColumnType, Datum, RecordShape, SqlType};
use executor::nested::{Executed, NestedPlan, SimpleExpression};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use syntax::{VariableType, Variables};

impl Frame<'_> {
    pub(super) async fn evaluate(&mut self, sql: &Sql) -> SqlResult<Typed> {
        let mut ty = None;
        let note_type = |own: &ColumnType| ty.replace(own.clone()).is_none();
        match self.evaluate_kept(sql, note_type).zip(ty) {
            Some((value, ty)) => Ok((value?, ty)),
            None => self.evaluate_by_plan(sql).await,
        }
    }

    /// Evaluates without a future, if a loop has kept the expression and `accepts` its type.
    #[inline]
    pub(super) fn evaluate_kept(
        &mut self,
        sql: &Sql,
        accepts: impl FnOnce(&ColumnType) -> bool,
    ) -> Option<SqlResult<Datum>> {
        let kept = self.kept_expressions.get(sql.id)?.as_ref();
        let kept = kept.filter(|kept| !self.has_altered_rows && accepts(&kept.ty))?;
        self.host.try_evaluate(kept, &self.values)
    }

    /// As [`is_true`](Self::is_true), for an expression that a loop has kept.
    #[inline]
    pub(super) fn is_kept_true(&mut self, sql: &Sql) -> Option<SqlResult<bool>> {
        let value = self.evaluate_kept(sql, |own| matches!(own.ty, SqlType::Bool))?;
        Some(value.map(|value| matches!(value, Datum::Bool(true))))
    }

    async fn evaluate_by_plan(&mut self, sql: &Sql) -> SqlResult<Typed> {
        let plan = self.plan(sql).await?;
        let simple = self.host.as_simple(&plan);
        let evaluate = |own: &SimpleExpression| {
            Some(self.host.try_evaluate(own, &self.values)?.map(|value| (value, own.ty.clone())))
        };
        let Some(value) = simple.as_ref().and_then(evaluate) else {
            return only_value(self.run_plan(sql, &plan, 2).await?);
        };
        // PostgreSQL computes constants while it plans, and then names the expression.
        if plan.0.planned().variables.is_empty() {
            return value.map_err(|error| within(error, Some(&sql.context)));
        }
        if let Some(kept) = self.kept_expressions.get_mut(sql.id) {
            let entry = self.program.plans.0[sql.id].lock();
            *kept = simple.filter(|_| entry.as_ref().is_some_and(|own| own.assumed.is_empty()));
        }
        value
    }

    pub(super) async fn evaluate_as(&mut self, sql: &Sql, ty: SqlType) -> SqlResult<Datum> {
        let (value, from) = self.evaluate(sql).await?;
        self.convert(value, &from, &ty.into()).await
    }

    pub(super) async fn is_true(&mut self, sql: &Sql) -> SqlResult<bool> {
        let value = match self.evaluate(sql).await? {
            (Datum::Bool(value), _) => return Ok(value),
            (value, from) => self.convert(value, &from, &SqlType::Bool.into()).await?,
        };
        Ok(value.as_bool() == Some(true))
    }

    /// The value as its type prints it; `None` for NULL.
    pub(super) async fn evaluate_text(&mut self, sql: &Sql) -> SqlResult<Option<String>> {
        let (value, ty) = self.evaluate(sql).await?;
        let text = || expr::cast::output_text(&value, &ty.ty, &self.host.eval());
        (!value.is_null()).then(text).transpose()
    }

    pub(super) async fn query(&mut self, sql: &Sql, rows_max: usize) -> SqlResult<Executed> {
        let plan = self.plan(sql).await?;
        self.run_plan(sql, &plan, rows_max).await
    }

    pub(super) async fn run_plan(
        &mut self,
        sql: &Sql,
        plan: &NestedPlan,
        rows_max: usize,
    ) -> SqlResult<Executed> {
        // An expression that reads no table has no CONTEXT line of its own.
        let is_named = sql.kind == SqlKind::Statement || !plan.0.planned().uses.is_empty();
        let context = is_named.then_some(&sql.context);
        self.publish(context);
        self.host
            .execute(plan, &self.values, rows_max)
            .await
            .map_err(|error| within(error, context))
    }

    pub(super) async fn plan(&mut self, sql: &Sql) -> SqlResult<NestedPlan> {
        match self.cached_plan(sql) {
            Some(plan) => Ok(plan),
            None => Box::pin(self.new_plan(sql)).await,
        }
    }

    pub(super) fn cached_plan(&self, sql: &Sql) -> Option<NestedPlan> {
        let entry = self.program.plans.0[sql.id].lock();
        let PlanEntry { plan, assumed } = entry.as_ref()?;
        let holds = |(variable, assumed): &(VariableId, VariableType)| {
            let actual = self.current_type(*variable);
            actual.ty == assumed.ty
                && actual.fields == assumed.fields
                && actual.collations == assumed.collations
                && !actual.ty.ty.is_altered_from(&assumed.ty.ty)
        };
        let has_left_declared_type = |id: &VariableId| {
            plan.0.planned().variables.contains(id) && assumed.iter().all(|(own, _)| own != id)
        };
        let fits = assumed.iter().all(holds)
            && !(self.has_altered_rows && self.assigned_types.keys().any(has_left_declared_type));
        fits.then(|| plan.clone())
    }

    async fn new_plan(&mut self, sql: &Sql) -> SqlResult<NestedPlan> {
        let program = self.program;
        let variables = Variables {
            types: (0..self.values.len()).map(|variable| self.current_type(variable)).collect(),
            numbered: program.signature.parameters.len(),
            names: program.names.in_scope(sql.scope),
            conflict: program.options.variable_conflict,
            ..Variables::default()
        };
        let plan = self.host.plan(&sql.statement, variables).await;
        let plan = plan.map_err(|error| within(error, Some(&sql.context)))?;
        let read = plan.0.planned().variables.iter().copied();
        let assumed = read
            .filter(|id| {
                matches!(program.variables[*id].ty.ty, SqlType::Record | SqlType::Unknown)
                    || self.assigned_types.contains_key(id)
            })
            .map(|id| (id, self.current_type(id)))
            .collect();
        *program.plans.0[sql.id].lock() = Some(PlanEntry { plan: plan.clone(), assumed });
        Ok(plan)
    }

    pub(super) fn current_type(&self, variable: VariableId) -> VariableType {
        let declared = &self.program.variables[variable].ty;
        let ty = match self.assigned_types.get(&variable) {
            Some(assigned) => assigned.clone(),
            None if declared.ty == SqlType::Unknown => SqlType::Text.into(),
            None => declared.clone(),
        };
        let collations = match self.program.variables[variable].collation {
            Some(own) => vec![Some(own)],
            None => self.field_collations.get(&variable).cloned().unwrap_or_default(),
        };
        VariableType { collations, ..described(&self.values[variable], ty) }
    }
}

/// A value's type for the binder, with the fields of an anonymous record.
pub(super) fn described(value: &Datum, ty: ColumnType) -> VariableType {
    match value {
        Datum::Record(row) if ty.ty == SqlType::Record => match &row.of {
            Some(_) => VariableType {
                ty: value.natural_type().into(),
                fields: None,
                collations: Vec::new(),
            },
            None => {
                let shape = RecordShape { names: row.names.clone(), types: row.types.clone() };
                VariableType { ty, fields: Some(Arc::new(shape)), collations: Vec::new() }
            }
        },
        _ => ty.into(),
    }
}

fn only_value(mut result: Executed) -> SqlResult<Typed> {
    let columns = result.columns.as_deref().unwrap_or_default();
    let [column] = columns else {
        return Err(SqlError::new(
            sqlstate::SYNTAX_ERROR,
            format!("query returned {} columns", columns.len()),
        ));
    };
    if result.rows.len() > 1 {
        return Err(SqlError::new(
            sqlstate::CARDINALITY_VIOLATION,
            "query returned more than one row",
        ));
    }
    let value = result.rows.pop().and_then(|mut row| row.pop());
    Ok((value.unwrap_or_default(), column.ty.clone()))
}
