//! The pages of some indexes, and the writes to those indexes that are under way.

use super::{Fill, Groups, Page};
use crate::engine::{BatchOp, Cf};
use crate::keyspace::{SUFFIX, behind_versions, has_suffix, version_timestamp};
use crate::mvcc::{StoredVersion, settled};
use core_domain::Timestamp;
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::{Bound, Range};
use std::sync::Arc;

/// A fill is given up if more operations change its gap meanwhile.
const LOGGED_OPS_MAX: usize = 1024;
/// Pages that the clock's hand passes under one lock.
const HAND_PAGES_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Shard {
    /// By their starts. They do not overlap. A write copies a page that a reader holds.
    pages: BTreeMap<Groups, Arc<Page>>,
    bytes: usize,
    writes: Vec<ListedWrite>,
    filling: Option<Filling>,
}

/// What the engine may have, and the pages do not have yet.
pub(super) struct ListedWrite {
    pub id: u64,
    pub first: Groups,
    pub last: Groups,
    /// It changes nothing for readers below this.
    pub oldest: Timestamp,
}

struct Filling {
    gap: Range<Groups>,
    /// What has been written there since before the fill made its cursor. `None` if that is not known.
    log: Option<Vec<BatchOp>>,
}

/// What an operation does to the versions. Keys have no timestamps.
pub(super) enum Change<'a> {
    Version(&'a [u8], StoredVersion<'a>),
    /// A version of a large transaction, which may or may not commit.
    Hidden(&'a [u8]),
    /// Garbage collection or a rollback removes one version.
    Removal(&'a [u8]),
    /// Anything may happen between these engine keys.
    Span(Range<&'a [u8]>),
}

impl<'a> Change<'a> {
    pub fn of(op: &'a BatchOp) -> Option<Self> {
        Some(match op {
            BatchOp::Put { cf: Cf::Data, key, value } if has_suffix(key) => {
                match settled(None, version_timestamp(key), value) {
                    Ok(Some(version)) => Self::Version(groups(key), version),
                    Ok(None) | Err(_) => Self::Hidden(groups(key)),
                }
            }
            BatchOp::Put { cf: Cf::Data, key, .. } => Self::Hidden(key),
            BatchOp::Delete { cf: Cf::Data, key } => Self::Removal(groups(key)),
            BatchOp::DeleteRange { cf: Cf::Data, start, end } => Self::Span(groups(start)..end),
            BatchOp::Put { .. } | BatchOp::Delete { .. } | BatchOp::DeleteRange { .. } => {
                return None;
            }
        })
    }

    /// No key below the first or above the second is changed.
    pub fn bounds(&self) -> (&'a [u8], &'a [u8]) {
        match self {
            Self::Version(key, _) | Self::Hidden(key) | Self::Removal(key) => (key, key),
            Self::Span(span) => (span.start, span.end),
        }
    }

    pub fn visible_from(&self) -> Timestamp {
        match self {
            Self::Version(_, version) => version.commit,
            Self::Hidden(_) | Self::Removal(_) | Self::Span(_) => Timestamp::ZERO,
        }
    }
}

impl Shard {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The page that has `key`.
    pub fn page_at(&self, key: &[u8]) -> Option<&Arc<Page>> {
        self.last_page(Bound::Included(key)).filter(|page| key < page.span().end)
    }

    /// The page that has the keys just below `end`.
    pub fn page_before(&self, end: &[u8]) -> Option<&Arc<Page>> {
        self.last_page(Bound::Excluded(end)).filter(|page| end <= page.span().end)
    }

    /// Whether a write is under way that may change what a reader at `at` sees in `span`.
    pub fn is_writing(&self, span: Range<&[u8]>, at: Timestamp) -> bool {
        let overlaps = |write: &ListedWrite| touches((&write.first, &write.last), &span);
        self.writes.iter().any(|write| write.oldest <= at && overlaps(write))
    }

    pub fn is_writing_key(&self, key: &[u8]) -> bool {
        self.writes.iter().any(|write| *write.first <= *key && *key <= *write.last)
    }

    pub fn list(&mut self, write: ListedWrite) {
        self.writes.push(write);
    }

    /// `ops` is `None` if the write has failed, so that the engine may have any of it.
    pub fn end_write<'o>(&mut self, id: u64, ops: Option<impl Iterator<Item = &'o BatchOp>>) {
        let Some(position) = self.writes.iter().position(|write| write.id == id) else { return };
        let ListedWrite { first, last, .. } = self.writes.swap_remove(position);
        let Some(ops) = ops else {
            self.filling.iter_mut().for_each(|filling| filling.log = None);
            return self.drop_span(&first..&behind_versions(&last));
        };
        let is_cached =
            self.last_page(Bound::Included(&last)).is_some_and(|page| *first < *page.span().end);
        if !is_cached && self.filling.is_none() {
            return;
        }
        let mut filling = self.filling.take();
        self.apply(ops.filter_map(|op| {
            let change = Change::of(op)?;
            if let Some(Filling { gap, log }) = &mut filling
                && touches(change.bounds(), &(&*gap.start..&*gap.end))
            {
                log.take_if(|log| log.len() == LOGGED_OPS_MAX);
                log.iter_mut().for_each(|log| log.push(op.clone()));
            }
            Some(change)
        }));
        self.filling = filling;
    }

    /// Returns the gap between the pages of `index` that `fill` is in. `None` if it is in none, or another fill is under way.
    pub fn begin_fill(&mut self, fill: Fill<'_>, index: &Range<Vec<u8>>) -> Option<Range<Groups>> {
        let (before, after) = match fill {
            Fill::From(key) | Fill::GapAt(key) => (Bound::Included(key), Bound::Excluded(key)),
            Fill::Until { end, .. } => (Bound::Excluded(end), Bound::Included(end)),
        };
        let start = self.last_page(before).map_or(&[][..], |page| page.span().end);
        let next = self.pages.range::<[u8], _>((after, Bound::Unbounded)).next();
        let end = next.map_or(&index.end[..], |(start, _)| start);
        let gap = start.max(&index.start)..end.min(&index.end);
        if self.filling.is_some() || !fill.is_in(&gap) {
            return None;
        }
        let gap = Groups::from(gap.start)..gap.end.into();
        self.filling = Some(Filling { gap: gap.clone(), log: Some(Vec::new()) });
        Some(gap)
    }

    pub fn end_fill(&mut self, page: Option<Page>) {
        let log = self.filling.take().and_then(|filling| filling.log);
        let Some((page, log)) = page.zip(log) else { return };
        let start = Groups::from(page.span().start);
        self.insert(page);
        // The page may have some of them already, which does no harm.
        self.apply(log.iter().filter_map(Change::of));
        self.merge_around(&start);
    }

    /// Moves the clock's hand on from `key`, at most until it has freed `bytes`. Returns where it is, or `None` at the end.
    pub fn evict(&mut self, key: &[u8], bytes: usize) -> Option<Groups> {
        let goal = self.bytes.saturating_sub(bytes);
        let pages = self.pages.range::<[u8], _>((Bound::Included(key), Bound::Unbounded));
        let pages: Vec<Arc<Page>> = pages.take(HAND_PAGES_MAX).map(|own| own.1.clone()).collect();
        let mut next = None;
        for page in &pages {
            if !page.age() {
                self.remove(page.span().start);
            }
            next = Some(page.span().end);
            if self.bytes <= goal {
                break;
            }
        }
        next.map(Groups::from)
    }

    fn last_page(&self, start: Bound<&[u8]>) -> Option<&Arc<Page>> {
        Some(self.pages.range::<[u8], _>((Bound::Unbounded, start)).next_back()?.1)
    }

    fn apply<'o>(&mut self, changes: impl Iterator<Item = Change<'o>>) {
        let mut changes = changes.peekable();
        while let Some(change) = changes.next() {
            match change {
                Change::Version(key, version) => self.apply_versions(key, version, &mut changes),
                // Without an entry, the key's newest version is a deletion. That goes only with all older ones (rule 16).
                Change::Removal(key) if self.page_at(key).is_none_or(|page| !page.lists(key)) => {}
                Change::Hidden(key) | Change::Removal(key) => {
                    if let Some(page) = self.page_at(key).cloned() {
                        self.remove(page.span().start);
                    }
                }
                Change::Span(span) => self.drop_span(span),
            }
        }
    }

    /// Applies a version, and those at the start of `rest` that go to the same page.
    fn apply_versions<'o>(
        &mut self,
        mut key: &'o [u8],
        mut version: StoredVersion<'o>,
        rest: &mut Peekable<impl Iterator<Item = Change<'o>>>,
    ) {
        let mut below = self.pages.range_mut::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        let Some((start, page)) = below.next_back().filter(|(_, page)| key < page.span().end)
        else {
            return;
        };
        self.bytes -= page.memory();
        let page = Arc::make_mut(page);
        let (mut stays, mut has_deleted) = (page.apply(key, version), version.value.is_none());
        while stays
            && !page.is_at_least(8)
            && let Some(&Change::Version(next_key, next_version)) = rest.peek()
            && touches((next_key, next_key), &page.span())
        {
            rest.next();
            (key, version) = (next_key, next_version);
            stays = page.apply(key, version);
            has_deleted |= version.value.is_none();
        }
        let upper = (stays && page.is_at_least(8)).then(|| page.split());
        self.bytes += page.memory();
        // Of a page that only tells INSERTs that their keys are free, only the half that they write to is of use.
        let is_lower_half_useless = !page.was_scanned() && page.span().end <= key;
        let has_shrunk = has_deleted && !page.is_at_least(1);
        if !stays || is_lower_half_useless {
            let start = start.clone();
            self.remove(&start);
        } else if has_shrunk {
            self.merge_around(key);
        }
        upper.into_iter().for_each(|upper| self.insert(upper));
    }

    /// Joins the page that has `key` with each adjacent one, unless that would make a large page.
    fn merge_around(&mut self, key: &[u8]) {
        let Some(Range { start, end }) = self.page_at(key).map(|page| page.span()) else { return };
        for seam in [Groups::from(end), start.into()] {
            let Some((lower, upper)) = self.page_before(&seam).zip(self.pages.get(&seam)) else {
                continue;
            };
            let fits = |small: &Page, other: &Page| !small.is_at_least(1) && !other.is_at_least(4);
            if fits(lower, upper) || fits(upper, lower) {
                let start = Groups::from(lower.span().start);
                if let Some((lower, upper)) = self.remove(&start).zip(self.remove(&seam)) {
                    let mut both = Arc::unwrap_or_clone(lower);
                    both.append(&upper);
                    self.insert(both);
                }
            }
        }
    }

    fn drop_span(&mut self, span: Range<&[u8]>) {
        while let Some(page) = self.last_page(Bound::Excluded(span.end)).cloned()
            && span.start < page.span().end
        {
            self.remove(page.span().start);
        }
    }

    fn insert(&mut self, page: Page) {
        self.bytes += page.memory();
        self.pages.insert(page.span().start.into(), Arc::new(page));
    }

    fn remove(&mut self, start: &[u8]) -> Option<Arc<Page>> {
        self.pages.remove(start).inspect(|page| self.bytes -= page.memory())
    }
}

fn groups(key: &[u8]) -> &[u8] {
    if has_suffix(key) { &key[..key.len() - SUFFIX] } else { key }
}

fn touches((first, last): (&[u8], &[u8]), span: &Range<&[u8]>) -> bool {
    first < span.end && span.start <= last
}
