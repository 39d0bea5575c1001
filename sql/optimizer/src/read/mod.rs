//! The cheapest way to the rows of one table.

mod intersection;
mod inverted;
mod nearest;
pub(crate) mod skip_scans;

use crate::access::path::{self, Path};
use crate::access::terms::FOREIGN;
use crate::conditions::{comparison, terms_of};
use crate::cost::{self, Wanted};
use crate::estimate::Estimator;
use crate::folding::fold;
use crate::guide::{Penalty, ScanRule, indexes_of, method_of};
use crate::logical::{Col, Scan};
use crate::plain_conditions::plain;
use catalog::IndexDescriptor;
use catalog::table::ROWS_INDEX;
use expr::{Comparison, Expr};
use plan::access::entries::has_long_list;
use plan::optimize::{AccessRequest, Executor, Methods};
use plan::physical::{Estimate, bounded};
use plan::{Access, KeyBound, KeyPart, KeyRange, SortKey, implies};

/// An OR with more branches is not answered by a union of ranges.
const UNION_RANGES_MAX: usize = 1000;

pub(crate) struct Request<'a> {
    pub scan: &'a Scan,
    /// Conditions of a lookup join. They may narrow the path, but the join tests them.
    pub joined: &'a [&'a Expr],
    pub wanted: Wanted<'a>,
    /// Index entries do not suffice.
    pub needs_rows: bool,
}

pub(crate) struct Best {
    /// Its conjuncts are the scan's, then the join's.
    pub path: Path,
    /// Its rows are those that pass all of them.
    pub estimate: Estimate,
    /// The rows with equal values in the sorted keys.
    pub run_rows: f64,
    /// How many other paths there were.
    pub rivals: usize,
    /// Without that of a sort above.
    pub penalty: Penalty,
}

impl<'a> Request<'a> {
    pub fn new(scan: &'a Scan, wanted: Wanted<'a>) -> Self {
        Self { scan, joined: &[], wanted, needs_rows: false }
    }

    pub fn conjunct(&self, at: usize) -> &'a Expr {
        let own = &self.scan.conjuncts;
        own.get(at).unwrap_or_else(|| self.joined[at - own.len()])
    }

    fn conjuncts(&self) -> impl Iterator<Item = &'a Expr> {
        self.scan.conjuncts.iter().chain(self.joined.iter().copied())
    }
}

impl Best {
    /// Whether the conditions of a join narrow it.
    pub fn is_lookup(&self, scan: &Scan) -> bool {
        self.path.used.iter().any(|used| *used >= scan.conjuncts.len())
    }

    /// The scan's conjuncts that the path does not guarantee, numbered as its expressions are.
    pub fn filter(&self, scan: &Scan) -> Option<Expr> {
        let open =
            scan.conjuncts.iter().enumerate().filter(|(at, _)| !self.path.guaranteed.contains(at));
        let open: Vec<Expr> = open.map(|(_, conjunct)| by_ordinal(conjunct, scan)).collect();
        (!open.is_empty()).then(|| Expr::conjunction(open))
    }
}

pub(crate) fn best(estimator: &Estimator<'_>, request: &Request<'_>) -> Best {
    let mut all = candidates(estimator, request);
    let price = |own: &Best| request.wanted.price(own.estimate, own.path.sorted, own.run_rows);
    let guide = &estimator.guide;
    // A lookup join may be the only method that is allowed, so it is offered even if reading all partners at once is cheaper.
    let misses_lookup = |own: &Best| guide.is_active() && !own.is_lookup(request.scan);
    let rank = |own: &Best| {
        let penalty = own.penalty + guide.sorting(request.wanted.order.len(), own.path.sorted);
        // At most one row is never a bad bet, whatever the statistics say.
        (penalty, misses_lookup(own), !own.path.access.is_point(), price(own))
    };
    let at = (1..all.len())
        .fold(0, |best, at| if rank(&all[at]) < rank(&all[best]) { at } else { best });
    all.swap_remove(at)
}

/// The cost of finding one left row's partners, if the conditions `joined` narrow the best path.
pub(crate) fn lookup(
    estimator: &Estimator<'_>,
    scan: &Scan,
    joined: &[&Expr],
) -> Option<(Estimate, Penalty)> {
    if joined.is_empty() || scan.conjuncts.iter().any(Expr::is_volatile) {
        return None;
    }
    let best = best(estimator, &Request { joined, ..Request::new(scan, Wanted::default()) });
    best.is_lookup(scan).then_some((best.estimate, best.penalty))
}

/// Every path with its estimate; there is at least one.
pub(crate) fn candidates(estimator: &Estimator<'_>, request: &Request<'_>) -> Vec<Best> {
    let scan = request.scan;
    let table_rows = estimator.table_rows(scan.table);
    let mut rows = bounded(table_rows * estimator.of_scan(scan, request.conjuncts()));
    let rule = estimator.rule(scan);
    let mut priced = allowed_paths(estimator, request, &rule);
    if let Some((found, test_cost)) = priced.iter().find_map(|(path, cost)| match &path.access {
        Access::Inverted(scan) => Some((cost.rows, inverted::test_cost(&scan.search))),
        _ => None,
    }) {
        rows = rows.min(found);
        let others =
            priced.iter_mut().filter(|(path, _)| !matches!(path.access, Access::Inverted(_)));
        others.for_each(|(_, cost)| cost.total += cost.rows * test_cost);
    }
    nearest::price_rivals(rows, &mut priced);
    let is_selective =
        priced.iter().any(|(_, cost)| cost.rows < cost::SELECTIVE_SHARE * table_rows);
    let savings =
        if request.needs_rows || is_selective { 0.0 } else { cache_savings(estimator, scan) };
    for (path, cost) in &mut priced {
        let is_read_whole =
            request.wanted.rows.is_none() || (request.wanted.takes_all() && path.sorted == 0);
        if path.access.is_whole_table() && is_read_whole {
            cost.total -= savings;
        }
    }
    let rivals = priced.len() - 1;
    let finish = |(path, cost): (Path, Estimate)| {
        let rows = rows.min(cost.rows);
        let keys = request.wanted.order[..path.sorted].iter().map(|key| &key.expr);
        let run_rows = if path.is_total_order || matches!(path.access, Access::Nearest(_)) {
            1.0
        } else {
            rows / estimator.groups(keys, rows)
        };
        let penalty = rule.penalty(&path.access, path.sorted);
        Best { path, estimate: Estimate { rows, ..cost }, run_rows, rivals, penalty }
    };
    priced.into_iter().map(finish).collect()
}

/// The paths that `rule` allows, and those that only it can make the best.
fn allowed_paths(
    estimator: &Estimator<'_>,
    request: &Request<'_>,
    rule: &ScanRule<'_>,
) -> Vec<(Path, Estimate)> {
    let (scan, is_guided) = (request.scan, estimator.guide.is_active());
    let whole_table = || {
        let rows = estimator.table_rows(scan.table);
        (Path::full_scan(), range_cost(estimator, scan, &KeyRange::all(ROWS_INDEX), 0.0, rows))
    };
    if rule.reads_whole_table() {
        return vec![whole_table()];
    }
    let mut priced = paths(estimator, request);
    priced.retain(|(path, _)| rule.allows(&path.access));
    let is_settled = !rule.has_hint() && priced.iter().any(|(path, _)| path.access.is_point());
    for (at, conjunct) in request.conjuncts().enumerate().filter(|_| !is_settled) {
        if let Expr::Or(branches) = conjunct
            && (rule.asks_for(Methods::BITMAP_SCAN)
                || !priced.iter().any(|(path, _)| path.guaranteed.contains(&at)))
        {
            priced.extend(union(estimator, scan, branches, at));
        }
    }
    if rule.asks_for(Methods::BITMAP_SCAN)
        && !priced.iter().any(|(path, _)| method_of(&path.access) == Methods::BITMAP_SCAN)
    {
        let unions = single_unions(estimator, request).into_iter();
        priced.extend(unions.filter(|(path, _)| rule.allows(&path.access)));
    }
    let is_plain =
        |path: &Path| path.access.is_whole_table() && !(path.sorted > 0 && rule.forbids_order());
    if is_guided && !priced.iter().any(|(path, _)| is_plain(path)) {
        priced.push(whole_table());
    }
    priced
}

/// Zero unless the column cache can hold what a scan of the whole table needs.
pub(crate) fn cache_savings(estimator: &Estimator<'_>, scan: &Scan) -> f64 {
    let (rows, options) = (estimator.table_rows(scan.table), estimator.env.options);
    let savings = cost::cache_savings(rows);
    if savings == 0.0
        || options.executor == Executor::Row
        || scan.conjuncts.iter().any(Expr::is_volatile)
    {
        return 0.0;
    }
    let mut cols: Vec<Col> = scan.conjuncts.iter().flat_map(Expr::columns).collect();
    cols.extend(scan.output.iter().map(|ordinal| scan.cols.start + ordinal));
    cols.retain(|col| scan.cols.contains(col));
    cols.sort_unstable();
    cols.dedup();
    let values: Option<f64> = cols.into_iter().map(|col| estimator.column_bytes(col)).sum();
    let fits =
        |values: f64| rows * (cost::CACHED_KEY_BYTES + values) <= options.column_cache_bytes as f64;
    if values.is_some_and(fits) { savings } else { 0.0 }
}

/// The paths through single indexes. The rows of each estimate are those that it reads.
fn paths(estimator: &Estimator<'_>, request: &Request<'_>) -> Vec<(Path, Estimate)> {
    let (scan, table) = (request.scan, estimator.table(request.scan));
    let conjuncts: Vec<Expr> = request.conjuncts().map(|c| by_ordinal(c, scan)).collect();
    let key = |key: &SortKey| SortKey { expr: by_ordinal(&key.expr, scan), ..key.clone() };
    let order: Vec<SortKey> = request.wanted.order.iter().map(key).collect();
    let predicate_of = |index: &IndexDescriptor| {
        let mut predicate = estimator.env.tables.index_predicate(table, index.id)?;
        let as_written = plain(predicate.clone());
        if implies(&conjuncts, &as_written) {
            return Some(as_written);
        }
        // A query's conditions have their constants folded, as in `x % 10::bigint`.
        predicate.transform(&mut |part| fold(part, estimator.env.eval));
        Some(plain(predicate))
    };
    let expressions_of =
        |index: &IndexDescriptor| estimator.env.tables.index_expressions(table, index.id);
    let columns = (!request.needs_rows).then_some(&scan.output[..]);
    let asked = AccessRequest { table, conjuncts: &conjuncts, order: &order, columns };
    estimator.env.tables.note_request(asked);
    let found = path::Request {
        table,
        conjuncts: &conjuncts,
        order: &order,
        columns,
        predicate_of: &predicate_of,
        expressions_of: &expressions_of,
    };
    let whole = found.paths();
    let skipping = if whole[0].used.is_empty() {
        skip_scans::paths(estimator, scan, &found)
    } else {
        Vec::new()
    };
    let may_cover = estimator.rule(scan).may_cover();
    let priced =
        whole.into_iter().map(|path| (path, 0.0)).chain(skipping).map(|(mut path, in_gaps)| {
            if let Access::Index { covering, .. } = &mut path.access {
                *covering &= may_cover;
            }
            let cost = path_cost(estimator, request, &path, in_gaps);
            (path, cost)
        });
    priced
        .chain(inverted::path(estimator, request, &found))
        .chain(intersection::path(estimator, request, &found))
        .chain(nearest::path(estimator, request, &found))
        .collect()
}

/// Of a path through one ordered index. `in_gaps`: the share of the table that a skip scan reads whatever its conditions are.
fn path_cost(
    estimator: &Estimator<'_>,
    request: &Request<'_>,
    path: &Path,
    in_gaps: f64,
) -> Estimate {
    let scan = request.scan;
    let Access::Index { range, covering } = &path.access else { return one_row(estimator, scan) };
    let used = path.used.iter().map(|at| request.conjunct(*at));
    let used = used.filter(|conjunct| !estimator.lacks_prefix(conjunct));
    let predicate = path.predicate.clone().map(|mut predicate| {
        predicate.map_columns(&|ordinal| scan.cols.start + ordinal);
        predicate
    });
    let share = estimator.of_scan(scan, used.chain(&predicate));
    let read = estimator.table_rows(scan.table) * (share + in_gaps).min(1.0);
    let tested = path.on_entries.iter().filter_map(|at| scan.conjuncts.get(*at));
    let tested =
        tested.filter(|own| !has_long_list(own, &|array| estimator.length(array) as usize));
    let fetched = if *covering { 0.0 } else { estimator.of_scan(scan, tested) };
    range_cost(estimator, scan, range, fetched, read)
}

/// Of an access whose conditions are no longer at hand: they are made again from its keys.
pub(crate) fn estimate_access(estimator: &Estimator<'_>, scan: &Scan, access: &Access) -> Estimate {
    let table = estimator.table(scan);
    let of_range = |range: &KeyRange, covering: bool| {
        let ordinals = table.index_by_id(range.index).map(|index| table.index_ordinals(index));
        let ordinals =
            ordinals.into_iter().flatten().take_while(|ordinal| *ordinal < table.columns.len());
        let mut columns = ordinals.map(|ordinal| estimator.columns.expr(ordinal));
        let (mut conjuncts, mut values) = (Vec::new(), 1.0);
        for (part, column) in range.prefix.iter().zip(columns.by_ref()) {
            match part {
                KeyPart::Equal(value) => {
                    conjuncts.extend(comparison(Comparison::Eq, column, value.clone()))
                }
                KeyPart::IsNull => {
                    conjuncts.push(Expr::IsNull { arg: Box::new(column), negated: false })
                }
                KeyPart::Skip(_) => {}
                KeyPart::OneOf(list) => values *= list.len() as f64 / estimator.distinct(&column),
                KeyPart::AnyOf(array) => {
                    values *= estimator.length(array) / estimator.distinct(&column)
                }
            }
        }
        for (bound, column) in range.bounds.iter().zip(columns.next().iter().cycle()) {
            let (op, value) = match bound {
                KeyBound::Compare(op, value) => (*op, value),
                KeyBound::Row(op, values) => (*op, &values[0]),
                KeyBound::Prefix(_, pattern) => (Comparison::Eq, pattern),
                KeyBound::NotNull => continue,
            };
            conjuncts.extend(comparison(op, column.clone(), value.clone()));
        }
        let rows = estimator.table_rows(scan.table)
            * values.min(1.0)
            * estimator.of_scan(scan, &conjuncts);
        range_cost(estimator, scan, range, if covering { 0.0 } else { 1.0 }, rows)
    };
    match access {
        Access::Values(_) | Access::PkGet { .. } => one_row(estimator, scan),
        Access::Index { range, covering } => of_range(range, *covering),
        Access::Inverted(search) => inverted::estimate(estimator, scan, search),
        Access::Nearest(_) => nearest::estimate(estimator, scan, 1.0),
        Access::Union(ranges) => ranges
            .iter()
            .map(|range| of_range(range, false))
            .fold(Estimate::default(), |sum, own| sum.blocked(sum.rows + own.rows, own.total)),
    }
}

/// The cost of a cache miss, for each jump to a row of the table.
fn row_miss(estimator: &Estimator<'_>, scan: &Scan) -> f64 {
    let row_bytes = cost::ENTRY_BYTES + estimator.row_bytes(scan.table);
    cost::cache_miss(estimator.table_rows(scan.table) * row_bytes)
}

pub(crate) fn one_row(estimator: &Estimator<'_>, scan: &Scan) -> Estimate {
    let total = cost::GET + row_miss(estimator, scan);
    Estimate { rows: 1.0, startup: total, total }
}

/// Of reading `rows` entries of a range. `fetched`: the share of a secondary index's entries whose rows are read too.
fn range_cost(
    estimator: &Estimator<'_>,
    scan: &Scan,
    range: &KeyRange,
    fetched: f64,
    rows: f64,
) -> Estimate {
    let values = range.prefix.iter().map(|part| match part {
        KeyPart::Equal(_) | KeyPart::IsNull => 1.0,
        KeyPart::OneOf(values) => values.len() as f64,
        KeyPart::AnyOf(array) => estimator.length(array),
        KeyPart::Skip(_) => part.count() as f64,
    });
    let spans = bounded(values.product());
    let rows = bounded(if range.is_unique { rows.min(spans) } else { rows });
    let is_secondary = range.index != ROWS_INDEX;
    let miss = match is_secondary {
        true => cost::cache_miss(estimator.table_rows(scan.table) * cost::ENTRY_BYTES),
        false => row_miss(estimator, scan),
    };
    let (jump, each) = match (range.is_unique, is_secondary) {
        (true, _) => (cost::GET, 0.0),
        (false, true) => (cost::SEEK, cost::SCANNED_ENTRY),
        (false, false) => (cost::SEEK, cost::SCANNED_ROW),
    };
    let shards = range.shards_read(estimator.table(scan));
    let each = if shards > 1 { each + cost::MERGED_ROW } else { each };
    let startup = (jump + miss) * f64::from(shards);
    let mut total = spans * startup + rows * each;
    if is_secondary {
        total += fetched * rows * one_row(estimator, scan).total;
    }
    if range.is_everything() && rows >= estimator.table_rows(scan.table) {
        total += cost::FULL_SCAN_RISK_ROWS * cost::SCANNED_ROW;
    }
    Estimate { rows, startup, total }
}

/// The cheapest range for each branch of an OR, which is conjunct number `at`. `None` if a branch has none.
fn union(
    estimator: &Estimator<'_>,
    scan: &Scan,
    branches: &[Expr],
    at: usize,
) -> Option<(Path, Estimate)> {
    if branches.len() > UNION_RANGES_MAX {
        return None;
    }
    let (mut ranges, mut cost, rule) = (Vec::new(), Estimate::default(), estimator.rule(scan));
    for branch in branches {
        let own = Scan {
            table: scan.table,
            cols: scan.cols.clone(),
            conjuncts: terms_of(branch).to_vec(),
            output: Vec::new(),
            in_key_expressions: Vec::new(),
        };
        let request = Request { needs_rows: true, ..Request::new(&own, Wanted::default()) };
        let narrow = paths(estimator, &request).into_iter().filter(|(path, _)| {
            is_range(path) && indexes_of(&path.access).into_iter().all(|own| rule.may_combine(own))
        });
        let (path, estimate) = narrow.min_by(|a, b| a.1.total.total_cmp(&b.1.total))?;
        ranges.push(path.into_range()?);
        cost.rows += estimate.rows;
        cost.total += estimate.total + estimate.rows * cost::HASHED_ROW;
    }
    cost.startup = cost.total;
    Some((Path { used: vec![at], ..Path::new(Access::Union(ranges)) }, cost))
}

/// Whether it can be a branch of a union.
fn is_range(path: &Path) -> bool {
    !path.used.is_empty() && !matches!(path.access, Access::Inverted(_))
}

/// For a hint that asks for a bitmap scan where no indexes combine: each range alone, with its rows in the order of their keys.
fn single_unions(estimator: &Estimator<'_>, request: &Request<'_>) -> Vec<(Path, Estimate)> {
    let whole_rows = Request { needs_rows: true, wanted: Wanted::default(), ..*request };
    let ranges = paths(estimator, &whole_rows).into_iter().filter(|(path, _)| is_range(path));
    let as_union = |(path, cost): (Path, Estimate)| {
        let used = path.used.clone();
        let union = Path { used, ..Path::new(Access::Union(vec![path.into_range()?])) };
        Some((union, cost.blocked(cost.rows, cost.rows * cost::HASHED_ROW)))
    };
    ranges.filter_map(as_union).collect()
}

/// `expr` with the scan's columns by ordinal and all others from `FOREIGN` on.
fn by_ordinal(expr: &Expr, scan: &Scan) -> Expr {
    let mut copy = expr.clone();
    copy.map_columns(&|col: Col| {
        if scan.cols.contains(&col) { col - scan.cols.start } else { FOREIGN + col }
    });
    copy
}
