//! Equality under a nondeterministic collation, where texts with different bytes can be equal.
//!
//! The binder replaces such texts by their sort keys wherever they are compared, grouped or made distinct. Equal texts
//! have the same key, so the optimizer and the executors go on comparing bytes:
//!
//! ```text
//! email = 'Bob'          sort_key(email) = sort_key('Bob')
//! GROUP BY email         GROUP BY sort_key(email), and any_value(email) stands for the group
//! a INTERSECT b          a UNION ALL b, grouped, where the group has rows of both sides
//! ```
//!
//! A function that cannot work on keys, such as LIKE, is refused.

use super::collation::{apply_collation, collated, field_collation, text_order};
use super::defined_operators::{defined_membership, refuse_implied_operators, refuse_operator_for};
use super::{bind_expr, comparand};
use crate::query::from::filter;
use crate::query::select::{project, strip};
use crate::state::Binder;
use datum::{ColumnType, SqlType, TextOrder};
use expr::{BoundFunction, CallOptions, CoercionContext, Expr, Position, ResolvedCall};
use plan::{AggregateCall, Collation, Field, Rel, RelNode, innermost};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{Expr as Ast, Pos};
use syntax::options::SetOperator;

/// Whether it is a nondeterministic collation, or has one in a field or in a conflict.
pub(super) fn is_nondeterministic(binder: &Binder<'_>, collation: &Collation) -> Result<bool> {
    let catalog = binder.context.catalog;
    let width = match collation {
        Collation::Default => return Ok(false),
        Collation::Implicit(oid) | Collation::Explicit(oid) => {
            return Ok(catalog.nondeterministic_collator(*oid).is_some());
        }
        // The record has too many fields to tell their collations.
        Collation::Conflict(0, 0) => return Ok(catalog.has_nondeterministic_collation()),
        Collation::Conflict(a, b) | Collation::Mismatch(a, b) => {
            return Ok([a, b].iter().any(|oid| catalog.nondeterministic_collator(**oid).is_some()));
        }
        Collation::Record(fields) => fields.len(),
        Collation::Composite(ty) => ty.composite().map_or(0, |own| own.fields.len()),
    };
    if !catalog.has_nondeterministic_collation() {
        return Ok(false);
    }
    binder.resolver.ctx.charge(width * expr::work::STEP)?;
    for at in 0..width {
        let field = field_collation(binder, collation, at);
        if plan::stack::with_stack(|| is_nondeterministic(binder, &field))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The order whose sort keys tell values apart; `None` if their bytes do.
pub(crate) fn equality_order(
    binder: &Binder<'_>,
    collation: &Collation,
    ty: &SqlType,
) -> Result<Option<TextOrder>> {
    if !is_nondeterministic(binder, collation)? {
        return Ok(None);
    }
    Ok(text_order(binder, collation, ty)?.filter(|order| !order.is_deterministic()))
}

/// What to compare in place of `value`.
pub(super) fn equality_key(
    binder: &Binder<'_>,
    value: Expr,
    collation: &Collation,
) -> Result<Expr> {
    let order = equality_order(binder, collation, value.sql_type())?;
    Ok(value.sort_key(order.as_ref()))
}

/// # Errors
/// 0A000 that names `what`, if a field has a nondeterministic collation.
pub(crate) fn expect_deterministic(
    binder: &Binder<'_>,
    fields: &[Field],
    what: &str,
) -> Result<()> {
    match equality_orders(binder, fields)?.iter().any(Option::is_some) {
        true => Err(not_supported_for(what)),
        false => Ok(()),
    }
}

// ---- comparisons ----

/// If the top of `test` compares values for equality, makes it compare their keys. Returns whether it did.
pub(crate) fn compare_by_keys(
    binder: &Binder<'_>,
    test: &mut Expr,
    collation: &Collation,
) -> Result<bool> {
    if !is_nondeterministic(binder, collation)? {
        return Ok(false);
    }
    match test {
        Expr::Call { func, args, .. } if tests_equality(func) => match args.as_mut_slice() {
            [left, right, ..] => replace_by_keys(binder, func, [left, right], collation),
            _ => Ok(false),
        },
        Expr::IsDistinct { equal, left, right, .. } => {
            replace_by_keys(binder, equal, [&mut **left, &mut **right], collation)
        }
        Expr::AnyAll { op, left, array, .. } if matches!(op.def.name, "=" | "<>") => {
            let Some(order) = equality_order(binder, collation, &op.arg_types[0].ty)? else {
                return Ok(false);
            };
            **left = operand_key(binder, left, &op.arg_types[0].ty, &order)?;
            **array =
                operand_key(binder, array, &SqlType::array_of(op.arg_types[1].ty.clone()), &order)?;
            Ok(true)
        }
        Expr::InList { equal, arg, list, negated, .. } => {
            let Some(order) = equality_order(binder, collation, &equal.arg_types[0].ty)? else {
                return Ok(false);
            };
            let arg = operand_key(binder, arg, &equal.arg_types[0].ty, &order)?;
            let keys =
                list.iter().map(|item| operand_key(binder, item, &equal.arg_types[1].ty, &order));
            let (keys, negated) = (keys.collect::<Result<Vec<Expr>>>()?, *negated);
            *test = binder.resolver.in_list(arg, keys, negated, None)?;
            Ok(true)
        }
        Expr::NullIf { equal, left, right, ty } => {
            let (mut a, mut b) = (binder.resolver.repeat(left)?, Expr::clone(right));
            if !replace_by_keys(binder, equal, [&mut a, &mut b], collation)? {
                return Ok(false);
            }
            if left.is_volatile() {
                return Err(not_supported_for("NULLIF of a volatile expression"));
            }
            let is_equal =
                Expr::Call { func: equal.clone(), args: vec![a, b], position: Position(None) };
            let (otherwise, ty) = (Some(left.clone()), ty.clone());
            *test =
                Expr::Case { branches: vec![(is_equal, Expr::null(ty.clone()))], otherwise, ty };
            Ok(true)
        }
        _ => Ok(false),
    }
}

/// `operands` are the first two arguments of `function`. Returns whether it replaced them.
pub(super) fn replace_by_keys(
    binder: &Binder<'_>,
    function: &BoundFunction,
    operands: [&mut Expr; 2],
    collation: &Collation,
) -> Result<bool> {
    let Some(order) = equality_order(binder, collation, &function.arg_types[0].ty)? else {
        return Ok(false);
    };
    for (operand, declared) in operands.into_iter().zip(&function.arg_types) {
        *operand = operand_key(binder, operand, &declared.ty, &order)?;
    }
    Ok(true)
}

/// An operator for `char(n)` also ignores the trailing blanks of an operand of another type.
fn operand_key(
    binder: &Binder<'_>,
    operand: &Expr,
    declared: &SqlType,
    order: &TextOrder,
) -> Result<Expr> {
    let mut operand = operand.clone();
    if *innermost(declared) == SqlType::Bpchar {
        let to = ColumnType::plain(declared.clone());
        operand = binder.resolver.coerce(operand, &to, CoercionContext::Implicit)?;
    }
    Ok(operand.sort_key(Some(order)))
}

/// `left IS [NOT] DISTINCT FROM right`, whose operands have this collation.
pub(super) fn distinctness(
    binder: &Binder<'_>,
    [left, right]: [Expr; 2],
    negated: bool,
    collation: &Collation,
    at: Option<u32>,
) -> Result<Expr> {
    match (left, right) {
        (Expr::Row { fields: left, .. }, Expr::Row { fields: right, .. })
            if left.len() == right.len() && is_nondeterministic(binder, collation)? =>
        {
            let is_same = |(field, (left, right)): (usize, (Expr, Expr))| {
                let collation = field_collation(binder, collation, field);
                plan::stack::with_stack(|| {
                    distinctness(binder, [left, right], true, &collation, at)
                })
            };
            let tests = left.into_iter().zip(right).enumerate().map(is_same);
            let all = Expr::conjunction(tests.collect::<Result<Vec<Expr>>>()?);
            Ok(if negated { all } else { Expr::Not(Box::new(all)) })
        }
        (left, right) => {
            let mut test = binder.resolver.is_distinct(left, right, negated, at)?;
            if let Expr::IsDistinct { right, .. } = &test
                && !right.as_const().is_some_and(datum::Datum::is_null)
            {
                compare_by_keys(binder, &mut test, collation)?;
            }
            Ok(test)
        }
    }
}

/// `arg [NOT] IN (list)`. As in PostgreSQL, the constants share a collation, and each other item has its own.
pub(super) fn bind_membership(
    binder: &mut Binder<'_>,
    arg: &Ast,
    list: &[Ast],
    negated: bool,
    pos: Pos,
) -> Result<Expr> {
    let (at, mut is_by_keys) = (binder.at(pos), false);
    let mut bind = |ast: &Ast| -> Result<(Expr, Collation)> {
        let (value, collation) = collated(binder, |b| comparand(b, ast))?;
        is_by_keys |= is_nondeterministic(binder, &collation)?;
        binder.add_collation(collation.clone());
        Ok((value, collation))
    };
    let (arg, of_arg) = bind(arg)?;
    let items = list.iter().map(bind).collect::<Result<Vec<_>>>()?;
    if let Some(test) = defined_membership(binder, &arg, &items, negated, pos)? {
        return Ok(test);
    }
    if matches!(arg, Expr::Row { .. }) {
        let symbol = if negated { "<>" } else { "=" };
        items.iter().try_for_each(|(item, _)| refuse_operator_for(binder, symbol, &arg, item))?;
    }
    if !is_by_keys {
        let is_row = matches!(arg, Expr::Row { .. });
        let items = items.into_iter().map(|(item, _)| item).collect();
        let test = binder.resolver.in_list(arg, items, negated, at)?;
        if is_row {
            refuse_implied_operators(binder, &test)?;
        }
        return Ok(test);
    }
    let (constants, others): (Vec<_>, Vec<_>) = items
        .into_iter()
        .partition(|(item, _)| item.is_row_independent() && !matches!(item, Expr::Row { .. }));
    let groups = std::iter::once(constants).chain(others.into_iter().map(|item| vec![item]));
    let mut terms = Vec::new();
    for group in groups.filter(|group| !group.is_empty()) {
        let (items, collations): (Vec<Expr>, Vec<Collation>) = group.into_iter().unzip();
        let collation = collations.into_iter().fold(of_arg.clone(), Collation::merge);
        let tests =
            match binder.resolver.in_list(binder.resolver.repeat(&arg)?, items, false, at)? {
                Expr::Or(tests) => tests,
                test => vec![test],
            };
        for mut test in tests {
            apply_collation(binder, &mut test, &collation)?;
            terms.push(test);
        }
    }
    let any = if terms.len() == 1 { terms.remove(0) } else { Expr::Or(terms) };
    Ok(if negated { Expr::Not(Box::new(any)) } else { any })
}

/// CASE. Only its results have a say in the collation of its value.
pub(super) fn case_expression(
    binder: &mut Binder<'_>,
    operand: Option<&Ast>,
    whens: &[(Ast, Ast)],
    otherwise: Option<&Ast>,
    at: Option<u32>,
) -> Result<Expr> {
    let (operand, of_operand) =
        operand.map(|ast| collated(binder, |b| bind_expr(b, ast))).transpose()?.unzip();
    let (mut branches, mut collations) = (Vec::with_capacity(whens.len()), Vec::new());
    for (when, then) in whens {
        let (when, of_when) = collated(binder, |b| bind_expr(b, when))?;
        if let Some(operand) = &operand {
            refuse_operator_for(binder, "=", operand, &when)?;
        }
        collations.extend(of_operand.clone().map(|own| own.merge(of_when)));
        branches.push((when, bind_expr(binder, then)?));
    }
    let otherwise = otherwise.map(|ast| bind_expr(binder, ast)).transpose()?;
    let mut case = binder.resolver.case(operand, branches, otherwise, at)?;
    let tests: Vec<&mut Expr> = match &mut case {
        Expr::Case { branches, .. } => branches.iter_mut().map(|(when, _)| when).collect(),
        Expr::SimpleCase { tests, .. } => std::sync::Arc::make_mut(tests).iter_mut().collect(),
        _ => Vec::new(),
    };
    for (test, collation) in tests.into_iter().zip(&collations) {
        compare_by_keys(binder, test, collation)?;
    }
    Ok(case)
}

// ---- groups ----

/// For an aggregate with DISTINCT, whose arguments have this collation.
pub(super) fn distinct_by_keys(
    binder: &Binder<'_>,
    call: &mut AggregateCall,
    collation: &Collation,
) -> Result<()> {
    if !is_nondeterministic(binder, collation)? {
        return Ok(());
    }
    match (call.function.def.name, call.args.as_mut_slice()) {
        ("min" | "max", _) => {}
        ("count", [arg]) => {
            *arg = equality_key(binder, arg.clone(), collation)?;
            call.order.clear();
        }
        _ => return Err(not_supported_for(&format!("{}(DISTINCT ...)", call.function.name()))),
    }
    Ok(())
}

/// Makes the Aggregate `rel` group by keys where `orders` has one for a group. The result has the same fields.
pub(crate) fn group_by_keys(
    binder: &Binder<'_>,
    mut rel: Rel,
    orders: &[Option<TextOrder>],
) -> Result<Rel> {
    // The groups after those of `orders` depend on a primary key, which is not unique across a table's children.
    let tables = binder.levels.last().into_iter().flat_map(|level| &level.scope.tables);
    let mut stored = tables.filter_map(|table| table.stored.as_ref());
    let has_parent = stored.any(|(own, _)| own.covers_others() && !own.is_partitioned());
    if !has_parent && orders.iter().all(Option::is_none) {
        return Ok(rel);
    }
    let fields = rel.fields.clone();
    let RelNode::Aggregate { groups, calls, sets, .. } = &mut rel.node else { return Ok(rel) };
    let is_replaced = |at: &usize| orders.get(*at).map_or(has_parent, Option::is_some);
    let replaced: Vec<usize> = (0..groups.len()).filter(is_replaced).collect();
    let (calls_end, added) = (groups.len() + calls.len(), replaced.len());
    let moved = |(at, field): (usize, &Field)| {
        Expr::column(if at < calls_end { at } else { at + added }, field.ty.clone())
    };
    let mut exprs: Vec<Expr> = fields.iter().enumerate().map(moved).collect();
    for at in replaced {
        let (value, place) = (groups[at].clone(), groups.len() + calls.len());
        if value.is_volatile() {
            return Err(not_supported_for("grouping by a volatile expression"));
        }
        let ty = fields[at].ty.clone();
        calls.push(AggregateCall {
            ty: ty.clone(),
            ..built_in_aggregate(binder, "any_value", value.clone())?
        });
        groups[at] = match orders.get(at) {
            Some(order) => value.sort_key(order.as_ref()),
            None => Expr::bool(true),
        };
        rel.fields[at] = Field::new("?column?", groups[at].ty().clone());
        rel.fields.insert(place, fields[at].clone());
        exprs[at] = Expr::column(place, ty.clone());
        if sets.is_some() {
            // The key is NULL in the sets without this group.
            let key = Expr::column(at, groups[at].ty().clone());
            let branch = (binder.resolver.is_null_value(key, true)?, exprs[at].clone());
            let otherwise = Some(Box::new(Expr::null(ty.clone())));
            exprs[at] = Expr::Case { branches: vec![branch], otherwise, ty };
        }
    }
    Ok(Rel::new(RelNode::Project { input: Box::new(rel), exprs }, fields))
}

/// SELECT DISTINCT.
pub(crate) fn distinct_rows(binder: &Binder<'_>, input: Rel) -> Result<Rel> {
    let (orders, fields) = (equality_orders(binder, &input.fields)?, input.fields.clone());
    if orders.iter().all(Option::is_none) {
        return Ok(Rel::new(RelNode::Distinct { input: Box::new(input) }, fields));
    }
    group_by_keys(binder, grouped(input, fields, Vec::new()), &orders)
}

/// UNION, INTERSECT or EXCEPT of two sides with the types of `fields`.
pub(crate) fn combined_rows(
    binder: &Binder<'_>,
    (op, all): (SetOperator, bool),
    sides: [Rel; 2],
    fields: Vec<Field>,
) -> Result<Rel> {
    let combined = |op: SetOperator, all: bool, [left, right]: [Rel; 2], fields: Vec<Field>| {
        Rel::new(RelNode::SetOp { op, all, left: Box::new(left), right: Box::new(right) }, fields)
    };
    if (op, all) == (SetOperator::Union, true) {
        return Ok(combined(op, all, sides, fields));
    }
    let orders = equality_orders(binder, &fields)?;
    if orders.iter().all(Option::is_none) {
        return Ok(combined(op, all, sides, fields));
    }
    if all {
        return Err(not_supported_for("INTERSECT ALL and EXCEPT ALL"));
    }
    if op == SetOperator::Union {
        return distinct_rows(binder, combined(op, true, sides, fields));
    }
    // One more column tells whether a row is from the left side.
    let tagged = |side: Rel, is_left: bool| {
        let exprs = columns(&side.fields).into_iter().chain([Expr::bool(is_left)]).collect();
        project(side, exprs, &[])
    };
    let ([left, right], width) = (sides, fields.len());
    let flag = |at: usize| Expr::column(at, ColumnType::plain(SqlType::Bool));
    let mut with_tag = fields.clone();
    with_tag.push(Field::new("?column?", ColumnType::plain(SqlType::Bool)));
    let both =
        combined(SetOperator::Union, true, [tagged(left, true), tagged(right, false)], with_tag);
    let calls = vec![
        built_in_aggregate(binder, "bool_and", flag(width))?,
        built_in_aggregate(binder, "bool_or", flag(width))?,
    ];
    let groups = group_by_keys(binder, grouped(both, fields, calls), &orders)?;
    let (is_only_left, is_left) = (flag(width), flag(width + 1));
    let predicate = match op {
        SetOperator::Except => is_only_left,
        SetOperator::Intersect | SetOperator::Union => {
            Expr::And(vec![is_left, Expr::Not(Box::new(is_only_left))])
        }
    };
    Ok(strip(filter(groups, predicate), width..width + 2))
}

fn equality_orders(binder: &Binder<'_>, fields: &[Field]) -> Result<Vec<Option<TextOrder>>> {
    fields.iter().map(|field| equality_order(binder, &field.collation, &field.ty.ty)).collect()
}

fn built_in_aggregate(binder: &Binder<'_>, name: &str, arg: Expr) -> Result<AggregateCall> {
    let resolved = binder.resolver.resolve_function(name, vec![arg], &CallOptions::default())?;
    let ResolvedCall::Aggregate(call) = resolved else {
        unreachable!("the built-in {name} is an aggregate")
    };
    Ok(AggregateCall {
        ty: call.bound.ty.clone(),
        function: call.bound,
        args: call.args,
        direct: 0,
        distinct: false,
        order: Vec::new(),
        filter: None,
    })
}

/// What a built-in function does that a nondeterministic collation does not define, if anything.
pub(super) fn needs_bytes(function: &BoundFunction) -> Option<&'static str> {
    let takes_pattern = || function.arg_types.get(1).is_some_and(|own| own.ty.is_collatable());
    Some(match function.def.name {
        "~~" | "!~~" => "LIKE",
        "~~*" | "!~~*" => "ILIKE",
        "~" | "~*" | "!~" | "!~*" | "substring_similar" => "regular expressions",
        "substring" if takes_pattern() => "regular expressions",
        name if name.starts_with("regexp_") => "regular expressions",
        "^@" | "position" | "replace" | "split_part" | "starts_with" | "string_to_array"
        | "string_to_table" | "strpos" => "substring searches",
        name @ ("array_remove" | "array_replace" | "hashtext" | "hashtextextended" | "mode") => {
            name
        }
        _ => return None,
    })
}

pub(crate) fn not_supported_for(what: &str) -> SqlError {
    SqlError::new(
        sqlstate::FEATURE_NOT_SUPPORTED,
        format!("nondeterministic collations are not supported for {what}"),
    )
}

/// Whether its result depends only on which texts in its first two arguments are equal.
fn tests_equality(function: &BoundFunction) -> bool {
    let takes_array = || function.arg_types.first().is_some_and(|own| own.ty.is_array());
    match function.def.name {
        "=" | "<>" | "array_position" | "array_positions" => true,
        "@>" | "<@" | "&&" => takes_array(),
        _ => false,
    }
}

fn columns(fields: &[Field]) -> Vec<Expr> {
    fields.iter().enumerate().map(|(at, field)| Expr::column(at, field.ty.clone())).collect()
}

/// Groups `input` by its first columns, which are `fields`.
fn grouped(input: Rel, mut fields: Vec<Field>, calls: Vec<AggregateCall>) -> Rel {
    let groups = columns(&fields);
    fields.extend(calls.iter().map(|call| Field::new(call.function.def.name, call.ty.clone())));
    let input = Box::new(input);
    Rel::new(RelNode::Aggregate { input, groups, sets: None, calls, groupings: Vec::new() }, fields)
}
