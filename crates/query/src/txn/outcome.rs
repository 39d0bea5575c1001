//! What became of a transaction, told by its id: for `txid_status`.
//!
//! ```text
//! known here       under way, rolled back, or its outcome was unknown: its primary tells
//! known elsewhere  the same at the node that ran it
//! on record        any range has a record, or something prewritten that names the primary
//! nothing          rolled back if some node was started since, and all that ever joined say that they do not run it;
//!                  else nobody knows
//! ```

use crate::gc::abandoned::Abandoned;
use crate::routing::range_service::{decode, encode};
use crate::routing::sender::kv_error;
use crate::txn::coordinator::{Shared, TxnCoordinator};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::{Key, KvError, KvResult, KvStore, Timestamp, TxnId, TxnOptions, TxnStatus};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use transactions::{RangeError, RangeRequest, RangeResponse, TXN_EXPIRY};

/// The name under which nodes ask each other about transactions that they ran.
pub(crate) const OUTCOME_SERVICE: &str = "outcome";
/// Transactions that are remembered since they have left no record.
const UNRECORDED_MAX: usize = 10_000;
/// Outcomes to be found out that are remembered.
const UNRESOLVED_MAX: usize = 10_000;
/// Between two tries to reach the oracle after the start.
const BIRTH_INTERVAL: Duration = Duration::from_millis(100);

/// What a node says of a transaction.
#[derive(Serialize, Deserialize)]
enum Told {
    Nothing,
    Known(TxnStatus),
    /// If this node ran it, that was before its present life, and long enough ago: nothing of it is under way.
    IsOlder,
}

impl Shared {
    /// Notes when this life began, by the oracle.
    pub(crate) async fn be_born(shared: Weak<Self>) {
        while let Some(oracle) = shared.upgrade().map(|shared| shared.oracle.clone()) {
            match (oracle.draw().await, shared.upgrade()) {
                (Ok(now), Some(shared)) => {
                    let _ = shared.born.set(now); // Nobody else does.
                    return;
                }
                _ => tokio::time::sleep(BIRTH_INTERVAL).await,
            }
        }
    }

    /// Most that are rolled back leave no record, nor do those that have written nothing.
    pub(crate) fn remember_end(&self, txn: TxnId, status: TxnStatus) {
        let mut unrecorded = self.unrecorded.lock();
        unrecorded.insert(txn, status);
        if unrecorded.len() > UNRECORDED_MAX {
            unrecorded.pop_first();
        }
    }

    /// Its outcome is unknown: somebody will ask.
    pub(crate) fn remember_unresolved(&self, txn: TxnId, primary: Key) {
        let mut unresolved = self.unresolved.lock();
        if unresolved.len() < UNRESOLVED_MAX {
            unresolved.insert(txn, primary);
        }
    }

    pub(crate) async fn outcome_of(self: &Arc<Self>, txn: TxnId) -> KvResult<TxnStatus> {
        if let Some(known) = self.known_outcome(txn).await? {
            return Ok(known);
        }
        let mut was_lost = self.is_older(txn);
        let told = self.told_elsewhere(txn).await;
        for told in &told {
            match told {
                Told::Known(known) => return Ok(*known),
                Told::IsOlder => was_lost = true,
                Told::Nothing => {}
            }
        }
        let recorded = self.recorded_outcome(txn).await?;
        let is_lost = recorded == TxnStatus::Unknown
            && was_lost
            && self.count_nodes().await? == Some(told.len() as u64 + 1)
            && !self.is_forgotten(txn).await?;
        Ok(if is_lost { TxnStatus::RolledBack } else { recorded })
    }

    /// Whether it began before this node's present life, and nothing of an earlier one is under way.
    fn is_older(&self, txn: TxnId) -> bool {
        let is_quiet = self.alone.load(Ordering::Acquire) || self.sender.age() >= TXN_EXPIRY;
        is_quiet && self.born.get().is_some_and(|born| Timestamp(txn.0) < *born)
    }

    /// How many nodes have ever joined, as far as that is known.
    async fn count_nodes(self: &Arc<Self>) -> KvResult<Option<u64>> {
        let asking = TxnCoordinator::of(self.clone()).begin(TxnOptions::default()).await?;
        asking.begin_statement().await?;
        let count = self.nodes_ever(&*asking).await;
        asking.rollback().await;
        count
    }

    /// Of a transaction that this node ran lately.
    async fn known_outcome(&self, txn: TxnId) -> KvResult<Option<TxnStatus>> {
        if let Some(at) = self.finishing.lock().get(&txn) {
            return Ok(Some(TxnStatus::Committed(*at)));
        }
        if self.alive.lock().contains_key(&txn) {
            return Ok(Some(TxnStatus::InProgress));
        }
        if let Some(status) = self.unrecorded.lock().get(&txn) {
            return Ok(Some(*status));
        }
        let unresolved = self.unresolved.lock().get(&txn).cloned();
        match unresolved {
            Some(primary) => self.settle(txn, primary, Timestamp(txn.0)).await.map(Some),
            None => Ok(None),
        }
    }

    /// What the others say that answer.
    async fn told_elsewhere(&self, txn: TxnId) -> Vec<Told> {
        let question = encode(&txn);
        let asked = self.sender.reachable().into_iter().map(|(_, address)| {
            let question = question.clone();
            async move {
                let timeout = self.sender.tuning.call_timeout;
                let transport = &self.sender.transport;
                let answer = transport.call(&address, OUTCOME_SERVICE, question, timeout).await;
                decode(&answer.ok()?).ok()
            }
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// What became of a transaction with this primary. Once it is not heard of any more it is
    /// rolled back, if it was not committed: the answer is final. Until its record may have expired:
    /// then nobody knows.
    ///
    /// `seen`: it was alive then.
    async fn settle(&self, txn: TxnId, primary: Key, seen: Timestamp) -> KvResult<TxnStatus> {
        if self.is_forgotten(txn).await? {
            self.unresolved.lock().remove(&txn);
            return Ok(TxnStatus::Unknown);
        }
        let now = self.oracle.draw().await?;
        let request = RangeRequest::QueryTxn { txn, primary: primary.clone(), seen, now };
        let status = self.decided(txn, &primary, request).await?;
        if matches!(status, TxnStatus::Committed(_) | TxnStatus::RolledBack) {
            self.unresolved.lock().remove(&txn);
        }
        // Forgotten while it was asked for.
        let lost = status == TxnStatus::RolledBack && self.is_forgotten(txn).await?;
        Ok(if lost { TxnStatus::Unknown } else { status })
    }

    /// Searches every range that is not abandoned.
    async fn recorded_outcome(self: &Arc<Self>, txn: TxnId) -> KvResult<TxnStatus> {
        let (mut in_progress, mut rolled_back) = (false, false);
        let mut next = Some(Key::MIN);
        let mut abandoned = Abandoned::default();
        while let Some((key, descriptor)) = abandoned.locate_next(self, next).await? {
            match self.sender.search(&descriptor, RangeRequest::FindTxn { txn }).await {
                Ok((RangeResponse::Status(found), _)) => match found {
                    TxnStatus::Committed(_) => return Ok(found),
                    // Of one key; the primary's record says more.
                    TxnStatus::RolledBack => rolled_back = true,
                    TxnStatus::InProgress => in_progress = true,
                    TxnStatus::Unknown => {}
                },
                Ok((other, _)) => {
                    return Err(KvError::Internal(format!("a search was answered by {other:?}")));
                }
                Err(RangeError::Intents(mut own)) => match own.pop() {
                    Some(intent) => {
                        return self.settle(txn, intent.primary, intent.min_commit).await;
                    }
                    None => return Err(KvError::Internal("intents of nobody".into())),
                },
                Err(RangeError::WrongRange { .. }) => {
                    next = Some(key);
                    continue;
                }
                Err(error) => {
                    abandoned.excuse(self, &key, kv_error(descriptor.range, error)).await?;
                    next = Some(key);
                    continue;
                }
            }
            next = Some(descriptor.span.end.clone()).filter(|end| !end.is_empty());
        }
        Ok(match (rolled_back, in_progress) {
            (true, _) => TxnStatus::RolledBack,
            (false, true) => TxnStatus::InProgress,
            (false, false) => TxnStatus::Unknown,
        })
    }
}

pub(crate) struct OutcomeService(pub Weak<Shared>);

#[async_trait]
impl Handler for OutcomeService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let shared = self.0.upgrade().ok_or("shutting down")?;
        let txn = decode(&payload)?;
        let known = shared.known_outcome(txn).await.map_err(|error| error.to_string())?;
        Ok(encode(&match known {
            Some(known) => Told::Known(known),
            None if shared.is_older(txn) => Told::IsOlder,
            None => Told::Nothing,
        }))
    }
}
