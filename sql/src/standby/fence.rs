//! Stops a primary's writes for good, so that a successor can take its place.
//!
//! ```text
//! commit Fencing ─▶ is any work unfinished? ─ no ─▶ commit Fenced ─▶ tell the successor
//!                            └─ yes ─▶ commit Primary, and fail
//! ```
//!
//! The gate closes with the first commit, so no such work can begin after the check. A caller that dies in between leaves
//! the cluster read-only, and the next one starts over.

use super::batch::Records;
use super::state::State;
use super::{overtaken, refusal};
use catalog::conflict::has_strategy;
use core_domain::{Timestamp, prepared};
use jobs::{Task, store};
use session::Server;
use sql_base::records;
use sql_error::SqlResult;

/// Returns a timestamp above the last commit of data.
///
/// # Errors
/// 55000 if work is unfinished, and the cluster is writable again; or if it is a standby, or fenced for another successor.
pub(super) async fn fence(server: &Server, successor: &str) -> SqlResult<Timestamp> {
    // So that the usual refusals interrupt no writer.
    if matches!(State::read(server).await?, State::Primary(_)) {
        expect_no_edges(server).await?;
        expect_no_unfinished_work(server).await?;
    }
    let txn = records::begin(&*server.kv).await?;
    let origin = match State::lock(&*txn).await? {
        State::Primary(origin) | State::Fencing { origin, .. } => origin,
        State::Fenced { successor: own, at } if own == successor => return Ok(at),
        State::Fenced { .. } => return Err(refusal("the primary is fenced for another standby")),
        State::Standby(_) => return Err(refusal("the primary is itself a standby")),
    };
    let attempt = txn.id().0;
    let fencing = State::Fencing { attempt, origin: origin.clone() };
    let (pending, unheard) = fencing.commit_role(server, &*txn, Records::new()).await?;
    let checked = match expect_no_unfinished_work(server).await {
        Ok(()) => expect_no_provisional_writes(server, pending, &unheard).await,
        Err(error) => Err(error),
    };
    let txn = records::begin(&*server.kv).await?;
    let state = State::lock(&*txn).await?;
    if !matches!(state, State::Fencing { attempt: own, .. } if own == attempt) {
        return Err(overtaken());
    }
    if let Err(error) = checked {
        State::Primary(origin).commit_role(server, &*txn, Records::new()).await?;
        return Err(error);
    }
    let at = server.kv.now().await?;
    State::Fenced { successor: successor.to_owned(), at }.commit(&*txn).await?;
    Ok(at)
}

/// None of this is copied, so the successor could not finish it.
pub(super) async fn expect_no_unfinished_work(server: &Server) -> SqlResult<()> {
    let txn = records::begin_reading(&*server.kv).await?;
    if !records::scan(&*txn, prepared::names_span()).await?.is_empty() {
        return Err(refusal("the old primary has prepared transactions: see pg_prepared_xacts"));
    }
    if !server.services.subscriptions.get()?.list(&*txn).await?.is_empty() {
        return Err(refusal("the old primary has subscriptions: drop them first"));
    }
    for job in store::active(&*txn).await? {
        match job.task {
            Task::Restore(_) | Task::Index(_) | Task::Change(_) => {
                let id = job.id;
                return Err(refusal(format!("the old primary runs job {id}: wait, or cancel it")));
            }
            Task::Backup(_) | Task::Expiry(_) | Task::Subscription(_) | Task::Standby(_) => {}
        }
    }
    Ok(())
}

/// An edge node may have provisional writes that no other node knows of, and does not follow the switch.
async fn expect_no_edges(server: &Server) -> SqlResult<()> {
    let Some(node) = server.edge_ids().await?.first().copied() else { return Ok(()) };
    Err(refusal(format!(
        "the old primary has edge node {node}: let it deliver its writes, and call shanghai.remove_edge"
    )))
}

async fn expect_no_provisional_writes(
    server: &Server,
    pending: usize,
    unheard: &[u64],
) -> SqlResult<()> {
    expect_no_edges(server).await?;
    if pending > 0 {
        return Err(refusal(
            "the old primary has provisional writes that are not merged: pause their writers",
        ));
    }
    let Some(node) = unheard.first() else { return Ok(()) };
    let catalog = server.catalog.refresh().await?;
    if catalog.tables().any(|table| has_strategy(table, &catalog)) {
        return Err(refusal(format!(
            "node {node} of the old primary does not answer, and may have provisional writes"
        )));
    }
    Ok(())
}
