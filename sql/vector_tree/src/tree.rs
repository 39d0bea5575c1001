//! One snapshot of a tree. It reads the head from the store, and other records through the node's cache.
//!
//! The head names a version, and a cached record counts only for the version that it was read under. So the cache needs no
//! invalidation, and serves snapshots of any age. Centroids never change, and count for all versions.

use crate::list::{List, PartitionId};
use crate::records::{self, HEAD, Head};
use crate::{Damaged, Point, Store};
use foldhash::fast::FixedState;
use std::collections::HashMap;
use std::sync::Arc;

/// What the cache's own tables take for a record.
const ENTRY_BYTES: usize = 128;
const EXPECTED_ENTRIES: usize = 1024;

/// Decoded records of all trees of a node.
pub struct Cache(quick_cache::sync::Cache<CacheKey, (u64, Record), ByBytes, FixedState>);

type CacheKey = (u128, Kind, PartitionId);

#[derive(Clone)]
struct ByBytes;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    Centroid,
    List,
}

#[derive(Clone)]
enum Record {
    Centroid(Point),
    List(Arc<List>),
}

pub struct Tree {
    pub(crate) head: Head,
    pub(crate) width: usize,
    /// What has been loaded. An editor changes these.
    pub(crate) centroids: HashMap<PartitionId, Point, FixedState>,
    pub(crate) lists: HashMap<PartitionId, Arc<List>, FixedState>,
    cache: Arc<Cache>,
    id: u128,
}

impl Cache {
    pub fn new(bytes: u64) -> Self {
        Self(quick_cache::sync::Cache::with(
            EXPECTED_ENTRIES,
            bytes,
            ByBytes,
            FixedState::default(),
            Default::default(),
        ))
    }

    pub fn resize(&self, bytes: u64) {
        self.0.set_capacity(bytes);
    }

    pub fn clear(&self) {
        self.0.clear();
    }
}

impl quick_cache::Weighter<CacheKey, (u64, Record)> for ByBytes {
    fn weight(&self, _: &CacheKey, (_, record): &(u64, Record)) -> u64 {
        let bytes = match record {
            Record::Centroid(point) => size_of_val(&**point),
            Record::List(list) => list.bytes(),
        };
        (ENTRY_BYTES + bytes) as u64
    }
}

impl Tree {
    /// `id` tells it from the other trees in `cache`. `width` is that of its [`Space`](crate::Space).
    ///
    /// # Errors
    /// Those of `store`, which must show the same snapshot in all later calls.
    pub async fn open<S: Store>(
        id: u128,
        width: usize,
        cache: Arc<Cache>,
        store: &S,
    ) -> Result<Self, S::Error> {
        let stored = store.records(vec![vec![HEAD]]).await?.pop().flatten();
        let head = stored.map_or(Ok(Head::EMPTY), |value| Head::decode(&value))?;
        Ok(Self {
            head,
            width,
            centroids: HashMap::default(),
            lists: HashMap::default(),
            cache,
            id,
        })
    }

    /// Of the records that it has loaded.
    pub(crate) fn bytes(&self) -> usize {
        self.centroids.len() * self.width * size_of::<f32>()
            + self.lists.values().map(|list| list.bytes()).sum::<usize>()
    }

    /// Makes sure that the centroids and members of `ids` are loaded.
    pub(crate) async fn load<S: Store>(
        &mut self,
        ids: &[PartitionId],
        store: &S,
    ) -> Result<(), S::Error> {
        self.load_only(&[Kind::Centroid, Kind::List], ids, store).await
    }

    pub(crate) async fn load_only<S: Store>(
        &mut self,
        kinds: &[Kind],
        ids: &[PartitionId],
        store: &S,
    ) -> Result<(), S::Error> {
        let missing = self.load_cached(kinds, ids);
        if missing.is_empty() {
            return Ok(());
        }
        let keys = Vec::from_iter(missing.iter().map(|(id, kind)| match kind {
            Kind::Centroid => records::centroid_key(*id),
            Kind::List => records::list_key(*id),
        }));
        for ((id, kind), value) in missing.into_iter().zip(store.records(keys).await?) {
            self.load_stored(kind, id, &value.ok_or(Damaged)?)?;
        }
        Ok(())
    }

    /// Returns the records that are neither loaded nor cached.
    fn load_cached(&mut self, kinds: &[Kind], ids: &[PartitionId]) -> Vec<(PartitionId, Kind)> {
        let mut missing = Vec::new();
        for (&id, &kind) in kinds.iter().flat_map(|kind| ids.iter().map(move |id| (id, kind))) {
            let is_loaded = match kind {
                Kind::Centroid => self.centroids.contains_key(&id),
                Kind::List => self.lists.contains_key(&id),
            };
            if !is_loaded {
                match self.cache.0.get(&(self.id, kind, id)) {
                    Some((stamp, record)) if stamp == self.stamp(kind) => self.keep(id, record),
                    _ => missing.push((id, kind)),
                }
            }
        }
        missing.sort_unstable_by_key(|(id, kind)| (*kind as u8, *id));
        missing.dedup();
        missing
    }

    fn load_stored(&mut self, kind: Kind, id: PartitionId, value: &[u8]) -> Result<(), Damaged> {
        let (width, record) = match kind {
            Kind::Centroid => {
                (value.len() / size_of::<f32>(), Record::Centroid(records::decode_centroid(value)))
            }
            Kind::List => {
                List::decode(value).map(|list| (list.width(), Record::List(Arc::new(list))))?
            }
        };
        if width != self.width {
            return Err(Damaged);
        }
        self.cache.0.insert((self.id, kind, id), (self.stamp(kind), record.clone()));
        self.keep(id, record);
        Ok(())
    }

    fn stamp(&self, kind: Kind) -> u64 {
        match kind {
            Kind::Centroid => self.head.birth,
            Kind::List => self.head.version,
        }
    }

    fn keep(&mut self, id: PartitionId, record: Record) {
        match record {
            Record::Centroid(point) => drop(self.centroids.insert(id, point)),
            Record::List(list) => drop(self.lists.insert(id, list)),
        }
    }
}
