//! What is recorded of a statement once its last row has been sent, or it has failed.

use super::Session;
use crate::error::SqlError;
use crate::session::prepared::Prepared;
use std::time::Duration;

/// So much of a statement's text is logged.
const LOGGED_BYTES_MAX: usize = 10_000;

impl Session {
    /// `prepared` has taken `elapsed`, and ended with `error` if any.
    pub fn finish_statement(
        &mut self,
        prepared: &Prepared,
        elapsed: Duration,
        error: Option<&SqlError>,
    ) {
        if self.effective.slow_statement.is_some_and(|least| elapsed >= least) {
            self.log_slow(prepared, elapsed, error);
        }
    }

    #[cold]
    fn log_slow(&self, prepared: &Prepared, elapsed: Duration, error: Option<&SqlError>) {
        let (text, tag) = (self.core.activity.lock().query.clone(), prepared.plan().planned.tag.0);
        // It may hold a password.
        let text = if tag.ends_with(" ROLE") {
            tag
        } else {
            &text[..text.floor_char_boundary(LOGGED_BYTES_MAX)]
        };
        let guarantee = self
            .last_guarantee
            .lock()
            .as_ref()
            .filter(|_| error.is_none())
            .map(ToString::to_string);
        tracing::warn!(
            duration_ms = elapsed.as_micros() as f64 / 1000.0,
            pid = self.core.pid,
            user = &*self.core.user,
            database = self.core.database,
            sqlstate = error.map(|error| &*error.sqlstate),
            guarantee,
            statement = text,
            "slow statement"
        );
    }
}
