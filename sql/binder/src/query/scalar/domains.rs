//! The constraints and defaults of domains, wherever a value becomes one.

use super::Binder;
use super::scope::Clause;
use super::table::{NamedType, named_scope};
use catalog::TableDescriptor;
use catalog::types::DomainDescriptor;
use datum::ColumnType;
use expr::{BoundCast, Expr, Position};
use expr::{DomainRules, TypeConstraints};
use plan::Check;
use std::sync::Arc;
use syntax::Result;

impl<'a> Binder<'a> {
    fn domain_of(&self, ty: &ColumnType) -> Option<&'a DomainDescriptor> {
        self.context.catalog.defined_type(ty.own_domain()?.oid)?.domain()
    }

    /// What a column of this type gets if it has no default of its own.
    pub(super) fn domain_default(&self, ty: &ColumnType) -> Option<&'a catalog::BoundSql> {
        self.domain_of(ty)?.default.as_ref()
    }

    /// Finishes a cast to `to`, of which `expr` has the base type already.
    pub(super) fn as_domain(&mut self, expr: Expr, to: &ColumnType) -> Result<Expr> {
        let constraints = self.type_constraints(to)?;
        if constraints.is_none() && expr.ty().domain == to.domain {
            return Ok(expr);
        }
        Ok(checked(expr, to, constraints))
    }

    /// For each column that is written and has constrained domains in its type, a check that raises their errors.
    /// These checks have no name.
    pub(super) fn domain_checks(
        &mut self,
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
            let Some(constraints) = self.type_constraints(&column.ty)? else { continue };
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

    fn type_constraints(&mut self, ty: &ColumnType) -> Result<Option<TypeConstraints>> {
        if ty.defined_oid().is_none() {
            return Ok(None);
        }
        self.resolver.grow(1)?;
        if let (Some(domain), Some(own)) = (self.domain_of(ty), ty.own_domain()) {
            self.types.get_mut().insert(own.oid);
            let base = self.type_constraints(&domain.base)?.map(Box::new);
            let checks = domain
                .checks
                .iter()
                .map(|check| Ok((check.name.clone(), self.over_value(&check.sql, &domain.base)?)));
            let checks = checks.collect::<Result<Vec<_>>>()?;
            let has_any = base.is_some() || domain.not_null || !checks.is_empty();
            let rules = DomainRules { domain: own.name.clone(), not_null: domain.not_null, checks };
            return Ok(has_any.then_some(TypeConstraints::Domain { base, rules }));
        }
        if let Some(element) = ty.element() {
            return Ok(self
                .type_constraints(&element)?
                .map(|element| TypeConstraints::Elements(Box::new(element))));
        }
        let mut fields = Vec::new();
        for (at, field) in
            ty.ty.composite().iter().flat_map(|composite| &composite.fields).enumerate()
        {
            fields.extend(self.type_constraints(field)?.map(|constraints| (at, constraints)));
        }
        Ok((!fields.is_empty()).then_some(TypeConstraints::Fields(fields)))
    }

    pub(super) fn over_value(&mut self, sql: &str, base: &ColumnType) -> Result<Expr> {
        let check =
            self.stored_expr(sql, named_scope("", &[NamedType::value(base)]), Clause::Check)?;
        Ok(self.resolver.coerce_to_boolean(check, "argument of CHECK")?)
    }
}

fn checked(value: Expr, to: &ColumnType, constraints: Option<TypeConstraints>) -> Expr {
    let cast = Arc::new(BoundCast::to_domain(to, constraints, true));
    Expr::Cast { cast, arg: Box::new(value), position: Position(None) }
}
