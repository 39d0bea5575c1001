//! The probes for load balancers and for rolling restarts.
//!
//! They are separate because a balancer must go on using the nodes that are up while another one is down or behind.

use super::Watched;
use crate::status::ClusterStatus;
use axum::extract::State;
use axum::http::StatusCode;
use cluster::rivals::Clash;
use core_domain::TimestampOracle;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// `/ready`: whether this node should get new clients.
pub(super) async fn ready(State(watched): State<Arc<Watched>>) -> (StatusCode, String) {
    let verdict = readiness(&watched).await;
    let clashes = running(&watched).map(|status| status.node.rivals.clashes());
    ready_answer(verdict, &clashes.unwrap_or_default())
}

/// The original cluster stays ready beside a rival, and names it on a further line.
fn ready_answer(verdict: Result<(), String>, clashes: &[Clash]) -> (StatusCode, String) {
    let (status, mut body) = answer("ready", verdict);
    if status == StatusCode::OK {
        body.extend(clashes.iter().map(|clash| format!("{clash}\n")));
    }
    (status, body)
}

/// `/safe-to-stop`: whether every range keeps an up-to-date majority if any one node stops.
pub(super) async fn safe_to_stop(State(watched): State<Arc<Watched>>) -> (StatusCode, String) {
    let verdict = async {
        readiness(&watched).await?;
        let status = running(&watched)?;
        if status.node.is_edge() {
            return Err("this is an edge node, which can stop at any time; ask another node about the centre".to_owned());
        }
        let survey = status.survey(true).await;
        super::safe_to_stop::check(&survey)
    };
    answer("safe to stop a node", verdict.await)
}

fn answer(claim: &str, verdict: Result<(), String>) -> (StatusCode, String) {
    match verdict {
        Ok(()) => (StatusCode::OK, format!("{claim}\n")),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("not {claim}: {why}\n")),
    }
}

fn running(watched: &Watched) -> Result<&Arc<ClusterStatus>, String> {
    watched.status.get().ok_or_else(|| "waiting for a cluster".to_owned())
}

/// Whether the node is in the right cluster, is not stopping or rebuilding, and reaches the oracle. An edge node needs only its copy.
async fn readiness(watched: &Watched) -> Result<(), String> {
    let node = &running(watched)?.node;
    if watched.is_draining.load(Ordering::Acquire) {
        return Err("draining".to_owned());
    }
    if let Some(edge) = node.server.kv.edge() {
        return edge.newest_cut().map(drop).ok_or_else(|| "this edge node has no copy".to_owned());
    }
    let clashes = node.rivals.clashes();
    if let Some(clash) = clashes.iter().find(|clash| !clash.is_original) {
        return Err(clash.to_string());
    }
    let rebuilds = node.store.rebuild_status();
    if rebuilds.pending > 0 {
        let progress = || format!("rebuilding {} replicas", rebuilds.pending);
        return Err(rebuilds.obstacle.unwrap_or_else(progress));
    }
    // The original cluster serves on beside a rival, unless that has cost it its majority.
    node.coordinator.now().await.map(drop).map_err(|error| match clashes.first() {
        Some(clash) => format!("{error}; {clash}"),
        None => error.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::ClusterId;

    #[test]
    fn a_ready_node_names_a_clash() {
        assert_eq!(ready_answer(Ok(()), &[]), (StatusCode::OK, "ready\n".to_owned()));
        let clash =
            Clash { own: ClusterId(1), rival: ClusterId(2), at: "a:1".into(), is_original: true };
        let body = format!("ready\n{clash}\n");
        assert_eq!(ready_answer(Ok(()), &[clash]), (StatusCode::OK, body));
    }
}
