//! The cluster ids, node ids and versions at both ends of a call, for any transport.
//!
//! A name may lead to the wrong machine for a while, and a connection outlives the answer of DNS. So the caller sends an
//! [`Introduction`] and its [`Versions`], and the called node compares them with its own. The transport replaces a connection that
//! has reached the wrong node.

use crate::formation::{HELLO_SERVICE, Identity};
use crate::membership::{GOSSIP_SERVICE, INCARNATION_SERVICE};
use crate::rivals::lacks_a_founder;
use crate::versions::Versions;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{ClusterId, ClusterVersion, NodeId};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

/// A connection to the wrong node is kept so long, or each refused call would cost a handshake.
pub const REDIAL_INTERVAL: Duration = Duration::from_millis(500);
pub(crate) const MISDIRECTED: &str = "another node answers at this address";
pub(crate) const FOREIGN: &str = "the called node belongs to another cluster";
pub(crate) const PARTED: &str = "`shanghai recover` gave one of the two nodes up for lost. That node can only join with an empty data directory";
/// By these a node finds out which node is at an address, so any member answers them.
const DISCOVERY_SERVICES: [&str; 3] = [HELLO_SERVICE, GOSSIP_SERVICE, INCARNATION_SERVICE];
const CONTACT_AGE_MAX: Duration = Duration::from_secs(10);
const CONTACTS_MAX: usize = 100;

/// Whether a call was refused for `reason` because the node that answered is not the member that the caller meant.
pub fn is_refusal_by_stranger(reason: &str) -> bool {
    [FOREIGN, PARTED, MISDIRECTED].contains(&reason)
}

/// A recent contact with a cluster that this node is no member of.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ForeignContact {
    /// The node at `address` has refused a call as coming from another cluster.
    Refusal { address: String },
    /// One of its members has called. `founders` are joined by commas. `is_newer`: the caller has the id of a founder that
    /// has served in this node's cluster, has never seen this node serve in its own, and its cluster lacks a founder.
    Call { from: IpAddr, cluster: ClusterId, founders: String, is_newer: bool },
}

/// What a node knows of itself and of its peers.
pub struct Identities {
    /// The address that this node advertises.
    address: String,
    version: ClusterVersion,
    own: RwLock<Kin>,
    /// The node at each address. `None` for a member whose id is not known.
    expected: RwLock<HashMap<String, Option<NodeId>>>,
    /// With the service that was called.
    contacts: Mutex<HashMap<(String, ForeignContact), Instant>>,
}

/// A node and its cluster, as far as they are known. The founders are known before the cluster id is, and may have
/// founded another cluster before.
#[derive(Clone, Debug, Default)]
pub(crate) struct Kin {
    pub cluster: Option<ClusterId>,
    pub founders: Option<String>,
    pub recovery: Option<u64>,
    pub node: Option<NodeId>,
    /// The founders that are known to have learned the cluster id.
    pub joined: BTreeSet<NodeId>,
}

/// The caller, and the node that it expects to reach.
#[derive(Clone, Debug, Default)]
pub struct Introduction {
    pub(crate) caller: Kin,
    pub(crate) to: Option<NodeId>,
}

/// What the called node knows of a call before it reads the payload.
pub struct Arrival<'a> {
    pub introduction: &'a Introduction,
    /// The caller's.
    pub versions: Versions,
    pub service: &'a str,
    /// The address by which the caller has reached this node.
    pub dialed: &'a str,
    pub from: IpAddr,
}

impl Identities {
    pub fn new(address: String, version: ClusterVersion) -> Self {
        let (own, expected, contacts) = Default::default();
        Self { address, version, own, expected, contacts }
    }

    pub fn assume(&self, identity: &Identity) {
        self.own.write().assume(identity);
        self.remember(&self.address, Some(identity.node));
    }

    pub fn set_joined_founders(&self, founders: BTreeSet<NodeId>) {
        self.own.write().joined = founders;
    }

    /// Why the call must reach no handler. `on_mistake` is called if the caller wants another node.
    pub fn refusal(&self, call: &Arrival<'_>, on_mistake: impl FnOnce()) -> Option<String> {
        // First, so that a second cluster is noticed even if it was founded by a later release.
        let mistake = self.mistake(call);
        if let Some(reason) = Versions::of(&self.version).refusal(call.versions) {
            return Some(reason);
        }
        if let Some(reason) = mistake {
            CodeProbe::CallMisdirected.reach_if(reason == MISDIRECTED);
            on_mistake();
            if reason != MISDIRECTED || !DISCOVERY_SERVICES.contains(&call.service) {
                return Some(reason.to_owned());
            }
        }
        if call.versions.active > self.version.active()
            && call.introduction.caller.is_member_with(&self.own.read())
        {
            // Before the call is handled: it may bring records that an earlier binary cannot read.
            return self.version.raise(call.versions.active).err();
        }
        None
    }

    /// Why this is not the node that the caller wants.
    fn mistake(&self, call: &Arrival<'_>) -> Option<&'static str> {
        let caller = &call.introduction.caller;
        let (is_node, is_foreign, is_parted) = {
            let own = self.own.read();
            (own.is_node(), caller.is_foreign_to(&own), caller.is_parted_from(&own))
        };
        if is_foreign || !is_node {
            self.note_call(call.service, call.from, caller);
        }
        if is_foreign {
            Some(FOREIGN)
        } else if is_parted {
            Some(PARTED)
        } else {
            self.is_misdirected(call.introduction, call.dialed).then_some(MISDIRECTED)
        }
    }

    /// A call of `service` at `address` was refused. Returns whether its connection has reached the wrong node.
    pub fn note_refusal(&self, address: &str, service: &str, reason: &str) -> bool {
        if reason == FOREIGN {
            self.note(service, ForeignContact::Refusal { address: address.to_owned() });
        }
        is_refusal_by_stranger(reason) && !is_planted(PlantedBug::WrongConnectionsAreKept)
    }

    pub fn introduction(&self, address: &str, service: &str) -> Introduction {
        if service == HELLO_SERVICE {
            // Without a cluster id, a greeting is answered by the nodes of other clusters too.
            return Introduction::default();
        }
        let to = self.expected.read().get(address).copied().flatten();
        Introduction { caller: self.own.read().clone(), to }
    }

    /// Adds to what is expected, and replaces only the entry of the same address.
    pub fn remember(&self, address: &str, node: Option<NodeId>) {
        self.expected.write().insert(address.to_owned(), node);
    }

    /// From now on `node` is expected at `address` and nowhere else. Returns whether that address had another entry.
    pub fn expect(&self, node: NodeId, address: &str) -> bool {
        let mut expected = self.expected.write();
        expected.retain(|known, at| *at != Some(node) || known == address);
        expected.insert(address.to_owned(), Some(node)) != Some(Some(node))
    }

    /// Whether a stream that was dialed as `dialed` has reached this node by mistake.
    fn is_misdirected(&self, stream: &Introduction, dialed: &str) -> bool {
        let Some(node) = self.own.read().node else {
            // An empty node may be unable to join until the members have found each other.
            return stream.to.is_some() && dialed != self.address;
        };
        match stream.to {
            Some(meant) => meant != node,
            None => {
                dialed != self.address
                    && stream.caller.is_node()
                    && self.expects_other(dialed, node)
            }
        }
    }

    /// Whether a new connection to `dialed` may reach another node than `node`, which advertises `advertised`.
    pub fn should_redial(&self, dialed: &str, node: NodeId, advertised: &str) -> bool {
        let is_name = dialed.parse::<SocketAddr>().is_err();
        dialed != advertised
            && (is_name || self.expects_other(dialed, node))
            && !is_planted(PlantedBug::WrongConnectionsAreKept)
    }

    fn expects_other(&self, address: &str, node: NodeId) -> bool {
        self.expected.read().get(address).is_some_and(|expected| *expected != Some(node))
    }

    fn note_call(&self, service: &str, from: IpAddr, caller: &Kin) {
        if let (Some(cluster), Some(founders)) = (caller.cluster, &caller.founders) {
            let is_newer = {
                let own = self.own.read();
                own.has_seen(caller)
                    && !caller.has_seen(&own)
                    && lacks_a_founder(&caller.joined, founders.split(',').count())
            };
            self.note(
                service,
                ForeignContact::Call { from, cluster, founders: founders.clone(), is_newer },
            );
        }
    }

    fn note(&self, service: &str, contact: ForeignContact) {
        let (mut contacts, contact) = (self.contacts.lock(), (service.to_owned(), contact));
        contacts.retain(|_, at| at.elapsed() < CONTACT_AGE_MAX);
        if contacts.len() < CONTACTS_MAX || contacts.contains_key(&contact) {
            contacts.insert(contact, Instant::now());
        }
    }

    pub fn contacts(&self, service: &str) -> Vec<ForeignContact> {
        let contacts = self.contacts.lock();
        let recent = contacts
            .iter()
            .filter(|((called, _), at)| called == service && at.elapsed() < CONTACT_AGE_MAX);
        recent.map(|((_, contact), _)| contact.clone()).collect()
    }
}

impl Kin {
    pub fn assume(&mut self, identity: &Identity) {
        self.cluster = identity.cluster;
        self.founders = Some(identity.founders.join(","));
        self.recovery = Some(identity.recovery);
        self.node = Some(identity.node);
    }

    /// False for an operator's command, and for a node that has no identity yet.
    pub fn is_node(&self) -> bool {
        self.founders.is_some()
    }

    /// A node of format 7 keeps a connection even if its calls are refused.
    pub fn keeps_wrong_connections(&self) -> bool {
        self.is_node() && self.node.is_none()
    }

    /// Whether the two are certainly of different clusters.
    pub fn is_foreign_to(&self, other: &Self) -> bool {
        self.cluster.zip(other.cluster).is_some_and(|(own, theirs)| own != theirs)
            || self.is_node() && other.is_node() && self.founders != other.founders
            || self.founds_again(other)
            || other.founds_again(self)
    }

    /// A founder that has learned the cluster id forgets it only by losing its disk. Its new, empty replicas have the ids
    /// of the lost ones, and must not vote in their place.
    fn founds_again(&self, member: &Self) -> bool {
        self.cluster.is_none() && member.has_seen(self)
    }

    fn has_seen(&self, founder: &Self) -> bool {
        founder.node.is_some_and(|node| self.joined.contains(&node))
    }

    /// Whether both are nodes, and neither foreign nor parted.
    pub fn is_member_with(&self, other: &Self) -> bool {
        self.is_node()
            && other.is_node()
            && !self.is_foreign_to(other)
            && !self.is_parted_from(other)
    }

    /// Whether one of the two was given up for lost when the other was recovered.
    pub fn is_parted_from(&self, other: &Self) -> bool {
        self.recovery.zip(other.recovery).is_some_and(|(own, theirs)| own != theirs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_node_knows_a_call_for_another_address_to_be_misdirected() {
        let empty = Identities::new("b:1".into(), ClusterVersion::default());
        let for_member = Introduction { to: Some(NodeId(1)), ..Introduction::default() };
        assert!(empty.is_misdirected(&for_member, "a:1"));
        assert!(!empty.is_misdirected(&for_member, "b:1"));
        assert!(!empty.is_misdirected(&Introduction::default(), "a:1"));
    }
}
