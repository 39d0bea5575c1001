//! The client's messages since its session was last idle, and how far the node has got with them.
//!
//! ```text
//! checkpoint ≤ answered ≤ confirmed ≤ end      positions: last idle, last ReadyForQuery, handled by the node, forwarded
//! ```
//!
//! A permit travels behind these messages, and the node must buffer them to reach it. So the proxy keeps at most a window of them
//! unconfirmed, and probes when ReadyForQuery does not come often enough.

use crate::proxy_protocol::messages;
use bytes::Bytes;
use std::collections::VecDeque;

/// A transaction that sends more is not replayed, and a longer message is forwarded in pieces.
pub(super) const KEPT_BYTES_MAX: usize = 1 << 20;
const WINDOW_BYTES: u64 = 2 << 20;
const PROBE_EVERY_BYTES: u64 = 512 << 10;
const IDLE_CAPACITY: usize = 16 << 10;

#[derive(Default)]
pub(super) struct Record {
    /// The messages from `start` to `end`.
    bytes: Vec<u8>,
    start: u64,
    /// The body of the Parse of the unnamed statement at `start`. Empty if there is none.
    unnamed: Vec<u8>,
    /// The end of the last request that has failed and may have skipped such a Parse. No statement from before it moves.
    doubtful_until: u64,
    has_failed: bool,
    pub checkpoint: u64,
    pub answered: u64,
    confirmed: u64,
    probed: u64,
    pub end: u64,
    /// The unanswered messages that end a request: where each ends, and whether it is a Sync.
    requests: VecDeque<(u64, bool)>,
    /// The end of the last message that is not part of a COPY's data.
    command_end: u64,
    copy_end: u64,
    /// The node ignores Sync.
    is_copying: bool,
}

impl Record {
    /// Whether a message of this size may be forwarded now.
    pub fn has_room(&self, size: usize) -> bool {
        let is_long = size > KEPT_BYTES_MAX;
        self.confirmed == self.end
            || !is_long && self.end - self.confirmed + size as u64 <= WINDOW_BYTES
    }

    /// Returns whether to send a probe now.
    pub fn take_probe(&mut self, is_blocked: bool) -> bool {
        let unprobed = self.end - self.probed.max(self.confirmed);
        let is_due = unprobed >= PROBE_EVERY_BYTES || is_blocked && unprobed > 0;
        self.probed = if is_due { self.end } else { self.probed };
        is_due
    }

    pub fn push(&mut self, message: &[u8]) {
        self.bytes.extend_from_slice(message);
        self.note(message[0], message.len());
    }

    /// For a message that is too long to keep.
    pub fn pass_over(&mut self, tag: u8, size: usize) {
        self.discard_until(self.end);
        if matches!(tag, b'P' | b'Q') {
            self.unnamed.clear();
        }
        self.note(tag, size);
        self.start = self.end;
    }

    fn note(&mut self, tag: u8, size: usize) {
        self.end += size as u64;
        match tag {
            b'd' | b'H' => {}
            b'c' | b'f' => (self.copy_end, self.is_copying) = (self.end, false),
            b'S' if self.is_copying => {}
            b'Q' | b'S' | b'F' => {
                self.requests.push_back((self.end, tag == b'S'));
                self.command_end = self.end;
            }
            _ => self.command_end = self.end,
        }
    }

    /// The node has begun to take COPY data.
    pub fn note_copy(&mut self) {
        self.is_copying = self.copy_end <= self.answered;
        let ignored_until = if self.is_copying { self.end } else { self.copy_end };
        self.requests.retain(|(end, is_sync)| !is_sync || *end > ignored_until);
    }

    pub fn note_error(&mut self) {
        (self.is_copying, self.has_failed) = (false, true);
    }

    pub fn confirm(&mut self, position: u64) {
        self.confirmed = self.confirmed.max(position.min(self.end));
        if self.confirmed.saturating_sub(self.start) > KEPT_BYTES_MAX as u64 {
            self.discard_until(self.confirmed);
        }
    }

    pub fn answer(&mut self, position: u64) {
        if std::mem::take(&mut self.has_failed) {
            let request = &self.bytes[self.offset(self.answered)..self.offset(position)];
            if self.answered < self.start || last_unnamed(request).is_some() {
                self.doubtful_until = position;
            }
        }
        self.answered = position.min(self.end);
        self.confirm(position);
        while self.requests.pop_front_if(|(end, _)| *end <= position).is_some() {}
    }

    /// Nothing before `position` will be sent again.
    pub fn set_checkpoint(&mut self, position: u64) {
        self.checkpoint = position;
        self.discard_until(position);
    }

    /// Returns the messages from `position` on, for a new node. The caller probes after them.
    pub fn rewind(&mut self, position: u64) -> &[u8] {
        (self.confirmed, self.probed) = (position, self.end);
        self.since(position).unwrap_or_default()
    }

    pub fn since(&self, position: u64) -> Option<&[u8]> {
        self.bytes.get(usize::try_from(position.checked_sub(self.start)?).ok()?..)
    }

    pub fn unnamed_at(&self, position: u64) -> Option<Bytes> {
        let (doubted, end) = (self.doubted_bytes(position), self.offset(position));
        let before: &[u8] = if doubted.is_some() { &[] } else { &self.unnamed };
        let body = last_unnamed(&self.bytes[doubted.unwrap_or(0)..end]).unwrap_or(before);
        (!body.is_empty()).then(|| Bytes::copy_from_slice(body))
    }

    /// If the unanswered messages belong to one request: whether its last message is among them.
    pub fn only_request_is_complete(&self) -> Option<bool> {
        match (self.requests.len(), self.requests.front()) {
            (0, _) => Some(false),
            (1, Some((end, _))) if *end == self.command_end => Some(true),
            _ => None,
        }
    }

    fn offset(&self, position: u64) -> usize {
        (position.saturating_sub(self.start) as usize).min(self.bytes.len())
    }

    /// The offset of `doubtful_until`, if that lies between the start and `position`.
    fn doubted_bytes(&self, position: u64) -> Option<usize> {
        (self.start..=position)
            .contains(&self.doubtful_until)
            .then(|| self.offset(self.doubtful_until))
    }

    fn discard_until(&mut self, position: u64) {
        let (doubted, count) = (self.doubted_bytes(position), self.offset(position));
        let changed = last_unnamed(&self.bytes[doubted.unwrap_or(0)..count]);
        if let Some(body) = changed.or(doubted.map(|_| &[][..])) {
            self.unnamed.clear();
            self.unnamed.shrink_to(IDLE_CAPACITY);
            self.unnamed.extend_from_slice(body);
        }
        self.bytes.drain(..count);
        self.start += count as u64;
        if self.bytes.is_empty() {
            self.bytes.shrink_to(IDLE_CAPACITY);
        }
    }
}

/// The unnamed statement after `bytes`, if they change it. It is empty if they destroy it.
fn last_unnamed(bytes: &[u8]) -> Option<&[u8]> {
    let changes = messages(bytes).filter_map(|message| match (message[0], &message[5..]) {
        (b'P', body @ [0, ..]) => Some(body),
        (b'Q', _) | (b'C', b"S\0") => Some(&[][..]),
        _ => None,
    });
    changes.last()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(tag: u8, body: &[u8]) -> Vec<u8> {
        [&[tag][..], &(body.len() as u32 + 4).to_be_bytes(), body].concat()
    }

    #[test]
    fn a_client_that_never_waits_costs_a_bounded_record() {
        let (mut record, data) = (Record::default(), message(b'd', &[0; 60_000]));
        let mut probes = VecDeque::new();
        while record.end < 50 << 20 {
            let has_room = record.has_room(data.len());
            match has_room {
                true => record.push(&data),
                false => record.confirm(probes.pop_front().expect("a blocked record has probed")),
            }
            probes.extend(record.take_probe(!has_room).then_some(record.end));
            assert!(record.bytes.len() <= KEPT_BYTES_MAX + WINDOW_BYTES as usize);
        }
        assert_eq!(record.since(record.checkpoint), None);
    }

    #[test]
    fn the_unnamed_statement_outlives_its_request_until_a_query_destroys_it() {
        let mut record = Record::default();
        for (tag, body) in
            [(b'P', &b"\0select 1\0\0\0"[..]), (b'P', b"s\0select 2\0\0\0"), (b'S', b"")]
        {
            record.push(&message(tag, body));
        }
        let idle = record.end;
        record.push(&message(b'Q', b"select 3\0"));
        assert_eq!(record.only_request_is_complete(), None);
        record.answer(idle);
        record.set_checkpoint(idle);
        assert_eq!(record.only_request_is_complete(), Some(true));
        assert_eq!(record.unnamed_at(idle).as_deref(), Some(&b"\0select 1\0\0\0"[..]));
        assert_eq!(record.unnamed_at(record.end), None);
    }

    #[test]
    fn a_parse_that_may_have_been_skipped_does_not_move() {
        let mut record = Record::default();
        for (tag, has_failed, moves) in
            [(b'P', false, true), (b'B', true, true), (b'P', true, false), (b'P', false, true)]
        {
            record.push(&message(tag, b"\0select 1\0\0\0"));
            record.push(&message(b'S', b""));
            if has_failed {
                record.note_error();
            }
            record.answer(record.end);
            assert_eq!(record.unnamed_at(record.end).is_some(), moves);
            record.set_checkpoint(record.end);
            assert_eq!(record.unnamed_at(record.end).is_some(), moves);
        }
    }

    #[test]
    fn a_sync_that_copy_ignores_ends_no_request() {
        let mut record = Record::default();
        record.push(&message(b'E', b"\0\0\0\0\0"));
        record.push(&message(b'S', b""));
        record.note_copy();
        record.push(&message(b'd', b"1\n"));
        assert_eq!(record.only_request_is_complete(), Some(false));
        record.push(&message(b'c', b""));
        record.push(&message(b'S', b""));
        assert_eq!(record.only_request_is_complete(), Some(true));
    }
}
