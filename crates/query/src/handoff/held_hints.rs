//! What a node knows of the hints on its disk: which are merged, which other nodes have them, and which ones statements read.
//!
//! ```text
//! counters of one origin   1 ...... 40 ............. 70 .............. 900
//!                          │ settled │ drained at 17, 23 │ waiting         │
//!                            deleted   shown to snapshots  shown to all
//!                            soon      below those times
//! ```
//!
//! An origin's hints are drained in order, so each of these states is a few runs of counters, however long the backlog is.
//!
//! What it does not do: talk to the disk (`store.rs`) or to other nodes (`log.rs`).

use core_domain::token::Dot;
use core_domain::{DotSet, Hint, NodeId, Origin, Span, TableId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use transactions::HintSummary;

/// A node that was silent for so long has its hints brought in by others.
const GRACE: Duration = Duration::from_secs(10);
/// Dots of each origin in one question to another node.
pub(super) const COMPARED_DOTS_MAX: usize = 512;

/// What a node knows of hints that wait at another one.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Known {
    lacked: HashSet<Dot>,
    /// In their tables since then.
    drained: Vec<(Dot, Timestamp)>,
}

/// The hints that a node should drain.
pub(super) struct Due {
    /// Those that may be due. [`Self::admits`] decides.
    pub candidates: DotSet,
    silent: DotSet,
    /// When the last hint was written that this node is responsible for.
    last_ms: Option<u64>,
}

impl Due {
    /// A node's own hints may have to come after those of other nodes, so it drains the earlier ones of those too.
    pub fn admits(&self, hint: &Hint) -> bool {
        Some(hint.written_ms) <= self.last_ms || self.silent.contains(hint.dot)
    }
}

#[derive(Default)]
pub(super) struct HeldHints {
    /// As it is on the disk.
    summary: HintSummary,
    /// How often the database had been replaced when the overlay was last known to be complete.
    pub replacements: u64,
    /// The last hint that this process has written.
    pub last_own: Option<Dot>,
    /// The waiting hints that were lost with a damaged database, and the number of those that were not reported yet.
    pub lost: DotSet,
    pub unreported_losses: u64,
    /// Of the latest hint.
    pub clock_ms: u64,
    /// What was forgotten is in its tables since then: snapshots of these must not be older.
    pub forgotten: BTreeMap<TableId, Timestamp>,
    /// The hints up to each counter are in their tables since that time. Both ascend, and no list is empty. There is one entry
    /// for each merge transaction whose hints are not settled.
    drained: BTreeMap<Origin, VecDeque<(u64, Timestamp)>>,
    /// The hints that each running statement, kept snapshot and cursor sees.
    readers: Vec<Weak<DotSet>>,
    /// Since when each origin has had waiting hints here.
    since: BTreeMap<Origin, Instant>,
    /// The waiting hints that each other node is known to have.
    copies: BTreeMap<NodeId, DotSet>,
    /// Their writer does not know them. It has drained them before a restart, or lost them with a part of its disk. Only the
    /// progress counter tells which, so this node drains them.
    disowned: DotSet,
    /// What was on the disk at the start, and when that was. It may be in its tables already.
    found: Option<(DotSet, Instant)>,
    /// What waited when the last round of comparisons began.
    last_round: DotSet,
    /// By now their writer has sent them to the other nodes, and the node that drained them has said so.
    overdue: DotSet,
}

impl HeldHints {
    /// Call it once, after the first [`set_summary`](Self::set_summary).
    pub fn note_start(&mut self) {
        self.found = Some((self.summary.held.clone(), Instant::now()));
        for (origin, stored) in self.summary.origins.clone() {
            if stored.settled > 0 {
                self.note_drained(Dot::new(origin, stored.settled), stored.settled_at);
            }
        }
    }

    pub fn summary(&self) -> &HintSummary {
        &self.summary
    }

    pub fn set_summary(&mut self, summary: HintSummary) {
        let waited = self.waiting();
        self.since.retain(|origin, _| waited.has_origin(*origin));
        for (origin, stored) in &summary.origins {
            self.since.entry(*origin).or_insert_with(Instant::now);
            self.clock_ms = self.clock_ms.max(stored.last_ms);
        }
        self.summary = summary;
    }

    /// When `dot` was drained, at the latest; also of a hint that never was here.
    pub fn drained_since(&self, dot: Dot) -> Option<Timestamp> {
        let marks = self.drained.get(&dot.origin())?;
        marks.get(marks.partition_point(|(counter, _)| *counter < dot.counter)).map(|(_, at)| *at)
    }

    /// Whether a copy of it would be of no use here.
    pub fn has_had(&self, dot: Dot) -> bool {
        self.summary.held.contains(dot) || self.drained_since(dot).is_some()
    }

    pub fn is_waiting(&self, dot: Dot) -> bool {
        self.summary.held.contains(dot) && self.drained_since(dot).is_none()
    }

    /// This also covers the earlier hints of its origin, whose notices may have been lost.
    pub fn note_drained(&mut self, dot: Dot, at: Timestamp) {
        let marks = self.drained.entry(dot.origin()).or_default();
        if marks
            .get(marks.partition_point(|(counter, _)| *counter < dot.counter))
            .is_some_and(|(_, known)| *known <= at)
        {
            return;
        }
        let start = marks.partition_point(|(_, known)| *known < at);
        let end = marks.partition_point(|(counter, _)| *counter <= dot.counter);
        marks.drain(start..end);
        marks.insert(start, (dot.counter, at));
        self.trim(dot.origin());
    }

    /// Drops the times that no snapshot will be compared with. The last one stays, to refuse late copies.
    pub fn trim(&mut self, origin: Origin) {
        let first = self.summary.held.next_after(Dot::new(origin, self.settled(origin)));
        let first = first.map_or(u64::MAX, |dot| dot.counter);
        if let Some(marks) = self.drained.get_mut(&origin) {
            let unneeded = marks.partition_point(|(counter, _)| *counter < first);
            let unneeded = unneeded.min(marks.len() - 1);
            marks.drain(..unneeded);
        }
    }

    pub fn waiting(&self) -> DotSet {
        self.lacked_at(Timestamp::MAX)
    }

    /// The hints that some snapshot may lack.
    pub fn unsettled(&self) -> DotSet {
        self.held_beyond(|origin| self.settled(origin))
    }

    /// The hints that a snapshot at `at` lacks, or `None`. Their versions stay on the disk while the result is alive.
    pub fn pin_lacked(&mut self, at: Timestamp) -> Option<Arc<DotSet>> {
        let lacked = self.lacked_at(at);
        if lacked.is_empty() {
            return None;
        }
        if self.readers.len() == self.readers.capacity() {
            self.readers.retain(|reader| reader.strong_count() > 0);
        }
        let lacked = Arc::new(lacked);
        self.readers.push(Arc::downgrade(&lacked));
        Some(lacked)
    }

    /// The hints that each present reader sees.
    pub fn readers(&self) -> Vec<Arc<DotSet>> {
        self.readers.iter().filter_map(Weak::upgrade).collect()
    }

    /// The settled hints that no reader sees. No later reader will.
    pub fn deletable(&self) -> DotSet {
        let settled = self.summary.held.without(&self.unsettled());
        self.readers().iter().fold(settled, |rest, reader| rest.without(reader))
    }

    /// Snapshots of `spans` from here on have all that was forgotten. What is in no table has no hints.
    pub fn forgotten_in(&self, spans: &[Span]) -> Timestamp {
        let tables = spans.iter().filter_map(|span| span.start.table());
        tables.filter_map(|table| self.forgotten.get(&table).copied()).max().unwrap_or_default()
    }

    /// What the node `own` should drain. `heard` tells when it last heard from another node.
    pub fn due(&self, own: NodeId, heard: impl Fn(NodeId) -> Option<Instant>) -> Due {
        let waiting = self.waiting();
        let disowned = waiting.within(&self.disowned);
        let is_own = |origin: Origin| {
            (origin.0 == own && waiting.has_origin(origin)) || disowned.has_origin(origin)
        };
        let origins = self.summary.origins.iter().filter(|(origin, _)| is_own(**origin));
        let last_ms = origins.map(|(_, stored)| stored.last_ms).max();
        let silent = waiting.clone().of_origins(|origin| {
            let since = self.since.get(&origin).copied();
            since.max(heard(origin.0)).is_some_and(|since| since.elapsed() > GRACE)
        });
        let candidates = if last_ms.is_some() { waiting } else { silent.clone() };
        Due { candidates, silent, last_ms }
    }

    /// What waits here and is not known to be on `node`.
    pub fn missing(&self, node: NodeId) -> DotSet {
        let foreign = self.waiting().of_origins(|(writer, _)| writer != node);
        match self.copies.get(&node) {
            Some(copies) => foreign.without(copies),
            None => foreign,
        }
    }

    /// Begins a round of comparisons. A hint is overdue once it has waited through a whole round.
    pub fn begin_round(&mut self) {
        let waiting = self.waiting();
        for known in self.copies.values_mut().chain([&mut self.disowned]) {
            *known = known.within(&waiting);
        }
        self.overdue = std::mem::replace(&mut self.last_round, waiting);
        self.found.take_if(|(_, started)| started.elapsed() > GRACE);
        if let Some((found, _)) = &self.found {
            self.overdue = self.overdue.without(found);
        }
    }

    /// The next page of what `node` should be asked about: its own hints, and those that it may lack.
    pub fn doubtful(&self, node: NodeId) -> Vec<Dot> {
        let its_own = self.waiting().of_origins(|(writer, _)| writer == node);
        let mut dots = its_own.first_of_each(COMPARED_DOTS_MAX);
        dots.extend(self.missing(node).within(&self.overdue).first_of_each(COMPARED_DOTS_MAX));
        dots
    }

    /// Of `dots`, which wait at another node.
    pub fn known(&self, dots: &[Dot]) -> Known {
        let mut known = Known::default();
        for dot in dots {
            if let Some(at) = self.drained_since(*dot) {
                known.drained.push((*dot, at));
            } else if !self.summary.held.contains(*dot) {
                known.lacked.insert(*dot);
            }
        }
        known
    }

    /// What `node` knows of `dots`.
    pub fn learn(&mut self, node: NodeId, dots: &[Dot], known: &Known) {
        for dot in dots {
            if !known.lacked.contains(dot) {
                self.copies.entry(node).or_default().insert(*dot);
            } else if dot.node == node {
                self.disowned.insert(*dot);
            }
        }
        for (dot, at) in &known.drained {
            self.note_drained(*dot, *at);
        }
    }

    fn settled(&self, origin: Origin) -> u64 {
        self.summary.origins.get(&origin).map_or(0, |stored| stored.settled)
    }

    pub fn lacked_at(&self, at: Timestamp) -> DotSet {
        self.held_beyond(|origin| {
            let merged = self.drained.get(&origin).and_then(|marks| {
                let last = marks.partition_point(|(_, drained)| *drained <= at).checked_sub(1)?;
                Some(marks[last].0)
            });
            merged.unwrap_or(0).max(self.settled(origin))
        })
    }

    fn held_beyond(&self, counter: impl Fn(Origin) -> u64) -> DotSet {
        let mut dots = self.summary.held.clone();
        for origin in self.summary.origins.keys() {
            dots.remove_through(Dot::new(*origin, counter(*origin)));
        }
        dots
    }
}
