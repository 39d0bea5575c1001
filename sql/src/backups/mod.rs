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

use crate::error::SqlError;
use backup::{BackupError, format_time};
use encryption::EncryptionError;

const ADD_KEY: &str = "Add that key to the encryption keys of every node.";
const ADD_PLAIN: &str =
    "If you trust the backup, add the line \"plain\" after the encryption keys of every node.";
const VERIFY: &str = "\"shanghai backup verify\" tells up to which time the backups are sound.";

/// Whether `error` says that a file of a backup is missing or damaged.
fn is_about_a_file(error: &SqlError) -> bool {
    error.hint.as_deref() == Some(VERIFY)
}

impl From<BackupError> for SqlError {
    fn from(error: BackupError) -> Self {
        let with = |sqlstate| Self::new(sqlstate, error.to_string());
        match &error {
            BackupError::Location(_) | BackupError::Variable { .. } => with("22023"),
            BackupError::NoCredentials { .. } => with("55000"),
            BackupError::Access { .. } => with("58030"),
            BackupError::Empty(_) => with("58P01"),
            BackupError::Missing(_) => with("58P01").with_hint(VERIFY),
            BackupError::Damaged { .. } => with("XX001").with_hint(VERIFY),
            BackupError::Key { reason: EncryptionError::Unencrypted, .. } => {
                with("55000").with_hint(ADD_PLAIN)
            }
            BackupError::Key { .. } => with("55000").with_hint(ADD_KEY),
            BackupError::Newer(_) => with("0A000"),
            BackupError::NotCovered { at, spans, .. } => {
                let (Some((first, _)), Some(last)) =
                    (spans.first(), spans.iter().map(|(_, end)| *end).max())
                else {
                    return with("22023");
                };
                let hint = if *at > last {
                    "If this cluster writes them, run BACKUP INTO that location first."
                } else {
                    "SHOW BACKUPS lists the times that can be restored."
                };
                with("22023")
                    .with_detail(format!(
                        "They begin at {} and end at {}.",
                        format_time(*first),
                        format_time(last)
                    ))
                    .with_hint(hint)
            }
        }
    }
}
