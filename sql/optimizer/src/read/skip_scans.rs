//! Skip scans: an index on `(status, created)` answers `created > $1` with one span for each common status.
//!
//! The statistics supply the values, so the scan needs no request to find them. It also reads the gaps between them, and is
//! therefore right for any values.

use crate::access::path::{self, Path};
use crate::estimate::Estimator;
use crate::logical::Scan;
use catalog::{IndexDescriptor, IndexState, TableDescriptor};
use expr::Expr;
use plan::conditions::reads;
use plan::optimize::Methods;

/// The gaps may hold at most this share of the rows.
const UNCOMMON_SHARE_MAX: f64 = 0.1;

/// Each path with the share of the table's rows that lies in its gaps.
pub(super) fn paths(
    estimator: &Estimator<'_>,
    scan: &Scan,
    request: &path::Request<'_>,
) -> Vec<(Path, f64)> {
    let rule = estimator.rule(scan);
    let is_hinted =
        rule.asks_for(Methods::INDEX_SCAN | Methods::INDEX_ONLY_SCAN | Methods::BITMAP_SCAN);
    let path = |index: &IndexDescriptor| {
        let first = request.table.index_ordinals(index)[0];
        let (common, uncommon_share) = estimator.common_values(scan.cols.start + first)?;
        let pays = uncommon_share <= UNCOMMON_SHARE_MAX || (is_hinted && rule.prefers(index.id));
        let path = pays.then(|| request.skipping(index, common))?;
        Some((path?, uncommon_share))
    };
    candidates(request.table, request.conjuncts).filter_map(path).collect()
}

/// The indexes whose second column `conjuncts` read. Those number the columns by ordinal.
pub(crate) fn candidates<'t>(
    table: &'t TableDescriptor,
    conjuncts: &[Expr],
) -> impl Iterator<Item = &'t IndexDescriptor> {
    table.indexes.iter().filter(move |index| {
        let is_read = |second: &usize| conjuncts.iter().any(|own| reads(own, |col| col == *second));
        index.columns.len() > 1
            && index.is_ordered()
            && index.state == IndexState::Public
            && index.predicate.is_none()
            && index.expressions.is_empty()
            && table.index_ordinals(index).get(1).is_some_and(is_read)
    })
}
