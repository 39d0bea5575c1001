//! What `/metrics` exports, in Prometheus's text format.
//!
//! Components own their histograms and counters. Values that they keep for other purposes are read at each scrape.

use crate::node::Node;
use crate::status::{OwnEdge, Services};
use core_domain::NodeState;
use core_domain::placement::REPLICAS_DEFAULT;
use prometheus::TextEncoder;
use prometheus::core::Collector;
use prometheus::process_collector::ProcessCollector;
use prometheus::proto::{self, LabelPair, MetricFamily, MetricType};
use replication::{Leadership, RangeDescriptor, Replica, SYSTEM_RANGE};
use sql::{EdgeInfo, EdgeState};
use std::sync::Arc;
use std::time::Duration;

/// An edge node leaves these out. They would raise alerts about the cluster whenever its link is down.
const OF_THE_CENTRE: [&str; 7] = [
    "shanghai_backup_age_seconds",
    "shanghai_backup_chain_broken",
    "shanghai_cluster_nodes",
    "shanghai_feed_broken",
    "shanghai_feed_lag_seconds",
    "shanghai_replica_lag_seconds",
    "shanghai_standby_lag_seconds",
];

/// The text of one scrape. `node`: `None` while it waits for a cluster.
pub(crate) fn render(node: Option<&Node>) -> Result<String, prometheus::Error> {
    // The format spells infinity differently from Rust.
    Ok(TextEncoder::new().encode_to_string(&collect(node))?.replace(" inf\n", " +Inf\n"))
}

/// The process collector rounds it to whole seconds.
fn cpu_time() -> Option<Metric> {
    let stat = procfs::process::Process::myself().ok()?.stat().ok()?;
    let seconds = (stat.utime + stat.stime) as f64 / procfs::ticks_per_second() as f64;
    Some(Metric::counter(
        "shanghai_cpu_seconds_total",
        "Processor time that this process has used.",
        seconds,
    ))
}

pub(crate) fn collect(node: Option<&Node>) -> Vec<MetricFamily> {
    let mut families = ProcessCollector::for_self().collect();
    families.extend(cpu_time().map(|time| family(&[time])));
    if let Some(node) = node {
        let mut samples = samples(node);
        samples.extend(resource_samples(node));
        families.extend(samples.chunk_by(|a, b| a.name == b.name).map(family));
        families.extend(node.server.metrics().collect());
        families.extend(node.store.metrics());
        families.extend(node.evaluator.metrics());
        families.extend(node.transport.metrics());
    }
    families.retain(|family| !family.get_metric().is_empty());
    families
}

/// One sample. Samples of one name must be neighbours.
struct Metric {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    labels: Vec<LabelPair>,
    value: f64,
}

impl Metric {
    fn counter(name: &'static str, help: &'static str, value: f64) -> Self {
        Self { name, help, kind: MetricType::COUNTER, labels: Vec::new(), value }
    }

    fn gauge(name: &'static str, help: &'static str, value: f64) -> Self {
        Self { name, help, kind: MetricType::GAUGE, labels: Vec::new(), value }
    }

    fn label(mut self, name: &'static str, value: impl ToString) -> Self {
        let mut label = LabelPair::default();
        label.set_name(name.to_owned());
        label.set_value(value.to_string());
        self.labels.push(label);
        self
    }
}

fn family(samples: &[Metric]) -> MetricFamily {
    let metrics = samples.iter().map(|sample| {
        let mut metric = proto::Metric::from_label(sample.labels.clone());
        if sample.kind == MetricType::COUNTER {
            let mut counter = proto::Counter::default();
            counter.set_value(sample.value);
            metric.set_counter(counter);
        } else {
            let mut gauge = proto::Gauge::default();
            gauge.set_value(sample.value);
            metric.set_gauge(gauge);
        }
        metric
    });
    let mut family = MetricFamily::default();
    family.set_name(samples[0].name.to_owned());
    family.set_help(samples[0].help.to_owned());
    family.set_field_type(samples[0].kind);
    family.set_metric(metrics.collect());
    family
}

/// Metrics need no login, so roles and databases go by their OIDs.
fn resource_samples(node: &Node) -> Vec<Metric> {
    let mut samples = Vec::new();
    for (id, used, disk_bytes) in node.server.use_of_limited_groups() {
        let bytes = |resource: &str, bytes: u64| {
            let help = "Its memory and spill files on this node, and its size in the cluster.";
            Metric::gauge("shanghai_resource_bytes", help, bytes as f64).label("resource", resource)
        };
        let own = [
            Metric::counter(
                "shanghai_resource_cpu_seconds_total",
                "Processor time of the statements of a role or database that has a limit.",
                used.cpu_nanos as f64 / 1e9,
            ),
            Metric::counter(
                "shanghai_resource_held_back_seconds_total",
                "Time that its sessions have waited because of weights.",
                used.held_back_nanos as f64 / 1e9,
            ),
            Metric::counter(
                "shanghai_resource_refusals_total",
                "Statements that its limits have refused.",
                used.refusals as f64,
            ),
            bytes("memory", used.memory_bytes),
            bytes("spill", used.spill_bytes),
        ];
        let own = own.into_iter().chain(disk_bytes.map(|own| bytes("disk", own)));
        samples.extend(own.map(|sample| sample.label("kind", id.kind()).label("oid", id.oid())));
    }
    samples.sort_by_key(|sample| sample.name);
    samples
}

/// Values that are read from the components at the time of the scrape.
fn samples(node: &Node) -> Vec<Metric> {
    let Node { store, coordinator, server, .. } = node;
    let groups = store.groups();
    // A quiesced leader lets its lease lapse.
    let leads = |group: &&Arc<Replica>| match group.leadership() {
        Leadership::Serving { .. } => true,
        Leadership::Unconfirmed { .. } => group.is_at_rest(),
        Leadership::Follower => false,
    };
    let led = groups.iter().filter(leads).count();
    let at_rest = groups.iter().filter(|group| group.is_at_rest()).count();
    let rules = coordinator.placement().pool.rules();
    // A replica that waits for its first snapshot knows no voters.
    let under = |descriptor: &RangeDescriptor| {
        let wanted = rules.as_ref().map_or(REPLICAS_DEFAULT, |rules| match descriptor.range {
            SYSTEM_RANGE => rules.system(0).replicas,
            _ => rules.at(&descriptor.span.start).replicas,
        });
        (1..wanted).contains(&descriptor.voters().count())
    };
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
        let help = "Time that those statements waited.";
        let seconds = waits.waited.as_secs_f64();
        Metric::counter("shanghai_wait_seconds_total", help, seconds).label("asked", waits.asked)
    });
    let (waiting, conflicts) = server.provisional_counts();
    let rebuilds = store.rebuild_status();
    let mut metrics = vec![
        Metric::gauge("shanghai_sessions", "Open SQL sessions.", server.session_count() as f64),
        Metric::gauge(
            "shanghai_query_bytes",
            "Memory that running statements hold.",
            server.query_bytes() as f64,
        ),
        Metric::gauge(
            "shanghai_column_cache_bytes",
            "Memory that the column cache holds.",
            server.column_cache_bytes() as f64,
        ),
        Metric::gauge(
            "shanghai_vector_indexes_behind",
            "Vector indexes in use here whose queue is long or cannot be drained.",
            server.vector_indexes_behind() as f64,
        ),
        Metric::counter(
            "shanghai_replicas_replaced_total",
            "Replicas that were damaged or differed from the others, and were emptied to be rebuilt.",
            store.repair_status().replaced as f64,
        ),
        Metric::gauge(
            "shanghai_cluster_version",
            "The cluster version, as this node has recorded it.",
            f64::from(node.transport.cluster_version().active()),
        ),
        Metric::gauge(
            "shanghai_backup_age_seconds",
            "Age of the cluster's newest backup; +Inf if there is none.",
            sql::backup_status(server).age().map_or(f64::INFINITY, |age| age.as_secs_f64()),
        ),
        Metric::gauge(
            "shanghai_backup_chain_broken",
            "1 while the last backup is known not to restore.",
            f64::from(sql::backup_status(server).is_chain_broken),
        ),
        Metric::counter(
            "shanghai_backup_chains_broken_total",
            "Backup chains in which this node has found a missing or damaged file.",
            sql::broken_chains_found(server) as f64,
        ),
        Metric::gauge(
            "shanghai_raft_lease_seconds",
            "The length of the leases that this node's leaders ask for. A failover takes at least so long.",
            store.lease_length().as_secs_f64(),
        ),
        Metric::gauge("shanghai_ranges", "Replicas of ranges on this node.", groups.len() as f64),
        Metric::gauge("shanghai_ranges_led", "Ranges that this node leads and serves.", led as f64),
        Metric::gauge(
            "shanghai_ranges_at_rest",
            "Quiesced replicas on this node: their ranges have been idle for some seconds.",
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
            "Ranges here with fewer voters than their replication factor.",
            groups.iter().filter(|group| under(&group.descriptor())).count() as f64,
        ),
        Metric::gauge(
            "shanghai_ranges_damaged",
            "Replicas on this node that are out of service because their Raft log is damaged.",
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
    metrics.extend(store.engine().metrics().into_iter().map(|stored| {
        match stored.name.ends_with("_total") {
            true => Metric::counter(stored.name, stored.help, stored.value),
            false => Metric::gauge(stored.name, stored.help, stored.value),
        }
    }));
    metrics.extend(machine(node));
    metrics.extend(services(&Services::of(node)));
    metrics.extend(feeds(&sql::feed_statuses(server)));
    metrics.extend(sql::standby_status(server).and_then(|standby| standby.lag).map(|lag| {
        let help = "The age of a standby cluster's data, including its delay.";
        Metric::gauge("shanghai_standby_lag_seconds", help, lag.as_secs_f64())
    }));
    metrics.extend(statements.chain(waits).chain(waited));
    metrics.extend(conflicts.into_iter().map(|(strategy, count)| {
        let help = "Conflicts of provisional writes that this node has put on record.";
        Metric::counter("shanghai_conflicts_total", help, count as f64).label("strategy", strategy)
    }));
    match OwnEdge::of(node) {
        Some(edge) => {
            metrics.retain(|metric| !OF_THE_CENTRE.contains(&metric.name));
            metrics.extend(own_edge(&edge));
        }
        None => metrics.extend(edges(&sql::edge_infos(server))),
    }
    metrics
}

/// No label names an edge node, because there may be thousands.
fn edges(edges: &[EdgeInfo]) -> Vec<Metric> {
    let mut metrics = Vec::from(EdgeState::ALL.map(|state| {
        let count = edges.iter().filter(|edge| edge.state == state).count();
        Metric::gauge("shanghai_edge_nodes", "The cluster's edge nodes by state.", count as f64)
            .label("state", state.as_str())
    }));
    let listed = edges.iter().filter(|edge| edge.state != EdgeState::Removed);
    metrics.push(Metric::gauge(
        "shanghai_edge_backlog",
        "Provisional transactions that waited on edge nodes at their last contacts.",
        listed.map(|edge| edge.backlog).fold(0, u64::saturating_add) as f64,
    ));
    metrics
}

fn own_edge(edge: &OwnEdge) -> [Metric; 5] {
    [
        Metric::gauge(
            "shanghai_edge_connected",
            "1 while this edge node has a gateway.",
            f64::from(edge.gateway().is_some()),
        ),
        Metric::gauge(
            "shanghai_edge_copy_age_seconds",
            "Age of this edge node's copy; +Inf if it has none.",
            edge.copy_age.map_or(f64::INFINITY, |age| age.as_secs_f64()),
        ),
        Metric::gauge(
            "shanghai_edge_tables_missing",
            "Tables that this edge node should have, and has not copied yet.",
            edge.status.tables_missing as f64,
        ),
        Metric::counter(
            "shanghai_edge_sent_bytes_total",
            "Bytes that this edge node has sent to gateways.",
            edge.status.bytes_sent as f64,
        ),
        Metric::counter(
            "shanghai_edge_received_bytes_total",
            "Bytes that this edge node has received from gateways.",
            edge.status.bytes_received as f64,
        ),
    ]
}

fn services(services: &Services) -> Vec<Metric> {
    let ages = services.all().map(|own| {
        let help = "Age of the oldest work that waits for a background service.";
        Metric::gauge("shanghai_service_waiting_seconds", help, own.age_ms as f64 / 1000.0)
            .label("service", own.service)
    });
    let stalls = services.all().map(|own| {
        let help = "1 while a background service has made no progress for health_stall_max.";
        Metric::gauge("shanghai_service_stalled", help, f64::from(own.is_stalled))
            .label("service", own.service)
    });
    let blockers = services.all().filter_map(|own| {
        let help = "1 for the kind of thing that a background service waits for.";
        Some(
            Metric::gauge("shanghai_service_blocked", help, 1.0)
                .label("service", own.service)
                .label("blocker", own.blocker_kind?),
        )
    });
    ages.chain(stalls).chain(blockers).collect()
}

fn feeds(feeds: &[sql::FeedStatus]) -> Vec<Metric> {
    let gauge = |name, help, value, feed: &sql::FeedStatus| {
        Metric::gauge(name, help, value)
            .label("kind", feed.kind)
            .label("database", &feed.database)
            .label("name", &feed.name)
    };
    let lags = feeds.iter().filter_map(|feed| {
        let help = "How far a replication slot or a subscription is behind.";
        Some(gauge("shanghai_feed_lag_seconds", help, feed.lag_ms? as f64 / 1000.0, feed))
    });
    let broken = feeds.iter().map(|feed| {
        let help = "1 for a replication slot that is lost, or a subscription that is failing.";
        gauge(
            "shanghai_feed_broken",
            help,
            f64::from(matches!(feed.status, "lost" | "failing")),
            feed,
        )
    });
    lags.chain(broken).collect()
}
/// The disk, the probes, and the other nodes as this one sees them.
fn machine(node: &Node) -> Vec<Metric> {
    let is_slow = node.coordinator.placement().leaders.failing_probe().is_some();
    let leaderless =
        node.store.groups().iter().filter(|replica| replica.leader().is_none()).count();
    let mut metrics = vec![
        Metric::gauge("shanghai_node_id", "This node's id.", node.id() as f64),
        Metric::gauge(
            "shanghai_node_slow",
            "1 while a probe of this node fails.",
            f64::from(u8::from(is_slow)),
        ),
        Metric::gauge(
            "shanghai_ranges_leaderless",
            "Replicas on this node that know of no leader.",
            leaderless as f64,
        ),
        Metric::gauge(
            "shanghai_sessions_max",
            "The setting max_connections.",
            node.server.max_connections() as f64,
        ),
    ];
    if let Some(space) = node.host.disk_space() {
        let help = "Bytes in use on the data directory's file system.";
        metrics.push(Metric::gauge("shanghai_disk_used_bytes", help, space.used as f64));
        let help = "Bytes available on the data directory's file system.";
        metrics.push(Metric::gauge("shanghai_disk_available_bytes", help, space.available as f64));
    }
    if let Some(clock) = node.evaluator.cluster_clock() {
        let help =
            "How far this machine's clock is ahead of cluster time; negative if it is behind.";
        metrics.push(Metric::gauge("shanghai_clock_offset_seconds", help, clock.offset_seconds()));
        let help = "How far new timestamps are ahead of cluster time.";
        metrics.push(Metric::gauge("shanghai_timestamp_lead_seconds", help, clock.lead_seconds()));
    }
    let members = node.membership.members();
    let states = {
        use NodeState::{Dead, Decommissioned, Draining, Joining, Live, Suspect};
        [Joining, Live, Suspect, Draining, Decommissioned, Dead]
    };
    metrics.extend(states.map(|state| {
        let count = members.iter().filter(|member| member.state == state).count();
        Metric::gauge(
            "shanghai_cluster_nodes",
            "Nodes by the state in which this one sees them.",
            count as f64,
        )
        .label("state", state)
    }));
    metrics
}
