//! The cost model. A unit is roughly a microsecond on a node that leads the data.

use plan::SortKey;
use plan::physical::Estimate;

/// Starting to read a span.
pub(crate) const SEEK: f64 = 6.0;
/// What a request costs in addition if it reads one span alone, as for each row of a semi or anti join.
pub(crate) const LONE_SEEK: f64 = 8.0;
/// One row of a span.
pub(crate) const SCANNED_ROW: f64 = 0.6;
/// One entry of a secondary index.
pub(crate) const SCANNED_ENTRY: f64 = 0.45;
/// One row or entry that is merged with those of other shards.
pub(crate) const MERGED_ROW: f64 = 0.15;
/// One key among many that are read together.
pub(crate) const GET: f64 = 2.0;
/// Reading and decompressing a block that is not cached, for a key or a seek.
const COLD_BLOCK: f64 = 40.0;
/// So much of a table or index is expected to be cached.
const CACHED_BYTES: f64 = (128 << 20) as f64;
/// What a stored row or index entry takes beside its values.
pub(crate) const ENTRY_BYTES: f64 = 50.0;
/// A table that is small by its statistics may have grown since, so a scan of all of it counts as so many more rows.
pub(crate) const FULL_SCAN_RISK_ROWS: f64 = 100.0;
/// One row passing through an operator, or tested by a condition.
pub(crate) const ROW: f64 = Estimate::ROW_COST;
/// One row put into a hash table.
pub(crate) const HASHED_ROW: f64 = 0.3;
/// One search in a hash table.
pub(crate) const PROBE: f64 = 0.1;
/// One comparison of a sort.
const COMPARISON: f64 = 0.03;
/// Starting a subquery.
pub(crate) const SUBQUERY: f64 = 2.0;
/// Choosing the partitions for one left row or one run of a subquery.
pub(crate) const PRUNING: f64 = 1.0;

/// Matching rows are seldom spread evenly, so a plan that stops early is expected to read so many times its share.
const EARLY_STOP_RISK: f64 = 2.0;

/// Sorts, aggregates and hash joins of at least this many rows run on DataFusion.
pub(crate) const VECTORIZED_ROWS_MIN: f64 = 50_000.0;

/// Beyond those rows, DataFusion's operators take this share of the row executor's time.
const VECTORIZED_SHARE: f64 = 1.0 / 6.0;

/// One row of a table that fits the column cache. That takes about a tenth of this; the rest is for the risk that the cache is cold.
const CACHED_ROW: f64 = 0.03;
/// For the same reason, an index that reads less than this share of a table is not given up for the cache.
pub(crate) const SELECTIVE_SHARE: f64 = 0.01;
/// The first rows of a table are priced as if the cache lacked them. Plans for small tables thus do not count on it.
const UNCACHED_ROWS: f64 = 20_000.0;
/// A scan that costs so much has more rows than those.
pub(crate) const LARGE_SCAN: f64 = UNCACHED_ROWS * SCANNED_ROW;
/// What the cache takes for a row's key.
pub(crate) const CACHED_KEY_BYTES: f64 = 8.0;
/// One row tested by a join's runtime filter.
pub(crate) const SCREENED_ROW: f64 = 0.002;

/// What the reader of a plan would like. A plan is right without heeding it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Wanted<'a> {
    /// The reader sorts by these keys, as far as the plan has not.
    pub order: &'a [SortKey],
    /// The reader stops after about so many rows.
    pub rows: Option<f64>,
    /// The first key is the distance from a value that the plan does not compute, and a rough order by it will do.
    pub may_be_rough: bool,
}

impl<'a> Wanted<'a> {
    pub fn new(order: &'a [SortKey], rows: Option<f64>) -> Self {
        Self { order, rows, may_be_rough: false }
    }

    /// For a reader whose `rows` are already a generous guess.
    pub fn reading(rows: f64) -> Self {
        Self::new(&[], Some(rows / EARLY_STOP_RISK))
    }

    /// Whether the reader takes all rows of a plan that lacks the order.
    pub fn takes_all(self) -> bool {
        self.rows.is_none() || !self.order.is_empty()
    }

    /// For a reader that keeps the share `selectivity` of the rows.
    pub fn filtered(self, selectivity: f64) -> Self {
        Self { rows: self.rows.map(|rows| rows / selectivity.max(f64::MIN_POSITIVE)), ..self }
    }

    /// What the reader pays for a plan that gives `sorted` of the keys, in runs of `run_rows` rows with equal values.
    pub fn price(self, plan: Estimate, sorted: usize, run_rows: f64) -> f64 {
        let is_sorted = sorted == self.order.len();
        if !is_sorted && sorted == 0 {
            return plan.total + sort(plan.rows, self.rows);
        }
        let finishing = if is_sorted { 0.0 } else { run_rows };
        let read =
            self.rows.map_or(plan.rows, |rows| (EARLY_STOP_RISK * rows + finishing).min(plan.rows));
        let sorting = if is_sorted { 0.0 } else { sort(read, Some(run_rows)) };
        plan.until(read) + sorting
    }
}

/// What a jump to any key costs in addition, in a table or index of this size.
pub(crate) fn cache_miss(bytes: f64) -> f64 {
    COLD_BLOCK * (1.0 - CACHED_BYTES / bytes).max(0.0)
}

/// How many rows of the row executor cost as much as `rows` do in a plan that may run on DataFusion.
pub(crate) fn vectorized(rows: f64) -> f64 {
    rows.min(VECTORIZED_ROWS_MIN) + (rows - VECTORIZED_ROWS_MIN).max(0.0) * VECTORIZED_SHARE
}

/// What the column cache saves in a scan of a whole table.
pub(crate) fn cache_savings(rows: f64) -> f64 {
    (rows - UNCACHED_ROWS).max(0.0) * (SCANNED_ROW - CACHED_ROW)
}

/// Sorting `rows` rows, of which the first `kept` are needed.
pub(crate) fn sort(rows: f64, kept: Option<f64>) -> f64 {
    let compared = kept.map_or(rows, |kept| kept.min(rows)).max(2.0);
    rows * (ROW + COMPARISON * compared.log2())
}
