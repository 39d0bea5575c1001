//! Decides whether a provisional write that has failed is tried again or recorded as a conflict.
//!
//! The later writes of its node wait for it. So it may wait without limit for locks and for other nodes, but not for
//! anything that the owner of its table controls.

use core_domain::token::Dot;
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long after its first failure a write is tried again, if user code may be the cause.
const RETRY_PERIOD: Duration = Duration::from_secs(5);

/// When each write first failed in a way that user code can bring about.
#[derive(Default)]
pub(super) struct Failures(BTreeMap<Dot, Instant>);

/// One try at merging a write.
#[derive(Clone, Copy)]
pub(super) struct Attempt {
    pub dot: Dot,
    /// The write's tables have expressions whose results do not follow from the rows.
    pub runs_user_code: bool,
    /// No other write has run before it in the transaction, so none can be the cause.
    pub is_first: bool,
}

impl Failures {
    pub fn may_retry(&mut self, attempt: Attempt, error: &SqlError) -> bool {
        if error.is_raised() {
            return false;
        }
        let may_be_provoked = match error.sqlstate.as_bytes() {
            _ if error.retryable || error.sqlstate == sqlstate::DISK_FULL => false,
            [b'0', b'8', ..] | [b'4', b'0', ..] | [b'5', b'8', ..] => false,
            // A lock that a routine waits for is not one of the write's own.
            _ if error.sqlstate == sqlstate::LOCK_NOT_AVAILABLE => error.context.is_some(),
            [b'5', b'5', ..] if attempt.runs_user_code => return false,
            [b'5', b'3' | b'5' | b'7', ..] => true,
            _ => return false,
        };
        !(may_be_provoked && attempt.runs_user_code && attempt.is_first)
            || self.0.entry(attempt.dot).or_insert_with(Instant::now).elapsed() < RETRY_PERIOD
    }

    /// How long each write has been failing. An edge node keeps this between attempts, since its gateway keeps nothing.
    pub fn ages(&self) -> Vec<(Dot, Duration)> {
        self.0.iter().map(|(dot, since)| (*dot, since.elapsed())).collect()
    }

    pub fn from_ages(ages: Vec<(Dot, Duration)>) -> Self {
        let now = Instant::now();
        let since = |age: Duration| now.checked_sub(age.min(RETRY_PERIOD)).unwrap_or(now);
        Self(ages.into_iter().map(|(dot, age)| (dot, since(age))).collect())
    }

    /// Forgets the writes that have been merged.
    pub fn retain(&mut self, is_due: impl Fn(Dot) -> bool) {
        self.0.retain(|dot, _| is_due(*dot));
    }
}
