//! Garbage collection's marks: who holds them back, how they move, how they reach every node.
//!
//! ```text
//! every node, every 2 s               leader of the system range
//!   Report { node, oldest } ────────▶ remembers it in memory, with its own monotonic time
//!   ◀──────────────────── marks       applied state of the system range
//! its collector, now and then
//!   FindIntents { before } ─────────▶ at every range: leftovers of transactions older than `before`
//!   MoveMarks { wanted } ───────────▶ min(wanted, every report that is not too old) ─▶ Raft
//! ```
//!
//! A node promises by its report to read nothing below `oldest`, unless it says so first; the promise
//! rises and never falls, so a report that comes while the threshold moves takes nothing back. A node
//! that is silent for too long protects nothing any more: its reads below the threshold are refused
//! ("snapshot too old"), here as everywhere. A new leader knows no reports, and moves nothing until
//! everybody has had the time to send one.
//!
//! The marks are stored in the txn family under `/system/gc`, transaction 0, in the bytes of
//! `storage::gc::Marks`. A node raises its own engine's marks when it hears of them; what a node reads
//! and drops by are these, so it does not matter that nodes hear at different times.

use super::Maintainer;
use crate::request::{RangeError, RangeResponse};
use crate::state::intents::refuse;
use core_domain::{Key, NodeId, Timestamp, TxnId};
use parking_lot::Mutex;
use replication::{Applied, Command, EngineOp};
use std::collections::HashMap;
use std::time::Duration;
use storage::{Cf, Marks, keyspace};

/// What nodes said in one term of the system range's leader.
#[derive(Default)]
pub(crate) struct Reports {
    term: u64,
    by_node: HashMap<NodeId, Report>,
}

struct Report {
    oldest: Timestamp,
    /// Status records do not expire from here on.
    writer: Timestamp,
    /// In monotonic time.
    at: Duration,
}

impl Reports {
    fn note(&mut self, term: u64, node: NodeId, report: Report) {
        if self.term != term {
            *self = Self { term, by_node: HashMap::new() };
        }
        self.by_node.insert(node, report);
    }

    /// The oldest snapshot and the oldest writer of all nodes that were heard of since `since`; `None` if none was.
    fn oldest(&mut self, term: u64, since: Duration) -> Option<(Timestamp, Timestamp)> {
        if self.term != term {
            return None;
        }
        self.by_node.retain(|node, report| {
            let heard = report.at >= since;
            if !heard {
                tracing::warn!(%node, "a node has been silent for too long: garbage collection no longer waits for its snapshots");
            }
            heard
        });
        let oldest = self.by_node.values().map(|report| report.oldest).min();
        oldest.zip(self.by_node.values().map(|report| report.writer).min())
    }
}

fn marks_key() -> Vec<u8> {
    keyspace::txn_key(Key::system("gc").as_ref(), TxnId(0))
}

impl Maintainer<'_> {
    fn applied_marks(&self) -> Result<Marks, RangeError> {
        let stored = self.engine().get(Cf::Txn, &marks_key())?;
        Ok(stored.map(|stored| Marks::decode(&stored)).transpose()?.unwrap_or_default())
    }

    pub(crate) async fn report(
        &self,
        reports: &Mutex<Reports>,
        node: NodeId,
        oldest: Timestamp,
        writer: Timestamp,
    ) -> Result<RangeResponse, RangeError> {
        loop {
            let admission = self.admit().await?;
            let now = self.now();
            reports.lock().note(admission.term, node, Report { oldest, writer, at: now });
            let marks = self.applied_marks()?;
            if self.still(&admission).await? {
                return Ok(RangeResponse::Marks(marks));
            }
        }
    }

    /// Moves the marks towards `wanted`, as far as nobody holds them back. `silence_max`: for how
    /// long a node's last report counts.
    pub(crate) async fn move_marks(
        &self,
        reports: &Mutex<Reports>,
        wanted: Marks,
        silence_max: Duration,
    ) -> Result<RangeResponse, RangeError> {
        let admission = self.admit_effects().await?;
        let current = self.applied_marks()?;
        let led_for = self.now().saturating_sub(self.gate.state.lock().since);
        if led_for < silence_max {
            return Ok(RangeResponse::Marks(current));
        }
        let since = self.now() - silence_max;
        let Some((oldest, writer)) = reports.lock().oldest(admission.term, since) else {
            return Ok(RangeResponse::Marks(current));
        };
        let threshold = wanted.threshold.min(oldest);
        let moved =
            current.max(Marks { threshold, records: wanted.records.min(threshold).min(writer) });
        assert!(
            (current.threshold..=oldest.max(current.threshold)).contains(&moved.threshold),
            "rule 16: {current:?} would move to {moved:?}, and a node reads at {oldest}"
        );
        if moved == current {
            return Ok(RangeResponse::Marks(current));
        }
        let op = EngineOp::put(Cf::Txn, marks_key(), moved.encode());
        let generation = admission.descriptor.generation;
        let command = Command::write(self.group.range(), generation, admission.term, vec![op]);
        match self.group.propose(command).await? {
            Applied::Ok => Ok(RangeResponse::Marks(moved)),
            // The next round tries again.
            Applied::StaleGeneration { .. } => Ok(RangeResponse::Marks(current)),
            Applied::StaleTerm => Err(self.not_leader()),
        }
    }

    /// Whether nothing is left here of transactions that began before `before`; else what.
    pub(crate) async fn find_intents(
        &self,
        before: Timestamp,
    ) -> Result<RangeResponse, RangeError> {
        // At rest there are none: all that was committed up to there is versions.
        if self.group.leadership().term().is_some()
            && self.group.closed_at_rest().is_some_and(|closed| closed >= before)
        {
            return Ok(RangeResponse::Done);
        }
        loop {
            let admission = self.admit().await?;
            let (flight, found) = {
                let mut state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                // What such a transaction leaves here from now on is committed above `before`: its
                // record stays until the next search.
                state.raise(before);
                let flight = state.flights.of_before(before).cloned();
                let span = &admission.descriptor.span;
                let mut found = state.prepared_before(before, &span.start);
                found.extend(state.fences.undecided_before(before, &span.start));
                found.extend(state.intents.before(span, before));
                (flight, found)
            };
            if let Some(flight) = flight {
                self.landed(&flight).await?;
                continue;
            }
            if self.still(&admission).await? {
                return refuse(found).map(|()| RangeResponse::Done);
            }
        }
    }
}
