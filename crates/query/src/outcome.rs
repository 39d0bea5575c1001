//! What became of a transaction, told by its id: for `txid_status`.
//!
//! ```text
//! known here       under way, rolled back, or its outcome was unknown: its primary tells
//! known elsewhere  the same at the node that ran it
//! on record        any range has a record, or something prewritten that names the primary
//! nothing          rolled back if some node was started since, and all that ever joined say that they do not run it;
//!                  else nobody knows
//! ```

use crate::routing::range_service::{Envelope, decode, encode};
use crate::txn::TxnContext;
use crate::txn::transaction::Transaction;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{
    CommitPoint, Key, KvError, KvResult, KvStatements, KvTransaction, StatementMode, Timestamp,
    TxnId, TxnOptions, TxnStatus,
};
use futures::future::join_all;
use placement::{Abandoned, GarbageCollector};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};
use transactions::{ForeignIntent, RangeError, RangeRequest, RangeResponse, TXN_EXPIRY, kv_error};

/// The name under which nodes ask each other about transactions that they ran.
pub const OUTCOME_SERVICE: &str = "outcome";
/// Between two tries to reach the oracle after the start.
const BIRTH_INTERVAL: Duration = Duration::from_millis(100);
/// How long a question waits for a commit that is under way. An abandoned one is decided sooner.
const DECISION_WAIT_MAX: Duration = TXN_EXPIRY.saturating_mul(2);
const DECISION_INTERVAL: Duration = Duration::from_millis(20);

/// What a node says of a transaction.
#[derive(Serialize, Deserialize)]
enum Told {
    Nothing,
    Known(TxnStatus),
    /// If this node ran it, that was before its present life, and long enough ago: nothing of it is under way.
    IsOlder,
}

/// Answers `txid_status`, for this node's sessions and for other nodes.
pub(crate) struct Outcomes {
    context: Arc<TxnContext>,
    /// Knows which status records have expired, and which ranges are abandoned.
    gc: Arc<GarbageCollector>,
    /// A timestamp from soon after the start. The transactions of earlier runs of this node are older.
    born: OnceLock<Timestamp>,
}

impl Outcomes {
    pub fn start(context: Arc<TxnContext>, gc: Arc<GarbageCollector>) -> Arc<Self> {
        let outcomes = Arc::new(Self { context, gc, born: OnceLock::new() });
        let service = Arc::new(OutcomeService(Arc::downgrade(&outcomes)));
        outcomes.context.sender.transport.register(OUTCOME_SERVICE, service);
        tokio::spawn(Self::be_born(Arc::downgrade(&outcomes)));
        outcomes
    }

    /// Notes when this life began, by the oracle.
    async fn be_born(outcomes: Weak<Self>) {
        while let Some(oracle) = outcomes.upgrade().map(|outcomes| outcomes.context.oracle.clone())
        {
            match (oracle.draw().await, outcomes.upgrade()) {
                (Ok(now), Some(outcomes)) => {
                    let _ = outcomes.born.set(now); // Nobody else does.
                    return;
                }
                _ => tokio::time::sleep(BIRTH_INTERVAL).await,
            }
        }
    }

    pub(crate) async fn outcome_of(&self, txn: TxnId) -> KvResult<TxnStatus> {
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

    /// See [`core_domain::KvStore::abort`].
    pub(crate) async fn abort(&self, point: &CommitPoint) -> KvResult<TxnStatus> {
        let CommitPoint { txn, primary } = point.clone();
        let request = match is_planted(PlantedBug::ReplaysAbortNothing) {
            true => {
                let now = self.context.oracle.draw().await?;
                RangeRequest::QueryTxn { txn, primary, seen: now, now }
            }
            false => RangeRequest::Abort { txn, primary },
        };
        let status = match self.context.resolver.decided(txn, &point.primary, request).await? {
            TxnStatus::InProgress if is_planted(PlantedBug::ReplaysAbortNothing) => {
                return Ok(TxnStatus::RolledBack);
            }
            TxnStatus::RolledBack if self.is_forgotten(txn).await? => TxnStatus::Unknown,
            status => status,
        };
        // Its successor needs the same rows, and would wait for the locks to expire.
        let sender = self.context.sender.clone();
        tokio::spawn(async move {
            let (others, timeout) = (sender.liveness.reachable(), sender.tuning.call_timeout);
            let message = encode(&Envelope::Abandoned { txn });
            let told = others.iter().map(|(_, to)| sender.call(to, message.clone(), timeout));
            futures::join!(join_all(told), sender.evaluator().presume_dead(txn));
        });
        Ok(status)
    }

    /// Whether the status record of `txn` may have expired.
    async fn is_forgotten(&self, txn: TxnId) -> KvResult<bool> {
        match self.context.sender.edge() {
            Some(_) => self.gc.is_forgotten_at_centre(txn).await,
            None => self.gc.is_forgotten(txn).await,
        }
    }

    /// Whether it began before this node's present life, and nothing of an earlier one is under way.
    fn is_older(&self, txn: TxnId) -> bool {
        let is_quiet =
            self.context.closed.is_alone() || self.context.sender.liveness.age() >= TXN_EXPIRY;
        is_quiet && self.born.get().is_some_and(|born| Timestamp(txn.0) < *born)
    }

    /// How many nodes have ever joined, as far as that is known.
    async fn count_nodes(&self) -> KvResult<Option<u64>> {
        let asking = Transaction::begin(&self.context, TxnOptions::default()).await?;
        asking.begin_statement(StatementMode::Strong).await?;
        let count = asking.nodes_ever().await;
        asking.rollback().await;
        count
    }

    /// Of a transaction that this node ran lately.
    async fn known_outcome(&self, txn: TxnId) -> KvResult<Option<TxnStatus>> {
        // Other sessions may see its rows before its coordinator hears of the commit.
        let began = Instant::now();
        while self.context.registry.is_ending(txn) && began.elapsed() < DECISION_WAIT_MAX {
            tokio::time::sleep(DECISION_INTERVAL).await;
        }
        if let Some(status) = self.context.registry.status(txn) {
            return Ok(Some(status));
        }
        match self.context.registry.unresolved_primary(txn) {
            Some(primary) => self.settle(txn, primary, Timestamp(txn.0)).await.map(Some),
            None => Ok(None),
        }
    }

    /// What the others say that answer.
    async fn told_elsewhere(&self, txn: TxnId) -> Vec<Told> {
        let question = encode(&txn);
        let asked = self.context.sender.liveness.reachable().into_iter().map(|(_, address)| {
            let question = question.clone();
            async move {
                let timeout = self.context.sender.tuning.call_timeout;
                let transport = &self.context.sender.transport;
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
            self.context.registry.forget_unresolved(txn);
            return Ok(TxnStatus::Unknown);
        }
        let now = self.context.oracle.draw().await?;
        let request = RangeRequest::QueryTxn { txn, primary: primary.clone(), seen, now };
        let status = self.context.resolver.decided(txn, &primary, request).await?;
        if matches!(status, TxnStatus::Committed(_) | TxnStatus::RolledBack) {
            self.context.registry.forget_unresolved(txn);
        }
        // Forgotten while it was asked for.
        let lost = status == TxnStatus::RolledBack && self.is_forgotten(txn).await?;
        Ok(if lost { TxnStatus::Unknown } else { status })
    }

    /// A transaction with intents is committing. Its client may have been told of its commit before its coordinator died.
    async fn await_decision(&self, intent: ForeignIntent) -> KvResult<TxnStatus> {
        let (ForeignIntent { txn, primary, min_commit, is_fence, .. }, began) =
            (intent, Instant::now());
        loop {
            let status = self.settle(txn, primary.clone(), min_commit).await?;
            if status != TxnStatus::InProgress || is_fence || began.elapsed() >= DECISION_WAIT_MAX {
                return Ok(status);
            }
            tokio::time::sleep(DECISION_INTERVAL).await;
        }
    }

    /// Searches every range that is not abandoned.
    async fn recorded_outcome(&self, txn: TxnId) -> KvResult<TxnStatus> {
        let (mut in_progress, mut rolled_back) = (false, false);
        let mut next = Some(Key::MIN);
        let mut abandoned = Abandoned::default();
        while let Some((key, descriptor)) = abandoned.locate_next(&self.gc, next).await? {
            match self.gc.search(&descriptor, RangeRequest::FindTxn { txn }).await {
                Ok(RangeResponse::Status(found)) => match found {
                    TxnStatus::Committed(_) => return Ok(found),
                    // Of one key; the primary's record says more.
                    TxnStatus::RolledBack => rolled_back = true,
                    TxnStatus::InProgress => in_progress = true,
                    TxnStatus::Unknown => {}
                },
                Ok(other) => {
                    return Err(KvError::Internal(format!("a search was answered by {other:?}")));
                }
                Err(RangeError::Intents(mut own)) => match own.pop() {
                    Some(intent) => return self.await_decision(intent).await,
                    None => return Err(KvError::Internal("intents of nobody".into())),
                },
                Err(RangeError::WrongRange { .. }) => {
                    next = Some(key);
                    continue;
                }
                Err(error) => {
                    abandoned.excuse(&self.gc, &key, kv_error(descriptor.range, error)).await?;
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

struct OutcomeService(Weak<Outcomes>);

#[async_trait]
impl Handler for OutcomeService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let outcomes = self.0.upgrade().ok_or("shutting down")?;
        let txn = decode(&payload)?;
        let known = outcomes.known_outcome(txn).await.map_err(|error| error.to_string())?;
        Ok(encode(&match known {
            Some(known) => Told::Known(known),
            None if outcomes.is_older(txn) => Told::IsOlder,
            None => Told::Nothing,
        }))
    }
}
