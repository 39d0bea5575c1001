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
//! ```
//!
//! May import `server`, `jobs`, `exec`, `session` and `handoff`.

pub(crate) mod chains;
mod export;
mod publish;
mod restore;
pub(crate) mod schedule;
mod sequences;
mod snapshot;
mod unreadable;

pub(crate) use export::BackupTask;
pub(crate) use restore::RestoreTask;

use sql_base::{SqlError, VERIFY_HINT};

/// Whether `error` says that a file of a backup is missing or damaged.
fn is_about_a_file(error: &SqlError) -> bool {
    error.hint.as_deref() == Some(VERIFY_HINT)
}
