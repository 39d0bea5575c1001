//! At a gateway: what has changed in a span since an edge node copied it.
//!
//! While the ranges still have the versions of that time, a page is an export of them. Later, garbage collection may have removed
//! deletions. The page then has the rows that are newer, and *tallies* of all rows, by which the edge node finds the deleted ones
//! (`rows.rs`). The gateway reads the whole span for that, but the link carries little more than the changes.

use crate::messages::{Outdated, Page, Tally};
use async_trait::async_trait;
use core_domain::history::{Export, ExportPage, ExportedVersion, Versions, pack};
use core_domain::limits::Limit;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, KvError, KvResult, KvStore, Span, Timestamp};
use std::sync::Arc;

/// Rows in one tally of a page. Each closer look takes an eighth.
const GRAIN: usize = 512;
/// The most that an edge node may ask for at once.
pub const PAGE_BYTES_MAX: usize = 1 << 20;
/// Exports for one answer, which bounds its time.
const EXPORTS_MAX: usize = 64;
/// What each row counts even if it is not sent. A closer look may have to send its key.
const ROW_BYTES: usize = 16;

/// The one thing that pages need of a [`KvStore`].
#[async_trait]
pub trait Exports: Send + Sync {
    async fn export(&self, export: Export) -> KvResult<ExportPage>;
}

#[async_trait]
impl Exports for Arc<dyn KvStore> {
    async fn export(&self, export: Export) -> KvResult<ExportPage> {
        KvStore::export(&**self, export).await
    }
}

pub fn first_grain() -> u32 {
    Limit::EdgeTallyRows.of(GRAIN) as u32
}

/// What is left for one answer.
#[derive(Clone, Copy)]
struct Budget {
    bytes: usize,
    exports: usize,
}

impl Budget {
    const UNLIMITED: Self = Self { bytes: usize::MAX, exports: usize::MAX };

    fn is_spent(self) -> bool {
        self.bytes == 0 || self.exports == 0
    }
}

/// Pages for the first of `spans`, and for one at least.
///
/// # Errors
/// `SnapshotTooOld` if garbage collection has passed `upto`; `Unavailable`.
pub async fn fetch(
    source: &dyn Exports,
    spans: &[Outdated],
    upto: Timestamp,
    bytes_max: usize,
) -> KvResult<Vec<Page>> {
    let bytes = bytes_max.clamp(1, Limit::EdgePageBytes.of(PAGE_BYTES_MAX));
    let (mut pages, mut budget) = (Vec::new(), Budget { bytes, exports: EXPORTS_MAX });
    for outdated in spans {
        let page = match read_history(source, outdated, upto, &mut budget).await? {
            Some(page) => page,
            None => read_rows(source, outdated, upto, &mut budget).await?,
        };
        pages.push(page);
        if budget.is_spent() {
            break;
        }
    }
    Ok(pages)
}

/// `None` if the history is gone.
async fn read_history(
    source: &dyn Exports,
    Outdated { span, after }: &Outdated,
    upto: Timestamp,
    budget: &mut Budget,
) -> KvResult<Option<Page>> {
    if *after == Timestamp::ZERO {
        return Ok(None);
    }
    let (mut versions, mut left) = (Vec::new(), *budget);
    let export = Export::new(span.clone(), Some(*after), upto);
    match visit(source, export, &mut left, |version| append(&mut versions, version)).await {
        Ok(end) => {
            *budget = left;
            Ok(Some(Page { end, versions: versions.into(), tallies: None }))
        }
        Err(KvError::SnapshotTooOld { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

async fn read_rows(
    source: &dyn Exports,
    Outdated { span, after }: &Outdated,
    upto: Timestamp,
    budget: &mut Budget,
) -> KvResult<Page> {
    let (mut versions, mut tallies) = (Vec::new(), Vec::new());
    let take = |row: &ExportedVersion| {
        add_row(&mut tallies, &row.key, first_grain());
        if row.commit > *after { append(&mut versions, row) } else { ROW_BYTES }
    };
    let end = visit(source, Export::new(span.clone(), None, upto), budget, take).await?;
    let tallies = (!is_planted(PlantedBug::EdgesMissOldDeletions)).then_some(tallies);
    Ok(Page { end, versions: versions.into(), tallies })
}

/// The tallies of each of `spans`, which ascend and lie within one page.
///
/// # Errors
/// As [`fetch`].
pub async fn count(
    source: &dyn Exports,
    spans: &[Span],
    upto: Timestamp,
    grain: u32,
) -> KvResult<Vec<Vec<Tally>>> {
    let mut tallies = vec![Vec::new(); spans.len()];
    let Some((first, last)) = spans.first().zip(spans.last()) else { return Ok(tallies) };
    let take = |row: &ExportedVersion| {
        let index = spans.partition_point(|span| span.end <= row.key);
        if spans.get(index).is_some_and(|span| span.contains(&row.key)) {
            add_row(&mut tallies[index], &row.key, grain);
        }
        0
    };
    let export = Export::new(Span::new(first.start.clone(), last.end.clone()), None, upto);
    visit(source, export, &mut { Budget::UNLIMITED }, take).await?;
    Ok(tallies)
}

/// False only if `span` has no version in `(after, upto]`.
///
/// # Errors
/// `Unavailable`.
pub async fn may_have_changed(
    source: &dyn Exports,
    span: Span,
    after: Timestamp,
    upto: Timestamp,
) -> KvResult<bool> {
    let mut rest = Export::new(span, Some(after), upto);
    for _ in 0..EXPORTS_MAX {
        match source.export(rest).await {
            Ok(page) if !page.versions.is_empty() => break,
            Ok(ExportPage { rest: Some(next), .. }) => rest = next,
            Ok(_) => return Ok(false),
            Err(KvError::SnapshotTooOld { .. }) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// Returns the bytes that it has added.
fn append(versions: &mut Vec<u8>, version: &ExportedVersion) -> usize {
    let before = versions.len();
    pack(versions, version.key.as_slice(), version.commit, version.value.as_deref());
    versions.len() - before
}

fn add_row(tallies: &mut Vec<Tally>, key: &Key, grain: u32) {
    // A copy, so that the key does not keep its whole export in memory.
    let last = Key::from(key.as_slice());
    match tallies.last_mut() {
        Some(open) if open.rows < grain => *open = Tally { last, rows: open.rows + 1 },
        _ => tallies.push(Tally { last, rows: 1 }),
    }
}

/// Calls `take` with the newest version of each key of the export, until `budget` is spent. `take` returns the bytes that the version
/// costs. Returns the end of what was visited, which is above the start.
async fn visit(
    source: &dyn Exports,
    mut export: Export,
    budget: &mut Budget,
    mut take: impl FnMut(&ExportedVersion) -> usize + Send,
) -> KvResult<Key> {
    let (span, mut last) = (export.span.clone(), None::<Key>);
    loop {
        let page = source.export(export).await?;
        for version in Versions(page.versions) {
            let version = version?;
            match &last {
                Some(last) if *last == version.key => continue,
                Some(_) if budget.is_spent() => return Ok(version.key),
                _ => {}
            }
            budget.bytes = budget.bytes.saturating_sub(take(&version));
            last = Some(version.key);
        }
        budget.exports = budget.exports.saturating_sub(1);
        let Some(rest) = page.rest else { return Ok(span.end) };
        export = match last.as_ref().filter(|last| **last == rest.span.start) {
            Some(last) if last.next() >= span.end => return Ok(span.end),
            Some(last) => Export::new(Span::new(last.next(), rest.span.end), rest.after, rest.upto),
            None => rest,
        };
        if budget.is_spent() && export.span.start > span.start {
            return Ok(export.span.start);
        }
    }
}
