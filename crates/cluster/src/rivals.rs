//! Notices a second cluster among the nodes that were meant to be one.
//!
//! Two founders that start empty while the third is down cannot tell that from a first start, and found a new cluster. When
//! the third returns, the two clusters refuse each other's calls. Another cluster is a *rival* if it has the same founders
//! as this one, or if one of its nodes and this node have each other on their `--join` lists. An unrelated cluster that has
//! inherited an address is no rival.
//!
//! That a node of the rival answers where this cluster once had a member proves nothing: the new cluster sees the same when one
//! of its nodes gets its old directory back. This cluster is the original only if the rival's own [`History`] agrees. Otherwise it
//! may be the one without the data, and both sides may have to say so.

use crate::formation::{Hello, Identity, greet};
use crate::identities::ForeignContact;
use crate::{Transport, discovery};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{ClusterId, NodeId};
use futures::future::join_all;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The rivals that this node has met in the last seconds.
#[derive(Default)]
pub struct Rivals(RwLock<Vec<Clash>>);

/// Two clusters where there should be one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clash {
    pub own: ClusterId,
    pub rival: ClusterId,
    /// The address of one of the rival's nodes, or only its host.
    pub at: String,
    /// This cluster is known to be the original.
    pub is_original: bool,
}

/// What tells a rival from an unrelated cluster.
pub struct Criteria {
    pub identity: Identity,
    /// A service that is called only where a node is counted on. Gossip also looks for members that left long ago.
    pub service: &'static str,
    /// The entries of `--join`, unresolved.
    pub join: Vec<String>,
    pub history: HistoryReader,
    /// Clusters that the operator has given up. They are no rivals.
    pub ignored: Vec<ClusterId>,
}

/// What a node remembers of its cluster's members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The addresses at which it has known members.
    pub addresses: Vec<String>,
    /// The founders that it has seen serving.
    pub joined_founders: BTreeSet<NodeId>,
}

/// Reads this node's history. `None` if that fails.
pub type HistoryReader = Box<dyn Fn() -> Option<History> + Send + Sync>;

impl History {
    /// Whether the node at `own`, which has this history, is of an older cluster than the node at `other`, which has `theirs`
    /// and a cluster of so many `founders`. It is never true in both directions.
    pub fn precedes(&self, own: &str, other: &str, theirs: &Self, founders: usize) -> bool {
        // A sole founder that has lost its disk lacks no founder. It lacks most of the members.
        let is_minority = 2 * theirs.addresses.len() < self.addresses.len();
        self.has_known(other)
            && !theirs.has_known(own)
            && (is_minority || lacks_a_founder(&theirs.joined_founders, founders))
    }

    fn has_known(&self, address: &str) -> bool {
        self.addresses.iter().any(|known| known == address)
    }
}

/// Whether a cluster was founded while one of its `founders` was down. A majority took part, so a node that has seen fewer has
/// an incomplete record, as after an upgrade from format 7.
pub(crate) fn lacks_a_founder(joined: &BTreeSet<NodeId>, founders: usize) -> bool {
    (founders / 2 + 1..founders).contains(&joined.len())
}

impl fmt::Display for Clash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { own, rival, at, is_original } = self;
        let origin = match is_original {
            true => "which was founded after that node lost its data",
            false => "which may be the original one and have the data",
        };
        write!(
            f,
            "cluster id clash: this cluster has id {own}, but the node at {at} belongs to another cluster, with id {rival}, {origin}"
        )
    }
}

impl Rivals {
    /// Watches from now on, if the identity has a cluster id.
    pub fn watch(transport: Arc<dyn Transport>, criteria: Criteria) -> Arc<Self> {
        let rivals = Arc::<Self>::default();
        if let Some(own) = criteria.identity.cluster
            && !is_planted(PlantedBug::RivalsGoUnnoticed)
        {
            tokio::spawn(rivals.clone().follow(transport, own, criteria));
        }
        rivals
    }

    /// One for each rival.
    pub fn clashes(&self) -> Vec<Clash> {
        self.0.read().clone()
    }

    async fn follow(
        self: Arc<Self>,
        transport: Arc<dyn Transport>,
        own: ClusterId,
        criteria: Criteria,
    ) {
        let mut logged = Instant::now();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let contacts = transport.foreign_contacts(criteria.service).into_iter();
            let judged = contacts.map(|contact| criteria.judge(&*transport, own, contact));
            let mut clashes: Vec<Clash> = join_all(judged).await.into_iter().flatten().collect();
            clashes.retain(|clash| clash.rival != own && !criteria.ignored.contains(&clash.rival));
            // The first of each rival is the most telling: the longer text has a port.
            clashes.sort_by_key(|clash| {
                (clash.rival.0, !clash.is_original, usize::MAX - clash.at.len(), clash.at.clone())
            });
            clashes.dedup_by_key(|clash| clash.rival);
            let before = std::mem::replace(&mut *self.0.write(), clashes.clone());
            if clashes != before || logged.elapsed() >= LOG_INTERVAL {
                logged = Instant::now();
                for clash in &clashes {
                    tracing::error!("{clash}: see \"Two clusters\" in the runbook");
                }
            }
        }
    }
}

impl Criteria {
    async fn judge(
        &self,
        transport: &dyn Transport,
        own: ClusterId,
        contact: ForeignContact,
    ) -> Option<Clash> {
        match contact {
            ForeignContact::Call { from, cluster, founders, is_newer } => {
                let clash =
                    Clash { own, rival: cluster, at: from.to_string(), is_original: is_newer };
                (founders == self.identity.founders.join(",")).then_some(clash)
            }
            ForeignContact::Refusal { address } => {
                let hello = greet(transport, &address).await.ok()??;
                let theirs = hello.identity.as_ref()?;
                let is_rival = theirs.founders == self.identity.founders
                    || self.list_each_other(transport.local_address(), &address, &hello).await;
                let rival = theirs.cluster.filter(|_| is_rival)?;
                let histories = (self.history)().zip(hello.history.as_ref());
                let is_original = histories.is_some_and(|(history, other)| {
                    history.precedes(
                        transport.local_address(),
                        &address,
                        other,
                        theirs.founders.len(),
                    )
                });
                Some(Clash { own, rival, at: address, is_original })
            }
        }
    }

    async fn list_each_other(&self, own: &str, other: &str, hello: &Hello) -> bool {
        let resolved = async |entry: &str| discovery::resolve(&[entry.to_owned()]).await.addresses;
        let join = discovery::resolve(&self.join).await.addresses;
        resolved(other).await.iter().any(|address| join.contains(address))
            && resolved(own).await.iter().any(|address| hello.join.contains(address))
    }
}
