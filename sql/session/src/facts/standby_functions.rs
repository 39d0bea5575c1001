//! The SQL functions of standby clusters. They take effect at once, whatever becomes of the caller's transaction.

use super::Facts;
use expr::session_facts::StandbyCall;
use sql_base::Row;
use sql_error::SqlResult;

pub(super) fn call(facts: &Facts, call: StandbyCall<'_>) -> SqlResult<Vec<Row>> {
    if !matches!(call, StandbyCall::ReplayTime) {
        facts.scope.authority.rights.require_superuser("use the functions of standby clusters")?;
    }
    if !matches!(call, StandbyCall::ReplayTime | StandbyCall::Status) {
        facts.permit_effect()?;
    }
    let standbys = facts.server.services.standbys.get()?;
    facts.wait_for(standbys.call(&facts.server, &facts.core.user, call))
}
