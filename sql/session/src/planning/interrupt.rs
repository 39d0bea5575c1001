//! What ends work that runs before a statement has its `ExecContext`: parsing, binding, the arguments of EXECUTE, and
//! the shortest path of a write.

use crate::session_core::SessionCore;
use crate::session_core::limits::{cancelled, timed_out};
use crate::state::Session;
use core_domain::time::cluster_micros;
use expr::SessionFacts;
use sql_base::cpu;
use sql_error::{SqlError, sqlstate};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// Texts of this size take milliseconds to scan, in passes that do not check for interrupts.
const LONG_TEXT_BYTES: usize = 32 << 10;

pub(crate) struct PlanningLimits<'a> {
    core: &'a SessionCore,
    deadline: Option<Instant>,
    /// A cancel request from before is meant for an earlier statement.
    was_cancelled: bool,
}

impl PlanningLimits<'_> {
    /// # Errors
    /// 53200, 57014, or 57P01 if the session is terminated.
    pub(crate) fn check(&self) -> syntax::Result<()> {
        let now = Instant::now();
        self.check_at(now)?;
        metering::check().map_err(|why| {
            SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(why.to_string())
        })?;
        cpu::checkpoint(now, || self.check_at(Instant::now()).is_err());
        Ok(())
    }

    fn check_at(&self, now: Instant) -> syntax::Result<()> {
        if self.core.is_terminated() {
            return Err(cancelled(self.core));
        }
        if self.core.is_cancelled() && !self.was_cancelled {
            return Err(cancelled(self.core));
        }
        match self.deadline {
            Some(deadline) if now >= deadline => Err(timed_out()),
            _ => Ok(()),
        }
    }
}

impl SessionFacts for PlanningLimits<'_> {
    fn expect_long_computation(&self) {
        cpu::release_worker();
    }

    fn check_cancel(&self) -> expr::Result<()> {
        self.check()
    }
}

/// Fails an evaluation that turns out to be long, so that its caller falls back on the path that can be cancelled.
#[derive(Default)]
pub(crate) struct ShortWorkOnly {
    /// The first check may come at once, for work that the thread has done before.
    has_checked: AtomicBool,
}

impl SessionFacts for ShortWorkOnly {
    fn clock_timestamp(&self) -> i64 {
        cluster_micros()
    }

    fn expect_long_computation(&self) {
        self.has_checked.store(true, Ordering::Relaxed);
    }

    fn check_cancel(&self) -> expr::Result<()> {
        match self.has_checked.swap(true, Ordering::Relaxed) {
            true => Err(SqlError::internal("too long for the shortest path")),
            false => Ok(()),
        }
    }
}

/// To be called before a query string is hashed, copied or scanned.
pub(super) fn before_scanning(sql: &str) {
    if sql.len() >= LONG_TEXT_BYTES {
        cpu::release_worker();
    }
}

impl Session {
    /// For parsing or binding that begins now.
    pub(crate) fn planning_limits(&self) -> PlanningLimits<'_> {
        PlanningLimits {
            core: &self.core,
            deadline: self.effective.statement_timeout.map(|limit| Instant::now() + limit),
            was_cancelled: self.core.has_stale_cancel(),
        }
    }
}

/// Parses a query string that has just come from the client.
pub(super) fn parse(session: &Session, sql: &str) -> syntax::Result<Vec<syntax::Statement>> {
    session.core.clear_cancel();
    let limits = session.planning_limits();
    syntax::parse_interruptible(sql, catalog::TABLE_OPTIONS, &|| limits.check())
}
