//! The last transaction of a restore, which makes the loaded rows visible.
//!
//! A database, a schema or tables are a schema change like any other: it locks the existing tables that it ties the new
//! ones to, converts `reg*` values, validates constraints and sets sequences. A cluster replaces the whole catalog.

use super::restore::{begin_change, relocate};
use super::sequences;
use super::snapshot::Snapshot;
use crate::handoff::record;
use catalog::keys::sequence_key;
use catalog::{Catalog, Oid};
use core_domain::{Key, KvTransaction, ReadAt, WaitPolicy};
use executor::execution::ExecContext;
use executor::large_objects;
use executor::number_blocks;
use jobs::{RestoreTask, Run};
use schema_changes::private::SchemaLocks;
use schema_changes::restore::{self, Reservation, Restored, Selection, Source, constraints};
use schema_changes::{CatalogUpdate, Validation};
use session::server::{catalog_commit, cluster_settings};
use session::{InternalRole, InternalSession, Server, Session};
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

pub(super) struct Publication<'a> {
    pub task: &'a RestoreTask,
    pub run: &'a Run<Server>,
    pub snapshot: &'a Snapshot,
    pub source: &'a Source<'a>,
    pub reservation: &'a Reservation,
}

impl Publication<'_> {
    pub async fn publish_cluster(&self) -> SqlResult<()> {
        let (server, snapshot) = (&self.run.server, self.snapshot);
        let txn = records::begin(&*server.kv).await?;
        let mut locks = SchemaLocks::default();
        locks.add_whole_catalog();
        catalog_commit::acquire(&*txn, &locks, WaitPolicy::Wait(None)).await?;
        self.expect_no_large_objects(&*txn).await?;
        let (update, restored) = server.change_catalog(&*txn, |newest| self.change(newest)).await?;
        for (old, new) in restored.sequences {
            txn.put(sequence_key(new), sequences::state_in(snapshot, old)?.encode())?;
        }
        let version = if snapshot.follows_postgresql_18 { "18" } else { "15" };
        let mut founding = Vec::new();
        if snapshot.are_privileges_enforced {
            founding.push(("privileges", "enforced"));
        }
        if server.settings.current().text("postgresql_version") != version {
            founding.push(("postgresql_version", version));
        }
        let mut warnings = messages(&update);
        warnings.extend(
            cluster_settings::restore(&*txn, &snapshot.rows, &founding).await?.map(str::to_owned),
        );
        let storage = self.source.storage(self.reservation);
        let moved = |key: Key| relocate(vec![(key, None)], &storage).0.pop().map(|(key, _)| key);
        snapshot
            .rows
            .iter()
            .try_for_each(|(key, value)| record::restore(&*txn, key, value, moved))?;
        self.succeed(&*txn, warnings).await?;
        let committed = txn.commit().await?.timestamp;
        server.catalog.install(update.catalog, committed);
        server.statistics.schema_changed();
        Ok(())
    }

    /// The catalog does not show them, and a restored cluster would replace them.
    pub async fn expect_no_large_objects(&self, txn: &dyn KvTransaction) -> SqlResult<()> {
        for database in self.run.server.catalog.refresh().await?.databases() {
            if large_objects::has_any(txn, database).await? {
                let message = "RESTORE CLUSTER needs an empty cluster";
                let detail = format!("Database \"{}\" has large objects.", database.name);
                let code = sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;
                return Err(SqlError::new(code, message).with_detail(detail));
            }
        }
        Ok(())
    }

    pub async fn publish_copies(&self) -> SqlResult<()> {
        let published = async {
            let mut session = self.connect().await?;
            let published = Box::pin(self.publish_in(&mut session)).await;
            session.close().await;
            published
        };
        match published.await {
            // The session was ended, perhaps with its node. The job is not.
            Err(error) if error.sqlstate.starts_with("57P") => {
                Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, &error.message))
            }
            published => published,
        }
    }

    /// What the restore makes of `catalog`.
    pub fn change(&self, catalog: &Catalog) -> SqlResult<(CatalogUpdate, Restored)> {
        let is_enforced = self.snapshot.are_privileges_enforced
            || self.run.server.settings.current().text("privileges") == "enforced";
        let mut change = begin_change(self.task, catalog)?;
        change.find_calls_with(binder::objects_used);
        let next_row_id = self.snapshot.next_row_id()?;
        let restored =
            restore::restore(&mut change, self.source, self.reservation, next_row_id, is_enforced)?;
        let update = change.finish();
        // Defaults and checks are kept as text, which must still bind where the tables are now.
        for table in restored.tables.iter().filter_map(|oid| update.catalog.table(*oid)) {
            ddl::check_texts(table, &update.catalog)?;
        }
        Ok((update, restored))
    }

    async fn connect(&self) -> SqlResult<Session> {
        let (server, task) = (&self.run.server, self.task);
        let catalog = server.catalog.refresh().await?;
        // RESTORE DATABASE does not need the database that it was started in.
        let database = catalog.database(task.database).or_else(|| catalog.databases().next());
        let internal = InternalSession {
            role: catalog
                .role(task.role)
                .map_or(InternalRole::Unprivileged, |role| InternalRole::Role(role)),
            database: database.ok_or_else(|| {
                SqlError::new(sqlstate::INVALID_CATALOG_NAME, "the cluster has no database")
            })?,
            name: &format!("restore job {}", self.run.id),
            settings: &[("lock_timeout", "0"), ("transaction_memory", "256MB")],
            version: Some(datum::PgVersion::V15),
        };
        server.open_internal(internal, &catalog).await
    }

    async fn publish_in(&self, session: &mut Session) -> SqlResult<()> {
        let txn = session.begin_internal().await?;
        let (update, mut restored) = session.change_schema(|newest| self.change(newest)).await?;
        let mut warnings = messages(&update);
        update.dropped_spans.iter().try_for_each(|span| txn.drop_span(span))?;
        let ctx = session.begin_in(restored.database).await?;
        ctx.host.uncommitted().lock().added.exempt();
        for conversion in &restored.conversions {
            let converting =
                ddl::convert_rows(conversion, &mut restored.identifiers, ReadAt::Latest, &ctx);
            session.lending(converting).await?;
        }
        warnings.extend(restored.identifiers.warning());
        if let Selection::Database { .. } = self.task.selection {
            let objects = large_objects::of_statement(&ctx)?;
            warnings.extend(objects.adopt_roles(&self.snapshot.catalog, self.task.role).await?);
        }
        let violated = session.lending(violated_constraints(&update, &ctx)).await?;
        if !violated.is_empty() {
            let invalidate = |catalog: &Catalog| {
                let mut change = begin_change(self.task, catalog)?;
                violated.iter().try_for_each(|constraint| {
                    constraints::keep_as_not_valid(&mut change, *constraint)
                })?;
                Ok((change.finish(), ()))
            };
            warnings.extend(messages(&session.change_schema(invalidate).await?.0));
        }
        let advanced = sequences::restore(self.snapshot, &restored, &ctx).await?;
        warnings.extend(advanced.warnings);
        session.txn.at_commit.changed_sequences.extend(advanced.reset);
        // Before the job's row, as every job takes them.
        self.run.server.lock_catalog(&*txn, WaitPolicy::Wait(None)).await?;
        self.succeed(&*txn, warnings).await?;
        session.commit().await
    }

    async fn succeed(&self, txn: &dyn KvTransaction, warnings: Vec<String>) -> SqlResult<()> {
        let next_row_id = self.snapshot.next_row_id()?;
        number_blocks::advance(txn, |next| next.max(next_row_id)).await?;
        let mut job = self.run.lock(txn).await?;
        job.warnings = warnings;
        self.run.succeed(txn, job).await
    }
}

fn messages(update: &CatalogUpdate) -> Vec<String> {
    update.notices.iter().map(|notice| notice.message.clone()).collect()
}

/// Of the foreign keys and checks that `update` adds.
async fn violated_constraints(
    update: &CatalogUpdate,
    ctx: &Arc<ExecContext>,
) -> SqlResult<Vec<Oid>> {
    let mut violated = Vec::new();
    for validation in &update.validations {
        let Validation::Constraint { table, constraint } = *validation else { continue };
        match ddl::validate(validation, &ctx.maintaining(table)).await {
            Err(error)
                if [sqlstate::FOREIGN_KEY_VIOLATION, sqlstate::CHECK_VIOLATION]
                    .contains(&error.sqlstate.as_str()) =>
            {
                violated.push(constraint)
            }
            validated => validated?,
        }
    }
    Ok(violated)
}
