//! Releases the locks of a transaction that has ended. A lock that this misses expires without heartbeats.

use crate::commit::CommitContext;
use crate::routing::by_key::RANGES_AT_ONCE;
use crate::routing::sender::RangeSender;
use core_domain::{Generation, Key, KvResult, TxnId, out_of_line};
use futures::future::join_all;
use transactions::RangeRequest;

/// Where locks were asked for.
#[derive(Clone, Debug)]
pub(crate) struct Touched {
    /// In the range.
    pub key: Key,
    /// The range's, before the first lock. It may have split since, and its right half have moved.
    pub generation: Generation,
}

/// Where a transaction may still hold locks.
#[derive(Default)]
pub(crate) struct Leftover {
    pub touched: Vec<Touched>,
    /// Needed only if a range has split since it was touched.
    pub locked: Vec<Key>,
}

/// Stops the heartbeats of `txn`, and releases its locks at every leader that was asked for some.
pub(crate) async fn release(context: &CommitContext, txn: TxnId, left: Leftover) {
    context.registry.unregister(txn);
    if left.touched.is_empty() {
        return;
    }
    if let Err(error) = out_of_line(|| release_everywhere(&context.sender, txn, left)).await {
        tracing::debug!(%txn, %error, "locks left to expire");
    }
}

async fn release_everywhere(sender: &RangeSender, txn: TxnId, left: Leftover) -> KvResult<()> {
    let mut split = false;
    let mut failed = Ok(());
    for ranges in left.touched.chunks(RANGES_AT_ONCE) {
        let mut requests = Vec::with_capacity(ranges.len());
        for Touched { key, generation } in ranges {
            let now = sender.locate(key).await;
            split |= now.is_ok_and(|now| now.generation != *generation);
            requests.push(out_of_line(|| sender.at_key(key, RangeRequest::Release { txn })));
        }
        failed = failed.and(join_all(requests).await.into_iter().try_for_each(|it| it.map(drop)));
    }
    if split {
        for (_, key) in sender.locate_all(left.locked).await? {
            out_of_line(|| sender.at_key(&key, RangeRequest::Release { txn })).await?;
        }
    }
    failed
}
