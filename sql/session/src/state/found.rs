//! What a cursor has found, and how it moves over that.
//!
//! ```text
//! Rows        a small result, or SCROLL     in memory, of which all statements have so much together (53200)
//!             with volatile functions       the same, but each row is made when it is first fetched
//! Stream      a large one                   read as it is fetched, at a snapshot that later statements do not move
//! ToLock      FOR UPDATE and its kin        locked as they are fetched, in their newest versions
//! ByKey       the same by one table's keys  with LIMIT it need not find all rows
//! ```
//!
//! Rows may be fetched both ways, unless NO SCROLL is said, the others only forward. What the transaction itself has
//! written is in no other snapshot: a cursor that it declares later has its rows in memory, however many.

use crate::server::Server;
use catalog::Oid;
use core_domain::{
    ConsistencyLevel, Guarantee, IsolationLevel, Key, StatementMode, Timestamp, TxnOptions,
};
use executor::dispatch::{Produced, run_rows, with_values};
use executor::execution::ExecContext;
use executor::oltp::ToFetch;
use executor::rows::{ToLock, stream_to_cursor};
use executor::stream::RowStream;
use executor::suspended::Suspended;
use parking_lot::Mutex;
use plan::{CursorPlan, FetchPlan, Plan};
use sql_base::Row;
use sql_base::limits::{Deadline, Limits};
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::time::Duration;
use syntax::options::FetchDirection;

/// Rows that one cursor may hold.
const ROWS_MAX: usize = 10_000_000;
/// A larger result is not in memory as a whole, unless it has to be.
const SMALL_ROWS_MAX: usize = 1000;
/// The same for a NO SCROLL cursor without HOLD, which gains little from being in memory.
const FORWARD_ROWS_MAX: usize = 64;
const BATCH_ROWS: usize = 10_000;

pub(crate) enum Found {
    Rows(Rows),
    /// None after a FETCH that failed.
    Next(Option<Box<Next>>),
}

/// Only forward.
pub(crate) enum Next {
    Stream(Stream),
    ToLock(ToLock),
    ByKey(ToFetch),
}

/// As they were when the cursor was declared.
pub(crate) struct Rows {
    rows: Vec<Row>,
    kept: Kept,
    /// Makes the rows after those.
    pub rest: Option<Suspended>,
    /// The row the cursor is on, from one; zero before the first, one past the last after it.
    at: usize,
    scroll: bool,
}

pub(crate) struct Stream {
    /// Read when the cursor was declared.
    first: std::vec::IntoIter<Row>,
    /// Never locked: sessions are shared between threads, streams are not.
    rest: Mutex<RowStream>,
    deadline: Arc<Deadline>,
    fetched: usize,
    /// The row that it is on.
    current: Option<Row>,
    /// Counts the first ones.
    _kept: Kept,
}

impl Found {
    /// Runs a cursor's query; also what the rows were served with.
    pub async fn find(
        server: &Server,
        cursor: &CursorPlan,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<(Self, Guarantee)> {
        let (plan, ctx) = match &cursor.query.plan {
            Plan::WithValues { first, queries, body } => {
                (&**body, with_values(*first, queries, ctx).await?)
            }
            plan => (plan, ctx.clone()),
        };
        let locks_as_fetched =
            executor::stream::locks_rows(plan) && cursor.scroll != Some(true) && !cursor.hold;
        if let Plan::Query(query) = plan
            && locks_as_fetched
            && let Some(found) = ToLock::find(query, 0, &ctx).await?
        {
            found.watch_rest()?;
            let found = Found::Next(Some(Box::new(Next::ToLock(found))));
            return Ok((found, ctx.txn.statement().guarantee));
        }
        if let Plan::Oltp(oltp) = plan
            && locks_as_fetched
            && let Some(mut found) = ToFetch::open(oltp, &ctx, 0)?
        {
            found.find_rest().await?;
            return Ok((
                Found::Next(Some(Box::new(Next::ByKey(found)))),
                ctx.txn.statement().guarantee,
            ));
        }
        let scroll = cursor.scroll != Some(false);
        if cursor.is_volatile
            && !plan.writes()
            && let Some(query) = executor::parts::open_query(plan, 0, &ctx)?
        {
            let (rows, kept, rest) = (Vec::new(), Kept::new(), Some(query.suspend()));
            return Ok((
                Found::Rows(Rows { rows, kept, rest, at: 0, scroll }),
                ctx.txn.statement().guarantee,
            ));
        }
        let apart = apart(server, cursor, &ctx).await?;
        let is_apart = apart.is_some();
        let rows_max = match (is_apart, scroll || cursor.hold) {
            (false, _) => ROWS_MAX,
            (true, true) => SMALL_ROWS_MAX,
            (true, false) => FORWARD_ROWS_MAX,
        };
        let ctx = apart.unwrap_or(ctx);
        let mut kept = Kept::new();
        let produced = match plan {
            Plan::Query(query) if is_apart && !query.locks_rows => {
                Produced::Stream(stream_to_cursor(query, &ctx, rows_max).await?)
            }
            _ => run_rows(plan, cursor.query.tag, &ctx).await?,
        };
        let (rows, rest) = match produced {
            Produced::Written(written) => {
                kept = written.kept;
                (written.rows, None)
            }
            Produced::Stream(mut stream) => {
                let mut rows = Vec::new();
                let mut is_over = false;
                while !is_over && rows.len() < rows_max {
                    ctx.check_cancel()?;
                    let batch = stream.next(BATCH_ROWS.min(rows_max)).await?;
                    is_over = batch.is_none();
                    let mut batch = batch.unwrap_or_default();
                    kept.rows_once(&batch)?;
                    rows.append(&mut batch);
                }
                (rows, (!is_over).then_some(stream))
            }
        };
        let mut guarantee = ctx.txn.statement().guarantee;
        if is_apart {
            // The statement's own snapshot is of this moment.
            guarantee.staleness = Duration::ZERO;
        }
        let Some(rest) = rest else {
            return Ok((Found::Rows(Rows { rows, kept, rest: None, at: 0, scroll }), guarantee));
        };
        if !is_apart {
            return Err(SqlError::new("54000", "a cursor holds too many rows"));
        }
        let stream = Stream::new(rows, kept, rest, &ctx);
        Ok((Found::Next(Some(Box::new(Next::Stream(stream)))), guarantee))
    }
}

/// A copy of `ctx` that reads at the same snapshot, in a transaction of its own. `None`: it would not do the same, or
/// not be enough.
async fn apart(
    server: &Server,
    cursor: &CursorPlan,
    ctx: &Arc<ExecContext>,
) -> SqlResult<Option<Arc<ExecContext>>> {
    let (txn, settings) = (&ctx.txn, ctx.host.effective());
    let options = txn.options();
    // Its commit looks at what was read.
    let is_checked = options.isolation == IsolationLevel::Serializable && !options.read_only;
    let acts = cursor.is_volatile || ctx.calls_routines || cursor.query.plan.writes();
    // Leaders answer, and by their leases.
    let is_plain = settings.consistency == ConsistencyLevel::Strong && !settings.reads_by_quorum;
    let goes_back = cursor.scroll == Some(true);
    if is_checked
        || acts
        || !is_plain
        || goes_back
        || txn.summary().has_writes
        || ctx.snapshot == Timestamp::ZERO
    {
        return Ok(None);
    }
    let as_of = Some(ctx.snapshot);
    let options = TxnOptions { read_only: true, as_of, ..TxnOptions::default() };
    let own = server.kv.begin(options).await?;
    server.opened(&own);
    own.begin_statement(StatementMode::Strong).await?;
    Ok(Some(Arc::new(ctx.apart(own))))
}

impl Rows {
    /// The query, and how many more rows it must make before a [`fetch`](Self::fetch) in this `direction`.
    pub fn lacking(&self, direction: FetchDirection) -> Option<(Suspended, usize)> {
        let row = |number: i64| usize::try_from(number).unwrap_or(0);
        let last = match direction {
            _ if self.is_backward(direction) && !self.scroll => 0,
            FetchDirection::Forward(Some(count)) => {
                self.at.saturating_add(usize::try_from(count).unwrap_or(usize::MAX))
            }
            FetchDirection::Forward(None)
            | FetchDirection::Last
            | FetchDirection::Absolute(..0) => usize::MAX,
            FetchDirection::Backward(_) => 0,
            FetchDirection::First => 1,
            FetchDirection::Absolute(to) => row(to),
            FetchDirection::Relative(by) => self.at.saturating_add(row(by)),
        };
        let count = last.saturating_sub(self.rows.len());
        self.rest.clone().filter(|_| count > 0).map(|query| (query, count))
    }

    /// Adds what the query has answered when it was asked for `wanted` rows.
    ///
    /// # Errors
    /// 53200.
    pub fn extend(&mut self, mut rows: Vec<Row>, wanted: usize) -> SqlResult<()> {
        let counted = self.kept.rows_once(&rows);
        self.rest.take_if(|_| rows.len() < wanted);
        self.rows.append(&mut rows);
        counted
    }

    fn is_backward(&self, direction: FetchDirection) -> bool {
        match direction {
            FetchDirection::Forward(_) => false,
            FetchDirection::Backward(_) | FetchDirection::First | FetchDirection::Last => true,
            FetchDirection::Absolute(to) => (to.max(0) as usize) <= self.at,
            FetchDirection::Relative(by) => by <= 0,
        }
    }

    /// Moves, and answers the rows on the way (or the row arrived at).
    pub fn fetch(&mut self, direction: FetchDirection) -> SqlResult<Vec<Row>> {
        let len = self.rows.len();
        if self.is_backward(direction) && !self.scroll {
            return Err(only_forward());
        }
        let range = match direction {
            FetchDirection::Forward(Some(0)) | FetchDirection::Backward(Some(0)) => {
                return Ok(self.one(self.at));
            }
            FetchDirection::Forward(count) => {
                let from = self.at.min(len);
                // ALL is one more than there can be.
                let count = count.map_or(len + 1, |n| usize::try_from(n).unwrap_or(len + 1));
                let to = from.saturating_add(count);
                self.at = to.min(len + 1);
                return Ok(self.rows[from..to.min(len)].to_vec());
            }
            FetchDirection::Backward(count) => {
                let to = self.at.saturating_sub(1);
                let count = count.map_or(len + 1, |n| usize::try_from(n).unwrap_or(len + 1));
                let from = to.saturating_sub(count);
                self.at = if count > to { 0 } else { from + 1 };
                let mut rows = self.rows[from..to.min(len)].to_vec();
                rows.reverse();
                return Ok(rows);
            }
            FetchDirection::First => 1,
            FetchDirection::Last => len as i64,
            FetchDirection::Absolute(to) if to < 0 => len as i64 + 1 + to,
            FetchDirection::Absolute(to) => to,
            FetchDirection::Relative(by) => self.at as i64 + by,
        };
        self.at = range.clamp(0, len as i64 + 1) as usize;
        Ok(self.one(self.at))
    }

    fn one(&self, at: usize) -> Vec<Row> {
        at.checked_sub(1).and_then(|i| self.rows.get(i)).cloned().into_iter().collect()
    }
}

impl Next {
    /// The rows, none of them for MOVE, and how many they are.
    ///
    /// # Errors
    /// 55000 for a step back, and what the rows' query meets.
    pub async fn fetch(
        &mut self,
        plan: &FetchPlan,
        limits: Limits,
        kept: &Kept,
    ) -> SqlResult<(Vec<Row>, usize)> {
        match self {
            Next::Stream(stream) if matches!(plan.direction, FetchDirection::Forward(Some(0))) => {
                Ok(after(0, Vec::from_iter(stream.current.clone())))
            }
            Next::Stream(stream) => {
                stream.deadline.renew(limits.statement);
                let (passed, wanted) = steps_forward(plan, stream.fetched)?;
                stream.pass(passed).await?;
                if plan.is_move {
                    return Ok((Vec::new(), stream.pass(wanted).await?));
                }
                let rows = stream.next(wanted, kept).await?;
                let count = rows.len();
                Ok((rows, count))
            }
            Next::ToLock(found) => {
                let (passed, wanted) = steps_forward(plan, found.fetched())?;
                found.limit_by(limits);
                Ok(after(passed, found.next(passed.saturating_add(wanted)).await?))
            }
            Next::ByKey(found) => {
                let (passed, wanted) = steps_forward(plan, found.fetched())?;
                found.limit_by(limits);
                Ok(after(passed, found.next(passed.saturating_add(wanted), kept).await?))
            }
        }
    }

    /// As [`ToLock::current_keys`]; `None` if it locks no rows.
    pub fn current_keys(&self) -> SqlResult<Option<Vec<(Oid, Option<Key>)>>> {
        match self {
            Next::Stream(_) => Ok(None),
            Next::ToLock(found) => found.current_keys().map(Some),
            Next::ByKey(found) => Ok(Some(vec![found.current_key()])),
        }
    }
}

/// The rows after the first `passed`, and their number.
fn after(passed: usize, mut rows: Vec<Row>) -> (Vec<Row>, usize) {
    rows.drain(..passed.min(rows.len()));
    let count = rows.len();
    (rows, count)
}

impl Stream {
    fn new(first: Vec<Row>, kept: Kept, rest: RowStream, ctx: &ExecContext) -> Self {
        let (first, rest, deadline) = (first.into_iter(), Mutex::new(rest), ctx.deadline.clone());
        Self { first, rest, deadline, fetched: 0, current: None, _kept: kept }
    }

    async fn next(&mut self, wanted: usize, kept: &Kept) -> SqlResult<Vec<Row>> {
        let mut rows = Vec::new();
        while rows.len() < wanted {
            let Some(mut batch) = self.batch(wanted - rows.len()).await? else { break };
            kept.rows_once(&batch)?;
            rows.append(&mut batch);
        }
        Ok(rows)
    }

    /// Goes over so many rows; answers how many there were.
    async fn pass(&mut self, wanted: usize) -> SqlResult<usize> {
        let mut passed = 0;
        while passed < wanted {
            let Some(batch) = self.batch(wanted - passed).await? else { break };
            passed += batch.len();
        }
        Ok(passed)
    }

    async fn batch(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        let rows_max = rows_max.min(BATCH_ROWS);
        let first: Vec<Row> = self.first.by_ref().take(rows_max).collect();
        let batch = match first.is_empty() {
            true => self.rest.get_mut().next(rows_max).await?,
            false => Some(first),
        };
        self.fetched += batch.as_ref().map_or(0, Vec::len);
        if batch.as_ref().is_none_or(|rows| !rows.is_empty()) {
            self.current = batch.as_ref().and_then(|rows| rows.last().cloned());
        }
        Ok(batch)
    }
}

/// How many rows a FETCH passes over that must go forward from `at`, and how many it wants then.
fn steps_forward(plan: &FetchPlan, at: usize) -> SqlResult<(usize, usize)> {
    let next = at as i64 + 1;
    let to = |row: i64| usize::try_from(row - next).ok().map(|passed| (passed, 1));
    let steps = match plan.direction {
        FetchDirection::Forward(None) => Some((0, usize::MAX)),
        // The row that it is on, once more.
        FetchDirection::Forward(Some(0)) => (plan.is_move || at == 0).then_some((0, 0)),
        FetchDirection::Forward(Some(count)) => {
            Some((0, usize::try_from(count).unwrap_or(usize::MAX)))
        }
        FetchDirection::First => to(1),
        FetchDirection::Absolute(row) => to(row),
        FetchDirection::Relative(by) => to(by.saturating_add(at as i64)),
        FetchDirection::Backward(_) | FetchDirection::Last => None,
    };
    steps.ok_or_else(only_forward)
}

fn only_forward() -> SqlError {
    SqlError::new("55000", "cursor can only scan forward")
        .with_hint("Declare it with SCROLL option to enable backward scan.")
}
