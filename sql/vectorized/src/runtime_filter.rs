//! Tests that a hash join or a top-N sort gives to the scans below it while the query runs.
//!
//! A runtime filter drops only rows that its operator would drop later, so a scan may apply it or not. It tests one column whose
//! values are 64-bit integers in the sense of `kernels::Exact`.

use crate::kernels::{Exact, bits};
use arrow::array::ArrayRef;
use arrow::buffer::{BooleanBuffer, NullBuffer};
use parking_lot::Mutex;
use sql_base::memory::Kept;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

/// A set has a bit for every value from its least key to its greatest, if those are at most so many, or so many for each key.
const EXACT_BITS_MAX: u64 = 1 << 23;
const EXACT_BITS_PER_KEY_MAX: u64 = 64;
/// Otherwise it is a Bloom filter with one hash function, which lets at most one in so many other values pass.
const HASHED_BITS_PER_KEY: u64 = 16;
/// 2^64 divided by the golden ratio.
const HASH_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
/// So many words of an exact set are searched for a key in a range, before its values are tested one by one.
const SEARCHED_WORDS_MAX: usize = 1024;

pub enum RuntimeFilter {
    /// The keys in a join's hash table, once that is complete.
    Keys(OnceLock<KeySet>),
    Threshold(Threshold),
}

/// May also contain values that it was not given.
pub struct KeySet {
    min: i64,
    max: i64,
    /// The bit of a value is its distance from `min`, times `factor`, shifted right.
    factor: u64,
    shift: u32,
    words: Vec<u64>,
    _kept: Kept,
}

/// The worst first key that the rows of a top-N can have. It only ever gets stricter.
pub struct Threshold {
    pub is_descending: bool,
    pub nulls_first: bool,
    /// As a [rank](Self::rank). `i64::MAX` until enough rows have come.
    worst: AtomicI64,
}

/// The runtime filters of one operator's output, each with the position of its column. They are added before it starts.
#[derive(Default)]
pub struct RuntimeFilters(Mutex<Vec<(usize, Arc<RuntimeFilter>)>>);

impl RuntimeFilter {
    /// Whether it drops every value from `min` to `max`. False if that is costly to know.
    pub fn excludes(&self, min: i64, max: i64) -> bool {
        match self {
            Self::Keys(keys) => keys.get().is_some_and(|keys| keys.excludes(min, max)),
            Self::Threshold(own) => own.rank(min).min(own.rank(max)) > own.worst(),
        }
    }

    /// Those of `among` that pass. `value` gives a row's value, and `all` those of all rows.
    pub fn passing(
        &self,
        among: &BooleanBuffer,
        nulls: Option<&NullBuffer>,
        value: impl Fn(usize) -> i64,
        all: impl FnOnce() -> Vec<i64>,
    ) -> BooleanBuffer {
        let (values, passes_null) = match self {
            Self::Keys(keys) => {
                let Some(keys) = keys.get() else { return among.clone() };
                (tested(among, value, all, |own| keys.contains(own)), false)
            }
            Self::Threshold(threshold) => {
                let worst = threshold.worst();
                (tested(among, value, all, |own| threshold.rank(own) <= worst), self.passes_null())
            }
        };
        match (nulls, passes_null) {
            (None, _) => values,
            (Some(nulls), false) => &values & nulls.inner(),
            (Some(nulls), true) => &values | &(among & &!nulls.inner()),
        }
    }

    pub fn passes_null(&self) -> bool {
        match self {
            Self::Keys(keys) => keys.get().is_none(),
            Self::Threshold(own) => own.nulls_first || own.worst() == i64::MAX,
        }
    }

    /// The same as [`passing`](Self::passing) for an array.
    pub fn passing_in(&self, among: &BooleanBuffer, array: &ArrayRef) -> BooleanBuffer {
        let Some(Exact { values, nulls, .. }) = Exact::of(array) else { return among.clone() };
        self.passing(among, nulls.as_ref(), |row| values[row], || values.to_vec())
    }
}

#[inline]
fn tested(
    among: &BooleanBuffer,
    value: impl Fn(usize) -> i64,
    all: impl FnOnce() -> Vec<i64>,
    test: impl Fn(i64) -> bool,
) -> BooleanBuffer {
    let few = bits::is_sparse(among).then(|| bits::narrowed(among, |row| Some(test(value(row)))));
    few.flatten().unwrap_or_else(|| among & &bits::passing(&all(), test))
}

impl KeySet {
    /// `None` if there is no memory for it.
    pub fn new(keys: &[i64]) -> Option<Self> {
        let min = keys.iter().copied().min().unwrap_or(0);
        let max = keys.iter().copied().max().unwrap_or(0);
        let (count, spread) = (keys.len() as u64, max.abs_diff(min));
        let (bits, factor, shift) =
            match spread < EXACT_BITS_MAX.max(count * EXACT_BITS_PER_KEY_MAX) {
                true => (spread + 1, 1, 0),
                false => {
                    let bits = (count * HASHED_BITS_PER_KEY).max(1 << 16).next_power_of_two();
                    (bits, HASH_FACTOR, u64::BITS - bits.ilog2())
                }
            };
        let (words, kept) = (bits.div_ceil(64) as usize, Kept::new());
        kept.bytes(words * size_of::<u64>()).ok()?;
        let mut set = Self { min, max, factor, shift, words: vec![0; words], _kept: kept };
        for key in keys {
            let bit = set.bit(*key);
            set.words[(bit / 64) as usize] |= 1 << (bit % 64);
        }
        Some(set)
    }

    #[inline]
    fn bit(&self, value: i64) -> u64 {
        value.wrapping_sub(self.min).cast_unsigned().wrapping_mul(self.factor) >> self.shift
    }

    #[inline]
    fn contains(&self, value: i64) -> bool {
        let bit = self.bit(value);
        let word = usize::try_from(bit / 64).ok().and_then(|at| self.words.get(at));
        word.is_some_and(|word| word >> (bit % 64) & 1 == 1)
    }

    fn excludes(&self, min: i64, max: i64) -> bool {
        if max < self.min || self.max < min {
            return true;
        }
        let [first, last] =
            [min.max(self.min), max.min(self.max)].map(|own| (self.bit(own) / 64) as usize);
        self.factor == 1
            && last - first < SEARCHED_WORDS_MAX
            && self.words[first..=last].iter().all(|word| *word == 0)
    }
}

impl Threshold {
    pub fn new(is_descending: bool, nulls_first: bool) -> Self {
        Self { is_descending, nulls_first, worst: i64::MAX.into() }
    }

    /// Is less for a value that comes earlier.
    #[inline]
    pub fn rank(&self, value: i64) -> i64 {
        if self.is_descending { !value } else { value }
    }

    /// Enough rows have at most this rank.
    pub fn lower_to(&self, rank: i64) {
        self.worst.fetch_min(rank, Ordering::Relaxed);
    }

    pub fn worst(&self) -> i64 {
        self.worst.load(Ordering::Relaxed)
    }
}

impl RuntimeFilters {
    pub fn add(&self, position: usize, filter: &Arc<RuntimeFilter>) {
        self.0.lock().push((position, filter.clone()));
    }

    pub fn all(&self) -> Vec<(usize, Arc<RuntimeFilter>)> {
        self.0.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_set_keeps_its_keys_and_drops_most_other_values() {
        for step in [1, 1000, 1 << 40, i64::MAX / 500] {
            let keys = Vec::from_iter((-500..500).step_by(3).map(|key| key * step));
            let set = KeySet::new(&keys).unwrap();
            assert!(keys.iter().all(|key| set.contains(*key) && !set.excludes(*key, *key)));
            let others = (-499..500).step_by(3).filter(|key| set.contains(key * step));
            assert!(others.count() < 20, "{step}");
            assert!(set.excludes(499 * step + 1, i64::MAX) && !set.excludes(i64::MIN, i64::MAX));
        }
        assert!(!KeySet::new(&[]).unwrap().contains(0));
    }
}
