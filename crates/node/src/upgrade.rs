//! Raises the cluster version once every node has the new binary.
//!
//! ```text
//! the system range's leader asks each registered node for its versions
//!   ─▶ all have its binary, and `hold_cluster_version` is off ─▶ it commits the new version
//!   ─▶ it records that on its own disk ─▶ its calls carry the version to the other nodes
//! ```
//!
//! A node that is down may be between two binaries, so the leader waits for it until `dead_node_timeout`
//! has passed, or a newer node has its address. Such a node loses nothing: the others refuse it until it has the new binary.

use crate::decommission::Decommissions;
use crate::registry;
use anyhow::{Result, anyhow};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::identities::is_refusal_by_stranger;
use cluster::{Handler, Membership, Peer, Transport, TransportError};
use core_domain::services::Service;
use core_domain::{ClusterVersion, KvStore, NodeId, NodeState, record};
use futures::future::join_all;
use replication::{Leadership, SYSTEM_RANGE, Store};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use system_tables::VersionInfo;

/// Where nodes tell their versions.
pub const VERSION_SERVICE: &str = "version";
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// A lone node raises its version before it serves, so that it never shows the old one.
const FIRST_ROUND_TIMEOUT: Duration = Duration::from_secs(5);

pub struct VersionService {
    pub node: NodeId,
    pub version: ClusterVersion,
}

#[async_trait]
impl Handler for VersionService {
    async fn handle(&self, _: Bytes) -> Result<Bytes, String> {
        let own = VersionInfo {
            node: self.node.0,
            release: Some(env!("CARGO_PKG_VERSION").to_owned()),
            binary: Some(self.version.binary()),
            cluster: Some(self.version.active()),
            problem: None,
        };
        Ok(record::encode(&own).into())
    }
}

/// What a node has said of its versions.
enum Answer {
    Versions(VersionInfo),
    /// It runs, but has no such service or refuses this node's version.
    Refusal(String),
    Silence(String),
}

async fn ask(transport: &dyn Transport, node: NodeId, address: &str) -> Answer {
    match transport.call(address, VERSION_SERVICE, Bytes::new(), ANSWER_TIMEOUT).await {
        Ok(answer) => match record::decode::<VersionInfo>("a node's versions", &answer) {
            Ok(info) if info.node == node.0 => Answer::Versions(info),
            Ok(info) => Answer::Silence(format!("node {} answers at {address}", info.node)),
            Err(error) => Answer::Refusal(error.to_string()),
        },
        Err(TransportError::Refused { reason, .. }) if !is_refusal_by_stranger(&reason) => {
            Answer::Refusal(reason)
        }
        Err(error) => Answer::Silence(error.to_string()),
    }
}

/// The rows of `shanghai.versions`.
pub async fn versions(transport: &dyn Transport, membership: &Membership) -> Vec<VersionInfo> {
    let peers = membership.peers();
    let rows = peers.iter().map(|peer| async {
        let problem = match ask(transport, peer.node, &peer.address).await {
            Answer::Versions(info) => return info,
            Answer::Refusal(reason) => {
                format!("it is starting, or has an earlier release: {reason}")
            }
            Answer::Silence(reason) => reason,
        };
        VersionInfo { node: peer.node.0, problem: Some(problem), ..VersionInfo::default() }
    });
    join_all(rows).await
}

pub struct Upgrade {
    pub decommissions: Arc<Decommissions>,
    pub kv: Arc<dyn KvStore>,
    pub store: Arc<Store>,
    pub transport: Arc<dyn Transport>,
    pub membership: Arc<Membership>,
    pub server: Arc<sql::Server>,
}

impl Upgrade {
    /// Goes on in the background until the cluster has this binary's version.
    pub async fn start(self) {
        let version = self.transport.cluster_version().clone();
        let is_alone = self.store.is_alone();
        let waits = is_alone && self.membership.peers().len() <= 1 && !is_held(&self.server);
        let raising = Service::ClusterMetadata.spawn(|tracker| async move {
            let mut silent_since = HashMap::new();
            while version.active() < version.binary() {
                let system = self.store.group(SYSTEM_RANGE);
                if !is_alone && system.is_none_or(|own| own.leadership() == Leadership::Follower) {
                    silent_since.clear();
                    tracker.finish();
                } else {
                    tracker.begin_step();
                    let outcome = self.try_to_raise(&mut silent_since).await;
                    tracker.end_attempt(outcome.as_ref().err().map(crate::registry::blocker_of));
                    if let Err(error) = outcome {
                        tracing::info!("the cluster version stays for now: {error:#}");
                    }
                }
                if version.active() < version.binary() {
                    tokio::time::sleep(SURVEY_INTERVAL).await;
                }
            }
        });
        if waits {
            let _ = tokio::time::timeout(FIRST_ROUND_TIMEOUT, raising).await;
        }
    }

    async fn try_to_raise(&self, silent_since: &mut HashMap<NodeId, Instant>) -> Result<()> {
        let version = self.transport.cluster_version();
        // An earlier leader may have stopped right after its commit.
        let recorded = registry::cluster_version(&*self.kv).await?;
        if recorded > version.active() {
            return version.raise(recorded).map_err(anyhow::Error::msg);
        }
        let nodes = registry::addresses(&*self.kv).await?;
        let (mut expected, departures) =
            (nodes.clone(), registry::departures::read(&*self.kv).await?);
        expected.retain(|node, _| !departures.removed.contains(node));
        if !self.are_upgraded(&expected, silent_since).await {
            return Ok(());
        }
        self.server.reload_settings().await.map_err(|error| anyhow!("{error}"))?;
        let surveyed = nodes.into_keys().collect();
        if !is_held(&self.server)
            && registry::raise_cluster_version(&*self.kv, version.binary(), &surveyed).await?
        {
            version.raise(version.binary()).map_err(anyhow::Error::msg)?;
            self.decommissions.has_unrecorded.store(recorded < 8, Ordering::Relaxed);
            tracing::info!(version = version.binary(), "raised the cluster version");
        }
        Ok(())
    }

    async fn are_upgraded(
        &self,
        nodes: &BTreeMap<NodeId, String>,
        silent_since: &mut HashMap<NodeId, Instant>,
    ) -> bool {
        let peers: HashMap<_, _> =
            self.membership.peers().into_iter().map(|peer| (peer.node, peer)).collect();
        let others = nodes.iter().filter(|(node, _)| **node != self.store.node());
        let address_of = |node: &NodeId| peers.get(node).map_or(&nodes[node], |peer| &peer.address);
        let asked = others.map(|(node, _)| async move {
            (*node, ask(&*self.transport, *node, address_of(node)).await)
        });
        let answers = join_all(asked).await;
        let timeout = self.server.system_settings().borrow().duration("dead_node_timeout");
        let binary = self.transport.cluster_version().binary();
        let mut are_upgraded = true;
        for (node, answer) in answers {
            if !matches!(answer, Answer::Silence(_)) {
                silent_since.remove(&node);
            }
            are_upgraded &= match answer {
                Answer::Versions(info) => info.binary >= Some(binary),
                Answer::Refusal(_) => false,
                Answer::Silence(_) => {
                    let has_replaced = |other: &Peer| {
                        other.node > node
                            && other.state == NodeState::Live
                            && other.address == *address_of(&node)
                    };
                    peers.get(&node).is_some_and(|peer| peer.state == NodeState::Decommissioned)
                        || peers.values().any(has_replaced)
                        || silent_since.entry(node).or_insert_with(Instant::now).elapsed()
                            >= timeout
                }
            };
        }
        are_upgraded
    }
}

fn is_held(server: &sql::Server) -> bool {
    server.system_settings().borrow().text("hold_cluster_version") == "on"
}
