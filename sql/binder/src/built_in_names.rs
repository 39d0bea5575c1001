//! Where the built-in functions and operators stand in the search path, for a name that routines of the catalog have, too.

use catalog::extension::Extension;
use catalog::routine::RoutineDescriptor;
use catalog::shadowing::NameScope;
use catalog::{Oid, SystemSchema};
use expr::FunctionDef;
use expr::resolve::BuiltIns;
use std::sync::Arc;

/// A name as a client has written it.
#[derive(Clone, Copy)]
pub(crate) struct WrittenName<'a> {
    scope: NameScope<'a>,
    schema: Option<&'a str>,
    /// Those that it finds, in the order of the search path.
    routines: &'a [&'a Arc<RoutineDescriptor>],
    /// Any schema reaches the built-in operators, since the operands show which extension is meant.
    pub has_extension_operand: bool,
}

/// A name in a stored definition. Its schema and its overload mark keep the meaning that its creator gave it.
pub(crate) struct StoredName;

impl BuiltIns for StoredName {
    fn routines_before(&self, _: Option<&str>) -> Option<usize> {
        Some(0)
    }

    fn admit_shadow(&self, _: usize, _: &str) -> expr::Result<()> {
        Ok(())
    }
}

impl BuiltIns for WrittenName<'_> {
    fn routines_before(&self, extension: Option<&str>) -> Option<usize> {
        let NameScope { catalog, database, search_path, .. } = self.scope;
        let home = match extension {
            Some(extension) => catalog.extension_named(database, extension)?.schema,
            None => SystemSchema::PgCatalog.oid(),
        };
        let is_reached = match self.schema {
            Some(schema) => {
                self.has_extension_operand || catalog.schema_oid(database, schema) == Some(home)
            }
            None => catalog.search_schemas(database, search_path).contains(&home),
        };
        is_reached.then(|| self.scope.count_before(self.routines, home))
    }

    fn extension_of(&self, def: &FunctionDef) -> Option<&'static str> {
        if def.is_operator {
            return def.extension_of_operator();
        }
        let is_in_pg_catalog = Extension::is_also_built_in(def.name) && self.schema.is_none();
        Extension::with_function(def.name).filter(|_| !is_in_pg_catalog).map(|own| own.name)
    }

    fn admit_shadow(&self, routine: usize, built_in: &str) -> expr::Result<()> {
        self.scope.admit_routine(self.routines[routine], built_in)
    }
}

impl<'a> WrittenName<'a> {
    pub fn new(
        scope: NameScope<'a>,
        schema: Option<&'a str>,
        routines: &'a [&'a Arc<RoutineDescriptor>],
    ) -> Self {
        Self { scope: scope.within(schema), schema, routines, has_extension_operand: false }
    }

    /// Whether the name means the first routine, which has the same parameters as `built_in`.
    pub fn hides(&self, built_in: &FunctionDef, may_be_shadowed: bool) -> expr::Result<bool> {
        match self.routines_before(self.extension_of(built_in)) {
            Some(0) if may_be_shadowed => {
                self.admit_shadow(0, &built_in.signature()).map(|()| true)
            }
            Some(0) => Ok(false),
            Some(_) | None => Ok(true),
        }
    }
}

/// For [`expr::session_facts::ObjectNames::hides_built_in`].
///
/// # Errors
/// 42725.
pub fn hides_built_in(
    scope: NameScope<'_>,
    name: &str,
    routine: Oid,
    built_in: u32,
) -> expr::Result<bool> {
    let Some(routine) = scope.catalog.routine(routine) else { return Ok(false) };
    let Some(built_in) = expr::routines::built_in(built_in) else { return Ok(false) };
    let parts = syntax::identifiers(name).unwrap_or_default();
    let schema = parts.iter().nth_back(1).map(String::as_str);
    WrittenName::new(scope, schema, &[routine]).hides(built_in, built_in.since.is_late())
}

/// The OID of the type that `text` names, as for `regtype`.
///
/// # Errors
/// 42725.
pub fn type_named(scope: NameScope<'_>, text: &str) -> expr::Result<Option<Oid>> {
    let Some(name) = syntax::parse_type_name(text) else { return Ok(None) };
    let ty = scope.resolve_type(name.name.schema(), name.name.name())?;
    Ok(ty.map(|ty| if name.array { ty.array() } else { ty }.oid()))
}
