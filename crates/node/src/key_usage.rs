//! Asks every node which encryption keys its files need.

use crate::config::Host;
use crate::view::View;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::blocking::spawn_blocking;
use core_domain::{NodeId, NodeState, record};
use sql::ClusterView as _;
use std::sync::Arc;
use std::time::Duration;
use system_tables::KeyUsage;

pub const KEY_USAGE_SERVICE: &str = "key-usage";
/// A node reads the start of each of its files.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

pub struct KeyUsageService {
    pub node: NodeId,
    pub host: Arc<dyn Host>,
}

#[async_trait]
impl Handler for KeyUsageService {
    async fn handle(&self, _: Bytes) -> Result<Bytes, String> {
        let host = self.host.clone();
        let usage =
            spawn_blocking(move || host.key_usage()).await.map_err(|error| error.to_string())?;
        Ok(record::encode(&(self.node, usage)).into())
    }
}

pub async fn of_all(view: &View) -> Vec<KeyUsage> {
    let mut nodes = view.replica_holders();
    let peers = view.membership.peers().into_iter();
    nodes.extend(
        peers.filter(|peer| peer.state != NodeState::Decommissioned).map(|peer| peer.node.0),
    );
    let asked = nodes.into_iter().map(|node| async move {
        let rows = ask(view, NodeId(node))
            .await
            .unwrap_or_else(|problem| vec![KeyUsage::unknown(problem)]);
        Vec::from_iter(rows.into_iter().map(|usage| KeyUsage { node: Some(node), ..usage }))
    });
    futures::future::join_all(asked).await.concat()
}

async fn ask(view: &View, node: NodeId) -> Result<Vec<KeyUsage>, String> {
    let answer = view.call(node, KEY_USAGE_SERVICE, Bytes::new(), ANSWER_TIMEOUT).await?;
    let (answerer, usage): (NodeId, _) =
        record::decode("a node's keys", &answer).map_err(|error| error.to_string())?;
    if answerer == node { Ok(usage) } else { Err("another node has its address".to_owned()) }
}
