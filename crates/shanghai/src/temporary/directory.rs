//! The files of a temporary cluster. The supervisor holds a lock on their directory, so one without a lock was left by a killed run.

use anyhow::{Context, Result};
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

const PREFIX: &str = "shanghai-temporary-";
/// Random letters and digits after the prefix. Other names are not of our making.
const SUFFIX_LENGTH: usize = 12;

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
        builder.prefix(PREFIX).rand_bytes(SUFFIX_LENGTH);
        builder.permissions(fs::Permissions::from_mode(0o700));
        loop {
            let path = builder.tempdir_in(parent).context("a temporary directory")?.keep();
            // Until it is locked, another run's sweep may remove it.
            let lock = match open(&path) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
                opened => opened?,
            };
            lock.lock().with_context(|| format!("locking {}", path.display()))?;
            if path.exists() {
                let (parent, owner) = (parent.to_owned(), lock.metadata()?.uid());
                let sweep = std::thread::spawn(move || sweep(&parent, owner));
                return Ok(Self { path, _lock: lock, sweep: Some(sweep) });
            }
        }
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
        let name = entry.file_name();
        let suffix = name.as_encoded_bytes().strip_prefix(PREFIX.as_bytes()).unwrap_or_default();
        if suffix.len() == SUFFIX_LENGTH
            && suffix.iter().all(u8::is_ascii_alphanumeric)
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
        let [killed, link, notes] = ["abcdefghijkl", "ABCDEFGHIJKL", "notes"]
            .map(|suffix| parent.path().join(format!("{PREFIX}{suffix}")));
        fs::create_dir_all(killed.join("node1")).unwrap();
        fs::create_dir(&notes).unwrap();
        std::os::unix::fs::symlink(&notes, &link).unwrap();

        drop(Directory::create(parent.path()).unwrap());

        let mut left: Vec<PathBuf> =
            fs::read_dir(&parent).unwrap().map(|entry| entry.unwrap().path()).collect();
        let mut expected = vec![running.path().to_owned(), link, notes];
        left.sort();
        expected.sort();
        assert_eq!(left, expected);
    }
}
