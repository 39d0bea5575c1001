//! Nodes: their states, where they stand, and how their data is replicated.

use crate::key::Key;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// Where the cluster keeps the id that the next node will get, a postcard `u64`. Nobody joins while this key is
/// locked.
pub fn next_node_key() -> Key {
    Key::system("nodes/next")
}

/// Where a node is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum NodeState {
    Joining,
    Live,
    Suspect,
    Draining,
    Decommissioned,
    Dead,
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NodeState::Joining => "joining",
            NodeState::Live => "live",
            NodeState::Suspect => "suspect",
            NodeState::Draining => "draining",
            NodeState::Decommissioned => "decommissioned",
            NodeState::Dead => "dead",
        })
    }
}

/// Where a node stands, from the widest tier to the narrowest: `region=eu,zone=a`. Empty: nobody said.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Locality(String);

impl Locality {
    /// Each as `name=value`.
    pub fn tiers(&self) -> impl Iterator<Item = &str> {
        self.0.split_terminator(',')
    }

    /// How many tiers both have in common: the more, the nearer.
    pub fn shared_tiers(&self, other: &Self) -> usize {
        let tiers = self.0.split(',').zip(other.0.split(','));
        tiers.take_while(|(own, others)| own == others && !own.is_empty()).count()
    }

    /// Whether it has every tier of `area`.
    pub fn is_within(&self, area: &Self) -> bool {
        area.0.split(',').all(|tier| self.0.split(',').any(|own| own == tier))
    }
}

impl fmt::Display for Locality {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for Locality {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut tiers = Vec::new();
        for tier in text.split(',') {
            match tier.split_once('=').map(|(name, value)| (name.trim(), value.trim())) {
                Some((name, value)) if !name.is_empty() && !value.is_empty() => {
                    tiers.push(format!("{name}={value}"));
                }
                Some(_) | None => return Err(format!("{tier:?} is not a tier such as region=eu")),
            }
        }
        Ok(Self(tiers.join(",")))
    }
}

/// How a write reaches other replicas before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReplicationMode {
    /// A quorum of the range's voters has it on disk.
    Quorum,
    /// The local hand-off log and some reachable nodes have it on disk; merged later.
    Provisional,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_near_by_the_tiers_that_they_share_from_the_widest_on() {
        let at = |text: &str| text.parse::<Locality>().unwrap();
        let here = at("region=eu,zone=a");
        assert_eq!(here.shared_tiers(&at("region=eu, zone=a")), 2);
        assert_eq!(here.shared_tiers(&at("region=eu,zone=b")), 1);
        assert_eq!(here.shared_tiers(&at("region=us,zone=a")), 0, "another region's zone a");
        assert_eq!(here.shared_tiers(&Locality::default()), 0);
        assert_eq!(Locality::default().shared_tiers(&Locality::default()), 0);
        for wrong in ["", "eu", "region=", "=eu", "region=eu,"] {
            assert!(wrong.parse::<Locality>().is_err(), "{wrong}");
        }
    }
}
