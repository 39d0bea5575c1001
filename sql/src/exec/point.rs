//! What statements on a single row need when they run without an `ExecContext`: the row's key, and which expressions
//! can be evaluated.

use crate::exec::table_code::TableCode;
use core_domain::Key;
use datum::{ColumnType, Datum, SqlType};
use expr::{BoundFunction, Expr, Volatility};

/// Stable functions that read only the transaction's start time and the time zone.
const CLOCK_FUNCTIONS: [&str; 5] =
    ["now", "current_timestamp", "transaction_timestamp", "localtimestamp", "current_date"];

/// Where a value comes from.
pub(crate) enum Source {
    Constant(Datum),
    Parameter(usize),
    /// Of the row; never in a key.
    Column(usize),
}

impl Source {
    pub fn all(exprs: &[Expr]) -> Option<Box<[Self]>> {
        exprs.iter().map(Self::of).collect()
    }

    fn of(expr: &Expr) -> Option<Self> {
        match expr {
            Expr::Const(value, _) => Some(Source::Constant(value.clone())),
            Expr::Param { index, .. } => Some(Source::Parameter(*index)),
            Expr::Column { index, .. } => Some(Source::Column(*index)),
            _ => None,
        }
    }
}

/// Whether a value depends only on parameters, the row, and the transaction's time and formats.
pub(crate) fn is_self_contained(value: &Expr) -> bool {
    let asks_session = |ty: &ColumnType| {
        let element = ty.ty.element_type();
        let ty = element.as_ref().unwrap_or(&ty.ty);
        ty.is_reg() || *ty == SqlType::Record
    };
    let is_immutable = |func: &BoundFunction| func.def.volatility == Volatility::Immutable;
    !value.any(&mut |part| match part {
        Expr::Subquery { .. } | Expr::OuterColumn { .. } => true,
        Expr::Call { func, .. } => !is_immutable(func) && !CLOCK_FUNCTIONS.contains(&func.def.name),
        Expr::AnyAll { op, .. } => !is_immutable(op),
        Expr::Cast { cast, .. } => asks_session(&cast.from) || asks_session(&cast.to),
        _ => false,
    })
}

impl TableCode {
    /// `None` if a part is NULL or does not fit its column.
    pub(crate) fn key_of<'v>(&self, sources: &'v [Source], params: &'v [Datum]) -> Option<Key> {
        let value = |source: &'v Source| {
            let value = match source {
                Source::Constant(value) => value,
                Source::Parameter(index) => params.get(*index)?,
                Source::Column(_) => return None,
            };
            (!value.is_null()).then_some(value)
        };
        if let [source] = sources {
            return self.row_keys.of_values(std::slice::from_ref(value(source)?)).ok();
        }
        let values: Option<Vec<Datum>> =
            sources.iter().map(|source| value(source).cloned()).collect();
        self.row_keys.of_values(&values?).ok()
    }
}
