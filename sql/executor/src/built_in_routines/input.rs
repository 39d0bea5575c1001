//! `pg_input_is_valid`, `pg_input_error_info`, `to_regtypemod` and `pg_basetype`.

use crate::nested::Nested;
use catalog::Catalog;
use datum::{ColumnType, Datum, SqlType};
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};

/// Why `text` is not a value of the type, if it is not.
///
/// # Errors
/// Those that say nothing about the value, such as an unknown type or a cancelled statement.
pub(super) async fn fault(
    text: &str,
    type_name: &str,
    host: &mut dyn Nested,
) -> SqlResult<Option<SqlError>> {
    let ty = host.type_named(type_name)?;
    let parsed = expr::cast::parse_input(&ty, text, &host.eval());
    let value = match parsed {
        Ok(value) => value,
        Err(error) if is_about_input(&error.sqlstate) => return Ok(Some(error)),
        Err(error) => return Err(error),
    };
    if !may_have_domains(&ty) {
        return Ok(None);
    }
    // A constraint may call a function whose statement fails.
    host.begin_subtransaction();
    let Err(error) = check_domains(value, Some(text), &ty, host).await else {
        host.release_subtransaction();
        return Ok(None);
    };
    if error.sqlstate != sqlstate::NOT_NULL_VIOLATION && error.sqlstate != sqlstate::CHECK_VIOLATION
    {
        return Err(error);
    }
    host.rollback_subtransaction().await?;
    Ok(Some(error))
}

/// Bad data, and for the `reg` types a name that is malformed or finds nothing.
fn is_about_input(sqlstate: &str) -> bool {
    sqlstate != sqlstate::INSUFFICIENT_PRIVILEGE
        && matches!(sqlstate.get(..2), Some("22" | "3F" | "42"))
}

fn may_have_domains(ty: &ColumnType) -> bool {
    ty.domain.is_some() || ty.defined_oid().is_some()
}

/// `value` is what the input function of `ty` has made of `text`.
pub(super) async fn check_domains(
    value: Datum,
    text: Option<&str>,
    ty: &ColumnType,
    host: &mut dyn Nested,
) -> SqlResult<Datum> {
    if !may_have_domains(ty) {
        return Ok(value);
    }
    // A row that has its type already would not be converted, and so its fields would not be checked.
    let (value, from) = match ty.domain {
        Some(_) => (value, ColumnType::new(ty.ty.clone(), ty.typmod)),
        None => (Datum::from(text), ColumnType::plain(SqlType::Text)),
    };
    host.convert(value, &from, ty).await
}

pub(super) fn error_info(fault: Option<SqlError>) -> Row {
    let Some(fault) = fault else { return vec![Datum::Null; 4] };
    let (detail, hint) = (fault.detail.as_deref(), fault.hint.as_deref());
    vec![Datum::text(&fault.message), detail.into(), hint.into(), Datum::text(&fault.sqlstate)]
}

pub(super) fn type_modifier(type_name: &str, host: &dyn Nested) -> SqlResult<Datum> {
    match host.type_named(type_name) {
        Ok(ty) => Ok(ty.declared_typmod().into()),
        Err(error)
            if error.sqlstate == sqlstate::UNDEFINED_OBJECT
                || error.sqlstate == sqlstate::INVALID_SCHEMA_NAME =>
        {
            Ok(Datum::Null)
        }
        Err(error) => Err(error),
    }
}

pub(super) fn base_type(of: &Datum, catalog: &Catalog) -> Datum {
    let Datum::Oid(oid) = *of else { return Datum::Null };
    let Some(mut ty) = catalog.column_type(oid) else {
        return expr::routines::type_name(oid).map(|_| oid).into();
    };
    while let Some(base) = ty.own_domain().map(|domain| domain.base.clone()) {
        ty = base;
    }
    Datum::Oid(ty.oid())
}
