//! Sessions in which a job works on a role's behalf.

use super::Session;
use crate::Outcome;
use crate::server::Server;
use crate::server::connect::{InternalRole, InternalSession};
use catalog::Oid;
use datum::Datum;
use futures::future::BoxFuture;
use sql_base::{Row, SqlError, SqlResult};
use std::sync::Arc;

/// Whatever the role and the database were given.
const SETTINGS: [(&str, &str); 5] = [
    ("locking", "pessimistic"),
    ("client_encoding", "UTF8"),
    ("datestyle", "ISO, MDY"),
    ("intervalstyle", "postgres"),
    ("xmloption", "content"),
];

impl Session {
    /// `settings` come on top of those that every job has.
    pub(crate) fn for_job<'a>(
        server: &'a Arc<Server>,
        role: Oid,
        database: Oid,
        name: String,
        settings: &'a [(&str, &str)],
    ) -> BoxFuture<'a, SqlResult<Self>> {
        Box::pin(async move {
            let catalog = server.catalog.refresh().await?;
            let Some((role, database)) = catalog.role(role).zip(catalog.database(database)) else {
                return Err(SqlError::new(
                    "55000",
                    format!("the owner or the database of {name} was dropped"),
                ));
            };
            let settings = [&SETTINGS[..], settings].concat();
            let internal = InternalSession {
                role: InternalRole::Role(role),
                database,
                name: &name,
                settings: &settings,
                // The later version reads the values of both, such as infinite intervals.
                version: Some(datum::PgVersion::V18),
            };
            server.open_internal(internal, &catalog).await
        })
    }

    /// Runs one statement, and returns its rows. No client reads its notices.
    pub(crate) fn query<'a>(
        &'a mut self,
        sql: &'a str,
        params: Vec<Datum>,
    ) -> BoxFuture<'a, SqlResult<Vec<Row>>> {
        Box::pin(crate::supervised(Box::pin(async move {
            self.take_notices();
            let prepared = self.prepare(sql, &[]).await?;
            match self.execute(&prepared, params).await? {
                Outcome::Rows { mut rows, .. } => rows.collect().await,
                _ => Ok(Vec::new()),
            }
        })))
    }
}
