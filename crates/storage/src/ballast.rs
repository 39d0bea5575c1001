//! A file that takes room so that it can be given back.
//!
//! Free space is open to every program on the machine. The ballast is the part of the reserve that only the store can use.

use parking_lot::Mutex;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

const FILE: &str = "BALLAST";

#[derive(Debug)]
pub(crate) struct Ballast {
    path: PathBuf,
    resizing: Mutex<()>,
}

impl Ballast {
    pub fn new(dir: &Path) -> Self {
        Self { path: dir.join(FILE), resizing: Mutex::default() }
    }

    pub fn bytes(&self) -> u64 {
        fs::metadata(&self.path).map_or(0, |file| file.len())
    }

    /// Gives back up to `bytes`. Returns whether it has given back anything.
    pub fn shrink(&self, bytes: u64) -> bool {
        let _alone = self.resizing.lock();
        let before = self.bytes();
        let truncate = |file: File| file.set_len(before.saturating_sub(bytes));
        before > 0 && File::options().write(true).open(&self.path).and_then(truncate).is_ok()
    }

    /// Takes `bytes` more, or nothing.
    pub fn grow(&self, bytes: u64) -> io::Result<()> {
        let _alone = self.resizing.lock();
        let file = File::options().write(true).create(true).truncate(false).open(&self.path)?;
        let before = file.metadata()?.len();
        let offset = libc::off_t::try_from(before).map_err(io::Error::other)?;
        let bytes = libc::off_t::try_from(bytes).map_err(io::Error::other)?;
        #[allow(unsafe_code)]
        // SAFETY: the descriptor is open for as long as `file` lives.
        match unsafe { libc::posix_fallocate(file.as_raw_fd(), offset, bytes) } {
            0 => Ok(()),
            code => file.set_len(before).and(Err(io::Error::from_raw_os_error(code))),
        }
    }
}
