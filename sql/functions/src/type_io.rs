//! The input, output and send functions of the built-in types, such as `uuid_in`, `int4out` and `date_send`.
//!
//! They are those of [`type_functions`] whose types SQL can supply. The input functions of arrays, ranges and records are left out,
//! because only an argument's value says what they return.

use crate::args::{int4, text};
use datum::{ColumnType, Datum, SqlType, binary, typmod};
use expr::registry::Registry;
use expr::routines::{Routine, type_functions, type_name};
use expr::{EvalResult, Invocation, Kernel, cast};
use sql_error::SqlError;

pub(crate) fn register(r: &mut Registry) {
    for function in type_functions() {
        let Routine { name, arguments, returns, .. } = &function.routine;
        let Some(kernel) = kernel_of(&function.routine) else { continue };
        let names = arguments.iter().chain([returns]).map(|oid| name_in_signature(*oid));
        let Some(mut names) = names.collect::<Option<Vec<String>>>() else { continue };
        let result = names.pop().unwrap_or_default();
        let def = r.strict(format!("{name}({}) {result}", names.join(", ")).leak(), kernel);
        let names_objects = |oid: &u32| SqlType::from_oid(*oid).is_none_or(|ty| ty.contains_reg());
        def.reads_session = arguments.iter().chain([returns]).any(names_objects);
        def.volatility = function.volatility;
        if *returns == SqlType::Cstring.oid()
            && let Some(ty) = SqlType::from_oid(arguments[0])
            && cast::prints_by_settings(&ty)
        {
            def.marking = Some(function.volatility);
            def.volatility = expr::Volatility::Stable;
        }
    }
}

fn kernel_of(routine: &Routine) -> Option<Kernel> {
    let (cstring, name) = (SqlType::Cstring.oid(), routine.name);
    let is_concrete = |oid: u32| {
        SqlType::from_oid(oid).is_some_and(|ty| ty == SqlType::Cstring || !ty.is_pseudo())
    };
    match routine.arguments[..] {
        [first, ..] if first == cstring && name.ends_with("in") => {
            is_concrete(routine.returns).then_some(input as Kernel)
        }
        [_] if name.ends_with("out") && !name.contains("typmod") => Some(output),
        [_] if name.ends_with("send") => Some(send),
        _ => None,
    }
}

/// `None` for a type that no argument can have.
fn name_in_signature(oid: u32) -> Option<String> {
    match SqlType::from_oid(oid) {
        Some(SqlType::Void | SqlType::Unknown) => None,
        Some(ty) => (!ty.is_of_extension()).then(|| ty.catalog_name()),
        None => type_name(oid).filter(|name| {
            matches!(&**name, "anyarray" | "anyenum" | "anyrange" | "anymultirange")
        }),
    }
}

/// The third argument, if there is one, is a type modifier.
fn input(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let modifier = if args.len() == 3 { int4(args, 2)?.max(-1) } else { -1 };
    let ty = ColumnType::new(call.result_type().clone(), modifier);
    if !typmod::is_valid(&ty) {
        return Err(SqlError::invalid_parameter(format!("invalid type modifier: {modifier}")));
    }
    cast::parse_input(&ty, text(args, 0)?, call.ctx)
}

fn output(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    Ok(cast::output_text(&args[0], call.arg_type(0), call.ctx)?.into())
}

fn send(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let mut bytes = Vec::new();
    metering::reserve(metering::ALLOWANCE * args[0].size_bytes());
    binary::encode(&args[0], call.arg_type(0), &mut bytes);
    Ok(Datum::Bytea(bytes.into()))
}
