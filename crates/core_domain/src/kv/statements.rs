//! Statements and their snapshots. READ COMMITTED takes a snapshot for each statement, and the other levels keep their first.

use super::SavepointId;
use crate::consistency::{Guarantee, ReadWish};
use crate::error::KvResult;
use crate::handoff::Overlay;
use crate::key::Span;
use crate::time::Timestamp;
use async_trait::async_trait;
use std::sync::Arc;

#[async_trait]
pub trait KvStatements: Send + Sync {
    /// Starts a statement and returns its snapshot.
    ///
    /// # Errors
    /// `Behind` if no replica can serve a [`StatementMode::Read`] at the level that it asks for.
    async fn begin_statement(&self, mode: StatementMode<'_>) -> KvResult<Timestamp>;

    /// Starts a strong statement of READ COMMITTED at the last timestamp that this node has, without asking the oracle. A read
    /// of that snapshot fails if the leader has anything newer, and the statement must then begin again in the ordinary way.
    /// `None`: the oracle has to be asked, or is on this node.
    fn try_begin_recent(&self, statement: RecentStatement) -> Option<Timestamp>;

    /// Ends the checks of that statement. It must have finished reading.
    fn end_recent(&self) -> RecentUse;

    /// Hides all later writes of the transaction from the running statement's reads at its snapshot. A second call in one
    /// statement changes nothing.
    fn pin_statement(&self);

    fn statement(&self) -> StatementState;

    /// Continues an earlier statement.
    fn resume_statement(&self, state: StatementState);

    /// Between two statements of READ COMMITTED: no snapshot so far will be read again, so garbage collection may advance to `now`,
    /// a new timestamp. The transaction keeps its locks and writes, and can still commit.
    fn release_snapshots(&self, now: Timestamp);
}

#[derive(Clone, Copy, Debug)]
pub enum StatementMode<'a> {
    /// It reads at the leaders: at a new snapshot from the oracle, or at the one that the transaction keeps.
    Strong,
    /// As `Strong`, and it locks or writes. The transaction gets its id in the same request to the oracle.
    Write,
    /// It only reads, mostly in these spans. It may be served at a stronger level than it asks for, never at a weaker one.
    Read(&'a ReadWish, &'a [Span]),
}

/// What a statement needs of a [recent snapshot](KvStatements::try_begin_recent).
#[derive(Clone, Copy, Debug)]
pub struct RecentStatement {
    /// Its result depends on what it reads at its snapshot before its first write. It reads no other rows there afterwards.
    pub is_checked: bool,
    /// It locks or writes, so the transaction needs an id.
    pub writes: bool,
    /// That id may have been allocated a moment before the transaction began.
    pub allows_early_id: bool,
    /// It is the whole transaction, so a timestamp that is allocated from now on serves the commit.
    pub is_standalone: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecentUse {
    /// The statement has had no recent snapshot.
    None,
    /// Its result depends only on what its locks have returned.
    Unread,
    Read,
    /// It has failed for a newer version, or has read too much. It has written nothing.
    Outdated,
}

/// What a statement reads by. A transaction returns to it after the statements of a routine.
#[derive(Clone, Debug, Default)]
pub struct StatementState {
    pub snapshot: Option<Timestamp>,
    /// Reads at the snapshot see the transaction's own writes up to this savepoint.
    pub pinned: Option<SavepointId>,
    /// The snapshot may be read at any replica.
    pub near: Option<ReadWish>,
    /// Provisional writes on top of the snapshot.
    pub hints: Option<Arc<dyn Overlay>>,
    /// How the statement's reads have been served.
    pub guarantee: Guarantee,
}
