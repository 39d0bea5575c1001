//! What must hold for any input to the parsers that we wrote ourselves.
//!
//! A [`Target`] has a function that takes arbitrary bytes and panics if a property fails, and
//! well-formed inputs to start from. The tests of this crate mutate those inputs with a seeded
//! generator; `make fuzz` gives the same functions and inputs to libFuzzer.
//!
//! Invariants, as absences: nothing here is linked into the binary, and nothing here depends on
//! DataFusion or RocksDB, so the fuzz build takes minutes.

pub mod copy;
pub mod literals;
pub mod sql;
pub mod wire;

pub struct Target {
    /// That of its program in `fuzz/targets`.
    pub name: &'static str,
    pub check: fn(&[u8]),
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Fragments worth inserting into an input.
    pub dictionary: fn() -> Vec<Vec<u8>>,
}

/// The fragments of `list`, which blanks separate.
fn words(list: &str) -> Vec<Vec<u8>> {
    list.split(' ').filter(|word| !word.is_empty()).map(|word| word.into()).collect()
}
