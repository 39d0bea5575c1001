//! The statements of a routine's body. They take the same path through the session as those of a client.

use super::frame::{self, Body, Origin};
use super::{may_end_transaction, restricted};
use crate::planning::{describe, lending};
use crate::prepared::short_paths::Answer;
use crate::prepared::{Prepared, VersionedPlan};
use crate::state::Session;
use crate::transaction::settle;
use crate::transaction::suspended;
use catalog::Catalog;
use datum::{ColumnType, Datum, SqlType};
use executor::calls::{Caller, evaluate_all_in};
use executor::nested::{CachedPlan, Executed, Nested, NestedPlan, SimpleExpression};
use executor::statement::Outcome;
use executor::suspended::Suspended;
use expr::{BoundRoutine, EvalContext, Expr, SessionFacts};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use plan::{Access, FetchPlan, OltpPlan, Plan, Planned, SessionPlan};
use sql_error::{Notice, SqlError, SqlResult, sqlstate};
use std::any::Any;
use std::fmt::Display;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use syntax::Variables;
use syntax::options::TxnPlan;
use tokio::task::coop::unconstrained;

/// The rows that a FOR loop fetches at first and then each time, as in PostgreSQL. Where a loop may commit, it fetches one.
const LOOP_FIRST_ROWS: usize = 10;
const LOOP_NEXT_ROWS: usize = 50;

struct RoutinePlan {
    statement: Arc<syntax::Statement>,
    first: Arc<VersionedPlan>,
    current: Mutex<Arc<Current>>,
    /// The same statement with this LIMIT.
    limited: OnceLock<(usize, NestedPlan)>,
}

/// A plan for one catalog, role and search path.
struct Current {
    prepared: Arc<Prepared>,
    plan: Arc<VersionedPlan>,
}

impl CachedPlan for RoutinePlan {
    fn planned(&self) -> &Planned {
        &self.first.planned
    }
}

impl RoutinePlan {
    fn of(plan: &NestedPlan) -> &Self {
        let plan: &dyn Any = &*plan.0;
        plan.downcast_ref().expect("the session has made every nested plan")
    }
}

impl Current {
    /// The select list, if the statement has nothing else, and none of its functions acts on the transaction.
    fn expressions(&self) -> Option<&[Expr]> {
        let Planned { plan: Plan::Oltp(plan), acts_until_end: false, .. } = &self.plan.planned
        else {
            return None;
        };
        match &**plan {
            OltpPlan {
                access: Access::Values(rows),
                filter: None,
                limit: None,
                offset: None,
                project,
                ..
            } if matches!(&rows[..], [only] if only.is_empty()) => Some(project),
            _ => None,
        }
    }
}

impl Body<'_> {
    /// As [`Nested::plan`], under a search path of the statement's own.
    pub(super) async fn plan_under(
        &mut self,
        statement: &syntax::Statement,
        mut variables: Variables,
        search_path: Option<Vec<String>>,
    ) -> SqlResult<NestedPlan> {
        variables.collation = self.frame().collation;
        variables.tables = self.frame().table_names();
        for untyped in variables.types.iter_mut().filter(|own| own.ty.ty == SqlType::Unknown) {
            untyped.ty = SqlType::Text.into();
        }
        let types: Vec<SqlType> = variables.types.iter().map(|own| own.ty.ty.clone()).collect();
        self.new_plan(statement.in_routine(variables, search_path), &types).await
    }

    /// A plan that calls no routine for the rows after the first `rows`, which executors would compute ahead.
    async fn limited(&mut self, plan: &NestedPlan, rows: usize) -> SqlResult<NestedPlan> {
        let plan = RoutinePlan::of(plan);
        if let Some((_, known)) = plan.limited.get().filter(|(own, _)| *own == rows) {
            return Ok(known.clone());
        }
        let limited =
            self.new_plan(plan.statement.limited(rows), &plan.first.planned.params).await?;
        plan.limited.get_or_init(|| (rows, limited.clone()));
        Ok(limited)
    }

    async fn new_plan(
        &mut self,
        statement: syntax::Statement,
        types: &[SqlType],
    ) -> SqlResult<NestedPlan> {
        let statement = Arc::new(statement);
        let current = self.bind(&statement, types).await?;
        Ok(NestedPlan(Arc::new(RoutinePlan {
            statement,
            first: current.plan.clone(),
            current: Mutex::new(current),
            limited: OnceLock::new(),
        })))
    }

    async fn bind(
        &mut self,
        statement: &Arc<syntax::Statement>,
        types: &[SqlType],
    ) -> SqlResult<Arc<Current>> {
        let plan = self
            .session
            .bind(statement, types)
            .await
            .map_err(|error| error.within(&statement.text))?;
        self.refresh()?;
        let columns = plan.planned.columns.as_deref().map(describe);
        let prepared =
            Arc::new(Prepared::new(statement.text.clone(), 0, statement.clone(), columns, plan));
        Ok(Arc::new(Current { plan: prepared.plan(), prepared }))
    }

    fn if_current(&self, plan: &NestedPlan) -> Option<Arc<Current>> {
        let current = RoutinePlan::of(plan).current.lock();
        self.is_current(&current).then(|| current.clone())
    }

    fn is_current(&self, current: &Current) -> bool {
        Arc::ptr_eq(&current.plan.catalog, &self.facts.scope.catalog)
            && current.plan.fits_settings(&self.session.effective)
    }

    async fn current(&mut self, plan: &NestedPlan) -> SqlResult<Arc<Current>> {
        if let Some(current) = self.if_current(plan) {
            return Ok(current);
        }
        let plan = RoutinePlan::of(plan);
        let current = Box::pin(self.bind(&plan.statement, &plan.first.planned.params)).await?;
        *plan.current.lock() = current.clone();
        Ok(current)
    }

    /// Checks that the routine may run a statement, and gets the session ready for it.
    fn begin(&mut self, planned: &Planned) -> SqlResult<()> {
        self.facts.check_cancel()?;
        restricted::refuse_restricted(&self.session.effective, planned)?;
        let tag = planned.tag.0;
        let only_reads = match &planned.plan {
            Plan::Txn(TxnPlan::SetTransaction(_)) => {
                // After a COMMIT, the body has opened a transaction that has not read anything yet.
                let txn = &mut self.session.txn;
                if txn.snapshot_catalog.is_none()
                    && txn.savepoints.is_empty()
                    && txn.guards.is_none()
                {
                    txn.kv = None;
                }
                false
            }
            Plan::Txn(TxnPlan::SetConstraints { .. } | TxnPlan::SetSessionCharacteristics(_)) => {
                false
            }
            Plan::Txn(_) => {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("{tag} is not allowed in a function"),
                ));
            }
            Plan::Copy(_) => {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "cannot COPY to/from client in a function",
                ));
            }
            Plan::Job(_) | Plan::Session(SessionPlan::AlterSystem { .. }) => {
                return Err(SqlError::new(
                    sqlstate::ACTIVE_SQL_TRANSACTION,
                    format!("{tag} cannot be executed from a function"),
                ));
            }
            Plan::Oltp(_)
            | Plan::Query(_)
            | Plan::WithValues { .. }
            | Plan::DeclareCursor(_)
            | Plan::Empty => !planned.plan.writes(),
            _ => false,
        };
        if !only_reads {
            if self.frame().is_read_only {
                let command = if tag == "SELECT" { "SELECT FOR UPDATE" } else { tag };
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("{command} is not allowed in a non-volatile function"),
                ));
            }
            self.session.core.nested_writes.fetch_add(1, Ordering::Relaxed);
        }
        self.session.suspend_caller();
        (self.session.tells_columns, self.session.first_part) = (true, None);
        *self.session.meter.last_guarantee.lock() = None;
        Ok(())
    }

    /// After a statement, whether it has failed or not.
    fn end<T>(&mut self, result: SqlResult<T>) -> SqlResult<T> {
        let session = &mut *self.session;
        session.open_stream = None;
        session.carry_out_setting_requests();
        match (session.meter.last_guarantee.lock().take(), &mut session.routines.served) {
            (Some(own), Some(all)) => all.cover(&own),
            (own, all @ None) => *all = own,
            (None, Some(_)) => {}
        }
        // An exception handler can read the error, so it must be as the client would get it.
        let result = result.map_err(|error| {
            let mut error = session.explain_conflict(error).with_position(None);
            session.redact(&mut error);
            error
        });
        let refreshed = self.refresh();
        result.and_then(|value| refreshed.map(|()| value))
    }

    async fn run(
        &mut self,
        current: &Current,
        values: &[Datum],
        first_part: usize,
        rows_max: usize,
    ) -> SqlResult<Executed> {
        let Current { prepared, plan } = current;
        if first_part < usize::MAX {
            self.session.fetch_at_first(prepared, first_part);
        }
        let session = &mut *self.session;
        let outcome = session.execute_plan(plan, prepared, values.to_vec()).await;
        session.txn.open(&session.server).await?;
        let outcome = outcome?;
        if let Plan::Ddl(_) = plan.planned.plan {
            frame::check_suspended_statements(session, plan.planned.tag.0, &plan.catalog)?;
        }
        self.collect(outcome, rows_max).await
    }

    async fn collect(&mut self, outcome: Outcome, rows_max: usize) -> SqlResult<Executed> {
        let (columns, mut stream) = match outcome {
            Outcome::Rows { columns, rows } => (columns, rows),
            Outcome::Complete { tag } => {
                return Ok(Executed { count: count_of(&tag), ..Executed::default() });
            }
            Outcome::Empty | Outcome::CopyIn(_) | Outcome::CopyOut(_) => {
                return Ok(Executed::default());
            }
        };
        let rest = stream.rest.take();
        let mut executed = Executed { columns: Some(columns), rest, ..Executed::default() };
        let _loan = (!stream.is_ready()).then(|| self.session.lend());
        while executed.rows.len() < rows_max {
            let batch = tokio::select! {
                biased;
                batch = stream.next(rows_max - executed.rows.len()) => batch?,
                error = unconstrained(self.facts.core.limit_reached(self.facts.limits)) => return Err(error),
            };
            let Some(mut rows) = batch else { break };
            executed.kept.rows_once(&rows)?;
            executed.rows.append(&mut rows);
        }
        executed.count = count_of(&stream.tag()).max(executed.rows.len() as u64);
        Ok(executed)
    }

    fn loop_rows(&self, usual: usize) -> usize {
        if may_end_transaction(&self.session) { 1 } else { usual }
    }

    /// The short paths for one row. They take a new snapshot.
    fn try_short_path(&mut self, current: &Current, values: &[Datum]) -> Option<Executed> {
        if self.frame().is_read_only {
            return None;
        }
        let Current { prepared, plan } = current;
        let (count, row) = match self.session.read_at_once(prepared, values) {
            Some(row) => (u64::from(row.is_some()), row),
            None => self
                .session
                .write_at_once(plan, prepared, values)
                .map(|Answer { row, tag }| (count_of(tag), row))?,
        };
        Some(Executed {
            columns: prepared.columns.clone(),
            rows: Vec::from_iter(row),
            count,
            ..Executed::default()
        })
    }

    /// `Expr::eval`. With `may_call`, the constraint of a domain can call a routine.
    fn value(
        &mut self,
        expr: &Expr,
        row: &[Datum],
        values: &[Datum],
        may_call: bool,
    ) -> SqlResult<Datum> {
        let eval = EvalContext::new(&self.types, &self.facts)
            .with_params(values)
            .with_statement_timestamp(self.session.routines.statement_timestamp);
        let _loan = may_call.then(|| self.session.lend());
        expr.eval(row, &eval).map_err(|error| error.with_position(None))
    }
}

impl Nested for Body<'_> {
    fn parse(&self, sql: &str) -> SqlResult<Vec<syntax::Statement>> {
        let limits = self.session.planning_limits();
        syntax::parse_interruptible(sql, catalog::TABLE_OPTIONS, &|| limits.check())
            .map_err(|error| error.within(sql))
    }

    fn plan<'a>(
        &'a mut self,
        statement: &'a syntax::Statement,
        variables: Variables,
    ) -> BoxFuture<'a, SqlResult<NestedPlan>> {
        Box::pin(async move { self.plan_under(statement, variables, None).await })
    }

    fn execute<'a>(
        &'a mut self,
        plan: &'a NestedPlan,
        values: &'a [Datum],
        rows_max: usize,
    ) -> BoxFuture<'a, SqlResult<Executed>> {
        Box::pin(async move {
            let mut current = self.current(plan).await?;
            if self.session.txn.deferred_locks.is_some() {
                Box::pin(settle::settle_before(&mut self.session, &current.plan)).await?;
            }
            if let Some(exprs) = current.expressions() {
                let row = evaluate_all_in(exprs, &mut InBody { body: self, values }).await?;
                return Ok(Executed {
                    columns: current.prepared.columns.clone(),
                    rows: vec![row],
                    count: 1,
                    ..Executed::default()
                });
            }
            if rows_max < usize::MAX
                && current.plan.calls_routines
                && current.plan.planned.tag.0 == "SELECT"
            {
                let limited = Box::pin(self.limited(plan, rows_max)).await?;
                current = self.current(&limited).await?;
            }
            self.begin(&current.plan.planned)?;
            let result = match self.try_short_path(&current, values) {
                Some(executed) => Ok(executed),
                None => Box::pin(self.run(&current, values, rows_max, rows_max)).await,
            };
            self.end(result).map(|executed| Executed { rest: None, ..executed })
        })
    }

    fn start_loop<'a>(
        &'a mut self,
        plan: &'a NestedPlan,
        values: &'a [Datum],
    ) -> BoxFuture<'a, SqlResult<Executed>> {
        Box::pin(async move {
            let current = self.current(plan).await?;
            let planned = &current.plan.planned;
            if !planned.is_volatile_query || planned.plan.writes() {
                return self.execute(plan, values, usize::MAX).await;
            }
            let first_part = self.loop_rows(LOOP_FIRST_ROWS);
            self.begin(planned)?;
            let result = Box::pin(self.run(&current, values, first_part, usize::MAX)).await;
            self.end(result).inspect(|executed| executed.rest.iter().for_each(Suspended::hold))
        })
    }

    fn continue_loop<'a>(&'a mut self, result: &'a mut Executed) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let Some(query) = result.rest.take() else { return Ok(()) };
            let wanted = self.loop_rows(LOOP_NEXT_ROWS);
            result.kept.give_back();
            self.session.suspend_caller();
            let rows = suspended::resume(&mut self.session, &query, wanted, &result.kept).await;
            result.rows = self.end(rows)?;
            result.rest = (result.rows.len() == wanted).then_some(query);
            Ok(())
        })
    }

    fn as_simple(&self, plan: &NestedPlan) -> Option<SimpleExpression> {
        let current = self.if_current(plan)?;
        let [expr] = current.expressions()? else { return None };
        Some(SimpleExpression { ty: expr.ty().clone(), plan: current })
    }

    fn try_evaluate(
        &mut self,
        expression: &SimpleExpression,
        values: &[Datum],
    ) -> Option<SqlResult<Datum>> {
        let current = expression.plan.downcast_ref::<Current>()?;
        if !self.is_current(current) || may_wait(&self.session, &current.plan) {
            return None;
        }
        let [expr] = current.expressions()? else { return None };
        Some(self.value(expr, &[], values, false))
    }

    fn try_evaluate_appended(
        &mut self,
        plan: &NestedPlan,
        values: &[Datum],
        variable: usize,
    ) -> Option<SqlResult<Datum>> {
        let current = self.if_current(plan).filter(|own| !may_wait(&self.session, &own.plan))?;
        let [Expr::Call { func, args, .. }] = current.expressions()? else { return None };
        let [Expr::Param { index, ty, .. }, element] = args.as_slice() else { return None };
        let appends = matches!(func.def.name, "||" | "array_append")
            && *index == variable
            && func.ty.ty == ty.ty
            && ty.ty.element_type().as_ref() == Some(element.sql_type());
        appends.then(|| self.value(element, &[], values, false))
    }

    fn convert<'a>(
        &'a mut self,
        value: Datum,
        from: &'a ColumnType,
        to: &'a ColumnType,
    ) -> BoxFuture<'a, SqlResult<Datum>> {
        Box::pin(async move {
            let has_no_limits = to.domain.is_none() && (to.typmod < 0 || to.typmod == from.typmod);
            if has_no_limits && (from.ty == to.ty || value.is_null()) {
                return Ok(value);
            }
            let from =
                if from.ty == SqlType::Unknown { SqlType::Text.into() } else { from.clone() };
            if self.session.effective.identity.is_confined() {
                lending::refuse_lending_type(&self.session, to, &self.facts.scope.catalog)?;
            }
            let key = (from, to.clone());
            let conversion = match self.cache().conversions.get(&key) {
                Some(known) => known.clone(),
                None => {
                    let bind =
                        |context: &binder::BindContext<'_>| binder::conversion(&key.0, to, context);
                    let conversion =
                        Arc::new(self.session.binding(&self.facts.scope.catalog, &[], bind)?);
                    // Whether the function of a user's cast may run depends on the role and its guard.
                    let database = self.session.database.oid;
                    let cast = self.facts.scope.catalog.cast_between(
                        database,
                        key.0.ty.oid(),
                        to.ty.oid(),
                    );
                    if cast.is_none_or(|own| own.implementation().is_none()) {
                        self.cache().conversions.insert(key, conversion.clone());
                    }
                    conversion
                }
            };
            self.value(&conversion.0, &[value], &[], conversion.1)
        })
    }

    fn type_named(&self, text: &str) -> SqlResult<ColumnType> {
        self.session
            .binding(&self.facts.scope.catalog, &[], |context| binder::column_type(text, context))
    }

    fn open_cursor<'a>(
        &'a mut self,
        name: Option<&'a str>,
        declare: &'a NestedPlan,
        values: &'a [Datum],
    ) -> BoxFuture<'a, SqlResult<String>> {
        Box::pin(async move {
            let current = self.current(declare).await?;
            let name = name.map(str::to_owned).unwrap_or_else(|| {
                self.session.routines.unnamed_cursors += 1;
                format!("<unnamed portal {}>", self.session.routines.unnamed_cursors)
            });
            if self.session.portals.cursors.contains_key(&name) {
                return Err(SqlError::new(
                    sqlstate::DUPLICATE_CURSOR,
                    format!("cursor \"{name}\" already in use"),
                ));
            }
            self.begin(&current.plan.planned)?;
            let opened = self
                .session
                .open_cursor(&name, &current.plan, &current.prepared, values.to_vec())
                .await;
            self.end(opened.map(|()| name))
        })
    }

    fn fetch<'a>(&'a mut self, fetch: &'a FetchPlan) -> BoxFuture<'a, SqlResult<Executed>> {
        Box::pin(async move {
            self.session.suspend_caller();
            let result = match self.session.fetch(fetch).await {
                Ok(outcome) => self.collect(outcome, usize::MAX).await,
                Err(error) => Err(error),
            };
            self.end(result)
        })
    }

    fn close_cursor(&mut self, name: &str) -> SqlResult<()> {
        self.session.portals.close_cursor(Some(name)).map(drop)
    }

    fn begin_subtransaction(&mut self) {
        self.session.push_savepoint("");
    }

    fn release_subtransaction(&mut self) {
        if let Some(savepoint) = self.session.txn.savepoints.pop() {
            self.session.txn.read_only = savepoint.read_only;
        }
    }

    fn rollback_subtransaction(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move {
            let last = self.session.txn.savepoints.len().checked_sub(1);
            let last = last.ok_or_else(|| SqlError::internal("there is no subtransaction"))?;
            let undone = self.session.rollback_to_savepoint(last).await;
            self.release_subtransaction();
            undone?;
            self.refresh()
        })
    }

    fn end_transaction(&mut self, commits: bool, chain: bool) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move {
            if !self.frame().may_end_transaction {
                return Err(SqlError::new(
                    sqlstate::INVALID_TRANSACTION_TERMINATION,
                    "invalid transaction termination",
                ));
            }
            let session = &mut *self.session;
            if !session.txn.savepoints.is_empty() {
                let verb = if commits { "commit" } else { "roll back" };
                return Err(SqlError::new(
                    sqlstate::INVALID_TRANSACTION_TERMINATION,
                    format!("cannot {verb} while a subtransaction is active"),
                ));
            }
            suspended::finish_held_queries(session).await?;
            let modes = session.txn.modes(&session.core);
            match commits {
                true => session.commit().await?,
                false => session.abort().await,
            }
            session.routines.has_ended_transaction = true;
            session.refuse_if_shut_down()?;
            session.begin_implicit();
            if chain {
                session.txn.set_modes(&session.core, &modes)?;
            }
            session.txn.open(&session.server).await?;
            self.refresh()
        })
    }

    fn notice(&mut self, notice: Notice) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move { self.facts.core.send_notice(notice).await })
    }

    fn eval(&self) -> EvalContext<'_> {
        EvalContext::new(&self.types, &self.facts)
            .with_statement_timestamp(self.session.routines.statement_timestamp)
    }

    fn is_restricted(&self) -> bool {
        self.session.effective.identity.restriction != settings::Restriction::None
    }

    fn catalog(&self) -> &Arc<Catalog> {
        &self.facts.scope.catalog
    }

    fn call_stack(&mut self) -> &mut Vec<Arc<dyn Display + Send + Sync>> {
        &mut self.session.routines.call_stack
    }
}

/// Evaluates the expressions of a body that need no statement.
struct InBody<'a, 's> {
    body: &'a mut Body<'s>,
    values: &'a [Datum],
}

impl Caller for InBody<'_, '_> {
    fn value(&mut self, expr: &Expr) -> SqlResult<Datum> {
        let has_cast = expr.any(&mut |part| matches!(part, Expr::Cast { .. }));
        self.body.value(expr, &[], self.values, has_cast || expr.calls_routine())
    }

    fn call<'a>(
        &'a mut self,
        routine: &'a Arc<BoundRoutine>,
        args: &'a [Datum],
    ) -> BoxFuture<'a, SqlResult<Vec<Datum>>> {
        Box::pin(async move {
            let Body { session, facts, .. } = &mut *self.body;
            let result =
                session.call(&facts.scope.catalog, routine, args, Origin::Expression(facts)).await;
            self.body.refresh()?;
            result
        })
    }
}

/// The number at the end of a command tag.
fn count_of(tag: &str) -> u64 {
    tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// Whether the expressions of `plan` run statements, or must wait for an online schema change of the transaction first.
#[inline]
fn may_wait(session: &Session, plan: &VersionedPlan) -> bool {
    plan.calls_routines || plan.planned.calls_sequences && session.txn.deferred_locks.is_some()
}
