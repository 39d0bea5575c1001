//! `standby_switch_over`: a standby takes its primary's place, and loses nothing.
//!
//! ```text
//! catch up ─▶ fence the primary ─▶ apply up to the fence ─▶ promote
//!             └──────────────── no cluster takes writes ─────────┘
//! ```
//!
//! Each step is durable, and does nothing the second time. So the call can be repeated after a failure of either cluster.

use super::protocol::{Greeting, Link, Request};
use super::state::{Following, Position, State};
use super::{follower, overtaken, promotion, refusal};
use core_domain::Timestamp;
use core_domain::services::Service;
use session::Server;
use sql_error::SqlResult;
use std::time::Duration;

const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Returns the old primary's time at which this cluster has taken over.
pub(super) async fn switch_over(server: &Server) -> SqlResult<Option<i64>> {
    let following = match State::read(server).await? {
        State::Standby(following) => following,
        State::Primary(Some(origin)) => return Ok(Some(origin.taken.time)),
        _ => return Err(refusal("this cluster is not a standby")),
    };
    let mut link = follower::connect(server, &following, false).await?;
    let greeting: Greeting = link.call(Request::Hello).await?;
    apply_upto(server, &mut link, following.job, greeting.now).await?;
    let fence: Timestamp = link.call(Request::Fence).await?;
    let finish = async {
        apply_upto(server, &mut link, following.job, fence).await?;
        promotion::promote(server, Some(following.job)).await
    };
    finish.await.map_err(|error| {
        error.with_hint("The old primary is fenced. Call shanghai.standby_switch_over() again.")
    })
}

/// Works beside the job, whatever its delay is.
async fn apply_upto(server: &Server, link: &mut Link, job: u64, upto: Timestamp) -> SqlResult<()> {
    let tracker = Service::Standby.tracker();
    loop {
        let following = match State::read(server).await? {
            State::Standby(own) if own.job == job => Following { delay: Duration::ZERO, ..own },
            _ => return Err(overtaken()),
        };
        match following.position {
            Position::Applied(moment) if moment.at >= upto => return Ok(()),
            Position::Applied(_) => {}
            Position::Copying { .. } | Position::Rewinding { .. } => {
                return Err(refusal("this standby has no complete copy yet"));
            }
        }
        let outcome = follower::step(server, link, &following, &tracker).await;
        match outcome {
            // The job was faster.
            Err(error) if error.sqlstate.starts_with("40") => tokio::time::sleep(RETRY_PAUSE).await,
            Err(error) => return Err(error),
            Ok(_) => {}
        }
    }
}
