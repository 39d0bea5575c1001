//! Cuts the writes of a large transaction into parts, each of one index and for one log entry.
//!
//! Parts are short, so that other writes to their range do not wait long behind them. Once a transaction has appended many parts
//! to an index, it sends long ones. Their leader checks them with a single seek, and the replicas ingest them as files.

use core_domain::hash::HashMap;
use core_domain::key::{SYSTEM_PREFIX, TABLE_KEY_HEADER};
use core_domain::limits::Limit;
use core_domain::probes::CodeProbe;
use core_domain::{Key, PackedRows, PackedWrites};
use replication::COMMAND_BYTES_MAX;
use std::time::Duration;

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
/// What a packed log entry adds to each write before compression.
const WRITE_OVERHEAD_BYTES: usize = 8;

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
    pub writes: PackedWrites,
    pub is_long: bool,
}

pub(crate) struct PartCutter {
    /// By the header of an index's keys.
    streaks: HashMap<Vec<u8>, Streak>,
    allows_long: bool,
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
        let allows_long = memory_bytes_max >= LONG_MEMORY_BYTES_MIN;
        Self { streaks: HashMap::default(), allows_long, is_slow: false }
    }

    /// Whether these new rows are enough for a part.
    pub fn is_due(&self, rows: &PackedRows) -> bool {
        match rows.keys().next().is_some_and(|first| self.begins_long_part(first)) {
            true => rows.bytes() + rows.len() * WRITE_OVERHEAD_BYTES >= LONG_BYTES_DUE,
            false => rows.bytes() >= SHORT_BYTES || rows.len() >= short_keys_max(),
        }
    }

    /// Takes the next part from `writes`.
    pub fn cut(&mut self, writes: &mut PackedWrites) -> Option<Part> {
        let first = writes.iter().next()?;
        let index = index_of(first.key).to_vec();
        let is_long = first.is_blind_put() && self.begins_long_part(first.key);
        let count = if is_long { long_count(writes) } else { short_count(writes) };
        let count =
            writes.partition_point(|at| at < count && index_of(writes.get(at).key) == index);
        let writes = writes.split_to(count.max(1));
        let (first, last) = writes.bounds()?;
        let streak = self.streaks.get(&index).filter(|streak| streak.last.as_slice() < first);
        let parts = match writes.are_blind_puts() {
            true => streak.map_or(0, |streak| streak.parts) + 1,
            false => 0,
        };
        self.streaks.insert(index, Streak { parts, last: last.into() });
        CodeProbe::LongPartSent.reach_if(is_long);
        Some(Part { writes, is_long })
    }

    pub fn note_delivery(&mut self, is_long: bool, took: Duration) {
        self.is_slow = took > if is_long { LONG_DELIVERY_MAX } else { SHORT_DELIVERY_MAX };
    }

    fn begins_long_part(&self, first: &[u8]) -> bool {
        let parts_min = Limit::AppendingParts.of(APPENDING_PARTS_MIN);
        let goes_on = |streak: &Streak| streak.parts >= parts_min && streak.last.as_slice() < first;
        self.allows_long && !self.is_slow && self.streaks.get(index_of(first)).is_some_and(goes_on)
    }
}

fn short_keys_max() -> usize {
    Limit::LargePartKeys.of(SHORT_KEYS_MAX)
}

fn short_count(writes: &PackedWrites) -> usize {
    let mut bytes = 0;
    let fitting = writes.iter().take(short_keys_max()).take_while(|write| {
        let own = write.bytes();
        let has_room = bytes == 0 || (bytes < SHORT_BYTES && own as u64 <= VALUE_BYTES_MAX);
        bytes += own;
        has_room
    });
    fitting.count()
}

/// Writes for two parts are divided evenly, because a small rest would not be ingested.
fn long_count(writes: &PackedWrites) -> usize {
    let index = index_of(writes.get(0).key);
    let size = |count: usize| writes.bytes_before(count) + count * WRITE_OVERHEAD_BYTES;
    let within = |bytes_max: usize| {
        writes.partition_point(|at| {
            size(at + 1) <= bytes_max && index_of(writes.get(at).key) == index
        })
    };
    let total = size(within(2 * LONG_BYTES_MAX));
    within(if total > LONG_BYTES_MAX { total / 2 } else { LONG_BYTES_MAX })
}

fn index_of(key: &[u8]) -> &[u8] {
    match key.first() == Some(&SYSTEM_PREFIX) {
        true => &[],
        false => key.get(..TABLE_KEY_HEADER).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::{Timestamp, WriteRef};

    fn rows(numbers: std::ops::Range<u32>) -> PackedRows {
        let key = |number: u32| [&[0xf0; TABLE_KEY_HEADER][..], &number.to_be_bytes()].concat();
        numbers.map(|number| (key(number), vec![0; 64 << 10])).collect()
    }

    fn lengths(cutter: &mut PartCutter, writes: impl Into<PackedWrites>) -> Vec<usize> {
        let mut writes = writes.into();
        std::iter::from_fn(|| cutter.cut(&mut writes)).map(|part| part.writes.len()).collect()
    }

    fn appending(memory_bytes_max: u64) -> PartCutter {
        let mut cutter = PartCutter::new(memory_bytes_max);
        assert_eq!(lengths(&mut cutter, rows(1000..1128)), [8; APPENDING_PARTS_MIN]);
        cutter
    }

    #[test]
    fn parts_stay_short_until_the_cluster_packs_them() {
        assert_eq!(lengths(&mut PartCutter::new(0), rows(0..160)), [8; 20]);
    }

    #[test]
    fn a_part_ends_with_its_index() {
        let mut two = rows(2000..2010);
        two.push(&[0xf1; TABLE_KEY_HEADER], b"");
        assert_eq!(lengths(&mut appending(u64::MAX), two.clone()), [10, 1]);
        assert_eq!(lengths(&mut appending(0), two), [8, 2, 1]);
    }

    #[test]
    fn a_load_in_key_order_goes_on_in_long_parts_of_even_size() {
        let mut cutter = appending(u64::MAX);
        assert!(!cutter.is_due(&rows(2000..2039)));
        assert!(cutter.is_due(&rows(2000..2040)));
        assert_eq!(lengths(&mut cutter, rows(2000..2051)), [51]);
        assert_eq!(lengths(&mut cutter, rows(3000..3052)), [26, 26]);
        assert_eq!(lengths(&mut cutter, rows(4000..4111)), [51, 30, 30]);
    }

    #[test]
    fn parts_are_short_out_of_order_under_locks_on_a_slow_link_and_with_little_memory() {
        let mut cutter = appending(u64::MAX);
        assert_eq!(lengths(&mut cutter, rows(0..16)), [8, 8]);

        let blind = PackedWrites::from(rows(2000..2016));
        let locked = blind.iter().map(|write| WriteRef { seen: Some(Timestamp(1)), ..write });
        let locked: PackedWrites = locked.collect();
        assert_eq!(lengths(&mut appending(u64::MAX), locked), [8, 8]);

        let mut cutter = appending(u64::MAX);
        cutter.note_delivery(true, Duration::from_secs(1));
        assert_eq!(lengths(&mut cutter, rows(2000..2016)), [8, 8]);
        cutter.note_delivery(false, Duration::from_millis(10));
        assert_eq!(lengths(&mut cutter, rows(3000..3016)), [16]);

        assert_eq!(lengths(&mut appending(1 << 20), rows(2000..2016)), [8, 8]);
    }
}
