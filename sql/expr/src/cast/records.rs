//! Casts between anonymous records and composite types, and between definitions of one type.

use super::CoercionContext;
use crate::context::EvalContext;
use crate::error::{EvalResult, Result};
use crate::tree::BoundCast;
use datum::{ArrayValue, ColumnType, Datum, RecordValue, SqlType};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;

/// Gives a row, or the rows in an array, the definition `to` of their own composite type. Dropped
/// fields are left out, added ones are NULL, and retyped ones are converted as in an assignment.
///
/// # Errors
/// 42804 if a retyped field has no such cast, and those of the cast.
pub fn redefine(value: &Datum, to: &SqlType, ctx: &EvalContext<'_>) -> EvalResult {
    let (row, defined) = match (value, to) {
        (Datum::Record(row), SqlType::Defined(defined)) => (row, defined),
        (Datum::Array(array), SqlType::Array(element)) if element.composite().is_some() => {
            let items = array.items.iter().map(|item| redefine(item, element, ctx));
            let items = items.collect::<Result<Vec<_>>>()?;
            let (element, dims) = (SqlType::clone(element), array.dims.clone());
            return Ok(Datum::Array(Arc::new(ArrayValue { element, dims, items })));
        }
        _ => return Ok(value.clone()),
    };
    let own = row.of.as_ref().filter(|own| own.oid == defined.oid).and_then(|own| own.composite());
    let Some((own, wanted)) = own.zip(defined.composite()) else { return Ok(value.clone()) };
    let field = |(index, to): (usize, &ColumnType)| -> EvalResult {
        let found = own.position_of(wanted, index);
        let Some(at) = found.filter(|at| !row.fields[*at].is_null()) else {
            return Ok(Datum::Null);
        };
        let from = &own.fields[at];
        if from.ty == to.ty && from.typmod == to.typmod {
            return redefine(&row.fields[at], &to.ty, ctx);
        }
        let cast = BoundCast::find(from, to, CoercionContext::Assignment).ok_or_else(|| {
            let name = &wanted.names[index];
            SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                format!("attribute \"{name}\" has wrong type"),
            )
            .with_detail(format!("The value has type {from}, but the query expects {to}."))
        })?;
        cast.apply(row.fields[at].clone(), ctx)
    };
    let fields = wanted.fields.iter().enumerate().map(field);
    Ok(defined.record(fields.collect::<Result<_>>()?))
}

/// Converts field by field, as an assignment would. `to` is `record` or a composite type.
pub(crate) fn convert_record(
    record: &RecordValue,
    to: &SqlType,
    ctx: &EvalContext<'_>,
) -> EvalResult {
    let (Some(defined), Some(composite)) = (to.defined(), to.composite()) else {
        let fields = record.fields.clone();
        return Ok(Datum::named_record(record.names.clone(), record.types.clone(), fields));
    };
    let refusal = |detail: String| {
        SqlError::new(sqlstate::CANNOT_COERCE, format!("cannot cast type record to {to}"))
            .with_detail(detail)
    };
    if record.fields.len() != composite.fields.len() {
        let how = if record.fields.len() < composite.fields.len() { "few" } else { "many" };
        return Err(refusal(format!("Input has too {how} columns.")));
    }
    let convert = |(at, (field, from)): (usize, (&Datum, &SqlType))| {
        let to = &composite.fields[at];
        let from = ColumnType::plain(from.clone());
        let cast = BoundCast::find(&from, to, CoercionContext::Assignment).ok_or_else(|| {
            refusal(format!("Cannot cast type {from} to {to} in column {}.", at + 1))
        })?;
        cast.apply(field.clone(), ctx)
    };
    let fields = record.fields.iter().zip(&*record.types).enumerate().map(convert);
    Ok(defined.record(fields.collect::<Result<_>>()?))
}
