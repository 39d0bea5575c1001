//! The data directory's format number: decimal digits and a newline in `engine/FORMAT`.
//!
//! ```text
//! check ▶ open the engine, which locks the directory ▶ record ▶ write records of this format
//! ```
//!
//! The number is a plain file so that it can be read without opening RocksDB, whose recovery writes.
//! A directory without the file is new or has format 1. An upgrade changes only the number: records
//! carry their own versions, and old ones stay readable.

use anyhow::{Context, Result, bail};
use core_domain::record::FORMAT;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;

const FILE: &str = "FORMAT";
const PARTIAL_FILE: &str = "FORMAT.partial";
/// More than any format number takes.
const FILE_BYTES_MAX: u64 = 64;

/// Returns the recorded format, if there is one. Changes nothing on disk.
///
/// # Errors
/// The format is newer than this release's, or the file is unreadable.
pub fn check(engine_dir: &Path) -> Result<Option<u32>> {
    let path = engine_dir.join(FILE);
    let mut bytes = Vec::new();
    match File::open(&path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.with_context(|| format!("reading {}", path.display()))?,
    };
    match String::from_utf8_lossy(&bytes).trim().parse() {
        Ok(found @ 1..=FORMAT) => Ok(Some(found)),
        Ok(0) | Err(_) => {
            bail!("{} does not hold a format number. Nothing was changed", path.display())
        }
        Ok(found) => bail!(
            "it has format {found}, and this release reads formats 1 to {FORMAT}. Nothing was \
             changed: start it with the release that wrote it, or a later one"
        ),
    }
}

/// Durably records this release's format. The caller holds the directory's lock.
///
/// # Errors
/// Those of [`check`], and of the disk.
pub fn record(engine_dir: &Path) -> Result<()> {
    // Another release may have had the directory between the first check and the lock.
    if check(engine_dir)? != Some(FORMAT) {
        replace(engine_dir).with_context(|| format!("recording format {FORMAT}"))?;
        tracing::info!("the data directory now has format {FORMAT}");
    }
    // Also if the file was there: the last process may have died between the rename and this sync.
    File::open(engine_dir).and_then(|dir| dir.sync_all()).context("syncing the format file")
}

/// A crash leaves either the old state or the whole new file.
fn replace(engine_dir: &Path) -> io::Result<()> {
    let partial = engine_dir.join(PARTIAL_FILE);
    let mut file = File::create(&partial)?;
    writeln!(file, "{FORMAT}")?;
    file.sync_all()?;
    fs::rename(partial, engine_dir.join(FILE))
}
