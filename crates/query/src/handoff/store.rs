//! The hints on this node's disk, and their overlay.
//!
//! ```text
//! append, keep   hints, their versions and the summary in one synced batch ─▶ then the summary in memory
//! settle         later readers no longer see these hints
//! delete_page    once no earlier reader does, they and their versions go
//! ```
//!
//! A reader takes its set of dots from memory, so it never sees a hint that is not durable. Every call does a page of work at most,
//! except for a rebuild. Those that write wait for the disk, and belong on a blocking thread.

use crate::handoff::held_hints::HeldHints;
use crate::handoff::overlay::{DiskOverlay, prune};
use crate::registry::UNKNOWN;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::token::Dot;
use core_domain::{
    DotSet, Hint, HintChange, HintPage, Key, KvError, KvResult, Origin, Overlay, TableId, Timestamp,
};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use transactions::{HintBatch, HintDisk, HintSummary, HintVersion};

/// A page ends with the hint that reaches one of these.
pub(super) const PAGE_HINTS_MAX: usize = 256;
const PAGE_CHANGES_MAX: usize = 8192;
const PAGE_BYTES_MAX: u64 = 1 << 20;
/// Fewer tombstones than this are left to the engine's own compactions.
const COMPACTED_CHANGES_MIN: usize = 100_000;
/// Added to the incarnation of a node that has lost its latest hint. Incarnations follow the clock's seconds, so no start reaches it.
pub(super) const LOSS_INCARNATION_STEP: u64 = 1 << 40;

/// Drained hints whose commits the replicas on this node serve.
#[derive(Default)]
pub(super) struct Served {
    pub dots: DotSet,
    /// When the last of them came into each table.
    tables: BTreeMap<TableId, Timestamp>,
}

/// What was deleted since the last compaction.
#[derive(Default)]
struct Deleted {
    hints: u64,
    changes: usize,
}

pub(super) struct HintStore {
    disk: HintDisk,
    /// This node in its present incarnation: no dot comes twice.
    origin: Origin,
    /// Never held across an access to the disk.
    pub state: Mutex<HeldHints>,
    /// Held from the reads that prepare a batch until `state` has its result.
    writing: Mutex<Deleted>,
    /// Whether the log has any hint.
    in_use: AtomicBool,
}

impl HintStore {
    /// Reads the summary. It reads the log only if the overlay does not match it.
    pub fn open(disk: HintDisk, origin: Origin) -> KvResult<Self> {
        let mut state = HeldHints::default();
        state.forgotten = disk.forgotten()?;
        state.replacements = disk.replacements();
        let summary = disk.summary(origin.1);
        let (writing, in_use) = Default::default();
        let store = Self { disk, origin, state: Mutex::new(state), writing, in_use };
        match summary {
            Some(summary) => store.publish(&mut store.state.lock(), summary),
            None => store.rebuild()?,
        }
        store.state.lock().note_start();
        Ok(store)
    }

    pub fn is_in_use(&self) -> bool {
        self.in_use.load(Ordering::Acquire)
    }

    /// Whether a snapshot may lack a provisional write to `key`. In doubt the caller takes the path that reports errors.
    pub fn has(&self, key: &Key) -> bool {
        if !self.is_in_use() {
            return false;
        }
        let replacements = self.state.lock().replacements;
        let is_absent = self.disk.versions(key).is_ok_and(|versions| versions.is_empty());
        !is_absent || replacements != self.disk.replacements()
    }

    /// The provisional writes that a snapshot at `at` lacks, if there are any.
    pub fn overlay_at(&self, at: Timestamp) -> Option<DiskOverlay> {
        if !self.is_in_use() {
            return None;
        }
        let mut state = self.state.lock();
        let dots = state.pin_lacked(at)?;
        Some(DiskOverlay { disk: self.disk.clone(), dots, replacements: state.replacements })
    }

    /// The first page of `wanted`, in the order of writing. An origin ends at its first hint that `admits` refuses.
    pub fn read(
        &self,
        wanted: &DotSet,
        mut admits: impl FnMut(&Hint) -> bool,
    ) -> KvResult<HintPage> {
        let (mut hints, mut changes, mut bytes) = (Vec::new(), 0, 0);
        // The next hint of each origin is in one of the two.
        let mut unread = wanted.first_of_each(1);
        let mut heads: BTreeMap<(u64, Dot), Hint> = BTreeMap::new();
        while hints.len() < PAGE_HINTS_MAX && changes < PAGE_CHANGES_MAX && bytes < PAGE_BYTES_MAX {
            while let Some(dot) = unread.pop() {
                match self.disk.hint(dot)? {
                    Some(hint) => {
                        if admits(&hint) {
                            heads.insert((hint.written_ms, dot), hint);
                        }
                    }
                    None if self.state.lock().is_waiting(dot) => {
                        return Err(KvError::Corruption(format!(
                            "provisional write {dot} is missing"
                        )));
                    }
                    // It was drained and deleted meanwhile.
                    None => unread.extend(wanted.next_after(dot)),
                }
            }
            let Some((_, hint)) = heads.pop_first() else { break };
            unread.extend(wanted.next_after(hint.dot));
            changes += hint.changes.len();
            bytes += hint.bytes();
            hints.push(Arc::new(hint));
        }
        Ok(HintPage { hints, has_more: !(heads.is_empty() && unread.is_empty()) })
    }

    /// Stores `changes` as this node's next hint. Returns its dot and the time that it bears.
    ///
    /// # Errors
    /// `Conflict`: another hint has changed one of the keys since the writer read it. `Behind`: a damaged database was replaced
    /// under the writer. Of the disk.
    pub fn append(
        &self,
        changes: Vec<HintChange>,
        after: Vec<Dot>,
        now_ms: u64,
    ) -> KvResult<(Dot, u64)> {
        let _turn = self.take_turn()?;
        self.check(&changes)?;
        let (dot, written_ms) = {
            let state = self.state.lock();
            // A hint behind a lost one would never be drained, and neither would any later one.
            if after.iter().any(|dot| state.lost.contains(*dot) && !state.has_had(*dot)) {
                let text = "the transaction has seen provisional writes that were lost with a damaged file";
                return Err(KvError::Behind(text.to_owned()));
            }
            let dot = match state.last_own {
                Some(last) if is_planted(PlantedBug::DotsAreReused) => last,
                Some(last) if state.has_had(last) => Dot { counter: last.counter + 1, ..last },
                // Another node may have a copy, so its counter cannot be used again either.
                Some(lost) => Dot::new((lost.node, lost.incarnation + LOSS_INCARNATION_STEP), 1),
                None => Dot::new(self.origin, 1),
            };
            (dot, now_ms.max(state.clock_ms + 1))
        };
        self.add(vec![Hint { dot, written_ms, after, changes }])?;
        self.state.lock().last_own = Some(dot);
        Ok((dot, written_ms))
    }

    /// Stores copies of other nodes' hints.
    pub fn keep(&self, hints: Vec<Hint>) -> KvResult<()> {
        let _turn = self.take_turn()?;
        self.add(hints)
    }

    /// Adds a page of drained hints to `served`, and returns whether there may be more. `closed_in` tells up to where the
    /// replicas of a table answer here.
    pub fn find_served(
        &self,
        served: &mut Served,
        closed_in: impl Fn(TableId) -> Timestamp,
    ) -> KvResult<bool> {
        // A copy that is being stored must not be passed over.
        let _turn = self.take_turn()?;
        let drained = {
            let state = self.state.lock();
            state.unsettled().without(&state.waiting()).without(&served.dots)
        };
        let drained_since =
            |hint: &Hint| self.state.lock().drained_since(hint.dot).unwrap_or(Timestamp::MAX);
        let mut closed: BTreeMap<TableId, Timestamp> = BTreeMap::new();
        let page = self.read(&drained, |hint| {
            let at = drained_since(hint);
            hint.tables()
                .all(|table| at <= *closed.entry(table).or_insert_with(|| closed_in(table)))
        })?;
        for hint in &page.hints {
            served.dots.insert(hint.dot);
            let at = drained_since(hint);
            for table in hint.tables() {
                raise(&mut served.tables, table, at);
            }
        }
        Ok(page.has_more)
    }

    /// Hides `served` from later readers, whose snapshots must then have those hints.
    pub fn settle(&self, served: &Served) -> KvResult<()> {
        let _turn = self.take_turn()?;
        let lasts = served.dots.last_of_each();
        let (summary, mut forgotten) = {
            let state = self.state.lock();
            let mut summary = state.summary().clone();
            for last in &lasts {
                if let Some(origin) = summary.origins.get_mut(&last.origin())
                    && let Some(at) = state.drained_since(*last)
                {
                    (origin.settled, origin.settled_at) = (last.counter, at);
                }
            }
            (summary, state.forgotten.clone())
        };
        for (table, at) in &served.tables {
            raise(&mut forgotten, *table, *at);
        }
        let mut batch = HintBatch::default();
        batch.set_forgotten(&forgotten);
        batch.set_summary(&summary);
        self.disk.write(batch, false)?;
        let mut state = self.state.lock();
        state.forgotten = forgotten;
        self.publish(&mut state, summary);
        for last in lasts {
            state.trim(last.origin());
        }
        Ok(())
    }

    /// Deletes a page of settled hints, and returns whether there may be more. A crash may bring them back.
    pub fn delete_page(&self) -> KvResult<bool> {
        let mut deleted = self.take_turn()?;
        let (deletable, mut summary) = {
            let state = self.state.lock();
            (state.deletable(), state.summary().clone())
        };
        let page = self.read(&deletable, |_| true)?;
        if page.hints.is_empty() {
            return Ok(false);
        }
        let (mut batch, mut records) = (HintBatch::default(), Records::new(&self.disk));
        for hint in &page.hints {
            for change in &hint.changes {
                records.of(&change.key)?.retain(|version| version.dot != hint.dot);
            }
            batch.delete_hint(hint.dot);
            summary.remove(hint);
            deleted.hints += 1;
            deleted.changes += hint.changes.len();
        }
        records.write_to(&mut batch);
        batch.set_summary(&summary);
        self.disk.write(batch, false)?;
        self.publish(&mut self.state.lock(), summary);
        Ok(page.has_more)
    }

    /// Removes the tombstones that scans step over, and frees their space. Each compaction follows the deletion of half of the
    /// log, so all of them together take linear time.
    pub fn compact_if_due(&self) -> KvResult<()> {
        {
            let mut deleted = self.writing.lock();
            let held = self.state.lock().summary().held.len();
            if deleted.changes < COMPACTED_CHANGES_MIN || deleted.hints < held {
                return Ok(());
            }
            *deleted = Deleted::default();
        }
        self.disk.compact()
    }

    /// The right to write. The overlay is first built again if it was lost with a damaged database.
    fn take_turn(&self) -> KvResult<MutexGuard<'_, Deleted>> {
        let turn = self.writing.lock();
        let known = self.state.lock().replacements;
        if known != self.disk.replacements() {
            self.rebuild()?;
        }
        Ok(turn)
    }

    fn check(&self, changes: &[HintChange]) -> KvResult<()> {
        let Some(waiting) = self.overlay_at(Timestamp::MAX) else { return Ok(()) };
        for change in changes {
            if let Some(seen) = &change.seen
                && waiting.get(&change.key)?.is_some_and(|latest| latest != seen.value)
            {
                return Err(KvError::Conflict { key: change.key.clone(), other: UNKNOWN });
            }
        }
        Ok(())
    }

    /// Skips the hints that this node has had. The caller has the turn.
    fn add(&self, mut hints: Vec<Hint>) -> KvResult<()> {
        let (mut summary, mut readers, replacements) = {
            let state = self.state.lock();
            hints.retain(|hint| !state.has_had(hint.dot));
            (state.summary().clone(), state.readers(), state.replacements)
        };
        if hints.is_empty() {
            return Ok(());
        }
        // It stands for the readers that begin while the batch is written.
        readers.push(Arc::new(summary.held.clone()));
        let mut batch = HintBatch::default();
        if summary.held.is_empty() {
            batch.seal(self.origin.1);
        }
        self.lay(&hints, &readers, &mut batch)?;
        for hint in &hints {
            batch.put_hint(hint);
            summary.add(hint);
        }
        batch.set_summary(&summary);
        self.disk.write(batch, true)?;
        if self.disk.replacements() != replacements {
            return self.take_back(&hints);
        }
        self.publish(&mut self.state.lock(), summary);
        Ok(())
    }

    /// Deletes `hints`, which have waited for a replacement of the database and may follow lost ones. No reader has seen them.
    fn take_back(&self, hints: &[Hint]) -> KvResult<()> {
        let mut batch = HintBatch::default();
        for hint in hints {
            batch.delete_hint(hint.dot);
        }
        // The next start must not trust the derived records either.
        batch.set_summary(&HintSummary::default());
        self.disk.write(batch, true)?;
        Err(KvError::Behind("this node has just replaced its damaged database".to_owned()))
    }

    fn lay(&self, hints: &[Hint], readers: &[Arc<DotSet>], batch: &mut HintBatch) -> KvResult<()> {
        let mut records = Records::new(&self.disk);
        for hint in hints {
            for change in &hint.changes {
                let versions = records.of(&change.key)?;
                let value = change.value.clone();
                versions.push(HintVersion { dot: hint.dot, written_ms: hint.written_ms, value });
                prune(versions, readers);
            }
        }
        records.write_to(batch);
        Ok(())
    }

    /// Derives the overlay and the summary from the log. No reader of the old ones gets an answer any more.
    fn rebuild(&self) -> KvResult<()> {
        let replacements = self.disk.replacements();
        self.disk.clear_derived()?;
        let (mut summary, mut last) = (HintSummary::default(), None);
        loop {
            let hints = self.disk.hints_after(last, PAGE_BYTES_MAX)?;
            let Some(end) = hints.last() else { break };
            last = Some(end.dot);
            let mut batch = HintBatch::default();
            self.lay(&hints, &[], &mut batch)?;
            self.disk.write(batch, false)?;
            for hint in &hints {
                summary.add(hint);
            }
        }
        // The times at which settled hints were drained are gone, so a snapshot could not tell that it has them.
        let before = self.state.lock().summary().origins.clone();
        for (origin, known) in before {
            if let Some(stored) = summary.origins.get_mut(&origin) {
                (stored.settled, stored.settled_at) = (known.settled, known.settled_at);
            }
        }
        if !summary.held.is_empty() {
            let mut batch = HintBatch::default();
            batch.set_summary(&summary);
            batch.seal(self.origin.1);
            self.disk.write(batch, true)?;
            tracing::info!(count = summary.held.len(), "indexed the stored provisional writes");
        }
        let mut state = self.state.lock();
        let lost = state.waiting().without(&summary.held);
        state.unreported_losses += lost.len();
        state.lost.extend_with(&lost);
        state.replacements = replacements;
        self.publish(&mut state, summary);
        Ok(())
    }

    fn publish(&self, state: &mut HeldHints, summary: HintSummary) {
        self.in_use.store(!summary.held.is_empty(), Ordering::Release);
        state.set_summary(summary);
    }
}

/// The records of the overlay that one batch changes.
struct Records<'a> {
    disk: &'a HintDisk,
    changed: BTreeMap<Key, Vec<HintVersion>>,
}

impl<'a> Records<'a> {
    fn new(disk: &'a HintDisk) -> Self {
        Self { disk, changed: BTreeMap::new() }
    }

    fn of(&mut self, key: &Key) -> KvResult<&mut Vec<HintVersion>> {
        Ok(match self.changed.entry(key.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => unknown.insert(self.disk.versions(key)?),
        })
    }

    fn write_to(self, batch: &mut HintBatch) {
        for (key, versions) in &self.changed {
            batch.set_versions(key, versions);
        }
    }
}

fn raise(times: &mut BTreeMap<TableId, Timestamp>, table: TableId, at: Timestamp) {
    let known = times.entry(table).or_default();
    *known = at.max(*known);
}
