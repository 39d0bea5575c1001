//! Intents of other transactions in the way: find out at their primary what became of them, finish
//! them if they are decided, wait a little if they are not.

use crate::registry::TxnRegistry;
use crate::routing::sender::RangeSender;
use crate::timestamp::oracle_client::OracleClient;
use core_domain::probes::CodeProbe;
use core_domain::services::Service;
use core_domain::{Key, KvError, KvResult, Span, Timestamp, TxnId, TxnStatus};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use transactions::{
    ForeignIntent, Outcome, RangeError, RangeRequest, RangeResponse, TXN_QUIET, kv_error,
};

const WAIT_MAX: Duration = Duration::from_millis(50);
/// The same for a schema change, which may take minutes and be waited for by many.
const SCHEMA_WAIT_MAX: Duration = Duration::from_millis(250);

pub(crate) struct IntentResolver {
    pub(super) sender: Arc<RangeSender>,
    oracle: Arc<OracleClient>,
    pub(super) registry: Arc<TxnRegistry>,
}

impl IntentResolver {
    pub fn start(
        sender: Arc<RangeSender>,
        oracle: Arc<OracleClient>,
        registry: Arc<TxnRegistry>,
    ) -> Arc<Self> {
        let resolver = Arc::new(Self { sender, oracle, registry });
        Service::AbandonedWrites
            .spawn(|tracker| super::orphans::watch(Arc::downgrade(&resolver), tracker));
        Service::AbandonedWrites
            .spawn(|tracker| super::sweeper::run(Arc::downgrade(&resolver), tracker));
        resolver
    }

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
                CodeProbe::OrphanIntent.reach();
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
        match self.sender.at_key(primary, request).await? {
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
        self.sender.tell_ranges(keys, |keys| RangeRequest::Resolve { txn, outcome, keys }).await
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
                    return Err(kv_error(descriptor.range, error));
                }
            };
        }
        Ok(())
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
