//! What a statement sees of the provisional writes on its node.
//!
//! The disk has one record for each key that a hint changes, with a version for each origin. A reader is a fixed set of dots,
//! and sees the latest version that is in its set:
//!
//! ```text
//! stock 7   3/1/40 → 61    3/1/900 → 12    4/2/5 → 99
//! reader    3/1/1 to 40: 61        reader    3/1/1 to 900: 12
//! ```
//!
//! A write drops the versions that no reader sees. So a row that is changed a million times stays one short record, and a long
//! transaction keeps one version of it. An engine snapshot would give the same stability, but would also keep every overwritten
//! record of every other family, and prevent the replacement of a damaged database.

use core_domain::token::Dot;
use core_domain::write_buffer::{BufferedWrite, rest_after};
use core_domain::{
    DotSet, Key, KvError, KvResult, Overlay, PackedRows, ScanOptions, Span, SpansPage, Value,
    WriteBuffer,
};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use transactions::{HintDisk, HintVersion};

/// Keys that one page of a scan looks at, however many of them are deleted or hidden from its reader.
pub(super) const EXAMINED_KEYS_MAX: usize = 4096;

pub(super) struct DiskOverlay {
    pub disk: HintDisk,
    pub dots: Arc<DotSet>,
    /// The database that `dots` describes. A replacement has none of its versions.
    pub replacements: u64,
}

impl DiskOverlay {
    fn visible(&self, versions: Vec<HintVersion>) -> Option<HintVersion> {
        let visible = versions.into_iter().filter(|version| self.dots.contains(version.dot));
        visible.max_by_key(|version| (version.written_ms, version.dot))
    }

    /// Call it after a read.
    fn check_database(&self) -> KvResult<()> {
        if self.disk.replacements() == self.replacements {
            return Ok(());
        }
        let text = "this node has replaced its damaged database, and must index its provisional writes again";
        Err(KvError::Behind(text.to_owned()))
    }
}

impl Overlay for DiskOverlay {
    fn get(&self, key: &Key) -> KvResult<Option<BufferedWrite>> {
        let versions = self.disk.versions(key)?;
        self.check_database()?;
        Ok(self.visible(versions).map(|version| version.value))
    }

    fn lay_over(
        &self,
        spans: &[Span],
        options: &ScanOptions,
        mut page: SpansPage,
    ) -> KvResult<SpansPage> {
        let mut writes = WriteBuffer::default();
        let (mut examined, mut rows, mut bytes) = (0, 0, 0);
        let mut visit = |key: &Key, versions: Vec<HintVersion>| {
            examined += 1;
            let largest = versions.iter().filter_map(|version| version.value.as_ref());
            bytes += key.len() + largest.map(Value::len).max().unwrap_or(0);
            match self.visible(versions) {
                Some(HintVersion { value: Some(value), .. }) => {
                    rows += 1;
                    writes.put(key.clone(), value);
                }
                Some(_) => writes.delete(key.clone()),
                None => {}
            }
            examined < EXAMINED_KEYS_MAX && rows < options.rows_max && bytes < options.bytes_max
        };
        let mut end = None;
        for (number, span) in page.covered(spans, options.reverse).enumerate() {
            if let Some(last) = self.disk.scan(&span, options.reverse, &mut visit)? {
                end = Some((number, last));
                break;
            }
        }
        self.check_database()?;
        if let Some((number, last)) = end {
            page = cut(&page, spans, options.reverse, number, &last);
        }
        Ok(writes.merge_spans(spans, options, page, u64::MAX))
    }
}

impl fmt::Debug for DiskOverlay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.dots, f)
    }
}

/// Drops the versions that no reader sees, now or later. A later reader sees the last version of an origin, or none of them.
pub(super) fn prune(versions: &mut Vec<HintVersion>, readers: &[Arc<DotSet>]) {
    if versions.len() < 2 {
        return;
    }
    let mut dots: Vec<Dot> = versions.iter().map(|version| version.dot).collect();
    dots.sort_unstable();
    let mut needed: BTreeSet<Dot> = BTreeSet::new();
    for of_origin in dots.chunk_by(|a, b| a.origin() == b.origin()) {
        needed.extend(of_origin.last().copied());
        for reader in readers {
            needed.extend(of_origin.iter().copied().rfind(|dot| reader.contains(*dot)));
        }
    }
    versions.retain(|version| needed.contains(&version.dot));
}

/// `page` as far as the key `last` of the span with this `number`.
fn cut(page: &SpansPage, spans: &[Span], reverse: bool, number: usize, last: &Key) -> SpansPage {
    let rest = rest_after(&spans[number], reverse, Some(last));
    let finished = number + usize::from(rest.is_none());
    let shorter = SpansPage { rows: PackedRows::default(), finished, rest, dropped: page.dropped };
    let (mut rows, mut committed) = (PackedRows::default(), page.rows.iter().peekable());
    for span in shorter.covered(spans, reverse) {
        while let Some((key, value)) = committed.next_if(|(key, _)| span.contains_bytes(key)) {
            rows.push(key, value);
        }
    }
    SpansPage { rows, ..shorter }
}
