//! The cluster's edge nodes.

use super::READ_TIMEOUT;
use core_domain::time::cluster_micros;
use serde::Serialize;
use session::Server;
use session::server::sites::{edge_infos, refresh};

#[derive(Serialize)]
pub struct Sites {
    /// By id.
    edges: Vec<EdgeRow>,
    /// The system range has not answered, so these are the edge nodes as this node last knew them.
    is_stale: bool,
    unheard: Vec<u64>,
}

#[derive(Serialize)]
struct EdgeRow {
    id: u64,
    state: &'static str,
    locality: String,
    /// The last contact. The fields below it are as of then, except for the ages.
    at: i64,
    silence_ms: i64,
    gateway: u64,
    backlog: u64,
    copy_age_ms: Option<i64>,
    tables_missing: u64,
    release: String,
    needs_upgrade: bool,
    is_disk_full: bool,
}

pub async fn sites(server: &Server) -> Sites {
    let unheard =
        tokio::time::timeout(2 * READ_TIMEOUT, refresh(server)).await.ok().and_then(Result::ok);
    let now = cluster_micros();
    let age_ms = |micros: i64| (now - micros).max(0) / 1000;
    let edges = edge_infos(server).into_iter().map(|edge| EdgeRow {
        id: edge.node,
        state: edge.state.as_str(),
        locality: edge.locality.to_string(),
        at: edge.last_contact / 1000,
        silence_ms: age_ms(edge.last_contact),
        gateway: edge.gateway,
        backlog: edge.backlog,
        copy_age_ms: edge.copied_at.map(age_ms),
        tables_missing: edge.tables_missing,
        release: edge.release,
        needs_upgrade: edge.needs_upgrade,
        is_disk_full: edge.is_disk_full,
    });
    Sites {
        edges: edges.collect(),
        is_stale: unheard.is_none(),
        unheard: unheard.unwrap_or_default().nodes(),
    }
}
