//! Routines as SQL text: pg_get_functiondef and its parts, and the text forms of `regproc` and `regprocedure`.

use super::{Names, qualified, quote_literal};
use crate::descriptor::definitions::{Context, Definition};
use crate::descriptor::routine::{Parameter, RoutineDescriptor, RoutineType};
use crate::{Catalog, Oid, Result};
use datum::SqlType;
use datum::keywords::quote_identifier;
use sql_error::{SqlError, sqlstate};
use syntax::schema::{Parallel, ParameterMode, Volatility};

const DEFAULT_COST: f32 = 100.0;
const DEFAULT_ROWS: f32 = 1000.0;

impl Names<'_> {
    /// A routine's name, with its schema unless the search path finds it.
    pub fn routine(&self, catalog: &Catalog, routine: &RoutineDescriptor) -> String {
        match catalog.is_routine_visible(self.search_path, routine) {
            true => quote_identifier(&routine.name).into_owned(),
            false => qualified(catalog, routine.schema, &routine.name),
        }
    }

    /// `regprocedure` output, or without arguments that of `regproc`, which qualifies an overloaded name.
    pub fn regproc(&self, catalog: &Catalog, oid: Oid, with_arguments: bool) -> Option<String> {
        let routine = catalog.routine(oid).filter(|own| own.database == self.database)?;
        if with_arguments {
            return Some(routine.signature(catalog, *self));
        }
        Some(
            match catalog
                .resolve_routines(self.database, self.search_path, None, &routine.name)
                .len()
            {
                1 => self.routine(catalog, routine),
                _ => qualified(catalog, routine.schema, &routine.name),
            },
        )
    }

    /// The OID and input types of each routine that a name of one or more parts may mean.
    pub fn overloads(&self, catalog: &Catalog, parts: &[String]) -> Vec<(Oid, Vec<Oid>)> {
        let Some((name, before)) = parts.split_last() else { return Vec::new() };
        let schema = before.last().map(String::as_str);
        let found = catalog.resolve_routines(self.database, self.search_path, schema, name);
        found.into_iter().map(|routine| (routine.oid, routine.input_oids())).collect()
    }

    /// The output of `regoperator`, or of `regoper`, which qualifies an overloaded symbol.
    /// `is_built_in` tells whether a built-in operator has a symbol.
    pub fn regoper(
        &self,
        catalog: &Catalog,
        ty: &SqlType,
        oid: Oid,
        is_built_in: fn(&str) -> bool,
    ) -> Option<String> {
        let own = catalog
            .routine(oid)
            .filter(|own| own.database == self.database && own.operator().is_some())?;
        if *ty == SqlType::Regoperator {
            return Some(own.operator_signature(catalog, *self));
        }
        let overloads = catalog.resolve_routines(self.database, self.search_path, None, &own.name);
        if overloads.len() == 1 && !is_built_in(&own.name) {
            return Some(own.qualified_symbol(catalog, *self));
        }
        Some(format!("{}.{}", quote_identifier(catalog.schema_name(own.schema)?), own.name))
    }
}

/// pg_get_functiondef.
///
/// # Errors
/// 42809 for an aggregate.
pub fn definition(
    catalog: &Catalog,
    names: Names<'_>,
    routine: &RoutineDescriptor,
) -> Result<String> {
    if routine.aggregate().is_some() {
        return Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("\"{}\" is an aggregate function", routine.name),
        ));
    }
    let (word, name) = (routine.kind.word(), qualified(catalog, routine.schema, &routine.name));
    let arguments = arguments(catalog, names, routine, true);
    let mut lines = vec![format!("CREATE OR REPLACE {} {name}({arguments})", word.to_uppercase())];
    lines.extend(result(catalog, names, routine).map(|result| format!(" RETURNS {result}")));
    lines.push(format!(" LANGUAGE {}", routine.language.name()));
    lines.extend(Some(attributes(routine)).filter(|line| !line.is_empty()));
    for (name, value) in &routine.settings {
        lines.push(format!(" SET {} TO {}", quote_identifier(name), setting_value(name, value)));
    }
    lines.push(standard_body(catalog, names, routine).unwrap_or_else(|| {
        let stem = format!("${word}");
        let longest = routine.body.split(&stem).skip(1);
        let longest =
            longest.map(|rest| rest.bytes().take_while(|byte| *byte == b'x').count() + 1).max();
        let tag = format!("{stem}{}$", "x".repeat(longest.unwrap_or(0)));
        format!("AS {tag}{}{tag}", &*routine.body)
    }));
    Ok(lines.join("\n") + "\n")
}

/// pg_get_function_arguments, or without defaults pg_get_function_identity_arguments.
pub fn arguments(
    catalog: &Catalog,
    names: Names<'_>,
    routine: &RoutineDescriptor,
    with_defaults: bool,
) -> String {
    let arguments = routine.parameters.iter().filter_map(|parameter| {
        let mode = match parameter.mode {
            ParameterMode::In if routine.is_procedure() => "IN ",
            ParameterMode::In => "",
            ParameterMode::Out => "OUT ",
            ParameterMode::InOut => "INOUT ",
            ParameterMode::Variadic => "VARIADIC ",
            ParameterMode::Table => return None,
        };
        let default = with_defaults.then(|| parameter_default(catalog, names, parameter)).flatten();
        let default = default.map_or_else(String::new, |sql| format!(" DEFAULT {sql}"));
        Some(format!("{mode}{}{default}", declaration(catalog, names, parameter)))
    });
    Vec::from_iter(arguments).join(", ")
}

/// pg_get_function_result; `None` for a procedure.
pub fn result(catalog: &Catalog, names: Names<'_>, routine: &RoutineDescriptor) -> Option<String> {
    let columns = routine.parameters.iter().filter(|own| own.mode == ParameterMode::Table);
    let columns: Vec<String> = columns.map(|own| declaration(catalog, names, own)).collect();
    if !columns.is_empty() {
        return Some(format!("TABLE({})", columns.join(", ")));
    }
    let set = if routine.returns_set { "SETOF " } else { "" };
    (!routine.is_procedure()).then(|| format!("{set}{}", routine.returns.name(catalog, names)))
}

/// pg_get_function_arg_default.
pub fn parameter_default(
    catalog: &Catalog,
    names: Names<'_>,
    parameter: &Parameter,
) -> Option<String> {
    let context = parameter.ty.concrete().map_or(Context::Row(None), Context::Default);
    Some(names.print(catalog, Definition { sql: parameter.default.as_ref()?, context }, false))
}

/// pg_get_function_sqlbody.
pub fn standard_body(
    catalog: &Catalog,
    names: Names<'_>,
    routine: &RoutineDescriptor,
) -> Option<String> {
    let body = Definition { sql: &routine.body, context: Context::Body(routine) };
    routine.standard_body.as_ref().map(|_| names.print(catalog, body, false))
}

fn declaration(catalog: &Catalog, names: Names<'_>, parameter: &Parameter) -> String {
    let ty = parameter.ty.name(catalog, names);
    match &parameter.name {
        Some(name) => format!("{} {ty}", quote_identifier(name)),
        None => ty,
    }
}

/// The attributes that differ from the defaults, each after a space.
fn attributes(routine: &RoutineDescriptor) -> String {
    let (cost, rows) = (format!(" COST {}", routine.cost), format!(" ROWS {}", routine.rows));
    let all = [
        (routine.volatility == Volatility::Immutable, " IMMUTABLE"),
        (routine.volatility == Volatility::Stable, " STABLE"),
        (routine.parallel == Parallel::Safe, " PARALLEL SAFE"),
        (routine.parallel == Parallel::Restricted, " PARALLEL RESTRICTED"),
        (routine.strict, " STRICT"),
        (routine.security_definer, " SECURITY DEFINER"),
        (routine.leakproof, " LEAKPROOF"),
        (routine.cost.total_cmp(&DEFAULT_COST).is_ne(), cost.as_str()),
        (routine.returns_set && routine.rows.total_cmp(&DEFAULT_ROWS).is_ne(), rows.as_str()),
    ];
    all.into_iter().filter_map(|(is_set, text)| is_set.then_some(text)).collect()
}

/// SET would take one literal for one schema's name, so a search path becomes a list of literals.
fn setting_value(name: &str, value: &str) -> String {
    if name != "search_path" {
        return quote_literal(value);
    }
    let mut is_quoted = false;
    let schemas = value.split(|c| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    });
    let literals = schemas.map(str::trim).map(|schema| {
        let inside = schema.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        quote_literal(&inside.unwrap_or(schema).replace("\"\"", "\""))
    });
    Vec::from_iter(literals).join(", ")
}

impl RoutineDescriptor {
    /// As messages name it: `function f(integer)`, `operator ===(integer,text)` or `cast from text to mood`.
    pub fn description(&self, catalog: &Catalog, names: Names<'_>) -> String {
        if self.cast().is_some() {
            let types = self.operand_list(catalog, names);
            return format!("cast from {types} to {}", self.returns.name(catalog, names));
        }
        if self.operator().is_none() {
            return format!("function {}", self.signature(catalog, names));
        }
        format!("operator {}", self.operator_signature(catalog, names))
    }

    /// An operator's symbol, after its schema unless the search path finds it.
    pub fn qualified_symbol(&self, catalog: &Catalog, names: Names<'_>) -> String {
        let is_visible = catalog.is_routine_visible(names.search_path, self);
        match catalog.schema_name(self.schema).filter(|_| !is_visible) {
            Some(schema) => format!("{}.{}", quote_identifier(schema), self.name),
            None => self.name.clone(),
        }
    }

    /// `name(integer,text)`, as `regprocedure` prints it.
    pub fn signature(&self, catalog: &Catalog, names: Names<'_>) -> String {
        let types: Vec<_> = self.inputs().map(|input| input.ty.name(catalog, names)).collect();
        let name = match catalog.is_routine_visible(names.search_path, self) {
            true => quote_identifier(&self.name).into_owned(),
            false => qualified(catalog, self.schema, &self.name),
        };
        format!("{name}({})", types.join(","))
    }

    fn operand_list(&self, catalog: &Catalog, names: Names<'_>) -> String {
        Vec::from_iter(self.inputs().map(|own| own.ty.name(catalog, names))).join(",")
    }

    fn operator_signature(&self, catalog: &Catalog, names: Names<'_>) -> String {
        let types = self.operand_list(catalog, names);
        let left = if self.parameters.len() == 1 { "NONE," } else { "" };
        format!("{}({left}{types})", self.qualified_symbol(catalog, names))
    }
}

impl RoutineType {
    pub fn name(&self, catalog: &Catalog, names: Names<'_>) -> String {
        match self {
            Self::Concrete(ty) => names.format_type(catalog, ty.oid(), None),
            Self::Pseudo(ty) => ty.name().to_owned(),
        }
    }
}
