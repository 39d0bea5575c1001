//! The holder's side of advisory locks; `lock/advisory.rs` in `transactions` has the leader's.
//!
//! Each lock notes the last schema epoch in which the leader saw it held. The leader advances the epoch before it grants
//! a lapsed lock again. So while this node knows of no later epoch, the lock was held at every timestamp that the node
//! has seen, and a commit under it needs no request.
//!
//! The holder also renews its locks every second, and ends after five seconds without an answer. That only tells its
//! session promptly.

use crate::routing::sender::surprise;
use crate::txn::transaction::Transaction;
use core_domain::{Key, KvError, KvResult, LockMode, Timestamp};
use replication::SYSTEM_RANGE;
use std::time::{Duration, Instant};
use transactions::{RangeRequest, RangeResponse};

/// A lock that took longer to be granted is renewed before its holder goes on.
const RENEW_AFTER: Duration = Duration::from_millis(500);

pub(crate) fn has_advisory_locks(transaction: &Transaction) -> bool {
    transaction.state.lock().confirmed.is_some()
}

/// See [`core_domain::KvLocks::prove_advisory_locks`].
pub(crate) async fn renew_if_outdated(transaction: &Transaction) -> KvResult<()> {
    let epoch = transaction.context.oracle.catalog_changed();
    let is_outdated = {
        let state = transaction.state.lock();
        state.locked.iter().any(|(key, held)| key.is_advisory() && held.seen < epoch)
    };
    if is_outdated {
        renew(transaction).await?;
    }
    transaction.running()
}

/// An advisory lock that was requested at `asked` has been granted, at some moment since then.
pub(crate) async fn note_advisory_grant(transaction: &Transaction, asked: Instant) -> KvResult<()> {
    if asked.elapsed() <= RENEW_AFTER {
        let mut state = transaction.state.lock();
        state.confirmed = state.confirmed.map(|at| at.min(asked));
    } else if renew(transaction).await.is_err() {
        transaction.state.lock().ended = true;
    }
    transaction.running()
}

/// # Errors
/// `Aborted` if a lock was lost, which ends the transaction.
pub(crate) async fn renew(transaction: &Transaction) -> KvResult<()> {
    transaction.running()?;
    let _turn = transaction.turn.lock().await;
    let (mut locks, mut held_in) = (Vec::new(), Timestamp::MAX);
    for (key, held) in transaction.state.lock().locked.iter().filter(|(key, _)| key.is_advisory()) {
        locks.push((key.clone(), held.mode));
        held_in = held_in.min(held.seen);
    }
    if locks.is_empty() {
        return Ok(());
    }
    let sent = Instant::now();
    let answer = request_renewal(transaction, locks.clone(), held_in).await;
    let mut state = transaction.state.lock();
    if let Err(KvError::Aborted { .. }) = answer {
        tracing::warn!(txn = %transaction.id(), "an advisory lock expired or was lost with its leader");
        state.ended = true;
    }
    let epoch = answer?;
    state.confirmed = state.confirmed.map(|at| at.max(sent));
    for (key, _) in &locks {
        if let Some(held) = state.locked.get_mut(key) {
            held.seen = held.seen.max(epoch);
        }
    }
    Ok(())
}

async fn request_renewal(
    transaction: &Transaction,
    locks: Vec<(Key, LockMode)>,
    held_in: Timestamp,
) -> KvResult<Timestamp> {
    let request = RangeRequest::Renew { txn: transaction.id(), locks, held_in };
    match transaction.context.sender.to_range(SYSTEM_RANGE, request).await? {
        RangeResponse::Renewed { epoch } => Ok(epoch),
        other => Err(surprise("a renewal", &other)),
    }
}
