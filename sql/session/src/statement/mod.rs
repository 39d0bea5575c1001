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
//!
//! ```text
//! admit.rs            waits for admission while the node is overloaded
//! copying.rs          COPY's calls from the wire
//! hypothetical.rs     EXPLAIN with hypothetical indexes
//! measure.rs          metrics, statistics and traces of statements
//! pipeline.rs         the transaction of a pipeline of the extended protocol
//! plan_record.rs      a statement's pin, and the history of its plans
//! point.rs            one row by its key, the shortest way
//! point_sequences.rs  `nextval` on that path
//! point_write.rs      writes one row without waiting
//! retry.rs            running it again after a retryable error
//! unavailable.rs      58030: what is out of reach
//! ```

mod admit;
mod copying;
mod hypothetical;
pub(crate) mod measure;
pub(crate) mod pipeline;
mod plan_record;
mod point;
mod point_sequences;
mod point_write;
mod retry;
mod unavailable;

use crate::commands::jobs::job_command;
use crate::commands::{command, cursor, portal, ranges};
use crate::ddl::schema_locks::{self, Source};
use crate::ddl::{change_job, event_triggers, explain, schema};
use crate::planning::{self, describe};
use crate::prepared::{Prepared, VersionedPlan};
use crate::server::{Server, centre_only};
use crate::session_core::Active;
use crate::session_core::limits::timed_out;
use crate::session_core::sequences::SequenceOrder;
use crate::state::Session;
use crate::state::meter::Receipt;
use crate::state::open_stream::{SharedState, SharedStream};
use crate::state::transaction::{Block, failed_block};
use crate::transaction::{
    control, lock_table, lost_race, notifications, recent, settle, steering, suspended,
};
use crate::{conflict_details, routines};
use async_trait::async_trait;
use catalog::Privileges;
use core_domain::{
    ConsistencyLevel, Guarantee, KvTransaction, RoundTrips, box_in_place, out_of_line,
};
use datum::Datum;
use executor::execution::ExecContext;
use executor::parts::FirstPart;
use executor::statement::{Outcome, run_plan};
use executor::stream::{RowSource, RowStream, Tables};
use futures::future::BoxFuture;
use plan::{CopyDirection, DdlPlan, Plan, SessionPlan, UtilityPlan};
use settings::Actor;
use sql_base::Row;
use sql_base::limits::Deadline;
use sql_error::{SqlError, SqlResult};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use unavailable::explain_damage;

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
        execute_boxed(self, prepared, params).await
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
        execute_boxed(self, prepared, params).await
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
        execute_boxed(self, prepared, params).await
    }

    /// # Errors
    /// 25P02, whatever else may be wrong with the statement.
    pub fn refuse_if_failed(&self, prepared: &Prepared) -> SqlResult<()> {
        let ends = || prepared.parsed.as_ref().is_some_and(|parsed| parsed.ends_failed_block());
        if self.txn.has_failed() && !prepared.is_empty() && !ends() {
            return Err(failed_block());
        }
        Ok(())
    }

    pub(crate) async fn execute_prepared(
        &mut self,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<Outcome> {
        if prepared.is_empty() {
            return Ok(Outcome::Empty);
        }
        self.refuse_if_failed(prepared)?;
        self.refuse_if_shut_down()?;
        self.core.end_reservations();
        self.core.knows_epoch.store(false, std::sync::atomic::Ordering::Release);
        self.core.statement_writes.store(false, std::sync::atomic::Ordering::Release);
        if self.core.advisory.is_in_use() {
            out_of_line(|| self.core.advisory.check()).await?;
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
            Plan::Txn(txn) => return out_of_line(|| control::control(self, txn)).await,
            // These take no snapshot, at which they would learn of a newer catalog.
            Plan::Ranges(_) | Plan::Utility(UtilityPlan::LockTable { .. }) => {
                out_of_line(|| self.catalog_for_checks()).await?;
                planning::plan_to_run(self, prepared).await?
            }
            _ => planning::plan_to_run(self, prepared).await?,
        };
        self.execute_plan(&plan, prepared, params).await
    }

    pub(crate) async fn execute_plan(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<Outcome> {
        centre_only::check_statement(&self.server, &plan.planned)?;
        refuse_if_blocked(self, prepared)?;
        if let Some(explain) = steering::explain_options(&plan.planned.plan)
            && explain.analyze
        {
            self.server.settings.rules.refuse_if_blocked(self.database.oid, explain.query_id)?;
        }
        if let Some(error) = &plan.planned.failure {
            return Err(error.clone());
        }
        if self.portals.unstarted_queries().next().is_some() {
            out_of_line(|| portal::start_queries_before(self, plan)).await?;
        }
        suspended::read_before_writes(self, plan).await?;
        if self.txn.deferred_locks.is_some() {
            out_of_line(|| settle::settle_before(self, plan)).await?;
        }
        if self.exported.is_some() && acts_beside_commit(&plan.planned.plan) {
            self.core.permit_effect().await?;
        }
        let columns = &prepared.columns;
        match &plan.planned.plan {
            Plan::Empty => Ok(Outcome::Empty),
            Plan::Txn(txn) => out_of_line(|| control::control(self, txn)).await,
            Plan::Session(command) => {
                out_of_line(|| command::session_command(self, command, columns)).await
            }
            Plan::Prepare(prepare) => {
                out_of_line(|| command::prepare_command(self, prepare, &prepared.text)).await
            }
            Plan::Execute(execute) => out_of_line(|| command::execute_command(self, execute)).await,
            Plan::Explain(explain) if matches!(explain.plan.plan, Plan::Execute(_)) => {
                out_of_line(|| command::explain_execute(self, explain)).await
            }
            Plan::Deallocate(name) => self.prepared.deallocate(name.as_deref()),
            Plan::DeclareCursor(cursor) => {
                out_of_line(|| cursor::declare_cursor(self, cursor, plan, prepared, params)).await
            }
            Plan::Fetch(fetch) => out_of_line(|| self.fetch(fetch)).await,
            Plan::CloseCursor(name) => self.portals.close_cursor(name.as_deref()),
            Plan::Listen(_) | Plan::Unlisten(_) | Plan::Notify { .. } => {
                out_of_line(|| notifications::notification_command(self, &plan.planned.plan)).await
            }
            Plan::Utility(UtilityPlan::LockTable { .. }) => {
                out_of_line(|| lock_table::lock_named_tables(self, plan, prepared)).await
            }
            Plan::Ranges(ranges) => {
                out_of_line(|| ranges::arrange_ranges(self, ranges, plan.planned.tag)).await
            }
            Plan::Job(job) => {
                out_of_line(|| job_command(self, job, plan.planned.tag, columns.as_ref())).await
            }
            Plan::Ddl(_) if !self.routines.is_nested() => {
                out_of_line(|| change_job::run_change(self, plan, prepared, params)).await
            }
            Plan::Copy(copy) if matches!(copy.direction, CopyDirection::From(_)) => {
                out_of_line(|| copying::begin_copy_in(self, plan, prepared)).await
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

    pub(crate) async fn attempt(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: &Arc<[Datum]>,
        alone: bool,
    ) -> SqlResult<Outcome> {
        let mut ddl = None;
        let (plan, ctx) = match &plan.planned.plan {
            Plan::Ddl(_) => {
                let begun = ddl.insert(Box::new(
                    out_of_line(|| schema_locks::begin_ddl(self, plan, prepared, params)).await?,
                ));
                (begun.plan.clone(), begun.ctx.clone())
            }
            _ => self.hold_and_begin(plan, prepared, params).await?,
        };
        let columns = match self.tells_columns && !Arc::ptr_eq(&plan, &prepared.plan()) {
            true => plan.planned.columns.as_deref().map(describe),
            false => prepared.columns.clone(),
        };
        let reserves = !plan.sequence_calls.is_empty() && self.server.kv.are_counters_remote();
        let _reserving = match reserves {
            true => Some(out_of_line(|| point_sequences::reserve_values(self, &plan, &ctx)).await?),
            false => None,
        };
        let recent = ctx.is_recent.then(RoundTrips::current);
        let core = self.core.clone();
        let limits = core.limit_reached(ctx.limits);
        // A statement that has used up its task's budget must not starve the clock that ends it.
        let limits = tokio::task::coop::unconstrained(limits);
        let first = self
            .first_part
            .map(|rows| FirstPart { rows, is_last: alone || self.routines.is_nested() });
        let outcome = if let (Plan::Ddl(statement), Some(begun)) = (&plan.planned.plan, ddl) {
            let source = Source::of(prepared)?;
            tokio::select! {
                biased;
                result = out_of_line(|| event_triggers::run_command(self, *begun, source)) => {
                    let outcome = result?;
                    if !statement.is_local() {
                        schema::audit_at_commit(self, statement, prepared);
                    }
                    Ok(outcome)
                }
                error = limits => Err(error),
            }
        } else if explain::explained(&plan.planned.plan).is_some() {
            out_of_line(|| explain::explain_change(self, &plan, &ctx, prepared)).await
        } else if hypothetical::applies(self, &plan.planned.plan) {
            out_of_line(|| hypothetical::explain(self, &plan.planned, &ctx, prepared)).await
        } else if let Plan::Call(_) | Plan::Do(_) = &plan.planned.plan {
            out_of_line(|| routines::run_procedural(self, &plan.planned, columns, &ctx)).await
        } else if plan.calls_routines && !self.routines.is_nested() {
            // Routines can run only while the session is lent, so the client gets no row before the last of its part is made.
            let first = first.filter(|_| !executor::stream::locks_rows(&plan.planned.plan));
            let whole = out_of_line(|| {
                self.lending(async {
                    let mut outcome = run_plan(&plan.planned, &columns, &ctx, first).await?;
                    if let Some(rows) = rows_to_come(&mut outcome) {
                        rows.read_ahead().await?;
                    }
                    Ok(outcome)
                })
            });
            tokio::select! {
                biased;
                result = whole => result,
                error = limits => Err(error),
            }
        } else if let Some(outcome) =
            point_write::write_alone_at_once(self, &plan, columns.as_ref(), &ctx)
        {
            Ok(outcome)
        } else {
            let _loan = plan.calls_routines.then(|| self.lend());
            // `select!` would copy the future.
            let running = pin!(run_plan(&plan.planned, &columns, &ctx, first));
            tokio::select! {
                biased;
                result = running => result,
                error = limits => Err(error),
            }
        };
        let (mut outcome, seen) = match recent {
            Some(trips) => {
                out_of_line(|| recent::finish_recent(self, outcome, &plan, &ctx, trips)).await?
            }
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
        if let Some(nested) = self.routines.served.as_ref().filter(|_| !self.routines.is_nested()) {
            guarantee.cover(nested);
        }
        let (served, waited) = (guarantee.served, guarantee.waited);
        *self.meter.new_receipt() = guarantee;
        match rows_to_come(&mut outcome) {
            Some(rows) => {
                let (txn, receipt) = (ctx.txn.clone(), self.meter.last_guarantee.clone());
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
        self.causal.saw(&self.server, seen);
        if !alone {
            keep_apart(self, &mut outcome, &ctx);
            if let (Some(_), Outcome::Rows { rows, .. }) = (self.first_part, &mut outcome) {
                rows.tables = Tables::of(&plan.planned.plan, &plan.planned.uses, &ctx.catalog);
                rows.rest.iter().for_each(|query| self.txn.keep_suspended(query, &plan));
            }
            return Ok(outcome);
        }
        let only_reads =
            !plan.planned.plan.writes() && !plan.planned.acts_until_end && !plan.calls_routines;
        let rows = match &mut outcome {
            // Rows still to come: the stream keeps its transaction, which only reads.
            Outcome::Rows { rows, .. } if !rows.is_ready() && only_reads => {
                control::release(self);
                return Ok(outcome);
            }
            Outcome::CopyOut(_) if only_reads => {
                control::release(self);
                return Ok(outcome);
            }
            outcome => rows_to_come(outcome),
        };
        if let Some(rows) = rows {
            // It may wait for locks.
            tokio::select! {
                biased;
                read = rows.read_ahead() => read?,
                error = tokio::task::coop::unconstrained(core.limit_reached(ctx.limits)) => return Err(error),
            }
        }
        // What it gives back reaches the oracle before the client can ask another node.
        self.core.end_reservations();
        self.reporter().expect_outcome(&outcome);
        self.commit().await?;
        Ok(outcome)
    }

    pub(crate) fn sequence_order(&self) -> SequenceOrder {
        SequenceOrder {
            is_strong: self.effective.consistency == ConsistencyLevel::Strong,
            by_quorum: self.effective.reads_by_quorum,
        }
    }

    /// If the session's block has failed outside of `execute`, as while rows were sent: what it holds is free.
    pub async fn free_what_failed(&mut self) {
        if self.txn.has_failed() {
            out_of_line(|| self.give_back()).await;
        }
    }

    /// Removes the detail of an error if it shows values that the session may not read.
    pub fn redact(&self, error: &mut SqlError) {
        let Some((table, columns)) = error.shown_columns.take() else { return };
        let columns = Vec::from_iter(columns.into_iter().map(catalog::ColumnId));
        let catalog = self.known_catalog();
        let may_read = |actor: Actor| {
            !actor.is_enforced
                || catalog.as_ref().is_some_and(|catalog| {
                    let rights = actor.rights(self.database.oid, catalog);
                    rights.has_on_columns(Privileges::SELECT, table, &columns, catalog)
                        && !catalog
                            .table(table)
                            .is_some_and(|own| rights.is_bound_by_policies(own, catalog))
                })
        };
        // The error's rollback may have ended a SET LOCAL ROLE.
        if !may_read(self.effective.identity.actor) || !may_read(self.last_actor) {
            error.detail = None;
        }
    }
}

/// # Errors
/// 53400 if an operator has blocked the statement.
#[inline]
fn refuse_if_blocked(session: &Session, prepared: &Prepared) -> SqlResult<()> {
    session.server.settings.rules.refuse_if_blocked(session.database.oid, prepared.query_id())
}

/// Every crate that awaits an `async fn` compiles it again, with all that it awaits. A boxed future is compiled only here.
fn execute_boxed<'a>(
    session: &'a mut Session,
    prepared: &'a Arc<Prepared>,
    params: Vec<Datum>,
) -> BoxFuture<'a, SqlResult<Outcome>> {
    box_in_place(move || execute_noted(session, prepared, params))
}

async fn execute_noted(
    session: &mut Session,
    prepared: &Arc<Prepared>,
    params: Vec<Datum>,
) -> SqlResult<Outcome> {
    session.follow_system_settings();
    session.core.clear_cancel();
    let had_failed = session.txn.has_failed();
    let shown = session.shown_text.take();
    session.note_activity("active", Some(shown.as_ref().unwrap_or(&prepared.public_text)));
    let _timeout = session.start_timeout();
    let limits = session.limits();
    session.carry_out_setting_requests();
    let mut outcome = session.execute_prepared(prepared, params).await;
    session.carry_out_setting_requests();
    session.core.drop_ordered_values();
    if let Err(error) = &mut outcome {
        out_of_line(|| lost_race::name_the_winner(&session.txn, &session.core, error, limits))
            .await;
        if !had_failed {
            out_of_line(|| session.blame_lost_table_lock(error)).await;
        }
    }
    let mut outcome = outcome.map_err(|error| {
        unavailable::explain_unavailable(
            &session.server,
            &session.effective,
            session.explain_conflict(error),
            prepared,
        )
    });
    if let Err(error) = &outcome
        && error.sqlstate == "58030"
    {
        let writes = prepared.plan().planned.plan.writes();
        session.server.guarantees.refused(writes, session.effective.consistency);
    }
    if outcome.is_err() {
        session.meter.last_guarantee = Receipt::default();
        // The next statement has not waited for that.
        session.causal.dots_awaited = Duration::ZERO;
    }
    if outcome.is_err() && session.txn.block == Block::None && session.txn.kv.is_some() {
        session.abort().await;
    }
    if outcome.is_err() && !had_failed {
        out_of_line(|| session.give_back()).await;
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
    session.renew_effective();
    if let (true, Block::Explicit, Some(kv)) = (outcome.is_ok(), session.txn.block, &session.txn.kv)
    {
        // It may have been given an id.
        let id = kv.id();
        session.txn.go_by(&session.core, id);
    }
    let mut outcome = session.noting(outcome);
    let then = session.txn.idle_state();
    match outcome.as_mut().ok().and_then(rows_to_come) {
        Some(rows) => rows.keep_active(Active { core: session.core.clone(), then }),
        None => session.note_activity(then, None),
    }
    outcome
}

/// Whether a statement may have effects that its transaction's rollback does not undo. Functions tell so when they are called.
fn acts_beside_commit(plan: &Plan) -> bool {
    match plan {
        Plan::Ddl(ddl) => {
            matches!(**ddl, DdlPlan::CreateDatabase { .. } | DdlPlan::DropDatabase { .. })
        }
        Plan::Job(_) | Plan::Ranges(_) => true,
        Plan::Utility(utility) => matches!(utility, UtilityPlan::Vacuum { .. }),
        Plan::Session(command) => matches!(command, SessionPlan::AlterSystem { .. }),
        Plan::Empty
        | Plan::Txn(_)
        | Plan::Prepare(_)
        | Plan::Execute(_)
        | Plan::Deallocate(_)
        | Plan::DeclareCursor(_)
        | Plan::Fetch(_)
        | Plan::CloseCursor(_)
        | Plan::Listen(_)
        | Plan::Unlisten(_)
        | Plan::Notify { .. }
        | Plan::Oltp(_)
        | Plan::Query(_)
        | Plan::Write(_)
        | Plan::WithWrites { .. }
        | Plan::WithValues { .. }
        | Plan::Copy(_)
        | Plan::Call(_)
        | Plan::Do(_)
        | Plan::Explain(_) => false,
    }
}

/// In a block, rows that are still to come survive the block's next statement.
fn keep_apart(session: &mut Session, outcome: &mut Outcome, ctx: &ExecContext) {
    let Some(rows) = rows_to_come(outcome) else { return };
    let open_stream = &mut session.open_stream;
    rows.wrap(|inner| {
        let state = tokio::sync::Mutex::new(SharedState { stream: inner, failed: None });
        let (catalog, types) = (ctx.catalog.clone(), ctx.types.clone());
        let shared = Arc::new(SharedStream { state, catalog, types });
        *open_stream = Some(Arc::downgrade(&shared));
        Box::new(SharedSource(shared))
    });
    rows.note_failure_in(session.txn.stream_failed.clone());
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

/// Rows that must have come in time; a client's pauses between them do not count.
struct Timed {
    inner: RowStream,
    left: Duration,
    pub deadline: Arc<Deadline>,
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
    pub txn: Arc<dyn KvTransaction>,
    receipt: Receipt,
    /// Until the first rows are there.
    uncounted: Option<Arc<Server>>,
    /// To explain its errors.
    pub plan: Arc<VersionedPlan>,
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

struct SharedSource(Arc<SharedStream>);

#[async_trait]
impl RowSource for SharedSource {
    async fn next(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        let mut state = self.0.state.lock().await;
        let rows = match state.failed.take() {
            Some(error) => Err(error),
            None => state.stream.next(rows_max).await,
        };
        rows.map_err(|error| conflict_details::explain(error, &self.0.catalog, &self.0.types))
    }
}
