//! Who this node is, and whose, kept in its engine's `local` family.
//!
//! ```text
//! identity    `Saved`
//! cluster     `ClusterRecord`, once the node is registered there
//! others      `Others`
//! ```
//!
//! Each is a [`record`]. Every start rewrites `identity` before it writes any other record. A binary
//! of format 1, which does not know the directory's format file, stops when it reads that.

use crate::registry::ClusterRecord;
use crate::version1;
use anyhow::Result;
use cluster::Identity;
use cluster::rivals::{History, HistoryReader};
use core_domain::blocking::spawn_blocking;
use core_domain::{NodeId, record};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use settings::system::ClusterSettings;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::{Cf, Engine, EngineReader, WriteBatch};

const KEY: &str = "identity";
const CLUSTER_KEY: &str = "cluster";
const OTHERS_KEY: &str = "others";
const SETTINGS_KEY: &str = "settings";
/// There if the node is to leave the cluster for good.
const DECOMMISSIONED_KEY: &[u8] = b"decommissioned";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Saved {
    pub identity: Identity,
    /// A founder whose replicas of the first ranges exist: they must never be made twice.
    pub founded: bool,
    /// Rises at every start.
    pub incarnation: u64,
    /// `shanghai recover` has begun and not finished.
    #[serde(default)]
    pub is_recovering: bool,
    /// It has joined as an edge node, which needs format 9.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_edge: bool,
}

/// What the others are known by, and know, for the node's next life: all of them may listen elsewhere than at first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Others {
    pub addresses: Vec<String>,
    /// How often this node was started, as they have it.
    pub starts: u64,
    /// Which node had which of the addresses. Only a hint: a binary of format 7 drops it, and the next field too.
    #[serde(default)]
    pub nodes: BTreeMap<NodeId, String>,
    /// The founders that this node has seen serving.
    #[serde(default)]
    pub joined_founders: BTreeSet<NodeId>,
}

pub fn load_others(engine: &dyn EngineReader) -> Result<Others> {
    Ok(read::<version1::Others, _>(engine, OTHERS_KEY)?.unwrap_or_default())
}

/// Durable when it returns.
pub fn save_others(engine: &dyn Engine, others: &Others) -> Result<()> {
    write(engine, OTHERS_KEY, others)
}

/// The cluster's settings, as this node last saw them.
pub fn load_settings(engine: &dyn Engine) -> Result<ClusterSettings> {
    let Some(bytes) = engine.get(Cf::Local, SETTINGS_KEY.as_bytes())? else {
        return Ok(ClusterSettings::default());
    };
    Ok(record::decode("this node's copy of the cluster's settings", &bytes)?)
}

/// Durable when it returns.
pub fn save_settings(engine: &dyn Engine, settings: &ClusterSettings) -> Result<()> {
    write(engine, SETTINGS_KEY, settings)
}

pub fn load(engine: &dyn EngineReader) -> Result<Option<Saved>> {
    read::<version1::Saved, _>(engine, KEY)
}

/// Durable when it returns.
pub fn save(engine: &dyn Engine, saved: &Saved) -> Result<()> {
    write(engine, KEY, saved)
}

/// With it, the node needs nobody to start again.
pub fn load_cluster(engine: &dyn Engine) -> Result<Option<ClusterRecord>> {
    read::<version1::ClusterRecord, _>(engine, CLUSTER_KEY)
}

/// Durable when it returns.
pub fn save_cluster(engine: &dyn Engine, record: &ClusterRecord) -> Result<()> {
    write(engine, CLUSTER_KEY, record)
}

/// A node that has lost its write-ahead log must still know its identity, and that it is not alone.
pub async fn flush(engine: &Arc<dyn Engine>) {
    let engine = engine.clone();
    if let Ok(Err(error)) = spawn_blocking(move || engine.flush()).await {
        tracing::warn!(%error, "failed to flush this node's identity");
    }
}

/// The reader does not keep the engine open.
pub fn history_reader(engine: &Arc<dyn Engine>) -> HistoryReader {
    let engine = Arc::downgrade(engine);
    Box::new(move || {
        let others = load_others(&*engine.upgrade()?).ok()?;
        Some(History { addresses: others.addresses, joined_founders: others.joined_founders })
    })
}

/// `V1` is the layout that `T` had in version 1.
fn read<V1, T>(engine: &dyn EngineReader, key: &str) -> Result<Option<T>>
where
    V1: Serialize + DeserializeOwned,
    T: DeserializeOwned,
{
    let Some(bytes) = engine.get(Cf::Local, key.as_bytes())? else { return Ok(None) };
    let name = format_args!("this node's record {key:?}");
    Ok(Some(record::decode(name, &record::upgrade::<V1>(name, &bytes)?)?))
}

fn write<T: Serialize>(engine: &dyn Engine, key: &'static str, value: &T) -> Result<()> {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Local, key, record::encode(value));
    Ok(engine.write(batch, true)?)
}

pub fn is_decommissioned(engine: &dyn Engine) -> Result<bool> {
    Ok(engine.get(Cf::Local, DECOMMISSIONED_KEY)?.is_some())
}

/// Durable when it returns.
pub fn set_decommissioned(engine: &dyn Engine, decommissioned: bool) -> Result<()> {
    let mut batch = WriteBatch::new();
    match decommissioned {
        true => batch.put(Cf::Local, DECOMMISSIONED_KEY, Vec::new()),
        false => batch.delete(Cf::Local, DECOMMISSIONED_KEY),
    }
    Ok(engine.write(batch, true)?)
}
