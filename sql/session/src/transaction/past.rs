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
use super::transaction::Block;
use super::{Session, now_micros};
use backup::{BackupError, Chain, Destination};
use core_domain::{CLOCK_OFFSET_MAX, Moment, Timeline, Timestamp};
use datum::blanks::TrimBlanks;
use datum::datetime::{parse_interval, parse_timestamptz};
use sql_base::{SqlError, SqlResult};
use syntax::options::TxnModes;

/// A point in the past, as a statement names it. Times are in microseconds.
#[derive(Clone, Copy)]
enum Named {
    Timestamp(Timestamp),
    Time(i64),
    Ago(i64),
}

impl Named {
    /// What it means by `timeline`, while the clock shows `present`.
    fn on(self, timeline: &Timeline, present: i64) -> Moment {
        match self {
            Self::Timestamp(at) => Moment::Exact(at),
            Self::Time(time) => timeline.moment(time, present),
            Self::Ago(micros) => timeline.moment_ago(micros, present),
        }
    }
}

impl Session {
    /// Lets the transaction that is about to be opened read the past.
    pub(super) async fn read_past(&mut self, text: &str) -> SqlResult<()> {
        if self.txn.kv.is_some() {
            // Opened by this statement a moment ago, or by BEGIN with a time of its own.
            return match self.txn.as_of_text.as_deref() == Some(text) {
                true => Ok(()),
                false => Err(SqlError::unsupported(
                    "AS OF SYSTEM TIME in a transaction that reads another time",
                )
                .with_hint("Use BEGIN AS OF SYSTEM TIME.")),
            };
        }
        if self.txn.block == Block::Explicit && self.txn.as_of_text.as_deref() != Some(text) {
            return Err(SqlError::unsupported(
                "AS OF SYSTEM TIME of a statement in a transaction block",
            )
            .with_hint("Use BEGIN AS OF SYSTEM TIME."));
        }
        if self.txn.as_of.is_none() {
            self.txn.as_of = Some(self.moment(text).await?);
            self.txn.as_of_text = Some(text.into());
            self.txn.read_only = true;
        }
        Ok(())
    }

    /// BEGIN AS OF SYSTEM TIME.
    pub(super) async fn begin_past(
        &mut self,
        modes: &TxnModes,
        text: &str,
    ) -> SqlResult<&'static str> {
        if modes.read_only == Some(false) {
            return Err(SqlError::new("42601", "AS OF SYSTEM TIME specified with READ WRITE mode"));
        }
        if self.txn.block != Block::None && self.txn.kv.is_some() {
            return Err(begin_conflict());
        }
        let at = self.moment(text).await?;
        let was_in_block = self.txn.block == Block::Explicit;
        let tag = self.begin(&TxnModes { read_only: Some(true), ..*modes })?;
        if !was_in_block {
            self.txn.as_of = Some(at);
            self.txn.as_of_text = Some(text.into());
        }
        Ok(tag)
    }

    /// SET TRANSACTION SNAPSHOT. An exported snapshot is its timestamp, so the transaction reads the past, on any node.
    pub(super) async fn import_snapshot(&mut self, id: &str) -> SqlResult<()> {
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
        self.set_modes(&TxnModes { read_only: Some(true), ..TxnModes::default() })?;
        (self.txn.as_of, self.txn.as_of_text) = (Some(at), Some(id.into()));
        // From now on it holds the snapshot itself, whatever becomes of the exporter.
        self.txn.open(&self.server).await?;
        Ok(())
    }

    /// The oracle timestamp that `text` means now.
    async fn moment(&self, text: &str) -> SqlResult<Timestamp> {
        let named = self.parse_past(text.trim_blanks())?;
        // What replicas here can answer must not need the oracle.
        if let Some((drawn, ago)) = self.server.kv.last_allocated() {
            let present = now_micros();
            let asked = present - ago.as_micros() as i64;
            let timeline = self.server.timeline_through(drawn, asked, present);
            let moment = named.on(&timeline, present);
            if matches!(moment, Moment::Exact(at) | Moment::Assumed(at) if at <= drawn) {
                return self.accept_moment(text, moment, is_doubtful(&timeline));
            }
        }
        let (now, timeline) = self.server.now_on_timeline().await?;
        let present = now_micros();
        let at = self.accept_moment(text, named.on(&timeline, present), is_doubtful(&timeline))?;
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

    /// The chain in `destination` that covers the time `text`, and the timestamp that this was in the cluster that wrote it.
    pub(super) async fn chain_at(
        &self,
        destination: &Destination,
        text: &str,
    ) -> SqlResult<(Chain, Timestamp)> {
        let (named, now) = (self.parse_past(text.trim_blanks())?, now_micros());
        let mut timeline = Timeline::default();
        let mut moment = named.on(&timeline, now);
        for chain in Chain::all(destination).await?.iter().rev() {
            timeline = chain.timeline(destination, now).await?;
            // The clock that wrote the backups may have been ahead of this one.
            let present = match (named, chain.end()) {
                (Named::Time(_), Some(end)) => now.max(timeline.time_of(end)),
                _ => now,
            };
            moment = named.on(&timeline, present);
            // An older chain may be of another cluster, with a timeline that begins earlier.
            if !matches!(moment, Moment::Assumed(at) if at < chain.start) {
                break;
            }
        }
        let at = self.accept_moment(text, moment, true)?;
        let shown = |at| Timestamp::from_micros(timeline.time_of(at));
        match Chain::covering(destination, Some(at)).await {
            Err(BackupError::NotCovered { url, at, spans }) => {
                let spans = spans.into_iter().map(|(start, end)| (shown(start), shown(end)));
                Err(BackupError::NotCovered { url, at: shown(at), spans: spans.collect() }.into())
            }
            found => Ok(found?),
        }
    }

    /// The timestamp of `moment`, which is what `text` means. With `warns`, the client is told if that is only assumed.
    fn accept_moment(&self, text: &str, moment: Moment, warns: bool) -> SqlResult<Timestamp> {
        match moment {
            Moment::Exact(at) => Ok(at),
            Moment::Assumed(at) => {
                if warns {
                    self.core.warn_once(
                        "the cluster has no record of its clock for that time: if a clock was wrong then, the rows are those of another time",
                    );
                }
                Ok(at)
            }
            Moment::Unknown { assumed } => Err(invalid(
                text,
                "it cannot be found, because a wrong clock had moved the cluster's timestamps",
            )
            .with_hint(format!(
                "Name a timestamp by its number. If the clocks were still right at that time, it is {}.",
                assumed.0
            ))),
            Moment::Repeated { first, last } => Err(invalid(
                text,
                "it is ambiguous, because the cluster's clock was set back and has shown it twice",
            )
            .with_hint(format!(
                "Name a timestamp by its number: {} for the first time, or {} for the last.",
                first.0, last.0
            ))),
        }
    }

    fn parse_past(&self, text: &str) -> SqlResult<Named> {
        if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
            let raw = text.parse().map_err(|_| invalid(text, "the number is too large"))?;
            return Ok(Named::Timestamp(Timestamp(raw)));
        }
        let mut types = self.effective.types.clone();
        types.now = now_micros();
        // A date would do as an interval, too.
        match parse_timestamptz(text, &types) {
            Ok(..0) => Err(invalid(text, "it is too long ago")),
            Ok(time) if time > Timestamp::MAX.micros() => {
                Err(invalid(text, "it lies in the future"))
            }
            Ok(time) => Ok(Named::Time(time)),
            Err(no_time) => {
                let micros = parse_interval(text, -1).map_err(|_| no_time)?.span_micros();
                match micros < 0 {
                    true => Ok(Named::Ago(i64::try_from(-micros).unwrap_or(i64::MAX))),
                    false => Err(invalid(text, "an interval must be negative")),
                }
            }
        }
    }
}

/// Whether the timestamps did not follow the clock when the timeline began.
fn is_doubtful(timeline: &Timeline) -> bool {
    timeline.initial_error() > CLOCK_OFFSET_MAX
}

fn invalid(text: &str, why: &str) -> SqlError {
    let message = format!("invalid value for AS OF SYSTEM TIME: \"{text}\"");
    SqlError::new("22023", message).with_detail(format!("As a point in the past, {why}."))
}
