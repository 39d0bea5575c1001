//! The steps of a merge at the node that leads both ranges. `store/merge.rs` describes the protocol.

use super::{Leadership, Replica};
use crate::boundary::{Boundary, BoundaryCommand, Freeze};
use crate::command::{Applied, Body, Command};
use crate::descriptor::{RangeDescriptor, ReplicaPlace, SYSTEM_RANGE};
use crate::error::{ReplicationError, Result};
use crate::network::message::{Envelope, Message, Reply};
use crate::raft_types::Place;
use core_domain::Generation;
use openraft::async_runtime::WatchReceiver;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// How long a replica may take to confirm a generation. The right range does not serve meanwhile.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
const CONFIRM_INTERVAL: Duration = Duration::from_millis(2);

impl Replica {
    /// Whether the range has stopped serving for a merge, as applied here.
    pub fn is_frozen(&self) -> bool {
        self.freeze().is_some()
    }

    /// Whether the boundary at the range's start must stay. Reads the disk.
    ///
    /// # Errors
    /// Of the disk.
    pub fn is_sticky(&self) -> Result<bool> {
        Ok(!Boundary::read(self.engine(), &self.descriptor().span.start)?.owners.is_empty())
    }

    /// Merges the right neighbor into this range. Both must be led here, and have their replicas on the same nodes.
    ///
    /// # Errors
    /// `Refused`, `NotLeader` or `NoQuorum` if nothing was merged. After any other error, or if the future is dropped,
    /// `right` may stay frozen until the store finds out whether it was merged.
    pub async fn absorb(&self, right: &Replica) -> Result<()> {
        let locks = [&self.changing, &self.moving, &right.changing, &right.moving];
        let held: Option<Vec<_>> = locks.into_iter().map(|lock| lock.try_lock().ok()).collect();
        let _held = held.ok_or_else(|| refused("one of the ranges is being changed"))?;
        let left_term = self.leadership().term().ok_or_else(|| self.not_leader())?;
        let right_term = right.leadership().term().ok_or_else(|| right.not_leader())?;
        let (left_before, right_before) = (self.descriptor(), right.descriptor());
        check_neighbors(&left_before, &right_before)?;
        self.refuse_frozen()?;
        right.refuse_frozen()?;
        // A replica that is down is found out before anything stops serving.
        tokio::try_join!(
            self.confirm_everywhere(&left_before),
            right.confirm_everywhere(&right_before)
        )?;

        let generation = Generation(right_before.generation.0 + 1);
        let frozen = RangeDescriptor { generation, ..(*right_before).clone() };
        let freeze = Freeze {
            left: self.range,
            left_start: left_before.span.start.clone(),
            left_generation: left_before.generation,
            generation,
        };
        let freezing = BoundaryCommand::Freeze(freeze.clone());
        right.change_boundary(right_before.generation, right_term, freezing).await?;
        let confirmed = right.confirm_everywhere(&frozen).await;
        let is_proposed = confirmed.is_ok();
        let merging = BoundaryCommand::Merge { right: frozen, freeze };
        let merged = match confirmed {
            Ok(()) => self.change_boundary(left_before.generation, left_term, merging).await,
            Err(error) => Err(error),
        };
        if merged.as_ref().is_err_and(|error| !is_proposed || error.is_not_applied()) {
            right.change_boundary(generation, 0, BoundaryCommand::Thaw).await?;
        }
        merged
    }

    pub(crate) fn freeze(&self) -> Option<Arc<Freeze>> {
        self.running.read().machine.freeze()
    }

    /// A frozen range neither splits nor changes its replicas. Ask after [`Replica::begin_change`], so that either
    /// the change sees the freeze, or [`Replica::confirm_generation`] sees the change.
    pub(crate) fn refuse_frozen(&self) -> Result<()> {
        match self.is_frozen() {
            true => Err(ReplicationError::frozen(self.range)),
            false => Ok(()),
        }
    }

    /// Whether [`Replica::absorb`], a split or a transfer is at work on this replica.
    pub(crate) fn is_moving(&self) -> bool {
        self.moving.try_lock().is_err()
    }

    /// Proposes `command`, and has the followers apply it at once. `term` is zero for any term.
    pub(crate) async fn change_boundary(
        &self,
        generation: Generation,
        term: u64,
        command: BoundaryCommand,
    ) -> Result<()> {
        // Entries of other ranges' logs that write here are applied first.
        let _no_guests = self.guests.write().await;
        let body = Body::Boundary(Box::new(command));
        let applied = self.propose(&Command { range: self.range, generation, term, body }).await?;
        self.hurry_followers();
        match applied {
            Applied::Ok => Ok(()),
            Applied::StaleGeneration { .. } | Applied::StaleTerm => {
                Err(refused("the range has changed, or its boundary is sticky"))
            }
        }
    }

    /// Answers [`Message::ConfirmGeneration`]: waits until this replica is intact, has applied `generation`, and knows
    /// of no change of members beyond it.
    pub(crate) async fn confirm_generation(&self, generation: Generation) -> bool {
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        while !self.is_settled_at(generation) {
            if Instant::now() >= deadline || self.descriptor().generation > generation {
                return false;
            }
            tokio::time::sleep(CONFIRM_INTERVAL).await;
        }
        true
    }

    fn is_settled_at(&self, generation: Generation) -> bool {
        if self.descriptor().generation != generation
            || self.mirror.changes.load(Ordering::SeqCst) > 0
        {
            return false;
        }
        let running = self.running();
        let members_since = *running.metrics.borrow_watched().membership_config.log_id();
        members_since <= running.machine.applied()
            && self.descriptor().generation == generation
            && self.contents().is_some()
            && !self.is_unsound()
    }

    /// Every voter of `descriptor`, not only a majority, confirms its generation. Non-voters are not asked.
    async fn confirm_everywhere(&self, descriptor: &RangeDescriptor) -> Result<()> {
        if self.leadership() == Leadership::Follower {
            return Err(self.not_leader());
        }
        let generation = descriptor.generation;
        let asked = descriptor.awaited().map(|place| self.confirm_at(place, generation));
        futures::future::try_join_all(asked).await.map(drop)
    }

    async fn confirm_at(&self, place: &ReplicaPlace, generation: Generation) -> Result<()> {
        let (node, range) = (place.node, self.range);
        let is_confirmed = if place.replica == self.id {
            self.confirm_generation(generation).await
        } else {
            let message = Message::ConfirmGeneration { generation };
            let envelope = Envelope { node, range, to: place.replica, message };
            let address = self.peers.address_of(&Place { node, address: place.address.clone() });
            matches!(self.peers.send(&address, &envelope, CONFIRM_TIMEOUT).await, Ok(Reply::Done))
        };
        match is_confirmed {
            true => Ok(()),
            false => Err(refused(&format!("the replica of {range} on {node} is behind or down"))),
        }
    }
}

fn check_neighbors(left: &RangeDescriptor, right: &RangeDescriptor) -> Result<()> {
    if left.range == SYSTEM_RANGE || right.range == SYSTEM_RANGE {
        Err(refused("the system range never merges"))
    } else if left.merge(right).is_none() {
        Err(refused("the ranges are not neighbors"))
    } else if !left.is_colocated_with(right) {
        Err(refused("the ranges have their replicas on different nodes"))
    } else {
        Ok(())
    }
}

fn refused(reason: &str) -> ReplicationError {
    ReplicationError::Refused(reason.to_owned())
}
