//! Named places that a simulation should reach. A workload that reaches nothing passes too, so the simulator counts them.
//!
//! ```text
//! CodeProbe::MergeMetIntent.reach_if(!intents.is_empty());
//! ```
//!
//! The counts belong to the process. Like a [planted bug](crate::planted), a probe does nothing unless this crate has debug assertions.

use crate::listed::listed_enum;
use std::sync::atomic::{AtomicU64, Ordering};

listed_enum! {
    pub enum CodeProbe {
        /// A commit over several ranges was one entry.
        CommitInOneLog,
        /// Keys moved, or the schema epoch advanced, during a commit.
        CommitPlannedAgain,
        /// A coordinator could not learn how its commit ended.
        CommitOutcomeUnknown,
        /// A transaction committed asynchronously.
        AsyncCommit,
        /// A transaction committed in two phases.
        TwoPhaseCommit,
        /// A commit needed a later timestamp.
        CommitPushed,
        /// A split or a merge moved the primary key between the two phases.
        PrimaryMovedAfterPrewrite,
        /// A coordinator tried to roll back, and its transaction had committed.
        RollbackFoundCommit,
        /// A leader knew of a later schema epoch than the commit had verified.
        CommitRefusedByEpoch,
        /// A SERIALIZABLE transaction pushed another above its timestamp.
        ValidationPushedIntent,
        /// Another node finished an abandoned asynchronous commit.
        AsyncCommitRecovered,
        /// Another node rolled back an abandoned asynchronous commit.
        AsyncCommitRolledBack,
        /// An edge node looked for a row that was deleted before the garbage collection threshold.
        EdgeFoundOldDeletion,
        /// Garbage collection passed the timestamp that an edge node was catching up to.
        EdgeTargetExpired,
        /// An edge node kept a table's old layout until its provisional writes were merged.
        EdgeAwaitedBacklog,
        /// An edge node erased its copy, to fetch it again.
        EdgeCopyReplaced,
        /// No node was running the transaction of an intent.
        OrphanIntent,
        /// A leader freed the locks of a transaction that no node runs.
        OrphanLock,
        /// The detector chose a deadlock victim.
        DistributedDeadlock,
        /// A leader transfer carried locks.
        LocksHandedOver,
        /// A new leader restored the locks that a coordinator claimed.
        LocksRestored,
        /// A node did not answer a new leader's request for its locks.
        ReclaimRepeated,
        /// A leader replicated that it takes locks from a transaction.
        LapseRecorded,
        /// A replica campaigned as soon as the short lease of a crashed leader had ended.
        EarlyElection,
        /// A session that moved had committed on its last node.
        MovedSessionHadCommitted,
        /// A session that moved repeated its open transaction.
        TransactionReplayed,
        /// A commit no longer held a lock.
        CommitFoundLockLost,
        /// The same, in a transaction without writes.
        ReaderFoundLockLost,
        /// A part of a large transaction arrived twice.
        LargePartRepeated,
        /// A split met the record of a large transaction, or a fence.
        SplitCopiedRecord,
        /// A leader began to propose a split.
        SplitProposed,
        /// A replica froze its range for a merge.
        RangeFrozen,
        /// A replica gave a merge up.
        RangeThawed,
        /// A replica applied a joint configuration.
        JointConfiguration,
        /// A replica applied a merge.
        RangesMerged,
        /// The right range's leader had an intent at a merge.
        MergeMetIntent,
        /// A split, a merge or a change of replicas overtook a command.
        StaleGenerationAtApply,
        /// A replica was filled from a snapshot.
        SnapshotInstalled,
        /// A node emptied replicas, to rebuild them.
        DamagedReplicaEmptied,
        /// Garbage collection removed a deleted row.
        TombstoneCollected,
        /// A call reached another node than its caller meant.
        CallMisdirected,
        /// A merge of provisional writes failed, and was put off.
        ProvisionalWriteWaited,
        /// A provisional write was merged ahead of an earlier one that waited for a lock.
        ProvisionalWriteMergedAhead,
        /// A kept snapshot did not fit a changed schema.
        SnapshotRefusedSchema,
        /// A statement met a table lock that its node had not been told of.
        RecordedLockAwaited,
        /// A leader had a newer version than a statement's recent snapshot.
        RecentSnapshotOutdated,
        /// The oracle waited for an epoch lease to expire.
        EpochLeaseOutwaited,
        /// A follower served a strong read.
        ConfirmedReplicaRead,
        /// A leader allocated a commit's floor.
        FloorAllocatedByLeader,
        /// The leaders of a two-phase commit allocated its timestamp.
        TimestampCameWithPrewrites,
        /// A commit's floor had been allocated beside its locks.
        FloorAllocatedEarly,
        /// One of the ranges that were asked for locks at once had a busy key.
        ParallelLocksUndone,
        /// A foreign key's lock had been granted beside another request.
        KeyShareGrantedAhead,
        /// A commit that took its locks late found a newer version.
        LateLockFoundChange,
        /// An optimistic transaction took its locks before its commit.
        DeferredLocksTaken,
        /// A statement guessed its row from a follower.
        RowGuessed,
        /// A foreign key found its parent at a follower, without a lock.
        ParentFoundNearby,
        /// A large transaction sent a long part.
        LongPartSent,
        /// A replica handed the versions of a part to its engine as a sorted file.
        PartIngested,
        /// Other nodes ran a part of a query.
        QueryDistributed,
        /// Such a part ran again without a node that had failed.
        DistributedPartRepeated,
        /// A scan merged a segment of the column cache with later versions.
        SegmentPatched,
        /// A scan used a segment that is newer than its snapshot.
        SegmentReadInThePast,
        /// The delta of a segment was merged into its columns.
        SegmentFolded,
        /// The background task of the column cache built a segment again.
        SegmentRebuiltInBackground,
        /// A background transaction moved rows from the queue of a vector index into its tree.
        VectorQueueDrained,
        /// A range's only replica wrote without a log entry.
        WriteSkippedLog,
        /// A session synced its commit on its own thread.
        SessionSynced,
    }
}

static COUNTS: [AtomicU64; CodeProbe::ALL.len()] = [const { AtomicU64::new(0) }; _];

impl CodeProbe {
    #[inline(always)]
    pub fn reach(self) {
        self.reach_if(true);
    }

    #[inline(always)]
    pub fn reach_if(self, condition: bool) {
        if cfg!(debug_assertions) && condition {
            COUNTS[self as usize].fetch_add(1, Ordering::Relaxed);
        }
    }

    pub fn count(self) -> u64 {
        COUNTS[self as usize].load(Ordering::Relaxed)
    }
}
