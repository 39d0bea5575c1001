//! Makes range boundaries, and says which of them must stay.
//!
//! ```text
//! SPLIT AT, a new database     the boundary's owner is its own key
//! SPLIT APART                  both boundaries have the table's first key as an owner
//! size, load, placement rules  no owner: the boundary may be merged away
//! UNSPLIT, an erased span      the owners within the span are removed
//! ```
//!
//! A boundary without a record, such as one from before format 6, is owned by its own key.

use crate::coordinator::Coordinator;
use crate::node::LocalNode;
use core_domain::{
    Key, KvError, KvResult, LockMode, LockedValue, RangeId, Span, StatementMode, TxnOptions,
    WaitPolicy,
};
use replication::{OwnerChange, RangeDescriptor};
use std::sync::Arc;
use std::time::{Duration, Instant};
use transactions::{RangeError, RangeRequest, kv_error};

/// Ids below are given at the founding of the cluster.
const FIRST_SPLIT_RANGE: u64 = 1000;

/// Splits ranges, and records the owners of their boundaries.
pub struct Boundaries {
    pub(crate) node: Arc<LocalNode>,
    pub(crate) coordinator: Arc<dyn Coordinator>,
}

impl Boundaries {
    /// Makes sure that a range begins at `key`, without keeping a merge from undoing that.
    ///
    /// # Errors
    /// The range, or the system range, is unavailable.
    pub async fn split_until_merged(&self, key: &Key) -> KvResult<()> {
        self.make_boundary(key, None).await
    }

    /// Makes sure that a range begins at `key`, and that the boundary has `owner`.
    pub async fn make_boundary(&self, key: &Key, owner: Option<&Key>) -> KvResult<()> {
        let key = &key.to_boundary();
        // A plain split leaves the boundary owned by its own key.
        let owners = (owner != Some(key)).then(|| owner.into_iter().cloned().collect::<Vec<_>>());
        let started = Instant::now();
        loop {
            let descriptor = self.coordinator.locate(key).await?;
            let outcome = if descriptor.span.start.to_boundary() == *key {
                let Some(owner) = owner else { return Ok(()) };
                self.change_owners(&descriptor, OwnerChange::Add(owner.clone())).await
            } else {
                // Any earlier try may yet make a range, so each has an id of its own.
                let right = self.draw_range_id(descriptor.range).await?;
                self.try_split(&descriptor, key, right, owners.clone()).await
            };
            match outcome {
                Ok(()) => return self.await_boundary(key).await,
                Err(RangeError::WrongRange { .. }) => {}
                Err(RangeError::OutcomeUnknown { .. })
                    if started.elapsed() < self.node.tuning.outcome_timeout =>
                {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                Err(error) => return Err(kv_error(descriptor.range, error)),
            }
        }
    }

    /// One request to the leader of `range`. `right` must be new.
    ///
    /// # Errors
    /// `WrongRange` if the range has changed since.
    pub async fn try_split(
        &self,
        range: &RangeDescriptor,
        at: &Key,
        right: RangeId,
        owners: Option<Vec<Key>>,
    ) -> Result<(), RangeError> {
        self.coordinator.split(range, at, right, owners).await
    }

    /// Allocates a range id that was never used, and is above `above`.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn draw_range_id(&self, above: RangeId) -> KvResult<RangeId> {
        let key = Key::system("ranges/next");
        let txn = self.coordinator.begin(TxnOptions::default()).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        let locked =
            txn.lock(std::slice::from_ref(&key), LockMode::Exclusive, WaitPolicy::Wait(None));
        let next = match locked.await?.pop() {
            Some(LockedValue::Locked { value: Some(raw), .. }) => {
                let raw = raw.as_ref().try_into().map_err(|_| {
                    KvError::Corruption("the counter of range ids is not eight bytes".into())
                })?;
                u64::from_be_bytes(raw)
            }
            Some(LockedValue::Locked { value: None, .. } | LockedValue::Skipped) | None => {
                FIRST_SPLIT_RANGE
            }
        };
        let next = next.max(above.0 + 1);
        txn.put(key, (next + 1).to_be_bytes().to_vec().into())?;
        txn.commit().await?;
        Ok(RangeId(next))
    }

    /// Removes the owners within `span` from the boundaries in it and at its end.
    pub async fn release_boundaries(&self, span: &Span) -> KvResult<()> {
        if span.start.is_system() {
            return Ok(());
        }
        let mut key = span.start.clone();
        loop {
            let descriptor = self.coordinator.locate(&key).await?;
            match self.change_owners(&descriptor, OwnerChange::RemoveWithin(span.clone())).await {
                Ok(()) => key = descriptor.span.end.clone(),
                Err(RangeError::WrongRange { .. }) => continue,
                Err(error) => return Err(kv_error(descriptor.range, error)),
            }
            if key.is_empty()
                || !(span.contains(&key) || key.to_boundary() == span.end.to_boundary())
            {
                return Ok(());
            }
        }
    }

    /// Waits until this node knows of the boundary that was just made at `key`. It may be gone again by then.
    async fn await_boundary(&self, key: &Key) -> KvResult<()> {
        let started = Instant::now();
        while started.elapsed() < self.node.tuning.unavailable_timeout.get() {
            let descriptor = self.coordinator.locate(key).await?;
            if descriptor.span.start == *key {
                break;
            }
            self.coordinator.forget(descriptor.range);
            // A replica that is behind gets a moment.
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    pub(crate) async fn change_owners(
        &self,
        descriptor: &RangeDescriptor,
        change: OwnerChange,
    ) -> Result<(), RangeError> {
        let request = RangeRequest::ChangeOwners { generation: descriptor.generation, change };
        self.coordinator.send(descriptor, request).await.map(drop)
    }
}
