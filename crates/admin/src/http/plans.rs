//! The routes of the history of plans, of pins and of blocks.

use super::api::{Answer, Asker, Running, to_the_end};
use axum::Json;
use axum::extract::Path;
use serde::Deserialize;
use serde_json::{Value, json};
use sql::SqlError;
use sql::console::{Plans, RuleChange};

/// A database's OID and a query id.
type Statement = Path<(u32, i64)>;

#[derive(Deserialize)]
pub(super) struct NewPin {
    /// As text, like all ids of 64 bits.
    plan_id: String,
}

#[derive(Deserialize)]
pub(super) struct NewBlock {
    #[serde(default)]
    reason: String,
}

pub(super) async fn noteworthy(running: Running, Asker(viewer): Asker) -> Answer<Plans> {
    Ok(Json(sql::console::plans(running.server(), &viewer, None).await?))
}

pub(super) async fn of_statement(
    running: Running,
    Asker(viewer): Asker,
    Path((database, role, id)): Path<(u32, u32, i64)>,
) -> Answer<Plans> {
    Ok(Json(sql::console::plans(running.server(), &viewer, Some((role, database, id))).await?))
}

pub(super) async fn pin(
    running: Running,
    asker: Asker,
    statement: Statement,
    Json(new): Json<NewPin>,
) -> Answer<Value> {
    let plan = new.plan_id.parse().map_err(|_| SqlError::new("22P02", "plan_id is no integer"))?;
    change(running, asker, statement, RuleChange::PinPlan(plan)).await
}

pub(super) async fn unpin(running: Running, asker: Asker, statement: Statement) -> Answer<Value> {
    change(running, asker, statement, RuleChange::Unpin).await
}

pub(super) async fn block(
    running: Running,
    asker: Asker,
    statement: Statement,
    Json(NewBlock { reason }): Json<NewBlock>,
) -> Answer<Value> {
    change(running, asker, statement, RuleChange::Block { reason }).await
}

pub(super) async fn unblock(running: Running, asker: Asker, statement: Statement) -> Answer<Value> {
    change(running, asker, statement, RuleChange::Unblock).await
}

async fn change(
    running: Running,
    Asker(viewer): Asker,
    Path(statement): Statement,
    change: RuleChange,
) -> Answer<Value> {
    let changed = async move {
        sql::console::change_rule(running.server(), &viewer, statement, change).await
    };
    Ok(Json(json!({ "warnings": to_the_end(changed).await? })))
}
