//! Calls of user-defined functions, aggregates and procedures: overloads, defaults and polymorphic types.

use super::call::{self, Bound};
use super::collation::apply_collation;
use super::defined_casts::through_text;
use super::domains::as_domain;
use super::inline::inline_scalar;
use crate::built_in_names::{StoredName, WrittenName};
use crate::planned::planned;
use crate::query::write::stored_expr;
use crate::scope::{Clause, Scope};
use crate::state::Binder;
use catalog::definitions::BUILT_IN_MARK;
use catalog::deparse::Names;
use catalog::routine::{
    Aggregate, FunctionRef, Parameter, PseudoType, RoutineDescriptor, RoutineType,
};
use catalog::{Catalog, Privileges, Securable};
use datum::{ColumnType, Datum, SqlType};
use expr::resolve::{BuiltIns, Overload, OverloadParameter, Placement};
use expr::{
    AggregateSteps, ArgPattern, BoundRoutine, CallOptions, CoercionContext, Expr, FunctionDef,
    Position, ResolvedCall, Resolver, RoutineForm, Volatility,
};
use plan::{CallPlan, OutColumn, Plan, Planned, Tag};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{Arg, Call, Expr as Ast, ExprKind, Ident, ObjectName, Pos};
use syntax::schema::{self, ParameterMode};

/// A routine with one argument for each parameter that a call passes.
struct Filled {
    bound: BoundRoutine,
    args: Vec<Expr>,
    /// Of an aggregate.
    state_type: Option<ColumnType>,
}

/// The [`Call::overload`] of a routine: FNV-1a of the names of its input types. Unlike OIDs, they survive a restore.
pub(crate) fn overload_mark(routine: &RoutineDescriptor, catalog: &Catalog) -> u64 {
    let names = Names::qualifying(routine.database);
    let types = Vec::from_iter(routine.inputs().map(|own| own.ty.name(catalog, names))).join(",");
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    types.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

/// A routine whose types are `concrete` of the declared ones.
///
/// # Errors
/// Those of `concrete`.
pub fn bound_routine(
    routine: &RoutineDescriptor,
    concrete: impl Fn(&RoutineType) -> Result<ColumnType>,
) -> Result<BoundRoutine> {
    let column = |(at, own): (usize, &Parameter)| {
        let name = own.name.clone().unwrap_or_else(|| format!("column{}", at + 1));
        Ok((Arc::<str>::from(name), concrete(&own.ty)?))
    };
    let mut columns: Vec<_> = routine.outputs().enumerate().map(column).collect::<Result<_>>()?;
    if columns.len() == 1 && !routine.is_procedure() {
        columns.clear();
    }
    Ok(BoundRoutine {
        oid: routine.oid,
        name: routine.name.as_str().into(),
        parameters: routine
            .parameters
            .iter()
            .map(|own| concrete(&own.ty))
            .collect::<Result<_>>()?,
        result: if columns.is_empty() {
            concrete(&routine.returns)?
        } else {
            SqlType::Record.into()
        },
        columns,
        collation: None,
        form: if routine.returns_set { RoutineForm::Set } else { RoutineForm::Scalar },
    })
}

/// The routines that a call may mean, in the order of the search path.
pub(super) fn routines_for<'a>(
    binder: &Binder<'a>,
    call: &Call,
) -> Result<Vec<&'a Arc<RoutineDescriptor>>> {
    if call.special {
        return Ok(Vec::new());
    }
    let (context, name) = (binder.context, &call.name);
    // Stored text qualifies its routines, so that none can take the place of a built-in function.
    let is_stored = binder.binds_stored_text();
    let path = if is_stored { &[] } else { &binder.search_path[..] };
    let mut found =
        context.catalog.resolve_routines(context.database, path, name.schema(), name.name());
    found.retain(|own| is_stored || !own.is_syntax());
    // An expiry job has stored text within its statements.
    if let Some(mark) = call.overload.filter(|mark| is_stored || *mark == BUILT_IN_MARK) {
        let is_meant = |own: &&Arc<RoutineDescriptor>| overload_mark(own, context.catalog) == mark;
        if mark == BUILT_IN_MARK || found.iter().any(is_meant) {
            found.retain(is_meant);
        }
    }
    if !found.is_empty() && !binder.in_stored_text() {
        binder.check_database(name)?;
        binder.check_usage(name)?;
    }
    Ok(found)
}

/// Applies an operator, a cast, or the function of one. `symbol` is where the text has the operator.
pub(super) fn call_defined(
    binder: &mut Binder<'_>,
    routine: &Arc<RoutineDescriptor>,
    args: Vec<Expr>,
    symbol: Option<Pos>,
) -> Result<Expr> {
    let unfit = || {
        SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!("{} does not take these types", routine.name),
        )
    };
    let options = CallOptions { variadic: true, ..CallOptions::default() };
    let placement = choose(&routine.name, &[routine], None, &args, &options)?.ok_or_else(unfit)?;
    let filled = fill(binder, routine, &placement, &args)?;
    if let Some(pos) = symbol {
        let types = filled.args.iter().map(|arg| arg.sql_type().clone()).collect();
        binder.note(|notes| _ = notes.routines.insert(pos, (routine.oid, types)));
    }
    match function_call(binder, routine, filled, symbol.and_then(|pos| binder.at(pos)))? {
        ResolvedCall::Scalar(call) => Ok(call),
        _ => Err(unfit()),
    }
}

/// What an operator or a cast does with arguments of its own types.
fn implementation_call(
    binder: &mut Binder<'_>,
    routine: &RoutineDescriptor,
    mut args: Vec<Expr>,
    result: &ColumnType,
    at: Option<u32>,
) -> Result<Expr> {
    let gone = || {
        SqlError::new(sqlstate::INTERNAL_ERROR, format!("the function of {} is gone", routine.name))
    };
    let call = match routine.implementation() {
        None => return through_text(binder, args.pop().ok_or_else(gone)?, result, at),
        Some(FunctionRef::Routine(oid)) => {
            let function = binder.context.catalog.routine(*oid).ok_or_else(gone)?;
            call_defined(binder, function, args, None)?
        }
        Some(FunctionRef::BuiltIn(name)) => {
            let mut call = binder.resolver.resolve_scalar(name, args, at)?;
            apply_collation(binder, &mut call, &binder.collation)?;
            call
        }
    };
    // The function of a cast to varchar may return text.
    match routine.cast() {
        Some(_) => Ok(binder.resolver.coerce(call, result, CoercionContext::Implicit)?),
        None => Ok(call),
    }
}

/// `None` if none of `routines` fits, or a built-in function fits better.
pub(super) fn resolve_routine(
    binder: &mut Binder<'_>,
    call: &Call,
    routines: &[&Arc<RoutineDescriptor>],
    args: &[Expr],
    options: &CallOptions,
    pos: Pos,
) -> Result<Option<Bound>> {
    let written = WrittenName::new(binder.name_scope(), call.name.schema(), routines);
    let built_ins: Option<&dyn BuiltIns> = match binder.binds_stored_text() {
        true => call.overload.is_none().then_some(&StoredName as _),
        false => Some(&written),
    };
    let built_ins = built_ins.filter(|_| call::check_function_schema(binder, call, pos).is_ok());
    let Some(placement) = choose(&call.name.to_string(), routines, built_ins, args, options)?
    else {
        return Ok(None);
    };
    let routine = routines[placement.overload];
    if call.name.schema().is_none() {
        binder.name_scope().admit_stand_in(routine, args.len())?;
    }
    if routine.is_procedure() {
        let message = format!("{} is a procedure", spelled(call, args));
        return Err(binder
            .error(sqlstate::WRONG_OBJECT_TYPE, message, pos)
            .with_hint("To call a procedure, use CALL."));
    }
    if options.within_group > 0 {
        let message = format!(
            "{} is not an ordered-set aggregate, so it cannot have WITHIN GROUP",
            call.name
        );
        return Err(binder.error(sqlstate::WRONG_OBJECT_TYPE, message, pos));
    }
    let filled = fill(binder, routine, &placement, args)?;
    binder.note(|notes| {
        let declared = |parameter: &usize| {
            let ty = filled.args[*parameter].sql_type();
            let is_collected = placement.collects && parameter + 1 == filled.args.len();
            ty.element_type().filter(|_| is_collected).unwrap_or_else(|| ty.clone())
        };
        let types = placement.parameters.iter().map(declared).collect();
        notes.routines.insert(call.name.pos(), (routine.oid, types));
    });
    let output = routine.outputs().next().filter(|_| filled.bound.result.ty != SqlType::Record);
    let resolved = function_call(binder, routine, filled, options.position)?;
    Ok(Some(Bound::Resolved(resolved, output.and_then(|own| own.name.clone()))))
}

/// `t.f` where table `t` has no such column: the call `f(t)`. Stored definitions must spell that out.
pub(super) fn computed_column(binder: &mut Binder<'_>, parts: &[Ident], pos: Pos) -> Option<Expr> {
    let (name, table) = parts.split_last()?;
    let row = Ast { kind: ExprKind::Star(table.to_vec()), pos };
    let call = Call {
        name: ObjectName { parts: vec![name.clone()] },
        args: vec![Arg { name: None, value: row }],
        star: false,
        distinct: false,
        variadic: false,
        order: Vec::new(),
        within_group: Vec::new(),
        filter: None,
        over: None,
        special: false,
        overload: None,
        json: None,
    };
    if table.is_empty()
        || binder.notes.borrow().is_some()
        || routines_for(binder, &call).ok()?.is_empty()
    {
        return None;
    }
    call::bind_call(binder, &call, pos).ok()
}

fn function_call(
    binder: &mut Binder<'_>,
    routine: &RoutineDescriptor,
    Filled { bound, args, state_type }: Filled,
    position: Option<u32>,
) -> Result<ResolvedCall> {
    if routine.is_syntax() {
        return implementation_call(binder, routine, args, &bound.result, position)
            .map(ResolvedCall::Scalar);
    }
    if let Some(inlined) = inline_scalar(binder, routine, &bound, &args)? {
        return Ok(ResolvedCall::Scalar(inlined));
    }
    binder.found.calls_routines = true;
    let types: Vec<ColumnType> = args.iter().map(|arg| arg.ty().clone()).collect();
    if let (Some(aggregate), Some(state)) = (routine.aggregate(), state_type) {
        let called = std::mem::take(&mut binder.found.routines);
        let steps = aggregate_steps(binder, routine, aggregate, &state, &types);
        binder.found.routines = called;
        let bound = bound.into_aggregate(types, volatility(routine), routine.strict, steps?);
        return Ok(ResolvedCall::Aggregate(expr::AggregateCall { bound: Arc::new(bound), args }));
    }
    let form = bound.form.clone();
    let bound = Arc::new(bound.into_function(types, volatility(routine), routine.strict));
    Ok(match form {
        RoutineForm::Scalar => {
            ResolvedCall::Scalar(Expr::Call { func: bound, args, position: Position(position) })
        }
        RoutineForm::Set => ResolvedCall::Set(expr::SetCall { bound, args }),
    })
}

/// Checks the privilege, and then [arranges](Self::arrange) the arguments.
fn fill(
    binder: &mut Binder<'_>,
    routine: &RoutineDescriptor,
    placement: &Placement,
    args: &[Expr],
) -> Result<Filled> {
    let context = binder.context;
    context.rights.require(
        Privileges::EXECUTE,
        Securable::Routine(routine.oid),
        context.catalog,
    )?;
    binder.found.routines.insert(routine.oid);
    binder.found.all_routines.insert(routine.oid);
    arrange(binder, routine, placement, args)
}

/// Puts the arguments into the order and the types of the parameters, with the defaults of the missing ones.
fn arrange(
    binder: &mut Binder<'_>,
    routine: &RoutineDescriptor,
    placement: &Placement,
    args: &[Expr],
) -> Result<Filled> {
    let passed: Vec<&Parameter> = passed(routine).collect();
    let mut given: Vec<Vec<Expr>> = vec![Vec::new(); passed.len()];
    for (arg, parameter) in args.iter().zip(&placement.parameters) {
        given[*parameter].push(arg.clone());
    }
    let collects =
        |parameter: &Parameter| placement.collects && parameter.mode == ParameterMode::Variadic;
    let (mut declared, mut actual) = (Vec::new(), Vec::new());
    for (parameter, given) in passed.iter().zip(&mut given) {
        if let Some(default) = parameter.default.as_ref().filter(|_| given.is_empty()) {
            given.push(stored_expr(binder, default, Scope::default(), Clause::Default)?);
        }
        let own = pattern(&parameter.ty);
        let own = if collects(parameter) { own.collected() } else { own };
        actual.extend(given.iter().map(|arg| arg.sql_type().clone()));
        declared.resize(actual.len(), own);
    }
    let concrete = |ty: &RoutineType| match ty {
        RoutineType::Concrete(ty) => Ok(ty.clone()),
        _ if ty.is_polymorphic() => {
            Ok(Resolver::concrete_type(&pattern(ty), &declared, &actual)?.into())
        }
        _ => Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "trigger functions can only be called as triggers",
        )),
    };
    let mut args = Vec::with_capacity(passed.len());
    for (parameter, given) in passed.iter().zip(given) {
        let ty: ColumnType = concrete(&parameter.ty)?;
        let element = ty.element().filter(|_| collects(parameter));
        let to = element.as_ref().unwrap_or(&ty);
        let converted = given.into_iter().map(|arg| bind_argument(binder, arg, to));
        let mut elements = converted.collect::<Result<Vec<Expr>>>()?;
        match element {
            Some(_) => args.push(Expr::Array { elements, ty }),
            None => args.append(&mut elements),
        }
    }
    let state_type = routine.aggregate().map(|own| concrete(&own.state_type)).transpose()?;
    // A body in the standard's form has the collations that it was created with.
    let collation = binder.collation.oid().filter(|_| routine.standard_body.is_none());
    let bound = BoundRoutine { collation, ..bound_routine(routine, concrete)? };
    Ok(Filled { bound, args, state_type })
}

fn bind_argument(binder: &mut Binder<'_>, arg: Expr, to: &ColumnType) -> Result<Expr> {
    if to.ty == SqlType::Record && !arg.is_unknown() {
        return Ok(arg);
    }
    let arg = binder.resolver.coerce(arg, to, CoercionContext::Assignment)?;
    as_domain(binder, arg, to)
}

fn aggregate_steps(
    binder: &mut Binder<'_>,
    routine: &RoutineDescriptor,
    aggregate: &Aggregate,
    state_type: &ColumnType,
    types: &[ColumnType],
) -> Result<AggregateSteps> {
    let state = Expr::column(0, state_type.clone());
    let values = types.iter().enumerate().map(|(at, ty)| Expr::column(at + 1, ty.clone()));
    let args = std::iter::once(state.clone()).chain(values).collect();
    let (transition, is_strict) = bind_step(binder, routine, &aggregate.transition, args)?;
    let finish = match &aggregate.final_function {
        None => state,
        Some(function) => {
            let extra = types.iter().filter(|_| aggregate.final_extra).cloned().map(Expr::null);
            bind_step(binder, routine, function, std::iter::once(state).chain(extra).collect())?.0
        }
    };
    let initial = match &aggregate.initial {
        Some(text) => expr::cast::parse_input(state_type, text, binder.resolver.ctx)?,
        None => Datum::Null,
    };
    Ok(AggregateSteps { initial, transition, is_strict, finish })
}

/// A call of one of an aggregate's functions, and whether that is strict.
fn bind_step(
    binder: &mut Binder<'_>,
    aggregate: &RoutineDescriptor,
    function: &FunctionRef,
    args: Vec<Expr>,
) -> Result<(Expr, bool)> {
    let oid = match function {
        FunctionRef::Routine(oid) => *oid,
        FunctionRef::BuiltIn(name) => {
            let call = binder.resolver.resolve_scalar(name, args, None)?;
            let is_strict = matches!(&call, Expr::Call { func, .. } if func.def.strict);
            return Ok((call, is_strict));
        }
    };
    let unfit = || {
        SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!("a function of aggregate {} does not take these types", aggregate.name),
        )
    };
    let routine = binder.context.catalog.routine(oid).ok_or_else(unfit)?;
    let options = CallOptions { variadic: true, ..CallOptions::default() };
    let placement = choose(&routine.name, &[routine], None, &args, &options)?.ok_or_else(unfit)?;
    let filled = arrange(binder, routine, &placement, &args)?;
    match function_call(binder, routine, filled, None)? {
        ResolvedCall::Scalar(call) => Ok((call, routine.strict)),
        _ => Err(unfit()),
    }
}

pub(crate) fn call_statement(binder: &mut Binder<'_>, call: &Call) -> Result<Planned> {
    let pos = call.name.pos();
    binder.push_level(Scope::default(), Clause::Call);
    let bound = call::call_args(binder, &call.args);
    if !binder.pop_level().subqueries.is_empty() {
        return Err(binder.error(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in CALL argument",
            pos,
        ));
    }
    let (args, names) = bound?;
    let options = CallOptions { names, variadic: call.variadic, ..CallOptions::at(binder.at(pos)) };
    let routines = routines_for(binder, call)?;
    let placement = match choose(&call.name.to_string(), &routines, None, &args, &options)? {
        Some(placement) if routines[placement.overload].is_procedure() => placement,
        None if !Resolver::exists(call.name.name()) => {
            return Err(binder.error(sqlstate::UNDEFINED_FUNCTION, format!("procedure {} does not exist", spelled(call, &args)), pos).with_hint(
                "No procedure matches the given name and argument types. You might need to add explicit type casts.",
            ));
        }
        _ => {
            let message = format!("{} is not a procedure", spelled(call, &args));
            return Err(binder
                .error(sqlstate::WRONG_OBJECT_TYPE, message, pos)
                .with_hint("To call a function, use SELECT."));
        }
    };
    let routine = routines[placement.overload];
    let variable = |(parameter, _): (usize, &Parameter)| {
        let at = placement.parameters.iter().position(|own| *own == parameter)?;
        let written: &Expr = match &args[at] {
            Expr::Cast { cast, arg, .. } if cast.is_redefinition() => arg,
            other => other,
        };
        match written {
            Expr::Param { index, .. } => Some(*index),
            _ => None,
        }
    };
    let outputs = routine.parameters.iter().enumerate().filter(|(_, own)| own.mode.is_output());
    let outputs = outputs.map(variable).collect();
    let Filled { bound, args, .. } = fill(binder, routine, &placement, &args)?;
    let inputs = args.into_iter().zip(&routine.parameters).filter(|(_, own)| own.mode.is_input());
    let column = |(name, ty): &(Arc<str>, ColumnType)| OutColumn {
        name: name.to_string(),
        ty: ty.clone(),
        table_oid: 0,
        attnum: 0,
        field_collations: Vec::new(),
        collation: None,
    };
    let columns = (!bound.columns.is_empty()).then(|| bound.columns.iter().map(column).collect());
    binder.found.calls_routines = true;
    let plan =
        CallPlan { routine: Arc::new(bound), args: inputs.map(|(arg, _)| arg).collect(), outputs };
    Ok(Planned { columns, cacheable: true, ..planned(Plan::Call(Box::new(plan)), Tag("CALL")) })
}

pub(crate) fn do_statement(
    binder: &mut Binder<'_>,
    language: Option<&str>,
    body: &str,
) -> Result<Planned> {
    binder.found.calls_routines = true;
    match language {
        None | Some("plpgsql") => Ok(planned(Plan::Do(body.into()), Tag("DO"))),
        Some(name @ ("sql" | "c" | "internal")) => Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("language \"{name}\" does not support inline code execution"),
        )),
        Some(name) => Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("language \"{name}\" does not exist"),
        )),
    }
}

pub(crate) fn choose(
    name: &str,
    routines: &[&Arc<RoutineDescriptor>],
    built_ins: Option<&dyn BuiltIns>,
    args: &[Expr],
    options: &CallOptions,
) -> Result<Option<Placement>> {
    let built_in = routines.first().filter(|_| built_ins.is_some()).map(|own| own.name.as_str());
    let name = built_in.unwrap_or(name);
    let mut overloads = overloads(routines);
    if options.names.iter().all(Option::is_none) {
        rule_out_by_domains(&mut overloads, routines, args);
    }
    Resolver::choose_overload(name, &overloads, built_ins, args, options)
}

/// Overloads of one schema that differ only in domains look alike to the resolver. A call means the one that has the types of
/// its arguments, or else the one with the fewest domains. The others lose their parameters, so that the call fits none of them.
fn rule_out_by_domains(
    overloads: &mut [Overload<'_>],
    routines: &[&Arc<RoutineDescriptor>],
    args: &[Expr],
) {
    let is_domain =
        |own: &&Parameter| matches!(&own.ty, RoutineType::Concrete(ty) if ty.domain.is_some());
    let domains = |routine: &RoutineDescriptor| passed(routine).filter(is_domain).count();
    if routines.iter().all(|routine| domains(routine) == 0) {
        return;
    }
    let misfit = |routine: &RoutineDescriptor| {
        let is_exact =
            passed(routine).map(|own| own.ty.oid()).eq(args.iter().map(|arg| arg.ty().oid()));
        (!is_exact, domains(routine))
    };
    let look_alike = |a: &RoutineDescriptor, b: &RoutineDescriptor| {
        let look = |own: &Parameter| (pattern(&own.ty), own.mode == ParameterMode::Variadic);
        a.schema == b.schema && passed(a).map(look).eq(passed(b).map(look))
    };
    for (overload, routine) in overloads.iter_mut().zip(routines) {
        if overload.parameters.len() == args.len()
            && routines
                .iter()
                .any(|rival| look_alike(rival, routine) && misfit(rival) < misfit(routine))
        {
            (overload.parameters, overload.is_variadic) = (Vec::new(), false);
        }
    }
}

/// `routines` are in the order of the search path.
pub(super) fn overloads<'r>(routines: &[&'r Arc<RoutineDescriptor>]) -> Vec<Overload<'r>> {
    let mut overloads = Vec::with_capacity(routines.len());
    for &routine in routines {
        let parameters = passed(routine).map(|own| OverloadParameter {
            name: own.name.as_deref(),
            ty: pattern(&own.ty),
            has_default: own.default.is_some(),
        });
        overloads.push(Overload {
            parameters: parameters.collect(),
            is_variadic: passed(routine).any(|own| own.mode == ParameterMode::Variadic),
            rank: routines.iter().take_while(|earlier| earlier.schema != routine.schema).count(),
        });
    }
    overloads
}

/// The parameters that a call has arguments for. CALL also passes the outputs.
fn passed(routine: &RoutineDescriptor) -> impl Iterator<Item = &Parameter> {
    routine.parameters.iter().filter(|own| own.mode.is_input() || routine.is_procedure())
}

pub(crate) fn pattern(ty: &RoutineType) -> ArgPattern {
    match ty {
        RoutineType::Concrete(ty) => ArgPattern::Exact(ty.ty.clone()),
        RoutineType::Pseudo(ty) => match ty {
            PseudoType::Trigger | PseudoType::EventTrigger => ArgPattern::Exact(SqlType::Void),
            PseudoType::AnyElement => ArgPattern::AnyElement,
            PseudoType::AnyArray => ArgPattern::AnyArray,
            PseudoType::AnyNonArray => ArgPattern::AnyNonArray,
            PseudoType::AnyEnum => ArgPattern::AnyEnum,
            PseudoType::AnyRange => ArgPattern::AnyRange,
            PseudoType::AnyMultirange => ArgPattern::AnyMultirange,
            PseudoType::AnyCompatibleMultirange => ArgPattern::AnyCompatibleMultirange,
            PseudoType::AnyCompatible => ArgPattern::AnyCompatible,
            PseudoType::AnyCompatibleArray => ArgPattern::AnyCompatibleArray,
            PseudoType::AnyCompatibleNonArray => ArgPattern::AnyCompatibleNonArray,
            PseudoType::AnyCompatibleRange => ArgPattern::AnyCompatibleRange,
        },
    }
}

pub(super) fn volatility(routine: &RoutineDescriptor) -> Volatility {
    match routine.volatility {
        schema::Volatility::Immutable => Volatility::Immutable,
        schema::Volatility::Stable => Volatility::Stable,
        schema::Volatility::Volatile => Volatility::Volatile,
    }
}

/// `name(integer, text)`.
fn spelled(call: &Call, args: &[Expr]) -> String {
    format!(
        "{}({})",
        call.name,
        Vec::from_iter(args.iter().map(|arg| arg.sql_type().name())).join(", ")
    )
}

/// Whether `name` means `routine`, which has the same parameters as `built_in`.
///
/// # Errors
/// 42725.
pub(crate) fn routine_hides_built_in(
    binder: &Binder<'_>,
    name: &ObjectName,
    routine: &Arc<RoutineDescriptor>,
    built_in: &FunctionDef,
    may_be_shadowed: bool,
) -> Result<bool> {
    WrittenName::new(binder.name_scope(), name.schema(), &[routine])
        .hides(built_in, may_be_shadowed)
}
