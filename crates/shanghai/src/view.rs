//! What a node tells of its cluster: `shanghai.nodes`, `shanghai.ranges`, `/metrics`; and how the SQL
//! servers of its nodes reach each other.

use admin::Metric;
use async_trait::async_trait;
use bytes::Bytes;
use catalog::virtual_tables::{NodeInfo, RangeInfo};
use cluster::{Handler, Membership, Transport};
use core_domain::NodeId;
use query::TxnCoordinator;
use replication::{Leadership, RangeDescriptor, Replica, ReplicaRole, Store};
use std::sync::Arc;
use std::time::Duration;

/// The name under which SQL servers answer each other.
pub const SQL_SERVICE: &str = "sql";

pub struct SqlService(pub Arc<sql::Server>);

#[async_trait]
impl Handler for SqlService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        self.0.answer(&payload)
    }
}

pub struct View {
    pub node: NodeId,
    pub membership: Arc<Membership>,
    pub transport: Arc<dyn Transport>,
    pub store: Arc<Store>,
    /// Microseconds since 1970.
    pub started: i64,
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
                    size_bytes: group.approximate_bytes().ok(),
                }
            })
            .collect()
    }

    fn file_bytes(&self, span: &core_domain::Span) -> Vec<(u64, u64)> {
        let of_replica = |replica: &Arc<Replica>| {
            Some((replica.descriptor().range.0, replica.approximate_bytes_within(span).ok()?))
        };
        self.store.groups().iter().filter_map(of_replica).filter(|(_, bytes)| *bytes > 0).collect()
    }

    async fn ask(&self, node: NodeId, question: Bytes, timeout: Duration) -> Result<Bytes, String> {
        let address = self.membership.address(node).ok_or("its address is not known")?;
        let answer = self.transport.call(&address, SQL_SERVICE, question, timeout).await;
        answer.map_err(|error| error.to_string())
    }
}

/// Samples for `/metrics`.
pub fn metrics(store: &Store, coordinator: &TxnCoordinator, server: &sql::Server) -> Vec<Metric> {
    let groups = store.groups();
    // One at rest lets its lease lapse.
    let leads = |group: &&Arc<Replica>| match group.leadership() {
        Leadership::Serving { .. } => true,
        Leadership::Unconfirmed { .. } => group.is_at_rest(),
        Leadership::Follower => false,
    };
    let led = groups.iter().filter(leads).count();
    let at_rest = groups.iter().filter(|group| group.is_at_rest()).count();
    let under = |descriptor: &RangeDescriptor| descriptor.voters().count() < 3;
    let statements = server.statement_counts().into_iter().map(|counted| {
        let help = "Statements by the consistency they asked for and got.";
        let served = counted.served.map_or("refused", |served| served.as_str());
        Metric::counter("shanghai_statements_total", help, counted.count as f64)
            .label("kind", if counted.writes { "write" } else { "read" })
            .label("asked", counted.asked)
            .label("served", served)
    });
    let waits = server.wait_counts().map(|waits| {
        let help =
            "Statements that waited for locks, leaders or their token, a millisecond or longer.";
        Metric::counter("shanghai_waits_total", help, waits.count as f64)
            .label("asked", waits.asked)
    });
    let waited = server.wait_counts().map(|waits| {
        let help = "For how long they waited.";
        let seconds = waits.waited.as_secs_f64();
        Metric::counter("shanghai_wait_seconds_total", help, seconds).label("asked", waits.asked)
    });
    let (waiting, conflicts) = server.provisional_counts();
    let rebuilds = store.rebuild_status();
    let mut metrics = vec![
        Metric::gauge("shanghai_sessions", "Open SQL sessions.", server.session_count() as f64),
        Metric::gauge(
            "shanghai_query_bytes",
            "Bytes of rows that statements keep.",
            server.query_bytes() as f64,
        ),
        Metric::gauge("shanghai_ranges", "Replicas of ranges on this node.", groups.len() as f64),
        Metric::gauge("shanghai_ranges_led", "Ranges that this node leads and serves.", led as f64),
        Metric::gauge(
            "shanghai_ranges_at_rest",
            "Replicas here of ranges that nobody has used for some seconds.",
            at_rest as f64,
        ),
        Metric::gauge(
            "shanghai_replica_lag_seconds",
            "Age of the newest snapshot that all replicas here can serve together.",
            match coordinator.replica_lag() {
                Duration::MAX => f64::INFINITY,
                lag => lag.as_secs_f64(),
            },
        ),
        Metric::gauge(
            "shanghai_ranges_underreplicated",
            "Ranges here with fewer than three voters.",
            groups.iter().filter(|group| under(&group.descriptor())).count() as f64,
        ),
        Metric::gauge(
            "shanghai_ranges_damaged",
            "Ranges whose replica here is retired because its disk lost what it had promised.",
            store.damaged().len() as f64,
        ),
        Metric::gauge(
            "shanghai_replicas_rebuilding",
            "Replicas here that are being rebuilt because this node lost synced writes.",
            rebuilds.pending as f64,
        ),
        Metric::counter(
            "shanghai_replicas_rebuilt_total",
            "Replicas here that were rebuilt after this node lost synced writes.",
            rebuilds.completed as f64,
        ),
        Metric::counter(
            "shanghai_follower_reversions_total",
            "Times that a leader here found another node without entries it had acknowledged.",
            rebuilds.reversions_noticed as f64,
        ),
        Metric::gauge(
            "shanghai_provisional_writes_waiting",
            "Provisional transactions known here that are not in their tables yet.",
            waiting as f64,
        ),
        Metric::counter(
            "shanghai_provisional_copies_repaired_total",
            "Copies of provisional transactions that other nodes lacked and were given later.",
            server.provisional_copies_repaired() as f64,
        ),
    ];
    let stored = store.engine().metrics().into_iter();
    metrics.extend(
        stored.map(|(name, value)| {
            Metric::gauge(name, "As the storage engine tells it.", value as f64)
        }),
    );
    metrics.extend(statements.chain(waits).chain(waited));
    metrics.extend(conflicts.into_iter().map(|(strategy, count)| {
        let help = "Conflicts of provisional writes that this node has put on record.";
        Metric::counter("shanghai_conflicts_total", help, count as f64).label("strategy", strategy)
    }));
    metrics
}
