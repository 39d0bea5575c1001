//! An attempt under a simulation's [fail points](core_domain::fail_points). They also hit requests to a leader on this node.

use crate::routing::sender::{Attempt, Miss, RangeSender, Target};
use core_domain::RangeId;
use core_domain::fail_points::FailPoint;
use std::time::Instant;
use tokio::time::sleep;
use transactions::RangeRequest;

impl RangeSender {
    /// `times`: when the request was made, and since when a leader is looked for.
    pub(crate) async fn attempt_with_fail_points(
        &self,
        range: RangeId,
        target: Target,
        request: &RangeRequest,
        times: (Instant, Instant),
    ) -> Attempt {
        let kind = request.name();
        if let Some(delay) = FailPoint::RequestOvertaken.hit(kind)
            && let Some(sender) = self.this.upgrade()
        {
            let request = request.clone();
            tokio::spawn(async move {
                sleep(delay).await;
                drop(sender.attempt_at(range, target, &request, times).await);
            });
            return Err(Miss::Maybe("the request has timed out".into()));
        }
        if let Some(delay) = FailPoint::RequestDelayed.hit(kind) {
            sleep(delay).await;
        }
        let answer = self.attempt_at(range, target, request, times).await;
        if let Some(delay) = FailPoint::AnswerDelayed.hit(kind) {
            sleep(delay).await;
        }
        match FailPoint::AnswerLost.hit(kind) {
            Some(_) => Err(Miss::Maybe("the answer was lost".into())),
            None => answer,
        }
    }

    async fn attempt_at(
        &self,
        range: RangeId,
        target: Target,
        request: &RangeRequest,
        times: (Instant, Instant),
    ) -> Attempt {
        match target {
            Target::Here(group) => self.attempt_here(group, request, times).await,
            Target::There(place) => self.attempt_there(range, place, request, times).await,
        }
    }
}
