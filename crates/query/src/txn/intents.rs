//! Intents of other transactions in the way: find out at their primary what became of them, finish
//! them if they are decided, wait a little if they are not.

use crate::txn::coordinator::Shared;
use core_domain::{Key, KvError, KvResult, Span, Timestamp, TxnId, TxnStatus};
use std::collections::BTreeMap;
use std::time::Duration;
use transactions::{ForeignIntent, Outcome, RangeError, RangeRequest, RangeResponse, TXN_QUIET};

const WAIT_MAX: Duration = Duration::from_millis(50);
/// The same for a schema change, which may take minutes and be waited for by many.
const SCHEMA_WAIT_MAX: Duration = Duration::from_millis(250);

impl Shared {
    /// Clears what can be cleared; sleeps if something is still undecided. `attempt` counts from
    /// zero.
    pub(crate) async fn clear_intents(
        &self,
        foreign: Vec<ForeignIntent>,
        attempt: u32,
    ) -> KvResult<()> {
        let mut wait_max = Duration::ZERO;
        for ((txn, primary), (mut seen, keys)) in by_transaction(foreign) {
            let now = self.oracle.draw().await?;
            // A schema change may take minutes, and be waited for by many.
            let may_ask = attempt.is_multiple_of(4) && !primary.is_catalog();
            if may_ask && now >= seen.plus(TXN_QUIET) && self.is_orphan(txn).await {
                seen = Timestamp::ZERO;
            }
            let request = RangeRequest::QueryTxn { txn, primary: primary.clone(), seen, now };
            let outcome = match self.decided(txn, &primary, request).await? {
                TxnStatus::Committed(at) => Outcome::Committed(at),
                TxnStatus::RolledBack => Outcome::RolledBack,
                TxnStatus::InProgress | TxnStatus::Unknown => {
                    let is_schema_change = primary.is_catalog();
                    wait_max = if is_schema_change { SCHEMA_WAIT_MAX } else { WAIT_MAX };
                    continue;
                }
            };
            self.resolve(txn, outcome, keys).await?;
        }
        if !wait_max.is_zero() {
            tokio::time::sleep(Duration::from_millis(1 << attempt.min(8)).min(wait_max)).await;
        }
        Ok(())
    }

    pub(crate) async fn decided(
        &self,
        txn: TxnId,
        primary: &Key,
        request: RangeRequest,
    ) -> KvResult<TxnStatus> {
        match self.at_key(primary, request).await? {
            RangeResponse::Status(status) => Ok(status),
            RangeResponse::Secondaries { keys, min_commit } => {
                Box::pin(self.recover_async(txn, primary, keys, min_commit)).await
            }
            other => Err(KvError::Internal(format!("a status question was answered by {other:?}"))),
        }
    }

    /// Finishes the intents of a decided transaction on `keys`, range by range.
    pub(crate) async fn resolve(
        &self,
        txn: TxnId,
        outcome: Outcome,
        keys: Vec<Key>,
    ) -> KvResult<()> {
        self.tell_ranges(keys, |keys| RangeRequest::Resolve { txn, outcome, keys }).await
    }

    /// Tells each range of `keys` about those that it has.
    pub(crate) async fn tell_ranges(
        &self,
        keys: Vec<Key>,
        request: impl Fn(Vec<Key>) -> RangeRequest,
    ) -> KvResult<()> {
        let mut left = keys;
        while !left.is_empty() {
            let descriptor = self.sender.locate(&left[0]).await?;
            let (here, elsewhere): (Vec<Key>, Vec<Key>) =
                left.into_iter().partition(|key| descriptor.span.contains(key));
            left = elsewhere;
            match self.sender.send(&descriptor, request(here.clone())).await {
                Ok(_) => {}
                Err(RangeError::WrongRange { .. }) => left.extend(here),
                Err(error) => {
                    return Err(crate::routing::sender::kv_error(descriptor.range, error));
                }
            }
        }
        Ok(())
    }

    /// Asks every range that has a part of `span`, in their order, each until nothing of others is in the way.
    pub(crate) async fn ask_along(
        &self,
        span: &Span,
        request: impl Fn(Span) -> RangeRequest,
    ) -> KvResult<()> {
        let mut rest = Some(span.clone());
        let mut attempt = 0;
        while let Some(part) = rest.take() {
            let descriptor = self.sender.locate(&part.start).await?;
            let Some(here) = descriptor.span.intersect(&part) else { return Ok(()) };
            rest = match self.sender.send(&descriptor, request(here.clone())).await {
                Ok(_) if here.end == part.end => None,
                Ok(_) => Some(Span::new(here.end, part.end)),
                Err(RangeError::WrongRange { .. }) => Some(part),
                Err(RangeError::Intents(foreign)) => {
                    self.clear_intents(foreign, attempt).await?;
                    attempt += 1;
                    Some(part)
                }
                Err(error) => {
                    return Err(crate::routing::sender::kv_error(descriptor.range, error));
                }
            };
        }
        Ok(())
    }

    /// Tells the leader of `key`'s range that `txn` lives. What is learnt of a split sends the next beats after its locks.
    pub(crate) async fn beat_at(&self, key: &Key, txn: TxnId) -> KvResult<()> {
        for _ in 0..3 {
            let descriptor = self.sender.locate(key).await?;
            let beat = RangeRequest::Heartbeat { txn, generation: descriptor.generation };
            match self.sender.send(&descriptor, beat).await {
                Ok(_) => return Ok(()),
                // It has heard, and so has this node.
                Err(RangeError::WrongRange { .. }) => {}
                Err(error) => {
                    return Err(crate::routing::sender::kv_error(descriptor.range, error));
                }
            }
        }
        Ok(())
    }

    /// A request about one key that meets no intents.
    pub(crate) async fn at_key(&self, key: &Key, request: RangeRequest) -> KvResult<RangeResponse> {
        loop {
            let descriptor = self.sender.locate(key).await?;
            match self.sender.send(&descriptor, request.clone()).await {
                Ok((response, _)) => return Ok(response),
                Err(RangeError::WrongRange { .. }) => {}
                Err(error) => {
                    return Err(crate::routing::sender::kv_error(descriptor.range, error));
                }
            }
        }
    }
}

/// By transaction and primary: the highest `min_commit`, and the keys.
pub(crate) fn by_transaction(
    foreign: Vec<ForeignIntent>,
) -> BTreeMap<(TxnId, Key), (Timestamp, Vec<Key>)> {
    let mut by_txn: BTreeMap<(TxnId, Key), (Timestamp, Vec<Key>)> = BTreeMap::new();
    for intent in foreign {
        let (seen, keys) = by_txn.entry((intent.txn, intent.primary)).or_default();
        *seen = intent.min_commit.max(*seen);
        keys.push(intent.key);
    }
    by_txn
}
