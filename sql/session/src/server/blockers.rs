//! Finds what blocks background work: the class of an error, or the holder of a lock.
//!
//! A service names the sessions and transactions that work for it. While it is stalled, this node looks them up once a second in
//! the data behind `pg_locks`. Work that goes on costs no request.

use super::Server;
use super::lock_view::Locks;
use crate::session_core::SessionCore;
use core_domain::KvTransaction;
use core_domain::services::{Blocker, Tracker};
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Waiters(Mutex<Vec<(Waiter, Tracker)>>);

#[derive(Clone)]
enum Waiter {
    Session(Weak<SessionCore>),
    Transaction(Weak<dyn KvTransaction>),
}

impl Waiters {
    /// `tracker` names the holders of the locks that `session` waits for.
    pub fn add_session(&self, core: &Arc<SessionCore>, tracker: &Tracker) {
        self.0.lock().push((Waiter::Session(Arc::downgrade(core)), tracker.clone()));
    }

    pub fn add_transaction(&self, txn: &Arc<dyn KvTransaction>, tracker: &Tracker) {
        self.0.lock().push((Waiter::Transaction(Arc::downgrade(txn)), tracker.clone()));
    }

    /// Also forgets those that have ended.
    fn stalled(&self) -> Vec<(Waiter, Tracker)> {
        let mut all = self.0.lock();
        all.retain(|(waiter, _)| match waiter {
            Waiter::Session(core) => core.strong_count() > 0,
            Waiter::Transaction(txn) => txn.strong_count() > 0,
        });
        let is_stalled =
            |tracker: &Tracker| tracker.waiting().is_some_and(|it| it.stalled >= INTERVAL);
        all.iter().filter(|(_, tracker)| is_stalled(tracker)).cloned().collect()
    }
}

impl Waiter {
    fn blocker(&self, locks: &Locks) -> Option<Blocker> {
        match self {
            Self::Session(core) => locks.blocker_of_session(core.upgrade()?.pid),
            Self::Transaction(txn) => locks.blocker_of(txn.upgrade()?.id().0),
        }
    }
}

impl Server {
    pub(super) fn find_lock_holders(self: &Arc<Self>) {
        if tokio::runtime::Handle::try_current().is_ok() {
            self.background_tasks.lock().spawn(follow(Arc::downgrade(self)));
        }
    }
}

async fn follow(server: Weak<Server>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(server) = server.upgrade() else { return };
        if server.background_waiters.stalled().is_empty() {
            continue;
        }
        let Ok((locks, _)) = Locks::of_cluster(&server).await else { continue };
        for (waiter, tracker) in server.background_waiters.stalled() {
            if let Some(blocker) = waiter.blocker(&locks) {
                tracker.blocked_by(blocker);
            }
        }
    }
}
