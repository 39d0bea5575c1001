//! Reads one page of an export (`core_domain::history`), past the block cache.
//!
//! A version of a large transaction is exported with its commit timestamp, and only the last one that the transaction wrote
//! to its key.

use crate::change_index::Changed;
use crate::engine::{Cf, EngineIterator, EngineReader, IterOptions};
use crate::error::StorageResult;
use crate::hidden::Fates;
use crate::keyspace::{
    SUFFIX, behind_versions, decode_key_into, span_bounds, version_key, version_timestamp,
};
use crate::mvcc::seen;
use core_domain::history::{Export, ExportPage, pack};
use core_domain::limits::Limit;
use core_domain::{Span, Timestamp};

const PAGE_BYTES: usize = 1 << 20;
/// A page also ends after so many steps of the cursor, which bounds the time of a call.
const PAGE_STEPS: usize = 20_000;
/// The cursor takes this many steps before a seek is cheaper.
const STEPS_BEFORE_SEEK: u64 = 8;

/// Returns the page, and how many versions were stepped over for it. Keys that `changed` does not list are skipped.
///
/// # Errors
/// Of the disk, or `Corruption`.
pub fn export(
    reader: &dyn EngineReader,
    export: &Export,
    fates: Option<&dyn Fates>,
    mut changed: Option<Changed>,
) -> StorageResult<(ExportPage, u64)> {
    let (mut from, upper) = span_bounds(&export.span);
    let options =
        IterOptions { lower: Some(from.clone()), upper, bulk: true, ..IterOptions::default() };
    let mut cursor = Cursor { inner: reader.iter(Cf::Data, options), steps: 0 };
    let (mut versions, mut key) = (Vec::new(), Vec::new());
    cursor.inner.seek(&version_key(export.span.start.as_slice(), export.resume_at));
    let resume_at = 'page: loop {
        let Some(stored) = cursor.inner.position() else { break None };
        key.clear();
        let length = decode_key_into(stored, &mut key)?;
        from.clear();
        from.extend_from_slice(&stored[..length]);
        if cursor.steps >= Limit::ExportPageSteps.of(PAGE_STEPS) as u64 {
            break Some(version_timestamp(stored));
        }
        if let Some(changed) = &mut changed {
            let Some((first, _)) = changed.next(&from) else { break None };
            if first > from.as_slice() {
                cursor.skip_to(first);
                continue;
            }
        }
        let mut last_commit = None;
        while let Some((stored, value)) = cursor.entry_of(&from) {
            let stored_at = version_timestamp(stored);
            let version = seen(fates, stored_at, value, export.upto)?;
            if let Some(version) = version.filter(|version| last_commit != Some(version.commit)) {
                if export.after.map_or(version.value.is_none(), |after| version.commit <= after) {
                    break;
                }
                if versions.len() >= PAGE_BYTES {
                    break 'page Some(stored_at);
                }
                pack(&mut versions, &key, version.commit, version.value);
                last_commit = Some(version.commit);
                if export.after.is_none() {
                    break;
                }
            }
            cursor.step();
        }
        cursor.leave_key(&from);
    };
    cursor.inner.status()?;
    let rest = resume_at.map(|resume_at: Timestamp| Export {
        span: Span::new(key.into(), export.span.end.clone()),
        resume_at,
        ..*export
    });
    Ok((ExportPage { versions: versions.into(), rest }, cursor.steps))
}

struct Cursor<'a> {
    inner: Box<dyn EngineIterator + 'a>,
    steps: u64,
}

impl Cursor<'_> {
    /// The version under the cursor, if it belongs to the key with these groups.
    fn entry_of(&self, groups: &[u8]) -> Option<(&[u8], &[u8])> {
        self.inner.entry().filter(|(stored, _)| {
            stored.len() == groups.len() + SUFFIX && stored.starts_with(groups)
        })
    }

    fn step(&mut self) {
        self.inner.next();
        self.steps += 1;
    }

    fn leave_key(&mut self, groups: &[u8]) {
        if self.entry_of(groups).is_some() {
            self.step();
        }
        if self.entry_of(groups).is_some() {
            self.skip_to(&behind_versions(groups));
        }
    }

    fn skip_to(&mut self, bound: &[u8]) {
        for steps in 0..=STEPS_BEFORE_SEEK {
            if self.inner.position().is_none_or(|stored| stored >= bound) {
                return;
            }
            if steps == STEPS_BEFORE_SEEK { self.inner.seek(bound) } else { self.step() }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hidden::{Fate, Mark, encode_hidden};
    use crate::mvcc::encode_version;
    use crate::{CachedEngine, Engine, RocksEngine, WriteBatch};
    use core_domain::history::Versions;
    use core_domain::{LockMode, TxnId};

    /// Transaction 7 has committed at 50, and no other has.
    struct Seven;

    impl Fates for Seven {
        fn of(&self, mark: &Mark) -> Fate {
            self.committed(mark.start).map_or(Fate::Unseen, Fate::Committed)
        }

        fn committed(&self, start: TxnId) -> Option<Timestamp> {
            (start == TxnId(7)).then_some(Timestamp(50))
        }
    }

    fn engine() -> (CachedEngine<RocksEngine>, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let engine = CachedEngine::open(dir.path());
        engine.change_index().unwrap().start(Timestamp(0));
        (engine, dir)
    }

    fn put(engine: &CachedEngine<RocksEngine>, key: &str, at: u64, stored: Vec<u8>) {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Data, version_key(key.as_bytes(), Timestamp(at)), stored);
        engine.write(batch, false).unwrap();
    }

    /// All pages, and their steps. `listed_after` turns the change index on.
    fn exported(
        engine: &CachedEngine<RocksEngine>,
        after: Option<u64>,
        upto: u64,
        listed_after: Option<u64>,
    ) -> (Vec<String>, u64) {
        let mut rest = Some(Export::new(Span::all(), after.map(Timestamp), Timestamp(upto)));
        let (mut all, mut all_steps) = (Vec::new(), 0);
        while let Some(part) = rest {
            let changed = listed_after.map(|after| {
                engine.change_index().unwrap().changed(Timestamp(after), part.upto).unwrap()
            });
            let (page, steps) = export(engine, &part, Some(&Seven), changed).unwrap();
            all.extend(Versions(page.versions).map(Result::unwrap).map(|version| {
                let value = version.value.map_or("∅".into(), |value| {
                    String::from_utf8_lossy(&value[..1]).into_owned()
                });
                format!("{}={value}@{}", version.key, version.commit.0)
            }));
            (rest, all_steps) = (page.rest, all_steps + steps);
        }
        (all, all_steps)
    }

    #[test]
    fn a_large_transaction_is_exported_at_its_commit_and_only_then() {
        let (engine, _dir) = engine();
        let part = |start, value: &[u8]| {
            encode_hidden(
                Mark { start: TxnId(start), sequence: 0, mode: LockMode::Exclusive },
                Some(value),
            )
        };
        put(&engine, "a", 10, encode_version(TxnId(1), Some(b"1")));
        put(&engine, "a", 20, part(7, b"2"));
        put(&engine, "a", 21, part(7, b"3"));
        put(&engine, "a", 55, part(8, b"9"));
        put(&engine, "a", 60, encode_version(TxnId(1), Some(b"4")));
        put(&engine, "b", 10, encode_version(TxnId(1), Some(b"5")));
        put(&engine, "b", 30, encode_version(TxnId(1), None));
        assert_eq!(exported(&engine, None, 29, None).0, ["a=1@10", "b=5@10"]);
        assert_eq!(exported(&engine, None, 59, None).0, ["a=3@50"]);
        assert_eq!(exported(&engine, Some(10), 49, None).0, ["b=∅@30"]);
        assert_eq!(exported(&engine, Some(49), 60, Some(7)).0, ["a=4@60", "a=3@50"]);
        assert_eq!(exported(&engine, Some(50), 59, None).0, [""; 0]);
    }

    #[test]
    fn a_page_may_end_among_the_versions_of_one_key() {
        let (engine, _dir) = engine();
        (1..=9).for_each(|at| {
            put(&engine, "k", at, encode_version(TxnId(1), Some(&vec![b'v'; 400 << 10])))
        });
        let expected: Vec<String> = (2..=8).rev().map(|at| format!("k=v@{at}")).collect();
        assert_eq!(exported(&engine, Some(1), 8, Some(1)).0, expected);
    }

    #[test]
    fn an_increment_steps_only_over_what_has_changed() {
        let (engine, _dir) = engine();
        (0..50_000).for_each(|row| {
            put(&engine, &format!("{row:05}"), 10, encode_version(TxnId(1), Some(b"1")))
        });
        for row in ["00000", "31000", "49999"] {
            put(&engine, row, 20, encode_version(TxnId(1), Some(b"2")));
        }
        let (by_scan, by_index) =
            (exported(&engine, Some(10), 20, None), exported(&engine, Some(10), 20, Some(10)));
        assert_eq!(by_scan.0, ["00000=2@20", "31000=2@20", "49999=2@20"]);
        assert_eq!(by_index.0, by_scan.0);
        assert!(by_scan.1 >= 50_000 && by_index.1 < 50, "{} and {} steps", by_scan.1, by_index.1);
    }
}
