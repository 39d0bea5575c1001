//! LISTEN and NOTIFY across the cluster, as PostgreSQL has them within one server.
//!
//! ```text
//! NOTIFY a, 'x'          kept with the session's transaction                        pending.rs
//! COMMIT                 written by that transaction, as the queue's next entry     queue.rs
//!                        "there is something new" to every node                     core_domain::EventBus
//! a node with listeners  reads on from where it was, hands out to its sessions      server/listeners.rs
//!                        records how far it has read; the rest is deleted           readers.rs
//! a session              tells its client between transactions, at once if idle     mailbox.rs
//! ```
//!
//! What happens in the cluster itself arrives the same way, on channels of its own, but past the queue:
//! events.rs.
//!
//! Invariants, as absences: no notification is heard whose transaction did not commit; a listener that has
//! missed one is not kept in the dark, its session ends.

pub(crate) mod events;
pub(crate) mod mailbox;
pub(crate) mod pending;
pub(crate) mod queue;
pub(crate) mod readers;

use core_domain::Timestamp;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What one NOTIFY says.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Message {
    pub(crate) channel: String,
    pub(crate) payload: String,
}

impl Message {
    /// In memory and in the queue, about.
    pub fn bytes(&self) -> usize {
        const OVERHEAD: usize = 64;
        self.channel.len() + self.payload.len() + OVERHEAD
    }
}

/// A message's place in the queue: its entry, and its position there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QueuePlace {
    pub(crate) entry: u64,
    pub(crate) message: usize,
}

impl QueuePlace {
    pub(crate) fn after(entry: u64) -> Self {
        Self { entry: entry + 1, message: 0 }
    }
}

/// A message as listeners get it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    /// Process id of the session that sent it; zero: the cluster itself.
    pub pid: i32,
    pub message: Message,
    /// A snapshot that has its transaction; zero: there was none.
    pub(crate) read_at: Timestamp,
    /// Where the queue goes on after it. `None` for an event of the cluster.
    pub next: Option<QueuePlace>,
}

impl Notification {
    pub fn new(
        pid: i32,
        message: Message,
        read_at: Timestamp,
        next: Option<QueuePlace>,
    ) -> Arc<Self> {
        Arc::new(Self { pid, message, read_at, next })
    }

    pub fn channel(&self) -> &str {
        &self.message.channel
    }

    pub fn payload(&self) -> &str {
        &self.message.payload
    }
}
