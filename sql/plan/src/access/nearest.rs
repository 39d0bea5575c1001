//! A scan of a vector index, and the sort keys that one can serve.

use crate::rel::SortKey;
use catalog::IndexId;
use catalog::index_method::Metric;
use datum::SqlType;
use expr::Expr;

#[derive(Clone, Debug)]
pub struct NearestScan {
    pub index: IndexId,
    /// What is indexed, over the table's row.
    pub key: Expr,
    pub query: Expr,
    /// The operator, between the key as column 0 and the query as column 1.
    pub distance: Expr,
    /// The filter rejects all rows beyond it, so the scan may end there.
    pub radius: Option<Radius>,
}

/// `distance < value`, or `minuend - distance > value`. Both are float8.
#[derive(Clone, Debug)]
pub struct Radius {
    pub minuend: Option<Expr>,
    pub value: Expr,
}

impl NearestScan {
    /// The expressions that are evaluated once for a scan.
    pub fn values_mut(&mut self) -> Vec<&mut Expr> {
        let radius =
            self.radius.iter_mut().flat_map(|own| own.minuend.iter_mut().chain([&mut own.value]));
        radius.chain([&mut self.query]).collect()
    }
}

/// The metric and the operands, if `key` puts the nearest vectors first.
pub fn distance_of(key: &SortKey) -> Option<(Metric, [&Expr; 2])> {
    as_distance(&key.expr).filter(|_| !key.descending && !key.nulls_first)
}

pub fn as_distance(expr: &Expr) -> Option<(Metric, [&Expr; 2])> {
    let Expr::Call { func, args, .. } = expr else { return None };
    let [a, b] = &args[..] else { return None };
    let is_of_vectors =
        func.def.is_operator && matches!(a.sql_type(), SqlType::Vector(_) | SqlType::Bit);
    if !is_of_vectors || expr.is_volatile() {
        return None;
    }
    Some((Metric::of_operator(func.def.name)?, [a, b]))
}
