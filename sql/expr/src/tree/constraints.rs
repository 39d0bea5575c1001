//! The constraints of the domains in a type, bound and ready to check values.

use crate::context::EvalContext;
use crate::error::Result;
use crate::tree::Expr;
use datum::Datum;
use datum::keywords::quote_identifier;
use sql_error::{SqlError, sqlstate};

#[derive(Clone, Debug, PartialEq)]
pub enum TypeConstraints {
    /// The base type's constraints come first.
    Domain {
        base: Option<Box<TypeConstraints>>,
        rules: DomainRules,
    },
    Elements(Box<TypeConstraints>),
    /// By position.
    Fields(Vec<(usize, TypeConstraints)>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct DomainRules {
    pub domain: String,
    pub not_null: bool,
    /// By name; the value is column zero.
    pub checks: Vec<(String, Expr)>,
}

impl TypeConstraints {
    /// # Errors
    /// 23502 for a NULL that a domain forbids, 23514 for a failed CHECK.
    pub fn check(&self, value: &Datum, ctx: &EvalContext<'_>) -> Result<()> {
        self.check_as(None, value, ctx)
    }

    /// Errors name `outermost`, the domain that the value was cast to, also for the rules of its base.
    fn check_as(
        &self,
        outermost: Option<&str>,
        value: &Datum,
        ctx: &EvalContext<'_>,
    ) -> Result<()> {
        match (self, value) {
            (Self::Domain { base, rules }, _) => {
                let domain = outermost.unwrap_or(&rules.domain);
                base.iter().try_for_each(|base| base.check_as(Some(domain), value, ctx))?;
                rules.check(domain, value, ctx)
            }
            (Self::Elements(element), Datum::Array(array)) => {
                array.items.iter().try_for_each(|item| element.check(item, ctx))
            }
            (Self::Fields(fields), Datum::Record(record)) => fields
                .iter()
                .filter_map(|(at, constraints)| Some((record.fields.get(*at)?, constraints)))
                .try_for_each(|(field, constraints)| constraints.check(field, ctx)),
            _ => Ok(()),
        }
    }
}

impl DomainRules {
    fn check(&self, domain: &str, value: &Datum, ctx: &EvalContext<'_>) -> Result<()> {
        if self.not_null && value.is_null() {
            let message = format!("domain {} does not allow null values", quote_identifier(domain));
            return Err(SqlError::new(sqlstate::NOT_NULL_VIOLATION, message));
        }
        for (name, check) in &self.checks {
            if check.eval(std::slice::from_ref(value), ctx)?.as_bool() == Some(false) {
                let domain = quote_identifier(domain);
                let message =
                    format!("value for domain {domain} violates check constraint \"{name}\"");
                return Err(SqlError::new(sqlstate::CHECK_VIOLATION, message));
            }
        }
        Ok(())
    }
}
