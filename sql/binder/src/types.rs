//! Type names to types, with their modifiers checked.

use crate::state::Binder;
use catalog::Relation;
use datum::{BitString, ColumnType, SqlType};
use sql_error::{SqlError, absent};
use std::sync::atomic::Ordering;
use syntax::Result;
use syntax::ast::{ObjectName, TypeName};

/// `INTERVAL_FULL_RANGE` and `INTERVAL_FULL_PRECISION` of the typmod of interval.
const INTERVAL_FULL_RANGE: i32 = 0x7fff;
const INTERVAL_FULL_PRECISION: i32 = 0xffff;

/// # Errors
/// 42704 `type "x" does not exist`, 0A000 for PostgreSQL's types that are missing.
pub(crate) fn bind_type(binder: &Binder<'_>, name: &TypeName) -> Result<ColumnType> {
    if name.set_of {
        return Err(binder.error("42601", "SETOF is allowed in function results only", name.pos));
    }
    let Some(ty) = find_type(binder, &name.name)? else { return Err(no_type(binder, name)) };
    if matches!(ty.ty, SqlType::Unknown) && !name.modifiers.is_empty() {
        return Err(no_type(binder, name));
    }
    let ty = match ty.domain {
        // Like any other type without a modifier.
        Some(_) => typmod(binder, &SqlType::Bool, name).map(|_| ty)?,
        None => ColumnType { typmod: typmod(binder, &ty.ty, name)?, ..ty },
    };
    if name.array && ty.own_domain().is_some() && ty.ty.is_array() {
        return Err(
            SqlError::unsupported("an array of a domain over an array").at(binder.at(name.pos))
        );
    }
    let ty = if name.array { ty.array() } else { ty };
    binder.note(|notes| _ = notes.types.insert(name.pos, ty.clone()));
    Ok(ty)
}

/// # Errors
/// 3F000 for a schema that does not exist, 42501 for one that the role may not use.
pub(crate) fn find_type(binder: &Binder<'_>, name: &ObjectName) -> Result<Option<ColumnType>> {
    binder.check_database(name)?;
    name.schema().map(|schema| binder.schema(schema, name.pos())).transpose()?;
    if !binder.facts.is_stored_text.load(Ordering::Relaxed) {
        binder.check_usage(name)?;
    }
    let ty = resolve_type(binder, name)?;
    ty.iter().for_each(|own| binder.found.note_since(own.ty.since()));
    binder.found.types.borrow_mut().extend(ty.as_ref().and_then(ColumnType::defined_oid));
    Ok(ty)
}

/// The type of a name that stands for a relation or a composite type. No built-in type is either.
pub(crate) fn find_row_type(binder: &Binder<'_>, name: &ObjectName) -> Result<Option<ColumnType>> {
    let catalog = binder.context.catalog;
    match binder.find_relation(name)?.and_then(|own| catalog.column_type(own.oid())) {
        Some(row) if SqlType::from_name(name.name()).is_some() => Ok(Some(row)),
        _ => find_type(binder, name),
    }
}

/// Whether `name` is PostgreSQL's type `word`, which is no [`SqlType`], and not a user's type of that name.
pub(crate) fn is_internal_type(binder: &Binder<'_>, name: &TypeName, word: &str) -> bool {
    name.name.name() == word
        && name.name.schema().is_none_or(|schema| schema == "pg_catalog")
        && !(name.array || name.set_of)
        && name.modifiers.is_empty()
        && matches!(find_type(binder, &name.name), Ok(None))
}

fn no_type(binder: &Binder<'_>, name: &TypeName) -> SqlError {
    let word = name.name.name();
    if name.name.schema().is_none_or(|schema| schema == "pg_catalog")
        && let Some(error) = absent::refusal(absent::Kind::Type, word)
    {
        return error.at(binder.at(name.pos));
    }
    if let Ok(Some(Relation::Virtual(_))) = binder.find_relation(&name.name) {
        return SqlError::unsupported("the row type of a system table").at(binder.at(name.pos));
    }
    binder.error("42704", format!("type \"{}\" does not exist", name.name), name.pos)
}

fn typmod(binder: &Binder<'_>, ty: &SqlType, name: &TypeName) -> Result<i32> {
    let bad = |message: String| Err(binder.error("22023", message, name.pos));
    let given = name.modifiers.as_slice();
    match ty {
        SqlType::Varchar | SqlType::Bpchar | SqlType::Bit | SqlType::Varbit => {
            // The modifier of a string type counts a header of four bytes.
            let (word, length_max, header) = match ty {
                SqlType::Varchar => ("varchar", 10_485_760, 4),
                SqlType::Bpchar => ("char", 10_485_760, 4),
                SqlType::Bit => ("bit", BitString::LENGTH_MAX as i64, 0),
                _ => ("varbit", BitString::LENGTH_MAX as i64, 0),
            };
            match given {
                [] => Ok(-1),
                [n] if *n < 1 => bad(format!("length for type {word} must be at least 1")),
                [n] if *n > length_max => {
                    bad(format!("length for type {word} cannot exceed {length_max}"))
                }
                [n] => Ok(*n as i32 + header),
                _ => bad("invalid type modifier".to_string()),
            }
        }
        SqlType::Vector(vector) => match (given, vector.dimensions_max() as i64) {
            ([], _) => Ok(-1),
            ([n], _) if *n < 1 => bad(format!("dimensions for type {ty} must be at least 1")),
            ([n], max) if *n > max => bad(format!("dimensions for type {ty} cannot exceed {max}")),
            ([n], _) => Ok(*n as i32),
            _ => bad("invalid type modifier".to_string()),
        },
        SqlType::Numeric => {
            let (precision, scale) = match given {
                [] => return Ok(-1),
                [precision] => (*precision, 0),
                [precision, scale] => (*precision, *scale),
                _ => return bad("invalid NUMERIC type modifier".to_string()),
            };
            if !(1..=1000).contains(&precision) {
                return bad(format!("NUMERIC precision {precision} must be between 1 and 1000"));
            }
            if !(-1000..=1000).contains(&scale) {
                return bad(format!("NUMERIC scale {scale} must be between -1000 and 1000"));
            }
            Ok(ColumnType::numeric(precision as i32, scale as i32).typmod)
        }
        SqlType::Time | SqlType::Timetz | SqlType::Timestamp | SqlType::Timestamptz => {
            match given {
                [] => Ok(-1),
                [n] if *n < 0 => {
                    bad(format!("{}({n}) precision must not be negative", ty.name().to_uppercase()))
                }
                [n] => Ok((*n).min(6) as i32),
                _ => bad("invalid type modifier".to_string()),
            }
        }
        SqlType::Interval => {
            let precision = match given {
                [] => None,
                [n] if *n < 0 => {
                    return bad(format!("INTERVAL({n}) precision must not be negative"));
                }
                [n] => Some((*n).min(6) as i32),
                _ => return bad("invalid INTERVAL type modifier".to_string()),
            };
            match (name.interval_fields, precision) {
                (None, None) => Ok(-1),
                (fields, precision) => {
                    let range = fields.map_or(INTERVAL_FULL_RANGE, |mask| mask as i32);
                    let precision = precision.unwrap_or(INTERVAL_FULL_PRECISION);
                    Ok((range << 16) | (precision & 0xffff))
                }
            }
        }
        _ if given.is_empty() => Ok(-1),
        _ => {
            let message = format!("type modifier is not allowed for type \"{}\"", name.name);
            Err(binder.error("42601", message, name.pos))
        }
    }
}

/// # Errors
/// 42725.
pub(crate) fn resolve_type(binder: &Binder<'_>, name: &ObjectName) -> Result<Option<ColumnType>> {
    let scope = binder.name_scope();
    // Stored text qualifies the types of users, so none of them hides a built-in one there.
    if name.schema().is_none()
        && binder.binds_stored_text()
        && let Some(ty) =
            scope.catalog.resolve_type(scope.database, &[], Some("pg_catalog"), name.name())
    {
        return Ok(Some(ty));
    }
    let found = scope.resolve_type(name.schema(), name.name());
    found.map_err(|error| error.at(binder.at(name.pos())))
}
