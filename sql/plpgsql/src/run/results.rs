//! RETURN, RETURN NEXT and RETURN QUERY.
//!
//! A scalar result is converted to the declared type. A row is not: its columns must have the declared types already.

use super::{Frame, Typed};
use crate::ast::{Query, Sql, VariableId};
use crate::signature::Kind;
use datum::{Datum, SqlType};
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

impl Frame<'_> {
    /// Evaluates the expression of RETURN or RETURN NEXT, if it has one.
    pub(super) async fn returned(&mut self, sql: Option<&Sql>) -> SqlResult<Option<Typed>> {
        let Some(sql) = sql else { return Ok(None) };
        let (value, ty) = self.evaluate(sql).await?;
        if self.program.signature.returns.ty.is_record()
            && !matches!(value, Datum::Record(_) | Datum::Null)
        {
            let message =
                "cannot return non-composite value from function returning composite type";
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        }
        Ok(Some((value, ty)))
    }

    /// The rows of the result, after the body has ended with `returned`.
    pub(super) async fn finish(&mut self, returned: Option<Typed>) -> SqlResult<Vec<Datum>> {
        let signature = &self.program.signature;
        let is_trigger = signature.kind == Kind::Trigger;
        let value = match returned {
            _ if signature.returns_set => return Ok(std::mem::take(&mut self.results)),
            Some(value) if is_trigger => {
                self.enter(0, "during function exit");
                let mismatch =
                    "returned row structure does not match the structure of the triggering table";
                self.as_result(value, mismatch).await?
            }
            Some(value) => {
                self.enter(0, "while casting return value to function's return type");
                self.as_result(value, "returned record type does not match expected record type")
                    .await?
            }
            None if !signature.outputs.is_empty() => self.outputs()?,
            None if signature.kind == Kind::Procedure => Datum::Null,
            None if signature.returns.ty == SqlType::Void => Datum::void(),
            None => {
                self.enter(0, "");
                let what = if is_trigger { "trigger procedure" } else { "function" };
                return Err(SqlError::new(
                    sqlstate::FUNCTION_EXECUTED_NO_RETURN_STATEMENT,
                    format!("control reached end of {what} without RETURN"),
                ));
            }
        };
        Ok(vec![value])
    }

    pub(super) async fn return_next(&mut self, sql: Option<&Sql>) -> SqlResult<()> {
        let value = match self.returned(sql).await? {
            Some((Datum::Null, _)) if let Some(shape) = &self.program.signature.shape => {
                self.result_row(vec![Datum::Null; shape.types.len()])
            }
            Some(value) => {
                self.as_result(value, "wrong record type supplied in RETURN NEXT").await?
            }
            None => self.outputs()?,
        };
        self.add_result(value)
    }

    pub(super) async fn return_query(&mut self, query: &Query) -> SqlResult<()> {
        let signature = &self.program.signature;
        let expected = match &signature.shape {
            Some(shape) => &shape.types,
            None if signature.returns.ty == SqlType::Record => {
                let message = "materialize mode required, but it is not allowed in this context";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            None => std::slice::from_ref(&signature.returns.ty),
        };
        let result = self.rows_of(query).await?;
        let Some(columns) = result.columns.as_deref() else {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "query does not return tuples"));
        };
        let types: Vec<_> = columns.iter().map(|column| column.ty.ty.clone()).collect();
        check_types(&types, expected, "structure of query does not match function result type")?;
        self.set_count(result.rows.len() as u64);
        result.kept.give_back();
        for mut row in result.rows {
            let value =
                if signature.shape.is_some() { self.result_row(row) } else { row.swap_remove(0) };
            self.add_result(value)?;
        }
        Ok(())
    }

    fn add_result(&mut self, value: Datum) -> SqlResult<()> {
        self.host.eval().charge(expr::work::STEP)?;
        self.results_memory.bytes(value.size_bytes())?;
        self.results.push(value);
        Ok(())
    }

    async fn as_result(&mut self, (value, ty): Typed, mismatch: &str) -> SqlResult<Datum> {
        let signature = &self.program.signature;
        match (value, &signature.shape) {
            (Datum::Record(row), Some(shape))
                if ty.ty == SqlType::Record || ty.ty != signature.returns.ty =>
            {
                check_types(&row.types, &shape.types, mismatch)?;
                let mut row = Arc::unwrap_or_clone(row);
                (row.names, row.of) = (shape.names.clone(), None);
                // A row does not carry lengths and domains, so those of the result type are checked here.
                Box::pin(self.convert_row(row, &signature.returns)).await
            }
            (value, _) => self.convert(value, &ty, &signature.returns).await,
        }
    }

    /// The current values of the output parameters.
    fn outputs(&self) -> SqlResult<Datum> {
        let signature = &self.program.signature;
        let output = |id: &VariableId| -> SqlResult<Datum> {
            let mut own = (self.values[*id].clone(), self.current_type(*id).ty);
            self.redefine(&mut own)?;
            Ok(own.0)
        };
        match signature.outputs.as_slice() {
            [only] if signature.kind != Kind::Procedure => output(only),
            outputs => Ok(self.result_row(outputs.iter().map(output).collect::<SqlResult<_>>()?)),
        }
    }

    fn result_row(&self, fields: Row) -> Datum {
        let signature = &self.program.signature;
        match (signature.returns.ty.defined(), &signature.shape) {
            (Some(defined), _) => defined.record(fields),
            (None, Some(shape)) => {
                Datum::named_record(shape.names.clone(), shape.types.clone(), fields)
            }
            (None, None) => {
                Datum::record(Vec::from_iter(fields.iter().map(Datum::natural_type)), fields)
            }
        }
    }
}

fn check_types(returned: &[SqlType], expected: &[SqlType], mismatch: &str) -> SqlResult<()> {
    let detail = match returned.iter().zip(expected).position(|(a, b)| a != b) {
        Some(at) => format!(
            "Returned type {} does not match expected type {} in column {}.",
            returned[at],
            expected[at],
            at + 1
        ),
        None if returned.len() != expected.len() => format!(
            "Number of returned columns ({}) does not match expected column count ({}).",
            returned.len(),
            expected.len()
        ),
        None => return Ok(()),
    };
    Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, mismatch).with_detail(detail))
}
