//! Reading the versions that commits have left, and keeping them from garbage collection until they are read.
//!
//! ```text
//! time
//!  40 │ a=3                  Export { after: None,     upto: 20 }   a=1@10  b=7@20
//!  30 │ a=2     b=∅          Export { after: Some(20), upto: 40 }   a=3@40  a=2@30  b=∅@30
//!  20 │         b=7
//!  10 │ a=1
//!     └──────────── keys
//! ```
//!
//! Versions are packed in key order, those of one key newest first. Backup files store the same bytes:
//!
//! ```text
//! u32 LE   length of the key
//! u32 LE   length of the value plus one; zero for a deletion
//! u64 LE   commit timestamp
//!          the key, then the value
//! ```
//!
//! A *hold* is a row `/system/holds/<name>` whose value is a timestamp as a [`record`]. While the row exists, every version
//! that an export after that timestamp needs is kept, dropped tables included. The garbage collector deletes a hold before it
//! stops honouring it. So an export is complete if its hold is still there afterwards.

use crate::error::{KvError, KvResult};
use crate::key::{Key, Span, Value};
use crate::record;
use crate::time::Timestamp;
use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

const HEADER_BYTES: usize = 16;
const HOLDS: &str = "holds/";

/// What is left to export of a span.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Export {
    pub span: Span,
    /// Versions of `span.start` that are stored above this timestamp were exported before.
    pub resume_at: Timestamp,
    /// With it, every version that was committed later, deletions included. Without it, only the rows visible at `upto`.
    pub after: Option<Timestamp>,
    pub upto: Timestamp,
}

impl Export {
    pub fn new(span: Span, after: Option<Timestamp>, upto: Timestamp) -> Self {
        Self { span, resume_at: Timestamp::MAX, after, upto }
    }
}

/// One page of an export. It may be empty although more follows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportPage {
    /// Read them with [`Versions`].
    pub versions: Bytes,
    pub rest: Option<Export>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedVersion {
    pub key: Key,
    pub commit: Timestamp,
    /// `None` is a deletion.
    pub value: Option<Value>,
}

/// Appends a version to a packed list.
pub fn pack(versions: &mut Vec<u8>, key: &[u8], commit: Timestamp, value: Option<&[u8]>) {
    versions.extend_from_slice(&(key.len() as u32).to_le_bytes());
    versions.extend_from_slice(&value.map_or(0, |value| value.len() as u32 + 1).to_le_bytes());
    versions.extend_from_slice(&commit.0.to_le_bytes());
    versions.extend_from_slice(key);
    versions.extend_from_slice(value.unwrap_or_default());
}

/// Iterates over a packed list, without copying. It yields `Corruption` once if the list is cut short.
pub struct Versions(pub Bytes);

impl Iterator for Versions {
    type Item = KvResult<ExportedVersion>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        Some(self.split_first().ok_or_else(|| {
            self.0.clear();
            KvError::Corruption("a list of versions is cut short".into())
        }))
    }
}

impl Versions {
    fn split_first(&mut self) -> Option<ExportedVersion> {
        let mut header = self.0.get(..HEADER_BYTES)?;
        let (key_bytes, value_bytes) =
            (header.get_u32_le() as usize, (header.get_u32_le() as usize).checked_sub(1));
        let commit = Timestamp(header.get_u64_le());
        if self.0.len() - HEADER_BYTES < key_bytes + value_bytes.unwrap_or(0) {
            return None;
        }
        self.0.advance(HEADER_BYTES);
        let key = Key::from(self.0.split_to(key_bytes));
        Some(ExportedVersion {
            key,
            commit,
            value: value_bytes.map(|bytes| self.0.split_to(bytes)),
        })
    }
}

/// The rows of all holds.
pub fn holds() -> Span {
    Span::prefix(Key::system(HOLDS))
}

pub fn hold_key(name: &str) -> Key {
    Key::system(&format!("{HOLDS}{name}"))
}

/// The hold of a replication slot. With an empty name, the prefix of all those.
pub fn slot_hold_key(slot: &str) -> Key {
    hold_key(&format!("slot/{slot}"))
}

/// The hold of the checkpoint of a schema change.
pub fn job_hold_key(job: u64) -> Key {
    hold_key(&format!("job/{job}"))
}

/// Contains each [`job_hold_key`].
pub fn job_holds() -> Span {
    Span::prefix(hold_key("job/"))
}

pub fn encode_hold(at: Timestamp) -> Value {
    record::encode(&at).into()
}

/// # Errors
/// `Corruption` if the value is no hold.
pub fn decode_hold(value: &[u8]) -> KvResult<Timestamp> {
    record::decode("a garbage collection hold", value)
        .map_err(|error| KvError::Corruption(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_versions_have_their_documented_bytes() {
        let mut packed = Vec::new();
        pack(&mut packed, b"k", Timestamp(7), Some(b""));
        pack(&mut packed, b"k", Timestamp(5), None);
        assert_eq!(packed[..17], [1, 0, 0, 0, 1, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, b'k']);
        let values: Vec<_> =
            Versions(packed.clone().into()).map(|version| version.unwrap().value).collect();
        assert_eq!(values, [Some(Bytes::new()), None]);
        packed.pop();
        let results: Vec<bool> = Versions(packed.into()).map(|version| version.is_ok()).collect();
        assert_eq!(results, [true, false]);
    }
}
