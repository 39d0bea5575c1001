//! The history of plans, and the rules for statements. Times are microseconds since 1970.

use catalog::Oid;
use serde::{Deserialize, Serialize};

/// The plans of one role's statement, summed over the nodes.
#[derive(Clone, Debug)]
pub struct StatementPlans {
    pub role: Oid,
    pub database: Oid,
    pub id: i64,
    pub text: String,
    /// The one that ran last comes first.
    pub plans: Vec<PlanInfo>,
    pub pin: Option<PinAttempt>,
}

#[derive(Clone, Debug)]
pub struct PlanInfo {
    pub id: i64,
    /// They reproduce the plan. `None` if they are too long to keep.
    pub hints: Option<String>,
    pub shape: String,
    pub first_used: i64,
    pub last_used: i64,
    /// With the interrupted ones.
    pub calls: u64,
    pub interrupted: u64,
    pub rows: u64,
    pub total_ms: f64,
    /// The median of each node's latest executions.
    pub recent_ms: f64,
    /// The plan that it has replaced, and is clearly slower than.
    pub slower_than: Option<i64>,
}

/// The last execution that had a pin.
#[derive(Clone, Debug)]
pub struct PinAttempt {
    /// That of the pin's rule.
    pub made_at: i64,
    pub at: i64,
    /// Why the pin was skipped.
    pub problem: Option<String>,
}

/// A pin or a block, for all roles in one database. It is a stored record (CBOR).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatementRule {
    pub database: Oid,
    pub id: i64,
    pub action: RuleAction,
    /// The statement without its literals, if a node knew it.
    pub text: Option<String>,
    /// The author: `role "alice"`.
    pub made_by: String,
    pub made_at: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RuleAction {
    /// `plan` is `None` if the author wrote the hints.
    Pin {
        plan: Option<i64>,
        hints: String,
    },
    Block {
        reason: String,
    },
}

impl StatementPlans {
    /// A slower plan, and the one that it has replaced and that has not run since.
    pub fn regression(&self) -> Option<(&PlanInfo, &PlanInfo)> {
        self.plans.iter().enumerate().find_map(|(at, new)| {
            let (earlier, old) = (&self.plans[at + 1..], new.slower_than?);
            let old = earlier.iter().find(|own| own.id == old)?;
            // A third plan that appeared later has replaced both.
            let is_replaced = self.plans[..at].iter().any(|own| own.first_used > new.last_used);
            (!is_replaced).then_some((new, old))
        })
    }
}

impl StatementRule {
    pub fn kind(&self) -> &'static str {
        match self.action {
            RuleAction::Pin { .. } => "pin",
            RuleAction::Block { .. } => "block",
        }
    }

    /// The last execution by any role under this rule, if it is a pin.
    pub fn last_attempt<'a>(&self, statements: &'a [StatementPlans]) -> Option<&'a PinAttempt> {
        let own =
            statements.iter().filter(|own| (own.database, own.id) == (self.database, self.id));
        let attempts = own.filter_map(|own| own.pin.as_ref());
        attempts.filter(|own| own.made_at == self.made_at).max_by_key(|own| own.at)
    }

    pub fn pins(&self, statement: &StatementPlans, plan: &PlanInfo) -> bool {
        (self.database, self.id) == (statement.database, statement.id)
            && matches!(self.action, RuleAction::Pin { plan: Some(id), .. } if id == plan.id)
    }
}
