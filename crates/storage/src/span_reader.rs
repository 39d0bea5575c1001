//! Reads the rows of some spans at a timestamp: from the key cache and the row cache where the keys of a span are cached,
//! and otherwise by one [`Scan`] over all of them.

use crate::engine::EngineReader;
use crate::error::StorageResult;
use crate::gc::Run;
use crate::hidden::Fates;
use crate::key_cache::{FILL_KEYS_MAX, KeyCache};
use crate::keyspace::{behind_versions, decode_key_into, span_bounds};
use crate::mvcc::PointReader;
use crate::scan::Scan;
use core_domain::{Key, Span, Timestamp};

/// Keys that are taken from the key cache at once. Batches grow, since a LIMIT may need only a few.
const FIRST_BATCH_KEYS: usize = 32;
const BATCH_KEYS_MAX: usize = 512;
/// A span is hot if a scan steps over this many old versions for each row, and at least so many in all.
const HOT_STEPS_PER_ROW: u64 = 2;
const HOT_STEPS_MIN: u64 = 32;
/// Where deleted keys outnumber the rows by so many, a scan is better: it skips them and reports them as garbage.
const DELETED_SURPLUS_MAX: isize = 64;

pub struct SpanReader<'a> {
    engine: &'a dyn EngineReader,
    spans: &'a [Span],
    at: Timestamp,
    reverse: bool,
    leaps: &'a [Run],
    fates: Option<&'a dyn Fates>,
    /// Made when it is first needed.
    scan: Option<Scan<'a>>,
}

impl<'a> SpanReader<'a> {
    /// `spans` are in the order of reading. `leaps`: keys that were all deleted at or before `at`, and not written since.
    pub fn new(
        engine: &'a dyn EngineReader,
        spans: &'a [Span],
        at: Timestamp,
        reverse: bool,
        leaps: &'a [Run],
        fates: Option<&'a dyn Fates>,
    ) -> Self {
        Self { engine, spans, at, reverse, leaps, fates, scan: None }
    }

    /// Calls `take` with the key and value of each visible row of `span`, which is the next of the spans. If `take`
    /// returns true, reading is over and this returns that row's key.
    ///
    /// # Errors
    /// Of the disk, or `Corruption`.
    pub fn visit(
        &mut self,
        span: &Span,
        mut take: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> StorageResult<Option<Key>> {
        // Many spans are those of a lookup join, which share one cursor.
        let cache = self.engine.key_cache().filter(|_| self.spans.len() == 1);
        let Some((cache, (mut lower, Some(mut upper)))) =
            cache.map(|cache| (cache, span_bounds(span)))
        else {
            let scan = self.scan();
            scan.enter(span);
            return Ok(scan.visit(take)?.map(Key::from));
        };
        if let Some(last) = self.visit_listed(cache, &mut lower, &mut upper, &mut take)? {
            return Ok(Some(last));
        }
        if lower >= upper {
            return Ok(None);
        }
        let scan =
            Scan::between(self.engine, lower.clone(), Some(upper.clone()), self.at, self.reverse);
        let scan = self.scan.insert(scan.leaping(self.leaps).with(self.fates));
        let mut rows = 0;
        let last = scan.visit(|key, value| {
            rows += 1;
            take(key, value)
        });
        let last = last?.map(Key::from);
        let is_hot = scan.superseded() >= HOT_STEPS_MIN.max(HOT_STEPS_PER_ROW * rows);
        if is_hot && last.is_none() && rows < FILL_KEYS_MAX as u64 {
            cache.offer_hot(self.engine, &lower..&upper)?;
        }
        Ok(last)
    }

    /// How many versions a scan has stepped over, and the longest run of deleted keys among them.
    pub fn finish(self) -> (u64, Option<Run>) {
        self.scan.map_or((0, None), |mut scan| (scan.steps(), scan.longest_run()))
    }

    /// The scan over all spans.
    fn scan(&mut self) -> &mut Scan<'a> {
        self.scan.get_or_insert_with(|| {
            let (first, last) = (&self.spans[0], &self.spans[self.spans.len() - 1]);
            let (low, high) = if self.reverse { (last, first) } else { (first, last) };
            let hull = Span::new(low.start.clone(), high.end.clone());
            Scan::new(self.engine, &hull, self.at, self.reverse)
                .leaping(self.leaps)
                .with(self.fates)
        })
    }

    /// As [`visit`](Self::visit), for as long as the keys between the bounds are cached. It moves the near bound on.
    fn visit_listed(
        &self,
        cache: &KeyCache,
        lower: &mut Vec<u8>,
        upper: &mut Vec<u8>,
        take: &mut impl FnMut(&[u8], &[u8]) -> bool,
    ) -> StorageResult<Option<Key>> {
        let mut rows = PointReader::new(self.engine, BATCH_KEYS_MAX).cached().with(self.fates);
        // The row cache has committed versions only.
        let values = self.engine.row_cache().filter(|_| !self.fates.is_some_and(Fates::has_own));
        let (mut count, mut deleted_surplus, mut key) = (FIRST_BATCH_KEYS, 0, Vec::new());
        while let Some(keys) = cache.hot_keys(&lower[..]..&upper[..], self.reverse, count) {
            for (groups, _) in keys.iter() {
                key.clear();
                decode_key_into(groups, &mut key)?;
                let mut offer = |value: Option<&[u8]>| value.map(|value| take(&key, value));
                let has_enough =
                    match values.and_then(|values| values.lend(groups, self.at, &mut offer)) {
                        Some(has_enough) => has_enough,
                        None => offer(
                            rows.of_groups(groups, self.at)?
                                .and_then(|version| version.value)
                                .as_deref(),
                        ),
                    };
                match has_enough {
                    Some(true) => return Ok(Some(key.into())),
                    Some(false) => deleted_surplus -= 1,
                    None => deleted_surplus += 1,
                }
            }
            let Some((last, _)) = keys.iter().nth(count - 1) else {
                upper.clone_from(lower);
                break;
            };
            match self.reverse {
                true => *upper = last.to_vec(),
                false => *lower = behind_versions(last),
            }
            if deleted_surplus > DELETED_SURPLUS_MAX {
                cache.forget(last);
            }
            count = BATCH_KEYS_MAX.min(4 * count);
        }
        Ok(None)
    }
}
