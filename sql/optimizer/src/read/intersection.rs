//! Intersects ordered indexes on single columns, as for `owner = $1 AND label = $2` with an index on each.
//!
//! The entries with one value are in the order of their row keys. So they are a posting list, and the scan of inverted indexes reads them.

use super::{Request, one_row};
use crate::access::path::{self, Path};
use crate::cost;
use crate::estimate::Estimator;
use crate::guide::ScanRule;
use catalog::index_method::TermClass;
use catalog::{IndexDescriptor, IndexState};
use expr::{Comparison, Expr};
use plan::Access;
use plan::access::entries::EntryColumns;
use plan::access::inverted::{InvertedScan, Match, Search};
use plan::conditions::reads;
use plan::keys::{compares_exactly, key_column};
use plan::physical::{Estimate, bounded};

/// The entries of one index that satisfy one conjunct.
struct List {
    conjunct: usize,
    search: Match,
    entries: f64,
}

/// `None` unless a second list saves more fetches than it costs, or a hint names it.
pub(super) fn path(
    estimator: &Estimator<'_>,
    request: &Request<'_>,
    by_ordinal: &path::Request<'_>,
) -> Option<(Path, Estimate)> {
    let scan = request.scan;
    let rows_of = |conjuncts: &[usize]| {
        let share = estimator.of_scan(scan, conjuncts.iter().map(|at| request.conjunct(*at)));
        bounded(estimator.table_rows(scan.table) * share)
    };
    let rule = estimator.rule(scan);
    let own = by_ordinal.conjuncts.get(..scan.conjuncts.len()).filter(|own| own.len() > 1)?;
    let lists = own.iter().enumerate().filter_map(|(conjunct, condition)| {
        let search = equality(condition, by_ordinal, &rule)?;
        Some(List { conjunct, search, entries: rows_of(&[conjunct]) })
    });
    let mut lists: Vec<List> = lists.collect();
    lists.sort_by(|a, b| a.entries.total_cmp(&b.entries));
    let fetch = one_row(estimator, scan).total;
    let (mut used, mut parts) = (Vec::new(), Vec::new());
    let (mut rows, mut reading) = (f64::INFINITY, 0.0);
    for list in lists {
        // A long list is probed only for the rows that are left.
        let own = 2.0 * cost::SEEK + (list.entries * cost::SCANNED_ENTRY).min(rows * cost::SEEK);
        let left = rows_of(&[&used[..], &[list.conjunct]].concat());
        if own < (rows - left) * fetch || rule.lists_bitmap_indexes() {
            (rows, reading) = (left, reading + own);
            used.push(list.conjunct);
            parts.push(Search::Match(Box::new(list.search)));
        }
    }
    if parts.len() < 2 {
        return None;
    }
    let covering = by_ordinal.reads_only(&EntryColumns::of_row_key(by_ordinal.table), &used);
    let startup = 2.0 * cost::SEEK * parts.len() as f64;
    let total = reading + if covering { 0.0 } else { rows * fetch };
    let access = Access::Inverted(Box::new(InvertedScan { search: Search::All(parts), covering }));
    let sorted = by_ordinal.sorted_by_row_key();
    let path = Path { guaranteed: used.clone(), used, sorted, ..Path::new(access) };
    Some((path, Estimate { rows, startup, total }))
}

/// `column = value`, if an index lists its rows. The value must be the same for the whole statement.
fn equality(condition: &Expr, request: &path::Request<'_>, rule: &ScanRule<'_>) -> Option<Match> {
    let table = request.table;
    let (Comparison::Eq, left, right) = condition.as_comparison()? else { return None };
    let (column, value, value_at) =
        if key_column(left).is_some() { (left, right, 1) } else { (right, left, 0) };
    let ordinal = key_column(column)?;
    let column = table.columns.get(ordinal)?;
    if reads(value, |_| true)
        || condition.is_volatile()
        || condition.calls_routine()
        || !compares_exactly(value.sql_type(), &column.ty.ty)
        || table.has_nondeterministic_key(column)
    {
        return None;
    }
    let lists_rows = |index: &&IndexDescriptor| {
        index.is_ordered()
            && index.state == IndexState::Public
            && rule.may_combine(index.id)
            && !index.unique
            && index.predicate.is_none()
            && index.expressions.is_empty()
            && matches!(&index.columns[..], [only] if only.column == column.id)
    };
    let index = table.secondary_indexes().find(lists_rows)?;
    let mut test = condition.clone();
    *test.children_mut()[value_at] = Expr::column(table.first_expression(), value.ty().clone());
    Some(Match {
        index: index.id,
        key: 0,
        class: TermClass::Scalar,
        key_type: column.ty.ty.clone(),
        operator: "=",
        value: value.clone(),
        is_list: false,
        test,
        predicate: None,
        is_computed: false,
    })
}
