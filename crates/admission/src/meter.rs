//! Makes a task of a running transaction take a turn for each slice of processor time, while the node is overloaded.
//!
//! Admitting transactions alone would not keep the run queue short: one may run for hours, and return to the queue all the time.

use crate::controller::{Controller, Turn};
use crate::queue::Priority;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

/// The time in polls that one turn buys.
const CREDIT: Duration = Duration::from_millis(5);

/// Call [`poll_ready`](Self::poll_ready) before each poll of the task's work, and [`charge`](Self::charge) after it.
pub struct Meter<'a> {
    controller: &'a Controller,
    credit: Duration,
    turn: Option<Turn>,
}

impl<'a> Meter<'a> {
    pub fn new(controller: &'a Controller) -> Self {
        Self { controller, credit: CREDIT, turn: None }
    }

    /// Ready when the task may run.
    pub fn poll_ready(&mut self, now: Instant, context: &mut Context<'_>) -> Poll<()> {
        if self.turn.is_none() {
            if !self.controller.is_overloaded(now) {
                // Polls are not timed now, so the first one under overload takes a turn.
                self.credit = Duration::ZERO;
                return Poll::Ready(());
            }
            if !self.credit.is_zero() {
                return Poll::Ready(());
            }
        }
        let turn = self.turn.get_or_insert_with(|| self.controller.enqueue(Priority::Running));
        ready!(Pin::new(turn).poll(context));
        (self.turn, self.credit) = (None, CREDIT);
        Poll::Ready(())
    }

    /// The poll that `began` then has ended.
    pub fn charge(&mut self, began: Instant) {
        if !self.credit.is_zero() {
            self.credit = self.credit.saturating_sub(began.elapsed());
        }
    }
}
