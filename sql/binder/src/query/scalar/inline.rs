//! Puts the body of a SQL function in the place of its call, so that the optimizer sees through it.
//!
//! ```text
//! is_open(state)           with the body   SELECT $1 = 'open'                        state = 'open'
//! FROM orders_of(7)        with the body   SELECT * FROM orders WHERE user_id = $1   FROM (SELECT ... = 7)
//! ```
//!
//! A call stays a call if that could change what it returns, or evaluate an argument with effects twice. It
//! also stays if its body does not bind: running it then reports the error with its CONTEXT.

use super::Binder;
use super::routine_call::volatility;
use super::scope::{Clause, Scope, placeholders};
use crate::context::BindContext;
use catalog::routine::{Language, RoutineDescriptor};
use catalog::snapshot::search_guard::SearchGuard;
use catalog::{Privileges, Rights, Securable};
use datum::{ColumnType, SqlType};
use expr::{BoundRoutine, CoercionContext, Expr, Volatility};
use plan::{Field, Rel, RelNode, SetCall};
use std::mem::take;
use std::sync::atomic::Ordering;
use syntax::ast::{CteBody, Expr as Ast, Query, SelectItem, SetExpr, Stmt};
use syntax::{PlanError, Result, Variables};

/// Functions that are inlined into each other.
const DEPTH_MAX: usize = 8;

/// The nodes of an argument that may be evaluated more than once.
const REPEATED_NODES_MAX: usize = 10;

/// The statements of a function in language SQL.
///
/// # Errors
/// 42601.
pub fn body_statements(routine: &RoutineDescriptor) -> Result<Vec<syntax::Statement>> {
    match routine.standard_body {
        Some(_) => syntax::parse_standard_body(&routine.body, catalog::TABLE_OPTIONS),
        None => syntax::parse(&routine.body, catalog::TABLE_OPTIONS),
    }
}

impl Binder<'_> {
    pub(super) fn inline_scalar(
        &mut self,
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
        let body = self.in_body(routine, bound, |binder, query| {
            let Some(ast) = lone_expression(query) else { return Ok(None) };
            binder.push_level(Scope::default(), Clause::Where);
            let value = binder.typed_expr(ast)?;
            let value = binder.returned(value, &bound.result)?;
            Ok(placeholders(&value).is_empty().then_some(value))
        })?;
        let Some(mut body) = body.filter(|body| body.volatility() <= volatility(routine)) else {
            return Ok(None);
        };
        // An immutable call must have the same form as in an index.
        let may_act = body.is_volatile()
            || body.calls_routine() && volatility(routine) != Volatility::Immutable;
        if may_act && self.may_run_as_owner(routine) {
            return Ok(None);
        }
        let parameters =
            args.iter().enumerate().map(|(at, arg)| Expr::param(at, arg.ty().clone(), None));
        if routine.strict && !parameters.clone().all(|own| is_null_with(&body, &own)) {
            let tests = parameters.map(|own| self.resolver.is_null_value(own, true));
            let tests = tests.collect::<expr::Result<_>>()?;
            let ty = body.ty().clone();
            body = Expr::Case {
                branches: vec![(Expr::conjunction(tests), body)],
                otherwise: None,
                ty,
            };
        }
        let mut uses = vec![0_usize; args.len()];
        body.any(&mut |part| {
            if let Expr::Param { index, .. } = part {
                uses[*index] += 1;
            }
            false
        });
        let is_cheap = |arg: &Expr| arg.size() <= REPEATED_NODES_MAX && !arg.calls_routine();
        if args
            .iter()
            .zip(uses)
            .any(|(arg, uses)| uses > 1 && (arg.is_volatile() || !is_cheap(arg)))
        {
            return Ok(None);
        }
        self.resolver.grow(body.size())?;
        substitute(&mut body, args, 0);
        Ok(Some(body))
    }

    /// A set-returning function that is alone in FROM, as a query with these `fields`.
    pub(super) fn inline_set(&mut self, call: &SetCall, fields: &[Field]) -> Result<Option<Rel>> {
        let Some(bound) = &call.function.routine else { return Ok(None) };
        let Some(routine) = self.context.catalog.routine(bound.oid) else { return Ok(None) };
        let is_plain =
            |arg: &Expr| !arg.is_volatile() && !arg.calls_routine() && placeholders(arg).is_empty();
        if routine.strict
            || volatility(routine) == Volatility::Volatile
            || !call.args.iter().all(is_plain)
            || self.may_run_as_owner(routine)
        {
            return Ok(None);
        }
        let body = self.in_body(routine, bound, |binder, query| {
            let mut with = query.with.iter().flat_map(|with| &with.ctes);
            if !with.all(|cte| matches!(cte.body, CteBody::Query(_))) {
                return Ok(None);
            }
            let input = binder.query(query)?;
            let is_one_row = matches!(&input.fields[..], [only] if is_row(&only.ty.ty));
            if input.width() != fields.len() || input.locks_rows() || is_one_row {
                return Ok(None);
            }
            let pairs = input.fields.iter().zip(fields).enumerate();
            let exprs = pairs
                .map(|(at, (from, to))| binder.returned(Expr::column(at, from.ty.clone()), &to.ty));
            let exprs = exprs.collect::<Result<_>>()?;
            Ok(Some(Rel::new(RelNode::Project { input: Box::new(input), exprs }, fields.to_vec())))
        })?;
        let Some(mut body) = body else { return Ok(None) };
        body.walk_exprs_mut(0, &mut |expr, depth| substitute(expr, &call.args, depth));
        self.resolver.grow(body.size())?;
        Ok(Some(body))
    }

    /// Binds calls that must stay calls.
    pub(super) fn without_inlining<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let around = std::mem::replace(&mut self.inlined, vec![0; DEPTH_MAX]);
        let result = bind(self);
        self.inlined = around;
        result
    }

    fn returned(&mut self, value: Expr, ty: &ColumnType) -> Result<Expr> {
        let value = self.resolver.coerce(value, ty, CoercionContext::Assignment)?;
        self.as_domain(value, ty)
    }

    /// Stored text is bound once for all roles, without checks. So a body is inlined there only if each routine that it
    /// calls is one that the text's owner can look up, that PUBLIC may call, and that is no stranger's overload.
    fn may_look_up_routines(&self) -> bool {
        let BindContext { catalog, database, rights, .. } = self.context;
        if !rights.is_for_stored_text() {
            return true;
        }
        let owner = Rights::of(rights.role(), *database, catalog);
        let guard = SearchGuard::new(rights.role(), *database, catalog);
        // The body is bound under another search path than its callers have, and a type may bring the checks of a domain.
        let is_strangers = |oid: &u32| {
            catalog.type_place(*database, *oid).is_some_and(|own| !guard.trusts(own.owner))
        };
        if self.types.borrow().iter().any(is_strangers) {
            return false;
        }
        self.routines.iter().filter_map(|oid| catalog.routine(*oid)).all(|own| {
            owner.has(Privileges::USAGE, Securable::Schema(own.schema), catalog)
                && catalog.is_public_routine(own.oid)
                && guard.trusts(own.owner)
        })
    }

    /// An internal session runs a less privileged role's routine as that role, so one with effects must stay a call.
    fn may_run_as_owner(&self, routine: &RoutineDescriptor) -> bool {
        let BindContext { catalog, database, rights, .. } = self.context;
        (rights.is_enforced() || rights.is_for_stored_text())
            && !SearchGuard::new(rights.role(), *database, catalog).trusts(routine.owner)
            && Rights::of(rights.role(), *database, catalog).may_become(routine.owner, catalog)
    }

    /// Binds the one query of a function's body as its caller would, with the arguments as parameters.
    fn in_body<T>(
        &mut self,
        routine: &RoutineDescriptor,
        bound: &BoundRoutine,
        bind: impl FnOnce(&mut Self, &Query) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        if routine.language != Language::Sql
            || routine.security_definer
            || !routine.settings.is_empty()
            // A definition keeps the call.
            || self.notes.borrow().is_some()
            || self.policies.is_off
            || self.inlined.len() == DEPTH_MAX
            || self.inlined.contains(&routine.oid)
            // The privilege is checked when the call runs.
            || self.context.rights.is_for_stored_text()
                && !self.context.catalog.is_public_routine(routine.oid)
        {
            return Ok(None);
        }
        self.resolver.grow(routine.body.len() / 8)?;
        let statements = body_statements(routine).unwrap_or_default();
        let [syntax::Statement { ast, as_of: None, .. }] = &statements[..] else { return Ok(None) };
        let Stmt::Query(query) = &**ast else { return Ok(None) };
        let path =
            routine.standard_body.as_ref().map_or(self.context.search_path, |own| &own.search_path);
        let before = (self.uses.clone(), self.needed.clone(), self.writes.len());
        let around = (self.view.take(), take(&mut self.in_stored_expr), take(&mut self.routines));
        let (from_base, locking) = (take(&mut self.from_base), self.locking.take());
        let (collation, policies) = (take(&mut self.collation), take(&mut self.policies));
        let types = self.types.take();
        self.inlined.push(routine.oid);
        let body = self.apart(Some(Vec::new()), |binder| {
            binder.search_path = path.to_vec();
            binder.facts.is_stored_text.store(false, Ordering::Relaxed);
            let variables = Variables {
                collation: bound.collation,
                ..super::variables::routine_variables(routine, &bound.parameters)
            };
            let body = binder.with_variables(variables, |binder| bind(binder, query))?;
            Ok(body.filter(|_| {
                !binder.resolver.is_session_dependent()
                    && binder.writes.len() == before.2
                    && binder.may_look_up_routines()
            }))
        });
        self.inlined.pop();
        self.types.get_mut().extend(types);
        (self.view, self.in_stored_expr, self.routines) = around;
        (self.from_base, self.locking, self.collation, self.policies) =
            (from_base, locking, collation, policies);
        match body {
            Ok(Some(_)) | Err(PlanError { sqlstate: "57014" | "57P01" | "54001", .. }) => body,
            Ok(None) | Err(_) => {
                (self.uses, self.needed) = (before.0, before.1);
                self.writes.truncate(before.2);
                Ok(None)
            }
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
