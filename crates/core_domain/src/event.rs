//! What happens in a cluster, and how its nodes tell each other.
//!
//! ```text
//! node 1: publish(range 7 has split) ─▶ subscribers on node 1, at once
//!                                   └─▶ subscribers on every node that it reaches
//! ```
//!
//! An event is heard once or never, and in no order between nodes: whoever must not miss something looks
//! for itself, and takes events as a hint to look now.

use crate::id::{NodeId, RangeId};
use crate::key::Key;
use crate::node::NodeState;
use crate::time::Clock;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, PoisonError, RwLock};

/// Something that happened in the cluster, worth telling others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DomainEvent {
    NodeStateChanged {
        node: NodeId,
        state: NodeState,
    },
    LeaderChanged {
        range: RangeId,
        leader: NodeId,
    },
    /// `right` has the keys from `at` on.
    RangeSplit {
        range: RangeId,
        right: RangeId,
        at: Key,
    },
    /// Rows of provisional transactions that met other changes of a table, or were refused.
    Conflicts {
        table: String,
        rows: u64,
    },
    /// There are notifications that nobody has heard of yet.
    Notified,
    /// Newer table statistics have been stored.
    Analyzed,
    /// By ALTER SYSTEM. `value`: `None` if it was reset.
    SettingChanged {
        name: String,
        value: Option<String>,
        /// The change's author: `role "alice"`.
        by: String,
    },
    /// `description` says what `role` did, without any literal of its statement.
    Audit {
        kind: AuditKind,
        role: String,
        description: String,
    },
    /// A replica was damaged or differed from the others, or a cluster was recovered.
    Repair {
        node: NodeId,
        range: Option<RangeId>,
        description: String,
    },
    /// A job has failed, or a backup chain has ended.
    Job {
        description: String,
    },
    /// A statement's plan became slower, or its pin was skipped. Needs [`Feature::StatementRules`](crate::version::Feature).
    Plan {
        /// It names the statement by its query id, and has none of its text.
        description: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditKind {
    Login,
    FailedLogin,
    Role,
    Privilege,
    Ddl,
    /// A backup or restore was started or cancelled.
    Backup,
}

impl AuditKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Login => "login",
            Self::FailedLogin => "failed_login",
            Self::Role => "role",
            Self::Privilege => "privilege",
            Self::Ddl => "ddl",
            Self::Backup => "backup",
        }
    }
}

/// An event, and who says so.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenEvent {
    pub event: DomainEvent,
    pub seen_by: NodeId,
    /// Milliseconds since 1970 by that node's clock.
    pub seen_ms: u64,
}

/// Hears of events: it answers quickly and waits for nothing.
pub type Subscriber = Arc<dyn Fn(&SeenEvent) + Send + Sync>;

/// Publish and subscribe across the cluster. Two implementations: the one in `cluster`, and
/// [`LocalEvents`].
pub trait EventBus: Send + Sync {
    /// Tells every node, this one first. To be called within a runtime.
    fn publish(&self, event: DomainEvent);

    fn subscribe(&self, subscriber: Subscriber);
}

/// The bus of a node that is alone.
pub struct LocalEvents {
    node: NodeId,
    clock: Arc<dyn Clock>,
    subscribers: RwLock<Vec<Subscriber>>,
}

impl LocalEvents {
    pub fn new(node: NodeId, clock: Arc<dyn Clock>) -> Self {
        Self { node, clock, subscribers: RwLock::default() }
    }

    /// This node has seen it now.
    pub fn see(&self, event: DomainEvent) -> SeenEvent {
        SeenEvent { event, seen_by: self.node, seen_ms: self.clock.wall_ms() }
    }

    /// Tells the subscribers of this node.
    pub fn tell(&self, seen: &SeenEvent) {
        let subscribers = self.subscribers.read().unwrap_or_else(PoisonError::into_inner).clone();
        subscribers.iter().for_each(|subscriber| subscriber(seen));
    }
}

impl EventBus for LocalEvents {
    fn publish(&self, event: DomainEvent) {
        self.tell(&self.see(event));
    }

    fn subscribe(&self, subscriber: Subscriber) {
        self.subscribers.write().unwrap_or_else(PoisonError::into_inner).push(subscriber);
    }
}
