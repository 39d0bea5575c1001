//! The timestamp oracle: part of the system range's leader (protocol.md, rule 12).
//!
//! ```text
//!        reserved through Raft, by the leader before
//! ───────────────┤ window_end (old)            ┤ window_end (new)
//!                │                              │
//!  new leader:   next starts here   drawn ▶ ▶ ▶ │ never beyond
//! ```
//!
//! A number is drawn from memory, then the lease is checked: a leader that was cut off finds out
//! before its number leaves. Physical time comes from the wall clock once, when a term begins, and
//! from the monotonic clock after that.
//!
//! Each timestamp comes with the *schema epoch*: the time of the last commit that changed the catalog or recorded a table
//! lock. The epoch advances in the same step in which that commit's timestamp is allocated. Nodes pass it on with every
//! request, so a node that has seen a timestamp knows of every such commit below it (rule 22).
//!
//! The window is stored in the txn family under `/system/oracle`, transaction 0:
//! `byte 0: format version, 1; bytes 1..9: window end, BE`.

use crate::evaluate::commit::one_phase::Obstacle;
use crate::evaluate::state::gate::Admission;
use crate::evaluate::{Group, Place, RangeError};
use crate::range::command::{Applied, Command, EngineOp};
use crate::range::replica::Leadership;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Clock, Key, KvError, Timestamp, TxnId};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use storage::{Cf, EngineReader, keyspace};

const FORMAT: u8 = 1;
/// How much is reserved at once: also how far a failover may push time ahead.
const WINDOW: Duration = Duration::from_secs(3);
/// What must be left of a window before the next one is reserved in the background.
const RESERVE_AT: Duration = Duration::from_secs(1);

pub(in crate::evaluate) struct Oracle {
    clock: Arc<dyn Clock>,
    serving: Mutex<Option<Serving>>,
    /// One reservation at a time.
    reserving: tokio::sync::Mutex<()>,
    /// When the catalog has changed, or later.
    catalog_changed: AtomicU64,
    /// Everything that was issued before this process led the system range first is below; zero: it never has.
    issued_before_start: AtomicU64,
}

struct Serving {
    term: u64,
    next: u64,
    window_end: u64,
    /// Wall and monotonic time when the term began.
    began_wall_ms: u64,
    began: Duration,
    /// A background reservation is under way.
    reserving: bool,
    /// By `try_draw`, since somebody looked.
    drawn_here: u64,
}

enum Drawn {
    Now {
        first: Timestamp,
        running_low: bool,
    },
    Exhausted,
    /// Another term.
    Elsewhere,
}

impl Oracle {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let (serving, reserving) = (Mutex::new(None), tokio::sync::Mutex::new(()));
        let (catalog_changed, issued_before_start) = Default::default();
        Self { clock, serving, reserving, catalog_changed, issued_before_start }
    }

    pub fn issued_before_start(&self) -> Timestamp {
        Timestamp(self.issued_before_start.load(Ordering::Acquire))
    }

    pub fn catalog_changed(&self) -> Timestamp {
        Timestamp(self.catalog_changed.load(Ordering::Acquire))
    }

    pub fn catalog_changes(&self, at: Timestamp) {
        self.catalog_changed.fetch_max(at.0, Ordering::AcqRel);
    }

    /// `changes`: the catalog will, at the first one. Whoever draws from then on is told so.
    fn draw(&self, term: u64, count: u64, changes: bool) -> Drawn {
        let mut serving = self.serving.lock();
        let Some(serving) = serving.as_mut().filter(|serving| serving.term == term) else {
            return Drawn::Elsewhere;
        };
        let physical = Timestamp::new(serving.physical_ms(&*self.clock), 0).0;
        let first = serving.next.max(physical);
        if first + count > serving.window_end {
            return Drawn::Exhausted;
        }
        serving.next = first + count;
        let left = serving.window_end - serving.next;
        let running_low = left < span(RESERVE_AT) && !serving.reserving;
        serving.reserving |= running_low;
        if changes {
            self.catalog_changes(Timestamp(first));
        }
        Drawn::Now { first: Timestamp(first), running_low }
    }

    /// Without waiting; `None` also when the next window should be reserved first.
    pub fn try_draw(&self, system: &dyn Group, count: u64) -> Option<Timestamp> {
        {
            let mut serving = self.serving.lock();
            let serving = serving.as_mut().filter(|serving| may_draw(system, serving.term))?;
            let physical = Timestamp::new(serving.physical_ms(&*self.clock), 0).0;
            let first = serving.next.max(physical);
            let low = !serving.reserving
                && serving.window_end < first.saturating_add(count + span(RESERVE_AT));
            if low || first + count > serving.window_end {
                return None;
            }
            serving.next = first + count;
            serving.drawn_here += count;
            may_draw(system, serving.term).then_some(Timestamp(first))
        }
    }

    pub fn take_drawn_here(&self) -> u64 {
        let mut serving = self.serving.lock();
        serving.as_mut().map_or(0, |serving| std::mem::take(&mut serving.drawn_here))
    }
}

/// Whether numbers of `term` may leave now, without asking anybody.
fn may_draw(system: &dyn Group, term: u64) -> bool {
    system.leadership() == Leadership::Serving { term }
        || is_planted(PlantedBug::OracleTrustsItsLease)
}

impl Serving {
    fn physical_ms(&self, clock: &dyn Clock) -> u64 {
        self.began_wall_ms + clock.monotonic().saturating_sub(self.began).as_millis() as u64
    }
}

fn span(duration: Duration) -> u64 {
    Timestamp::ZERO.plus(duration).0
}

fn window_key() -> Vec<u8> {
    keyspace::txn_key(Key::system("oracle").as_ref(), TxnId(0))
}

fn read_window(reader: &dyn EngineReader) -> Result<u64, RangeError> {
    let Some(stored) = reader.get(Cf::Txn, &window_key())? else { return Ok(0) };
    match stored.split_first() {
        Some((&FORMAT, raw)) if raw.len() == 8 => {
            Ok(u64::from_be_bytes(raw.try_into().expect("eight bytes")))
        }
        _ => Err(KvError::Corruption(format!("unknown oracle window {stored:?}")).into()),
    }
}

impl Place<'_> {
    /// Where what is decided beside `primary` commits, if not below `lowest`. A change of the schema: above all that
    /// was drawn, since who has drawn does not hear of it any more.
    pub(in crate::evaluate) fn commit_at(
        &self,
        term: u64,
        primary: &Key,
        lowest: Timestamp,
    ) -> Result<Timestamp, Obstacle> {
        if !primary.advances_epoch() {
            return Ok(lowest);
        }
        match self.evaluator.oracle.draw(term, 1, true) {
            Drawn::Now { first, running_low } => {
                if running_low {
                    self.reserve_in_background(term);
                }
                Ok(first.max(lowest))
            }
            Drawn::Exhausted => Err(Obstacle::AheadOfOracle),
            Drawn::Elsewhere => Err(Obstacle::Moved),
        }
    }

    /// The coordinator has verified a commit's checks up to `floor`, but the leader picks its timestamp above `max_ts`.
    /// That is as good, unless the epoch has advanced in between. The caller holds the lock on `max_ts`.
    pub(in crate::evaluate) fn refuse_advanced_epoch(
        &self,
        floor: Timestamp,
    ) -> Result<(), RangeError> {
        match self.evaluator.catalog_changed() > floor && self.evaluator.source()?.checks_commits()
        {
            true => Err(RangeError::EpochAdvanced),
            false => Ok(()),
        }
    }

    /// The first of `count` consecutive timestamps. `changes`: the catalog will at that.
    pub(in crate::evaluate) async fn draw(
        &self,
        count: u32,
        changes: bool,
    ) -> Result<Timestamp, RangeError> {
        loop {
            let admission = self.admit().await?;
            let oracle = &self.evaluator.oracle;
            match oracle.draw(admission.term, u64::from(count.max(1)), changes) {
                Drawn::Now { first, running_low } => {
                    if running_low {
                        self.reserve_in_background(admission.term);
                    }
                    if self.still(&Admission { ..admission }).await? {
                        return Ok(first);
                    }
                }
                Drawn::Exhausted => self.reserve(admission.term).await?,
                Drawn::Elsewhere => {
                    // The gate is of a term that the oracle was not started in: start again.
                    self.gate.lose(&self.evaluator.locks);
                }
            }
        }
    }

    /// Returns once a timestamp above `above` has been allocated. Until the clock gets there, only the counter advances.
    pub(in crate::evaluate) async fn advance_oracle(
        &self,
        above: Timestamp,
    ) -> Result<(), RangeError> {
        while self.draw(1, false).await? <= above {
            if let Some(serving) = self.evaluator.oracle.serving.lock().as_mut() {
                serving.next = serving.next.max(above.next().0);
            }
        }
        Ok(())
    }

    /// The system range begins to be led here: above everything the leaders before could issue.
    pub(in crate::evaluate) async fn start_oracle(
        &self,
        term: u64,
    ) -> Result<Timestamp, RangeError> {
        let oracle = &self.evaluator.oracle;
        let window_end = read_window(self.engine())?;
        // Nobody here knows when it was: everybody looks once.
        oracle.catalog_changes(Timestamp(window_end));
        // In the first life of all, nothing was: that counts as known, too.
        let (before, known) = (&oracle.issued_before_start, window_end.max(1));
        let _ = before.compare_exchange(0, known, Ordering::AcqRel, Ordering::Acquire);
        *oracle.serving.lock() = Some(Serving {
            term,
            next: window_end,
            window_end,
            began_wall_ms: oracle.clock.wall_ms(),
            began: oracle.clock.monotonic(),
            reserving: false,
            drawn_here: 0,
        });
        loop {
            match oracle.draw(term, 1, false) {
                Drawn::Now { first, .. } => return Ok(first),
                Drawn::Exhausted => self.while_led(self.reserve(term)).await??,
                Drawn::Elsewhere => return Err(self.not_leader()),
            }
        }
    }

    /// A transaction decided beside `primary` commits at `commit`. To be told before anybody can see it.
    pub(in crate::evaluate) fn note_commit(&self, primary: &Key, commit: Timestamp) {
        // Whoever changes the schema is decided beside a key of the catalog (query's commit.rs).
        if primary.advances_epoch() {
            self.evaluator.oracle.catalog_changes(commit);
        }
    }

    fn reserve_in_background(&self, term: u64) {
        let (evaluator, group, gate) =
            (self.evaluator.clone(), self.group.clone(), self.gate.clone());
        tokio::spawn(async move {
            let place = Place::new(&evaluator, &group, &gate);
            if let Err(error) = place.reserve(term).await {
                tracing::warn!(%error, "failed to reserve more timestamps for the oracle");
            }
            if let Some(serving) = evaluator.oracle.serving.lock().as_mut() {
                serving.reserving = false;
            }
        });
    }

    async fn reserve(&self, term: u64) -> Result<(), RangeError> {
        let oracle = &self.evaluator.oracle;
        let _one = oracle.reserving.lock().await;
        let end = {
            let serving = oracle.serving.lock();
            let Some(serving) = serving.as_ref().filter(|serving| serving.term == term) else {
                return Err(self.not_leader());
            };
            let physical = Timestamp::new(serving.physical_ms(&*oracle.clock), 0).0;
            let next = serving.next.max(physical);
            if serving.window_end >= next + span(RESERVE_AT) {
                return Ok(()); // Somebody else just did.
            }
            next + span(WINDOW)
        };
        let mut stored = vec![FORMAT];
        stored.extend_from_slice(&end.to_be_bytes());
        let op = EngineOp::put(Cf::Txn, window_key(), stored);
        let generation = self.group.descriptor().generation;
        let command = Command::write(self.group.range(), generation, term, vec![op]);
        match self.group.propose(command).await? {
            Applied::Ok => {
                if let Some(serving) =
                    oracle.serving.lock().as_mut().filter(|serving| serving.term == term)
                {
                    serving.window_end = serving.window_end.max(end);
                }
                Ok(())
            }
            // A change of membership came in between: the caller looks again.
            Applied::StaleGeneration { .. } => Ok(()),
            Applied::StaleTerm => Err(self.not_leader()),
        }
    }
}
