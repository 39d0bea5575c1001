//! Hash tables for hot paths.
//!
//! They have hashbrown's fast hash function, with seeds from the operating system. Hashbrown's own seeds come from addresses,
//! which differ in every run, so a simulation could not repeat the order of a table's entries.

use foldhash::SharedSeed;
use foldhash::fast::{FoldHasher, SeedableRandomState};
use std::cell::Cell;
use std::hash::BuildHasher;
use std::sync::LazyLock;

pub use hashbrown::hash_map::Entry;

pub type HashMap<K, V> = hashbrown::HashMap<K, V, FastState>;
pub type HashSet<T> = hashbrown::HashSet<T, FastState>;

/// The increment of a Weyl sequence: odd, with well-mixed bits.
const SEED_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

static SHARED_SEED: LazyLock<SharedSeed> = LazyLock::new(|| SharedSeed::from_u64(rand::random()));

thread_local! {
    static LAST_SEED: Cell<u64> = Cell::new(rand::random());
}

/// Each table gets its own seed, or filling one from another would take quadratic time.
#[derive(Clone, Debug)]
pub struct FastState(SeedableRandomState);

impl Default for FastState {
    #[inline]
    fn default() -> Self {
        let seed = LAST_SEED.get().wrapping_add(SEED_STEP);
        LAST_SEED.set(seed);
        Self(SeedableRandomState::with_seed(seed, &SHARED_SEED))
    }
}

impl BuildHasher for FastState {
    type Hasher = FoldHasher<'static>;

    #[inline(always)]
    fn build_hasher(&self) -> Self::Hasher {
        self.0.build_hasher()
    }
}
