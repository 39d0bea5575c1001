//! A value that is stored outside its row, and has not been fetched.
//!
//! It may be moved about, and tested for NULL. Code that reads values must have the executor fetch them first
//! (`executor::large_values`). Comparing, printing or encoding an [`External`] is a bug, and panics.

use crate::SqlType;
use std::collections::BTreeMap;
use std::ops::Range;

/// What a row holds in place of the value.
///
/// ```text
/// bytes 0..16    id, big-endian
/// bytes 16..20   bytes, little-endian
/// bytes 20..24   characters, little-endian
/// byte  24       the base-2 logarithm of the size of a chunk
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pointer {
    /// Never reused. The chunks under an id do not change.
    pub id: u128,
    /// The length of the [payload](crate::codec).
    pub bytes: u32,
    /// Of a text. For other types it equals `bytes`.
    pub characters: u32,
    pub chunk_shift: u8,
}

#[derive(Clone, Debug)]
pub struct External {
    /// The storage id of its table.
    pub table: u64,
    pub pointer: Pointer,
    pub ty: SqlType,
    /// The chunks that were fetched for a function that reads a part of the value, by number.
    pub chunks: BTreeMap<u32, Box<[u8]>>,
}

impl Pointer {
    pub fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_be_bytes());
        out.extend_from_slice(&self.bytes.to_le_bytes());
        out.extend_from_slice(&self.characters.to_le_bytes());
        out.push(self.chunk_shift);
    }

    /// `None` if it is damaged.
    pub fn read(stored: &[u8]) -> Option<Self> {
        let (id, rest) = stored.split_first_chunk()?;
        let (bytes, rest) = rest.split_first_chunk()?;
        let (characters, &[chunk_shift @ ..32]) = rest.split_first_chunk()? else { return None };
        Some(Self {
            id: u128::from_be_bytes(*id),
            bytes: u32::from_le_bytes(*bytes),
            characters: u32::from_le_bytes(*characters),
            chunk_shift,
        })
    }

    /// The positions of all its bytes.
    pub fn whole(&self) -> Range<usize> {
        0..self.bytes as usize
    }

    /// The numbers of the chunks that hold `bytes`.
    pub fn chunks_of(&self, bytes: &Range<usize>) -> Range<u32> {
        if bytes.is_empty() {
            return 0..0;
        }
        (bytes.start >> self.chunk_shift) as u32..((bytes.end - 1) >> self.chunk_shift) as u32 + 1
    }

    /// The positions of the bytes in chunk `number`.
    pub fn bytes_of(&self, number: u32) -> Range<usize> {
        let start = (number as usize) << self.chunk_shift;
        start..(start + (1 << self.chunk_shift)).min(self.bytes as usize)
    }
}

impl External {
    pub fn new(table: u64, pointer: Pointer, ty: SqlType) -> Self {
        Self { table, pointer, ty, chunks: BTreeMap::new() }
    }

    /// A part of the payload. `None` if one of its chunks was not fetched.
    pub fn part(&self, bytes: &Range<usize>) -> Option<Vec<u8>> {
        metering::reserve(bytes.len());
        let mut part = Vec::with_capacity(bytes.len());
        for number in self.pointer.chunks_of(bytes) {
            let own = self.pointer.bytes_of(number);
            let shared = bytes.start.max(own.start) - own.start..bytes.end.min(own.end) - own.start;
            part.extend_from_slice(self.chunks.get(&number)?.get(shared)?);
        }
        Some(part)
    }

    pub(crate) fn size_bytes(&self) -> usize {
        size_of::<Self>() + self.chunks.values().map(|chunk| chunk.len()).sum::<usize>()
    }

    /// # Panics
    /// Always. Any result would be wrong.
    #[cold]
    #[track_caller]
    pub fn unfetched(&self) -> ! {
        panic!("a large value of type {} was read before it was fetched", self.ty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_cut_from_the_chunks_that_hold_it() {
        let pointer = Pointer { id: 7, bytes: 10, characters: 10, chunk_shift: 2 };
        let mut stored = Vec::new();
        pointer.write(&mut stored);
        assert_eq!(Pointer::read(&stored), Some(pointer));
        assert_eq!(Pointer::read(&stored[1..]), None);
        assert_eq!((pointer.chunks_of(&(3..9)), pointer.chunks_of(&(4..8))), (0..3, 1..2));

        let mut value = External::new(1, pointer, SqlType::Bytea);
        value.chunks = [(1, Box::from(*b"efgh")), (2, Box::from(*b"ij"))].into();
        assert_eq!(value.part(&(6..9)).unwrap(), b"ghi");
        assert_eq!(value.part(&(3..5)), None);
    }
}
