//! Prometheus metrics of statements and sessions. Every label value is a constant.

use core_domain::ConsistencyLevel;
use plan::{Plan, Planned};
use sql_error::SqlError;
use std::sync::OnceLock;
use std::time::Duration;
use telemetry::metrics::{
    self, Histogram, HistogramVec, IntCounter, IntCounterVec, LATENCY_BOUNDS, MetricFamily,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatementKind {
    Select,
    Insert,
    Update,
    Delete,
    Copy,
    /// BEGIN, COMMIT and their kin.
    Transaction,
    Ddl,
    Other,
}

/// By `StatementKind`.
const KINDS: [&str; 8] =
    ["select", "insert", "update", "delete", "copy", "transaction", "ddl", "other"];

/// The classes of SQLSTATEs in appendix A of PostgreSQL's manual. RAISE can make up others, which count as P0.
const CLASSES: [&str; 43] = [
    "00", "01", "02", "03", "08", "09", "0A", "0B", "0F", "0L", "0P", "0Z", "20", "21", "22", "23",
    "24", "25", "26", "27", "28", "2B", "2D", "2F", "34", "38", "39", "3B", "3D", "3F", "40", "42",
    "44", "53", "54", "55", "57", "58", "72", "F0", "HV", "P0", "XX",
];

impl StatementKind {
    pub fn of(planned: &Planned) -> Self {
        match (&planned.plan, planned.tag.0) {
            (Plan::Txn(_), _) => Self::Transaction,
            (Plan::Ddl(_), _) => Self::Ddl,
            (_, "SELECT") => Self::Select,
            (_, "INSERT") => Self::Insert,
            (_, "UPDATE") => Self::Update,
            (_, "DELETE") => Self::Delete,
            (_, "COPY") => Self::Copy,
            _ => Self::Other,
        }
    }

    pub(crate) fn can_be_explained(self) -> bool {
        matches!(self, Self::Select | Self::Insert | Self::Update | Self::Delete)
    }
}

pub struct Metrics {
    statement_seconds: HistogramVec,
    /// Its children by kind and level, once they are used.
    by_kind: [[OnceLock<Histogram>; 3]; KINDS.len()],
    errors: IntCounterVec,
    /// The sum of `errors`.
    all_errors: IntCounter,
    pub(crate) commit_seconds: Histogram,
    pub(crate) table_wait_seconds: Histogram,
    pub retries: IntCounter,
    pub(crate) arrivals: IntCounterVec,
    pub(crate) distributed_runs: IntCounterVec,
    pub(crate) rows_returned: IntCounter,
    pub(crate) rows_changed: IntCounter,
    pub bytes_received: IntCounter,
    pub bytes_sent: IntCounter,
}

/// Counts since the node's start.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    /// By the level asked for: eventual, causal, strong.
    pub statements: [u64; 3],
    pub errors: u64,
    /// As `telemetry::metrics::bucket_counts` returns them.
    pub latencies: Vec<u64>,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            statement_seconds: metrics::latency_by(
                "shanghai_statement_duration_seconds",
                "Time to execute a statement and send its rows, by kind and by the consistency asked for.",
                &["kind", "consistency"],
            ),
            by_kind: Default::default(),
            errors: metrics::counter_by(
                "shanghai_errors_total",
                "Errors sent to clients, by SQLSTATE class.",
                &["class"],
            ),
            all_errors: metrics::counter("errors", "Not exported."),
            commit_seconds: metrics::latency(
                "shanghai_commit_duration_seconds",
                "Time to commit a transaction that has written.",
            ),
            table_wait_seconds: metrics::latency(
                "shanghai_table_lock_wait_duration_seconds",
                "Time that statements waited for a table lock.",
            ),
            retries: metrics::counter(
                "shanghai_statement_retries_total",
                "Times that the server executed a statement again after a conflict.",
            ),
            arrivals: metrics::counter_by(
                "shanghai_sessions_resumed_total",
                "Sessions that a proxy has moved to this node, by what became of their transaction.",
                &["transaction"],
            ),
            distributed_runs: metrics::counter_by(
                "shanghai_distributed_runs_total",
                "Runs of distributed parts of queries that this node has coordinated, by outcome.",
                &["outcome"],
            ),
            rows_returned: metrics::counter(
                "shanghai_rows_returned_total",
                "Rows that queries have returned.",
            ),
            rows_changed: metrics::counter(
                "shanghai_rows_changed_total",
                "Rows that statements have inserted, updated or deleted.",
            ),
            bytes_received: metrics::counter(
                "shanghai_sql_received_bytes_total",
                "Bytes received from SQL clients.",
            ),
            bytes_sent: metrics::counter(
                "shanghai_sql_sent_bytes_total",
                "Bytes sent to SQL clients.",
            ),
        }
    }
}

impl Metrics {
    pub(crate) fn observe_statement(
        &self,
        kind: StatementKind,
        asked: ConsistencyLevel,
        took: Duration,
    ) {
        let histogram = self.by_kind[kind as usize][asked as usize].get_or_init(|| {
            self.statement_seconds.with_label_values(&[KINDS[kind as usize], asked.as_str()])
        });
        histogram.observe(took.as_secs_f64());
    }

    /// `error` is being sent to a client.
    pub fn count_error(&self, error: &SqlError) {
        let class = CLASSES.into_iter().find(|class| error.sqlstate.starts_with(class));
        self.errors.with_label_values(&[class.unwrap_or("P0")]).inc();
        self.all_errors.inc();
    }

    pub fn collect(&self) -> Vec<MetricFamily> {
        let mut families = metrics::collect(&[
            &self.statement_seconds,
            &self.errors,
            &self.commit_seconds,
            &self.table_wait_seconds,
            &self.retries,
            &self.arrivals,
            &self.distributed_runs,
            &self.rows_returned,
            &self.rows_changed,
            &self.bytes_received,
            &self.bytes_sent,
        ]);
        families.extend(admission::controller().metrics());
        families
    }

    pub fn totals(&self) -> Totals {
        let latencies = vec![0; LATENCY_BOUNDS.len() + 1];
        let mut totals = Totals { statements: [0; 3], errors: self.all_errors.get(), latencies };
        for (level, histogram) in self.by_kind.iter().flat_map(|levels| levels.iter().enumerate()) {
            let counts = histogram.get().map(metrics::bucket_counts).unwrap_or_default();
            totals.statements[level] += counts.iter().sum::<u64>();
            totals.latencies.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        }
        totals
    }
}
