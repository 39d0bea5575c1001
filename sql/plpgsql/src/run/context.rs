//! The CONTEXT lines of errors and notices: which statement of which function is running.
//!
//! An error collects its lines as it leaves each frame. Notices and GET DIAGNOSTICS need the lines of frames that are
//! still running, so each frame also has an entry on the session's call stack, which it updates before it runs SQL.

use super::Frame;
use parking_lot::Mutex;
use sql_error::SqlError;
use std::fmt;
use std::sync::Arc;

#[derive(Clone, Copy, Default)]
pub(super) struct Location {
    /// Zero outside the body.
    line: u32,
    activity: &'static str,
}

pub(super) struct StackEntry {
    function: Arc<str>,
    /// With the CONTEXT line of the SQL that is running.
    current: Mutex<(Location, Option<Arc<str>>)>,
}

impl StackEntry {
    pub fn new(function: Arc<str>) -> Self {
        Self { function, current: Mutex::default() }
    }
}

impl fmt::Display for StackEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Location { line, activity }, sql) = &*self.current.lock();
        if let Some(sql) = sql {
            writeln!(f, "{sql}")?;
        }
        write!(f, "PL/pgSQL function {}", self.function)?;
        match (line, *activity) {
            (0, "") => Ok(()),
            (0, _) => write!(f, " {activity}"),
            _ => write!(f, " line {line} {activity}"),
        }
    }
}

impl Frame<'_> {
    pub(super) fn enter(&mut self, line: u32, activity: &'static str) {
        self.location = Some(Location { line, activity });
    }

    /// Brings this frame's entry on the call stack up to date.
    pub(super) fn publish(&self, sql: Option<&Arc<str>>) {
        *self.stack_entry.current.lock() = (self.location.unwrap_or_default(), sql.cloned());
    }

    /// Adds this frame's line to an error, once.
    pub(super) fn locate(&mut self, mut error: SqlError) -> SqlError {
        self.publish(None);
        if self.location.take().is_some() {
            error = error.add_context(self.stack_entry.to_string());
        }
        // A client would take the position for one in its own statement.
        error.with_position(None)
    }

    /// The lines of all running frames, this one first.
    pub(super) fn call_stack(&mut self) -> Vec<String> {
        self.publish(None);
        self.host.call_stack().iter().rev().map(ToString::to_string).collect()
    }
}

/// Adds the line of the SQL that failed, unless the error already points into that SQL.
pub(super) fn within(error: SqlError, sql: Option<&Arc<str>>) -> SqlError {
    match sql {
        Some(line) if error.internal_query.is_none() || error.context.is_some() => {
            error.add_context(&**line)
        }
        _ => error,
    }
}
