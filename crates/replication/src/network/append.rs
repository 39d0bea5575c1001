//! One append to a follower, and what its answer tells of that follower's log.

use super::message::{Message, Reply};
use super::{Link, encode_one, unexpected};
use crate::raft_types::{LogId, TypeConfig, Vote};
use bytes::Bytes;
use cluster::TransportError;
use openraft::LogIdOptionExt;
use openraft::errors::{RPCError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// A node that answers has created its replica of a new range by then, unless it has lost it.
const MISSING_TIMEOUT: Duration = Duration::from_secs(3);

/// A request that is ready to be sent, also more than once.
pub(super) struct Append {
    vote: Vote,
    pub previous: Option<LogId>,
    /// `previous` if it has no entries.
    pub last: Option<LogId>,
    pub envelope: Bytes,
    timeout: Duration,
}

impl Link {
    pub(super) fn prepare(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<Append, RPCError<TypeConfig>> {
        if self.pulse.as_ref().is_some_and(|pulse| !pulse.beats()) {
            return Err(unreachable("replication is paused: no quorum answers, or the disk hangs"));
        }
        let (vote, previous) = (request.vote, request.prev_log_id);
        // openraft purges no entry that a stream has yet to send. After an error it does, and sends a snapshot.
        let is_overdue = previous.next_index() < self.overdue_end.load(Ordering::Relaxed);
        if is_overdue && !request.entries.is_empty() && self.is_to_nonvoter() {
            return Err(unreachable("the non-voter is too far behind: it needs a snapshot"));
        }
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        let message = match self.peers.lease_length.shortened() {
            Some(lease) => Message::AppendWithLease { request, lease },
            None => Message::Append(request),
        };
        let envelope = encode_one(&self.envelope(message));
        let timeout = option.soft_ttl().max(self.append_timeout);
        Ok(Append { vote, previous, last, envelope, timeout })
    }

    pub(super) fn dispatch(
        &self,
        append: &Append,
    ) -> impl Future<Output = Result<Reply, TransportError>> + use<> {
        let (peers, address) = (self.peers.clone(), self.peers.address_of(&self.place));
        let (envelope, timeout) = (append.envelope.clone(), append.timeout);
        let is_heartbeat = append.last == append.previous;
        async move { peers.send_batched_encoded(&address, envelope, is_heartbeat, timeout).await }
    }

    /// Unless `reply` is a success, all earlier appends must have been answered before this one was sent.
    pub(super) async fn conclude(
        &mut self,
        append: &Append,
        reply: Reply,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let had_previous = self.had_previous(append);
        match reply {
            Reply::Append(response) => {
                self.missing_since = None;
                match response {
                    AppendEntriesResponse::Success => {
                        self.acknowledged = append.last.map(|last| (append.vote, last));
                    }
                    AppendEntriesResponse::Conflict if had_previous => {
                        self.report_reversion().await?;
                    }
                    _ => {}
                }
                Ok(response)
            }
            Reply::NeedsSnapshot => {
                // The leader then purges the start of its log.
                self.peers.vanished.lock().insert((self.range, self.target));
                Err(unreachable("the replica needs a snapshot"))
            }
            Reply::Missing => {
                if had_previous {
                    self.report_reversion().await?;
                }
                // A leader that was elected after the loss has no acknowledgement to go by.
                let missing_for = self.missing_since.get_or_insert_with(Instant::now).elapsed();
                if had_previous || missing_for >= MISSING_TIMEOUT {
                    self.peers.vanished.lock().insert((self.range, self.target));
                }
                Err(unreachable("no such replica there"))
            }
            _ => Err(unexpected()),
        }
    }

    /// Whether the follower has told this leader that it holds the entry before `append`'s.
    fn had_previous(&self, append: &Append) -> bool {
        let Some(previous) = append.previous else { return false };
        // A heartbeat names the last entry that the follower is known to have.
        self.pulse.is_some()
            || self.acknowledged.is_some_and(|(to, last)| to == append.vote && previous <= last)
    }

    /// Tells the follower's node that it has lost writes. It must know before it is sent entries
    /// again: these may create replicas that have voted before.
    async fn report_reversion(&mut self) -> Result<(), RPCError<TypeConfig>> {
        // A non-voter has promised nothing, and is emptied whenever it misses a merge.
        if self.is_to_nonvoter() {
            self.acknowledged = None;
            return Ok(());
        }
        let Reply::Noted { is_news } = self.send(Message::Reverted, self.append_timeout).await?
        else {
            return Err(unexpected());
        };
        if is_news {
            self.peers.reversions.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(
                range = %self.range, node = %self.place.node,
                "a follower has lost entries that it acknowledged: its node rebuilds its replicas"
            );
        }
        self.acknowledged = None;
        Ok(())
    }
}

fn unreachable(reason: &str) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(reason))
}
