//! Reads of keys and spans. They see the transaction's own writes on top of the committed versions.

use super::{KvCommitted, SavepointId};
use crate::consistency::ConsistencyLevel;
use crate::error::KvResult;
use crate::id::{NodeId, TxnId};
use crate::key::{Key, Span, Value};
use crate::limits::Limit;
use crate::scan::{Pushdown, SpansPage};
use crate::time::Timestamp;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[async_trait]
pub trait KvReads: Send + Sync {
    async fn get(&self, key: &Key, at: ReadAt) -> KvResult<Option<Value>>;

    /// Returns the values in the order of `keys`.
    async fn multi_get(&self, keys: &[Key], at: ReadAt) -> KvResult<Vec<Option<Value>>>;

    /// One page of `spans`, from one range. The spans must be in scan order, not overlap, and none may be empty.
    async fn scan_spans(
        &self,
        spans: &[Span],
        options: ScanOptions,
        pushdown: Option<&dyn Pushdown>,
    ) -> KvResult<SpansPage>;

    /// One page of one span; call again with `rest`.
    async fn scan(&self, span: &Span, options: ScanOptions) -> KvResult<ScanPage> {
        let spans = if span.is_empty() { &[] } else { std::slice::from_ref(span) };
        let page = self.scan_spans(spans, options, None).await?;
        Ok(if spans.is_empty() { ScanPage::default() } else { page.into_page(span) })
    }

    /// `None` if its reads must not be answered from a cache.
    fn committed(&self) -> Option<&dyn KvCommitted>;

    /// Whether `key` is in the read set. Only a SERIALIZABLE transaction that may write has one.
    fn has_read(&self, key: &Key) -> bool;

    /// The transaction that has changed `key` since the snapshot, if that is known. For error messages.
    async fn changed_by(&self, key: &Key) -> Option<TxnId>;
}

/// Which versions a read sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadAt {
    /// The statement's snapshot.
    Snapshot,
    /// The newest committed versions now: constraint checks, after locking (rule 6).
    Latest,
    /// A timestamp that was allocated since the statement began: for a check that takes several reads.
    At(Timestamp),
    /// As an earlier statement saw it: its snapshot, and the transaction's own writes up to `mark`, the number of a
    /// savepoint that was made then. Fails with `Overwritten` where later writes may have been spilled.
    Earlier { snapshot: Timestamp, mark: u64 },
    /// The statement's snapshot, for values that the client is not shown: the read stays out of the read set. It sees all of
    /// the transaction's own writes, even in a pinned statement.
    Untracked,
    /// As `At`, for statistics: the read stays out of the read set, and sees no provisional writes of other transactions.
    Sample(Timestamp),
}

impl ReadAt {
    /// What it means in a statement with this snapshot, which may be [pinned](super::KvStatements::pin_statement).
    #[must_use]
    pub fn within(self, snapshot: Option<Timestamp>, pinned: Option<SavepointId>) -> Self {
        match (self, snapshot, pinned) {
            (Self::Snapshot, Some(snapshot), Some(SavepointId(mark))) => {
                Self::Earlier { snapshot, mark }
            }
            _ => self,
        }
    }

    /// Up to which position the transaction's own writes are seen.
    pub fn own_until(self) -> u64 {
        match self {
            Self::Earlier { mark, .. } => mark,
            Self::Snapshot | Self::Latest | Self::At(_) | Self::Untracked | Self::Sample(_) => {
                u64::MAX
            }
        }
    }

    /// Whether a SERIALIZABLE commit validates the read.
    pub fn is_tracked(self) -> bool {
        match self {
            Self::Snapshot | Self::Latest | Self::At(_) | Self::Earlier { .. } => true,
            Self::Untracked | Self::Sample(_) => false,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanOptions {
    pub read_at: ReadAt,
    /// From the end of the span to its start.
    pub reverse: bool,
    /// At most this many rows in the page.
    pub rows_max: usize,
    /// Stop after about this many bytes of keys and values (at least one row comes).
    pub bytes_max: usize,
}

impl Default for ScanOptions {
    fn default() -> Self {
        Self {
            read_at: ReadAt::Snapshot,
            reverse: false,
            rows_max: usize::MAX,
            bytes_max: Limit::ScanPageBytes.of(1 << 20),
        }
    }
}

/// One page of a scan, in scan order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanPage {
    pub rows: Vec<(Key, Value)>,
    /// What is left to scan; `None` when the span is exhausted.
    pub rest: Option<Span>,
}

/// The result of a statement that reads one key and nothing else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PointRead {
    pub value: Option<Value>,
    /// Its snapshot.
    pub at: Timestamp,
    /// The commit timestamp of the version or deletion that was found; zero if there is none. A read at or above it on
    /// another node sees nothing older.
    pub seen: Timestamp,
    pub node: NodeId,
    pub served: ConsistencyLevel,
    /// The rest as in [`Guarantee`](crate::Guarantee).
    pub staleness: Duration,
    pub waited: Duration,
    pub redirects: u32,
}
