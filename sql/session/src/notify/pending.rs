//! What a transaction's LISTEN, UNLISTEN and NOTIFY come to when it commits.
//!
//! ```text
//! LISTEN a; SAVEPOINT s; UNLISTEN a; NOTIFY a, 'x'; ROLLBACK TO s; NOTIFY a, 'y'; NOTIFY a, 'y'; COMMIT
//!     ─▶ listens to a; one message: 'y'
//! ```

use super::Message;
use super::events::is_of_cluster;
use sql_error::{SqlError, SqlResult};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

/// PostgreSQL's, less the byte that ends a text there.
const CHANNEL_BYTES_MAX: usize = 63;
const PAYLOAD_BYTES_MAX: usize = 7999;
/// What one transaction sends. Every listener has room for so much, see [`super::mailbox`].
const TRANSACTION_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Listen(String),
    /// `None`: to nothing any more.
    Unlisten(Option<String>),
    Notify(Arc<Message>),
}

#[derive(Default)]
pub(crate) struct Pending {
    steps: Vec<Step>,
    /// Whatever is in `steps` is sent once.
    sent: HashSet<Arc<Message>>,
    bytes: usize,
}

impl Pending {
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    pub fn has_messages(&self) -> bool {
        !self.sent.is_empty()
    }

    pub fn listen(&mut self, channel: &str) {
        self.steps.push(Step::Listen(channel.to_owned()));
    }

    pub fn unlisten(&mut self, channel: Option<&str>) {
        self.steps.push(Step::Unlisten(channel.map(str::to_owned)));
    }

    /// # Errors
    /// 22023 for what PostgreSQL would refuse, 42501 for a channel of the cluster's, 54000 if it is too much
    /// for one transaction.
    pub fn notify(&mut self, channel: &str, payload: &str) -> SqlResult<()> {
        let refusal = if channel.is_empty() {
            Some("channel name cannot be empty")
        } else if channel.len() > CHANNEL_BYTES_MAX {
            Some("channel name too long")
        } else if payload.len() > PAYLOAD_BYTES_MAX {
            Some("payload string too long")
        } else {
            None
        };
        if let Some(message) = refusal {
            return Err(SqlError::new("22023", message));
        }
        if is_of_cluster(channel) {
            let message = format!("permission denied for channel \"{channel}\"");
            return Err(SqlError::new("42501", message)
                .with_detail("Only the cluster itself sends notifications there."));
        }
        let message = Message { channel: channel.to_owned(), payload: payload.to_owned() };
        let bytes = self.bytes + message.bytes();
        if bytes > TRANSACTION_BYTES_MAX {
            return Err(SqlError::new("54000", "too many notifications in one transaction")
                .with_detail(format!(
                    "They may take {TRANSACTION_BYTES_MAX} bytes, names of channels included."
                )));
        }
        let message = Arc::new(message);
        if self.sent.insert(message.clone()) {
            self.bytes = bytes;
            self.steps.push(Step::Notify(message));
        }
        Ok(())
    }

    /// For a savepoint.
    pub fn mark(&self) -> usize {
        self.steps.len()
    }

    pub fn rollback_to(&mut self, mark: usize) {
        for step in self.steps.drain(mark.min(self.steps.len())..) {
            if let Step::Notify(message) = step {
                self.bytes -= message.bytes();
                self.sent.remove(&message);
            }
        }
    }

    /// What a session listens to afterwards that listens to `before` now.
    pub fn listening(&self, before: &BTreeSet<String>) -> BTreeSet<String> {
        let mut channels = before.clone();
        for step in &self.steps {
            match step {
                Step::Listen(channel) => drop(channels.insert(channel.clone())),
                Step::Unlisten(Some(channel)) => drop(channels.remove(channel)),
                Step::Unlisten(None) => channels.clear(),
                Step::Notify(_) => {}
            }
        }
        channels
    }

    /// In the order in which they were sent.
    pub fn messages(&self) -> Vec<Message> {
        let message = |step: &Step| match step {
            Step::Notify(message) => Some((**message).clone()),
            Step::Listen(_) | Step::Unlisten(_) => None,
        };
        self.steps.iter().filter_map(message).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payloads(pending: &Pending) -> Vec<String> {
        pending.messages().into_iter().map(|message| message.payload).collect()
    }

    #[test]
    fn the_same_message_is_sent_once_and_goes_with_its_savepoint() {
        let mut pending = Pending::default();
        pending.notify("a", "x").unwrap();
        let mark = pending.mark();
        for payload in ["y", "x", "y"] {
            pending.notify("a", payload).unwrap();
        }
        pending.notify("b", "x").unwrap();
        assert_eq!(payloads(&pending), ["x", "y", "x"]);
        pending.rollback_to(mark);
        assert_eq!(payloads(&pending), ["x"]);
        pending.notify("a", "y").unwrap();
        assert_eq!(payloads(&pending), ["x", "y"], "what was taken back may be said again");
        pending.rollback_to(0);
        assert!(pending.is_empty() && !pending.has_messages() && pending.bytes == 0);
    }

    #[test]
    fn the_last_word_on_a_channel_counts() {
        let mut pending = Pending::default();
        pending.unlisten(None);
        pending.listen("b");
        pending.listen("c");
        pending.unlisten(Some("b"));
        let before = BTreeSet::from(["a".to_owned()]);
        assert_eq!(pending.listening(&before), BTreeSet::from(["c".to_owned()]));
    }

    #[test]
    fn limits_are_postgresqls() {
        let mut pending = Pending::default();
        let mut refused = |channel: &str, payload: &str| {
            pending.notify(channel, payload).err().map(|error| error.sqlstate.clone())
        };
        let long = |length: usize| "x".repeat(length);
        assert_eq!(refused("", ""), Some("22023".into()));
        assert_eq!(refused(&long(63), &long(7999)), None);
        assert_eq!(refused(&long(64), ""), Some("22023".into()));
        assert_eq!(refused("a", &long(8000)), Some("22023".into()));
        assert_eq!(refused("shanghai_nodes", ""), Some("42501".into()));
    }

    #[test]
    fn a_transaction_sends_no_more_than_a_listener_can_take() {
        let mut pending = Pending::default();
        let fill = "x".repeat(7000);
        let all = |number: usize| pending.notify("a", &format!("{number}{fill}"));
        let refused = (0..10_000).map(all).find_map(Result::err).expect("refused at some time");
        assert_eq!(refused.sqlstate, "54000");
        assert!(pending.bytes <= TRANSACTION_BYTES_MAX);
    }
}
