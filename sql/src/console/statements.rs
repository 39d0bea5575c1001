//! The heaviest statements, their plans and their traces.

use super::viewer::Viewer;
use catalog::{Catalog, Oid};
use datum::{ColumnType, Datum, TypeContext};
use executor::statement::Outcome;
use futures::future::BoxFuture;
use serde::Serialize;
use session::monitor::samples::{Example, Sample};
use session::monitor::statements::StatementKey;
use session::monitor::{milliseconds, span_infos};
use session::server::peers::Question;
use session::{InternalRole, InternalSession, Server};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use system_tables::{SpanInfo, StatementInfo};

#[derive(Serialize)]
pub struct Statements {
    statements: Vec<StatementRow>,
    /// These two count also the statements beyond the limit.
    count: usize,
    total_ms: f64,
    since: i64,
    unheard: Vec<u64>,
}

#[derive(Serialize)]
struct StatementRow {
    /// As text: JavaScript's numbers have 53 bits.
    queryid: String,
    userid: Oid,
    dbid: Oid,
    user: Option<String>,
    database: Option<String>,
    query: String,
    calls: u64,
    total_ms: f64,
    mean_ms: f64,
    p99_ms: f64,
    max_ms: f64,
    wait_ms: f64,
    rows: u64,
    retries: u64,
    errors: u64,
    served_strong: u64,
    served_causal: u64,
    served_eventual: u64,
}

#[derive(Serialize)]
pub struct StatementDetail {
    statement: StatementRow,
    /// The lines of EXPLAIN, as of now, for the values of the traced execution.
    plan: Option<Vec<String>>,
    plan_error: Option<String>,
    trace: Option<TraceRow>,
    unheard: Vec<u64>,
}

#[derive(Serialize)]
struct TraceRow {
    at: u64,
    duration_ms: f64,
    spans: Vec<SpanInfo>,
}

impl StatementRow {
    fn new(info: StatementInfo, catalog: &Catalog) -> Self {
        let [served_eventual, served_causal, served_strong] = info.served;
        Self {
            queryid: info.id.to_string(),
            userid: info.role,
            dbid: info.database,
            user: catalog.role(info.role).map(|role| role.name.clone()),
            database: catalog.database(info.database).map(|database| database.name.clone()),
            calls: info.execution.count,
            total_ms: info.total_ms(),
            query: info.text,
            mean_ms: info.execution.mean_ms,
            p99_ms: info.p99_ms,
            max_ms: info.execution.max_ms,
            wait_ms: info.wait_ms,
            rows: info.rows,
            retries: info.retries,
            errors: info.errors,
            served_strong,
            served_causal,
            served_eventual,
        }
    }
}

/// The `limit` statements that have taken the most time, of those that the viewer may see.
///
/// # Errors
/// The catalog cannot be read.
pub async fn statements(server: &Server, viewer: &Viewer, limit: usize) -> SqlResult<Statements> {
    let catalog = server.catalog.current().await?;
    let (mut all, unheard) = server.statements_of_all().await;
    all.statements.retain(|info| viewer.rights.sees_activity_of(info.role));
    let count = all.statements.len();
    let total_ms = all.statements.iter().map(StatementInfo::total_ms).sum();
    let rows = all.statements.into_iter().take(limit).map(|info| StatementRow::new(info, &catalog));
    let (since, unheard) = (all.reset_at / 1000, unheard.nodes());
    Ok(Statements { statements: rows.collect(), count, total_ms, since, unheard })
}

/// # Errors
/// 42704 if no node that answers has the statement.
pub fn statement<'a>(
    server: &'a Arc<Server>,
    viewer: &'a Viewer,
    role: Oid,
    database: Oid,
    id: i64,
) -> BoxFuture<'a, SqlResult<StatementDetail>> {
    Box::pin(async move {
        let (catalog, key) = (server.catalog.current().await?, StatementKey { role, database, id });
        let question = Question::Sample(key);
        let samples = server.ask_all::<Option<Sample>>(&question);
        let ((all, unheard), (samples, _)) = tokio::join!(server.statements_of_all(), samples);
        let is_it =
            |info: &StatementInfo| (info.role, info.database, info.id) == (role, database, id);
        let info =
            all.statements.into_iter().find(is_it).filter(|_| viewer.rights.sees_activity_of(role));
        let info = info.ok_or_else(|| {
            SqlError::new(sqlstate::UNDEFINED_OBJECT, "no node has statistics of this statement")
        })?;
        let statement = StatementRow::new(info, &catalog);
        let samples = samples.into_iter().flatten().chain(server.monitor.samples.get(&key));
        let slowest = samples.max_by_key(|sample| sample.trace.duration());
        let example = slowest.as_ref().and_then(|sample| sample.example.as_ref());
        let (plan, plan_error) = match example.zip(statement.database.as_deref()) {
            Some((example, database)) => match explain(server, example, database).await {
                Ok(lines) => (Some(lines), None),
                Err(error) => (None, Some(error.message.clone())),
            },
            None => (None, None),
        };
        let trace = slowest.map(|Sample { trace, .. }| TraceRow {
            at: trace
                .started
                .duration_since(UNIX_EPOCH)
                .map_or(0, |since| since.as_millis() as u64),
            duration_ms: milliseconds(trace.duration()),
            spans: span_infos(&trace),
        });
        Ok(StatementDetail { statement, plan, plan_error, trace, unheard: unheard.nodes() })
    })
}

async fn explain(
    server: &Arc<Server>,
    example: &Example,
    database: &str,
) -> SqlResult<Vec<String>> {
    let settings = [
        ("consistency", "eventual"),
        ("max_staleness", "0"),
        ("search_path", &*example.search_path),
        ("statement_timeout", "2s"),
    ];
    let (catalog, database) = server.find_database(database).await?;
    let role = catalog.role_named(&example.user);
    let internal = InternalSession {
        role: role.map_or(InternalRole::Unprivileged, |role| InternalRole::Role(role)),
        database: &database,
        name: "dashboard",
        settings: &settings,
        version: None,
    };
    let mut session = server.open_internal(internal, &catalog).await?;
    let explained = async {
        let oids: Vec<u32> = example.params.iter().map(|(oid, _)| *oid).collect();
        let prepared = session.prepare(&format!("EXPLAIN {}", example.text), &oids).await?;
        let mut values = Vec::new();
        for ((_, text), ty) in example.params.iter().zip(&prepared.param_types) {
            let ty = ColumnType::new(ty.clone(), -1);
            let parse = |text: &String| datum::text::parse(&ty, text, &TypeContext::default());
            values.push(text.as_ref().map(parse).transpose()?.unwrap_or(Datum::Null));
        }
        let Outcome::Rows { mut rows, .. } = session.execute(&prepared, values).await? else {
            return Err(SqlError::internal("EXPLAIN returned no rows"));
        };
        let rows = rows.collect().await?;
        Ok(rows.iter().filter_map(|row| row.first()?.as_str().map(str::to_owned)).collect())
    };
    let lines = sql_base::cpu::supervised(Box::pin(explained)).await;
    session.close().await;
    lines
}
