//! Statements and their snapshots. READ COMMITTED takes a snapshot for each statement, and the other levels keep their first.

use super::SavepointId;
use crate::consistency::{Guarantee, ReadWish};
use crate::error::KvResult;
use crate::key::Span;
use crate::time::Timestamp;
use crate::write_buffer::WriteBuffer;
use async_trait::async_trait;
use std::sync::Arc;

#[async_trait]
pub trait KvStatements: Send + Sync {
    /// Starts a statement and returns its snapshot.
    ///
    /// # Errors
    /// `Behind` if no replica can serve a [`StatementMode::Read`] at the level that it asks for.
    async fn begin_statement(&self, mode: StatementMode<'_>) -> KvResult<Timestamp>;

    /// Hides all later writes of the transaction from the running statement's reads at its snapshot. A second call in one
    /// statement changes nothing.
    fn pin_statement(&self);

    fn statement(&self) -> StatementState;

    /// Continues an earlier statement.
    fn resume_statement(&self, state: StatementState);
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

/// What a statement reads by. A transaction returns to it after the statements of a routine.
#[derive(Clone, Debug, Default)]
pub struct StatementState {
    pub snapshot: Option<Timestamp>,
    /// Reads at the snapshot see the transaction's own writes up to this savepoint.
    pub pinned: Option<SavepointId>,
    /// The snapshot may be read at any replica.
    pub near: Option<ReadWish>,
    /// Provisional writes on top of the snapshot.
    pub hints: Option<Arc<WriteBuffer>>,
    /// How the statement's reads have been served.
    pub guarantee: Guarantee,
}
