//! `shanghai.remove_edge()`. It takes effect at once, whatever becomes of the caller's transaction.

use super::Facts;
use crate::server::sites;
use sql_error::{SqlError, SqlResult, sqlstate};

pub(super) fn remove(facts: &Facts, node: i64) -> SqlResult<()> {
    facts.scope.authority.rights.require_superuser("remove an edge node")?;
    facts.permit_effect()?;
    let (backlog, unheard) = facts.wait_for(sites::remove(&facts.server, node))?;
    tracing::info!(target: "sql::server", node, backlog, "removed an edge node");
    let warn = |text: String| facts.core.notice(SqlError::warning(sqlstate::WARNING, text));
    if backlog > 0 {
        warn(format!(
            "edge node {node} had a backlog of {backlog} at its last contact: those provisional transactions will not be merged"
        ));
    }
    for gateway in unheard.nodes() {
        warn(format!(
            "node {gateway} does not answer: it refuses the edge node once it has read the removal"
        ));
    }
    Ok(())
}
