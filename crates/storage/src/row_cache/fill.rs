//! Adds the rows that reads have missed, and their neighbors.
//!
//! A row is copied before its shard is locked. One lock then decides whether it is kept, and whether its neighbors are worth reading.

use super::table::Row;
use super::{ENDED, POPULAR_FILLS, Place, RowCache, VALUE_BYTES_MAX};
use crate::engine::{Cf, EngineReader, IterOptions};
use crate::error::StorageResult;
use crate::hidden::Fates;
use crate::keyspace::{SUFFIX, behind_versions, version_timestamp};
use crate::mvcc::{StoredVersion, Version, settled};
use std::sync::atomic::Ordering;

/// Versions that one fill of neighbors steps over.
const NEIGHBOURS_MAX: usize = 128;
/// Bytes of theirs that are copied: about a block.
const NEIGHBOURS_BYTES_MAX: usize = 16 << 10;
/// The fill ends once it has met so many rows that are cached already.
const PRESENT_MAX: usize = 4;

/// Permission to keep what is read from now on, by a cursor made after it. It holds the states of the shards that it is valid for.
pub(crate) enum Ticket {
    One { shard: usize, state: u64 },
    All(Box<[u64]>),
}

/// The newest version of a key, ready to enter its shard.
pub(crate) struct Candidate {
    shard: usize,
    row: Row,
}

/// What became of a [`Candidate`].
pub(crate) struct Offered {
    was_present: bool,
    /// The row is cached now, and its shard still takes rows that no read has asked for.
    pub invites_neighbours: bool,
}

impl Ticket {
    /// Whether no write has been under way in `shard` since the ticket was taken. `now` is that shard's state.
    fn is_valid(&self, shard: usize, now: u64) -> bool {
        let is_unchanged = match self {
            Self::One { shard: own, state } => *own == shard && *state == now,
            Self::All(states) => states[shard] == now,
        };
        is_unchanged && now.is_multiple_of(ENDED)
    }
}

impl Candidate {
    /// `None` if the row is too large for the cache.
    pub fn new((shard, hash): Place, key: &[u8], newest: StoredVersion<'_>) -> Option<Self> {
        Some(Self { shard, row: Row::new(hash, key, newest, newest.commit)? })
    }
}

impl RowCache {
    /// To be asked for before the cursor is made whose answers are to be kept.
    pub(crate) fn ticket(&self) -> Ticket {
        Ticket::All(self.states.iter().map(|state| state.load(Ordering::Acquire)).collect())
    }

    /// The same for one key.
    pub(crate) fn ticket_for(&self, (shard, _): Place) -> Ticket {
        Ticket::One { shard, state: self.states[shard].load(Ordering::Acquire) }
    }

    /// Keeps the newest version of a key, unless something was written since the ticket.
    pub(crate) fn fill(&self, ticket: &Ticket, key: &[u8], newest: &Version) {
        if let Some(candidate) = Candidate::new(self.place(key), key, newest.borrowed()) {
            self.offer(ticket, candidate, true);
        }
    }

    /// As [`fill`](Self::fill). Unless it `may_evict`, a full shard refuses the row.
    pub(crate) fn offer(&self, ticket: &Ticket, candidate: Candidate, may_evict: bool) -> Offered {
        let Candidate { shard: at, row } = candidate;
        let mut shard = self.lock_for(at, row.key());
        let has_room = shard.has_room(VALUE_BYTES_MAX + 1, self.bytes_per_shard_max);
        let was_present = shard.rows.find(row.hash, row.key()).is_some();
        let is_added = !was_present
            && (has_room || may_evict)
            && ticket.is_valid(at, self.states[at].load(Ordering::Acquire));
        if is_added {
            if let Some(fills) = self.fills_of(row.key())
                && fills.load(Ordering::Relaxed) < POPULAR_FILLS
            {
                fills.fetch_add(1, Ordering::Relaxed);
            }
            shard.insert(row, self.bytes_per_shard_max);
        }
        // Where a row has met a write, its neighbors would fare no better.
        let invites_neighbours = (was_present || is_added) && has_room && shard.is_warming();
        Offered { was_present, invites_neighbours }
    }

    /// Keeps the newest versions of the keys that follow `key` in `engine`: one seek for all of them, not one for each.
    pub(crate) fn fill_neighbours(
        &self,
        engine: &dyn EngineReader,
        key: &[u8],
        fates: Option<&dyn Fates>,
    ) -> StorageResult<()> {
        let ticket = self.ticket();
        let mut cursor = engine.iter(Cf::Data, IterOptions::default());
        cursor.seek(&behind_versions(key));
        let (mut present, mut bytes, mut last) = (0, 0, key.to_vec());
        for _ in 0..NEIGHBOURS_MAX {
            let Some((found, stored)) = cursor.entry() else { return cursor.status() };
            bytes += stored.len();
            if bytes > NEIGHBOURS_BYTES_MAX || present == PRESENT_MAX {
                break;
            }
            let groups = &found[..found.len() - SUFFIX];
            let mut candidate = None;
            if groups != last {
                groups.clone_into(&mut last);
                let (at, hash) = self.place(groups);
                // The slot arrives from memory while the row is copied and the cursor steps.
                self.shards[at].lock().rows.prefetch_slot(hash);
                candidate = settled(fates, version_timestamp(found), stored)?
                    .and_then(|newest| Candidate::new((at, hash), groups, newest));
            }
            cursor.next();
            if let Some(candidate) = candidate {
                present += usize::from(self.offer(&ticket, candidate, true).was_present);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::WriteBatch;
    use crate::keyspace::{encode_key, version_key};
    use crate::mvcc::encode_version;
    use crate::row_cache::ABSENT;
    use core_domain::{Timestamp, TxnId};

    #[test]
    fn a_ticket_for_one_key_covers_its_shard_until_that_is_written() {
        let cache = RowCache::new(1 << 20);
        let key = encode_key(b"a");
        let mut others = (0u32..).map(|n| encode_key(&n.to_be_bytes()));
        let other = others.find(|other| cache.place(other).0 != cache.place(&key).0).unwrap();
        let ticket = cache.ticket_for(cache.place(&key));
        cache.fill(&ticket, &other, &ABSENT);
        assert_eq!(cache.get(&other), None);

        let mut batch = WriteBatch::new();
        batch.put(Cf::Data, version_key(b"a", Timestamp(2)), encode_version(TxnId(1), None));
        cache.end(cache.begin(batch.ops()), batch.ops());
        cache.fill(&ticket, &key, &ABSENT);
        assert_eq!(cache.get(&key), None);
        cache.fill(&cache.ticket_for(cache.place(&key)), &key, &ABSENT);
        assert!(cache.get(&key).is_some());
    }
}
