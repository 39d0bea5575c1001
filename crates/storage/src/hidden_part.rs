//! The [hidden versions](crate::hidden) that one part of a large transaction writes.

use crate::engine::{Cf, EngineReader, WriteBatch};
use crate::hidden::{HEADER, Mark, append_hidden};
use crate::keyspace::{SUFFIX, append_key, behind_versions, encode_key, encoded_len};
use crate::lookup::is_gap;
use bytes::Bytes;
use core_domain::{PackedWrites, Timestamp, WriteRef};

/// They share their mark and timestamp, so engine keys and stored values are made only when they are written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HiddenPart {
    pub mark: Mark,
    pub at: Timestamp,
    /// Their keys ascend.
    pub writes: PackedWrites,
}

impl HiddenPart {
    /// Of its engine keys and stored values.
    pub fn stored_bytes(&self) -> usize {
        let added = |write: WriteRef<'_>| encoded_len(write.key.len()) - write.key.len();
        let keys: usize = self.writes.iter().map(added).sum();
        self.writes.bytes().len() + keys + self.writes.len() * (SUFFIX + HEADER)
    }

    /// Each version's engine key and stored value. They share one allocation.
    pub fn versions(&self) -> impl Iterator<Item = (Bytes, Bytes)> + use<> {
        let mut all = Vec::with_capacity(self.stored_bytes());
        let mut lengths = Vec::with_capacity(self.writes.len());
        for write in self.writes.iter() {
            let start = all.len();
            let key = self.append(write, &mut all);
            lengths.push((key, all.len() - start - key));
        }
        let mut all = Bytes::from(all);
        lengths.into_iter().map(move |(key, stored)| (all.split_to(key), all.split_to(stored)))
    }

    /// Lends the same to `visit`, until it fails.
    pub(crate) fn try_for_each<E>(
        &self,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut version = Vec::new();
        self.writes.iter().try_for_each(|write| {
            version.clear();
            let key = self.append(write, &mut version);
            visit(&version[..key], &version[key..])
        })
    }

    /// Its versions in at most `count` parts of equal length.
    pub(crate) fn divide(&self, count: usize) -> Vec<Self> {
        let (mut rest, length) = (self.writes.clone(), self.writes.len().div_ceil(count));
        let next = || (!rest.is_empty()).then(|| Self { writes: rest.split_to(length), ..*self });
        std::iter::from_fn(next).collect()
    }

    /// Adds the versions to `batch`.
    pub fn stage(&self, batch: &mut WriteBatch) {
        batch.reserve(self.writes.len());
        self.versions().for_each(|(key, stored)| batch.put(Cf::Data, key, stored));
    }

    pub fn to_batch(&self) -> WriteBatch {
        let mut batch = WriteBatch::new();
        self.stage(&mut batch);
        batch
    }

    /// Whether `reader` has no version from its first key to its last. False if that cannot be read, or it is empty.
    pub fn fills_a_gap(&self, reader: &dyn EngineReader) -> bool {
        self.bounds().is_some_and(|(first, last)| {
            is_gap(reader, first, Some(behind_versions(&last))).unwrap_or(false)
        })
    }

    /// The groups of its first and last key.
    pub(crate) fn bounds(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        self.writes.bounds().map(|(first, last)| (encode_key(first), encode_key(last)))
    }

    /// The groups of each key.
    pub(crate) fn row_keys(&self) -> impl Iterator<Item = Vec<u8>> {
        self.writes.iter().map(|write| encode_key(write.key))
    }

    /// Appends the engine key and the stored value, and returns the length of the key.
    #[inline]
    fn append(&self, write: WriteRef<'_>, out: &mut Vec<u8>) -> usize {
        let start = out.len();
        append_key(out, write.key);
        out.extend_from_slice(&(!self.at.0).to_be_bytes());
        let key = out.len() - start;
        append_hidden(out, self.mark, write.value);
        key
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hidden::encode_hidden;
    use crate::keyspace::version_key;
    use crate::mvcc::newest;
    use crate::{CachedEngine, CrashEngine, Engine};
    use core_domain::{Key, LockMode, TableId, TxnId};

    const MARK: Mark = Mark { start: TxnId(5), sequence: 1, mode: LockMode::Exclusive };

    fn part(writes: &[(&[u8], Option<&[u8]>)]) -> HiddenPart {
        let writes = writes.iter().map(|&(key, value)| WriteRef { key, value, seen: None });
        HiddenPart { mark: MARK, at: Timestamp(7), writes: writes.collect() }
    }

    fn key(index: u32, row: u8) -> Key {
        [Key::index_prefix(TableId::new(1, 1), index).as_slice(), &[row]].concat().into()
    }

    #[test]
    fn its_versions_are_those_that_single_writes_would_store() {
        let writes: [(&[u8], Option<&[u8]>); 3] =
            [(b"", Some(b"")), (b"abcdefgh", None), (b"abcdefghi", Some(b"x"))];
        let mut expected = WriteBatch::new();
        for (key, value) in writes {
            expected.put(Cf::Data, version_key(key, Timestamp(7)), encode_hidden(MARK, value));
        }
        assert_eq!(part(&writes).to_batch(), expected);
        assert_eq!(part(&writes).stored_bytes(), expected.bytes());
    }

    #[test]
    fn the_caches_do_not_go_on_saying_that_its_keys_are_absent() {
        // The second part begins in an index of which nothing is cached.
        for first in [key(2, 0), key(1, 0)] {
            let engine = CachedEngine::new(CrashEngine::new());
            // So many misses that the span cache takes the gap.
            for row in 1..40 {
                assert_eq!(newest(&engine, &key(2, row)).unwrap(), None);
            }
            let (in_rows, in_keys) = (key(2, 1), key(2, 200));
            let is_in_rows =
                || engine.row_cache().unwrap().get(&encode_key(in_rows.as_ref())).is_some();
            let is_in_keys =
                || engine.span_cache().unwrap().newest(&encode_key(in_keys.as_ref())).is_some();
            assert!(is_in_rows() && is_in_keys());
            let writes =
                [&first, &in_rows, &in_keys].map(|key| (key.as_slice(), Some(&b"row"[..])));
            engine.ingest(&part(&writes)).unwrap();
            assert!(!is_in_rows() && !is_in_keys());
        }
    }
}
