//! The newest versions of all keys in some spans, in order. A scan of such a span needs no cursor, and meets no old version.
//!
//! The cache consists of [pages](Page). Reads that miss fill them, and writes keep them current:
//!
//! ```text
//! write   begin: its bounds are listed ─▶ engine ─▶ end: it is applied to the pages, and unlisted
//! fill    a log of writes begins ─▶ engine read ─▶ the page is added, and the log applied to it
//! ```
//!
//! A reader skips a page if a listed write may change what it would see there. So it never sees a state that the engine does not have.
//! All pages of an index are in one shard.

mod fill;
mod page;
mod shard;

pub(crate) use fill::Fill;
pub(crate) use page::{Newest, Page};

use crate::engine::{BatchOp, EngineReader};
use crate::hidden::Fates;
use crate::keyspace::index_prefix;
use crate::mvcc::{StoredVersion, Version};
use core_domain::Timestamp;
use parking_lot::{Mutex, RwLock};
use shard::{Change, ListedWrite, Shard};
use smallvec::SmallVec;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};

const SHARDS: usize = 64;

/// Costs are counted in steps of a cursor.
pub(crate) const SEEK_COST: u64 = 16;
/// The Bloom filters make it cheaper than a seek.
pub(crate) const ABSENT_KEY_COST: u64 = 5;
/// Fills may cost so many eighths of what the misses have cost: while the cache has room, and once it is full.
const FILL_EIGHTHS_WITH_ROOM: u64 = 16;
const FILL_EIGHTHS_WHEN_FULL: u64 = 1;
/// So that one long scan does not pay for many fills by other readers.
const CREDIT_MAX: i64 = 8 * 4096;

/// The groups of a user key (`keyspace::encode_key`), or a bound between the versions of two keys. Most are inline, because
/// a search spends its time waiting for memory.
type Groups = SmallVec<u8, 56>;

pub struct SpanCache {
    shards: Box<[RwLock<Shard>]>,
    bytes: AtomicUsize,
    bytes_max: usize,
    /// What fills may still cost, in eighths of a step.
    credit: AtomicI64,
    next_write: AtomicU64,
    /// The clock algorithm goes on with this shard, from this key.
    hand: Mutex<(usize, Groups)>,
}

pub(crate) enum Lookup {
    Hit(Arc<Page>),
    /// The page is being written, or has forgotten rows that this reader sees.
    Unusable,
    Miss,
}

/// A write that is under way. Unless it has [succeeded](Self::succeed), its end drops the pages that it may have changed.
pub(crate) struct Writing<'a> {
    cache: &'a SpanCache,
    id: u64,
    ops: &'a [BatchOp],
    /// Each shard that it changes, and the operations among which those of that shard are.
    shards: Vec<(usize, Range<usize>)>,
    has_succeeded: bool,
}

impl SpanCache {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            shards: (0..SHARDS).map(|_| RwLock::default()).collect(),
            bytes: AtomicUsize::new(0),
            bytes_max,
            credit: AtomicI64::new(0),
            next_write: AtomicU64::new(0),
            hand: Mutex::default(),
        }
    }

    /// The page in which a scan of `span` at `at` begins.
    pub(crate) fn first_page(&self, span: Range<&[u8]>, reverse: bool, at: Timestamp) -> Lookup {
        let Some(shard) = shard_of(span.start) else { return Lookup::Unusable };
        let shard = self.shards[shard].read();
        match if reverse { shard.page_before(span.end) } else { shard.page_at(span.start) } {
            None => Lookup::Miss,
            Some(page) if page.serves(at) && !shard.is_writing(page.span(), at) => {
                page.note_scan();
                Lookup::Hit(page.clone())
            }
            Some(_) => Lookup::Unusable,
        }
    }

    /// The newest version of `key`, or that it has none. The outer `None`: that is not cached.
    pub(crate) fn newest(&self, key: &[u8]) -> Option<Option<Version>> {
        let shard = self.shards[shard_of(key)?].read();
        let page = shard.page_at(key).filter(|_| !shard.is_writing_key(key))?;
        Some(page.newest(key)?.map(StoredVersion::copied))
    }

    /// A read that the cache could not answer has cost the engine so much.
    pub(crate) fn note_miss(&self, cost: u64) {
        let is_full = self.bytes() > self.bytes_max / 8 * 7;
        let eighths = if is_full { FILL_EIGHTHS_WHEN_FULL } else { FILL_EIGHTHS_WITH_ROOM };
        let earned = (cost * eighths) as i64;
        let add = |credit: i64| (credit < CREDIT_MAX).then(|| CREDIT_MAX.min(credit + earned));
        // It fails only if the credit is at its limit.
        let _ = self.credit.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
    }

    /// Reads one page from `engine`, if the misses so far have paid for it. Returns whether it has added one.
    pub(crate) fn fill(
        &self,
        engine: &dyn EngineReader,
        fill: Fill<'_>,
        fates: Option<&dyn Fates>,
    ) -> bool {
        self.fill_by(fill, |index, gap| fill.read(engine, index, gap, fates))
    }

    /// `read` gets the bounds of the index and of the gap between its pages. It returns a page within that gap, and its cost.
    fn fill_by(
        &self,
        fill: Fill<'_>,
        read: impl FnOnce(Range<Vec<u8>>, Range<&[u8]>) -> (Option<Page>, u64),
    ) -> bool {
        if self.credit.load(Ordering::Relaxed) <= 0 {
            return false;
        }
        let Some((index, shard)) = fill.index().zip(shard_of(fill.key())) else { return false };
        let Some(gap) = self.shards[shard].write().begin_fill(fill, &index) else { return false };
        let end = |page| self.edit(shard, |shard| shard.end_fill(page));
        let mut page = scopeguard::guard(None, end);
        let cost;
        (*page, cost) = read(index, &gap.start..&gap.end);
        self.credit.fetch_sub(8 * cost as i64, Ordering::Relaxed);
        let has_page = page.is_some();
        drop(page);
        self.evict();
        has_page
    }

    /// To be held while `ops` are written.
    pub(crate) fn begin<'a>(&'a self, ops: &'a [BatchOp]) -> Writing<'a> {
        struct Bounds<'o> {
            shard: usize,
            ops: Range<usize>,
            first: &'o [u8],
            last: &'o [u8],
            oldest: Timestamp,
        }
        let mut changed = Vec::<Bounds<'_>>::new();
        for (position, op) in ops.iter().enumerate() {
            let Some(change) = Change::of(op) else { continue };
            let ((first, last), oldest) = (change.bounds(), change.visible_from());
            for shard in shards_of(&change) {
                match changed.iter_mut().rfind(|bounds| bounds.shard == shard) {
                    Some(bounds) => {
                        (bounds.first, bounds.last) =
                            (first.min(bounds.first), last.max(bounds.last));
                        (bounds.ops.end, bounds.oldest) = (position + 1, oldest.min(bounds.oldest));
                    }
                    None => {
                        let ops = position..position + 1;
                        changed.push(Bounds { shard, ops, first, last, oldest });
                    }
                }
            }
        }
        let id = self.next_write.fetch_add(1, Ordering::Relaxed);
        let list = |Bounds { shard, ops, first, last, oldest }| {
            let write = ListedWrite { id, first: first.into(), last: last.into(), oldest };
            self.shards[shard].write().list(write);
            (shard, ops)
        };
        let shards = changed.into_iter().map(list).collect();
        Writing { cache: self, id, ops, shards, has_succeeded: false }
    }

    /// Bytes in use, about.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// For all that may change the size of a shard.
    fn edit(&self, shard: usize, edit: impl FnOnce(&mut Shard)) {
        let mut shard = self.shards[shard].write();
        let before = shard.bytes();
        edit(&mut shard);
        if shard.bytes() != before {
            self.bytes.fetch_add(shard.bytes().wrapping_sub(before), Ordering::Relaxed);
        }
    }

    /// Until the pages fit, drops those that were not scanned since the hand last passed.
    fn evict(&self) {
        let excess = || self.bytes().checked_sub(self.bytes_max).filter(|excess| *excess > 0);
        let Some(mut hand) = excess().and_then(|_| self.hand.try_lock()) else { return };
        while let Some(excess) = excess() {
            let mut next = None;
            self.edit(hand.0, |shard| next = shard.evict(&hand.1, excess));
            *hand = match next {
                Some(key) => (hand.0, key),
                None => ((hand.0 + 1) % SHARDS, Groups::default()),
            };
        }
    }
}

impl Writing<'_> {
    pub fn succeed(mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        for (number, positions) in &self.shards {
            let is_here = |op: &&BatchOp| {
                Change::of(op).is_some_and(|change| shards_of(&change).contains(number))
            };
            let ops =
                self.has_succeeded.then(|| self.ops[positions.clone()].iter().filter(is_here));
            self.cache.edit(*number, |shard| shard.end_write(self.id, ops));
        }
        self.cache.evict();
    }
}

/// `None` if the key is too short to be one of an index. No seed, so that a simulation repeats its evictions.
fn shard_of(key: &[u8]) -> Option<usize> {
    let mix = |hash: u32, byte: &u8| hash.wrapping_mul(11).wrapping_add(u32::from(*byte));
    Some(index_prefix(key)?.iter().fold(0, mix) as usize % SHARDS)
}

fn shards_of(change: &Change<'_>) -> Range<usize> {
    match change {
        Change::Span(_) => 0..SHARDS,
        Change::Version(key, _) | Change::Removal(key) | Change::Hidden(key) => {
            shard_of(key).map_or(0..0, |shard| shard..shard + 1)
        }
    }
}

#[cfg(test)]
mod tests;
