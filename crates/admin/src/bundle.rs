//! A node's answers to `shanghai debug bundle`, one file for each request.
//!
//! Free text can quote rows or secrets. So each file lists the fields that it keeps, and a field that is added to the API stays
//! out until it is listed here.

use crate::log_outline::LogOutline;
use crate::status::{ClusterStatus, MINUTE_MS};
use anyhow::{Result, bail};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use serde::Serialize;
use serde_json::{Map, Value, json};
use sql::console::Viewer;
use std::sync::Arc;

/// A request is a file's name, and the answer is its content.
pub const SERVICE: &str = "debug";
/// What each node says of itself.
pub const NODE_FILES: [&str; 7] = [
    "node.json",
    "health.json",
    "metrics.txt",
    "log.txt",
    "settings.json",
    "events.json",
    "replicas.json",
];
/// What any node can say of the cluster.
pub const CLUSTER_FILES: [&str; 7] = [
    "ranges.json",
    "tables.json",
    "schema.json",
    "statements.json",
    "sessions.json",
    "jobs.json",
    "history.json",
];

const STATEMENTS_MAX: usize = 500;
const TABLES_MAX: usize = 5000;
/// Other statements take values as bare words too, which are not replaced.
const STATEMENT_KINDS: [&str; 7] =
    ["select", "insert", "update", "delete", "merge", "with", "call"];

pub(crate) struct BundleService(pub Arc<ClusterStatus>);

#[async_trait]
impl Handler for BundleService {
    async fn handle(&self, name: Bytes) -> Result<Bytes, String> {
        let content = match &*String::from_utf8_lossy(&name) {
            "metrics.txt" => {
                crate::metrics::render(Some(&self.0.node)).map_err(anyhow::Error::from)
            }
            "log.txt" => Ok(LogOutline::text()),
            name => self.json(name).await.map(|value| format!("{value:#}\n")),
        };
        content.map(Bytes::from).map_err(|error| match error.downcast::<sql::SqlError>() {
            Ok(error) => format!("SQLSTATE {}", error.sqlstate),
            Err(error) => error.to_string(),
        })
    }
}

impl BundleService {
    async fn json(&self, name: &str) -> Result<Value> {
        let (status, server, viewer) = (&self.0, &self.0.node.server, &Viewer::trusted());
        Ok(match name {
            "node.json" => self.node(),
            "health.json" => {
                let health = status.health().await;
                let causes = keep(&health.causes, "kind status node ranges");
                json!({ "status": health.status, "seen_by": health.seen_by, "causes": causes, "nodes": health.nodes, "services": health.services })
            }
            "settings.json" => {
                let settings =
                    sql::console::settings(server).into_iter().map(|setting| json!(setting));
                settings
                    .map(|own| {
                        keep(
                            &own,
                            if own["kind"] == "string" {
                                "name source"
                            } else {
                                "name source value"
                            },
                        )
                    })
                    .collect()
            }
            "events.json" => {
                keep(sql::console::events(server, viewer).await?, "at seen_by kind table")
            }
            "replicas.json" => {
                let report = status.report(false);
                let replicas = keep(report.ranges, "id generation voters learners leads_in");
                json!({ "replicas": replicas, "damaged": report.damaged, "voters_behind": report.supplement.behind })
            }
            "ranges.json" => keep(
                crate::http::ranges::of(status, viewer, "").await?,
                "nodes unheard ranges id tables size_bytes requests_per_second has_quorum replicas",
            ),
            "tables.json" => keep(
                sql::console::tables(server, "", Default::default(), TABLES_MAX).await?,
                "tables count unheard indexes name rows size_bytes scans full_scans rows_read rows_written is_unused",
            ),
            "schema.json" => json!(sql::console::schema_outline(server).await?),
            "statements.json" => {
                statements(&json!(sql::console::statements(server, viewer, STATEMENTS_MAX).await?))
            }
            "sessions.json" => keep(
                sql::console::sessions(server, viewer).await,
                "sessions unheard waits_known pid node database state state_ms transaction_ms waits_for waits_on blocked_by",
            ),
            "jobs.json" => keep(
                sql::console::jobs(server, viewer).await?,
                "id kind status node progress bytes created finished",
            ),
            "history.json" => self.history().await,
            _ => bail!("this release has no such file"),
        })
    }

    fn node(&self) -> Value {
        let node = &self.0.node;
        json!({
            "id": node.id(),
            "build": node.build,
            "cluster_version": node.transport.cluster_version().active(),
            "architecture": std::env::consts::ARCH,
            "kernel": std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default().trim(),
            "cores": std::thread::available_parallelism().ok(),
            "has_encryption_keys": node.host.keys().is_some(),
            "round_trips": node.round_trips(),
        })
    }

    /// It includes the nodes that are down.
    async fn history(&self) -> Value {
        let mut all = Map::new();
        for node in &self.0.survey(false).await.nodes {
            for (name, minutes) in [("hour", 60), ("day", 24 * 60)] {
                all.insert(
                    format!("node {}, last {name}", node.id),
                    json!(self.0.history(Some(node.id), minutes * MINUTE_MS).await.0),
                );
            }
        }
        all.into()
    }
}

/// A statement that has never succeeded may have a value where a name belongs, as in `VALUES ("text")`.
fn statements(all: &Value) -> Value {
    let is_safe = |statement: &&Value| {
        let query = statement["query"].as_str().unwrap_or_default().to_lowercase();
        statement["calls"] != 0 && STATEMENT_KINDS.iter().any(|kind| query.starts_with(kind))
    };
    let safe = Vec::from_iter(all["statements"].as_array().into_iter().flatten().filter(is_safe));
    keep(safe, "database query calls total_ms mean_ms p99_ms max_ms wait_ms rows retries errors")
}

/// `value` with only the named `fields`, at any depth.
fn keep(value: impl Serialize, fields: &str) -> Value {
    fn prune(value: &mut Value, fields: &[&str]) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| prune(item, fields)),
            Value::Object(members) => {
                members.retain(|name, _| fields.contains(&name.as_str()));
                members.values_mut().for_each(|member| prune(member, fields));
            }
            _ => {}
        }
    }
    let mut value = json!(value);
    prune(&mut value, &Vec::from_iter(fields.split(' ')));
    value
}
