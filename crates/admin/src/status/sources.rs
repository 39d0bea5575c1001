//! What the cluster's health is told by the node and its registry.

use super::roster::{Roster, RosterReader};
use super::{Cause, Status};
use crate::node::Node;
use anyhow::{Context, Result};
use cluster::rivals::Clash;
use core_domain::{CLOCK_OFFSET_MAX, KvStore, NodeId};
use node::{identity, registry};
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::Engine;

/// What this node has to report beyond its ranges and its load. It runs for every survey, and does no I/O.
pub(super) fn causes(node: &Node) -> Vec<Cause> {
    let mut causes = Vec::new();
    causes.extend(node.rivals.clashes().iter().map(clash_cause));
    causes.extend(clock_cause(node));
    causes.extend(decommission_causes(node));
    causes.extend(standby_cause(node));
    causes
}

/// The message has no numbers, so that those of all nodes are shown as one.
fn standby_cause(node: &Node) -> Option<Cause> {
    let standby = sql::standby_status(&node.server).filter(|_| !node.is_edge())?;
    let lag_max = node.server.system_settings().borrow().duration("health_stall_max");
    let (kind, message, advice) = match standby.status {
        "lost" => (
            "standby_lost",
            "this standby can no longer follow its primary",
            "shanghai.standby_status() tells why. Make a new, empty cluster the standby.",
        ),
        "fenced" => (
            "standby_fenced",
            "this cluster is fenced, and follows no primary",
            "Finish the switch, and call shanghai.standby_follow() here.",
        ),
        _ if standby.lag? > standby.delay + lag_max => (
            "standby_lagging",
            "this standby is behind its primary by more than health_stall_max",
            "Read shanghai.standby_status(), and check the primary and the network.",
        ),
        _ => return None,
    };
    Some(Cause::new(kind, message.to_owned(), advice))
}

/// `clock_offset`, if the machine's clock is too far from cluster time.
fn clock_cause(node: &Node) -> Option<Cause> {
    let offset = node.evaluator.cluster_clock()?.offset_seconds();
    if offset.abs() <= CLOCK_OFFSET_MAX.as_secs_f64() {
        return None;
    }
    let side = if offset > 0.0 { "ahead of" } else { "behind" };
    let message =
        format!("node {} has a clock that is {:.1} s {side} cluster time", node.id(), offset.abs());
    let advice = "Check the time synchronization of its machine, and compare now() with a clock that you trust.";
    Some(Cause { node: Some(node.id()), ..Cause::new("clock_offset", message, advice) })
}

/// The causes for health: decommissions that cannot finish, as far as the replicas on `node` show.
fn decommission_causes(node: &Node) -> Vec<Cause> {
    let pool = &node.coordinator.placement().pool;
    let leaving = pool.leaving();
    if leaving.is_empty() {
        return Vec::new();
    }
    let ranges = node.store.descriptors();
    let shortages = pool.shortages(ranges.iter().map(Arc::as_ref), &leaving);
    let blocked: BTreeSet<u64> = shortages.iter().map(|shortage| shortage.node.0).collect();
    let cause = |id: u64| {
        let message = format!(
            "the decommission of node {id} cannot finish: no live node can take its replicas"
        );
        let advice =
            "Start another node, lower the placement rule, or run shanghai decommission --cancel.";
        Cause { node: Some(id), ..Cause::new("decommission_blocked", message, advice) }
    };
    blocked.into_iter().map(cause).collect()
}

fn clash_cause(clash: &Clash) -> Cause {
    let advice = "Send no client to the new cluster, and follow \"Two clusters\" in the runbook.";
    let status = if clash.is_original { Status::Degraded } else { Status::Unavailable };
    Cause { status, ..Cause::new("cluster_id_clash", clash.to_string(), advice) }
}

pub(super) fn roster_reader(kv: Arc<dyn KvStore>, engine: Arc<dyn Engine>) -> RosterReader {
    Arc::new(move || {
        let (kv, engine) = (kv.clone(), engine.clone());
        Box::pin(async move {
            // The health of an edge node expects no other node.
            if kv.edge().is_some() {
                return None;
            }
            let roster = read_roster(&*kv, &*engine).await;
            roster
                .inspect_err(|error| tracing::debug!("failed to read the registry: {error:#}"))
                .ok()
        })
    })
}

async fn read_roster(kv: &dyn KvStore, engine: &dyn Engine) -> Result<Roster> {
    let registered = registry::addresses(kv).await?;
    let members = registry::departures::members(kv).await?;
    let identity = identity::load(engine)?.context("this node has no identity")?.identity;
    // A node that takes over an address is not one more.
    let counted = if identity.recovery > 0 { &registered } else { &members };
    let size = counted.values().collect::<BTreeSet<_>>().len();
    let founders = 1..=identity.founders.len() as u64;
    Ok(Roster {
        members: members.into_iter().map(|(node, address)| (node.0, address)).collect(),
        absent_founders: founders.filter(|id| !registered.contains_key(&NodeId(*id))).collect(),
        size,
    })
}
