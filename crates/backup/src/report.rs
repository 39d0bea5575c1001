//! The SQLSTATEs and hints with which a statement reports the errors of this crate.

use crate::{BackupError, format_time};
use encryption::EncryptionError;
use sql_error::{SqlError, sqlstate};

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
            BackupError::Location(_) | BackupError::Variable { .. } => {
                with(sqlstate::INVALID_PARAMETER_VALUE)
            }
            BackupError::NoCredentials { .. } => with(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE),
            BackupError::Access { .. } => with(sqlstate::IO_ERROR),
            BackupError::Empty(_) => with(sqlstate::UNDEFINED_FILE),
            BackupError::Missing(_) => with(sqlstate::UNDEFINED_FILE).with_hint(VERIFY_HINT),
            BackupError::Damaged { .. } => with(sqlstate::DATA_CORRUPTED).with_hint(VERIFY_HINT),
            BackupError::Key { reason: EncryptionError::Unencrypted, .. } => {
                with(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE).with_hint(ADD_PLAIN)
            }
            BackupError::Key { .. } => {
                with(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE).with_hint(ADD_KEY)
            }
            BackupError::Newer(_) => with(sqlstate::FEATURE_NOT_SUPPORTED),
            BackupError::NotCovered { at, spans, .. } => {
                let (Some((first, _)), Some(last)) =
                    (spans.first(), spans.iter().map(|(_, end)| *end).max())
                else {
                    return with(sqlstate::INVALID_PARAMETER_VALUE);
                };
                let hint = if *at > last {
                    "If this cluster writes them, run BACKUP INTO that location first."
                } else {
                    "SHOW BACKUPS lists the times that can be restored."
                };
                with(sqlstate::INVALID_PARAMETER_VALUE)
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
