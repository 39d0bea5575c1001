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

use core_domain::blocking::spawn_blocking;
use core_domain::record::with_postcard;
use core_domain::token::Dot;
use core_domain::{Hint, HintChange, Key, KvError, KvResult, Seen, TableId, Timestamp, Value};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::sync::Arc;
use storage::{Cf, Engine, IterOptions, WriteBatch};

const PREFIX: &[u8] = b"handoff/";
const END: &[u8] = b"handoff0";
const FORGOTTEN: &[u8] = b"handoff-forgotten";
const FORMAT: u8 = 2;
/// Hints that do not say in which snapshot their rows were seen.
const FORMAT_UNDATED: u8 = 1;
const FORMAT_FORGOTTEN: u8 = 1;

pub struct HintDisk(pub Arc<dyn Engine>);

fn key(dot: Dot) -> Vec<u8> {
    let mut key = PREFIX.to_vec();
    for part in [dot.node.0, dot.incarnation, dot.counter] {
        key.extend_from_slice(&part.to_be_bytes());
    }
    key
}

impl HintDisk {
    /// In the order of their dots.
    ///
    /// # Errors
    /// Of the disk, or what is damaged on it.
    pub fn load(&self) -> KvResult<Vec<Hint>> {
        let options = IterOptions {
            lower: Some(PREFIX.to_vec()),
            upper: Some(END.to_vec()),
            ..IterOptions::default()
        };
        let mut cursor = self.0.iter(Cf::Local, options);
        let mut hints = Vec::new();
        cursor.seek_to_first();
        while cursor.valid() {
            hints.push(hint(cursor.value())?);
            cursor.next();
        }
        cursor.status()?;
        Ok(hints)
    }

    /// Durable when it returns.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn save(&self, hints: Vec<Arc<Hint>>) -> KvResult<()> {
        let mut batch = WriteBatch::new();
        for hint in hints {
            batch.put(Cf::Local, key(hint.dot), encode(FORMAT, &*hint));
        }
        self.write(batch, true).await
    }

    /// By table: since when it has what was forgotten.
    ///
    /// # Errors
    /// As [`load`](Self::load).
    pub fn forgotten(&self) -> KvResult<HashMap<TableId, Timestamp>> {
        let stored = self.0.get(Cf::Local, FORGOTTEN)?;
        stored.map_or_else(|| Ok(HashMap::new()), |stored| decode(FORMAT_FORGOTTEN, &stored))
    }

    /// They may come back in a crash, and `forgotten` be what it was before.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn forget(
        &self,
        dots: &[Dot],
        forgotten: &HashMap<TableId, Timestamp>,
    ) -> KvResult<()> {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Local, FORGOTTEN.to_vec(), encode(FORMAT_FORGOTTEN, forgotten));
        dots.iter().for_each(|dot| batch.delete(Cf::Local, key(*dot)));
        self.write(batch, false).await
    }

    /// A disk that stalls must not stall whoever has nothing to do with it.
    async fn write(&self, batch: WriteBatch, sync: bool) -> KvResult<()> {
        let engine = self.0.clone();
        let written = spawn_blocking(move || engine.write(batch, sync));
        Ok(written.await.map_err(|error| KvError::Internal(error.to_string()))??)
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

    #[tokio::test]
    async fn what_was_saved_survives_a_crash_and_what_was_forgotten_is_gone() {
        let engine = Arc::new(CrashEngine::new());
        let hint = |counter| {
            let dot = Dot { node: NodeId(3), incarnation: 2, counter };
            let key = Key::from(&b"a"[..]);
            let seen = Some(Seen { value: None, at: Timestamp(3) });
            let changes = vec![HintChange { key, value: Some("1".into()), seen }];
            Hint { dot, written_ms: 7, after: vec![], changes }
        };
        let disk = HintDisk(engine.clone());
        disk.save(vec![Arc::new(hint(1)), Arc::new(hint(2))]).await.unwrap();
        let disk = HintDisk(Arc::new(engine.crash(3)));
        assert_eq!(disk.load().unwrap(), [hint(1), hint(2)]);
        assert!(disk.forgotten().unwrap().is_empty());
        let forgotten = HashMap::from([(TableId { group: 1, number: 7 }, Timestamp(5))]);
        disk.forget(&[hint(1).dot], &forgotten).await.unwrap();
        assert_eq!(disk.load().unwrap(), [hint(2)]);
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
