//! The JSON API under `/api/v1`. docs/reference/api.md describes each route.

use super::{Watched, guard, health_of, login, plans, ranges};
use crate::status::{ClusterStatus, Health, MINUTE_MS};
use axum::extract::{DefaultBodyLimit, FromRequestParts, Path, Query, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post, put};
use axum::{Json, Router, middleware};
use serde::Deserialize;
use serde_json::{Value, json};
use sql::SqlError;
use sql::console::{
    Conflicts, Resources, Sessions, Sites, StatementDetail, Statements, TableOrder, Tables, Viewer,
};
use std::sync::Arc;

const STATEMENTS_DEFAULT: usize = 100;
const TABLES_DEFAULT: usize = 100;
const HISTORY_MINUTES_DEFAULT: u32 = 60;
const LOGIN_BYTES_MAX: usize = 10_000;

pub(super) type Answer<T> = Result<Json<T>, ApiError>;

pub(super) fn routes(watched: &Arc<Watched>) -> Router<Arc<Watched>> {
    Router::new()
        .route("/ranges", get(ranges::list))
        .route("/statements", get(statements))
        .route("/statements/{dbid}/{userid}/{queryid}", get(statement))
        .route("/plans", get(plans::noteworthy))
        .route("/plans/{dbid}/{userid}/{queryid}", get(plans::of_statement))
        .route("/pins/{dbid}/{queryid}", put(plans::pin).delete(plans::unpin))
        .route("/blocks/{dbid}/{queryid}", put(plans::block).delete(plans::unblock))
        .route("/sessions", get(sessions))
        .route("/prepared", get(prepared))
        .route("/tables", get(tables))
        .route("/advice", get(advice))
        .route("/network", get(network))
        .route("/resources", get(resources))
        .route("/sites", get(sites))
        .route("/sessions/{pid}/{action}", post(interrupt))
        .route("/conflicts", get(conflicts))
        .route("/conflicts/resolve", post(resolve))
        .route("/settings", get(settings))
        .route("/settings/{name}", put(set).delete(reset))
        .route("/jobs", get(jobs))
        .route("/jobs/{id}/cancel", post(cancel_job))
        .route("/events", get(events))
        .route("/health", get(health))
        .route("/history", get(history))
        .route("/login", get(login::current))
        .route_layer(middleware::from_fn_with_state(watched.clone(), login::identify))
        .route(
            "/login",
            post(login::log_in)
                .delete(login::log_out)
                .layer(DefaultBodyLimit::max(LOGIN_BYTES_MAX)),
        )
}

pub(super) struct ApiError {
    status: StatusCode,
    body: Value,
}

impl ApiError {
    pub fn new(status: StatusCode, message: &str) -> Self {
        Self { status, body: json!({ "error": message }) }
    }
}

impl From<SqlError> for ApiError {
    fn from(error: SqlError) -> Self {
        let status = match (error.sqlstate.as_str(), error.sqlstate.get(..2)) {
            ("42704", _) => StatusCode::NOT_FOUND,
            ("42501", _) => StatusCode::FORBIDDEN,
            (_, Some("28")) => StatusCode::UNAUTHORIZED,
            ("55P02", _) | (_, Some("22" | "42" | "0A")) => StatusCode::BAD_REQUEST,
            (_, Some("23" | "40" | "54" | "55")) => StatusCode::CONFLICT,
            (_, Some("53" | "57" | "58")) => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let body = json!({ "error": error.message, "sqlstate": error.sqlstate, "detail": error.detail, "hint": error.hint });
        Self { status, body }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, Json(self.body)).into_response()
    }
}

/// The node, once it has found its cluster.
pub(super) struct Running(pub Arc<ClusterStatus>);

impl FromRequestParts<Arc<Watched>> for Running {
    type Rejection = ApiError;

    async fn from_request_parts(_: &mut Parts, watched: &Arc<Watched>) -> Result<Self, ApiError> {
        Self::of(watched)
    }
}

impl Running {
    pub fn of(watched: &Watched) -> Result<Self, ApiError> {
        let starting =
            || ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "this node is waiting for a cluster");
        watched.status.get().cloned().map(Self).ok_or_else(starting)
    }

    pub fn server(&self) -> &Arc<sql::Server> {
        &self.0.node.server
    }
}

/// The request's role. Every route that shows users' data or changes something takes it.
pub(super) struct Asker(pub Viewer);

impl FromRequestParts<Arc<Watched>> for Asker {
    type Rejection = ApiError;

    async fn from_request_parts(
        parts: &mut Parts,
        watched: &Arc<Watched>,
    ) -> Result<Self, ApiError> {
        // A request that began before the node knew whether it needs logins has none.
        let viewer = parts
            .extensions
            .remove::<Viewer>()
            .filter(|viewer| viewer.user().is_some() || !watched.needs_login());
        let message = "this node has no logins, so it serves this on loopback only: open it on the node's machine, or through an SSH tunnel";
        viewer.map(Self).ok_or_else(|| guard::forbidden(message))
    }
}

/// Runs to its end also if the client leaves, so that a stored change is also announced.
pub(super) async fn to_the_end<T: Send + 'static>(
    change: impl Future<Output = Result<T, SqlError>> + Send + 'static,
) -> Result<T, SqlError> {
    tokio::spawn(change).await.unwrap_or_else(|error| Err(SqlError::internal(error.to_string())))
}

async fn health(State(watched): State<Arc<Watched>>) -> Json<Health> {
    Json(health_of(&watched).await)
}

async fn network(running: Running, _: Asker) -> Json<Value> {
    let survey = running.0.survey(false).await;
    let nodes = survey.members().map(|node| {
        let trips = node
            .report
            .as_ref()
            .filter(|_| node.is_heard)
            .map(|report| &report.supplement.round_trips);
        json!({ "id": node.id, "locality": node.locality, "round_trips": trips })
    });
    Json(json!({ "nodes": Vec::from_iter(nodes), "unheard": survey.unheard() }))
}

async fn resources(running: Running, Asker(viewer): Asker) -> Answer<Resources> {
    Ok(Json(sql::console::resources(running.server(), &viewer).await?))
}

async fn sites(running: Running, _: Asker) -> Json<Sites> {
    Json(sql::console::sites(running.server()).await)
}

async fn prepared(running: Running, _: Asker) -> Json<Value> {
    Json(json!({ "prepared": sql::console::prepared(running.server()).await }))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TableChoice {
    name: String,
    order: TableOrder,
    limit: Option<usize>,
}

async fn tables(running: Running, _: Asker, Query(choice): Query<TableChoice>) -> Answer<Tables> {
    let limit = choice.limit.unwrap_or(TABLES_DEFAULT);
    Ok(Json(sql::console::tables(running.server(), &choice.name, choice.order, limit).await?))
}

#[derive(Deserialize)]
struct DatabaseChoice {
    database: Option<String>,
}

async fn advice(
    running: Running,
    Asker(viewer): Asker,
    Query(DatabaseChoice { database }): Query<DatabaseChoice>,
) -> Answer<sql::console::Advice> {
    // It runs to its end, so that its session is closed.
    let read =
        async move { sql::console::advice(running.server(), &viewer, database.as_deref()).await };
    Ok(Json(to_the_end(read).await?))
}

#[derive(Deserialize)]
struct Period {
    minutes: Option<u32>,
    node: Option<u64>,
}

async fn history(running: Running, Query(Period { minutes, node }): Query<Period>) -> Json<Value> {
    let period_ms = u64::from(minutes.unwrap_or(HISTORY_MINUTES_DEFAULT)) * MINUTE_MS;
    let (series, unheard) = running.0.history(node, period_ms).await;
    Json(json!({ "series": series, "unheard": unheard }))
}

#[derive(Deserialize)]
struct Limit {
    limit: Option<usize>,
}

async fn statements(
    running: Running,
    Asker(viewer): Asker,
    Query(Limit { limit }): Query<Limit>,
) -> Answer<Statements> {
    Ok(Json(
        sql::console::statements(running.server(), &viewer, limit.unwrap_or(STATEMENTS_DEFAULT))
            .await?,
    ))
}

async fn statement(
    running: Running,
    Asker(viewer): Asker,
    Path((database, role, id)): Path<(u32, u32, i64)>,
) -> Answer<StatementDetail> {
    Ok(Json(sql::console::statement(running.server(), &viewer, role, database, id).await?))
}

async fn sessions(running: Running, Asker(viewer): Asker) -> Json<Sessions> {
    Json(sql::console::sessions(running.server(), &viewer).await)
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Interruption {
    Cancel,
    Terminate,
}

async fn interrupt(
    running: Running,
    Asker(viewer): Asker,
    Path((pid, action)): Path<(i32, Interruption)>,
) -> Answer<Value> {
    let terminate = action == Interruption::Terminate;
    sql::console::interrupt_session(running.server(), &viewer, pid, terminate).await?;
    tracing::info!(pid, terminate, by = viewer.name(), "interrupted a session");
    Ok(Json(json!({})))
}

async fn conflicts(running: Running, Asker(viewer): Asker) -> Answer<Conflicts> {
    Ok(Json(sql::console::conflicts(running.server(), &viewer).await?))
}

#[derive(Deserialize)]
struct Resolution {
    id: String,
    choice: String,
}

async fn resolve(
    running: Running,
    Asker(viewer): Asker,
    Json(Resolution { id, choice }): Json<Resolution>,
) -> Answer<Value> {
    let row =
        to_the_end(
            async move { sql::console::resolve(running.server(), &viewer, &id, &choice).await },
        )
        .await?;
    Ok(Json(json!({ "row": row })))
}

async fn settings(running: Running, _: Asker) -> Json<Value> {
    Json(json!({ "settings": sql::console::settings(running.server()) }))
}

#[derive(Deserialize)]
struct NewValue {
    value: String,
}

async fn set(
    running: Running,
    Asker(viewer): Asker,
    Path(name): Path<String>,
    Json(new): Json<NewValue>,
) -> Answer<Value> {
    alter(running, viewer, name, Some(new.value)).await
}

async fn reset(running: Running, Asker(viewer): Asker, Path(name): Path<String>) -> Answer<Value> {
    alter(running, viewer, name, None).await
}

async fn alter(
    running: Running,
    viewer: Viewer,
    name: String,
    value: Option<String>,
) -> Answer<Value> {
    if !viewer.is_superuser() {
        return Err(SqlError::new("42501", "must be superuser to change cluster settings").into());
    }
    let change = async move {
        running.server().alter_system(Some(&name), value.as_deref(), &viewer.name()).await
    };
    Ok(Json(json!({ "warnings": to_the_end(change).await? })))
}

async fn jobs(running: Running, Asker(viewer): Asker) -> Answer<Value> {
    let server = running.server();
    let settings = server.system_settings().borrow().clone();
    Ok(Json(json!({
        "jobs": sql::console::jobs(server, &viewer).await?,
        "feeds": sql::feed_statuses(server),
        "backup_age_ms": sql::backup_status(server).age().map(|age| age.as_millis() as u64),
        "backup_destination": settings.text("backup_destination"),
    })))
}

async fn cancel_job(running: Running, Asker(viewer): Asker, Path(id): Path<u64>) -> Answer<Value> {
    if !viewer.is_superuser() {
        return Err(SqlError::new("42501", "must be superuser to cancel jobs").into());
    }
    running.server().cancel_job(id).await?;
    tracing::info!(job = id, by = viewer.name(), "cancelled a job");
    Ok(Json(json!({})))
}

async fn events(running: Running, Asker(viewer): Asker) -> Answer<Value> {
    Ok(Json(json!({ "events": sql::console::events(running.server(), &viewer).await? })))
}
