//! BEGIN, COMMIT, ROLLBACK, SAVEPOINT: the transaction's state machine.

use super::statement::failed_block;
use super::transaction::{Block, Savepoint, Transaction};
use super::two_phase::name_in_use;
use super::{Session, now_micros, schema};
use crate::locks::table_locks::TableGuards;
use crate::locks::table_proofs::explain_lost_grant;
use core_domain::prepared::{Verdict, name_key};
use core_domain::{KvError, SavepointKind, Timestamp, TxnId, TxnSettings, record};
use executor::ddl::AtCommit;
use executor::deferred::Deferred;
use executor::statement::Outcome;
use executor::statistics::uncommitted::Uncommitted;
use settings::isolation_level;
use settings::registry::at;
use sql_base::{SqlError, SqlResult};
use std::sync::atomic::Ordering;
use syntax::options::{TxnModes, TxnPlan};
use tokio::time::Instant;

impl Session {
    pub(super) async fn control(&mut self, plan: &TxnPlan) -> SqlResult<Outcome> {
        let tag = match plan {
            TxnPlan::Begin(modes) => self.begin(modes)?,
            TxnPlan::BeginPast { modes, as_of } => self.begin_past(modes, as_of).await?,
            TxnPlan::Commit { chain } => self.commit_command(*chain).await?,
            TxnPlan::Rollback { chain } => self.rollback_command(*chain).await?,
            TxnPlan::Prepare(name) => Box::pin(self.prepare_transaction(name)).await?,
            TxnPlan::CommitPrepared(name) => {
                Box::pin(self.finish_prepared(name, Verdict::Commit)).await?
            }
            TxnPlan::RollbackPrepared(name) => {
                Box::pin(self.finish_prepared(name, Verdict::Rollback)).await?
            }
            TxnPlan::Savepoint(name) => self.savepoint(name)?,
            TxnPlan::Release(name) => self.release_savepoint(name)?,
            TxnPlan::RollbackTo(name) => self.rollback_to(name).await?,
            TxnPlan::SetTransaction(modes) => {
                if self.txn.block == Block::None {
                    self.core.notice(SqlError::warning(
                        "25P01",
                        "SET TRANSACTION can only be used in transaction blocks",
                    ));
                } else {
                    self.set_modes(modes)?;
                }
                "SET"
            }
            TxnPlan::SetSnapshot(id) => self.import_snapshot(id).await.map(|()| "SET")?,
            TxnPlan::SetSessionCharacteristics(modes) => {
                self.set_characteristics(modes)?;
                "SET"
            }
            TxnPlan::SetConstraints { names, deferred } => {
                self.set_constraints(names.as_deref(), *deferred).await?;
                "SET CONSTRAINTS"
            }
        };
        Ok(Outcome::Complete { tag: tag.to_owned() })
    }

    /// Several statements of one simple query, or a pipeline until Sync, are one transaction.
    /// Idempotent; nothing in a transaction block.
    pub fn begin_implicit(&mut self) {
        if self.txn.block == Block::None {
            self.start_transaction(now_micros());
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
        if self.has_failed() {
            self.abort().await;
            self.counters.lock().rollbacks += 1;
            return Ok(());
        }
        let _timeout = self.start_timeout();
        let trips = self.core.round_trips.read();
        let committed = self.commit().await;
        // A pipeline that only shows the receipt must not change it.
        if self.core.round_trips.read() != trips {
            self.note_round_trips();
        }
        let mut counters = self.counters.lock();
        *if committed.is_ok() { &mut counters.commits } else { &mut counters.rollbacks } += 1;
        committed
    }

    pub(super) fn start_transaction(&mut self, now: i64) {
        // After COMMIT AND CHAIN nobody speaks to the client in between.
        self.publish_token();
        *self.core.sequence_use.lock() = Default::default();
        self.core.has_exported_snapshot.store(false, Ordering::Relaxed);
        self.txn = Transaction {
            isolation: self.effective.default_isolation,
            read_only: self.effective.default_read_only,
            started_at: now,
            deadline: self.effective.transaction_timeout.map(|limit| Instant::now() + limit),
            ..Transaction::default()
        };
    }

    pub(super) fn begin(&mut self, modes: &TxnModes) -> SqlResult<&'static str> {
        match self.txn.block {
            Block::Explicit => {
                self.core.notice(SqlError::warning(
                    "25001",
                    "there is already a transaction in progress",
                ));
                self.set_modes(modes)?;
                return Ok(modes.tag());
            }
            // What the query has done so far becomes part of the block.
            Block::Implicit => self.txn.block = Block::Explicit,
            Block::None => {
                self.start_transaction(now_micros());
                self.txn.block = Block::Explicit;
            }
        }
        self.core.in_transaction.store(true, Ordering::Release);
        self.publish_modes();
        self.publish_default_deferrable();
        self.set_modes(modes)?;
        Ok(modes.tag())
    }

    pub(super) fn set_modes(&mut self, modes: &TxnModes) -> SqlResult<()> {
        if let Some(isolation) = modes.isolation
            && isolation != self.txn.isolation
        {
            let has_begun = self.txn.snapshot_catalog.is_some() || self.txn.kv.is_some();
            let message = match (has_begun, self.txn.savepoints.len()) {
                (true, _) => "SET TRANSACTION ISOLATION LEVEL must be called before any query",
                (_, 1..) => {
                    "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction"
                }
                _ => "",
            };
            if !message.is_empty() {
                return Err(SqlError::new("25001", message));
            }
            self.txn.isolation = isolation;
        }
        if let Some(read_only) = modes.read_only {
            let too_late = self.txn.snapshot_catalog.is_some()
                || self.txn.as_of.is_some()
                || self.txn.kv.as_ref().is_some_and(|kv| kv.options().read_only);
            let is_within = self.txn.savepoints.last().is_some_and(|outer| outer.read_only);
            if self.txn.read_only && !read_only && (too_late || is_within) {
                let message = match is_within {
                    true => "cannot set transaction read-write mode inside a read-only transaction",
                    false => "transaction read-write mode must be set before any query",
                };
                return Err(SqlError::new("25001", message));
            }
            self.txn.read_only = read_only;
        }
        if let Some(deferrable) = modes.deferrable {
            if self.txn.snapshot_catalog.is_some() {
                return Err(SqlError::new(
                    "25001",
                    "SET TRANSACTION [NOT] DEFERRABLE must be called before any query",
                ));
            }
            // Every snapshot here is safe at once: there is nothing to wait for.
            let value = if deferrable { "on" } else { "off" };
            self.core.settings.lock().publish(at::TRANSACTION_DEFERRABLE, value);
        }
        self.publish_modes();
        Ok(())
    }

    fn publish_default_deferrable(&self) {
        let mut settings = self.core.settings.lock();
        let default = settings.get(at::DEFAULT_DEFERRABLE).clone();
        settings.publish(at::TRANSACTION_DEFERRABLE, &default);
    }

    /// What `SHOW transaction_isolation` answers.
    fn publish_modes(&self) {
        let mut settings = self.core.settings.lock();
        settings.publish(at::TRANSACTION_ISOLATION, self.txn.isolation.as_str());
        let read_only = if self.txn.read_only { "on" } else { "off" };
        settings.publish(at::TRANSACTION_READ_ONLY, read_only);
    }

    /// `SET transaction_isolation = ...`.
    pub(super) fn set_mode_setting(&mut self, at: usize, value: &str) -> SqlResult<()> {
        let mut modes = TxnModes::default();
        match at {
            at::TRANSACTION_ISOLATION => modes.isolation = Some(isolation_level(value)),
            _ => modes.read_only = Some(value == "on"),
        }
        if self.txn.block == Block::None { Ok(()) } else { self.set_modes(&modes) }
    }

    fn set_characteristics(&mut self, modes: &TxnModes) -> SqlResult<()> {
        if let Some(isolation) = modes.isolation {
            self.core.set("default_transaction_isolation", isolation.as_str(), false)?;
        }
        if let Some(read_only) = modes.read_only {
            let value = if read_only { "on" } else { "off" };
            self.core.set("default_transaction_read_only", value, false)?;
        }
        if let Some(deferrable) = modes.deferrable {
            let value = if deferrable { "on" } else { "off" };
            self.core.set("default_transaction_deferrable", value, false)?;
        }
        Ok(())
    }

    async fn commit_command(&mut self, chain: bool) -> SqlResult<&'static str> {
        let (block, modes) = (self.txn.block, self.modes());
        let tag = if self.has_failed() {
            self.abort().await;
            "ROLLBACK"
        } else {
            if block != Block::Explicit {
                self.warn_no_transaction("COMMIT", chain)?;
            }
            self.commit().await?;
            "COMMIT"
        };
        self.chain(chain, block, &modes)?;
        Ok(tag)
    }

    async fn prepare_transaction(&mut self, name: &str) -> SqlResult<&'static str> {
        let (block, modes) = (self.txn.block, self.modes());
        if block != Block::Explicit {
            self.warn_no_transaction("PREPARE TRANSACTION", false)?;
        }
        let tag = if block == Block::None || self.has_failed() {
            self.abort().await;
            "ROLLBACK"
        } else {
            self.commit_or_prepare(Some(name)).await?;
            "PREPARE TRANSACTION"
        };
        self.chain(false, block, &modes)?;
        Ok(tag)
    }

    async fn rollback_command(&mut self, chain: bool) -> SqlResult<&'static str> {
        let (block, modes) = (self.txn.block, self.modes());
        if block != Block::Explicit {
            self.warn_no_transaction("ROLLBACK", chain)?;
        }
        self.abort().await;
        self.chain(chain, block, &modes)?;
        Ok("ROLLBACK")
    }

    fn chain(&mut self, chain: bool, block: Block, modes: &TxnModes) -> SqlResult<()> {
        self.forget_portals();
        match (chain, block) {
            (true, _) => self.begin(modes).map(|_| ()),
            // The statements that follow in the same query are one transaction again.
            (false, Block::Implicit) => {
                self.begin_implicit();
                Ok(())
            }
            (false, Block::None | Block::Explicit) => Ok(()),
        }
    }

    pub(super) fn modes(&self) -> TxnModes {
        let deferrable = &**self.core.settings.lock().get(at::TRANSACTION_DEFERRABLE) == "on";
        TxnModes {
            isolation: Some(self.txn.isolation),
            read_only: Some(self.txn.read_only),
            deferrable: Some(deferrable),
            is_start: false,
        }
    }

    fn warn_no_transaction(&self, command: &str, chain: bool) -> SqlResult<()> {
        if chain {
            let message = format!("{command} AND CHAIN can only be used in transaction blocks");
            return Err(SqlError::new("25P01", message));
        }
        self.core.notice(SqlError::warning("25P01", "there is no transaction in progress"));
        Ok(())
    }

    fn savepoint(&mut self, name: &str) -> SqlResult<&'static str> {
        if !self.txn.is_explicit() {
            return Err(no_block("SAVEPOINT"));
        }
        self.push_savepoint(name);
        Ok("SAVEPOINT")
    }

    pub(super) fn push_savepoint(&mut self, name: &str) {
        let savepoint = Savepoint {
            name: name.to_owned(),
            kv: self.txn.kv.as_ref().map(|kv| kv.savepoint(SavepointKind::Writes)),
            settings_mark: self.core.settings.lock().mark(),
            guards_mark: self.txn.guards.as_ref().map_or(0, TableGuards::mark),
            advisory_mark: self.core.advisory.mark(),
            pending_mark: self.core.pending.lock().mark(),
            cursors_mark: self.txn.cursors,
            portals_mark: self.portals_bound,
            analyses_mark: self.core.uncommitted.lock().analyses.len(),
            read_only: self.txn.read_only,
            constraints: self.core.deferred.lock().mark(),
            catalog: self.txn.catalog.clone(),
            temporary: self.txn.temporary.clone(),
            at_commit: self.txn.at_commit.clone(),
        };
        self.txn.savepoints.push(savepoint);
    }

    fn release_savepoint(&mut self, name: &str) -> SqlResult<&'static str> {
        if !self.txn.is_explicit() {
            return Err(no_block("RELEASE SAVEPOINT"));
        }
        let at = self.find_savepoint(name)?;
        self.txn.read_only = self.txn.savepoints[at].read_only;
        self.txn.savepoints.truncate(at);
        Ok("RELEASE")
    }

    async fn rollback_to(&mut self, name: &str) -> SqlResult<&'static str> {
        if !self.txn.is_explicit() {
            return Err(no_block("ROLLBACK TO SAVEPOINT"));
        }
        let at = self.find_savepoint(name)?;
        self.rollback_to_savepoint(at).await.map(|()| "ROLLBACK")
    }

    /// `at` is its position among the transaction's savepoints.
    pub(super) async fn rollback_to_savepoint(&mut self, at: usize) -> SqlResult<()> {
        self.txn.savepoints.truncate(at + 1);
        self.undo_to_savepoint().await?;
        self.undo_portals(self.txn.savepoints[at].portals_mark);
        let savepoint = &self.txn.savepoints[at];
        self.cursors.retain(|_, cursor| cursor.is_of_before(savepoint.cursors_mark));
        self.txn.catalog.clone_from(&savepoint.catalog);
        self.txn.temporary.clone_from(&savepoint.temporary);
        self.txn.at_commit.clone_from(&savepoint.at_commit);
        self.core.deferred.lock().rollback_to(&savepoint.constraints);
        self.core.uncommitted.lock().analyses.truncate(savepoint.analyses_mark);
        self.txn.read_only = savepoint.read_only;
        self.core.settings.lock().rollback_to(savepoint.settings_mark);
        self.txn.failed = false;
        self.txn.stream_failed.store(false, Ordering::Release);
        self.renew_effective();
        Ok(())
    }

    /// Undoes the writes since the latest savepoint, and frees what was locked since.
    async fn undo_to_savepoint(&mut self) -> SqlResult<()> {
        let Some(savepoint) = self.txn.savepoints.last() else { return Ok(()) };
        if let (Some(kv), Some(mark)) = (&self.txn.kv, savepoint.kv) {
            kv.rollback_to(mark)?;
            self.core.current_rows.rollback_to(mark);
            if let Err(error) = kv.release_since(mark).await {
                tracing::debug!(
                    target: "sql::session::control",
                    txn = %kv.id(), %error, "locks left to the transaction's end"
                );
            }
        }
        if let Some(guards) = &mut self.txn.guards {
            guards.release_to(savepoint.guards_mark).await;
        }
        self.core.pending.lock().rollback_to(savepoint.pending_mark);
        self.core.advisory.rollback_to(savepoint.advisory_mark).await;
        Ok(())
    }

    /// If a block is open, it has failed just now: as in PostgreSQL, what it holds is free at once,
    /// back to its latest savepoint, and not when the client gets round to saying ROLLBACK.
    pub(super) async fn give_back(&mut self) {
        if self.txn.block != Block::Explicit {
            return;
        }
        if !self.txn.savepoints.is_empty() {
            if let Err(error) = self.undo_to_savepoint().await {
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
        self.go_by(TxnId(0));
        self.core.advisory.end_transaction().await;
    }

    fn find_savepoint(&self, name: &str) -> SqlResult<usize> {
        self.txn
            .savepoints
            .iter()
            .rposition(|s| s.name == name)
            .ok_or_else(|| SqlError::new("3B001", format!("savepoint \"{name}\" does not exist")))
    }

    /// Commits whatever is there, and does what was put off until then.
    ///
    /// # Errors
    /// Everything was rolled back, except for 40003.
    pub(crate) async fn commit(&mut self) -> SqlResult<()> {
        self.commit_or_prepare(None).await
    }

    /// With a `name`, the transaction is prepared. The session ends it in the same way.
    async fn commit_or_prepare(&mut self, name: Option<&str>) -> SqlResult<()> {
        if self.has_failed() {
            self.abort().await;
            return Err(failed_block());
        }
        if let Err(error) = self.run_deferred().await.and_then(|()| self.run_on_commit()) {
            self.abort().await;
            return Err(self.explain_conflict(error));
        }
        let mut prepared = None;
        if let Some(name) = name {
            let described = Box::pin(self.describe_prepared(name)).await.map(Box::new);
            match described {
                Ok(described) => prepared = Some(described),
                Err(error) => {
                    self.abort().await;
                    return Err(error);
                }
            }
        }
        let catalog = match self.prepare_commit().await {
            Ok(catalog) => catalog,
            Err(error) => {
                self.abort().await;
                return Err(error);
            }
        };
        let announced = self.announce().await?;
        if let Err(error) = self.add_commit_checks().await {
            self.abort().await;
            return Err(error);
        }
        let mut txn = std::mem::take(&mut self.txn);
        let guards = txn.guards.take();
        let mut committed_at = Timestamp::ZERO;
        if let Some(kv) = &txn.kv {
            let began = kv.summary().has_writes.then(Instant::now);
            kv.configure(TxnSettings {
                fence_wait_limit: Some(self.core.clone()),
                ..TxnSettings::default()
            });
            let ending = match &prepared {
                Some(prepared) => {
                    kv.prepare(name_key(&prepared.name), record::encode(prepared).into())
                }
                None => kv.commit(),
            };
            let committed = telemetry::trace::span("commit").around(ending).await;
            if let Some(began) = began {
                self.server.monitor.metrics.commit_seconds.observe(began.elapsed().as_secs_f64());
            }
            match committed {
                Ok(receipt) => {
                    committed_at = receipt.timestamp;
                    self.saw(receipt.timestamp);
                    receipt.hint.into_iter().for_each(|left| self.note_hint(left));
                }
                Err(error) => {
                    self.saw(kv.summary().newest_met);
                    // Dropping the transaction rolls it back; a retry must not find its locks.
                    kv.rollback().await;
                    let lost_lock = self.core.advisory.check().await.err();
                    self.core.advisory.end_transaction().await;
                    if matches!(error, KvError::OutcomeUnknown { .. })
                        && let Some(announced) = announced
                    {
                        Box::pin(self.perhaps_announced(announced)).await;
                    }
                    if matches!(error, KvError::OutcomeUnknown { .. }) && txn.temporary.is_some() {
                        self.give_up_temporary();
                    }
                    let error = match error {
                        KvError::Conflict { key, .. }
                            if name.is_some_and(|name| key == name_key(name)) =>
                        {
                            name_in_use(name.unwrap_or_default())
                        }
                        KvError::LockTimeout { .. } => self.core.fence_wait_ended(),
                        KvError::Aborted { .. } => lost_lock.unwrap_or_else(|| error.into()),
                        error => explain_lost_grant(error).into(),
                    };
                    if let Some(guards) = guards {
                        guards.release().await;
                    }
                    self.after_rollback();
                    return Err(self.explain_refused_commit(error, txn.isolation));
                }
            }
        }
        self.hold_cursors();
        if let Some(temporary) = txn.temporary {
            self.temporary = temporary;
        }
        if let Some(catalog) = catalog {
            self.server.catalog.install(catalog, committed_at);
            self.server.statistics.schema_changed();
        }
        let Uncommitted { changes, analyses } = std::mem::take(&mut *self.core.uncommitted.lock());
        if !changes.is_empty() {
            self.server.shared.statistics.activity.committed(changes, committed_at);
        }
        // Whoever waits for the tables must not go on with old numbers. Of new sequences nobody has any.
        let is_old = |sequence: &&u32| {
            txn.snapshot_catalog.as_ref().is_some_and(|old| old.sequence(**sequence).is_some())
        };
        let begun: Vec<u32> =
            txn.at_commit.changed_sequences.iter().filter(is_old).copied().collect();
        if !begun.is_empty() {
            Box::pin(self.server.forget_numbers(&begun)).await;
        }
        // The next statement must see the new schema before the tables are free again.
        if let Some(guards) = guards {
            guards.release().await;
        }
        self.after_commit(txn.at_commit);
        self.core.advisory.end_transaction().await;
        self.core.settings.lock().commit();
        self.end_block();
        if let Some(announced) = announced {
            Box::pin(self.announced(announced)).await;
        }
        if !analyses.is_empty() {
            Box::pin(self.save_analyses(analyses)).await;
        }
        Ok(())
    }

    /// Deferred triggers may open cursors WITH HOLD, and the functions of those may defer more.
    async fn run_deferred(&mut self) -> SqlResult<()> {
        loop {
            self.check_deferred(None).await?;
            if !self.finish_held_queries().await? {
                return Ok(());
            }
        }
    }

    fn after_commit(&self, at_commit: AtCommit) {
        for (kind, description) in at_commit.audit {
            self.server.audit(kind, self.core.user.to_string(), description);
        }
        if !at_commit.new_groups.is_empty() {
            tokio::spawn(schema::split_off(self.server.clone(), at_commit.new_groups));
        }
    }

    /// Rolls back whatever is there.
    pub(crate) async fn abort(&mut self) {
        let mut txn = std::mem::take(&mut self.txn);
        if let Some(kv) = &txn.kv {
            // Its client may have been told of it, as of a duplicate.
            self.saw(kv.summary().newest_met);
            kv.rollback().await;
        }
        txn.await_rollback().await;
        txn.release_tables().await;
        self.core.advisory.end_transaction().await;
        self.after_rollback();
    }

    fn after_rollback(&mut self) {
        self.forget_announcement();
        *self.core.uncommitted.lock() = Uncommitted::default();
        self.core.settings.lock().rollback_to(0);
        self.cursors.retain(|_, cursor| cursor.is_held());
        self.end_block();
    }

    /// The statement was alone and only read: its rows keep the transaction, the session forgets it.
    pub(super) fn release(&mut self) {
        self.txn = Transaction::default();
        if self.core.advisory.is_in_use() {
            let core = self.core.clone();
            tokio::spawn(async move { core.advisory.end_transaction().await });
        }
        self.core.settings.lock().commit();
        self.end_block();
    }

    fn end_block(&mut self) {
        *self.core.deferred.lock() = Deferred::default();
        self.open_stream = None;
        self.free_temporary();
        self.core.in_transaction.store(false, Ordering::Release);
        self.core.txn_id.store(0, Ordering::Relaxed);
        self.core.assigned_id.store(0, Ordering::Relaxed);
        self.renew_effective();
    }
}

fn no_block(command: &str) -> SqlError {
    SqlError::new("25P01", format!("{command} can only be used in transaction blocks"))
}

/// BEGIN AS OF SYSTEM TIME where something was read already.
pub(super) fn begin_conflict() -> SqlError {
    SqlError::new("25001", "BEGIN AS OF SYSTEM TIME must be called before any query")
}
