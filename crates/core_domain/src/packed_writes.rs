//! The writes of a part of a large transaction, in one buffer.
//!
//! A part passes through the coordinator, the leader, the log and every replica's engine. None of them allocates for each write.

use crate::key::{Key, SYSTEM_PREFIX, Span};
use crate::scan::{PackedRows, partition_point};
use crate::time::Timestamp;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// Writes in key order. Clones and slices share the buffer.
#[derive(Clone)]
pub struct PackedWrites {
    all: Arc<Buffer>,
    own: Range<usize>,
}

#[derive(Default)]
struct Buffer {
    rows: PackedRows,
    /// For the first rows, up to the last that is not a put without a lock.
    details: Vec<Detail>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Detail {
    is_deletion: bool,
    seen: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteRef<'a> {
    #[serde(serialize_with = "serialize_key")]
    pub key: &'a [u8],
    /// `None` deletes.
    #[serde(borrow, serialize_with = "serialize_value")]
    pub value: Option<&'a [u8]>,
    /// The newest version when the key was locked. `None` if it was not locked.
    pub seen: Option<Timestamp>,
}

impl WriteRef<'_> {
    pub fn is_system(&self) -> bool {
        self.key.first() == Some(&SYSTEM_PREFIX)
    }

    /// A put without a lock is almost always of a new key.
    pub fn is_blind_put(&self) -> bool {
        self.seen.is_none() && self.value.is_some()
    }

    /// Of its key and value.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.map_or(0, <[u8]>::len)
    }
}

impl PackedWrites {
    /// Cuts `bytes` into writes without locks. A deletion has no value's length. `None` unless the lengths add up.
    pub fn from_lengths(
        bytes: Vec<u8>,
        lengths: impl Iterator<Item = (usize, Option<usize>)>,
    ) -> Option<Self> {
        let mut buffer = Buffer::default();
        let lengths = lengths.enumerate().map(|(at, (key, value))| {
            buffer.describe(at, Detail { is_deletion: value.is_none(), seen: None });
            (key, value.unwrap_or(0))
        });
        let rows = PackedRows::from_lengths(bytes, lengths)?;
        Some(Buffer { rows, ..buffer }.share())
    }

    pub fn len(&self) -> usize {
        self.own.len()
    }

    pub fn is_empty(&self) -> bool {
        self.own.is_empty()
    }

    /// # Panics
    /// If there is no such write.
    #[inline]
    pub fn get(&self, at: usize) -> WriteRef<'_> {
        assert!(at < self.own.len(), "write {at} of {}", self.own.len());
        let (key, value) = self.all.rows.get(self.own.start + at);
        let detail = self.all.details.get(self.own.start + at).copied().unwrap_or_default();
        WriteRef { key, value: (!detail.is_deletion).then_some(value), seen: detail.seen }
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = WriteRef<'_>> + Clone {
        (0..self.len()).map(|at| self.get(at))
    }

    /// All keys and values, one after the other.
    pub fn bytes(&self) -> &[u8] {
        self.all.rows.bytes_of(self.own.clone())
    }

    /// The size of the keys and values of the first `count` writes.
    pub fn bytes_before(&self, count: usize) -> usize {
        self.all.rows.bytes_of(self.own.start..self.own.start + count.min(self.len())).len()
    }

    pub fn are_blind_puts(&self) -> bool {
        let mut details = self.all.details.iter().skip(self.own.start).take(self.len());
        details.all(|detail| *detail == Detail::default())
    }

    /// The first and the last key.
    pub fn bounds(&self) -> Option<(&[u8], &[u8])> {
        let last = self.len().checked_sub(1)?;
        Some((self.get(0).key, self.get(last).key))
    }

    /// The smallest span that has all keys.
    pub fn span(&self) -> Option<Span> {
        self.bounds().map(|(first, last)| Span::new(first.into(), Key::from(last).next()))
    }

    /// How many positions at the start pass `test`. No later one may pass it.
    pub fn partition_point(&self, test: impl Fn(usize) -> bool) -> usize {
        partition_point(self.len(), test)
    }

    pub fn find(&self, key: &[u8]) -> Option<WriteRef<'_>> {
        self.first_from(key).filter(|write| write.key == key)
    }

    pub fn touches(&self, span: &Span) -> bool {
        let first = self.first_from(span.start.as_ref());
        first.is_some_and(|write| span.contains_bytes(write.key))
    }

    fn first_from(&self, key: &[u8]) -> Option<WriteRef<'_>> {
        let at = self.partition_point(|at| self.get(at).key < key);
        (at < self.len()).then(|| self.get(at))
    }

    /// Removes the first `count` writes, or all if there are fewer.
    #[must_use]
    pub fn split_to(&mut self, count: usize) -> Self {
        let middle = self.own.start + count.min(self.len());
        let first = std::mem::replace(&mut self.own.start, middle)..middle;
        Self { all: self.all.clone(), own: first }
    }
}

/// Collects [`PackedWrites`].
#[derive(Default)]
pub struct WritePacker(Buffer);

impl WritePacker {
    pub fn push(&mut self, write: WriteRef<'_>) {
        let detail = Detail { is_deletion: write.value.is_none(), seen: write.seen };
        self.0.describe(self.0.rows.len(), detail);
        self.0.rows.push(write.key, write.value.unwrap_or_default());
    }

    pub fn finish(self) -> PackedWrites {
        self.0.share()
    }
}

impl Buffer {
    /// For rows in ascending order.
    #[inline]
    fn describe(&mut self, row: usize, detail: Detail) {
        if detail != Detail::default() {
            self.details.resize(row, Detail::default());
            self.details.push(detail);
        }
    }

    fn share(self) -> PackedWrites {
        PackedWrites { own: 0..self.rows.len(), all: Arc::new(self) }
    }
}

/// Puts without locks.
impl From<PackedRows> for PackedWrites {
    fn from(rows: PackedRows) -> Self {
        Buffer { rows, details: Vec::new() }.share()
    }
}

impl<'a> FromIterator<WriteRef<'a>> for PackedWrites {
    fn from_iter<I: IntoIterator<Item = WriteRef<'a>>>(writes: I) -> Self {
        let mut packer = WritePacker::default();
        writes.into_iter().for_each(|write| packer.push(write));
        packer.finish()
    }
}

impl PartialEq for PackedWrites {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for PackedWrites {}

impl fmt::Debug for PackedWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// As a sequence of writes, which is what every release sends.
impl Serialize for PackedWrites {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<'de> Deserialize<'de> for PackedWrites {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(WritePacker::default())
    }
}

impl<'de> Visitor<'de> for WritePacker {
    type Value = PackedWrites;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence of writes")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut writes: A) -> Result<PackedWrites, A::Error> {
        while let Some(write) = writes.next_element::<WriteRef<'de>>()? {
            self.push(write);
        }
        Ok(self.finish())
    }
}

/// A slice that is serialized in one piece, not byte by byte.
struct Whole<'a>(&'a [u8]);

impl Serialize for Whole<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

fn serialize_key<S: Serializer>(key: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    Whole(key).serialize(serializer)
}

#[allow(clippy::ref_option, clippy::ref_option_ref, reason = "serde's signature")]
fn serialize_value<S: Serializer>(value: &Option<&[u8]>, serializer: S) -> Result<S::Ok, S::Error> {
    value.map(Whole).serialize(serializer)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::Value;

    const WRITES: [WriteRef<'static>; 5] = [
        WriteRef { key: b"a", value: Some(b"1"), seen: None },
        WriteRef { key: b"c", value: None, seen: Some(Timestamp(300)) },
        WriteRef { key: b"d", value: Some(b""), seen: Some(Timestamp::ZERO) },
        WriteRef { key: b"f", value: Some(b"22"), seen: None },
        WriteRef { key: b"ff", value: Some(b"333"), seen: None },
    ];

    #[test]
    fn a_slice_has_only_its_own_writes() {
        let mut rest: PackedWrites = WRITES.into_iter().collect();
        let (first, middle) = (rest.split_to(1), rest.split_to(2));
        assert!(first.iter().chain(middle.iter()).chain(rest.iter()).eq(WRITES));
        assert_eq!([&first, &middle, &rest].map(PackedWrites::are_blind_puts), [true, false, true]);
        assert_eq!((rest.bytes(), rest.bytes_before(1)), (&b"f22ff333"[..], 3));
        assert_eq!(
            [b"a", b"c", b"e", b"f"].map(|key| middle.find(key)),
            [None, Some(WRITES[1]), None, None]
        );
        let touches =
            |start: &[u8], end: &[u8]| middle.touches(&Span::new(start.into(), end.into()));
        assert!(touches(b"d", b"") && touches(b"", b"ca"));
        assert!(!touches(b"", b"c") && !touches(b"ca", b"d") && !touches(b"da", b""));
    }

    #[test]
    fn it_is_sent_as_a_sequence_of_owned_writes_is() {
        let owned = WRITES.map(|write| {
            (Key::from(write.key), write.value.map(Value::copy_from_slice), write.seen)
        });
        let sent = postcard::to_vec(&owned[..]).unwrap();
        let packed: PackedWrites = WRITES.into_iter().collect();
        assert_eq!(postcard::to_vec(&packed).unwrap(), sent);
        assert_eq!(postcard::from_bytes::<PackedWrites>(&sent).unwrap(), packed);
    }

    #[test]
    fn lengths_must_add_up() {
        let cut = |last| {
            PackedWrites::from_lengths(b"abcd".to_vec(), [(1, None), (1, Some(last))].into_iter())
        };
        let values: Vec<_> =
            cut(2).unwrap().iter().map(|write| write.value.map(<[u8]>::to_vec)).collect();
        assert_eq!(values, [None, Some(b"cd".to_vec())]);
        assert_eq!([cut(1), cut(3), cut(usize::MAX)], [None, None, None]);
    }
}
