//! Whether a range meets its placement rule.

use super::edges::EdgeLocalities;
use super::survey::{SurveyedNode, SurveyedRange};
use core_domain::placement::{Localities, REPLICAS_DEFAULT, Rule, Rules};
use core_domain::{Key, Locality, NodeState, Span};
use replication::SYSTEM_RANGE;
use std::collections::BTreeMap;

/// What the rules ask of ranges, and what the cluster's nodes allow.
pub(super) struct Expectations<'a> {
    rules: Option<&'a Rules>,
    /// The members that are not decommissioned.
    staying: BTreeMap<u64, Locality>,
    edges: EdgeLocalities<'a>,
    /// How many nodes the cluster is meant to have.
    size: usize,
    system: Rule,
    /// For a range whose rule is not known.
    default: Rule,
}

impl<'a> Expectations<'a> {
    pub fn new(
        members: &[&SurveyedNode],
        edges: EdgeLocalities<'a>,
        size: usize,
        rules: Option<&'a Rules>,
    ) -> Self {
        let staying = members.iter().filter(|node| node.state != Some(NodeState::Decommissioned));
        let count = staying.clone().count();
        // The allocator does not give the system range more replicas for nodes that are gone. Each is a cause by itself.
        let heard = staying.clone().filter(|node| node.is_heard).count();
        let default = Rule::anywhere(REPLICAS_DEFAULT);
        Self {
            rules,
            edges,
            staying: staying
                .map(|node| (node.id, node.locality.parse().unwrap_or_default()))
                .collect(),
            system: rules.map_or_else(|| default.clone(), |rules| rules.system(heard)),
            size: size.max(count),
            default,
        }
    }

    /// How many of its voters should answer.
    pub fn voters(&self, range: &SurveyedRange) -> usize {
        let (rule, present) = (self.rule(range), range.report.voters.len());
        let wanted = self.replicas(range);
        if self.nodes_for(rule) >= wanted { wanted.max(present) } else { present }
    }

    /// A cluster that is meant to have one or two nodes, and has no rule, is small and not faulty.
    pub fn lacks_nodes(&self, range: &SurveyedRange) -> bool {
        let (rule, wanted) = (self.rule(range), self.replicas(range));
        let is_small = self.size < REPLICAS_DEFAULT
            && wanted <= REPLICAS_DEFAULT
            && rule.localities.is_empty();
        !is_small && self.nodes_for(rule) < wanted
    }

    pub fn has_misplaced_replica(&self, range: &SurveyedRange) -> bool {
        range.report.voters.iter().any(|node| self.is_outside(*node, &self.rule(range).localities))
    }

    pub fn has_misplaced_leader(&self, range: &SurveyedRange) -> bool {
        range.leader.is_some_and(|node| self.is_outside(node, &self.rule(range).leader_localities))
    }

    /// Whether its rule names localities for non-voters, and no node or edge node is there, or a node there has no replica that answers.
    pub fn lacks_nonvoter(&self, range: &SurveyedRange) -> bool {
        let rule = self.rule(range);
        let named = self.staying.iter().filter(|(_, locality)| rule.wants_nonvoter(locality));
        let named: Vec<u64> = named.map(|(node, _)| *node).collect();
        let is_served =
            |node: &u64| range.report.voters.contains(node) || range.present.contains(node);
        match named.is_empty() {
            true => rule.has_nonvoters() && !self.edges.has_one_in(&rule.nonvoter_localities),
            false => !named.iter().all(is_served),
        }
    }

    /// Whether a node outside its rule still has a non-voter.
    pub fn has_misplaced_nonvoter(&self, range: &SurveyedRange) -> bool {
        let is_rule_known = self.rules.is_some() && range.report.detail.is_some();
        let mut localities = range.nonvoters.iter().filter_map(|node| self.staying.get(node));
        is_rule_known && localities.any(|locality| !self.rule(range).wants_nonvoter(locality))
    }

    /// The highest replication factor of its keys: until it is split, a range may have keys of several rules.
    fn replicas(&self, range: &SurveyedRange) -> usize {
        let mut replicas = self.rule(range).replicas;
        if let (Some(rules), Some(detail)) = (self.rules, &range.report.detail) {
            let mut rest = detail.span.clone();
            while let Some(boundary) = rules.boundary_within(&rest) {
                replicas = replicas.max(rules.at(boundary).replicas);
                rest = Span::new(boundary.clone(), rest.end);
            }
        }
        replicas
    }

    fn rule(&self, range: &SurveyedRange) -> &Rule {
        match (self.rules, &range.report.detail) {
            _ if range.report.id == SYSTEM_RANGE.0 => &self.system,
            (Some(rules), Some(detail)) => rules.at(&detail.span.start),
            (Some(rules), None) if rules.is_uniform() => rules.at(&Key::MIN),
            _ => &self.default,
        }
    }

    fn nodes_for(&self, rule: &Rule) -> usize {
        self.staying.values().filter(|locality| rule.localities.admit(locality)).count()
    }

    fn is_outside(&self, node: u64, localities: &Localities) -> bool {
        self.staying.get(&node).is_some_and(|locality| !localities.admit(locality))
    }
}
