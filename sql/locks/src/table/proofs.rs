//! How a transaction proves at COMMIT that its table locks have held (rule 22).
//!
//! ```text
//! strong lock   it is recorded, and the commit rests on the lock on the holder's key (`records.rs`)
//! weak lock     no conflicting lock was recorded between the first statement that relied on it and the commit
//! ```
//!
//! Both only matter if a node has missed a message. Otherwise the waits in `queue.rs` have kept the two apart.

use super::LockManager;
use super::records::{self, Grant, GrantId, Grants};
use crate::client::Client;
use crate::prepared::{self, TableLock};
use async_trait::async_trait;
use catalog::temporary::is_temporary;
use core_domain::{
    CommitCheck, KvError, KvResult, KvTransaction, LockMode, Timestamp, TxnId, Unlock, WaitPolicy,
};
use sql_base::limits::Limits;
use sql_error::SqlResult;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// How long a transaction's end waits for its grants to be removed. Any transaction that meets them removes them, too.
const REMOVAL_WAIT_MAX: Duration = Duration::from_secs(1);

/// Refers to a transaction's table locks by their positions in the order of acquisition.
#[derive(Default)]
pub(super) struct Proofs {
    /// Of the first locks: since when the transaction has relied on each.
    since: Vec<Timestamp>,
    /// Each with the position of its first lock.
    grants: Vec<(usize, GrantId)>,
    /// The locks below this position are recorded, if they need to be.
    recorded: usize,
    grants_made: u32,
}

impl Proofs {
    pub fn has_new(&self, held: &[TableLock]) -> bool {
        self.since.len() < held.len()
    }

    pub fn relies_before(&self, at: Timestamp) -> bool {
        self.since.first().is_some_and(|since| *since < at)
    }

    /// Another transaction's grant against a lock that `txn` has not relied on yet.
    pub fn blocker(&self, txn: TxnId, held: &[TableLock], grants: &Grants) -> Option<GrantId> {
        held[self.since.len()..].iter().find_map(|lock| grants.against(txn, *lock))
    }

    /// The transaction relies on its new locks from `at` on, when its catalog was current.
    pub fn rely(&mut self, held: &[TableLock], at: Timestamp) {
        debug_assert!(self.since.len() <= held.len(), "a released lock is still relied on");
        self.since.resize(held.len(), at);
    }

    /// `None` if there is nothing to check.
    pub fn check(
        &self,
        manager: &Arc<LockManager>,
        txn: TxnId,
        held: &[TableLock],
    ) -> Option<TableCheck> {
        let locks = held.iter().copied().zip(self.since.iter().copied());
        let locks = locks.filter(|((table, mode), _)| !mode.is_strong() && !is_temporary(*table));
        let locks: Vec<_> = locks.collect();
        (!locks.is_empty()).then(|| TableCheck { manager: manager.clone(), txn, locks })
    }

    /// The grant for the strong locks that are new, to be [recorded](record). `None` if there are none.
    pub fn next_grant(
        &mut self,
        manager: &LockManager,
        txn: TxnId,
        held: &[TableLock],
    ) -> Option<Grant> {
        let first = std::mem::replace(&mut self.recorded, held.len());
        // No other transaction can know a table that is temporary or not yet committed.
        let catalog = manager.catalog.peek();
        let is_shared =
            |oid| catalog.as_ref().is_none_or(|known| known.relation_by_oid(oid).is_some());
        let needs_record = |(table, mode): &TableLock| mode.is_strong() && is_shared(*table);
        // A savepoint may lie between the weak locks before it and this one.
        let first = first + held[first..].iter().position(needs_record)?;
        let locks = held[first..].iter().copied().filter(needs_record).collect();
        self.grants_made += 1;
        let id = GrantId { holder: txn, number: self.grants_made };
        self.grants.push((first, id));
        Some(Grant { id, locks })
    }

    /// Forgets the locks from position `mark` on, and starts to remove their grants.
    pub fn release_to(&mut self, manager: &Arc<LockManager>, mark: usize) -> Option<Removal> {
        self.since.truncate(mark);
        self.recorded = self.recorded.min(mark);
        let kept = self.grants.partition_point(|(first, _)| *first < mark);
        if kept == self.grants.len() {
            return None;
        }
        let grants: Vec<GrantId> = self.grants.drain(kept..).map(|(_, id)| id).collect();
        let kv = manager.kv.clone();
        // Without a runtime the process is ending.
        let task = tokio::runtime::Handle::try_current().ok()?.spawn(async move {
            if let Err(error) = records::remove(&*kv, &grants).await {
                tracing::debug!(
                    target: "sql::locks::table_proofs",
                    %error, "table locks stay recorded until a transaction meets them"
                );
            }
        });
        Some(Removal(task))
    }
}

pub(super) struct Removal(JoinHandle<()>);

impl Removal {
    pub async fn finish(self) {
        let _ = tokio::time::timeout(REMOVAL_WAIT_MAX, self.0).await;
    }
}

/// A transaction that deals with recorded locks, and what ends its waits.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    pub manager: &'a LockManager,
    pub txn: &'a dyn KvTransaction,
    pub core: &'a dyn Client,
    pub limits: Limits,
    /// False for NOWAIT.
    pub may_wait: bool,
}

impl Requester<'_> {
    /// Returns false if it may not wait for a grant or a prepared transaction that is in the way.
    pub(super) async fn record(self, grant: &Grant) -> SqlResult<bool> {
        let (keys, kv) = ([grant.id.key()], &*self.manager.kv);
        let claimed = self.txn.claim(&keys, LockMode::Exclusive, WaitPolicy::Wait(None));
        self.limited(async { Ok(claimed.await?) }).await?;
        while let Some(blocker) = self.limited(records::record(kv, grant)).await? {
            if !self.outwait(blocker).await? {
                return Ok(false);
            }
        }
        Box::pin(prepared::outwait(kv, &grant.locks, self.core, self.limits, self.may_wait)).await
    }

    /// Waits for the holder of `grant` as for a row, so that deadlocks are found, and removes the grant. Returns false if
    /// it may not wait.
    pub(super) async fn outwait(self, grant: GrantId) -> SqlResult<bool> {
        let keys = [grant.key()];
        let wait =
            if self.may_wait { WaitPolicy::Wait(self.limits.lock) } else { WaitPolicy::NoWait };
        let _span = telemetry::trace::span("table lock wait");
        let claimed = tokio::select! {
            biased;
            claimed = self.txn.claim(&keys, LockMode::Share, wait) => claimed,
            error = self.core.limit_reached(self.limits) => return Err(error),
        };
        match claimed {
            Ok(_) => self.txn.unlock(&keys, Unlock::All).await?,
            Err(KvError::LockNotAvailable { .. }) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        self.limited(records::remove(&*self.manager.kv, &[grant])).await.map(|()| true)
    }

    pub async fn limited<T>(self, work: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
        tokio::select! {
            biased;
            done = work => done,
            error = self.core.limit_reached(self.limits) => Err(error),
        }
    }
}

fn lock_lost(detail: String) -> KvError {
    KvError::CheckFailed { cause: "because a table lock was lost".into(), detail }
}

/// Says so if a commit has failed for the lock on a holder's key.
pub fn explain_lost_grant(error: KvError) -> KvError {
    match &error {
        KvError::LockLost { key } | KvError::Conflict { key, .. } if GrantId::is_key(key) => {
            lock_lost(
                "The system range has changed its leader, or has not heard from this node in time."
                    .into(),
            )
        }
        _ => error,
    }
}

/// The weak locks of a committing transaction.
pub struct TableCheck {
    manager: Arc<LockManager>,
    txn: TxnId,
    /// Each with the time since which the transaction has relied on it.
    locks: Vec<(TableLock, Timestamp)>,
}

impl TableCheck {
    /// The check for locks that are already proved up to `proved`.
    pub fn after(mut self, proved: Timestamp) -> Self {
        for (_, since) in &mut self.locks {
            *since = proved.max(*since);
        }
        self
    }

    /// Whether a lock was relied on before `at`.
    pub fn began_before(&self, at: Timestamp) -> bool {
        self.locks.iter().any(|(_, since)| *since < at)
    }

    /// Fails if a grant from `grants` was in force at `at`, and conflicts with a lock that was relied on by then.
    fn refuse(&self, grants: &Grants, at: Timestamp) -> KvResult<()> {
        let mut relied_on = self.locks.iter().filter(|(_, since)| *since < at);
        match relied_on.find(|(lock, _)| grants.against(self.txn, *lock).is_some()) {
            Some(((table, _), _)) => {
                let table = self.manager.describe_table(*table);
                Err(lock_lost(format!(
                    "{table} was locked or changed by a node that could not reach this one."
                )))
            }
            None => Ok(()),
        }
    }
}

#[async_trait]
impl CommitCheck for TableCheck {
    async fn verify(&self, at: Timestamp) -> KvResult<()> {
        let kv = &*self.manager.kv;
        // In this order: a grant that is not held any more has been released by then.
        self.refuse(&*self.manager.table_locks.records.held(kv, at).await?, Timestamp::MAX)?;
        let oldest = self.locks.iter().map(|(_, since)| *since).min().unwrap_or(at);
        let released = records::released_since(kv, oldest).await?;
        released.iter().try_for_each(|(at, grants)| self.refuse(grants, *at))
    }
}
