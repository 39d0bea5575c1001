//! A digest of the bytes that a client has seen, so that a replay can be compared with results of any size.

use std::hash::{BuildHasher, DefaultHasher, Hasher, RandomState};

/// SipHash under a random key, which does not depend on how the bytes were cut.
#[derive(Clone)]
pub(super) struct Transcript {
    keys: RandomState,
    hasher: DefaultHasher,
    length: u64,
}

impl Transcript {
    pub fn new() -> Self {
        let keys = RandomState::new();
        Self { hasher: keys.build_hasher(), keys, length: 0 }
    }

    /// An empty one that can be compared with this.
    pub fn blank(&self) -> Self {
        Self { keys: self.keys.clone(), hasher: self.keys.build_hasher(), length: 0 }
    }

    #[inline]
    pub fn add(&mut self, bytes: &[u8]) {
        self.hasher.write(bytes);
        self.length += bytes.len() as u64;
    }

    pub fn length(&self) -> u64 {
        self.length
    }

    pub fn matches(&self, other: &Self) -> bool {
        (self.length, self.hasher.finish()) == (other.length, other.hasher.finish())
    }
}
