//! Recognizes a search for a common term, such as a tag that a fifth of the rows have.
//!
//! There are no statistics of terms. But a column's common values and the bounds of its histogram are a sample of it, on which the
//! search can be tried.

use super::{Estimator, SAMPLED_BYTES_MAX};
use datum::Datum;
use expr::Expr;
use plan::keys::key_column;

/// One bound may match by chance.
const MATCHING_BOUNDS_MIN: usize = 2;

impl Estimator<'_> {
    /// The share of rows that `column <operator> value` finds, if it is large enough for the sample to show.
    pub fn common_search(&self, condition: &Expr) -> Option<f64> {
        let Expr::Call { func, args, .. } = condition else { return None };
        let is_search = matches!(
            func.def.name,
            "@>" | "<@" | "&&" | "@@" | "@?" | "?" | "?|" | "?&" | "<<" | "<<=" | ">>" | ">>="
        );
        if !is_search || func.routine.is_some() || args.len() != 2 {
            return None;
        }
        let column_at = args.iter().position(|arg| matches!(arg, Expr::Column { .. }))?;
        let (known, ty) = self.sample_of(key_column(&args[column_at])?)?;
        // `text @@ query` would parse each value.
        if ty.is_text_like() {
            return None;
        }
        let value = self.value(&args[1 - column_at])?;
        if value.size_bytes() > SAMPLED_BYTES_MAX {
            return None;
        }
        let mut operands = [value.clone(), value];
        let mut matches = |sampled: &Datum| {
            operands[column_at] = sampled.clone();
            func.call(&operands, self.env.eval).is_ok_and(|found| found.as_bool() == Some(true))
        };
        let (mut share, mut rest) = (0.0, 1.0 - known.null_fraction);
        for (common, fraction) in &known.common {
            rest -= fraction;
            share += if matches(common) { *fraction } else { 0.0 };
        }
        let bounds = known.histogram.iter().filter(|bound| matches(bound)).count();
        if bounds >= MATCHING_BOUNDS_MIN {
            share += rest.max(0.0) * bounds as f64 / known.histogram.len() as f64;
        }
        (share > 0.0).then_some(share)
    }
}
