//! Whether a range meets its placement rule.

use super::survey::{SurveyedNode, SurveyedRange};
use core_domain::placement::{Localities, REPLICAS_DEFAULT, Rule, Rules};
use core_domain::{Key, Locality, NodeState};
use replication::SYSTEM_RANGE;
use std::collections::BTreeMap;

/// What the rules ask of ranges, and what the cluster's nodes allow.
pub(super) struct Expectations<'a> {
    rules: Option<&'a Rules>,
    /// The members that are not decommissioned.
    staying: BTreeMap<u64, Locality>,
    system: Rule,
    /// For a range whose rule is not known.
    default: Rule,
}

impl<'a> Expectations<'a> {
    pub fn new(members: &[&SurveyedNode], rules: Option<&'a Rules>) -> Self {
        let staying = members.iter().filter(|node| node.state != Some(NodeState::Decommissioned));
        let heard = staying.clone().filter(|node| node.is_heard).count();
        let default = Rule::anywhere(REPLICAS_DEFAULT);
        Self {
            rules,
            staying: staying
                .map(|node| (node.id, node.locality.parse().unwrap_or_default()))
                .collect(),
            system: rules.map_or_else(|| default.clone(), |rules| rules.system(heard)),
            default,
        }
    }

    /// How many of its voters should answer.
    pub fn voters(&self, range: &SurveyedRange) -> usize {
        let (rule, present) = (self.rule(range), range.report.voters.len());
        if self.nodes_for(rule) >= rule.replicas { rule.replicas.max(present) } else { present }
    }

    /// One or two nodes without a rule are a small cluster, and not a faulty one.
    pub fn lacks_nodes(&self, range: &SurveyedRange) -> bool {
        let rule = self.rule(range);
        (rule.replicas > REPLICAS_DEFAULT || !rule.localities.is_empty())
            && self.nodes_for(rule) < rule.replicas
    }

    pub fn has_misplaced_replica(&self, range: &SurveyedRange) -> bool {
        range.report.voters.iter().any(|node| self.is_outside(*node, &self.rule(range).localities))
    }

    pub fn has_misplaced_leader(&self, range: &SurveyedRange) -> bool {
        range.leader.is_some_and(|node| self.is_outside(node, &self.rule(range).leader_localities))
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
