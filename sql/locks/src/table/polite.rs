//! A wait for the strong locks of a schema change that does not stop its tables.
//!
//! ```text
//! a turn: new requests queue behind it ─▶ it yields: weak requests pass ─▶ the holders of that moment have ended ─▶ a longer turn
//! ```
//!
//! Short transactions drain within the first turn. A long one costs the others one turn, however long it stays open. Turns grow, so
//! overlapping long transactions cannot starve the change.

use super::LockManager;
use super::queue::TableWait;
use super::request::Request;
use crate::client::Client;
use crate::prepared;
use core_domain::TxnId;
use core_domain::services::{Blocker, Tracker};
use sql_base::limits::Limits;
use sql_error::SqlResult;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const FIRST_TURN: Duration = Duration::from_millis(250);
/// Between two looks at the holders, and so the least time for which a request yields.
const YIELD_INTERVAL: Duration = Duration::from_millis(250);

/// Locks that a transaction does not hold yet.
pub struct Wanted {
    pub(super) manager: Arc<LockManager>,
    /// Each with whether other nodes must grant it.
    pub(super) locks: Vec<(TableWait, bool)>,
    pub(super) is_waited_for: bool,
}

/// They are released when this is dropped, unless [`TableGuards::keep_all`](crate::TableGuards::keep_all) takes it.
pub struct Acquired(pub(super) Vec<Request>);

impl Wanted {
    /// `tracker` learns which transaction is in the way.
    ///
    /// # Errors
    /// What `limits` say; 40P01.
    pub async fn acquire(
        &self,
        core: &dyn Client,
        limits: Limits,
        tracker: Option<&Tracker>,
    ) -> SqlResult<Acquired> {
        self.manager.table_locks.peers.await_learning(core, limits).await?;
        let shared = self.locks.iter().filter(|(_, needs_claim)| *needs_claim);
        let shared = Vec::from_iter(shared.map(|(wait, _)| (wait.table, wait.mode)));
        prepared::outwait_ahead(&*self.manager.kv, &shared, (core, limits), tracker).await?;
        let request = |&(wait, needs_claim): &_| Request::new(&self.manager, wait, needs_claim);
        let requests: Vec<Request> = self.locks.iter().map(request).collect();
        let turns = self.take_turns(&requests, tracker);
        Request::acquire(&requests, (core, limits), self.is_waited_for, turns).await?;
        Ok(Acquired(requests))
    }

    async fn take_turns(&self, requests: &[Request], tracker: Option<&Tracker>) -> Infallible {
        let (owner, mut turn) = (requests.first().map_or(0, |own| own.wait.owner), FIRST_TURN);
        let holders = || async { self.manager.wait_list_of_all().await.holders_against(owner) };
        loop {
            sleep(turn).await;
            requests.iter().for_each(|request| request.set_yielding(true));
            let mut awaited = holders().await;
            if !awaited.is_empty() {
                turn += turn / 2;
            }
            loop {
                if let Some((tracker, txn)) = tracker.zip(awaited.first()) {
                    tracker.blocked_by(Blocker::Transaction(TxnId(*txn)));
                }
                sleep(YIELD_INTERVAL).await;
                awaited = &awaited & &holders().await;
                if awaited.is_empty() {
                    break;
                }
            }
            requests.iter().for_each(|request| request.set_yielding(false));
        }
    }
}
