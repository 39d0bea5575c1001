//! Keys, spans, and the top-level layout of the one ordered keyspace.
//!
//! ```text
//! byte 0   what follows
//! 0x01     /system   range directory, settings, catalog, oracle, sequences, advisory locks
//! 0x02     /table    <table id, 8 bytes BE> <index id, 4 bytes BE> <key columns, memcomparable>
//! ```
//!
//! The encodings of key columns live in `catalog`; this file fixes only what ranges are cut by.

mod in_place;

use crate::id::TableId;
use bytes::Bytes;
use in_place::KeyBytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// First byte of every system key.
pub const SYSTEM_PREFIX: u8 = 0x01;
/// First byte of every table key.
pub const TABLE_PREFIX: u8 = 0x02;
/// What the keys of the catalog begin with: descriptors, roles, the version.
pub const CATALOG_PATH: &str = "catalog/";
/// System keys outside the catalog of which every node must hear: see [`Key::advances_epoch`].
pub const EPOCH_PATH: &str = "epoch/";
/// What follows the prefix in the keys of advisory locks.
const ADVISORY: &[u8] = b"\x01advisory/";
/// Bytes of a key before its key columns: prefix, table id, index id.
pub const TABLE_KEY_HEADER: usize = 1 + 8 + 4;
/// The index id of a table's marks, which only describe changes of its rows (`catalog/src/marks.rs`).
pub const MARKS_INDEX: u32 = u32::MAX - 3;

/// The value stored under a key: opaque to everything below `catalog`.
pub type Value = Bytes;

/// A user key: memcomparable bytes. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(KeyBytes);

impl Key {
    pub const MIN: Key = Key(KeyBytes::EMPTY);

    #[inline]
    pub fn concat<const N: usize>(parts: [&[u8]; N]) -> Self {
        Key(KeyBytes::concat(parts))
    }

    /// A key of the system span: `/system/<path>`.
    pub fn system(path: &str) -> Self {
        Self::concat([&[SYSTEM_PREFIX], path.as_bytes()])
    }

    /// The key prefix of one index of a table.
    pub fn index_prefix(table: TableId, index: u32) -> Self {
        Self::concat([&[TABLE_PREFIX], &table.to_u64().to_be_bytes(), &index.to_be_bytes()])
    }

    /// The key prefix of a whole table.
    pub fn table_prefix(table: TableId) -> Self {
        Self::concat([&[TABLE_PREFIX], &table.to_u64().to_be_bytes()])
    }

    /// The first key of a table group: where a group's first range starts.
    pub fn group_start(group: u32) -> Self {
        Self::table_prefix(TableId::new(group, 0))
    }

    /// The key at which a range should begin, in place of this one. No stored key lies between the two.
    ///
    /// The end of table 255 is the prefix of table 256 without its last zero. A range between them would have no room for its
    /// records, which lie beside the two keys after its first.
    #[must_use]
    pub fn to_boundary(&self) -> Key {
        const TABLE_PREFIX_BYTES: usize = 1 + size_of::<u64>();
        let bytes = self.as_slice();
        match TABLE_PREFIX_BYTES.checked_sub(bytes.len()) {
            Some(missing @ 1..=2) if bytes[0] == TABLE_PREFIX => {
                Self::concat([bytes, &[0; 2][..missing]])
            }
            _ => self.clone(),
        }
    }

    /// The key that an advisory lock is taken on; nothing is ever stored under it:
    ///
    /// ```text
    /// /system/advisory/ <database, 4 bytes BE> <form, 1 byte> <number, 8 bytes BE>
    /// ```
    pub fn advisory(database: u32, form: u8, number: u64) -> Self {
        Self::concat([ADVISORY, &database.to_be_bytes(), &[form], &number.to_be_bytes()])
    }

    /// Whether only the lock on this key counts, which therefore must not be lost unnoticed.
    #[inline]
    pub fn is_advisory(&self) -> bool {
        self.as_slice().starts_with(ADVISORY)
    }

    /// The table that this key belongs to; `None` for system keys.
    pub fn table(&self) -> Option<TableId> {
        let raw = self.as_slice().get(1..9).filter(|_| self.as_slice()[0] == TABLE_PREFIX)?;
        Some(TableId::from_u64(u64::from_be_bytes(raw.try_into().ok()?)))
    }

    /// The index of its table that this key belongs to; `None` for system keys.
    pub fn index(&self) -> Option<u32> {
        self.table()?;
        let raw = self.as_slice().get(TABLE_KEY_HEADER - 4..TABLE_KEY_HEADER)?;
        Some(u32::from_be_bytes(raw.try_into().ok()?))
    }

    #[inline]
    pub fn is_system(&self) -> bool {
        self.as_slice().first() == Some(&SYSTEM_PREFIX)
    }

    /// Whether whoever writes it changes the schema.
    pub fn is_catalog(&self) -> bool {
        self.is_system() && self.as_slice()[1..].starts_with(CATALOG_PATH.as_bytes())
    }

    /// Whether a commit with this primary key advances the [schema epoch](crate::TimestampOracle::catalog_changed).
    pub fn advances_epoch(&self) -> bool {
        self.is_catalog()
            || self.is_system() && self.as_slice()[1..].starts_with(EPOCH_PATH.as_bytes())
    }

    /// The smallest key greater than this one.
    pub fn next(&self) -> Key {
        Self::concat([self.as_slice(), &[0]])
    }

    /// The smallest key greater than every key that starts with this one; `None` if there is none.
    pub fn prefix_end(&self) -> Option<Key> {
        let bytes = self.as_slice();
        let last = bytes.iter().rposition(|byte| *byte < 0xff)?;
        Some(Self::concat([&bytes[..last], &[bytes[last] + 1]]))
    }

    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        self.0.as_slice()
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.as_slice().len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.as_slice().is_empty()
    }
}

impl From<Vec<u8>> for Key {
    #[inline]
    fn from(bytes: Vec<u8>) -> Self {
        Key(KeyBytes::of(bytes))
    }
}

impl From<&[u8]> for Key {
    #[inline]
    fn from(bytes: &[u8]) -> Self {
        Key::concat([bytes])
    }
}

impl From<Bytes> for Key {
    #[inline]
    fn from(bytes: Bytes) -> Self {
        Key(KeyBytes::of(bytes))
    }
}

impl AsRef<[u8]> for Key {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        self.as_slice()
    }
}

impl Default for Key {
    fn default() -> Self {
        Self::MIN
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.as_slice())
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Bytes::deserialize(deserializer).map(Self::from)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.as_slice().first(), self.table()) {
            (Some(&SYSTEM_PREFIX), _) => {
                write!(f, "/system/{}", self.as_slice()[1..].escape_ascii())
            }
            (_, Some(table)) => write!(f, "/table/{table}/{}", self.as_slice()[9..].escape_ascii()),
            _ => write!(f, "{}", self.as_slice().escape_ascii()),
        }
    }
}

/// A half-open span of keys, `[start, end)`. An empty `end` means: to the end of the keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Span {
    pub start: Key,
    pub end: Key,
}

impl Span {
    pub fn new(start: Key, end: Key) -> Self {
        Self { start, end }
    }

    pub fn all() -> Self {
        Self::default()
    }

    /// Exactly one key.
    pub fn point(key: Key) -> Self {
        let end = key.next();
        Self { start: key, end }
    }

    /// Every key that starts with `prefix`.
    pub fn prefix(prefix: Key) -> Self {
        let end = prefix.prefix_end().unwrap_or_default();
        Self { start: prefix, end }
    }

    #[inline]
    pub fn contains(&self, key: &Key) -> bool {
        self.start <= *key && (self.end.is_empty() || *key < self.end)
    }

    #[inline]
    pub fn contains_bytes(&self, key: &[u8]) -> bool {
        self.start.as_slice() <= key && (self.end.is_empty() || key < self.end.as_slice())
    }

    /// Whether it has the keys just below `end`, which is the end of the keyspace if it is empty.
    pub fn contains_before(&self, end: &Key) -> bool {
        let starts_below = end.is_empty() || self.start < *end;
        let reaches = self.end.is_empty() || (!end.is_empty() && *end <= self.end);
        !self.is_empty() && starts_below && reaches
    }

    pub fn contains_span(&self, other: &Span) -> bool {
        self.start <= other.start
            && (self.end.is_empty() || (!other.end.is_empty() && other.end <= self.end))
    }

    pub fn overlaps(&self, other: &Span) -> bool {
        (self.end.is_empty() || other.start < self.end)
            && (other.end.is_empty() || self.start < other.end)
    }

    /// The part that both spans cover; `None` if they do not overlap.
    pub fn intersect(&self, other: &Span) -> Option<Span> {
        if !self.overlaps(other) {
            return None;
        }
        let start = self.start.clone().max(other.start.clone());
        let end = match (self.end.is_empty(), other.end.is_empty()) {
            (true, _) => other.end.clone(),
            (_, true) => self.end.clone(),
            _ => self.end.clone().min(other.end.clone()),
        };
        Some(Span { start, end })
    }

    pub fn is_empty(&self) -> bool {
        !self.end.is_empty() && self.start >= self.end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_end_skips_trailing_ff() {
        assert_eq!(Key::from(vec![1, 0xff]).prefix_end(), Some(Key::from(vec![2])));
        assert_eq!(Key::from(vec![0xff]).prefix_end(), None);
    }

    #[test]
    fn an_empty_end_reaches_the_end_of_the_keyspace() {
        let tail = Span::new(Key::from(vec![5]), Key::MIN);
        assert!(tail.contains(&Key::from(vec![0xff; 4])));
        assert!(tail.overlaps(&Span::all()));
        assert!(Span::all().contains_span(&tail));
        assert!(!tail.contains_span(&Span::all()));
        let head = Span::new(Key::MIN, Key::from(vec![5]));
        assert_eq!(tail.intersect(&head), None);
    }
}
