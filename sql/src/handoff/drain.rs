//! Provisional writes come into their tables: in the order of their dots, each once, with whatever they
//! meet on record (protocol.md, rule 19).
//!
//! ```text
//! lock the progress of the hints' nodes ─▶ drained already? done       something before it? not yet
//! lock a hint's rows ─▶ each as its writer saw it? ─yes─▶ as written
//!                                 └─no──▶ resolved as the table says, and a record of both sides
//! write them all ─▶ a constraint refuses ─▶ nothing of this hint, but a record of each row
//! progress and records are written by the same transaction, some hints at a time
//! ```
//!
//! All that it reads is locked until its commit, or never goes back: it is serializable, whatever its session's level.
//!
//! A row is as its writer saw it if it has the same values, and its version is either of the writer's snapshot or
//! was drained from a hint that the writer knew: who has written the same values since has written later.

use super::failures::{Attempt, Failures};
use super::record::{ConflictId, ConflictRecord, Sides};
use super::{Mark, Progress, forget_old};
use catalog::Resolution;
use catalog::builtin::SHANGHAI_DATABASE;
use catalog::conflict::{Conflict, Verdict};
use core_domain::blocking::suspendable;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::services::{Blocker, Service, ToBlocker, Tracker};
use core_domain::time::cluster_micros;
use core_domain::token::Dot;
use core_domain::{
    DomainEvent, DotSet, HandOff, Hint, HintChange, Key, KvLocks, KvReads, KvTransaction, LockMode,
    LockedValue, NodeId, ReadAt, Timeline, Timestamp, Value, WaitPolicy,
};
use executor::execution::ExecContext;
use executor::large_values::has_externals;
use executor::table_code::TableCode;
use executor::write::provisional::refuse_unmergeable;
use executor::write::{Effects, Rules, Writer};
use expr::{Expr, Needs, Volatility};
use session::server::is_row;
use session::{InternalRole, InternalSession, Server, Session};
use sql_base::Row;
use sql_base::limits::Limits;
use sql_base::memory::row_bytes;
use sql_error::{SqlError, SqlResult};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

const INTERVAL: Duration = Duration::from_millis(200);
/// Whoever holds a row for longer is waited for in the next round: others' hints come first.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the user code of one hint may run, and how much longer for each of its rows.
const CODE_TIMEOUT: Duration = Duration::from_secs(5);
const CODE_TIMEOUT_PER_ROW: Duration = Duration::from_millis(10);
/// Of a row in the record of a conflict, which the store takes as one value.
const RECORDED_BYTES_MAX: usize = 5 << 19;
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

/// A row as it was and as it will be.
pub(crate) struct RowChange {
    pub code: Arc<TableCode>,
    pub key: Key,
    pub old: Option<Row>,
    pub new: Option<Row>,
    /// Who wrote `new`, if that was provisional.
    pub mark: Option<Mark>,
    /// `new` is written even if it is the same as `old`.
    pub is_renewed: bool,
}

impl RowChange {
    fn is_written(&self) -> bool {
        (self.is_renewed && self.new.is_some())
            || !same(&self.code, self.old.as_ref(), self.new.as_ref())
    }
}

/// What becomes of a row of a hint.
struct Decision {
    row: RowChange,
    record: ConflictRecord,
    sides: Sides,
    is_conflict: bool,
}

/// What goes on record.
type Met = Vec<(ConflictRecord, Sides)>;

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
    let ctx = hold_written(session, hints).await?;
    let mut ahead = Ahead::default();
    if let Some(ctx) = &ctx {
        // All at once in their order, as most transactions take theirs: in that of the hints, many would meet in a circle.
        let keys = hints.iter().flat_map(|hint| &hint.changes).map(|change| &change.key);
        let is_there = |id| ctx.catalog.table_by_storage(id).is_some();
        let rows = keys.filter(|key| is_row(key) && key.table().is_some_and(is_there));
        let rows: BTreeSet<Key> = rows.cloned().collect();
        let marks = rows.iter().map(Mark::key).collect();
        // All together: what is held already is in others' way.
        let locking = async {
            ahead.lock(&*kv, rows.into_iter().collect()).await?;
            ahead.lock(&*kv, marks).await
        };
        let locked = tokio::time::timeout(LOCK_TIMEOUT, locking).await;
        locked.map_err(|_| SqlError::new("55P03", "others hold the rows"))??;
    }
    let mut written = HashMap::new();
    let mut records = Vec::new();
    let mut new = Vec::new();
    let timeline = session.server().timeline();
    for hint in hints {
        if !is_next(&*kv, hint, &mut progress).await? {
            continue;
        }
        let (mut met, decisions) =
            decide_all(ctx.as_ref(), hint, &mut ahead, &written, &timeline).await?;
        if let Some(ctx) = &ctx {
            let runs_user_code = runs_user_code(&decisions, ctx);
            let attempt = Attempt { dot: hint.dot, runs_user_code, is_alone: hints.len() == 1 };
            met.extend(bring_in(session, ctx, decisions, attempt, &mut written, failures).await?);
        }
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

/// Writes the rows of one hint, or none of them, and returns its conflicts. `written` has what earlier hints wrote
/// in this transaction.
async fn bring_in(
    session: &mut Session,
    ctx: &ExecContext,
    decisions: Vec<Decision>,
    attempt: Attempt,
    written: &mut HashMap<Key, Mark>,
    failures: &mut Failures,
) -> SqlResult<Met> {
    let rows: Vec<&RowChange> = decisions.iter().map(|decision| &decision.row).collect();
    let timeout = CODE_TIMEOUT + CODE_TIMEOUT_PER_ROW.mul_f64(rows.len() as f64);
    let timeout = attempt.runs_user_code.then_some(timeout);
    let deadline = timeout.map(|timeout| tokio::time::Instant::now() + timeout);
    let ctx = Arc::new(ctx.with_limits(Limits { statement: deadline, ..ctx.limits }));
    match session.step(write_rows(&ctx, &rows, Effects::without_actions()), timeout).await {
        Ok(()) => {
            for row in rows.into_iter().filter(|row| row.is_written()) {
                row.mark.clone().map(|mark| written.insert(row.key.clone(), mark));
            }
            let conflicts = decisions.into_iter().filter(|decision| decision.is_conflict);
            Ok(conflicts.map(|decision| (decision.record, decision.sides)).collect())
        }
        Err(error) if failures.may_retry(attempt, &error) => Err(error),
        Err(error) => {
            session.undo_step().await?;
            let refused = |d: Decision| (d.record.refused(&error.message), d.sides);
            Ok(decisions.into_iter().map(refused).collect())
        }
    }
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

/// Holds the tables of the hints against schema changes, as the statements themselves would.
/// `None`: none of them is left.
async fn hold_written(
    session: &mut Session,
    hints: &[&Arc<Hint>],
) -> SqlResult<Option<Arc<ExecContext>>> {
    let catalog = session.catalog().await?;
    let changes = hints.iter().flat_map(|hint| &hint.changes);
    let ids: HashSet<_> = changes.filter_map(|change| change.key.table()).collect();
    let tables = ids.into_iter().filter_map(|id| catalog.table_by_storage(id));
    let tables: BTreeMap<u32, _> = tables.map(|table| (table.oid, table.clone())).collect();
    let mut ctx = None;
    for table in tables.values() {
        let code = session.server().shared.codes.get(table, &catalog)?;
        ctx = Some(session.hold_for_writes(&code).await?);
    }
    Ok(ctx)
}

/// What was locked for several hints at once, until one of them changes it.
#[derive(Default)]
struct Ahead(HashMap<Key, (Option<Value>, Timestamp)>);

impl Ahead {
    async fn lock(&mut self, kv: &dyn KvLocks, keys: Vec<Key>) -> SqlResult<()> {
        let wait = WaitPolicy::Wait(Some(LOCK_TIMEOUT));
        let locked = kv.lock(&keys, LockMode::Exclusive, wait).await?;
        for (key, locked) in keys.into_iter().zip(locked) {
            self.0.insert(key, there(locked)?);
        }
        Ok(())
    }

    async fn take(
        &mut self,
        kv: &dyn KvTransaction,
        key: &Key,
    ) -> SqlResult<(Option<Value>, Timestamp)> {
        match self.0.remove(key) {
            Some(found) => Ok(found),
            None => lock(kv, key).await,
        }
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

/// Locks the hint's rows and decides about each. The rows of tables that are gone only go on record.
async fn decide_all(
    ctx: Option<&Arc<ExecContext>>,
    hint: &Hint,
    ahead: &mut Ahead,
    written: &HashMap<Key, Mark>,
    timeline: &Timeline,
) -> SqlResult<(Met, Vec<Decision>)> {
    let mut met = Met::new();
    let mut decisions = Vec::new();
    for change in hint.changes.iter().filter(|change| is_row(&change.key)) {
        let id = change.key.table();
        let table = ctx.zip(id).and_then(|(ctx, id)| ctx.catalog.table_by_storage(id));
        match ctx.zip(table) {
            Some((ctx, table)) => {
                let code = ctx.code(table)?;
                let meeting = meet(ctx, &code, hint, change, ahead, written, timeline).await?;
                decisions.push(decide(code, hint, &change.key, meeting)?);
            }
            None => met.push((ConflictRecord::of_no_table(hint, change), Sides::default())),
        }
    }
    Ok((met, decisions))
}

/// Whether writing the rows evaluates anything but immutable built-in functions.
fn runs_user_code(decisions: &[Decision], ctx: &ExecContext) -> bool {
    let is_opaque =
        |expr: &Expr| expr.calls_routine() || expr.volatility() != Volatility::Immutable;
    let is_in_table = |code: &TableCode| {
        code.indexes.iter().chain(&code.inverted).any(|index| index.calls_routine())
            || code.parts(&ctx.catalog).is_ok_and(|parts| {
                // The checks of domains have no name, and hide their expressions in a cast.
                parts.checks.iter().any(|check| check.name.is_empty() || is_opaque(&check.expr))
                    || parts.generated.iter().any(|(_, expr)| is_opaque(expr))
            })
    };
    let tables = decisions.chunk_by(|a, b| Arc::ptr_eq(&a.row.code, &b.row.code));
    tables.into_iter().any(|rows| is_in_table(&rows[0].row.code))
}

/// A row of a hint beside what its table has.
struct Meeting {
    sides: Sides,
    /// As the hint's writer saw it, as it wrote it, and as it is.
    before: Option<Row>,
    ours: Option<Row>,
    theirs: Option<Row>,
    /// Who wrote what is there, if that was provisional, and when.
    mark: Option<Mark>,
    theirs_ms: u64,
    /// There is no row, and since when is not known: the deletion was collected.
    is_undated: bool,
    is_conflict: bool,
}

async fn meet(
    ctx: &ExecContext,
    code: &TableCode,
    hint: &Hint,
    change: &HintChange,
    ahead: &mut Ahead,
    written: &HashMap<Key, Mark>,
    timeline: &Timeline,
) -> SqlResult<Meeting> {
    let decode = |value: &Option<Value>| value.as_ref().map(|v| code.decode_all(v)).transpose();
    let kv = &*ctx.txn;
    let (mut stored, committed_at) = ahead.take(kv, &change.key).await?;
    let mut theirs = decode(&stored)?;
    if let Some(row) = theirs.as_mut().filter(|row| has_externals(row)) {
        ctx.locked_values().fetch_row(row, Needs::all).await?;
        // A larger row is recorded with its pointers.
        if row_bytes(row) <= RECORDED_BYTES_MAX {
            stored = Some(code.encoder.encode(row));
        }
    }
    let before = change.seen.as_ref().and_then(|seen| seen.value.clone());
    let sides = Sides { before, ours: change.value.clone(), theirs: stored };
    let (before, ours) = (decode(&sides.before)?, decode(&sides.ours)?);
    let (marked, marked_at) = ahead.take(kv, &Mark::key(&change.key)).await?;
    let marked = Mark::decode(marked.as_deref())?.filter(|_| marked_at == committed_at);
    let mark = written.get(&change.key).cloned().or(marked);
    let is_known = mark.as_ref().is_some_and(|mark| mark.dots.iter().any(|dot| knew(hint, *dot)));
    let is_newer = change.seen.as_ref().is_some_and(|seen| {
        !is_known && (written.contains_key(&change.key) || committed_at > seen.at)
    });
    // Where there was no row, one that has come and gone since is nothing to overwrite.
    let is_conflict =
        !same(code, theirs.as_ref(), before.as_ref()) || (is_newer && theirs.is_some());
    // What was drained was written earlier than it was committed.
    let committed_ms = timeline.time_of(committed_at).max(0).cast_unsigned() / 1000;
    let theirs_ms = mark.as_ref().map_or(committed_ms, |mark| mark.written_ms);
    let is_undated = theirs.is_none() && committed_at == Timestamp::ZERO;
    Ok(Meeting { sides, before, ours, theirs, mark, theirs_ms, is_undated, is_conflict })
}

fn decide(code: Arc<TableCode>, hint: &Hint, key: &Key, meeting: Meeting) -> SqlResult<Decision> {
    let Meeting { sides, before, ours, theirs, mark, theirs_ms, is_undated, is_conflict } = meeting;
    let resolution = Resolution::of(&code.table)?;
    let conflict = Conflict {
        before: before.as_deref(),
        ours: ours.as_deref(),
        theirs: theirs.as_deref(),
        ours_is_later: hint.written_ms >= theirs_ms,
        merges: resolution.as_ref().map_or(&[], |known| &known.merges),
    };
    let resolved = match (is_conflict, &resolution) {
        (false, _) => Ok(Verdict::Ours),
        // It takes no provisional writes any more.
        (true, None) => Ok(Verdict::Theirs),
        (true, Some(resolution)) => {
            resolution.strategy.resolve(&conflict).and_then(|verdict| verdict.fit(&code.table))
        }
    };
    let needs_time = || resolution.as_ref().is_some_and(|r| r.strategy.goes_by_time(&conflict));
    let is_agreed = same(&code, ours.as_ref(), theirs.as_ref());
    let is_undecided = is_conflict && !is_agreed && is_undated && needs_time();
    let by_hint = |written_ms| Some(Mark { written_ms, dots: vec![hint.dot] });
    let (winner, by, outcome, reason) = match resolved {
        _ if is_undecided => {
            let reason = "there is no such row, and since when is not known".to_owned();
            (None, None, "theirs", Some(reason))
        }
        Ok(Verdict::Ours) => (ours.clone(), by_hint(hint.written_ms), "ours", None),
        Ok(Verdict::Theirs) => (theirs.clone(), None, "theirs", None),
        Ok(Verdict::Merged(row)) => {
            (Some(row), by_hint(hint.written_ms.max(theirs_ms)), "merged", None)
        }
        Err(error) => (theirs.clone(), None, "refused", Some(error.message.clone())),
    };
    let strategy = resolution.as_ref().map(|known| known.strategy);
    let names = (strategy.map_or("none", |strategy| strategy.name()), outcome);
    let rows = [before.as_ref(), ours.as_ref(), theirs.as_ref()];
    let mut record = ConflictRecord::new(&code, hint, key, rows, names, reason);
    let is_left_open = strategy.is_some_and(|strategy| strategy.leaves_open());
    record.is_open = (is_left_open && !is_agreed) || is_undecided || outcome == "refused";
    // Of those who have written the same, each knows what is there, and goes on from it.
    let is_shared = is_conflict && is_agreed && same(&code, winner.as_ref(), theirs.as_ref());
    let by = match is_shared {
        true => {
            let mut dots = mark.map(|mark| mark.dots).unwrap_or_default();
            dots.push(hint.dot);
            Some(Mark { written_ms: by.map_or(theirs_ms, |by| by.written_ms), dots })
        }
        false => by,
    };
    let is_renewed = is_shared || by.as_ref().is_some_and(|by| by.written_ms > theirs_ms);
    let row = RowChange { code, key: key.clone(), old: theirs, new: winner, mark: by, is_renewed };
    Ok(Decision { row, record, sides, is_conflict })
}

/// Whether the writer of `hint` saw what was written by `dot`, which was not in its table by then.
fn knew(hint: &Hint, dot: Dot) -> bool {
    hint.after.iter().any(|last| {
        (last.node, last.incarnation) == (dot.node, dot.incarnation) && last.counter >= dot.counter
    })
}

pub(super) async fn lock(kv: &dyn KvLocks, key: &Key) -> SqlResult<(Option<Value>, Timestamp)> {
    let wait = WaitPolicy::Wait(Some(LOCK_TIMEOUT));
    let locked = kv.lock(std::slice::from_ref(key), LockMode::Exclusive, wait).await?.pop();
    there(locked.unwrap_or(LockedValue::Skipped))
}

fn there(locked: LockedValue) -> SqlResult<(Option<Value>, Timestamp)> {
    match locked {
        LockedValue::Locked { value, committed_at, .. } => Ok((value, committed_at)),
        LockedValue::Skipped => Err(executor::write::lock_refused()),
    }
}

pub(super) fn same(code: &TableCode, a: Option<&Row>, b: Option<&Row>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => {
            a.iter().zip(b).take(code.width()).all(|(a, b)| expr::is_identical(a, b))
        }
        (None, None) => true,
        (Some(_), None) | (None, Some(_)) => false,
    }
}

/// Table by table, as if all had changed in one moment. The expressions of each table run as its owner.
pub(super) async fn write_rows(
    ctx: &Arc<ExecContext>,
    rows: &[&RowChange],
    mut effects: Effects,
) -> SqlResult<()> {
    let mut tables: BTreeMap<u32, Vec<&RowChange>> = BTreeMap::new();
    for row in rows.iter().filter(|row| row.is_written()) {
        tables.entry(row.code.table.oid).or_default().push(row);
    }
    for changed in tables.into_values() {
        let code = changed[0].code.clone();
        refuse_unmergeable(&code.table)?;
        let parts = code.parts(&ctx.catalog)?;
        let rules = Rules { checks: &parts.checks, generated: &parts.generated };
        let change = |row: &&RowChange| (row.key.clone(), row.old.clone(), row.new.clone());
        let changes = changed.iter().map(change).collect();
        let as_owner = ctx.acting_for(ctx.owner_of(&code.table));
        Writer::new(&as_owner, code).replace(changes, &rules, &mut effects).await?;
        for row in changed {
            if let Some(mark) = &row.mark {
                ctx.txn.put(Mark::key(&row.key), mark.encode())?;
            }
        }
    }
    effects.finish(ctx).await
}
