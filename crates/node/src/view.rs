//! What a node tells of its cluster: `shanghai.nodes` and `shanghai.ranges`; and how the SQL
//! servers of its nodes reach each other.

use crate::range_checks::{CHECK_SERVICE, RangeChecker};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::{Handler, Membership, Transport};
use core_domain::{ClusterVersion, NodeId, RangeId, Timeline, Timestamp, record};
use replication::{Replica, ReplicaRole, Store};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use system_tables::{KeyUsage, NodeInfo, RangeCheckInfo, RangeInfo, VersionInfo};
use transactions::clock::ClusterClock;

/// The name under which SQL servers answer each other.
pub const SQL_SERVICE: &str = "sql";
/// The same for distributed queries, whose rows must not delay those answers.
pub const WORKER_SERVICE: &str = "worker";
/// The same for the provisional writes of edge nodes.
pub const MERGE_SERVICE: &str = "edge_merge";
const CHECK_TIMEOUT: Duration = Duration::from_secs(60 * 60);

pub struct SqlService(pub Arc<sql::Server>);

#[async_trait]
impl Handler for SqlService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        self.0.answer(&payload)
    }
}

pub struct WorkerService(pub Arc<sql::Server>);

#[async_trait]
impl Handler for WorkerService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        self.0.answer_as_worker(&payload).await
    }
}

pub struct MergeService(pub sql::EdgeMerges);

#[async_trait]
impl Handler for MergeService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        self.0.answer(payload).await
    }
}

pub struct View {
    pub node: NodeId,
    pub membership: Arc<Membership>,
    pub transport: Arc<dyn Transport>,
    pub store: Arc<Store>,
    pub clock: Arc<ClusterClock>,
    /// Microseconds since 1970.
    pub started: i64,
    pub recovery: Arc<AtomicU64>,
    pub checker: Arc<RangeChecker>,
}

#[async_trait]
impl sql::ClusterView for View {
    fn nodes(&self) -> Vec<NodeInfo> {
        self.membership
            .members()
            .into_iter()
            .map(|view| {
                let is_local = view.member.node == self.node;
                NodeInfo {
                    id: view.member.node.0,
                    state: view.state.to_string(),
                    locality: view.member.locality.to_string(),
                    rpc_address: view.member.address,
                    sql_address: view.member.sql_address,
                    http_address: view.member.http_address,
                    started: is_local.then_some(self.started),
                    suspicion: Some(view.phi),
                    version: if is_local {
                        env!("CARGO_PKG_VERSION").into()
                    } else {
                        String::new()
                    },
                    is_local,
                }
            })
            .collect()
    }

    fn ranges(&self) -> Vec<RangeInfo> {
        self.store
            .groups()
            .iter()
            .map(|group| {
                let descriptor = group.descriptor();
                let with_role = |role: ReplicaRole| {
                    let places = descriptor.replicas.iter().filter(|place| place.role == role);
                    places.map(|place| place.node.0).collect()
                };
                RangeInfo {
                    id: descriptor.range.0,
                    span: descriptor.span.clone(),
                    generation: descriptor.generation.0,
                    leader: group.leader().map(|leader| leader.node.0),
                    voters: with_role(ReplicaRole::Voter),
                    learners: with_role(ReplicaRole::Learner),
                    nonvoters: with_role(ReplicaRole::NonVoter),
                    size_bytes: group.approximate_bytes().ok(),
                }
            })
            .collect()
    }

    fn replica_holders(&self) -> BTreeSet<u64> {
        let descriptors = self.store.descriptors();
        descriptors.iter().flat_map(|range| &range.replicas).map(|place| place.node.0).collect()
    }

    fn file_bytes(&self, span: &core_domain::Span) -> Vec<(u64, u64)> {
        let of_replica = |replica: &Arc<Replica>| {
            Some((replica.descriptor().range.0, replica.approximate_bytes_within(span).ok()?))
        };
        self.store.groups().iter().filter_map(of_replica).filter(|(_, bytes)| *bytes > 0).collect()
    }

    fn stored_bytes(&self, spans: &[(u32, core_domain::Span)]) -> Vec<(u32, u64, u64)> {
        let mut spans = Vec::from_iter(spans);
        spans.sort_by_key(|(_, span)| &span.start);
        let of_replica = |replica: Arc<Replica>| {
            let range = replica.descriptor();
            let from = &spans[spans.partition_point(|(_, span)| span.end <= range.span.start)..];
            let inside = from.iter().take_while(|(_, span)| span.overlaps(&range.span));
            Vec::from_iter(inside.filter_map(|(oid, span)| {
                Some((*oid, range.range.0, replica.stored_bytes_within(span).ok()?))
            }))
        };
        core_domain::blocking::block_in_place(|| {
            self.store.groups().into_iter().flat_map(of_replica).collect()
        })
    }

    fn has_room(&self, bytes: u64) -> bool {
        self.store.engine().has_room(storage::Claim::Rows, bytes)
    }

    fn is_short_of_space(&self) -> bool {
        !self.store.engine().has_room(storage::Claim::Garbage, 0)
    }

    fn cluster_version(&self) -> ClusterVersion {
        self.transport.cluster_version().clone()
    }

    async fn versions(&self) -> Vec<VersionInfo> {
        crate::upgrade::versions(&*self.transport, &self.membership).await
    }

    async fn key_usage(&self) -> Vec<KeyUsage> {
        crate::key_usage::of_all(self).await
    }

    fn timeline(&self) -> Arc<Timeline> {
        self.clock.timeline()
    }

    async fn refresh_timeline(&self) {
        self.clock.refresh().await;
    }

    fn recovery(&self) -> u64 {
        self.recovery.load(Ordering::Acquire)
    }

    fn save_role(&self, is_read_only: bool, since: Timestamp) -> Result<(), String> {
        crate::heard_role::save(&**self.store.engine(), is_read_only, since)
            .map_err(|error| format!("{error:#}"))
    }

    async fn check_range(&self, leader: NodeId, range: RangeId) -> Result<RangeCheckInfo, String> {
        if leader == self.node {
            return self.checker.check(range, false).await.map_err(|error| format!("{error:#}"));
        }
        let address = self.membership.address(leader).ok_or("its leader's address is not known")?;
        let answer = self
            .transport
            .call(&address, CHECK_SERVICE, record::encode(&range).into(), CHECK_TIMEOUT)
            .await;
        record::decode("the result of a check", &answer.map_err(|error| error.to_string())?)
            .map_err(|error| error.to_string())
    }

    async fn ask(&self, node: NodeId, question: Bytes, timeout: Duration) -> Result<Bytes, String> {
        self.call(node, SQL_SERVICE, question, timeout).await
    }

    async fn ask_to_merge(
        &self,
        node: NodeId,
        batch: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, String> {
        self.call(node, MERGE_SERVICE, batch, timeout).await
    }

    async fn ask_worker(
        &self,
        node: NodeId,
        message: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, String> {
        self.call(node, WORKER_SERVICE, message, timeout).await
    }
}

impl View {
    pub async fn call(
        &self,
        node: NodeId,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, String> {
        let address = self.membership.address(node).ok_or("its address is not known")?;
        let answer = self.transport.call(&address, service, payload, timeout).await;
        answer.map_err(|error| error.to_string())
    }
}
