//! Reads a page from the engine.

use super::SEEK_COST;
use super::page::{self, Page, keys_per_page};
use crate::engine::{Cf, EngineIterator, EngineReader, IterOptions};
use crate::error::StorageResult;
use crate::hidden::Fates;
use crate::keyspace::{SUFFIX, behind_versions, decode_key, span_bounds, version_timestamp};
use crate::mvcc::settled;
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::{Key, Span};
use std::ops::Range;

/// A fill among many old versions or deletions ends at this cost. The next one goes on from there.
const COST_MAX: u64 = 2048;
/// Reading so many bytes of a long value costs as much as a step.
const BYTES_PER_STEP: u64 = 128;
/// It gives up at a run of so many removed versions, as a rollback leaves.
const REMOVED_MAX: u64 = 1024;
/// Over a key's versions, the cursor takes so many steps before a seek is cheaper.
const STEPS_MAX: u64 = 8;

/// The page that a reader needs.
#[derive(Clone, Copy)]
pub(crate) enum Fill<'a> {
    /// For a scan that starts at this key.
    From(&'a [u8]),
    /// For a reverse scan.
    Until { start: &'a [u8], end: &'a [u8] },
    /// From a key without a version to the next key that has one. Further INSERTs are likely to follow there.
    GapAt(&'a [u8]),
}

struct Walk<'a> {
    cursor: Box<dyn EngineIterator + 'a>,
    /// The key that the cursor has left last.
    left: Vec<u8>,
    cost: u64,
}

impl<'a> Fill<'a> {
    /// One in the index that is read.
    pub(super) fn key(self) -> &'a [u8] {
        match self {
            Self::From(key) | Self::GapAt(key) | Self::Until { start: key, .. } => key,
        }
    }

    /// The bounds of that index.
    pub(super) fn index(self) -> Option<Range<Vec<u8>>> {
        let (key, _) = decode_key(self.key()).ok()?;
        let prefix = Key::from(key.as_slice().get(..TABLE_KEY_HEADER)?);
        let (start, end) = span_bounds(&Span::prefix(prefix));
        Some(start..end?)
    }

    pub fn is_in(self, gap: &Range<&[u8]>) -> bool {
        match self {
            Self::From(key) | Self::GapAt(key) => gap.contains(&key),
            Self::Until { end, .. } => gap.start < end && end <= gap.end,
        }
    }

    /// A page within `gap`, and what it has cost. It ends before a version whose transaction may be undecided.
    ///
    /// An error gives no page: the reader may not need the damaged keys, and otherwise meets the error itself.
    pub(super) fn read(
        self,
        engine: &dyn EngineReader,
        index: Range<Vec<u8>>,
        gap: Range<&[u8]>,
        fates: Option<&dyn Fates>,
    ) -> (Option<Page>, u64) {
        let (lower, upper, deleted_max) = (Some(index.start), Some(index.end), Some(REMOVED_MAX));
        let options = IterOptions { lower, upper, deleted_max, ..IterOptions::default() };
        // Even a short page costs that much, or the cache would fill up with short ones.
        let cost = SEEK_COST + keys_per_page() as u64;
        let mut walk = Walk { cursor: engine.iter(Cf::Data, options), left: Vec::new(), cost: 0 };
        let start = match self {
            Self::From(key) | Self::GapAt(key) => Ok(key.to_vec()),
            Self::Until { end, .. } => walk.find_start(gap.start..end),
        };
        let quarters = if matches!(self, Self::GapAt(_)) { 0 } else { 4 };
        match start.and_then(|start| walk.read_page(&start..gap.end, quarters, fates)) {
            Ok(Some(page)) if !page.span().is_empty() => (Some(page), cost.max(walk.cost)),
            Ok(_) => (None, cost.max(walk.cost)),
            Err(_) => (None, COST_MAX),
        }
    }
}

impl Walk<'_> {
    /// Where a page must start in order to reach the end of `span`.
    fn find_start(&mut self, span: Range<&[u8]>) -> StorageResult<Vec<u8>> {
        span.end.clone_into(&mut self.left);
        self.cursor.seek_for_prev(span.end);
        let mut bytes = 0;
        for _ in 0..keys_per_page() * 3 / 4 {
            let Some((stored, value)) = self.cursor.entry().filter(|own| own.0 >= span.start)
            else {
                return Ok(if self.is_at_end()? { span.start } else { &self.left }.to_vec());
            };
            bytes += stored.len() + value.len();
            self.leave_key(true);
            if bytes >= page::BYTES / 2 || self.cost >= COST_MAX / 2 {
                break;
            }
        }
        Ok(self.left.clone())
    }

    /// From the start of `span`, until the page is `quarters` fourths filled. `None` if its values are often too long for it.
    fn read_page(
        &mut self,
        span: Range<&[u8]>,
        quarters: usize,
        fates: Option<&dyn Fates>,
    ) -> StorageResult<Option<Page>> {
        let (mut page, cost_max) = (Page::new(span.clone()), self.cost + COST_MAX);
        if quarters > 0 {
            page.reserve_for_fill();
        }
        let (mut keys, mut long_values) = (0, 0);
        self.left.clear();
        self.cursor.seek(span.start);
        while let Some((stored, value)) = self.cursor.entry().filter(|own| own.0 < span.end) {
            let key = &stored[..stored.len() - SUFFIX];
            let is_added = !page.is_at_least(quarters)
                && self.cost < cost_max
                && settled(fates, version_timestamp(stored), value)?
                    .is_some_and(|version| page.push(key, version));
            if !is_added {
                return Ok(Some(page.finish(key)));
            }
            keys += 1;
            if value.len() > page::VALUE_BYTES_MAX {
                self.cost += value.len() as u64 / BYTES_PER_STEP;
                long_values += 1;
            }
            if long_values > 1 && 4 * long_values > keys {
                return Ok(None);
            }
            self.leave_key(false);
        }
        Ok(Some(match (self.is_at_end()?, self.left.is_empty()) {
            (true, _) => page.finish(span.end),
            (false, true) => page.finish(span.start),
            (false, false) => page.finish(&behind_versions(&self.left)),
        }))
    }

    /// The cursor has no further version to offer. False if that is because it has given up.
    fn is_at_end(&mut self) -> StorageResult<bool> {
        if self.cursor.has_given_up() {
            self.cost += REMOVED_MAX;
            return Ok(false);
        }
        self.cursor.status().map(|()| true)
    }

    /// Moves past all versions of the key under the cursor.
    fn leave_key(&mut self, reverse: bool) {
        let stored = self.cursor.key();
        stored[..stored.len() - SUFFIX].clone_into(&mut self.left);
        for _ in 0..STEPS_MAX {
            if reverse {
                self.cursor.prev()
            } else {
                self.cursor.next()
            }
            self.cost += 1;
            if !self.cursor.position().is_some_and(|stored| stored.starts_with(&self.left)) {
                return;
            }
        }
        match reverse {
            true => self.cursor.seek_for_prev(&self.left),
            false => self.cursor.seek(&behind_versions(&self.left)),
        }
        self.cost += SEEK_COST;
    }
}
