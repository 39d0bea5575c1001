//! What the engine does while its disk runs out of space.
//!
//! Compactions are driven by writes, and a full disk takes none. So the engine itself looks for what can go:
//!
//! ```text
//! no room for garbage   each write's tombstones go to the next sweep; purged logs and deleted spans are compacted
//! no room for rows      a pass rewrites all files, a slice at a time, for the garbage that no write has announced
//! a compaction failed   automatic ones pause, because they would fail again and stall the writes that make room
//! ```

use super::options::FIRST_LEVEL_BYTES;
use super::{RocksEngine, classify, handle};
use crate::engine::{BatchOp, Cf, Engine, WriteBatch};
use crate::error::StorageResult;
use crate::fail_stop::OrStop;
use crate::gc::{Run, is_tombstone};
use crate::keyspace::{IndexPrefix, SUFFIX, end_of_family, index_prefix, version_timestamp};
use crate::space::Claim;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const COMPACTION_PAUSE: Duration = Duration::from_secs(10);
/// The pause after a pass grows by this much, and by the length of the pass, for as long as the disk stays full.
const PASS_PAUSE_STEP: Duration = Duration::from_secs(5);
/// The cheapest first.
const PASS_ORDER: [Cf; 5] = [Cf::Raft, Cf::Local, Cf::Lock, Cf::Txn, Cf::Data];

#[derive(Default)]
pub(super) struct LowSpace {
    /// Whether the last check found no room for garbage.
    is_low: AtomicBool,
    /// Whether the last check found none for rows.
    is_full: AtomicBool,
    are_compactions_paused: AtomicBool,
    deletions: Mutex<Deletions>,
    passes: Mutex<Passes>,
}

/// What was deleted since the last round.
#[derive(Default)]
struct Deletions {
    tombstones: BTreeMap<IndexPrefix, Run>,
    versions: BTreeSet<(Bytes, Bytes)>,
    has_log_entries: bool,
    has_snapshot_chunks: bool,
}

#[derive(Default)]
struct Passes {
    /// Of the running pass: the family's place in [`PASS_ORDER`], and the first key of the next slice.
    position: Option<(usize, Vec<u8>)>,
    ended: Option<Instant>,
    pause: Duration,
}

impl LowSpace {
    pub fn are_compactions_paused(&self) -> bool {
        self.are_compactions_paused.load(Ordering::Relaxed)
    }

    /// Notes the deletions in a batch that has been written.
    pub fn follow(&self, batch: &WriteBatch) {
        if !self.is_low.load(Ordering::Relaxed) {
            return;
        }
        let mut noted = self.deletions.lock();
        for op in batch.ops() {
            match op {
                BatchOp::Put { cf: Cf::Data, key, value } if is_tombstone(value) => {
                    let Some(index) = index_prefix(key) else { continue };
                    let run = Run::new(key[..key.len() - SUFFIX].to_vec(), version_timestamp(key));
                    noted.tombstones.entry(*index).and_modify(|all| all.join(&run)).or_insert(run);
                }
                BatchOp::DeleteRange { cf: Cf::Data, start, end } => {
                    noted.versions.insert((start.clone(), end.clone()));
                }
                BatchOp::Delete { cf: Cf::Raft, .. }
                | BatchOp::DeleteRange { cf: Cf::Raft, .. } => {
                    noted.has_log_entries = true;
                }
                BatchOp::DeleteRange { cf: Cf::Local, .. } => noted.has_snapshot_chunks = true,
                _ => {}
            }
        }
    }
}

impl RocksEngine {
    /// See [`Engine::has_room`].
    pub(super) fn admits(&self, claim: Claim, bytes: u64) -> bool {
        let gate = &self.opener.gate;
        // RocksDB takes a lock to report its sizes.
        if gate.has_room(Claim::Garbage, bytes) {
            return true;
        }
        let in_memory = || self.of_all("rocksdb.cur-size-all-mem-tables");
        match claim {
            Claim::Rows => {
                let unwritten = in_memory();
                gate.promise(unwritten);
                gate.has_room(claim, bytes + unwritten + self.next_compaction_bytes())
            }
            Claim::LogEntry => {
                let unwritten = in_memory();
                let fits = gate.has_room(claim, bytes + unwritten);
                gate.promise(if fits { bytes + unwritten } else { unwritten });
                fits
            }
            Claim::Garbage
            | Claim::Spill
            | Claim::Deletion
            | Claim::Cleanup
            | Claim::Compaction => gate.has_room(claim, bytes),
        }
    }

    /// A full disk stays so until it has some room to spare, or each flush would move leaderships back and forth.
    pub(super) fn lacks_room_for_rows(&self) -> bool {
        let was_full = self.low_space.is_full.load(Ordering::Relaxed);
        let margin = if was_full { self.opener.limits.reserve_bytes / 4 } else { 0 };
        let is_full = !self.admits(Claim::Rows, margin);
        self.low_space.is_full.store(is_full, Ordering::Relaxed);
        is_full
    }

    /// A compaction writes its output before its input goes. The largest is that of level 0, which cannot be divided.
    fn next_compaction_bytes(&self) -> u64 {
        let (db, limits) = (self.db(), &self.opener.limits);
        let property = |name: &str| {
            db.property_int_value_cf(handle(&db, Cf::Data), name).ok().flatten().unwrap_or(0)
        };
        let files = property("rocksdb.num-files-at-level0");
        let input = files * limits.memtable_bytes_max as u64 / 4 + limits.scaled(FIRST_LEVEL_BYTES);
        input.min(property("rocksdb.estimate-pending-compaction-bytes"))
    }

    /// See [`Engine::guard_reserve`].
    pub(super) fn adapt_to_space(&self) {
        let (gate, state) = (&self.opener.gate, &self.low_space);
        gate.restore_ballast();
        state.is_low.store(!gate.has_room(Claim::Garbage, 0), Ordering::Relaxed);
        let pauses = gate.has_refused_compaction_within(COMPACTION_PAUSE);
        if state.are_compactions_paused.swap(pauses, Ordering::Relaxed) == pauses {
            return;
        }
        let (db, damaged) = (self.db(), self.findings.paused.lock());
        let option = [("disable_auto_compactions", if pauses { "true" } else { "false" })];
        for cf in Cf::ALL.into_iter().filter(|cf| !damaged.contains(cf.name())) {
            db.set_options_cf(handle(&db, cf), &option).or_stop("the options file");
        }
    }

    /// See [`Engine::reclaim`].
    pub(super) fn reclaim_some(&self) -> StorageResult<()> {
        let deleted = std::mem::take(&mut *self.low_space.deletions.lock());
        deleted.tombstones.into_values().for_each(|run| self.garbage().note(run));
        if self.is_damaged() {
            return Ok(());
        }
        if deleted.has_log_entries {
            self.compact(Cf::Raft, &[], &end_of_family())?;
        }
        if deleted.has_snapshot_chunks {
            self.compact(Cf::Local, &[], &end_of_family())?;
        }
        for (start, end) in deleted.versions {
            self.garbage().note_overwritten(&start, &end);
        }
        self.continue_pass()
    }

    /// A pass that has begun goes to its end, or it would free only enough for a few more rows.
    fn continue_pass(&self) -> StorageResult<()> {
        let (began, mut passes) = (Instant::now(), self.low_space.passes.lock());
        let (mut family, mut start) = match passes.position.take() {
            Some(position) => position,
            None if !self.is_nearly_full() => {
                passes.pause = PASS_PAUSE_STEP;
                return Ok(());
            }
            None if passes.ended.is_some_and(|at| at.elapsed() < passes.pause) => return Ok(()),
            None => (0, Vec::new()),
        };
        while let Some(&cf) = PASS_ORDER.get(family) {
            let end = self.end_of_slice(cf, &start)?;
            self.compact(cf, &start, &end.clone().unwrap_or_else(end_of_family))?;
            if let Some(end) = end {
                passes.position = Some((family, end));
                passes.pause += began.elapsed();
                return Ok(());
            }
            (family, start) = (family + 1, Vec::new());
        }
        passes.pause += began.elapsed() + PASS_PAUSE_STEP;
        passes.ended = Some(Instant::now());
        Ok(())
    }

    /// The key up to which the files after `start` hold as much as the reserve. `None` if they hold less.
    fn end_of_slice(&self, cf: Cf, start: &[u8]) -> StorageResult<Option<Vec<u8>>> {
        let mut files = self.db().live_files().map_err(classify)?;
        files.retain(|file| {
            file.column_family_name == cf.name() && file.end_key.as_deref() > Some(start)
        });
        files.sort_by(|a, b| a.end_key.cmp(&b.end_key));
        let mut bytes = 0;
        let last = files.into_iter().find(|file| {
            bytes += file.size as u64;
            bytes >= self.opener.limits.reserve_bytes
        });
        Ok(last.and_then(|file| file.end_key))
    }
}
