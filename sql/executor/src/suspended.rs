//! A query with volatile functions whose rows are fetched in parts, by a cursor, a portal or a FOR loop.
//!
//! As in PostgreSQL, such a function is called only for the rows that are fetched. So the query stops between two
//! parts, and other statements of its transaction may run. It goes on as the caller of a routine does: at its own
//! snapshot, and without seeing what the transaction has written since.
//!
//! ```text
//! DECLARE c CURSOR FOR SELECT nextval('s'), n FROM t     no call
//! FETCH 2 FROM c                                         two calls
//! UPDATE t SET n = 0
//! FETCH 1 FROM c                                         one call, and the old n
//! ```
//!
//! Writes that a large transaction has sent to disk cannot be hidden. So before a statement that may write many rows of
//! its tables, the query reads the rest of its input into memory. If it cannot do that without calls, it runs to its end.

use crate::execution::ExecContext;
use async_trait::async_trait;
use catalog::Oid;
use core_domain::{KvTransaction, SavepointId, StatementState};
use sql_base::Row;
use sql_base::limits::Limits;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::Mutex;

/// The rows that are still to come. Clones share them.
#[derive(Clone)]
pub struct Suspended(Arc<Shared>);

struct Shared {
    /// Locked while the query runs.
    state: Mutex<State>,
    /// Its reader goes on after the end of the transaction.
    is_held: AtomicBool,
}

enum State {
    Running(Box<Query>, StatementState),
    /// It has run to its end, and these rows have not been fetched.
    Finished(std::vec::IntoIter<Row>, Kept),
    /// It has failed, or its transaction has ended.
    Failed,
}

/// A query that makes no more rows than are asked for.
pub struct Query {
    source: Box<dyn Resumable>,
    ctx: Arc<ExecContext>,
    /// Counts the input that operators have read ahead.
    read_ahead: Kept,
}

/// Makes the rows of a [`Query`]: a read by keys, or a plan's operators.
#[async_trait]
pub(crate) trait Resumable: Send + Sync {
    /// The next `wanted` rows, counted in `kept`; fewer at the end.
    async fn fetch(
        &mut self,
        ctx: &Arc<ExecContext>,
        wanted: usize,
        kept: &Kept,
    ) -> SqlResult<Vec<Row>>;

    /// Reads the input of its remaining rows, without calls. False if it cannot.
    async fn read_input(&mut self, ctx: &Arc<ExecContext>, kept: &Kept) -> SqlResult<bool>;

    /// A later statement goes on with the query, in `ctx`.
    fn resume(&mut self, _ctx: &Arc<ExecContext>) {}
}

impl Query {
    pub(crate) fn new(source: impl Resumable + 'static, ctx: &Arc<ExecContext>) -> Self {
        Self { source: Box::new(source), ctx: ctx.clone(), read_ahead: Kept::new() }
    }

    /// The next `wanted` rows, counted in `kept`; fewer at the end.
    pub async fn next(&mut self, wanted: usize, kept: &Kept) -> SqlResult<Vec<Row>> {
        self.source.fetch(&self.ctx, wanted, kept).await
    }

    /// Call it while the query's statement is still the running one of its transaction.
    pub fn suspend(mut self) -> Suspended {
        self.ctx.txn.pin_statement();
        let statement = self.ctx.txn.statement();
        self.ctx = Arc::new(self.ctx.keeping_role());
        let state = Mutex::new(State::Running(Box::new(self), statement));
        Suspended(Arc::new(Shared { state, is_held: AtomicBool::new(false) }))
    }

    async fn read_rest(&mut self) -> SqlResult<bool> {
        self.source.read_input(&self.ctx, &self.read_ahead).await
    }

    /// Makes the query's `statement` the running one again, until the result is dropped.
    fn resume(&mut self, statement: &StatementState, limits: Limits) -> Interrupted {
        // Operators may have kept an older context.
        self.ctx.deadline.renew(limits.statement);
        self.ctx = Arc::new(self.ctx.with_deadline(limits, self.ctx.deadline.clone()));
        self.source.resume(&self.ctx);
        let txn = &self.ctx.txn;
        let interrupted = Interrupted { statement: txn.statement(), txn: txn.clone() };
        txn.resume_statement(statement.clone());
        interrupted
    }
}

/// Returns the transaction to the statement that fetches, also if that is cancelled.
struct Interrupted {
    txn: Arc<dyn KvTransaction>,
    statement: StatementState,
}

impl Drop for Interrupted {
    fn drop(&mut self) {
        self.txn.resume_statement(std::mem::take(&mut self.statement));
    }
}

impl Suspended {
    /// The next `wanted` rows, counted in `kept`; fewer at the end. The session must be lent.
    ///
    /// # Errors
    /// What the query meets; 55000 if it has failed before, or one of its own functions asks.
    pub async fn next(&self, wanted: usize, limits: Limits, kept: &Kept) -> SqlResult<Vec<Row>> {
        let cannot_run =
            || SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "portal cannot be run");
        let mut state = self.0.state.try_lock().map_err(|_| cannot_run())?;
        match std::mem::replace(&mut *state, State::Failed) {
            State::Running(mut query, statement) => {
                let _interrupted = query.resume(&statement, limits);
                let rows = query.next(wanted, kept).await?;
                *state = match rows.len() < wanted {
                    true => State::Finished(Vec::new().into_iter(), Kept::new()),
                    false => State::Running(query, statement),
                };
                Ok(rows)
            }
            State::Finished(mut rest, counted) => {
                let rows: Vec<Row> = rest.by_ref().take(wanted).collect();
                *state = State::Finished(rest, counted);
                kept.rows_once(&rows).map(|()| rows)
            }
            State::Failed => Err(cannot_run()),
        }
    }

    /// Makes all remaining rows, and keeps them for [`next`](Self::next). The session must be lent.
    ///
    /// # Errors
    /// What the query meets.
    pub async fn finish(&self, limits: Limits) -> SqlResult<()> {
        let kept = Kept::new();
        let rows = self.next(usize::MAX, limits, &kept).await?;
        *self.0.state.lock().await = State::Finished(rows.into_iter(), kept);
        Ok(())
    }

    /// Reads the input of its remaining rows, without calls. False if it cannot. The session must be lent.
    ///
    /// # Errors
    /// What the query meets.
    pub async fn read_rest(&self, limits: Limits) -> SqlResult<bool> {
        let Ok(mut state) = self.0.state.try_lock() else { return Ok(false) };
        Ok(match std::mem::replace(&mut *state, State::Failed) {
            State::Running(mut query, statement) => {
                let _interrupted = query.resume(&statement, limits);
                let has_read = query.read_rest().await?;
                *state = State::Running(query, statement);
                has_read
            }
            other => {
                *state = other;
                true
            }
        })
    }

    /// Has it finished before its transaction ends, instead of abandoned.
    pub fn hold(&self) {
        self.0.is_held.store(true, Ordering::Relaxed);
    }

    pub fn is_held(&self) -> bool {
        self.0.is_held.load(Ordering::Relaxed)
    }

    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn is_waiting(&self) -> bool {
        self.0.state.try_lock().is_ok_and(|state| matches!(*state, State::Running(..)))
    }
}

/// The suspended queries of one transaction. Dropping it abandons those that have not finished.
#[derive(Default)]
pub struct SuspendedQueries(Vec<Entry>);

struct Entry {
    query: Weak<Shared>,
    /// Those that it may still read.
    tables: Box<[Oid]>,
    /// Its place among savepoints. `None` if no rollback undoes what its functions do.
    began: Option<SavepointId>,
}

impl Entry {
    fn waiting(&self) -> Option<Suspended> {
        self.query.upgrade().map(Suspended).filter(Suspended::is_waiting)
    }
}

impl SuspendedQueries {
    pub fn add(&mut self, query: &Suspended, tables: &[Oid], began: Option<SavepointId>) {
        self.0.retain(|known| known.query.strong_count() > 0);
        self.0.push(Entry { query: Arc::downgrade(&query.0), tables: tables.into(), began });
    }

    /// Those that may make rows ahead of their fetch while `newest` is the newest savepoint. A rollback to a savepoint
    /// that is younger than the query would undo what its functions have done, and leave the rows.
    pub fn finishable(&self, newest: Option<SavepointId>) -> impl Iterator<Item = Suspended> {
        let is_safe = move |entry: &&Entry| {
            entry.began.zip(newest).is_none_or(|(began, newest)| newest.0 < began.0)
        };
        self.0.iter().filter(is_safe).filter_map(Entry::waiting)
    }

    /// Those that have rows to make, and are not making any right now; the oldest first.
    pub fn waiting(&self) -> impl Iterator<Item = Suspended> {
        self.0.iter().filter_map(Entry::waiting)
    }

    /// One that may still read a table for which `is_written` holds. The caller has it [read](Suspended::read_rest) the rest.
    pub fn take_reader(&mut self, is_written: impl Fn(Oid) -> bool) -> Option<Suspended> {
        let mut readers =
            self.0.iter_mut().filter(|own| own.tables.iter().any(|table| is_written(*table)));
        readers.find_map(|entry| entry.waiting().inspect(|_| entry.tables = Box::default()))
    }
}

impl Drop for SuspendedQueries {
    fn drop(&mut self) {
        for query in self.waiting() {
            if let Ok(mut state) = query.0.state.try_lock() {
                *state = State::Failed;
            }
        }
    }
}
