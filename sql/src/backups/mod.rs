//! Backup and restore as jobs. The `backup` crate has the files.
//!
//! ```text
//! export.rs    the backup job: full or incremental, and the hold on garbage collection
//! schedule.rs  continuous backups, and what is known of the last one
//! restore.rs   the restore job: reserve, load, publish
//! snapshot.rs  the system keys of a backup at one moment
//! ```
//!
//! May import `server`, `jobs`, `exec` and `handoff`.

mod export;
mod restore;
pub(crate) mod schedule;
mod snapshot;

pub(crate) use export::BackupTask;
pub(crate) use restore::RestoreTask;

use crate::error::SqlError;
use backup::{BackupError, format_time};

impl From<BackupError> for SqlError {
    fn from(error: BackupError) -> Self {
        let with = |sqlstate| Self::new(sqlstate, error.to_string());
        let verify = "\"shanghai backup verify\" tells up to which time the backups are sound.";
        match &error {
            BackupError::Location(_) | BackupError::Variable { .. } => with("22023"),
            BackupError::NoCredentials { .. } => with("55000"),
            BackupError::Access { .. } => with("58030"),
            BackupError::Empty(_) => with("58P01"),
            BackupError::Missing(_) => with("58P01").with_hint(verify),
            BackupError::Damaged { .. } => with("XX001").with_hint(verify),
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
