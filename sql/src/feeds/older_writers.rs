//! Makes sure that no transaction commits any more that has begun before a new replication slot, and so may not write to its log.
//!
//! ```text
//! it writes or locks rows in the database   the slot waits for its end
//! its node does not answer                  after a few seconds, a cutoff makes its commit fail
//! it is prepared                            the slot waits for its end, after the cutoff
//! ```
//!
//! Only the last two are needed for correctness. Waiting spares transactions their 40001.

use core_domain::{Cutoff, Key, NodeState, Span};
use locks::prepared;
use session::server::open_transactions::OpenTransactions;
use session::server::peers::Question;
use session::{Server, SessionCore};
use sql_error::SqlResult;
use std::collections::HashMap;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// After so long without a heartbeat, leaders roll a node's transactions back anyway.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Returns once every transaction that has an id by now has ended, or cannot commit in the database of the session `core`.
/// `group` is the table group of that database.
pub(super) async fn end_in_database(
    server: &Server,
    core: &SessionCore,
    group: u32,
) -> SqlResult<()> {
    let (before, database, asker) = (server.kv.now().await?, core.database_oid, core.pid);
    let (question, mut silent_since) =
        (Question::OpenInDatabase { database, asker }, HashMap::new());
    loop {
        // Also before the first question: a session needs a moment to publish an id that it has just got.
        tokio::time::sleep(POLL_INTERVAL).await;
        let (mut reports, unheard) = server.ask_all::<OpenTransactions>(&question).await;
        reports.push(server.open_in_database(database, asker));
        let (nodes, now) = (server.config.cluster_view.nodes(), Instant::now());
        let is_dead = |id: &u64| {
            nodes.iter().any(|node| node.id == *id && node.state == NodeState::Dead.to_string())
        };
        let since = |node: u64| (node, silent_since.get(&node).copied().unwrap_or(now));
        silent_since = unheard.nodes().into_iter().filter(|id| !is_dead(id)).map(since).collect();
        // A virtual id is above every timestamp.
        if reports.iter().flat_map(|report| &report.holders).all(|txn| *txn >= before.0)
            && silent_since.values().all(|since| now - *since >= SILENCE_MAX)
        {
            break;
        }
    }
    let spans = vec![Span::new(Key::group_start(group), Key::group_start(group + 1))];
    server.kv.cut_off(&Cutoff { before, exempt: Vec::new(), spans, abandoned: None }).await?;
    prepared::until_none(&*server.kv, |own| own.database == database && own.txn.0 < before.0).await
}
