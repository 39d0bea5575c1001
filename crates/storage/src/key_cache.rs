//! All keys of a few spans, in memory and in order. The row cache has their values; this says which keys there are.
//!
//! It serves two kinds of span, in which RocksDB is slow to find the next key:
//!
//! - Rows that are updated often. A scan would step or seek over the old versions of each.
//! - The gap after the last of some ascending keys. Each INSERT there would ask every level whether its key is free.
//!
//! A cached span lists every key that has a version, and perhaps others. A write adds its keys before it reaches
//! RocksDB. A fill starts only while no write is under way, and takes the keys of later writes in addition to its own.

use crate::engine::{Cf, EngineReader, IterOptions};
use crate::error::StorageResult;
use crate::keyspace::{SUFFIX, behind_versions, end_of_first_group};
use crate::lookup::{Ascending, DELETED_MAX};
use core_domain::PackedRows;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::sync::atomic::{AtomicUsize, Ordering};

/// When the cache has grown to this size, it starts anew.
const BYTES_MAX: usize = 8 << 20;
/// What a key takes beside its bytes.
const KEY_BYTES: usize = 48;
/// A span with more keys is forgotten.
const SPAN_KEYS_MAX: usize = 16 << 10;
/// A fill gives up after so many keys.
pub(crate) const FILL_KEYS_MAX: usize = 2048;
/// One in so many offers is taken, so that spans which are never used again cost little.
const ADMIT_EVERY: usize = 13;

/// The groups of a user key (`keyspace::encode_key`).
pub(crate) type Groups = Box<[u8]>;

#[derive(Default)]
pub struct KeyCache {
    state: RwLock<State>,
    /// Writes that have added their keys, and may not have reached RocksDB. Raised under the lock.
    writes: AtomicUsize,
    offers: AtomicUsize,
}

#[derive(Default)]
struct State {
    /// By their starts. They do not overlap.
    spans: BTreeMap<Groups, Cached>,
    bytes: usize,
    /// The span that is being filled and its start, with the keys that were written since.
    filling: Option<(Groups, Cached)>,
}

struct Cached {
    end: Groups,
    keys: BTreeSet<Groups>,
    /// Its rows have many versions, and so are likely to be in the row cache.
    is_hot: bool,
}

/// A write that is under way.
pub(crate) struct Writing<'a>(&'a KeyCache);

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        self.0.writes.fetch_sub(1, Ordering::Release);
    }
}

impl KeyCache {
    /// To be held while versions of `keys` are written.
    pub(crate) fn begin<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) -> Option<Writing<'_>> {
        let mut keys = keys.peekable();
        keys.peek()?;
        let mut state = self.state.write();
        self.writes.fetch_add(1, Ordering::Relaxed);
        if !state.spans.is_empty() || state.filling.is_some() {
            state.add(keys);
        }
        Some(Writing(self))
    }

    /// The same for many keys from `first` to `last`. It looks at them only if a cached span lies there.
    pub(crate) fn begin_between(
        &self,
        first: &[u8],
        last: &[u8],
        keys: impl Iterator<Item = Vec<u8>>,
    ) -> Writing<'_> {
        let mut state = self.state.write();
        self.writes.fetch_add(1, Ordering::Relaxed);
        let below = state.spans.range::<[u8], _>(up_to(last)).next_back();
        if below.is_some_and(|(_, span)| *first < *span.end) || state.filling.is_some() {
            state.add(keys);
        }
        Writing(self)
    }

    /// Whether `key` is known to have no version.
    pub(crate) fn is_absent(&self, key: &[u8]) -> bool {
        self.state.read().span_at(key).is_some_and(|span| !span.keys.contains(key))
    }

    /// Up to `count` keys, without values, from the start of `span` or from its end. `None` unless all of it is cached as hot.
    pub(crate) fn hot_keys(
        &self,
        span: Range<&[u8]>,
        reverse: bool,
        count: usize,
    ) -> Option<PackedRows> {
        let state = self.state.read();
        let cached = state.span_at(span.start).filter(|own| own.is_hot && *span.end <= *own.end)?;
        if span.is_empty() {
            return Some(PackedRows::default());
        }
        let keys =
            cached.keys.range::<[u8], _>((Bound::Included(span.start), Bound::Excluded(span.end)));
        let mut found = PackedRows::default();
        found.reserve(count, count * span.start.len());
        match reverse {
            true => keys.rev().take(count).for_each(|key| found.push(key, &[])),
            false => keys.take(count).for_each(|key| found.push(key, &[])),
        }
        Some(found)
    }

    /// Drops the span that has `key`.
    pub(crate) fn forget(&self, key: &[u8]) {
        let mut state = self.state.write();
        let start =
            state.spans.range::<[u8], _>(up_to(key)).next_back().map(|(start, _)| start.clone());
        start.inspect(|start| drop(state.remove(start)));
    }

    /// A scan of `span` has met many old versions.
    pub(crate) fn offer_hot(
        &self,
        engine: &dyn EngineReader,
        span: Range<&[u8]>,
    ) -> StorageResult<()> {
        self.fill(span.clone(), true, || {
            let (mut cursor, mut keys) = (Ascending::new(engine, Cf::Data), Vec::<Groups>::new());
            let mut target = span.start.to_vec();
            while keys.len() < FILL_KEYS_MAX {
                let key = cursor.seek(&target)?.map(|(stored, _)| &stored[..stored.len() - SUFFIX]);
                let Some(key) = key.filter(|key| *key < span.end) else {
                    return Ok(cursor.sees_all_keys().then(|| (span.end.into(), keys)));
                };
                keys.push(key.into());
                target = behind_versions(key);
            }
            Ok(None)
        })
    }

    /// A read has found that `key` has no version.
    pub(crate) fn offer_gap(&self, engine: &dyn EngineReader, key: &[u8]) -> StorageResult<()> {
        let limit = end_of_first_group(key);
        self.fill(key..&limit, false, || {
            let upper = Some(limit.to_vec());
            let options =
                IterOptions { upper, deleted_max: Some(DELETED_MAX), ..IterOptions::default() };
            let mut cursor = engine.iter(Cf::Data, options);
            cursor.seek(key);
            match cursor.position() {
                Some(next) => Ok(Some((next[..next.len() - SUFFIX].into(), Vec::new()))),
                None if cursor.has_given_up() => Ok(None),
                None => cursor.status().map(|()| Some((limit[..].into(), Vec::new()))),
            }
        })
    }

    /// `read` makes a new cursor, and returns how far into `span` it has read and the keys up to there.
    fn fill(
        &self,
        span: Range<&[u8]>,
        is_hot: bool,
        read: impl FnOnce() -> StorageResult<Option<(Groups, Vec<Groups>)>>,
    ) -> StorageResult<()> {
        if self.offers.fetch_add(1, Ordering::Relaxed) % ADMIT_EVERY != ADMIT_EVERY - 1 {
            return Ok(());
        }
        {
            let mut state = self.state.write();
            if state.filling.is_some() || self.writes.load(Ordering::Acquire) > 0 {
                return Ok(());
            }
            let written = Cached { end: span.end.into(), keys: BTreeSet::new(), is_hot };
            state.filling = Some((span.start.into(), written));
        }
        let found = read();
        let mut state = self.state.write();
        if let (Some((start, mut span)), Ok(Some((end, keys)))) =
            (state.filling.take(), found.as_ref())
            && start < *end
        {
            span.keys.retain(|key| key < end);
            span.keys.extend(keys.iter().cloned());
            span.end.clone_from(end);
            state.insert(start, span);
        }
        found.map(drop)
    }

    /// Bytes in use, about.
    pub fn bytes(&self) -> usize {
        self.state.read().bytes
    }
}

fn up_to(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(key))
}

fn bytes_of(start: &[u8], span: &Cached) -> usize {
    let keys = span.keys.iter().chain([&span.end]).map(|key| KEY_BYTES + key.len());
    4 * KEY_BYTES + start.len() + keys.sum::<usize>()
}

impl State {
    fn span_at(&self, key: &[u8]) -> Option<&Cached> {
        let (_, span) = self.spans.range::<[u8], _>(up_to(key)).next_back()?;
        (*key < *span.end).then_some(span)
    }

    fn add(&mut self, keys: impl Iterator<Item = impl AsRef<[u8]>>) {
        for key in keys {
            let key = key.as_ref();
            if let Some((start, span)) = &mut self.filling
                && (&**start..&span.end).contains(&key)
            {
                span.keys.insert(key.into());
            }
            let Some((start, span)) = self.spans.range_mut::<[u8], _>(up_to(key)).next_back()
            else {
                continue;
            };
            if *key >= *span.end || span.keys.contains(key) {
                continue;
            }
            span.keys.insert(key.into());
            self.bytes += KEY_BYTES + key.len();
            if span.keys.len() > SPAN_KEYS_MAX {
                let start = start.clone();
                self.remove(&start);
            }
            self.limit_size();
        }
    }

    fn remove(&mut self, start: &[u8]) -> Option<Cached> {
        let span = self.spans.remove(start)?;
        self.bytes -= bytes_of(start, &span);
        Some(span)
    }

    /// Joins the span with those that it overlaps or touches.
    fn insert(&mut self, mut start: Groups, mut span: Cached) {
        while let Some((other_start, other)) =
            self.spans.range::<[u8], _>(up_to(&span.end)).next_back()
            && other.end >= start
        {
            let other_start = other_start.clone();
            let Some(mut other) = self.remove(&other_start) else { break };
            span.keys.append(&mut other.keys);
            span.is_hot |= other.is_hot;
            (start, span.end) = (start.min(other_start), span.end.max(other.end));
        }
        if span.keys.len() <= SPAN_KEYS_MAX {
            self.bytes += bytes_of(&start, &span);
            self.spans.insert(start, span);
            self.limit_size();
        }
    }

    fn limit_size(&mut self) {
        if self.bytes > BYTES_MAX {
            (self.spans, self.bytes) = (BTreeMap::new(), 0);
        }
    }
}

#[cfg(test)]
mod tests;
