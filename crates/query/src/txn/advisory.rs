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

impl Transaction {
    pub(crate) fn has_advisory_locks(&self) -> bool {
        self.state.lock().confirmed.is_some()
    }

    /// See [`core_domain::KvLocks::prove_advisory_locks`].
    pub(crate) async fn renew_if_outdated(&self) -> KvResult<()> {
        let epoch = self.context.oracle.catalog_changed();
        let is_outdated = {
            let state = self.state.lock();
            state.locked.iter().any(|(key, held)| key.is_advisory() && held.seen < epoch)
        };
        if is_outdated {
            self.renew().await?;
        }
        self.running()
    }

    /// An advisory lock that was requested at `asked` has been granted, at some moment since then.
    pub(crate) async fn note_advisory_grant(&self, asked: Instant) -> KvResult<()> {
        if asked.elapsed() <= RENEW_AFTER {
            let mut state = self.state.lock();
            state.confirmed = state.confirmed.map(|at| at.min(asked));
        } else if self.renew().await.is_err() {
            self.state.lock().ended = true;
        }
        self.running()
    }

    /// # Errors
    /// `Aborted` if a lock was lost, which ends the transaction.
    pub(crate) async fn renew(&self) -> KvResult<()> {
        self.running()?;
        let _turn = self.turn.lock().await;
        let (mut locks, mut held_in) = (Vec::new(), Timestamp::MAX);
        for (key, held) in self.state.lock().locked.iter().filter(|(key, _)| key.is_advisory()) {
            locks.push((key.clone(), held.mode));
            held_in = held_in.min(held.seen);
        }
        if locks.is_empty() {
            return Ok(());
        }
        let sent = Instant::now();
        let answer = self.request_renewal(locks.clone(), held_in).await;
        let mut state = self.state.lock();
        if let Err(KvError::Aborted { .. }) = answer {
            tracing::warn!(txn = %self.id(), "an advisory lock expired or was lost with its leader");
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
        &self,
        locks: Vec<(Key, LockMode)>,
        held_in: Timestamp,
    ) -> KvResult<Timestamp> {
        let request = RangeRequest::Renew { txn: self.id(), locks, held_in };
        match self.context.sender.to_range(SYSTEM_RANGE, request).await? {
            RangeResponse::Renewed { epoch } => Ok(epoch),
            other => Err(surprise("a renewal", &other)),
        }
    }
}
