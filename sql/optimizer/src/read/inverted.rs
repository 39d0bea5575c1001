//! Chooses the conditions that a scan of inverted indexes answers, and estimates that scan.
//!
//! A search is taken to be selective unless the statistics show that it is not, because the opposite mistake costs more: a scan
//! for a rare word parses every row, while the index reads a common word's rows at a few times the price of a scan.

use super::{Request, one_row};
use crate::access::inverted::{Found, searches};
use crate::access::path::{self, Path};
use crate::cost;
use crate::estimate::Estimator;
use crate::logical::Scan;
use catalog::index_method::TermClass;
use plan::Access;
use plan::access::entries::EntryColumns;
use plan::access::inverted::{InvertedScan, Match, Postings, Search};
use plan::physical::{Estimate, bounded};

/// The share of rows that one search operator finds.
const MATCH_SHARE: f64 = 0.001;
/// A comparison of whole values joins a search only if it finds at most so many times the rows of the best condition.
const SHARE_RATIO_MAX: f64 = 20.0;
/// Testing a search operator on a row, if its operand is stored, and if it is computed.
const STORED_TEST: f64 = 1.0;
const COMPUTED_TEST: f64 = 10.0;

/// The path through the table's inverted indexes, if they answer any conjunct.
pub(super) fn path(
    estimator: &Estimator<'_>,
    request: &Request<'_>,
    by_ordinal: &path::Request<'_>,
) -> Option<(Path, Estimate)> {
    let scan = request.scan;
    let mut found = searches(by_ordinal);
    let rule = estimator.rule(scan);
    found.retain(|own| {
        narrows(estimator, scan, &own.search)
            && own.search.matches().iter().all(|part| rule.may_combine(part.index))
    });
    let (mut compared, mut found): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|own| is_scalar(&own.search));
    let share_found = |own: &Found| {
        let sampled = estimator.common_search(request.conjunct(own.conjunct));
        share_of(&own.search).max(sampled.unwrap_or(0.0))
    };
    let mut share = found.iter().map(share_found).fold(1.0, f64::min);
    let compared_share =
        estimator.of_scan(scan, compared.iter().map(|own| request.conjunct(own.conjunct)));
    if compared_share <= SHARE_RATIO_MAX * share || rule.lists_bitmap_indexes() {
        share *= compared_share;
        found.append(&mut compared);
    }
    if found.is_empty() {
        return None;
    }
    let used = found.iter().map(|own| own.conjunct).collect();
    let guaranteed: Vec<usize> =
        found.iter().filter(|own| own.is_whole).map(|own| own.conjunct).collect();
    let search = Search::All(found.into_iter().map(|own| own.search).collect());
    let covering = by_ordinal.reads_only(&EntryColumns::of_row_key(by_ordinal.table), &guaranteed);
    let inverted = InvertedScan { search, covering };
    let estimate = cost_of(estimator, scan, &inverted, share);
    let sorted = by_ordinal.sorted_by_row_key();
    Some((
        Path { used, guaranteed, sorted, ..Path::new(Access::Inverted(Box::new(inverted))) },
        estimate,
    ))
}

/// Of a scan that is already chosen.
pub(super) fn estimate(
    estimator: &Estimator<'_>,
    scan: &Scan,
    inverted: &InvertedScan,
) -> Estimate {
    cost_of(estimator, scan, inverted, share_of(&inverted.search))
}

/// What the other paths pay for each row to test the conditions of `search`.
pub(super) fn test_cost(search: &Search) -> f64 {
    let searched = search.matches().into_iter().filter(|own| own.class != TermClass::Scalar);
    searched.map(|own| if own.is_computed { COMPUTED_TEST } else { STORED_TEST }).sum()
}

fn cost_of(
    estimator: &Estimator<'_>,
    scan: &Scan,
    inverted: &InvertedScan,
    share: f64,
) -> Estimate {
    let rows = bounded(estimator.table_rows(scan.table) * share);
    let startup = 2.0 * cost::SEEK * inverted.search.matches().len() as f64;
    let total = startup + rows * (2.0 * cost::SCANNED_ENTRY + one_row(estimator, scan).total);
    // A range of terms is read and sorted before its first row.
    let is_range = |own: &&Match| own.class == TermClass::Scalar && own.operator != "=";
    let sorting = if inverted.search.matches().iter().any(is_range) {
        rows * cost::SCANNED_ENTRY
    } else {
        0.0
    };
    Estimate { rows, startup: startup + sorting, total }
}

fn share_of(search: &Search) -> f64 {
    match search {
        Search::Match(_) => MATCH_SHARE,
        Search::All(parts) => parts.iter().map(share_of).fold(1.0, f64::min),
        Search::Any(parts) => parts.iter().map(share_of).sum::<f64>().min(1.0),
    }
}

fn is_scalar(search: &Search) -> bool {
    search.matches().iter().all(|own| own.class == TermClass::Scalar)
}

/// False if constants leave no terms to look for, as in `LIKE '%a%'`. A parameter may have a better value next time.
fn narrows(estimator: &Estimator<'_>, scan: &Scan, search: &Search) -> bool {
    match search {
        Search::All(parts) => parts.iter().any(|part| narrows(estimator, scan, part)),
        Search::Any(parts) => parts.iter().all(|part| narrows(estimator, scan, part)),
        Search::Match(own) => own.value.as_const().is_none_or(|value| {
            let query = own.query(estimator.table(scan).id, value, estimator.env.eval);
            !query.is_ok_and(|query| query.postings == Postings::Everything)
        }),
    }
}
