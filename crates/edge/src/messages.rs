//! What an edge node asks its gateway, and the answers.
//!
//! A message is a [`record`] in one LZ4 block, after that record's length in four bytes, little-endian.

use bytes::Bytes;
use cluster::Member;
pub use cluster::transport::EDGE_SERVICE;
use core_domain::edge::{CopiedTable, EdgeReport};
use core_domain::{Key, KvError, NodeId, Span, Timestamp, record};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use transactions::clock::{ClockAnswer, ClockQuestion};

/// As the transport's limit.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Stands for a list that the edge node has already.
pub type Digest = u64;

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// Answered by a [`Welcome`].
    Contact(Box<Contact>),
    /// Which tables may have changed in `(after, upto]`? Answered by their positions in the list, or `None` if the gateway has
    /// another list by now.
    Changed { node: NodeId, tables: Digest, after: Timestamp, upto: Timestamp },
    /// Answered by a [`Page`] for each of the first spans, and for one at least.
    Fetch { spans: Vec<Outdated>, upto: Timestamp, bytes_max: usize },
    /// Answered by the [`Tally`]s of each of `spans`, which ascend.
    Count { spans: Vec<Span>, upto: Timestamp, grain: u32 },
    /// A call for another node. Answered by [`Forwarded`].
    Forward { address: String, service: String, payload: Bytes, timeout: Duration },
}

/// The gateway has understood a request. A refusal of the transport means that it will not serve this edge node.
pub type Answer<T> = Result<T, KvError>;

#[derive(Serialize, Deserialize)]
pub struct Contact {
    pub report: EdgeReport,
    /// The answer's timestamp must be above this one, or be allocated for this call.
    pub after: Timestamp,
    pub tables: Option<Digest>,
    pub members: Option<Digest>,
    pub clock: ClockQuestion,
}

#[derive(Serialize, Deserialize)]
pub struct Welcome {
    pub gateway: NodeId,
    /// A timestamp of the oracle, for the next cut.
    pub at: Timestamp,
    /// How long before the call arrived the gateway had asked for it.
    pub age: Duration,
    /// The schema epoch that came with it, or a later one.
    pub epoch: Timestamp,
    /// No version up to `at` has a later format.
    pub cluster_version: u32,
    /// What the edge node's rules name at `at`. `None` if that is what it has.
    pub tables: Option<(Digest, Vec<CopiedTable>)>,
    pub members: Option<(Digest, Vec<SeenMember>)>,
    pub clock: ClockAnswer,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct SeenMember {
    pub member: Member,
    /// It answers the gateway's heartbeats.
    pub is_up: bool,
}

/// A span that the edge node has as of `after`, which is zero if it has nothing. It may have some later versions too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outdated {
    pub span: Span,
    pub after: Timestamp,
}

/// What has changed from the start of a span until `end`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Page {
    pub end: Key,
    /// The newest version of each key that has changed, as [`core_domain::history::Versions`].
    pub versions: Bytes,
    /// If garbage collection has removed the deletions, `versions` lacks them, and these count all rows that are left.
    pub tallies: Option<Vec<Tally>>,
}

/// So many rows lie after the previous tally, up to and including `last`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub last: Key,
    pub rows: u32,
}

#[derive(Serialize, Deserialize)]
pub enum Forwarded {
    Answered(Bytes),
    /// With the reason.
    NotDelivered(String),
    MayBeDone,
}

pub fn encode<T: Serialize>(message: &T) -> Bytes {
    lz4_flex::block::compress_prepend_size(&record::encode(message)).into()
}

/// # Errors
/// Why `bytes` are no `T`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let (length, block) = bytes.split_first_chunk().ok_or("a message is cut short")?;
    let length = u32::from_le_bytes(*length) as usize;
    if length > MESSAGE_BYTES_MAX {
        return Err(format!("a message has {length} bytes"));
    }
    let plain = lz4_flex::block::decompress(block, length).map_err(|error| error.to_string())?;
    record::decode("a message of an edge node or its gateway", &plain)
        .map_err(|error| error.to_string())
}
