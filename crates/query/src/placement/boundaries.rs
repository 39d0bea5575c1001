//! Makes range boundaries, and says which of them must stay.
//!
//! ```text
//! SPLIT AT, a new database     the boundary's owner is its own key
//! SPLIT APART                  both boundaries have the table's first key as an owner
//! size, load, placement rules  no owner: the boundary may be merged away
//! UNSPLIT, an erased span      the owners within the span are removed
//! ```
//!
//! Before cluster version 6 no owners are recorded, and every boundary counts as owned by its own key.

use crate::routing::sender::kv_error;
use crate::txn::coordinator::{Shared, TxnCoordinator};
use core_domain::{Feature, Key, KvResult, Span};
use replication::{OwnerChange, RangeDescriptor};
use std::time::{Duration, Instant};
use transactions::{RangeError, RangeRequest};

impl TxnCoordinator {
    /// Makes sure that a range begins at `key`, without keeping a merge from undoing that.
    ///
    /// # Errors
    /// The range, or the system range, is unavailable.
    pub async fn split_until_merged(&self, key: &Key) -> KvResult<()> {
        self.make_boundary(key, None).await
    }

    /// Makes sure that a range begins at `key`, and that the boundary has `owner`.
    pub(crate) async fn make_boundary(&self, key: &Key, owner: Option<&Key>) -> KvResult<()> {
        let (shared, sender) = (&self.shared, &self.shared.sender);
        // A plain split leaves the boundary owned by its own key.
        let owners = (shared.allows_merges() && owner != Some(key))
            .then(|| owner.into_iter().cloned().collect::<Vec<_>>());
        let mut unused_id = None;
        let started = Instant::now();
        loop {
            let descriptor = sender.locate(key).await?;
            let outcome = if descriptor.span.start == *key {
                let Some(owner) = owner.filter(|_| shared.allows_merges()) else { return Ok(()) };
                shared.change_owners(&descriptor, OwnerChange::Add(owner.clone())).await
            } else {
                let right = match unused_id {
                    Some(right) => right,
                    None => *unused_id.insert(self.draw_range_id(descriptor.range).await?),
                };
                sender.split(&descriptor, key, right, owners.clone()).await
            };
            match outcome {
                Ok(()) => return shared.await_boundary(key).await,
                Err(RangeError::WrongRange { .. }) => {}
                Err(RangeError::OutcomeUnknown { .. })
                    if started.elapsed() < sender.tuning.outcome_timeout =>
                {
                    // That try may make a range which is merged away at once, and an id never comes back.
                    unused_id = None;
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                Err(error) => return Err(kv_error(descriptor.range, error)),
            }
        }
    }
}

impl Shared {
    pub(crate) fn allows_merges(&self) -> bool {
        self.sender.transport.cluster_version().allows(Feature::Merges)
    }

    /// Removes the owners within `span` from the boundaries in it and at its end.
    pub(crate) async fn release_boundaries(&self, span: &Span) -> KvResult<()> {
        if !self.allows_merges() || span.start.is_system() {
            return Ok(());
        }
        let mut key = span.start.clone();
        loop {
            let descriptor = self.sender.locate(&key).await?;
            match self.change_owners(&descriptor, OwnerChange::RemoveWithin(span.clone())).await {
                Ok(()) => key = descriptor.span.end.clone(),
                Err(RangeError::WrongRange { .. }) => continue,
                Err(error) => return Err(kv_error(descriptor.range, error)),
            }
            if key.is_empty() || !(span.contains(&key) || key == span.end) {
                return Ok(());
            }
        }
    }

    /// Waits until this node knows of the boundary that was just made at `key`. It may be gone again by then.
    async fn await_boundary(&self, key: &Key) -> KvResult<()> {
        let started = Instant::now();
        while started.elapsed() < self.sender.tuning.unavailable_timeout.get() {
            let descriptor = self.sender.locate(key).await?;
            if descriptor.span.start == *key {
                break;
            }
            self.sender.correct(descriptor.range, None).await;
        }
        Ok(())
    }

    pub(crate) async fn change_owners(
        &self,
        descriptor: &RangeDescriptor,
        change: OwnerChange,
    ) -> Result<(), RangeError> {
        let request = RangeRequest::ChangeOwners { generation: descriptor.generation, change };
        self.sender.send(descriptor, request).await.map(drop)
    }
}
