//! The files of a temporary cluster. The supervisor holds a lock on their directory, so one without a lock was left by a killed run.

use anyhow::{Context, Result};
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

const PREFIX: &str = "shanghai-temporary-";
/// Written once the lock is held. A directory without it is never swept.
const MARKER: &str = "delete-when-unlocked";

/// Deleted when it is dropped.
pub(super) struct Directory {
    path: PathBuf,
    _lock: File,
    sweep: Option<JoinHandle<()>>,
}

impl Directory {
    /// Also removes, in the background, the directories that this user's killed runs have left in `parent`.
    pub fn create(parent: &Path) -> Result<Self> {
        let mut builder = tempfile::Builder::new();
        builder.prefix(PREFIX).permissions(fs::Permissions::from_mode(0o700));
        let directory = builder.tempdir_in(parent).context("a temporary directory")?;
        let lock = open(directory.path())?;
        lock.lock().with_context(|| format!("locking {}", directory.path().display()))?;
        File::create(directory.path().join(MARKER))?;
        let (parent, owner) = (parent.to_owned(), lock.metadata()?.uid());
        let sweep = std::thread::spawn(move || sweep(&parent, owner));
        Ok(Self { path: directory.keep(), _lock: lock, sweep: Some(sweep) })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // What stays is left to the next run.
        let _ = fs::remove_dir_all(&self.path);
        let _ = self.sweep.take().map(JoinHandle::join);
    }
}

fn open(directory: &Path) -> std::io::Result<File> {
    File::options().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(directory)
}

fn sweep(parent: &Path, owner: u32) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes())
            && entry.path().join(MARKER).exists()
            && let Ok(lock) = open(&entry.path())
            && lock.metadata().is_ok_and(|metadata| metadata.uid() == owner)
            && lock.try_lock().is_ok()
        {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_removes_only_the_directories_of_killed_runs() {
        let parent = tempfile::tempdir().unwrap();
        let running = Directory::create(parent.path()).unwrap();
        let [killed, link, notes] = ["killed", "link", "notes"]
            .map(|suffix| parent.path().join(format!("{PREFIX}{suffix}")));
        fs::create_dir_all(killed.join("node1")).unwrap();
        File::create(killed.join(MARKER)).unwrap();
        fs::create_dir(&notes).unwrap();
        std::os::unix::fs::symlink(running.path(), &link).unwrap();

        drop(Directory::create(parent.path()).unwrap());

        let mut left: Vec<PathBuf> =
            fs::read_dir(&parent).unwrap().map(|entry| entry.unwrap().path()).collect();
        let mut expected = vec![running.path().to_owned(), link, notes];
        left.sort();
        expected.sort();
        assert_eq!(left, expected);
    }
}
