//! Portals: statements of the extended protocol that are bound to values, and run in parts.
//!
//! Those that have a name are the session's, as its declared cursors are: FETCH, MOVE and CLOSE find both, and so do
//! the protocol's Describe and Close.

mod pipeline;

pub use pipeline::PipelineStart;

use super::Session;
use super::cursor::no_cursor;
use crate::session::prepared::Prepared;
use datum::Datum;
use executor::statement::Outcome;
use executor::stream::{ColumnDesc, RowStream};
use parking_lot::Mutex;
use plan::FetchPlan;
use sql_base::memory::Kept;
use sql_base::{Row, SqlError, SqlResult};
use std::sync::Arc;
use std::time::Duration;
use syntax::options::FetchDirection;

/// Portals by name cost memory that only the client can give back.
const PORTALS_MAX: usize = 10_000;
const ROWS_PER_BATCH: usize = 10_000;

pub struct Portal {
    pub prepared: Arc<Prepared>,
    /// The format codes of its Bind, as they were sent.
    pub formats: Box<[u8]>,
    pub run: Run,
    /// How many its session had bound before.
    number: u64,
    /// How long its parts have taken so far.
    pub spent: Duration,
}

pub enum Run {
    Ready(Vec<Datum>),
    Rows {
        columns: Arc<[ColumnDesc]>,
        /// Never locked: sessions are shared between threads, streams are not.
        rows: Mutex<RowStream>,
    },
    /// Ran to its end; of a query nothing is left, anything else cannot be repeated.
    Done,
    /// Its execution has failed. It keeps its name until it is closed or its transaction ends.
    Failed,
}

impl Run {
    pub fn rows(columns: Arc<[ColumnDesc]>, rows: RowStream) -> Self {
        Run::Rows { columns, rows: Mutex::new(rows) }
    }
}

impl Session {
    /// A new one, which is the caller's to keep.
    pub fn bind_portal(
        &mut self,
        prepared: Arc<Prepared>,
        formats: Box<[u8]>,
        values: Vec<Datum>,
    ) -> Portal {
        let number = self.portals_bound;
        self.portals_bound += 1;
        Portal { spent: Duration::ZERO, prepared, formats, run: Run::Ready(values), number }
    }

    pub fn portal(&self, name: &str) -> Option<&Portal> {
        self.portals.get(name)
    }

    /// Takes it out of the session while it runs.
    pub fn take_portal(&mut self, name: &str) -> Option<Portal> {
        self.portals.remove(name)
    }

    pub fn return_portal(&mut self, name: &str, portal: Portal) {
        self.portals.insert(name.into(), portal);
    }

    /// # Errors
    /// 42P03 if the name is taken; 53000 if there are too many.
    pub fn check_new_portal(&self, name: &str) -> SqlResult<()> {
        if self.portals.contains_key(name) || self.cursors.contains_key(name) {
            return Err(SqlError::new("42P03", format!("cursor \"{name}\" already exists")));
        }
        if self.portals.len() >= PORTALS_MAX {
            let message = format!("a session may have at most {PORTALS_MAX} open portals");
            return Err(SqlError::new("53000", message));
        }
        Ok(())
    }

    /// Also a declared cursor; false if there is neither.
    pub fn close_portal(&mut self, name: &str) -> bool {
        self.portals.remove(name).is_some() || self.cursors.remove(name).is_some()
    }

    /// They end with their transaction.
    pub fn forget_portals(&mut self) {
        self.portals.clear();
    }

    /// ROLLBACK TO a savepoint before which so many were `bound`.
    pub(super) fn undo_portals(&mut self, bound: u64) {
        self.portals.retain(|_, portal| portal.number < bound);
        self.portals_undone = bound..self.portals_bound;
    }

    /// For who keeps a portal outside the session: whether the last ROLLBACK TO has ended it.
    pub fn has_undone(&self, portal: &Portal) -> bool {
        self.portals_undone.contains(&portal.number)
    }

    /// Before more `rows` of the portal `name` are read.
    ///
    /// # Errors
    /// 55006 if it locks rows of a table that the transaction has changed since; the session has noted it.
    pub fn refuse_if_changed(&mut self, name: &str, rows: &RowStream) -> SqlResult<()> {
        let checked = rows.tables.refuse_changed(name, self.changed_catalog().as_deref());
        self.noting(checked)
    }

    /// FETCH and MOVE of what the protocol has bound.
    pub(super) async fn fetch_from_portal(&mut self, plan: &FetchPlan) -> SqlResult<Outcome> {
        let name = plan.cursor.as_str();
        let mut portal = self.take_portal(name).ok_or_else(|| no_cursor(name))?;
        let wanted = match plan.direction {
            FetchDirection::Forward(None) => usize::MAX,
            FetchDirection::Forward(Some(count)) if count > 0 => {
                usize::try_from(count).unwrap_or(usize::MAX)
            }
            _ => return Err(SqlError::new("55000", "cursor can only scan forward")),
        };
        if portal.prepared.columns.is_none() || matches!(portal.run, Run::Failed) {
            return Err(SqlError::new("55000", format!("portal \"{name}\" cannot be run")));
        }
        if let Run::Ready(values) = &mut portal.run {
            let values = std::mem::take(values);
            self.fetch_at_first(&portal.prepared, wanted);
            let outcome = Box::pin(self.execute_prepared(&portal.prepared, values)).await?;
            let Outcome::Rows { columns, rows } = outcome else {
                return Err(SqlError::internal("a statement with columns has no rows"));
            };
            portal.run = Run::rows(columns, rows);
        }
        let (fetched, kept) = match &mut portal.run {
            Run::Rows { rows, .. } => {
                let rows = rows.get_mut();
                rows.tables.refuse_changed(name, self.changed_catalog().as_deref())?;
                self.read(rows, wanted).await?
            }
            Run::Ready(_) | Run::Done | Run::Failed => (Vec::new(), Kept::new()),
        };
        let outcome = match (plan.is_move, &portal.run) {
            (true, _) => Outcome::Complete { tag: format!("MOVE {}", fetched.len()) },
            (false, Run::Rows { columns, .. }) => {
                let rows = RowStream::ready(fetched).counted("FETCH ").keeping(kept);
                Outcome::Rows { columns: columns.clone(), rows }
            }
            (false, Run::Ready(_) | Run::Done | Run::Failed) => {
                let columns = portal.prepared.columns.clone().unwrap_or_default();
                Outcome::Rows { columns, rows: RowStream::ready(fetched).counted("FETCH ") }
            }
        };
        self.return_portal(name, portal);
        Ok(outcome)
    }

    async fn read(&mut self, rows: &mut RowStream, wanted: usize) -> SqlResult<(Vec<Row>, Kept)> {
        let kept = Kept::new();
        let mut read = Vec::new();
        let core = self.core.clone();
        let limits = tokio::task::coop::unconstrained(self.limits().reached(&core));
        let reading = async {
            while read.len() < wanted {
                let most = (wanted - read.len()).min(ROWS_PER_BATCH);
                self.refill(rows, most).await?;
                let Some(mut batch) = rows.next(most).await? else { break };
                kept.rows_once(&batch)?;
                read.append(&mut batch);
            }
            SqlResult::Ok(())
        };
        tokio::select! {
            biased;
            done = reading => done?,
            error = limits => return Err(error),
        }
        Ok((read, kept))
    }
}
