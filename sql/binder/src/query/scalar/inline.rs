//! Puts the body of a SQL function in the place of its call, so that the optimizer sees through it.
//!
//! ```text
//! is_open(state)           with the body   SELECT $1 = 'open'                        state = 'open'
//! FROM orders_of(7)        with the body   SELECT * FROM orders WHERE user_id = $1   FROM (SELECT ... = 7)
//! ```
//!
//! A call stays a call if that could change what it returns, or evaluate an argument with effects twice. It
//! also stays if its body does not bind: running it then reports the error with its CONTEXT.

use super::domains::as_domain;
use super::routine_call::volatility;
use super::typed_expr;
use super::variables::{routine_variables, with_variables};
use crate::context::BindContext;
use crate::query::bind_query;
use crate::scope::{Clause, Scope, placeholders};
use crate::state::Binder;
use catalog::routine::{Language, RoutineDescriptor};
use catalog::snapshot::search_guard::SearchGuard;
use catalog::{Privileges, Rights, Securable};
use datum::{ColumnType, SqlType};
use expr::{BoundRoutine, CoercionContext, Expr, Volatility};
use plan::{Field, Rel, RelNode, SetCall};
use sql_error::sqlstate;
use std::mem::take;
use std::sync::atomic::Ordering;
use syntax::ast::{CteBody, Expr as Ast, Query, SelectItem, SetExpr, Stmt};
use syntax::{Result, Variables};

/// Functions that are inlined into each other.
const DEPTH_MAX: usize = 8;

/// The nodes of an argument that may be evaluated more than once.
const REPEATED_NODES_MAX: usize = 10;

/// The statements of a function in language SQL.
///
/// # Errors
/// 42601.
pub fn body_statements(routine: &RoutineDescriptor) -> Result<Vec<syntax::Statement>> {
    if let Some(name) = routine.aliased_built_in() {
        let name = datum::keywords::quote_identifier(name);
        let args = Vec::from_iter((1..=routine.inputs().count()).map(|at| format!("${at}")));
        let call = format!("SELECT pg_catalog.{name}({})", args.join(", "));
        return syntax::parse(&call, catalog::TABLE_OPTIONS);
    }
    match routine.standard_body {
        Some(_) => syntax::parse_standard_body(&routine.body, catalog::TABLE_OPTIONS),
        None => syntax::parse(&routine.body, catalog::TABLE_OPTIONS),
    }
}

pub(super) fn inline_scalar(
    binder: &mut Binder<'_>,
    routine: &RoutineDescriptor,
    bound: &BoundRoutine,
    args: &[Expr],
) -> Result<Option<Expr>> {
    // IS NULL looks into a row, and strictness does not.
    let tests_row = routine.strict && args.iter().any(|arg| is_row(arg.sql_type()));
    if routine.returns_set
        || is_row(&bound.result.ty)
        || bound.result.ty == SqlType::Void
        || tests_row
    {
        return Ok(None);
    }
    let body = in_body(binder, routine, bound, |binder, query| {
        let Some(ast) = lone_expression(query) else { return Ok(None) };
        binder.push_level(Scope::default(), Clause::Where);
        let value = typed_expr(binder, ast)?;
        let value = returned(binder, value, &bound.result)?;
        Ok(placeholders(&value).is_empty().then_some(value))
    })?;
    let Some(mut body) = body.filter(|body| body.volatility() <= volatility(routine)) else {
        return Ok(None);
    };
    // An immutable call must have the same form as in an index.
    let may_act =
        body.is_volatile() || body.calls_routine() && volatility(routine) != Volatility::Immutable;
    if may_act && may_run_as_owner(binder, routine) {
        return Ok(None);
    }
    let parameters =
        args.iter().enumerate().map(|(at, arg)| Expr::param(at, arg.ty().clone(), None));
    if routine.strict && !parameters.clone().all(|own| is_null_with(&body, &own)) {
        let tests = parameters.map(|own| binder.resolver.is_null_value(own, true));
        let tests = tests.collect::<expr::Result<_>>()?;
        let ty = body.ty().clone();
        body = Expr::Case { branches: vec![(Expr::conjunction(tests), body)], otherwise: None, ty };
    }
    body.transform(&mut |part| {
        if let Some(column) = column_of_argument(part, args) {
            *part = column.clone();
        }
    });
    let mut uses = vec![0_usize; args.len()];
    body.any(&mut |part| {
        if let Expr::Param { index, .. } = part {
            uses[*index] += 1;
        }
        false
    });
    let is_cheap = |arg: &Expr| arg.size() <= REPEATED_NODES_MAX && !arg.calls_routine();
    if args.iter().zip(uses).any(|(arg, uses)| uses > 1 && (arg.is_volatile() || !is_cheap(arg))) {
        return Ok(None);
    }
    binder.resolver.grow(body.size())?;
    substitute(&mut body, args, 0);
    Ok(Some(body))
}

/// The column that `expr` is, if that is a field of an argument that is a table's whole row. The row then need not be built.
fn column_of_argument<'e>(expr: &Expr, args: &'e [Expr]) -> Option<&'e Expr> {
    let Expr::Field { record, index, ty } = expr else { return None };
    let Expr::Param { index: number, .. } = **record else { return None };
    let mut row = &args[number];
    while let Expr::Cast { cast, arg, .. } = row
        && !cast.checks_domain()
        && (arg.sql_type() == row.sql_type() || matches!(**arg, Expr::Row { .. }))
    {
        row = arg;
    }
    let Expr::Row { fields, .. } = row else { return None };
    let is_column = |field: &Expr| matches!(field, Expr::Column { .. } | Expr::OuterColumn { .. });
    fields.get(*index).filter(|field| field.ty() == ty && fields.iter().all(is_column))
}

/// A set-returning function that is alone in FROM, as a query with these `fields`.
pub(crate) fn inline_set(
    binder: &mut Binder<'_>,
    call: &SetCall,
    fields: &[Field],
) -> Result<Option<Rel>> {
    let Some(bound) = &call.function.routine else { return Ok(None) };
    let Some(routine) = binder.context.catalog.routine(bound.oid) else { return Ok(None) };
    let is_plain =
        |arg: &Expr| !arg.is_volatile() && !arg.calls_routine() && placeholders(arg).is_empty();
    if routine.strict
        || volatility(routine) == Volatility::Volatile
        || !call.args.iter().all(is_plain)
        || may_run_as_owner(binder, routine)
    {
        return Ok(None);
    }
    let body = in_body(binder, routine, bound, |binder, query| {
        let mut with = query.with.iter().flat_map(|with| &with.ctes);
        if !with.all(|cte| matches!(cte.body, CteBody::Query(_))) {
            return Ok(None);
        }
        let input = bind_query(binder, query)?;
        let is_one_row = matches!(&input.fields[..], [only] if is_row(&only.ty.ty));
        if input.width() != fields.len() || input.locks_rows() || is_one_row {
            return Ok(None);
        }
        let pairs = input.fields.iter().zip(fields).enumerate();
        let exprs = pairs
            .map(|(at, (from, to))| returned(binder, Expr::column(at, from.ty.clone()), &to.ty));
        let exprs = exprs.collect::<Result<_>>()?;
        Ok(Some(Rel::new(RelNode::Project { input: Box::new(input), exprs }, fields.to_vec())))
    })?;
    let Some(mut body) = body else { return Ok(None) };
    body.walk_exprs_mut(0, &mut |expr, depth| substitute(expr, &call.args, depth));
    binder.resolver.grow(body.size())?;
    Ok(Some(body))
}

/// Binds calls that must stay calls.
pub(super) fn without_inlining<'a, T>(
    binder: &mut Binder<'a>,
    bind: impl FnOnce(&mut Binder<'a>) -> Result<T>,
) -> Result<T> {
    let around = std::mem::replace(&mut binder.inlined, vec![0; DEPTH_MAX]);
    let result = bind(binder);
    binder.inlined = around;
    result
}

fn returned(binder: &mut Binder<'_>, value: Expr, ty: &ColumnType) -> Result<Expr> {
    let value = binder.resolver.coerce(value, ty, CoercionContext::Assignment)?;
    as_domain(binder, value, ty)
}

/// Stored text is bound once for all roles, without checks. So a body is inlined there only if each routine that it
/// calls is one that the text's owner can look up, that PUBLIC may call, and that is no stranger's overload.
fn may_look_up_routines(binder: &Binder<'_>) -> bool {
    let BindContext { catalog, database, rights, .. } = binder.context;
    if !rights.is_for_stored_text() {
        return true;
    }
    let owner = Rights::of(rights.role(), *database, catalog);
    let guard = SearchGuard::new(rights.role(), *database, catalog);
    // The body is bound under another search path than its callers have, and a type may bring the checks of a domain.
    let is_strangers =
        |oid: &u32| catalog.type_place(*database, *oid).is_some_and(|own| !guard.trusts(own.owner));
    if binder.found.types.borrow().iter().any(is_strangers) {
        return false;
    }
    binder.found.routines.iter().filter_map(|oid| catalog.routine(*oid)).all(|own| {
        owner.has(Privileges::USAGE, Securable::Schema(own.schema), catalog)
            && catalog.is_public_routine(own.oid)
            && guard.trusts(own.owner)
    })
}

/// An internal session runs a less privileged role's routine as that role, so one with effects must stay a call.
fn may_run_as_owner(binder: &Binder<'_>, routine: &RoutineDescriptor) -> bool {
    let BindContext { catalog, database, rights, .. } = binder.context;
    (rights.is_enforced() || rights.is_for_stored_text())
        && !SearchGuard::new(rights.role(), *database, catalog).trusts(routine.owner)
        && Rights::of(rights.role(), *database, catalog).may_become(routine.owner, catalog)
}

/// Binds the one query of a function's body as its caller would, with the arguments as parameters.
fn in_body<'a, T>(
    binder: &mut Binder<'a>,
    routine: &RoutineDescriptor,
    bound: &BoundRoutine,
    bind: impl FnOnce(&mut Binder<'a>, &Query) -> Result<Option<T>>,
) -> Result<Option<T>> {
    if routine.language != Language::Sql
        || routine.security_definer
        || !routine.settings.is_empty()
        // A definition keeps the call.
        || binder.notes.borrow().is_some()
        || binder.policies.is_off
        || binder.inlined.len() == DEPTH_MAX
        || binder.inlined.contains(&routine.oid)
        // The privilege is checked when the call runs.
        || binder.context.rights.is_for_stored_text()
            && !binder.context.catalog.is_public_routine(routine.oid)
    {
        return Ok(None);
    }
    binder.resolver.grow(routine.body.len() / 8)?;
    let statements = body_statements(routine).unwrap_or_default();
    let [syntax::Statement { ast, as_of: None, hints, .. }] = &statements[..] else {
        return Ok(None);
    };
    if hints.is_some() && routine.returns_set {
        // They count only in a statement of its own.
        return Ok(None);
    }
    let Stmt::Query(query) = &**ast else { return Ok(None) };
    let path =
        routine.standard_body.as_ref().map_or(binder.context.search_path, |own| &own.search_path);
    let before = (binder.found.uses.clone(), binder.found.needed.clone(), binder.writes.len());
    let around =
        (binder.view.take(), take(&mut binder.in_stored_expr), take(&mut binder.found.routines));
    let (from_base, locking) = (take(&mut binder.from_base), binder.locking.take());
    let (collation, policies) = (take(&mut binder.collation), take(&mut binder.policies));
    let types = binder.found.types.take();
    binder.inlined.push(routine.oid);
    let body = binder.apart(Some(Vec::new()), |binder| {
        binder.search_path = path.to_vec();
        binder.facts.is_stored_text.store(false, Ordering::Relaxed);
        let variables = Variables {
            collation: bound.collation,
            ..routine_variables(routine, &bound.parameters)
        };
        let body = with_variables(binder, variables, |binder| bind(binder, query))?;
        Ok(body.filter(|_| {
            !binder.resolver.is_session_dependent()
                && binder.writes.len() == before.2
                && may_look_up_routines(binder)
        }))
    });
    binder.inlined.pop();
    binder.found.types.get_mut().extend(types);
    (binder.view, binder.in_stored_expr, binder.found.routines) = around;
    (binder.from_base, binder.locking, binder.collation, binder.policies) =
        (from_base, locking, collation, policies);
    match body {
        Ok(Some(_)) => body,
        Err(ref error)
            if matches!(
                error.sqlstate.as_str(),
                sqlstate::QUERY_CANCELED
                    | sqlstate::ADMIN_SHUTDOWN
                    | sqlstate::STATEMENT_TOO_COMPLEX
            ) =>
        {
            body
        }
        Ok(None) | Err(_) => {
            (binder.found.uses, binder.found.needed) = (before.0, before.1);
            binder.writes.truncate(before.2);
            Ok(None)
        }
    }
}

fn is_row(ty: &SqlType) -> bool {
    *ty == SqlType::Record || ty.composite().is_some()
}

/// Whether `expr` is NULL whenever `part` is.
fn is_null_with(expr: &Expr, part: &Expr) -> bool {
    match expr {
        Expr::Call { func, args, .. } => {
            func.def.strict && args.iter().any(|arg| is_null_with(arg, part))
        }
        Expr::Cast { arg, .. } | Expr::Not(arg) => is_null_with(arg, part),
        _ => expr == part,
    }
}

/// The expression of `SELECT expression` without any clause.
fn lone_expression(query: &Query) -> Option<&Ast> {
    let Query { with: None, body: SetExpr::Select(select), limit: None, offset: None, .. } = query
    else {
        return None;
    };
    let has_clause = !query.order.is_empty()
        || !select.from.is_empty()
        || !select.group.is_empty()
        || select.filter.is_some()
        || select.having.is_some()
        || select.into.is_some();
    match &select.items[..] {
        [SelectItem::Expr { expr, .. }] if !has_clause => Some(expr),
        _ => None,
    }
}

/// Replaces parameters by `args`, in an expression that is `depth` subqueries below them.
fn substitute(expr: &mut Expr, args: &[Expr], depth: usize) {
    expr.transform(&mut |part| {
        let Expr::Param { index, .. } = part else { return };
        *part = args[*index].clone();
        part.transform(&mut |inner| {
            if let Expr::OuterColumn { depth: own, .. } = inner {
                *own += depth;
            }
        });
    });
}
