//! A survivor's part in a recovery. Requests and answers are [`record`]s. `survivors.rs` has the operator's part.

mod survivors;

pub use survivors::Survivors;

use crate::{identity, registry};
use anyhow::{Context, Result};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::{Handler, Membership, Transport};
use core_domain::blocking::block_in_place;
use core_domain::{ClusterId, NodeId, RangeId, Span, TimestampOracle, record};
use query::TxnCoordinator;
use replication::Store;
use replication::recovery::Survivor;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub const RECOVERY_SERVICE: &str = "recover";
/// The lost oracle may have allocated timestamps up to so far beyond the last that the survivors have stored.
const SKIPPED_TIME: Duration = Duration::from_secs(3);

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// The only one with an answer.
    Survey,
    Begin {
        recovery: u64,
        survivors: Vec<NodeId>,
    },
    Promote(RangeId),
    Discard(RangeId),
    /// An empty range, in place of keys that have no replica left.
    Create(RangeId, Span),
    /// The system range may have forgotten ids that are in use.
    SkipIds {
        last_node: NodeId,
        last_range: RangeId,
    },
    Finish,
}

#[derive(Serialize, Deserialize)]
pub struct Survey {
    pub node: NodeId,
    pub cluster: Option<ClusterId>,
    pub recovery: u64,
    /// Between `Begin` and `Finish`.
    pub is_recovering: bool,
    /// The other nodes that it has heard of, and their addresses.
    pub others: BTreeSet<(NodeId, String)>,
    pub replicas: Vec<Survivor>,
    pub tables: Vec<(Span, String)>,
}

pub(crate) struct RecoveryService {
    pub store: Arc<Store>,
    pub coordinator: Arc<TxnCoordinator>,
    pub membership: Arc<Membership>,
    pub transport: Arc<dyn Transport>,
    pub server: Arc<sql::Server>,
    /// This node's recovery number, as the other services see it.
    pub recovery: Arc<AtomicU64>,
}

impl RecoveryService {
    fn saved(&self) -> Result<identity::Saved> {
        identity::load(&**self.store.engine())?.context("this node has no identity")
    }

    async fn survey(&self) -> Result<Survey> {
        let (saved, node) = (self.saved()?, self.store.node());
        let descriptors = self.store.descriptors();
        let places = descriptors
            .iter()
            .flat_map(|range| &range.replicas)
            .map(|place| (place.node, place.address.clone()));
        let peers = self.membership.peers().into_iter().map(|peer| (peer.node, peer.address));
        Ok(Survey {
            node,
            cluster: saved.identity.cluster,
            recovery: saved.identity.recovery,
            is_recovering: saved.is_recovering,
            others: places.chain(peers).filter(|(other, _)| *other != node).collect(),
            replicas: self.store.survivors().await,
            tables: self.server.table_spans().await,
        })
    }

    fn begin(&self, recovery: u64, survivors: &[NodeId]) -> Result<()> {
        let mut saved = self.saved()?;
        (saved.identity.recovery, saved.is_recovering) = (recovery, true);
        identity::save(&**self.store.engine(), &saved)?;
        // A node that loses its write-ahead log must still refuse the lost ones.
        self.store.engine().flush()?;
        self.recovery.store(recovery, Ordering::Release);
        self.transport.belongs_to(&saved.identity);
        self.membership.forget_all_but(survivors);
        tracing::warn!(?survivors, "shanghai recover gives all other nodes up for lost");
        Ok(())
    }

    async fn skip_ids(&self, last_node: NodeId, last_range: RangeId) -> Result<()> {
        let kv = &*self.coordinator;
        registry::skip_node_ids(kv, last_node).await?;
        registry::departures::give_up_all_but(kv, |node| self.membership.is_up(node)).await?;
        kv.advance_oracle(kv.now().await?.plus(SKIPPED_TIME)).await?;
        kv.placement().boundaries.draw_range_id(last_range).await?;
        Ok(self.server.skip_ids().await?)
    }

    async fn answer(&self, request: Request) -> Result<Bytes> {
        let address = self.transport.local_address();
        match request {
            Request::Survey => return Ok(record::encode(&self.survey().await?).into()),
            Request::Begin { recovery, survivors } => {
                block_in_place(|| self.begin(recovery, &survivors))?
            }
            Request::Promote(range) => self.store.promote(range, address).await?,
            Request::Discard(range) => self.store.discard(range).await?,
            Request::Create(range, span) => {
                self.store
                    .bootstrap(&[(self.store.node(), address.to_owned())], &[(range, span)])
                    .await?
            }
            Request::SkipIds { last_node, last_range } => {
                self.skip_ids(last_node, last_range).await?
            }
            Request::Finish => {
                self.server.clear_caches();
                let saved = identity::Saved { is_recovering: false, ..self.saved()? };
                identity::save(&**self.store.engine(), &saved)?;
            }
        }
        Ok(Bytes::new())
    }
}

#[async_trait]
impl Handler for RecoveryService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let request =
            record::decode("the recovery request", &payload).map_err(|error| error.to_string())?;
        self.answer(request).await.map_err(|error| format!("{error:#}"))
    }
}
