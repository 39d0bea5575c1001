//! Sessions in which a job works on a role's behalf.

use super::Session;
use crate::Outcome;
use crate::error::{SqlError, SqlResult};
use crate::exec::outcome::Row;
use crate::server::{ConnectParams, Server};
use catalog::Oid;
use datum::Datum;
use futures::future::BoxFuture;
use std::sync::Arc;

/// Whatever the role and the database were given.
const SETTINGS: [(&str, &str); 10] = [
    ("consistency", "strong"),
    ("locking", "pessimistic"),
    ("default_transaction_isolation", "read committed"),
    ("default_transaction_read_only", "off"),
    ("transaction_timeout", "0"),
    ("client_encoding", "UTF8"),
    ("datestyle", "ISO, MDY"),
    ("intervalstyle", "postgres"),
    ("xmloption", "content"),
    ("statement_timeout", "0"),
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
            let params = ConnectParams {
                user: role.name.clone(),
                database: database.name.clone(),
                settings: vec![("application_name".to_owned(), name)],
                ..ConnectParams::default()
            };
            let mut session = server.connect_as(params, true).await?;
            SETTINGS.iter().chain(settings).try_for_each(|(name, value)| {
                session.core.settings.lock().set_reset_value(name, value)
            })?;
            // The later version reads the values of both, such as infinite intervals.
            session.core.settings.lock().pin_version(datum::PgVersion::V18);
            session.renew_effective();
            Ok(session)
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
