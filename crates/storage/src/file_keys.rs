//! Which key each of the engine's files is encrypted with.

use crate::error::{StorageError, StorageResult};
use encryption::{HEADER_BYTES, KeyId, Keyring};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

/// The files that hold no data, and are never encrypted. `LOG` is RocksDB's own log, which older directories have.
const WITHOUT_DATA: [&str; 8] =
    ["BALLAST", "CURRENT", "FORMAT", "IDENTITY", "LOCK", "LOG", "OPTIONS", "SYNCED"];

pub struct FileKey {
    pub name: String,
    pub key: KeyId,
    pub bytes: u64,
}

/// The files with data in the engine's directory. A deleted file that is not listed cannot return after a power failure.
///
/// # Errors
/// A file cannot be read.
pub fn file_keys(dir: &Path) -> StorageResult<Vec<FileKey>> {
    let files = list(dir).and_then(Iterator::collect);
    let synced = files.and_then(|files| File::open(dir)?.sync_all().map(|()| files));
    synced.map_err(|error| StorageError::Io(format!("{}: {error}", dir.display())))
}

/// As [`file_keys`], without those that cannot be read. The engine reports these as damage when it opens them.
pub fn readable_file_keys(dir: &Path) -> Vec<FileKey> {
    list(dir).into_iter().flatten().flatten().collect()
}

/// One of `files` that `keyring` cannot decrypt.
pub fn first_undecryptable<'f>(files: &'f [FileKey], keyring: &Keyring) -> Option<&'f FileKey> {
    files.iter().find(|file| file.key != KeyId::Plain && !keyring.contains(file.key))
}

fn list(dir: &Path) -> io::Result<impl Iterator<Item = io::Result<FileKey>>> {
    Ok(fs::read_dir(dir)?.filter_map(|entry| match entry.and_then(|entry| inspect(&entry)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        inspected => inspected.transpose(),
    }))
}

fn inspect(entry: &fs::DirEntry) -> io::Result<Option<FileKey>> {
    let name = entry.file_name().to_string_lossy().into_owned();
    let metadata = fs::metadata(entry.path())?;
    if !metadata.is_file()
        || name.ends_with(".dbtmp")
        || WITHOUT_DATA.iter().any(|own| name.starts_with(own))
    {
        return Ok(None);
    }
    let mut start = Vec::with_capacity(HEADER_BYTES);
    File::open(entry.path())?.take(HEADER_BYTES as u64).read_to_end(&mut start)?;
    Ok(Some(FileKey { name, key: KeyId::of_file(&start), bytes: metadata.len() }))
}
