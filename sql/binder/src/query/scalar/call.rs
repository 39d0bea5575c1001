//! Function calls: scalar ones stay in the expression; aggregates, window calls and set-returning
//! calls are noted at their level and leave a placeholder.

use super::Binder;
use super::scope::{Clause, Placeholder, make_outer, placeholders};
use super::subquery::RIGHT_BASE;
use catalog::extension::Extension;
use catalog::routine::RoutineDescriptor;
use catalog::snapshot::search_guard::SearchGuard;
use datum::{ColumnType, Since, SqlType};
use expr::{CallOptions, Expr, FunctionKind, ResolvedCall, Resolver};
use plan::{AggregateCall, Collation, SetCall, SortKey};
use syntax::ast::{Arg, Call, Expr as Ast, ExprKind, OrderItem, Pos};
use syntax::{PlanError, Result};

/// Functions that are found in the schema `shanghai` too.
const OWN_FUNCTIONS: [&str; 1] = ["resolve_conflict"];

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

impl Binder<'_> {
    pub(crate) fn call(&mut self, call: &Call, pos: Pos) -> Result<Expr> {
        if let Some(json) = self.json_form(call)? {
            return self.json_call(call, json, pos);
        }
        if let Some(action) = self.merge_action_call(call, pos) {
            return Ok(action);
        }
        if let Some(rank) = self.hypothetical_rank(call, pos)? {
            return Ok(rank);
        }
        let bound = self.resolve_call(call, call.name.name(), pos)?;
        // ORDER BY, FILTER and OVER have no say in the collation of the result.
        let collation = self.collation.clone();
        Ok(self.collated(|b| b.call_with_clauses(call, bound, &collation, pos))?.0)
    }

    /// `collation` is that of the arguments.
    pub(super) fn call_with_clauses(
        &mut self,
        call: &Call,
        bound: Bound,
        collation: &Collation,
        pos: Pos,
    ) -> Result<Expr> {
        let at = self.at(pos);
        let name = call.name.name().to_string();
        match bound {
            Bound::Expr(expr) => Ok(expr),
            Bound::Resolved(ResolvedCall::Scalar(expr), _) => {
                if call.over.is_some() {
                    let message = format!(
                        "OVER specified, but {name} is not a window function nor an aggregate function"
                    );
                    return Err(PlanError::new("42809", message).at(at));
                }
                self.refuse_aggregate_syntax(call, &name, pos)?;
                let Expr::Call { func, .. } = &expr else { return Ok(expr) };
                let func = func.clone();
                self.check_row_from_json(expr, &func)
            }
            Bound::Resolved(ResolvedCall::Aggregate(aggregate), _) => {
                let filter_and_order = self.aggregate_clauses(call)?;
                let (order, filter) = filter_and_order;
                let direct = match &aggregate.bound.def.0.kind {
                    FunctionKind::Aggregate(def) => def.ordered_set_direct.unwrap_or(0),
                    FunctionKind::Scalar(_)
                    | FunctionKind::Set { .. }
                    | FunctionKind::Window(_) => 0,
                };
                let within = call.within_group.len();
                let direct = if within > 0 { aggregate.args.len() - within } else { direct };
                let order = match within {
                    0 => order,
                    _ => {
                        let key = |(item, arg): (_, &Expr)| {
                            Ok(self
                                .sorting(Some(item), arg.sql_type(), collation)?
                                .key(arg.clone()))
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
                self.tell_function(&mut aggregate.function, collation)?;
                self.check_distinct(&mut aggregate, collation, pos)?;
                match &call.over {
                    Some(over) => self.window_aggregate(aggregate, over, pos),
                    None => self.aggregate(aggregate, pos),
                }
            }
            Bound::Resolved(ResolvedCall::Window(window), _) => match &call.over {
                Some(over) => self.window_call(window, over, pos),
                None => {
                    let message = format!("window function {name} requires an OVER clause");
                    Err(PlanError::new("42809", message).at(at))
                }
            },
            Bound::Resolved(ResolvedCall::Set(set), _) => {
                let clause = self.level().clause;
                let is_allowed = clause.allows_sets() || clause == Clause::GroupBy;
                if !is_allowed || self.level().in_aggregate {
                    let clause = if self.level().in_aggregate { Clause::Aggregate } else { clause };
                    return Err(self.refuse("set-returning functions", "0A000", clause, pos));
                }
                let (ty, function) = (set_type(&set), set.bound.clone());
                let level = self.level();
                level.sets.push(SetCall { function: set.bound, args: set.args, ty: ty.clone() });
                let value = Placeholder::Set(level.sets.len() - 1).expr(ty);
                self.check_row_from_json(value, &function)
            }
        }
    }

    fn are_untrusted(&self, routines: &[&std::sync::Arc<RoutineDescriptor>]) -> bool {
        let guard =
            SearchGuard::in_path(&self.search_path, self.context.database, self.context.catalog);
        guard.is_some_and(|guard| routines.iter().any(|own| !guard.trusts(own.owner)))
    }

    /// The function behind a call and its bound arguments.
    pub(crate) fn resolve_call(&mut self, call: &Call, name: &str, pos: Pos) -> Result<Bound> {
        let at = self.at(pos);
        let routines = self.routines_for(call)?;
        if routines.is_empty() && self.constructed_type(call)?.is_none() {
            self.check_function_schema(call, pos)?;
        }
        self.notifies |= name == "pg_notify";
        self.acts_until_end |= matches!(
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
            && let Some(expr) = self.construct(call, name, pos)?
        {
            return Ok(Bound::Expr(expr));
        }
        if let ("pg_collation_for", [arg]) = (name, call.args.as_slice()) {
            return self.collation_for(&arg.value).map(Bound::Expr);
        }
        let is_aggregate =
            Resolver::is_aggregate(name) || routines.iter().any(|own| own.aggregate().is_some());
        let aggregate = is_aggregate && call.over.is_none();
        let was = self.level().in_aggregate;
        self.level().in_aggregate |= aggregate;
        let args = self.collated(|b| b.call_args(&call.args));
        let within: Result<Vec<Expr>> =
            call.within_group.iter().map(|item| self.typed_expr(&item.expr)).collect();
        self.level().in_aggregate = was;
        let ((mut args, names), collation) = args?;
        self.add_collation(collation.clone());
        let within = within?;
        let options = CallOptions {
            names,
            variadic: call.variadic,
            within_group: within.len(),
            position: at,
        };
        args.extend(within);
        if call.star && !is_aggregate && !Resolver::is_window_only(name) {
            let message = format!("{name}(*) specified, but {name} is not an aggregate function");
            return Err(self.error("42809", message, pos));
        }
        if args.is_empty() && !call.star && name == "count" {
            let message = "count(*) must be used to call a parameterless aggregate function";
            return Err(self.error("42809", message, pos));
        }
        // Under a guard, another role's overload cannot take the place of a built-in function that fits.
        let is_guarded = call.name.schema().is_none()
            && self.are_untrusted(&routines)
            && self.finds_extension_function(&call.name) != Some(false);
        let fits = |binder: &Self, args: &[Expr]| {
            binder.resolver.resolve_function(name, args.to_vec(), &options).is_ok()
        };
        if is_guarded && !fits(self, &args) {
            args = self.with_implicit_casts(call, &[], args, &options)?;
        }
        let yields = is_guarded && fits(self, &args);
        let args =
            if yields { args } else { self.with_implicit_casts(call, &routines, args, &options)? };
        if !routines.is_empty() && !yields {
            if let Some(resolved) = self.resolve_routine(call, &routines, &args, &options, pos)? {
                return Ok(resolved);
            }
            if self.check_function_schema(call, pos).is_err()
                && self.constructed_type(call)?.is_none()
            {
                return Err(self.resolver.missing(&call.name.to_string(), &args, &options).into());
            }
        }
        if let Some(range) = self.range_constructor(call, &args, pos)? {
            return Ok(Bound::Resolved(ResolvedCall::Scalar(range), None));
        }
        match self.resolver.resolve_function(name, args, &options) {
            Ok(mut resolved) => {
                self.settle_position(call, &mut resolved)?;
                self.note_since(since(&resolved));
                if let ResolvedCall::Scalar(call) = &mut resolved {
                    self.compare_by_keys(call, &collation)?;
                }
                if let ResolvedCall::Scalar(Expr::Call { func, args, .. })
                | ResolvedCall::Set(expr::SetCall { bound: func, args, .. }) = &mut resolved
                {
                    let first = args.first().and_then(Expr::as_const);
                    self.note(|notes| notes.built_ins.push((func.def.name, first.cloned())));
                    self.tell_function(func, &collation)?;
                    self.bind_built_in_routine(func);
                }
                if call.special && name == "xmlserialize" {
                    resolved = self.serialized(resolved, pos)?;
                }
                Ok(Bound::Resolved(resolved, None))
            }
            Err(error) => {
                let mut error = PlanError::from(error).at(at);
                if call.name.parts.len() > 1 && error.sqlstate == "42883" {
                    error.message = error.message.replacen(name, &call.name.to_string(), 1);
                }
                Err(error)
            }
        }
    }

    /// Converts the text of XMLSERIALIZE to the type after AS, which is that of its last argument.
    fn serialized(&mut self, call: ResolvedCall, pos: Pos) -> Result<ResolvedCall> {
        let ResolvedCall::Scalar(text) = call else { return Ok(call) };
        let to = text.children().last().map_or(text.ty(), |last| last.ty()).clone();
        let (base, at) = (ColumnType::new(to.ty.clone(), to.typmod), self.at(pos));
        let value = self.resolver.coerce(text, &base, expr::CoercionContext::Implicit);
        let value = value.map_err(|error| error.at(at))?;
        self.as_domain(value, &to).map(ResolvedCall::Scalar)
    }

    /// The range or multirange type of the catalog that has the name of the function. Built-in functions come first.
    fn constructed_type(&self, call: &Call) -> Result<Option<ColumnType>> {
        let name = &call.name;
        if call.special || (name.schema().is_none() && Resolver::exists(name.name())) {
            return Ok(None);
        }
        Ok(self
            .resolve_type(name)?
            .filter(|ty| ty.ty.defined_range().is_some() && ty.domain.is_none()))
    }

    fn range_constructor(&self, call: &Call, args: &[Expr], pos: Pos) -> Result<Option<Expr>> {
        let Some(ty) = self.constructed_type(call)? else { return Ok(None) };
        self.find_type(&call.name)?;
        self.note(|notes| _ = notes.types.insert(call.name.pos(), ty.clone()));
        let found = self.resolver.construct_range(&ty.ty, args, call.variadic, self.at(pos))?;
        let missing =
            || self.resolver.missing(&call.name.to_string(), args, &CallOptions::at(self.at(pos)));
        Ok(Some(
            found.filter(|_| call.args.iter().all(|arg| arg.name.is_none())).ok_or_else(missing)?,
        ))
    }

    pub(super) fn check_function_schema(&self, call: &Call, pos: Pos) -> Result<()> {
        match self.finds_extension_function(&call.name) {
            Some(true) => return Ok(()),
            Some(false) => {
                let extension =
                    Extension::with_function(call.name.name()).map_or("", |own| own.name);
                let hint = format!(
                    "It comes with CREATE EXTENSION \"{extension}\", in that extension's schema."
                );
                return Err(self
                    .error("42883", format!("function {} does not exist", call.name), pos)
                    .hint(hint));
            }
            None => {}
        }
        match call.name.schema() {
            None | Some("pg_catalog") => Ok(()),
            Some("shanghai") if OWN_FUNCTIONS.contains(&call.name.name()) => Ok(()),
            Some("information_schema") if OF_INFORMATION_SCHEMA.contains(&call.name.name()) => {
                Ok(())
            }
            Some(schema) => {
                self.schema(schema, pos)?;
                if schema == "information_schema" && call.name.name().starts_with("_pg") {
                    return Err(PlanError::unsupported(format!("function {}", call.name)));
                }
                let message = format!("function {}() does not exist", call.name);
                Err(self.error("42883", message, pos))
            }
        }
    }

    pub(super) fn call_args(&mut self, args: &[Arg]) -> Result<(Vec<Expr>, Vec<Option<String>>)> {
        let mut bound = Vec::with_capacity(args.len());
        let mut names: Vec<Option<String>> = Vec::with_capacity(args.len());
        for arg in args {
            let name = arg.name.as_ref().map(|name| name.name.clone());
            if name.is_none() && names.last().is_some_and(Option::is_some) {
                return Err(self.error(
                    "42601",
                    "positional argument cannot follow named argument",
                    arg.value.pos,
                ));
            }
            if let Some(twice) = name.as_ref().filter(|_| names.contains(&name)) {
                return Err(self.error(
                    "42601",
                    format!("argument name \"{twice}\" used more than once"),
                    arg.value.pos,
                ));
            }
            match self.expr(&arg.value)? {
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
    fn construct(&mut self, call: &Call, name: &str, pos: Pos) -> Result<Option<Expr>> {
        let at = self.at(pos);
        let plain = |b: &mut Self| -> Result<Vec<Expr>> {
            call.args.iter().map(|arg| b.expr(&arg.value)).collect()
        };
        let mut expr = match name {
            "coalesce" => {
                let args = plain(self)?;
                self.resolver.coalesce(args)?
            }
            "greatest" => {
                let args = plain(self)?;
                self.resolver.greatest(args)?
            }
            "least" => {
                let args = plain(self)?;
                self.resolver.least(args)?
            }
            "nullif" => {
                let mut args = plain(self)?;
                let (Some(right), Some(left)) = (args.pop(), args.pop()) else {
                    return Err(self.error("42601", "NULLIF takes two arguments", pos));
                };
                self.refuse_operator_for("=", &left, &right)?;
                self.resolver.nullif(left, right, at)?
            }
            "grouping" => self.grouping(&call.args, pos)?,
            _ => return Ok(None),
        };
        if let Expr::Extreme { .. } | Expr::NullIf { .. } = expr {
            self.apply_collation(&mut expr, &self.collation)?;
        }
        Ok(Some(expr))
    }

    fn grouping(&mut self, args: &[Arg], pos: Pos) -> Result<Expr> {
        let mut args =
            args.iter().map(|arg| self.expr(&arg.value)).collect::<Result<Vec<Expr>>>()?;
        let (level, depth) = self.owning_level(args.iter_mut().collect(), pos)?;
        let clause = self.levels[level].clause;
        if !clause.allows_aggregates() {
            return Err(self.refuse("grouping operations", "42803", clause, pos));
        }
        let groupings = &mut self.levels[level].groupings;
        groupings.push(args);
        let mut result =
            Placeholder::Grouping(groupings.len() - 1).expr(ColumnType::plain(SqlType::Int4));
        make_outer(&mut result, depth);
        Ok(result)
    }

    /// An aggregate belongs to the nearest query whose columns it reads. Rewrites its `exprs` for that query, and returns
    /// the query's level and how far out that is.
    fn owning_level(&mut self, mut exprs: Vec<&mut Expr>, pos: Pos) -> Result<(usize, usize)> {
        let (mut distances, mut has_subquery) = (Vec::new(), false);
        let mut open: Vec<Expr> = exprs.iter().map(|expr| Expr::clone(expr)).collect();
        while let Some(expr) = open.pop() {
            expr.any(&mut |part| {
                match part {
                    Expr::Column { index, .. } => match Placeholder::of(*index) {
                        Some(Placeholder::Subquery(number, _)) => {
                            let pending = &mut self.level().subqueries[number];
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
            return Err(PlanError::unsupported("a subquery in an aggregate of an outer query")
                .at(self.at(pos)));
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
        Ok((self.levels.len() - 1 - distance, distance))
    }

    fn refuse_aggregate_syntax(&self, call: &Call, name: &str, pos: Pos) -> Result<()> {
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
        Err(self.error("42809", message, pos))
    }

    pub(super) fn aggregate_clauses(
        &mut self,
        call: &Call,
    ) -> Result<(Vec<SortKey>, Option<Expr>)> {
        let was = std::mem::replace(&mut self.level().in_aggregate, call.over.is_none());
        let order = self.sort_keys(&call.order);
        let filter = call.filter.as_ref().map(|f| self.condition(f, "argument of FILTER"));
        self.level().in_aggregate = was;
        Ok((order?, filter.transpose()?))
    }

    /// DISTINCT aggregates sort by their arguments: ORDER BY may only name these.
    fn check_distinct(
        &mut self,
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
            return Err(self.error("42P10", message, pos));
        }
        // Executors sort the distinct values by their bytes, which shows in what collects them.
        if let (FunctionKind::Aggregate(def), Some(first)) =
            (&call.function.def.0.kind, call.args.first())
            && !def.order_insensitive
            && call.order.is_empty()
        {
            let sorting = self.sorting(None, first.sql_type(), collation)?;
            call.order.extend((!sorting.is_by_bytes()).then(|| sorting.key(first.clone())));
        }
        self.distinct_by_keys(call, collation)
    }

    /// Sort keys whose expressions are plain ones of the current level (no ordinals).
    pub(crate) fn sort_keys(&mut self, items: &[OrderItem]) -> Result<Vec<SortKey>> {
        items
            .iter()
            .map(|item| {
                let (expr, collation) = self.collated(|b| b.typed_expr(&item.expr))?;
                self.check_sortable(&expr, item.expr.pos)?;
                Ok(self.sorting(Some(item), expr.sql_type(), &collation)?.key(expr))
            })
            .collect()
    }

    /// # Errors
    /// 42883 `could not identify an ordering operator for type json`.
    pub(crate) fn check_sortable(&self, expr: &Expr, pos: Pos) -> Result<()> {
        let ty = expr.sql_type();
        let element = ty.element_type().unwrap_or_else(|| ty.clone());
        if !element.has_equality() || matches!(element, SqlType::Void | SqlType::Xid) {
            let message = format!("could not identify an ordering operator for type {}", ty.name());
            return Err(self
                .error("42883", message, pos)
                .hint("Use an explicit ordering operator or modify the query."));
        }
        Ok(())
    }

    pub(super) fn aggregate(&mut self, mut call: AggregateCall, pos: Pos) -> Result<Expr> {
        let (level, depth) = self.owning_level(call.exprs_mut(), pos)?;
        let clause = self.levels[level].clause;
        let is_aggregate =
            |p: Placeholder| matches!(p, Placeholder::Aggregate(_) | Placeholder::Grouping(_));
        let has_aggregate =
            depth > 0 && call.exprs_mut().iter().flat_map(|e| placeholders(e)).any(is_aggregate);
        if self.levels[level].in_aggregate || has_aggregate {
            return Err(self.error("42803", "aggregate function calls cannot be nested", pos));
        }
        let mut inside = call.args.iter().chain(&call.filter).flat_map(placeholders);
        if inside.any(|p| matches!(p, Placeholder::Window(_))) {
            let message = "aggregate function calls cannot contain window function calls";
            return Err(self.error("42803", message, pos));
        }
        if !clause.allows_aggregates() {
            return Err(self.refuse("aggregate functions", "42803", clause, pos));
        }
        let ty = call.ty.clone();
        let level = &mut self.levels[level];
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
        ExprKind::Scalar(query) => super::query::first_column_name(query).and_then(|n| strong(&n)),
        ExprKind::Bool(_) => Some(("bool".to_string(), 1)),
        _ => None,
    }
}
