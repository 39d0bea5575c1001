//! Uses of the operators that CREATE OPERATOR defines.
//!
//! Such an operator is a call of its function. Only typed text finds one by its symbol: stored text calls it by name
//! (`catalog::operator`). A construct that implies an operator, such as BETWEEN, is refused if that would be one of
//! these.

use super::collation::{apply_collation, refuse_mismatch};
use super::defined_casts::{
    implicit_casts, lacks_built_in_cast, with_defined_cast, with_implicit_cast,
};
use super::inline::without_inlining;
use super::routine_call::{call_defined, pattern};
use super::{bind_binary, bind_expr, bind_operator};
use crate::built_in_names::WrittenName;
use crate::notes::Notes;
use crate::state::Binder;
use catalog::routine::RoutineDescriptor;
use catalog::snapshot::search_guard::SearchGuard;
use datum::{ColumnType, SqlType};
use expr::{ArgPattern, CoercionContext, Comparison, Expr, Resolver};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{Expr as Ast, ExprKind, Ident, ObjectName, Operator, Pos};

/// An operator that is not built in, or that needs a cast that is not.
pub(crate) struct Chosen<'a> {
    operator: Option<&'a Arc<RoutineDescriptor>>,
    parameters: Vec<ArgPattern>,
}

/// `op arg`.
pub(super) fn prefix_operator(binder: &mut Binder<'_>, op: &Operator, ast: &Ast) -> Result<Expr> {
    let arg = bind_expr(binder, ast)?;
    match chosen_operator(binder, op, &[arg.sql_type().clone()])? {
        Some(chosen) => call_operator(binder, op, &chosen, vec![(arg, Some(ast))]),
        None => bind_operator(binder, op, None, arg),
    }
}

/// `left op right`, with its collation applied.
pub(super) fn infix_operator(
    binder: &mut Binder<'_>,
    op: &Operator,
    left: &Ast,
    right: &Ast,
    pos: Pos,
) -> Result<Expr> {
    let comparison = Comparison::from_symbol(&op.name);
    let has_row = [left, right].iter().any(|side| matches!(side.kind, ExprKind::Row(_)));
    let mut call = if comparison.is_some() && has_row {
        expect_built_in(binder, op, "a row comparison")?;
        let test = bind_binary(binder, op, left, right)?;
        refuse_implied_operators(binder, &test)?;
        test
    } else {
        let (a, b) = (bind_expr(binder, left)?, bind_expr(binder, right)?);
        if let Some(chosen) =
            chosen_operator(binder, op, &[a.sql_type().clone(), b.sql_type().clone()])?
        {
            return call_operator(binder, op, &chosen, vec![(a, Some(left)), (b, Some(right))]);
        }
        match comparison {
            Some(comparison) => binder.resolver.compare(comparison, a, b, binder.at(op.pos))?,
            None => bind_operator(binder, op, Some(a), b)?,
        }
    };
    refuse_mismatch(binder, &binder.collation, pos)?;
    apply_collation(binder, &mut call, &binder.collation)?;
    Ok(call)
}

/// `left op ANY|ALL (array)`.
pub(super) fn quantified_array(
    binder: &mut Binder<'_>,
    op: &Operator,
    left: Expr,
    array: Expr,
    all: bool,
) -> Result<Expr> {
    let at = binder.at(op.pos);
    let element =
        array.sql_type().element_type().or_else(|| array.is_unknown().then_some(SqlType::Unknown));
    let types = element.map(|element| [left.sql_type().clone(), element]);
    let chosen =
        types.as_ref().map(|types| chosen_operator(binder, op, types)).transpose()?.flatten();
    let (Some(chosen), Some(types)) = (chosen, types) else {
        return binder.resolver.any_all(&op.name, left, array, all, at);
    };
    refuse_in_definition(binder, "an operator or a cast of your own with ANY or ALL")?;
    let left = with_implicit_cast(binder, left, &chosen.parameters[0], None)?;
    let wanted = match &chosen.parameters[1] {
        ArgPattern::Exact(ty) => ty.clone(),
        other => Resolver::concrete_type(other, &chosen.parameters, &types)?,
    };
    let array = with_defined_cast(
        binder,
        array,
        &SqlType::array_of(wanted.clone()),
        CoercionContext::Implicit,
        None,
    )?;
    let Some(operator) = chosen.operator else {
        return binder.resolver.any_all(&op.name, left, array, all, at);
    };
    let to = ColumnType::plain(SqlType::array_of(wanted.clone()));
    let array = binder.resolver.coerce(array, &to, CoercionContext::Implicit)?;
    // The function takes one element at a time, so it is bound to a stand-in and not inlined.
    let call = without_inlining(binder, |b| {
        call_defined(b, operator, vec![left, Expr::null(wanted)], None)
    })?;
    match call {
        Expr::Call { func, mut args, .. } if func.ty.ty == SqlType::Bool && args.len() == 2 => {
            Ok(Expr::AnyAll {
                op: func,
                left: Box::new(args.swap_remove(0)),
                array: Box::new(array),
                all,
            })
        }
        _ => Err(binder.error(
            sqlstate::WRONG_OBJECT_TYPE,
            "op ANY/ALL (array) requires operator to yield boolean",
            op.pos,
        )),
    }
}

/// `arg [NOT] IN (items)` as comparisons; `None` if the built-in operators and casts serve them all.
pub(super) fn defined_membership(
    binder: &mut Binder<'_>,
    arg: &Expr,
    items: &[(Expr, plan::Collation)],
    negated: bool,
    pos: Pos,
) -> Result<Option<Expr>> {
    let op = Operator { name: if negated { "<>" } else { "=" }.to_owned(), schema: None, pos };
    if matches!(arg, Expr::Row { .. }) || !may_be_defined(binder, &op)? {
        return Ok(None);
    }
    let choose = |(item, _): &(Expr, _)| {
        chosen_operator(binder, &op, &[arg.sql_type().clone(), item.sql_type().clone()])
    };
    let chosen = items.iter().map(choose).collect::<Result<Vec<_>>>()?;
    if chosen.iter().all(Option::is_none) {
        return Ok(None);
    }
    refuse_in_definition(binder, "an operator or a cast of your own in an IN list")?;
    if items.len() > 1 && arg.is_volatile() {
        let what = "an operator or a cast of your own in the IN list of a volatile expression";
        return Err(SqlError::unsupported(what));
    }
    let mut terms = Vec::with_capacity(items.len());
    for ((item, _), chosen) in items.iter().zip(chosen) {
        let (left, right) = (binder.resolver.repeat(arg)?, item.clone());
        terms.push(match chosen {
            Some(chosen) => call_operator(binder, &op, &chosen, vec![(left, None), (right, None)])?,
            None => {
                let mut test = bind_operator(binder, &op, Some(left), right)?;
                apply_collation(binder, &mut test, &binder.collation)?;
                test
            }
        });
    }
    Ok(Some(if negated { binder.resolver.and(terms)? } else { binder.resolver.or(terms)? }))
}

/// For a construct that takes only built-in operators, and has found them.
///
/// # Errors
/// 0A000 if an operator of the catalog fits its operands better.
pub(crate) fn refuse_implied_operators(binder: &Binder<'_>, construct: &Expr) -> Result<()> {
    let refuse = |symbol: &str, left: &Expr, right: &Expr| {
        let written = |operand: &Expr| match operand.sorted_value().0 {
            Expr::Cast { cast, arg, .. } if !cast.explicit => arg.sql_type().clone(),
            other => other.sql_type().clone(),
        };
        refuse_defined_operator(binder, symbol, &[written(left), written(right)])
    };
    let each = |test: &Expr| refuse_implied_operators(binder, test);
    match construct {
        Expr::And(tests) | Expr::Or(tests) => tests.iter().try_for_each(each),
        Expr::Not(test) => each(test),
        Expr::Case { branches, .. } => branches.iter().try_for_each(|(test, _)| each(test)),
        Expr::SimpleCase { tests, .. } => tests.iter().try_for_each(each),
        Expr::Call { func, args, .. } if func.def.is_operator && args.len() == 2 => {
            refuse(func.def.name, &args[0], &args[1])
        }
        Expr::IsDistinct { left, right, .. } | Expr::NullIf { left, right, .. } => {
            refuse("=", left, right)
        }
        Expr::RowCompare { op, pairs } => {
            pairs.iter().try_for_each(|pair| refuse(op.symbol(), &pair.left, &pair.right))
        }
        _ => Ok(()),
    }
}

/// For the operands of such a construct as they were written, before a literal gets the type of the built-in operator.
///
/// # Errors
/// 0A000 if `symbol` means an operator of the catalog for them, or for a pair of fields of two rows.
pub(super) fn refuse_operator_for(
    binder: &Binder<'_>,
    symbol: &str,
    left: &Expr,
    right: &Expr,
) -> Result<()> {
    let refuse = |a: &Expr, b: &Expr| {
        refuse_defined_operator(binder, symbol, &[a.sql_type().clone(), b.sql_type().clone()])
    };
    match (left, right) {
        (Expr::Row { fields: left, .. }, Expr::Row { fields: right, .. }) => {
            left.iter().zip(right).try_for_each(|(a, b)| refuse(a, b))
        }
        _ => refuse(left, right),
    }
}

/// # Errors
/// 0A000 if `symbol` means an operator of the catalog for these operands.
pub(super) fn refuse_defined_operator(
    binder: &Binder<'_>,
    symbol: &str,
    types: &[SqlType],
) -> Result<()> {
    let op = Operator { name: symbol.to_owned(), schema: None, pos: 0 };
    match chosen_operator(binder, &op, types)?.and_then(|own| own.operator) {
        Some(own) => {
            let names = catalog::deparse::Names::new(binder.context.database, &binder.search_path);
            let name = own.description(binder.context.catalog, names);
            Err(SqlError::unsupported(format!("{name} in this construct"))
                .with_hint("Write the operator between its two operands."))
        }
        None => Ok(()),
    }
}

/// # Errors
/// 0A000 if `OPERATOR(schema.op)` may mean an operator of the catalog.
pub(super) fn expect_built_in(binder: &Binder<'_>, op: &Operator, construct: &str) -> Result<()> {
    if op.schema.is_some() && !operators_named(binder, op)?.is_empty() {
        return Err(SqlError::unsupported(format!("an operator of your own in {construct}")));
    }
    Ok(())
}

/// For what has no stored form.
pub(super) fn refuse_in_definition(binder: &Binder<'_>, what: &str) -> Result<()> {
    match binder.notes.borrow().is_some() {
        true => Err(SqlError::unsupported(format!("a stored definition with {what}"))),
        false => Ok(()),
    }
}

/// For a definition that is stored as it was typed. There a symbol or `::` would mean what is built in.
pub(crate) fn expect_plain_syntax(binder: &Binder<'_>, notes: &Notes) -> Result<()> {
    let mut used =
        notes.routines_used().into_iter().filter_map(|oid| binder.context.catalog.routine(oid));
    if used.any(|own| own.is_syntax()) {
        return Err(SqlError::unsupported("an operator or a cast of your own in this definition"));
    }
    Ok(())
}

fn may_be_defined(binder: &Binder<'_>, op: &Operator) -> Result<bool> {
    let has_casts = binder.context.catalog.casts_of(binder.context.database).next().is_some();
    Ok((has_casts && !binder.binds_stored_text()) || !operators_named(binder, op)?.is_empty())
}

fn operators_named<'a>(
    binder: &Binder<'a>,
    op: &Operator,
) -> Result<Vec<&'a Arc<RoutineDescriptor>>> {
    if binder.binds_stored_text() {
        return Ok(Vec::new());
    }
    let (context, schema) = (binder.context, op.schema.as_deref());
    let mut found =
        context.catalog.resolve_routines(context.database, &binder.search_path, schema, &op.name);
    found.retain(|own| own.operator().is_some());
    if let Some(schema) = schema.filter(|_| !found.is_empty()) {
        let parts =
            [schema, op.name.as_str()].map(|name| Ident { name: name.to_owned(), pos: op.pos });
        binder.check_usage(&ObjectName { parts: parts.into() })?;
    }
    Ok(found)
}

/// `None` if the built-in operators and casts decide alone.
fn chosen_operator<'a>(
    binder: &Binder<'a>,
    op: &Operator,
    types: &[SqlType],
) -> Result<Option<Chosen<'a>>> {
    let (mut operators, casts) = (operators_named(binder, op)?, implicit_casts(binder, types));
    if operators.is_empty() && casts.is_empty() {
        return Ok(None);
    }
    // Under a guard, another role's operator cannot take the place of a built-in operator that fits.
    let guard =
        SearchGuard::in_path(&binder.search_path, binder.context.database, binder.context.catalog);
    let is_untrusted =
        |guard: SearchGuard<'_>| operators.iter().any(|own| !guard.trusts(own.owner));
    if op.schema.is_none() && guard.is_some_and(is_untrusted) {
        if binder.resolver.bind_operator(&op.name, types, None).is_ok() {
            return Ok(None);
        }
        let alone = WrittenName::new(binder.name_scope(), None, &[]);
        let after_casts = Resolver::choose_operator(&op.name, Vec::new(), &alone, types, &casts);
        if !matches!(after_casts, Ok(None)) {
            operators.clear();
        }
    }
    binder.resolver.ctx.charge(operators.len() * expr::work::STEP)?;
    let overloads = operators
        .iter()
        .map(|own| own.inputs().map(|input| pattern(&input.ty)).collect())
        .collect();
    let mut name = WrittenName::new(binder.name_scope(), op.schema.as_deref(), &operators);
    name.has_extension_operand = types.iter().any(SqlType::is_of_extension);
    let chosen = Resolver::choose_operator(&op.name, overloads, &name, types, &casts);
    let Some(chosen) = chosen.map_err(|error| error.at(binder.at(op.pos)))? else {
        return Ok(None);
    };
    let needs_cast =
        types.iter().zip(&chosen.parameters).any(|(ty, to)| lacks_built_in_cast(binder, ty, to));
    let operator = chosen.overload.map(|at| operators[at]);
    Ok((operator.is_some() || needs_cast)
        .then_some(Chosen { operator, parameters: chosen.parameters }))
}

/// Each operand comes with its text, if it has one of its own.
fn call_operator(
    binder: &mut Binder<'_>,
    op: &Operator,
    chosen: &Chosen<'_>,
    operands: Vec<(Expr, Option<&Ast>)>,
) -> Result<Expr> {
    let mut args = Vec::with_capacity(operands.len());
    for ((operand, ast), to) in operands.into_iter().zip(&chosen.parameters) {
        args.push(with_implicit_cast(binder, operand, to, ast)?);
    }
    if let Some(operator) = chosen.operator {
        return call_defined(binder, operator, args, Some(op.pos));
    }
    let right = args.pop().expect("an operator has a right operand");
    let mut call = bind_operator(binder, op, args.pop(), right)?;
    apply_collation(binder, &mut call, &binder.collation)?;
    Ok(call)
}

/// Whether the construct compares its operands by an operator that it does not spell.
pub(super) fn implies_operator(ast: &Ast) -> bool {
    match &ast.kind {
        ExprKind::IsDistinct(..) | ExprKind::Between { .. } | ExprKind::Like { .. } => true,
        ExprKind::Case { operand, .. } => operand.is_some(),
        ExprKind::Call(call) => call.name.parts.len() == 1 && call.name.name() == "nullif",
        _ => false,
    }
}
