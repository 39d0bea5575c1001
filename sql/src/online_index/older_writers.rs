//! Makes sure that no transaction commits any more under an index's previous state. A new replication slot needs the same
//! for its whole database.
//!
//! A transaction that gets its id after a step learns of the step with that id. Each node reports the older ones:
//!
//! ```text
//! holds the table to write or lock rows   the job waits for its end
//! does not                                exempt: it will take the table's lock before it checks its plan
//! its node does not answer                after a few seconds, a cutoff makes its commit fail
//! is prepared                             the job waits for its end, after the cutoff
//! ```
//!
//! Only the last two are needed for correctness. Waiting and exempting spare transactions its 40001.

use super::dropped;
use catalog::{Catalog, Oid};
use core_domain::services::Blocker;
use core_domain::{Cutoff, Key, NodeState, Span, Timestamp, TxnId};
use jobs::{Goal, IndexTask, Run};
use locks::prepared;
use session::server::open_transactions::OpenTransactions;
use session::server::peers::Question;
use session::{Server, SessionCore};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// After so long without a heartbeat, leaders roll a node's transactions back anyway.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// What the reports have shown so far.
struct Wait {
    before: Timestamp,
    catalog_version: u64,
    exempt: BTreeSet<u64>,
    /// Since when these nodes have sent no report under the new catalog.
    silent: HashMap<u64, Instant>,
}

/// Tells the deadlock detector whom the statement waits for, until it is dropped. A migration tool holds an advisory
/// lock meanwhile, which one of those transactions may want.
struct ShownWaits<'a> {
    server: &'a Server,
    index: Oid,
}

impl ShownWaits<'_> {
    fn set(&self, waiter: Option<TxnId>, writers: &[u64]) {
        let waits = writers.iter().filter_map(|writer| Some((waiter?, TxnId(*writer))));
        self.server.locks.set_job_waits(self.index, waits.collect());
    }
}

impl Drop for ShownWaits<'_> {
    fn drop(&mut self) {
        self.server.locks.clear_job_waits(self.index);
    }
}

/// Returns once every transaction that may not know `catalog` has ended, or cannot commit in the index's table.
///
/// # Errors
/// 55P03 after the task's lock timeout.
pub(super) async fn end(task: &IndexTask, catalog: &Catalog, run: &Run<Server>) -> SqlResult<()> {
    let server = &*run.server;
    let (table, index) = catalog.index(task.index).ok_or_else(|| dropped(task))?;
    let (before, began) = (server.kv.now().await?, Instant::now());
    let mut wait = Wait {
        before,
        catalog_version: catalog.version(),
        exempt: BTreeSet::new(),
        silent: HashMap::new(),
    };
    let shown = ShownWaits { server, index: task.index };
    loop {
        let question = Question::OpenTransactions { table: table.oid };
        let (writers, is_heard) =
            wait.poll(server, &question, || server.open_transactions(table.oid)).await;
        shown.set(task.advisory_holder, &writers);
        if let Some(txn) = writers.first() {
            run.tracker.blocked_by(Blocker::Transaction(TxnId(*txn)));
        }
        match writers.first() {
            None if is_heard => break,
            Some(txn) if task.lock_timeout.is_some_and(|limit| began.elapsed() > limit) => {
                let detail =
                    format!("Transaction {txn} is still open, and uses table \"{}\".", table.name);
                return Err(SqlError::new(
                    sqlstate::LOCK_NOT_AVAILABLE,
                    "canceling statement due to lock timeout",
                )
                .with_detail(detail));
            }
            None | Some(_) => {}
        }
    }
    // A transaction that deletes a parent looks for children in the index, without writing to its table.
    let parents = table.foreign_keys().filter(|_| task.goal == Goal::Drop);
    let parents = parents.filter_map(|(_, key)| catalog.table(key.referenced_table));
    let tables: BTreeSet<_> = parents.chain([table]).map(|table| table.id).collect();
    let spans = tables.into_iter().map(|id| Span::prefix(Key::table_prefix(id))).collect();
    let exempt = wait.exempt.into_iter().map(TxnId).collect();
    let abandoned =
        (task.goal == Goal::Drop).then(|| Span::prefix(Key::index_prefix(table.id, index.id)));
    server.kv.cut_off(&Cutoff { before, exempt, spans, abandoned }).await?;
    // The cutoff has ended the older transactions that were not prepared by then.
    prepared::outwait_writers(&*server.kv, table.oid, before, task.lock_timeout, &run.tracker).await
}

/// Returns once every transaction that has an id by now has ended, or cannot commit in the database of the session `core`.
/// `group` is the table group of that database.
pub(crate) async fn end_in_database(
    server: &Server,
    core: &SessionCore,
    group: u32,
) -> SqlResult<()> {
    let (before, database, asker) = (server.kv.now().await?, core.database_oid, core.pid);
    let mut wait =
        Wait { before, catalog_version: 0, exempt: BTreeSet::new(), silent: HashMap::new() };
    let question = Question::OpenInDatabase { database, asker };
    loop {
        let (writers, is_heard) =
            wait.poll(server, &question, || server.open_in_database(database, asker)).await;
        if writers.is_empty() && is_heard {
            break;
        }
    }
    let spans = vec![Span::new(Key::group_start(group), Key::group_start(group + 1))];
    server.kv.cut_off(&Cutoff { before, exempt: Vec::new(), spans, abandoned: None }).await?;
    prepared::until_none(&*server.kv, |own| own.database == database && own.txn.0 < before.0).await
}

impl Wait {
    /// Asks all nodes once, and returns what [`note`](Self::note) does.
    async fn poll(
        &mut self,
        server: &Server,
        question: &Question,
        own_report: impl FnOnce() -> OpenTransactions,
    ) -> (Vec<u64>, bool) {
        // Also before the first question: a session needs a moment to publish an id that it has just got.
        tokio::time::sleep(POLL_INTERVAL).await;
        let (mut reports, unheard) = server.ask_all(question).await;
        reports.push(own_report());
        let (mut silent, nodes) = (unheard.nodes(), server.config.cluster_view.nodes());
        silent.retain(|id| {
            !nodes.iter().any(|node| node.id == *id && node.state == NodeState::Dead.to_string())
        });
        self.note(&reports, silent, Instant::now())
    }

    /// Returns the transactions to wait for, and whether every node has reported or been given up.
    fn note(
        &mut self,
        reports: &[OpenTransactions],
        mut silent: Vec<u64>,
        now: Instant,
    ) -> (Vec<u64>, bool) {
        let mut writers = Vec::new();
        for report in reports {
            if report.catalog_version < self.catalog_version {
                silent.push(report.node);
                continue;
            }
            // A virtual id is above every timestamp.
            let before = self.before.0;
            self.exempt.extend(report.others.iter().filter(|txn| **txn < before));
            writers.extend(
                report.holders.iter().filter(|txn| **txn < before && !self.exempt.contains(txn)),
            );
        }
        let since = |node: u64| (node, self.silent.get(&node).copied().unwrap_or(now));
        self.silent = silent.into_iter().map(since).collect();
        (writers, self.silent.values().all(|since| now - *since >= SILENCE_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_knows_the_step_can_exempt_its_transactions() {
        let mut wait = Wait {
            before: Timestamp(100),
            catalog_version: 7,
            exempt: BTreeSet::new(),
            silent: HashMap::new(),
        };
        let report = |catalog_version, holders: &[u64], others: &[u64]| {
            [OpenTransactions {
                node: 1,
                catalog_version,
                holders: holders.to_vec(),
                others: others.to_vec(),
            }]
        };
        let now = Instant::now();
        assert_eq!(wait.note(&report(6, &[], &[10, 20]), vec![], now), (vec![], false));
        assert_eq!(wait.note(&report(7, &[10, 101], &[20]), vec![], now), (vec![10], true));
        assert_eq!(wait.note(&report(7, &[20], &[]), vec![2], now), (vec![], false));
        assert_eq!(wait.note(&report(7, &[20], &[]), vec![2], now + SILENCE_MAX), (vec![], true));
        assert_eq!(wait.exempt, BTreeSet::from([20]));
    }
}
