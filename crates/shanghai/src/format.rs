//! The data directory's format number: decimal digits and a newline in `engine/FORMAT`.
//!
//! ```text
//! check ▶ open the engine, which locks the directory ▶ record ▶ write records of this format
//! ```
//!
//! The number is a plain file so that it can be read without opening RocksDB, whose recovery writes.
//! A directory without the file is new or has format 1. An upgrade changes only the number: records
//! carry their own versions, and old ones stay readable.
//!
//! The number is also this node's record of the cluster version. It stays at the previous release's until
//! the cluster version rises, so that the previous release can still open the directory.

use anyhow::{Context, Result, bail};
use core_domain::ClusterVersion;
use core_domain::version::PREVIOUS;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, Mutex};

const FILE: &str = "FORMAT";
/// More than any format number takes.
const FILE_BYTES_MAX: u64 = 64;

/// Returns the recorded format, if there is one. Changes nothing on disk.
///
/// # Errors
/// The format is newer than this release's, or the file is unreadable.
pub fn check(engine_dir: &Path, binary: u32) -> Result<Option<u32>> {
    let path = engine_dir.join(FILE);
    let mut bytes = Vec::new();
    match File::open(&path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.with_context(|| format!("reading {}", path.display()))?,
    };
    match String::from_utf8_lossy(&bytes).trim().parse() {
        Ok(0) | Err(_) => {
            bail!("{} does not hold a format number. Nothing was changed", path.display())
        }
        Ok(found) if found <= binary => Ok(Some(found)),
        Ok(found) => bail!(
            "it has format {found}, and this release reads formats 1 to {binary}. Nothing was \
             changed: start it with the release that wrote it, or a later one"
        ),
    }
}

/// The cluster version that the directory has, at least the oldest that this release works in. The caller holds
/// the directory's lock.
///
/// # Errors
/// Those of [`check`]. A failed write ends the process.
pub fn open(engine_dir: &Path, binary: u32) -> Result<ClusterVersion> {
    let active = record(engine_dir, binary, PREVIOUS)?;
    let engine_dir = Mutex::new(engine_dir.to_owned());
    let recorder = move |version: u32| {
        // Several streams may bring the new version at once.
        let engine_dir = engine_dir.lock().map_err(|error| error.to_string())?;
        record(&engine_dir, binary, version).map(drop).map_err(|error| format!("{error:#}"))
    };
    Ok(ClusterVersion::recorded(binary, active, Arc::new(recorder)))
}

/// Durably records `format`, unless the directory has a later one. Returns what it has then.
fn record(engine_dir: &Path, binary: u32, format: u32) -> Result<u32> {
    // Another release may have had the directory between the first check and the lock.
    let found = check(engine_dir, binary)?.unwrap_or(0);
    if found < format {
        storage::replace_file(engine_dir, FILE, format!("{format}\n").as_bytes());
        tracing::info!("the data directory now has format {format}");
    } else {
        // The last process may have died between the rename and this sync.
        storage::sync_directory(engine_dir);
    }
    Ok(found.max(format))
}
