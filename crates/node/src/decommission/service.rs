//! A node's part in a decommission: it accepts or refuses the order, and reports the progress.
//!
//! The registry decides (`registry/departures.rs`), and the leaving node copies the decision to its own disk, so that it knows it at
//! a start without a quorum.

use super::{Action, GO, Held, Progress, Request};
use crate::registry::departures::{self, Departures};
use crate::{identity, registry};
use anyhow::{Result, bail, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::{Handler, Membership, Transport};
use core_domain::placement::REPLICAS_DEFAULT;
use core_domain::{DotSet, KvStore, NodeId, NodeState, record};
use placement::{Census, NodePool};
use query::TxnCoordinator;
use replication::Store;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Decommissions {
    pub store: Arc<Store>,
    pub coordinator: Arc<TxnCoordinator>,
    pub membership: Arc<Membership>,
    /// The cluster version has just risen from one that recorded no departures.
    pub has_unrecorded: AtomicBool,
    transport: Arc<dyn Transport>,
    /// The provisional writes that were waiting when the order came.
    acknowledged: Mutex<Option<DotSet>>,
    /// Held from reading the registry to acting on it, so that an older record is never applied after a newer one.
    following: tokio::sync::Mutex<()>,
}

impl Decommissions {
    /// Takes orders from now on.
    pub fn start(
        store: Arc<Store>,
        coordinator: Arc<TxnCoordinator>,
        membership: Arc<Membership>,
        transport: Arc<dyn Transport>,
    ) -> Arc<Self> {
        let (acknowledged, following, has_unrecorded) = Default::default();
        let own = Arc::new(Self {
            store,
            coordinator,
            membership,
            transport,
            acknowledged,
            following,
            has_unrecorded,
        });
        own.transport.register(super::SERVICE, own.clone());
        own.transport.register(super::FORMAT_7_SERVICE, Arc::new(Format7Service(own.clone())));
        own
    }

    /// Reads the record, and brings this node in line with it.
    ///
    /// # Errors
    /// The system range is unavailable, or the disk has failed.
    pub async fn follow_registry(&self) -> Result<Departures> {
        let (_following, own) = (self.following.lock().await, self.store.node());
        let mut departures = departures::read(&*self.coordinator).await?;
        let is_unknown = move |record: &Departures| {
            !record.leaving.contains(&own) && !record.cancelled.contains(&own)
        };
        // The order came before cluster version 8.
        if is_unknown(&departures) && self.is_leaving()? {
            let import = move |record: &mut Departures| {
                if is_unknown(record) {
                    record.set_leaving(own, true);
                }
            };
            (departures, ()) = departures::change(&*self.coordinator, import).await?;
        }
        self.set_leaving(departures.leaving.contains(&own))?;
        let pool = &self.coordinator.placement().pool;
        pool.note_leaving(departures.leaving.clone());
        pool.note_lost(departures.lost.clone());
        self.membership.note_removed(departures.removed.clone());
        Ok(departures)
    }

    async fn answer(&self, request: Request) -> Result<Progress> {
        let node = request.node.unwrap_or(self.store.node());
        let is_own = node == self.store.node();
        if !is_own {
            let is_known = self.membership.address(node).is_some()
                || registry::addresses(&*self.coordinator).await?.contains_key(&node);
            ensure!(
                is_known,
                "the cluster has no node {}. To remove an edge node, call shanghai.remove_edge()",
                node.0
            );
        }
        match request.action {
            Action::Begin if is_own && self.is_leaving()? => {}
            Action::Begin => self.begin(node).await?,
            Action::Cancel => {
                let cancel = move |record: &mut Departures| record.set_leaving(node, false);
                departures::change(&*self.coordinator, cancel).await?;
                self.follow_registry().await?;
            }
            Action::Watch => {}
        }
        if is_own { self.own_progress() } else { self.progress_of(node).await }
    }

    async fn begin(&self, node: NodeId) -> Result<()> {
        let pool = self.coordinator.placement().pool.clone();
        let census = self.coordinator.placement().census().await;
        let decide = move |record: &mut Departures| {
            if record.leaving.contains(&node) {
                return None;
            }
            // Gossip also knows the orders from before cluster version 8.
            let leaving = &record.leaving | &(&pool.leaving() - &record.cancelled);
            let refusal = refusal(&pool, &census, &leaving, node);
            if refusal.is_none() {
                record.set_leaving(node, true);
            }
            refusal
        };
        match departures::change(&*self.coordinator, decide).await? {
            (_, Some(reason)) => bail!(reason),
            (_, None) => self.follow_registry().await.map(drop),
        }
    }

    fn is_leaving(&self) -> Result<bool> {
        identity::is_decommissioned(&**self.store.engine())
    }

    fn set_leaving(&self, is_leaving: bool) -> Result<()> {
        let mut acknowledged = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner);
        if is_leaving != self.is_leaving()? {
            identity::set_decommissioned(&**self.store.engine(), is_leaving)?;
            tracing::info!(goes = is_leaving, "received a decommission request");
            self.membership.declare(match is_leaving {
                true => NodeState::Decommissioned,
                false => NodeState::Live,
            });
            *acknowledged = None;
        }
        Ok(())
    }

    /// How many of the provisional writes from before the order are not in their tables yet.
    fn writes_to_merge(&self) -> u64 {
        let mut acknowledged = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner);
        if acknowledged.is_none() {
            // First, also just after a start: every write that the list below lacks is held back by this state.
            self.membership.declare(NodeState::Decommissioned);
        }
        let waiting = self.coordinator.hand_off().map(|log| log.waiting()).unwrap_or_default();
        acknowledged.get_or_insert_with(|| waiting.clone()).within(&waiting).len()
    }

    fn own_progress(&self) -> Result<Progress> {
        let (is_leaving, ranges) = (self.is_leaving()?, self.store.descriptors());
        let writes = if is_leaving { self.writes_to_merge() } else { 0 };
        let pool = &self.coordinator.placement().pool;
        let leaving = pool.leaving();
        let shortages = pool.shortages(ranges.iter().map(Arc::as_ref), &leaving);
        let own = shortages.into_iter().find(|shortage| shortage.node == self.store.node());
        Ok(Progress {
            is_leaving,
            held: Held { replicas: ranges.len() as u64, writes },
            is_down: false,
            obstacle: own.map(|shortage| shortage.to_string()),
        })
    }

    async fn progress_of(&self, node: NodeId) -> Result<Progress> {
        let departures = departures::read(&*self.coordinator).await?;
        let (is_leaving, is_up) = (departures.leaving.contains(&node), self.membership.is_up(node));
        if is_up
            && let Some(progress) = self.ask(node).await
            && progress.is_leaving == is_leaving
        {
            return Ok(progress);
        }
        let placement = self.coordinator.placement();
        let census = placement.census().await;
        let shortages = placement.pool.shortages(census.ranges.iter(), &departures.leaving);
        let obstacle = match shortages.into_iter().find(|shortage| shortage.node == node) {
            Some(shortage) => Some(shortage.to_string()),
            None if is_up => Some(format!("node {} has not confirmed the order yet", node.0)),
            None if placement.gc.misses_nothing(&census).await? => None,
            None => Some(
                "some ranges have no majority on the live nodes. Drop the tables that are lost, or run `shanghai recover`"
                    .to_owned(),
            ),
        };
        let held = Held { replicas: census.replicas_on(node) as u64, writes: 0 };
        Ok(Progress { is_leaving, held, is_down: !is_up, obstacle })
    }

    /// Only a running node knows its provisional writes.
    async fn ask(&self, node: NodeId) -> Option<Progress> {
        let address = self.membership.address(node)?;
        let request = record::encode(&Request { node: None, action: Action::Watch }).into();
        let answer = self.transport.call(&address, super::SERVICE, request, FORWARD_TIMEOUT).await;
        record::decode("the progress of a decommission", &answer.ok()?).ok()
    }
}

/// Why `node` cannot go, besides the nodes that are `leaving` already.
fn refusal(
    pool: &NodePool,
    census: &Census,
    leaving: &BTreeSet<NodeId>,
    node: NodeId,
) -> Option<String> {
    let (others, all) = (leaving - &BTreeSet::from([node]), leaving | &BTreeSet::from([node]));
    let busy: Vec<String> = others
        .iter()
        .filter(|other| census.replicas_on(**other) > 0)
        .map(|other| format!(", while node {} is being decommissioned", other.0))
        .collect();
    let (staying, busy) = (pool.staying(&all).len(), busy.concat());
    if census.replicas_on(node) > 0 && staying < REPLICAS_DEFAULT {
        return Some(format!(
            "its replicas need {REPLICAS_DEFAULT} other nodes, and {staying} are live{busy}: start another one first"
        ));
    }
    let before = pool.shortages(census.ranges.iter(), &others);
    let before: BTreeSet<_> = before.into_iter().map(|known| (known.node, known.range)).collect();
    let mut after = pool.shortages(census.ranges.iter(), &all).into_iter();
    let new = after.find(|shortage| !before.contains(&(shortage.node, shortage.range)))?;
    Some(format!("{new}{busy}: start another node, or change the rule"))
}

#[async_trait]
impl Handler for Decommissions {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let request = record::decode("the decommission request", &payload)
            .map_err(|error| error.to_string())?;
        let progress = self.answer(request).await.map_err(|error| format!("{error:#}"))?;
        Ok(record::encode(&progress).into())
    }
}

/// Answers the command of the previous release.
struct Format7Service(Arc<Decommissions>);

#[async_trait]
impl Handler for Format7Service {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let action = if payload.as_ref() == [GO] { Action::Begin } else { Action::Cancel };
        let progress = self.0.answer(Request { node: None, action }).await;
        Ok(progress.map_err(|error| format!("{error:#}"))?.held.encode())
    }
}
