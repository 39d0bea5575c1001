//! The publisher's tables as of one position of its stream, from a temporary slot.
//!
//! PostgreSQL reads a table by its newest definition, whatever the snapshot is, and finds a rewritten one empty. So once a read has
//! locked a table, its layout at the snapshot is compared with the newest. If they differ, it needs a new snapshot.

use super::publisher::{PublishedTable, Publisher};
use catalog::feeds::Subscription;
use core_domain::services::Blocker;
use datum::Lsn;
use jobs::Run;
use pgstream::{Mode, TextRow, literal};
use session::Server;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::HashMap;
use tokio::sync::Mutex;

pub(super) struct Snapshot {
    /// It has the transactions that commit below this position.
    pub position: Lsn,
    name: String,
    /// By schema and name.
    tables: HashMap<(String, String), PublishedTable>,
    /// The snapshot lasts while this connection stays idle.
    _exporter: Mutex<Publisher>,
    /// A connection outside the snapshot.
    observer: Mutex<Publisher>,
}

impl Snapshot {
    /// Waits for the publisher's open transactions.
    pub async fn export(run: &Run<Server>, subscription: &Subscription) -> SqlResult<Self> {
        run.tracker.blocked_by(Blocker::Publisher);
        let mut exporter = Publisher::connect(&run.server, subscription, Mode::Replication).await?;
        // A slot that is created after the snapshot would begin too late.
        exporter.confirmed_position(subscription).await?;
        let slot = format!("shanghai_{}_copy_{}", subscription.oid, run.server.kv.now().await?.0);
        let (position, name) =
            exporter.create_slot(&slot, "TEMPORARY", "SNAPSHOT 'export'").await?;
        // Only now: the slot has waited for open transactions, which may have added columns.
        let mut observer = Publisher::connect(&run.server, subscription, Mode::Sql).await?;
        let published = observer.tables(&subscription.publications).await?.into_iter();
        let tables = published.map(|own| ((own.schema.clone(), own.name.clone()), own)).collect();
        Ok(Self { position, name, tables, _exporter: exporter.into(), observer: observer.into() })
    }

    /// # Errors
    /// 55000 if the publications do not have the table with this schema and name.
    pub fn table(&self, name: &(String, String)) -> SqlResult<&PublishedTable> {
        self.tables.get(name).ok_or_else(|| {
            let message = format!("table \"{}.{}\" is not published any more", name.0, name.1);
            SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Run ALTER SUBSCRIPTION ... REFRESH PUBLICATION.")
        })
    }

    /// A connection in the snapshot. `ROLLBACK TO unlocked` releases the tables that it has read.
    pub async fn connect(
        &self,
        server: &Server,
        subscription: &Subscription,
    ) -> SqlResult<Publisher> {
        let mut publisher = Publisher::connect(server, subscription, Mode::Sql).await?;
        let import = format!("SET TRANSACTION SNAPSHOT {}", literal(&self.name));
        for sql in [
            "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY",
            import.as_str(),
            "SAVEPOINT unlocked",
        ] {
            publisher.client.query(sql).await?;
        }
        Ok(publisher)
    }

    /// Judges a read of `source` that has just `started`. False if the table no longer has the `layout` that the connection saw
    /// before; the connection is then of no more use.
    pub async fn is_read_valid(
        &self,
        source: &PublishedTable,
        layout: &[TextRow],
        started: pgstream::Result<()>,
    ) -> SqlResult<bool> {
        let newest = self.observer.lock().await.layout(source).await?;
        match started {
            _ if newest != layout => Ok(false),
            // Shanghai refuses the snapshot after other schema changes too.
            Err(error)
                if error.sqlstate == sqlstate::FEATURE_NOT_SUPPORTED
                    && error.message.starts_with("AS OF SYSTEM TIME") =>
            {
                Ok(false)
            }
            started => Ok(started.map(|()| true)?),
        }
    }
}
