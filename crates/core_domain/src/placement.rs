//! Placement rules: how many replicas a span of keys has, and where they and its leaders may be.
//!
//! ```text
//! keys    ├─ system ─┼─ database shop ──────┬─ table orders ─┬──────────┼─ other databases ─▶
//! rule               │ 5 replicas           │ 5, region=eu   │ 5        │ the cluster's default
//! ```
//!
//! The catalog makes the rules, and the allocator obeys them. A range never spans a boundary between two rules for long.

use crate::key::{Key, Span};
use crate::node::Locality;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::str::FromStr;

/// The default replication factor, and the least that the system range has once there are as many nodes.
pub const REPLICAS_DEFAULT: usize = 3;
/// The replicas of the system range once there are as many nodes: every statement depends on it.
const SYSTEM_REPLICAS: usize = 5;

/// A choice of localities, such as `region=eu; region=us,zone=a`. An empty one admits every node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Localities(Vec<Locality>);

impl Localities {
    /// Whether a node at `locality` has all tiers of one of the choices.
    pub fn admit(&self, locality: &Locality) -> bool {
        self.0.is_empty() || self.0.iter().any(|choice| locality.is_within(choice))
    }

    pub fn choices(&self) -> &[Locality] {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromStr for Localities {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        text.split(';').map(str::parse).collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for Localities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let choices: Vec<String> = self.0.iter().map(Locality::to_string).collect();
        f.write_str(&choices.join("; "))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The replication factor: 1, 3, 5 or 7.
    pub replicas: usize,
    /// No voter is added anywhere else.
    pub localities: Localities,
    /// The leader is here while a replica here can lead.
    pub leader_localities: Localities,
    /// Each node here that has no voter has a non-voter. Ask [`Rule::wants_nonvoter`]: an empty choice means no node.
    pub nonvoter_localities: Localities,
}

impl Rule {
    /// So many replicas, anywhere.
    pub fn anywhere(replicas: usize) -> Self {
        Self {
            replicas,
            localities: Localities::default(),
            leader_localities: Localities::default(),
            nonvoter_localities: Localities::default(),
        }
    }

    pub fn has_nonvoters(&self) -> bool {
        !self.nonvoter_localities.is_empty()
    }

    /// Whether a node at `locality` should have a non-voter, unless it has a voter.
    pub fn wants_nonvoter(&self, locality: &Locality) -> bool {
        self.has_nonvoters() && self.nonvoter_localities.admit(locality)
    }
}

/// The rules of the whole keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    default: Rule,
    /// Each holds from its key to the next, and differs from the one before.
    boundaries: BTreeMap<Key, Rule>,
}

impl Rules {
    /// `replicas` is the cluster's replication factor.
    pub fn new(replicas: usize) -> Self {
        Self::with_default(Rule::anywhere(replicas))
    }

    /// `default` is the cluster's rule.
    pub fn with_default(default: Rule) -> Self {
        Self { default, boundaries: BTreeMap::new() }
    }

    /// Replaces the rules within `span`, which must have an end.
    pub fn set(&mut self, span: Span, rule: Rule) {
        let span = Span::new(span.start, span.end.to_boundary());
        let after = self.at(&span.end).clone();
        let covered = self.boundaries.range(&span.start..=&span.end).map(|(key, _)| key.clone());
        for key in covered.collect::<Vec<_>>() {
            self.boundaries.remove(&key);
        }
        if after != rule {
            self.boundaries.insert(span.end, after);
        }
        let before = self.boundaries.range(..&span.start).next_back();
        if *before.map_or(&self.default, |(_, before)| before) != rule {
            self.boundaries.insert(span.start, rule);
        }
    }

    /// The cluster's rule.
    pub fn default_rule(&self) -> &Rule {
        &self.default
    }

    /// The rule of a table key.
    pub fn at(&self, key: &Key) -> &Rule {
        let last =
            self.boundaries.range::<Key, _>((Unbounded, Included(&key.to_boundary()))).next_back();
        last.map_or(&self.default, |(_, rule)| rule)
    }

    /// The rule of the system range in a cluster of so many `nodes`.
    pub fn system(&self, nodes: usize) -> Rule {
        let least = if nodes >= SYSTEM_REPLICAS { SYSTEM_REPLICAS } else { REPLICAS_DEFAULT };
        Rule { replicas: self.default.replicas.max(least), ..self.default.clone() }
    }

    /// Whether all tables have the same rule.
    pub fn is_uniform(&self) -> bool {
        self.boundaries.is_empty()
    }

    /// Whether the keys just below `key` have another rule.
    pub fn is_boundary(&self, key: &Key) -> bool {
        self.boundaries.contains_key(&key.to_boundary())
    }

    /// The first key at which a range with `span` has to be split.
    pub fn boundary_within(&self, span: &Span) -> Option<&Key> {
        let start = span.start.to_boundary();
        let (next, _) = self.boundaries.range::<Key, _>((Excluded(&start), Unbounded)).next()?;
        span.contains(next).then_some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> Key {
        Key::from(vec![byte])
    }

    #[test]
    fn neighboring_tables_share_one_boundary() {
        for number in [256, 65_536] {
            let span = |number| Span::prefix(Key::table_prefix(crate::TableId::new(1, number)));
            let (left, right) = (span(number - 1), span(number));
            let mut rules = Rules::with_default(Rule::anywhere(3));
            rules.set(left.clone(), Rule::anywhere(1));
            rules.set(right.clone(), Rule::anywhere(5));
            let both = Span::new(left.start, right.end.clone());
            assert_eq!(rules.boundary_within(&both), Some(&right.start));
            // Earlier releases made such a range.
            let stored = Span::new(left.end, right.end);
            assert_eq!(rules.boundary_within(&stored), None);
            assert_eq!(rules.at(&stored.start).replicas, 5);
        }
    }

    #[test]
    fn boundaries_lie_only_between_different_rules() {
        let mut rules = Rules::new(3);
        for (start, end, replicas) in [(10, 20, 5), (20, 30, 5), (12, 14, 1), (40, 50, 3)] {
            rules.set(Span::new(key(start), key(end)), Rule::anywhere(replicas));
        }
        let boundaries: Vec<u8> = (0..60).filter(|at| rules.is_boundary(&key(*at))).collect();
        assert_eq!(boundaries, [10, 12, 14, 30]);
        assert_eq!(
            [9, 10, 13, 14, 29, 30].map(|at| rules.at(&key(at)).replicas),
            [3, 5, 1, 5, 5, 3]
        );
        assert_eq!(rules.boundary_within(&Span::new(key(10), key(12))), None);
        assert_eq!(rules.boundary_within(&Span::new(key(14), Key::MIN)), Some(&key(30)));
    }

    #[test]
    fn a_node_is_admitted_if_it_has_all_tiers_of_one_choice() {
        let choice: Localities = "region=eu; region=us, zone=a".parse().unwrap();
        let admits = |locality: &str| choice.admit(&locality.parse().unwrap());
        assert!(admits("region=eu,zone=b") && admits("region=us,zone=a,rack=7"));
        assert!(!admits("region=us,zone=b") && !admits("region=europe"));
        assert!(!choice.admit(&Locality::default()));
        assert!("region=eu;".parse::<Localities>().is_err());
    }
}
