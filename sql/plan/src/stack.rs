//! Stack for deep statements, plans and calls.
//!
//! Recursion over one expression, value or plan is bounded by a limit of its own, and does not check the stack. Recursions
//! that can be combined, such as subqueries within views within calls, pass through [`with_stack`] at each level. So
//! wherever one of the former starts, it finds [`FREE_BYTES_MIN`].

use sql_error::{SqlError, sqlstate};
use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll};
use syntax::Result;

/// Enough for the deepest recursion that does not check the stack, in an unoptimized build.
const FREE_BYTES_MIN: usize = 16 << 20;

/// The kernel provides only the pages that are touched.
const SEGMENT_BYTES: usize = 64 << 20;

/// The stack that one statement may fill. Frames are several times larger without optimization.
const USED_BYTES_MAX: usize = if cfg!(debug_assertions) { 2 << 30 } else { 512 << 20 };

thread_local! {
    /// Segments that the running code has added to this thread's stack.
    static SEGMENTS: Cell<usize> = const { Cell::new(0) };
}

/// Runs one level of a recursion, on a new stack segment if the current one is nearly full.
#[inline]
pub fn with_stack<T>(level: impl FnOnce() -> T) -> T {
    if stacker::remaining_stack().is_some_and(|free| free >= FREE_BYTES_MIN) {
        return level();
    }
    let _segment = Segment::add();
    stacker::grow(SEGMENT_BYTES, level)
}

/// To be called before a routine is entered.
///
/// # Errors
/// 54001 if the running statement has filled its stack.
pub fn check_stack() -> Result<()> {
    if SEGMENTS.get() * (SEGMENT_BYTES - FREE_BYTES_MIN) <= USED_BYTES_MAX {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .with_hint("Use fewer nested calls, or simpler statements in the functions that recurse."))
}

/// An operator or a future that contains others of its kind, to any depth. It is polled and dropped [`with_stack`].
///
/// A time-out, a cancel request or a lost connection ends a statement by dropping its future. That recurses through every
/// running call and operator, just as a poll does.
pub struct Deep<T>(Option<T>);

impl<T> Deep<T> {
    pub fn new(level: T) -> Self {
        Self(Some(level))
    }

    pub fn level(&mut self) -> &mut T {
        self.0.as_mut().expect("it is taken only when it is dropped")
    }
}

impl<F: Future + Unpin> Future for Deep<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<F::Output> {
        with_stack(|| Pin::new(self.level()).poll(task))
    }
}

impl<T> Drop for Deep<T> {
    fn drop(&mut self) {
        with_stack(|| self.0 = None);
    }
}

struct Segment;

impl Segment {
    fn add() -> Self {
        SEGMENTS.set(SEGMENTS.get() + 1);
        Self
    }
}

impl Drop for Segment {
    fn drop(&mut self) {
        SEGMENTS.set(SEGMENTS.get() - 1);
    }
}
