//! Transactions, settings, EXPLAIN, PREPARE, cursors, maintenance.

use super::bind_statement;
use super::jobs::{bind_restore, job, job_statement};
use super::split::{bind_split, transfer_leader};
use crate::ddl::role::resolve_role;
use crate::planned::{plan_query, planned, relational_planned};
use crate::query::cte::is_volatile;
use crate::query::locking::words;
use crate::query::scalar::bind_exprs;
use crate::query::top_query;
use crate::scope::{Clause, Scope};
use crate::state::Binder;
use crate::types::bind_type;
use catalog::{Oid, Relation, Securable};
use datum::{ColumnType, SqlType};
use plan::{
    CursorPlan, ExecutePlan, ExplainOptions, ExplainPlan, FetchPlan, MaintainedTable, OutColumn,
    Plan, Planned, PreparePlan, SessionPlan, Tag, UtilityPlan,
};
use sql_error::SqlError;
use syntax::ast::{ExplainWords, Expr as Ast, Ident, ObjectName, OptionValue, Query, Stmt};
use syntax::options::{DiscardTarget, ExplainFormat, TxnPlan};
use syntax::{Result, option_is_on};

/// `None` for statements of other kinds.
pub(super) fn session_statement(binder: &mut Binder<'_>, stmt: &Stmt) -> Result<Option<Planned>> {
    Ok(Some(match stmt {
        Stmt::Txn(txn) => planned(Plan::Txn(txn.clone()), txn_tag(txn)),
        Stmt::Set { name, value, scope } => {
            let (name, value, scope) = (name.clone(), value.clone(), *scope);
            planned(Plan::Session(SessionPlan::Set { name, value, scope }), Tag("SET"))
        }
        Stmt::SetRole { role, local } => {
            let plan = SessionPlan::SetRole { role: role.clone(), local: *local };
            planned(Plan::Session(plan), Tag("SET"))
        }
        Stmt::SetSessionAuthorization { role, local } => {
            let plan = SessionPlan::SetSessionAuthorization { role: role.clone(), local: *local };
            planned(Plan::Session(plan), Tag("SET"))
        }
        Stmt::AlterSystem { name, value } => {
            let plan = SessionPlan::AlterSystem { name: name.clone(), value: value.clone() };
            planned(Plan::Session(plan), Tag("ALTER SYSTEM"))
        }
        Stmt::Show(None) => {
            let columns = ["name", "setting", "description"].map(text_column).to_vec();
            with_columns(Plan::Session(SessionPlan::ShowAll), columns, Tag("SHOW"))
        }
        Stmt::Show(Some(name)) => {
            let columns = vec![text_column(shown_name(name))];
            with_columns(Plan::Session(SessionPlan::Show(name.clone())), columns, Tag("SHOW"))
        }
        Stmt::Reset(None) => planned(Plan::Session(SessionPlan::ResetAll), Tag("RESET")),
        Stmt::Reset(Some(name)) => {
            planned(Plan::Session(SessionPlan::Reset(name.clone())), Tag("RESET"))
        }
        Stmt::Discard(target) => {
            let tag = match target {
                DiscardTarget::All => "DISCARD ALL",
                DiscardTarget::Plans => "DISCARD PLANS",
                DiscardTarget::Sequences => "DISCARD SEQUENCES",
                DiscardTarget::Temp => "DISCARD TEMP",
            };
            planned(Plan::Session(SessionPlan::Discard(*target)), Tag(tag))
        }
        Stmt::Explain { options, statement } => bind_explain(binder, options, statement)?,
        Stmt::Prepare { name, types, statement } => {
            let params: Result<Vec<SqlType>> =
                types.iter().map(|t| Ok(bind_type(binder, t)?.ty)).collect();
            let plan =
                PreparePlan { name: name.clone(), params: params?, statement: statement.clone() };
            planned(Plan::Prepare(plan), Tag("PREPARE"))
        }
        Stmt::Execute { name, args, into } => {
            let args = constant_args(binder, args)?;
            planned(
                Plan::Execute(ExecutePlan { name: name.clone(), args, into: into.clone() }),
                Tag("EXECUTE"),
            )
        }
        Stmt::Deallocate(name) => {
            let tag = if name.is_none() { "DEALLOCATE ALL" } else { "DEALLOCATE" };
            planned(Plan::Deallocate(name.clone()), Tag(tag))
        }
        Stmt::DeclareCursor { name, binary, scroll, hold, query } => {
            bind_cursor(binder, name, *binary, *scroll, *hold, query)?
        }
        Stmt::Fetch { cursor, direction, is_move } => {
            let tag = if *is_move { "MOVE" } else { "FETCH" };
            let plan =
                FetchPlan { cursor: cursor.clone(), direction: *direction, is_move: *is_move };
            planned(Plan::Fetch(plan), Tag(tag))
        }
        Stmt::CloseCursor(name) => {
            let tag = if name.is_none() { "CLOSE CURSOR ALL" } else { "CLOSE CURSOR" };
            planned(Plan::CloseCursor(name.clone()), Tag(tag))
        }
        Stmt::Listen(channel) => planned(Plan::Listen(channel.clone()), Tag("LISTEN")),
        Stmt::Unlisten(channel) => planned(Plan::Unlisten(channel.clone()), Tag("UNLISTEN")),
        Stmt::Notify { channel, payload } => {
            let (channel, payload) = (channel.clone(), payload.clone());
            planned(Plan::Notify { channel, payload }, Tag("NOTIFY"))
        }
        Stmt::Split { kind, name, if_exists, points } => {
            bind_split(binder, *kind, name, *if_exists, points)?
        }
        Stmt::TransferLeader { range, node } => transfer_leader(*range, *node)?,
        Stmt::Job(stmt) => job_statement(stmt),
        Stmt::SubscriptionOwner(name, role) => job(plan::JobPlan::Subscription {
            name: name.clone(),
            action: syntax::options::SubscriptionAction::Owner(resolve_role(binder, role)?),
            options: Vec::new(),
        }),
        Stmt::Undrop(target) => super::jobs::bind_undrop(binder, target)?,
        Stmt::Restore(statement) => bind_restore(binder, statement)?,
        _ => return bind_maintenance(binder, stmt),
    }))
}

fn bind_maintenance(binder: &mut Binder<'_>, stmt: &Stmt) -> Result<Option<Planned>> {
    let (plan, tag) = match stmt {
        Stmt::Vacuum { tables, analyze, full, verbose } => {
            let tables = maintained_tables(binder, tables)?;
            let (analyze, full, verbose) = (*analyze, *full, *verbose);
            (UtilityPlan::Vacuum { tables, analyze, full, verbose }, "VACUUM")
        }
        Stmt::Analyze { tables, verbose } => {
            let tables = maintained_tables(binder, tables)?;
            (UtilityPlan::Analyze { tables, verbose: *verbose }, "ANALYZE")
        }
        Stmt::Checkpoint => (UtilityPlan::Checkpoint, "CHECKPOINT"),
        Stmt::Load => (UtilityPlan::CreateExtension, "LOAD"),
        Stmt::Cluster(name) => {
            let table = name.as_ref().map(|name| binder.relation(name)).transpose()?;
            (UtilityPlan::Cluster(table.map(|table| Securable::Relation(table.oid()))), "CLUSTER")
        }
        Stmt::LockTable { tables, mode, nowait } => {
            let tables = locked_tables(binder, tables)?;
            (UtilityPlan::LockTable { tables, mode: *mode, nowait: *nowait }, "LOCK TABLE")
        }
        _ => return Ok(None),
    };
    Ok(Some(planned(Plan::Utility(plan), Tag(tag))))
}

/// Each table, followed by its partitions or descendants unless it has ONLY. A view is followed by all that it reads.
fn locked_tables(binder: &mut Binder<'_>, named: &[syntax::ast::TableRef]) -> Result<Vec<Oid>> {
    let mut tables = Vec::new();
    for table in named {
        if let Relation::View(view) = binder.relation(&table.name)? {
            let catalog = binder.context.catalog;
            tables.push(view.oid);
            for read in view.dependencies.iter().map(|own| own.relation) {
                tables.extend(catalog.view(read).map(|own| own.oid));
                tables.extend(catalog.table_tree(read).iter().map(|own| own.oid));
            }
            continue;
        }
        let oid = resolve_tables(binder, std::slice::from_ref(&table.name))?[0];
        tables.push(oid);
        if !table.only {
            tables.extend(binder.context.catalog.table_tree(oid).iter().skip(1).map(|own| own.oid));
        }
    }
    Ok(tables)
}

fn resolve_tables(binder: &mut Binder<'_>, names: &[ObjectName]) -> Result<Vec<Oid>> {
    names
        .iter()
        .map(|name| match binder.relation(name)? {
            Relation::Table(table) => Ok(table.oid),
            Relation::Virtual(table) => Ok(table.oid),
            other => {
                let message = format!("\"{}\" is not a table", other.name());
                Err(binder.error("42809", message, name.pos()))
            }
        })
        .collect()
}

fn maintained_tables(
    binder: &mut Binder<'_>,
    named: &[(ObjectName, Vec<Ident>)],
) -> Result<Vec<MaintainedTable>> {
    let mut tables = Vec::with_capacity(named.len());
    for (name, column_names) in named {
        let oid = resolve_tables(binder, std::slice::from_ref(name))?[0];
        let Some(table) = binder.context.catalog.table(oid) else {
            tables.push(MaintainedTable { oid, columns: Vec::new() });
            continue;
        };
        let mut columns = Vec::new();
        for Ident { name, .. } in column_names {
            let refuse = |sqlstate: &'static str, why: &str| {
                let message = format!("column \"{name}\" of relation \"{}\" {why}", table.name);
                Err(SqlError::new(sqlstate, message))
            };
            match table.column_named(name) {
                None => return refuse("42703", "does not exist"),
                Some((_, column)) if columns.contains(&column.id) => {
                    return refuse("42701", "appears more than once");
                }
                Some((_, column)) => columns.push(column.id),
            }
        }
        for leaf in binder.context.catalog.leaf_partitions(oid) {
            let columns = columns.iter().map(|id| table.column_in(*id, leaf)).collect();
            tables.push(MaintainedTable { oid: leaf.oid, columns });
        }
        // An empty list would mean the whole database.
        if tables.is_empty() {
            tables.push(MaintainedTable { oid, columns });
        }
    }
    Ok(tables)
}

// ---- EXPLAIN ----

fn bind_explain(
    binder: &mut Binder<'_>,
    words: &ExplainWords,
    statement: &Stmt,
) -> Result<Planned> {
    let mut options = ExplainOptions {
        analyze: words.analyze,
        verbose: words.verbose,
        format: words.format.unwrap_or_default(),
        query_id: words.query_id,
        ..ExplainOptions::default()
    };
    for (name, value) in &words.options {
        explain_option(binder, &mut options, name, value.as_deref())?;
    }
    let explainable = matches!(
        statement,
        Stmt::Query(_)
            | Stmt::Insert(_)
            | Stmt::Update(_)
            | Stmt::Delete(_)
            | Stmt::Merge(_)
            | Stmt::Execute { .. }
            | Stmt::DeclareCursor { .. }
            | Stmt::CreateTableAs(_)
    );
    if options.generic && options.analyze {
        let message = "EXPLAIN options ANALYZE and GENERIC_PLAN cannot be used together";
        return Err(SqlError::new("22023", message));
    }
    let mut plan = bind_statement(binder, statement)?;
    if !explainable {
        let is_change = |ddl: &plan::DdlPlan| {
            ddl.can_be_online() || ddl.is_local() || matches!(ddl, plan::DdlPlan::Truncate { .. })
        };
        if !matches!(&plan.plan, Plan::Ddl(ddl) if is_change(ddl)) {
            let message = "syntax error: EXPLAIN needs a plannable statement";
            return Err(SqlError::syntax(message));
        }
        if options.analyze {
            return Err(SqlError::unsupported("EXPLAIN ANALYZE of a schema change"));
        }
    }
    let ty = match options.format {
        ExplainFormat::Text | ExplainFormat::Yaml => SqlType::Text,
        ExplainFormat::Xml => SqlType::Xml,
        ExplainFormat::Json => SqlType::Json,
    };
    let column = OutColumn {
        name: "QUERY PLAN".to_string(),
        ty: ColumnType::plain(ty),
        table_oid: 0,
        attnum: 0,
        collation: None,
        field_collations: Vec::new(),
    };
    // It runs as the schema change that it is.
    if let Plan::Ddl(ddl) = &mut plan.plan
        && let plan::DdlPlan::CreateTableAs { explain, .. } = &mut **ddl
        && options.analyze
    {
        *explain = Some(options);
        return Ok(Planned { columns: Some(vec![column]), ..plan });
    }
    let plan = Plan::Explain(Box::new(ExplainPlan { options, plan }));
    Ok(with_columns(plan, vec![column], Tag("EXPLAIN")))
}

fn explain_option(
    binder: &mut Binder<'_>,
    options: &mut ExplainOptions,
    name: &Ident,
    value: Option<&str>,
) -> Result<()> {
    let word = match value {
        None => OptionValue::None,
        Some(text) => OptionValue::Word(text.to_string()),
    };
    let on = option_is_on(&word);
    let unreported = ["buffers", "memory", "serialize", "settings", "wal"];
    if on && unreported.contains(&name.name.as_str()) {
        binder
            .found
            .ignore(format_args!("EXPLAIN option \"{}\"", name.name), "plans do not show that");
    }
    match name.name.as_str() {
        "analyze" | "analyse" => options.analyze = on,
        "verbose" => options.verbose = on,
        "costs" => options.costs = Some(on),
        "timing" => options.timing = Some(on),
        "summary" => options.summary = Some(on),
        "buffers" => options.buffers = on,
        "settings" => options.settings = on,
        "wal" => options.wal = on,
        "hints" => options.hints = on,
        "generic_plan" => options.generic = on,
        "memory" | "serialize" => {}
        "format" => {
            options.format = match value.unwrap_or("").to_ascii_lowercase().as_str() {
                "text" => ExplainFormat::Text,
                "json" => ExplainFormat::Json,
                "yaml" => ExplainFormat::Yaml,
                "xml" => ExplainFormat::Xml,
                other => {
                    let message =
                        format!("unrecognized value for EXPLAIN option \"format\": \"{other}\"");
                    return Err(binder.error("22023", message, name.pos));
                }
            };
        }
        other => {
            let message = format!("unrecognized EXPLAIN option \"{other}\"");
            return Err(binder.error("42601", message, name.pos));
        }
    }
    Ok(())
}

// ---- EXECUTE and cursors ----

fn constant_args(binder: &mut Binder<'_>, args: &[Ast]) -> Result<Vec<expr::Expr>> {
    binder.push_level(Scope::default(), Clause::Execute);
    let bound = bind_exprs(binder, args);
    let level = binder.pop_level();
    if !level.subqueries.is_empty() {
        let message = "cannot use subquery in EXECUTE parameter";
        return Err(SqlError::new("0A000", message));
    }
    bound
}

fn bind_cursor(
    binder: &mut Binder<'_>,
    name: &str,
    binary: bool,
    scroll: Option<bool>,
    hold: bool,
    query: &Query,
) -> Result<Planned> {
    let locks = query.locking.first();
    if let Some(clause) = locks.filter(|_| hold || scroll == Some(true)) {
        let (declare, kind) = match hold {
            true => ("DECLARE CURSOR WITH HOLD", "Holdable"),
            false => ("DECLARE SCROLL CURSOR", "Scrollable"),
        };
        let message = format!("{declare} ... {} is not supported", words(clause));
        let detail = format!("{kind} cursors must be READ ONLY.");
        return Err(SqlError::new("0A000", message).with_detail(detail));
    }
    let scroll = if locks.is_some() { Some(false) } else { scroll };
    let limit = query.limit.as_ref();
    let mut rel = top_query(binder, query)?;
    let is_volatile = is_volatile(&mut rel);
    // Rows are locked one by one, unless that would mean to find more than are wanted, or to call volatile
    // functions for them. Without locks, only the operators can put off every such call.
    let is_relational = if locks.is_some() { limit.is_none() && !is_volatile } else { is_volatile };
    // That holds whatever its hints are.
    binder.is_hinted &= locks.is_none();
    let query = match is_relational {
        true => relational_planned(binder, rel)?,
        false => plan_query(binder, rel)?,
    };
    let name = name.to_string();
    let plan = Plan::DeclareCursor(Box::new(CursorPlan {
        name,
        binary,
        scroll,
        is_volatile,
        hold,
        query,
    }));
    Ok(planned(plan, Tag("DECLARE CURSOR")))
}

/// For `Planned::is_volatile_query`. False for a select list without a table, whose rows are all made at once anyway.
pub(crate) fn is_volatile_query(plan: &mut Plan) -> bool {
    match plan {
        Plan::WithValues { body, .. } => is_volatile_query(body),
        Plan::Oltp(plan) => {
            plan.table.is_some()
                && plan.project.iter().chain(&plan.filter).any(expr::Expr::is_volatile)
        }
        Plan::Query(query) => is_volatile(&mut query.rel),
        _ => false,
    }
}

fn txn_tag(txn: &TxnPlan) -> Tag {
    Tag(match txn {
        TxnPlan::Begin(modes) | TxnPlan::BeginPast { modes, .. } => modes.tag(),
        TxnPlan::Commit { .. } => "COMMIT",
        TxnPlan::Rollback { .. } | TxnPlan::RollbackTo(_) => "ROLLBACK",
        TxnPlan::Prepare(_) => "PREPARE TRANSACTION",
        TxnPlan::CommitPrepared(_) => "COMMIT PREPARED",
        TxnPlan::RollbackPrepared(_) => "ROLLBACK PREPARED",
        TxnPlan::Savepoint(_) => "SAVEPOINT",
        TxnPlan::Release(_) => "RELEASE",
        TxnPlan::SetTransaction(_)
        | TxnPlan::SetSnapshot(_)
        | TxnPlan::SetSessionCharacteristics(_) => "SET",
        TxnPlan::SetConstraints { .. } => "SET CONSTRAINTS",
    })
}

fn with_columns(plan: Plan, columns: Vec<OutColumn>, tag: Tag) -> Planned {
    Planned { columns: Some(columns), ..planned(plan, tag) }
}

fn text_column(name: &str) -> OutColumn {
    let ty = ColumnType::plain(SqlType::Text);
    let (name, field_collations) = (name.to_string(), Vec::new());
    OutColumn { name, ty, table_oid: 0, attnum: 0, collation: None, field_collations }
}

/// Settings whose proper spelling has capitals.
fn shown_name(name: &str) -> &str {
    match name {
        "timezone" => "TimeZone",
        "datestyle" => "DateStyle",
        "intervalstyle" => "IntervalStyle",
        other => other,
    }
}
