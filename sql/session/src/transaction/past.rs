//! AS OF SYSTEM TIME: reading what was.
//!
//! ```text
//! SELECT … FROM t AS OF SYSTEM TIME '-10s'       one statement
//! BEGIN AS OF SYSTEM TIME '2026-11-23 12:00+00'  a transaction
//!
//! '-10s'                    an interval before now
//! '2026-11-23 12:00:00+00'  a timestamp, with the session's time zone if it names none
//! 465898567680000000        an oracle timestamp, as a decimal number
//! ```
//!
//! The timeline (`core_domain::timeline`) turns times into oracle timestamps.
//!
//! Such a transaction only reads. Below the garbage collection's threshold it is refused (72000), in
//! the future too (22023), and where a table has changed since then (0A000): its rows of then are not
//! read by its columns of now, unless the others were merely dropped (`begin/snapshot_schema.rs`).

use super::control::begin_conflict;
use crate::moments::{self, Named, invalid};
use crate::state::Session;
use crate::state::transaction::Block;
use core_domain::time::cluster_micros;
use core_domain::{CLOCK_OFFSET_MAX, Moment, Timeline, Timestamp};
use datum::blanks::TrimBlanks;
use sql_error::{SqlError, SqlResult};
use syntax::options::TxnModes;

impl Session {
    /// SET TRANSACTION SNAPSHOT. An exported snapshot is its timestamp, so the transaction reads the past, on any node.
    pub async fn import_snapshot(&mut self, id: &str) -> SqlResult<()> {
        if self.txn.kv.is_some() || self.txn.as_of.is_some() || !self.txn.savepoints.is_empty() {
            return Err(SqlError::new(
                "25001",
                "SET TRANSACTION SNAPSHOT must be called before any query",
            ));
        }
        if self.txn.block == Block::None || !self.txn.isolation.keeps_snapshot() {
            return Err(SqlError::new(
                "0A000",
                "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ",
            ));
        }
        let now = self.server.kv.now().await?;
        let at = id.parse().ok().map(Timestamp).filter(|at| *at <= now);
        let at = at.ok_or_else(|| {
            SqlError::new("22023", format!("invalid snapshot identifier: \"{id}\""))
        })?;
        self.txn
            .set_modes(&self.core, &TxnModes { read_only: Some(true), ..TxnModes::default() })?;
        (self.txn.as_of, self.txn.as_of_text) = (Some(at), Some(id.into()));
        // From now on it holds the snapshot itself, whatever becomes of the exporter.
        self.txn.open(&self.server).await?;
        Ok(())
    }
}

/// Lets the transaction that is about to be opened read the past.
pub(super) async fn read_past(session: &mut Session, text: &str) -> SqlResult<()> {
    if session.txn.kv.is_some() {
        // Opened by this statement a moment ago, or by BEGIN with a time of its own.
        return match session.txn.as_of_text.as_deref() == Some(text) {
            true => Ok(()),
            false => Err(SqlError::unsupported(
                "AS OF SYSTEM TIME in a transaction that reads another time",
            )
            .with_hint("Use BEGIN AS OF SYSTEM TIME.")),
        };
    }
    if session.txn.block == Block::Explicit && session.txn.as_of_text.as_deref() != Some(text) {
        return Err(SqlError::unsupported(
            "AS OF SYSTEM TIME of a statement in a transaction block",
        )
        .with_hint("Use BEGIN AS OF SYSTEM TIME."));
    }
    if session.txn.as_of.is_none() {
        session.txn.as_of = Some(moment(session, text).await?);
        session.txn.as_of_text = Some(text.into());
        session.txn.read_only = true;
    }
    Ok(())
}

/// BEGIN AS OF SYSTEM TIME.
pub(super) async fn begin_past(
    session: &mut Session,
    modes: &TxnModes,
    text: &str,
) -> SqlResult<&'static str> {
    if modes.read_only == Some(false) {
        return Err(SqlError::new("42601", "AS OF SYSTEM TIME specified with READ WRITE mode"));
    }
    if session.txn.block != Block::None && session.txn.kv.is_some() {
        return Err(begin_conflict());
    }
    let at = moment(session, text).await?;
    let was_in_block = session.txn.block == Block::Explicit;
    let tag = session.begin(&TxnModes { read_only: Some(true), ..*modes })?;
    if !was_in_block {
        session.txn.as_of = Some(at);
        session.txn.as_of_text = Some(text.into());
    }
    Ok(tag)
}

/// The oracle timestamp that `text` means now.
pub(crate) async fn moment(session: &Session, text: &str) -> SqlResult<Timestamp> {
    let named = moments::parse_past(&session.effective, text.trim_blanks())?;
    // What replicas here can answer must not need the oracle.
    if let Some((drawn, ago)) = session.server.kv.last_allocated() {
        let present = cluster_micros();
        let asked = present - ago.as_micros() as i64;
        let timeline = session.server.timeline_through(drawn, asked, present);
        let moment = named.on(&timeline, present);
        if matches!(moment, Moment::Exact(at) | Moment::Assumed(at) if at <= drawn) {
            return moments::accept_moment(&session.core, text, moment, is_doubtful(&timeline));
        }
    }
    let (now, timeline) = session.server.now_on_timeline().await?;
    let present = cluster_micros();
    let at = moments::accept_moment(
        &session.core,
        text,
        named.on(&timeline, present),
        is_doubtful(&timeline),
    )?;
    let is_past = match named {
        Named::Timestamp(at) => at <= now,
        // Another node may have shown it already.
        Named::Time(time) => time <= present + CLOCK_OFFSET_MAX.as_micros() as i64,
        Named::Ago(_) => true,
    };
    match is_past || at <= now {
        true => Ok(at.min(now)),
        false => Err(invalid(text, "it lies in the future")),
    }
}

/// Whether the timestamps did not follow the clock when the timeline began.
fn is_doubtful(timeline: &Timeline) -> bool {
    timeline.initial_error() > CLOCK_OFFSET_MAX
}
