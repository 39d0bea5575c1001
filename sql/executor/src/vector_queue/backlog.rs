//! The vector indexes whose queues this node has written or met lately, and when to look at each.
//!
//! A write is noted before its commit, so an empty queue is polled again, with growing pauses. Only speed depends on any of this: if
//! no node drains a queue, the next search or write notes it.

use catalog::Oid;
use core_domain::services::{Service, Subject, Tracker};
use parking_lot::Mutex;
use sql_error::SqlResult;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// A short queue is drained so often. Each time, searches lose the partitions that they have cached.
const INTERVAL: Duration = Duration::from_millis(50);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);
/// An index is then forgotten, unless its last drain has failed.
const IDLE_TIME_MAX: Duration = Duration::from_mins(10);
/// While a queue is long, the sessions of a node together add one row in this time.
const DELAY_PER_ROW: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueState {
    Empty,
    Short,
    /// One transaction does not drain it.
    Long,
    /// The same, and another transaction is at work on it.
    LongAndBusy,
    /// The last attempt has failed.
    Unknown,
}

#[derive(Default)]
pub struct Backlog {
    indexes: Mutex<BTreeMap<Oid, Poll>>,
    noted: Notify,
}

struct Poll {
    state: QueueState,
    /// When an entry was last written or seen.
    active: Instant,
    polled: Instant,
    is_running: bool,
    /// When the rows that were added to the long queue have been waited for.
    throttled_until: Instant,
    tracker: Tracker,
}

impl Backlog {
    /// The queue of `index` has an entry, or is about to. Returns whether it is long.
    pub fn note(&self, index: Oid) -> bool {
        let (now, mut indexes) = (Instant::now(), self.indexes.lock());
        if indexes.is_empty() {
            self.noted.notify_one();
        }
        let poll = indexes.entry(index).or_insert_with(|| Poll {
            state: QueueState::Empty,
            active: now,
            polled: now,
            is_running: false,
            throttled_until: now,
            tracker: Service::VectorIndexes.tracker().about(Subject::Relation(index)),
        });
        poll.active = now;
        poll.state.is_long()
    }

    /// Delays a statement that has added `rows` to a long queue, so that the queue, which every search reads, stops growing.
    pub async fn throttle(
        &self,
        index: Oid,
        rows: u32,
        check_cancel: impl Fn() -> SqlResult<()>,
    ) -> SqlResult<()> {
        let end = self.indexes.lock().get_mut(&index).map_or_else(Instant::now, |poll| {
            poll.throttled_until = poll.throttled_until.max(Instant::now()) + DELAY_PER_ROW * rows;
            poll.throttled_until
        });
        while Instant::now() < end && self.note(index) {
            tokio::time::sleep(INTERVAL.min(end.saturating_duration_since(Instant::now()))).await;
            check_cancel()?;
        }
        Ok(())
    }

    /// How many queues were long at the last attempt to drain them, or failed it.
    pub fn behind(&self) -> usize {
        let is_behind = |poll: &&Poll| !matches!(poll.state, QueueState::Empty | QueueState::Short);
        self.indexes.lock().values().filter(is_behind).count()
    }

    /// Waits until some indexes are due. Each must then be [reported](Self::report).
    pub async fn due(&self) -> Vec<Oid> {
        loop {
            let (due, is_idle) = {
                let (now, mut indexes) = (Instant::now(), self.indexes.lock());
                indexes.retain(|_, poll| {
                    poll.state == QueueState::Unknown || now < poll.active + IDLE_TIME_MAX
                });
                let mut due = Vec::new();
                for (index, poll) in indexes
                    .iter_mut()
                    .filter(|(_, poll)| !poll.is_running && poll.polled + poll.pause() <= now)
                {
                    poll.is_running = true;
                    due.push(*index);
                }
                (due, indexes.is_empty())
            };
            match due.is_empty() {
                false => return due,
                true if is_idle => self.noted.notified().await,
                true => {
                    tokio::time::timeout(INTERVAL, self.noted.notified()).await.unwrap_or_default()
                }
            }
        }
    }

    /// `None` if the index has been forgotten.
    pub fn tracker(&self, index: Oid) -> Option<Tracker> {
        self.indexes.lock().get(&index).map(|poll| poll.tracker.clone())
    }

    /// Returns whether the state has changed.
    pub fn report(&self, index: Oid, state: QueueState) -> bool {
        self.indexes.lock().get_mut(&index).is_some_and(|poll| {
            (poll.polled, poll.is_running) = (Instant::now(), false);
            self.noted.notify_one();
            if !state.is_long() {
                poll.throttled_until = poll.polled;
            }
            if !matches!(state, QueueState::Empty | QueueState::Unknown) {
                poll.active = poll.polled;
            }
            std::mem::replace(&mut poll.state, state) != state
        })
    }
}

impl QueueState {
    pub fn is_long(self) -> bool {
        matches!(self, Self::Long | Self::LongAndBusy)
    }
}

impl Poll {
    fn pause(&self) -> Duration {
        let least = match self.state {
            QueueState::Long => Duration::ZERO,
            QueueState::Empty | QueueState::Short | QueueState::LongAndBusy => INTERVAL,
            QueueState::Unknown => PAUSE_AFTER_FAILURE,
        };
        least.max(self.polled.saturating_duration_since(self.active).min(IDLE_TIME_MAX) / 2)
    }
}
