//! Merges a batch of hints on this node, in one or more transactions (rule 19).
//!
//! ```text
//! lock the progress of the hints' origins ─▶ choose the step of each hint (progress.rs) ─▶ merge the rows (merge.rs)
//!   ─▶ commit rows, records of conflicts and progress together
//! ```
//!
//! All that a transaction reads is locked until its commit, or never goes back. So it is serializable, whatever its session's level.

use super::failures::Failures;
use super::grouping::Grouping;
use super::locks::{LOCK_TIMEOUT, lock};
use super::merge::Merge;
use super::progress::{Ledger, Progress, Step};
use super::record::{ConflictId, ConflictRecord};
use admission::Priority;
use catalog::builtin::SHANGHAI_DATABASE;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::services::{Blocker, ToBlocker, Tracker};
use core_domain::token::Dot;
use core_domain::{DomainEvent, DotSet, Hint, KvTransaction, Origin, ReadAt, Timestamp};
use serde::{Deserialize, Serialize};
use session::{InternalRole, InternalSession, Server, Session};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Of one transaction, whose locks other writers wait for.
pub(super) const TRANSACTION_SIZE: Size = Size { hints_max: 64, bytes_max: 1 << 20 };
/// After this time the rest of a batch is left untried, so that the caller learns what is done.
const BATCH_TIME_MAX: Duration = Duration::from_secs(5);

/// A list ends with the hint that reaches one of these.
#[derive(Clone, Copy)]
pub(super) struct Size {
    pub hints_max: usize,
    /// By [`weight`].
    pub bytes_max: u64,
}

#[derive(Clone, Copy)]
pub(super) struct Batch<'a> {
    /// In the order of their writing.
    pub hints: &'a [Arc<Hint>],
    /// The earlier hints that these may be merged ahead of. `None` keeps the order.
    pub passed: Option<&'a DotSet>,
    /// Once the other side has changed a counter, each later write of it is a conflict. Without this, only the first gets a record.
    pub records_repeats: bool,
}

/// A tried hint that is in neither list waits for an earlier one.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Outcome {
    /// How many of the first hints were tried without an error.
    pub tried: usize,
    /// Those that the progress counter has passed, and since when. Another node may have merged them.
    pub drained: Vec<(Dot, Timestamp)>,
    pub ahead: Vec<Dot>,
    /// Of the hint after the tried ones.
    pub failure: Option<Failure>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Failure {
    pub blocker: Blocker,
    /// The merge has waited for a lock in vain.
    pub is_locked: bool,
}

/// Why a transaction has failed.
struct Aborted {
    error: SqlError,
    /// The hint that was being written.
    dot: Option<Dot>,
}

impl From<SqlError> for Aborted {
    fn from(error: SqlError) -> Self {
        Self { error, dot: None }
    }
}

/// Ends at the first hint that fails. `tracker` gets the holders of the locks that it waits for. With a `priority`, each
/// transaction waits for its turn on an overloaded node.
pub(super) async fn merge_batch(
    server: &Arc<Server>,
    batch: Batch<'_>,
    failures: &mut Failures,
    tracker: Option<&Tracker>,
    priority: Option<Priority>,
) -> Outcome {
    let (began, mut outcome) = (Instant::now(), Outcome::default());
    let mut grouping = Grouping::new(TRANSACTION_SIZE.hints_max);
    while outcome.tried < batch.hints.len()
        && (outcome.tried == 0 || began.elapsed() < BATCH_TIME_MAX)
    {
        if let Some(priority) = priority {
            admission::controller().admit(priority).await;
        }
        let rest = &batch.hints[outcome.tried..];
        let hints = &rest[..transaction_len(rest, grouping.hints_max())];
        match merge_together(server, Batch { hints, ..batch }, failures, tracker).await {
            Ok(part) => {
                outcome.tried += part.tried;
                outcome.drained.extend(part.drained);
                outcome.ahead.extend(part.ahead);
                grouping.note_commit();
            }
            // The others need not wait for what one of them meets.
            Err(Aborted { dot, .. }) if hints.len() > 1 => {
                grouping.note_failure(hints.iter().position(|hint| Some(hint.dot) == dot));
            }
            Err(Aborted { error, .. }) => {
                CodeProbe::ProvisionalWriteWaited.reach();
                tracing::debug!(
                    target: "sql::handoff::drain",
                    dot = %hints[0].dot, %error, "provisional writes wait"
                );
                let is_locked = error.sqlstate == sqlstate::LOCK_NOT_AVAILABLE;
                outcome.failure = Some(Failure { blocker: error.to_blocker(), is_locked });
                break;
            }
        }
    }
    outcome
}

/// About the bytes that a hint takes in a message.
pub(super) fn weight(hint: &Hint) -> u64 {
    hint.bytes() + 16 * (1 + hint.after.len() + hint.changes.len()) as u64
}

/// A session of the server's own, in the database whose tables are in `group`. It has no role, and so no privilege
/// that user code could borrow.
pub(super) async fn inner_session(server: &Arc<Server>, group: Option<u32>) -> SqlResult<Session> {
    // After a cut it may be long out of date.
    let catalog = server.catalog.refresh().await?;
    let database = catalog.databases().find(|database| Some(database.group) == group);
    // Without its database, a hint has only its record to come to.
    let database = database.or_else(|| catalog.database(SHANGHAI_DATABASE));
    let missing = || SqlError::new(sqlstate::INVALID_CATALOG_NAME, "the database does not exist");
    let timeout = LOCK_TIMEOUT.as_millis().to_string();
    let internal = InternalSession {
        role: InternalRole::Unprivileged,
        database: database.ok_or_else(missing)?,
        name: "hand-off",
        settings: &[("lock_timeout", &timeout), ("transaction_memory", "256MB")],
        version: Some(datum::PgVersion::V15),
    };
    server.open_internal(internal, &catalog).await
}

/// Of the database that the hint's tables are in.
fn group(hint: &Hint) -> Option<u32> {
    hint.changes.iter().find_map(|change| change.key.table()).map(|table| table.group)
}

/// How many of `hints`, one at least, go into one transaction.
fn transaction_len(hints: &[Arc<Hint>], hints_max: usize) -> usize {
    let mut bytes = 0;
    let fits = |hint: &&Arc<Hint>| {
        let fits = bytes < TRANSACTION_SIZE.bytes_max && group(hint) == group(&hints[0]);
        bytes += weight(hint);
        fits
    };
    hints.iter().take(hints_max).take_while(fits).count()
}

/// In one transaction.
async fn merge_together(
    server: &Arc<Server>,
    batch: Batch<'_>,
    failures: &mut Failures,
    tracker: Option<&Tracker>,
) -> Result<Outcome, Aborted> {
    let mut session = inner_session(server, group(&batch.hints[0])).await?;
    if let Some(tracker) = tracker {
        server.background_waiters.add_session(session.core(), tracker);
    }
    let outcome = merge_in(&mut session, batch, failures).await;
    if outcome.is_err() {
        session.abort().await;
    }
    outcome
}

async fn merge_in(
    session: &mut Session,
    batch: Batch<'_>,
    failures: &mut Failures,
) -> Result<Outcome, Aborted> {
    let kv = session.begin_internal().await?;
    let (mut ledger, committed_at) = lock_progress(&*kv, batch).await?;
    let mut outcome = Outcome { tried: batch.hints.len(), ..Outcome::default() };
    let (mut unmerged, mut counted) = (Vec::new(), Vec::new());
    let (mut changed, mut newly_ahead) = (BTreeSet::new(), DotSet::default());
    for hint in batch.hints {
        let (dot, step) = (hint.dot, ledger.advance(hint));
        match step {
            Step::WasCounted => outcome.drained.push((dot, committed_at[&dot.origin()])),
            Step::MergeAndCount | Step::Count => counted.push(dot),
            Step::MergeAhead | Step::WasAhead => outcome.ahead.push(dot),
            Step::Wait => {}
        }
        if matches!(step, Step::MergeAndCount | Step::MergeAhead) {
            unmerged.push(hint);
        }
        if matches!(step, Step::MergeAndCount | Step::MergeAhead | Step::Count) {
            changed.insert(dot.origin());
        }
        if step == Step::MergeAhead {
            newly_ahead.insert(dot);
        }
    }
    if changed.is_empty() {
        session.abort().await;
        return Ok(outcome);
    }
    let records =
        write_hints(session, &*kv, &unmerged, &newly_ahead, batch.records_repeats, failures)
            .await?;
    for origin in changed {
        if let Some(progress) = ledger.progress(origin)
            && !is_planted(PlantedBug::DrainedWithoutProgress)
        {
            kv.put(Progress::key(Dot::new(origin, 0)), progress.encode())
                .map_err(SqlError::from)?;
        }
    }
    session.commit().await?;
    if !newly_ahead.is_empty() {
        CodeProbe::ProvisionalWriteMergedAhead.reach();
    }
    tell_conflicts(session.server(), &records);
    outcome.drained.extend(counted.into_iter().map(|dot| (dot, session.seen())));
    Ok(outcome)
}

/// Also returns when the progress of each hint's origin was last written.
async fn lock_progress(
    kv: &dyn KvTransaction,
    batch: Batch<'_>,
) -> SqlResult<(Ledger, BTreeMap<Origin, Timestamp>)> {
    // In one order, since other nodes may merge the same hints.
    let own: BTreeSet<Origin> = batch.hints.iter().map(|hint| hint.dot.origin()).collect();
    let (mut origins, mut committed_at) = (BTreeMap::new(), BTreeMap::new());
    for origin in own {
        let (stored, at) = lock(kv, &Progress::key(Dot::new(origin, 0))).await?;
        origins.insert(origin, Progress::decode(stored.as_deref())?);
        committed_at.insert(origin, at);
    }
    for hint in batch.hints {
        for before in &hint.after {
            if let Entry::Vacant(unknown) = origins.entry(before.origin()) {
                let stored = kv.get(&Progress::key(*before), ReadAt::Latest).await?;
                unknown.insert(Progress::decode(stored.as_deref())?);
            }
        }
    }
    Ok((Ledger::new(origins, batch.passed), committed_at))
}

/// Writes the rows of `hints` and the records of their conflicts.
///
/// # Errors
/// Also if one of `ahead` is rejected: it may need a row of a hint that it has passed.
async fn write_hints(
    session: &mut Session,
    kv: &dyn KvTransaction,
    hints: &[&Arc<Hint>],
    ahead: &DotSet,
    records_repeats: bool,
    failures: &mut Failures,
) -> Result<Vec<ConflictRecord>, Aborted> {
    let mut records = Vec::new();
    if hints.is_empty() {
        return Ok(records);
    }
    let mut merge = Merge::begin(session, kv, hints, records_repeats).await?;
    let timeline = session.server().timeline();
    for hint in hints {
        let aborted = |error: SqlError| Aborted { error, dot: Some(hint.dot) };
        let met = merge.bring_in(session, hint, &timeline, failures).await.map_err(aborted)?;
        for ((record, sides), number) in met.into_iter().zip(0..) {
            if record.outcome == "refused" && ahead.contains(hint.dot) {
                return Err(aborted(SqlError::new(
                    sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "the write may depend on an earlier one that is not merged yet",
                )));
            }
            record.save(kv, ConflictId { dot: hint.dot, number }, sides)?;
            records.push(record);
        }
    }
    Ok(records)
}

fn tell_conflicts(server: &Server, records: &[ConflictRecord]) {
    let mut tables: BTreeMap<&str, u64> = BTreeMap::new();
    let mut conflicts = server.conflicts.lock();
    for record in records {
        *conflicts.entry(record.strategy().to_owned()).or_default() += 1;
        *tables.entry(record.table()).or_default() += 1;
    }
    drop(conflicts);
    for (table, rows) in tables {
        let table = table.to_owned();
        server.config.events.publish(DomainEvent::Conflicts { table, rows });
    }
}
