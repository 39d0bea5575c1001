//! Which transaction a statement of the extended protocol runs in.
//!
//! The statements between two Syncs share an implicit transaction. As in PostgreSQL, the first of them is not inside a
//! transaction block, whatever follows it: VACUUM works there, and LOCK TABLE does not.

use super::retry;
use crate::prepared::Prepared;
use crate::session_core::NoticeMark;
use crate::state::Session;
use crate::state::transaction::Block;
use locks::advisory::SessionLocks;
use plan::{CopyDirection, DdlPlan, JobPlan, Plan, SessionPlan, UtilityPlan};
use sql_error::{SqlError, sqlstate};
use std::sync::atomic::Ordering;
use syntax::options::{DiscardTarget, SettingScope, TxnPlan};

/// The session's state before the first statement of a pipeline.
pub struct PipelineStart {
    /// False for COPY, whose data has passed.
    is_repeatable: bool,
    locks: SessionLocks,
    notices: NoticeMark,
}

impl Session {
    /// Call it before each Execute. `is_last`: Sync is known to come next. Returns something if it has begun a transaction,
    /// which [`end_implicit`](Self::end_implicit) ends.
    pub fn join_pipeline(&mut self, prepared: &Prepared, is_last: bool) -> Option<PipelineStart> {
        if self.txn.block != Block::None {
            return None;
        }
        let versioned = prepared.plan();
        let plan = &versioned.planned.plan;
        let is_copy = matches!(plan, Plan::Copy(_));
        // A Sync is ignored while COPY waits for data.
        let ignores_sync =
            matches!(plan, Plan::Copy(copy) if matches!(copy.direction, CopyDirection::From(_)));
        if (is_last && !ignores_sync) || runs_alone(plan) {
            return None;
        }
        let (locks, notices) = (self.core.advisory.session_locks(), self.core.notice_mark());
        self.follow_system_settings();
        self.begin_implicit();
        self.core.is_pipeline_start.store(true, Ordering::Relaxed);
        if let Some(command) = meant_for_block(plan) {
            let message = format!("{command} can only be used in transaction blocks");
            self.core.notice(SqlError::warning(sqlstate::NO_ACTIVE_SQL_TRANSACTION, message));
        }
        Some(PipelineStart { is_repeatable: !is_copy, locks, notices })
    }

    /// Call it after each Execute for which [`join_pipeline`](Self::join_pipeline) was called.
    pub fn leave_pipeline_start(&self) {
        self.core.is_pipeline_start.store(false, Ordering::Relaxed);
    }

    /// Whether the only statement of a pipeline may run again after its commit has failed with `error`. If so, the session is
    /// as it was at the `start`.
    pub async fn may_repeat(&mut self, start: &PipelineStart, error: &SqlError) -> bool {
        let may =
            start.is_repeatable && retry::may_pass(self, error, &start.locks, start.notices).await;
        self.server.monitor.metrics.retries.inc_by(u64::from(may));
        may
    }
}

/// Whether the statement is refused inside a transaction block, or outside one, or begins or ends one. As the first of a
/// pipeline it runs by itself, and its effect is committed at once.
fn runs_alone(plan: &Plan) -> bool {
    match plan {
        Plan::Ddl(ddl) => {
            ddl.is_concurrent()
                || matches!(
                    **ddl,
                    DdlPlan::CreateDatabase { .. }
                        | DdlPlan::DropDatabase { .. }
                        | DdlPlan::Undrop(_)
                )
        }
        Plan::Job(job) => !matches!(**job, JobPlan::ShowBackups { .. }),
        Plan::DeclareCursor(cursor) => !cursor.hold,
        Plan::Txn(txn) => !matches!(
            txn,
            TxnPlan::SetTransaction(_)
                | TxnPlan::SetConstraints { .. }
                | TxnPlan::SetSessionCharacteristics(_)
        ),
        Plan::Empty
        | Plan::Ranges(_)
        | Plan::Utility(UtilityPlan::Vacuum { .. } | UtilityPlan::LockTable { .. })
        | Plan::Session(
            SessionPlan::AlterSystem { .. } | SessionPlan::Discard(DiscardTarget::All),
        ) => true,
        _ => false,
    }
}

/// The name of a command that warns outside a transaction block. In a pipeline it still takes effect until Sync.
fn meant_for_block(plan: &Plan) -> Option<&'static str> {
    match plan {
        Plan::Txn(TxnPlan::SetTransaction(_)) => Some("SET TRANSACTION"),
        Plan::Txn(TxnPlan::SetConstraints { .. }) => Some("SET CONSTRAINTS"),
        Plan::Session(
            SessionPlan::Set { scope: SettingScope::Local, .. }
            | SessionPlan::SetRole { local: true, .. }
            | SessionPlan::SetSessionAuthorization { local: true, .. },
        ) => Some("SET LOCAL"),
        _ => None,
    }
}
