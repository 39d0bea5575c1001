//! Rewrites the files that do not have the active key.
//!
//! RocksDB does all the writing: a flush replaces the log and the manifest, and a compaction replaces a table file. So a rotation
//! has no state but the files' headers, and a crash in it is like any other.

use super::damage::is_damage;
use super::writes::flush;
use super::{RocksEngine, c_api, classify};
use crate::engine::Engine;
use crate::error::{StorageError, StorageResult};
use crate::file_keys::file_keys;
use std::collections::HashSet;
use std::ffi::CStr;

/// With these options, the next change of the set of files begins a new manifest.
const NEW_MANIFEST: [(&CStr, &CStr); 2] =
    [(c"max_manifest_file_size", c"1"), (c"max_manifest_space_amp_pct", c"0")];
/// As the database was opened.
const SAME_MANIFEST: [(&CStr, &CStr); 2] =
    [(c"max_manifest_file_size", c"1048576"), (c"max_manifest_space_amp_pct", c"500")];

/// One step of a rotation.
#[derive(Debug)]
pub enum Rewrite {
    Manifest,
    Log,
    Table { name: String, family: String, level: i32 },
}

impl RocksEngine {
    /// What can be rewritten now. `None` once all files have the active key. Reads the start of every file.
    ///
    /// # Errors
    /// Of the disk.
    pub fn plan_rotation(&self) -> StorageResult<Option<Vec<Rewrite>>> {
        let active = self.opener.keyring().active();
        let files = file_keys(&self.dir)?.into_iter().filter(|file| file.key != active);
        let stale: HashSet<String> = files.map(|file| file.name).collect();
        let logs = stale.iter().filter_map(|name| {
            let manifest = name.starts_with("MANIFEST").then_some(Rewrite::Manifest);
            manifest.or(name.ends_with(".log").then_some(Rewrite::Log))
        });
        let mut live = self.db().live_files().map_err(classify)?;
        live.retain(|file| stale.contains(file.name.trim_start_matches('/')));
        let tables = live.into_iter().map(|file| Rewrite::Table {
            name: file.name,
            family: file.column_family_name,
            level: file.level,
        });
        Ok((!stale.is_empty()).then(|| logs.chain(tables).collect()))
    }

    /// Blocks until the step is done.
    ///
    /// # Errors
    /// It is not possible now. The next plan has it again if it is still needed.
    pub fn rewrite(&self, step: &Rewrite) -> StorageResult<()> {
        if self.is_nearly_full() || self.is_damaged() {
            return Err(StorageError::Io(
                "the disk is nearly full, or a file is damaged".to_owned(),
            ));
        }
        let db = self.db();
        // A flush of empty memtables does nothing.
        let switch_log = || self.sync_wal().map(|()| flush(&db));
        match step {
            Rewrite::Log => switch_log(),
            Rewrite::Manifest => {
                let switched =
                    c_api::set_db_options(&db, &NEW_MANIFEST).and_then(|()| switch_log());
                c_api::set_db_options(&db, &SAME_MANIFEST).and(switched)
            }
            Rewrite::Table { name, family, level } => {
                let compacted = db
                    .cf_handle(family)
                    .map_or(Ok(()), |family| c_api::compact_file(&db, family, name, *level));
                if let Err(StorageError::Io(message)) = &compacted
                    && is_damage(message)
                {
                    self.findings.note(message);
                }
                compacted
            }
        }
    }
}
