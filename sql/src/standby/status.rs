//! What `shanghai.standby_status()`, health and metrics show.

use super::state::{Following, Position, State};
use super::{Standbys, time};
use core_domain::history::decode_hold;
use core_domain::services::Tracker;
use core_domain::standby::{standby_hold_key, state_key};
use core_domain::time::cluster_micros;
use core_domain::{KvTransaction, Span, Timestamp};
use datum::{Datum, Interval};
use session::Server;
use sql_base::{Row, records};
use sql_error::{SqlResult, sqlstate};
use std::sync::Weak;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

/// Of a cluster that is read-only.
#[derive(Clone, Copy, Debug)]
pub struct StandbyStatus {
    /// As in `shanghai.standby_status()`.
    pub status: &'static str,
    /// The age of its data, including the delay. `None` unless it has a complete copy.
    pub lag: Option<Duration>,
    pub delay: Duration,
}

/// As of a second ago. `None` on a primary.
pub fn standby_status(server: &Server) -> Option<StandbyStatus> {
    Standbys::of(server).seen.lock().as_ref().and_then(status_of)
}

/// The primary's timestamp whose data the snapshot of `txn` has. `None` unless the cluster is a standby with a complete copy.
///
/// # Errors
/// Those of the read.
pub async fn standby_position(txn: &dyn KvTransaction) -> SqlResult<Option<Timestamp>> {
    Ok(match records::read_record::<State>(txn, &state_key()).await? {
        Some(State::Standby(Following { position: Position::Applied(moment), .. })) => {
            Some(moment.at)
        }
        _ => None,
    })
}

/// Keeps [`standby_status`] current. A writable cluster reads nothing.
pub(crate) async fn watch(server: Weak<Server>, tracker: Tracker) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(server) = server.upgrade() else { return };
        if let Err(error) = tracker.attempt(look(&server)).await {
            tracing::debug!(target: "sql::standby", %error, "failed to read the standby's state");
        }
    }
}

/// One row for this cluster if it is read-only, and one for each standby that it keeps a hold for.
pub(super) async fn rows(server: &Server) -> SqlResult<Vec<Row>> {
    let (state, mut rows) = (State::read(server).await?, Vec::new());
    if let Some(own) = status_of(&state) {
        let (peer, error) = match &state {
            State::Standby(Following { primary, failure, .. }) => {
                (Some(primary.cluster.as_str()), failure.as_ref().map(|(_, text)| text.as_str()))
            }
            State::Fenced { successor, .. } => (Some(successor.as_str()), None),
            State::Primary(_) | State::Fencing { .. } => (None, None),
        };
        rows.push(row(own.status, peer, state.replay_time(), error));
    }
    let (txn, prefix) = (records::begin_reading(&*server.kv).await?, standby_hold_key(""));
    for (key, value) in records::scan(&*txn, Span::prefix(prefix.clone())).await? {
        let standby = String::from_utf8_lossy(&key.as_slice()[prefix.len()..]);
        let held = server.timeline().time_of(decode_hold(&value)?);
        rows.push(row("serving", Some(&*standby), Some(held), None));
    }
    Ok(rows)
}

async fn look(server: &Server) -> SqlResult<()> {
    let state = if server.read_only.is_closed() { Some(State::read(server).await?) } else { None };
    *Standbys::of(server).seen.lock() = state;
    Ok(())
}

fn status_of(state: &State) -> Option<StandbyStatus> {
    let (status, delay) = match state {
        State::Primary(_) => return None,
        State::Fencing { .. } | State::Fenced { .. } => ("fenced", Duration::ZERO),
        State::Standby(following) => {
            let status = match (&following.failure, &following.position) {
                (Some((code, _)), _) if code == sqlstate::SNAPSHOT_TOO_OLD => "lost",
                (Some(_), _) => "failing",
                (None, Position::Copying { .. }) => "copying",
                (None, Position::Rewinding { .. }) => "rewinding",
                (None, Position::Applied(_)) => "following",
            };
            (status, following.delay)
        }
    };
    let lag = state.replay_time().map(|time| Duration::from_micros(age(time).unsigned_abs()));
    Some(StandbyStatus { status, lag, delay })
}

fn row(status: &str, peer: Option<&str>, applied: Option<i64>, error: Option<&str>) -> Row {
    let lag = applied.map_or(Datum::Null, |applied| Interval::new(0, 0, age(applied)).into());
    vec![status.into(), peer.into(), time(applied), lag, error.into()]
}

/// In microseconds. The other cluster's clock may be ahead.
fn age(time: i64) -> i64 {
    cluster_micros().saturating_sub(time).max(0)
}
