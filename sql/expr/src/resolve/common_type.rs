//! The type of UNION, CASE, COALESCE, VALUES, ARRAY and IN: PostgreSQL's section 10.5.

use super::Resolver;
use super::candidate::can_coerce;
use crate::cast::CoercionContext;
use crate::error::Result;
use crate::tree::Expr;
use datum::defined::Domain;
use datum::{ColumnType, SqlType};
use sql_error::SqlError;
use std::sync::Arc;

/// The common type, or the two types that have none.
fn select_or_conflict(types: &[SqlType]) -> Result<SqlType, (SqlType, SqlType, usize)> {
    let Some(first) = types.iter().find(|ty| **ty != SqlType::Unknown) else {
        return Ok(SqlType::Text);
    };
    let mut common = first.clone();
    for (index, ty) in types.iter().enumerate() {
        if *ty == SqlType::Unknown || *ty == common {
            continue;
        }
        if ty.is_record() && common.is_record() {
            common = if common == SqlType::Record { ty.clone() } else { common };
            continue;
        }
        if ty.category() != common.category() {
            return Err((common, ty.clone(), index));
        }
        if !common.is_preferred() && can_coerce(&common, ty) && !can_coerce(ty, &common) {
            common = ty.clone();
        }
    }
    Ok(common)
}

pub(super) fn select(types: &[SqlType]) -> Option<SqlType> {
    select_or_conflict(types).ok()
}

impl Resolver<'_> {
    /// The type that all of these expressions are to be brought to; `construct` ("CASE", "UNION", …) begins the
    /// error. The type modifier and the domain survive if all agree on them.
    ///
    /// # Errors
    /// 42804 `CASE types integer and text cannot be matched`.
    pub fn common_type(&self, construct: &str, exprs: &[&Expr]) -> Result<ColumnType> {
        let types: Vec<SqlType> = exprs.iter().map(|expr| expr.sql_type().clone()).collect();
        let ty = select_or_conflict(&types).map_err(|(left, right, index)| {
            SqlError::datatype_mismatch(format!(
                "{construct} types {} and {} cannot be matched",
                left.name(),
                right.name()
            ))
            .at(exprs[index].position())
        })?;
        let domain = common_domain(exprs.iter().map(|expr| expr.ty()));
        Ok(ColumnType { domain, ..ColumnType::new(ty.clone(), common_typmod(&ty, exprs)) })
    }

    /// Types alone, for set operations whose branches are bound already.
    pub fn common_type_of(&self, construct: &str, types: &[ColumnType]) -> Result<ColumnType> {
        let plain: Vec<SqlType> = types.iter().map(|ty| ty.ty.clone()).collect();
        let ty = select_or_conflict(&plain).map_err(|(left, right, _)| {
            SqlError::datatype_mismatch(format!(
                "{construct} types {} and {} cannot be matched",
                left.name(),
                right.name()
            ))
        })?;
        let first = types.first().map_or(-1, |ty| ty.typmod);
        let same = types.iter().all(|own| own.ty == ty && own.typmod == first);
        let domain = common_domain(types.iter());
        Ok(ColumnType { domain, ..ColumnType::new(ty, if same { first } else { -1 }) })
    }

    /// Brings one branch to the common type.
    ///
    /// # Errors
    /// 42846 `CASE could not convert type x to y`; invalid literals.
    pub fn coerce_to_common(&self, construct: &str, expr: Expr, to: &ColumnType) -> Result<Expr> {
        let from = expr.sql_type().clone();
        if !can_coerce(&from, &to.ty) {
            return Err(SqlError::new(
                "42846",
                format!("{construct} could not convert type {} to {}", from.name(), to.ty.name()),
            )
            .at(expr.position()));
        }
        self.coerce(expr, to, CoercionContext::Implicit)
    }
}

/// Domains over arrays that differ may still agree on the domain of their elements.
fn common_domain<'t>(types: impl Iterator<Item = &'t ColumnType> + Clone) -> Option<Arc<Domain>> {
    let agreed = |level: fn(&ColumnType) -> &ColumnType| {
        let mut types = types.clone().map(level);
        let first = types.next()?;
        let domain = first.domain.as_ref()?;
        types.all(|own| own.oid() == first.oid()).then(|| domain.clone())
    };
    agreed(|ty| ty).or_else(|| agreed(below_domains))
}

fn below_domains(ty: &ColumnType) -> &ColumnType {
    ty.own_domain().map_or(ty, |domain| below_domains(&domain.base))
}

fn common_typmod(ty: &SqlType, exprs: &[&Expr]) -> i32 {
    let mut typmod = None;
    for expr in exprs {
        if expr.sql_type() != ty {
            return -1;
        }
        match typmod {
            None => typmod = Some(expr.ty().typmod),
            Some(known) if known != expr.ty().typmod => return -1,
            Some(_) => {}
        }
    }
    typmod.unwrap_or(-1)
}
