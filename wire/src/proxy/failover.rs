//! Decides how a session goes on after its node, and what the next node is told (rule 28).
//!
//! | The last permit | The session |
//! |---|---|
//! | Its commit has succeeded | The client gets the answer that the node had announced |
//! | None, or its commit is aborted now | The messages since the checkpoint are replayed |
//! | The same, but the replay is impossible or has diverged | The client gets 40001 |
//! | An effect that cannot be aborted, or a commit without an answer | Is closed with 08007 |
//!
//! A node that fails during the move leaves the relay as it was, except that a commit may be resolved.

use super::relay::{Continuation, Relay};
use crate::proxy_protocol::{Instruction, Move, Opening, Start, Status};
use bytes::BytesMut;
use sql::{Arrival, Loss, Mobility, Sequel, SqlError};
use sql_error::sqlstate;

/// A statement that crashes its node is not offered to all the others.
const CRASHES_MAX: u32 = 2;

/// What became of a moved session's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    None,
    Committed,
    Replayed,
    Lost,
}

impl Fate {
    pub fn label(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Committed => "committed",
            Self::Replayed => "replayed",
            Self::Lost => "lost",
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Plan {
    pub fate: Fate,
    position: u64,
    start: Start,
}

impl Relay {
    /// Forgets what belongs to the connection to the last node.
    pub fn detach(&mut self) {
        if let Some(catch_up) = self.catch_up.take() {
            self.progress = catch_up.original;
        }
        self.to_node.clear();
        (self.node_bytes_left, self.is_discarding) = (0, true);
    }

    /// # Errors
    /// Why the session must be closed.
    pub fn check_movable(&self) -> Result<(), SqlError> {
        if self.permitted.as_ref().is_some_and(|permitted| permitted.point.is_none()) {
            return Err(unresolved("It may have had an effect that cannot be repeated."));
        }
        let obstacle = if self.progress.status.mobility == Mobility::Pinned {
            "It had temporary objects, an advisory lock or a cursor WITH HOLD, which cannot move."
        } else if self.saved.is_too_large {
            "Its settings and prepared statements are too large to move."
        } else if self.saved.ticket.is_none() {
            "A connection of its kind cannot move."
        } else {
            return Ok(());
        };
        Err(match self.permitted {
            Some(_) => unresolved(obstacle),
            None => closed(obstacle),
        })
    }

    /// No node has taken the session, because of `error`.
    pub fn explain_closure(&self, error: SqlError) -> SqlError {
        match self.permitted {
            Some(_) => {
                unresolved(&format!("Its outcome could not be resolved: {}.", error.message))
            }
            None => error,
        }
    }

    /// Whether the client would notice nothing of a move now, as far as the proxy can tell.
    pub fn can_move_unnoticed(&self) -> bool {
        let has_outcome = |permitted: &super::relay::Permitted| {
            permitted.is_repeatable && permitted.continuation.is_some()
        };
        self.check_movable().is_ok()
            && self.can_replay()
            && self.permitted.as_ref().is_none_or(has_outcome)
    }

    /// Whether it could move unnoticed after one more crash.
    pub fn can_retry(&self) -> bool {
        self.crashes < CRASHES_MAX && self.can_move_unnoticed()
    }

    fn can_replay(&self) -> bool {
        self.progress.status.mobility == Mobility::Free
            && !self.cannot_replay
            && self.crashes <= CRASHES_MAX
            && self.record.since(self.record.checkpoint).is_some()
    }

    /// `None` unless the session is movable.
    pub fn resumption(&self) -> Option<Opening> {
        // Aborting a block that was not permitted to commit frees its locks.
        let point = self.permitted.as_ref().map_or(&self.expected, |permitted| &permitted.point);
        let token = String::from_utf8_lossy(&self.saved.token).into_owned();
        Some(Opening::Resume { ticket: self.saved.ticket.clone()?, token, point: point.clone() })
    }

    /// Takes the outcome of the commit that [`resumption`](Self::resumption) has named, and the new causal `token`.
    ///
    /// # Errors
    /// Why the session must be closed.
    pub fn resolve(&mut self, has_committed: bool, token: &[u8]) -> Result<(), SqlError> {
        let permitted = self.permitted.take();
        self.expected = None;
        if !has_committed {
            return match permitted.is_none_or(|permitted| permitted.is_repeatable) {
                true => Ok(()),
                false => Err(unresolved("An earlier part of it has committed.")),
            };
        }
        let unanswerable = || unresolved("It has committed, but its result was lost.");
        let permitted = permitted.ok_or_else(unanswerable)?;
        self.progress.changes.truncate(permitted.changes);
        self.progress.status = Status::default();
        if !self.is_within_message {
            self.forward_parameter(token);
        }
        (self.cannot_replay, self.crashes) = (false, 0);
        match permitted.continuation.ok_or_else(unanswerable)? {
            Continuation::EmptyBlock(position) => {
                self.set_checkpoint(position);
                (self.seen, self.saved.opens_block) = (permitted.seen, true);
            }
            Continuation::Answer(answer) => {
                self.save_changes();
                self.seen = permitted.seen;
                self.begin_catch_up(u64::MAX);
                let shown = self.take_from_node(&mut BytesMut::from(answer.messages));
                if shown.is_err() || self.catch_up.is_some() {
                    return Err(unanswerable());
                }
                self.record.answer(answer.position);
                self.set_checkpoint(answer.position);
                self.ready_status = b'I';
            }
        }
        if self.can_replay() { Ok(()) } else { Err(unanswerable()) }
    }

    /// Call it once the commit is resolved.
    ///
    /// # Errors
    /// Why the session must be closed.
    pub fn plan(&self, has_committed: bool) -> Result<Plan, SqlError> {
        let (record, is_open) = (&self.record, self.record.answered < self.record.end);
        if self.can_replay() {
            let (position, has_messages) = (record.checkpoint, record.checkpoint < record.end);
            let fate = match (has_committed, has_messages) {
                (true, _) => Fate::Committed,
                (false, true) => Fate::Replayed,
                (false, false) => Fate::None,
            };
            return Ok(Plan {
                fate,
                position,
                start: if has_messages { Start::Continuing } else { Start::Waiting },
            });
        }
        if self.saved.opens_block {
            return Err(unresolved("It has committed, but its result was lost."));
        }
        if self.is_within_message {
            return Err(closed(
                "The client had received a part of a row, and the statement could not be replayed.",
            ));
        }
        let is_unanswered = self.seen.length() == self.seen_when_ready;
        if !is_open
            || self.ready_status != b'I' && is_unanswered && record.since(record.answered).is_some()
        {
            // The request fails in the block that stands for the lost one, unless it is a ROLLBACK.
            let start = if is_open { Start::Continuing } else { Start::Waiting };
            return Ok(Plan { fate: Fate::Lost, position: record.answered, start });
        }
        match record.only_request_is_complete() {
            Some(is_complete) => Ok(Plan {
                fate: Fate::Lost,
                position: record.end,
                start: Start::Failing { is_complete },
            }),
            None => Err(closed("Several requests were open, and could not be replayed.")),
        }
    }

    /// `counts` are the session's moves and replays, with this one.
    pub fn describe(&mut self, plan: Plan, (moves, replays): (u32, u32)) -> Move {
        let transaction = match plan.fate {
            Fate::Lost => {
                // A rollback does not undo what was reported.
                self.save_changes();
                let is_failing = matches!(plan.start, Start::Failing { .. });
                // A request that runs again finds the block as the client knows it, even if it has ended that block before.
                let is_in_block = match is_failing {
                    true => self.progress.status.is_in_block,
                    false => self.ready_status != b'I',
                };
                let is_unreported = self.ready_status == b'T' && !is_failing;
                let loss = if is_unreported { Loss::Unreported } else { Loss::Reported };
                Sequel::Lost { block: is_in_block.then_some(loss) }
            }
            _ if self.saved.opens_block => Sequel::Committed { opens_block: true },
            Fate::Committed => Sequel::Committed { opens_block: false },
            Fate::Replayed => Sequel::Replayed { volatile: self.progress.volatile.clone() },
            Fate::None => Sequel::Idle,
        };
        let (state, queue_place) =
            (self.saved.state.values().cloned().collect(), self.saved.queue_place);
        Move {
            arrival: Arrival { state, queue_place, transaction, moves, replays },
            position: plan.position,
            unnamed: self.record.unnamed_at(plan.position),
            start: plan.start,
        }
    }

    /// The next node has the session.
    pub fn attach(&mut self, plan: Plan) {
        self.to_node = self.record.rewind(plan.position).to_vec();
        if !self.to_node.is_empty() {
            Instruction::Probe.write(&mut self.to_node);
        }
        match plan.fate {
            Fate::Lost => self.cannot_replay = true,
            Fate::None | Fate::Committed | Fate::Replayed => self.begin_catch_up(self.record.end),
        }
    }
}

fn closed(detail: &str) -> SqlError {
    let message = "terminating connection because the session's node has stopped or failed";
    SqlError::fatal(sqlstate::ADMIN_SHUTDOWN, message).with_detail(detail)
}

fn unresolved(detail: &str) -> SqlError {
    let message = "terminating connection because the session's node has failed during a request";
    SqlError::fatal(sqlstate::TRANSACTION_RESOLUTION_UNKNOWN, message).with_detail(detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy_protocol::Report;

    fn hear(relay: &mut Relay, reports: &[Report], messages: &[u8]) {
        let mut bytes = Vec::new();
        reports.iter().for_each(|report| report.write(&mut bytes));
        assert!(
            relay.take_from_node(&mut BytesMut::from(&[&bytes, messages].concat()[..])).is_ok()
        );
    }

    fn ask(relay: &mut Relay, sql: &str) {
        let length = (sql.len() as u32 + 5).to_be_bytes();
        let message = [b"Q", &length[..], sql.as_bytes(), b"\0"].concat();
        assert!(relay.take_from_client(&mut BytesMut::from(&message[..]), false).is_ok());
    }

    /// Outside a block, the repeated COMMIT would succeed.
    #[test]
    fn a_commit_whose_error_was_cut_off_runs_again_in_a_lost_block() {
        let mut relay = Relay::new();
        hear(&mut relay, &[Report::Ready(0)], b"Z\0\0\0\x05I");
        ask(&mut relay, "BEGIN");
        let status = Status { mobility: Mobility::SessionOnly, is_in_block: true };
        let ready = Report::Ready(relay.record.end);
        hear(&mut relay, &[Report::Status(status), ready], b"Z\0\0\0\x05T");
        ask(&mut relay, "COMMIT");
        hear(&mut relay, &[Report::Status(Status::default())], b"");
        let plan = relay.plan(false).unwrap();
        let sequel = relay.describe(plan, (1, 0)).arrival.transaction;
        assert!(matches!(sequel, Sequel::Lost { block: Some(Loss::Unreported) }), "{sequel:?}");
    }
}
