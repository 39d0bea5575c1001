//! Follows one conversation and keeps what another node would need to continue it. It does no I/O.
//!
//! A *checkpoint* is a ReadyForQuery outside a block. The relay has the session's state at the last one, the client's messages
//! since, and a digest of what the client has seen since. After a move it *catches up*: it withholds the new node's output until that
//! is as long as what the client has seen, and goes on only if the digests match.

use super::link::read_error;
use super::record::{KEPT_BYTES_MAX, Record};
use super::transcript::Transcript;
use crate::outgoing::MESSAGE_BYTES_MAX;
use crate::proxy_protocol::{self, Answer, Instruction, REPORT_TAG, Report, Status, message_size};
use bytes::{Buf, BytesMut};
use sql::{Change, Mobility, QueuePlace, Sealed, SqlError};
use sql_error::sqlstate;
use std::collections::BTreeMap;

/// A longer message of a node is forwarded in pieces.
const WHOLE_BYTES_MAX: usize = 64 << 10;
/// A session with more state does not move.
const STATE_BYTES_MAX: usize = 16 << 20;
/// They have ended a wait. Nothing would end it in a replay.
const INTERRUPTIONS: [&str; 3] =
    [sqlstate::QUERY_CANCELED, sqlstate::DEADLOCK_DETECTED, sqlstate::LOCK_NOT_AVAILABLE];
const TERMINATE: &[u8] = b"X\0\0\0\x04";
const TOKEN_NAME: &[u8] = b"causal_token\0";

/// Why the relay cannot go on with this node.
#[derive(Debug)]
pub(super) enum Stop {
    /// The node asks the session to move.
    Leaving,
    /// The replay differs from what the client has seen.
    Diverged,
    /// The transaction has lost a lock, and the client has not been told.
    LostLock,
    /// The session is over, and the client has been told why if it can be.
    Ended,
    Broken(SqlError),
}

#[derive(Default)]
pub(super) struct Saved {
    pub ticket: Option<Sealed>,
    /// At the checkpoint.
    pub state: BTreeMap<String, Sealed>,
    state_bytes: usize,
    pub is_too_large: bool,
    pub token: Vec<u8>,
    pub queue_place: Option<QueuePlace>,
    /// The checkpoint lies within a block that has committed.
    pub opens_block: bool,
}

/// What the node has reported since the checkpoint.
#[derive(Clone, Default)]
pub(super) struct Progress {
    pub changes: Vec<Change>,
    pub volatile: Vec<Sealed>,
    pub status: Status,
    bytes: usize,
}

/// What the node was last permitted to do in the running request.
pub(super) struct Permitted {
    /// `None`: it cannot be aborted.
    pub point: Option<Sealed>,
    pub is_repeatable: bool,
    pub continuation: Option<Continuation>,
    /// When it was permitted: the number of changes, and what the client has seen since.
    pub changes: usize,
    pub seen: Transcript,
}

/// How the client gets its answer if the commit has succeeded.
pub(super) enum Continuation {
    Answer(Answer),
    /// The request at this position runs again, in an empty block.
    EmptyBlock(u64),
}

pub(super) struct CatchUp {
    matched: Transcript,
    /// It has diverged if it is not over when the node has handled everything before this.
    until: u64,
    /// As of the node that the client has heard.
    pub original: Progress,
}

pub(super) struct Relay {
    pub to_client: Vec<u8>,
    pub to_node: Vec<u8>,
    pub saved: Saved,
    pub progress: Progress,
    pub record: Record,
    pub seen: Transcript,
    /// The length of `seen` at the last ReadyForQuery.
    pub seen_when_ready: u64,
    /// Of that ReadyForQuery.
    pub ready_status: u8,
    pub expected: Option<Sealed>,
    pub permitted: Option<Permitted>,
    pub catch_up: Option<CatchUp>,
    /// What the next ReadyForQuery answers.
    ready_position: u64,
    /// What is still to come of a long message.
    pub client_bytes_left: usize,
    pub node_bytes_left: usize,
    /// The rest of the client's long message is dropped.
    pub is_discarding: bool,
    /// The client has a part of a message, so it cannot be told anything else.
    pub is_within_message: bool,
    /// The client has left, or said that it leaves.
    pub is_closing: bool,
    /// Of the running transaction or request.
    pub crashes: u32,
    pub cannot_replay: bool,
    /// The node makes no reports on this connection.
    pub is_plain: bool,
}

impl Relay {
    pub fn new() -> Self {
        Self {
            to_client: Vec::new(),
            to_node: Vec::new(),
            saved: Saved::default(),
            progress: Progress::default(),
            record: Record::default(),
            seen: Transcript::new(),
            seen_when_ready: 0,
            ready_status: b'I',
            expected: None,
            permitted: None,
            catch_up: None,
            ready_position: 0,
            client_bytes_left: 0,
            node_bytes_left: 0,
            is_discarding: false,
            is_within_message: false,
            is_closing: false,
            crashes: 0,
            cannot_replay: false,
            is_plain: true,
        }
    }

    /// Between two transactions, with no request open.
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.ready_status == b'I' && self.record.answered == self.record.end
    }

    /// Takes what it can of the client's `input`. `has_ended`: no more will come.
    pub fn take_from_client(&mut self, input: &mut BytesMut, has_ended: bool) -> Result<(), Stop> {
        if self.is_plain {
            self.to_node.extend_from_slice(&input.split());
            return if has_ended && self.to_node.is_empty() { Err(Stop::Ended) } else { Ok(()) };
        }
        while self.catch_up.is_none() && !self.is_closing {
            if self.client_bytes_left > 0 && !self.pass_client_piece(input) {
                return if has_ended { Err(Stop::Ended) } else { Ok(()) };
            }
            let size = client_message_size(input)?;
            let Some(size) = size.filter(|size| *size <= input.len() || *size > KEPT_BYTES_MAX)
            else {
                if has_ended {
                    self.close();
                }
                break;
            };
            if input[0] == b'X' {
                self.close();
            } else if self.record.has_room(size) {
                self.forward_client_message(input, size);
            } else {
                self.probe(true);
                break;
            }
        }
        Ok(())
    }

    /// The node first runs what the client has sent, and may still need a permit for that.
    fn close(&mut self) {
        self.to_node.extend_from_slice(TERMINATE);
        self.is_closing = true;
    }

    fn forward_client_message(&mut self, input: &mut BytesMut, size: usize) {
        if self.record.answered == self.record.end
            && let Some(point) = self.expected.clone()
        {
            self.permit(Some(point), true, Some(Continuation::EmptyBlock(self.record.end)));
            Instruction::PermitExpected.write(&mut self.to_node);
        }
        if size > KEPT_BYTES_MAX {
            self.record.pass_over(input[0], size);
            (self.client_bytes_left, self.is_discarding) = (size, false);
            return;
        }
        self.record.push(&input[..size]);
        self.to_node.extend_from_slice(&input[..size]);
        input.advance(size);
        self.probe(false);
    }

    /// Returns whether the long message is complete.
    fn pass_client_piece(&mut self, input: &mut BytesMut) -> bool {
        let count = self.client_bytes_left.min(input.len());
        if !self.is_discarding {
            self.to_node.extend_from_slice(&input[..count]);
        }
        input.advance(count);
        self.client_bytes_left -= count;
        self.client_bytes_left == 0
    }

    fn probe(&mut self, is_blocked: bool) {
        if self.record.take_probe(is_blocked) {
            Instruction::Probe.write(&mut self.to_node);
        }
    }

    fn permit(
        &mut self,
        point: Option<Sealed>,
        is_repeatable: bool,
        continuation: Option<Continuation>,
    ) {
        let (changes, seen) = (self.progress.changes.len(), self.seen.blank());
        self.permitted = Some(Permitted { point, is_repeatable, continuation, changes, seen });
    }

    /// Takes what it can of the node's `input`.
    pub fn take_from_node(&mut self, input: &mut BytesMut) -> Result<(), Stop> {
        while !input.is_empty() {
            let count = if self.node_bytes_left > 0 {
                let count = self.node_bytes_left.min(input.len());
                self.node_bytes_left -= count;
                self.show(&input[..count])?;
                count
            } else {
                let Some(size) = message_size(input) else { break };
                if size > WHOLE_BYTES_MAX && !matches!(input[0], REPORT_TAG | b'E' | b'S') {
                    self.node_bytes_left = size;
                    continue;
                }
                let Some(message) = input.get(..size) else { break };
                self.handle_node_message(message)?;
                size
            };
            input.advance(count);
        }
        Ok(())
    }

    fn handle_node_message(&mut self, message: &[u8]) -> Result<(), Stop> {
        let (tag, body, is_new) = (message[0], &message[5..], self.catch_up.is_none());
        match tag {
            REPORT_TAG => {
                return self.handle_report(proxy_protocol::decode(body).map_err(Stop::Broken)?);
            }
            // It is no part of the transcript, because the causal token differs in a replay.
            b'S' if is_new || !self.is_within_message && !body.starts_with(TOKEN_NAME) => {
                self.forward_parameter(message);
            }
            b'S' => {}
            b'E' if body.starts_with(b"SFATAL\0") || body.starts_with(b"SPANIC\0") => {
                if !self.is_within_message {
                    self.to_client.extend_from_slice(message);
                }
                return Err(Stop::Ended);
            }
            _ => self.show(message)?,
        }
        match tag {
            b'Z' if is_new => self.note_ready(body.first().copied().unwrap_or(b'I')),
            b'G' if is_new => self.record.note_copy(),
            b'E' if is_new => self.note_error(body),
            _ => {}
        }
        Ok(())
    }

    fn note_error(&mut self, body: &[u8]) {
        self.record.note_error();
        self.cannot_replay |= INTERRUPTIONS.contains(&&*read_error(body).sqlstate);
    }

    pub fn forward_parameter(&mut self, message: &[u8]) {
        if let Some([token @ .., 0]) =
            message.get(5..).and_then(|body| body.strip_prefix(TOKEN_NAME))
        {
            token.clone_into(&mut self.saved.token);
        }
        self.to_client.extend_from_slice(message);
    }

    /// Passes on what the client has not seen yet.
    #[inline]
    fn show(&mut self, mut bytes: &[u8]) -> Result<(), Stop> {
        if let Some(CatchUp { matched, .. }) = &mut self.catch_up {
            let missing = self.seen.length() - matched.length();
            let (old, new) =
                bytes.split_at(bytes.len().min(missing.try_into().unwrap_or(usize::MAX)));
            matched.add(old);
            if matched.length() < self.seen.length() {
                return Ok(());
            }
            if !matched.matches(&self.seen) {
                return Err(Stop::Diverged);
            }
            (self.catch_up, bytes) = (None, new);
        }
        self.seen.add(bytes);
        self.permitted.iter_mut().for_each(|permitted| permitted.seen.add(bytes));
        self.to_client.extend_from_slice(bytes);
        self.is_within_message = self.node_bytes_left > 0;
        Ok(())
    }

    fn handle_report(&mut self, report: Report) -> Result<(), Stop> {
        match report {
            Report::Ready(position) => (self.ready_position, self.is_plain) = (position, false),
            Report::Status(status) => self.progress.status = status,
            Report::Changes(changes) => self.add_changes(changes),
            Report::Volatile(piece) if self.record.since(self.record.checkpoint).is_some() => {
                self.progress.volatile.push(piece);
            }
            Report::Volatile(_) => {}
            Report::Expected(point) => self.expected = point,
            Report::Consumed(position) => match &self.catch_up {
                Some(catch_up) if position >= catch_up.until => return Err(Stop::Diverged),
                _ => self.record.confirm(position),
            },
            Report::Commit { .. } if self.catch_up.is_some() => return Err(Stop::Diverged),
            Report::Commit { number, point, is_repeatable, answer } => {
                self.permit(point, is_repeatable, answer.map(Continuation::Answer));
                Instruction::Permit(number).write(&mut self.to_node);
            }
            Report::Notification { .. } if self.is_within_message => return Err(Stop::Diverged),
            Report::Notification { message, next } => {
                self.to_client.extend_from_slice(&message);
                self.saved.queue_place = next.or(self.saved.queue_place);
            }
            Report::Ticket(ticket) => self.saved.ticket = Some(ticket),
            Report::LostLock if self.can_retry() => return Err(Stop::LostLock),
            Report::LostLock => {}
            Report::Leaving => return Err(Stop::Leaving),
            Report::DiscoveryPass(_)
            | Report::Pong { .. }
            | Report::Resolved { .. }
            | Report::Resumed { .. } => {
                return Err(Stop::Broken(proxy_protocol::unexpected()));
            }
        }
        Ok(())
    }

    fn add_changes(&mut self, changes: Vec<Change>) {
        let progress = &mut self.progress;
        for change in changes {
            // A long transaction changes one key again and again. What a commit has counted stays.
            let kept = self.permitted.as_ref().map_or(0, |permitted| permitted.changes);
            let may_replace = progress.changes.len() > kept;
            if let Some(last) =
                progress.changes.pop_if(|last| may_replace && last.key == change.key)
            {
                progress.bytes -= size_of_change(&last);
            }
            progress.bytes += size_of_change(&change);
            progress.changes.push(change);
        }
        self.saved.is_too_large |= progress.bytes + self.saved.state_bytes > STATE_BYTES_MAX;
        if self.saved.is_too_large {
            (progress.changes, progress.bytes, self.saved.state) = Default::default();
        }
    }

    fn note_ready(&mut self, status: u8) {
        self.record.answer(self.ready_position);
        (self.ready_status, self.permitted) = (status, None);
        if status == b'I' {
            self.set_checkpoint(self.record.answered);
            (self.expected, self.crashes, self.cannot_replay) = (None, 0, false);
        } else if self.progress.status.mobility != Mobility::Free
            || self.record.since(self.record.checkpoint).is_none()
        {
            self.compact_changes();
        }
        self.seen_when_ready = self.seen.length();
    }

    /// The transaction will not be replayed, so the state before it is of no use.
    fn compact_changes(&mut self) {
        self.cannot_replay = true;
        self.save_changes();
    }

    pub fn set_checkpoint(&mut self, position: u64) {
        self.save_changes();
        self.record.set_checkpoint(position);
        self.progress.volatile.clear();
        (self.seen, self.seen_when_ready, self.saved.opens_block) = (self.seen.blank(), 0, false);
    }

    pub fn save_changes(&mut self) {
        let saved = &mut self.saved;
        self.progress.bytes = 0;
        for change in self.progress.changes.drain(..) {
            let key_bytes = change.key.len();
            let before = match change.value {
                Some(value) => {
                    saved.state_bytes += key_bytes + value.size();
                    saved.state.insert(change.key, value)
                }
                None => saved.state.remove(&change.key),
            };
            saved.state_bytes -= before.map_or(0, |before| key_bytes + before.size());
        }
    }

    /// The output that follows repeats the answers to the messages from the checkpoint until `until`.
    pub fn begin_catch_up(&mut self, until: u64) {
        let original = std::mem::take(&mut self.progress);
        let catch_up = CatchUp { matched: self.seen.blank(), until, original };
        self.catch_up = (self.seen.length() > 0).then_some(catch_up);
    }
}

fn size_of_change(change: &Change) -> usize {
    change.key.len() + change.value.as_ref().map_or(0, Sealed::size)
}

/// `None` until its type and length have arrived.
fn client_message_size(input: &[u8]) -> Result<Option<usize>, Stop> {
    let size = match input.first() {
        // It would be an instruction to the node.
        Some(b'p') => Err(frontend::BadFrame::Type(b'p')),
        _ => frontend::frame_bytes(input, MESSAGE_BYTES_MAX),
    };
    size.map_err(|bad| Stop::Broken(SqlError::fatal(sqlstate::PROTOCOL_VIOLATION, bad.to_string())))
}
