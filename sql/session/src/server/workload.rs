//! What the index advisor needs of each node, beside the counters of the statistics views.

use super::Server;
use super::peers::{Question, Unheard};
use crate::monitor::samples::Example;
use crate::monitor::statements::StatementKey;
use catalog::Oid;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::time::Duration;

/// Of one node and one database. Times are microseconds since 1970.
#[derive(Serialize, Deserialize)]
pub struct WorkloadReport {
    /// Each with the time that it took.
    pub examples: Vec<(StatementKey, Duration, Example)>,
    /// Since when the node has counted the scans of indexes: its start, or the last reset.
    pub scans_since: i64,
    /// The same for `pg_stat_statements`.
    pub statements_since: i64,
    /// For each index whose table the node has used, a time at which it existed already.
    pub first_seen: HashMap<Oid, i64>,
}

pub(super) fn report(server: &Server, database: Oid) -> WorkloadReport {
    WorkloadReport {
        examples: server.monitor.samples.examples_in(database),
        scans_since: server.started_at.max(server.monitor.databases.of(database).lock().reset_at),
        statements_since: server.monitor.statements.since(),
        first_seen: server.shared.codes.usage.first_seen(),
    }
}

/// The reports of all nodes that answer, this one included.
pub async fn reports(server: &Server, database: Oid) -> (Vec<WorkloadReport>, Unheard) {
    let (mut reports, unheard) = server.ask_all(&Question::Workload(database)).await;
    reports.push(report(server, database));
    (reports, unheard)
}
