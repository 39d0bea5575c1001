//! Ends the online part of a transaction's schema changes: at COMMIT, or before a statement that uses one of their tables.
//!
//! ```text
//! rounds until one is short ─▶ wait for the locks, with more rounds meanwhile ─▶ record the locks ─▶ the last round
//!   │ they do not get shorter
//!   └▶ brake: lock writers out for a moment, again and again, with ever shorter pauses
//! ```
//!
//! Only the last round matters for correctness: it reads at a timestamp after which no writer commits.

use super::lock_table;
use crate::prepared::VersionedPlan;
use crate::prepared::tables::mode_of_reading;
use crate::session_core::SessionCore;
use crate::state::Session;
use crate::state::deferred_locks::DeferredLocks;
use catalog::Relation;
use catalog::temporary::is_temporary;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::services::{Service, Tracker};
use core_domain::{KvTransaction, StatementMode};
use ddl::Backlog;
use locks::{Acquired, Wanted};
use plan::{DdlPlan, Plan, RelationUse, SessionPlan, WriteOp};
use sql_base::limits::Limits;
use sql_error::{SqlError, SqlResult};
use std::time::Duration;
use syntax::locks::TableLockMode;
use system_tables::ChangePhase;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// Writers may wait for two such rounds.
const SHORT_ROUND: Duration = Duration::from_millis(100);
/// A round with fewer rows is as short as the network allows.
const FEW_ROWS: usize = 20;
/// A round gains on the writers if it takes at most this share of the one before.
const GAIN: f64 = 0.75;
/// How long the brake locks writers out. Its pauses are twice as long at first, and halve with each level.
const BRAKE_HOLD: Duration = Duration::from_millis(300);
/// Beyond it the change takes its locks, however long the last round is.
const BRAKE_LEVEL_MAX: u32 = 5;
/// Between two rounds while the change waits for its locks.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);

/// Settles before a statement that cannot run ahead of the writers, although it may not use their tables.
///
/// # Errors
/// As [`settle`].
pub(crate) async fn settle_before(session: &mut Session, plan: &VersionedPlan) -> SqlResult<()> {
    let deferred = session.txn.deferred_locks.as_ref().filter(|own| !own.is_working);
    match deferred.and_then(|own| reason_to_settle(plan, own.backlog.calls_routines())) {
        Some(reason) => settle_early(session, reason).await,
        None => Ok(()),
    }
}

/// `follows_with_routines`: a later round may call routines, which see what the transaction has done by then.
fn reason_to_settle(plan: &VersionedPlan, follows_with_routines: bool) -> Option<&'static str> {
    let planned = &plan.planned;
    let (runs_queries, has_effects) = match &planned.plan {
        Plan::Ddl(ddl) => (
            ddl.query().is_some(),
            !matches!(**ddl, DdlPlan::AlterTable { .. } | DdlPlan::CreateIndex { .. }),
        ),
        Plan::Session(command) => (false, !matches!(command, SessionPlan::Show { .. })),
        // Each of their statements comes here.
        Plan::Do(_) | Plan::Call(_) | Plan::Txn(_) => (false, false),
        other => (true, other.writes()),
    };
    let reads_sequence = |used: &RelationUse| match plan.catalog.relation_by_oid(used.relation) {
        Some(Relation::Virtual(view)) => view.name == "pg_sequences",
        other => matches!(other, Some(Relation::Sequence(_))),
    };
    let only_inserts = matches!(&planned.plan, Plan::Write(write)
        if matches!(&write.op, WriteOp::Insert(insert) if insert.on_conflict.is_none()));
    let locks_rows = mode_of_reading(&planned.plan) != TableLockMode::AccessShare
        || !only_inserts && plan.shared_tables.iter().any(|(table, _)| !is_temporary(*table));
    if has_effects && follows_with_routines {
        Some("This statement could affect a function that the change calls.")
    } else if !runs_queries {
        None
    } else if planned.calls_sequences || planned.uses.iter().any(reads_sequence) {
        Some("This statement uses a sequence, from which writers may still take numbers.")
    } else if plan.calls_routines {
        // A stable function reads at the snapshot of its caller.
        Some("This statement calls a function, which may read the table.")
    } else {
        locks_rows.then_some("This statement locks rows, for which the table's writers could wait.")
    }
}

/// Settles before a statement that uses `tables`, if one of them needs that.
///
/// # Errors
/// As [`settle`].
pub(crate) async fn settle_for(session: &mut Session, tables: &[u32]) -> SqlResult<()> {
    match tables.iter().any(|table| session.txn.is_unsettled(*table)) {
        true => settle_early(session, "This statement needs the rows to stand still.").await,
        false => Ok(()),
    }
}

/// Settles before COMMIT, and tells the client the `reason`.
///
/// # Errors
/// As [`settle`].
pub(crate) async fn settle_early(session: &mut Session, reason: &str) -> SqlResult<()> {
    let Some(deferred) = session.txn.deferred_locks.clone() else { return Ok(()) };
    // A routine of the change's own work would read what the earlier steps have not finished. The table's lock refuses it.
    if deferred.is_working && deferred.backlog.has_steps() {
        return Ok(());
    }
    let catalog = session.catalog().await?;
    let mut names = deferred.locks.iter().filter_map(|(oid, _)| Some(&catalog.table(*oid)?.name));
    let what = names.next().map_or("its tables".to_owned(), |name| format!("table \"{name}\""));
    let message = format!("the schema change locks {what} from now until the transaction ends");
    session.core.notice(SqlError::notice(message).with_detail(reason));
    settle(session).await?;
    if deferred.is_working {
        // The statement that works catches up when it is done.
        session.txn.edit_deferred_locks(|own| own.is_working = true);
    }
    Ok(())
}

/// Takes the deferred locks, and completes the work on rows.
///
/// # Errors
/// Those of class 23 for a row that was written meanwhile; what ends a lock wait.
pub(crate) async fn settle(session: &mut Session) -> SqlResult<()> {
    let (Some(deferred), Some(kv)) = (session.txn.deferred_locks.clone(), session.txn.kv.clone())
    else {
        return Ok(());
    };
    let (core, mut limits) = (session.core.clone(), session.limits());
    limits.lock = limits.lock.into_iter().chain(deferred.lock_timeout).min();
    let _reporting = (!deferred.is_working).then(|| core.progress.resume(deferred.progress));
    tokio::select! {
        biased;
        settled = lock_and_catch_up(session, &deferred, &*kv, limits) => settled,
        error = core.limit_reached(limits) => Err(error),
    }
}

async fn lock_and_catch_up(
    session: &mut Session,
    deferred: &DeferredLocks,
    kv: &dyn KvTransaction,
    limits: Limits,
) -> SqlResult<()> {
    let (core, server, job) = (session.core.clone(), session.server.clone(), session.job.clone());
    let own_tracker = job.is_none().then(|| Service::IndexBuilds.tracker());
    let tracker = job.as_ref().map(|job| &job.tracker).or(own_tracker.as_ref());
    let (locks, mut backlog) =
        (Vec::from_iter(deferred.locks.iter().copied()), deferred.backlog.clone());
    if !deferred.is_working {
        // The last statement may have been a weak read.
        kv.begin_statement(StatementMode::Write).await?;
    }
    if !locks.is_empty() {
        let guards = session.txn.guards(&server, kv.id().0);
        let against_writers = locks.iter().map(|(table, _)| (*table, TableLockMode::Share));
        let brake = guards.wanted(&Vec::from_iter(against_writers), &*core);
        let wanted = guards.wanted(&locks, &*core);
        session.txn.edit_deferred_locks(|own| own.is_working = true);
        let follower = Follower { backlog: &mut backlog, core: &core, limits, tracker };
        let locking = wanted.acquire(&*core, limits, tracker);
        let acquired = session.lending(Box::pin(follower.follow_until(locking, &brake))).await?;
        session.txn.guards(&server, kv.id().0).keep_all(acquired);
        lock_table::enforce(session, &locks, kv, limits).await?;
    }
    session.txn.set_deferred_locks(None);
    if !is_planted(PlantedBug::LastCatchUpIsSkipped) {
        session.lending(Box::pin(backlog.catch_up(limits))).await?;
    }
    backlog.change_sequences(limits).await
}

struct Follower<'a> {
    backlog: &'a mut Backlog,
    core: &'a SessionCore,
    limits: Limits,
    tracker: Option<&'a Tracker>,
}

impl Follower<'_> {
    /// Gets close to the writers, and stays there while `locking` waits.
    async fn follow_until(
        mut self,
        locking: impl Future<Output = SqlResult<Acquired>>,
        brake: &Wanted,
    ) -> SqlResult<Acquired> {
        self.core.progress.enter(ChangePhase::CatchingUp);
        self.get_close(brake).await?;
        self.core.progress.enter(ChangePhase::WaitingForLocks);
        let (locked, mut is_locked) = watch::channel(false);
        let locking = async { locking.await.inspect(|_| _ = locked.send_replace(true)) };
        let following = async {
            while timeout(ROUND_INTERVAL, is_locked.changed()).await.is_err() {
                self.backlog.catch_up(self.limits).await?;
            }
            Ok(())
        };
        tokio::try_join!(locking, following).map(|(acquired, ())| acquired)
    }

    async fn get_close(&mut self, brake: &Wanted) -> SqlResult<()> {
        let (mut level, mut last) = (0, Duration::MAX);
        while level <= BRAKE_LEVEL_MAX {
            self.tracker.inspect(|tracker| tracker.begin_step());
            let began = Instant::now();
            let rows = tokio::select! {
                biased;
                rows = self.backlog.catch_up(self.limits) => rows?,
                error = slow_writers(brake, level, self.core, self.limits), if level > 0 => return Err(error),
            };
            self.tracker.inspect(|tracker| tracker.progress());
            let took = began.elapsed();
            if took <= SHORT_ROUND || rows <= FEW_ROWS {
                break;
            }
            level += u32::from(took.div_f64(GAIN) > last);
            last = took;
        }
        Ok(())
    }
}

/// Returns only if the transaction is a deadlock victim, or is interrupted.
async fn slow_writers(brake: &Wanted, level: u32, core: &SessionCore, limits: Limits) -> SqlError {
    loop {
        sleep(BRAKE_HOLD * 4 / (1 << level)).await;
        match brake.acquire(core, Limits { lock: None, ..limits }, None).await {
            Ok(_held) => sleep(BRAKE_HOLD).await,
            Err(error) => return error,
        }
    }
}
