//! The job of a standby.
//!
//! ```text
//! first copy   many transactions   the rows at one moment, which no descriptor names yet
//!              one transaction     the catalog and the sequences of that moment
//! interval     one transaction     the newest version of each key that has changed, and the new position
//! ```
//!
//! Each transaction commits only if the position is still the one that it began with. So a node that has lost the job, or
//! a switch beside it, applies nothing twice.

use super::batch::Batch;
use super::protocol::{Interval, Link, Pages, Request};
use super::rejoin;
use super::state::{Following, Identity, Moment, Position, State};
use crate::backups::tables_without;
use async_trait::async_trait;
use catalog::large_objects::Storage;
use core_domain::dropped::{dropped_rows, kept_rows};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::services::{ToBlocker, Tracker};
use core_domain::standby::data_spans;
use core_domain::{Key, Span};
use jobs::{JobKind, Run, StandbyTask};
use session::Server;
use sql_base::records;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(400);
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// After a failure, at most about so much of the first copy is fetched again.
const COPY_BATCH_BYTES: usize = 256 << 20;

pub(crate) struct StandbyJob;

#[async_trait]
impl JobKind<Server, StandbyTask> for StandbyJob {
    async fn carry_out(&self, _: StandbyTask, run: &Arc<Run<Server>>) -> SqlResult<()> {
        // The first attempt after a failure is prompt and hurried, because another node of the primary can probably answer.
        let (server, mut link, mut failures) = (&*run.server, None, 0_u64);
        loop {
            let following = match State::read(server).await {
                Ok(State::Standby(following)) if following.job == run.id => following,
                Ok(_) => break,
                // Other jobs fail after some minutes without a quorum. This one must outlast any outage.
                Err(error) => {
                    run.tracker.end_attempt(Some(error.to_blocker()));
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue;
                }
            };
            let outcome =
                run.tracker.attempt(round(run, &mut link, &following, failures <= 1)).await;
            failures = if outcome.is_ok() { 0 } else { failures + 1 };
            match outcome {
                Ok(true) => tokio::time::sleep(INTERVAL).await,
                Ok(false) => {}
                Err(error) => {
                    link = None;
                    if let Err(error) = note_failure(server, &following, &error).await {
                        tracing::debug!(target: "sql::standby", %error, "failed to record a failure");
                    }
                    if failures > 1 {
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                }
            }
        }
        let txn = records::begin(&*server.kv).await?;
        run.succeed(&*txn, run.lock(&*txn).await?).await?;
        txn.commit().await?;
        Ok(())
    }
}

/// Commits one transaction of the primary's changes, if any are due. Returns whether the standby has caught up.
///
/// # Errors
/// 40001 if the position has moved meanwhile; 72000 if the standby is lost.
pub(super) async fn step(
    server: &Server,
    link: &mut Link,
    following: &Following,
    tracker: &Tracker,
) -> SqlResult<bool> {
    if following.recovery != Identity::of(server).recovery {
        return Err(super::lost("it was recovered from a lost majority"));
    }
    // UNDROP needs the history of the catalog, which a standby does not record.
    let kv = &*server.kv;
    while ddl::undo::release_due(kv, &*records::begin_reading(kv).await?, Duration::ZERO).await? {}
    match &following.position {
        Position::Applied(at) => apply_interval(server, link, following, *at, tracker).await,
        Position::Copying { at, from } => {
            copy(server, link, following, *at, from, tracker).await.map(|()| false)
        }
        Position::Rewinding { to, then } => {
            rejoin::rewind(server, following, *to, *then, tracker).await.map(|()| false)
        }
    }
}

async fn round(
    run: &Run<Server>,
    link: &mut Option<Link>,
    following: &Following,
    is_hurried: bool,
) -> SqlResult<bool> {
    let mut open = match link.take() {
        Some(open) => open,
        None => connect(&run.server, following, is_hurried).await?,
    };
    let has_caught_up = step(&run.server, &mut open, following, &run.tracker).await?;
    *link = Some(open);
    Ok(has_caught_up)
}

pub(super) async fn connect(
    server: &Server,
    following: &Following,
    is_hurried: bool,
) -> SqlResult<Link> {
    let primary = Some(following.primary.clone());
    Link::connect(server, &following.connection.0, primary, is_hurried).await
}

async fn apply_interval(
    server: &Server,
    link: &mut Link,
    following: &Following,
    after: Moment,
    tracker: &Tracker,
) -> SqlResult<bool> {
    let Interval { end, is_last, dropped } =
        link.call(Request::Next { after: after.at, delay: following.delay }).await?;
    if end.at <= after.at {
        return Ok(true);
    }
    let mut from = following.clone();
    if is_planted(PlantedBug::StandbysSplitIntervals) {
        Batch::begin(server, end.at).await?.commit(&from, Position::Applied(end)).await?;
        from.position = Position::Applied(end);
    }
    let spans = [system_spans(), tables_without(dropped)].concat();
    let mut pages = Pages::new(spans, Some(after.at), end.at);
    let mut batch = Batch::begin(server, end.at).await?;
    while let Some(page) = pages.fetch(link).await? {
        batch.add(page).await?;
        tracker.begin_step();
    }
    batch.commit(&from, Position::Applied(end)).await?;
    Ok(is_last)
}

async fn copy(
    server: &Server,
    link: &mut Link,
    following: &Following,
    at: Moment,
    from: &Key,
    tracker: &Tracker,
) -> SqlResult<()> {
    let interval: Interval =
        link.call(Request::Next { after: at.at, delay: Duration::ZERO }).await?;
    let own = server.catalog.refresh().await?;
    // The large objects of the built-in databases are visible without the primary's catalog, so they come with it.
    let visible: Vec<Span> = own.databases().map(|own| Storage::of(own).span()).collect();
    let rest = Span::new(from.clone(), Key::MIN);
    let hidden = tables_without([interval.dropped, visible.clone()].concat());
    let hidden: Vec<Span> = hidden.iter().filter_map(|span| span.intersect(&rest)).collect();
    let (mut pages, mut bytes, mut last) = (Pages::new(hidden, None, at.at), 0, None);
    let mut batch = Batch::begin(server, at.at).await?;
    while bytes < COPY_BATCH_BYTES {
        let Some(page) = pages.fetch(link).await? else { break };
        bytes += page.len();
        last = batch.insert(page).await?.or(last);
        tracker.begin_step();
    }
    if let Some(last) = last {
        batch.finish_inserts().await?;
        return batch.commit(following, Position::Copying { at, from: last.next() }).await;
    }
    batch.replace_catalog(&own);
    let mut pages = Pages::new([system_spans(), visible].concat(), None, at.at);
    while let Some(page) = pages.fetch(link).await? {
        batch.add(page).await?;
        tracker.begin_step();
    }
    batch.commit(following, Position::Applied(at)).await
}

/// Besides the data: which spans to erase, and statistics, because a standby counts no writes that would start an analysis.
fn system_spans() -> Vec<Span> {
    let others = [dropped_rows(), kept_rows(), catalog::statistics::stored::all()];
    data_spans().into_iter().chain(others).collect()
}

async fn note_failure(server: &Server, following: &Following, error: &SqlError) -> SqlResult<()> {
    let failure = Some((error.sqlstate.clone(), error.message.clone()));
    if following.failure == failure {
        return Ok(());
    }
    let txn = records::begin(&*server.kv).await?;
    let State::Standby(stored) = State::lock(&*txn).await? else { return Ok(()) };
    if stored.job == following.job && stored.position == following.position {
        tracing::warn!(target: "sql::standby", %error, "failed to follow the primary: will retry");
        State::Standby(Following { failure, ..stored }).commit(&*txn).await?;
    }
    Ok(())
}
