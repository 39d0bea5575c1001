//! Provisional writes come into their tables: in the order of their dots, each once, with whatever they
//! meet on record (protocol.md, rule 19).
//!
//! ```text
//! lock the progress of the hints' nodes ─▶ drained already? done       something before it? not yet
//! merge each hint's rows (merge.rs)
//! progress and records are written by the same transaction, some hints at a time
//! ```
//!
//! All that it reads is locked until its commit, or never goes back: it is serializable, whatever its session's level.

use super::failures::Failures;
use super::locks::{LOCK_TIMEOUT, lock};
use super::merge::Merge;
use super::record::{ConflictId, ConflictRecord};
use super::{Progress, forget_old};
use catalog::builtin::SHANGHAI_DATABASE;
use core_domain::blocking::suspendable;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::services::{Blocker, Service, ToBlocker, Tracker};
use core_domain::time::cluster_micros;
use core_domain::token::Dot;
use core_domain::{DomainEvent, DotSet, HandOff, Hint, KvReads, NodeId, ReadAt, Timestamp};
use session::{InternalRole, InternalSession, Server, Session};
use sql_error::{SqlError, SqlResult};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const INTERVAL: Duration = Duration::from_millis(200);
const TIDY_INTERVAL: Duration = Duration::from_secs(3600);
/// How often the schema is looked at where nobody asks, if this node does not hear of changes.
const SCHEMA_INTERVAL: Duration = Duration::from_secs(2);
/// Hints in one transaction.
const BATCH_HINTS_MAX: usize = 64;
/// The same in bytes, unless one is larger.
const BATCH_BYTES_MAX: u64 = 1 << 20;
/// After this time a round over a long backlog ends, so that the hints that had to wait are tried again.
const ROUND_MAX: Duration = Duration::from_secs(10);

/// Brings provisional writes into their tables until the server is dropped.
pub fn drain_hand_off(server: &Arc<Server>) {
    Service::ProvisionalMerges.spawn(|tracker| suspendable(run(Arc::downgrade(server), tracker)));
}

/// A session of the server's own, in the database whose tables are in `group`. It has no role, and so no privilege
/// that user code could borrow.
pub(super) async fn inner_session(server: &Arc<Server>, group: Option<u32>) -> SqlResult<Session> {
    // After a cut it may be long out of date.
    let catalog = server.catalog.refresh().await?;
    let database = catalog.databases().find(|database| Some(database.group) == group);
    // Without its database, a hint has only its record to come to.
    let database = database.or_else(|| catalog.database(SHANGHAI_DATABASE));
    let timeout = LOCK_TIMEOUT.as_millis().to_string();
    let internal = InternalSession {
        role: InternalRole::Unprivileged,
        database: database.ok_or_else(|| SqlError::new("3D000", "the database does not exist"))?,
        name: "hand-off",
        settings: &[("lock_timeout", &timeout), ("transaction_memory", "256MB")],
        version: Some(datum::PgVersion::V15),
    };
    server.open_internal(internal, &catalog).await
}

/// Those of `hints` that are in their tables, and since when; another node may have drained them.
async fn drain(
    server: &Arc<Server>,
    hints: &[&Arc<Hint>],
    failures: &mut Failures,
    tracker: &Tracker,
) -> SqlResult<Vec<(Dot, Timestamp)>> {
    let mut session = inner_session(server, hints.first().and_then(|hint| group(hint))).await?;
    server.background_waiters.add_session(session.core(), tracker);
    let drained = drain_in(&mut session, hints, failures).await;
    if drained.is_err() {
        session.abort().await;
    }
    drained
}

/// Drains the due hints, a page at a time. `oldest` is the first hint of the last round.
async fn drain_round(
    server: &Arc<Server>,
    log: &dyn HandOff,
    oldest: &mut Option<Dot>,
    failures: &mut Failures,
    tracker: &Tracker,
) {
    let waiting = log.waiting();
    failures.retain(|dot| waiting.contains(dot));
    let (began, mut tried, mut stuck) = (Instant::now(), DotSet::default(), HashSet::new());
    loop {
        let page = match log.due(&tried).await {
            Ok(page) => page,
            Err(error) => {
                tracker.end_attempt(Some(error.to_blocker()));
                tracing::debug!(target: "sql::handoff::drain", %error, "failed to read provisional writes");
                return;
            }
        };
        let first = page.hints.first().map(|hint| hint.dot);
        if tried.is_empty() && (std::mem::replace(oldest, first) != first || first.is_none()) {
            tracker.finish();
        }
        let stuck_before = stuck.len();
        drain_all(server, log, &page.hints, &mut stuck, failures, tracker).await;
        // Waiting for stuck origins must not use up the time of the others.
        let is_over = began.elapsed() >= ROUND_MAX && stuck.len() == stuck_before;
        if !page.has_more || is_over || server.is_shutting_down() {
            return;
        }
        page.hints.iter().for_each(|hint| tried.insert(hint.dot));
        stuck.iter().for_each(|origin| tried.insert_origin(*origin));
    }
}

/// What comes after a hint that has to wait, waits for it: its origin is `stuck`.
async fn drain_all(
    server: &Arc<Server>,
    log: &dyn HandOff,
    mut due: &[Arc<Hint>],
    stuck: &mut HashSet<Origin>,
    failures: &mut Failures,
    tracker: &Tracker,
) {
    let mut hints_max = BATCH_HINTS_MAX;
    while !due.is_empty() && !server.is_shutting_down() {
        let (now, later) = due.split_at(batch_len(due, hints_max));
        let batch: Vec<_> = now.iter().filter(|hint| !stuck.contains(&origin(hint))).collect();
        // The report is about the oldest hint that waits.
        let is_oldest = stuck.is_empty();
        if is_oldest {
            tracker.set_age(age(&now[0]));
            tracker.begin_step();
        }
        let drained = match batch.is_empty() {
            true => Ok(Vec::new()),
            false => drain(server, &batch, failures, tracker).await,
        };
        match drained {
            Ok(drained) => {
                let waits = |hint: &&&Arc<Hint>| !drained.iter().any(|(d, _)| *d == hint.dot);
                stuck.extend(batch.iter().filter(waits).map(|hint| origin(hint)));
                if is_oldest {
                    tracker.end_attempt((!stuck.is_empty()).then_some(Blocker::EarlierWrite));
                }
                if !drained.is_empty() {
                    log.drained(&drained).await;
                }
                hints_max = (2 * hints_max).min(BATCH_HINTS_MAX);
            }
            // The others need not wait for what one of them meets.
            Err(_) if batch.len() > 1 => {
                hints_max = 1;
                continue;
            }
            Err(error) => {
                CodeProbe::ProvisionalWriteWaited.reach();
                if is_oldest {
                    tracker.end_attempt(Some(error.to_blocker()));
                }
                tracing::debug!(
                    target: "sql::handoff::drain",
                    dot = %batch[0].dot, %error, "provisional writes wait"
                );
                if !is_planted(PlantedBug::GapsAreSkipped) {
                    stuck.insert(origin(batch[0]));
                }
            }
        }
        due = later;
    }
}

async fn run(server: Weak<Server>, tracker: Tracker) {
    let mut oldest = None;
    let (mut tidied, mut looked) = (Instant::now(), Instant::now());
    let mut tidying: Option<JoinHandle<()>> = None;
    let mut failures = Failures::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(server) = server.upgrade() else { return };
        let Some(log) = server.kv.hand_off() else { return };
        if server.catalog.is_outdated() || looked.elapsed() >= SCHEMA_INTERVAL {
            looked = Instant::now();
            server.catalog.known();
        }
        drain_round(&server, &*log, &mut oldest, &mut failures, &tracker).await;
        if tidied.elapsed() >= TIDY_INTERVAL && tidying.as_ref().is_none_or(JoinHandle::is_finished)
        {
            tidied = Instant::now();
            let kv = server.kv.clone();
            tidying = Some(Service::ProvisionalMerges.spawn(|tracker| async move {
                if let Err(error) = tracker.long_step(forget_old(&*kv)).await {
                    tracing::debug!(
                        target: "sql::handoff::drain",
                        %error, "old records of the hand-off stay"
                    );
                }
            }));
        }
    }
}

type Origin = (NodeId, u64);

fn origin(hint: &Hint) -> Origin {
    (hint.dot.node, hint.dot.incarnation)
}

fn age(hint: &Hint) -> Duration {
    Duration::from_millis((cluster_micros().cast_unsigned() / 1000).saturating_sub(hint.written_ms))
}

/// Of the database that the hint's tables are in.
fn group(hint: &Hint) -> Option<u32> {
    hint.changes.iter().find_map(|change| change.key.table()).map(|table| table.group)
}

/// How many of `due`, one at least, go into one transaction.
fn batch_len(due: &[Arc<Hint>], hints_max: usize) -> usize {
    let mut bytes = 0;
    let fits = |hint: &&Arc<Hint>| {
        let fits = bytes < BATCH_BYTES_MAX && group(hint) == group(&due[0]);
        bytes += hint.bytes();
        fits
    };
    due.iter().take(hints_max).take_while(fits).count()
}

async fn drain_in(
    session: &mut Session,
    hints: &[&Arc<Hint>],
    failures: &mut Failures,
) -> SqlResult<Vec<(Dot, Timestamp)>> {
    let kv = session.begin_internal().await?;
    // In one order, since other nodes may drain the same.
    let origins: BTreeMap<Origin, Dot> =
        hints.iter().map(|hint| (origin(hint), hint.dot)).collect();
    let mut progress = BTreeMap::new();
    let mut drained = Vec::new();
    for (origin, dot) in origins {
        let (stored, at) = lock(&*kv, &Progress::key(dot)).await?;
        let done = Progress::decode(stored.as_deref())?;
        let own = hints.iter().filter(|hint| self::origin(hint) == origin);
        let before = own.filter(|hint| hint.dot.counter <= done.counter);
        drained.extend(before.map(|hint| (hint.dot, at)));
        progress.insert(origin, done);
    }
    let mut merge = Merge::begin(session, &*kv, hints).await?;
    let mut records = Vec::new();
    let mut new = Vec::new();
    let timeline = session.server().timeline();
    for hint in hints {
        if !is_next(&*kv, hint, &mut progress).await? {
            continue;
        }
        let met = merge.bring_in(session, hint, &timeline, failures).await?;
        for ((record, sides), number) in met.into_iter().zip(0..) {
            record.save(&*kv, ConflictId { dot: hint.dot, number }, sides)?;
            records.push(record);
        }
        let done = Progress { counter: hint.dot.counter };
        progress.insert(origin(hint), done);
        if !is_planted(PlantedBug::DrainedWithoutProgress) {
            kv.put(Progress::key(hint.dot), done.encode())?;
        }
        new.push(hint.dot);
    }
    if new.is_empty() {
        session.abort().await;
        return Ok(drained);
    }
    session.commit().await?;
    tell_conflicts(session.server(), &records);
    drained.extend(new.into_iter().map(|dot| (dot, session.seen())));
    Ok(drained)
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

/// Whether everything that comes before the hint is in its tables. `progress` has what is known of that.
async fn is_next(
    kv: &dyn KvReads,
    hint: &Hint,
    progress: &mut BTreeMap<Origin, Progress>,
) -> SqlResult<bool> {
    let done = progress.get(&origin(hint)).copied().unwrap_or_default();
    if done.counter + 1 != hint.dot.counter {
        return Ok(is_planted(PlantedBug::GapsAreSkipped) && done.counter < hint.dot.counter);
    }
    for before in &hint.after {
        let done = match progress.entry((before.node, before.incarnation)) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(unknown) => {
                let stored = kv.get(&Progress::key(*before), ReadAt::Latest).await?;
                *unknown.insert(Progress::decode(stored.as_deref())?)
            }
        };
        if done.counter < before.counter {
            return Ok(false);
        }
    }
    Ok(true)
}
