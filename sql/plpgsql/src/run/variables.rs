//! Assignment: converting a value to a variable's type, and spreading a row over its targets.
//!
//! Rows are assigned by position. Extra columns are dropped, and missing ones are NULL.

use super::Frame;
use crate::ast::{Sql, Step, Target, Targets, VariableId};
use crate::checks::ExtraCheck;
use crate::signature::shape_of;
use datum::{ColumnType, Datum, RecordValue, SqlType};
use executor::nested::Executed;
use executor::stream::ColumnDesc;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// How deep rows and arrays may nest in a `record` variable. A loop could otherwise build a value that overflows the
/// stack of the code that prints or drops it.
const VALUE_DEPTH_MAX: usize = 100;

impl Frame<'_> {
    pub(super) async fn convert(
        &mut self,
        value: Datum,
        from: &ColumnType,
        to: &ColumnType,
    ) -> SqlResult<Datum> {
        match value {
            _ if to.domain.is_none() && (fits(from, to) || value.is_null()) => Ok(value),
            Datum::Record(_) if to.ty == SqlType::Record => Ok(value),
            _ => self.host.convert(value, from, to).await,
        }
    }

    pub(super) async fn assign(
        &mut self,
        id: VariableId,
        value: Datum,
        from: &ColumnType,
    ) -> SqlResult<()> {
        let variable = &self.program.variables[id];
        let altered = self.altered(&variable.ty);
        let to = altered.as_ref().unwrap_or(&variable.ty);
        let value = match value {
            _ if variable.ty.ty == SqlType::Record => self.accept_record(id, value, from)?,
            Datum::Record(row) if variable.is_row() && from.ty != variable.ty.ty => {
                Box::pin(self.convert_row(Arc::unwrap_or_clone(row), to)).await?
            }
            _ => self.convert(value, from, to).await?,
        };
        self.store(id, value)?;
        if altered.is_some() {
            self.note_definition(id);
        }
        Ok(())
    }

    /// Assigns without a future, if a loop has kept the expression and its value needs no conversion.
    #[inline]
    pub(super) fn assign_kept(&mut self, id: VariableId, sql: &Sql) -> Option<SqlResult<()>> {
        let to = &self.program.variables[id].ty;
        // Arrays may be appended to in place, and rows may have been altered.
        let is_scalar = !matches!(to.ty, SqlType::Array(_) | SqlType::Defined(_) | SqlType::Record);
        let fits = |from: &ColumnType| is_scalar && to.domain.is_none() && fits(from, to);
        Some(self.evaluate_kept(sql, fits)?.and_then(|value| self.store(id, value)))
    }

    #[inline]
    fn store(&mut self, id: VariableId, value: Datum) -> SqlResult<()> {
        let variable = &self.program.variables[id];
        if variable.is_not_null && value.is_null() {
            let name = &variable.name;
            let message =
                format!("null value cannot be assigned to variable \"{name}\" declared NOT NULL");
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, message));
        }
        self.values.set(id, value)
    }

    /// Gives a `record` variable the value of `sql`, and the collations of its fields.
    pub(super) async fn assign_record(&mut self, id: VariableId, sql: &Sql) -> SqlResult<()> {
        let plan = self.plan(sql).await?;
        let column = plan.0.planned().columns.as_deref().and_then(|all| all.first());
        let collations = column.map(|own| own.field_collations.clone()).unwrap_or_default();
        let (value, ty) = self.evaluate(sql).await?;
        self.assign(id, value, &ty).await?;
        if !collations.is_empty() {
            self.field_collations.insert(id, collations);
        }
        Ok(())
    }

    /// Checks a value for a `record` variable. A NULL of a composite type leaves the variable that type's fields.
    fn accept_record(
        &mut self,
        id: VariableId,
        value: Datum,
        from: &ColumnType,
    ) -> SqlResult<Datum> {
        if !matches!(value, Datum::Record(_) | Datum::Null) {
            return Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                "cannot assign non-composite value to a record variable",
            ));
        }
        if self.host.eval().record_depth(&value)? > VALUE_DEPTH_MAX {
            return Err(SqlError::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                "stack depth limit exceeded",
            ));
        }
        self.field_collations.remove(&id);
        if value.is_null() && from.ty.composite().is_some() {
            self.assigned_types.insert(id, from.clone());
        } else {
            self.assigned_types.remove(&id);
        }
        Ok(value)
    }

    /// `to` is a composite type, or a domain over one.
    pub(super) async fn convert_row(
        &mut self,
        row: RecordValue,
        to: &ColumnType,
    ) -> SqlResult<Datum> {
        let (Some(defined), Some(composite)) = (to.ty.defined(), to.ty.composite()) else {
            return Ok(Datum::Record(Arc::new(row)));
        };
        self.check_width(row.fields.len(), composite.fields.len())?;
        let mut fields = Vec::with_capacity(composite.fields.len());
        for ((value, from), to) in padded(row).zip(&composite.fields) {
            fields.push(self.convert(value, &from.into(), to).await?);
        }
        self.convert(defined.record(fields), &to.ty.clone().into(), to).await
    }

    pub(super) async fn assign_target(
        &mut self,
        target: &Target,
        value: Datum,
        from: &ColumnType,
    ) -> SqlResult<()> {
        let Some(field) = &target.field else {
            return self.assign(target.variable, value, from).await;
        };
        let path = [Step::Field(field.clone())];
        Box::pin(self.assign_part(target.variable, &path, (value, from.clone()))).await
    }

    pub(super) async fn assign_first_row(
        &mut self,
        targets: &Targets,
        result: Executed,
    ) -> SqlResult<()> {
        let Some(columns) = &result.columns else {
            return Err(SqlError::new(
                sqlstate::SYNTAX_ERROR,
                "INTO used with a command that cannot return data",
            ));
        };
        self.assign_row(targets, result.rows.into_iter().next(), columns).await
    }

    /// Without a row, every target or field becomes NULL.
    pub(super) async fn assign_row(
        &mut self,
        targets: &Targets,
        row: Option<Row>,
        columns: &[ColumnDesc],
    ) -> SqlResult<()> {
        let mut fields = row.unwrap_or_else(|| vec![Datum::Null; columns.len()]);
        if let (Targets::List(list), [column]) = (targets, columns)
            && let [target] = list.as_slice()
        {
            return self.assign_target(target, fields.swap_remove(0), &column.ty).await;
        }
        let shape = shape_of(columns.iter().map(|column| (&column.name, &column.ty)));
        let row = RecordValue { names: shape.names, types: shape.types, fields, of: None };
        match targets {
            Targets::Row(id) => {
                self.assign(*id, Datum::Record(Arc::new(row)), &SqlType::Record.into()).await?;
                let is_record = self.program.variables[*id].ty.ty == SqlType::Record;
                if is_record && columns.iter().any(|column| column.collation.is_some()) {
                    self.field_collations
                        .insert(*id, columns.iter().map(|column| column.collation).collect());
                }
                Ok(())
            }
            Targets::List(list) => self.assign_fields(list, row).await,
        }
    }

    /// Assigns a value to a single target, or its fields to several.
    pub(super) async fn assign_spread(
        &mut self,
        targets: &Targets,
        value: Datum,
        from: &ColumnType,
    ) -> SqlResult<()> {
        match (targets, value) {
            (Targets::Row(id), value) => self.assign(*id, value, from).await,
            (Targets::List(list), value) if list.len() == 1 => {
                self.assign_target(&list[0], value, from).await
            }
            (Targets::List(list), Datum::Record(row)) => {
                self.assign_fields(list, Arc::unwrap_or_clone(row)).await
            }
            (Targets::List(_), Datum::Null) => self.assign_row(targets, None, &[]).await,
            _ => Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                "cannot assign non-composite value to a row variable",
            )),
        }
    }

    async fn assign_fields(&mut self, targets: &[Target], row: RecordValue) -> SqlResult<()> {
        self.check_width(row.fields.len(), targets.len())?;
        for ((value, from), target) in padded(row).zip(targets) {
            self.assign_target(target, value, &from.into()).await?;
        }
        Ok(())
    }

    fn check_width(&self, sources: usize, targets: usize) -> SqlResult<()> {
        if sources == targets {
            return Ok(());
        }
        let message = "number of source and target fields in assignment does not match";
        ExtraCheck::named("strict_multi_assignment", self.host)
            .report(SqlError::new(sqlstate::DATATYPE_MISMATCH, message), self.host)
    }
}

/// Whether every value of `from` is one of `to`, apart from the constraints of a domain.
#[inline]
fn fits(from: &ColumnType, to: &ColumnType) -> bool {
    from.ty == to.ty && (to.typmod < 0 || to.typmod == from.typmod)
}

/// The fields of a row with their types, followed by NULLs without end.
fn padded(row: RecordValue) -> impl Iterator<Item = (Datum, SqlType)> + Send {
    let types = row.types;
    let fields =
        row.fields.into_iter().enumerate().map(move |(at, value)| (value, types[at].clone()));
    fields.chain(std::iter::repeat((Datum::Null, SqlType::Text)))
}
