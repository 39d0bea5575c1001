//! A statement begins: the snapshot that it reads, and what the session is told of it.
//!
//! ```text
//! strong             the transaction's snapshot if that is kept, or a new one of the oracle; read at leaders
//! AS OF SYSTEM TIME  the same, at the nearest replicas if that is closed
//! causal, eventual   what the replicas here serve together, provisional writes on top; or else as a strong one
//! ```

use super::{deferred_locks, provisional};
use crate::txn::state::TxnState;
use crate::txn::transaction::Transaction;
use core_domain::time::cluster_micros;
use core_domain::version::Feature;
use core_domain::{
    ConsistencyLevel, Guarantee, IsolationLevel, KvError, KvResult, KvTransaction, Overlay, ReadAt,
    ReadWish, Span, StatementState, Timestamp, TxnId, out_of_line,
};
use std::sync::Arc;
use std::time::{Duration, Instant};

impl Transaction {
    pub(super) async fn start_reading(
        &self,
        wish: &ReadWish,
        spans: &[Span],
    ) -> KvResult<Timestamp> {
        if wish.level == ConsistencyLevel::Strong {
            let kept = self.kept_snapshot();
            let level = self.state.lock().level;
            if kept.is_some() && self.options.as_of.is_none() && level != ConsistencyLevel::Strong {
                let text = format!("the transaction keeps its {level} snapshot");
                return Err(KvError::Behind(text));
            }
            // An optimistic transaction is likely to write, and should not ask the oracle again for its id.
            let snapshot = match kept.is_none()
                && deferred_locks::defers_locks(self)
                && !self.options.read_only
            {
                true => self.start_writing().await?,
                false => self.start_strong().await?,
            };
            if wish.reads_widely && !self.context.closed.is_alone() {
                self.state.lock().confirmations.spans = spans.to_vec();
            }
            return Ok(snapshot);
        }
        out_of_line(|| self.start_nearby(wish, spans)).await
    }

    /// Begins a causal or eventual statement.
    async fn start_nearby(&self, wish: &ReadWish, spans: &[Span]) -> KvResult<Timestamp> {
        self.running()?;
        let started = Instant::now();
        let kept = self.kept_snapshot();
        // Of a schema that has changed since, sql refuses what it must.
        let unfloored = ReadWish { floor: Timestamp::ZERO, ..*wish };
        let snapshot = match kept {
            Some(kept)
                if self
                    .context
                    .follower_reads
                    .lowest(&unfloored)
                    .is_none_or(|lowest| kept < lowest) =>
            {
                let text = format!("the transaction keeps its snapshot of {kept}, which lacks it");
                return Err(KvError::Behind(text));
            }
            Some(kept) => Some((kept, self.context.oracle.staleness(kept))),
            None => {
                let mut wish =
                    ReadWish { after: wish.after.max(self.summary().newest_met), ..*wish };
                // An eventual read ignores the token. A provisional writer catches up with it if it can, but a floor above the
                // ceiling would fail the statement.
                let own = wish.after.min(wish.ceiling.unwrap_or(Timestamp::MAX));
                if self.is_provisional() && self.context.follower_reads.seek_own(own, spans).await {
                    wish.floor = wish.floor.max(own);
                }
                self.context.follower_reads.near_snapshot(&wish, spans).await?
            }
        };
        let (snapshot, staleness) = match snapshot {
            Some(snapshot) => snapshot,
            None => match self.start_at_leaders(wish, started).await {
                // An outdated replica was passed over while the leaders seemed in reach. It is better than no answer.
                Err(error @ KvError::Unavailable { .. })
                    if wish.level == ConsistencyLevel::Eventual && wish.staleness_max.is_none() =>
                {
                    let again = self.context.follower_reads.near_snapshot(wish, spans).await;
                    again.ok().flatten().ok_or(error)?
                }
                answer => return answer,
            },
        };
        let hints = kept.is_none().then(|| self.hints_over(wish, snapshot)).flatten();
        let guarantee = Guarantee {
            asked: wish.level,
            served: wish.level,
            read_timestamp: snapshot,
            staleness,
            waited: started.elapsed(),
            ..Guarantee::default()
        };
        let mut state = self.state.lock();
        if kept.is_none() {
            state.level = wish.level;
            // It may be older than what the transaction has held since it began.
            if state.held.as_ref().is_none_or(|held| snapshot < held.start()) {
                state.held = Some(self.context.snapshots.hold_past(snapshot));
            }
        }
        state.begin_statement(snapshot);
        state.near = Some(*wish);
        if kept.is_none() {
            state.hints = hints;
        }
        state.guarantee = guarantee;
        Ok(snapshot)
    }

    /// The provisional writes that lie over a snapshot. Who may write provisionally on that ground has known them.
    fn hints_over(&self, wish: &ReadWish, snapshot: Timestamp) -> Option<Arc<dyn Overlay>> {
        let may_write =
            self.is_provisional() || self.options.isolation == IsolationLevel::RepeatableRead;
        if may_write && wish.level == ConsistencyLevel::Eventual {
            provisional::note_known_hints(self);
        }
        self.context.follower_reads.hints(wish, snapshot)
    }

    pub(super) async fn start_strong(&self) -> KvResult<Timestamp> {
        self.running()?;
        let by_quorum = self.is_by_quorum();
        if let Some(kept) = self.kept_snapshot() {
            return Ok(self.start_at(kept, true, by_quorum));
        }
        let started = Instant::now();
        let snapshot = self.start_at(self.draw_snapshot().await?, false, by_quorum);
        self.state.lock().guarantee.waited += started.elapsed();
        Ok(snapshot)
    }

    /// Serves a causal or eventual statement as a strong one.
    async fn start_at_leaders(&self, wish: &ReadWish, started: Instant) -> KvResult<Timestamp> {
        let snapshot = self.start_strong().await?;
        let hints = self.hints_over(wish, snapshot);
        let mut state = self.state.lock();
        (state.guarantee.asked, state.guarantee.waited) = (wish.level, started.elapsed());
        if hints.is_some() {
            (state.level, state.guarantee.served) = (wish.level, wish.level);
            state.hints = hints;
        }
        Ok(snapshot)
    }

    pub(super) async fn start_writing(&self) -> KvResult<Timestamp> {
        if self.id.get().is_some() || self.kept_snapshot().is_some() {
            self.ensure_id().await?;
            return self.start_strong().await;
        }
        self.running()?;
        let by_quorum = self.is_by_quorum();
        let started = Instant::now();
        let [id, snapshot] = self.context.oracle.draw_two_by(by_quorum).await?;
        self.id.get_or_init(|| TxnId(id.0));
        self.start_at(snapshot, false, by_quorum);
        self.state.lock().guarantee.waited += started.elapsed();
        Ok(snapshot)
    }

    pub(super) async fn timestamp(&self, at: ReadAt) -> KvResult<Timestamp> {
        // There is nothing newer in the past, and for provisional writers not here.
        let has_newer = self.options.as_of.is_none() && !self.is_provisional();
        match at {
            // Boxed, because the future of every read would otherwise have room for these.
            ReadAt::Latest if has_newer => Box::pin(self.draw_snapshot()).await,
            ReadAt::At(at) | ReadAt::Sample(at) if has_newer => Ok(at),
            ReadAt::Earlier { snapshot, .. } => Ok(snapshot),
            ReadAt::Snapshot
            | ReadAt::Untracked
            | ReadAt::Latest
            | ReadAt::At(_)
            | ReadAt::Sample(_) => {
                let snapshot = self.state.lock().snapshot;
                match snapshot {
                    Some(snapshot) => Ok(snapshot),
                    None => Box::pin(self.start_strong()).await,
                }
            }
        }
    }

    pub(super) fn in_statement(&self, at: ReadAt) -> ReadAt {
        let state = self.state.lock();
        at.within(state.snapshot, state.pinned)
    }

    async fn draw_snapshot(&self) -> KvResult<Timestamp> {
        self.context.oracle.draw_by(self.is_by_quorum()).await
    }

    /// A statement begins that reads at leaders. `is_kept`: it has the snapshot of the one before.
    pub(super) fn start_at(
        &self,
        snapshot: Timestamp,
        is_kept: bool,
        by_quorum: bool,
    ) -> Timestamp {
        let mut state = self.state.lock();
        if !is_kept {
            state.level = ConsistencyLevel::Strong;
            state.by_quorum = by_quorum;
            state.hints = None;
        }
        state.begin_statement(snapshot);
        // What is closed is the same at every replica.
        let is_near = self.options.as_of.is_some() && !by_quorum;
        state.near = is_near.then(ReadWish::default);
        let age = |past: Timestamp| {
            let then = self.context.sender.evaluator().timeline().time_of(past);
            Duration::from_micros((cluster_micros() - then).max(0).cast_unsigned())
        };
        state.guarantee = Guarantee {
            asked: ConsistencyLevel::Strong,
            served: state.level,
            read_timestamp: snapshot,
            staleness: self.options.as_of.map(age).unwrap_or_default(),
            by_quorum: by_quorum && state.by_quorum,
            ..Guarantee::default()
        };
        snapshot
    }

    /// See [`core_domain::KvStatements::release_snapshots`].
    pub(super) fn advance_hold(&self, now: Timestamp) {
        if self.kept_snapshot().is_some() || self.is_provisional() {
            return;
        }
        let (snapshots, mut state) = (&self.context.snapshots, self.state.lock());
        if state.ended {
            return;
        }
        if let Some(id) = self.id.get() {
            if !self.context.sender.transport.cluster_version().allows(Feature::IdleWriters) {
                return;
            }
            state.held_id.get_or_insert_with(|| snapshots.hold_writer(*id));
        }
        state.held = Some(snapshots.hold_past(now));
        // The session's token must still cover it.
        let snapshot = state.snapshot.take().unwrap_or_default();
        state.newest_met = state.newest_met.max(snapshot);
        (state.pinned, state.near, state.recent) = (None, None, None);
        state.confirmations.spans.clear();
    }

    /// The snapshot that the next statement keeps.
    fn kept_snapshot(&self) -> Option<Timestamp> {
        match self.options.isolation.keeps_snapshot() {
            true => self.state.lock().snapshot,
            false => self.options.as_of,
        }
    }
}

impl TxnState {
    fn begin_statement(&mut self, snapshot: Timestamp) {
        (self.snapshot, self.pinned) = (Some(snapshot), None);
        (self.recent, self.expected) = (None, None);
        self.confirmations.spans.clear();
    }

    /// Like a savepoint, it keeps writes in the buffer for as long as they fit: those that are sent cannot be hidden.
    pub(super) fn pin_statement(&mut self) {
        if self.pinned.is_none() {
            self.pinned = Some(self.buffer.savepoint());
            self.may_return_to = self.pinned;
        }
    }

    pub(super) fn statement(&self) -> StatementState {
        StatementState {
            snapshot: self.snapshot,
            pinned: self.pinned,
            near: self.near,
            hints: self.hints.clone(),
            guarantee: self.guarantee.clone(),
        }
    }

    pub(super) fn resume_statement(&mut self, state: StatementState) {
        self.snapshot = state.snapshot.or(self.snapshot);
        self.pinned = state.pinned;
        self.near = state.near;
        self.hints = state.hints;
        self.guarantee = state.guarantee;
    }
}
