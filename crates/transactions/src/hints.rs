//! Hints on this node's disk: provisional writes that wait for their tables.
//!
//! ```text
//! family  local
//! key     "handoff/" <node, 8 bytes BE> <incarnation, 8> <counter, 8>
//! value   format version, 2; postcard of `Hint`
//!
//! key     "handoff-forgotten"
//! value   format version, 1; postcard of timestamps by table: they have all hints that are not here any more
//! ```
//!
//! These records are the log. `hints/derived.rs` has those that follow from it. Every call may block on the disk.

mod derived;

pub use derived::{HintSummary, HintVersion, OriginSummary};

use core_domain::record::with_postcard;
use core_domain::token::Dot;
use core_domain::{Hint, HintChange, Key, KvError, KvResult, Seen, TableId, Timestamp, Value};
use derived::between;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::{Cf, Engine, WriteBatch};

const PREFIX: &[u8] = b"handoff/";
const END: &[u8] = b"handoff0";
const FORGOTTEN: &[u8] = b"handoff-forgotten";
const FORMAT: u8 = 2;
/// Hints that do not say in which snapshot their rows were seen.
const FORMAT_UNDATED: u8 = 1;
const FORMAT_FORGOTTEN: u8 = 1;

#[derive(Clone)]
pub struct HintDisk(pub Arc<dyn Engine>);

/// Changes of the log and of its derived records, which are written together.
#[derive(Default)]
pub struct HintBatch(WriteBatch);

fn key(dot: Dot) -> Vec<u8> {
    let mut key = PREFIX.to_vec();
    for part in [dot.node.0, dot.incarnation, dot.counter] {
        key.extend_from_slice(&part.to_be_bytes());
    }
    key
}

impl HintDisk {
    /// # Errors
    /// Of the disk, or what is damaged on it.
    pub fn hint(&self, dot: Dot) -> KvResult<Option<Hint>> {
        self.0.get(Cf::Local, &key(dot))?.map(|stored| hint(&stored)).transpose()
    }

    /// About `bytes_max` of the hints behind `last`, in the order of their dots. Empty at the end of the log.
    ///
    /// # Errors
    /// As [`hint`](Self::hint).
    pub fn hints_after(&self, last: Option<Dot>, bytes_max: u64) -> KvResult<Vec<Hint>> {
        let lower = last.map_or_else(|| PREFIX.to_vec(), |last| [key(last), vec![0]].concat());
        let mut cursor = self.0.iter(Cf::Local, between(lower, END.to_vec()));
        let (mut hints, mut bytes) = (Vec::new(), 0);
        cursor.seek_to_first();
        while cursor.valid() && bytes < bytes_max {
            bytes += cursor.value().len() as u64;
            hints.push(hint(cursor.value())?);
            cursor.next();
        }
        cursor.status()?;
        Ok(hints)
    }

    /// By table: since when it has what was forgotten.
    ///
    /// # Errors
    /// As [`hint`](Self::hint).
    pub fn forgotten(&self) -> KvResult<BTreeMap<TableId, Timestamp>> {
        let stored = self.0.get(Cf::Local, FORGOTTEN)?;
        stored.map_or_else(|| Ok(BTreeMap::new()), |stored| decode(FORMAT_FORGOTTEN, &stored))
    }

    /// With `sync`, the batch is durable when this returns.
    ///
    /// # Errors
    /// Of the disk.
    pub fn write(&self, batch: HintBatch, sync: bool) -> KvResult<()> {
        Ok(self.0.write(batch.0, sync)?)
    }

    /// Rewrites the files of the log and of its derived records, without what was deleted. Blocks until that is done.
    ///
    /// # Errors
    /// Of the disk.
    pub fn compact(&self) -> KvResult<()> {
        if !self.0.is_damaged() {
            self.0.compact(Cf::Local, derived::START, derived::END)?;
            self.0.compact(Cf::Local, PREFIX, END)?;
        }
        Ok(())
    }

    /// Rises when a damaged database is replaced. The derived records are gone then, and a part of the log may be.
    pub fn replacements(&self) -> u64 {
        self.0.replacements()
    }
}

impl HintBatch {
    pub fn put_hint(&mut self, hint: &Hint) {
        self.0.put(Cf::Local, key(hint.dot), encode(FORMAT, hint));
    }

    pub fn delete_hint(&mut self, dot: Dot) {
        self.0.delete(Cf::Local, key(dot));
    }

    pub fn set_forgotten(&mut self, forgotten: &BTreeMap<TableId, Timestamp>) {
        self.0.put(Cf::Local, FORGOTTEN, encode(FORMAT_FORGOTTEN, forgotten));
    }
}

fn hint(stored: &[u8]) -> KvResult<Hint> {
    if stored.first() != Some(&FORMAT_UNDATED) {
        return decode(FORMAT, stored);
    }
    type Change = (Key, Option<Value>, Option<Option<Value>>);
    let (dot, written_ms, mut after, changes): (Dot, u64, Vec<Dot>, Vec<Change>) =
        decode(FORMAT_UNDATED, stored)?;
    // Its writer knew what its own node had written.
    let before = dot.counter.checked_sub(1).filter(|counter| *counter > 0);
    after.extend(before.map(|counter| Dot { counter, ..dot }));
    // Later than any version: values alone tell whether the row has changed.
    let at = Timestamp::MAX;
    let change = |(key, value, seen): Change| {
        let seen = seen.map(|value| Seen { value, at });
        HintChange { key, value, seen }
    };
    Ok(Hint { dot, written_ms, after, changes: changes.into_iter().map(change).collect() })
}

fn encode(format: u8, stored: &impl Serialize) -> Vec<u8> {
    with_postcard(vec![format], stored)
}

fn decode<T: DeserializeOwned>(format: u8, stored: &[u8]) -> KvResult<T> {
    let decoded = match stored.split_first() {
        Some((version, rest)) if *version == format => postcard::from_bytes(rest).ok(),
        _ => None,
    };
    decoded.ok_or_else(|| KvError::Corruption("a hint that cannot be read".into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::NodeId;
    use storage::CrashEngine;

    #[test]
    fn what_was_saved_survives_a_crash_and_what_was_forgotten_is_gone() {
        let engine = Arc::new(CrashEngine::new());
        let hint = |counter| {
            let dot = Dot { node: NodeId(3), incarnation: 2, counter };
            let key = Key::from(&b"a"[..]);
            let seen = Some(Seen { value: None, at: Timestamp(3) });
            let changes = vec![HintChange { key, value: Some("1".into()), seen }];
            Hint { dot, written_ms: 7, after: vec![], changes }
        };
        let disk = HintDisk(engine.clone());
        let mut batch = HintBatch::default();
        batch.put_hint(&hint(1));
        batch.put_hint(&hint(2));
        disk.write(batch, true).unwrap();
        let disk = HintDisk(Arc::new(engine.crash(3)));
        assert_eq!(disk.hints_after(None, u64::MAX).unwrap(), [hint(1), hint(2)]);
        assert_eq!(disk.hints_after(None, 1).unwrap(), [hint(1)]);
        assert_eq!(disk.hints_after(Some(hint(1).dot), 1).unwrap(), [hint(2)]);
        assert!(disk.forgotten().unwrap().is_empty());
        let forgotten = BTreeMap::from([(TableId { group: 1, number: 7 }, Timestamp(5))]);
        let mut batch = HintBatch::default();
        batch.delete_hint(hint(1).dot);
        batch.set_forgotten(&forgotten);
        disk.write(batch, false).unwrap();
        assert_eq!(disk.hint(hint(1).dot).unwrap(), None);
        assert_eq!(disk.hint(hint(2).dot).unwrap(), Some(hint(2)));
        assert_eq!(disk.forgotten().unwrap(), forgotten);
    }

    #[test]
    fn a_hint_of_the_first_format_is_read() {
        let dot = Dot { node: NodeId(3), incarnation: 2, counter: 5 };
        let other = Dot { node: NodeId(1), ..dot };
        let (key, value) = (Key::from(&b"a"[..]), Some(Value::from("1")));
        let old =
            (dot, 7_u64, vec![other], vec![(key.clone(), value.clone(), Some(value.clone()))]);
        let seen = Some(Seen { value: value.clone(), at: Timestamp::MAX });
        let changes = vec![HintChange { key, value, seen }];
        let after = vec![other, Dot { counter: 4, ..dot }];
        let new = Hint { dot, written_ms: 7, after, changes };
        assert_eq!(hint(&encode(FORMAT_UNDATED, &old)).unwrap(), new);
    }
}
