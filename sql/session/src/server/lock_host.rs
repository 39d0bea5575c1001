//! What the lock manager asks of its node.

use super::ClusterView;
use super::catalog_cache::CatalogCache;
use super::peers::{Question, other_nodes};
use super::registry::SessionRegistry;
use crate::session_core::SessionCore;
use async_trait::async_trait;
use bytes::Bytes;
use catalog::Catalog;
use core_domain::{NodeId, NodeState, TxnId};
use locks::{KnownCatalog, LocalSessions, LockPeers, LockQuestion};
use sql_base::peer_messages::encode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub(super) struct Members(pub Arc<dyn ClusterView>);

#[async_trait]
impl LockPeers for Members {
    fn members(&self) -> BTreeMap<u64, bool> {
        let gone = [NodeState::Dead, NodeState::Decommissioned].map(|state| state.to_string());
        let members = other_nodes(&*self.0).into_iter();
        members.map(|node| (node.id, !gone.contains(&node.state))).collect()
    }

    fn unheard_replica_holders(&self) -> BTreeSet<u64> {
        let mut nodes = self.0.replica_holders();
        for member in self.0.nodes() {
            nodes.remove(&member.id);
        }
        nodes
    }

    async fn ask(
        &self,
        node: NodeId,
        question: LockQuestion,
        timeout: Duration,
    ) -> Result<Bytes, String> {
        self.0.ask(node, encode(&Question::TableLocks(question)), timeout).await
    }
}

pub(super) struct CachedCatalog(pub Arc<CatalogCache>);

impl KnownCatalog for CachedCatalog {
    fn peek(&self) -> Option<Arc<Catalog>> {
        self.0.peek()
    }

    fn known(&self) -> Option<Arc<Catalog>> {
        self.0.known()
    }

    fn known_version(&self) -> Option<u64> {
        self.0.known_version()
    }

    fn hear_of(&self, version: u64) {
        self.0.hear_of(version);
    }
}

impl LocalSessions for SessionRegistry {
    fn advisory_links(&self) -> Vec<(TxnId, TxnId)> {
        let mut links = Vec::new();
        for core in self.all() {
            let running = TxnId(core.txn_id.load(Ordering::Relaxed));
            if let Some(holder) = core.advisory.holder()
                && running != TxnId(0)
            {
                links.extend([(running, holder), (holder, running)]);
            }
        }
        links
    }

    fn pid_of(&self, txn: TxnId) -> Option<i32> {
        let holds = |core: &Arc<SessionCore>| core.txn_id.load(Ordering::Relaxed) == txn.0;
        self.all().into_iter().find(holds).map(|core| core.pid)
    }
}
