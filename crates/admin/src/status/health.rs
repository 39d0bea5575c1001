//! Judges a survey: `GET /health/cluster` and `shanghai status`.
//!
//! The cluster is *unavailable* if some range has no quorum among the nodes that answered, *degraded* if there is any other
//! cause, and *healthy* otherwise. It is the asker's view: a cut-off node says "unavailable" while the others work.
//!
//! What is expected comes from the registry and the placement rules, and only what is found from the reports. "Healthy"
//! therefore means that the ranges cover the keyspace, and that each has its full number of voters, all caught up.

use super::edges::{self, EdgeHealth, EdgeLocalities};
use super::placement::Expectations;
use super::protection;
use super::services::{STALLED, ServiceHealth};
use super::survey::{Survey, SurveyedNode, SurveyedRange};
use core_domain::NodeState;
use core_domain::placement::Rules;
use serde::{Deserialize, Serialize};
use sql::{BackupStatus, EdgeInfo, FeedStatus};
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

/// A cause names so many of its ranges.
const RANGES_NAMED_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Healthy,
    Degraded,
    Unavailable,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Health {
    pub status: Status,
    /// The node whose view this is; `None` while it waits for a cluster.
    pub seen_by: Option<u64>,
    /// The worst first.
    pub causes: Vec<Cause>,
    pub nodes: Vec<NodeHealth>,
    /// The nodes that did not answer.
    pub unheard: Vec<u64>,
    pub ranges: usize,
    /// `None` if no replica of the system range answered.
    pub open_conflicts: Option<usize>,
    /// Of the newest backup. `None` if there is none.
    #[serde(default)]
    pub backup_age_ms: Option<u64>,
    #[serde(default)]
    pub warnings: Vec<Warning>,
    /// The background services that have waiting work.
    #[serde(default)]
    pub services: Vec<ServiceHealth>,
    /// On an edge node, whose health describes only itself.
    #[serde(default)]
    pub edge: Option<EdgeHealth>,
}

/// A risky configuration, or an edge node that needs attention. Unlike a [`Cause`] it leaves the status alone, because scripts wait for `healthy`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Warning {
    pub kind: String,
    pub message: String,
    pub advice: String,
    pub nodes: Vec<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cause {
    pub kind: String,
    pub status: Status,
    pub message: String,
    /// What to do.
    pub advice: String,
    pub node: Option<u64>,
    /// The first of the ranges concerned.
    pub ranges: Vec<u64>,
}

/// Of a node that is not heard, only what the asker knows by itself is filled in.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeHealth {
    pub id: u64,
    pub state: String,
    pub locality: String,
    pub sql_address: String,
    pub rpc_address: String,
    pub http_address: String,
    pub phi: Option<f64>,
    pub replicas: usize,
    pub leaders: usize,
    pub version: Option<String>,
    /// Milliseconds since 1970.
    pub started: Option<u64>,
    pub disk: Option<Disk>,
    pub lag_ms: Option<u64>,
    pub sessions: Option<usize>,
    pub provisional_writes: Option<usize>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Disk {
    pub used_bytes: u64,
    pub available_bytes: u64,
}

pub(super) struct Limits {
    pub disk_free_min: f64,
    pub lag_max: Duration,
    pub rules: Option<Arc<Rules>>,
}

impl Status {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

impl Disk {
    /// As `df` counts it.
    pub fn used_share(self) -> f64 {
        self.used_bytes as f64 / (self.used_bytes + self.available_bytes).max(1) as f64
    }
}

impl Cause {
    /// A cause that degrades the cluster. `message` is shown without a login.
    pub fn new(kind: &str, message: String, advice: &str) -> Self {
        let (kind, advice) = (kind.to_owned(), advice.to_owned());
        Self { kind, status: Status::Degraded, message, advice, node: None, ranges: Vec::new() }
    }
}

impl Health {
    /// Of a node that has not found its cluster yet.
    pub(crate) fn starting() -> Self {
        let message = "this node is waiting for a cluster".to_owned();
        let cause = Cause::new(
            "no_cluster",
            message,
            "Start the nodes that --join names, and read this node's log.",
        );
        Self {
            status: Status::Unavailable,
            seen_by: None,
            causes: vec![Cause { status: Status::Unavailable, ..cause }],
            nodes: Vec::new(),
            unheard: Vec::new(),
            ranges: 0,
            open_conflicts: None,
            backup_age_ms: None,
            warnings: Vec::new(),
            services: Vec::new(),
            edge: None,
        }
    }
}

pub(super) fn judge(
    survey: &Survey,
    open_conflicts: Option<usize>,
    backups: &BackupStatus,
    feeds: &[FeedStatus],
    edge_nodes: &[EdgeInfo],
    limits: &Limits,
) -> Health {
    let members: Vec<&SurveyedNode> = survey.members().collect();
    let mut causes: Vec<Cause> =
        members.iter().flat_map(|node| node_causes(node, limits)).collect();
    let size = survey.roster.as_ref().map_or(0, |roster| roster.size);
    let expected =
        Expectations::new(&members, EdgeLocalities::of(edge_nodes), size, limits.rules.as_deref());
    causes.extend(range_causes(survey, &expected));
    causes.extend(registry_causes(survey, limits));
    causes.extend(protection::causes(&members));
    let reports = members.iter().filter(|node| node.is_heard).flat_map(|node| &node.report);
    for cause in reports.clone().flat_map(|report| &report.supplement.causes) {
        if !causes.iter().any(|known| known.kind == cause.kind && known.message == cause.message) {
            causes.push(cause.clone());
        }
    }
    if let Some(count @ 1..) = open_conflicts {
        let message = format!("{} open", counted(count, "conflict is", "conflicts are"));
        let advice = "Choose a side on the dashboard, or with resolve_conflict().";
        causes.push(Cause::new("open_conflicts", message, advice));
    }
    causes.extend(backup_causes(backups).chain(feed_causes(feeds)));
    // Nearly every service waits then, and their causes would bury this one.
    if causes.iter().any(|cause| cause.kind == "no_quorum") {
        causes.retain(|cause| cause.kind != STALLED);
    }
    causes.sort_by_key(|cause| Reverse(cause.status));
    Health {
        status: causes.first().map_or(Status::Healthy, |worst| worst.status),
        seen_by: Some(survey.asker),
        causes,
        nodes: members.iter().map(|node| node_health(node, survey)).collect(),
        unheard: survey.unheard(),
        ranges: survey.ranges.len(),
        open_conflicts,
        backup_age_ms: backups.age().map(|age| age.as_millis() as u64),
        warnings: [protection::warnings(&members), edges::warnings(edge_nodes)].concat(),
        services: reports.flat_map(|report| report.supplement.services.clone()).collect(),
        edge: None,
    }
}

fn registry_causes(survey: &Survey, limits: &Limits) -> Vec<Cause> {
    let Some(roster) = survey.roster.as_ref().filter(|_| limits.rules.is_some()) else {
        let message = format!(
            "node {} has not read the registry of nodes and the placement rules since it started",
            survey.asker
        );
        let advice = "It needs a quorum of the system range for that. Ask another node meanwhile.";
        return vec![Cause::new("registry_unread", message, advice)];
    };
    let is_absent =
        |node: &&SurveyedNode| !node.is_heard && roster.absent_founders.contains(&node.id);
    let cause = |node: &SurveyedNode| {
        let message = format!("the founder at {} has never joined this cluster", node.rpc_address);
        let advice = "Start it. If it has data, this cluster is a new and empty one: see \"Two clusters\" in the runbook.";
        Cause { node: Some(node.id), ..Cause::new("founder_absent", message, advice) }
    };
    survey.members().filter(is_absent).map(cause).collect()
}

/// They are counted and not named, because `/health/cluster` needs no login.
fn feed_causes(feeds: &[FeedStatus]) -> impl Iterator<Item = Cause> {
    let slots = ["replication slot is", "replication slots are"];
    let kinds = [
        (
            "unreserved",
            "slot_lagging",
            slots,
            "behind by more than half of slot_lag_max",
            "Start its consumer, or drop it. shanghai.slots names it.",
        ),
        (
            "lost",
            "slot_lost",
            slots,
            "lost",
            "Drop it, and let its consumer copy the tables again. shanghai.slots names it.",
        ),
        (
            "failing",
            "subscription_failing",
            ["subscription has", "subscriptions have"],
            "stopped",
            "shanghai.subscriptions tells why.",
        ),
    ];
    kinds.into_iter().filter_map(|(status, kind, [one, several], what, advice)| {
        let count = feeds.iter().filter(|feed| feed.status == status).count();
        (count > 0)
            .then(|| Cause::new(kind, format!("{} {what}", counted(count, one, several)), advice))
    })
}
/// `/health/cluster` needs no login, so these name neither the destination nor its error.
fn backup_causes(backups: &BackupStatus) -> impl Iterator<Item = Cause> {
    let age = backups.age().map_or_else(
        || "none has succeeded".to_owned(),
        |age| format!("the last backup is {} s old", age.as_secs()),
    );
    let look = "shanghai.jobs and the dashboard's Jobs page tell why.";
    let causes = [
        (
            backups.error.is_some(),
            "backup_failing",
            "the last continuous backup has failed".to_owned(),
            look,
        ),
        (backups.is_overdue(), "backup_stale", format!("continuous backups are late: {age}"), look),
        (
            backups.has_chain_ended,
            "backup_chain_ended",
            "the backup chain has ended: garbage collection could not wait for it".to_owned(),
            "The next backup will be full. The time between the two chains cannot be restored.",
        ),
        (
            backups.is_chain_broken,
            "backup_chain_broken",
            "the last backup cannot be restored: a file of its chain is missing or damaged"
                .to_owned(),
            "SHOW BACKUPS names the file. The next backup begins a new chain.",
        ),
    ];
    causes
        .into_iter()
        .filter(|(applies, ..)| *applies)
        .map(|(_, kind, message, advice)| Cause::new(kind, message, advice))
}

/// Gossip takes a moment to notice a change; a survey is not slower than its calls.
fn state_of(node: &SurveyedNode) -> String {
    match (node.state, node.is_heard) {
        (None | Some(NodeState::Live | NodeState::Joining), false) => "unreachable".to_owned(),
        (None | Some(NodeState::Dead), true) => NodeState::Joining.to_string(),
        (Some(state), _) => state.to_string(),
    }
}

pub(super) fn node_health(node: &SurveyedNode, survey: &Survey) -> NodeHealth {
    let report = node.report.as_deref().filter(|_| node.is_heard);
    NodeHealth {
        id: node.id,
        state: state_of(node),
        locality: node.locality.clone(),
        sql_address: node.sql_address.clone(),
        rpc_address: node.rpc_address.clone(),
        http_address: node.http_address.clone(),
        phi: node.phi,
        replicas: survey.replicas_on(node.id),
        leaders: survey.ranges.iter().filter(|range| range.leader == Some(node.id)).count(),
        version: report.map(|report| report.version.clone()),
        started: report.map(|report| report.started),
        disk: report.and_then(|report| report.disk),
        lag_ms: report.and_then(|report| report.lag).map(|lag| lag.as_millis() as u64),
        sessions: report.map(|report| report.sessions),
        provisional_writes: report.map(|report| report.provisional_writes),
    }
}

pub(super) fn node_causes(node: &SurveyedNode, limits: &Limits) -> Vec<Cause> {
    let mut causes = Vec::new();
    let mut add = |kind: &str, what: String, advice: &str| {
        causes.push(Cause {
            node: Some(node.id),
            ..Cause::new(kind, format!("node {} {what}", node.id), advice)
        });
    };
    let state = state_of(node);
    if !node.is_heard || node.state == Some(NodeState::Suspect) {
        let advice = "Check its process, its machine and the network, and start it again.";
        add(&format!("node_{state}"), format!("at {} is {state}", node.rpc_address), advice);
    }
    let Some(report) = node.report.as_deref().filter(|_| node.is_heard) else { return causes };
    if matches!(node.state, None | Some(NodeState::Dead)) {
        let advice = "It gets no replicas until gossip has it. If this lasts, check that it reaches the other nodes.";
        add(
            "node_joining",
            format!("at {} answers, but is no member yet", node.rpc_address),
            advice,
        );
    }
    if let Some(probe) = &report.failing_probe {
        let advice = "It transfers its leaderships to other nodes. Check its disk, memory and CPU.";
        add("probe_failing", format!("is slow: its probe \"{probe}\" fails"), advice);
    }
    let used = report.disk.map_or(0.0, Disk::used_share);
    let advice =
        "Free space or enlarge the disk. Dropped and deleted data goes after gc_retention.";
    if report.is_disk_full {
        add("disk_full", "has a full disk and refuses new rows".to_owned(), advice);
    } else if 1.0 - used < limits.disk_free_min {
        add("disk_filling", format!("has used {:.0}% of its disk", used * 100.0), advice);
    }
    let advice =
        "Causal and eventual reads on it are stale or slow. Check its load and its network.";
    match report.lag {
        Some(lag) if lag > limits.lag_max => {
            add("lag", format!("lags by {:.1} s", lag.as_secs_f64()), advice)
        }
        None if report.ranges.iter().any(|range| range.voters.contains(&node.id)) => {
            add("lag", "has a replica that has not caught up".to_owned(), advice)
        }
        _ => {}
    }
    if report.rebuilding > 0 {
        let what = format!("is rebuilding {}", counted(report.rebuilding, "replica", "replicas"));
        add("replicas_rebuilding", what, "Stop no other node until it is done.");
    }
    if let Some(obstacle) = &report.repair_obstacle {
        let advice = "Bring the missing nodes back. Without other replicas, restore a backup. Check its disk.";
        add(
            "damage_unrepaired",
            format!("has damaged data that it cannot repair now: {obstacle}"),
            advice,
        );
    }
    if !report.damaged.is_empty() {
        let what =
            format!("has {}", counted(report.damaged.len(), "damaged replica", "damaged replicas"));
        add("replicas_damaged", what, "Check its disk, and read its log.");
    }
    causes
}

fn range_causes(survey: &Survey, expected: &Expectations<'_>) -> Vec<Cause> {
    let cause = |kind, what: &str, advice, applies: &dyn Fn(&SurveyedRange) -> bool| {
        let all: Vec<u64> = survey
            .ranges
            .iter()
            .filter(|range| applies(range))
            .map(|range| range.report.id)
            .collect();
        let message = format!("{} {what}", counted(all.len(), "range has", "ranges have"));
        let ranges = all.into_iter().take(RANGES_NAMED_MAX).collect::<Vec<_>>();
        (!ranges.is_empty()).then(|| Cause { ranges, ..Cause::new(kind, message, advice) })
    };
    let no_quorum = cause(
        "no_quorum",
        &format!("no quorum that node {} can reach", survey.asker),
        "Strong reads and writes of them fail here. Bring the missing nodes back, or use a node on the other side.",
        &|range| !range.has_quorum(),
    );
    let no_leader = cause(
        "no_leader",
        "no leader",
        "An election takes about two seconds. If this lasts, read the logs of the range's nodes.",
        &|range| range.has_quorum() && range.leader.is_none(),
    );
    let short = cause(
        "under_replicated",
        "too few available replicas",
        "Stop no other node. Bring the missing node back, or add one to take its replicas.",
        &|range| range.has_quorum() && range.available_voters() < expected.voters(range),
    );
    let behind = cause(
        "replicas_behind",
        "a replica that has not caught up with its leader",
        "Stop no other node until it has. If this lasts, check the follower's disk and its link to the leader.",
        &|range| range.leader.is_some() && range.current_voters() < range.available_voters(),
    );
    let too_few_nodes = cause(
        "replication_factor_unmet",
        "a replication factor that there are too few nodes for",
        "Add nodes in the localities that the rule names, or lower replication_factor.",
        &|range| expected.lacks_nodes(range),
    );
    let misplaced = cause(
        "replica_localities_unmet",
        "a replica outside its replica_localities",
        "Replicas move by themselves. If this lasts, add nodes with free disk space in those localities, or change the rule.",
        &|range| expected.has_misplaced_replica(range),
    );
    let led_elsewhere = cause(
        "leader_localities_unmet",
        "a leader outside its leader_localities",
        "Leaders move by themselves. If this lasts, start a healthy node in those localities, or change the rule.",
        &|range| expected.has_misplaced_leader(range),
    );
    let no_nonvoter = cause(
        "nonvoter_localities_unmet",
        "a non-voter missing in its nonvoter_localities, or one outside them",
        "Non-voters are added and removed by themselves. If this lasts, start or reconnect a node with free disk space in those localities, or change the rule.",
        &|range| expected.lacks_nonvoter(range) || expected.has_misplaced_nonvoter(range),
    );
    let no_replica = survey.has_gap.then(|| {
        let message = format!("some keys have no replica that node {} can reach", survey.asker);
        Cause::new(
            "no_quorum",
            message,
            "Bring the missing nodes back, or use a node on the other side.",
        )
    });
    let no_quorum =
        no_quorum.or(no_replica).map(|cause| Cause { status: Status::Unavailable, ..cause });
    let unreported = (survey.has_unreported_keys && no_quorum.is_none()).then(|| {
        let message = "some keys are in a range that no node has reported".to_owned();
        Cause::new(
            "no_leader",
            message,
            "A split takes a moment. If this lasts, bring the missing nodes back.",
        )
    });
    [no_quorum, no_leader.or(unreported), short, behind]
        .into_iter()
        .chain([too_few_nodes, misplaced, led_elsewhere, no_nonvoter])
        .flatten()
        .collect()
}

pub(super) fn counted(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::report::{RangeReport, ReplicaDetail, Report};
    use crate::status::roster::Roster;
    use core_domain::{Key, Span};

    /// One range on nodes 1 to 3, led by node 1.
    fn cluster(count: u64) -> Vec<SurveyedNode> {
        let node = |id| {
            let leads_in = (id == 1).then_some(1);
            let range = RangeReport {
                id: 7,
                voters: (1..=count.min(3)).collect(),
                leads_in,
                ..RangeReport::default()
            };
            let ranges = Vec::from_iter((id <= 3).then_some(range));
            SurveyedNode {
                id,
                state: Some(NodeState::Live),
                rpc_address: format!("host{id}"),
                is_heard: true,
                report: Some(Arc::new(Report {
                    ranges,
                    lag: Some(Duration::ZERO),
                    ..Report::default()
                })),
                ..SurveyedNode::default()
            }
        };
        (1..=count).map(node).collect()
    }

    fn verdict(nodes: Vec<SurveyedNode>, conflicts: usize) -> String {
        let members = nodes.iter().map(|node| (node.id, node.rpc_address.clone())).collect();
        verdict_with(nodes, Some(Roster { members, ..Roster::default() }), conflicts)
    }

    fn verdict_with(nodes: Vec<SurveyedNode>, roster: Option<Roster>, conflicts: usize) -> String {
        let rules = Some(Arc::new(Rules::new(3)));
        let limits = Limits { disk_free_min: 0.1, lag_max: Duration::from_secs(10), rules };
        let survey = Survey::new(1, nodes, roster.map(Arc::new), &[]);
        let health = judge(&survey, Some(conflicts), &BackupStatus::default(), &[], &[], &limits);
        let kinds = health.causes.iter().map(|cause| cause.kind.as_str());
        [health.status.as_str()].into_iter().chain(kinds).collect::<Vec<_>>().join(" ")
    }

    fn without(
        mut nodes: Vec<SurveyedNode>,
        missing: &[usize],
        state: NodeState,
    ) -> Vec<SurveyedNode> {
        missing
            .iter()
            .for_each(|id| (nodes[id - 1].is_heard, nodes[id - 1].state) = (false, Some(state)));
        nodes
    }

    #[test]
    fn missing_nodes_degrade_the_cluster_until_a_quorum_is_lost() {
        use NodeState::{Dead, Live};
        assert_eq!(verdict(cluster(1), 0), "healthy");
        assert_eq!(verdict(cluster(3), 0), "healthy");
        assert_eq!(
            verdict(without(cluster(3), &[3], Live), 0),
            "degraded node_unreachable under_replicated"
        );
        assert_eq!(
            verdict(without(cluster(3), &[1], Dead), 0),
            "degraded node_dead no_leader under_replicated"
        );
        assert_eq!(
            verdict(without(cluster(3), &[2, 3], Dead), 0),
            "unavailable no_quorum node_dead node_dead"
        );
        // Only their last reports tell of the range.
        assert!(
            verdict(without(cluster(4), &[1, 2, 3], Dead), 0).starts_with("unavailable no_quorum")
        );
    }

    #[test]
    fn a_node_without_replicas_stops_counting_once_it_is_gone_for_good() {
        let dead = || without(cluster(4), &[4], NodeState::Dead);
        assert_eq!(verdict(dead(), 0), "degraded node_dead");
        assert_eq!(verdict(without(cluster(4), &[4], NodeState::Decommissioned), 0), "healthy");
        let mut long_dead = dead();
        long_dead[3].silence = Some(Duration::from_secs(4000));
        assert_eq!(verdict(long_dead, 0), "healthy");
        let mut replaced = without(cluster(5), &[4], NodeState::Dead);
        replaced[4].rpc_address = "host4".to_owned();
        assert_eq!(verdict(replaced, 0), "healthy");
    }

    #[test]
    fn a_range_that_only_a_dead_node_names_counts_only_if_its_keys_are_missing() {
        let with_end = |end: Key, is_remembered: bool| {
            let mut nodes = without(cluster(4), &[4], NodeState::Decommissioned);
            let detail =
                ReplicaDetail { span: Span::new(Key::MIN, end), ..ReplicaDetail::default() };
            for node in &mut nodes[..3] {
                Arc::make_mut(node.report.as_mut().unwrap()).ranges[0].detail =
                    Some(detail.clone());
            }
            let former = RangeReport { id: 8, voters: vec![4], ..RangeReport::default() };
            Arc::make_mut(nodes[3].report.as_mut().unwrap())
                .ranges
                .extend(is_remembered.then_some(former));
            verdict(nodes, 0)
        };
        assert_eq!(with_end(Key::MIN, true), "healthy");
        assert!(with_end(Key::from(vec![9]), true).starts_with("unavailable no_quorum"));
        assert_eq!(with_end(Key::from(vec![9]), false), "unavailable no_quorum");
    }

    #[test]
    fn the_registry_says_how_many_replicas_are_enough() {
        assert_eq!(verdict_with(cluster(3), None, 0), "degraded registry_unread");
        let recovered = Roster { size: 3, ..Roster::default() };
        assert_eq!(
            verdict_with(cluster(1), Some(recovered), 0),
            "degraded replication_factor_unmet"
        );
    }

    #[test]
    fn a_replica_that_is_behind_is_not_enough() {
        let mut nodes = cluster(3);
        Arc::make_mut(nodes[0].report.as_mut().unwrap()).supplement.behind.insert(7, vec![3]);
        assert_eq!(verdict(nodes, 0), "degraded replicas_behind");
    }

    #[test]
    fn a_replica_that_missed_a_split_does_not_stand_for_the_right_half() {
        let mut nodes = cluster(3);
        for (node, end) in nodes.iter_mut().zip([vec![9], vec![9], vec![]]) {
            let range = &mut Arc::make_mut(node.report.as_mut().unwrap()).ranges[0];
            range.generation = end.len() as u64;
            let span = Span::new(Key::MIN, Key::from(end));
            range.detail = Some(ReplicaDetail { span, ..ReplicaDetail::default() });
        }
        assert_eq!(verdict(nodes, 0), "degraded no_leader replicas_behind");
    }

    #[test]
    fn what_a_node_says_of_itself_is_a_cause() {
        let saying = |change: fn(&mut Report)| {
            let mut nodes = cluster(3);
            change(Arc::make_mut(nodes[1].report.as_mut().unwrap()));
            verdict(nodes, 0)
        };
        assert_eq!(
            saying(|own| own.failing_probe = Some("memory".into())),
            "degraded probe_failing"
        );
        assert_eq!(
            saying(|own| own.disk = Some(Disk { used_bytes: 89, available_bytes: 11 })),
            "healthy"
        );
        assert_eq!(
            saying(|own| own.disk = Some(Disk { used_bytes: 91, available_bytes: 9 })),
            "degraded disk_filling"
        );
        assert_eq!(saying(|own| own.is_disk_full = true), "degraded disk_full");
        assert_eq!(saying(|own| own.lag = Some(Duration::from_secs(11))), "degraded lag");
        assert_eq!(saying(|own| own.rebuilding = 2), "degraded replicas_rebuilding");
        assert_eq!(
            saying(|own| own.repair_obstacle = Some("alone".into())),
            "degraded damage_unrepaired"
        );
        assert_eq!(verdict(cluster(3), 2), "degraded open_conflicts");
    }

    #[test]
    fn only_continuous_backups_can_be_late() {
        let kinds = |status| backup_causes(&status).map(|cause| cause.kind).collect::<Vec<_>>();
        let old = BackupStatus { last: Some(1), ..BackupStatus::default() };
        assert_eq!(kinds(old.clone()), [""; 0]);
        assert_eq!(kinds(BackupStatus { overdue_at: Some(i64::MAX), ..old.clone() }), [""; 0]);
        assert_eq!(kinds(BackupStatus { overdue_at: Some(2), ..old }), ["backup_stale"]);
    }
}
