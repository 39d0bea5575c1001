//! What a node counts and keeps about its statements. All of it is in memory. Only the history of plans outlives the process.
//!
//! ```text
//! metrics.rs     Prometheus metrics of statements and sessions
//! statements.rs  pg_stat_statements: one entry for each shape of statement
//! times.rs       sums and percentiles of durations
//! samples.rs     a recent slow trace of each heavy statement
//! databases.rs   pg_stat_database
//! functions.rs   pg_stat_user_functions
//! ```
//!
//! `statement/measure.rs` feeds it, and `server/peers.rs` sums it over the nodes.

pub(crate) mod databases;
mod functions;
pub(crate) mod metrics;
pub mod samples;
pub mod statements;
mod times;

use databases::Databases;
use metrics::Metrics;
use samples::Samples;
use statements::Statements;
use std::sync::Arc;
use std::time::Duration;
use system_tables::SpanInfo;
use telemetry::trace::Trace;

/// Takes finished traces to a collector. It must not wait.
pub type TraceSink = Arc<dyn Fn(Arc<Trace>) + Send + Sync>;

pub struct Monitor {
    pub(crate) metrics: Arc<Metrics>,
    pub statements: Statements,
    pub samples: Samples,
    pub plans: Arc<plan_history::History>,
    pub(crate) databases: Databases,
    pub(crate) functions: functions::Functions,
}

impl Monitor {
    /// `now` is in microseconds since 1970.
    pub fn new(now: i64) -> Self {
        Self {
            metrics: Arc::default(),
            statements: Statements::new(now),
            samples: Samples::default(),
            plans: Arc::default(),
            databases: Databases::default(),
            functions: functions::Functions::default(),
        }
    }
}

/// To the microsecond.
pub fn milliseconds(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1000.0
}

/// The spans of `trace`, depth first.
pub fn span_infos(trace: &Trace) -> Vec<SpanInfo> {
    let info = |(position, depth): (usize, usize)| {
        let span = &trace.spans[position];
        let parent = span.parent.map(|parent| trace.span_id(parent)).or(trace.remote_parent);
        let attributes: Vec<String> =
            span.attributes.iter().map(|(key, value)| format!("{key}={value}")).collect();
        SpanInfo {
            trace_id: format!("{:032x}", trace.id),
            span_id: format!("{:016x}", trace.span_id(position)),
            parent_id: parent.map(|id| format!("{id:016x}")),
            depth: depth as i32,
            name: span.name.to_string(),
            node: span.node,
            start_ms: milliseconds(span.start),
            duration_ms: milliseconds(span.duration),
            attributes: attributes.join(" "),
        }
    };
    trace.tree().into_iter().map(info).collect()
}
