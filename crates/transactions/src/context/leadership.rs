//! Checks that this replica leads before and after it evaluates a request (rule 1), and starts a new term (rule 2).

use super::RangeContext;
use super::checks::keeps_generation;
use crate::lock_horizon::LockHorizon;
use crate::propose::flight::Flight;
use crate::request::RangeError;
use crate::state::fences::Fences;
use crate::state::gate::{Admission, StoredState};
use crate::state::hidden;
use crate::state::intents::IntentTable;
use core_domain::{Generation, Timestamp};
use replication::{Leadership, ReplicationError, SYSTEM_RANGE};
use std::time::Duration;

/// How long a leader waits for a quorum to say that it still is one, and how often it asks while somebody waits.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

impl RangeContext<'_> {
    /// Lets a request in: this node leads, and what it remembers belongs to the present term.
    pub(crate) async fn admit(&self) -> Result<Admission, RangeError> {
        loop {
            let Some(term) = self.group.leadership().term() else { return Err(self.not_leader()) };
            let admission = Admission { term, descriptor: self.group.descriptor() };
            let is_started = {
                let state = self.gate.state.lock();
                if state.serves(&admission) {
                    return Ok(admission);
                }
                state.term == term
            };
            match is_started {
                // A split is being applied at this moment.
                true => tokio::task::yield_now().await,
                false => self.start(term).await?,
            }
        }
    }

    /// As `admit`, for what will be proposed: without a quorum it is refused now, while it is
    /// certain that nothing was done.
    pub(crate) async fn admit_effects(&self) -> Result<Admission, RangeError> {
        let admission = self.admit().await?;
        if let Leadership::Unconfirmed { .. } = self.group.leadership() {
            self.confirm().await?;
        }
        Ok(admission)
    }

    pub(super) async fn confirm(&self) -> Result<(), RangeError> {
        let confirmed = self.group.confirm_leadership();
        match tokio::time::timeout(CONFIRM_TIMEOUT, confirmed).await {
            Ok(confirmed) => Ok(confirmed?),
            Err(_) => Err(RangeError::NoQuorum {
                range: self.gate.range,
                reason: format!("no quorum answered within {CONFIRM_TIMEOUT:?}"),
            }),
        }
    }

    /// Waits until `flight` has landed.
    ///
    /// # Errors
    /// As `while_led`.
    pub(crate) async fn landed(&self, flight: &Flight) -> Result<(), RangeError> {
        self.while_led(flight.landed()).await
    }

    /// Waits for something that may never come to a leader whom no majority answers: one that is cut off does not
    /// hear of its successor. Whoever waited for a lock and asks again is the last in its queue.
    ///
    /// # Errors
    /// `NoQuorum` then.
    pub(crate) async fn while_led<T>(
        &self,
        awaited: impl Future<Output = T>,
    ) -> Result<T, RangeError> {
        let mut awaited = std::pin::pin!(awaited);
        loop {
            if let Ok(come) = tokio::time::timeout(CONFIRM_TIMEOUT, &mut awaited).await {
                return Ok(come);
            }
            if let Leadership::Unconfirmed { .. } = self.group.leadership() {
                self.confirm().await?;
            }
        }
    }

    /// Rule 2: serves only after an entry of the term is applied and `max_ts` comes from an oracle
    /// timestamp drawn after that.
    async fn start(&self, term: u64) -> Result<(), RangeError> {
        let _one = self.gate.starting.lock().await;
        {
            let state = self.gate.state.lock();
            if state.term == term {
                return Ok(());
            }
            if state.is_handed_over(term) {
                return Err(RangeError::NotLeader { range: self.gate.range, leader: None });
            }
        }
        // First, so that whatever may have been closed at rest stays below.
        self.group.rouse();
        // What is on its way from another range's log is in flight in the term before.
        self.group.guests_gone().await;
        if self.gate.state.lock().reopen(term) {
            return Ok(());
        }
        self.refuse_frozen()?;
        let halved = self.drain_interrupted().await?;
        if self.group.leadership() != (Leadership::Serving { term }) {
            self.confirm().await?;
        }
        let drawn = if self.group.range() == SYSTEM_RANGE {
            self.start_oracle(term).await?
        } else {
            self.allocate_unserved(term).await?
        };
        let descriptor = self.group.descriptor();
        self.refuse_frozen()?;
        let span = descriptor.span.clone();
        let admission = Admission { term, descriptor: descriptor.clone() };
        let horizon = LockHorizon::load(self.engine(), &span.start)?;
        let (has_horizon, mut lock_stamp) = (horizon.stamp() != Timestamp::ZERO, horizon.stamp());
        let restores = has_horizon && !self.gate.state.lock().has_all_locks(&admission);
        if restores {
            match Box::pin(self.restore_locks(&admission, horizon, drawn)).await? {
                Some(stamp) => lock_stamp = stamp,
                None => return Ok(()),
            }
        }
        let intents = IntentTable::load(self.engine(), &span)?;
        let hidden = hidden::load(self.engine(), &span.start)?;
        let fences = Fences::load(self.engine(), &span.start)?;
        if !self.leads(term).await? {
            return Ok(());
        }
        let mut state = self.gate.state.lock();
        if state.is_handed_over(term) {
            return Err(RangeError::NotLeader { range: self.gate.range, leader: None });
        }
        // A merge since `drawn` would have brought keys that were read above it.
        if descriptor.generation < state.reshaped_at() || halved != state.reshaped_at() {
            return Ok(());
        }
        if restores {
            state.finish_restoring(term);
        }
        // Rule 27: a late copy of a lock table, or an expiry, has changed the locks meanwhile.
        if has_horizon && !state.has_all_locks(&admission) {
            return Ok(());
        }
        let stored = StoredState { intents, hidden, fences, lock_stamp };
        state.begin_term(term, span, stored, drawn, self.now(), &self.node.locks);
        tracing::debug!(range = %self.gate.range, term, max_ts = %state.max_ts, "serving");
        Ok(())
    }

    fn refuse_frozen(&self) -> Result<(), RangeError> {
        match self.group.is_frozen() {
            true => Err(ReplicationError::frozen(self.gate.range).into()),
            false => Ok(()),
        }
    }

    /// Waits for the entries that were in flight when the term was interrupted: they would change what is about to be
    /// read again. Answers the generation that this holds for.
    async fn drain_interrupted(&self) -> Result<Generation, RangeError> {
        loop {
            let (flight, halved) = {
                let state = self.gate.state.lock();
                (state.interrupted_flight(), state.reshaped_at())
            };
            match flight {
                Some(flight) => self.landed(&flight).await?,
                None => return Ok(halved),
            }
        }
    }

    /// Whether this node leads in `term` now; asks a quorum if the lease does not say, or must not.
    async fn leads(&self, term: u64) -> Result<bool, RangeError> {
        let leadership = self.group.leadership();
        let leads = leadership.term() == Some(term);
        let is_certain = matches!(leadership, Leadership::Serving { .. }) && !self.by_quorum;
        if !leads || is_certain {
            return Ok(leads);
        }
        self.confirm().await?;
        Ok(self.group.leadership().term() == Some(term))
    }

    /// Asked after the data were read: was the admission valid all the while?
    pub(crate) async fn still(&self, admission: &Admission) -> Result<bool, RangeError> {
        Ok(self.leads(admission.term).await? && keeps_generation(&**self.group, admission))
    }
}
