//! The index advice of one database. It is read from `shanghai.index_advice` in a session of the viewer's role.

use super::viewer::Viewer;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::{Catalog, DatabaseDescriptor, Privileges, Securable};
use datum::Datum;
use executor::statement::Outcome;
use futures::future::BoxFuture;
use serde::Serialize;
use session::{InternalRole, InternalSession, Server, Session};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

const QUERY: &str = "SELECT kind, schema_name, table_name, index_name, statement, reason, gain_ms, speedup, write_cost_ms, \
    size_bytes, queryids, unused_since FROM shanghai.index_advice";

#[derive(Serialize)]
pub struct Advice {
    database: String,
    /// Those that the viewer may connect to.
    databases: Vec<String>,
    advice: Vec<AdviceRow>,
    /// What the advice does not cover.
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct AdviceRow {
    kind: Option<String>,
    schema: Option<String>,
    table: Option<String>,
    index: Option<String>,
    statement: Option<String>,
    reason: Option<String>,
    gain_ms: Option<f64>,
    speedup: Option<f64>,
    write_cost_ms: Option<f64>,
    size_bytes: Option<i64>,
    /// As text: JavaScript's numbers have 53 bits.
    queryids: Vec<String>,
    unused_since: Option<i64>,
}

/// Without a name, that of the viewer's database with the most tables.
///
/// # Errors
/// 42704 unless the viewer may connect to such a database.
pub fn advice<'a>(
    server: &'a Arc<Server>,
    viewer: &'a Viewer,
    name: Option<&'a str>,
) -> BoxFuture<'a, SqlResult<Advice>> {
    Box::pin(async move {
        let catalog = server.catalog.current().await?;
        let open =
            Vec::from_iter(catalog.databases().filter(|own| may_connect(viewer, own, &catalog)));
        let database = match name {
            Some(name) => open.iter().find(|own| own.name == name),
            None => open.iter().rev().max_by_key(|own| catalog.tables_of(own.oid).count()),
        };
        let database = *database.ok_or_else(|| {
            SqlError::new(sqlstate::UNDEFINED_OBJECT, "you may connect to no such database")
        })?;
        let role = if viewer.user().is_some() { viewer.actor.role } else { BOOTSTRAP_ROLE };
        let internal = InternalSession {
            role: catalog
                .role(role)
                .map_or(InternalRole::Unprivileged, |own| InternalRole::Role(own)),
            database,
            name: "dashboard",
            settings: &[
                ("consistency", "eventual"),
                ("max_staleness", "0"),
                ("client_min_messages", "warning"),
            ],
            version: None,
        };
        let mut session = server.open_internal(internal, &catalog).await?;
        let rows = sql_base::cpu::supervised(Box::pin(read(&mut session))).await;
        let warnings = session.take_notices().iter().map(|own| own.message.clone()).collect();
        session.close().await;
        let databases = open.iter().map(|own| own.name.clone()).collect();
        Ok(Advice { database: database.name.clone(), databases, advice: rows?, warnings })
    })
}

fn may_connect(viewer: &Viewer, database: &DatabaseDescriptor, catalog: &Catalog) -> bool {
    !database.is_template
        && viewer.rights.has(Privileges::CONNECT, Securable::Database(database.oid), catalog)
}

async fn read(session: &mut Session) -> SqlResult<Vec<AdviceRow>> {
    let prepared = session.prepare(QUERY, &[]).await?;
    let Outcome::Rows { mut rows, .. } = session.execute(&prepared, Vec::new()).await? else {
        return Err(SqlError::internal("a query returned no rows"));
    };
    Ok(rows.collect().await?.iter().map(|row| advice_row(row)).collect())
}

fn advice_row(row: &[Datum]) -> AdviceRow {
    let text = |at: usize| row[at].as_str().map(str::to_owned);
    let ids = if let Datum::Array(ids) = &row[10] { &ids.items[..] } else { &[] };
    AdviceRow {
        kind: text(0),
        schema: text(1),
        table: text(2),
        index: text(3),
        statement: text(4),
        reason: text(5),
        gain_ms: row[6].as_f64(),
        speedup: row[7].as_f64(),
        write_cost_ms: row[8].as_f64(),
        size_bytes: row[9].as_i64(),
        queryids: ids.iter().filter_map(|id| Some(id.as_i64()?.to_string())).collect(),
        unused_since: if let Datum::Timestamptz(at) = row[11] { Some(at / 1000) } else { None },
    }
}
