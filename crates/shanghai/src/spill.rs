//! The directory `spill` in the data directory, where sorts and aggregates write what does not fit in memory.

use sql::SpillSpace;
use std::path::Path;
use std::{fs, io};

/// Spill files take at most this much, and at most a quarter of the room that the disk has at the start.
const BYTES_MAX: u64 = 32 << 30;
/// What an index build leaves free for memtables and compactions, at most.
const SPARED_BYTES: u64 = 2 << 30;

/// Removes what an earlier run has left. The caller holds the engine's lock, so no other node uses the directory.
pub fn prepare(data_dir: &Path, is_encrypted: bool) -> SpillSpace {
    let directory = data_dir.join("spill");
    if let Err(error) = empty(&directory) {
        // A node on a full disk must still start.
        tracing::warn!(%error, directory = %directory.display(), "failed to empty the spill directory");
    }
    let available = storage::space_of(&directory).map_or(0, |space| space.available);
    SpillSpace { directory, bytes_max: BYTES_MAX.min(available / 4), has_room, is_encrypted }
}

fn has_room(directory: &Path, bytes: u64) -> bool {
    storage::space_of(directory)
        .is_none_or(|space| !space.is_nearly_full(bytes + SPARED_BYTES.min(space.total / 4)))
}

/// The directory itself stays: it may be a link to another disk, or a mount point.
fn empty(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}
