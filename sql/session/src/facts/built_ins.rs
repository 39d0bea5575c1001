//! The built-in functions, operators and casts, as the catalogs list them.

use catalog::extension::Extension;
use datum::SqlType;
use expr::routines::{Routine, TypeFunction};
use expr::{ArgPattern, CoercionContext, Comparison, FuncRef, FunctionKind, Volatility};
use std::sync::{Arc, LazyLock, OnceLock};
use system_tables::{CastInfo, FunctionInfo, OperatorInfo};

pub(super) static OPERATORS: LazyLock<Arc<[OperatorInfo]>> =
    LazyLock::new(|| expr::registry::all_operators().into_iter().map(operator).collect());

/// As in PostgreSQL, without the casts through text and those of arrays.
pub(super) static CASTS: LazyLock<Arc<[CastInfo]>> = LazyLock::new(|| {
    let types = Vec::from_iter(SqlType::SCALARS.into_iter().filter(|ty| *ty != SqlType::Unknown));
    let pairs = types.iter().flat_map(|from| types.iter().map(move |to| (from, to)));
    let cast = |(from, to): (&SqlType, &SqlType)| {
        let context = match expr::cast::declared(from, to)? {
            CoercionContext::Implicit => b'i',
            CoercionContext::Assignment => b'a',
            CoercionContext::Explicit => b'e',
        };
        Some(CastInfo {
            source: from.oid(),
            target: to.oid(),
            context,
            is_relabel: expr::cast::is_relabel(from, to),
        })
    };
    pairs.filter(|(from, to)| from != to).filter_map(cast).collect()
});

fn operator(def: FuncRef) -> OperatorInfo {
    let related = |symbol: &str, args: &[ArgPattern]| {
        expr::registry::operators(symbol)
            .iter()
            .find(|own| own.args == args)
            .map_or(0, |own| own.oid)
    };
    let (commutator, negator) = match def.comparison() {
        Some(Comparison::Eq) => ("=", "<>"),
        Some(Comparison::Ne) => ("<>", "="),
        Some(Comparison::Lt) => (">", ">="),
        Some(Comparison::Le) => (">=", ">"),
        Some(Comparison::Gt) => ("<", "<="),
        Some(Comparison::Ge) => ("<=", "<"),
        None => ("", ""),
    };
    let swapped = Vec::from_iter(def.args.iter().rev().cloned());
    let operand = |from_right: usize| swapped.get(from_right).map_or(0, ArgPattern::oid);
    OperatorInfo {
        oid: def.oid,
        name: def.0.name,
        operands: [operand(1), operand(0)],
        result: def.returns.oid(),
        is_equality: def.comparison() == Some(Comparison::Eq),
        commutator: related(commutator, &swapped),
        negator: related(negator, &def.args),
    }
}

/// Whether pg_proc has a row with this oid.
pub(super) fn has_function(oid: u32) -> bool {
    functions().iter().any(|function| function.oid == oid)
}

/// The function registry as pg_proc lists it.
pub(super) fn functions() -> Arc<[FunctionInfo]> {
    static FUNCTIONS: OnceLock<Arc<[FunctionInfo]>> = OnceLock::new();
    FUNCTIONS
        .get_or_init(|| {
            let all = expr::registry::all_functions().into_iter();
            let callable = all.filter(|f| !f.0.is_operator).map(function);
            let others = expr::routines::type_functions().filter(|own| {
                let Routine { name, oid, .. } = &own.routine;
                expr::registry::functions(name).iter().all(|it| it.oid != *oid)
            });
            callable.chain(others.map(type_function)).collect()
        })
        .clone()
}

fn function(function: FuncRef) -> FunctionInfo {
    let def = function.0;
    let mut arguments = Vec::from_iter(def.args.iter().map(ArgPattern::oid));
    let gathered = match (def.args.last(), arguments.last_mut()) {
        (Some(ArgPattern::Exact(element)), Some(last)) if def.variadic => {
            *last = SqlType::array_of(element.clone()).oid();
            true
        }
        _ => false,
    };
    FunctionInfo {
        oid: def.oid,
        name: def.name.to_owned(),
        kind: match def.kind {
            FunctionKind::Scalar(_) | FunctionKind::Set { .. } => b'f',
            FunctionKind::Aggregate(_) => b'a',
            FunctionKind::Window(_) => b'w',
        },
        arguments,
        returns: def.returns.oid(),
        returns_set: def.returns_set(),
        // The array of the variadic arguments counts as one, and gives NULL if it is NULL.
        strict: def.strict || gathered && def.args.len() == 1,
        volatility: letter(def.marking.unwrap_or(def.volatility)),
        extension: extension_of(def),
        variadic: match def.args.last() {
            Some(last) if def.variadic => last.oid(),
            _ => 0,
        },
        defaults: def.defaults.len() as i16,
        direct_arguments: match def.kind {
            FunctionKind::Aggregate(aggregate) => aggregate.ordered_set_direct.map(|n| n as i16),
            FunctionKind::Scalar(_) | FunctionKind::Set { .. } | FunctionKind::Window(_) => None,
        },
        description: None,
    }
}

/// By its name, or by the type of an argument or of its result.
fn extension_of(def: &expr::FunctionDef) -> Option<&'static str> {
    let of_type = |pattern: &ArgPattern| match pattern {
        ArgPattern::Exact(ty) if ty.is_of_extension() => Extension::with_type(ty.sql_name()),
        _ => None,
    };
    let by_name = Extension::with_function(def.name).filter(|_| def.name != "gen_random_uuid");
    by_name.or_else(|| def.args.iter().chain([&def.returns]).find_map(of_type)).map(|own| own.name)
}

fn letter(volatility: Volatility) -> u8 {
    match volatility {
        Volatility::Immutable => b'i',
        Volatility::Stable => b's',
        Volatility::Volatile => b'v',
    }
}

fn type_function(TypeFunction { routine, volatility, is_strict }: TypeFunction) -> FunctionInfo {
    FunctionInfo {
        oid: routine.oid,
        name: routine.name.to_owned(),
        kind: b'f',
        arguments: routine.arguments,
        returns: routine.returns,
        strict: is_strict,
        volatility: letter(volatility),
        ..FunctionInfo::default()
    }
}
