//! The timeline, as far as this node can vouch for it.
//!
//! A node's copy may lack the newest anchor, and a cluster that is being upgraded has none. So the copy is checked against a
//! timestamp whose time this node knows. If it does not fit, that observation is all there is.

use super::Server;
use core_domain::time::cluster_micros;
use core_domain::{CLOCK_OFFSET_MAX, Timeline, Timestamp};
use sql_error::SqlResult;
use std::sync::Arc;
use std::time::Duration;

/// A timestamp that is further ahead than this suggests an anchor that the copy lacks.
const SURPRISE_MIN: Duration = Duration::from_millis(5);

impl Server {
    /// This node's copy, unchecked.
    pub fn timeline(&self) -> Arc<Timeline> {
        self.config.cluster_view.timeline()
    }

    /// A timeline that holds up to `drawn`, which the oracle allocated between the times `asked` and `answered`.
    pub(crate) fn timeline_through(
        &self,
        drawn: Timestamp,
        asked: i64,
        answered: i64,
    ) -> Arc<Timeline> {
        let (timeline, slack) = (self.timeline(), CLOCK_OFFSET_MAX.as_micros() as i64);
        let is_plausible = (asked - slack..=answered + slack).contains(&timeline.time_of(drawn));
        match timeline.last().is_some() && is_plausible {
            true => timeline,
            false => Arc::new(Timeline::observed(drawn, asked, answered)),
        }
    }

    /// A new timestamp, and a timeline that holds up to it. Other nodes are asked only if this node's copy is outdated.
    pub async fn now_on_timeline(&self) -> SqlResult<(Timestamp, Arc<Timeline>)> {
        let asked = cluster_micros();
        let drawn = self.kv.now().await?;
        let (answered, timeline, view) =
            (cluster_micros(), self.timeline(), &self.config.cluster_view);
        let is_outdated = timeline.last().is_none()
            || timeline.time_of(drawn) > answered + SURPRISE_MIN.as_micros() as i64;
        if is_outdated {
            view.refresh_timeline().await;
        }
        Ok((drawn, self.timeline_through(drawn, asked, answered)))
    }
}
