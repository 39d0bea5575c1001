//! The spans that wait to be sealed, in the order of their writes.
//!
//! Every written key comes here, and fresh memory costs page faults. So a key is stored as its difference from the one before,
//! and a timestamp only where it changes. The log is never written to disk.
//!
//! ```text
//! flags   shared bytes   further bytes: 1 byte, or 8 if LONG   [timestamp, 8 bytes]   the further bytes
//! ```

use super::{Entry, Spans};
use core_domain::Timestamp;

const NEW_TIMESTAMP: u8 = 1;
const LONG: u8 = 2;
/// The next key is the last of this one's span.
const OPENS_SPAN: u8 = 4;

#[derive(Default)]
pub(super) struct SpanLog {
    records: Vec<u8>,
    /// Of the last record.
    key: Vec<u8>,
    at: Timestamp,
    spans: usize,
    key_bytes: usize,
    oldest: Option<Timestamp>,
    newest: Timestamp,
}

impl SpanLog {
    pub fn push(&mut self, first: &[u8], last: &[u8], at: Timestamp) {
        if first != last {
            self.append(first, at, OPENS_SPAN);
        }
        self.append(last, at, 0);
        self.spans += 1;
        self.oldest = Some(self.oldest.map_or(at, |oldest| oldest.min(at)));
        self.newest = self.newest.max(at);
    }

    /// What its spans take once they are [expanded](Self::expand).
    pub fn bytes(&self) -> usize {
        self.key_bytes + self.spans * size_of::<Entry>()
    }

    /// `None` if it is empty.
    pub fn oldest(&self) -> Option<Timestamp> {
        self.oldest
    }

    pub fn newest(&self) -> Timestamp {
        self.newest
    }

    pub fn expand(self) -> Spans {
        let mut spans = Spans::with_capacity(self.spans, self.key_bytes);
        let (mut key, mut first, mut at) = (Vec::new(), None::<Vec<u8>>, Timestamp::default());
        let mut rest = self.records.as_slice();
        while let Some(([flags, shared], tail)) = rest.split_first_chunk::<2>() {
            rest = tail;
            let further = match flags & LONG {
                0 => usize::from(take::<1>(&mut rest)[0]),
                _ => u64::from_le_bytes(take(&mut rest)) as usize,
            };
            if flags & NEW_TIMESTAMP != 0 {
                at = Timestamp(u64::from_le_bytes(take(&mut rest)));
            }
            key.truncate(usize::from(*shared));
            key.extend_from_slice(&rest[..further]);
            rest = &rest[further..];
            match flags & OPENS_SPAN {
                0 => spans.push(first.take().as_ref().unwrap_or(&key), &key, at),
                _ => first = Some(key.clone()),
            }
        }
        spans
    }

    fn append(&mut self, key: &[u8], at: Timestamp, mut flags: u8) {
        let shared = u8::try_from(shared_bytes(&self.key, key)).unwrap_or(u8::MAX);
        let further = &key[usize::from(shared)..];
        if at != self.at {
            flags |= NEW_TIMESTAMP;
        }
        match u8::try_from(further.len()) {
            Ok(length) => self.records.extend_from_slice(&[flags, shared, length]),
            Err(_) => {
                self.records.extend_from_slice(&[flags | LONG, shared]);
                self.records.extend_from_slice(&(further.len() as u64).to_le_bytes());
            }
        }
        if at != self.at {
            self.records.extend_from_slice(&at.0.to_le_bytes());
        }
        self.records.extend_from_slice(further);
        self.key.clear();
        self.key.extend_from_slice(key);
        self.at = at;
        self.key_bytes += key.len();
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> [u8; N] {
    let (taken, tail) = rest.split_first_chunk::<N>().expect("the log has whole records");
    *rest = tail;
    *taken
}

pub(super) fn shared_bytes(a: &[u8], b: &[u8]) -> usize {
    let words = a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0);
    let whole = 8 * words.take_while(|(a, b)| a == b).count();
    whole + a[whole..].iter().zip(&b[whole..]).take_while(|(a, b)| a == b).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_come_back_as_they_were_pushed() {
        let keys = [0, 1, 8, 9, 255, 256, 600]
            .map(|length| [0_u8, 7].map(|last| [vec![7_u8; length], vec![last]].concat()));
        let (mut log, mut pushed) = (SpanLog::default(), Vec::new());
        for first in keys.as_flattened() {
            for last in keys.as_flattened() {
                let at = Timestamp(pushed.len() as u64 / 3 % 5);
                log.push(first, last, at);
                pushed.push((first.as_slice(), last.as_slice(), at));
            }
        }
        assert_eq!((log.oldest(), log.newest()), (Some(Timestamp(0)), Timestamp(4)));
        let (bytes, spans) = (log.bytes(), log.expand());
        assert_eq!(spans.iter().collect::<Vec<_>>(), pushed);
        assert_eq!(spans.bytes(), bytes);
    }
}
