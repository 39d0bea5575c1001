//! Requests for a leader on this node: their admission, how long a caller on the same node waits for them, and the reads that
//! need no request.

use crate::routing::patience::ATTEMPT_MIN;
use crate::routing::request_kinds::{has_effects, is_quick, priority, weight, written_bytes};
use crate::routing::sender::{Attempt, Miss, RangeSender};
use admission::wait_limit;
use core_domain::fail_points::FailPoint;
use core_domain::{Key, KvError, KvResult, RangeId, SpansPage, Timestamp, Value};
use replication::Leadership;
use std::sync::Arc;
use std::time::Instant;
use transactions::{Group, RangeRequest, ScanRef};

impl RangeSender {
    /// The values of `keys` at `at`, if they are all in one range that is led here, and nothing has to be waited for.
    pub(crate) fn try_get_many(&self, keys: &[Key], at: Timestamp) -> Option<Vec<Option<Value>>> {
        self.evaluator.try_get_many(&self.group_to_read(keys.first()?)?, keys, at)
    }

    /// The same for the first page of `scan`.
    pub(crate) fn try_scan(&self, scan: ScanRef<'_>) -> Option<SpansPage> {
        self.evaluator.try_scan(&self.group_to_read(&scan.spans.first()?.start)?, scan)
    }

    /// The replica here that has `key`. Fail points hit only requests, so a simulation sends half of the reads as requests.
    fn group_to_read(&self, key: &Key) -> Option<Arc<dyn Group>> {
        if FailPoint::are_armed() && core_domain::random_range::<u32>(0..2) == 0 {
            return None;
        }
        let group: Arc<dyn Group> = self.store.group_at(key)?;
        Some(group)
    }

    /// `asked` is when the request was made; `started`, since when a leader is looked for.
    pub(crate) async fn attempt_here(
        &self,
        group: Arc<dyn Group>,
        request: &RangeRequest,
        (asked, started): (Instant, Instant),
    ) -> Attempt {
        let range = group.range();
        self.evaluator.count_request(range, None, weight(request));
        if let Err(error) = self.admit(range, request, false).await {
            return Ok(Err(error.into()));
        }
        let needs_quorum = || {
            matches!(request, RangeRequest::Confirmed(_))
                || !matches!(group.leadership(), Leadership::Serving { .. })
        };
        let answer = if is_quick(request) && needs_quorum() {
            let mut answer = Box::pin(self.evaluator.execute(&group, request.clone()));
            loop {
                let left = self.time_left(started).max(ATTEMPT_MIN);
                if let Ok(answer) = tokio::time::timeout(left, &mut answer).await {
                    break answer;
                }
                let is_only_slow = matches!(group.leadership(), Leadership::Serving { .. })
                    && self.hears_majority(&group.descriptor());
                if !is_only_slow {
                    return Err(Miss::Not("no quorum answers".into()));
                }
                if let Some(interrupt) = self.interrupt(asked) {
                    return Ok(Err(interrupted(range, interrupt).into()));
                }
            }
        } else {
            let answer = std::pin::pin!(self.evaluate(&group, request.clone()));
            match has_effects(request) {
                true => match wait_limit::within(self.tuning.outcome_timeout, answer).await {
                    Ok(answer) => answer,
                    Err(interrupt) => return Err(Miss::Maybe(interrupt.reason().into())),
                },
                false => answer.await,
            }
        };
        Ok(self.unless_damaged(range, answer).await)
    }

    /// Waits until `request` may be evaluated. `is_remote`: it comes from another node.
    ///
    /// # Errors
    /// The session has given up.
    pub(crate) async fn admit(
        &self,
        range: RangeId,
        request: &RangeRequest,
        is_remote: bool,
    ) -> KvResult<()> {
        if let RangeRequest::BulkWrite(part) = request
            && let Some(replica) = self.store.group(range)
        {
            Box::pin(replica.pace(part.writes.bytes().len())).await;
            self.note_load();
        }
        if let Some(priority) = priority(request, is_remote) {
            admission::controller().admit(priority).await;
        }
        self.throttle(range, || written_bytes(request)).await
    }

    /// Delays a write of so many `bytes` to `range` while compactions are behind.
    ///
    /// # Errors
    /// The session has given up.
    pub(crate) async fn throttle(
        &self,
        range: RangeId,
        bytes: impl FnOnce() -> usize,
    ) -> KvResult<()> {
        let writes = admission::controller().writes();
        if writes.bytes_per_second().is_none()
            || self.store.leadership(range) == Leadership::Follower
        {
            return Ok(());
        }
        match bytes() {
            0 => Ok(()),
            bytes => Box::pin(wait_limit::within(ATTEMPT_MIN, writes.admit(bytes)))
                .await
                .map_err(|interrupt| interrupted(range, interrupt)),
        }
    }
}

/// The error of a request that its session has given up, and that has had no effect.
pub(crate) fn interrupted(range: RangeId, interrupt: wait_limit::Interrupt) -> KvError {
    KvError::Unavailable { range, reason: interrupt.reason().to_owned() }
}
