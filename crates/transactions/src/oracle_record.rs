//! What the timestamp oracle stores in the system range.
//!
//! The window is in the txn family under `/system/oracle`, transaction 0:
//! `byte 0: format version, 1; bytes 1..9: window end, BE`. The timeline is a [`record`] beside it, under
//! `/system/timeline`.

use crate::request::RangeError;
use core_domain::{Key, KvError, Timeline, Timestamp, TxnId, record};
use replication::EngineOp;
use std::time::Duration;
use storage::{Cf, EngineReader, keyspace};

const FORMAT: u8 = 1;

/// No release reserves more at once. A range's only voter reserves this much: it has no successor, and would write more often
/// while idle.
pub(crate) const WINDOW_MAX: Duration = Duration::from_secs(3);

/// What the local replica of the system range has stored: the timeline, and a time that has certainly passed.
pub(crate) fn stored_time(reader: &dyn EngineReader) -> Result<(Timeline, i64), RangeError> {
    let timeline = read_timeline(reader)?;
    let reached = Timestamp(read_window(reader)?).minus(WINDOW_MAX);
    let passed = timeline.last().unwrap_or_default().time_of(reached);
    Ok((timeline, passed))
}

pub(crate) fn put_timeline(timeline: &Timeline) -> EngineOp {
    EngineOp::put(Cf::Txn, timeline_key(), record::encode(timeline))
}

fn window_key() -> Vec<u8> {
    keyspace::txn_key(Key::system("oracle").as_ref(), TxnId(0))
}

fn timeline_key() -> Vec<u8> {
    keyspace::txn_key(Key::system("timeline").as_ref(), TxnId(0))
}

pub(crate) fn read_timeline(reader: &dyn EngineReader) -> Result<Timeline, RangeError> {
    let Some(stored) = reader.get(Cf::Txn, &timeline_key())? else {
        return Ok(Timeline::default());
    };
    record::decode("the oracle's timeline", &stored)
        .map_err(|error| KvError::Corruption(error.to_string()).into())
}

pub(crate) fn put_window(end: u64) -> EngineOp {
    let mut stored = vec![FORMAT];
    stored.extend_from_slice(&end.to_be_bytes());
    EngineOp::put(Cf::Txn, window_key(), stored)
}

pub(crate) fn read_window(reader: &dyn EngineReader) -> Result<u64, RangeError> {
    let Some(stored) = reader.get(Cf::Txn, &window_key())? else { return Ok(0) };
    match stored.split_first() {
        Some((&FORMAT, raw)) if raw.len() == 8 => {
            Ok(u64::from_be_bytes(raw.try_into().expect("eight bytes")))
        }
        _ => Err(KvError::Corruption(format!("unknown oracle window {stored:?}")).into()),
    }
}
