//! pg_proc, pg_aggregate and pg_language: the built-in functions and the routines of this database.

use crate::extensions::listed_functions;
use crate::privileges::acl_column;
use crate::row::{Row, Rows, vector};
use crate::{FunctionInfo, VirtualContext};
use catalog::builtin::{BOOTSTRAP_ROLE, types};
use catalog::deparse::routine;
use catalog::routine::{
    FunctionRef, Language, Parameter, PseudoType, RoutineDescriptor, RoutineKind, RoutineType,
};
use catalog::{Catalog, Oid, Securable, VirtualTable};
use datum::{Datum, SqlType};
use syntax::schema::{Parallel, ParameterMode, Volatility};

const INTERNAL: Oid = 12;
const SQL: Oid = 14;
const PLPGSQL: Oid = 13_563;
pub const LANGUAGES: [(Oid, &str); 3] =
    [(INTERNAL, "internal"), (SQL, "sql"), (PLPGSQL, "plpgsql")];

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_proc" => pg_proc,
        "pg_aggregate" => pg_aggregate,
        "pg_language" => pg_language,
        _ => return None,
    })
}

/// A built-in function is stored by name. This finds the overload that fits `arguments` best.
pub(crate) fn function_oid(
    function: &FunctionRef,
    arguments: &[Oid],
    context: &VirtualContext,
) -> Oid {
    let name = match function {
        FunctionRef::Routine(oid) => return *oid,
        FunctionRef::BuiltIn(name) => name,
    };
    let fit = |own: &&FunctionInfo| {
        let equal = own.arguments.iter().zip(arguments).filter(|(a, b)| a == b).count();
        let is_pseudo = |oid: &&Oid| types::by_oid(**oid).is_some_and(|ty| ty.kind == b'p');
        (
            own.arguments.len() == arguments.len(),
            equal,
            own.arguments.iter().filter(is_pseudo).count(),
        )
    };
    context
        .functions
        .iter()
        .filter(|own| own.name == *name)
        .max_by_key(fit)
        .map_or(0, |own| own.oid)
}

/// `pg_proc.prosrc`.
pub(crate) fn source(routine: &RoutineDescriptor) -> &str {
    match (routine.aggregate(), &routine.standard_body) {
        (Some(_), _) => "aggregate_dummy",
        (None, Some(_)) => "",
        (None, None) => &routine.body,
    }
}

fn pg_proc(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let defined = catalog
        .routines_of(context.database)
        .filter(|own| !own.is_syntax() && context.seeks(own.oid, &own.name))
        .map(|routine| {
            let defaults = routine
                .inputs()
                .filter_map(|own| routine::parameter_default(catalog, context.names(), own));
            let defaults: Vec<String> = defaults.collect();
            with_parameters(routine_row(table, routine), routine)
                .put("pronargdefaults", defaults.len() as i16)
                .put("proargdefaults", (!defaults.is_empty()).then(|| defaults.join(", ")))
                .put("proacl", acl_column(Securable::Routine(routine.oid), catalog))
                .done()
        });
    listed_functions(catalog, context)
        .filter(|(own, _)| context.seeks(own.oid, &own.name))
        .map(|(own, schema)| built_in_row(table, own, schema))
        .chain(defined)
        .collect()
}

fn built_in_row(table: &VirtualTable, f: &FunctionInfo, schema: Oid) -> Vec<Datum> {
    let arguments = f.arguments.iter().map(|oid| Datum::Oid(*oid)).collect();
    let letter = |byte: u8, otherwise: u8| if byte == 0 { otherwise } else { byte };
    Row::new(table)
        .put("oid", f.oid)
        .put("proname", &f.name)
        .put("pronamespace", schema)
        .put("proowner", BOOTSTRAP_ROLE)
        .put("prolang", INTERNAL)
        .put("procost", 1f32)
        .put("prorows", if f.returns_set { 1000f32 } else { 0f32 })
        .put("provariadic", f.variadic)
        .put("prosupport", 0u32)
        .put("prokind", letter(f.kind, b'f'))
        .put("prosecdef", false)
        .put("proleakproof", false)
        .put("proisstrict", f.strict)
        .put("proretset", f.returns_set)
        .put("provolatile", letter(f.volatility, b'v'))
        .put("proparallel", b's')
        .put("pronargs", f.arguments.len() as i16)
        .put("pronargdefaults", f.defaults)
        .put("prorettype", f.returns)
        .put("proargtypes", vector(SqlType::Oid, arguments))
        .put("prosrc", &f.name)
        .done()
}

fn routine_row<'t>(table: &'t VirtualTable, routine: &RoutineDescriptor) -> Row<'t> {
    let language = match routine.language {
        Language::Sql => SQL,
        Language::Plpgsql => PLPGSQL,
        Language::Internal => INTERNAL,
    };
    let kind = match routine.kind {
        RoutineKind::Function | RoutineKind::Operator(_) | RoutineKind::Cast(_) => b'f',
        RoutineKind::Procedure => b'p',
        RoutineKind::Aggregate(_) => b'a',
    };
    let volatility = match routine.volatility {
        Volatility::Immutable => b'i',
        Volatility::Stable => b's',
        Volatility::Volatile => b'v',
    };
    let parallel = match routine.parallel {
        Parallel::Safe => b's',
        Parallel::Restricted => b'r',
        Parallel::Unsafe => b'u',
    };
    let settings =
        routine.settings.iter().map(|(name, value)| Datum::from(format!("{name}={value}")));
    Row::new(table)
        .put("oid", routine.oid)
        .put("proname", &routine.name)
        .put("pronamespace", routine.schema)
        .put("proowner", routine.owner)
        .put("prolang", language)
        .put("procost", routine.cost)
        .put("prorows", routine.rows)
        .put("prosupport", 0u32)
        .put("prokind", kind)
        .put("prosecdef", routine.security_definer)
        .put("proleakproof", routine.leakproof)
        .put("proisstrict", routine.strict)
        .put("proretset", routine.returns_set)
        .put("provolatile", volatility)
        .put("proparallel", parallel)
        .put("prorettype", routine.returns.oid())
        .put("prosrc", source(routine))
        .put("prosqlbody", routine.standard_body.as_ref().map(|_| &*routine.body))
        .put(
            "proconfig",
            (!routine.settings.is_empty()).then(|| Datum::array(SqlType::Text, settings.collect())),
        )
}

fn with_parameters<'t>(row: Row<'t>, routine: &RoutineDescriptor) -> Row<'t> {
    let all = &routine.parameters;
    let array =
        |ty, item: fn(&Parameter) -> Datum| Datum::array(ty, all.iter().map(item).collect());
    let mode = |own: &Parameter| {
        Datum::Char(match own.mode {
            ParameterMode::In => b'i',
            ParameterMode::Out => b'o',
            ParameterMode::InOut => b'b',
            ParameterMode::Variadic => b'v',
            ParameterMode::Table => b't',
        })
    };
    let has_modes = all.iter().any(|own| own.mode != ParameterMode::In);
    let has_names = all.iter().any(|own| own.name.is_some());
    let variadic = all.iter().find(|own| own.mode == ParameterMode::Variadic);
    let element = variadic.map_or(0, |own| match &own.ty {
        RoutineType::Concrete(ty) => ty.element().map_or(0, |element| element.oid()),
        RoutineType::Pseudo(PseudoType::AnyCompatibleArray) => PseudoType::AnyCompatible as Oid,
        RoutineType::Pseudo(_) => PseudoType::AnyElement as Oid,
    });
    row.put("provariadic", element)
        .put("pronargs", routine.inputs().count() as i16)
        .put(
            "proargtypes",
            vector(SqlType::Oid, routine.input_oids().into_iter().map(Datum::Oid).collect()),
        )
        .put(
            "proallargtypes",
            has_modes.then(|| array(SqlType::Oid, |own| Datum::Oid(own.ty.oid()))),
        )
        .put("proargmodes", has_modes.then(|| array(SqlType::Char, mode)))
        .put(
            "proargnames",
            has_names
                .then(|| array(SqlType::Text, |own| own.name.clone().unwrap_or_default().into())),
        )
}

fn pg_aggregate(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |oid: Oid, direct_arguments: Option<i16>| {
        Row::new(table)
            .put("aggfnoid", oid)
            .put("aggkind", if direct_arguments.is_some() { b'o' } else { b'n' })
            .put("aggnumdirectargs", direct_arguments.unwrap_or(0))
    };
    let built_in = listed_functions(catalog, context).map(|(f, _)| f).filter(|f| f.kind == b'a');
    let defined = catalog.routines_of(context.database).filter_map(|routine| {
        let aggregate = routine.aggregate()?;
        let state = aggregate.state_type.oid();
        let step = [vec![state], routine.input_oids()].concat();
        let last = if aggregate.final_extra { &step[..] } else { &step[..1] };
        let oid = |function: Option<&FunctionRef>, arguments: &[Oid]| {
            function.map_or(0, |own| function_oid(own, arguments, context))
        };
        let row = row(routine.oid, None)
            .put("aggtransfn", oid(Some(&aggregate.transition), &step))
            .put("aggfinalfn", oid(aggregate.final_function.as_ref(), last))
            .put("aggcombinefn", oid(aggregate.combine.as_ref(), &[state, state]))
            .all(&["aggserialfn", "aggdeserialfn", "aggmtransfn", "aggminvtransfn"], 0u32)
            .all(&["aggmfinalfn", "aggsortop", "aggmtranstype"], 0u32)
            .put("aggfinalextra", aggregate.final_extra)
            .put("aggmfinalextra", false)
            .all(&["aggfinalmodify", "aggmfinalmodify"], b'r')
            .put("aggtranstype", state)
            .all(&["aggtransspace", "aggmtransspace"], 0i32);
        Some(row.put("agginitval", aggregate.initial.as_ref()))
    });
    built_in.map(|f| row(f.oid, f.direct_arguments)).chain(defined).map(Row::done).collect()
}

fn pg_language(table: &VirtualTable, _: &Catalog, _: &VirtualContext) -> Vec<Vec<Datum>> {
    let row = |(oid, name): (Oid, &str)| {
        Row::new(table)
            .put("oid", oid)
            .put("lanname", name)
            .put("lanowner", BOOTSTRAP_ROLE)
            .put("lanispl", oid == PLPGSQL)
            .put("lanpltrusted", oid != INTERNAL)
            .all(&["lanplcallfoid", "laninline", "lanvalidator"], 0u32)
            .done()
    };
    LANGUAGES.map(row).into()
}
