//! The JSON API under `/api/v1`. docs/api.md describes each route.

use super::{Watched, guard, health_of, ranges};
use crate::status::{ClusterStatus, Health};
use axum::extract::{FromRequestParts, Path, Query, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post, put};
use axum::{Json, Router, middleware};
use serde::Deserialize;
use serde_json::{Value, json};
use sql::SqlError;
use sql::server::console::{Conflicts, Sessions, StatementDetail, Statements};
use std::sync::Arc;

/// How events name the actor of a change that comes through this API.
const ACTOR: &str = "the dashboard";
const STATEMENTS_DEFAULT: usize = 100;

pub(super) type Answer<T> = Result<Json<T>, ApiError>;

pub(super) fn routes() -> Router<Arc<Watched>> {
    Router::new()
        .route("/ranges", get(ranges::list))
        .route("/statements", get(statements))
        .route("/statements/{dbid}/{userid}/{queryid}", get(statement))
        .route("/sessions", get(sessions))
        .route("/sessions/{pid}/{action}", post(interrupt))
        .route("/conflicts", get(conflicts))
        .route("/conflicts/resolve", post(resolve))
        .route("/settings", get(settings))
        .route("/settings/{name}", put(set).delete(reset))
        .route("/events", get(events))
        .route_layer(middleware::from_fn(guard::refuse_remote))
        // These two show no user's data.
        .route("/health", get(health))
        .route("/history", get(history))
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
            ("55P02", _) | (_, Some("22" | "42" | "0A")) => StatusCode::BAD_REQUEST,
            (_, Some("23" | "40" | "55")) => StatusCode::CONFLICT,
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
        let starting =
            || ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "this node is waiting for a cluster");
        watched.0.get().cloned().map(Self).ok_or_else(starting)
    }
}

impl Running {
    fn server(&self) -> &Arc<sql::Server> {
        &self.0.node.server
    }
}

/// Runs to its end also if the client leaves, so that a stored change is also announced.
async fn to_the_end<T: Send + 'static>(
    change: impl Future<Output = Result<T, SqlError>> + Send + 'static,
) -> Result<T, SqlError> {
    tokio::spawn(change).await.unwrap_or_else(|error| Err(SqlError::internal(error.to_string())))
}

async fn health(State(watched): State<Arc<Watched>>) -> Json<Health> {
    Json(health_of(&watched).await)
}

async fn history(running: Running) -> Json<Value> {
    let (series, unheard) = running.0.history().await;
    Json(json!({ "series": series, "unheard": unheard }))
}

#[derive(Deserialize)]
struct Limit {
    limit: Option<usize>,
}

async fn statements(running: Running, Query(Limit { limit }): Query<Limit>) -> Answer<Statements> {
    Ok(Json(running.server().console_statements(limit.unwrap_or(STATEMENTS_DEFAULT)).await?))
}

async fn statement(
    running: Running,
    Path((database, role, id)): Path<(u32, u32, i64)>,
) -> Answer<StatementDetail> {
    Ok(Json(running.server().console_statement(role, database, id).await?))
}

async fn sessions(running: Running) -> Json<Sessions> {
    Json(running.server().console_sessions().await)
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Interruption {
    Cancel,
    Terminate,
}

async fn interrupt(
    running: Running,
    Path((pid, action)): Path<(i32, Interruption)>,
) -> Answer<Value> {
    let terminate = action == Interruption::Terminate;
    running.server().interrupt_session(pid, terminate).await?;
    tracing::info!(pid, terminate, by = ACTOR, "interrupted a session");
    Ok(Json(json!({})))
}

async fn conflicts(running: Running) -> Answer<Conflicts> {
    Ok(Json(running.server().console_conflicts().await?))
}

#[derive(Deserialize)]
struct Resolution {
    id: String,
    choice: String,
}

async fn resolve(
    running: Running,
    Json(Resolution { id, choice }): Json<Resolution>,
) -> Answer<Value> {
    let row =
        to_the_end(async move { running.server().console_resolve(&id, &choice).await }).await?;
    Ok(Json(json!({ "row": row })))
}

async fn settings(running: Running) -> Json<Value> {
    Json(json!({ "settings": running.server().console_settings() }))
}

#[derive(Deserialize)]
struct NewValue {
    value: String,
}

async fn set(
    running: Running,
    Path(name): Path<String>,
    Json(new): Json<NewValue>,
) -> Answer<Value> {
    alter(running, name, Some(new.value)).await
}

async fn reset(running: Running, Path(name): Path<String>) -> Answer<Value> {
    alter(running, name, None).await
}

async fn alter(running: Running, name: String, value: Option<String>) -> Answer<Value> {
    let change =
        async move { running.server().alter_system(Some(&name), value.as_deref(), ACTOR).await };
    Ok(Json(json!({ "warnings": to_the_end(change).await? })))
}

async fn events(running: Running) -> Answer<Value> {
    Ok(Json(json!({ "events": running.server().console_events().await? })))
}
