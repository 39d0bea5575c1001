//! The segments of all tables on a node, within `column_memory`.
//!
//! Only idle columns are evicted for new ones. Scans of more than the budget thus keep hitting the part that is cached, instead of
//! displacing it.

use super::segment::Segment;
use core_domain::{Key, Span, TableId, Timestamp};
use executor::table_code::TableCode;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The default of `column_memory` on a machine with ample memory.
pub const COLUMN_BYTES_DEFAULT: usize = 256 << 20;

/// A column that was scanned more recently is not evicted for another.
const IDLE_MIN: Duration = Duration::from_mins(1);
/// A column that no scan has read for so long is left out of new segments.
const IN_USE_MAX: Duration = Duration::from_mins(10);
/// The background task leaves a table alone that no scan has read for so long.
const ACTIVE_MAX: Duration = Duration::from_mins(1);
/// Segments that one request validates.
const RUN_SEGMENTS_MAX: usize = 256;

#[derive(Default)]
pub struct ColumnCache {
    state: Mutex<State>,
    /// A copy of the state's `bytes_max`, which every statement reads.
    capacity: AtomicUsize,
    /// Wakes the background task.
    scanned: Notify,
}

#[derive(Default)]
struct State {
    tables: BTreeMap<TableId, Table>,
    bytes: usize,
    bytes_max: usize,
}

struct Table {
    /// By the start of their spans, which are disjoint.
    segments: BTreeMap<Key, Arc<Segment>>,
    scanned: Instant,
    /// When each column was last scanned, by its slot.
    columns: BTreeMap<usize, Instant>,
    /// That of the scan with the newest snapshot, and that snapshot.
    code: (Arc<TableCode>, Timestamp),
    /// The scans that may be running, with their snapshots.
    scans: Vec<(Weak<()>, Timestamp)>,
    /// Of the scans that have run since the background task began its round. The task advances no segment beyond it.
    oldest_snapshot: Timestamp,
}

/// A table that has segments, and was scanned recently.
pub(super) struct ActiveTable {
    pub code: Arc<TableCode>,
    pub scanned: Instant,
}

/// Segments that are equally far from a snapshot. There may be gaps between them.
pub(super) struct Run {
    pub segments: Vec<Arc<Segment>>,
    /// The start of the next segment, which is not part of the run.
    pub end: Option<Key>,
}

impl ColumnCache {
    pub fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// Zero if it is off.
    pub fn capacity(&self) -> usize {
        self.capacity.load(Ordering::Relaxed)
    }

    pub fn resize(&self, bytes_max: usize) {
        let mut state = self.state.lock();
        state.bytes_max = bytes_max;
        self.capacity.store(bytes_max, Ordering::Relaxed);
        state.make_room(0, Duration::ZERO);
    }

    pub fn clear(&self) {
        let mut state = self.state.lock();
        *state = State { bytes_max: state.bytes_max, ..State::default() };
    }

    /// Drops the tables that no scan has read for so long, and for at least a minute.
    pub fn expire(&self, idle: Duration) {
        let State { tables, bytes, .. } = &mut *self.state.lock();
        let is_idle = |_: &TableId, own: &mut Table| own.scanned.elapsed() >= idle.max(IDLE_MIN);
        *bytes -= tables.extract_if(.., is_idle).map(|(_, table)| table.bytes()).sum::<usize>();
    }

    /// Notes that a scan needs `slots`. It runs while `running` lives. Returns the slots of all columns of the table that are in use.
    pub(super) fn note_scan(
        &self,
        code: &Arc<TableCode>,
        slots: impl Iterator<Item = usize>,
        running: &Arc<()>,
        snapshot: Timestamp,
    ) -> Vec<usize> {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let table = state.tables.entry(code.table.id).or_insert_with(|| Table {
            segments: BTreeMap::new(),
            scanned: now,
            columns: BTreeMap::new(),
            code: (code.clone(), snapshot),
            scans: Vec::new(),
            oldest_snapshot: snapshot,
        });
        if snapshot > table.code.1 {
            table.code = (code.clone(), snapshot);
        }
        let running = Arc::downgrade(running);
        table.scans.retain(|(own, _)| own.strong_count() > 0 && !own.ptr_eq(&running));
        table.scans.push((running, snapshot));
        table.oldest_snapshot = table.oldest_snapshot.min(snapshot);
        if !table.segments.is_empty() {
            self.scanned.notify_one();
        }
        table.scanned = now;
        table.columns.extend(slots.map(|slot| (slot, now)));
        let in_use = table.columns.iter().filter(|(_, at)| now - **at < IN_USE_MAX);
        in_use.map(|(slot, _)| *slot).collect()
    }

    /// Notes columns that no scan has asked for, if the cache is at most half full. They are in use, but idle enough to be evicted.
    pub(super) fn note_spare(&self, table: TableId, slots: &[usize]) {
        let mut state = self.state.lock();
        let has_room = state.bytes < state.bytes_max / 2;
        let Some(table) = state.tables.get_mut(&table).filter(|_| has_room) else { return };
        let now = Instant::now();
        let idle_since = now.checked_sub(IDLE_MIN).unwrap_or(now);
        for slot in slots {
            table.columns.entry(*slot).or_insert(idle_since);
        }
    }

    /// The first segments that overlap `span`, for a scan at `at`.
    pub(super) fn run(&self, table: TableId, span: &Span, at: Timestamp) -> Run {
        let (state, mut segments) = (self.state.lock(), Vec::<Arc<Segment>>::new());
        for segment in state.tables.get(&table).into_iter().flat_map(|own| own.overlapping(span)) {
            let is_alike =
                segments.first().is_none_or(|own| own.nearest(at) == segment.nearest(at));
            if !is_alike || segments.len() == RUN_SEGMENTS_MAX {
                return Run { segments, end: Some(segment.span.start.clone()) };
            }
            segments.push(segment.clone());
        }
        Run { segments, end: None }
    }

    /// Adds a segment in place of those that it overlaps. False if there is no room, or if one of those is newer and has all its
    /// columns.
    pub(super) fn insert(&self, table: TableId, new: &Arc<Segment>) -> bool {
        let mut state = self.state.lock();
        if !state.make_room(new.bytes(), IDLE_MIN) {
            return false;
        }
        let State { tables, bytes, .. } = &mut *state;
        let Some(table) = tables.get_mut(&table) else { return false };
        let old = Vec::from_iter(table.overlapping(&new.span).cloned());
        if old.iter().any(|old| old.valid.end() > new.valid.end() && old.has_columns_of(new)) {
            return false;
        }
        for old in old {
            table.segments.remove(&old.span.start);
            *bytes -= old.bytes();
        }
        table.segments.insert(new.span.start.clone(), new.clone());
        *bytes += new.bytes();
        self.scanned.notify_one();
        true
    }

    /// Stores what a scan has added to a segment, if that is still cached. Other scans may have added to it meanwhile. False if there
    /// is no room.
    pub(super) fn update(&self, table: TableId, new: &Segment) -> bool {
        let mut state = self.state.lock();
        let Some(old) = state.kin_of(table, new).map(|place| place.clone()) else { return true };
        let [older, newer] =
            if old.valid.end() <= new.valid.end() { [&*old, new] } else { [new, &*old] };
        let merged = newer.clone().with_columns_of(older).with_columns_of(new);
        let merged_bytes = merged.bytes();
        if !state.make_room(merged_bytes.saturating_sub(old.bytes()), IDLE_MIN) {
            return false;
        }
        // Making room may have changed it.
        if let Some(place) = state.kin_of(table, new).filter(|place| Arc::ptr_eq(place, &old)) {
            *place = Arc::new(merged);
            state.bytes = state.bytes + merged_bytes - old.bytes();
        }
        true
    }

    /// Puts the folded `parts` in the place of `old`. False if its cached copy has changed, or if they have no room. In that case it
    /// is dropped, because its delta would only grow.
    pub(super) fn replace(&self, table: TableId, old: &Segment, parts: Vec<Segment>) -> bool {
        let (mut state, new_bytes) =
            (self.state.lock(), parts.iter().map(Segment::bytes).sum::<usize>());
        let has_room = state.make_room(new_bytes.saturating_sub(old.bytes()), IDLE_MIN);
        let State { tables, bytes, .. } = &mut *state;
        let Some(Table { segments, .. }) = tables.get_mut(&table) else { return false };
        let cached = segments.get(&old.span.start).filter(|own| own.is_copy_of(old));
        // Scans may have extended it during the fold.
        let Some(valid) = cached.map(|own| own.valid.clone()) else { return false };
        segments.remove(&old.span.start);
        *bytes -= old.bytes();
        if has_room {
            for mut part in parts {
                part.valid = valid.clone();
                segments.insert(part.span.start.clone(), Arc::new(part));
            }
            *bytes += new_bytes;
        }
        has_room
    }

    /// Drops a segment that a scan at `at` could not use, unless it is newer than that scan.
    pub(super) fn discard(&self, table: TableId, old: &Segment, at: Timestamp) {
        let State { tables, bytes, .. } = &mut *self.state.lock();
        if let Some(Table { segments, .. }) = tables.get_mut(&table)
            && segments.get(&old.span.start).is_some_and(|own| std::ptr::eq(&**own, old))
            && *old.valid.end() <= at
        {
            segments.remove(&old.span.start);
            *bytes -= old.bytes();
        }
    }
}

/// For the background task.
impl ColumnCache {
    /// Returns once a scan has used or added a segment since the last call.
    pub(super) async fn await_scan(&self) {
        self.scanned.notified().await;
    }

    /// Returns the tables to work on, and forgets the snapshots of their scans that have ended.
    pub(super) fn begin_round(&self) -> Vec<ActiveTable> {
        let (mut state, mut active) = (self.state.lock(), Vec::new());
        for table in state.tables.values_mut() {
            if !table.segments.is_empty() && table.scanned.elapsed() < ACTIVE_MAX {
                table.scans.retain(|(running, _)| running.strong_count() > 0);
                let oldest = table.scans.iter().map(|(_, snapshot)| *snapshot).min();
                table.oldest_snapshot = oldest.unwrap_or(Timestamp::MAX);
                active.push(ActiveTable { code: table.code.0.clone(), scanned: table.scanned });
            }
        }
        active
    }

    /// Whether the table has a segment that may be advanced to `at`.
    pub(super) fn is_behind(&self, table: TableId, at: Timestamp) -> bool {
        let state = self.state.lock();
        state.tables.get(&table).is_some_and(|table| {
            at <= table.oldest_snapshot && table.segments.values().any(|own| *own.valid.end() < at)
        })
    }

    /// Whether `old` is still cached, is older than `at`, and serves no scan that is.
    pub(super) fn may_advance(&self, table: TableId, old: &Arc<Segment>, at: Timestamp) -> bool {
        let state = self.state.lock();
        state.tables.get(&table).is_some_and(|table| {
            *old.valid.end() < at && at <= table.oldest_snapshot && table.has(old)
        })
    }

    /// Puts `new` in the place of `old`, which covers its span, or into a gap. False if a scan has got there first, if a scan has an
    /// older snapshot, or if there is no room.
    pub(super) fn advance(&self, table: TableId, old: Option<&Arc<Segment>>, new: Segment) -> bool {
        let (mut state, old_bytes) = (self.state.lock(), old.map_or(0, |own| own.bytes()));
        if !state.make_room(new.bytes().saturating_sub(old_bytes), IDLE_MIN) {
            return false;
        }
        let State { tables, bytes, .. } = &mut *state;
        let Some(table) = tables.get_mut(&table) else { return false };
        let is_free = match old {
            Some(old) => table.has(old),
            None => table.overlapping(&new.span).next().is_none(),
        };
        if !is_free || *new.valid.end() > table.oldest_snapshot {
            return false;
        }
        if let Some(old) = old {
            table.segments.remove(&old.span.start);
        }
        *bytes = *bytes + new.bytes() - old_bytes;
        table.segments.insert(new.span.start.clone(), Arc::new(new));
        true
    }

    /// The first segment from `from` on whose delta is due for folding.
    pub(super) fn next_to_fold(&self, table: TableId, from: &Key) -> Option<Arc<Segment>> {
        let state = self.state.lock();
        let mut later = state.tables.get(&table)?.segments.range(from..);
        later.find(|(_, own)| own.delta_load() > 0).map(|(_, own)| own.clone())
    }
}

impl State {
    /// The cached segment whose columns were built from the same rows.
    fn kin_of(&mut self, table: TableId, segment: &Segment) -> Option<&mut Arc<Segment>> {
        let place = self.tables.get_mut(&table)?.segments.get_mut(&segment.span.start)?;
        place.is_kin_of(segment).then_some(place)
    }

    /// Evicts what has been idle for `idle_min`, the longest idle first, until `more` bytes fit. Returns whether they do.
    fn make_room(&mut self, more: usize, idle_min: Duration) -> bool {
        while self.bytes + more > self.bytes_max {
            let oldest = self.tables.iter().map(|(id, table)| (table.least_recent(), *id)).min();
            let Some(((_, slot), id)) = oldest.filter(|((at, _), _)| at.elapsed() >= idle_min)
            else {
                return false;
            };
            let Some(mut table) = self.tables.remove(&id) else { return false };
            self.bytes -= table.bytes();
            if let Some(slot) = slot {
                table.columns.remove(&slot);
                table.segments.values_mut().for_each(|own| *own = own.without_column(slot).into());
                self.bytes += table.bytes();
                self.tables.insert(id, table);
            }
        }
        true
    }
}

impl Table {
    fn has(&self, segment: &Arc<Segment>) -> bool {
        self.segments.get(&segment.span.start).is_some_and(|own| Arc::ptr_eq(own, segment))
    }

    fn bytes(&self) -> usize {
        self.segments.values().map(|segment| segment.bytes()).sum()
    }

    /// When its least recently scanned part was scanned. That is a column, or the whole table if it has none that is older.
    fn least_recent(&self) -> (Instant, Option<usize>) {
        let columns = self.columns.iter().map(|(slot, at)| (*at, Some(*slot)));
        columns.fold((self.scanned, None), Ord::min)
    }

    fn overlapping<'t>(&'t self, span: &'t Span) -> impl Iterator<Item = &'t Arc<Segment>> {
        let before = self.segments.range(..&span.start).next_back();
        let from =
            before.filter(|(_, own)| own.span.overlaps(span)).map_or(&span.start, |own| own.0);
        self.segments.range(from..).map(|(_, own)| own).take_while(|own| own.span.overlaps(span))
    }
}
