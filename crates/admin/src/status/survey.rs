//! The reports of all nodes at one moment, put together.

use super::report::{RangeReport, Report};
use super::roster::Roster;
use crate::node::Node;
use core_domain::{Key, NodeState, Span};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct Survey {
    /// The node that asked.
    pub asker: u64,
    /// By id.
    pub nodes: Vec<SurveyedNode>,
    /// By id.
    pub ranges: Vec<SurveyedRange>,
    /// No node that is heard has a replica of some keys. Only a survey with details can tell.
    pub has_gap: bool,
    /// Some keys are in no range, if each range has the span that its best-informed replica reports. Replicas that have
    /// missed a split may still hold them.
    pub has_unreported_keys: bool,
    /// `None` if the asker has not read the registry since it started.
    pub roster: Option<Arc<Roster>>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct SurveyedNode {
    pub id: u64,
    /// As gossip has it. `None`: the asker knows the node only from its ranges or from the registry.
    pub state: Option<NodeState>,
    pub locality: String,
    pub rpc_address: String,
    pub sql_address: String,
    pub http_address: String,
    pub phi: Option<f64>,
    pub silence: Option<Duration>,
    /// It has answered this survey.
    pub is_heard: bool,
    /// If it is not heard, the last one that it gave.
    pub report: Option<Arc<Report>>,
}

pub(crate) struct SurveyedRange {
    /// From the replica that knows best.
    pub report: RangeReport,
    pub leader: Option<u64>,
    /// The nodes that are heard and have a replica.
    pub present: Vec<u64>,
    /// The nodes whose replica has not caught up with the leader's log, or has missed a change of the range.
    pub behind: Vec<u64>,
    /// Those of the report's learners that are non-voters.
    pub nonvoters: Vec<u64>,
}

/// The nodes that the registry, the replicas here or gossip name. None is heard yet. An edge node surveys only itself.
pub(super) fn known_nodes(node: &Node, roster: Option<&Roster>) -> Vec<SurveyedNode> {
    let registered = |(id, address): (&u64, &String)| {
        (*id, SurveyedNode { id: *id, rpc_address: address.clone(), ..SurveyedNode::default() })
    };
    let mut nodes: BTreeMap<u64, SurveyedNode> =
        roster.iter().flat_map(|roster| &roster.members).map(registered).collect();
    for descriptor in node.store.descriptors() {
        for place in &descriptor.replicas {
            let (id, rpc_address) = (place.node.0, &place.address);
            let unknown =
                || SurveyedNode { id, rpc_address: rpc_address.clone(), ..SurveyedNode::default() };
            nodes.entry(id).or_insert_with(unknown);
        }
    }
    for view in node.membership.members() {
        let member = SurveyedNode {
            id: view.member.node.0,
            state: Some(view.state),
            locality: view.member.locality.to_string(),
            rpc_address: view.member.address,
            sql_address: view.member.sql_address,
            http_address: view.member.http_address,
            phi: Some(view.phi),
            silence: view.silence,
            is_heard: false,
            report: None,
        };
        nodes.insert(member.id, member);
    }
    if node.is_edge() {
        nodes.retain(|id, _| *id == node.id());
    }
    nodes.into_values().collect()
}

impl Survey {
    /// The keys in `dropped` need no replica.
    pub fn new(
        asker: u64,
        nodes: Vec<SurveyedNode>,
        roster: Option<Arc<Roster>>,
        dropped: &[Span],
    ) -> Self {
        let mut replicas: BTreeMap<u64, Vec<(&SurveyedNode, &RangeReport)>> = BTreeMap::new();
        for node in &nodes {
            for range in node.report.iter().flat_map(|report| &report.ranges) {
                replicas.entry(range.id).or_default().push((node, range));
            }
        }
        let ranges = replicas.into_values().filter_map(|replicas| {
            let knowledge = |(node, range): &&(&SurveyedNode, &RangeReport)| {
                (node.is_heard, range.leads_in, range.generation)
            };
            let (node, best) = replicas.iter().max_by_key(knowledge)?;
            let heard = replicas.iter().filter(|(node, _)| node.is_heard);
            let slow = node.report.as_ref().and_then(|own| own.supplement.behind.get(&best.id));
            let outdated = heard.clone().filter(|(_, range)| range.generation < best.generation);
            let behind =
                outdated.map(|(node, _)| node.id).chain(slow.into_iter().flatten().copied());
            let nonvoters =
                node.report.as_ref().and_then(|own| own.supplement.nonvoters.get(&best.id));
            Some(SurveyedRange {
                nonvoters: nonvoters.cloned().unwrap_or_default(),
                behind: behind.collect(),
                report: (*best).clone(),
                leader: (node.is_heard && best.leads_in.is_some()).then_some(node.id),
                present: heard.map(|(node, _)| node.id).collect(),
            })
        });
        let mut ranges: Vec<SurveyedRange> = ranges.collect();
        let heard = nodes.iter().filter(|node| node.is_heard).flat_map(|node| &node.report);
        let has_any = |gaps: &Option<Vec<Span>>| gaps.as_ref().is_some_and(|gaps| !gaps.is_empty());
        let has_gap = has_any(&uncovered(heard.flat_map(|report| &report.ranges), dropped));
        let reported = ranges.iter().filter(|range| !range.present.is_empty());
        let gaps = uncovered(reported.map(|range| &range.report), dropped);
        if let Some(gaps) = &gaps {
            // The last report of a silent node may name ranges that have been merged since.
            ranges.retain(|range| {
                let may_fill = |gap: &Span| {
                    range.report.detail.as_ref().is_none_or(|detail| detail.span.overlaps(gap))
                };
                !range.present.is_empty() || gaps.iter().any(may_fill)
            });
        }
        Self { asker, ranges, nodes, has_gap, has_unreported_keys: has_any(&gaps), roster }
    }

    /// Whether the reports disagree as they do for a moment after a split, an election or a change of replicas.
    pub fn is_in_flux(&self) -> bool {
        let is_behind = |range: &SurveyedRange| range.current_voters() < range.available_voters();
        self.has_gap || self.has_unreported_keys || self.ranges.iter().any(is_behind)
    }

    pub fn is_heard(&self, id: u64) -> bool {
        self.nodes.binary_search_by_key(&id, |node| node.id).is_ok_and(|at| self.nodes[at].is_heard)
    }

    /// The nodes that should have answered and did not.
    pub fn unheard(&self) -> Vec<u64> {
        self.members().filter(|node| !node.is_heard).map(|node| node.id).collect()
    }

    /// The nodes that the cluster counts on. A node that is not heard and has no replicas left is gone if it was
    /// decommissioned, if a newer node has its address, if the registry says so, or after an hour of silence.
    pub fn members(&self) -> impl Iterator<Item = &SurveyedNode> {
        const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);
        self.nodes.iter().filter(|node| {
            let has_replaced =
                |other: &SurveyedNode| other.id > node.id && other.rpc_address == node.rpc_address;
            let is_registered =
                self.roster.as_ref().is_none_or(|roster| roster.members.contains_key(&node.id));
            let is_expected = is_registered
                && node.state != Some(NodeState::Decommissioned)
                && !self.nodes.iter().any(has_replaced)
                && node.silence.is_none_or(|silence| silence < FORGOTTEN_AFTER);
            node.is_heard || is_expected || self.replicas_on(node.id) > 0
        })
    }

    pub fn replicas_on(&self, node: u64) -> usize {
        let has = |range: &&SurveyedRange| {
            range.report.voters.contains(&node) || range.report.learners.contains(&node)
        };
        self.ranges.iter().filter(has).count()
    }
}

/// The keys that are neither in `ranges` nor `dropped`. `None` if a range was reported without its span.
fn uncovered<'a>(
    ranges: impl Iterator<Item = &'a RangeReport>,
    dropped: &'a [Span],
) -> Option<Vec<Span>> {
    let spans = ranges.map(|range| Some(&range.detail.as_ref()?.span));
    spans.chain(dropped.iter().map(Some)).collect::<Option<Vec<&Span>>>().map(gaps)
}

/// The parts of the keyspace that none of `spans` has.
fn gaps(mut spans: Vec<&Span>) -> Vec<Span> {
    spans.sort_by_key(|span| &span.start);
    let (mut gaps, mut next) = (Vec::new(), Key::MIN);
    for span in spans {
        if span.start > next {
            gaps.push(Span::new(next.clone(), span.start.clone()));
        }
        if span.end.is_empty() {
            return gaps;
        }
        next = next.max(span.end.clone());
    }
    gaps.push(Span::new(next, Key::MIN));
    gaps
}

impl SurveyedRange {
    pub fn available_voters(&self) -> usize {
        self.report.voters.iter().filter(|node| self.present.contains(node)).count()
    }

    /// The available voters that are not behind.
    pub fn current_voters(&self) -> usize {
        let is_current = |node: &&u64| self.present.contains(node) && !self.behind.contains(node);
        self.report.voters.iter().filter(is_current).count()
    }

    pub fn has_quorum(&self) -> bool {
        2 * self.available_voters() > self.report.voters.len()
    }
}
