//! What the replicas here had closed, for this node's next life, which may begin where nobody else is
//! heard.
//!
//! ```text
//! family  local
//! key     "closed"
//! value   as `replication::seal` writes it: version 1, crc32, postcard of `BTreeMap<RangeId, Closing>`
//! ```
//!
//! One record for all ranges. All batches share one log, so what a record names is applied wherever it
//! survives. Nothing depends on that: recalled, a closing counts once its entry is applied, as one does that a
//! leader sends.

use super::closed::Closing;
use core_domain::{KvResult, RangeId, Timestamp};
use parking_lot::Mutex;
use replication::Result;
use replication::error::storage_error;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::{Cf, Engine, WriteBatch};

const KEY: &[u8] = b"closed";

type Closings = BTreeMap<RangeId, Closing>;

pub(crate) struct ClosingDisk {
    engine: Arc<dyn Engine>,
    /// As the last life left them.
    recalled: Closings,
    newest_recalled: Timestamp,
    /// As they are on the disk. Held while writing: no older ones may follow.
    written: Mutex<Closings>,
}

impl ClosingDisk {
    pub fn open(engine: Arc<dyn Engine>) -> Self {
        let recalled = load(&*engine).unwrap_or_else(|error| {
            // The replicas serve as if they were new: once a leader has closed something.
            tracing::warn!(%error, "failed to read the persisted closed timestamps: follower reads wait for new ones");
            Closings::new()
        });
        let newest_recalled = recalled.values().map(|closing| closing.at).max().unwrap_or_default();
        Self { engine, written: Mutex::new(recalled.clone()), recalled, newest_recalled }
    }

    pub fn recalled(&self, range: RangeId) -> Option<Closing> {
        self.recalled.get(&range).copied()
    }

    /// Everything that the last life had closed is at or below.
    pub fn newest_recalled(&self) -> Timestamp {
        self.newest_recalled
    }

    /// Synced, along with all that was applied before.
    pub fn save(&self, closed: impl Iterator<Item = Closing>) -> KvResult<()> {
        let mut written = self.written.lock();
        let closed = closed.map(|closing| (closing.range, closing)).collect();
        self.write(&mut written, closed, true)
    }

    /// What was closed for the whole is so for its right half. To be called before anything else is
    /// closed for the left one.
    pub fn split(&self, left: RangeId, right: RangeId) -> KvResult<()> {
        let mut written = self.written.lock();
        let Some(closing) = written.get(&left).copied() else { return Ok(()) };
        let mut closed = written.clone();
        closed.insert(right, Closing { range: right, ..closing });
        // Whoever saves next syncs it.
        self.write(&mut written, closed, false)
    }

    /// The range is about to gain keys, which are closed up to `upto` only. To be called before it does.
    pub fn lower(&self, range: RangeId, upto: Timestamp) -> KvResult<()> {
        let mut written = self.written.lock();
        if written.get(&range).is_none_or(|closing| closing.at <= upto) {
            return Ok(());
        }
        let mut closed = written.clone();
        closed.entry(range).and_modify(|closing| closing.at = upto);
        self.write(&mut written, closed, false)
    }

    fn write(&self, written: &mut Closings, closed: Closings, sync: bool) -> KvResult<()> {
        if *written != closed {
            let mut batch = WriteBatch::new();
            batch.put(Cf::Local, KEY, replication::seal(&closed));
            self.engine.write(batch, sync)?;
            *written = closed;
        }
        Ok(())
    }
}

fn load(engine: &dyn Engine) -> Result<Closings> {
    match engine.get(Cf::Local, KEY).map_err(storage_error)? {
        Some(bytes) => replication::unseal(&bytes),
        None => Ok(Closings::new()),
    }
}
