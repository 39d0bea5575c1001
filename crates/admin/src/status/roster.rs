//! The nodes that the registry expects, whether or not they can be heard.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Health needs no quorum, so it waits only so long for the registry, and then uses the last copy.
const READ_TIMEOUT: Duration = Duration::from_millis(500);
const AGE_MAX: Duration = Duration::from_secs(1);

/// Reads the registry. `None` if the system range does not answer.
pub type RosterReader = Arc<dyn Fn() -> BoxFuture<'static, Option<Roster>> + Send + Sync>;

#[derive(Clone, Debug, Default)]
pub struct Roster {
    /// The RPC addresses of the registered nodes that are not recorded as gone.
    pub members: BTreeMap<u64, String>,
    /// The founders that have never registered.
    pub absent_founders: Vec<u64>,
    /// How many nodes the cluster is meant to have. `shanghai recover` does not lower it.
    pub size: usize,
}

/// This node's copy of the roster.
pub(super) struct RosterCopy {
    read: RosterReader,
    last: Mutex<Option<(Instant, Arc<Roster>)>>,
    /// Held by the one read under way.
    reading: Arc<tokio::sync::Mutex<()>>,
}

impl RosterCopy {
    pub fn start(read: RosterReader) -> Arc<Self> {
        let copy = Arc::new(Self { read, last: Mutex::default(), reading: Arc::default() });
        copy.begin_read();
        copy
    }

    /// `None` if this process has never read the registry.
    pub fn last(&self) -> Option<Arc<Roster>> {
        self.last.lock().as_ref().map(|(_, roster)| roster.clone())
    }

    pub async fn refresh(self: &Arc<Self>) {
        if self.last.lock().as_ref().is_none_or(|(at, _)| at.elapsed() >= AGE_MAX) {
            self.begin_read();
            let _ = tokio::time::timeout(READ_TIMEOUT, self.reading.lock()).await;
        }
    }

    fn begin_read(self: &Arc<Self>) {
        let Ok(reading) = self.reading.clone().try_lock_owned() else { return };
        let copy = self.clone();
        tokio::spawn(async move {
            if let Some(roster) = (copy.read)().await {
                *copy.last.lock() = Some((Instant::now(), Arc::new(roster)));
            }
            drop(reading);
        });
    }
}
