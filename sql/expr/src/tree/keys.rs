//! Expressions whose results are stored: keys of indexes and partitions, predicates of indexes, generated columns.
//!
//! PostgreSQL marks some functions as immutable although settings change their results, such as the cast of a float to text.
//! Definitions may use them. An index entry must not depend on the session that writes the row, so keys are then computed
//! under the default settings.

use super::{Expr, Volatility};
use crate::context::EvalContext;
use crate::error::{EvalResult, Result};
use datum::{ByteaOutput, Datum, SqlType, TimeZone, TypeContext};

impl Expr {
    /// Whether a definition that needs an immutable expression may have this one.
    pub fn counts_as_immutable(&self) -> bool {
        !self.any(&mut |part| {
            part.own_volatility() != Volatility::Immutable && !part.is_immutable_by_marking()
        })
    }

    /// Evaluates the key of an index or of a partitioned table.
    ///
    /// # Errors
    /// Those of its functions.
    pub fn eval_key(&self, row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult {
        let TypeContext { timezone, extra_float_digits, bytea_output, .. } = ctx.types;
        let has_defaults = *extra_float_digits > 0
            && *bytea_output == ByteaOutput::Hex
            && *timezone == TimeZone::utc();
        let mut follows_settings = |part: &Expr| {
            part.own_volatility() == Volatility::Stable && part.is_immutable_by_marking()
        };
        if has_defaults || !self.any(&mut follows_settings) {
            return self.eval(row, ctx);
        }
        let types = TypeContext {
            timezone: TimeZone::utc(),
            extra_float_digits: 1,
            bytea_output: ByteaOutput::Hex,
            ..ctx.types.clone()
        };
        self.eval(row, &EvalContext { types: &types, ..*ctx })
    }

    /// Whether a partial index with this predicate has an entry for `row`.
    ///
    /// # Errors
    /// Those of its functions.
    pub fn covers(&self, row: &[Datum], ctx: &EvalContext<'_>) -> Result<bool> {
        Ok(self.eval_key(row, ctx)?.as_bool() == Some(true))
    }

    /// Ignores its operands.
    fn is_immutable_by_marking(&self) -> bool {
        match self {
            Self::Call { func, .. } => func.is_immutable_by_marking(),
            Self::Cast { cast, .. } => cast.is_immutable_by_marking(),
            _ => false,
        }
    }
}

/// Whether PostgreSQL marks the output function of `ty`, or of its elements, as STABLE.
pub(crate) fn has_stable_output(ty: &SqlType) -> bool {
    use SqlType::{Date, Defined, Interval, Money, Range, Record, Timestamp, Timestamptz};
    let element = ty.element_type();
    let ty = element.as_ref().unwrap_or(ty);
    ty.is_reg() && !ty.names_search_object()
        || matches!(ty, Date | Timestamp | Timestamptz | Interval | Money | SqlType::Aclitem)
        || matches!(ty, Record | Defined(_) | Range(_) | SqlType::Multirange(_))
}
