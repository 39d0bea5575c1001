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

use crate::state::hidden::Hidden;
use crate::{
    Admission, Evaluator, Group, Place, RangeError, RangeRequest, RangeResponse, ScanRequest,
    check_keys, check_span,
};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{
    Generation, Key, KvError, KvResult, LogSequenceNumber, RangeId, Timestamp, TxnId,
};
use replication::Leadership;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use storage::hidden::{Fate, Fates, Mark};
use storage::mvcc::{PointReader, Version};
use storage::{Cf, EngineReader, keyspace};

/// What a leader says: with entry `index` applied, a replica has every commit at or below `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closing {
    pub range: RangeId,
    pub generation: Generation,
    pub index: LogSequenceNumber,
    pub at: Timestamp,
}

/// Closings that wait for their entries at once: a replica that lags more learns later ones instead.
const PENDING_MAX: usize = 64;

/// What this replica serves, and will when it has applied more.
#[derive(Clone, Debug, Default)]
pub(crate) struct Closed {
    upto: Timestamp,
    /// Ascending.
    pending: VecDeque<Closing>,
    /// What was closed before this entry may be about fewer keys than the range has now.
    since: LogSequenceNumber,
}

impl Closed {
    /// With what was closed in this node's last life.
    pub fn new(recalled: Option<Closing>) -> Self {
        Self { upto: Timestamp::ZERO, pending: recalled.into_iter().collect(), ..Self::default() }
    }

    fn note(&mut self, closing: Closing) {
        if closing.at <= self.promised() || closing.index < self.since {
            return;
        }
        if self.pending.len() == PENDING_MAX {
            self.pending.pop_back();
        }
        self.pending.push_back(closing);
    }

    /// What will be served without another word of the leader.
    fn promised(&self) -> Timestamp {
        self.pending.back().map_or(self.upto, |last| last.at.max(self.upto))
    }

    /// It was closed at rest.
    pub fn raise(&mut self, upto: Timestamp) {
        self.upto = self.upto.max(upto);
    }

    /// The same, of the keys that the range had at entry `index`.
    pub fn raise_as_of(&mut self, index: LogSequenceNumber, upto: Timestamp) {
        if index >= self.since {
            self.raise(upto);
        }
    }

    /// Forgets the closings from before entry `index`, with which the range may gain keys. `upto` replaces what is served.
    pub fn reset(&mut self, index: LogSequenceNumber, upto: Option<Timestamp>) {
        self.pending.retain(|closing| closing.index >= index);
        (self.since, self.upto) = (index, upto.unwrap_or(self.upto));
    }

    /// What is served once every entry before `generation` is applied.
    pub fn upto_generation(&self, generation: Generation) -> Timestamp {
        self.before(generation).upto
    }

    fn upto(&mut self, applied: LogSequenceNumber) -> Timestamp {
        while let Some(next) = self.pending.pop_front_if(|next| next.index <= applied) {
            self.raise(next.at);
        }
        self.upto
    }

    /// What holds for the whole span that the range had until `generation` began. To be asked while the
    /// split is being applied: everything before it is.
    pub fn before(&self, generation: Generation) -> Self {
        let older = self.pending.iter().filter(|closing| closing.generation < generation);
        let upto = older.map(|closing| closing.at).fold(self.upto, Timestamp::max);
        Self { upto, ..Self::default() }
    }
}

impl Place<'_> {
    /// Closes the range at `drawn`, a timestamp of the oracle, or below what is still undecided. `None`:
    /// this node does not lead for certain.
    async fn close(&self, drawn: Timestamp) -> Result<Option<Closing>, RangeError> {
        if !matches!(self.group.leadership(), Leadership::Serving { .. }) {
            return Ok(None);
        }
        let admission = self.admit().await?;
        let leadership = Leadership::Serving { term: admission.term };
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
            match possible.filter(|_| !is_planted(PlantedBug::ClosesOverFlights)) {
                Some(lowest) => drawn.min(lowest.prev()),
                None => drawn,
            }
        };
        // Read after: what was neither in flight nor an intent any more is among these.
        let index = self.group.applied_index();
        let leads = self.group.leadership() == leadership
            && self.group.descriptor().generation == generation;
        Ok(leads.then_some(Closing { range: self.group.range(), generation, index, at }))
    }

    /// Stops evaluating in `term`, as before a hand-over, if nothing is undecided. Answers the last entry applied.
    fn shut(&self, term: u64) -> Option<LogSequenceNumber> {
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

    fn read_closed(&self, request: &RangeRequest) -> Result<RangeResponse, RangeError> {
        let (RangeRequest::Get { at, .. } | RangeRequest::Scan(ScanRequest { at, .. })) = request
        else {
            return Err(KvError::Internal("not a read at a timestamp".into()).into());
        };
        let at = *at;
        let range = self.group.range();
        let contents = self.group.contents();
        let descriptor = self.group.descriptor();
        let upto = self.evaluator.closed(&**self.group);
        if contents.is_none() || at > upto {
            return Err(RangeError::NotClosed { range, upto });
        }
        let records = Records::new(self.engine(), &descriptor.span.start);
        let response = match request {
            RangeRequest::Get { keys, at } => {
                check_keys(&descriptor, keys.iter())?;
                let mut reader =
                    PointReader::new(self.engine(), keys.len()).cached().with(Some(&records));
                let mut values = Vec::with_capacity(keys.len());
                for key in keys {
                    values.push(reader.at(key, *at)?.and_then(|version| version.value));
                }
                RangeResponse::Values(values)
            }
            RangeRequest::Scan(scan) => {
                scan.spans.iter().try_for_each(|span| check_span(&descriptor, span))?;
                RangeResponse::Page(self.fill_page(scan, &[], Some(&records))?.0)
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

impl Evaluator {
    /// Closes the range at `drawn`, or below; `None` where it is not led for certain. What is closed
    /// counts here from now on, and elsewhere once it is told there.
    ///
    /// # Errors
    /// The oracle or the disk failed.
    pub async fn close(
        self: &Arc<Self>,
        group: &Arc<dyn Group>,
        drawn: Timestamp,
    ) -> Result<Option<Closing>, RangeError> {
        let gate = self.gate(group.range());
        let closing = Place::new(self, group, &gate).close(drawn).await?;
        if let Some(closing) = closing {
            gate.closed.lock().note(closing);
        }
        Ok(closing)
    }

    /// What was decided already, and holds closing back, is written now.
    pub fn hurry(&self, range: RangeId) {
        self.gate(range).pipeline.hurry.call();
    }

    /// Stops evaluating a range that is led here in `term`, until the next request. Answers its last entry; `None`:
    /// something is undecided, or was never evaluated.
    pub fn shut(self: &Arc<Self>, group: &Arc<dyn Group>, term: u64) -> Option<LogSequenceNumber> {
        let gate = self.gate(group.range());
        Place::new(self, group, &gate).shut(term)
    }

    /// A leader has said so, of a range with a replica here.
    pub fn note_closing(&self, closing: Closing) {
        self.gate(closing.range).closed.lock().note(closing);
    }

    /// Up to where this replica answers reads by itself; zero: not at all.
    pub fn closed(&self, group: &dyn Group) -> Timestamp {
        let applied = match is_planted(PlantedBug::ServesBeforeApplied) {
            false => group.applied_index(),
            true => LogSequenceNumber(u64::MAX),
        };
        let at_rest = group.closed_at_rest();
        let gate = self.gate(group.range());
        let mut closed = gate.closed.lock();
        closed.raise_as_of(applied, at_rest.unwrap_or_default());
        closed.upto(applied)
    }

    /// Writes down up to where `groups`, all that are here, answer by themselves: the node's next life
    /// begins with that. Waits for the disk.
    ///
    /// # Errors
    /// Of the disk.
    pub fn save_closed<'g>(&self, groups: impl Iterator<Item = &'g dyn Group>) -> KvResult<()> {
        self.closings.save(groups.filter_map(|group| {
            let at = self.closed(group);
            // Read after: what that depends on is among these.
            let index = group.applied_index();
            let (range, generation) = (group.range(), group.descriptor().generation);
            (at > Timestamp::ZERO).then_some(Closing { range, generation, index, at })
        }))
    }

    /// What is closed at or below may be known from this node's last life alone.
    pub fn closed_before_start(&self) -> Timestamp {
        self.closings.newest_recalled()
    }

    /// Up to where it will, without another word of the leader.
    pub fn promised(&self, range: RangeId) -> Timestamp {
        self.gate(range).closed.lock().promised()
    }

    /// Answers `Get` or `Scan` from this replica, whoever leads.
    ///
    /// # Errors
    /// `NotClosed` if it cannot; `WrongRange`; of the disk.
    pub fn read_closed(
        self: &Arc<Self>,
        group: &Arc<dyn Group>,
        request: &RangeRequest,
    ) -> Result<RangeResponse, RangeError> {
        let gate = self.gate(group.range());
        match Place::new(self, group, &gate).read_closed(request) {
            Err(RangeError::Kv(KvError::Corruption(_))) if self.engine.is_damaged() => {
                Err(RangeError::NotClosed { range: group.range(), upto: Timestamp::ZERO })
            }
            answer => answer,
        }
    }

    /// The version of `key` as of the newest timestamp that is closed here, and that timestamp. `None`:
    /// that is below `after`, or something unusual.
    pub fn try_get_closed(
        &self,
        group: &dyn Group,
        key: &Key,
        after: Timestamp,
    ) -> Option<(Timestamp, Option<Version>)> {
        let contents = group.contents()?;
        // In this order: a merge lowers what is closed before it widens the span.
        let descriptor = group.descriptor();
        let at = self.closed(group);
        if at == Timestamp::ZERO || at < after || !descriptor.span.contains(key) {
            return None;
        }
        let records = Records::new(&*self.engine, &descriptor.span.start);
        let version = PointReader::new(&*self.engine, 1).with(Some(&records)).at(key, at).ok()?;
        records.check().ok()?;
        let kept = at >= self.engine.garbage().threshold();
        let same = group.contents() == Some(contents)
            && group.descriptor().generation == descriptor.generation;
        (kept && same).then_some((at, version))
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn closing(generation: u64, index: u64, at: u64) -> Closing {
        let (range, generation) = (RangeId(7), Generation(generation));
        Closing { range, generation, index: LogSequenceNumber(index), at: Timestamp(at) }
    }

    #[test]
    fn a_closing_counts_once_its_entry_is_applied() {
        let mut closed = Closed::default();
        for (index, at) in [(5, 100), (5, 90), (9, 200), (12, 300)] {
            closed.note(closing(1, index, at));
        }
        assert_eq!(closed.promised(), Timestamp(300));
        assert_eq!(closed.upto(LogSequenceNumber(4)), Timestamp(0));
        assert_eq!(closed.upto(LogSequenceNumber(11)), Timestamp(200));
        assert_eq!(closed.upto(LogSequenceNumber(11)), Timestamp(200));
        assert_eq!(closed.upto(LogSequenceNumber(12)), Timestamp(300));
    }

    #[test]
    fn what_was_closed_at_rest_stays_closed() {
        let mut closed = Closed::default();
        closed.note(closing(1, 5, 100));
        closed.raise(Timestamp(500));
        assert_eq!(
            (closed.promised(), closed.upto(LogSequenceNumber(5))),
            (Timestamp(500), Timestamp(500))
        );
        closed.note(closing(1, 6, 400));
        closed.note(closing(1, 6, 600));
        assert_eq!(
            (closed.upto(LogSequenceNumber(5)), closed.upto(LogSequenceNumber(6))),
            (Timestamp(500), Timestamp(600))
        );
    }

    #[test]
    fn closings_from_before_a_merge_do_not_count_after_it() {
        let mut closed = Closed::default();
        closed.note(closing(1, 5, 300));
        closed.reset(LogSequenceNumber(6), Some(Timestamp(100)));
        closed.note(closing(1, 5, 400));
        closed.raise_as_of(LogSequenceNumber(5), Timestamp(500));
        assert_eq!(closed.upto(LogSequenceNumber(6)), Timestamp(100));
        closed.note(closing(3, 6, 200));
        assert_eq!(closed.upto(LogSequenceNumber(6)), Timestamp(200));
    }

    /// Of the left half's closings, those from before the split hold on the right, too.
    #[test]
    fn a_right_half_inherits_what_was_closed_before_the_split() {
        let mut closed = Closed::default();
        for (generation, index, at) in [(1, 5, 100), (1, 9, 200), (2, 11, 300)] {
            closed.note(closing(generation, index, at));
        }
        assert_eq!(closed.upto(LogSequenceNumber(6)), Timestamp(100));
        assert_eq!(closed.before(Generation(2)).upto(LogSequenceNumber(0)), Timestamp(200));
    }
}
