//! BEGIN, COMMIT, ROLLBACK, SAVEPOINT: the transaction's state machine.

use super::two_phase::{self, name_in_use};
use super::{commit_check, constraints, lost_race, notifications, past, statistics, suspended};
use crate::server::Server;
use crate::session_core::SessionCore;
use crate::state::Session;
use crate::state::transaction::{
    Block, Loss, Savepoint, Transaction, failed_block, lost_transaction,
};
use core_domain::prepared::{Verdict, name_key};
use core_domain::time::cluster_micros;
use core_domain::{
    Key, KvError, SavepointKind, Timestamp, TxnId, TxnSettings, out_of_line, record,
};
use ddl::AtCommit;
use executor::deferred::Deferred;
use executor::statement::Outcome;
use executor::statistics::uncommitted::Uncommitted;
use locks::{TableGuards, explain_lost_grant};
use settings::registry::at;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use syntax::options::{TxnModes, TxnPlan};
use tokio::time::Instant;

impl Session {
    /// Several statements of one simple query, or a pipeline until Sync, are one transaction.
    /// Idempotent; nothing in a transaction block.
    pub fn begin_implicit(&mut self) {
        self.follow_system_settings();
        if self.txn.block == Block::None {
            self.start_transaction(cluster_micros());
            self.txn.block = Block::Implicit;
            self.core.in_transaction.store(true, Ordering::Release);
        }
    }

    /// Whether there is anything for [`end_implicit`](Self::end_implicit) to end.
    pub fn is_implicit(&self) -> bool {
        self.txn.block == Block::Implicit
    }

    /// Commits what `begin_implicit` began, or rolls it back after an error. Nothing if there is
    /// none, or if BEGIN has turned it into a block.
    ///
    /// # Errors
    /// The commit failed; everything was rolled back.
    pub async fn end_implicit(&mut self) -> SqlResult<()> {
        if self.txn.block != Block::Implicit {
            return Ok(());
        }
        if self.txn.has_failed() {
            self.abort().await;
            self.meter.counters.lock().rollbacks += 1;
            return Ok(());
        }
        let _timeout = self.start_timeout();
        let trips = self.core.round_trips.read();
        let committed = self.commit().await;
        // A pipeline that only shows the receipt must not change it.
        if self.core.round_trips.read() != trips {
            self.meter.note_round_trips(&self.core);
        }
        let mut counters = self.meter.counters.lock();
        *if committed.is_ok() { &mut counters.commits } else { &mut counters.rollbacks } += 1;
        committed
    }

    pub(crate) fn start_transaction(&mut self, now: i64) {
        // After COMMIT AND CHAIN nobody speaks to the client in between.
        self.publish_token();
        *self.core.sequence_use.lock() = Default::default();
        if let Some(handles) = &self.effective.types.tids {
            handles.end_transaction();
        }
        self.core.has_exported_snapshot.store(false, Ordering::Relaxed);
        let now =
            self.core.proxied.get().map_or(now, |own| own.volatile.lock().start_transaction(now));
        self.txn = Transaction {
            isolation: self.effective.default_isolation,
            read_only: self.effective.default_read_only,
            started_at: now,
            deadline: self.effective.transaction_timeout.map(|limit| Instant::now() + limit),
            ..Transaction::default()
        };
    }

    pub(crate) fn begin(&mut self, modes: &TxnModes) -> SqlResult<&'static str> {
        match self.txn.block {
            Block::Explicit => {
                self.core.notice(SqlError::warning(
                    "25001",
                    "there is already a transaction in progress",
                ));
                self.txn.set_modes(&self.core, modes)?;
                return Ok(modes.tag());
            }
            // What the query has done so far becomes part of the block.
            Block::Implicit => self.txn.block = Block::Explicit,
            Block::None => {
                self.start_transaction(cluster_micros());
                self.txn.block = Block::Explicit;
            }
        }
        self.core.in_transaction.store(true, Ordering::Release);
        self.txn.publish_modes(&self.core);
        publish_default_deferrable(&self.core);
        self.txn.set_modes(&self.core, modes)?;
        Ok(modes.tag())
    }

    pub(crate) fn push_savepoint(&mut self, name: &str) {
        let savepoint = Savepoint {
            name: name.to_owned(),
            kv: self.txn.kv.as_ref().map(|kv| kv.savepoint(SavepointKind::Writes)),
            settings_mark: self.core.settings.lock().mark(),
            guards_mark: self.txn.guards.as_ref().map_or(0, TableGuards::mark),
            deferred_locks: self.txn.deferred_locks.clone(),
            advisory_mark: self.core.advisory.mark(),
            pending_mark: self.core.pending.lock().mark(),
            cursors_mark: self.txn.cursors,
            portals_mark: self.portals.bound,
            large_objects_mark: self.txn.large_objects.mark(),
            analyses_mark: self.core.uncommitted.lock().analyses.len(),
            read_only: self.txn.read_only,
            constraints: self.core.deferred.lock().mark(),
            catalog: self.txn.catalog.clone(),
            temporary: self.txn.temporary.clone(),
            at_commit: self.txn.at_commit.clone(),
        };
        self.txn.savepoints.push(savepoint);
    }

    /// `at` is its position among the transaction's savepoints.
    pub(crate) async fn rollback_to_savepoint(&mut self, at: usize) -> SqlResult<()> {
        self.txn.savepoints.truncate(at + 1);
        self.txn.undo_to_savepoint(&self.core).await?;
        self.portals.undo(self.txn.savepoints[at].portals_mark);
        let savepoint = &self.txn.savepoints[at];
        self.portals.cursors.retain(|_, cursor| cursor.is_of_before(savepoint.cursors_mark));
        self.txn.large_objects.rollback_to(savepoint.large_objects_mark);
        self.txn.catalog.clone_from(&savepoint.catalog);
        self.txn.temporary.clone_from(&savepoint.temporary);
        self.txn.at_commit.clone_from(&savepoint.at_commit);
        self.core.deferred.lock().rollback_to(&savepoint.constraints);
        self.core.uncommitted.lock().analyses.truncate(savepoint.analyses_mark);
        self.txn.read_only = savepoint.read_only;
        self.core.settings.lock().rollback_to(savepoint.settings_mark);
        self.txn.set_deferred_locks(savepoint.deferred_locks.clone());
        self.txn.failed = false;
        self.txn.stream_failed.store(false, Ordering::Release);
        self.renew_effective();
        Ok(())
    }

    /// If a block is open, it has failed just now: as in PostgreSQL, what it holds is free at once,
    /// back to its latest savepoint, and not when the client gets round to saying ROLLBACK.
    pub(crate) async fn give_back(&mut self) {
        if self.txn.block != Block::Explicit {
            return;
        }
        if !self.txn.savepoints.is_empty() {
            if let Err(error) = self.txn.undo_to_savepoint(&self.core).await {
                tracing::debug!(
                    target: "sql::session::control",
                    %error, "locks left to the transaction's end"
                );
            }
            return;
        }
        if let Some(kv) = &self.txn.kv {
            kv.rollback().await;
        }
        self.txn.await_rollback().await;
        self.txn.release_tables().await;
        self.txn.go_by(&self.core, TxnId(0));
        self.core.advisory.end_transaction().await;
    }

    /// Commits whatever is there, and does what was put off until then.
    ///
    /// # Errors
    /// Everything was rolled back, except for 40003.
    pub async fn commit(&mut self) -> SqlResult<()> {
        commit_or_prepare(self, None).await
    }

    /// Rolls back whatever is there.
    pub async fn abort(&mut self) {
        out_of_line(|| roll_back(self)).await;
    }
}

impl Transaction {
    fn release_savepoint(&mut self, name: &str) -> SqlResult<&'static str> {
        if !self.is_explicit() {
            return Err(no_block("RELEASE SAVEPOINT"));
        }
        let at = self.find_savepoint(name)?;
        self.read_only = self.savepoints[at].read_only;
        self.savepoints.truncate(at);
        Ok("RELEASE")
    }

    /// Undoes the writes since the latest savepoint, and frees what was locked since.
    async fn undo_to_savepoint(&mut self, core: &SessionCore) -> SqlResult<()> {
        let Some(savepoint) = self.savepoints.last() else { return Ok(()) };
        if let (Some(kv), Some(mark)) = (&self.kv, savepoint.kv) {
            kv.rollback_to(mark)?;
            core.current_rows.rollback_to(mark);
            if let Err(error) = kv.release_since(mark).await {
                tracing::debug!(
                    target: "sql::session::control",
                    txn = %kv.id(), %error, "locks left to the transaction's end"
                );
            }
        }
        if let Some(guards) = &mut self.guards {
            guards.release_to(savepoint.guards_mark).await;
        }
        core.pending.lock().rollback_to(savepoint.pending_mark);
        core.advisory.rollback_to(savepoint.advisory_mark).await;
        Ok(())
    }
}

pub(crate) async fn control(session: &mut Session, plan: &TxnPlan) -> SqlResult<Outcome> {
    match plan {
        TxnPlan::CommitPrepared(_) | TxnPlan::RollbackPrepared(_) => {
            session.core.permit_effect().await?;
        }
        TxnPlan::Commit { .. } | TxnPlan::Prepare(_)
            if session.txn.loss == Some(Loss::Unreported) =>
        {
            session.abort().await;
            return Err(lost_transaction());
        }
        _ => {}
    }
    let tag = match plan {
        TxnPlan::Begin(modes) => session.begin(modes)?,
        TxnPlan::BeginPast { modes, as_of } => {
            out_of_line(|| past::begin_past(session, modes, as_of)).await?
        }
        TxnPlan::Commit { chain } => commit_command(session, *chain).await?,
        TxnPlan::Rollback { chain } => rollback_command(session, *chain).await?,
        TxnPlan::Prepare(name) => out_of_line(|| prepare_transaction(session, name)).await?,
        TxnPlan::CommitPrepared(name) => {
            out_of_line(|| two_phase::finish_prepared(session, name, Verdict::Commit)).await?
        }
        TxnPlan::RollbackPrepared(name) => {
            out_of_line(|| two_phase::finish_prepared(session, name, Verdict::Rollback)).await?
        }
        TxnPlan::Savepoint(name) => savepoint(session, name)?,
        TxnPlan::Release(name) => session.txn.release_savepoint(name)?,
        TxnPlan::RollbackTo(name) => out_of_line(|| rollback_to(session, name)).await?,
        TxnPlan::SetTransaction(modes) => {
            if session.txn.block == Block::None {
                session.core.notice(SqlError::warning(
                    "25P01",
                    "SET TRANSACTION can only be used in transaction blocks",
                ));
            } else {
                session.txn.set_modes(&session.core, modes)?;
            }
            "SET"
        }
        TxnPlan::SetSnapshot(id) => {
            out_of_line(|| session.import_snapshot(id)).await.map(|()| "SET")?
        }
        TxnPlan::SetSessionCharacteristics(modes) => {
            set_characteristics(session, modes)?;
            "SET"
        }
        TxnPlan::SetConstraints { names, deferred } => {
            out_of_line(|| constraints::set_constraints(session, names.as_deref(), *deferred))
                .await?;
            "SET CONSTRAINTS"
        }
    };
    Ok(Outcome::Complete { tag: tag.to_owned() })
}

fn publish_default_deferrable(core: &SessionCore) {
    let mut settings = core.settings.lock();
    let default = settings.get(at::DEFAULT_DEFERRABLE).clone();
    settings.publish(at::TRANSACTION_DEFERRABLE, &default);
}

fn set_characteristics(session: &mut Session, modes: &TxnModes) -> SqlResult<()> {
    if let Some(isolation) = modes.isolation {
        session.core.set("default_transaction_isolation", isolation.as_str(), false)?;
    }
    if let Some(read_only) = modes.read_only {
        let value = if read_only { "on" } else { "off" };
        session.core.set("default_transaction_read_only", value, false)?;
    }
    if let Some(deferrable) = modes.deferrable {
        let value = if deferrable { "on" } else { "off" };
        session.core.set("default_transaction_deferrable", value, false)?;
    }
    Ok(())
}

async fn commit_command(session: &mut Session, chain: bool) -> SqlResult<&'static str> {
    let (block, modes) = (session.txn.block, session.txn.modes(&session.core));
    let tag = if session.txn.has_failed() {
        session.abort().await;
        "ROLLBACK"
    } else {
        if block != Block::Explicit {
            warn_no_transaction(&session.core, "COMMIT", chain)?;
        }
        if !chain && session.exported.is_some() {
            session.txn.is_plain_commit = true;
            session.reporter().expect_outcome(&Outcome::Complete { tag: "COMMIT".to_owned() });
        }
        session.commit().await?;
        "COMMIT"
    };
    begin_next_block(session, chain, block, &modes)?;
    Ok(tag)
}

async fn prepare_transaction(session: &mut Session, name: &str) -> SqlResult<&'static str> {
    let (block, modes) = (session.txn.block, session.txn.modes(&session.core));
    if block != Block::Explicit {
        warn_no_transaction(&session.core, "PREPARE TRANSACTION", false)?;
    }
    let tag = if block == Block::None || session.txn.has_failed() {
        session.abort().await;
        "ROLLBACK"
    } else {
        session
            .reporter()
            .expect_outcome(&Outcome::Complete { tag: "PREPARE TRANSACTION".to_owned() });
        commit_or_prepare(session, Some(name)).await?;
        "PREPARE TRANSACTION"
    };
    begin_next_block(session, false, block, &modes)?;
    Ok(tag)
}

async fn rollback_command(session: &mut Session, chain: bool) -> SqlResult<&'static str> {
    let (block, modes) = (session.txn.block, session.txn.modes(&session.core));
    if block != Block::Explicit {
        warn_no_transaction(&session.core, "ROLLBACK", chain)?;
    }
    session.abort().await;
    begin_next_block(session, chain, block, &modes)?;
    Ok("ROLLBACK")
}

fn begin_next_block(
    session: &mut Session,
    chain: bool,
    block: Block,
    modes: &TxnModes,
) -> SqlResult<()> {
    session.portals.forget_bound();
    match (chain, block) {
        (true, _) => session.begin(modes).map(|_| ()),
        // The statements that follow in the same query are one transaction again.
        (false, Block::Implicit) => {
            session.begin_implicit();
            Ok(())
        }
        (false, Block::None | Block::Explicit) => Ok(()),
    }
}

fn warn_no_transaction(core: &SessionCore, command: &str, chain: bool) -> SqlResult<()> {
    if chain {
        let message = format!("{command} AND CHAIN can only be used in transaction blocks");
        return Err(SqlError::new("25P01", message));
    }
    core.notice(SqlError::warning("25P01", "there is no transaction in progress"));
    Ok(())
}

fn savepoint(session: &mut Session, name: &str) -> SqlResult<&'static str> {
    if !session.txn.is_explicit() {
        return Err(no_block("SAVEPOINT"));
    }
    session.push_savepoint(name);
    Ok("SAVEPOINT")
}

async fn rollback_to(session: &mut Session, name: &str) -> SqlResult<&'static str> {
    if !session.txn.is_explicit() {
        return Err(no_block("ROLLBACK TO SAVEPOINT"));
    }
    let at = session.txn.find_savepoint(name)?;
    session.rollback_to_savepoint(at).await.map(|()| "ROLLBACK")
}

/// With a `name`, the transaction is prepared. The session ends it in the same way.
async fn commit_or_prepare(session: &mut Session, name: Option<&str>) -> SqlResult<()> {
    if session.txn.has_failed() {
        session.abort().await;
        return Err(failed_block());
    }
    if let Err(error) = run_deferred(session).await.and_then(|()| session.run_on_commit()) {
        session.abort().await;
        return Err(session.explain_conflict(error));
    }
    let mut prepared = None;
    if let Some(name) = name {
        let described =
            out_of_line(|| two_phase::describe_prepared(session, name)).await.map(Box::new);
        match described {
            Ok(described) => prepared = Some(described),
            Err(error) => {
                session.abort().await;
                return Err(error);
            }
        }
    }
    let catalog = match commit_check::prepare_commit(session).await {
        Ok(catalog) => catalog,
        Err(error) => {
            session.abort().await;
            return Err(error);
        }
    };
    let announced = notifications::announce(session).await?;
    if let Err(error) = commit_check::add_commit_checks(session).await {
        session.abort().await;
        return Err(error);
    }
    session.reporter().describe_commit(announced.as_ref().map(|announced| &announced.listening));
    let mut txn = std::mem::take(&mut session.txn);
    let has_written = txn.kv.as_ref().is_some_and(|kv| kv.summary().has_writes);
    let guards = txn.guards.take();
    let mut committed_at = Timestamp::ZERO;
    if let Some(kv) = &txn.kv {
        let began = has_written.then(Instant::now);
        kv.configure(TxnSettings {
            fence_wait_limit: Some(session.core.clone()),
            commit_gate: session.core.proxied.get().map(|_| session.core.clone() as _),
            ..TxnSettings::default()
        });
        let ending = match &prepared {
            Some(prepared) => kv.prepare(name_key(&prepared.name), record::encode(prepared).into()),
            None => kv.commit(),
        };
        let passing = sql_base::cpu::Passing::begin();
        let committed = telemetry::trace::span("commit").around(ending).await;
        drop(passing);
        if let Some(began) = began {
            session.server.monitor.metrics.commit_seconds.observe(began.elapsed().as_secs_f64());
        }
        match committed {
            Ok(receipt) => {
                committed_at = receipt.timestamp;
                session.causal.saw(&session.server, receipt.timestamp);
                receipt
                    .hint
                    .into_iter()
                    .for_each(|left| session.causal.note_hint(&session.core, left));
            }
            Err(error) => {
                session.causal.saw(&session.server, kv.summary().newest_met);
                // Dropping the transaction rolls it back; a retry must not find its locks.
                kv.rollback().await;
                let lost_lock = session.core.advisory.check().await.err();
                session.core.advisory.end_transaction().await;
                if matches!(error, KvError::OutcomeUnknown { .. })
                    && let Some(announced) = announced
                {
                    out_of_line(|| notifications::perhaps_announced(session, announced)).await;
                }
                if let (KvError::OutcomeUnknown { .. }, Some(own)) =
                    (&error, session.core.proxied.get())
                {
                    own.gate.lock().has_committed = true;
                }
                if matches!(error, KvError::OutcomeUnknown { .. }) && txn.temporary.is_some() {
                    session.temporary.give_up(&session.core);
                }
                let error = match error {
                    KvError::Conflict { key, .. }
                        if name.is_some_and(|name| key == name_key(name)) =>
                    {
                        name_in_use(name.unwrap_or_default())
                    }
                    KvError::LockTimeout { .. } => session.core.fence_wait_ended(),
                    KvError::Aborted { .. } => lost_lock.unwrap_or_else(|| error.into()),
                    error => explain_lost_grant(error).into(),
                };
                if let Some(guards) = guards {
                    guards.release().await;
                }
                after_rollback(session);
                return Err(lost_race::explain_refused_commit(session, error, txn.isolation));
            }
        }
    }
    session.portals.hold_cursors();
    if let Some(temporary) = txn.temporary {
        session.temporary.committed = temporary;
    }
    if let Some(catalog) = catalog {
        session.server.catalog.install(catalog, committed_at);
        session.server.statistics.schema_changed();
    }
    let Uncommitted { changes, analyses, .. } =
        std::mem::take(&mut *session.core.uncommitted.lock());
    if !changes.is_empty() {
        session.server.shared.statistics.activity.committed(changes, committed_at);
    }
    // Whoever waits for the tables must not go on with old numbers. Of new sequences nobody has any.
    let is_old = |sequence: &&u32| {
        txn.snapshot_catalog.as_ref().is_some_and(|old| old.sequence(**sequence).is_some())
    };
    let begun: Vec<u32> = txn.at_commit.changed_sequences.iter().filter(is_old).copied().collect();
    if !begun.is_empty() {
        out_of_line(|| session.server.forget_numbers(&begun)).await;
    }
    // The next statement must see the new schema before the tables are free again.
    if let Some(guards) = guards {
        guards.release().await;
    }
    after_commit(&session.server, &session.core, txn.at_commit);
    session.core.advisory.end_transaction().await;
    session.core.settings.lock().commit();
    end_block(session);
    if let Some(announced) = announced {
        out_of_line(|| notifications::finish_announcement(session, announced)).await;
    }
    session.reporter().note_commit(has_written || name.is_some());
    if !analyses.is_empty() {
        out_of_line(|| statistics::save_analyses(session, analyses)).await;
    }
    Ok(())
}

async fn roll_back(session: &mut Session) {
    let mut txn = std::mem::take(&mut session.txn);
    if let Some(kv) = &txn.kv {
        // Its client may have been told of it, as of a duplicate.
        session.causal.saw(&session.server, kv.summary().newest_met);
        kv.rollback().await;
    }
    txn.await_rollback().await;
    txn.release_tables().await;
    session.core.advisory.end_transaction().await;
    after_rollback(session);
}

/// Deferred triggers may open cursors WITH HOLD, and the functions of those may defer more.
async fn run_deferred(session: &mut Session) -> SqlResult<()> {
    loop {
        constraints::check_deferred(session, None).await?;
        if !suspended::finish_held_queries(session).await? {
            return Ok(());
        }
    }
}

fn after_commit(server: &Arc<Server>, core: &SessionCore, at_commit: AtCommit) {
    for (kind, description) in at_commit.audit {
        server.audit(kind, core.user.to_string(), description);
    }
    if !at_commit.new_groups.is_empty() {
        tokio::spawn(split_off(server.clone(), at_commit.new_groups));
    }
}

fn after_rollback(session: &mut Session) {
    notifications::forget_announcement(session);
    *session.core.uncommitted.lock() = Uncommitted::default();
    session.core.settings.lock().rollback_to(0);
    session.portals.cursors.retain(|_, cursor| cursor.is_held());
    end_block(session);
}

/// The statement was alone and only read: its rows keep the transaction, the session forgets it.
pub(crate) fn release(session: &mut Session) {
    session.txn = Transaction::default();
    if session.core.advisory.is_in_use() {
        let core = session.core.clone();
        tokio::spawn(async move { core.advisory.end_transaction().await });
    }
    session.core.settings.lock().commit();
    end_block(session);
}

fn end_block(session: &mut Session) {
    *session.core.deferred.lock() = Deferred::default();
    session.open_stream = None;
    session.temporary.free(&session.server);
    session.core.in_transaction.store(false, Ordering::Release);
    session.core.txn_id.store(0, Ordering::Relaxed);
    session.core.assigned_id.store(0, Ordering::Relaxed);
    session.renew_effective();
}

fn no_block(command: &str) -> SqlError {
    SqlError::new("25P01", format!("{command} can only be used in transaction blocks"))
}

/// BEGIN AS OF SYSTEM TIME where something was read already.
pub(super) fn begin_conflict() -> SqlError {
    SqlError::new("25001", "BEGIN AS OF SYSTEM TIME must be called before any query")
}

/// Gives committed table groups ranges of their own. One that gets none shares its neighbour's.
async fn split_off(server: Arc<Server>, groups: Vec<u32>) {
    for group in groups {
        if let Err(error) = server.kv.split_at(&Key::group_start(group)).await {
            tracing::warn!(
                target: "sql::session::schema",
                %error, group, "failed to split off a new database's range"
            );
        }
    }
}
