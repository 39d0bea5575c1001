//! The gate of a session behind a proxy: nothing lasting happens before the proxy knows of it (rule 28).
//!
//! ```text
//! a commit with writes          announces its commit point and the client's reply, and waits for a permit
//! COMMIT of a block             needs no wait if the proxy has permitted the expected commit point with that request
//! an effect beside the commit   announces that it cannot be undone, and waits for a permit
//! ```
//!
//! So a proxy that loses its node either can abort the commit, or knows that it must not repeat the request.

use super::SessionCore;
use super::seals::{Purpose, Sealed, Seals};
use super::volatile::Volatile;
use admission::wait_limit::Interrupt;
use async_trait::async_trait;
use core_domain::{CommitGate, CommitPoint, KvError, KvResult, NodeId, RangeId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sql_error::SqlResult;
use std::sync::Arc;

/// The connection to the proxy.
#[async_trait]
pub trait Permits: Send + Sync {
    /// False if the connection has ended.
    async fn ask(&self, announcement: Announcement) -> bool;
}

pub struct Announcement {
    /// `None`: no other node can undo it.
    pub point: Option<Sealed>,
    /// The request has had no lasting effect so far.
    pub is_repeatable: bool,
    /// `None`: the client cannot be answered without this node.
    pub reply: Option<Reply>,
}

/// What follows if the commit succeeds.
#[derive(Clone)]
pub struct Reply {
    /// The rest of the statement's messages to the client.
    pub messages: Vec<u8>,
    pub changes: Vec<Change>,
}

/// One part of a session's state. The proxy keeps the last value of each key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Change {
    pub key: String,
    pub value: Option<Sealed>,
}

/// A session on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionAddress {
    pub(crate) node: NodeId,
    /// Differs after each start of the node.
    pub(crate) process: u64,
    pub(crate) session: u64,
}

/// What a node tells the node that takes a session over. It outlives the session.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Handover {
    /// Once it is set, the session commits nothing.
    pub successor: Option<SessionAddress>,
    /// The last commit that has passed the gate, with the `now()` of its transaction.
    pub last_commit: Option<(i64, CommitPoint)>,
}

pub(crate) struct Proxied {
    pub address: SessionAddress,
    pub seals: Seals,
    pub handover: Arc<Mutex<Handover>>,
    pub gate: Mutex<Gate>,
    pub volatile: Mutex<Volatile>,
    permits: Arc<dyn Permits>,
}

#[derive(Default)]
pub(crate) struct Gate {
    /// The commit point that the proxy was told to expect.
    pub expected: Option<CommitPoint>,
    /// The proxy has permitted it for the running request, and no statement of that has ended.
    pub is_expected_permitted: bool,
    /// The commit that is about to begin.
    pub next: NextCommit,
    /// Since the session was last idle.
    pub has_committed: bool,
    pub has_effects: bool,
    /// The proxy knows that the running request has an effect.
    pub is_effect_permitted: bool,
}

#[derive(Default)]
pub(crate) struct NextCommit {
    pub started_at: i64,
    pub reply: Option<Reply>,
    /// Running the same request in an empty block would give the same reply, and leave the same state.
    pub is_plain: bool,
}

impl Proxied {
    pub fn new(
        address: SessionAddress,
        seals: Seals,
        handover: Arc<Mutex<Handover>>,
        permits: Arc<dyn Permits>,
    ) -> Self {
        Self {
            address,
            seals,
            handover,
            gate: Mutex::default(),
            volatile: Mutex::default(),
            permits,
        }
    }

    /// `None` if the proxy has permitted it already.
    fn announce_commit(&self, point: &CommitPoint) -> Option<Announcement> {
        let gate = self.gate.lock();
        if gate.is_expected_permitted && gate.next.is_plain && gate.expected.as_ref() == Some(point)
        {
            return None;
        }
        Some(Announcement {
            point: Some(self.seals.seal(Purpose::CommitPoint, point)),
            is_repeatable: !gate.has_committed && !gate.is_effect_permitted,
            // A statement with effects may commit several times.
            reply: gate.next.reply.clone().filter(|_| !gate.is_effect_permitted),
        })
    }

    fn announce_effect(&self) -> Option<Announcement> {
        let mut gate = self.gate.lock();
        gate.has_effects = true;
        (!gate.is_effect_permitted).then_some(Announcement {
            point: None,
            is_repeatable: false,
            reply: None,
        })
    }
}

impl SessionCore {
    /// Call it before an effect that a rollback does not undo, and that must not happen twice.
    ///
    /// # Errors
    /// The session has lost its proxy.
    pub(crate) async fn permit_effect(&self) -> SqlResult<()> {
        Ok(self.admit(None).await?)
    }

    /// Whether another node has taken the session over.
    pub fn has_successor(&self) -> bool {
        self.proxied.get().is_some_and(|proxied| proxied.handover.lock().successor.is_some())
    }
}

#[async_trait]
impl CommitGate for SessionCore {
    async fn admit(&self, point: Option<CommitPoint>) -> KvResult<()> {
        let Some(proxied) = self.proxied.get() else { return Ok(()) };
        let announcement = match &point {
            Some(point) => proxied.announce_commit(point),
            None => proxied.announce_effect(),
        };
        let is_permitted = match announcement {
            None => true,
            Some(announcement) => tokio::select! {
                biased;
                is_permitted = proxied.permits.ask(announcement) => is_permitted,
                () = self.called(false) => false,
            },
        };
        let (mut gate, mut handover) = (proxied.gate.lock(), proxied.handover.lock());
        if !is_permitted || handover.successor.is_some() {
            // It was terminated, or its proxy has left. Either way it ends with 57P01.
            let reason = Interrupt::Terminated.reason().to_owned();
            return Err(KvError::Unavailable { range: RangeId(0), reason });
        }
        match point {
            Some(point) => handover.last_commit = Some((gate.next.started_at, point)),
            None => gate.is_effect_permitted = true,
        }
        Ok(())
    }
}
