//! Expressions, bound.

mod built_in_routines;
pub(crate) mod call;
pub(crate) mod collation;
pub(super) mod column;
pub(crate) mod defined_casts;
pub(crate) mod defined_operators;
pub(crate) mod domains;
pub(super) mod equality;
mod exists;
pub(super) mod hypothetical;
pub(crate) mod inline;
mod key_subqueries;
pub(super) mod log_positions;
mod parent_rows;
pub(crate) mod routine_call;
pub(crate) mod row_expr;
mod spelling;
pub(super) mod sql_json;
pub(super) mod subquery;
pub(crate) mod variables;
mod window;

use super::from::function::check_row_from_json;
use super::from::record_fields::with_fields_of_set;
use crate::noting::note_expr;
use crate::scope::Clause;
use crate::state::{Binder, National};
use crate::types::{bind_type, is_internal_type};
use collation::{apply_collation, bind_collate, collated, field_collation, refuse_mismatch};
use column::{no_table, whole_row};
use datum::{ColumnType, SqlType};
use defined_casts::explicit_operand;
use defined_operators::{
    expect_built_in, implies_operator, infix_operator, prefix_operator, quantified_array,
    refuse_implied_operators, refuse_operator_for,
};
use domains::as_domain;
use equality::{bind_membership, case_expression, distinctness};
use expr::{BoolTest, Comparison, Expr, Position, Subscript};
use plan::Collation;
use sql_error::SqlError;
use subquery::{array_query, exists_query, quantified_query, row_query, scalar_query};
use syntax::Result;
use syntax::ast::{
    Expr as Ast, ExprKind, LikeKind, Operator, Pos, Quantified, Subscript as AstSubscript, TypeName,
};
use variables::{bind_parameter, bind_variable, column_or_variable, expand_star};

/// An expression of the current level. A bare literal may stay of type unknown.
pub(crate) fn bind_expr(binder: &mut Binder<'_>, ast: &Ast) -> Result<Expr> {
    let (mut expr, collation) = collated(binder, |b| b.deeper(|b| expr_here(b, ast)))?;
    refuse_mismatch(binder, &collation, ast.pos)?;
    if implies_operator(ast) {
        refuse_implied_operators(binder, &expr)?;
    }
    if let ExprKind::Like { .. } | ExprKind::Quantified { .. } = ast.kind {
        apply_collation(binder, &mut expr, &collation)?;
    }
    binder.add_collation(collation.of_result(expr.ty()));
    note_expr(binder, ast, &expr);
    Ok(expr)
}

pub(crate) fn bind_exprs(binder: &mut Binder<'_>, list: &[Ast]) -> Result<Vec<Expr>> {
    list.iter().map(|ast| bind_expr(binder, ast)).collect()
}

/// The same, with what is still unknown made text.
pub(super) fn typed_expr(binder: &mut Binder<'_>, ast: &Ast) -> Result<Expr> {
    let expr = bind_expr(binder, ast)?;
    binder.resolver.default_unknown(expr)
}

/// A condition; `construct` is "argument of WHERE".
pub(crate) fn bind_condition(binder: &mut Binder<'_>, ast: &Ast, construct: &str) -> Result<Expr> {
    let mut expr = bind_expr(binder, ast)?;
    if let Expr::And(terms) = &mut expr {
        // As in PostgreSQL, the cheap conditions spare most calls. A lone built-in call is as cheap as a comparison.
        let is_lone = |term: &Expr| !term.children().into_iter().any(Expr::is_volatile);
        terms.sort_by_cached_key(|term| {
            (
                binder.found.calls_routines && term.calls_routine(),
                term.is_volatile() && !is_lone(term),
            )
        });
    }
    let at = binder.at(ast.pos);
    binder.resolver.coerce_to_boolean(expr, construct).map_err(|e| e.at(at))
}

fn expr_here(binder: &mut Binder<'_>, ast: &Ast) -> Result<Expr> {
    let at = binder.at(ast.pos);
    match &ast.kind {
        ExprKind::Null => Ok(Expr::unknown_null(at)),
        ExprKind::Bool(value) => Ok(Expr::bool(*value)),
        ExprKind::Int(digits) | ExprKind::Decimal(digits) => {
            Ok(Expr::number(digits).map_err(|e| e.at(at))?)
        }
        ExprKind::Str(text) => Ok(Expr::unknown(text.as_str(), at)),
        ExprKind::Bits(digits) => Ok(binder.resolver.coerce(
            Expr::unknown(digits.as_str(), at),
            &SqlType::Bit.into(),
            expr::CoercionContext::Implicit,
        )?),
        ExprKind::Param(number) => bind_parameter(binder, *number as usize, ast.pos),
        ExprKind::Column(parts) => column_or_variable(binder, parts, ast.pos),
        ExprKind::Star(parts) => match whole_row(binder, parts) {
            Some(row) => Ok(row),
            None => bind_variable(binder, parts)?.ok_or_else(|| no_table(binder, parts)),
        },
        ExprKind::Field(inner, name) => {
            let (record, collation) = collated(binder, |b| bind_expr(b, inner))?;
            let field = binder.resolver.field(record, &name.name, binder.at(name.pos))?;
            if let Expr::Field { index, .. } = field {
                binder.add_collation(field_collation(binder, &collation, index));
            }
            Ok(field)
        }
        ExprKind::FieldStar(_) => Err(SqlError::unsupported("row expansion via \"*\" here").at(at)),
        ExprKind::Subscript(array, subscripts) => {
            bind_subscript(binder, array, subscripts, ast.pos)
        }
        ExprKind::Unary(op, arg) => prefix_operator(binder, op, arg),
        ExprKind::Binary(op, left, right) => infix_operator(binder, op, left, right, ast.pos),
        ExprKind::And(terms) => {
            let terms = bind_exprs(binder, terms)?;
            Ok(binder.resolver.and(terms).map_err(|e| e.at(at))?)
        }
        ExprKind::Or(terms) => {
            let terms = bind_exprs(binder, terms)?;
            Ok(binder.resolver.or(terms).map_err(|e| e.at(at))?)
        }
        ExprKind::Not(arg) => {
            let arg = bind_expr(binder, arg)?;
            Ok(binder.resolver.not(arg).map_err(|e| e.at(at))?)
        }
        ExprKind::IsNull(arg, negated) => {
            let arg = bind_expr(binder, arg)?;
            Ok(binder.resolver.is_null(arg, *negated)?)
        }
        ExprKind::IsBool(arg, value, negated) => {
            let arg = bind_expr(binder, arg)?;
            let test = match value {
                Some(true) => BoolTest::True,
                Some(false) => BoolTest::False,
                None => BoolTest::Unknown,
            };
            Ok(binder.resolver.is_bool(arg, test, *negated).map_err(|e| e.at(at))?)
        }
        ExprKind::IsDistinct(left, right, negated) => {
            let (left, right) = match (&left.kind, &right.kind) {
                (ExprKind::Row(_), ExprKind::Row(_)) => {
                    (comparand(binder, left)?, comparand(binder, right)?)
                }
                _ => (bind_expr(binder, left)?, bind_expr(binder, right)?),
            };
            let is_null = |side: &Expr| side.as_const().is_some_and(datum::Datum::is_null);
            if !is_null(&left) && !is_null(&right) {
                refuse_operator_for(binder, "=", &left, &right)?;
            }
            distinctness(binder, [left, right], *negated, &binder.collation, at)
        }
        ExprKind::Between { expr, low, high, negated, symmetric } => {
            bind_between(binder, expr, low, high, *negated, *symmetric, at)
        }
        ExprKind::InList { expr, list, negated } => {
            bind_membership(binder, expr, list, *negated, ast.pos)
        }
        ExprKind::InQuery { expr, query, negated } => {
            let op = if *negated { "<>" } else { "=" };
            quantified_query(binder, op, expr, query, *negated, ast.pos)
        }
        ExprKind::Like { kind, expr, pattern, escape, negated } => {
            bind_like(binder, *kind, expr, pattern, escape.as_deref(), *negated, ast.pos)
        }
        ExprKind::Quantified { op, all, left, right } => match right {
            Quantified::Query(query) => {
                expect_built_in(binder, op, "a comparison with a subquery")?;
                quantified_query(binder, &op.name, left, query, *all, op.pos)
            }
            Quantified::Array(array) => {
                let (left, array) = (bind_expr(binder, left)?, bind_expr(binder, array)?);
                let test = quantified_array(binder, op, left, array, *all)?;
                if let Expr::AnyAll { op, .. } = &test {
                    binder.found.note_since(op.def.since);
                }
                Ok(test)
            }
        },
        ExprKind::Cast(arg, ty) if is_internal_type(binder, ty, "anyarray") => {
            cast_to_any_array(binder, arg, ty)
        }
        ExprKind::Cast(arg, ty) if is_internal_type(binder, ty, "pg_node_tree") => {
            cast_to_node_tree(binder, arg, ty)
        }
        ExprKind::Cast(arg, ty) => {
            let target = bind_type(binder, ty)?;
            let cast = bind_cast(binder, arg, target.clone(), at)?;
            if target.domain.as_ref().is_some_and(|domain| domain.collation.is_some()) {
                binder.collation = Collation::of_column(&target, None);
            }
            as_domain(binder, cast, &target)
        }
        ExprKind::TypedLiteral(ty, text) => {
            // Only in N'text' are the type and the text one token.
            match binder.national {
                _ if ty.name.pos() != ast.pos => {}
                National::Untyped => return Ok(Expr::unknown(text.as_str(), at)),
                National::Unmet | National::Typed => binder.national = National::Typed,
            }
            let ty = bind_type(binder, ty)?;
            let cast = binder.resolver.cast(Expr::unknown(text.as_str(), at), &ty, at)?;
            as_domain(binder, cast, &ty)
        }
        ExprKind::Case { operand, whens, otherwise } => {
            case_expression(binder, operand.as_deref(), whens, otherwise.as_deref(), at)
        }
        ExprKind::Call(call) => {
            call::bind_call(binder, call, ast.pos).and_then(|call| with_fields_of_set(binder, call))
        }
        ExprKind::Row(fields) => {
            let fields = row_fields(binder, fields)?;
            Ok(binder.resolver.row(fields)?)
        }
        ExprKind::Array(elements) => {
            let elements = bind_exprs(binder, elements)?;
            Ok(binder.resolver.array(elements, at)?)
        }
        ExprKind::ArrayQuery(query) => array_query(binder, query, ast.pos),
        ExprKind::Scalar(query) => scalar_query(binder, query, ast.pos),
        ExprKind::Exists(query) => exists_query(binder, query, ast.pos),
        ExprKind::Collate(arg, name) => {
            let arg = bind_expr(binder, arg)?;
            bind_collate(binder, arg, name, ast.pos)
        }
        ExprKind::Default => {
            Err(binder.error("42601", "DEFAULT is not allowed in this context", ast.pos))
        }
    }
}

fn row_fields(binder: &mut Binder<'_>, fields: &[Ast]) -> Result<Vec<Expr>> {
    let mut bound = Vec::with_capacity(fields.len());
    let mut collations = Vec::with_capacity(fields.len());
    for field in fields {
        match &field.kind {
            // ROW(t.*) has the table's columns as fields.
            ExprKind::Star(_) | ExprKind::FieldStar(_)
                if let (Some(fields), row) = collated(binder, |b| expand_star(b, field))? =>
            {
                collations.extend((0..fields.len()).map(|at| field_collation(binder, &row, at)));
                bound.extend(fields);
            }
            _ => {
                let (expr, collation) = collated(binder, |b| bind_expr(b, field))?;
                bound.push(expr);
                collations.push(collation);
            }
        }
        syntax::limits::check_columns("ROW expressions", bound.len())?;
    }
    binder.add_collation(Collation::record(collations));
    Ok(bound)
}

/// A side of a comparison: rows keep their literals untyped until both sides are known.
fn comparand(binder: &mut Binder<'_>, ast: &Ast) -> Result<Expr> {
    match &ast.kind {
        ExprKind::Row(fields) => {
            let fields = row_fields(binder, fields)?;
            Ok(binder.resolver.untyped_row(fields))
        }
        _ => bind_expr(binder, ast),
    }
}

fn bind_operator(
    binder: &mut Binder<'_>,
    op: &Operator,
    left: Option<Expr>,
    right: Expr,
) -> Result<Expr> {
    let at = binder.at(op.pos);
    let call = binder.resolver.resolve_operator(&op.name, left, right, Position(at))?;
    let Expr::Call { func, .. } = &call else { return Ok(call) };
    binder.found.note_since(func.def.since);
    let func = func.clone();
    check_row_from_json(binder, call, &func)
}

fn bind_binary(binder: &mut Binder<'_>, op: &Operator, left: &Ast, right: &Ast) -> Result<Expr> {
    let at = binder.at(op.pos);
    let Some(comparison) = Comparison::from_symbol(&op.name) else {
        let (left, right) = (bind_expr(binder, left)?, bind_expr(binder, right)?);
        return bind_operator(binder, op, Some(left), right);
    };
    // (a, b) = (SELECT ...)
    if let (ExprKind::Row(fields), ExprKind::Scalar(query)) = (&left.kind, &right.kind) {
        let fields = row_fields(binder, fields)?;
        let row = row_query(binder, query, fields.len(), op.pos)?;
        let left = binder.resolver.untyped_row(fields);
        let right = binder.resolver.untyped_row(row);
        return binder.resolver.compare(comparison, left, right, at);
    }
    let (left, right) = (comparand(binder, left)?, comparand(binder, right)?);
    refuse_operator_for(binder, &op.name, &left, &right)?;
    binder.resolver.compare(comparison, left, right, at)
}

fn bind_between(
    binder: &mut Binder<'_>,
    arg: &Ast,
    low: &Ast,
    high: &Ast,
    negated: bool,
    symmetric: bool,
    at: Option<u32>,
) -> Result<Expr> {
    let operand = |binder: &mut Binder<'_>, ast: &Ast| collated(binder, |b| comparand(b, ast));
    let (arg, low) = (operand(binder, arg)?, operand(binder, low)?);
    let compare =
        |binder: &Binder<'_>, op, (bound, collation): &(Expr, Collation)| -> Result<Expr> {
            let resolver = &binder.resolver;
            let mut test =
                resolver.compare(op, resolver.repeat(&arg.0)?, resolver.repeat(bound)?, at)?;
            apply_collation(binder, &mut test, &arg.1.clone().merge(collation.clone()))?;
            Ok(test)
        };
    let (to_low, to_high) = if negated { ("<", ">") } else { (">=", "<=") };
    refuse_operator_for(binder, to_low, &arg.0, &low.0)?;
    // This gives a parameter its type before the upper bound is bound, as in `BETWEEN $1 AND $1 + 9`.
    let from_low = compare(binder, Comparison::Ge, &low)?;
    let high = operand(binder, high)?;
    refuse_operator_for(binder, to_high, &arg.0, &high.0)?;
    let mut result =
        binder.resolver.and(vec![from_low, compare(binder, Comparison::Le, &high)?])?;
    if symmetric {
        let swapped =
            vec![compare(binder, Comparison::Ge, &high)?, compare(binder, Comparison::Le, &low)?];
        result = binder.resolver.or(vec![result, binder.resolver.and(swapped)?])?;
    }
    if negated {
        // As good as `a < low OR a > high`: keys can use neither, and NULLs agree.
        result = binder.resolver.not(result)?;
    }
    Ok(result)
}

fn bind_like(
    binder: &mut Binder<'_>,
    kind: LikeKind,
    arg: &Ast,
    pattern: &Ast,
    escape: Option<&Ast>,
    negated: bool,
    pos: Pos,
) -> Result<Expr> {
    let at = binder.at(pos);
    let arg = bind_expr(binder, arg)?;
    let mut pattern = bind_expr(binder, pattern)?;
    let escape = escape.map(|e| bind_expr(binder, e)).transpose()?;
    let symbol = match (kind, negated) {
        (LikeKind::Like, false) => "~~",
        (LikeKind::Like, true) => "!~~",
        (LikeKind::ILike, false) => "~~*",
        (LikeKind::ILike, true) => "!~~*",
        (LikeKind::Similar, false) => "~",
        (LikeKind::Similar, true) => "!~",
    };
    if kind == LikeKind::Similar {
        let args = std::iter::once(pattern).chain(escape).collect();
        pattern = binder.resolver.resolve_scalar("similar_to_escape", args, at)?;
    } else if let Some(escape) = escape {
        pattern = binder.resolver.resolve_scalar("like_escape", vec![pattern, escape], at)?;
    }
    refuse_operator_for(binder, symbol, &arg, &pattern)?;
    binder.resolver.resolve_operator(symbol, Some(arg), pattern, Position(at))
}

fn bind_cast(
    binder: &mut Binder<'_>,
    arg: &Ast,
    target: ColumnType,
    at: Option<u32>,
) -> Result<Expr> {
    if let ExprKind::Array(elements) = &arg.kind {
        if elements.is_empty() && target.ty.is_array() {
            return Ok(binder.resolver.empty_array(target));
        }
        // ARRAY['1', '2']::int[] converts element by element.
        if target.ty.is_array() && elements.iter().all(|e| !matches!(e.kind, ExprKind::Array(_))) {
            let element =
                ColumnType::new(target.ty.element_type().unwrap_or(SqlType::Text), target.typmod);
            let bound: Vec<Expr> = elements
                .iter()
                .map(|e| explicit_operand(binder, e, &element.ty))
                .collect::<Result<_>>()?;
            // Elements that are arrays add a dimension.
            let is_nested = bound.iter().any(|own| own.sql_type().is_array());
            let element = if is_nested { &target } else { &element };
            let cast =
                |(bound, e): (Expr, &Ast)| binder.resolver.cast(bound, element, binder.at(e.pos));
            let elements: Result<Vec<Expr>> = bound.into_iter().zip(elements).map(cast).collect();
            return Ok(Expr::Array { elements: elements?, ty: target });
        }
    }
    let arg = explicit_operand(binder, arg, &target.ty)?;
    binder.resolver.cast(arg, &target, at)
}

/// `a[1][2]`, `a[1:2]`: all subscripts of a chain together.
fn bind_subscript(
    binder: &mut Binder<'_>,
    array: &Ast,
    chain: &[AstSubscript],
    pos: Pos,
) -> Result<Expr> {
    let array = bind_expr(binder, array)?;
    let mut subscripts = Vec::with_capacity(chain.len());
    for subscript in chain {
        subscripts.push(match subscript {
            AstSubscript::Index(index) => Subscript::Index(bind_expr(binder, index)?),
            AstSubscript::Slice(lower, upper) => Subscript::Slice {
                lower: lower.as_deref().map(|e| bind_expr(binder, e)).transpose()?,
                upper: upper.as_deref().map(|e| bind_expr(binder, e)).transpose()?,
            },
        });
    }
    let at = binder.at(pos);
    binder.resolver.subscript(array, subscripts, at)
}

/// Refuses what the current clause cannot hold.
pub(super) fn refuse(
    binder: &Binder<'_>,
    what: &str,
    sqlstate: &'static str,
    clause: Clause,
    pos: Pos,
) -> SqlError {
    let message = format!("{what} are not allowed in {}", clause.name());
    binder.error(sqlstate, message, pos)
}

/// The catalogs' columns of this type are text here, so the cast leaves a column of text, or NULL, as text.
///
/// # Errors
/// 0A000 for any other value, as in PostgreSQL.
fn cast_to_node_tree(binder: &mut Binder<'_>, arg: &Ast, name: &TypeName) -> Result<Expr> {
    let value = bind_expr(binder, arg)?;
    let value = match &arg.kind {
        ExprKind::Null => Expr::constant(datum::Datum::Null, SqlType::Text),
        ExprKind::Column(_) if *value.sql_type() == SqlType::Text => value,
        _ => {
            let message = "cannot accept a value of type pg_node_tree";
            return Err(binder.error("0A000", message, name.pos));
        }
    };
    binder.note(|notes| _ = notes.types.insert(name.pos, value.ty().clone()));
    Ok(value)
}

/// The array keeps its own type, and a stored definition names that type.
///
/// # Errors
/// 42846 for a value that is no array.
fn cast_to_any_array(binder: &mut Binder<'_>, arg: &Ast, name: &TypeName) -> Result<Expr> {
    let mut value = bind_expr(binder, arg)?;
    if matches!(arg.kind, ExprKind::Null) {
        value = Expr::constant(datum::Datum::Null, SqlType::array_of(SqlType::Text));
    }
    if value.is_unknown() {
        let what = "a cast of an untyped value to anyarray";
        return Err(SqlError::unsupported(what).at(binder.at(name.pos)));
    }
    // This column of `pg_attribute` is of type `anyarray` in PostgreSQL, and text here.
    let is_missing_value = matches!(&arg.kind, ExprKind::Column(parts)
        if parts.last().is_some_and(|own| own.name == "attmissingval"));
    if !value.sql_type().is_array() && !is_missing_value {
        let message = format!("cannot cast type {} to anyarray", value.sql_type());
        return Err(binder.error("42846", message, name.pos));
    }
    binder.note(|notes| _ = notes.types.insert(name.pos, value.ty().clone()));
    Ok(value)
}
