//! Who this node is, and whose, kept in its engine's `local` family.
//!
//! ```text
//! identity    version (1), postcard of `Saved`
//! cluster     version (1), postcard of `ClusterRecord`, once the node is registered there
//! others      version (1), postcard of `Others`
//! ```

use crate::registry::ClusterRecord;
use anyhow::{Context, Result, bail};
use cluster::Identity;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use storage::{Cf, Engine, EngineReader, WriteBatch};

const KEY: &str = "identity";
const CLUSTER_KEY: &str = "cluster";
const OTHERS_KEY: &str = "others";
const FORMAT: u8 = 1;
/// There if the node is to leave the cluster for good.
const DECOMMISSIONED_KEY: &[u8] = b"decommissioned";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Saved {
    pub identity: Identity,
    /// A founder whose replicas of the first ranges exist: they must never be made twice.
    pub founded: bool,
    /// Rises at every start.
    pub incarnation: u64,
}

/// What the others are known by, and know, for the node's next life: all of them may listen elsewhere than at first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Others {
    pub addresses: Vec<String>,
    /// How often this node was started, as they have it.
    pub starts: u64,
}

pub fn load_others(engine: &dyn EngineReader) -> Result<Others> {
    Ok(read(engine, OTHERS_KEY)?.unwrap_or_default())
}

/// Durable when it returns.
pub fn save_others(engine: &dyn Engine, others: &Others) -> Result<()> {
    write(engine, OTHERS_KEY, others)
}

pub fn load(engine: &dyn EngineReader) -> Result<Option<Saved>> {
    read(engine, KEY)
}

/// Durable when it returns.
pub fn save(engine: &dyn Engine, saved: &Saved) -> Result<()> {
    write(engine, KEY, saved)
}

/// With it, the node needs nobody to start again.
pub fn load_cluster(engine: &dyn Engine) -> Result<Option<ClusterRecord>> {
    read(engine, CLUSTER_KEY)
}

/// Durable when it returns.
pub fn save_cluster(engine: &dyn Engine, record: &ClusterRecord) -> Result<()> {
    write(engine, CLUSTER_KEY, record)
}

fn read<T: DeserializeOwned>(engine: &dyn EngineReader, key: &str) -> Result<Option<T>> {
    let Some(bytes) = engine.get(Cf::Local, key.as_bytes())? else { return Ok(None) };
    match bytes.split_first() {
        Some((&FORMAT, body)) => {
            let record = postcard::from_bytes::<T>(body);
            record.with_context(|| format!("this node's record {key:?}")).map(Some)
        }
        Some((format, _)) => {
            bail!("this node's record {key:?} has format {format}, which is not known here")
        }
        None => bail!("this node's record {key:?} is empty"),
    }
}

fn write<T: Serialize>(engine: &dyn Engine, key: &'static str, record: &T) -> Result<()> {
    let mut bytes = vec![FORMAT];
    bytes.extend(postcard::to_stdvec(record)?);
    let mut batch = WriteBatch::new();
    batch.put(Cf::Local, key, bytes);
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
