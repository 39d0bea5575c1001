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
use super::peers::Answers;
use super::queue::{TableWait, Waiter, front_rank};
use crate::client::Client;
use core_domain::time::cluster_micros;
use sql_base::limits::Limits;
use sql_error::{SqlError, SqlResult};
use std::convert::Infallible;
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
pub(super) struct Request {
    manager: Arc<LockManager>,
    pub wait: TableWait,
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

impl Request {
    pub fn new(manager: &Arc<LockManager>, wait: TableWait, needs_claim: bool) -> Self {
        let (locks, TableWait { table, owner, mode }) = (&manager.table_locks, wait);
        let (since, free) = (cluster_micros(), Arc::new(Notify::new()));
        let rank = locks.with_table(table, |table| {
            let (rank, free) = (table.rank_for(owner, since), Some(free.clone()));
            table.enqueue(Waiter { owner, mode, rank, is_yielding: false, since, free });
            rank
        });
        let claim = Claim { lock: wait, phase: Phase::Queued, rank, since };
        let claim = needs_claim.then(|| locks.own.lock().add(claim));
        Self { manager: manager.clone(), wait, since, free, claim, is_kept: false }
    }

    /// Takes all `requests` of one transaction at once: while it waits for one, it holds none. `beside` runs during the wait.
    /// `is_waited_for`: the transaction holds something, so it can be part of a cycle.
    ///
    /// # Errors
    /// What `limits` say; 40P01.
    pub async fn acquire(
        requests: &[Self],
        (core, limits): (&dyn Client, Limits),
        is_waited_for: bool,
        beside: impl Future<Output = Infallible>,
    ) -> SqlResult<()> {
        let Some(Self { manager, wait: TableWait { owner, .. }, .. }) = requests.first() else {
            return Ok(());
        };
        // One round trip is no wait for a lock, however short `lock_timeout` is.
        let mut attempt = tokio::select! {
            biased;
            attempt = Self::attempt(requests) => attempt,
            error = core.limit_reached(limits) => return Err(error),
        };
        if attempt == Attempt::Taken {
            return Ok(());
        }
        if is_waited_for {
            let waits = manager.wait_list();
            let closes_cycle = |wait| Some((wait, waits.cycle_closed_by(wait)?));
            if let Some((wait, cycle)) = waits.waits_of(*owner).into_iter().find_map(closes_cycle) {
                return Err(manager.deadlock(wait, cycle.holder(), core));
            }
        }
        let _span = telemetry::trace::span("table lock wait");
        let _timer = manager.wait_seconds.start_timer();
        let acquired = async {
            while attempt != Attempt::Taken {
                match attempt {
                    Attempt::Blocked => Self::until_free(requests).await,
                    Attempt::Taken | Attempt::Unanswered => sleep(POLL_INTERVAL_MAX).await,
                }
                attempt = Self::attempt(requests).await;
            }
        };
        tokio::select! {
            biased;
            () = acquired => Ok(()),
            error = core.lock_limit_reached(limits) => Err(error),
            error = Self::search_cycles(requests, core), if is_waited_for => Err(error),
            never = beside => match never {},
        }
    }

    /// Returns false if another transaction is in the way.
    ///
    /// # Errors
    /// `limits` have ended the statement.
    pub async fn try_acquire(&self, core: &dyn Client, limits: Limits) -> SqlResult<bool> {
        let answered = async {
            loop {
                match Self::attempt(std::slice::from_ref(self)).await {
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

    /// Whether weak requests may pass it while it waits.
    pub fn set_yielding(&self, is_yielding: bool) {
        let TableWait { table, owner, mode } = self.wait;
        self.manager
            .table_locks
            .with_table(table, |table| table.set_yielding(owner, mode, is_yielding));
        self.announce(|claim| claim.set_yielding(is_yielding));
    }

    async fn attempt(requests: &[Self]) -> Attempt {
        if requests.iter().all(Self::take_here) {
            let Some(answers) = Self::ask_other_nodes(requests).await else {
                return Attempt::Taken;
            };
            if !requests.iter().any(|request| request.is_blocked(&answers)) {
                return if answers.is_incomplete { Attempt::Unanswered } else { Attempt::Taken };
            }
        }
        for request in requests {
            let TableWait { table, owner, mode } = request.wait;
            request.manager.table_locks.with_table(table, |table| table.release(owner, mode));
            request.announce(|claim| claim.phase = Phase::Queued);
        }
        Attempt::Blocked
    }

    /// `None` if they need not grant any of `requests`.
    async fn ask_other_nodes(requests: &[Self]) -> Option<Answers> {
        let claiming = requests.iter().find(|request| request.claim.is_some())?;
        Some(claiming.manager.announce_claims().await)
    }

    fn is_blocked(&self, answers: &Answers) -> bool {
        self.claim.is_some_and(|claim| answers.is_blocked(claim))
    }

    fn is_free_here(&self) -> bool {
        let TableWait { table, owner, mode } = self.wait;
        self.manager.table_locks.with_table(table, |table| table.is_free(owner, mode))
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

    async fn until_free(requests: &[Self]) {
        let mut pause = POLL_INTERVAL_MIN;
        loop {
            while let Some(blocked) = requests.iter().find(|request| !request.is_free_here()) {
                blocked.free.notified().await;
            }
            let Some(answers) = Self::ask_other_nodes(requests).await else { return };
            if !requests.iter().any(|request| request.is_blocked(&answers)) {
                return;
            }
            sleep(pause).await;
            pause = POLL_INTERVAL_MAX.min(pause * 2);
        }
    }

    /// Returns when the transaction is the victim of a deadlock. `requests` must not be empty.
    async fn search_cycles(requests: &[Self], core: &dyn Client) -> SqlError {
        let (manager, mut pause) = (&requests[0].manager, SEARCH_INTERVAL_MIN);
        loop {
            sleep(pause).await;
            pause = SEARCH_INTERVAL_MAX.min(pause * 2);
            let (waits, rows) = tokio::join!(manager.wait_list_of_all(), manager.kv.lock_waits());
            let rows = rows.inspect_err(|error| tracing::debug!(target: "sql::locks::table_request", %error, "row waits are not known"));
            let (rows, blocked) =
                (rows.unwrap_or_default(), waits.waits_of(requests[0].wait.owner));
            for request in requests.iter().filter(|request| blocked.contains(&request.wait)) {
                match waits.examine(request.wait, &rows) {
                    Finding::Nothing => {}
                    Finding::BehindItself => request.go_first(),
                    // The nodes answered at different moments. Waits that are in two lists existed together.
                    Finding::Deadlock(cycle) => {
                        if manager.wait_list_of_all().await.has(&cycle) {
                            return manager.deadlock(request.wait, cycle.holder(), core);
                        }
                    }
                }
            }
        }
    }

    fn go_first(&self) {
        let TableWait { table, owner, mode } = self.wait;
        let rank = front_rank(cluster_micros());
        let (since, free) = (self.since, Some(self.free.clone()));
        let waiter = Waiter { owner, mode, rank, is_yielding: false, since, free };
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

impl Drop for Request {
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
