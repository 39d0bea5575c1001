//! Keeps on a node's disk whether it was last told that its cluster is read-only.
//!
//! A provisional commit asks no other node, and the catalog of a node that starts while it is cut off may be older than a fence.

use anyhow::Result;
use core_domain::{Timestamp, record};
use storage::{Cf, Engine, WriteBatch};

const KEY: &str = "heard-role";

/// Call it before the node takes clients or answers other nodes.
pub fn recall(server: &sql::Server, engine: &dyn Engine) -> Result<()> {
    if let Some(stored) = engine.get(Cf::Local, KEY.as_bytes())? {
        let (is_read_only, since): (bool, Timestamp) = record::decode(KEY, &stored)?;
        server.read_only.recall(is_read_only, since);
    }
    Ok(())
}

/// It waits for the disk.
pub fn save(engine: &dyn Engine, is_read_only: bool, since: Timestamp) -> Result<()> {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Local, KEY, record::encode(&(is_read_only, since)));
    engine.write(batch, true)?;
    Ok(())
}
