//! What nodes ask each other about their ranges, and how this one answers.
//!
//! ```text
//! Execute   a request ─▶ the evaluator, if the replica here leads       Locate   a key ─▶ its range, its leader
//! Split, Transfer, TakeOver   what only the node concerned can do (moves.rs)
//! Relay     a call that the sender cannot make itself: the link between the two is cut, and both reach this node
//! ```
//!
//! A payload is `version byte, postcard`, also those of the node's other services.

use crate::routing::request_kinds::weight;
use crate::routing::sender::RangeSender;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::record::with_postcard;
use core_domain::{Generation, Key, NodeId, RangeId, Timestamp, TxnId};
use replication::{RangeDescriptor, Replica, ReplicaPlace};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Weak};
use std::time::Duration;
use transactions::{Claim, Group, HeldLocks, RangeError, RangeRequest, RangeResponse, Reclaim};

/// The name under which nodes serve their ranges to each other.
pub const RANGE_SERVICE: &str = "range";
/// The same for what may have a long answer.
pub const ROWS_SERVICE: &str = "rows";
const FORMAT: u8 = 13;

#[derive(Serialize, Deserialize)]
pub(crate) enum Envelope {
    Execute {
        range: RangeId,
        /// Who asks.
        from: NodeId,
        request: RangeRequest,
    },
    /// Which range has this key (`before`: the keys just below it)?
    Locate {
        key: Key,
        before: bool,
    },
    LocateRange {
        range: RangeId,
    },
    /// Only at the leader.
    Split {
        range: RangeId,
        at: Key,
        right: RangeId,
    },
    /// Only at the leader.
    Transfer {
        range: RangeId,
        node: NodeId,
    },
    Relay {
        address: String,
        has_rows: bool,
        payload: Vec<u8>,
        timeout: Duration,
    },
    /// At the node that is to lead it.
    TakeOver {
        range: RangeId,
        held: HeldLocks,
    },
    /// Is this a transaction of yours?
    Runs {
        txn: TxnId,
    },
    /// As `Split`, and the new boundary has these owners.
    SplitWithOwners {
        range: RangeId,
        at: Key,
        right: RangeId,
        owners: Vec<Key>,
    },
    /// As `Execute`, with the sender's schema epoch. Needs cluster version 8.
    ExecuteInEpoch {
        range: RangeId,
        from: NodeId,
        request: RangeRequest,
        epoch: Timestamp,
    },
    /// As `TakeOver`, with a number that orders the copies of one term. Needs cluster version 8.
    TakeOverInOrder {
        range: RangeId,
        held: HeldLocks,
        serial: u64,
    },
    /// From the oracle to the holder of an epoch lease. Needs cluster version 8.
    RevokeLease,
    /// As `Split` or `SplitWithOwners`, but only under this generation. Needs cluster version 9.
    SplitAtGeneration {
        range: RangeId,
        generation: Generation,
        at: Key,
        right: RangeId,
        owners: Option<Vec<Key>>,
    },
    /// As `TakeOverInOrder`, and the copy has all locks of the range in that generation. Needs cluster version 9.
    TakeOverComplete {
        range: RangeId,
        generation: Generation,
        held: HeldLocks,
        serial: u64,
    },
    /// From a new leader to `node`. Only a range with a lock horizon sends it, so all nodes know it.
    Reclaim {
        node: NodeId,
        request: Reclaim,
    },
    /// The transaction is decided, and its coordinator may be gone: free its locks. Needs cluster version 9.
    Abandoned {
        txn: TxnId,
    },
    /// From the system range's new leader. It is answered once they are renewed. Needs cluster version 9.
    RenewAdvisoryLocks,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Reply {
    Executed(Result<RangeResponse, RangeError>),
    Located(Option<(RangeDescriptor, Option<ReplicaPlace>)>),
    Split(Result<(), RangeError>),
    Transferred(Result<bool, RangeError>),
    TakenOver,
    Relayed(Result<Vec<u8>, Unanswered>),
    Runs(bool),
    LeaseRevoked(NodeId),
    /// `None`: refused.
    Claims(Option<Vec<Claim>>),
}

/// Why the node that a call was relayed to has not answered.
#[derive(Serialize, Deserialize)]
pub(crate) struct Unanswered {
    pub reason: String,
    pub may_be_done: bool,
}

pub(crate) fn encode<T: Serialize>(message: &T) -> Bytes {
    with_postcard(vec![FORMAT], message).into()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &Bytes) -> Result<T, String> {
    match bytes.split_first() {
        Some((&FORMAT, rest)) => postcard::from_bytes(rest).map_err(|error| error.to_string()),
        _ => Err("a message of an unknown version: run the same release on all nodes".into()),
    }
}

pub(crate) struct RangeService(pub Weak<RangeSender>);

#[async_trait]
impl Handler for RangeService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let sender = self.0.upgrade().ok_or("shutting down")?;
        let reply = match decode(&payload)? {
            Envelope::Execute { range, from, request } => {
                Reply::Executed(sender.execute_for(from, range, request).await)
            }
            Envelope::ExecuteInEpoch { range, from, request, epoch } => {
                sender.evaluator.hear_of_epoch(epoch);
                Reply::Executed(sender.execute_for(from, range, request).await)
            }
            Envelope::Abandoned { txn } => {
                sender.evaluator.presume_dead(txn).await;
                Reply::Runs(false)
            }
            Envelope::Locate { key, before } => Reply::Located(located(sender.local(&key, before))),
            Envelope::LocateRange { range } => {
                Reply::Located(located(sender.store.filled_replica(range)))
            }
            Envelope::Split { range, at, right } => {
                Reply::Split(sender.split_here(range, None, at, right, None).await)
            }
            Envelope::SplitWithOwners { range, at, right, owners } => {
                Reply::Split(sender.split_here(range, None, at, right, Some(owners)).await)
            }
            Envelope::SplitAtGeneration { range, generation, at, right, owners } => {
                Reply::Split(sender.split_here(range, Some(generation), at, right, owners).await)
            }
            Envelope::Transfer { range, node } => {
                // A task of its own: a caller that goes away must not leave it half done.
                let transfer = async move { sender.transfer_here(range, node).await };
                let failed = |_| RangeError::NotLeader { range, leader: None };
                let done = tokio::spawn(transfer).await.map_err(failed);
                return Ok(encode(&Reply::Transferred(done.and_then(|done| done))));
            }
            Envelope::Relay { address, has_rows, payload, timeout } => {
                Reply::Relayed(sender.pass_on(&address, has_rows, payload.into(), timeout).await)
            }
            Envelope::TakeOver { range, held } => sender.take_over(range, held, 0, None),
            Envelope::TakeOverInOrder { range, held, serial } => {
                sender.take_over(range, held, serial, None)
            }
            Envelope::TakeOverComplete { range, generation, held, serial } => {
                sender.take_over(range, held, serial, Some(generation))
            }
            // Another node may have its address by now.
            Envelope::Reclaim { node, .. } if node != sender.node() => Reply::Claims(None),
            Envelope::Reclaim { request, .. } => Reply::Claims(sender.registry.claims(&request)),
            Envelope::RenewAdvisoryLocks => {
                sender.registry.renew_advisory_locks().await;
                Reply::Claims(None)
            }
            Envelope::RevokeLease => {
                *sender.epoch_leases.revoked.lock() = Some(std::time::Instant::now());
                Reply::LeaseRevoked(sender.node())
            }
            Envelope::Runs { txn } => Reply::Runs(sender.registry.runs(txn)),
        };
        Ok(encode(&reply))
    }
}

impl RangeSender {
    pub(crate) fn envelope(&self, range: RangeId, request: RangeRequest) -> Envelope {
        let (from, epoch) = (self.node(), self.evaluator.catalog_changed());
        Envelope::ExecuteInEpoch { range, from, request, epoch }
    }

    fn take_over(
        &self,
        range: RangeId,
        held: HeldLocks,
        serial: u64,
        complete_in: Option<Generation>,
    ) -> Reply {
        // The keys of a frozen range may be its left neighbor's by now.
        if let Some(replica) = self.store.group(range).filter(|own| !own.is_frozen()) {
            self.evaluator.take_over(&replica.descriptor(), held, serial, complete_in);
        }
        Reply::TakenOver
    }

    async fn execute_for(
        &self,
        from: NodeId,
        range: RangeId,
        request: RangeRequest,
    ) -> Result<RangeResponse, RangeError> {
        let group: Arc<dyn Group> =
            self.store.group(range).ok_or(RangeError::NotLeader { range, leader: None })?;
        self.evaluator.count_request(range, Some(from), weight(&request));
        self.admit(range, &request, true).await?;
        if matches!(request, RangeRequest::Lease { .. }) && !self.epoch_leases.try_grant(from) {
            return Ok(RangeResponse::Done);
        }
        let answer = self.evaluate(&group, request).await;
        self.unless_damaged(range, answer).await
    }
}

fn located(replica: Option<Arc<Replica>>) -> Option<(RangeDescriptor, Option<ReplicaPlace>)> {
    replica.map(|replica| ((*replica.descriptor()).clone(), replica.leader()))
}
