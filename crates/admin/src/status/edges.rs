//! What health says about edge nodes. Their absence is normal.
//!
//! The centre never calls them. It goes by its list of their last contacts, and only warns. An edge node judges itself alone, and calls
//! no other node for that.

use super::health::{self, Cause, Health, Limits, Status, Warning, counted};
use super::protection;
use super::survey::{Survey, SurveyedNode};
use crate::node::Node;
use core_domain::edge::{EdgeStatus, LinkState};
use core_domain::placement::Localities;
use core_domain::time::cluster_micros;
use core_domain::{Locality, Timestamp};
use serde::{Deserialize, Serialize};
use sql::{EdgeInfo, EdgeState};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// A warning names so many of its nodes.
const NODES_NAMED_MAX: usize = 20;

/// An edge node's link and copy, in its own health.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EdgeHealth {
    /// `None` while it is not connected.
    pub gateway: Option<u64>,
    /// Since a gateway last answered. `None` if none has since the node started.
    pub silence_ms: Option<u64>,
    /// `None` without a copy.
    pub copy_age_ms: Option<u64>,
    pub tables_missing: u64,
}

/// This node, if it is an edge node.
pub(crate) struct OwnEdge {
    pub status: EdgeStatus,
    /// `None` without a copy.
    pub copy_age: Option<Duration>,
}

impl OwnEdge {
    pub fn of(node: &Node) -> Option<Self> {
        let status = node.server.kv.edge()?.status();
        let copy_age = (status.position != Timestamp::ZERO).then(|| {
            let micros = cluster_micros() - node.server.timeline().time_of(status.position);
            Duration::from_micros(micros.max(0).cast_unsigned())
        });
        Some(Self { status, copy_age })
    }

    pub fn gateway(&self) -> Option<u64> {
        match self.status.link {
            LinkState::Connected(gateway) => Some(gateway.0),
            LinkState::Dialing | LinkState::CutOff => None,
        }
    }

    /// `survey` has only this node.
    pub(super) fn judge(&self, survey: &Survey, limits: &Limits, away_max: Duration) -> Health {
        let members: Vec<&SurveyedNode> = survey.nodes.iter().collect();
        let reports = members.iter().flat_map(|node| &node.report);
        let mut causes = self.link_causes(survey.asker, away_max);
        causes.extend(members.iter().flat_map(|node| health::node_causes(node, limits)));
        causes.extend(protection::causes(&members));
        causes.extend(reports.clone().flat_map(|report| report.supplement.causes.clone()));
        causes.sort_by_key(|cause| Reverse(cause.status));
        let mut warnings = protection::warnings(&members);
        if self.status.link == LinkState::CutOff && !self.status.is_refused {
            warnings.push(Warning {
                kind: "edge_cut_off".to_owned(),
                message: "this edge node is cut off from its cluster".to_owned(),
                advice:
                    "It serves causal and eventual statements from its copy, and keeps dialing."
                        .to_owned(),
                nodes: vec![survey.asker],
            });
        }
        let millis = |time: Duration| time.as_millis() as u64;
        Health {
            status: causes.first().map_or(Status::Healthy, |worst| worst.status),
            seen_by: Some(survey.asker),
            causes,
            nodes: members.iter().map(|node| health::node_health(node, survey)).collect(),
            unheard: Vec::new(),
            ranges: 0,
            open_conflicts: None,
            backup_age_ms: None,
            warnings,
            services: reports.flat_map(|report| report.supplement.services.clone()).collect(),
            edge: Some(EdgeHealth {
                gateway: self.gateway(),
                silence_ms: self.status.silence.map(millis),
                copy_age_ms: self.copy_age.map(millis),
                tables_missing: self.status.tables_missing,
            }),
        }
    }

    fn link_causes(&self, node: u64, away_max: Duration) -> Vec<Cause> {
        let (status, mut causes) = (&self.status, Vec::new());
        let mut add = |kind: &str, status: Status, message: String, advice: &str| {
            causes.push(Cause { status, node: Some(node), ..Cause::new(kind, message, advice) });
        };
        if self.copy_age.is_none() {
            let message = "this edge node has no copy of its tables".to_owned();
            let advice = "It fetches one while it is connected. Check its link and its disk.";
            add("edge_without_copy", Status::Unavailable, message, advice);
        }
        if let Some(reason) = status.failure.as_ref().filter(|_| status.is_refused) {
            let message = format!("this edge node cannot work with its cluster: {reason}");
            let advice =
                "It keeps its backlog. See \"An edge node needs attention\" in the runbook.";
            add("edge_refused", Status::Degraded, message, advice);
        }
        // After a restart, only the copy tells when the last contact was.
        let away = status.silence.or(self.copy_age);
        if status.link == LinkState::CutOff && away.is_some_and(|away| away > away_max) {
            let message =
                "this edge node has been cut off for longer than edge_away_max".to_owned();
            let advice = "Check its network and --join, and reconnect it.";
            add("edge_overdue", Status::Degraded, message, advice);
        }
        causes
    }
}

/// The localities of the edge nodes that are connected or away, by each of their tiers. A thousand rules, each for one of a thousand
/// edge nodes, then take a thousand comparisons.
#[derive(Default)]
pub(super) struct EdgeLocalities<'a>(BTreeMap<String, Vec<&'a Locality>>);

impl<'a> EdgeLocalities<'a> {
    pub fn of(edges: &'a [EdgeInfo]) -> Self {
        let mut by_tier = Self::default();
        for edge in edges {
            if matches!(edge.state, EdgeState::Connected | EdgeState::Away) {
                for tier in edge.locality.tiers() {
                    by_tier.0.entry(tier.to_owned()).or_default().push(&edge.locality);
                }
            }
        }
        by_tier
    }

    pub fn has_one_in(&self, localities: &Localities) -> bool {
        localities.choices().iter().any(|choice| {
            let by_tier =
                choice.tiers().map(|tier| self.0.get(tier).map_or(&[][..], Vec::as_slice));
            let fewest = by_tier.min_by_key(|edges| edges.len()).unwrap_or_default();
            fewest.iter().any(|edge| edge.is_within(choice))
        })
    }
}

/// For the centre. They are counted, and their localities left out, because `/health/cluster` needs no login.
pub(super) fn warnings(edges: &[EdgeInfo]) -> Vec<Warning> {
    let warning = |kind: &str, what: &str, advice: &str, applies: fn(&EdgeInfo) -> bool| {
        let all = edges.iter().filter(|edge| edge.state != EdgeState::Removed && applies(edge));
        let count = all.clone().count();
        (count > 0).then(|| Warning {
            kind: kind.to_owned(),
            message: format!("{} {what}", counted(count, "edge node has", "edge nodes have")),
            advice: advice.to_owned(),
            nodes: all.map(|edge| edge.node).take(NODES_NAMED_MAX).collect(),
        })
    };
    let overdue = warning(
        "edge_overdue",
        "been away for longer than edge_away_max",
        "Find each in shanghai.edges. Reconnect it, or call shanghai.remove_edge().",
        |edge| edge.state == EdgeState::Overdue,
    );
    let outdated = warning(
        "edge_needs_upgrade",
        "a release that is too old for the cluster version",
        "Find each in shanghai.edges, and upgrade it. It keeps its backlog until then.",
        |edge| edge.needs_upgrade,
    );
    let full = warning(
        "edge_disk_full",
        "reported a full disk",
        "Find each in shanghai.edges. Free space or enlarge its disk.",
        |edge| edge.is_disk_full,
    );
    [overdue, outdated, full].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edge(state: EdgeState, locality: &str) -> EdgeInfo {
        EdgeInfo { state, locality: locality.parse().unwrap(), ..EdgeInfo::default() }
    }

    #[test]
    fn only_connected_and_away_edge_nodes_meet_a_rule() {
        let edges = [
            edge(EdgeState::Connected, "kind=shop,shop=a"),
            edge(EdgeState::Away, "kind=van,van=b"),
            edge(EdgeState::Overdue, "kind=shop,shop=c"),
            edge(EdgeState::Removed, "kind=shop,shop=d"),
        ];
        let meets = |rule: &str| EdgeLocalities::of(&edges).has_one_in(&rule.parse().unwrap());
        assert_eq!(["kind=shop", "van=b", "shop=z; shop=a,kind=shop"].map(meets), [true; 3]);
        assert_eq!(["shop=c", "shop=d", "kind=van,shop=a", "kind=shop,x=y"].map(meets), [false; 4]);
    }

    #[test]
    fn a_removed_edge_node_causes_no_warning() {
        let kinds = |state| {
            let edges = [EdgeInfo { needs_upgrade: true, ..edge(state, "shop=a") }];
            Vec::from_iter(warnings(&edges).into_iter().map(|warning| warning.kind))
        };
        assert_eq!(kinds(EdgeState::Overdue), ["edge_overdue", "edge_needs_upgrade"]);
        assert_eq!(kinds(EdgeState::Removed), [""; 0]);
    }
}
