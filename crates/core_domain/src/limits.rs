//! Limits that a simulation shrinks, so that the paths behind them are taken with little data.
//!
//! ```text
//! keys >= Limit::CommitPartKeys.of(PART_KEYS_MAX)
//! ```
//!
//! The constant stays with its code. Like a [planted bug](crate::planted), the switch holds for the whole process, and exists only
//! when this crate has debug assertions.

use crate::listed::listed_enum;
use std::sync::atomic::{AtomicU64, Ordering};

listed_enum! {
    pub enum Limit {
        /// Keys of an asynchronous commit.
        AsyncCommitKeys,
        /// Keys in one request of a commit.
        CommitPartKeys,
        /// Bytes from which a transaction is large.
        LargeTransactionBytes,
        /// Keys in one part of a large transaction.
        LargePartKeys,
        /// Bytes that a large transaction buffers.
        SpillBytes,
        /// Spans that a SERIALIZABLE transaction tracks before it merges them.
        ReadSpans,
        /// Bytes in one page of a scan.
        ScanPageBytes,
        /// Tombstones in a row that a leader remembers for later scans.
        DeadKeys,
        /// A range's proposals that overlap.
        EntriesInFlight,
        /// Bytes of a Raft log that are kept in memory.
        LogTailBytes,
        /// Bytes in one message of a snapshot.
        SnapshotChunkBytes,
        /// Versions in one page of a backup or a checksum.
        ExportPageSteps,
        /// Values in the first block that a node takes from a sequence.
        SequenceBlock,
        /// Changed rows that an online schema change applies at once.
        CatchUpRows,
        /// Bytes of tables from which a schema change is online.
        OnlineChangeBytes,
        /// Parts in a row that append to an index before a large transaction sends long ones.
        AppendingParts,
        /// Bytes of versions in one log entry from which a replica ingests them.
        IngestedBytes,
        /// Bytes of rows in one message between the nodes of a distributed query.
        ExchangePageBytes,
        /// Rows in one segment of the column cache.
        SegmentRows,
        /// Members of one partition of a vector index.
        VectorPartitionMembers,
        /// Rows that one transaction moves from the queue of a vector index into its tree.
        VectorBatchRows,
        /// Bytes of a value that stays in its row.
        InlineValueBytes,
        /// Bytes in one chunk of a value outside its row.
        ValueChunkBytes,
        /// Bytes of rows that the job of a schema change reads between two checkpoints.
        CheckpointBytes,
        /// Keys in one page of the span cache.
        CachePageKeys,
        /// Bytes in one page of an edge node's copy.
        EdgePageBytes,
        /// Rows that one tally of such a page counts.
        EdgeTallyRows,
        /// Changes of a backlog of provisional writes whose repeated conflicts are recorded.
        RecordedChanges,
    }
}

/// One bit for each [`Limit`].
static SHRUNK: AtomicU64 = AtomicU64::new(0);

impl Limit {
    /// `normal`, unless the limit is shrunk.
    #[inline(always)]
    pub fn of(self, normal: usize) -> usize {
        match cfg!(debug_assertions) && SHRUNK.load(Ordering::Relaxed) & (1 << self as u8) != 0 {
            true => self.small(),
            false => normal,
        }
    }

    pub fn shrink(self) {
        SHRUNK.fetch_or(1 << self as u8, Ordering::Relaxed);
    }

    fn small(self) -> usize {
        match self {
            Self::AsyncCommitKeys => 3,
            Self::CommitPartKeys => 2,
            Self::LargeTransactionBytes => 2048,
            Self::LargePartKeys => 5,
            Self::SpillBytes => 1024,
            Self::ReadSpans => 2,
            Self::ScanPageBytes => 200,
            Self::DeadKeys => 3,
            Self::EntriesInFlight => 1,
            Self::LogTailBytes => 512,
            Self::SnapshotChunkBytes => 4096,
            Self::ExportPageSteps => 50,
            Self::SequenceBlock => 2,
            Self::CatchUpRows => 3,
            Self::OnlineChangeBytes => 0,
            Self::AppendingParts => 1,
            Self::IngestedBytes => 400,
            Self::ExchangePageBytes => 16,
            Self::SegmentRows => 4,
            Self::VectorPartitionMembers => 4,
            Self::VectorBatchRows => 7,
            Self::InlineValueBytes => 12,
            Self::ValueChunkBytes => 32,
            Self::CheckpointBytes => 600,
            Self::CachePageKeys => 4,
            Self::EdgePageBytes => 1000,
            Self::EdgeTallyRows => 10,
            Self::RecordedChanges => 10,
        }
    }
}

/// Shrinks the limits that `SHANGHAI_TEST_SHRINK` names, with commas between them. Without debug assertions it has no effect.
pub fn shrink_for_test() {
    let names = std::env::var("SHANGHAI_TEST_SHRINK").unwrap_or_default();
    let is_named = |limit: &&Limit| names.split(',').any(|name| name == format!("{limit:?}"));
    Limit::ALL.iter().filter(is_named).for_each(|limit| limit.shrink());
}
