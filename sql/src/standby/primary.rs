//! The primary's side: it serves exports, and keeps a hold on garbage collection for each standby.
//!
//! The collector deletes a hold that is older than `backup_gc_wait_max`, or sooner on a nearly full disk. Each page is
//! checked against the hold after it was read, so a standby never applies an interval with a gap.

use super::fence;
use super::protocol::{EXPORTS_MAX, Envelope, Greeting, Interval, Page, Request, decode, encode};
use super::state::{Following, Identity, Moment, Position, State};
use super::{lost, refusal};
use crate::backups::dropped_at;
use core_domain::history::{Export, Versions, encode_hold, pack};
use core_domain::standby::standby_hold_key;
use core_domain::{AuditKind, Timestamp};
use session::Server;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// A page ends with the export that takes it past one of these.
const PAGE_BYTES: usize = 1 << 20;
const PAGE_TIME: Duration = Duration::from_secs(2);
/// A hold is moved no more often, because each move is a commit.
const HOLD_STEP: Duration = Duration::from_secs(5);
/// A standby that is far behind gets so much of its backlog at once, so that a failure repeats only a part.
const BACKLOG_PARTS: u64 = 8;
const PART_MIN: Duration = Duration::from_secs(60);
const CLUSTER_NAME_BYTES: usize = 32;

/// Answers one encoded request.
pub(super) async fn answer(server: &Server, user: &str, text: &str) -> SqlResult<String> {
    let envelope: Envelope = decode(text)?;
    check(server, &envelope)?;
    let standby = envelope.standby.as_str();
    let audit = |what: &str| {
        server.audit(AuditKind::Backup, user.to_owned(), format!("{what} the standby {standby}"));
    };
    Ok(match envelope.request {
        Request::Hello => encode(&greeting(server).await?),
        Request::Start => {
            let moment = place_hold(server, standby).await?;
            audit("began a copy for");
            encode(&moment)
        }
        Request::Next { after, delay } => encode(&interval(server, standby, after, delay).await?),
        Request::Page(exports) => encode(&page(server, standby, exports).await?),
        Request::Fence => {
            let at = fence::fence(server, standby).await?;
            audit("fenced the cluster for");
            encode(&at)
        }
    })
}

/// Ends the hold of a standby that is gone.
pub(super) async fn forget(server: &Server, standby: &str) -> SqlResult<()> {
    let (txn, key) = (records::begin(&*server.kv).await?, standby_hold_key(standby));
    if standby.len() != CLUSTER_NAME_BYTES || records::lock_value(&*txn, &key).await?.is_none() {
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, "this cluster has no such standby")
            .with_hint("shanghai.standby_status() lists them."));
    }
    txn.delete(key)?;
    txn.commit().await?;
    Ok(())
}

/// Returns the hold.
///
/// # Errors
/// 72000 unless the versions since `needed` are still kept for `standby`.
pub(super) async fn check_hold(
    server: &Server,
    standby: &str,
    needed: Timestamp,
) -> SqlResult<Timestamp> {
    let txn = records::begin_reading(&*server.kv).await?;
    let hold: Option<Timestamp> = records::read_record(&*txn, &standby_hold_key(standby)).await?;
    match hold {
        Some(hold) if hold <= needed => Ok(hold),
        // Another node of the standby has gone on.
        Some(_) => Err(super::overtaken()),
        None => Err(lost("the changes since its position are no longer kept")),
    }
}

fn check(server: &Server, envelope: &Envelope) -> SqlResult<()> {
    let (own, version) =
        (Identity::of(server), server.config.cluster_view.cluster_version().active());
    if envelope.standby.len() != CLUSTER_NAME_BYTES || envelope.standby == own.cluster {
        return Err(refusal("a cluster cannot follow itself"));
    }
    if envelope.version < version {
        return Err(refusal(format!("the standby must be upgraded to cluster version {version}")));
    }
    match &envelope.primary {
        Some(meant) if *meant == own => Ok(()),
        Some(meant) if meant.cluster == own.cluster => {
            Err(lost("its primary was recovered from a lost majority"))
        }
        None if matches!(envelope.request, Request::Hello) => Ok(()),
        _ => Err(refusal("the connection string leads to another cluster than the primary")),
    }
}

async fn greeting(server: &Server) -> SqlResult<Greeting> {
    let origin = match State::read(server).await? {
        State::Primary(origin) => origin,
        State::Fencing { .. }
        | State::Fenced { .. }
        | State::Standby(Following { position: Position::Applied(_), .. }) => None,
        State::Standby(_) => {
            return Err(refusal("that cluster is a standby which has no complete copy yet"));
        }
    };
    let (now, settings) = (server.kv.now().await?, server.settings.current());
    Ok(Greeting {
        identity: Identity::of(server),
        now,
        origin,
        are_privileges_enforced: settings.text("privileges") == "enforced",
        hold_max: settings.duration("backup_gc_wait_max"),
    })
}

async fn place_hold(server: &Server, standby: &str) -> SqlResult<Moment> {
    let (txn, key) = (records::begin(&*server.kv).await?, standby_hold_key(standby));
    records::lock_value(&*txn, &key).await?;
    let (at, timeline) = server.now_on_timeline().await?;
    txn.put(key, encode_hold(at))?;
    txn.commit().await?;
    Ok(Moment { at, time: timeline.time_of(at) })
}

async fn interval(
    server: &Server,
    standby: &str,
    after: Timestamp,
    delay: Duration,
) -> SqlResult<Interval> {
    let (now, timeline) = server.now_on_timeline().await?;
    expect_past(after, now)?;
    if check_hold(server, standby, after).await? < after.minus(HOLD_STEP) {
        let (txn, key) = (records::begin(&*server.kv).await?, standby_hold_key(standby));
        // A hold that the collector has deleted must stay away.
        if records::lock_record::<Timestamp>(&*txn, &key).await?.is_some_and(|hold| hold < after) {
            txn.put(key, encode_hold(after))?;
        }
        txn.commit().await?;
    }
    let due = if delay.is_zero() { now } else { timeline.rewind(now, delay) };
    let backlog_ms = due.physical_ms().saturating_sub(after.physical_ms());
    let end = due.min(after.plus(Duration::from_millis(backlog_ms / BACKLOG_PARTS).max(PART_MIN)));
    Ok(Interval {
        end: Moment { at: end, time: timeline.time_of(end) },
        is_last: end == due,
        dropped: dropped_at(&*server.kv, after).await?,
    })
}

async fn page(server: &Server, standby: &str, exports: Vec<Export>) -> SqlResult<Page> {
    if exports.len() > EXPORTS_MAX || exports.iter().any(|export| export.span.is_empty()) {
        return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "the request is malformed"));
    }
    let newest = exports.iter().map(|export| export.upto).max().unwrap_or_default();
    let oldest = exports.iter().map(|export| export.after.unwrap_or(export.upto)).min();
    expect_past(newest, server.kv.now().await?)?;
    let (mut rest, mut versions, began) = (VecDeque::from(exports), Vec::new(), Instant::now());
    while versions.len() < PAGE_BYTES && began.elapsed() < PAGE_TIME {
        let Some(export) = rest.pop_front() else { break };
        let exported = server.kv.export(export).await?;
        let mut last = None;
        for version in Versions(exported.versions) {
            let version = version?;
            // Any version of a system key may tell of a dropped span.
            if version.key.is_system() || last.as_ref() != Some(&version.key) {
                let (key, value) = (version.key.as_slice(), version.value.as_deref());
                pack(&mut versions, key, version.commit, value);
            }
            last = Some(version.key);
        }
        if let Some(export) = exported.rest {
            rest.push_front(export);
        }
    }
    check_hold(server, standby, oldest.unwrap_or(Timestamp::MAX)).await?;
    Ok(Page { versions: versions.into(), rest: rest.into() })
}

/// A read at a timestamp that the oracle has not reached would push later commits above it.
fn expect_past(asked: Timestamp, now: Timestamp) -> SqlResult<()> {
    if asked > now { Err(lost("it is ahead of its primary")) } else { Ok(()) }
}
