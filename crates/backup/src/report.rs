//! The SQLSTATEs and hints with which a statement reports the errors of this crate.

use crate::{BackupError, format_time};
use encryption::EncryptionError;
use sql_error::SqlError;

/// Marks the errors about a missing or damaged file of a backup.
pub const VERIFY_HINT: &str =
    "\"shanghai backup verify\" tells up to which time the backups are sound.";

const ADD_PLAIN: &str =
    "If you trust the backup, add the line \"plain\" after the encryption keys of every node.";

const ADD_KEY: &str = "Add that key to the encryption keys of every node.";

impl From<BackupError> for SqlError {
    fn from(error: BackupError) -> Self {
        let with = |sqlstate| Self::new(sqlstate, error.to_string());
        match &error {
            BackupError::Location(_) | BackupError::Variable { .. } => with("22023"),
            BackupError::NoCredentials { .. } => with("55000"),
            BackupError::Access { .. } => with("58030"),
            BackupError::Empty(_) => with("58P01"),
            BackupError::Missing(_) => with("58P01").with_hint(VERIFY_HINT),
            BackupError::Damaged { .. } => with("XX001").with_hint(VERIFY_HINT),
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
