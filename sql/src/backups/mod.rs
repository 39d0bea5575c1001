//! Backup and restore as jobs. The `backup` crate has the files.
//!
//! ```text
//! export.rs    the backup job: full or incremental, and the hold on garbage collection
//! unreadable.rs what it does about ranges that are unavailable
//! chains.rs    what this node has checked of each chain, and what it does about a broken one
//! schedule.rs  continuous backups, and what is known of the last one
//! restore.rs   the restore job: reserve, load, publish
//! publish.rs   its last transaction
//! sequences.rs the values of sequences after it
//! snapshot.rs  the system keys of a backup at one moment
//! statements.rs BACKUP, RESTORE and SHOW BACKUPS
//! ```

pub(crate) mod chains;
pub(crate) mod export;
mod publish;
pub(crate) mod restore;
pub(crate) mod schedule;
mod sequences;
mod snapshot;
mod statements;
mod unreadable;

pub(crate) use export::tables_without;
pub(crate) use unreadable::dropped_at;

use async_trait::async_trait;
use backup::VERIFY_HINT;
use chains::Chains;
use core_domain::KvTransaction;
use jobs::{Job, JobSchedule};
use parking_lot::Mutex;
use schedule::BackupStatus;
use session::Server;
use sql_error::{SqlError, SqlResult};
use std::any::Any;
use std::time::Duration;

/// Whether `error` says that a file of a backup is missing or damaged.
fn is_about_a_file(error: &SqlError) -> bool {
    error.hint.as_deref() == Some(VERIFY_HINT)
}

pub(crate) struct BackupSchedule;

#[async_trait]
impl JobSchedule<Server> for BackupSchedule {
    async fn follow(
        &mut self,
        server: &Server,
        txn: &dyn KvTransaction,
        active: &[Job],
    ) -> SqlResult<Option<Duration>> {
        schedule::follow(server, txn, active).await
    }
}

/// What this node knows of the backups.
#[derive(Default)]
pub(crate) struct Backups {
    status: Mutex<BackupStatus>,
    chains: Chains,
}

impl Backups {
    fn of(server: &Server) -> &Self {
        let service = server.services.backups.get().ok().map(|own| own as &dyn Any);
        service.and_then(|own| own.downcast_ref()).expect("`start` has registered the service")
    }
}
