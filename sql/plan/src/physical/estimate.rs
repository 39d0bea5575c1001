//! The estimated rows and cost of an operator.

use serde::{Deserialize, Serialize};

/// Of one execution. A cost is roughly microseconds on one node.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Estimate {
    pub rows: f64,
    /// Until the first row.
    pub startup: f64,
    /// Until the last row.
    pub total: f64,
}

impl Estimate {
    /// The cost of passing on one row.
    pub const ROW_COST: f64 = 0.05;

    /// The cost until so many rows have come.
    #[inline]
    pub fn until(self, rows: f64) -> f64 {
        self.startup + (self.total - self.startup) * (rows / self.rows.max(1.0)).min(1.0)
    }

    /// Of an operator that gives `rows` rows as its input comes, for `cost` in all.
    #[inline]
    pub fn streamed(self, rows: f64, cost: f64) -> Self {
        Self {
            rows: bounded(rows),
            startup: self.startup,
            total: (self.total + cost).min(COST_MAX),
        }
    }

    /// Of an operator that reads all of its input first.
    #[inline]
    pub fn blocked(self, rows: f64, cost: f64) -> Self {
        let startup = (self.total + cost).min(COST_MAX);
        Self { rows: bounded(rows), startup, total: startup + bounded(rows) * Self::ROW_COST }
    }
}

/// Products of many estimates stay finite.
const COST_MAX: f64 = 1e100;

/// An estimate of no rows would make everything above it free.
#[inline]
pub fn bounded(rows: f64) -> f64 {
    rows.clamp(1.0, 1e30)
}
