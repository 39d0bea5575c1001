//! The directory `spill` in the data directory, where sorts and aggregates write what does not fit in memory.

use anyhow::{Context, Result};
use sql::SpillSpace;
use std::path::Path;

/// Spill files take at most this much, and at most a quarter of the room that the disk has at the start.
const BYTES_MAX: u64 = 32 << 30;

/// Removes what an earlier run has left. The caller holds the engine's lock, so no other node uses the directory.
///
/// # Errors
/// The directory cannot be emptied or created.
pub fn prepare(data_dir: &Path) -> Result<SpillSpace> {
    let directory = data_dir.join("spill");
    let context = || format!("spill directory {}", directory.display());
    if directory.exists() {
        std::fs::remove_dir_all(&directory).with_context(context)?;
    }
    std::fs::create_dir(&directory).with_context(context)?;
    let available = storage::space_of(&directory).map_or(u64::MAX, |space| space.available);
    Ok(SpillSpace { directory, bytes_max: BYTES_MAX.min(available / 4) })
}
