//! Turns the protocol's FunctionCall into a statement, which has the same checks as any other.

use catalog::routine::RoutineKind;
use catalog::{Catalog, Oid, SystemSchema, deparse};
use expr::FunctionKind;
use sql_error::{SqlError, SqlResult, sqlstate};

/// Its text, and the types of its parameters.
pub(super) fn statement(
    oid: Oid,
    database: Oid,
    catalog: &Catalog,
) -> SqlResult<(String, Vec<Oid>)> {
    let routine = catalog.routine(oid).filter(|own| own.database == database);
    let (schema, name, types, is_scalar) = match (routine, expr::routines::built_in(oid)) {
        (Some(own), _) => {
            let is_scalar = own.kind == RoutineKind::Function && !own.returns_set;
            (own.schema, own.name.as_str(), own.input_oids(), is_scalar)
        }
        (None, Some(def)) => {
            let schema = catalog.extension_schema_of(database, def.name);
            let types = def.args.iter().map(|arg| arg.oid()).collect();
            let is_scalar = matches!(def.kind, FunctionKind::Scalar(_));
            (schema.unwrap_or(SystemSchema::PgCatalog.oid()), def.name, types, is_scalar)
        }
        (None, None) => {
            let message = format!("function with OID {oid} does not exist");
            return Err(SqlError::new(sqlstate::UNDEFINED_FUNCTION, message));
        }
    };
    if !is_scalar {
        let message = format!("cannot call function \"{name}\" via fastpath interface");
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    let parameters = Vec::from_iter((1..=types.len()).map(|number| format!("${number}")));
    let name = deparse::qualified(catalog, schema, name);
    Ok((format!("SELECT {name}({})", parameters.join(", ")), types))
}
