//! How empty nodes become exactly one cluster.
//!
//! Nodes started with the same `--join` list greet every address on it. The listed addresses are
//! the founders: the system range's Raft group starts with all of them as voters, each knowing its
//! position in the sorted list. Raft elects a leader only with a majority of those voters, so two
//! clusters come from one list only if a majority loses its disks (`rivals.rs`).
//!
//! ```text
//!           empty ──greets a majority of empty or founding listed nodes──▶ founding ──▶ member
//!             │                                                                ▲
//!             └──greets a member──▶ asks it for an identity (join or claim) ───┘
//! ```
//!
//! The decision is [`decide`], pure; [`Greeter`] asks around and answers others. A founder that
//! comes late finds members and *claims* its position, which the cluster grants once: a founder
//! whose disk was wiped gets a fresh identity instead, because its old replicas voted.
//!
//! The answer to a greeting is a [`record`]. A listed node that refuses the greeting, as one of
//! another format does, may already belong to a cluster, so no cluster is founded while it refuses.

use crate::rivals::{History, HistoryReader};
use crate::transport::{Handler, Transport, TransportError};
use async_trait::async_trait;
use bytes::Bytes;
use core_domain::{ClusterId, NodeId, record};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The service that greetings go to.
pub const HELLO_SERVICE: &str = "hello";
const HELLO_TIMEOUT: Duration = Duration::from_millis(800);

/// Who a node is: persisted before it takes part in anything.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub node: NodeId,
    /// Known once the first leader has chosen it.
    pub cluster: Option<ClusterId>,
    /// The addresses that founded the cluster, sorted; node ids 1.. in that order.
    pub founders: Vec<String>,
    /// Rises with each `shanghai recover`. Nodes that did not take part have a lower one, and are refused.
    #[serde(default)]
    pub recovery: u64,
}

/// A node's answer to a greeting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// Drawn at process start: by it a node recognises itself among the addresses.
    pub nonce: u64,
    /// The sorted list it was started with.
    pub join: Vec<String>,
    /// `None`: empty.
    pub identity: Option<Identity>,
    /// It was given an initial password.
    #[serde(default)]
    pub has_password: bool,
    /// It encrypts its data. A node of format 8 does not say.
    #[serde(default)]
    pub has_keys: Option<bool>,
    /// How long the process has run. A node of format 7 does not say.
    #[serde(default)]
    pub uptime: Option<Duration>,
    /// The members that the node has known. A node of format 7 does not say.
    #[serde(default)]
    pub history: Option<History>,
}

impl Hello {
    fn is_member(&self) -> bool {
        self.identity.as_ref().is_some_and(|identity| identity.cluster.is_some())
    }

    /// The list that the node has founded its cluster with, or would.
    fn founders(&self) -> &[String] {
        self.identity.as_ref().map_or(&self.join, |identity| &identity.founders)
    }
}

/// What an empty node does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Found the cluster with the listed addresses, as the node at this position.
    Found(Identity),
    /// Ask this member for an identity.
    Join { via: String },
    /// Greet again: this is missing.
    Wait(String),
}

/// Decides from what the listed addresses answered. `heard` has an entry for each that did, this
/// node included.
pub fn decide(nonce: u64, join: &[String], heard: &BTreeMap<String, Hello>) -> Step {
    if let Some((address, _)) = heard.iter().find(|(_, hello)| hello.is_member()) {
        return Step::Join { via: address.clone() };
    }
    let Some(position) = heard
        .iter()
        .find(|(_, hello)| hello.nonce == nonce)
        .and_then(|(address, _)| join.iter().position(|listed| listed == address))
    else {
        return Step::Wait("no member answers, and this node is not on its own join list".into());
    };
    if let Some((address, other)) = heard.iter().find(|(_, hello)| hello.founders() != join) {
        return Step::Wait(format!(
            "{address} was started with another join list: {:?}",
            other.join
        ));
    }
    // Any founder may write the cluster's record, which says whether clients need passwords, and nodes keys.
    let having = |wanted| heard.iter().find(|(_, hello)| hello.has_password == wanted);
    if let (Some((with, _)), Some((without, _))) = (having(true), having(false)) {
        return Step::Wait(format!("{with} has an initial password, but {without} has none"));
    }
    let having = |wanted| heard.iter().find(|(_, hello)| hello.has_keys == Some(wanted));
    if let (Some((with, _)), Some((without, _))) = (having(true), having(false)) {
        return Step::Wait(format!("{with} has an encryption key, but {without} has none"));
    }
    let node = NodeId(position as u64 + 1);
    let has_own_id = |hello: &Hello| {
        hello.nonce != nonce && hello.identity.as_ref().is_some_and(|other| other.node == node)
    };
    if let Some((address, _)) = heard.iter().find(|(_, hello)| has_own_id(hello)) {
        return Step::Wait(format!("the node at {address} is founding as {node} already"));
    }
    let majority = join.len() / 2 + 1;
    if heard.len() < majority {
        return Step::Wait(format!(
            "{} of {} addresses answer, {majority} needed",
            heard.len(),
            join.len()
        ));
    }
    Step::Found(Identity { node, cluster: None, founders: join.to_vec(), recovery: 0 })
}

/// Greets others and answers greetings.
pub struct Greeter {
    nonce: u64,
    started: Instant,
    join: RwLock<Vec<String>>,
    identity: RwLock<Option<Identity>>,
    /// The entry of `join` at which this node has heard itself. It may differ from the address that it advertises.
    listed_as: RwLock<Option<String>>,
    /// A loopback entry of the list, and the address that the same name has on other machines.
    alias: RwLock<Option<(String, String)>>,
    /// The entries of `join` that did not answer in the last round.
    silent: RwLock<Vec<String>>,
    has_password: AtomicBool,
    has_keys: AtomicBool,
    history: RwLock<Option<HistoryReader>>,
}

impl Greeter {
    pub fn new(join: Vec<String>, identity: Option<Identity>) -> Arc<Self> {
        Arc::new(Self {
            nonce: core_domain::random(),
            started: Instant::now(),
            join: join.into(),
            identity: identity.into(),
            listed_as: RwLock::default(),
            alias: RwLock::default(),
            silent: RwLock::default(),
            has_password: AtomicBool::default(),
            has_keys: AtomicBool::default(),
            history: RwLock::default(),
        })
    }

    /// From now on, greetings are answered with this identity.
    pub fn set_identity(&self, identity: Identity) {
        *self.identity.write() = Some(identity);
    }

    /// Names resolve to other addresses while nodes come up.
    pub fn set_join(&self, mut join: Vec<String>) {
        if let Some((local, public)) = &*self.alias.read()
            && let Some(entry) = join.iter_mut().find(|entry| *entry == local)
        {
            entry.clone_from(public);
            join.sort_unstable();
            join.dedup();
        }
        *self.join.write() = join;
    }

    pub fn set_has_password(&self, has_password: bool) {
        self.has_password.store(has_password, Ordering::Relaxed);
    }

    pub fn set_has_keys(&self, has_keys: bool) {
        self.has_keys.store(has_keys, Ordering::Relaxed);
    }

    pub fn set_history(&self, history: HistoryReader) {
        *self.history.write() = Some(history);
    }

    pub fn listed_as(&self) -> Option<String> {
        self.listed_as.read().clone()
    }

    pub fn silent(&self) -> Vec<String> {
        self.silent.read().clone()
    }

    /// What this node answers to a greeting.
    pub fn hello(&self) -> Hello {
        Hello {
            nonce: self.nonce,
            join: self.join.read().clone(),
            identity: self.identity.read().clone(),
            has_password: self.has_password.load(Ordering::Relaxed),
            has_keys: Some(self.has_keys.load(Ordering::Relaxed)),
            uptime: Some(self.started.elapsed()),
            history: self.history.read().as_ref().and_then(|read| read()),
        }
    }

    /// One round of greetings to every listed address, then the decision.
    pub async fn step(&self, transport: &dyn Transport) -> Step {
        let mut join = self.join.read().clone();
        let greetings = join.iter().map(|address| greet(transport, address));
        let answers = futures::future::join_all(greetings).await;
        let (mut heard, mut refusals) = (BTreeMap::new(), Vec::new());
        for (address, answer) in join.iter().zip(answers) {
            match answer {
                Ok(hello) => heard.extend(hello.map(|hello| (address.clone(), hello))),
                Err(reason) => refusals.push(reason),
            }
        }
        place_at_advertised(self.nonce, transport.local_address(), &join, &mut heard);
        let listed_as = heard
            .iter()
            .find(|(_, hello)| hello.nonce == self.nonce)
            .map(|(address, _)| address.clone());
        if let Some(own) = &listed_as {
            if let Some(public) = self.public_address(own, &join, &heard, transport).await {
                let reason = format!("other nodes know {own} as {public}");
                *self.alias.write() = Some((own.clone(), public));
                self.set_join(join);
                return Step::Wait(reason);
            }
            follow_founders(own, &mut join, &mut heard);
        }
        *self.listed_as.write() = listed_as;
        *self.silent.write() = join.iter().filter(|it| !heard.contains_key(*it)).cloned().collect();
        let step = match decide(self.nonce, &join, &heard) {
            Step::Found(_) | Step::Wait(_) if !refusals.is_empty() => {
                Step::Wait(refusals.join("; "))
            }
            step => step,
        };
        if matches!(step, Step::Wait(_)) {
            // An empty node expects no particular node anywhere, so no refusal tells it that a connection is outdated.
            join.iter().for_each(|address| transport.redial(address));
        }
        step
    }

    /// Debian resolves a machine's own name to 127.0.1.1. Returns the address in the other nodes' lists at which this node
    /// answers, if its own list has it on loopback instead.
    async fn public_address(
        &self,
        own: &str,
        join: &[String],
        heard: &BTreeMap<String, Hello>,
        transport: &dyn Transport,
    ) -> Option<String> {
        let is_loopback =
            |address: &str| address.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback());
        if !is_loopback(own) {
            return None;
        }
        let listed = heard.values().flat_map(Hello::founders);
        let unknown: BTreeSet<&String> =
            listed.filter(|address| !is_loopback(address) && !join.contains(address)).collect();
        for address in unknown {
            let answer = greet(transport, address).await.ok().flatten();
            if answer.is_some_and(|hello| hello.nonce == self.nonce) {
                return Some(address.clone());
            }
        }
        None
    }
}

/// A connection may date from a time when its address led to another node. So if the list has the address that this node
/// advertises, that is its position, wherever it has heard itself.
fn place_at_advertised(
    nonce: u64,
    advertised: &str,
    join: &[String],
    heard: &mut BTreeMap<String, Hello>,
) {
    let is_misplaced =
        |address: &String, hello: &mut Hello| hello.nonce == nonce && address != advertised;
    // A member is asked for an identity over the connection by which it has answered.
    if heard.values().any(Hello::is_member) || !join.iter().any(|listed| listed == advertised) {
        return;
    }
    let Some((address, own)) = heard.extract_if(.., is_misplaced).last() else { return };
    let other = heard.insert(advertised.to_owned(), own).filter(|other| other.nonce != nonce);
    heard.extend(other.map(|other| (address, other)));
}

/// A node that is founding cannot change its list any more, although DNS may have gained addresses since. If that list has
/// this node, at `own`, the decision is made by it.
fn follow_founders(own: &String, join: &mut Vec<String>, heard: &mut BTreeMap<String, Hello>) {
    let mut identities = heard.values().filter_map(|hello| hello.identity.as_ref());
    let Some(founding) =
        identities.find(|identity| identity.cluster.is_none() && identity.founders.contains(own))
    else {
        return;
    };
    let founders = founding.founders.clone();
    if founders != *join && founders.iter().all(|founder| join.contains(founder)) {
        heard.retain(|address, _| founders.contains(address));
        for hello in heard.values_mut().filter(|hello| hello.join == *join) {
            hello.join.clone_from(&founders);
        }
        *join = founders;
    }
}

/// `None` if the node does not answer; an error if it refuses or its answer is unreadable.
pub async fn greet(transport: &dyn Transport, address: &str) -> Result<Option<Hello>, String> {
    match transport.call(address, HELLO_SERVICE, Bytes::new(), HELLO_TIMEOUT).await {
        Ok(answer) => record::decode(format_args!("the greeting of {address}"), &answer)
            .map(Some)
            .map_err(|error| error.to_string()),
        Err(refusal @ TransportError::Refused { .. }) => Err(refusal.to_string()),
        Err(TransportError::Unreachable { .. } | TransportError::TimedOut { .. }) => Ok(None),
    }
}

#[async_trait]
impl Handler for Greeter {
    async fn handle(&self, _: Bytes) -> Result<Bytes, String> {
        Ok(record::encode(&self.hello()).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list() -> Vec<String> {
        vec!["a:1".into(), "b:1".into(), "c:1".into()]
    }

    fn empty(nonce: u64) -> Hello {
        Hello {
            nonce,
            join: list(),
            identity: None,
            has_password: false,
            has_keys: None,
            uptime: None,
            history: None,
        }
    }

    fn with_identity(nonce: u64, node: u64, cluster: Option<u128>) -> Hello {
        let identity = Identity {
            node: NodeId(node),
            cluster: cluster.map(ClusterId),
            founders: list(),
            recovery: 0,
        };
        Hello { identity: Some(identity), ..empty(nonce) }
    }

    fn heard(answers: &[(&str, Hello)]) -> BTreeMap<String, Hello> {
        answers.iter().map(|(address, hello)| ((*address).to_owned(), hello.clone())).collect()
    }

    #[test]
    fn a_minority_waits_and_a_majority_founds_with_all_listed_addresses() {
        let alone = decide(2, &list(), &heard(&[("b:1", empty(2))]));
        assert!(matches!(alone, Step::Wait(_)), "{alone:?}");
        let two = decide(2, &list(), &heard(&[("b:1", empty(2)), ("c:1", empty(3))]));
        let Step::Found(identity) = two else { panic!("{two:?}") };
        assert_eq!(identity.node, NodeId(2));
        assert_eq!(identity.founders, list());
    }

    #[test]
    fn a_late_founder_and_a_stranger_both_ask_a_member() {
        let member = with_identity(1, 1, Some(9));
        let late = decide(3, &list(), &heard(&[("a:1", member.clone()), ("c:1", empty(3))]));
        assert_eq!(late, Step::Join { via: "a:1".into() });
        let stranger = decide(99, &list(), &heard(&[("a:1", member)]));
        assert_eq!(stranger, Step::Join { via: "a:1".into() });
    }

    #[test]
    fn another_list_never_founds_together_with_this_one() {
        let mut other = empty(1);
        other.join.pop();
        let got = decide(2, &list(), &heard(&[("a:1", other), ("b:1", empty(2))]));
        assert!(matches!(got, Step::Wait(_)), "{got:?}");
    }

    #[test]
    fn founders_must_agree_on_having_an_initial_password() {
        let with = |nonce| Hello { has_password: true, ..empty(nonce) };
        let mixed = decide(2, &list(), &heard(&[("a:1", with(1)), ("b:1", empty(2))]));
        assert_eq!(mixed, Step::Wait("a:1 has an initial password, but b:1 has none".into()));
        let both = decide(2, &list(), &heard(&[("a:1", with(1)), ("b:1", with(2))]));
        assert!(matches!(both, Step::Found(_)), "{both:?}");
    }

    #[test]
    fn a_list_that_has_grown_since_a_founder_decided_does_not_block_the_others() {
        let mut grown = [list(), vec!["d:1".into()]].concat();
        let newer = |nonce| Hello { join: grown.clone(), ..empty(nonce) };
        let mut answers =
            heard(&[("a:1", with_identity(1, 1, None)), ("b:1", newer(2)), ("d:1", newer(4))]);
        follow_founders(&"b:1".to_owned(), &mut grown, &mut answers);
        let expected = Identity { node: NodeId(2), cluster: None, founders: list(), recovery: 0 };
        assert_eq!(decide(2, &grown, &answers), Step::Found(expected));
    }

    #[test]
    fn swapped_addresses_give_no_two_founders_one_id() {
        let mut swapped = heard(&[("a:1", empty(2)), ("c:1", with_identity(1, 1, None))]);
        assert!(matches!(decide(2, &list(), &swapped), Step::Wait(_)));
        place_at_advertised(2, "b:1", &list(), &mut swapped);
        let expected = Identity { node: NodeId(2), cluster: None, founders: list(), recovery: 0 };
        assert_eq!(decide(2, &list(), &swapped), Step::Found(expected));

        let mut twice = heard(&[("a:1", empty(2)), ("b:1", empty(2))]);
        place_at_advertised(2, "b:1", &list(), &mut twice);
        assert!(matches!(decide(2, &list(), &twice), Step::Wait(_)), "one node is no majority");
    }

    #[test]
    fn a_member_at_a_swapped_address_is_joined_where_it_answers() {
        let mut swapped = heard(&[("a:1", empty(2)), ("b:1", with_identity(1, 1, Some(9)))]);
        place_at_advertised(2, "b:1", &list(), &mut swapped);
        assert_eq!(decide(2, &list(), &swapped), Step::Join { via: "b:1".into() });
    }

    #[test]
    fn founders_without_a_leader_yet_count_as_met() {
        let got =
            decide(2, &list(), &heard(&[("a:1", with_identity(1, 1, None)), ("b:1", empty(2))]));
        assert!(matches!(got, Step::Found(_)), "{got:?}");
    }
}
