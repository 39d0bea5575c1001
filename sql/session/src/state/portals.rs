//! A session's open portals and declared cursors, which share one namespace.

use super::found::Found;
use crate::prepared::Prepared;
use catalog::Oid;
use core_domain::Guarantee;
use core_domain::hash::HashMap;
use datum::Datum;
use executor::current_rows::CurrentRow;
use executor::statement::Outcome;
use executor::stream::{ColumnDesc, RowStream, Tables};
use parking_lot::Mutex;
use plan::Plan;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::{Duration, Instant};
use system_tables::CursorInfo;

/// Portals by name cost memory that only the client can give back.
const PORTALS_MAX: usize = 10_000;

#[derive(Default)]
pub struct Portals {
    pub(crate) cursors: HashMap<String, Cursor>,
    pub(crate) named: HashMap<Box<str>, Portal>,
    /// How many it has bound, unnamed ones too.
    pub(crate) bound: u64,
    /// The numbers of those that the last ROLLBACK TO has ended.
    pub(crate) undone: std::ops::Range<u64>,
}

impl Portals {
    /// A new one, which is the caller's to keep.
    pub fn bind(
        &mut self,
        prepared: Arc<Prepared>,
        formats: Box<[u8]>,
        values: Vec<Datum>,
    ) -> Portal {
        let number = self.bound;
        self.bound += 1;
        Portal { spent: Duration::ZERO, prepared, formats, run: Run::Ready(values), number }
    }

    pub fn get(&self, name: &str) -> Option<&Portal> {
        self.named.get(name)
    }

    /// The names of the bound queries that have not begun, and that only read.
    pub(crate) fn unstarted_queries(&self) -> impl Iterator<Item = &str> {
        let is_unstarted = |portal: &Portal| {
            let plan = &portal.prepared.plan().planned.plan;
            matches!(portal.run, Run::Ready(_))
                && matches!(plan, Plan::Oltp(_) | Plan::Query(_) | Plan::WithValues { .. })
                && !plan.writes()
        };
        self.named.iter().filter(move |(_, portal)| is_unstarted(portal)).map(|(name, _)| &**name)
    }

    /// Takes it out of the session while it runs.
    pub fn take(&mut self, name: &str) -> Option<Portal> {
        self.named.remove(name)
    }

    pub fn put_back(&mut self, name: &str, portal: Portal) {
        self.named.insert(name.into(), portal);
    }

    /// # Errors
    /// 42P03 if the name is taken; 53000 if there are too many.
    pub fn check_new(&self, name: &str) -> SqlResult<()> {
        if self.named.contains_key(name) || self.cursors.contains_key(name) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_CURSOR,
                format!("cursor \"{name}\" already exists"),
            ));
        }
        if self.named.len() >= PORTALS_MAX {
            let message = format!("a session may have at most {PORTALS_MAX} open portals");
            return Err(SqlError::new(sqlstate::INSUFFICIENT_RESOURCES, message));
        }
        Ok(())
    }

    /// Also a declared cursor; false if there is neither.
    pub fn close(&mut self, name: &str) -> bool {
        self.named.remove(name).is_some() || self.cursors.remove(name).is_some()
    }

    /// They end with their transaction.
    pub fn forget_bound(&mut self) {
        self.named.clear();
    }

    /// ROLLBACK TO a savepoint before which so many were `bound`.
    pub(crate) fn undo(&mut self, bound: u64) {
        self.named.retain(|_, portal| portal.number < bound);
        self.undone = bound..self.bound;
    }

    /// For who keeps a portal outside the session: whether the last ROLLBACK TO has ended it.
    pub fn has_undone(&self, portal: &Portal) -> bool {
        self.undone.contains(&portal.number)
    }

    /// Also of a portal.
    pub fn columns_of(&self, name: &str) -> Option<Arc<[ColumnDesc]>> {
        match self.cursors.get(name) {
            Some(cursor) => Some(cursor.columns.clone()),
            None => self.get(name)?.prepared.columns.clone(),
        }
    }

    pub(crate) fn close_cursor(&mut self, name: Option<&str>) -> SqlResult<Outcome> {
        let tag = match name {
            Some(name) if self.close(name) => "CLOSE CURSOR",
            Some(name) => return Err(no_cursor(name)),
            None => {
                self.cursors.clear();
                self.forget_bound();
                "CLOSE CURSOR ALL"
            }
        };
        Ok(Outcome::Complete { tag: tag.to_owned() })
    }

    /// At commit: held cursors stay, the others are closed.
    pub(crate) fn hold_cursors(&mut self) {
        if self.cursors.is_empty() {
            return;
        }
        self.cursors.retain(|_, cursor| cursor.hold);
        for cursor in self.cursors.values_mut() {
            cursor.committed = true;
        }
    }
}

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

pub(crate) type Positions = Vec<(Oid, Option<Arc<CurrentRow>>)>;

pub(crate) struct Cursor {
    pub columns: Arc<[ColumnDesc]>,
    pub found: Found,
    /// The tables that it locks, each with the row that it is positioned on. `None` if it locks no rows.
    pub positions: Option<Positions>,
    pub tables: Tables,
    pub guarantee: Guarantee,
    pub read: Instant,
    pub hold: bool,
    /// A held cursor of a transaction that has not committed yet goes if it rolls back.
    pub committed: bool,
    /// How many its transaction had declared before.
    pub number: usize,
    /// For pg_cursors.
    pub info: CursorInfo,
}

impl Cursor {
    pub fn is_held(&self) -> bool {
        self.hold && self.committed
    }

    /// Whether it stays if its transaction goes back to where it had declared `count` cursors.
    pub fn is_of_before(&self, count: usize) -> bool {
        self.committed || self.number < count
    }
}

pub(crate) fn no_cursor(name: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_CURSOR_NAME, format!("cursor \"{name}\" does not exist"))
}
