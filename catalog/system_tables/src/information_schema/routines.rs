//! The standard's views of routines and their parameters. A role sees the routines that it owns or may execute.

use super::{TypeName, schema};
use crate::VirtualContext;
use crate::extensions::listed_functions;
use crate::privileges::grants;
use crate::routines::source;
use crate::row::{Row, Rows, database, yes_no};
use catalog::builtin::types;
use catalog::deparse::{self, routine};
use catalog::routine::{Language, RoutineDescriptor, RoutineKind};
use catalog::{Catalog, Oid, Privileges, Securable, SystemSchema, VirtualTable};
use datum::{ColumnType, Datum};
use syntax::schema::{ParameterMode, Volatility};

pub(super) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "routines" => routines,
        "parameters" => parameters,
        "routine_privileges" | "role_routine_grants" => routine_privileges,
        _ => return None,
    })
}

fn accessible<'c>(
    catalog: &'c Catalog,
    context: &'c VirtualContext,
) -> impl Iterator<Item = &'c RoutineDescriptor> {
    catalog.routines_of(context.database).filter(|own| !own.is_syntax()).map(|own| &**own).filter(
        |own| {
            context.rights.inherits(own.owner)
                || context.rights.has(Privileges::EXECUTE, Securable::Routine(own.oid), catalog)
        },
    )
}

/// How the views name a routine.
struct Identity<'a> {
    database: &'a str,
    schema: &'a str,
    name: &'a str,
    oid: Oid,
}

impl<'a> Identity<'a> {
    fn of(routine: &'a RoutineDescriptor, catalog: &'a Catalog, database: &'a str) -> Self {
        Self {
            database,
            schema: schema(catalog, routine.schema),
            name: &routine.name,
            oid: routine.oid,
        }
    }

    fn specific<'t>(&self, row: Row<'t>) -> Row<'t> {
        row.put("specific_catalog", self.database)
            .put("specific_schema", self.schema)
            .put("specific_name", format!("{}_{}", self.name, self.oid))
    }

    fn full<'t>(&self, row: Row<'t>) -> Row<'t> {
        self.specific(row)
            .put("routine_catalog", self.database)
            .put("routine_schema", self.schema)
            .put("routine_name", self.name)
    }
}

/// Also names pseudo-types.
fn type_name<'c>(oid: Oid, catalog: &'c Catalog, context: &VirtualContext) -> TypeName<'c> {
    let of = |ty: ColumnType| TypeName::of(&ty, catalog, context);
    catalog.column_type(oid).map(of).unwrap_or_else(|| TypeName {
        data_type: deparse::format_type(oid, None),
        schema: SystemSchema::PgCatalog.name(),
        name: types::by_oid(oid).map_or("", |ty| ty.name).to_owned(),
    })
}

fn routines(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let database = &database(catalog, context);
    let row = |identity: Identity<'_>, language: Language, result: Option<(Oid, bool)>| {
        let row = identity
            .full(Row::new(table))
            .put("routine_body", if language == Language::Sql { "SQL" } else { "EXTERNAL" })
            .put("external_language", language.name().to_uppercase())
            .put("parameter_style", "GENERAL")
            .put("sql_data_access", "MODIFIES")
            .put("schema_level_routine", "YES")
            .put("max_dynamic_result_sets", 0i32)
            .all(&["as_locator", "is_udt_dependent"], "NO");
        let Some((returns, is_strict)) = result else { return row };
        let ty = type_name(returns, catalog, context);
        row.put("data_type", ty.data_type)
            .put("type_udt_catalog", database)
            .put("type_udt_schema", ty.schema)
            .put("type_udt_name", ty.name)
            .put("dtd_identifier", "0")
            .put("is_null_call", yes_no(is_strict))
    };
    let built_in = listed_functions(catalog, context)
        .filter(|(f, _)| matches!(f.kind, b'f' | 0))
        .map(|(f, schema)| {
            let identity = Identity {
                database,
                schema: catalog.schema_name(schema).unwrap_or_default(),
                name: &f.name,
                oid: f.oid,
            };
            row(identity, Language::Internal, Some((f.returns, f.strict)))
                .put("routine_type", "FUNCTION")
                .put("routine_definition", &f.name)
                .put("is_deterministic", yes_no(f.volatility == b'i'))
                .put("security_type", "INVOKER")
        });
    let defined = accessible(catalog, context).map(|own| {
        let result = (own.kind != RoutineKind::Procedure).then(|| (own.returns.oid(), own.strict));
        row(Identity::of(own, catalog, database), own.language, result)
            .put("routine_type", own.aggregate().is_none().then(|| own.kind.word().to_uppercase()))
            .put("routine_definition", context.rights.inherits(own.owner).then(|| source(own)))
            .put("is_deterministic", yes_no(own.volatility == Volatility::Immutable))
            .put("security_type", if own.security_definer { "DEFINER" } else { "INVOKER" })
    });
    built_in.chain(defined).map(Row::done).collect()
}

fn parameters(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = &database(catalog, context);
    let row = |identity: &Identity<'_>, position: i32, mode: &str, ty: Oid| {
        let ty = type_name(ty, catalog, context);
        identity
            .specific(Row::new(table))
            .put("ordinal_position", position)
            .put("parameter_mode", mode)
            .all(&["is_result", "as_locator"], "NO")
            .put("data_type", ty.data_type)
            .put("udt_catalog", database)
            .put("udt_schema", ty.schema)
            .put("udt_name", ty.name)
            .put("dtd_identifier", position.to_string())
    };
    let mut rows = Vec::new();
    for (f, schema) in listed_functions(catalog, context) {
        let identity = Identity {
            database,
            schema: catalog.schema_name(schema).unwrap_or_default(),
            name: &f.name,
            oid: f.oid,
        };
        rows.extend(f.arguments.iter().zip(1..).map(|(ty, n)| row(&identity, n, "IN", *ty).done()));
    }
    for routine in accessible(catalog, context) {
        for (parameter, position) in routine.parameters.iter().zip(1..) {
            let mode = match parameter.mode {
                ParameterMode::In | ParameterMode::Variadic => "IN",
                ParameterMode::Out | ParameterMode::Table => "OUT",
                ParameterMode::InOut => "INOUT",
            };
            let default = routine::parameter_default(catalog, context.names(), parameter);
            let row =
                row(&Identity::of(routine, catalog, database), position, mode, parameter.ty.oid())
                    .put("parameter_name", parameter.name.as_ref())
                    .put(
                        "parameter_default",
                        default.filter(|_| context.rights.inherits(routine.owner)),
                    );
            rows.push(row.done());
        }
    }
    rows
}

/// Built-in functions have no access lists, and are left out.
fn routine_privileges(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let (database, mut rows) = (database(catalog, context), Vec::new());
    for routine in catalog.routines_of(context.database).filter(|own| !own.is_syntax()) {
        let acl = catalog.acl(Securable::Routine(routine.oid));
        for (_, row) in grants(table, (&acl, routine.owner, Privileges::EXECUTE), catalog, context)
        {
            rows.push(Identity::of(routine, catalog, &database).full(row).done());
        }
    }
    rows
}
