//! One request for a table lock, from its place in the queue to the grant.
//!
//! ```text
//! take the table here ─▶ take it on the other nodes (strong modes) ─▶ granted
//!        ▲                         │ blocked on some node: give it back on all
//!        └── free on every node ◀──┘
//! ```
//!
//! A waiter is woken when the table is free on its own node. Only then does a strong request poll the
//! others, so of many waiters for one table only the first makes calls.

use super::LockManager;
use super::claims::{Claim, Phase};
use super::deadlocks::Finding;
use super::queue::{TableWait, Waiter, front_rank};
use crate::client::Client;
use core_domain::time::cluster_micros;
use sql_base::limits::Limits;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;

/// The pause between two polls of other nodes doubles from the first to the second.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(50);
/// The same between two searches for a cycle of waits.
const SEARCH_INTERVAL_MIN: Duration = Duration::from_millis(100);
const SEARCH_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Withdrawn when dropped, unless it is kept.
pub(super) struct Request<'a> {
    manager: &'a LockManager,
    wait: TableWait,
    since: i64,
    free: Arc<Notify>,
    /// Its id among this node's claims, if other nodes must grant it.
    claim: Option<u64>,
    is_kept: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    Taken,
    Blocked,
    /// Taken on the nodes that have answered.
    Unanswered,
}

impl<'a> Request<'a> {
    pub fn new(manager: &'a LockManager, wait: TableWait, needs_claim: bool) -> Self {
        let (locks, TableWait { table, owner, mode }) = (&manager.table_locks, wait);
        let (since, free) = (cluster_micros(), Arc::new(Notify::new()));
        let rank = locks.with_table(table, |table| {
            let rank = table.rank_for(owner, since);
            table.enqueue(Waiter { owner, mode, rank, since, free: Some(free.clone()) });
            rank
        });
        let claim = Claim { lock: wait, phase: Phase::Queued, rank, since };
        let claim = needs_claim.then(|| locks.own.lock().add(claim));
        Self { manager, wait, since, free, claim, is_kept: false }
    }

    /// `is_waited_for`: the transaction holds something, so it can be part of a cycle.
    ///
    /// # Errors
    /// What `limits` say; 40P01.
    pub async fn acquire(
        &self,
        core: &dyn Client,
        limits: Limits,
        is_waited_for: bool,
    ) -> SqlResult<()> {
        // One round trip is no wait for a lock, however short `lock_timeout` is.
        let mut attempt = tokio::select! {
            biased;
            attempt = self.attempt() => attempt,
            error = core.limit_reached(limits) => return Err(error),
        };
        if attempt == Attempt::Taken {
            return Ok(());
        }
        if is_waited_for && let Some(cycle) = self.manager.wait_list().cycle_closed_by(self.wait) {
            return Err(self.manager.deadlock(self.wait, cycle.holder(), core));
        }
        let _span = telemetry::trace::span("table lock wait");
        let _timer = self.manager.wait_seconds.start_timer();
        let acquired = async {
            while attempt != Attempt::Taken {
                match attempt {
                    Attempt::Blocked => self.until_free().await,
                    Attempt::Taken | Attempt::Unanswered => sleep(POLL_INTERVAL_MAX).await,
                }
                attempt = self.attempt().await;
            }
        };
        let deadlocked = self.search_cycles(core);
        tokio::select! {
            biased;
            () = acquired => Ok(()),
            error = core.lock_limit_reached(limits) => Err(error),
            error = deadlocked, if is_waited_for => Err(error),
        }
    }

    /// Returns false if another transaction is in the way.
    ///
    /// # Errors
    /// `limits` have ended the statement.
    pub async fn try_acquire(&self, core: &dyn Client, limits: Limits) -> SqlResult<bool> {
        let answered = async {
            loop {
                match self.attempt().await {
                    Attempt::Taken => return true,
                    Attempt::Blocked => return false,
                    Attempt::Unanswered => sleep(POLL_INTERVAL_MAX).await,
                }
            }
        };
        tokio::select! {
            biased;
            is_taken = answered => Ok(is_taken),
            error = core.limit_reached(limits) => Err(error),
        }
    }

    /// One attempt for all of `requests`. Returns how many of the first ones have succeeded. The caller must drop the
    /// others before it waits.
    pub async fn try_acquire_all(manager: &LockManager, requests: &[Self]) -> usize {
        let taken = requests.iter().take_while(|request| request.take_here()).count();
        let answers = manager.announce_claims().await;
        let is_granted = |request: &&Self| {
            !answers.is_incomplete && request.claim.is_none_or(|claim| !answers.is_blocked(claim))
        };
        requests[..taken].iter().take_while(is_granted).count()
    }

    /// The acquired lock stays. Returns the claim that the caller must withdraw in the end.
    pub fn keep(mut self) -> Option<u64> {
        self.is_kept = true;
        self.announce(|claim| claim.phase = Phase::Granted);
        self.claim
    }

    async fn attempt(&self) -> Attempt {
        let (locks, TableWait { table, owner, mode }) = (&self.manager.table_locks, self.wait);
        if self.take_here() {
            let Some(claim) = self.claim else { return Attempt::Taken };
            let answers = self.manager.announce_claims().await;
            if !answers.is_blocked(claim) {
                return if answers.is_incomplete { Attempt::Unanswered } else { Attempt::Taken };
            }
            locks.with_table(table, |table| table.release(owner, mode));
        }
        self.announce(|claim| claim.phase = Phase::Queued);
        Attempt::Blocked
    }

    /// Takes the table on this node, if it is free. The next announcement then takes it on the others.
    fn take_here(&self) -> bool {
        let (locks, TableWait { table, owner, mode }) = (&self.manager.table_locks, self.wait);
        let is_taken = locks.with_table(table, |table| table.take(owner, mode));
        if let Some(claim) = self.claim.filter(|_| is_taken) {
            locks.own.lock().update(claim, |claim| claim.phase = Phase::Taking);
        }
        is_taken
    }

    async fn until_free(&self) {
        let TableWait { table, owner, mode } = self.wait;
        let mut pause = POLL_INTERVAL_MIN;
        loop {
            while !self.manager.table_locks.with_table(table, |table| table.is_free(owner, mode)) {
                self.free.notified().await;
            }
            let Some(claim) = self.claim else { return };
            if !self.manager.announce_claims().await.is_blocked(claim) {
                return;
            }
            sleep(pause).await;
            pause = POLL_INTERVAL_MAX.min(pause * 2);
        }
    }

    /// Returns when this request is the victim of a deadlock.
    async fn search_cycles(&self, core: &dyn Client) -> SqlError {
        let (manager, mut pause) = (self.manager, SEARCH_INTERVAL_MIN);
        loop {
            sleep(pause).await;
            pause = SEARCH_INTERVAL_MAX.min(pause * 2);
            let (waits, rows) = tokio::join!(manager.wait_list_of_all(), manager.kv.lock_waits());
            let rows = rows.inspect_err(|error| tracing::debug!(target: "sql::locks::table_request", %error, "row waits are not known"));
            match waits.examine(self.wait, &rows.unwrap_or_default()) {
                Finding::Nothing => {}
                Finding::BehindItself => self.go_first(),
                // The nodes answered at different moments. Waits that are in two lists existed together.
                Finding::Deadlock(cycle) => {
                    if manager.wait_list_of_all().await.has(&cycle) {
                        return manager.deadlock(self.wait, cycle.holder(), core);
                    }
                }
            }
        }
    }

    fn go_first(&self) {
        let TableWait { table, owner, mode } = self.wait;
        let rank = front_rank(cluster_micros());
        let waiter = Waiter { owner, mode, rank, since: self.since, free: Some(self.free.clone()) };
        self.manager.table_locks.with_table(table, |table| table.enqueue(waiter));
        self.announce(|claim| claim.rank = rank);
        self.free.notify_one();
    }

    /// Changes the claim, and tells the other nodes in the background.
    fn announce(&self, change: impl FnOnce(&mut Claim)) {
        if let Some(claim) = self.claim {
            self.manager.table_locks.own.lock().update(claim, change);
            self.manager.table_locks.peers.announce_soon();
        }
    }
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        let (locks, TableWait { table, owner, mode }) = (&self.manager.table_locks, self.wait);
        locks.with_table(table, |table| {
            table.dequeue(owner, mode);
            if !self.is_kept {
                table.release(owner, mode);
            }
        });
        if let Some(claim) = self.claim.filter(|_| !self.is_kept) {
            locks.withdraw(claim);
        }
    }
}
