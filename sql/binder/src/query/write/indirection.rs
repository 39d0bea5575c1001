//! Assignment to a part of a column: `a[1]`, `a[1:2]`, `j['k']`, `c.field` and chains of these.
//!
//! It becomes an assignment of the whole column: `SET c.a[1] = 7` is
//! `SET c = record_assign_field(c, 0, array_assign_element((c).a, '{1}', 7))`. Several assignments
//! to parts of one column each work on the result of the one before.

use crate::query::scalar::bind_expr;
use crate::state::Binder;
use datum::{ColumnType, SqlType};
use expr::{CoercionContext, Expr, Subscript};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{Ident, Indirection, Pos, Subscript as AstSubscript};

/// Of the expression that the assignments to one column add up to.
const NESTING_MAX: usize = 400;

/// The part of a column that gets a value.
#[derive(Clone, Copy)]
pub(crate) struct Part<'s> {
    /// The column or field that `path` begins at, for errors.
    pub name: &'s str,
    pub path: &'s [Indirection],
    pub pos: Pos,
}

impl Part<'_> {
    /// The type of the part, within a value of type `whole`; `None` if there is no such part.
    pub fn ty(self, whole: &ColumnType) -> Option<ColumnType> {
        let (mut ty, mut path) = (whole.clone(), self.path);
        while let Some(first) = path.first() {
            let subscripts = leading_subscripts(path);
            ty = match first {
                Indirection::Field(name) => field_of(&ty, name)?.1,
                Indirection::Subscript(_) => subscripted(&ty, &subscripts)?,
            };
            path = &path[subscripts.len().max(1)..];
        }
        Some(ty)
    }
}

/// `whole` with `part` replaced by `value`.
pub(super) fn assign_part(
    binder: &mut Binder<'_>,
    whole: Expr,
    part: Part<'_>,
    value: Expr,
) -> Result<Expr> {
    if nesting(&whole) + part.path.len() > NESTING_MAX {
        let message = format!("too many assignments to parts of column \"{}\"", part.name);
        return Err(binder.error(sqlstate::PROGRAM_LIMIT_EXCEEDED, message, part.pos));
    }
    let ty = whole.ty().clone();
    let changed = binder.deeper(|b| match part.path {
        [Indirection::Field(name), ..] => assign_field(b, whole, part, name, value),
        _ => assign_subscripted(b, whole, part, value),
    })?;
    binder.resolver.coerce(changed, &ty, CoercionContext::Assignment)
}

/// The error for `part = DEFAULT`.
pub(super) fn no_default(binder: &Binder<'_>, part: Part<'_>) -> SqlError {
    let what = match part.path {
        [Indirection::Field(_), ..] => "a subfield",
        _ => "an array element",
    };
    binder.error(sqlstate::FEATURE_NOT_SUPPORTED, format!("cannot set {what} to DEFAULT"), part.pos)
}

fn assign_field(
    binder: &mut Binder<'_>,
    whole: Expr,
    part: Part<'_>,
    name: &Ident,
    value: Expr,
) -> Result<Expr> {
    let Some((index, ty)) = field_of(whole.ty(), name) else {
        let (field, column, ty) = (&name.name, part.name, whole.ty().name());
        let (sqlstate, why) = match whole.sql_type().composite() {
            Some(_) => {
                (sqlstate::UNDEFINED_COLUMN, format!("there is no such column in data type {ty}"))
            }
            None => (sqlstate::DATATYPE_MISMATCH, format!("its type {ty} is not a composite type")),
        };
        let message =
            format!("cannot assign to field \"{field}\" of column \"{column}\" because {why}");
        return Err(binder.error(sqlstate, message, part.pos));
    };
    let inner = Part { name: &name.name, path: &part.path[1..], ..part };
    let value = if inner.path.is_empty() {
        let expected = format!("subfield \"{}\" is of", name.name);
        part_value(binder, value, &ty, &expected, part.pos)?
    } else {
        let old = binder.resolver.field(binder.resolver.repeat(&whole)?, &name.name, None)?;
        assign_part(binder, old, inner, value)?
    };
    binder.resolver.resolve_scalar(
        "record_assign_field",
        vec![whole, Expr::int4(index), value],
        None,
    )
}

fn assign_subscripted(
    binder: &mut Binder<'_>,
    whole: Expr,
    part: Part<'_>,
    value: Expr,
) -> Result<Expr> {
    let written = leading_subscripts(part.path);
    let mut subscripts = Vec::with_capacity(written.len());
    for subscript in &written {
        subscripts.push(match subscript {
            AstSubscript::Index(index) => Subscript::Index(bind_expr(binder, index)?),
            AstSubscript::Slice(lower, upper) => Subscript::Slice {
                lower: lower.as_deref().map(|e| bind_expr(binder, e)).transpose()?,
                upper: upper.as_deref().map(|e| bind_expr(binder, e)).transpose()?,
            },
        });
    }
    let is_index = matches!(subscripts.first(), Some(Subscript::Index(first)) if matches!(first.sql_type(), SqlType::Int2 | SqlType::Int4));
    let inner = Part { path: &part.path[written.len()..], ..part };
    // Reading the part checks and converts the subscripts.
    let stand_in = match inner.path {
        [] => Expr::column(0, whole.ty().clone()),
        _ => binder.resolver.repeat(&whole)?,
    };
    let old = binder.resolver.subscript(stand_in, subscripts, binder.at(part.pos))?;
    let (function, mut args) = match &old {
        Expr::Subscript { subscripts, .. } if whole.sql_type().is_array() => {
            array_arguments(subscripts)
        }
        Expr::Call { args, .. } if *whole.sql_type() == SqlType::Hstore => {
            ("hstore_assign", vec![args[1].clone()])
        }
        Expr::Call { args, .. }
            if *whole.sql_type() == SqlType::Figure(datum::figure::FigureType::Point) =>
        {
            ("point_assign", vec![args[1].clone()])
        }
        // The operator `#>`, whose right side is the path.
        Expr::Call { args, .. } if *whole.sql_type() == SqlType::Jsonb => {
            ("jsonb_assign", vec![args[1].clone(), Expr::bool(is_index)])
        }
        _ => {
            let what = format!("assignment to a subscript of type {}", whole.sql_type());
            return Err(SqlError::unsupported(what).at(binder.at(part.pos)));
        }
    };
    let value = if inner.path.is_empty() {
        let expected = format!("subscripted assignment to \"{}\" requires", part.name);
        let ty = subscripted(whole.ty(), &written).unwrap_or_else(|| old.ty().clone());
        part_value(binder, value, &ty, &expected, part.pos)?
    } else {
        assign_part(binder, old, inner, value)?
    };
    args.insert(0, whole);
    args.push(value);
    binder.resolver.resolve_scalar(function, args, None)
}

fn part_value(
    binder: &Binder<'_>,
    value: Expr,
    ty: &ColumnType,
    expected: &str,
    pos: Pos,
) -> Result<Expr> {
    if !binder.resolver.can_coerce(value.sql_type(), &ty.ty, CoercionContext::Assignment) {
        let message =
            format!("{expected} type {} but expression is of type {}", ty.ty, value.sql_type());
        return Err(binder
            .error(sqlstate::DATATYPE_MISMATCH, message, pos)
            .with_hint("You will need to rewrite or cast the expression."));
    }
    binder.resolver.coerce(value, ty, CoercionContext::Assignment)
}

/// The function that assigns to these subscripts, and its arguments between the array and the value.
fn array_arguments(subscripts: &[Subscript]) -> (&'static str, Vec<Expr>) {
    let array = |ty, elements| Expr::Array { elements, ty: SqlType::array_of(ty).into() };
    let (mut bounds, mut are_written) = (Vec::new(), Vec::new());
    for subscript in subscripts {
        match subscript {
            Subscript::Index(index) => bounds.push(index.clone()),
            Subscript::Slice { lower, upper } => {
                for bound in [lower, upper] {
                    bounds.push(bound.clone().unwrap_or_else(|| Expr::int4(0)));
                    are_written.push(Expr::bool(bound.is_some()));
                }
            }
        }
    }
    let bounds = array(SqlType::Int4, bounds);
    match are_written.is_empty() {
        true => ("array_assign_element", vec![bounds]),
        false => ("array_assign_slice", vec![bounds, array(SqlType::Bool, are_written)]),
    }
}

fn leading_subscripts(path: &[Indirection]) -> Vec<&AstSubscript> {
    let subscripts = path.iter().map_while(|step| match step {
        Indirection::Subscript(subscript) => Some(subscript),
        Indirection::Field(_) => None,
    });
    subscripts.collect()
}

fn subscripted(ty: &ColumnType, subscripts: &[&AstSubscript]) -> Option<ColumnType> {
    let is_slice = subscripts.iter().any(|subscript| matches!(subscript, AstSubscript::Slice(..)));
    match ty.ty {
        SqlType::Jsonb => Some(SqlType::Jsonb.into()),
        SqlType::Hstore => Some(SqlType::Text.into()),
        _ if is_slice => ty.element().map(ColumnType::array),
        _ => ty.element(),
    }
}

fn field_of(ty: &ColumnType, name: &Ident) -> Option<(i32, ColumnType)> {
    let composite = ty.ty.composite()?;
    let (index, _) = (0..).zip(composite.names.iter()).find(|(_, own)| ***own == *name.name)?;
    Some((index, composite.fields.get(usize::try_from(index).ok()?)?.clone()))
}

/// How many assignments `expr` is the result of, at most.
fn nesting(expr: &Expr) -> usize {
    std::iter::successors(Some(expr), |expr| expr.children().first().copied()).count()
}
