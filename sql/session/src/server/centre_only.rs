//! What an edge node refuses. No other node calls it, its catalog is that of its copy, and it may leave at any moment for weeks.
//!
//! | Refused | Because |
//! |---|---|
//! | Schema changes, jobs, ranges, ALTER SYSTEM | The node would be ahead of its copy, or leave the work half done |
//! | Strong table locks, advisory locks | Other nodes ask the holder's node about them |
//! | LISTEN, the proxy | Other nodes call the session's node |
//! | Replication slots, standbys, PREPARE TRANSACTION | They would hold back the centre while the node is away |
//!
//! The matches here are exhaustive, so a new kind of statement does not compile until it is classified.

use super::Server;
use expr::ReplicationCall;
use expr::session_facts::StandbyCall;
use plan::{JobPlan, Plan, Planned, SessionPlan, UtilityPlan};
use sql_error::{SqlError, SqlResult};

impl Server {
    /// # Errors
    /// 0A000 on an edge node, with the name of `feature`.
    pub fn require_centre(&self, feature: &str) -> SqlResult<()> {
        if self.kv.edge().is_none() {
            return Ok(());
        }
        Err(SqlError::unsupported_text(format!("{feature} is not supported on an edge node"))
            .with_hint("Connect to a node of the centre."))
    }
}

/// # Errors
/// 0A000 if this is an edge node, and cannot run the statement.
#[inline]
pub(crate) fn check_statement(server: &Server, planned: &Planned) -> SqlResult<()> {
    refused_statement(planned).map_or(Ok(()), |name| server.require_centre(name))
}

/// # Errors
/// 0A000 if this is an edge node, and cannot make the call.
pub(crate) fn check_call(server: &Server, call: &ReplicationCall<'_>) -> SqlResult<()> {
    use ReplicationCall as C;
    match call {
        C::CreateSlot { .. } | C::DropSlot(_) | C::AdvanceSlot(..) | C::Changes { .. } => {
            server.require_centre("using a replication slot")
        }
        C::Standby(StandbyCall::ReplayTime)
        | C::CurrentPosition
        | C::Emit { .. }
        | C::PublishedTables(_)
        | C::IsPublishable(_)
        | C::IdentityIndex(_) => Ok(()),
        C::RemoveEdge(_) => server.require_centre("removing an edge node"),
        C::Standby(_) => server.require_centre("managing a standby cluster"),
    }
}

/// The name of the statement, if an edge node refuses it.
fn refused_statement(planned: &Planned) -> Option<&'static str> {
    let tag = planned.tag.0;
    match &planned.plan {
        // The tag of CREATE TABLE AS and its kin is that of their query.
        Plan::Ddl(_) if tag == "SELECT" => Some("creating a table from a query"),
        Plan::Job(job) if matches!(**job, JobPlan::ShowBackups { .. }) => Some("SHOW BACKUPS"),
        Plan::Ddl(_) | Plan::Job(_) | Plan::Ranges(_) => Some(tag),
        Plan::Listen(_) => Some("LISTEN"),
        Plan::Explain(explain) => refused_statement(&explain.plan),
        Plan::Session(command) => refused_command(command),
        Plan::Utility(utility) => refused_utility(utility),
        // PREPARE TRANSACTION is refused where that also rolls back, and a write to a read_mostly table where it takes its lock.
        Plan::Txn(_)
        | Plan::Empty
        | Plan::Oltp(_)
        | Plan::Query(_)
        | Plan::Write(_)
        | Plan::WithWrites { .. }
        | Plan::WithValues { .. }
        | Plan::Copy(_)
        | Plan::Call(_)
        | Plan::Do(_)
        | Plan::Prepare(_)
        | Plan::Execute(_)
        | Plan::Deallocate(_)
        | Plan::DeclareCursor(_)
        | Plan::Fetch(_)
        | Plan::CloseCursor(_)
        | Plan::Unlisten(_)
        | Plan::Notify { .. } => None,
    }
}

fn refused_command(command: &SessionPlan) -> Option<&'static str> {
    match command {
        SessionPlan::AlterSystem { .. } => Some("ALTER SYSTEM"),
        SessionPlan::Set { .. }
        | SessionPlan::Show(_)
        | SessionPlan::ShowAll
        | SessionPlan::Reset(_)
        | SessionPlan::ResetAll
        | SessionPlan::Discard(_)
        | SessionPlan::SetRole { .. }
        | SessionPlan::SetSessionAuthorization { .. } => None,
    }
}

fn refused_utility(utility: &UtilityPlan) -> Option<&'static str> {
    match utility {
        UtilityPlan::LockTable { mode, .. } => {
            mode.is_strong().then_some("LOCK TABLE in a mode above ROW EXCLUSIVE")
        }
        UtilityPlan::Vacuum { .. }
        | UtilityPlan::Analyze { .. }
        | UtilityPlan::Checkpoint
        | UtilityPlan::CreateExtension
        | UtilityPlan::Cluster(_) => None,
    }
}
