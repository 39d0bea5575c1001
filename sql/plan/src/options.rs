//! The settings that the optimizer heeds.

use std::ops::BitOr;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub executor: Executor,
    /// What the `enable_*` settings turn off. Such a method is still used if nothing else can run the query.
    pub disabled: Methods,
    /// `join_collapse_limit = 1`: joins with a condition run in the order in which they are written.
    pub keeps_join_order: bool,
    /// `pg_hint_plan.enable_hint = off`.
    pub ignores_hints: bool,
    pub vector_indexes: VectorIndexes,
    /// `parallel_setup_cost`.
    pub parallel_setup_cost: u64,
    /// `max_parallel_workers_per_gather`.
    pub parallel_workers: usize,
    /// The size of the column cache. Zero if scans do not use it.
    pub column_cache_bytes: usize,
    /// What the transient indexes of one plan may take.
    pub transient_bytes: usize,
    /// For a cursor: the share of a large result, in millionths, that is expected to be fetched.
    pub fetched_millionths: Option<u32>,
}

impl Options {
    /// The input of a sort or aggregate runs in parallel from this estimated cost on; `None`: never.
    pub fn parallel_cost(&self) -> Option<u64> {
        (self.parallel_workers > 0).then_some(self.parallel_setup_cost)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VectorIndexes {
    #[default]
    ByCost,
    /// The transaction cannot search them, or the answer must be exact.
    Unusable,
}

/// The setting `executor`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Executor {
    /// DataFusion for large sorts, aggregates and joins, else the row executor.
    #[default]
    Auto,
    Row,
    /// DataFusion for every operator that it has.
    Vectorized,
}

/// A set of ways to scan, join, sort or group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Methods(u16);

impl Methods {
    pub const NONE: Self = Self(0);
    pub const SEQ_SCAN: Self = Self(1);
    pub const INDEX_SCAN: Self = Self(1 << 1);
    pub const INDEX_ONLY_SCAN: Self = Self(1 << 2);
    /// Unions and intersections of index ranges, and searches of inverted indexes.
    pub const BITMAP_SCAN: Self = Self(1 << 3);
    pub const HASH_JOIN: Self = Self(1 << 4);
    /// A nested loop that reads the partners of each outer row through an index.
    pub const LOOKUP_JOIN: Self = Self(1 << 5);
    /// A nested loop that keeps the inner rows in memory, and tries each pair.
    pub const MATERIALIZED_JOIN: Self = Self(1 << 6);
    pub const NESTED_LOOP: Self = Self(Self::LOOKUP_JOIN.0 | Self::MATERIALIZED_JOIN.0);
    /// That join, and transient indexes.
    pub const MATERIAL: Self = Self(1 << 7);
    /// Remembering the results of a correlated subquery.
    pub const MEMOIZE: Self = Self(1 << 8);
    pub const SORT: Self = Self(1 << 9);
    pub const INCREMENTAL_SORT: Self = Self(1 << 10);
    pub const HASH_AGGREGATE: Self = Self(1 << 11);
    pub const PARTITION_PRUNING: Self = Self(1 << 12);

    /// The settings that act, and what each turns off.
    pub const SETTINGS: [(&'static str, Self); 12] = [
        ("enable_seqscan", Self::SEQ_SCAN),
        ("enable_indexscan", Self::INDEX_SCAN),
        ("enable_indexonlyscan", Self::INDEX_ONLY_SCAN),
        ("enable_bitmapscan", Self::BITMAP_SCAN),
        ("enable_hashjoin", Self::HASH_JOIN),
        ("enable_nestloop", Self::NESTED_LOOP),
        ("enable_material", Self::MATERIAL),
        ("enable_memoize", Self::MEMOIZE),
        ("enable_sort", Self::SORT),
        ("enable_incremental_sort", Self::INCREMENTAL_SORT),
        ("enable_hashagg", Self::HASH_AGGREGATE),
        ("enable_partition_pruning", Self::PARTITION_PRUNING),
    ];

    /// Whether it has any of `others`.
    pub fn has(self, others: Self) -> bool {
        self.0 & others.0 != 0
    }

    #[must_use]
    pub const fn with(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    #[must_use]
    pub fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    #[must_use]
    pub fn only(self, others: Self) -> Self {
        Self(self.0 & others.0)
    }
}

impl BitOr for Methods {
    type Output = Self;

    fn bitor(self, others: Self) -> Self {
        self.with(others)
    }
}
