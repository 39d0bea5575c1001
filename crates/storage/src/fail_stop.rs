//! Ends the process when the disk fails a write, a sync or a rename.
//!
//! After such a failure the state of the file is unknown, and a second try proves nothing: the kernel may have dropped the
//! pages, and RocksDB has dropped its buffer. Anything appended to the write-ahead log afterwards would lie behind a hole, where
//! recovery does not find it. So the failure never becomes a value that a caller could ignore. The next start recovers from
//! what is on the disk.

use crate::disk_gate::DiskGate;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

/// `EX_IOERR` of `sysexits.h`.
const EXIT_STATUS: i32 = 74;

/// Logs that `what` could not be written, and ends the process.
pub fn fail_stop(what: impl Display, error: impl Display) -> ! {
    tracing::error!(%error, "failed to write {what}: exiting; check the disk");
    #[allow(unsafe_code)]
    // SAFETY: it has no preconditions. `exit` would run RocksDB's static destructors, which wait for its background
    // threads, and the caller may be one of those.
    unsafe {
        libc::_exit(EXIT_STATUS)
    }
}

/// For the result of every write, sync and rename in the engine's directory.
pub(crate) trait OrStop<T> {
    /// The value; an error ends the process.
    fn or_stop(self, what: impl Display) -> T;
}

impl<T, E: Display> OrStop<T> for Result<T, E> {
    fn or_stop(self, what: impl Display) -> T {
        self.unwrap_or_else(|error| fail_stop(what, error))
    }
}

/// Durably gives the file `name` in `dir` this content. A crash leaves either the old file or the whole new one.
/// It waits while the disk is full. Any other failure ends the process.
pub fn replace_file(dir: &Path, name: &str, content: &[u8]) {
    let (path, partial) = (dir.join(name), dir.join(format!("{name}.partial")));
    let write = || {
        let mut file = File::create(&partial)?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&partial, &path)
    };
    DiskGate::new(dir).persist(write).or_stop(path.display());
    sync_directory(dir);
}

/// Makes the names in `dir` durable. A failure ends the process.
pub fn sync_directory(dir: &Path) {
    File::open(dir).and_then(|dir| dir.sync_all()).or_stop(dir.display());
}
