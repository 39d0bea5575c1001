//! The collation of an expression. <https://www.postgresql.org/docs/15/collation.html#COLLATION-CONCEPTS>
//!
//! All collations order text by its bytes, so only their idea of letters matters: `upper`, ILIKE and
//! regular expressions are told it. While an expression is bound, `Binder::collation` collects the
//! collations of its operands: a COLLATE clause wins over a column's, and that over the default.

use super::Binder;
use crate::ast::{ObjectName, Pos};
use crate::error::Result;
use datum::SqlType;
use expr::{BoundFunction, Ctype, Expr};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Collation {
    pub ctype: Ctype,
    is_explicit: bool,
}

impl Collation {
    pub(crate) fn implicit(ctype: Ctype) -> Self {
        Self { ctype, is_explicit: false }
    }

    pub(crate) fn merge(self, other: Self) -> Self {
        let other_wins = !self.is_explicit && (other.is_explicit || other.ctype == Ctype::Ascii);
        if other_wins { other } else { self }
    }

    /// What a result of type `ty` has from operands with this collation.
    pub(crate) fn of_result(self, ty: &SqlType) -> Self {
        match ty {
            SqlType::Array(element) => self.of_result(element),
            SqlType::Name => self.merge(Self::implicit(Ctype::Ascii)),
            ty if ty.is_text_like() => self,
            _ => Self::default(),
        }
    }

    /// Tells a function that these are its arguments.
    pub(crate) fn apply(self, function: &mut Arc<BoundFunction>) {
        if function.ctype != self.ctype {
            Arc::make_mut(function).ctype = self.ctype;
        }
    }
}

impl Binder<'_> {
    /// What `inner` answers, and the collation of the expressions that it binds.
    pub(crate) fn collated<T>(
        &mut self,
        inner: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, Collation)> {
        let around = std::mem::take(&mut self.collation);
        let result = inner(self);
        let own = std::mem::replace(&mut self.collation, around);
        Ok((result?, own))
    }

    /// `arg COLLATE name`.
    pub(crate) fn collate(&mut self, arg: Expr, name: &ObjectName, pos: Pos) -> Result<Expr> {
        let arg = self.resolver.default_unknown(arg)?;
        self.check_collation(name, arg.sql_type(), pos)?;
        let ctype = Ctype::of_collation(Some(name.name()));
        self.collation = Collation { ctype, is_explicit: true };
        Ok(arg)
    }

    /// # Errors
    /// 42704 for a collation that does not order by bytes, 42804 for a type that has none.
    pub(crate) fn check_collation(&self, name: &ObjectName, ty: &SqlType, pos: Pos) -> Result<()> {
        if catalog::virtual_tables::collation_oid(name.name()).is_none() {
            let message =
                format!("collation \"{}\" for encoding \"UTF8\" does not exist", name.name());
            return Err(self.error("42704", message, name.pos()));
        }
        let element = ty.element_type().unwrap_or_else(|| ty.clone());
        if !element.is_text_like() && element != SqlType::Citext {
            let message = format!("collations are not supported by type {}", ty.name());
            return Err(self.error("42804", message, pos));
        }
        Ok(())
    }
}
