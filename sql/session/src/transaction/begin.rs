//! Where a statement begins: its transaction, the tables it holds, its snapshot.
//!
//! ```text
//! plan ─▶ open transaction ─▶ share the tables ─▶ plan still current? ─▶ snapshot, id ─▶ catalog still the newest? ─▶ fit ─▶ run
//!                 ▲                                     │ no: plan again                     │ no
//!                 └─────────────────────────────────────┴────────────────────────────────────┘
//! ```
//!
//! In this order, since a schema change may come in at each step: a writer that has waited for one
//! must not follow the old schema, and what a change drops stays until those who were open before
//! it are gone. `snapshot_schema.rs` fits the plan to a snapshot that is older than its catalog.

mod snapshot_schema;

use super::facts::Facts;
use super::tables::mode_of_reading;
use super::transaction::Block;
use super::{Session, now_micros};
use crate::locks::table_locks::TableGuards;
use crate::session::prepared::{Prepared, VersionedPlan};
use catalog::FIRST_NORMAL_OID;
use catalog::temporary::is_temporary;
use core_domain::{
    ConsistencyLevel, Key, KvError, KvResult, KvStatements, KvTransaction, ReadAt, ReadWish,
    ReplicationMode, Span, StatementMode, Timestamp, TxnId, TxnSettings,
};
use datum::{Datum, TypeContext};
use executor::execution::ExecContext;
use executor::write::provisional::resolves;
use plan::{Access, Plan};
use schema_changes::temporary;
use snapshot_schema::concurrent_schema_change;
use sql_base::limits::{Deadline, Limits};
use sql_base::{SqlError, SqlResult};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

const CATALOG_PAUSE: Duration = Duration::from_millis(20);

impl Session {
    /// Holds the tables of a statement and begins it, with the plan that is current at its snapshot: another
    /// node may have changed the schema a moment ago.
    ///
    /// # Errors
    /// As `hold_tables`; of the store.
    pub(super) async fn hold_and_begin(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: &Arc<[Datum]>,
    ) -> SqlResult<(Arc<VersionedPlan>, Arc<ExecContext>)> {
        loop {
            let (plan, ctx) = self.begin_with_current_plan(plan, prepared, params).await?;
            if self.rely_on_tables(&plan, &ctx).await? {
                return Ok((plan, ctx));
            }
        }
    }

    async fn begin_with_current_plan(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: &Arc<[Datum]>,
    ) -> SqlResult<(Arc<VersionedPlan>, Arc<ExecContext>)> {
        let mut plan = self.hold_tables(plan, prepared).await?;
        let is_first = self.txn.snapshot_catalog.is_none();
        let keeps_snapshot = self.txn.isolation.keeps_snapshot();
        let mut is_kept = self.txn.as_of.is_some()
            || !is_first && (keeps_snapshot || self.fixed_view().is_some());
        let (kv, snapshot) = loop {
            let has_ceiling = self.server.catalog.ceiling().is_some();
            let (kv, snapshot) = self.take_snapshot(&plan).await?;
            // In this order: a newer catalog may come in between.
            let is_known = !self.server.catalog.is_outdated()
                || Box::pin(self.learn_schema(&*kv, &plan, snapshot)).await?;
            let is_current = self.is_on_known_catalog(&plan);
            if is_current && (is_known || is_kept) {
                break (kv, snapshot);
            }
            if has_ceiling && !is_known {
                Box::pin(self.pause_for_catalog()).await?;
            }
            // The transaction's first snapshot may be older than the new schema, or newer than the known one.
            let needs_snapshot = keeps_snapshot && !is_kept;
            match (needs_snapshot, self.txn.has_locked_tables) {
                (true, false) => self.begin_block_again().await,
                (true, true) if is_known => is_kept = true,
                (true, true) => return Err(concurrent_schema_change()),
                (false, _) => {}
            }
            if needs_snapshot || !is_current {
                plan = self.hold_tables(&plan, prepared).await?;
            }
        };
        // A schema change that failed after a savepoint may have taken the snapshot.
        let is_older = || keeps_snapshot && self.server.catalog.last_change() > snapshot;
        if is_first && (is_kept || is_older()) {
            Box::pin(self.find_snapshot_catalog(&plan, snapshot)).await?;
        }
        self.note_snapshot(&*kv, &plan);
        let plan = self.fit_to_snapshot(plan, prepared)?;
        let ctx = self.exec_context(kv, snapshot, &plan, params.clone())?;
        Ok((plan, ctx))
    }

    /// Whether `plan` was made on the newest catalog that this node knows.
    fn is_on_known_catalog(&self, plan: &VersionedPlan) -> bool {
        self.server.catalog.known_version() == Some(plan.catalog.version())
    }

    /// The catalog has changed. Returns whether this node now knows one that is as new as `snapshot`.
    async fn learn_schema(
        &self,
        kv: &dyn KvStatements,
        plan: &VersionedPlan,
        snapshot: Timestamp,
    ) -> SqlResult<bool> {
        let catalog = &self.server.catalog;
        let is_provisional = self.txn.replication == Some(ReplicationMode::Provisional);
        match (plan.planned.plan.writes(), is_provisional) {
            (true, true) => Ok(catalog.glance().await || catalog.is_right_at(snapshot)),
            (false, _) if kv.statement().guarantee.served != ConsistencyLevel::Strong => {
                Ok(catalog.is_right_at(snapshot) || catalog.glance().await)
            }
            _ => self.catch_up().await.map(|()| true),
        }
    }

    /// There is no snapshot as old as the known catalog, and the leaders of the newer one have just failed to answer. Another
    /// attempt may need no other node, so without a pause it would keep its thread.
    async fn pause_for_catalog(&self) -> SqlResult<()> {
        tokio::select! {
            biased;
            error = self.limits().reached(&self.core) => Err(error),
            () = tokio::time::sleep(CATALOG_PAUSE) => Ok(()),
        }
    }

    /// For a first snapshot that may be older than the catalog of `plan`.
    async fn find_snapshot_catalog(
        &mut self,
        plan: &VersionedPlan,
        snapshot: Timestamp,
    ) -> SqlResult<()> {
        let then = tokio::select! {
            biased;
            then = self.server.catalog.at(snapshot) => then?,
            error = self.limits().reached(&self.core) => return Err(error),
        };
        self.txn.snapshot_catalog = Some(match self.txn.as_of {
            None if plan.catalog.temporary_version() != 0 => {
                temporary::with_temporary_of(&then, &plan.catalog)?.0
            }
            _ => then,
        });
        Ok(())
    }

    /// Knows the schema as of the last timestamp that somebody here has drawn.
    async fn catch_up(&self) -> SqlResult<()> {
        let catalog = &self.server.catalog;
        if !catalog.is_outdated() {
            return Ok(());
        }
        tokio::select! {
            biased;
            caught_up = catalog.catch_up() => caught_up,
            error = self.limits().reached(&self.core) => Err(error),
        }
    }

    /// The plan that is current in the open transaction, which shares the tables that it writes and,
    /// in a block, those that it reads.
    ///
    /// # Errors
    /// 55P03 if a table stays locked; what has become wrong with the statement in the meantime.
    async fn hold_tables(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
    ) -> SqlResult<Arc<VersionedPlan>> {
        let mut plan = plan.clone();
        loop {
            let kv = self.open_transaction(&plan).await?;
            if !plan.exclusive_tables.is_empty() {
                Box::pin(self.hold_read_mostly(&plan, &*kv)).await?;
            }
            let (owner, limits) = (kv.id().0, self.limits());
            for (table, mode) in &plan.shared_tables {
                let guards = self.txn.guards(&self.server, owner);
                guards.hold(*table, *mode, &self.core, limits).await?;
            }
            let mode = mode_of_reading(&plan.planned.plan);
            if self.txn.is_explicit()
                || self.is_nested()
                || plan.planned.plan.writes()
                || self.server.table_locks.any_against_readers()
            {
                for table in &plan.read_tables {
                    let guards = self.txn.guards(&self.server, owner);
                    guards.hold(*table, mode, &self.core, limits).await?;
                }
            }
            if self.txn.guards.as_ref().is_some_and(TableGuards::has_changed) {
                Box::pin(self.follow_changed_tables(false)).await?;
            }
            // A plan on the transaction's own catalog is in no cache, so it would be bound again.
            if self.txn.catalog.is_some() && self.is_on_known_catalog(&plan) {
                return Ok(plan);
            }
            let current = self.plan_to_run(prepared).await?;
            if current.catalog.version() == plan.catalog.version() && self.txn.catalog.is_none() {
                return Ok(current);
            }
            plan = current;
        }
    }

    /// Opens the transaction that `plan` runs in, if none is open and the plan may run in it.
    pub(super) async fn open_transaction(
        &mut self,
        plan: &VersionedPlan,
    ) -> SqlResult<Arc<dyn KvTransaction>> {
        self.txn.catalog.iter().try_for_each(|own| own.check())?;
        self.drain_open_stream().await;
        if plan.planned.plan.writes() {
            self.finish_queries_if_large().await?;
        }
        if self.txn.block == Block::None && self.txn.kv.is_none() {
            self.start_transaction(now_micros());
        }
        if let Some(text) = &plan.planned.as_of {
            Box::pin(self.read_past(text)).await?;
        }
        if self.txn.read_only && plan.planned.plan.writes() {
            return Err(SqlError::new(
                "25006",
                format!("cannot execute {} in a read-only transaction", plan.planned.tag.0),
            ));
        }
        let defers_locks = self.effective.is_optimistic
            && self.txn.isolation.keeps_snapshot()
            && self.txn.kv.is_none();
        let kv = self.txn.open(&self.server).await?;
        kv.configure(TxnSettings {
            memory_bytes_max: Some(self.effective.transaction_memory),
            read_by_quorum: Some(self.effective.reads_by_quorum),
            fence_wait_limit: Some(self.core.clone()),
            defers_locks,
        });
        self.go_by(kv.id());
        Ok(kv)
    }

    /// The running transaction is known by this id from now on, also to those who wait for its tables or
    /// advisory locks: a circle that runs through its rows as well would not be found otherwise.
    pub(super) fn go_by(&mut self, id: TxnId) {
        self.core.txn_id.store(id.0, Ordering::Relaxed);
        if let Some(guards) = &mut self.txn.guards {
            guards.rename(id.0);
        }
    }

    /// As `await_dots`, for no longer than the statement may take.
    pub(super) async fn await_own_hints(&mut self) -> SqlResult<()> {
        let (core, limits, started) = (self.core.clone(), self.limits(), Instant::now());
        let awaited = tokio::select! {
            biased;
            awaited = Box::pin(self.await_dots()) => awaited,
            error = limits.reached(&core) => Err(error),
        };
        self.dots_awaited = started.elapsed();
        awaited
    }

    /// The guarantee that this session asks for when it reads.
    pub(super) fn read_wish(&self, plan: &VersionedPlan) -> ReadWish {
        // Other statements may read other tables at this snapshot.
        let is_shared = self.txn.isolation.keeps_snapshot()
            || plan.calls_routines
            || self.outermost_read_only().is_some();
        let floor = match (self.effective.consistency, is_shared) {
            (ConsistencyLevel::Strong, _) => Timestamp::ZERO,
            (_, false) => self.schema_since(plan),
            (_, true) => self.server.catalog.last_change(),
        };
        let keeps_snapshot =
            self.txn.isolation.keeps_snapshot() && self.txn.snapshot_catalog.is_some();
        // At every level a session reads its temporary tables as it has left them.
        let may_read_temporary = match is_shared {
            true => !keeps_snapshot && plan.catalog.temporary_version() != 0,
            false => plan.tables().any(|table| is_temporary(*table)),
        };
        let floor = if may_read_temporary { floor.max(self.seen) } else { floor };
        let floor = floor.max(self.txn.locked_at.unwrap_or_default());
        let beside = if keeps_snapshot { Timestamp::ZERO } else { self.core.seen_beside() };
        // The transaction has filled its new indexes and checked its new constraints on the newest rows.
        let needs_newest = self.txn.catalog.is_some() && !self.txn.isolation.keeps_snapshot();
        ReadWish {
            level: if needs_newest { ConsistencyLevel::Strong } else { self.effective.consistency },
            after: self.seen.max(beside),
            floor,
            ceiling: self.server.catalog.ceiling(),
            staleness_max: self.effective.max_staleness,
            wait_max: self.effective.causal_timeout,
            reads_widely: plan.reads_widely(),
        }
    }

    pub(super) fn transaction_types(&mut self) -> Arc<TypeContext> {
        let now = self.txn.started_at;
        let types = || Arc::new(TypeContext { now, ..self.effective.types.clone() });
        self.txn.types.get_or_insert_with(types).clone()
    }

    /// What ends the running statement, or one that begins now.
    pub(super) fn limits(&self) -> Limits {
        Limits {
            statement: self.outer_deadline().unwrap_or_else(|| {
                let limit = self.effective.statement_timeout?;
                Some(self.core.deadline.get().unwrap_or_else(|| Instant::now() + limit))
            }),
            transaction: self.txn.deadline,
            lock: self.effective.lock_timeout,
        }
    }

    /// Begins a schema change, once its locks have settled the plan.
    pub(super) async fn begin_statement(
        &mut self,
        plan: &VersionedPlan,
        params: Arc<[Datum]>,
    ) -> SqlResult<Arc<ExecContext>> {
        let (kv, snapshot) = self.take_snapshot(plan).await?;
        if self.txn.snapshot_catalog.is_none() && self.txn.isolation.keeps_snapshot() {
            Box::pin(self.find_snapshot_catalog(plan, snapshot)).await?;
        }
        self.note_snapshot(&*kv, plan);
        self.exec_context(kv, snapshot, plan, params)
    }

    /// Begins the key-value statement.
    async fn take_snapshot(
        &mut self,
        plan: &VersionedPlan,
    ) -> SqlResult<(Arc<dyn KvTransaction>, Timestamp)> {
        let kv = self.open_transaction(plan).await?;
        let is_raft = plan.planned.plan.writes() && !self.writes_provisionally(&*kv, plan)?;
        if !self.dots.is_empty()
            && (self.effective.consistency != ConsistencyLevel::Eventual
                || is_raft && plan.meets_hints()?)
        {
            self.await_own_hints().await?;
        }
        let recent = self.try_begin_recent(&*kv, plan, is_raft);
        if !self.is_nested() {
            self.bets.is_recent = recent.is_some();
        }
        if let Some(snapshot) = recent {
            self.go_by(kv.id());
            return Ok((kv, snapshot));
        }
        let fixed = self.fixed_view().map(|(state, _)| state.clone());
        let begun = async {
            if let Some(mut state) = fixed
                && let Some(snapshot) = state.snapshot
            {
                (state.guarantee.waited, state.guarantee.redirects) = Default::default();
                kv.resume_statement(state);
                return Ok(snapshot);
            }
            match (is_raft, self.txn.as_of) {
                // Its id comes along with the snapshot: the tables were held without one.
                (true, _) => kv.begin_statement(StatementMode::Write).await,
                (false, Some(_)) => kv.begin_statement(StatementMode::Strong).await,
                (false, None) => self.begin_read(&*kv, plan, &plan.read_spans()).await,
            }
        };
        let snapshot = tokio::select! {
            biased;
            snapshot = begun => snapshot?,
            error = self.limits().reached(&self.core) => return Err(error),
        };
        self.go_by(kv.id());
        Ok((kv, snapshot))
    }

    /// Begins a statement that reads `spans` at the session's consistency level.
    pub(super) async fn begin_read(
        &self,
        kv: &dyn KvStatements,
        plan: &VersionedPlan,
        spans: &[Span],
    ) -> KvResult<Timestamp> {
        let mut wish = self.read_wish(plan);
        let deadline = wish.ceiling.map(|_| Instant::now() + wish.wait_max);
        let begun = kv.begin_statement(StatementMode::Read(&wish, spans)).await;
        // One slow answer is enough to set a ceiling, so it does not prove that this node is cut off.
        if let (Err(KvError::Behind(_)), Some(deadline)) = (&begun, deadline)
            && Box::pin(self.server.catalog.lift_ceiling(deadline)).await
        {
            wish.ceiling = None;
            return kv.begin_statement(StatementMode::Read(&wish, spans)).await;
        }
        begun
    }

    /// The statement runs at the snapshot that it has taken.
    fn note_snapshot(&mut self, kv: &dyn KvTransaction, plan: &VersionedPlan) {
        if plan.planned.calls_routines && !plan.shared_tables.is_empty() {
            // A stable function must not see the rows that this statement writes before its first call.
            kv.pin_statement();
        }
        match self.is_nested() {
            true => self.fix_view(kv, &plan.catalog),
            false => self.routines.statement_timestamp = now_micros(),
        }
        if !self.dots_awaited.is_zero() {
            let mut statement = kv.statement();
            statement.guarantee.waited += std::mem::take(&mut self.dots_awaited);
            kv.resume_statement(statement);
        }
        if kv.summary().sees_hints {
            self.note_hints_seen();
        }
        self.txn.snapshot_catalog.get_or_insert_with(|| plan.catalog.clone());
    }

    fn exec_context(
        &mut self,
        kv: Arc<dyn KvTransaction>,
        snapshot: Timestamp,
        plan: &VersionedPlan,
        params: Arc<[Datum]>,
    ) -> SqlResult<Arc<ExecContext>> {
        self.last_actor = plan.made_for.actor;
        let types = self.transaction_types();
        let current_row = self.current_row(&plan.planned, &params)?;
        let is_system = |used: &plan::RelationUse| used.relation < FIRST_NORMAL_OID;
        let reads_system = plan.planned.uses.iter().any(is_system);
        let limits = self.limits();
        let deadline = Arc::new(Deadline::at(limits.statement));
        let facts = Facts {
            server: self.server.clone(),
            core: self.core.clone(),
            catalog: plan.catalog.clone(),
            database: self.database.oid,
            authority: plan.authority.clone(),
            txn: kv.clone(),
            snapshot: Some(snapshot),
            deadline: deadline.clone(),
            limits,
            locks: Arc::default(),
            in_block: self.txn.block != Block::None,
            changed_sequences: self.txn.at_commit.changed_sequences.clone(),
        };
        Ok(Arc::new(ExecContext {
            host: Arc::new(facts),
            database: self.database.oid,
            schemas: plan.authority.schemas.clone(),
            txn: kv,
            snapshot,
            is_recent: self.bets.is_recent && !self.is_nested(),
            read_at: ReadAt::Snapshot,
            catalog: plan.catalog.clone(),
            types,
            params,
            statement_timestamp: self.routines.statement_timestamp,
            deadline,
            limits,
            lock_timeout: self.effective.lock_timeout,
            is_provisional: self.txn.replication == Some(ReplicationMode::Provisional),
            calls_routines: plan.calls_routines,
            cte_rows: self.transition_rows(&plan.catalog)?,
            shared_queries: None,
            current_row,
            named: reads_system.then(|| Arc::new(self.named())),
            listed_catalog: reads_system.then(|| self.listed_catalog()).flatten(),
            unseen: None,
            profile: None,
            unordered_scans: 0.into(),
            displaced: self.txn.displaced.clone(),
        }))
    }
}

impl VersionedPlan {
    fn tables(&self) -> impl Iterator<Item = &u32> {
        self.read_tables.iter().chain(self.shared_tables.iter().map(|(table, _)| table))
    }

    /// Whether one of its tables takes provisional writes, which leaders do not have yet.
    fn meets_hints(&self) -> SqlResult<bool> {
        self.tables().try_fold(false, |meets, table| Ok(meets || resolves(&self.catalog, *table)?))
    }

    /// Whether it is likely to take more than one request.
    fn reads_widely(&self) -> bool {
        let Plan::Oltp(oltp) = &self.planned.plan else { return true };
        !matches!(oltp.access, Access::PkGet { .. }) && !oltp.access.is_by_row_key()
    }

    /// Where the rows are that running it looks at.
    fn read_spans(&self) -> Vec<Span> {
        let tables = self.tables().filter_map(|oid| self.catalog.table(*oid));
        tables.map(|table| Span::prefix(Key::table_prefix(table.id))).collect()
    }
}
