//! Fetched rows, in the order of their distances.

use core_domain::{Key, Value};
use std::collections::BTreeMap;

/// Beyond this, only keys are kept, and a row is fetched again when its turn comes.
const STORED_BYTES_MAX: usize = 4 << 20;

/// A distance as SQL orders it: numbers, then NaN, then NULL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank(i64);

#[derive(Default)]
pub(super) struct Ranking {
    rows: BTreeMap<(Rank, Key), Option<Value>>,
    stored_bytes: usize,
}

impl Rank {
    const NAN: Self = Self(i64::MAX - 2);
    pub const NULL: Self = Self(i64::MAX - 1);
    const NO_ROW: Self = Self(i64::MAX);

    pub fn of(distance: f64) -> Self {
        match distance.abs().to_bits() as i64 {
            _ if distance.is_nan() => Self::NAN,
            magnitude if distance < 0.0 => Self(-magnitude),
            magnitude => Self(magnitude),
        }
    }

    /// `None` unless it is a number.
    pub fn distance(self) -> Option<f64> {
        (self < Self::NAN).then(|| f64::from_bits(self.0.unsigned_abs()).copysign(self.0 as f64))
    }
}

impl Ranking {
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn stored_bytes(&self) -> usize {
        self.stored_bytes
    }

    /// Above all other ranks if there is no such row.
    pub fn nth(&self, at: usize) -> Rank {
        self.rows.keys().nth(at).map_or(Rank::NO_ROW, |(rank, _)| *rank)
    }

    /// A row that is added twice counts once.
    pub fn add(&mut self, rank: Rank, key: Key, stored: Option<Value>) {
        let stored = stored.filter(|_| self.stored_bytes < STORED_BYTES_MAX);
        self.stored_bytes += size(&stored);
        self.stored_bytes -= size(&self.rows.insert((rank, key), stored).flatten());
    }

    /// Removes the first `count` rows, as far as they are within `radius`.
    pub fn take(&mut self, count: usize, radius: Option<Rank>) -> Vec<(Key, Option<Value>)> {
        let mut taken = Vec::new();
        while taken.len() < count
            && let Some(first) = self
                .rows
                .first_entry()
                .filter(|first| radius.is_none_or(|radius| first.key().0 <= radius))
        {
            let ((_, key), stored) = first.remove_entry();
            self.stored_bytes -= size(&stored);
            taken.push((key, stored));
        }
        taken
    }

    /// Keeps the first `count` rows. If there were more, returns the rank of the last that is kept.
    pub fn truncate(&mut self, count: usize) -> Option<Rank> {
        let excess = self.len().saturating_sub(count);
        for _ in 0..excess {
            self.stored_bytes -= size(&self.rows.pop_last()?.1);
        }
        self.rows.keys().next_back().filter(|_| excess > 0).map(|(rank, _)| *rank)
    }

    pub fn into_rows(self) -> impl Iterator<Item = ((Rank, Key), Option<Value>)> {
        self.rows.into_iter()
    }
}

fn size(stored: &Option<Value>) -> usize {
    stored.as_ref().map_or(0, Value::len)
}
