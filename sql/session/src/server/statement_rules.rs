//! Pins a statement's plan, or blocks the statement, for the whole cluster.
//!
//! The rules are stored beside the cluster's settings, and reach the nodes in the same way. The node that changes them also sends
//! them to the others, so that they hold everywhere when the call returns.

use super::Server;
use super::peers::{Question, Unheard};
use crate::monitor::statements::StatementKey;
use catalog::Oid;
use core_domain::time::cluster_micros;
use core_domain::{DomainEvent, Feature, record};
use plan::hints::Hints;
use plan_history::Selection;
use sql_error::{SqlError, SqlResult, sqlstate};
use system_tables::{RuleAction, StatementRule};

const RULES_MAX: usize = 1000;
/// Of their record.
const RULES_BYTES_MAX: usize = 2 << 20;
const REASON_BYTES_MAX: usize = 1000;

#[derive(Clone, Debug)]
pub enum RuleChange {
    /// A plan from the statement's history.
    PinPlan(i64),
    PinHints(String),
    Unpin,
    Block {
        reason: String,
    },
    Unblock,
}

pub struct RuleChanged {
    /// False if there was no rule to remove.
    pub has_changed: bool,
    /// For the author.
    pub warnings: Vec<String>,
}

/// The caller has checked that its role is a superuser. `by` names that role for the event.
///
/// # Errors
/// 42704 for an unknown plan; 22023 for wrong hints; 54000 past a limit; 58030 if the system range is unavailable.
pub async fn change_rule(
    server: &Server,
    (database, id): (Oid, i64),
    change: RuleChange,
    by: &str,
) -> SqlResult<RuleChanged> {
    server.require_centre("pinning a plan or blocking a statement")?;
    server.require_feature(Feature::StatementRules)?;
    let catalog = server.catalog.current().await?;
    let Some(name) = catalog.database(database).map(|own| &own.name) else {
        let message = format!("database with OID {database} does not exist");
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
    };
    let mut warnings = Vec::new();
    let (kind, done) = describe(&change);
    let mut new_rule = None;
    if let Some((action, text)) = new_action(server, database, id, change).await? {
        if text.is_none() {
            warnings.push(format!("no node has seen statement {id} in database \"{name}\""));
        }
        let (made_by, made_at) = (by.to_owned(), cluster_micros());
        new_rule = Some(StatementRule { database, id, action, text, made_by, made_at });
    }
    let mut has_changed = new_rule.is_some();
    let edit = |rules: &mut Vec<StatementRule>| {
        let is_old =
            |rule: &StatementRule| (rule.database, rule.id, rule.kind()) == (database, id, kind);
        has_changed |= rules.iter().any(is_old);
        rules.retain(|rule| !is_old(rule) && catalog.database(rule.database).is_some());
        rules.extend(new_rule);
        check_size(rules)
    };
    let settings = server.settings.change_rules(edit).await?;
    if has_changed {
        tracing::info!(
            target: "sql::server::statement_rules",
            queryid = id, database = name, change = done, by, "changed a statement's rule"
        );
        let description = format!("{by} {done} statement {id} in database \"{name}\"");
        server.config.events.publish(DomainEvent::Plan { description });
    }
    let told = Question::Settings(record::encode(&settings));
    warnings.extend(late_nodes(&server.ask_all::<bool>(&told).await.1));
    Ok(RuleChanged { has_changed, warnings })
}

/// With the statement's text, if a node knows it. `None` if the change removes a rule.
async fn new_action(
    server: &Server,
    database: Oid,
    id: i64,
    change: RuleChange,
) -> SqlResult<Option<(RuleAction, Option<String>)>> {
    if id == 0 {
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "0 is no query id"));
    }
    let action = match change {
        RuleChange::Unpin | RuleChange::Unblock => return Ok(None),
        RuleChange::PinPlan(plan) => return pin_of(server, database, id, plan).await.map(Some),
        RuleChange::PinHints(text) => RuleAction::Pin { plan: None, hints: checked(&text)? },
        RuleChange::Block { reason } => RuleAction::Block { reason },
    };
    let mut known = server.statements_of_all().await.0.statements.into_iter();
    let text = known.find(|own| (own.database, own.id) == (database, id)).map(|own| own.text);
    if let RuleAction::Block { reason } = &action {
        check_block(reason, text.as_deref())?;
    }
    Ok(Some((action, text)))
}

async fn pin_of(
    server: &Server,
    database: Oid,
    id: i64,
    plan: i64,
) -> SqlResult<(RuleAction, Option<String>)> {
    let selection = Selection::Matching(StatementKey { role: 0, database, id });
    let (statements, _) = server.plans_of_all(selection).await;
    let found = statements.iter().find_map(|statement| {
        Some((statement, statement.plans.iter().find(|own| own.id == plan)?))
    });
    let Some((statement, found)) = found else {
        let message = format!("statement {id} has no plan {plan} in this database");
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
            .with_hint("shanghai.plans lists the plans that the reachable nodes remember."));
    };
    let hints = found.hints.clone().ok_or_else(|| {
        SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, format!("plan {plan} is too large to pin"))
            .with_hint("Pin the hints that matter with shanghai.pin_hints().")
    })?;
    Ok((RuleAction::Pin { plan: Some(plan), hints }, Some(statement.text.clone())))
}

/// The kind of rule that it affects, and a verb for the event.
fn describe(change: &RuleChange) -> (&'static str, String) {
    match change {
        RuleChange::PinPlan(plan) => ("pin", format!("pinned plan {plan} for")),
        RuleChange::PinHints(_) => ("pin", "pinned hints for".to_owned()),
        RuleChange::Unpin => ("pin", "unpinned".to_owned()),
        RuleChange::Block { .. } => ("block", "blocked".to_owned()),
        RuleChange::Unblock => ("block", "unblocked".to_owned()),
    }
}

/// Hints in their canonical form. They may come with the marks of their comment.
fn checked(text: &str) -> SqlResult<String> {
    let inner = text.trim().strip_prefix("/*+").and_then(|rest| rest.strip_suffix("*/"));
    let hints = Hints::parse(inner.unwrap_or(text));
    let canonical = hints.to_string();
    let problem = hints.errors().into_iter().next();
    match problem.or_else(|| canonical.is_empty().then(|| "there are none".to_owned())) {
        Some(problem) => Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("invalid hints: {problem}"),
        )),
        None => Ok(canonical),
    }
}

fn check_block(reason: &str, text: Option<&str>) -> SqlResult<()> {
    if reason.len() > REASON_BYTES_MAX {
        let message = format!("a reason may have at most {REASON_BYTES_MAX} bytes");
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    if reason.contains('\0') {
        let message = "invalid byte sequence for encoding \"UTF8\": 0x00";
        return Err(SqlError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, message));
    }
    let parsed = text.and_then(|text| syntax::parse_one(text, catalog::TABLE_OPTIONS).ok());
    match parsed.is_some_and(|parsed| matches!(*parsed.ast, syntax::ast::Stmt::Txn(_))) {
        true => Err(SqlError::not_supported("blocking a statement that controls transactions")),
        false => Ok(()),
    }
}

fn check_size(rules: &[StatementRule]) -> SqlResult<()> {
    if rules.len() <= RULES_MAX && record::encode(rules).len() <= RULES_BYTES_MAX {
        return Ok(());
    }
    let megabytes = RULES_BYTES_MAX >> 20;
    let message =
        format!("a cluster may have at most {RULES_MAX} pins and blocks, of {megabytes} MB in all");
    Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
        .with_hint("Remove some that shanghai.statement_rules lists."))
}

fn late_nodes(unheard: &Unheard) -> impl Iterator<Item = String> + use<> {
    unheard.nodes().into_iter().map(|node| {
        format!("node {node} does not answer: it follows the change once it has read it")
    })
}
