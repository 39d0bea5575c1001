//! The cluster's register of nodes, and its own identity: rows of the system range.
//!
//! ```text
//! /system/cluster          ClusterRecord: drawn once, by whoever comes first
//! /system/nodes/next       the next node id to give
//! /system/nodes/<id>       NodeRecord: where the node is reached
//! /system/departures       the nodes that leave, or were replaced (departures.rs)
//! ```
//!
//! An empty node asks any member for an identity (service `join`). A founder that comes late is
//! given its own position, unless a node has registered under it: then its disk was wiped, its old
//! replicas have voted, and it gets a fresh id.
//!
//! An edge node gets an id and no `NodeRecord`, so nothing that goes by the registry waits for it.
//!
//! The two records, the join request and its answer are encoded as a [`record`]. The counter is a
//! bare postcard `u64`, which the transaction coordinator also reads.

pub mod departures;
pub(crate) mod replacements;

use crate::version1;
use anyhow::{Result, anyhow};
use async_trait::async_trait;
use bytes::Bytes;
pub use cluster::transport::EDGE_JOIN_SERVICE;
use cluster::{Handler, Identity, Transport};
use core_domain::services::{Blocker, ToBlocker};
use core_domain::{
    ClusterId, ClusterVersion, Feature, Key, KvError, KvLocks, KvReads, KvStore, KvTransaction,
    KvWrites, LockMode, LockedValue, NodeId, ReadAt, ReadWish, ScanOptions, Span, StatementMode,
    TokenKey, TxnOptions, Value, WaitPolicy, next_node_key, record,
};
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use settings::system::{ClusterSettings, NodeSettings, REQUIRE_ENCRYPTION, SystemSettings};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Where empty nodes ask for an identity.
pub const JOIN_SERVICE: &str = "join";
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
const ATTEMPTS_MAX: usize = 20;
const CLOSED: &str = "this node asks clients for passwords, but anything that reaches its RPC port could join and read all data. \
                      It admits new nodes only with --cluster-secret-file, or with --insecure";
const UNENCRYPTED: &str = "require_encryption is on, and the new node has no active encryption key: start it with --encryption-key-file";

/// What makes a cluster itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterRecord {
    pub cluster: ClusterId,
    pub token_key: TokenKey,
    pub founders: Vec<String>,
    #[serde(default)]
    pub founding: Founding,
    /// The cluster version; zero before version 6. A node's own copy of this record keeps what it first read.
    #[serde(default)]
    pub version: u32,
}

/// What the cluster was founded with. It decides some defaults for good.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Founding {
    /// A secret or certificates between nodes. Privileges are then enforced.
    pub has_credentials: bool,
    /// An initial password. Privileges are then enforced, and clients need passwords.
    pub has_password: bool,
    /// Cluster version 8 or later. `postgresql_version` is then 18.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_postgresql_18: bool,
    /// Encryption keys, at cluster version 9 or later. Every node then needs some.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_keys: bool,
}

impl Founding {
    /// The settings whose defaults it changes.
    pub(crate) fn defaults(self) -> impl Iterator<Item = (&'static str, String)> {
        let all = [
            (self.has_credentials || self.has_password, "privileges", "enforced"),
            (!self.follows_postgresql_18, "postgresql_version", "15"),
            (self.has_keys, REQUIRE_ENCRYPTION, "on"),
        ];
        all.into_iter()
            .filter(|(applies, ..)| *applies)
            .map(|(_, name, value)| (name, value.to_owned()))
    }
}

/// Where a node is reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    pub address: String,
    pub sql_address: String,
    pub http_address: String,
}

#[derive(Serialize, Deserialize)]
struct JoinRequest {
    address: String,
    /// What `--join` calls the node, which may not be what it advertises.
    #[serde(default)]
    listed_as: Option<String>,
    /// It encrypts its data. A node of format 8 does not say.
    #[serde(default)]
    has_keys: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_edge: bool,
}

/// What an empty node wants to be.
pub enum Joiner {
    Member {
        /// What `--join` calls the node.
        listed_as: Option<String>,
    },
    Edge,
}

/// A value in the registry.
pub trait Entry: Sized {
    fn encode(&self) -> Value;
    fn decode(key: &Key, value: &[u8]) -> Result<Self, KvError>;
}

impl Entry for ClusterRecord {
    fn encode(&self) -> Value {
        record::encode(self).into()
    }

    fn decode(key: &Key, value: &[u8]) -> Result<Self, KvError> {
        decode_record::<version1::ClusterRecord, _>(key, value)
    }
}

impl Entry for NodeRecord {
    fn encode(&self) -> Value {
        record::encode(self).into()
    }

    fn decode(key: &Key, value: &[u8]) -> Result<Self, KvError> {
        decode_record::<version1::NodeRecord, _>(key, value)
    }
}

impl Entry for ClusterSettings {
    fn encode(&self) -> Value {
        record::encode(self).into()
    }

    fn decode(_: &Key, value: &[u8]) -> Result<Self, KvError> {
        record::decode("the cluster's settings", value)
            .map_err(|error| KvError::Corruption(error.to_string()))
    }
}

/// The node counter.
impl Entry for u64 {
    fn encode(&self) -> Value {
        postcard::to_vec(self).expect("a number encodes into memory").into()
    }

    fn decode(key: &Key, value: &[u8]) -> Result<Self, KvError> {
        let decoded = postcard::from_bytes(value);
        decoded.map_err(|error| KvError::Corruption(format!("value of {key}: {error}")))
    }
}

fn cluster_key() -> Key {
    Key::system("cluster")
}

fn node_key(node: NodeId) -> Key {
    Key::system(&format!("nodes/{:020}", node.0))
}

/// The cluster's record; drawn now if this node is the first to ask.
pub async fn cluster_record(
    kv: &dyn KvStore,
    own: &Identity,
    founding: Founding,
    version: u32,
) -> Result<ClusterRecord> {
    let drawn = ClusterRecord {
        cluster: own.cluster.unwrap_or_else(|| ClusterId(core_domain::random())),
        token_key: core_domain::random(),
        founders: own.founders.clone(),
        founding,
        version,
    };
    in_transaction(kv, |txn| {
        let drawn = drawn.clone();
        Box::pin(async move {
            if let Some(record) = read_locked(&*txn, &cluster_key()).await? {
                return Ok(record);
            }
            write(&*txn, cluster_key(), &drawn)?;
            write(&*txn, next_node_key(), &(drawn.founders.len() as u64 + 1))?;
            Ok(drawn)
        })
    })
    .await
}

/// Tells the cluster where this node is reached now.
pub async fn register(kv: &dyn KvStore, node: NodeId, record: &NodeRecord) -> Result<()> {
    in_transaction(kv, |txn| {
        let record = record.clone();
        Box::pin(async move {
            let known: Option<NodeRecord> = read_locked(&*txn, &node_key(node)).await?;
            if known.as_ref() != Some(&record) {
                write(&*txn, node_key(node), &record)?;
            }
            Ok(())
        })
    })
    .await
}

/// Where all nodes were reached when they registered last, this one's included.
pub async fn addresses(kv: &dyn KvStore) -> Result<BTreeMap<NodeId, String>> {
    in_transaction(kv, |txn| Box::pin(async move { read_addresses(&*txn).await })).await
}

async fn read_addresses(txn: &dyn KvReads) -> Result<BTreeMap<NodeId, String>, KvError> {
    let mut rest = Some(Span::new(node_key(NodeId(0)), node_key(NodeId(u64::MAX))));
    let mut addresses = BTreeMap::new();
    while let Some(span) = rest {
        let options = ScanOptions { read_at: ReadAt::Latest, ..ScanOptions::default() };
        let page = txn.scan(&span, options).await?;
        for (key, value) in &page.rows {
            let digits = key.as_slice().rsplit(|byte| *byte == b'/').next().unwrap_or_default();
            let node = String::from_utf8_lossy(digits).parse();
            let node = node.map_err(|_| KvError::Corruption(format!("{key} names no node")))?;
            addresses.insert(NodeId(node), NodeRecord::decode(key, value)?.address);
        }
        rest = page.rest;
    }
    Ok(addresses)
}

/// The cluster version on record.
pub async fn cluster_version(kv: &dyn KvStore) -> Result<u32> {
    in_transaction(kv, |txn| {
        Box::pin(async move {
            let record: Option<ClusterRecord> = read_locked(&*txn, &cluster_key()).await?;
            Ok(record.map_or(0, |record| record.version))
        })
    })
    .await
}

/// The same without a lock.
pub(crate) async fn read_cluster_version(kv: &dyn KvStore) -> Result<u32, KvError> {
    let key = cluster_key();
    let stored = kv.get(&key, &ReadWish::default()).await?.and_then(|read| read.value);
    let record = stored.map(|stored| ClusterRecord::decode(&key, &stored)).transpose()?;
    Ok(record.map_or(0, |record| record.version))
}

/// Records `version`, unless a node has joined that is not among `surveyed`. Returns whether it did.
pub async fn raise_cluster_version(
    kv: &dyn KvStore,
    version: u32,
    surveyed: &BTreeSet<NodeId>,
) -> Result<bool> {
    in_transaction(kv, |txn| {
        let surveyed = surveyed.clone();
        Box::pin(async move {
            let record: Option<ClusterRecord> = read_locked(&*txn, &cluster_key()).await?;
            // No node joins while this is locked.
            read_locked::<u64>(&*txn, &next_node_key()).await?;
            let is_complete =
                read_addresses(&*txn).await?.keys().all(|node| surveyed.contains(node));
            let Some(record) = record.filter(|_| is_complete) else { return Ok(false) };
            let version = version.max(record.version);
            write(&*txn, cluster_key(), &ClusterRecord { version, ..record })?;
            Ok(true)
        })
    })
    .await
}

/// From now on new nodes get ids above `last`.
pub async fn skip_node_ids(kv: &dyn KvStore, last: NodeId) -> Result<()> {
    in_transaction(kv, |txn| {
        Box::pin(async move {
            let next: Option<u64> = read_locked(&*txn, &next_node_key()).await?;
            write(&*txn, next_node_key(), &next.unwrap_or(0).max(last.0 + 1))
        })
    })
    .await
}

/// Answers empty nodes.
pub struct JoinService {
    pub kv: Arc<dyn KvStore>,
    pub record: ClusterRecord,
    /// See [`Identity::recovery`].
    pub recovery: Arc<AtomicU64>,
    /// If false, only a founder that comes late gets an identity.
    pub admits_new_nodes: bool,
    pub settings: NodeSettings,
    pub version: ClusterVersion,
    /// The address that was refused last. It asks again several times a second.
    pub refused: Mutex<Option<String>>,
}

#[async_trait]
impl Handler for JoinService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let request: JoinRequest =
            record::decode("the join request", &payload).map_err(|error| error.to_string())?;
        let identity = self.admit(&request).await.map_err(|error| format!("{error:#}"))?;
        Ok(record::encode(&identity).into())
    }
}

impl JoinService {
    async fn admit(&self, request: &JoinRequest) -> Result<Identity> {
        if !request.has_keys && self.requires_encryption().await? {
            return Err(self.refusal(request, UNENCRYPTED));
        }
        let (founders, is_edge) = (&self.record.founders, request.is_edge);
        if is_edge {
            self.version.require(Feature::Edges)?;
        }
        let position = founders.iter().position(|founder| {
            *founder == request.address || Some(founder) == request.listed_as.as_ref()
        });
        let admits_new_nodes = self.admits_new_nodes;
        let placeholder = NodeRecord {
            address: request.address.clone(),
            sql_address: String::new(),
            http_address: String::new(),
        };
        let node = in_transaction(&*self.kv, |txn| {
            let placeholder = placeholder.clone();
            Box::pin(async move {
                if let Some(position) = position.filter(|_| !is_edge) {
                    let node = NodeId(position as u64 + 1);
                    if read_locked::<NodeRecord>(&*txn, &node_key(node)).await?.is_none() {
                        write(&*txn, node_key(node), &placeholder)?;
                        return Ok(Some(node));
                    }
                }
                if !admits_new_nodes {
                    return Ok(None);
                }
                let next: u64 = read_locked(&*txn, &next_node_key())
                    .await?
                    .ok_or_else(|| KvError::Internal("the cluster has no node counter".into()))?;
                write(&*txn, next_node_key(), &(next + 1))?;
                if !is_edge {
                    departures::give_up_nodes_at(&*txn, &placeholder.address).await?;
                    write(&*txn, node_key(NodeId(next)), &placeholder)?;
                }
                Ok(Some(NodeId(next)))
            })
        })
        .await?;
        let node = node.ok_or_else(|| self.refusal(request, CLOSED))?;
        Ok(Identity {
            node,
            cluster: Some(self.record.cluster),
            founders: founders.clone(),
            recovery: self.recovery.load(Ordering::Acquire),
        })
    }

    /// By the stored settings, because this node's copy of them may be out of date.
    async fn requires_encryption(&self) -> Result<bool> {
        let stored: Option<ClusterSettings> = in_transaction(&*self.kv, |txn| {
            Box::pin(async move { read_locked(&*txn, &ClusterSettings::key()).await })
        })
        .await?;
        Ok(SystemSettings::new(&self.settings, stored.unwrap_or_default()).requires_encryption())
    }

    fn refusal(&self, request: &JoinRequest, reason: &'static str) -> anyhow::Error {
        if self.refused.lock().is_ok_and(|mut last| {
            last.replace(request.address.clone()).as_ref() != Some(&request.address)
        }) {
            tracing::warn!(node = request.address, "refused a new node: {reason}");
        }
        anyhow!(reason)
    }
}

/// Asks a member for an identity.
pub async fn ask_to_join(
    transport: &dyn Transport,
    via: &str,
    joiner: Joiner,
    has_keys: bool,
) -> Result<Identity> {
    let (service, listed_as, is_edge) = match joiner {
        Joiner::Member { listed_as } => (JOIN_SERVICE, listed_as, false),
        Joiner::Edge => (EDGE_JOIN_SERVICE, None, true),
    };
    let address = transport.local_address().to_owned();
    let payload = record::encode(&JoinRequest { address, listed_as, has_keys, is_edge }).into();
    let answer = transport.call(via, service, payload, JOIN_TIMEOUT).await?;
    Ok(record::decode("the answer to the join request", &answer)?)
}

/// Whether the cluster had no majority to answer with.
pub fn is_unavailable(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref::<KvError>(),
        Some(KvError::Unavailable { .. } | KvError::OutcomeUnknown { .. })
    )
}

pub(crate) fn blocker_of(error: &anyhow::Error) -> Blocker {
    error.downcast_ref::<KvError>().map_or(Blocker::Error(None), ToBlocker::to_blocker)
}

/// Runs `body` in a transaction, again as long as the cluster says that it may succeed.
async fn in_transaction<T>(
    kv: &dyn KvStore,
    body: impl Fn(Arc<dyn KvTransaction>) -> BoxFuture<'static, Result<T, KvError>> + Send + Sync,
) -> Result<T> {
    let mut last = anyhow!("never tried");
    for _ in 0..ATTEMPTS_MAX {
        let attempt = async {
            let txn = kv.begin(TxnOptions::default()).await?;
            txn.begin_statement(StatementMode::Strong).await?;
            match body(txn.clone()).await {
                Ok(value) => {
                    txn.commit().await?;
                    Ok(value)
                }
                Err(error) => {
                    txn.rollback().await;
                    Err(error)
                }
            }
        };
        match attempt.await {
            Ok(value) => return Ok(value),
            // Each body reads before it writes, so it may be repeated after any of these.
            Err(error) if error.is_retryable() => last = error.into(),
            Err(error @ (KvError::Unavailable { .. } | KvError::OutcomeUnknown { .. })) => {
                last = error.into();
                tokio::time::sleep(Duration::from_millis(250)).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(last)
}

/// Locks a key and reads its newest value.
async fn read_locked<T: Entry>(txn: &dyn KvLocks, key: &Key) -> Result<Option<T>, KvError> {
    let locked =
        txn.lock(std::slice::from_ref(key), LockMode::Exclusive, WaitPolicy::Wait(None)).await?;
    match locked.into_iter().next() {
        Some(LockedValue::Locked { value: Some(value), .. }) => T::decode(key, &value).map(Some),
        Some(LockedValue::Locked { value: None, .. }) => Ok(None),
        Some(LockedValue::Skipped) | None => {
            Err(KvError::Internal("a lock was asked for and not answered".into()))
        }
    }
}

/// `V1` is the layout that `T` had in version 1, where registry records had no version byte. None of
/// them begins with the byte 2: a node's begins with the length of a socket address, at least 6, and
/// the cluster's with the varint of a random 128-bit id, whose first byte has its high bit set.
fn decode_record<V1, T>(key: &Key, value: &[u8]) -> Result<T, KvError>
where
    V1: Serialize + DeserializeOwned,
    T: DeserializeOwned,
{
    let name = format_args!("value of {key}");
    record::upgrade_unversioned::<V1>(name, value)
        .and_then(|current| record::decode(name, &current))
        .map_err(|error| KvError::Corruption(error.to_string()))
}

fn write(txn: &dyn KvWrites, key: Key, value: &impl Entry) -> Result<(), KvError> {
    txn.put(key, value.encode())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_process_cluster::Cluster;

    fn service(kv: Arc<dyn KvStore>, record: ClusterRecord) -> JoinService {
        JoinService {
            version: ClusterVersion::default(),
            kv,
            record,
            recovery: Arc::default(),
            admits_new_nodes: true,
            settings: NodeSettings::default(),
            refused: Mutex::default(),
        }
    }

    #[tokio::test]
    async fn a_late_founder_gets_its_position_once_and_strangers_get_fresh_ids() {
        let kv: Arc<dyn KvStore> = Cluster::start(&[1]).await.kv(1);
        let founders = vec!["a:1".to_owned(), "b:1".to_owned(), "c:1".to_owned()];
        let founder = Identity { node: NodeId(1), cluster: None, founders, recovery: 0 };
        let record = cluster_record(&*kv, &founder, Founding::default(), 6).await.unwrap();
        let again = cluster_record(&*kv, &founder, Founding::default(), 6).await.unwrap();
        assert_eq!(record.cluster, again.cluster);
        let service = service(kv, record);
        let join = async |address: &str| {
            service
                .admit(&JoinRequest {
                    address: address.into(),
                    listed_as: None,
                    has_keys: false,
                    is_edge: false,
                })
                .await
                .unwrap()
                .node
        };
        assert_eq!(join("c:1").await, NodeId(3));
        assert_eq!(join("c:1").await, NodeId(4), "a wiped founder must not vote again as itself");
        assert_eq!(join("d:1").await, NodeId(5));
        assert_eq!(join("a:1").await, NodeId(1));
    }
}
