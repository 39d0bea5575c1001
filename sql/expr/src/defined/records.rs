//! Casts between anonymous records and composite types.

use crate::cast::BoundCast;
use crate::context::EvalContext;
use crate::error::{EvalResult, ExprError, Result};
use crate::resolve::CoercionContext;
use datum::{ColumnType, Datum, RecordValue, SqlType};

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
        ExprError::new("42846", format!("cannot cast type record to {to}")).with_detail(detail)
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
