//! Remembers which texts have come lately, so that a template is made only of one that comes again.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};

const SLOTS: usize = 4096;

/// Each slot holds the hash of the last text that fell into it.
pub(crate) struct Sightings(Box<[AtomicU64]>);

impl Default for Sightings {
    fn default() -> Self {
        Self(std::iter::repeat_with(AtomicU64::default).take(SLOTS).collect())
    }
}

impl Sightings {
    /// Notes `text`, and returns whether it was noted before.
    pub fn repeats(&self, text: &str) -> bool {
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        let hash = hasher.finish();
        self.0[hash as usize % SLOTS].swap(hash, Ordering::Relaxed) == hash
    }
}
