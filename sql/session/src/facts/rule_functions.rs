//! The functions that pin plans and block statements. They take effect at once, whatever becomes of the caller's transaction.

use super::Facts;
use crate::server::statement_rules::{RuleChange, change_rule};
use expr::session_facts::RuleCall;
use sql_error::{SqlError, SqlResult, sqlstate};

pub(super) fn call(facts: &Facts, id: i64, call: RuleCall<'_>) -> SqlResult<bool> {
    facts.scope.authority.rights.require_superuser("pin a plan or block a statement")?;
    facts.permit_effect()?;
    let change = match call {
        RuleCall::PinPlan(plan) => RuleChange::PinPlan(plan),
        RuleCall::PinHints(hints) => RuleChange::PinHints(hints.to_owned()),
        RuleCall::Unpin => RuleChange::Unpin,
        RuleCall::Block(reason) => RuleChange::Block { reason: reason.to_owned() },
        RuleCall::Unblock => RuleChange::Unblock,
    };
    let (statement, by) = ((facts.scope.database, id), format!("role \"{}\"", facts.core.user));
    let changed = facts.wait_for(change_rule(&facts.server, statement, change, &by))?;
    for warning in changed.warnings {
        facts.core.notice(SqlError::warning(sqlstate::WARNING, warning));
    }
    Ok(changed.has_changed)
}
