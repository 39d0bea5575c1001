//! The directory `spill` in the data directory, where sorts and aggregates write what does not fit in memory.

use sql::{DiskGuard, FilePurpose, SpillSpace};
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};
use storage::{Claim, DiskGate};

/// Spill files take at most this much, and at most a quarter of the disk.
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
    let total = storage::space_of(&directory).map_or(0, |space| space.total);
    let guard = Arc::new(Reserve(DiskGate::new(&data_dir.join(crate::data_dir::ENGINE))));
    SpillSpace { directory, bytes_max: BYTES_MAX.min(total / 4), guard: Some(guard), is_encrypted }
}

#[derive(Debug)]
struct Reserve(DiskGate);

impl DiskGuard for Reserve {
    fn has_room(&self, directory: &Path, purpose: FilePurpose, bytes: u64) -> bool {
        let space = || storage::space_of(directory);
        match purpose {
            FilePurpose::Spill => self.0.has_room_in(directory, Claim::Spill, bytes),
            FilePurpose::OptionalSpill => space().is_none_or(|space| {
                !space.is_nearly_full(bytes + SPARED_BYTES.min(space.total / 4))
            }),
            FilePurpose::Backup => self.0.has_room_in(directory, Claim::Rows, bytes),
        }
    }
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
