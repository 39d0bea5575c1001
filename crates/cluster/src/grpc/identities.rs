//! The cluster and node ids at both ends of a stream.
//!
//! A name may lead to the wrong machine for a while, and a connection outlives the answer of DNS. So each stream begins
//! with these headers, and the called node compares them with its own identity:
//!
//! | Header | Content |
//! |---|---|
//! | `cluster` | The caller's cluster id, in hexadecimal digits |
//! | `founders` | The addresses that founded the caller's cluster |
//! | `recovery` | The caller's recovery number |
//! | `node` | The caller's node id |
//! | `joined` | The founders that the caller has seen as members |
//! | `to` | The node that the caller expects at the address that it dialed |
//!
//! A node of format 7 sends only the first three, and ignores the others. For such a caller, the called node looks up the
//! dialed address itself, which HTTP/2 carries as `:authority`.

use crate::formation::Identity;
use crate::rivals::lacks_a_founder;
use core_domain::{ClusterId, NodeId};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};
use tonic::metadata::MetadataMap;

const CLUSTER_HEADER: &str = "cluster";
const FOUNDERS_HEADER: &str = "founders";
const RECOVERY_HEADER: &str = "recovery";
const NODE_HEADER: &str = "node";
const JOINED_HEADER: &str = "joined";
const TO_HEADER: &str = "to";
const CONTACT_AGE_MAX: Duration = Duration::from_secs(10);
const CONTACTS_MAX: usize = 100;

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
#[derive(Default)]
pub(super) struct Identities {
    pub own: RwLock<Kin>,
    /// The node at each address. `None` for a member whose id is not known.
    expected: RwLock<HashMap<String, Option<NodeId>>>,
    /// With the service that was called.
    contacts: Mutex<HashMap<(String, ForeignContact), Instant>>,
}

/// A node and its cluster, as far as they are known. The founders are known before the cluster id is, and may have
/// founded another cluster before.
#[derive(Clone, Debug, Default)]
pub(super) struct Kin {
    cluster: Option<ClusterId>,
    founders: Option<String>,
    recovery: Option<u64>,
    node: Option<NodeId>,
    /// The founders that are known to have learned the cluster id.
    pub joined: BTreeSet<NodeId>,
}

/// The headers of one stream.
#[derive(Clone, Debug, Default)]
pub(super) struct Introduction {
    pub caller: Kin,
    pub to: Option<NodeId>,
}

impl Identities {
    pub fn introduction(&self, address: &str) -> Introduction {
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

    /// Whether a stream that was dialed as `dialed` has reached this node, which advertises `own`, by mistake.
    pub fn is_misdirected(&self, stream: &Introduction, dialed: &str, own: &str) -> bool {
        let Some(node) = self.own.read().node else { return false };
        match stream.to {
            Some(meant) => meant != node,
            None => dialed != own && stream.caller.is_node() && self.expects_other(dialed, node),
        }
    }

    /// Whether a new connection to `dialed` may reach another node than `node`, which advertises `advertised`.
    pub fn should_redial(&self, dialed: &str, node: NodeId, advertised: &str) -> bool {
        let is_name = dialed.parse::<SocketAddr>().is_err();
        dialed != advertised && (is_name || self.expects_other(dialed, node))
    }

    fn expects_other(&self, address: &str, node: NodeId) -> bool {
        self.expected.read().get(address).is_some_and(|expected| *expected != Some(node))
    }

    pub fn note_call(&self, service: &str, from: IpAddr, caller: &Kin) {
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

    pub fn note(&self, service: &str, contact: ForeignContact) {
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

impl Introduction {
    pub fn write(&self, headers: &mut MetadataMap) {
        let Self { caller, to } = self;
        let joined: Vec<String> = caller.joined.iter().map(|node| node.0.to_string()).collect();
        for (name, value) in [
            (CLUSTER_HEADER, caller.cluster.map(|ClusterId(id)| format!("{id:x}"))),
            (FOUNDERS_HEADER, caller.founders.clone()),
            (RECOVERY_HEADER, caller.recovery.map(|recovery| recovery.to_string())),
            (NODE_HEADER, caller.node.map(|node| node.0.to_string())),
            (JOINED_HEADER, (!joined.is_empty()).then(|| joined.join(","))),
            (TO_HEADER, to.map(|node| node.0.to_string())),
        ] {
            // Addresses are ASCII.
            if let Some(value) = value.and_then(|value| value.parse().ok()) {
                headers.insert(name, value);
            }
        }
    }

    pub fn read(headers: &MetadataMap) -> Self {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let node = |digits: &str| digits.parse().ok().map(NodeId);
        let cluster = text(CLUSTER_HEADER).and_then(|id| u128::from_str_radix(id, 16).ok());
        let caller = Kin {
            cluster: cluster.map(ClusterId),
            founders: text(FOUNDERS_HEADER).map(str::to_owned),
            recovery: text(RECOVERY_HEADER).and_then(|number| number.parse().ok()),
            node: text(NODE_HEADER).and_then(node),
            joined: text(JOINED_HEADER).unwrap_or_default().split(',').filter_map(node).collect(),
        };
        Self { caller, to: text(TO_HEADER).and_then(node) }
    }
}
