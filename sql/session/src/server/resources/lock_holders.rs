//! Finds the sessions whose locks others wait for, so that weights never hold them back.
//!
//! Row and advisory locks are awaited at the leaders of their ranges, which report to the deadlock detector. Table locks are awaited on
//! each node. This node asks for both while any of its sessions is held back or exempt. A lost answer only leaves a holder to its turns.

use crate::server::Server;
use crate::server::peers::Question;
use core_domain::services::Tracker;
use locks::LocalSessions;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sql_base::resources::Consumer;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(50);
/// While no weight is set.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const DETECTOR_TIMEOUT: Duration = Duration::from_secs(1);

/// The parts of distributed queries that run here, each with its coordinator's transaction.
#[derive(Default)]
pub(crate) struct Workers(Mutex<Vec<(Weak<Consumer>, u64)>>);

impl Workers {
    pub fn add(&self, consumer: &Arc<Consumer>, txn: u64) {
        let mut all = self.0.lock();
        all.retain(|(consumer, _)| consumer.strong_count() > 0);
        all.push((Arc::downgrade(consumer), txn));
    }
}

/// The waits that only one node knows.
#[derive(Serialize, Deserialize)]
pub(crate) struct TableBlockers {
    /// The transactions that waiters for table locks wait for.
    blockers: Vec<u64>,
    /// Pairs of a session's running transaction and the one that holds its advisory locks.
    links: Vec<(u64, u64)>,
}

impl Server {
    pub(crate) fn table_blockers(&self) -> TableBlockers {
        let waits = self.locks.table_waits().into_iter();
        let blockers = waits.flat_map(|(wait, _)| wait.holders.into_iter().chain(wait.ahead));
        let links = self.sessions.advisory_links().into_iter().map(|(a, b)| (a.0, b.0));
        TableBlockers { blockers: blockers.collect(), links: links.collect() }
    }
}

pub(super) async fn follow(server: Weak<Server>, tracker: Tracker) {
    let mut interval = IDLE_INTERVAL;
    loop {
        tokio::time::sleep(interval).await;
        let Some(server) = server.upgrade() else { return };
        if !server.shared.resources.is_weighted() {
            interval = IDLE_INTERVAL;
            continue;
        }
        interval = INTERVAL;
        if consumers(&server).any(|(own, _)| own.is_held_back() || own.is_awaited()) {
            let awaited = tracker.long_step(Box::pin(awaited_transactions(&server))).await;
            for (consumer, txns) in consumers(&server) {
                consumer.set_awaited(txns.iter().any(|txn| awaited.contains(txn)));
            }
        }
    }
}

/// Each with the transactions by which it may hold locks.
fn consumers(server: &Server) -> impl Iterator<Item = (Arc<Consumer>, [u64; 3])> + use<> {
    let sessions = server.sessions().into_iter().map(|core| {
        let [running, assigned] =
            [&core.txn_id, &core.assigned_id].map(|id| id.load(Ordering::Relaxed));
        (core.consumer.clone(), [running, assigned, core.advisory.holder().map_or(0, |txn| txn.0)])
    });
    let workers = server.workers.0.lock().clone().into_iter();
    sessions.chain(workers.filter_map(|(consumer, txn)| Some((consumer.upgrade()?, [txn; 3]))))
}

async fn awaited_transactions(server: &Server) -> BTreeSet<u64> {
    let (at_leaders, mut of_nodes) = tokio::join!(
        tokio::time::timeout(DETECTOR_TIMEOUT, server.kv.lock_waits()),
        server.ask_heard::<TableBlockers>(&Question::TableBlockers),
    );
    of_nodes.push(server.table_blockers());
    let at_leaders = at_leaders.ok().and_then(Result::ok).unwrap_or_default();
    let mut awaited =
        BTreeSet::from_iter(at_leaders.iter().flat_map(|wait| &wait.blockers).map(|txn| txn.0));
    awaited.extend(of_nodes.iter().flat_map(|node| &node.blockers));
    for (one, other) in of_nodes.iter().flat_map(|node| &node.links) {
        if awaited.contains(one) {
            awaited.insert(*other);
        }
    }
    awaited.remove(&0);
    awaited
}
