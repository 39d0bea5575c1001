//! Function calls: scalar ones stay in the expression; aggregates, window calls and set-returning
//! calls are noted at their level and leave a placeholder.

use super::built_in_routines::bind_built_in_routine;
use super::collation::{self, apply_collation, collated, collation_for, sorting, tell_function};
use super::defined_casts::with_implicit_casts;
use super::defined_operators::refuse_operator_for;
use super::domains::as_domain;
use super::equality::{compare_by_keys, distinct_by_keys};
use super::hypothetical::hypothetical_rank;
use super::log_positions::settle_position;
use super::routine_call::{resolve_routine, routines_for};
use super::sql_json::{json_call, json_form};
use super::subquery::RIGHT_BASE;
use super::window::{window_aggregate, window_call};
use super::{bind_condition, bind_expr, refuse, typed_expr};
use crate::query::first_column_name;
use crate::query::from::function::check_row_from_json;
use crate::query::write::returning::merge_action_call;
use crate::scope::{Clause, Placeholder, make_outer, placeholders};
use crate::state::Binder;
use crate::types::{find_type, resolve_type};
use catalog::extension::Extension;
use catalog::routine::RoutineDescriptor;
use catalog::snapshot::search_guard::SearchGuard;
use datum::{ColumnType, Since, SqlType};
use expr::{CallOptions, Expr, FunctionKind, ResolvedCall, Resolver};
use plan::{AggregateCall, Collation, SetCall, SortKey};
use sql_error::SqlError;
use syntax::Result;
use syntax::ast::{Arg, Call, Expr as Ast, ExprKind, ObjectName, OrderItem, Pos};

/// Functions that are found in the schema `shanghai` too.
const OWN_FUNCTIONS: &[&str] = &[
    "block_statement",
    "pin_hints",
    "pin_plan",
    "remove_edge",
    "resolve_conflict",
    "standby_exchange",
    "standby_follow",
    "standby_forget",
    "standby_promote",
    "standby_status",
    "standby_switch_over",
    "unblock_statement",
    "unpin_plan",
];

/// The built-in functions that may be qualified with that schema.
const OF_INFORMATION_SCHEMA: [&str; 9] = [
    "_pg_char_max_length",
    "_pg_char_octet_length",
    "_pg_datetime_precision",
    "_pg_expandarray",
    "_pg_numeric_precision",
    "_pg_numeric_precision_radix",
    "_pg_numeric_scale",
    "_pg_truetypid",
    "_pg_truetypmod",
];

pub(super) fn bind_call(binder: &mut Binder<'_>, call: &Call, pos: Pos) -> Result<Expr> {
    if let Some(json) = json_form(binder, call)? {
        return json_call(binder, call, json, pos);
    }
    if let Some(action) = merge_action_call(binder, call, pos)? {
        return Ok(action);
    }
    if let Some(rank) = hypothetical_rank(binder, call, pos)? {
        return Ok(rank);
    }
    let bound = resolve_call(binder, call, call.name.name(), pos)?;
    // ORDER BY, FILTER and OVER have no say in the collation of the result.
    let collation = binder.collation.clone();
    Ok(collated(binder, |b| call_with_clauses(b, call, bound, &collation, pos))?.0)
}

/// `collation` is that of the arguments.
pub(super) fn call_with_clauses(
    binder: &mut Binder<'_>,
    call: &Call,
    bound: Bound,
    collation: &Collation,
    pos: Pos,
) -> Result<Expr> {
    let at = binder.at(pos);
    let name = call.name.name().to_string();
    match bound {
        Bound::Expr(expr) => Ok(expr),
        Bound::Resolved(ResolvedCall::Scalar(expr), _) => {
            if call.over.is_some() {
                let message = format!(
                    "OVER specified, but {name} is not a window function nor an aggregate function"
                );
                return Err(SqlError::new("42809", message).at(at));
            }
            refuse_aggregate_syntax(binder, call, &name, pos)?;
            let Expr::Call { func, .. } = &expr else { return Ok(expr) };
            let func = func.clone();
            check_row_from_json(binder, expr, &func)
        }
        Bound::Resolved(ResolvedCall::Aggregate(aggregate), _) => {
            let filter_and_order = aggregate_clauses(binder, call)?;
            let (order, filter) = filter_and_order;
            let direct = match &aggregate.bound.def.0.kind {
                FunctionKind::Aggregate(def) => def.ordered_set_direct.unwrap_or(0),
                FunctionKind::Scalar(_) | FunctionKind::Set { .. } | FunctionKind::Window(_) => 0,
            };
            let within = call.within_group.len();
            let direct = if within > 0 { aggregate.args.len() - within } else { direct };
            let order = match within {
                0 => order,
                _ => {
                    let key = |(item, arg): (_, &Expr)| {
                        Ok(sorting(binder, Some(item), arg.sql_type(), collation)?.key(arg.clone()))
                    };
                    call.within_group
                        .iter()
                        .zip(&aggregate.args[direct..])
                        .map(key)
                        .collect::<Result<_>>()?
                }
            };
            let mut aggregate = AggregateCall {
                ty: aggregate.bound.ty.clone(),
                function: aggregate.bound,
                args: aggregate.args,
                direct,
                distinct: call.distinct,
                order,
                filter,
            };
            tell_function(binder, &mut aggregate.function, collation)?;
            check_distinct(binder, &mut aggregate, collation, pos)?;
            match &call.over {
                Some(over) => window_aggregate(binder, aggregate, over, pos),
                None => bind_aggregate(binder, aggregate, pos),
            }
        }
        Bound::Resolved(ResolvedCall::Window(window), _) => match &call.over {
            Some(over) => window_call(binder, window, over, pos),
            None => {
                let message = format!("window function {name} requires an OVER clause");
                Err(SqlError::new("42809", message).at(at))
            }
        },
        Bound::Resolved(ResolvedCall::Set(set), _) => {
            let clause = binder.level().clause;
            let is_allowed = clause.allows_sets() || clause == Clause::GroupBy;
            if !is_allowed || binder.level().in_aggregate {
                let clause = if binder.level().in_aggregate { Clause::Aggregate } else { clause };
                return Err(refuse(binder, "set-returning functions", "0A000", clause, pos));
            }
            let (ty, function) = (set_type(&set), set.bound.clone());
            let level = binder.level();
            level.sets.push(SetCall { function: set.bound, args: set.args, ty: ty.clone() });
            let value = Placeholder::Set(level.sets.len() - 1).expr(ty);
            check_row_from_json(binder, value, &function)
        }
    }
}

fn are_untrusted(binder: &Binder<'_>, routines: &[&std::sync::Arc<RoutineDescriptor>]) -> bool {
    let guard =
        SearchGuard::in_path(&binder.search_path, binder.context.database, binder.context.catalog);
    guard.is_some_and(|guard| routines.iter().any(|own| !guard.trusts(own.owner)))
}

/// The function behind a call and its bound arguments.
pub(crate) fn resolve_call(
    binder: &mut Binder<'_>,
    call: &Call,
    name: &str,
    pos: Pos,
) -> Result<Bound> {
    let at = binder.at(pos);
    let routines = routines_for(binder, call)?;
    if routines.is_empty() && constructed_type(binder, call)?.is_none() {
        check_function_schema(binder, call, pos)?;
    }
    binder.found.calls_sequences |= matches!(name, "nextval" | "setval" | "pg_sequence_last_value");
    binder.found.notifies |= name == "pg_notify";
    binder.found.acts_until_end |= matches!(
        name,
        "pg_notify"
            | "pg_logical_emit_message"
            | "set_config"
            | "pg_advisory_xact_lock"
            | "pg_advisory_xact_lock_shared"
            | "pg_try_advisory_xact_lock"
            | "pg_try_advisory_xact_lock_shared"
    );
    if call.name.parts.len() == 1
        && let Some(expr) = bind_construct(binder, call, name, pos)?
    {
        return Ok(Bound::Expr(expr));
    }
    if let ("pg_collation_for", [arg]) = (name, call.args.as_slice()) {
        return collation_for(binder, &arg.value).map(Bound::Expr);
    }
    let is_aggregate =
        Resolver::is_aggregate(name) || routines.iter().any(|own| own.aggregate().is_some());
    let aggregate = is_aggregate && call.over.is_none();
    let was = binder.level().in_aggregate;
    binder.level().in_aggregate |= aggregate;
    let args = collated(binder, |b| call_args(b, &call.args));
    let within: Result<Vec<Expr>> =
        call.within_group.iter().map(|item| typed_expr(binder, &item.expr)).collect();
    binder.level().in_aggregate = was;
    let ((mut args, names), collation) = args?;
    binder.add_collation(collation.clone());
    let within = within?;
    let options =
        CallOptions { names, variadic: call.variadic, within_group: within.len(), position: at };
    args.extend(within);
    if call.star && !is_aggregate && !Resolver::is_window_only(name) {
        let message = format!("{name}(*) specified, but {name} is not an aggregate function");
        return Err(binder.error("42809", message, pos));
    }
    if args.is_empty() && !call.star && name == "count" {
        let message = "count(*) must be used to call a parameterless aggregate function";
        return Err(binder.error("42809", message, pos));
    }
    // Under a guard, another role's overload cannot take the place of a built-in function that fits.
    let is_guarded = call.name.schema().is_none()
        && are_untrusted(binder, &routines)
        && finds_extension_function(binder, &call.name) != Some(false);
    let fits = |binder: &Binder<'_>, args: &[Expr]| {
        binder.resolver.resolve_function(name, args.to_vec(), &options).is_ok()
    };
    if is_guarded && !fits(binder, &args) {
        args = with_implicit_casts(binder, call, &[], args, &options)?;
    }
    let yields = is_guarded && fits(binder, &args);
    let args =
        if yields { args } else { with_implicit_casts(binder, call, &routines, args, &options)? };
    if !routines.is_empty() && !yields {
        if let Some(resolved) = resolve_routine(binder, call, &routines, &args, &options, pos)? {
            return Ok(resolved);
        }
        if check_function_schema(binder, call, pos).is_err()
            && constructed_type(binder, call)?.is_none()
        {
            return Err(binder.resolver.missing(&call.name.to_string(), &args, &options));
        }
    }
    if let Some(range) = range_constructor(binder, call, &args, pos)? {
        return Ok(Bound::Resolved(ResolvedCall::Scalar(range), None));
    }
    match binder.resolver.resolve_function(name, args, &options) {
        Ok(mut resolved) => {
            settle_position(binder, call, &mut resolved)?;
            binder.found.note_since(since(&resolved));
            if let ResolvedCall::Scalar(call) = &mut resolved {
                compare_by_keys(binder, call, &collation)?;
            }
            if let ResolvedCall::Scalar(Expr::Call { func, args, .. })
            | ResolvedCall::Set(expr::SetCall { bound: func, args, .. }) = &mut resolved
            {
                let first = args.first().and_then(Expr::as_const);
                binder.note(|notes| notes.built_ins.push((func.def.name, first.cloned())));
                tell_function(binder, func, &collation)?;
                bind_built_in_routine(binder, func);
            }
            if call.special && name == "xmlserialize" {
                resolved = serialized(binder, resolved, pos)?;
            }
            Ok(Bound::Resolved(resolved, None))
        }
        Err(error) => {
            let mut error = error.at(at);
            if call.name.parts.len() > 1 && error.sqlstate == "42883" {
                error.message = error.message.replacen(name, &call.name.to_string(), 1);
            }
            Err(error)
        }
    }
}

/// Converts the text of XMLSERIALIZE to the type after AS, which is that of its last argument.
fn serialized(binder: &mut Binder<'_>, call: ResolvedCall, pos: Pos) -> Result<ResolvedCall> {
    let ResolvedCall::Scalar(text) = call else { return Ok(call) };
    let to = text.children().last().map_or(text.ty(), |last| last.ty()).clone();
    let (base, at) = (ColumnType::new(to.ty.clone(), to.typmod), binder.at(pos));
    let value = binder.resolver.coerce(text, &base, expr::CoercionContext::Implicit);
    let value = value.map_err(|error| error.at(at))?;
    as_domain(binder, value, &to).map(ResolvedCall::Scalar)
}

/// The range or multirange type of the catalog that has the name of the function. Built-in functions come first.
fn constructed_type(binder: &Binder<'_>, call: &Call) -> Result<Option<ColumnType>> {
    let name = &call.name;
    if call.special || (name.schema().is_none() && Resolver::exists(name.name())) {
        return Ok(None);
    }
    Ok(resolve_type(binder, name)?
        .filter(|ty| ty.ty.defined_range().is_some() && ty.domain.is_none()))
}

fn range_constructor(
    binder: &Binder<'_>,
    call: &Call,
    args: &[Expr],
    pos: Pos,
) -> Result<Option<Expr>> {
    let Some(ty) = constructed_type(binder, call)? else { return Ok(None) };
    find_type(binder, &call.name)?;
    binder.note(|notes| _ = notes.types.insert(call.name.pos(), ty.clone()));
    let found = binder.resolver.construct_range(&ty.ty, args, call.variadic, binder.at(pos))?;
    let missing =
        || binder.resolver.missing(&call.name.to_string(), args, &CallOptions::at(binder.at(pos)));
    Ok(Some(found.filter(|_| call.args.iter().all(|arg| arg.name.is_none())).ok_or_else(missing)?))
}

pub(super) fn check_function_schema(binder: &Binder<'_>, call: &Call, pos: Pos) -> Result<()> {
    match finds_extension_function(binder, &call.name) {
        Some(true) => return Ok(()),
        Some(false) => {
            let extension = Extension::with_function(call.name.name()).map_or("", |own| own.name);
            let hint = format!(
                "It comes with CREATE EXTENSION \"{extension}\", in that extension's schema."
            );
            return Err(binder
                .error("42883", format!("function {} does not exist", call.name), pos)
                .with_hint(hint));
        }
        None => {}
    }
    match call.name.schema() {
        None | Some("pg_catalog") => Ok(()),
        Some("shanghai") if OWN_FUNCTIONS.contains(&call.name.name()) => Ok(()),
        Some("information_schema") if OF_INFORMATION_SCHEMA.contains(&call.name.name()) => Ok(()),
        Some(schema) => {
            binder.schema(schema, pos)?;
            if schema == "information_schema" && call.name.name().starts_with("_pg") {
                return Err(SqlError::unsupported(format!("function {}", call.name)));
            }
            let message = format!("function {}() does not exist", call.name);
            Err(binder.error("42883", message, pos))
        }
    }
}

pub(super) fn call_args(
    binder: &mut Binder<'_>,
    args: &[Arg],
) -> Result<(Vec<Expr>, Vec<Option<String>>)> {
    let mut bound = Vec::with_capacity(args.len());
    let mut names: Vec<Option<String>> = Vec::with_capacity(args.len());
    for arg in args {
        let name = arg.name.as_ref().map(|name| name.name.clone());
        if name.is_none() && names.last().is_some_and(Option::is_some) {
            return Err(binder.error(
                "42601",
                "positional argument cannot follow named argument",
                arg.value.pos,
            ));
        }
        if let Some(twice) = name.as_ref().filter(|_| names.contains(&name)) {
            return Err(binder.error(
                "42601",
                format!("argument name \"{twice}\" used more than once"),
                arg.value.pos,
            ));
        }
        match bind_expr(binder, &arg.value)? {
            // JDBC sends these in place of a function's OUT arguments.
            Expr::Param { ty, .. } if ty.ty == SqlType::Void && name.is_none() => continue,
            value => bound.push(value),
        }
        names.push(name);
    }
    if names.iter().all(Option::is_none) {
        names.clear();
    }
    Ok((bound, names))
}

/// What looks like a function and is an expression of its own.
fn bind_construct(
    binder: &mut Binder<'_>,
    call: &Call,
    name: &str,
    pos: Pos,
) -> Result<Option<Expr>> {
    let at = binder.at(pos);
    let plain = |b: &mut Binder<'_>| -> Result<Vec<Expr>> {
        call.args.iter().map(|arg| bind_expr(b, &arg.value)).collect()
    };
    let mut expr = match name {
        "coalesce" => {
            let args = plain(binder)?;
            binder.resolver.coalesce(args)?
        }
        "greatest" => {
            let args = plain(binder)?;
            binder.resolver.greatest(args)?
        }
        "least" => {
            let args = plain(binder)?;
            binder.resolver.least(args)?
        }
        "nullif" => {
            let mut args = plain(binder)?;
            let (Some(right), Some(left)) = (args.pop(), args.pop()) else {
                return Err(binder.error("42601", "NULLIF takes two arguments", pos));
            };
            refuse_operator_for(binder, "=", &left, &right)?;
            binder.resolver.nullif(left, right, at)?
        }
        "grouping" => bind_grouping(binder, &call.args, pos)?,
        _ => return Ok(None),
    };
    if let Expr::Extreme { .. } | Expr::NullIf { .. } = expr {
        apply_collation(binder, &mut expr, &binder.collation)?;
    }
    Ok(Some(expr))
}

fn bind_grouping(binder: &mut Binder<'_>, args: &[Arg], pos: Pos) -> Result<Expr> {
    let mut args =
        args.iter().map(|arg| bind_expr(binder, &arg.value)).collect::<Result<Vec<Expr>>>()?;
    let (level, depth) = owning_level(binder, args.iter_mut().collect(), pos)?;
    let clause = binder.levels[level].clause;
    if !clause.allows_aggregates() {
        return Err(refuse(binder, "grouping operations", "42803", clause, pos));
    }
    let groupings = &mut binder.levels[level].groupings;
    groupings.push(args);
    let mut result =
        Placeholder::Grouping(groupings.len() - 1).expr(ColumnType::plain(SqlType::Int4));
    make_outer(&mut result, depth);
    Ok(result)
}

/// An aggregate belongs to the nearest query whose columns it reads. Rewrites its `exprs` for that query, and returns
/// the query's level and how far out that is.
fn owning_level(
    binder: &mut Binder<'_>,
    mut exprs: Vec<&mut Expr>,
    pos: Pos,
) -> Result<(usize, usize)> {
    let (mut distances, mut has_subquery) = (Vec::new(), false);
    let mut open: Vec<Expr> = exprs.iter().map(|expr| Expr::clone(expr)).collect();
    while let Some(expr) = open.pop() {
        expr.any(&mut |part| {
            match part {
                Expr::Column { index, .. } => match Placeholder::of(*index) {
                    Some(Placeholder::Subquery(number, _)) => {
                        let pending = &mut binder.level().subqueries[number];
                        pending.right.walk_outer_mut(&mut |depth, _| distances.push(*depth));
                        open.extend(pending.kind.test_mut().cloned());
                        has_subquery = true;
                    }
                    None if *index >= RIGHT_BASE => {}
                    _ => distances.push(0),
                },
                Expr::OuterColumn { depth, .. } => distances.push(depth + 1),
                _ => {}
            }
            false
        });
    }
    let distance = distances.into_iter().min().unwrap_or(0);
    if distance > 0 && has_subquery {
        return Err(SqlError::unsupported("a subquery in an aggregate of an outer query")
            .at(binder.at(pos)));
    }
    for expr in &mut exprs {
        expr.transform(&mut |part| match part {
            Expr::OuterColumn { depth, index, ty } if *depth + 1 == distance => {
                *part = Expr::column(*index, ty.clone());
            }
            Expr::OuterColumn { depth, .. } => *depth -= distance,
            _ => {}
        });
    }
    Ok((binder.levels.len() - 1 - distance, distance))
}

fn refuse_aggregate_syntax(binder: &Binder<'_>, call: &Call, name: &str, pos: Pos) -> Result<()> {
    let what = if call.distinct {
        "DISTINCT"
    } else if !call.order.is_empty() {
        "ORDER BY"
    } else if call.filter.is_some() {
        "FILTER"
    } else {
        return Ok(());
    };
    let message = format!("{what} specified, but {name} is not an aggregate function");
    Err(binder.error("42809", message, pos))
}

pub(super) fn aggregate_clauses(
    binder: &mut Binder<'_>,
    call: &Call,
) -> Result<(Vec<SortKey>, Option<Expr>)> {
    let was = std::mem::replace(&mut binder.level().in_aggregate, call.over.is_none());
    let order = sort_keys(binder, &call.order);
    let filter = call.filter.as_ref().map(|f| bind_condition(binder, f, "argument of FILTER"));
    binder.level().in_aggregate = was;
    Ok((order?, filter.transpose()?))
}

/// DISTINCT aggregates sort by their arguments: ORDER BY may only name these.
fn check_distinct(
    binder: &mut Binder<'_>,
    call: &mut AggregateCall,
    collation: &Collation,
    pos: Pos,
) -> Result<()> {
    if !call.distinct {
        return Ok(());
    }
    if call.order.iter().any(|key| !call.args.contains(key.expr.sorted_value().0)) {
        let message =
            "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
        return Err(binder.error("42P10", message, pos));
    }
    // Executors sort the distinct values by their bytes, which shows in what collects them.
    if let (FunctionKind::Aggregate(def), Some(first)) =
        (&call.function.def.0.kind, call.args.first())
        && !def.order_insensitive
        && call.order.is_empty()
    {
        let sorting = collation::sorting(binder, None, first.sql_type(), collation)?;
        call.order.extend((!sorting.is_by_bytes()).then(|| sorting.key(first.clone())));
    }
    distinct_by_keys(binder, call, collation)
}

/// Sort keys whose expressions are plain ones of the current level (no ordinals).
pub(super) fn sort_keys(binder: &mut Binder<'_>, items: &[OrderItem]) -> Result<Vec<SortKey>> {
    items
        .iter()
        .map(|item| {
            let (expr, collation) = collated(binder, |b| typed_expr(b, &item.expr))?;
            check_sortable(binder, &expr, item.expr.pos)?;
            Ok(sorting(binder, Some(item), expr.sql_type(), &collation)?.key(expr))
        })
        .collect()
}

/// # Errors
/// 42883 `could not identify an ordering operator for type json`.
pub(crate) fn check_sortable(binder: &Binder<'_>, expr: &Expr, pos: Pos) -> Result<()> {
    let ty = expr.sql_type();
    let element = ty.element_type().unwrap_or_else(|| ty.clone());
    if !element.has_equality() || matches!(element, SqlType::Void | SqlType::Xid | SqlType::Aclitem)
    {
        let message = format!("could not identify an ordering operator for type {}", ty.name());
        return Err(binder
            .error("42883", message, pos)
            .with_hint("Use an explicit ordering operator or modify the query."));
    }
    Ok(())
}

pub(super) fn bind_aggregate(
    binder: &mut Binder<'_>,
    mut call: AggregateCall,
    pos: Pos,
) -> Result<Expr> {
    let (level, depth) = owning_level(binder, call.exprs_mut(), pos)?;
    let clause = binder.levels[level].clause;
    let is_aggregate =
        |p: Placeholder| matches!(p, Placeholder::Aggregate(_) | Placeholder::Grouping(_));
    let has_aggregate =
        depth > 0 && call.exprs_mut().iter().flat_map(|e| placeholders(e)).any(is_aggregate);
    if binder.levels[level].in_aggregate || has_aggregate {
        return Err(binder.error("42803", "aggregate function calls cannot be nested", pos));
    }
    let mut inside = call.args.iter().chain(&call.filter).flat_map(placeholders);
    if inside.any(|p| matches!(p, Placeholder::Window(_))) {
        let message = "aggregate function calls cannot contain window function calls";
        return Err(binder.error("42803", message, pos));
    }
    if !clause.allows_aggregates() {
        return Err(refuse(binder, "aggregate functions", "42803", clause, pos));
    }
    let ty = call.ty.clone();
    let level = &mut binder.levels[level];
    // The same aggregate twice is computed once.
    let known = level.aggregates.iter().position(|other| same_aggregate(other, &call));
    let number = known.unwrap_or_else(|| {
        level.aggregates.push(call);
        level.aggregates.len() - 1
    });
    let mut result = Placeholder::Aggregate(number).expr(ty);
    make_outer(&mut result, depth);
    Ok(result)
}

/// What a call's name turned out to be.
pub(crate) enum Bound {
    /// COALESCE and its kind.
    Expr(Expr),
    /// With the name of a routine's only OUT parameter, which its column has in FROM.
    Resolved(ResolvedCall, Option<String>),
}

/// One column, or a record of several.
pub(crate) fn set_type(set: &expr::SetCall) -> ColumnType {
    match set.bound.columns.as_slice() {
        [(_, ty)] => ty.clone(),
        _ => set.bound.ty.clone(),
    }
}

fn since(call: &ResolvedCall) -> Since {
    match call {
        ResolvedCall::Scalar(Expr::Call { func, .. })
        | ResolvedCall::Set(expr::SetCall { bound: func, .. })
        | ResolvedCall::Aggregate(expr::AggregateCall { bound: func, .. }) => func.def.since,
        // A type's name as a function.
        ResolvedCall::Scalar(cast) => cast.sql_type().since(),
        ResolvedCall::Window(_) => Since::ALWAYS,
    }
}

fn same_aggregate(a: &AggregateCall, b: &AggregateCall) -> bool {
    let same_order = a.order.len() == b.order.len()
        && a.order.iter().zip(&b.order).all(|(a, b)| {
            a.expr == b.expr && a.descending == b.descending && a.nulls_first == b.nulls_first
        });
    let volatile = a.args.iter().any(Expr::is_volatile);
    a.function == b.function
        && a.args == b.args
        && a.distinct == b.distinct
        && a.filter == b.filter
        && same_order
        && !volatile
}

/// The name that PostgreSQL gives an output column without AS.
pub(crate) fn column_name(ast: &Ast) -> String {
    name_and_strength(ast).map_or_else(|| "?column?".to_string(), |(name, _)| name)
}

/// FigureColname: a weak name (2 is strong) gives way to a better one further in.
fn name_and_strength(ast: &Ast) -> Option<(String, u8)> {
    let strong = |name: &str| Some((name.to_string(), 2));
    match &ast.kind {
        ExprKind::Column(parts) => parts.last().and_then(|p| strong(&p.name)),
        ExprKind::Field(_, name) => strong(&name.name),
        ExprKind::Subscript(inner, _) => name_and_strength(inner),
        ExprKind::Call(call) => match call.name.name() {
            // IS JSON gives no name.
            "?column?" if call.special => None,
            name => strong(name),
        },
        ExprKind::Cast(inner, ty) => {
            let inner = name_and_strength(inner);
            match inner {
                Some((_, 2)) => inner,
                _ => Some((ty.name.name().to_string(), 1)),
            }
        }
        ExprKind::TypedLiteral(ty, _) => Some((ty.name.name().to_string(), 1)),
        ExprKind::Collate(inner, _) => name_and_strength(inner),
        ExprKind::Case { otherwise, .. } => {
            let inner = otherwise.as_deref().and_then(name_and_strength);
            match inner {
                Some((_, 2)) => inner,
                _ => Some(("case".to_string(), 1)),
            }
        }
        ExprKind::Array(_) | ExprKind::ArrayQuery(_) => strong("array"),
        ExprKind::Row(_) => strong("row"),
        ExprKind::Exists(_) => strong("exists"),
        ExprKind::Scalar(query) => first_column_name(query).and_then(|n| strong(&n)),
        ExprKind::Bool(_) => Some(("bool".to_string(), 1)),
        _ => None,
    }
}

/// Whether the name finds a function of an extension; `None` if `pg_catalog` is the place to look.
fn finds_extension_function(binder: &Binder<'_>, name: &ObjectName) -> Option<bool> {
    Extension::with_function(name.name())?;
    let (catalog, database) = (binder.context.catalog, binder.context.database);
    let schema = catalog.extension_schema_of(database, name.name());
    match name.schema() {
        None | Some("pg_catalog") if Extension::is_also_built_in(name.name()) => None,
        None => Some(schema.is_some_and(|own| {
            catalog.search_schemas(database, &binder.search_path).contains(&own)
        })),
        Some(given) => Some(schema.is_some() && schema == catalog.schema_oid(database, given)),
    }
}

/// Whether routines take the place of a built-in that only looks like a function, such as `json_array(...)`.
///
/// # Errors
/// 42725.
pub(crate) fn is_syntax_shadowed(binder: &Binder<'_>, call: &Call) -> Result<bool> {
    let routines = routines_for(binder, call)?;
    if call.name.schema().is_none() {
        let built_in = format!("{}(...)", call.name);
        let admitted =
            routines.iter().try_for_each(|own| binder.name_scope().admit_routine(own, &built_in));
        admitted.map_err(|error| error.at(binder.at(call.name.pos())))?;
    }
    Ok(!routines.is_empty())
}
