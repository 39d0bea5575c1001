//! Hash-sharded keys, and the intervals of an index, which take one span in each shard.
//!
//! ```text
//! /table/<id>/<index>/<0x80 + shard><columns>...       shard = hash(<columns>) * count / 2^64
//!
//! id >= 4, three shards:    80: 1 [5 6]    81: 3 [4 8]    82: 2 [7]
//! ```
//!
//! The hash covers the encoded columns of the index, so equal values are in one shard and a unique value has one key. Columns
//! begin with a byte below `0x80`, so a key shows whether it has a shard byte.
//!
//! Byte order is index order only within a shard. [`ordered_part`] compares keys of different shards.

use super::IndexKeys;
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::{Key, Span};

const FIRST_SHARD: u8 = 0x80;

/// The entries of an index between two points of its order. Only [`IndexKeys::push_spans`] turns it into stored keys.
#[derive(Clone, Debug)]
pub struct Interval {
    /// What it would take in the same index without shards.
    pub(super) unsharded: Span,
    /// The byte of the only shard that can have such entries.
    pub(super) only_shard: Option<u8>,
}

impl Interval {
    pub(super) fn of(unsharded: Span) -> Self {
        Self { unsharded, only_shard: None }
    }

    pub fn is_empty(&self) -> bool {
        self.unsharded.is_empty()
    }

    /// `None` if they have nothing in common.
    pub fn intersect(&self, other: &Self) -> Option<Self> {
        let unsharded = self.unsharded.intersect(&other.unsharded).filter(|own| !own.is_empty())?;
        Some(Self { unsharded, only_shard: self.only_shard.or(other.only_shard) })
    }

    /// Without what comes before `other`.
    #[must_use]
    pub fn starting_with(mut self, other: Self) -> Self {
        self.unsharded.start = self.unsharded.start.max(other.unsharded.start);
        self
    }

    /// Without what comes after `other`.
    #[must_use]
    pub fn ending_with(mut self, other: Self) -> Self {
        self.unsharded.end = self.unsharded.end.min(other.unsharded.end);
        self
    }
}

impl IndexKeys {
    pub fn is_sharded(&self) -> bool {
        self.shards.is_some()
    }

    /// Adds the spans that hold `interval`, ascending.
    #[inline]
    pub fn push_spans(&self, interval: Interval, out: &mut Vec<Span>) {
        match self.shards {
            Some(count) if interval.unsharded != self.all() => {
                let Span { start, end } = &interval.unsharded;
                let in_shard = |byte| match end.as_slice().starts_with(self.prefix.as_slice()) {
                    true => Span::new(in_shard(start, byte), in_shard(end, byte)),
                    false => Span::new(in_shard(start, byte), in_shard(&self.prefix, byte + 1)),
                };
                let all = FIRST_SHARD..FIRST_SHARD + count;
                out.extend(interval.only_shard.map_or(all, |byte| byte..byte + 1).map(in_shard));
            }
            _ => out.push(interval.unsharded),
        }
    }

    /// Where each shard but the first begins. Empty without shards.
    pub fn shard_boundaries(&self) -> Vec<Key> {
        (1..self.shards.unwrap_or(0)).map(|at| in_shard(&self.prefix, FIRST_SHARD + at)).collect()
    }

    /// The parts of `spans` in each shard that has any, in their given order.
    pub fn spans_by_shard<'s>(&self, spans: impl Iterator<Item = &'s Span>) -> Vec<Vec<Span>> {
        let count = self.shards.unwrap_or(0);
        let whole = |at| Span::prefix(in_shard(&self.prefix, FIRST_SHARD + at));
        let mut shards = Vec::from_iter((0..count).map(|at| (whole(at), Vec::new())));
        for span in spans {
            let first = usize::from(shard_of(span.start.as_slice()).unwrap_or(0));
            for (shard, parts) in shards.iter_mut().skip(first) {
                let Some(part) = span.intersect(shard) else { break };
                parts.push(part);
            }
        }
        shards.into_iter().map(|(_, parts)| parts).filter(|parts| !parts.is_empty()).collect()
    }
}

/// A row's or an ordered index's key without its prefix and shard. These bytes are in the order of the index.
#[inline]
pub fn ordered_part(key: &[u8]) -> &[u8] {
    match key.get(TABLE_KEY_HEADER..).unwrap_or_default() {
        [FIRST_SHARD..=u8::MAX, rest @ ..] | rest => rest,
    }
}

/// The shard of such a key, counted from zero.
pub fn shard_of(key: &[u8]) -> Option<u8> {
    key.get(TABLE_KEY_HEADER)?.checked_sub(FIRST_SHARD)
}

/// The shard byte for these encoded columns. It is stored, so this must never change.
///
/// The hash is 64-bit FNV-1a, whose high bits hardly depend on the last byte, followed by the finalizer of MurmurHash3.
pub(super) fn shard_byte(columns: &[u8], count: u8) -> u8 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    let mut hash = columns.iter().fold(0xcbf2_9ce4_8422_2325, step);
    for factor in [0xff51_afd7_ed55_8ccd, 0xc4ce_b9fe_1a85_ec53] {
        hash = (hash ^ (hash >> 33)).wrapping_mul(factor);
    }
    FIRST_SHARD + ((u128::from(hash ^ (hash >> 33)) * u128::from(count)) >> 64) as u8
}

fn in_shard(unsharded: &Key, byte: u8) -> Key {
    let (prefix, columns) = unsharded.as_slice().split_at(TABLE_KEY_HEADER);
    Key::concat([prefix, &[byte], columns])
}
