//! Requests that are addressed by their keys, and follow them when ranges split or merge.

use crate::routing::sender::RangeSender;
use core_domain::{Key, KvResult, TxnId};
use replication::RangeDescriptor;
use std::sync::Arc;
use transactions::{RangeError, RangeRequest, RangeResponse, kv_error};

/// How many ranges a transaction asks at the same time.
pub(crate) const RANGES_AT_ONCE: usize = 16;

impl RangeSender {
    /// A request about one key that meets no intents.
    pub(crate) async fn at_key(&self, key: &Key, request: RangeRequest) -> KvResult<RangeResponse> {
        loop {
            let descriptor = self.locate(key).await?;
            match self.send(&descriptor, request.clone()).await {
                Ok((response, _)) => return Ok(response),
                Err(RangeError::WrongRange { .. }) => {}
                Err(error) => {
                    return Err(kv_error(descriptor.range, error));
                }
            }
        }
    }

    /// Tells each range of `keys` about those that it has.
    pub(crate) async fn tell_ranges(
        &self,
        keys: Vec<Key>,
        request: impl Fn(Vec<Key>) -> RangeRequest,
    ) -> KvResult<()> {
        let mut left = keys;
        while !left.is_empty() {
            let descriptor = self.locate(&left[0]).await?;
            let (here, elsewhere): (Vec<Key>, Vec<Key>) =
                left.into_iter().partition(|key| descriptor.span.contains(key));
            left = elsewhere;
            match self.send(&descriptor, request(here.clone())).await {
                Ok(_) => {}
                Err(RangeError::WrongRange { .. }) => left.extend(here),
                Err(error) => {
                    return Err(kv_error(descriptor.range, error));
                }
            }
        }
        Ok(())
    }

    /// Tells the leader of `key`'s range that `txn` lives. What is learnt of a split sends the next beats after its locks.
    pub(crate) async fn beat_at(&self, key: &Key, txn: TxnId) -> KvResult<()> {
        for _ in 0..3 {
            let descriptor = self.locate(key).await?;
            let beat = RangeRequest::Heartbeat { txn, generation: descriptor.generation };
            match self.send(&descriptor, beat).await {
                Ok(_) => return Ok(()),
                // It has heard, and so has this node.
                Err(RangeError::WrongRange { .. }) => {}
                Err(error) => {
                    return Err(kv_error(descriptor.range, error));
                }
            }
        }
        Ok(())
    }

    /// Takes those of `positions` whose keys are in the first [`RANGES_AT_ONCE`] ranges, by range and in their order.
    pub(crate) async fn take_by_range<'k>(
        &self,
        positions: &mut Vec<usize>,
        key: impl Fn(usize) -> &'k Key,
    ) -> KvResult<Vec<(Arc<RangeDescriptor>, Vec<usize>)>> {
        let mut shares = Vec::new();
        while shares.len() < RANGES_AT_ONCE
            && let Some(first) = positions.first().copied()
        {
            let descriptor = self.locate(key(first)).await?;
            let here = positions.extract_if(.., |at| descriptor.span.contains(key(*at))).collect();
            shares.push((descriptor, here));
        }
        Ok(shares)
    }

    /// One of `keys` for each range that they are in.
    pub(crate) async fn locate_all(
        &self,
        mut keys: Vec<Key>,
    ) -> KvResult<Vec<(Arc<RangeDescriptor>, Key)>> {
        let mut found = Vec::new();
        while let Some(key) = keys.pop() {
            let descriptor = self.locate(&key).await?;
            keys.retain(|other| !descriptor.span.contains(other));
            found.push((descriptor, key));
        }
        Ok(found)
    }
}
