//! The rows of one shard, in a hash table with linear probing.
//!
//! A lookup mostly waits for memory: first for its slot, then for its row. Unlike a library's table, this one lets a reader of many
//! keys prefetch both, so that the waits overlap.

use super::VALUE_BYTES_MAX;
use crate::mvcc::{StoredVersion, Version};
use bytes::Bytes;
use core_domain::{Timestamp, TxnId};

const SLOTS_MIN: usize = 8;
const CACHE_LINE_BYTES: usize = 64;
/// The processor's own prefetcher takes over in a longer row.
const PREFETCHED_BYTES_MAX: usize = 8 * CACHE_LINE_BYTES;
/// The commit timestamp, `there_since` and the writer's id.
const HEADER_BYTES: usize = 24;

#[derive(Default)]
pub(super) struct Table {
    /// None, or a power of two. A quarter is free at least.
    slots: Box<[Option<Row>]>,
    len: usize,
}

pub(super) struct Row {
    /// The header, the key and the value.
    bytes: Box<[u8]>,
    pub hash: u32,
    key_bytes: u16,
    pub is_deletion: bool,
    pub used: bool,
}

impl Row {
    /// `None` if the key or the value is too long.
    pub fn new(
        hash: u32,
        key: &[u8],
        version: StoredVersion<'_>,
        there_since: Timestamp,
    ) -> Option<Self> {
        let value = version.value.unwrap_or_default();
        let key_bytes = u16::try_from(key.len()).ok().filter(|_| value.len() <= VALUE_BYTES_MAX)?;
        let header = [version.commit.0, there_since.0, version.start.0].map(u64::to_le_bytes);
        let bytes = [header.as_flattened(), key, value].concat().into();
        Some(Self { bytes, hash, key_bytes, is_deletion: version.value.is_none(), used: false })
    }

    pub fn key(&self) -> &[u8] {
        &self.bytes[HEADER_BYTES..][..usize::from(self.key_bytes)]
    }

    pub fn commit(&self) -> Timestamp {
        Timestamp(self.word(0))
    }

    /// From then on the row was never deleted. It is at most the commit timestamp.
    pub fn there_since(&self) -> Timestamp {
        Timestamp(self.word(1))
    }

    pub fn version(&self) -> Version {
        let value = &self.bytes[HEADER_BYTES + usize::from(self.key_bytes)..];
        let value = (!self.is_deletion).then(|| Bytes::copy_from_slice(value));
        Version { commit: self.commit(), start: TxnId(self.word(2)), value }
    }

    /// Of its key and value.
    pub fn payload_bytes(&self) -> usize {
        self.bytes.len() - HEADER_BYTES
    }

    fn word(&self, at: usize) -> u64 {
        u64::from_le_bytes(self.bytes.as_chunks().0[at])
    }
}

impl Table {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn find(&mut self, hash: u32, key: &[u8]) -> Option<&mut Row> {
        let at = self.position(hash, |row| row.key() == key)?;
        self.slots[at].as_mut()
    }

    pub fn remove(&mut self, hash: u32, key: &[u8]) -> Option<Row> {
        self.remove_at(self.position(hash, |row| row.key() == key)?)
    }

    /// Its key must not be there.
    pub fn insert(&mut self, row: Row) {
        self.len += 1;
        if 4 * self.len > 3 * self.slots.len() {
            let grown = (0..SLOTS_MIN.max(2 * self.slots.len())).map(|_| None).collect();
            let old = std::mem::replace(&mut self.slots, grown);
            old.into_iter().flatten().for_each(|row| self.place(row));
        }
        self.place(row);
    }

    /// Asks `stays` once for each row.
    pub fn retain(&mut self, mut stays: impl FnMut(&mut Row) -> bool) {
        // A removal moves rows back, but never across a free slot.
        let Some(free) = self.slots.iter().position(Option::is_none) else { return };
        for at in (free..self.slots.len()).chain(0..free) {
            while self.slots[at].as_mut().is_some_and(|row| !stays(row)) {
                self.remove_at(at);
            }
        }
    }

    pub fn prefetch_slot(&self, hash: u32) {
        if let Some(slot) = self.slots.get(self.wrap(hash as usize)) {
            prefetch(slot);
        }
    }

    /// Waits for the slot.
    pub fn prefetch_row(&self, hash: u32) {
        if let Some(row) = self.position(hash, |_| true).and_then(|at| self.slots[at].as_ref()) {
            let bytes = &row.bytes[..row.bytes.len().min(PREFETCHED_BYTES_MAX)];
            bytes.iter().step_by(CACHE_LINE_BYTES).chain(bytes.last()).for_each(prefetch);
        }
    }

    fn wrap(&self, at: usize) -> usize {
        at & self.slots.len().wrapping_sub(1)
    }

    fn position(&self, hash: u32, is_sought: impl Fn(&Row) -> bool) -> Option<usize> {
        let mut at = self.wrap(hash as usize);
        loop {
            let row = self.slots.get(at)?.as_ref()?;
            if row.hash == hash && is_sought(row) {
                return Some(at);
            }
            at = self.wrap(at + 1);
        }
    }

    fn place(&mut self, row: Row) {
        let mut at = self.wrap(row.hash as usize);
        while self.slots[at].is_some() {
            at = self.wrap(at + 1);
        }
        self.slots[at] = Some(row);
    }

    /// Closes the gap with the later rows that belong before it.
    fn remove_at(&mut self, mut gap: usize) -> Option<Row> {
        let removed = self.slots[gap].take()?;
        self.len -= 1;
        let mut at = self.wrap(gap + 1);
        while let Some(row) = &self.slots[at] {
            let displacement = self.wrap(at.wrapping_sub(row.hash as usize));
            if displacement >= self.wrap(at.wrapping_sub(gap)) {
                self.slots.swap(gap, at);
                gap = at;
            }
            at = self.wrap(at + 1);
        }
        Some(removed)
    }
}

#[inline(always)]
fn prefetch<T>(place: &T) {
    #[cfg(target_arch = "x86_64")]
    #[allow(unsafe_code)]
    // SAFETY: every x86-64 processor has the instruction, and it has no effect on any memory.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch(std::ptr::from_ref(place).cast(), _MM_HINT_T0);
    }
    #[cfg(target_arch = "aarch64")]
    #[allow(unsafe_code)]
    // SAFETY: as above.
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) place, options(nostack, preserves_flags));
    }
    let _ = place;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn rows_that_collide_and_wrap_around_are_found_until_they_are_removed() {
        let hash = |key: u8| u32::MAX - u32::from(key % 11) * 3;
        let version = Version { commit: Timestamp(2), start: TxnId(1), value: None };
        let (mut table, mut present) = (Table::default(), BTreeSet::new());
        for step in 0..5000_u32 {
            let key = (step.wrapping_mul(2_654_435_761) >> 26) as u8;
            if present.insert(key) {
                table
                    .insert(Row::new(hash(key), &[key], version.borrowed(), Timestamp(2)).unwrap());
            } else if step % 3 == 0 {
                assert_eq!(table.remove(hash(key), &[key]).unwrap().version(), version);
                present.remove(&key);
            }
            if step % 97 == 0 {
                let (stays, mut asked) = (|key: u8| u32::from(key) % 4 != step % 4, Vec::new());
                table.retain(|row| {
                    asked.push(row.key()[0]);
                    stays(row.key()[0])
                });
                asked.sort_unstable();
                assert!(asked.iter().eq(&present));
                present.retain(|key| stays(*key));
            }
            let found = (0..64).filter(|key| table.find(hash(*key), &[*key]).is_some());
            assert_eq!(found.collect::<BTreeSet<_>>(), present);
            assert_eq!(table.len(), present.len());
        }
    }
}
