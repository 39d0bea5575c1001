//! What a session does about a lost race: begins again where nobody has seen anything yet, and
//! else says what was lost to whom.
//!
//! ```text
//! alone                       rolled back, executed again        (statement/retry.rs)
//! first of a block            the same; the block stays as BEGIN made it
//! later in a block, COMMIT    40001: Key (id)=(7) of table "t" was changed by transaction 4711…
//! ```

use crate::conflict_details::{UNKNOWN, explain};
use crate::session_core::SessionCore;
use crate::state::Session;
use crate::state::transaction::Transaction;
use core_domain::IsolationLevel;
use sql_base::limits::Limits;
use sql_error::{About, Loss, LostRace, READ_WRITE_DEPENDENCIES, SqlError};

impl Session {
    /// Says what a lost race was about, in the words of tables.
    pub(crate) fn explain_conflict(&self, error: SqlError) -> SqlError {
        match self.txn.snapshot_catalog.clone().or_else(|| self.known_catalog()) {
            Some(catalog) => explain(error, &catalog, &self.effective.types),
            None => error,
        }
    }
}

/// Takes back the block's first statement, and with it its transaction; what BEGIN, SET and
/// SAVEPOINT said stays.
pub(crate) async fn begin_block_again(session: &mut Session) {
    session.open_stream = None;
    if let Some(kv) = session.txn.kv.take() {
        kv.rollback().await;
    }
    (session.txn.guards, session.txn.deferred_locks) = (None, None);
    session.txn.catalog = None;
    session.txn.snapshot_catalog = None;
    // The next key-value transaction must be told again whether it writes provisionally.
    session.txn.replication = None;
    session.txn.at_commit = Default::default();
    for savepoint in &mut session.txn.savepoints {
        savepoint.kv = None;
    }
}

/// Finds out to whom a race was lost, if `error` does not say, and as far as the statement's `limits` allow.
pub(crate) async fn name_the_winner(
    txn: &Transaction,
    core: &SessionCore,
    error: &mut SqlError,
    limits: Limits,
) {
    if let Some(About::Race(LostRace { key, how: Loss::ChangedBy(by) })) = &mut error.about
        && *by == UNKNOWN
        && let Some(kv) = &txn.kv
    {
        tokio::select! {
            biased;
            winner = kv.changed_by(key) => *by = winner.unwrap_or(UNKNOWN),
            _ = core.limit_reached(limits) => {}
        }
    }
}

/// A commit that was refused: under SERIALIZABLE nearly always for what was read.
pub(super) fn explain_refused_commit(
    session: &Session,
    mut error: SqlError,
    isolation: IsolationLevel,
) -> SqlError {
    if isolation == IsolationLevel::Serializable
        && let Some(About::Race(LostRace { how: Loss::ChangedBy(_), .. })) = error.about
    {
        error.message = READ_WRITE_DEPENDENCIES.to_owned();
        error.hint = Some("The transaction might succeed if retried.".to_owned());
    }
    session.explain_conflict(error)
}
