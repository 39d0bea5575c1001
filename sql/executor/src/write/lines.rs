//! Which line of COPY's input an error is about.
//!
//! Rows are written in batches, and the store may report a duplicate key several batches late. So
//! the lines of a batch travel with its [`Writer`], and [`KeyLines`] remembers those of unique keys
//! until the store has confirmed them.

use super::Writer;
use core_domain::Key;
use sql_error::SqlError;
use std::hash::{BuildHasher, RandomState};

/// COPY waits for the store when this many keys are unconfirmed: 8 MB.
const KEYS_MAX: usize = 512 << 10;

/// The CONTEXT of an error in one line.
pub fn context(table: &str, line: u64) -> String {
    format!("COPY {table}, line {line}")
}

impl Writer<'_> {
    /// Names the line of the batch's row at `position`, if the rows are COPY's.
    pub(super) fn blame(&self, position: usize, error: impl Into<SqlError>) -> SqlError {
        self.blame_line(self.lines.get(position).copied(), error.into())
    }

    pub(super) fn blame_line(&self, line: Option<u64>, error: SqlError) -> SqlError {
        let Some(line) = line else { return error };
        let own = context(&self.root.as_ref().unwrap_or(&self.code).table.name, line);
        let all = error.context.as_ref().map(|inner| format!("{inner}\n{own}"));
        error.with_context(all.unwrap_or(own))
    }
}

/// Hashes of unique keys with their lines, in the order of the input.
#[derive(Default)]
pub struct KeyLines {
    hasher: RandomState,
    entries: Vec<(u64, u64)>,
}

impl KeyLines {
    pub(super) fn note(&mut self, key: &Key, line: u64) {
        self.entries.push((self.hasher.hash_one(key), line));
    }

    /// The line of a key that is a duplicate. If the input has it twice, the first may be in order.
    pub(super) fn line_of(&self, key: &Key) -> Option<u64> {
        let hash = self.hasher.hash_one(key);
        let lines = self.entries.iter().filter(|(known, _)| *known == hash);
        lines.take(2).last().map(|(_, line)| *line)
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= KEYS_MAX
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
    }
}
