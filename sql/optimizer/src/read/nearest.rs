//! Estimates a scan of a vector index, and what the other paths pay instead.

use super::{Request, one_row};
use crate::access::nearest;
use crate::access::path::{self, Path};
use crate::estimate::Estimator;
use crate::logical::Scan;
use plan::Access;
use plan::physical::{Estimate, bounded};

/// Finding the nearest partitions, and measuring the first rows.
const STARTUP: f64 = 300.0;
/// The rows that are fetched for each one that the scan gives.
const FETCHES: f64 = 2.0;
/// Reading a vector, and computing its distance.
const DISTANCE: f64 = 1.5;

pub(super) fn path(
    estimator: &Estimator<'_>,
    request: &Request<'_>,
    by_ordinal: &path::Request<'_>,
) -> Option<(Path, Estimate)> {
    let (found, predicate) = request.wanted.may_be_rough.then(|| nearest::find(by_ordinal))??;
    let (scan, mut covered) = (request.scan, predicate.clone());
    covered.iter_mut().for_each(|own| own.map_columns(&|ordinal| scan.cols.start + ordinal));
    let path = Path { sorted: 1, predicate, ..Path::new(Access::Nearest(Box::new(found))) };
    Some((path, estimate(estimator, scan, estimator.of_scan(scan, &covered))))
}

/// Of an index that has this `share` of the rows.
pub(super) fn estimate(estimator: &Estimator<'_>, scan: &Scan, share: f64) -> Estimate {
    let rows = bounded(estimator.table_rows(scan.table) * share);
    Estimate {
        rows,
        startup: STARTUP,
        total: STARTUP + rows * FETCHES * (one_row(estimator, scan).total + DISTANCE),
    }
}

/// Adjusts the other paths, if one of them is through a vector index. They compute the distances of the `rows` that pass the filter.
pub(super) fn price_rivals(rows: f64, priced: &mut [(Path, Estimate)]) {
    let is_nearest = |path: &Path| matches!(path.access, Access::Nearest(_));
    if !priced.iter().any(|(path, _)| is_nearest(path)) {
        return;
    }
    for (_, cost) in priced.iter_mut().filter(|(path, _)| !is_nearest(path)) {
        cost.total += rows.min(cost.rows) * DISTANCE;
    }
}
