//! Bugs that a test puts in, one at a time, to see that a checker catches them.
//!
//! A switch for the whole process: each test runs in one of its own. The switch exists only when
//! this crate has debug assertions, as in tests. `make build` turns them off and checks that the binary
//! has no switch. A cargo feature would make `cargo build` and `cargo test` compile every crate twice.

use crate::listed::listed_enum;

listed_enum! {
    /// What is left out, each a rule of protocol.md.
    pub enum PlantedBug {
        /// Reads at a leader leave `max_ts` alone (rule 1).
        ReadsRaiseNothing,
        /// A rollback leaves no marker (rule 4).
        RollbackLeavesNoMarker,
        /// Apply takes commands of any generation (rule 8).
        ApplyIgnoresGeneration,
        /// Commit and prewrite believe locks that may be lost (rule 3).
        CommitTrustsLocks,
        /// A transaction with spans to validate commits asynchronously (rule 5).
        AsyncCommitWhileValidating,
        /// The oracle draws without asking whether it still leads (rule 12).
        OracleTrustsItsLease,
        /// The log writer acknowledges before its sync (rule 13).
        AcknowledgedUnsynced,
        /// What was written ahead of a commit is taken for committed.
        OpenVersionsAreSeen,
        /// A part of a large transaction that arrives again is written again.
        LateCopiesWin,
        /// The right half of a split does not know what became of large transactions.
        SplitForgetsRecords,
        /// Garbage collection drops tombstones above older versions (rule 16).
        TombstoneDroppedEarly,
        /// A leader closes a timestamp whatever is still in flight below it (rule 18).
        ClosesOverFlights,
        /// A replica serves a closed timestamp before it has applied what belongs below it (rule 18).
        ServesBeforeApplied,
        /// Causal reads leave out what their session's token names.
        TokenIsIgnored,
        /// A leader trusts its lease for ever (rule 11).
        LeasesNeverLapse,
        /// A nearly full disk refuses what a deletion adds to a change log or to the queue of a vector index.
        DeletesNeedRoom,
        /// An update does not delete the chunks of the large values that it replaces.
        ReplacedValuesStay,
        /// A node numbers two hints alike (rule 19).
        DotsAreReused,
        /// The transaction that drains a hint does not say so (rule 19).
        DrainedWithoutProgress,
        /// The merge of a provisional write fires the row's AFTER triggers again.
        MergesFireTriggers,
        /// A hint that cannot be drained is not waited for (rule 19).
        GapsAreSkipped,
        /// An edge node keeps the rows whose deletions garbage collection has removed (rule 29).
        EdgesMissOldDeletions,
        /// An edge node drops the cuts that its transactions still read.
        EdgesForgetTheirReaders,
        /// Health leaves out stalled services.
        StallsAreNotReported,
        /// A transaction with an old schema may write while another transaction changes that schema (rule 22).
        FencesAreOpen,
        /// The leader of a merged range does not read the right range's intents (rule 10).
        MergeForgetsIntents,
        /// A merged range keeps the left range's closed timestamp, although the right one's is lower (rule 10).
        MergeKeepsLeftClosed,
        /// A commit notices a lost lock only if its key has a newer version (rule 3).
        LostLocksAreIgnored,
        /// A transaction without writes commits although it has lost its locks (rule 3).
        ReadersCommitWithLostLocks,
        /// A kept snapshot is compared with the tables that a statement names, but not with their partitions.
        PartitionsAreNotCompared,
        /// A causal or eventual snapshot may be older than the schema that its statement uses.
        NewSchemaMeetsOldSnapshot,
        /// A transaction that changes the schema itself does not prove its table locks (rule 22).
        OwnChangeProvesNothing,
        /// Any other transaction does not prove its table locks (rule 22).
        TableLocksProveNothing,
        /// A SERIALIZABLE transaction commits although a table that it has read was truncated (rule 22).
        TruncatedReadsAreValid,
        /// A node goes on with its block of values after a sequence has restarted.
        SequenceBlocksOutliveRestarts,
        /// A node gives out values of its reserve without recording that on its disk.
        ReservedValuesReturn,
        /// A read by key that finds no row adds nothing to the causal token (rule 20).
        TokenForgetsDeletions,
        /// The engine goes on after a failed write, behind a hole in its log. The simulator's disk reads this switch.
        FailedWriteIsIgnored,
        /// A node that returns with an empty disk does not outrank its predecessor in gossip.
        WipedNodeStaysUnseen,
        /// A second cluster among the same founders is not reported.
        RivalsGoUnnoticed,
        /// A connection that has reached the wrong node is never dialed again.
        WrongConnectionsAreKept,
        /// A leader serves a recent snapshot although it has newer versions (rule 24).
        RecentSnapshotsAreTrusted,
        /// The oracle acknowledges a schema change before the nodes with an epoch lease know of it (rule 24).
        EpochsAreNotAnnounced,
        /// A follower serves a strong read up to the timestamp that it has asked its leader to close (rule 18).
        ConfirmationsAreAssumed,
        /// A commit that takes its locks late does not compare their versions (rule 25).
        LateLocksCheckNothing,
        /// A transaction that defers its locks does not validate what its constraints have read (rule 25).
        ConstraintReadsAreNotValidated,
        /// A leader that allocates a commit's floor does not compare the schema epoch (rule 22).
        NewFloorsSkipTheEpoch,
        /// A statement that deletes from a read-mostly table takes no strong lock (rule 22).
        ReadMostlyDeletesLockNothing,
        /// A two-phase commit takes the timestamp of its first part's leader, whatever the others answer (rule 5).
        FirstLeadersTimestampIsTaken,
        /// Validation leaves `max_ts` alone (rule 5).
        ValidationRaisesNothing,
        /// Validation does not wait for entries in flight (rule 5).
        ValidationSkipsFlights,
        /// A two-phase commit is decided below the timestamp to which it was pushed (rule 5).
        TwoPhaseCommitIgnoresPushes,
        /// The same in an asynchronous commit.
        AsyncCommitIgnoresPushes,
        /// A new leader accepts commits below the pushes of its predecessor (rule 5).
        NewLeaderForgetsPushes,
        /// Recovery commits at the `min_commit` of the primary, whatever the other intents have (rule 1).
        RecoveryIgnoresSecondaries,
        /// A standby commits the position of an interval in one transaction, and its rows in the next.
        StandbysSplitIntervals,
        /// A slot from before RESTORE CLUSTER goes on reading a change log that no transaction writes.
        SlotSurvivesRestore,
        /// An update of a key to an equal value, such as 1.0 to 1.00, is logged without the old key.
        EqualKeySendsNoOldKey,
        /// A change is sent by the publications as they are at its commit.
        PublicationsAreReadAtCommit,
        /// The copy of a template database pauses expiry.
        ClonedRowsNeverExpire,
        /// A subscription stops at a row that has expired on its own side.
        ExpiryStopsSubscription,
        /// The uncommitted versions of a large transaction whose node has died are never removed.
        DeadWritersVersionsStay,
        /// An idle READ COMMITTED transaction holds back garbage collection.
        IdleTransactionHoldsGarbage,
        /// A list of changes misses a large transaction that wrote before its earlier timestamp, and committed after it.
        ChangesIgnoreLargeCommits,
        /// All writers of a row put the same key into the queue of a vector index.
        VectorQueueKeysAreShared,
        /// The oracle's counters take back values although later ones have been taken.
        CountersTakeAnyValuesBack,
        /// A new leader grants locks without raising the lock horizon (rule 27).
        LockHorizonStays,
        /// A leader frees the locks of a silent transaction without replicating that (rule 27).
        LapsesAreNotRecorded,
        /// A voter that finds the leader's node unreachable votes before the lease has ended (rule 11).
        SuspicionOverridesLeases,
        /// A moved session repeats a transaction whose commit is still undecided (rule 28).
        ReplaysAbortNothing,
        /// An online schema change does not catch up once it has its locks.
        LastCatchUpIsSkipped,
        /// A page of the span cache serves readers that still see rows whose deletions it has forgotten.
        CachedSpansForgetRows,
        /// A range's only voter writes without its log although it has a learner (rule 13).
        LearnersMissUnloggedWrites,
        /// A leader keeps the non-voters that its range's rule no longer names.
        NonVotersOutliveTheirRule,
        /// The write filter does not note status records, so a leader does not look for them (rule 4).
        WriteFilterMissesRecords,
        /// A leader does not read the keys of a part that the change index lists, so it misses copies and conflicts (rule 3).
        PartsReadNoKeys,
    }
}

pub use switch::*;

/// Whether this build has planted bugs, and with them the fail points, probes and facts that the simulator uses.
pub const ARE_COMPILED_IN: bool = cfg!(debug_assertions);

#[cfg(debug_assertions)]
mod switch {
    use super::PlantedBug;
    use std::sync::atomic::{AtomicU8, Ordering};

    /// `scripts/refuse-planted-bugs` looks for this name among a binary's symbols.
    static PLANTED_BUG: AtomicU8 = AtomicU8::new(0);

    /// Turns `bug` on for the rest of the process.
    pub fn plant(bug: PlantedBug) {
        PLANTED_BUG.store(bug as u8 + 1, Ordering::Relaxed);
    }

    /// Whether a test has turned `bug` on.
    pub fn is_planted(bug: PlantedBug) -> bool {
        PLANTED_BUG.load(Ordering::Relaxed) == bug as u8 + 1
    }
}

#[cfg(not(debug_assertions))]
mod switch {
    /// # Panics
    /// Always: this build has no planted bugs.
    pub fn plant(bug: super::PlantedBug) {
        panic!("{bug:?} exists only in builds with debug assertions");
    }

    /// Constant, so that the compiler removes the faulty branch of every caller.
    #[inline(always)]
    pub const fn is_planted(_bug: super::PlantedBug) -> bool {
        false
    }
}
