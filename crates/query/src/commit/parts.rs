//! Cuts the writes of a large transaction into parts, each of one index and for one log entry.
//!
//! Parts are short, so that other writes to their range do not wait long behind them. Once a transaction has appended many parts
//! to an index, it sends long ones. Their leader checks them with a single seek, and the replicas ingest them as files.

use core_domain::Key;
use core_domain::hash::HashMap;
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::limits::Limit;
use core_domain::probes::CodeProbe;
use replication::COMMAND_BYTES_MAX;
use std::time::Duration;
use transactions::Write;

/// Largest value of one key: with its key and intent it fits into one log entry.
pub const VALUE_BYTES_MAX: u64 = 3 << 20;

/// Loads have always taken larger rows, and tables that hold some must still be rewritten and restored. Such a row is a part by itself.
pub(crate) const LOADED_ROW_BYTES_MAX: usize = COMMAND_BYTES_MAX - (4 << 10);

/// Of the keys and values in a short part.
const SHORT_BYTES: usize = 512 << 10;
const SHORT_KEYS_MAX: usize = 8192;
/// Of a long part in its log entry. It is due at the first size, which leaves room for the batch that crosses it.
const LONG_BYTES_DUE: usize = 2560 << 10;
const LONG_BYTES_MAX: usize = 3328 << 10;
/// What the log entry adds to each write at most, beside an eighth of its key.
const WRITE_OVERHEAD_BYTES: usize = 48;

/// A smaller load would only leave small files.
const APPENDING_PARTS_MIN: usize = 16;
/// The long parts in flight must be small beside the transaction's memory.
const LONG_MEMORY_BYTES_MIN: u64 = 32 << 20;
/// Parts stay short while they take longer, because long ones would block a slow link for seconds.
const SHORT_DELIVERY_MAX: Duration = Duration::from_millis(300);
const LONG_DELIVERY_MAX: Duration = Duration::from_millis(900);

// Rule 7: a short part is cut once it has `SHORT_BYTES`, so its last row may go beyond.
const _: () = assert!(SHORT_BYTES + (VALUE_BYTES_MAX as usize) < COMMAND_BYTES_MAX);
const _: () = assert!(LONG_BYTES_MAX < COMMAND_BYTES_MAX);

pub(crate) struct Part {
    /// At least one, in key order.
    pub writes: Vec<Write>,
    pub is_long: bool,
}

pub(crate) struct PartCutter {
    /// By the header of an index's keys.
    streaks: HashMap<Vec<u8>, Streak>,
    has_memory: bool,
    is_slow: bool,
}

/// The last parts of an index, each of which has put new keys above those before.
struct Streak {
    parts: usize,
    last: Key,
}

impl PartCutter {
    /// For a transaction that may take `memory_bytes_max`.
    pub fn new(memory_bytes_max: u64) -> Self {
        let has_memory = memory_bytes_max >= LONG_MEMORY_BYTES_MIN;
        Self { streaks: HashMap::default(), has_memory, is_slow: false }
    }

    /// Whether `writes`, whose keys and values take `bytes`, are enough for a part.
    pub fn is_due(&self, writes: &[Write], bytes: usize) -> bool {
        match writes.first().is_some_and(|first| self.begins_long_part(first)) {
            true => bytes + writes.len() * WRITE_OVERHEAD_BYTES >= LONG_BYTES_DUE,
            false => bytes >= SHORT_BYTES || writes.len() >= short_keys_max(),
        }
    }

    /// Takes the next part from `writes`, which are sorted.
    pub fn cut(&mut self, writes: &mut std::vec::IntoIter<Write>) -> Option<Part> {
        let first = writes.as_slice().first()?;
        let index = index_of(&first.key).to_vec();
        let of_index = writes.as_slice().iter().take_while(|write| index_of(&write.key) == index);
        let is_long = self.begins_long_part(first);
        let count = if is_long { long_count(of_index) } else { short_count(of_index) };
        let writes: Vec<Write> = writes.by_ref().take(count).collect();
        let streak = self.streaks.get(&index).filter(|streak| streak.last < writes[0].key);
        let parts = match writes.iter().all(is_blind_put) {
            true => streak.map_or(0, |streak| streak.parts) + 1,
            false => 0,
        };
        // A copy, because a key may share its allocation with a whole page of rows.
        let last = Key::from(writes[count - 1].key.as_slice());
        self.streaks.insert(index, Streak { parts, last });
        CodeProbe::LongPartSent.reach_if(is_long);
        Some(Part { writes, is_long })
    }

    pub fn note_delivery(&mut self, is_long: bool, took: Duration) {
        self.is_slow = took > if is_long { LONG_DELIVERY_MAX } else { SHORT_DELIVERY_MAX };
    }

    fn begins_long_part(&self, first: &Write) -> bool {
        let parts_min = Limit::AppendingParts.of(APPENDING_PARTS_MIN);
        let streak = self.streaks.get(index_of(&first.key));
        self.has_memory
            && !self.is_slow
            && is_blind_put(first)
            && streak.is_some_and(|streak| streak.parts >= parts_min && streak.last < first.key)
    }
}

fn short_keys_max() -> usize {
    Limit::LargePartKeys.of(SHORT_KEYS_MAX)
}

fn short_count<'w>(writes: impl Iterator<Item = &'w Write>) -> usize {
    let mut bytes = 0;
    let fitting = writes.take(short_keys_max()).take_while(|write| {
        let own = stored_bytes(write);
        let has_room = bytes == 0 || (bytes < SHORT_BYTES && own as u64 <= VALUE_BYTES_MAX);
        bytes += own;
        has_room
    });
    fitting.count()
}

/// Writes for two parts are divided evenly, because a small rest would not be ingested.
fn long_count<'w>(writes: impl Iterator<Item = &'w Write> + Clone) -> usize {
    let totals = writes.scan(0, |total, write| {
        *total += stored_bytes(write) + write.key.len() / 8 + WRITE_OVERHEAD_BYTES;
        Some(*total)
    });
    let within = |bytes_max: usize| totals.clone().take_while(move |total| *total <= bytes_max);
    let total = within(2 * LONG_BYTES_MAX).last().unwrap_or(0);
    within(if total > LONG_BYTES_MAX { total / 2 } else { LONG_BYTES_MAX }).count().max(1)
}

fn stored_bytes(write: &Write) -> usize {
    write.key.len() + write.value.as_ref().map_or(0, |value| value.len())
}

/// A put without a lock is almost always of a new key.
fn is_blind_put(write: &Write) -> bool {
    write.seen.is_none() && write.value.is_some()
}

fn index_of(key: &Key) -> &[u8] {
    match key.is_system() {
        true => &[],
        false => key.as_slice().get(..TABLE_KEY_HEADER).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::{Timestamp, Value};

    const ROW_BYTES: usize = 64 << 10;

    fn rows(numbers: std::ops::Range<u32>) -> Vec<Write> {
        let value = Value::from(vec![0; ROW_BYTES]);
        let write = |number: u32| {
            let key = [&[0xf0; TABLE_KEY_HEADER][..], &number.to_be_bytes()].concat();
            Write { key: Key::from(key), value: Some(value.clone()), seen: None }
        };
        numbers.map(write).collect()
    }

    fn lengths(cutter: &mut PartCutter, writes: Vec<Write>) -> Vec<usize> {
        let mut writes = writes.into_iter();
        std::iter::from_fn(|| cutter.cut(&mut writes)).map(|part| part.writes.len()).collect()
    }

    fn appending(memory_bytes_max: u64) -> PartCutter {
        let mut cutter = PartCutter::new(memory_bytes_max);
        assert_eq!(lengths(&mut cutter, rows(1000..1128)), [8; APPENDING_PARTS_MIN]);
        cutter
    }

    #[test]
    fn a_load_in_key_order_goes_on_in_long_parts_of_even_size() {
        let mut cutter = appending(u64::MAX);
        assert!(!cutter.is_due(&rows(2000..2039), 39 * ROW_BYTES));
        assert!(cutter.is_due(&rows(2000..2040), 40 * ROW_BYTES));
        assert_eq!(lengths(&mut cutter, rows(2000..2051)), [51]);
        assert_eq!(lengths(&mut cutter, rows(3000..3052)), [26, 26]);
        assert_eq!(lengths(&mut cutter, rows(4000..4111)), [51, 30, 30]);
    }

    #[test]
    fn parts_are_short_out_of_order_under_locks_on_a_slow_link_and_with_little_memory() {
        let mut cutter = appending(u64::MAX);
        assert_eq!(lengths(&mut cutter, rows(0..16)), [8, 8]);

        let mut locked = rows(2000..2016);
        locked.iter_mut().for_each(|write| write.seen = Some(Timestamp(1)));
        assert_eq!(lengths(&mut appending(u64::MAX), locked), [8, 8]);

        let mut cutter = appending(u64::MAX);
        cutter.note_delivery(true, Duration::from_secs(1));
        assert_eq!(lengths(&mut cutter, rows(2000..2016)), [8, 8]);
        cutter.note_delivery(false, Duration::from_millis(10));
        assert_eq!(lengths(&mut cutter, rows(3000..3016)), [16]);

        assert_eq!(lengths(&mut appending(1 << 20), rows(2000..2016)), [8, 8]);
    }
}
