//! Closed timestamps: any replica answers reads of the recent past (protocol.md, rule 18).
//!
//! ```text
//! leader     T drawn ─▶ max_ts = T ─▶ below every commit that is still possible ─▶ entries applied: i
//!                                                        │
//!                          { range, generation, i, closed }
//!                                                        ▼
//! replica    keeps it until entry i is applied here, then serves reads at or below it
//! ```
//!
//! Why nothing appears there later: what is evaluated after `max_ts` was raised commits above it; what
//! was evaluated before is in flight, an intent, or among the first i entries. A later leader begins
//! above a timestamp that it draws itself, and T was drawn before.
//!
//! A replica reads versions only: an intent that it holds is of somebody who commits above.
//!
//! After a restart a replica serves what it did a moment before (`closing_disk.rs`).
//!
//! A range at rest is closed along with all others of its leader's node (`replica/rest.rs`): its leader has stopped
//! evaluating, and goes on above whatever may have been closed meanwhile.

use super::Reader;
use super::scan::fill_page;
use crate::context::checks::{check_threshold, holds_lease};
use crate::group::Group;
use crate::node_state::NodeState;
use crate::request::{
    ChangesRequest, RangeError, RangeRequest, RangeResponse, ScanRequest, check_keys, check_span,
};
use crate::state::closed::Closing;
use crate::state::gate::Admission;
use crate::state::hidden::{Hidden, View};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, KvError, KvResult, LogSequenceNumber, Timestamp, TxnId};
use replication::Leadership;
use std::cell::RefCell;
use std::collections::HashMap;
use storage::hidden::{Fate, Fates, Mark};
use storage::mvcc::{PointReader, Version};
use storage::{Cf, EngineReader, keyspace};

impl Reader<'_> {
    /// Closes the range at `drawn`, a timestamp of the oracle, or below what is still undecided. `None`:
    /// this node does not lead for certain.
    pub(crate) async fn close(&self, drawn: Timestamp) -> Result<Option<Closing>, RangeError> {
        if !matches!(self.group.leadership(), Leadership::Serving { .. }) {
            return Ok(None);
        }
        let admission = self.admit().await?;
        let generation = admission.descriptor.generation;
        let at = {
            let mut state = self.gate.state.lock();
            if !state.serves(&admission) {
                return Ok(None);
            }
            state.raise(drawn);
            let in_flight = state.flights.lowest();
            let prepared = state.lowest_prepared();
            let undecided = state.intents.lowest_in(&admission.descriptor.span);
            let possible = [in_flight, prepared, undecided].into_iter().flatten().min();
            let at = match possible.filter(|_| !is_planted(PlantedBug::ClosesOverFlights)) {
                Some(lowest) => drawn.min(lowest.prev()),
                None => drawn,
            };
            assert!(
                at <= state.max_ts || is_planted(PlantedBug::ReadsRaiseNothing),
                "rule 18: {at} would be closed, and commits may follow right above {}",
                state.max_ts
            );
            at
        };
        // Read after: what was neither in flight nor an intent any more is among these.
        let index = self.group.applied_index();
        let leads = holds_lease(&**self.group, &admission);
        Ok(leads.then_some(Closing { range: self.group.range(), generation, index, at }))
    }

    /// Stops evaluating in `term`, as before a hand-over, if nothing is undecided. Answers the last entry applied.
    pub(crate) fn shut(&self, term: u64) -> Option<LogSequenceNumber> {
        let descriptor = self.group.descriptor();
        let mut state = self.gate.state.lock();
        let is_idle = state.serves(&Admission { term, descriptor: descriptor.clone() })
            && state.flights.is_empty()
            && state.lowest_prepared().is_none()
            && self.gate.pipeline.is_empty()
            && state.intents.is_empty_in(&descriptor.span);
        if !is_idle {
            return None;
        }
        state.shut();
        // Read after: what was in flight is among these.
        Some(self.group.applied_index())
    }

    pub(crate) fn read_closed(&self, request: &RangeRequest) -> Result<RangeResponse, RangeError> {
        let (RangeRequest::Get { at, .. }
        | RangeRequest::Scan(ScanRequest { at, .. })
        | RangeRequest::Changes(ChangesRequest { at, .. })) = request
        else {
            return Err(KvError::Internal("not a read at a timestamp".into()).into());
        };
        let at = *at;
        let range = self.group.range();
        let contents = self.group.contents();
        let descriptor = self.group.descriptor();
        let upto = self.node.gates.closed(&**self.group);
        if contents.is_none() || at > upto {
            return Err(RangeError::NotClosed { range, upto });
        }
        let records = Records::new(self.engine(), &descriptor.span.start);
        let response = match request {
            RangeRequest::Get { keys, at } => {
                check_keys(&descriptor, keys.iter())?;
                let mut reader =
                    PointReader::new(self.engine(), keys.len()).cached().with(Some(&records));
                let versions = reader.at_each(keys, *at)?.into_iter();
                RangeResponse::Values(versions.map(|version| version?.value).collect())
            }
            RangeRequest::Scan(scan) => {
                scan.spans.iter().try_for_each(|span| check_span(&descriptor, span))?;
                RangeResponse::Page(fill_page(self.node, scan.into(), &[], Some(&records))?.0)
            }
            RangeRequest::Changes(changes) => {
                check_span(&descriptor, &changes.span)?;
                let view = View::stored(self.engine(), &descriptor.span.start)?;
                self.list_changes(changes, &descriptor, self.group.current_term(), &view)?
            }
            _ => unreachable!("refused above"),
        };
        records.check()?;
        self.refuse_old(at)?;
        // A snapshot that was installed meanwhile, or a split, may have taken rows away.
        let generation = self.group.descriptor().generation;
        match self.group.contents() == contents && generation == descriptor.generation {
            true => Ok(response),
            false => Err(RangeError::NotClosed { range, upto: Timestamp::ZERO }),
        }
    }
}

/// The version of `key` as of the newest timestamp that is closed here, and that timestamp. `None`:
/// that is below `after`, or something unusual.
pub(crate) fn try_get_closed(
    node: &NodeState,
    group: &dyn Group,
    key: &Key,
    after: Timestamp,
) -> Option<(Timestamp, Option<Version>)> {
    let closed =
        || Some(node.gates.closed(group)).filter(|at| *at != Timestamp::ZERO && *at >= after);
    read_replica(node, group, key, closed)
}

/// The newest version of `key` that this replica has applied. The leader may have a newer one.
pub(crate) fn try_get_applied(
    node: &NodeState,
    group: &dyn Group,
    key: &Key,
) -> Option<Option<Version>> {
    read_replica(node, group, key, || Some(Timestamp::MAX)).map(|(_, version)| version)
}

fn read_replica(
    node: &NodeState,
    group: &dyn Group,
    key: &Key,
    timestamp: impl FnOnce() -> Option<Timestamp>,
) -> Option<(Timestamp, Option<Version>)> {
    let contents = group.contents()?;
    // In this order: a merge lowers what is closed before it widens the span.
    let descriptor = group.descriptor();
    let at = timestamp().filter(|_| descriptor.span.contains(key))?;
    let records = Records::new(&*node.engine, &descriptor.span.start);
    let version = PointReader::new(&*node.engine, 1).with(Some(&records)).at(key, at).ok()?;
    records.check().ok()?;
    let kept = check_threshold(&*node.engine, at).is_ok();
    let same = group.contents() == Some(contents)
        && group.descriptor().generation == descriptor.generation;
    (kept && same).then_some((at, version))
}

/// What became of transactions that write ahead of their commit, as this replica has it on disk. One that
/// is open here commits above everything that is closed.
struct Records<'a> {
    reader: &'a dyn EngineReader,
    /// Of the records (hidden.rs).
    beside: Key,
    known: RefCell<HashMap<TxnId, Option<Timestamp>>>,
    failed: RefCell<Option<KvError>>,
}

impl<'a> Records<'a> {
    fn new(reader: &'a dyn EngineReader, start: &Key) -> Self {
        let (known, failed) = (RefCell::default(), RefCell::default());
        Self { reader, beside: start.next(), known, failed }
    }

    fn read(&self, txn: TxnId) -> KvResult<Option<Timestamp>> {
        let key = keyspace::txn_key(self.beside.as_ref(), txn);
        let Some(stored) = self.reader.get(Cf::Txn, &key)? else { return Ok(None) };
        match Hidden::decode(&stored) {
            Some(Hidden::Committed(at)) => Ok(Some(at)),
            Some(_) => Ok(None),
            None => Err(KvError::Corruption(format!("unknown record of {txn}"))),
        }
    }

    /// Whether all that was asked for could be read.
    fn check(&self) -> KvResult<()> {
        self.failed.borrow_mut().take().map_or(Ok(()), Err)
    }
}

impl Fates for Records<'_> {
    fn of(&self, mark: &Mark) -> Fate {
        self.committed(mark.start).map_or(Fate::Unseen, Fate::Committed)
    }

    fn committed(&self, start: TxnId) -> Option<Timestamp> {
        if let Some(known) = self.known.borrow().get(&start) {
            return *known;
        }
        let committed = self.read(start).unwrap_or_else(|error| {
            self.failed.borrow_mut().get_or_insert(error);
            None
        });
        self.known.borrow_mut().insert(start, committed);
        committed
    }
}
