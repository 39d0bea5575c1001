//! Timestamp allocation at the system range's leader (rule 12), and the schema epoch in commits (rule 22).

use super::RangeContext;
use super::proposal::Obstacle;
use crate::oracle::{Drawn, has_other_voters};
use crate::request::{RangeError, RangeRequest};
use core_domain::kv::{CounterCall, Run};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{Key, KvError, Timestamp};

impl RangeContext<'_> {
    /// Where what is decided beside `primary` commits, if not below `lowest`. A change of the schema: above all that
    /// was drawn, since who has drawn does not hear of it any more.
    pub(crate) fn commit_at(
        &self,
        term: u64,
        primary: &Key,
        lowest: Timestamp,
    ) -> Result<Timestamp, Obstacle> {
        if !primary.advances_epoch() {
            return Ok(lowest);
        }
        match self.node.oracle.draw(term, 1, true) {
            Drawn::Now { first, running_low } => {
                if running_low {
                    self.node.oracle.reserve_in_background(self.group, term);
                }
                Ok(first.max(lowest))
            }
            Drawn::Exhausted => Err(Obstacle::AheadOfOracle),
            Drawn::Elsewhere => Err(Obstacle::Moved),
        }
    }

    /// The coordinator has verified a commit's checks up to `floor`, but the leader picks its timestamp above `max_ts`.
    /// That is as good, unless the epoch has advanced in between. The caller holds the lock on `max_ts`.
    pub(crate) fn refuse_advanced_epoch(&self, floor: Timestamp) -> Result<(), RangeError> {
        match self.node.oracle.catalog_changed() > floor {
            true => Err(RangeError::EpochAdvanced),
            false => Ok(()),
        }
    }

    /// Replaces the floor of `commit`, up to which its coordinator has verified the schema epoch, by a new timestamp.
    pub(crate) async fn raise_floor(&self, commit: &mut RangeRequest) -> Result<(), RangeError> {
        let name = commit.name();
        let floor = commit.floor_mut();
        let floor = floor.ok_or_else(|| KvError::Internal(format!("a {name} has no floor")))?;
        // Otherwise a follower would ask the oracle for nothing.
        self.admit().await?;
        let allocated = self.node.source()?.draw().await?;
        if !is_planted(PlantedBug::NewFloorsSkipTheEpoch) {
            self.refuse_advanced_epoch(*floor)?;
        }
        CodeProbe::FloorAllocatedByLeader.reach();
        *floor = allocated;
        Ok(())
    }

    /// The first of `count` consecutive timestamps. `changes`: the catalog will at that.
    pub(crate) async fn draw(&self, count: u32, changes: bool) -> Result<Timestamp, RangeError> {
        loop {
            let admission = self.admit().await?;
            let oracle = &self.node.oracle;
            match oracle.draw(admission.term, u64::from(count.max(1)), changes) {
                Drawn::Now { first, running_low } => {
                    if running_low {
                        self.node.oracle.reserve_in_background(self.group, admission.term);
                    }
                    if self.still(&admission).await? {
                        return Ok(first);
                    }
                }
                Drawn::Exhausted => oracle.reserve(&**self.group, admission.term).await?,
                Drawn::Elsewhere => {
                    // The gate is of a term that the oracle was not started in: start again.
                    self.gate.lose(&self.node.locks);
                }
            }
        }
    }

    /// Carries out `calls`, for which the timestamps from `first` on have been allocated (rule 26).
    pub(crate) async fn call_counters(
        &self,
        calls: &[CounterCall],
        first: Timestamp,
    ) -> Result<Vec<Run>, RangeError> {
        let admission = self.admit().await?;
        match self.node.oracle.call_counters(admission.term, calls, first) {
            Some(values) if self.still(&admission).await? => Ok(values),
            _ => Err(self.not_leader()),
        }
    }

    /// Returns once a timestamp above `above` has been allocated. The data may then be another cluster's, with other
    /// counters under the same ids.
    pub(crate) async fn advance_oracle(&self, above: Timestamp) -> Result<(), RangeError> {
        while self.draw(1, false).await? <= above {
            self.node.oracle.skip_past(above);
        }
        self.node.oracle.clear_counters();
        Ok(())
    }

    /// A transaction decided beside `primary` commits at `commit`. To be told before anybody can see it.
    pub(crate) fn note_commit(&self, primary: &Key, commit: Timestamp) {
        // Whoever changes the schema is decided beside a key of the catalog (query's commit.rs).
        if primary.advances_epoch() {
            self.node.oracle.catalog_changes(commit);
        }
    }

    /// Starts the oracle in `term`. Returns its first timestamp.
    pub(super) async fn start_oracle(&self, term: u64) -> Result<Timestamp, RangeError> {
        let (oracle, group) = (&self.node.oracle, &**self.group);
        if let Some(clock) = oracle.cluster_clock().filter(|_| has_other_voters(group)) {
            self.while_led(clock.wait_for_agreement()).await?;
        }
        oracle.begin_term(term)?;
        self.allocate_unserved(term).await
    }

    /// A timestamp for a leader that does not serve yet. The system range's leader has started the oracle.
    pub(super) async fn allocate_unserved(&self, term: u64) -> Result<Timestamp, RangeError> {
        let (oracle, group) = (&self.node.oracle, &**self.group);
        if group.range() != replication::SYSTEM_RANGE {
            // Not above what readers were given elsewhere if it came from a deposed oracle.
            return Ok(self.node.source()?.draw_confirmed().await?);
        }
        loop {
            match oracle.draw(term, 1, false) {
                Drawn::Now { first, .. } => return Ok(first),
                Drawn::Exhausted => self.while_led(oracle.reserve(group, term)).await??,
                Drawn::Elsewhere => return Err(self.not_leader()),
            }
        }
    }
}
