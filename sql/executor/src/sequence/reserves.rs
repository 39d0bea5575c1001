//! Reserves: values that a node takes ahead of need and keeps on its disk, for provisional writes while it is cut off.
//!
//! ```text
//! sequence ── top-up, a transaction ─▶ reserve on disk ── claim, one sync ─▶ block in memory ─▶ nextval
//!          ── fetch, while a leader answers ───────────────────────────────▶
//!
//! this node's disk                              CBOR of Stored
//! /system/sequence_reserves/<node, 20 digits>   CBOR of the node's count of reports
//! ```
//!
//! A value has left the disk before it is given out, so a crash loses the rest of one block and repeats nothing. After a claim, the
//! node raises its count of reports as soon as it is connected: first on its disk, then in the system range. A disk whose count is
//! the lower one is an old copy, and loses its reserves.
//!
//! A reset voids a reserve, and the next round of [`Sequences::keep_reserves`] replaces it. A node that is cut off goes on with
//! the old one, whose values the sequence skips ([`resets`]).
//!
//! An edge node claims from its reserve first, and fetches a block only when that is used up.

use super::resets::{self, Record, Resets};
use super::{BLOCK, Origin, PROVISIONAL_WAIT_MAX, Sequences, Taken, lock_briefly};
use catalog::sequence_reserves::{self, Demand, Wanted};
use catalog::{Catalog, Oid, SequenceDescriptor};
use core_domain::edge::Edge;
use core_domain::kv::Run;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, KvResult, KvStore, NodeId, Timestamp, record};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sql_base::latch::Latch;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use system_tables::ReserveInfo;

/// How long a provisional write waits for a new block before it uses the reserve.
const FETCH_WAIT_MAX: Duration = Duration::from_millis(500);
/// One claim takes one of so many parts of the reserve's size, within the next two limits. A restart loses its rest.
const CLAIM_PARTS: u64 = 256;
const CLAIM_MIN: u64 = 4;
const CLAIM_MAX: u64 = 4096;

/// What one round of [`Sequences::keep_reserves`] works from.
pub struct Round<'a> {
    pub node: NodeId,
    /// How many nodes share the values that are left.
    pub nodes: u64,
    /// A leader has confirmed it during this round.
    pub catalog: &'a Catalog,
    pub wanted: &'a Wanted,
}

pub(super) struct Reserves {
    state: Mutex<State>,
    /// Held from a change of the stored state until that is on the disk.
    changing: Latch,
    /// A fetch has failed, and no round has reached a leader since.
    is_cut_off: AtomicBool,
}

#[derive(Default)]
struct State {
    stored: Stored,
    /// Sequences that may have been reset, and how often this node was told so. Their reserves wait for a check.
    suspended: BTreeMap<Oid, u64>,
    /// The schema epoch in which all reserves were last checked.
    checked_in: Option<Timestamp>,
    /// On an edge node: the version of the catalog under which a statement last tried to check each reserve.
    checked_under: BTreeMap<Oid, u64>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Stored {
    reports: u64,
    /// Values were claimed since `reports` last rose.
    has_claims: bool,
    reserves: BTreeMap<Oid, Reserve>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Reserve {
    /// Oldest first. None is empty.
    runs: VecDeque<Run>,
    /// What it held after the last top-up, and what its tables asked for then.
    size: u64,
    asked: u64,
    /// The sequence's increment and bounds, resets and series when the values were taken.
    shape: [i64; 3],
    resets: Resets,
    series: u64,
}

impl Sequences {
    /// Whether a round has work even if no reserve is wanted.
    pub fn has_reserves(&self) -> bool {
        let state = self.reserves.state.lock();
        !state.stored.reserves.is_empty() || self.reserves.is_cut_off()
    }

    /// Whether a round would check, fill or report something even if the schema epoch had not moved.
    pub fn needs_round(&self, wanted: &Wanted) -> bool {
        let state = self.reserves.state.lock();
        let is_filled = |(oid, demand): (&Oid, &Demand)| {
            state.stored.reserves.get(oid).is_some_and(|own| own.is_filled(*demand))
        };
        state.stored.has_claims || !state.suspended.is_empty() || !wanted.iter().all(is_filled)
    }

    /// Whether this is an edge node with a reserve of `sequence`. Its rounds check for resets, so that most statements need not.
    pub fn prefers_reserve(&self, sequence: &SequenceDescriptor) -> bool {
        self.kv.edge().is_some() && self.reserves.state.lock().usable(sequence).is_some()
    }

    /// Whether this is a connected edge node whose reserve of `sequence` may have been voided by the catalog of `version`.
    /// A restart gives the reserved values out again, and the next round may be seconds away.
    pub fn needs_reserve_check(&self, sequence: &SequenceDescriptor, version: u64) -> bool {
        self.kv.edge().is_some_and(Edge::is_connected) && {
            let state = self.reserves.state.lock();
            state.usable(sequence).is_some()
                && state.checked_under.get(&sequence.oid).is_none_or(|checked| *checked < version)
        }
    }

    /// Suspends the reserve and drops the block if the sequence was reset. Without a prompt answer, it leaves that to the next round.
    pub async fn check_reserve(&self, sequence: Oid, version: u64) {
        let read = tokio::time::timeout(PROVISIONAL_WAIT_MAX, resets::read(&*self.kv, sequence));
        if let Ok(Ok(resets)) = Box::pin(read).await {
            self.renew_block(sequence, resets, Timestamp::ZERO);
        }
        self.reserves.state.lock().checked_under.insert(sequence, version);
    }

    pub fn reserve_infos(&self, catalog: &Catalog) -> Vec<ReserveInfo> {
        let state = self.reserves.state.lock();
        let infos = state.stored.reserves.iter().filter_map(|(&sequence, reserve)| {
            let remaining = state.usable(catalog.sequence(sequence)?).map_or(0, Reserve::remaining);
            Some(ReserveInfo { sequence, remaining, size: reserve.size })
        });
        infos.collect()
    }

    /// Drops the reserves that are void, and fills those that are missing or less than half full.
    ///
    /// # Errors
    /// The system range is unavailable, or a disk is full.
    pub async fn keep_reserves(&self, round: &Round<'_>) -> SqlResult<()> {
        self.report(round.node).await?;
        self.drop_void_reserves(round).await?;
        self.reserves.is_cut_off.store(false, Ordering::Relaxed);
        if round.nodes < 2 {
            return Ok(());
        }
        for (&oid, &demand) in round.wanted {
            let Some(sequence) = round.catalog.sequence(oid) else { continue };
            match self.top_up(sequence, demand, round.nodes).await {
                // An open schema change holds this sequence, and must not hold up the others.
                Err(error) if error.sqlstate == sqlstate::LOCK_NOT_AVAILABLE => {}
                done => done?,
            }
        }
        Ok(())
    }

    /// The next value for a provisional write whose block is used up.
    ///
    /// # Errors
    /// 58030 if no leader answers and the reserve is used up too.
    pub(super) async fn next_or_reserved(
        &self,
        sequence: &Arc<SequenceDescriptor>,
    ) -> SqlResult<Option<Taken>> {
        let remaining = self.reserves.state.lock().usable(sequence).map(Reserve::remaining);
        let Some(remaining) = remaining else { return self.next_from_leader(sequence).await };
        if remaining > 0 && !self.reserves.is_cut_off() && self.kv.edge().is_none() {
            match tokio::time::timeout(FETCH_WAIT_MAX, self.next_from_leader(sequence)).await {
                Ok(fetched) if !fetched.as_ref().is_err_and(is_unavailable) => return fetched,
                _ => self.reserves.is_cut_off.store(true, Ordering::Relaxed),
            }
        }
        if let Some(taken) = self.claim(sequence).await? {
            return Ok(Some(taken));
        }
        // The leader may only have been slow.
        let fetched = self.next_from_leader(sequence).await;
        fetched.map_err(|error| if is_unavailable(&error) { used_up(sequence) } else { error })
    }

    /// Moves a block from the reserve into memory, and takes its first value. `None` if the reserve has no usable value.
    async fn claim(&self, sequence: &Arc<SequenceDescriptor>) -> SqlResult<Option<Taken>> {
        let _changing = self.reserves.changing.lock().await;
        if let Some(taken) = self.take_in(sequence, Timestamp::ZERO) {
            return Ok(Some(taken));
        }
        let claimed = self.reserves.state.lock().claim(sequence);
        let Some((values, resets)) = claimed else { return Ok(None) };
        if !is_planted(PlantedBug::ReservedValuesReturn) {
            self.save_reserves().await?;
        }
        // With this epoch, every statement but a provisional write checks the resets first.
        let origin = Origin { resets, epoch: Timestamp::ZERO };
        self.begin_block(sequence, values, origin, BLOCK).map(Some)
    }

    /// Compares this node's count of reports with the one in the system range, and raises both if it has claimed values.
    async fn report(&self, node: NodeId) -> SqlResult<()> {
        let key = Key::system(&format!("sequence_reserves/{:020}", node.0));
        let reading = records::begin_reading(&*self.kv).await?;
        let known = records::read_record::<u64>(&*reading, &key).await?.unwrap_or(0);
        drop(reading);

        let changing = self.reserves.changing.lock().await;
        let (before, lost, reports) = {
            let stored = &mut self.reserves.state.lock().stored;
            (stored.reports, stored.compare_reports(known), stored.reports)
        };
        if !lost.is_empty() {
            tracing::warn!(
                target: "sql::sequence",
                "dropped this node's reserves of sequences: its data directory is an old copy"
            );
            self.blocks.lock().retain(|oid, _| !lost.contains_key(oid));
        }
        if reports != before || reports != known {
            self.save_reserves().await?;
        }
        drop(changing);

        if reports != known {
            let txn = records::begin(&*self.kv).await?;
            records::lock_value(&*txn, &key).await?;
            records::put_record(&*txn, key, &reports)?;
            txn.commit().await?;
        }
        Ok(())
    }

    async fn drop_void_reserves(&self, round: &Round<'_>) -> SqlResult<()> {
        let epoch = self.kv.catalog_changed();
        let (reserves, suspended, is_checked) = {
            let state = self.reserves.state.lock();
            let is_checked = state.checked_in == Some(epoch);
            (state.stored.reserves.clone(), state.suspended.clone(), is_checked)
        };
        let mut void = Vec::new();
        for (&oid, reserve) in &reserves {
            let sequence = round.catalog.sequence(oid).filter(|_| round.wanted.contains_key(&oid));
            let is_valid = match sequence {
                Some(sequence) if reserve.shape == shape(sequence) => {
                    (is_checked && !suspended.contains_key(&oid))
                        || reserve.fits(sequence, resets::read_record(&*self.kv, oid).await?)
                }
                _ => false,
            };
            if !is_valid {
                void.push(oid);
            }
        }
        let _changing = self.reserves.changing.lock().await;
        for oid in &void {
            self.reserves.state.lock().stored.reserves.remove(oid);
            self.blocks.lock().remove(oid);
        }
        {
            let mut state = self.reserves.state.lock();
            // A message that came during the check waits for the next one.
            state.suspended.retain(|oid, count| suspended.get(oid) != Some(&*count));
            state.checked_in = Some(epoch);
            state.checked_under.retain(|oid, _| round.wanted.contains_key(oid));
        }
        if !void.is_empty() {
            self.save_reserves().await?;
        }
        Ok(())
    }

    async fn top_up(
        &self,
        sequence: &SequenceDescriptor,
        demand: Demand,
        nodes: u64,
    ) -> SqlResult<()> {
        let (oid, asked) = (sequence.oid, demand.asked);
        let held = match self.reserves.state.lock().stored.reserves.get(&oid) {
            Some(own) if own.is_filled(demand) => return Ok(()),
            own => own.map_or(0, Reserve::remaining),
        };
        let txn = records::begin(&*self.kv).await?;
        let locked = lock_briefly(&*txn, sequence).await?;
        let Some(state) = locked.state else { return Ok(()) };
        let (size, resets) =
            (sequence_reserves::size(sequence, state, demand, nodes), locked.resets);
        let mut taken = None;
        if size > held {
            let (run, state) = state.next_run(sequence, size - held)?;
            taken = Some((run, locked.reserve(state, sequence.increment > 0)?));
        }
        txn.commit().await?;

        let _changing = self.reserves.changing.lock().await;
        // An edge node with a reserve uses its block unchecked, and that may be from before a reset.
        self.renew_block(oid, resets, Timestamp::ZERO);
        {
            let reserves = &mut self.reserves.state.lock().stored.reserves;
            // A reset or a restore may have come since the check.
            let earlier = reserves.remove(&oid).filter(|own| {
                own.resets == resets && taken.is_none_or(|(_, series)| own.series == series)
            });
            let (mut runs, mut series) =
                earlier.map(|own| (own.runs, own.series)).unwrap_or_default();
            if let Some((run, new_series)) = taken {
                runs.push_back(run);
                series = new_series;
            }
            reserves
                .insert(oid, Reserve { runs, size, asked, shape: shape(sequence), resets, series });
        }
        Ok(self.save_reserves().await?)
    }

    /// The caller holds [`Reserves::changing`].
    async fn save_reserves(&self) -> KvResult<()> {
        let encoded = record::encode(&self.reserves.state.lock().stored);
        self.kv.save_reserves(encoded).await
    }
}

impl Reserves {
    /// A record that cannot be read counts as empty, which loses values and repeats none.
    pub fn load(kv: &dyn KvStore) -> Self {
        let read = || -> Result<Stored, String> {
            let Some(bytes) = kv.load_reserves().map_err(|error| error.to_string())? else {
                return Ok(Stored::default());
            };
            record::decode("the reserves of sequences", &bytes).map_err(|error| error.to_string())
        };
        let stored = read().unwrap_or_else(|error| {
            tracing::warn!(
                target: "sql::sequence",
                %error, "failed to read this node's reserves of sequences"
            );
            Stored::default()
        });
        Self {
            state: Mutex::new(State { stored, ..State::default() }),
            changing: Latch::default(),
            is_cut_off: AtomicBool::new(false),
        }
    }

    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Relaxed)
    }

    /// Keeps the reserve from use until the next check.
    pub fn suspend(&self, sequence: Oid) {
        let mut state = self.state.lock();
        if state.stored.reserves.contains_key(&sequence) {
            *state.suspended.entry(sequence).or_default() += 1;
        }
    }

    /// Suspends the reserve if it is from before these resets.
    pub fn note_resets(&self, sequence: Oid, resets: Resets) {
        let reserved_at = self.state.lock().stored.reserves.get(&sequence).map(|own| own.resets);
        if reserved_at.is_some_and(|then| then.all < resets.all) {
            self.suspend(sequence);
        }
    }
}

impl State {
    fn usable(&self, sequence: &SequenceDescriptor) -> Option<&Reserve> {
        let reserve = self.stored.reserves.get(&sequence.oid)?;
        let is_usable = reserve.size > 0
            && reserve.shape == shape(sequence)
            && !self.suspended.contains_key(&sequence.oid);
        is_usable.then_some(reserve)
    }

    fn claim(&mut self, sequence: &SequenceDescriptor) -> Option<(Run, Resets)> {
        self.usable(sequence)?;
        let reserve = self.stored.reserves.get_mut(&sequence.oid)?;
        let count = (reserve.size / CLAIM_PARTS).clamp(CLAIM_MIN, CLAIM_MAX);
        let values = reserve.runs.front_mut()?.take_front(count);
        reserve.runs.retain(|run| !run.is_empty());
        self.stored.has_claims = true;
        Some((values, reserve.resets))
    }
}

impl Stored {
    /// Takes note of the count in the system range. Returns the reserves that it has dropped, if this record is an old copy.
    fn compare_reports(&mut self, known: u64) -> BTreeMap<Oid, Reserve> {
        let lost =
            if known > self.reports { std::mem::take(&mut self.reserves) } else { BTreeMap::new() };
        self.reports = self.reports.max(known) + u64::from(std::mem::take(&mut self.has_claims));
        lost
    }
}

impl Reserve {
    fn remaining(&self) -> u64 {
        self.runs.iter().map(|run| run.count).sum()
    }

    fn is_filled(&self, demand: Demand) -> bool {
        self.asked == demand.asked && self.remaining() >= self.size.div_ceil(2)
    }

    /// Whether the system range still counts these values as given. A recovery or a restore may have forgotten them.
    fn fits(&self, sequence: &SequenceDescriptor, current: Record) -> bool {
        let is_counted = |last: i64| {
            current.reserved.is_some_and(|reserved| {
                reserved.series == self.series && (sequence.cycle || reserved.covers(last))
            })
        };
        current.resets() == self.resets
            && self.runs.back().and_then(Run::last).is_none_or(is_counted)
    }
}

fn shape(sequence: &SequenceDescriptor) -> [i64; 3] {
    [sequence.increment, sequence.min, sequence.max]
}

fn is_unavailable(error: &SqlError) -> bool {
    error.sqlstate == sqlstate::IO_ERROR
}

fn used_up(sequence: &SequenceDescriptor) -> SqlError {
    let message = format!("this node's reserve of sequence \"{}\" is used up", sequence.name);
    SqlError::new(sqlstate::IO_ERROR, message)
        .with_detail("The node gets more values when it reaches a majority of the cluster.")
        .with_hint("The table option sequence_reserve sets the size of the reserve.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::keys::SequenceState;

    fn sequence(increment: i64, min: i64, max: i64) -> SequenceDescriptor {
        SequenceDescriptor {
            oid: 20_000,
            database: 1,
            schema: 1,
            name: "s".to_owned(),
            owner: 10,
            type_oid: 20,
            start: if increment > 0 { min } else { max },
            increment,
            min,
            max,
            cache: 1,
            cycle: false,
            owned_by: None,
            storage: None,
        }
    }

    #[test]
    fn reserves_leave_half_of_a_sequence() {
        let size = |own: &SequenceDescriptor, asked, nodes| {
            let demand = Demand { asked, ..Demand::default() };
            sequence_reserves::size(own, SequenceState::initial(own), demand, nodes)
        };
        let small = sequence(1, 1, 32_767);
        assert_eq!(size(&small, 500, 3), 500);
        assert_eq!(size(&small, 1_000_000, 3), 5461);
        assert_eq!(size(&sequence(-1, i64::MIN, i64::MAX), 10_000_000, 3), 10_000_000);
        assert_eq!(size(&sequence(10_000, 1, 32_767), 500, 3), 0);
    }

    #[test]
    fn a_thousand_edge_nodes_and_their_refills_leave_most_of_an_integer_sequence() {
        let demand = Demand { wants_default: true, ..Demand::default() };
        let size = |own: &SequenceDescriptor, last_value| {
            let state = SequenceState { last_value, is_called: true };
            sequence_reserves::size(own, state, demand, 1000).cast_signed()
        };
        assert_eq!(size(&sequence(1, 1, i64::MAX), 1), 50_000_000);
        let own = sequence(1, 1, i64::from(i32::MAX));
        let taken = (0..5000).fold(1, |taken, _| taken + size(&own, taken));
        assert!(taken < own.max / 2 && size(&own, taken) > 100_000, "{taken}");
    }

    #[test]
    fn an_old_copy_of_the_disk_loses_its_reserves() {
        let own = sequence(1, 1, 1_000_000);
        let reserve = Reserve {
            runs: VecDeque::from([Run { first: 1, step: 1, count: 10 }]),
            size: 10,
            asked: 10,
            shape: shape(&own),
            resets: Resets::default(),
            series: 1,
        };
        let mut state = State::default();
        state.stored.reserves.insert(own.oid, reserve);
        let mut copy = state.stored.clone();

        assert_eq!(state.claim(&own).and_then(|(values, _)| values.last()), Some(4));
        assert!(state.stored.compare_reports(0).is_empty());
        let reported = state.stored.reports;
        assert!(state.stored.compare_reports(reported).is_empty());
        assert_eq!(state.usable(&own).map(Reserve::remaining), Some(6));

        assert_eq!(copy.compare_reports(reported).len(), 1);
        assert!(copy.reserves.is_empty());
    }
}
