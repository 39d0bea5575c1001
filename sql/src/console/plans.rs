//! The history of a statement's plans, the statements whose plans need attention, and pins and blocks.
//!
//! Ids are text: JavaScript's numbers have 53 bits.

use super::viewer::Viewer;
use catalog::builtin::roles::READ_ALL_STATS;
use catalog::{Catalog, Oid};
use plan_history::{Selection, StatementKey};
use serde::Serialize;
use session::Server;
use session::server::statement_rules::{self, RuleChange};
use sql_error::{SqlError, SqlResult, sqlstate};
use system_tables::{PlanInfo, RuleAction, StatementPlans, StatementRule};

#[derive(Serialize)]
pub struct Plans {
    statements: Vec<StatementRow>,
    rules: Vec<RuleRow>,
    unheard: Vec<u64>,
}

#[derive(Serialize)]
struct StatementRow {
    queryid: String,
    userid: Oid,
    dbid: Oid,
    user: Option<String>,
    database: Option<String>,
    query: String,
    /// The one that ran last comes first.
    plans: Vec<PlanRow>,
    /// The ids of a slower plan that is in use, and of the one that it has replaced.
    regression: Option<[String; 2]>,
}

#[derive(Serialize)]
struct PlanRow {
    plan_id: String,
    plan: String,
    hints: Option<String>,
    calls: u64,
    interrupted: u64,
    rows: u64,
    mean_ms: f64,
    recent_ms: f64,
    first_used: i64,
    last_used: i64,
    slower_than: Option<String>,
    is_pinned: bool,
}

#[derive(Serialize)]
struct RuleRow {
    queryid: String,
    dbid: Oid,
    database: String,
    query: Option<String>,
    kind: &'static str,
    /// The hints of a pin, or the reason for a block.
    detail: String,
    problem: Option<String>,
    created_by: String,
    created_at: i64,
}

/// The plans and rules of one statement, given by its role, database and id. Without one: the regressions, and all rules.
///
/// # Errors
/// The catalog cannot be read.
pub async fn plans(
    server: &Server,
    viewer: &Viewer,
    statement: Option<(Oid, Oid, i64)>,
) -> SqlResult<Plans> {
    let catalog = server.catalog.current().await?;
    let key = statement.map(|(role, database, id)| StatementKey { role, database, id });
    let (all, unheard) = match key {
        Some(key) => server.plans_of_all(Selection::Matching(key)).await,
        None => server.plans_of_all(Selection::Noteworthy).await,
    };
    let settings = server.settings.current();
    let rules = &settings.cluster().rules;
    let statements = all.iter().filter(|own| {
        viewer.rights.sees_activity_of(own.role)
            && catalog.database(own.database).is_some()
            && (key.is_some() || own.regression().is_some())
    });
    let shown_rules = rules.iter().filter(|rule| {
        viewer.rights.inherits(READ_ALL_STATS)
            && key.is_none_or(|key| (key.database, key.id) == (rule.database, rule.id))
    });
    Ok(Plans {
        statements: statements.map(|own| StatementRow::new(own, rules, &catalog)).collect(),
        rules: shown_rules.filter_map(|rule| RuleRow::new(rule, &all, &catalog)).collect(),
        unheard: unheard.nodes(),
    })
}

/// Returns warnings.
///
/// # Errors
/// 42501 unless the viewer is a superuser; those of [`statement_rules::change_rule`].
pub async fn change_rule(
    server: &Server,
    viewer: &Viewer,
    statement: (Oid, i64),
    change: RuleChange,
) -> SqlResult<Vec<String>> {
    if !viewer.is_superuser() {
        let message = "must be superuser to pin a plan or block a statement";
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
    }
    Ok(statement_rules::change_rule(server, statement, change, &viewer.name()).await?.warnings)
}

impl StatementRow {
    fn new(statement: &StatementPlans, rules: &[StatementRule], catalog: &Catalog) -> Self {
        let row = |plan: &PlanInfo| PlanRow {
            plan_id: plan.id.to_string(),
            plan: plan.shape.clone(),
            hints: plan.hints.clone(),
            calls: plan.calls,
            interrupted: plan.interrupted,
            rows: plan.rows,
            mean_ms: plan.total_ms / plan.calls.max(1) as f64,
            recent_ms: plan.recent_ms,
            first_used: plan.first_used / 1000,
            last_used: plan.last_used / 1000,
            slower_than: plan.slower_than.map(|id| id.to_string()),
            is_pinned: rules.iter().any(|rule| rule.pins(statement, plan)),
        };
        Self {
            queryid: statement.id.to_string(),
            userid: statement.role,
            dbid: statement.database,
            user: catalog.role(statement.role).map(|role| role.name.clone()),
            database: catalog.database(statement.database).map(|own| own.name.clone()),
            query: statement.text.clone(),
            plans: statement.plans.iter().map(row).collect(),
            regression: statement
                .regression()
                .map(|(new, old)| [new, old].map(|own| own.id.to_string())),
        }
    }
}

impl RuleRow {
    /// `None` if its database is gone.
    fn new(rule: &StatementRule, statements: &[StatementPlans], catalog: &Catalog) -> Option<Self> {
        let (RuleAction::Pin { hints: detail, .. } | RuleAction::Block { reason: detail }) =
            &rule.action;
        Some(Self {
            queryid: rule.id.to_string(),
            dbid: rule.database,
            database: catalog.database(rule.database)?.name.clone(),
            query: rule.text.clone(),
            kind: rule.kind(),
            detail: detail.clone(),
            problem: rule.last_attempt(statements).and_then(|own| own.problem.clone()),
            created_by: rule.made_by.clone(),
            created_at: rule.made_at / 1000,
        })
    }
}
