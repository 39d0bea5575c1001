//! The time limits of one statement. The session enforces them.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// Times of one statement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    pub statement: Option<Instant>,
    pub transaction: Option<Instant>,
    pub lock: Option<Duration>,
}

/// When `statement_timeout` ends a statement. A client's pauses between the rows of one put it off.
pub struct Deadline(Mutex<Option<Instant>>);

impl Deadline {
    #[inline]
    pub fn at(end: Option<Instant>) -> Self {
        Self(Mutex::new(end))
    }

    #[inline]
    pub fn get(&self) -> Option<Instant> {
        *self.0.lock()
    }

    #[inline]
    pub fn renew(&self, end: Option<Instant>) {
        *self.0.lock() = end;
    }
}
