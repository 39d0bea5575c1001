//! Reads for a cache that all transactions of a node share. They see committed rows only.

use super::{KvShared, ReadAt};
use crate::error::KvResult;
use crate::id::{Generation, RangeId};
use crate::key::Span;
use crate::scan::SpansPage;
use crate::time::Timestamp;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};

#[async_trait]
pub trait KvCommitted: KvShared {
    /// Where the committed rows that `read_at` shows may differ from those at `since`, which may be earlier or later. The answer
    /// covers a start of `span`, and counts as a read of it. `since` must be a timestamp at which that span has been read.
    async fn changes(&self, span: &Span, since: Timestamp, read_at: ReadAt) -> KvResult<Changes>;

    /// One page of ascending `spans`, at the timestamp of [`Changes::Listed`].
    async fn scan_committed(
        &self,
        spans: &[Span],
        at: Timestamp,
        rows_max: usize,
        bytes_max: usize,
    ) -> KvResult<SpansPage>;
}

pub enum Changes {
    Listed {
        at: Timestamp,
        list: ChangeList,
    },
    /// This start of the span must be read in the ordinary way. One reason is that the node has no replica of it.
    Unlisted(Span),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeList {
    /// The start of the span that this is about. It is not empty.
    pub covered: Span,
    pub origin: RangeVersion,
    /// Ascending and disjoint. They may have unchanged keys too. `None`: any key may have changed.
    pub spans: Option<Vec<Span>>,
}

/// A copy of rows is trusted only while this stays the same. A recovery can remove rows without a new version, and a deposed
/// leader with a faulty clock may have missed commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeVersion {
    pub range: RangeId,
    pub generation: Generation,
    pub term: u64,
}
