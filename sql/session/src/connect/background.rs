//! Sessions in which a job works on a role's behalf.

use super::{InternalRole, InternalSession};
use crate::server::Server;
use crate::state::Session;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::{Oid, bootstrap};
use datum::Datum;
use datum::keywords::quote_identifier;
use ddl::role::verifier;
use executor::statement::Outcome;
use futures::future::BoxFuture;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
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
    pub fn for_job<'a>(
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
                    sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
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
    pub fn query<'a>(
        &'a mut self,
        sql: &'a str,
        params: Vec<Datum>,
    ) -> BoxFuture<'a, SqlResult<Vec<Row>>> {
        let consumer = self.core.consumer.clone();
        Box::pin(sql_base::cpu::supervised_for(
            consumer,
            Box::pin(async move {
                self.take_notices();
                let prepared = self.prepare(sql, &[]).await?;
                match self.execute(&prepared, params).await? {
                    Outcome::Rows { mut rows, .. } => rows.collect().await,
                    _ => Ok(Vec::new()),
                }
            }),
        ))
    }
}

impl Server {
    /// Gives the bootstrap role its password, unless the catalog has ever been changed. Returns whether the role has a
    /// password afterwards.
    ///
    /// # Errors
    /// The cluster is unavailable.
    pub fn set_initial_password<'a>(
        self: &'a Arc<Self>,
        password: &'a str,
    ) -> BoxFuture<'a, SqlResult<bool>> {
        Box::pin(async move {
            let catalog = self.catalog.refresh().await?;
            let Some(role) = catalog.role(BOOTSTRAP_ROLE) else { return Ok(false) };
            if catalog.version() != bootstrap::catalog().version() {
                return Ok(role.password.is_some());
            }
            let (_, database) = self.find_database(&role.name).await?;
            let internal = InternalSession {
                role: InternalRole::Role(role),
                database: &database,
                name: "initial password",
                settings: &[],
                version: Some(datum::PgVersion::V15),
            };
            let mut session = self.open_internal(internal, &catalog).await?;
            let text = format!(
                "ALTER ROLE {} PASSWORD '{}'",
                quote_identifier(&role.name),
                verifier(password)?.replace('\'', "''")
            );
            let altered = async {
                let prepared = session.prepare(&text, &[]).await?;
                session.execute(&prepared, Vec::new()).await.map(|_| true)
            };
            let altered = sql_base::cpu::supervised(Box::pin(altered)).await;
            session.close().await;
            altered
        })
    }
}
