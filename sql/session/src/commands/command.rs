//! SET, SHOW, RESET, DISCARD, and SQL's own prepared statements.

use super::alter_system;
use crate::facts::{CatalogScope, Facts, set_config};
use crate::planning;
use crate::prepared::{Prepared, Statement, VersionedPlan};
use crate::server::centre_only;
use crate::session_core::SessionCore;
use crate::session_core::identity::Authority;
use crate::state::Session;
use crate::state::transaction::{Block, Transaction};
use crate::transaction::{begin, notifications};
use core_domain::TxnOptions;
use datum::{Datum, SqlType};
use executor::statement::Outcome;
use executor::stream::{ColumnDesc, RowStream};
use expr::{BoundCast, CoercionContext};
use plan::{ExecutePlan, ExplainPlan, Plan, PreparePlan, SessionPlan};
use settings::registry::{at, is_for_superusers, position};
use settings::{Effective, Settings, is_causal_token, join_values};
use sql_base::limits::Deadline;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use syntax::options::{DiscardTarget, SettingScope, SettingValue};

pub(crate) async fn session_command(
    session: &mut Session,
    command: &SessionPlan,
    columns: &Option<Arc<[ColumnDesc]>>,
) -> SqlResult<Outcome> {
    let tag = match command {
        SessionPlan::Set { name, value, scope } => {
            set(session, name, value, *scope == SettingScope::Local).await?;
            "SET"
        }
        SessionPlan::Show(name) => return show(session, name, columns),
        SessionPlan::ShowAll => return Ok(show_all(&session.core, columns)),
        SessionPlan::Reset(name) => {
            set(session, name, &SettingValue::Default, false).await?;
            "RESET"
        }
        SessionPlan::ResetAll => {
            let in_transaction = session.core.in_transaction.load(Ordering::Acquire);
            session.core.settings.lock().reset_all(in_transaction);
            "RESET"
        }
        SessionPlan::Discard(target) => {
            let tag = discard(session, *target)?;
            if *target == DiscardTarget::All {
                notifications::stop_listening(session);
                session.core.advisory.unlock_all().await?;
            }
            tag
        }
        SessionPlan::SetRole { role, local } => {
            let role = role.clone().unwrap_or_else(|| "none".to_owned());
            set(session, "role", &SettingValue::Values(vec![role]), *local).await?;
            "SET"
        }
        SessionPlan::SetSessionAuthorization { role, local } => {
            let value =
                role.clone().map_or(SettingValue::Default, |role| SettingValue::Values(vec![role]));
            set(session, "session_authorization", &value, *local).await?;
            "SET"
        }
        SessionPlan::AlterSystem { name, value } => {
            alter_system::alter_system(session, name.as_deref(), value).await?;
            "ALTER SYSTEM"
        }
    };
    Ok(Outcome::Complete { tag: tag.to_owned() })
}

async fn set(
    session: &mut Session,
    name: &str,
    value: &SettingValue,
    local: bool,
) -> SqlResult<()> {
    if local && !session.core.in_transaction.load(Ordering::Acquire) {
        session
            .core
            .notice(SqlError::warning("25P01", "SET LOCAL can only be used in transaction blocks"));
        // Still an error if the value is wrong.
        if let SettingValue::Values(values) = value
            && position(name) != Some(at::SESSION_AUTHORIZATION)
        {
            session.core.settings.lock().check(name, &values.join(", "))?;
        }
        return Ok(());
    }
    let at = position(name);
    let text = match value {
        SettingValue::Default => None,
        SettingValue::Values(values) => Some(setting_text(name, values)?),
    };
    if at.is_some_and(|at| {
        matches!(at, at::ROLE | at::SESSION_AUTHORIZATION)
            || is_for_superusers(at)
            || crate::session_core::identity::names_search_config(at)
    }) {
        let catalog = session.catalog_for_checks().await?;
        if at == Some(at::SESSION_AUTHORIZATION) {
            return session.core.set_session_user(text.as_deref(), local, &catalog);
        }
        session.core.authorize_setting(name, text.as_deref(), &catalog)?;
    }
    let Some(text) = text else { return reset(session, name, local) };
    if is_causal_token(name) {
        return session.accept_token(&text).await;
    }
    session.core.set(name, &text, local)?;
    if let Some(at @ (at::TRANSACTION_ISOLATION | at::TRANSACTION_READ_ONLY)) = at {
        let value = session.core.settings.lock().get(at).clone();
        session.txn.set_mode_setting(&session.core, at, &value)?;
    }
    Ok(())
}

fn reset(session: &mut Session, name: &str, local: bool) -> SqlResult<()> {
    let in_transaction = session.core.in_transaction.load(Ordering::Acquire);
    if is_causal_token(name) {
        return Err(set_config::token_is_not_reset());
    }
    session.core.settings.lock().reset(name, local, in_transaction)
}

fn show(
    session: &mut Session,
    name: &str,
    columns: &Option<Arc<[ColumnDesc]>>,
) -> SqlResult<Outcome> {
    let value = match position(name) {
        Some(at::LAST_GUARANTEE) => session.receipt(),
        Some(at::TRANSACTION_ISOLATION) => {
            current_isolation(&session.txn, &session.effective).to_owned()
        }
        Some(at::TRANSACTION_READ_ONLY) => {
            let read_only = match session.txn.block {
                Block::None => session.effective.default_read_only,
                _ => session.txn.read_only,
            };
            if read_only { "on" } else { "off" }.to_owned()
        }
        Some(at::TRANSACTION_DEFERRABLE) if session.txn.block == Block::None => {
            session.core.settings.lock().get(at::DEFAULT_DEFERRABLE).to_string()
        }
        Some(at::CAUSAL_TOKEN) => {
            session.publish_token();
            session.core.settings.lock().show(name)?
        }
        _ => session.core.settings.lock().show(name)?,
    };
    let columns = columns
        .clone()
        .unwrap_or_else(|| Arc::from([text_column(&Settings::canonical_name(name))]));
    let rows = RowStream::ready_tagged(vec![vec![Datum::text(value)]], "SHOW");
    Ok(Outcome::Rows { columns, rows })
}

fn current_isolation(txn: &Transaction, effective: &Effective) -> &'static str {
    match txn.block {
        Block::None => effective.default_isolation.as_str(),
        _ => txn.isolation.as_str(),
    }
}

fn show_all(core: &SessionCore, columns: &Option<Arc<[ColumnDesc]>>) -> Outcome {
    let all = core.settings.lock().all();
    let rows = all.into_iter().map(|(name, value, description)| {
        vec![Datum::text(name), Datum::text(value), Datum::text(description)]
    });
    let columns = columns.clone().unwrap_or_else(|| {
        Arc::from([text_column("name"), text_column("setting"), text_column("description")])
    });
    Outcome::Rows { columns, rows: RowStream::ready_tagged(rows.collect(), "SHOW") }
}

fn discard(session: &mut Session, target: DiscardTarget) -> SqlResult<&'static str> {
    Ok(match target {
        DiscardTarget::All => {
            if session.txn.block != Block::None {
                return Err(SqlError::new(
                    "25001",
                    "DISCARD ALL cannot run inside a transaction block",
                ));
            }
            session.prepared.clear();
            session.discard_temporary();
            session.portals.cursors.clear();
            let mut settings = session.core.settings.lock();
            settings.set_session_user(None, false, false);
            settings.reset("role", false, false)?;
            settings.reset_all(false);
            *session.core.sequences.lock() = Default::default();
            *session.core.hypothetical.lock() = Default::default();
            "DISCARD ALL"
        }
        DiscardTarget::Plans => "DISCARD PLANS",
        DiscardTarget::Sequences => {
            *session.core.sequences.lock() = Default::default();
            "DISCARD SEQUENCES"
        }
        DiscardTarget::Temp => {
            session.discard_temporary();
            "DISCARD TEMP"
        }
    })
}

// ---- PREPARE, EXECUTE, DEALLOCATE ----

pub(crate) async fn prepare_command(
    session: &mut Session,
    plan: &PreparePlan,
    text: &Arc<str>,
) -> SqlResult<Outcome> {
    let statement = Statement {
        text: plan.statement.text.clone(),
        offset: 0,
        parsed: Arc::new(plan.statement.clone()),
    };
    let prepared = session.plan_cached(&statement, &plan.params).await?;
    session.store_named(&plan.name, prepared, Some(text.clone()))?;
    Ok(Outcome::Complete { tag: "PREPARE".to_owned() })
}

pub(crate) async fn execute_command(
    session: &mut Session,
    plan: &ExecutePlan,
) -> SqlResult<Outcome> {
    Box::pin(session.revive_statement(&plan.name)).await?;
    let prepared = session.prepared.get(&plan.name)?;
    let params = arguments(session, plan, &prepared).await?;
    if plan.into.is_some() {
        session
            .server
            .settings
            .rules
            .refuse_if_blocked(session.database.oid, prepared.query_id())?;
        return run_text(session, &executed_text(plan, &prepared)?, &prepared, params).await;
    }
    // What PREPARE has promised holds.
    session.tells_columns = false;
    let current = planning::current_plan(session, &prepared).await?;
    session.execute_plan(&current, &prepared, params).await
}

/// EXPLAIN EXECUTE: explains the text of the prepared statement, with the arguments as its parameters.
pub(crate) async fn explain_execute(
    session: &mut Session,
    explain: &ExplainPlan,
) -> SqlResult<Outcome> {
    let Plan::Execute(plan) = &explain.plan.plan else {
        return Err(SqlError::internal("EXPLAIN EXECUTE without EXECUTE"));
    };
    let prepared = session.prepared.get(&plan.name)?;
    let params = arguments(session, plan, &prepared).await?;
    let options = explain.options;
    if options.analyze {
        session
            .server
            .settings
            .rules
            .refuse_if_blocked(session.database.oid, prepared.query_id())?;
    }
    // Tools for PostgreSQL 15 ask for a generic plan in this way.
    let is_forced = session.core.settings.lock().show("plan_cache_mode")? == "force_generic_plan";
    let is_generic =
        options.generic || (is_forced && !options.analyze && params.iter().all(Datum::is_null));
    let text = format!(
        "EXPLAIN (GENERIC_PLAN {is_generic}, ANALYZE {}, VERBOSE {}, COSTS {}, TIMING {}, SUMMARY {}, HINTS {}, FORMAT {:?}) {}",
        options.analyze,
        options.verbose,
        options.costs.unwrap_or(true),
        options.timing.unwrap_or(options.analyze),
        options.summary.unwrap_or(options.analyze),
        options.hints,
        options.format,
        executed_text(plan, &prepared)?,
    );
    run_text(session, &text, &prepared, if is_generic { Vec::new() } else { params }).await
}

/// The statement that `plan` stands for, with parameters in place of its arguments.
fn executed_text(plan: &ExecutePlan, prepared: &Prepared) -> SqlResult<String> {
    let Some(into) = &plan.into else { return Ok(prepared.text.to_string()) };
    if !prepared.parsed.as_ref().is_some_and(|own| matches!(*own.ast, syntax::ast::Stmt::Query(_)))
    {
        return Err(SqlError::new("42809", "prepared statement is not a SELECT"));
    }
    let (query, no) =
        (prepared.text.trim_end_matches(';'), if into.with_data { "" } else { "NO " });
    Ok(format!("{} {query}\nWITH {no}DATA", into.before))
}

/// `text` has the parameters of `prepared`.
async fn run_text(
    session: &mut Session,
    text: &str,
    prepared: &Prepared,
    params: Vec<Datum>,
) -> SqlResult<Outcome> {
    let Some(statement) = session.split(text)?.into_iter().next() else {
        return Err(SqlError::internal("EXECUTE has no statement"));
    };
    let whole = session.plan_cached(&statement, &prepared.param_types).await?;
    let plan = whole.plan();
    centre_only::check_statement(&session.server, &plan.planned)?;
    session.run(&plan, &whole, params).await
}

/// The values of the arguments of EXECUTE, cast to the types of the parameters.
async fn arguments(
    session: &mut Session,
    plan: &ExecutePlan,
    prepared: &Prepared,
) -> SqlResult<Vec<Datum>> {
    if plan.args.len() != prepared.param_types.len() {
        return Err(SqlError::new(
            "42601",
            format!("wrong number of parameters for prepared statement \"{}\"", plan.name),
        )
        .with_detail(format!(
            "Expected {} parameters but got {}.",
            prepared.param_types.len(),
            plan.args.len()
        )));
    }
    let reads_session = plan.args.iter().any(|arg| arg.reads_session() || arg.is_volatile())
        || prepared.param_types.iter().any(SqlType::may_contain_reg);
    let facts = match reads_session {
        true => Some(argument_facts(session, &prepared.plan()).await?),
        false => None,
    };
    let mut params = Vec::with_capacity(plan.args.len());
    for (arg, ty) in plan.args.iter().zip(&*session.current_types(&prepared.param_types)) {
        params.push(argument(session, arg, ty, facts.as_ref())?);
    }
    Ok(params)
}

/// For functions in the arguments of EXECUTE, which are evaluated before its statement begins.
async fn argument_facts(session: &mut Session, plan: &VersionedPlan) -> SqlResult<Facts> {
    let in_block = session.txn.block != Block::None;
    let txn = match session.txn.kv.clone().filter(|_| session.txn.snapshot_catalog.is_some()) {
        Some(txn) => txn,
        None => {
            let read_only =
                if in_block { session.txn.read_only } else { session.effective.default_read_only };
            let txn =
                session.server.kv.begin(TxnOptions { read_only, ..TxnOptions::default() }).await?;
            begin::begin_read(session, &*txn, plan, &[]).await?;
            txn
        }
    };
    let (limits, catalog) = (session.limits(), session.catalog_for_checks().await?);
    Ok(Facts {
        snapshot: None,
        server: session.server.clone(),
        core: session.core.clone(),
        scope: CatalogScope {
            catalog: catalog.clone(),
            database: session.database.oid,
            authority: Arc::new(Authority::new(&session.effective, session.database.oid, &catalog)),
        },
        txn,
        deadline: Arc::new(Deadline::at(limits.statement)),
        limits,
        seen: Arc::default(),
        in_block,
        changed_sequences: session.txn.at_commit.changed_sequences.clone(),
        sequence_order: session.sequence_order(),
        runs_at_once: false,
    })
}

/// An argument of EXECUTE, cast to its parameter's type.
fn argument(
    session: &Session,
    arg: &expr::Expr,
    ty: &SqlType,
    facts: Option<&Facts>,
) -> SqlResult<Datum> {
    let types = session.input_context(&[SqlType::Timestamptz]);
    let limits = session.planning_limits();
    let facts = facts.map_or(&limits as &dyn expr::SessionFacts, |facts| facts);
    let eval = expr::EvalContext::new(&types, facts);
    if let expr::Expr::Unknown { text, .. } = arg {
        return Ok(match text {
            Some(text) => expr::cast::parse_input(&ty.clone().into(), text, &eval)?,
            None => Datum::Null,
        });
    }
    let value = arg.eval(&[], &eval)?;
    if value.is_null() || arg.sql_type() == ty {
        return Ok(value);
    }
    let cast = BoundCast::find(arg.ty(), &ty.clone().into(), CoercionContext::Assignment);
    let cast = cast.ok_or_else(|| {
        let (from, to) = (arg.sql_type().name(), ty.name());
        SqlError::new("42804", format!("cannot coerce type {from} to parameter type {to}"))
    })?;
    cast.apply(value, &eval)
}

/// The values of a SET as one text.
pub(super) fn setting_text(name: &str, values: &[String]) -> SqlResult<String> {
    match (position(name), values) {
        (Some(at::SEARCH_PATH | at::DATE_STYLE), several) => Ok(join_values(name, several)),
        (_, [one]) => Ok(one.clone()),
        _ => Err(SqlError::new("22023", format!("SET {name} takes only one argument"))),
    }
}

fn text_column(name: &str) -> ColumnDesc {
    ColumnDesc {
        name: name.into(),
        ty: SqlType::Text.into(),
        table_oid: 0,
        attnum: 0,
        collation: None,
    }
}
