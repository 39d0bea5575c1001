//! What a commit does for statistics: it stores the results of the transaction's ANALYZE statements.

use crate::state::Session;
use executor::statistics::Preview;
use futures::future::try_join_all;
use sql_error::{SqlError, sqlstate};

/// So many tables are stored at a time, to share Raft rounds.
const PARALLEL_WRITES: usize = 32;

/// The transaction has committed whatever happens here, so a failure is only a warning.
pub(super) async fn save_analyses(session: &Session, analyses: Vec<Preview>) {
    for batch in analyses.chunks(PARALLEL_WRITES) {
        let mut writes = Vec::new();
        for preview in batch {
            if !session.temporary.has_freed(preview.analysis().table) {
                writes.push(session.server.statistics.save(preview.analysis().clone()));
            }
        }
        if let Err(error) = try_join_all(writes).await {
            let message = format!("could not store statistics: {}", error.message);
            session.core.notice(SqlError::warning(sqlstate::WARNING, message));
            return;
        }
    }
}
