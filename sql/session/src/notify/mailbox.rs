//! One session's channels, and the notifications that its client has not been told of.
//!
//! A client takes them between its transactions. One that does not, because it never reads or its
//! transaction never ends, would fill the memory of the node: beyond [`MAILBOX_BYTES_MAX`] nothing is kept, and
//! the session ends with an error instead of a gap.

use super::{Notification, QueuePlace};
use parking_lot::Mutex;
use sql_error::{SqlError, SqlResult};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Twice what one transaction sends.
const MAILBOX_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
pub(crate) struct Mailbox {
    state: Mutex<State>,
    /// Whether `take` has something to say: asked before every ReadyForQuery.
    has_mail: AtomicBool,
    /// Rises when the channels change.
    edition: AtomicU64,
}

#[derive(Default)]
struct State {
    /// Those of LISTENs that have committed.
    channels: BTreeSet<String>,
    waiting: VecDeque<Arc<Notification>>,
    bytes: usize,
    /// Why the session cannot go on.
    lost: Option<SqlError>,
    /// For a proxy: all before this place has been put here.
    reached: Option<QueuePlace>,
}

impl Mailbox {
    pub fn channels(&self) -> BTreeSet<String> {
        self.state.lock().channels.clone()
    }

    /// Listens to `channels` from now on; what came on others is not told any more.
    pub fn set_channels(&self, channels: BTreeSet<String>) {
        let mut state = self.state.lock();
        state.waiting.retain(|waiting| channels.contains(waiting.channel()));
        state.bytes = state.waiting.iter().map(|waiting| waiting.message.bytes()).sum();
        self.edition.fetch_add(u64::from(state.channels != channels), Ordering::Relaxed);
        state.channels = channels;
    }

    pub fn edition(&self) -> u64 {
        self.edition.load(Ordering::Relaxed)
    }

    pub fn reach(&self, place: QueuePlace) {
        self.state.lock().reached = Some(place);
        self.has_mail.store(true, Ordering::Release);
    }

    /// `None` while notifications are waiting.
    pub fn take_reached(&self) -> Option<QueuePlace> {
        let mut state = self.state.lock();
        (state.waiting.is_empty() && state.lost.is_none()).then(|| state.reached.take())?
    }

    pub fn put(&self, notification: Arc<Notification>) {
        let mut state = self.state.lock();
        if state.lost.is_some() {
            return;
        }
        state.reached = state.reached.map(|place| place.max(notification.next.unwrap_or(place)));
        state.bytes += notification.message.bytes();
        state.waiting.push_back(notification);
        if state.bytes > MAILBOX_BYTES_MAX {
            (state.waiting, state.bytes) = (VecDeque::new(), 0);
            let detail = format!("More than {MAILBOX_BYTES_MAX} bytes of them waited.");
            state.lost = Some(lost("53400", &detail));
        }
        self.has_mail.store(true, Ordering::Release);
    }

    /// Notifications were missed: the session ends once its client has been told of those before.
    pub fn lose(&self, detail: &str) {
        self.state.lock().lost.get_or_insert_with(|| lost("57P02", detail));
        self.has_mail.store(true, Ordering::Release);
    }

    pub fn has_mail(&self) -> bool {
        self.has_mail.load(Ordering::Acquire)
    }

    /// Why there is nothing more to tell, nor will be.
    pub fn end(&self) -> Option<SqlError> {
        let state = self.state.lock();
        state.lost.clone().filter(|_| state.waiting.is_empty())
    }

    /// The next one for the client.
    ///
    /// # Errors
    /// Fatal: some were missed.
    pub fn take(&self) -> SqlResult<Option<Arc<Notification>>> {
        let mut state = self.state.lock();
        match (state.waiting.pop_front(), &state.lost) {
            (Some(next), _) => {
                state.bytes -= next.message.bytes();
                Ok(Some(next))
            }
            (None, Some(lost)) => Err(lost.clone()),
            (None, None) => {
                self.has_mail.store(false, Ordering::Release);
                Ok(None)
            }
        }
    }
}

fn lost(sqlstate: &str, detail: &str) -> SqlError {
    SqlError::fatal(sqlstate, "terminating connection because notifications were missed")
        .with_detail(detail)
        .with_hint("Reconnect, LISTEN, and then read the data that the notifications were about.")
}

#[cfg(test)]
mod tests {
    use super::super::Message;
    use super::*;
    use core_domain::Timestamp;

    fn on(channel: &str, payload: String) -> Arc<Notification> {
        let message = Message { channel: channel.to_owned(), payload };
        Notification::new(1, message, Timestamp::ZERO, None)
    }

    #[test]
    fn what_came_before_unlisten_is_not_told_after_it() {
        let mailbox = Mailbox::default();
        mailbox.set_channels(BTreeSet::from(["a".to_owned(), "b".to_owned()]));
        assert!(!mailbox.has_mail());
        mailbox.put(on("a", "1".to_owned()));
        mailbox.put(on("b", "2".to_owned()));
        mailbox.set_channels(BTreeSet::from(["b".to_owned()]));
        assert_eq!(mailbox.take().unwrap().unwrap().payload(), "2");
        assert_eq!(mailbox.take().unwrap(), None);
        assert!(!mailbox.has_mail());
        assert_eq!(mailbox.state.lock().bytes, 0);
    }

    #[test]
    fn a_client_that_takes_nothing_costs_a_bounded_amount_and_is_told_that_it_missed_something() {
        let mailbox = Mailbox::default();
        for _ in 0..10_000 {
            mailbox.put(on("a", "x".repeat(7000)));
            assert!(mailbox.state.lock().bytes <= MAILBOX_BYTES_MAX);
        }
        let error = mailbox.take().unwrap_err();
        assert_eq!((&*error.sqlstate, error.severity.as_str()), ("53400", "FATAL"));
    }

    #[test]
    fn what_was_heard_before_a_gap_is_still_told() {
        let mailbox = Mailbox::default();
        mailbox.put(on("a", "1".to_owned()));
        mailbox.lose("");
        mailbox.put(on("a", "3".to_owned()));
        assert_eq!(mailbox.take().unwrap().unwrap().payload(), "1");
        assert_eq!(mailbox.take().unwrap_err().sqlstate, "57P02");
    }
}
