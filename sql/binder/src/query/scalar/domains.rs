//! The constraints and defaults of domains, wherever a value becomes one.

use super::row_expr::{NamedType, named_scope};
use crate::query::write::stored_expr;
use crate::scope::Clause;
use crate::state::Binder;
use catalog::TableDescriptor;
use catalog::types::DomainDescriptor;
use datum::ColumnType;
use expr::{BoundCast, DomainRules, Expr, Position, TypeConstraints};
use plan::Check;
use std::sync::Arc;
use syntax::Result;

fn domain_of<'a>(binder: &Binder<'a>, ty: &ColumnType) -> Option<&'a DomainDescriptor> {
    binder.context.catalog.defined_type(ty.own_domain()?.oid)?.domain()
}

/// What a column of this type gets if it has no default of its own.
pub(crate) fn domain_default<'a>(
    binder: &Binder<'a>,
    ty: &ColumnType,
) -> Option<&'a catalog::BoundSql> {
    domain_of(binder, ty)?.default.as_ref()
}

/// Finishes a cast to `to`, of which `expr` has the base type already.
pub(crate) fn as_domain(binder: &mut Binder<'_>, expr: Expr, to: &ColumnType) -> Result<Expr> {
    let constraints = type_constraints(binder, to)?;
    if constraints.is_none() && expr.ty().domain == to.domain {
        return Ok(expr);
    }
    Ok(checked(expr, to, constraints))
}

/// `value`, or `fallback` where it fails a check of the domain `ty`. `None` if that cannot be tested beforehand.
pub(crate) fn valid_or(
    binder: &mut Binder<'_>,
    value: &Expr,
    fallback: &Expr,
    ty: &ColumnType,
) -> Result<Option<Expr>> {
    let (mut branches, mut next) = (Vec::new(), type_constraints(binder, ty)?);
    while let Some(constraints) = next {
        let TypeConstraints::Domain { base, rules } = constraints else { return Ok(None) };
        for (_, mut check) in rules.checks.into_iter().rev() {
            binder.resolver.grow(value.size() * check.size() + fallback.size())?;
            check.transform(&mut |part| {
                if let Expr::Column { .. } = part {
                    *part = value.clone();
                }
            });
            branches.insert(0, (Expr::Not(Box::new(check)), fallback.clone()));
        }
        if rules.not_null && !fallback.as_const().is_some_and(datum::Datum::is_null) {
            let arg = Box::new(binder.resolver.repeat(value)?);
            branches.insert(0, (Expr::IsNull { arg, negated: false }, fallback.clone()));
        }
        next = base.map(|own| *own);
    }
    Ok(match branches.is_empty() {
        true => Some(value.clone()),
        false if value.is_volatile() => None,
        false => Some(Expr::Case {
            branches,
            otherwise: Some(Box::new(value.clone())),
            ty: value.ty().clone(),
        }),
    })
}

/// For each column that is written and has constrained domains in its type, a check that raises their errors.
/// These checks have no name.
pub(crate) fn domain_checks(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    assigned: Option<&[usize]>,
) -> Result<Vec<Check>> {
    let mut checks = Vec::new();
    for (ordinal, column) in table.columns.iter().enumerate() {
        if assigned.is_some_and(|assigned| !assigned.contains(&ordinal))
            && column.generated.is_none()
        {
            continue;
        }
        let Some(constraints) = type_constraints(binder, &column.ty)? else { continue };
        let value =
            checked(Expr::column(ordinal, column.ty.clone()), &column.ty, Some(constraints));
        let is_null = Expr::IsNull { arg: Box::new(value), negated: false };
        let (ty, branches) = (is_null.ty().clone(), vec![(is_null, Expr::bool(true))]);
        checks.push(Check {
            name: String::new(),
            expr: Expr::Case { branches, otherwise: None, ty },
        });
    }
    Ok(checks)
}

fn type_constraints(binder: &mut Binder<'_>, ty: &ColumnType) -> Result<Option<TypeConstraints>> {
    if ty.defined_oid().is_none() {
        return Ok(None);
    }
    binder.resolver.grow(1)?;
    if let (Some(domain), Some(own)) = (domain_of(binder, ty), ty.own_domain()) {
        binder.found.types.get_mut().insert(own.oid);
        let base = type_constraints(binder, &domain.base)?.map(Box::new);
        let checks = domain
            .checks
            .iter()
            .map(|check| Ok((check.name.clone(), over_value(binder, &check.sql, &domain.base)?)));
        let checks = checks.collect::<Result<Vec<_>>>()?;
        let has_any = base.is_some() || domain.not_null || !checks.is_empty();
        let rules = DomainRules { domain: own.name.clone(), not_null: domain.not_null, checks };
        return Ok(has_any.then_some(TypeConstraints::Domain { base, rules }));
    }
    if let Some(element) = ty.element() {
        return Ok(type_constraints(binder, &element)?
            .map(|element| TypeConstraints::Elements(Box::new(element))));
    }
    let mut fields = Vec::new();
    for (at, field) in ty.ty.composite().iter().flat_map(|composite| &composite.fields).enumerate()
    {
        fields.extend(type_constraints(binder, field)?.map(|constraints| (at, constraints)));
    }
    Ok((!fields.is_empty()).then_some(TypeConstraints::Fields(fields)))
}

pub(crate) fn over_value(binder: &mut Binder<'_>, sql: &str, base: &ColumnType) -> Result<Expr> {
    let check =
        stored_expr(binder, sql, named_scope("", &[NamedType::value(base)]), Clause::Check)?;
    binder.resolver.coerce_to_boolean(check, "argument of CHECK")
}

fn checked(value: Expr, to: &ColumnType, constraints: Option<TypeConstraints>) -> Expr {
    let cast = Arc::new(BoundCast::to_domain(to, constraints, true));
    Expr::Cast { cast, arg: Box::new(value), position: Position(None) }
}
