//! Runs the schema changes whose sessions are gone. The statement runs again from its checkpoint, in a session of the job's own.

use async_trait::async_trait;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::deparse::qualified;
use catalog::{Catalog, IndexState, Oid};
use core_domain::KvTransaction;
use jobs::{ChangeTask, Goal, IndexTask, JobKind, Run};
use schema_changes::CatalogChange;
use schema_changes::table::index_state;
use session::{InternalRole, InternalSession, Server};
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

pub(crate) struct ChangeJob;

/// Finishes what a node of format 8 or earlier has begun: it made an index go through states in which writers maintain it.
pub(crate) struct IndexJob;

#[async_trait]
impl JobKind<Server, ChangeTask> for ChangeJob {
    async fn carry_out(&self, task: ChangeTask, run: &Arc<Run<Server>>) -> SqlResult<()> {
        if !task.has_committed {
            let own = task.statement.ok_or_else(|| abandoned("Its session was lost."))?;
            let settings =
                Vec::from_iter(own.settings.iter().map(|(name, value)| (&**name, &**value)));
            let is_as_before = |catalog: &Catalog| {
                let digest = |oid: &Oid| catalog.table(*oid).map(|table| ddl::digest(table));
                own.tables.iter().all(|(oid, before)| digest(oid).as_ref() == Some(before))
            };
            let executing =
                execute(run, (own.role, own.database), &settings, &own.sql, &is_as_before);
            executing.await.map_err(|error| {
                // The checkpoint's hold has expired. The next attempt begins again.
                match task.checkpoint.is_some() && error.sqlstate == sqlstate::SNAPSHOT_TOO_OLD {
                    true => SqlError::new(sqlstate::SERIALIZATION_FAILURE, &error.message),
                    false => error,
                }
            })?;
        }
        succeed(run).await
    }
}

#[async_trait]
impl JobKind<Server, IndexTask> for IndexJob {
    async fn carry_out(&self, task: IndexTask, run: &Arc<Run<Server>>) -> SqlResult<()> {
        let catalog = run.server.catalog.refresh().await?;
        let (table, index, command) = match (task.goal, catalog.index(task.index)) {
            (Goal::Create, None) => {
                let message =
                    format!("index \"{}\" was dropped while it was being built", task.name);
                return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
            }
            (Goal::Drop, None) => return succeed(run).await,
            (Goal::Create, Some((_, index))) if index.is_valid() => return succeed(run).await,
            (Goal::Create, Some((table, index))) => (table, index, "REINDEX"),
            (Goal::Drop, Some((table, index))) => (table, index, "DROP"),
        };
        let name = qualified(&catalog, table.schema, &index.name);
        let (sql, settings) =
            (format!("{command} INDEX CONCURRENTLY {name}"), [("event_triggers", "off")]);
        let has_name = |now: &Catalog| {
            now.index(task.index)
                .is_some_and(|(on, own)| qualified(now, on.schema, &own.name) == name)
        };
        execute(run, (BOOTSTRAP_ROLE, table.database), &settings, &sql, &has_name).await?;
        succeed(run).await
    }

    /// Leaves the index public or gone. A drop can be taken back as long as writers have added every entry.
    async fn clean_up(
        &self,
        task: &IndexTask,
        run: &Run<Server>,
        txn: &dyn KvTransaction,
        _: &SqlError,
    ) -> SqlResult<()> {
        let make = |newest: &Catalog| {
            // It creates nothing, so it needs no database, owner or search path.
            let mut change = CatalogChange::new(newest, 0, BOOTSTRAP_ROLE, &[]);
            match (task.goal, newest.index(task.index).map(|(_, index)| index.state)) {
                (_, None | Some(IndexState::Public)) => {}
                (Goal::Drop, Some(IndexState::WriteOnly)) => {
                    index_state::set_index_state(&mut change, task.index, IndexState::Public)?
                }
                (_, Some(_)) => index_state::remove_invalid_index(&mut change, task.index)?,
            }
            Ok((change.finish(), ()))
        };
        run.server.change_catalog(txn, make).await.map(drop)
    }
}

/// Runs `sql` if the catalog `is_expected`. A client that has lost its connection may have repeated the statement itself.
async fn execute(
    run: &Arc<Run<Server>>,
    (role, database): (Oid, Oid),
    settings: &[(&str, &str)],
    sql: &str,
    is_expected: &(dyn Fn(&Catalog) -> bool + Sync),
) -> SqlResult<()> {
    let (server, catalog) = (&run.server, run.server.catalog.refresh().await?);
    let found = catalog.role(role).zip(catalog.database(database));
    let (role, database) =
        found.ok_or_else(|| abandoned("Its role or its database was dropped."))?;
    let (role, name) = (InternalRole::Role(role), &format!("schema change job {}", run.id));
    let internal = InternalSession { role, database, name, settings, version: None };
    let mut session = server.open_internal(internal, &catalog).await?;
    session.job = Some(run.clone());
    let executed = async {
        session.query("BEGIN ISOLATION LEVEL READ COMMITTED", Vec::new()).await?;
        session.query(sql, Vec::new()).await?;
        // The statement has locked its tables by now, so the committed definitions are those that it has changed.
        if !is_expected(&*server.catalog.refresh().await?) {
            return Err(abandoned("Another statement has changed its table."));
        }
        session.query("COMMIT", Vec::new()).await.map(drop)
    };
    let executed = executed.await;
    session.close().await;
    match executed {
        // The session was ended with its node. The job is not.
        Err(error) if server.is_shutting_down() => {
            Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, &error.message))
        }
        executed => executed,
    }
}

async fn succeed(run: &Run<Server>) -> SqlResult<()> {
    let txn = records::begin(&*run.server.kv).await?;
    run.succeed(&*txn, run.lock(&*txn).await?).await?;
    Ok(txn.commit().await.map(drop)?)
}

fn abandoned(reason: &str) -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "the schema change was not repeated")
        .with_detail(reason)
}
