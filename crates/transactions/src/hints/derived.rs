//! The records that follow from the log of hints, and are written in the same batches.
//!
//! ```text
//! key                         value: format version, 1; then postcard of
//! 0xfe "handoff/key/" <key>   the `HintVersion`s of that key
//! 0xfe "handoff/summary"      `HintSummary`
//! 0xfe "handoff/seal"         the incarnation that keeps these records in step with the log
//! ```
//!
//! The previous release changes the log and ignores these records. It also leaves the seal as it is, while every start raises the
//! node's incarnation. So a seal of any other than the last incarnation shows that the records must be built again.

use super::{HintBatch, HintDisk, decode, encode};
use core_domain::token::Dot;
use core_domain::{DotSet, Hint, Key, KvResult, Origin, Span, Timestamp, Value};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use storage::{Cf, DERIVED_PREFIX, IterOptions};

pub(super) const START: &[u8] = b"\xfehandoff/";
pub(super) const END: &[u8] = b"\xfehandoff0";
const KEYS: &[u8] = b"\xfehandoff/key/";
const KEYS_END: &[u8] = b"\xfehandoff/key0";
const SUMMARY: &[u8] = b"\xfehandoff/summary";
const SEAL: &[u8] = b"\xfehandoff/seal";
const FORMAT: u8 = 1;

const _: () = assert!(START[0] == DERIVED_PREFIX);

/// What one hint has written to a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HintVersion {
    pub dot: Dot,
    pub written_ms: u64,
    /// `None` deletes.
    pub value: Option<Value>,
}

/// What a start needs to know of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HintSummary {
    /// The hints in the log.
    pub held: DotSet,
    /// The sum of their [`Hint::bytes`].
    pub bytes: u64,
    /// Exactly the origins in `held`.
    pub origins: BTreeMap<Origin, OriginSummary>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OriginSummary {
    /// When its latest hint here was written.
    pub last_ms: u64,
    /// Every later snapshot on this node has the hints up to this counter. They only wait to be deleted.
    pub settled: u64,
    /// When the last of those was merged, at the latest.
    pub settled_at: Timestamp,
}

impl HintSummary {
    pub fn add(&mut self, hint: &Hint) {
        self.held.insert(hint.dot);
        self.bytes += hint.bytes();
        let origin = self.origins.entry(hint.dot.origin()).or_default();
        origin.last_ms = origin.last_ms.max(hint.written_ms);
    }

    pub fn remove(&mut self, hint: &Hint) {
        self.held.remove(hint.dot);
        self.bytes = self.bytes.saturating_sub(hint.bytes());
        if !self.held.has_origin(hint.dot.origin()) {
            self.origins.remove(&hint.dot.origin());
        }
    }
}

impl HintDisk {
    /// Call it at each start, once the new `incarnation` is on the disk. It spares the start a rebuild of the derived records.
    ///
    /// # Errors
    /// Of the disk.
    pub fn carry_over(&self, previous: u64, incarnation: u64) -> KvResult<()> {
        if self.readable::<u64>(SEAL) != Some(previous) {
            return Ok(());
        }
        let mut batch = HintBatch::default();
        batch.seal(incarnation);
        self.write(batch, true)
    }

    /// `None` if the derived records are absent, damaged or outdated.
    pub fn summary(&self, incarnation: u64) -> Option<HintSummary> {
        if self.readable::<u64>(SEAL)? != incarnation {
            return None;
        }
        self.readable(SUMMARY)
    }

    /// Deletes the derived records. It writes nothing if there are none.
    ///
    /// # Errors
    /// Of the disk.
    pub fn clear_derived(&self) -> KvResult<()> {
        let is_empty = {
            let mut cursor = self.0.iter(Cf::Local, between(START.to_vec(), END.to_vec()));
            cursor.seek_to_first();
            !cursor.valid() && cursor.status().is_ok()
        };
        if is_empty {
            return Ok(());
        }
        let mut batch = HintBatch::default();
        batch.0.delete_range(Cf::Local, START, END);
        self.write(batch, false)
    }

    /// # Errors
    /// Of the disk, or what is damaged on it.
    pub fn versions(&self, key: &Key) -> KvResult<Vec<HintVersion>> {
        let stored = self.0.get(Cf::Local, &stored_key(key))?;
        stored.map_or_else(|| Ok(Vec::new()), |stored| decode(FORMAT, &stored))
    }

    /// Shows `visit` the keys of `span` that have versions, until it returns false. Returns the key at which it did.
    ///
    /// # Errors
    /// As [`versions`](Self::versions).
    pub fn scan(
        &self,
        span: &Span,
        reverse: bool,
        mut visit: impl FnMut(&Key, Vec<HintVersion>) -> bool,
    ) -> KvResult<Option<Key>> {
        if span.is_empty() {
            return Ok(None);
        }
        let upper = if span.end.is_empty() { KEYS_END.to_vec() } else { stored_key(&span.end) };
        let mut cursor = self.0.iter(Cf::Local, between(stored_key(&span.start), upper));
        if reverse {
            cursor.seek_to_last();
        } else {
            cursor.seek_to_first();
        }
        while let Some((stored, versions)) = cursor.entry() {
            let key = Key::from(&stored[KEYS.len()..]);
            if !visit(&key, decode(FORMAT, versions)?) {
                return Ok(Some(key));
            }
            if reverse {
                cursor.prev();
            } else {
                cursor.next();
            }
        }
        cursor.status()?;
        Ok(None)
    }

    /// Damage to a derived record must not prevent a start.
    fn readable<T: DeserializeOwned>(&self, key: &[u8]) -> Option<T> {
        decode(FORMAT, &self.0.get(Cf::Local, key).ok()??).ok()
    }
}

impl HintBatch {
    pub fn set_versions(&mut self, key: &Key, versions: &[HintVersion]) {
        if versions.is_empty() {
            self.0.delete(Cf::Local, stored_key(key));
        } else {
            self.0.put(Cf::Local, stored_key(key), encode(FORMAT, &versions));
        }
    }

    /// An empty log leaves no derived record behind.
    pub fn set_summary(&mut self, summary: &HintSummary) {
        if summary.held.is_empty() {
            self.0.delete(Cf::Local, SUMMARY);
            self.0.delete(Cf::Local, SEAL);
        } else {
            self.0.put(Cf::Local, SUMMARY, encode(FORMAT, summary));
        }
    }

    /// Declares that the derived records are complete with this batch.
    pub fn seal(&mut self, incarnation: u64) {
        self.0.put(Cf::Local, SEAL, encode(FORMAT, &incarnation));
    }
}

pub(super) fn between(lower: Vec<u8>, upper: Vec<u8>) -> IterOptions {
    IterOptions { lower: Some(lower), upper: Some(upper), ..IterOptions::default() }
}

fn stored_key(key: &Key) -> Vec<u8> {
    [KEYS, key.as_slice()].concat()
}
