//! One key read by itself, wherever it is led: a transaction that is over with its answer.
//!
//! ```text
//! oracle led at   key led at
//! here            n2            draw R, GetVersion at R              one round trip
//! n2              here          draw R, read at R                    one
//! n2              n2            GetVersion: its leader draws R       one
//! n2              n3            draw R, GetVersion at R              two
//! ```
//!
//! The key's leader knows the newest version by its lease, without any R. But a reader also has to have a
//! place among the others:
//!
//! ```text
//! t0   draws 50 for its commit of row a, which is still on its way to a's leader
//! s    draws 55, to read both rows in a moment
//! t1   commits row b at 60, and its client is told
//! r    begins, and finds nothing at a: t0 comes after r, as r does after t1
//! t0   arrives, and commits at 50 unless r has raised `max_ts` there
//! s    reads: t0 is there, t1 is not
//! ```
//!
//! R is drawn after r has begun, so it is 60 or more, and t0 commits above it.

use crate::intents::resolver::IntentResolver;
use crate::routing::sender::{RangeSender, surprise};
use crate::timestamp::oracle_client::OracleClient;
use core_domain::{ConsistencyLevel, Key, KvResult, PointRead, Timestamp, Value};
use placement::Snapshots;
use std::sync::Arc;
use std::time::{Duration, Instant};
use transactions::{KeyUse, RangeError, RangeRequest, RangeResponse, kv_error};

/// Reads at leaders without a transaction.
pub(crate) struct LeaderReads {
    pub sender: Arc<RangeSender>,
    pub oracle: Arc<OracleClient>,
    pub resolver: Arc<IntentResolver>,
    pub snapshots: Arc<Snapshots>,
}

impl LeaderReads {
    /// If the oracle and the key are led here and nothing has to be waited for.
    pub(crate) fn try_read_point(&self, key: &Key) -> Option<PointRead> {
        let at = self.sender.try_draw()?;
        let (seen, value) = self
            .sender
            .try_get(key, at, KeyUse::Statement)?
            .unwrap_or_else(|| no_version(&self.sender, at));
        Some(PointRead { seen, ..self.point_here(value, at) })
    }

    /// What this node has answered by itself.
    pub(crate) fn point_here(&self, value: Option<Value>, at: Timestamp) -> PointRead {
        let (seen, node, served) = (Timestamp::ZERO, self.sender.node(), ConsistencyLevel::Strong);
        let (staleness, waited, redirects) = Default::default();
        PointRead { value, at, seen, node, served, staleness, waited, redirects }
    }

    /// # Errors
    /// `Unavailable`: the key's leader, or the oracle, does not answer.
    pub(crate) async fn read_point(&self, key: &Key) -> KvResult<PointRead> {
        // Whatever is drawn from now on is above what may be dropped meanwhile.
        let _held = self.snapshots.hold();
        let mut at = self.sender.try_draw();
        let (mut attempt, mut waited) = (0, Duration::ZERO);
        loop {
            let descriptor = self.sender.locate(key).await?;
            let may_draw = self.sender.is_led_by_oracle(descriptor.range);
            // Whoever comes next commits above a timestamp that stays, and is not in the way.
            if at.is_none() && (!may_draw || attempt > 0) {
                at = Some(self.oracle.draw().await?);
            }
            let request = RangeRequest::GetVersion { key: key.clone(), at };
            match self.sender.send(&descriptor, request).await {
                Ok((RangeResponse::Version { at, version, catalog }, served)) => {
                    self.oracle.hear_of_catalog(catalog);
                    let (seen, value) = version.unwrap_or_default();
                    return Ok(PointRead {
                        value,
                        at,
                        seen,
                        node: served.node,
                        served: ConsistencyLevel::Strong,
                        staleness: Duration::ZERO,
                        waited: waited + served.waited,
                        redirects: served.redirects,
                    });
                }
                Ok((other, _)) => return Err(surprise("a read", &other)),
                Err(RangeError::WrongRange { .. }) => {}
                Err(RangeError::Intents(foreign)) => {
                    let started = Instant::now();
                    self.resolver.clear_intents(foreign, attempt).await?;
                    waited += started.elapsed();
                    attempt += 1;
                }
                Err(error) => return Err(kv_error(descriptor.range, error)),
            }
        }
    }
}

/// Stands for the version of a key that has none here at `at`: a deletion that may have been collected.
pub(crate) fn no_version(sender: &RangeSender, at: Timestamp) -> (Timestamp, Option<Value>) {
    (sender.evaluator().tombstones_removed_until().min(at), None)
}
