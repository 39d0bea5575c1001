//! Running a plan: its transaction, its limits, its second chances.
//!
//! ```text
//! execute ─▶ current plan ─▶ transaction control, settings, cursors ...        (no retry)
//!                       └──▶ begin statement ─▶ run ─▶ commit if on its own    (again on a lost race,
//!                                                                              while nothing has left)
//! ```
//!
//! A statement on its own (no block around it) is a transaction: when it loses a race it is rolled
//! back and executed again from its start, with a fresh snapshot, as long as none of its rows has
//! left. So is the first statement of a block, with its whole transaction. Later in a block a lost
//! race is the client's to handle (40001).

use super::core::Active;
use super::limits::timed_out;
use super::planning::describe;
use super::schema_locks::Source;
use super::transaction::Block;
use super::unavailable::explain_damage;
use super::{Receipt, Session, lost_race, now_micros};
use crate::server::Server;
use crate::session::prepared::{Prepared, VersionedPlan};
use async_trait::async_trait;
use catalog::Catalog;
use core_domain::{ConsistencyLevel, Guarantee, KvTransaction, RoundTrips};
use datum::{Datum, TypeContext};
use executor::execution::ExecContext;
use executor::parts::FirstPart;
use executor::statement::{Outcome, run_plan};
use executor::stream::{RowSource, RowStream, Tables};
use futures::future::BoxFuture;
use plan::{CopyDirection, Plan, UtilityPlan};
use settings::Effective;
use sql_base::limits::Deadline;
use sql_base::{Row, SqlError, SqlResult};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Rows that a block's next statement must not disturb.
pub(super) type OpenStream = Weak<SharedStream>;

impl Session {
    /// Executes a planned statement. `params` are of the types in `prepared.param_types`.
    ///
    /// # Errors
    /// Whatever went wrong; the session has noted it.
    pub async fn execute(
        &mut self,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<Outcome> {
        (self.tells_columns, self.first_part) = (false, None);
        self.execute_boxed(prepared, params).await
    }

    /// The same for a portal of which `rows` are fetched at first: no others are locked, or passed to
    /// volatile functions, before they are fetched.
    /// Outside a transaction block they are all that there will be.
    ///
    /// # Errors
    /// As `execute`.
    pub async fn execute_in_parts(
        &mut self,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
        rows: usize,
    ) -> SqlResult<Outcome> {
        self.tells_columns = false;
        self.fetch_at_first(prepared, rows);
        self.execute_boxed(prepared, params).await
    }

    pub(super) fn fetch_at_first(&mut self, prepared: &Prepared, rows: usize) {
        let planned = &prepared.plan().planned;
        let matters = executor::stream::locks_rows(&planned.plan) || planned.is_volatile_query;
        self.first_part = matters.then_some(rows);
    }

    /// The same for a simple query, whose columns may change until it has its tables: what counts is
    /// what the outcome says.
    ///
    /// # Errors
    /// As `execute`.
    pub async fn execute_simple(
        &mut self,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<Outcome> {
        (self.tells_columns, self.first_part) = (true, None);
        self.execute_boxed(prepared, params).await
    }

    /// Every crate that awaits an `async fn` compiles it again, with all that it awaits. A boxed future is compiled only here.
    fn execute_boxed<'a>(
        &'a mut self,
        prepared: &'a Arc<Prepared>,
        params: Vec<Datum>,
    ) -> BoxFuture<'a, SqlResult<Outcome>> {
        Box::pin(self.execute_noted(prepared, params))
    }

    async fn execute_noted(
        &mut self,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<Outcome> {
        self.follow_system_settings();
        self.core.clear_cancel();
        let had_failed = self.has_failed();
        let shown = self.shown_text.take();
        self.note_activity("active", Some(shown.as_ref().unwrap_or(&prepared.public_text)));
        let _timeout = self.start_timeout();
        let limits = self.limits();
        self.carry_out_setting_requests();
        let mut outcome = self.execute_prepared(prepared, params).await;
        self.carry_out_setting_requests();
        if let Err(error) = &mut outcome {
            Box::pin(self.name_the_winner(error, limits)).await;
            if !had_failed {
                Box::pin(self.blame_lost_table_lock(error)).await;
            }
        }
        let mut outcome = outcome
            .map_err(|error| self.explain_unavailable(self.explain_conflict(error), prepared));
        if let Err(error) = &outcome
            && error.sqlstate == "58030"
        {
            let writes = prepared.plan().planned.plan.writes();
            self.server.guarantees.refused(writes, self.effective.consistency);
        }
        if outcome.is_err() {
            self.last_guarantee = Receipt::default();
            // The next statement has not waited for that.
            self.dots_awaited = Duration::ZERO;
        }
        if outcome.is_err() && self.txn.block == Block::None && self.txn.kv.is_some() {
            self.abort().await;
        }
        if outcome.is_err() && !had_failed {
            Box::pin(self.give_back()).await;
        }
        if let (Err(error), Some(_)) = (&mut outcome, &shown) {
            // It would point into the template.
            error.position = None;
        }
        if let Err(error) = &mut outcome
            && prepared.offset > 0
            && let Some(position) = &mut error.position
        {
            *position += prepared.offset;
        }
        self.renew_effective();
        if let (true, Block::Explicit, Some(kv)) = (outcome.is_ok(), self.txn.block, &self.txn.kv) {
            // It may have been given an id.
            let id = kv.id();
            self.go_by(id);
        }
        let mut outcome = self.noting(outcome);
        let then = self.idle_state();
        match outcome.as_mut().ok().and_then(rows_to_come) {
            Some(rows) => rows.keep_active(Active { core: self.core.clone(), then }),
            None => self.note_activity(then, None),
        }
        outcome
    }

    /// # Errors
    /// 25P02, whatever else may be wrong with the statement.
    pub fn refuse_if_failed(&self, prepared: &Prepared) -> SqlResult<()> {
        let ends = || prepared.parsed.as_ref().is_some_and(|parsed| parsed.ends_failed_block());
        if self.has_failed() && !prepared.is_empty() && !ends() {
            return Err(failed_block());
        }
        Ok(())
    }

    pub(super) async fn execute_prepared(
        &mut self,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<Outcome> {
        if prepared.is_empty() {
            return Ok(Outcome::Empty);
        }
        self.refuse_if_failed(prepared)?;
        self.refuse_if_shut_down()?;
        self.core.knows_epoch.store(false, std::sync::atomic::Ordering::Release);
        self.core.statement_writes.store(false, std::sync::atomic::Ordering::Release);
        if self.core.advisory.is_in_use() {
            Box::pin(self.core.advisory.check()).await?;
        }
        if params.len() != prepared.param_types.len() {
            return Err(SqlError::new(
                "08P01",
                format!(
                    "bind message supplies {} parameters, but prepared statement requires {}",
                    params.len(),
                    prepared.param_types.len()
                ),
            ));
        }
        // COMMIT and its kin must work whatever the catalog says.
        let plan = match &prepared.plan().planned.plan {
            Plan::Txn(txn) => return Box::pin(self.control(txn)).await,
            // These take no snapshot, at which they would learn of a newer catalog.
            Plan::Ranges(_) | Plan::Utility(UtilityPlan::LockTable { .. }) => {
                Box::pin(self.catalog_for_checks()).await?;
                self.plan_to_run(prepared).await?
            }
            _ => self.plan_to_run(prepared).await?,
        };
        self.execute_plan(&plan, prepared, params).await
    }

    pub(super) async fn execute_plan(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<Outcome> {
        if let Some(error) = &plan.planned.failure {
            return Err(error.clone().into());
        }
        self.read_before_writes(plan).await?;
        let columns = &prepared.columns;
        match &plan.planned.plan {
            Plan::Empty => Ok(Outcome::Empty),
            Plan::Txn(txn) => Box::pin(self.control(txn)).await,
            Plan::Session(command) => Box::pin(self.session_command(command, columns)).await,
            Plan::Prepare(prepare) => Box::pin(self.prepare_command(prepare, &prepared.text)).await,
            Plan::Execute(execute) => Box::pin(self.execute_command(execute)).await,
            Plan::Explain(explain) if matches!(explain.plan.plan, Plan::Execute(_)) => {
                Box::pin(self.explain_execute(explain)).await
            }
            Plan::Deallocate(name) => self.deallocate(name.as_deref()),
            Plan::DeclareCursor(cursor) => {
                Box::pin(self.declare_cursor(cursor, plan, prepared, params)).await
            }
            Plan::Fetch(fetch) => Box::pin(self.fetch(fetch)).await,
            Plan::CloseCursor(name) => self.close_cursor(name.as_deref()),
            Plan::Listen(_) | Plan::Unlisten(_) | Plan::Notify { .. } => {
                Box::pin(self.notification_command(&plan.planned.plan)).await
            }
            Plan::Utility(UtilityPlan::LockTable { .. }) => {
                Box::pin(self.lock_named_tables(plan, prepared)).await
            }
            Plan::Ranges(ranges) => Box::pin(self.arrange_ranges(ranges, plan.planned.tag)).await,
            Plan::Job(job) => {
                Box::pin(self.job_command(job, plan.planned.tag, columns.as_ref())).await
            }
            Plan::Ddl(ddl) if ddl.is_concurrent() => {
                Box::pin(self.change_index_online(plan, prepared, params)).await
            }
            Plan::Copy(copy) if matches!(copy.direction, CopyDirection::From(_)) => {
                Box::pin(self.begin_copy_in(plan, prepared)).await
            }
            Plan::Oltp(_)
            | Plan::Query(_)
            | Plan::Write(_)
            | Plan::WithWrites { .. }
            | Plan::WithValues { .. }
            | Plan::Copy(_)
            | Plan::Utility(_)
            | Plan::Ddl(_)
            | Plan::Call(_)
            | Plan::Do(_)
            | Plan::Explain(_) => self.run(plan, prepared, params).await,
        }
    }

    pub(super) async fn attempt(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: &Arc<[Datum]>,
        alone: bool,
    ) -> SqlResult<Outcome> {
        let mut ddl = None;
        let (plan, ctx) = match &plan.planned.plan {
            Plan::Ddl(_) => {
                let begun =
                    ddl.insert(Box::new(Box::pin(self.begin_ddl(plan, prepared, params)).await?));
                (begun.plan.clone(), begun.ctx.clone())
            }
            _ => self.hold_and_begin(plan, prepared, params).await?,
        };
        let columns = match self.tells_columns && !Arc::ptr_eq(&plan, &prepared.plan()) {
            true => plan.planned.columns.as_deref().map(describe),
            false => prepared.columns.clone(),
        };
        let recent = ctx.is_recent.then(RoundTrips::current);
        let core = self.core.clone();
        let limits = ctx.limits.reached(&core);
        // A statement that has used up its task's budget must not starve the clock that ends it.
        let limits = tokio::task::coop::unconstrained(limits);
        let first =
            self.first_part.map(|rows| FirstPart { rows, is_last: alone || self.is_nested() });
        let outcome = if let (Plan::Ddl(statement), Some(begun)) = (&plan.planned.plan, ddl) {
            tokio::select! {
                biased;
                result = Box::pin(self.run_ddl(*begun, Source::of(prepared)?)) => {
                    let tag = result?;
                    if !statement.is_local() {
                        self.audit_at_commit(statement, prepared);
                    }
                    Ok(Outcome::Complete { tag })
                }
                error = limits => Err(error),
            }
        } else if let Plan::Call(_) | Plan::Do(_) = &plan.planned.plan {
            Box::pin(self.run_procedural(&plan.planned, columns, &ctx)).await
        } else if plan.calls_routines && !self.is_nested() {
            // Routines can run only while the session is lent, so the client gets no row before the last of its part is made.
            let first = first.filter(|_| !executor::stream::locks_rows(&plan.planned.plan));
            let whole = Box::pin(self.lending(async {
                let mut outcome = run_plan(&plan.planned, &columns, &ctx, first).await?;
                if let Some(rows) = rows_to_come(&mut outcome) {
                    rows.read_ahead().await?;
                }
                Ok(outcome)
            }));
            tokio::select! {
                biased;
                result = whole => result,
                error = limits => Err(error),
            }
        } else if let Some(outcome) = self.write_alone_at_once(&plan, columns.as_ref(), &ctx) {
            Ok(outcome)
        } else {
            let _loan = plan.calls_routines.then(|| self.lend());
            tokio::select! {
                biased;
                result = run_plan(&plan.planned, &columns, &ctx, first) => result,
                error = limits => Err(error),
            }
        };
        let (mut outcome, seen) = match recent {
            Some(trips) => Box::pin(self.finish_recent(outcome, &plan, &ctx, trips)).await?,
            None => (outcome?, ctx.snapshot),
        };
        if let Some(at) = ctx.deadline.get() {
            // What never waited was not interrupted; the rows to come have the time that is left.
            let left = at.saturating_duration_since(tokio::time::Instant::now());
            if left.is_zero() {
                return Err(timed_out());
            }
            if let Some(rows) = rows_to_come(&mut outcome) {
                let deadline = ctx.deadline.clone();
                rows.wrap(|inner| Box::new(Timed { inner, left, deadline }));
            }
        }
        let (asked, writes) = (self.effective.consistency, plan.planned.plan.writes());
        let mut guarantee = Guarantee { asked, ..ctx.txn.statement().guarantee };
        if let Some(nested) = self.routines.served.as_ref().filter(|_| !self.is_nested()) {
            guarantee.cover(nested);
        }
        let (served, waited) = (guarantee.served, guarantee.waited);
        *self.new_receipt() = guarantee;
        match rows_to_come(&mut outcome) {
            Some(rows) => {
                let (txn, receipt) = (ctx.txn.clone(), self.last_guarantee.clone());
                let uncounted = Some(self.server.clone());
                rows.wrap(|inner| {
                    Box::new(Receipted {
                        inner,
                        asked,
                        txn,
                        receipt,
                        uncounted,
                        plan: plan.clone(),
                    })
                });
            }
            None => self.server.guarantees.served(writes, asked, served, waited),
        }
        self.saw(seen);
        if !alone {
            self.keep_apart(&mut outcome, &ctx);
            if let (Some(_), Outcome::Rows { rows, .. }) = (self.first_part, &mut outcome) {
                rows.tables = Tables::of(&plan.planned.plan, &plan.planned.uses, &ctx.catalog);
                rows.rest.iter().for_each(|query| self.keep_suspended(query, &plan));
            }
            return Ok(outcome);
        }
        let only_reads =
            !plan.planned.plan.writes() && !plan.planned.acts_until_end && !plan.calls_routines;
        let rows = match &mut outcome {
            // Rows still to come: the stream keeps its transaction, which only reads.
            Outcome::Rows { rows, .. } if !rows.is_ready() && only_reads => {
                self.release();
                return Ok(outcome);
            }
            Outcome::CopyOut(_) if only_reads => {
                self.release();
                return Ok(outcome);
            }
            outcome => rows_to_come(outcome),
        };
        if let Some(rows) = rows {
            // It may wait for locks.
            tokio::select! {
                biased;
                read = rows.read_ahead() => read?,
                error = tokio::task::coop::unconstrained(ctx.limits.reached(&core)) => return Err(error),
            }
        }
        self.commit().await?;
        Ok(outcome)
    }

    /// CREATE SCHEMA's elements: DDL with the new schema first in the search path, `as_owner` after AUTHORIZATION.
    pub(crate) async fn execute_in_schema(
        &mut self,
        statement: &syntax::Statement,
        schema: &str,
        as_owner: bool,
    ) -> SqlResult<()> {
        let catalog = self.catalog().await?;
        let mut schemas = vec![schema.to_owned()];
        schemas.extend(self.effective.schemas.iter().cloned());
        let before = self.effective.clone();
        let mut changed = Effective { schemas: schemas.into(), ..(*before).clone() };
        if let Some(schema) = catalog.schema_named(self.database.oid, schema).filter(|_| as_owner) {
            changed.identity.actor.role = schema.owner;
        }
        self.effective = Arc::new(changed);
        let result = self.execute_element(statement).await;
        self.effective = before;
        result
    }

    async fn execute_element(&mut self, parsed: &syntax::Statement) -> SqlResult<()> {
        let source = Source { parsed, prepared: None };
        let begun = self.plan_ddl(source, &Arc::from([])).await?;
        if !matches!(begun.plan.planned.plan, Plan::Ddl(_)) {
            return Err(SqlError::unsupported("this statement in CREATE SCHEMA"));
        }
        self.run_ddl(begun, source).await.map(drop)
    }

    /// In a block, rows that are still to come survive the block's next statement.
    fn keep_apart(&mut self, outcome: &mut Outcome, ctx: &ExecContext) {
        let Some(rows) = rows_to_come(outcome) else { return };
        let open_stream = &mut self.open_stream;
        rows.wrap(|inner| {
            let state = tokio::sync::Mutex::new(SharedState { stream: inner, failed: None });
            let (catalog, types) = (ctx.catalog.clone(), ctx.types.clone());
            let shared = Arc::new(SharedStream { state, catalog, types });
            *open_stream = Some(Arc::downgrade(&shared));
            Box::new(SharedSource(shared))
        });
        rows.note_failure_in(self.txn.stream_failed.clone());
    }

    /// Reads what an unfinished stream of this block still has to give, or to lock: the statement that comes
    /// moves the transaction's snapshot.
    pub(super) async fn drain_open_stream(&mut self) {
        let Some(shared) = self.open_stream.take().and_then(|weak| weak.upgrade()) else { return };
        let mut state = shared.state.lock().await;
        let drained = match state.stream.find_rest().await {
            Ok(false) => state.stream.read_ahead().await,
            found => found.map(drop),
        };
        if let Err(error) = drained {
            state.stream = RowStream::ready(Vec::new());
            state.failed = Some(error);
        }
    }

    pub(super) fn refuse_if_shut_down(&self) -> SqlResult<()> {
        match self.termination() {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.txn.failed || self.txn.stream_failed.load(Ordering::Acquire)
    }

    /// A transaction block has failed.
    pub(super) fn note_failure(&mut self) {
        if self.txn.block == Block::Explicit && self.txn.savepoints.is_empty() {
            // Nothing of it will be asked for again.
            if let Some(kv) = self.txn.kv.take() {
                self.saw(kv.summary().newest_met);
                self.txn.rollback = Some(tokio::spawn(async move { kv.rollback().await }));
            }
            // They know it, too.
            self.cursors.retain(|_, cursor| cursor.is_held());
            self.txn.guards = None;
        }
        if self.txn.block != Block::None {
            self.txn.failed = true;
        }
    }

    /// If the session's block has failed outside of `execute`, as while rows were sent: what it holds is free.
    pub async fn free_what_failed(&mut self) {
        if self.has_failed() {
            Box::pin(self.give_back()).await;
        }
    }

    /// An error of the wire's own happened: a statement that cannot be parsed, a bad Bind, a
    /// protocol violation.
    pub fn fail(&mut self) {
        self.note_failure();
    }

    pub(super) fn noting<T>(&mut self, result: SqlResult<T>) -> SqlResult<T> {
        if result.is_err() {
            self.note_failure();
        }
        result
    }

    pub(super) fn renew_effective(&mut self) {
        let settings = self.core.settings.lock();
        if !Arc::ptr_eq(settings.effective(), &self.effective) {
            self.effective = settings.effective().clone();
            self.txn.types = None;
            // Set within a transaction, it counts from then on.
            let timeout = self.effective.transaction_timeout;
            let open = self.txn.block != Block::None || self.txn.kv.is_some();
            let timeout = timeout.filter(|_| open);
            self.txn.deadline = match (timeout, self.txn.deadline) {
                (Some(_), Some(deadline)) => Some(deadline),
                (timeout, _) => timeout.map(|limit| tokio::time::Instant::now() + limit),
            };
        }
    }

    pub(super) fn note_activity(&self, state: &'static str, query: Option<&Arc<str>>) {
        let now = now_micros();
        let mut activity = self.core.activity.lock();
        activity.state = state;
        activity.state_change = now;
        if let Some(query) = query {
            activity.query = query.clone();
            activity.query_start = now;
        }
        activity.transaction_start = self.txn.started_at;
    }

    pub(super) fn idle_state(&self) -> &'static str {
        match (self.txn.block, self.has_failed()) {
            (Block::Explicit, true) => "idle in transaction (aborted)",
            (Block::Explicit, false) => "idle in transaction",
            (Block::None | Block::Implicit, _) => "idle",
        }
    }
}

/// Rows that are not all there yet.
fn rows_to_come(outcome: &mut Outcome) -> Option<&mut RowStream> {
    let rows = match outcome {
        Outcome::Rows { rows, .. } => rows,
        Outcome::CopyOut(copy) => &mut copy.rows,
        Outcome::Complete { .. } | Outcome::CopyIn(_) | Outcome::Empty => return None,
    };
    (!rows.is_ready()).then_some(rows)
}

pub(super) fn failed_block() -> SqlError {
    SqlError::new(
        "25P02",
        "current transaction is aborted, commands ignored until end of transaction block",
    )
}

/// Rows that must have come in time; a client's pauses between them do not count.
struct Timed {
    inner: RowStream,
    left: Duration,
    deadline: Arc<Deadline>,
}

#[async_trait]
impl RowSource for Timed {
    async fn next(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        if self.left.is_zero() {
            return Err(timed_out());
        }
        let began = tokio::time::Instant::now();
        self.deadline.renew(Some(began + self.left));
        let rows = tokio::time::timeout(self.left, self.inner.next(rows_max)).await;
        self.left = self.left.saturating_sub(began.elapsed());
        rows.unwrap_or_else(|_| Err(timed_out()))
    }

    async fn find_rest(&mut self) -> SqlResult<bool> {
        self.deadline.renew(Some(tokio::time::Instant::now() + self.left));
        self.inner.find_rest().await
    }
}

/// Rows of a query that is not done before they are: who answered, and whether anybody did, is known then.
struct Receipted {
    inner: RowStream,
    asked: ConsistencyLevel,
    txn: Arc<dyn KvTransaction>,
    receipt: Receipt,
    /// Until the first rows are there.
    uncounted: Option<Arc<Server>>,
    /// To explain its errors.
    plan: Arc<VersionedPlan>,
}

#[async_trait]
impl RowSource for Receipted {
    async fn next(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        let rows = self.inner.next(rows_max).await;
        let guarantee = Guarantee { asked: self.asked, ..self.txn.statement().guarantee };
        let counts = self.uncounted.take();
        let counts = counts.as_ref().map(|server| &server.guarantees);
        match (&rows, counts) {
            (Ok(_), Some(counts)) => {
                counts.served(false, self.asked, guarantee.served, guarantee.waited);
            }
            (Err(error), Some(counts)) if error.sqlstate == "58030" => {
                counts.refused(false, self.asked);
            }
            _ => {}
        }
        *self.receipt.lock() = rows.is_ok().then_some(guarantee);
        rows.map_err(|error| explain_damage(error, &self.plan))
    }

    async fn find_rest(&mut self) -> SqlResult<bool> {
        self.inner.find_rest().await
    }
}

/// A stream that the session can read to its end when it must.
pub(super) struct SharedStream {
    state: tokio::sync::Mutex<SharedState>,
    /// To explain its errors.
    catalog: Arc<Catalog>,
    types: Arc<TypeContext>,
}

struct SharedState {
    stream: RowStream,
    failed: Option<SqlError>,
}

struct SharedSource(Arc<SharedStream>);

#[async_trait]
impl RowSource for SharedSource {
    async fn next(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        let mut state = self.0.state.lock().await;
        let rows = match state.failed.take() {
            Some(error) => Err(error),
            None => state.stream.next(rows_max).await,
        };
        rows.map_err(|error| lost_race::explain(error, &self.0.catalog, &self.0.types))
    }
}
