//! The temporary files of statements. All of them are made here, also those of DataFusion's operators.
//!
//! With encryption, each file has a random key that exists only in memory.

use crate::memory::size_text;
use crate::resources::task::with_account;
use crate::resources::{Account, OverShare, Space};
use encryption::Keystream;
use parking_lot::Mutex;
use sql_error::{SqlError, sqlstate};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use tempfile::{NamedTempFile, TempDir};

/// Larger writes are encrypted in parts, which bounds the copy.
const ENCRYPTED_BYTES_MAX: usize = 256 << 10;
/// The limit of all files together in a process without a [`SpillSpace`].
const BYTES_MAX_DEFAULT: u64 = 100 << 30;

static SPACE: OnceLock<SpillSpace> = OnceLock::new();
static DISK: LazyLock<Disk> = LazyLock::new(Disk::open);

/// Where sorts and aggregates write what does not fit in memory.
#[derive(Clone, Debug)]
pub struct SpillSpace {
    /// Exists, and is used for nothing else.
    pub directory: PathBuf,
    /// Of all spill files together; a statement that needs more ends with 53100.
    pub bytes_max: u64,
    /// `None`: the files cannot endanger the store.
    pub guard: Option<Arc<dyn DiskGuard>>,
    pub is_encrypted: bool,
}

/// Keeps the files that SQL writes out of the room that the store needs.
pub trait DiskGuard: std::fmt::Debug + Send + Sync {
    /// Whether a file in `directory` may take `bytes` more now.
    fn has_room(&self, directory: &Path, purpose: FilePurpose, bytes: u64) -> bool;
}

/// Why SQL writes a file.
#[derive(Clone, Copy, Debug)]
pub enum FilePurpose {
    /// The statement fails without it.
    Spill,
    /// The statement is only slower without it.
    OptionalSpill,
    Backup,
}

/// Only the first call counts, and only before any statement. Without it, files go to the system's temporary directory.
pub fn spill_to(space: &SpillSpace) {
    SPACE.get_or_init(|| space.clone());
}

/// Whether a statement that could do without may spill `bytes` more. It leaves half of the limit to those that cannot.
pub fn may_spill_by_choice(bytes: u64) -> bool {
    let half = DISK.bytes_max / 2;
    let room = with_account(|account| account.room(Space::Spill, half as usize)).flatten();
    DISK.used_bytes.load(Ordering::Relaxed) + bytes <= half
        && room.is_none_or(|room| bytes <= room as u64)
        && has_room(FilePurpose::OptionalSpill, bytes)
}

fn has_room(purpose: FilePurpose, bytes: u64) -> bool {
    let Some(SpillSpace { directory, guard: Some(guard), .. }) = SPACE.get() else { return true };
    guard.has_room(directory, purpose, bytes)
}

/// False if the spill directory cannot be used.
pub fn is_available() -> bool {
    DISK.is_available
}

/// The name, the size and the last change of each temporary file. Times are microseconds since 1970.
pub fn files() -> Vec<(String, i64, i64)> {
    let folder = DISK.folder.lock().as_ref().map(|own| own.path().to_owned());
    let entries = folder.and_then(|own| std::fs::read_dir(own).ok()).into_iter().flatten();
    let described = entries.filter_map(|entry| {
        let (entry, epoch) = (entry.ok()?, std::time::UNIX_EPOCH);
        let metadata = entry.metadata().ok()?;
        let changed = metadata.modified().ok()?.duration_since(epoch).ok()?.as_micros() as i64;
        Some((entry.file_name().to_string_lossy().into_owned(), metadata.len() as i64, changed))
    });
    described.collect()
}

/// The error of a statement that could not use a spill file. A failed write has the kind `Other`.
pub fn spill_failed(error: &io::Error) -> SqlError {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::Other => {
            SqlError::new(sqlstate::DISK_FULL, "no room for the query's temporary files")
        }
        _ => SqlError::new(sqlstate::IO_ERROR, "could not access a temporary file"),
    }
    .with_detail(error.to_string())
}

/// A spill file that can be read at any offset while it grows. It is deleted when it is dropped.
pub struct SeekableSpill {
    file: NamedTempFile,
    bytes: AtomicU64,
    keystream: Option<Keystream>,
    /// That of the statement that has created it.
    account: Option<Arc<Account>>,
}

/// Why a spill file could not be created.
#[derive(Debug)]
pub enum CreateError {
    /// The spill directory cannot be used. The text says what needed the file.
    Unavailable(String),
    Io(io::Error),
}

impl SeekableSpill {
    pub fn create(purpose: &str) -> Result<Self, CreateError> {
        if !is_available() {
            let text = format!("Memory Exhausted while {purpose} (DiskManager is disabled)");
            return Err(CreateError::Unavailable(text));
        }
        let is_encrypted = SPACE.get().is_some_and(|space| space.is_encrypted);
        Ok(Self {
            file: DISK.create_file().map_err(CreateError::Io)?,
            bytes: AtomicU64::new(0),
            keystream: is_encrypted.then(Keystream::ephemeral),
            account: with_account(Arc::clone),
        })
    }

    /// How many bytes have been written.
    pub fn size(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.as_file().read_exact_at(bytes, offset)?;
        self.decrypt(bytes, offset);
        Ok(())
    }

    /// For a reader that must not block. It passes what it reads to [`decrypt`](Self::decrypt).
    pub fn path(&self) -> &Path {
        self.file.path()
    }

    /// Turns the bytes that are stored at `offset` into those that were written.
    pub fn decrypt(&self, bytes: &mut [u8], offset: u64) {
        if let Some(keystream) = &self.keystream {
            keystream.apply(offset, bytes);
        }
    }

    fn append(&self, stored: &[u8]) -> io::Result<usize> {
        let bytes = stored.len() as u64;
        if let Some(account) = &self.account {
            let charged = account.try_grow(Space::Spill, stored.len(), DISK.bytes_max as usize);
            charged.map_err(over_share)?;
        }
        DISK.reserve(bytes).inspect_err(|_| self.refund(bytes))?;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.file.as_file().write_all(stored).map_err(write_failed)?;
        Ok(stored.len())
    }

    fn refund(&self, bytes: u64) {
        self.account.iter().for_each(|account| account.shrink(Space::Spill, bytes as usize));
    }
}

/// Appends. Only one writer may be at work at a time, and none after a failed write.
impl Write for &SeekableSpill {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(keystream) = &self.keystream else { return self.append(bytes) };
        let mut part = bytes[..bytes.len().min(ENCRYPTED_BYTES_MAX)].to_vec();
        keystream.apply(self.size(), &mut part);
        self.append(&part)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for SeekableSpill {
    fn drop(&mut self) {
        DISK.used_bytes.fetch_sub(self.size(), Ordering::Relaxed);
        self.refund(self.size());
    }
}

impl From<CreateError> for io::Error {
    fn from(error: CreateError) -> Self {
        match error {
            CreateError::Unavailable(text) => Self::other(format!("Resources exhausted: {text}")),
            CreateError::Io(error) => write_failed(error),
        }
    }
}

fn over_share(OverShare { limit, percent, used }: OverShare) -> io::Error {
    let [used, all] = [used, DISK.bytes_max as usize].map(size_text);
    io::Error::other(format!(
        "{used} of the {limit} are in use on this node. That share is {percent}% of the space for temporary files ({all})."
    ))
}

fn write_failed(error: io::Error) -> io::Error {
    io::Error::other(format!("IO error: {error}"))
}

/// The folder of this process's files, and their common limit.
struct Disk {
    /// Without a [`SpillSpace`], the first file creates it.
    folder: Mutex<Option<TempDir>>,
    is_available: bool,
    used_bytes: AtomicU64,
    bytes_max: u64,
}

impl Disk {
    fn open() -> Self {
        let space = SPACE.get();
        let create = |space: &SpillSpace| {
            if !space.directory.exists() {
                std::fs::create_dir(&space.directory)?;
            }
            TempDir::with_prefix_in("statements-", &space.directory)
        };
        let folder = space.map(create).transpose().inspect_err(|error| {
            tracing::warn!(
                target: "sql::exec::spill",
                %error, "cannot use the spill directory; large queries will fail"
            );
        });
        Self {
            is_available: folder.is_ok(),
            folder: Mutex::new(folder.unwrap_or_default()),
            used_bytes: AtomicU64::new(0),
            bytes_max: space.map_or(BYTES_MAX_DEFAULT, |space| space.bytes_max),
        }
    }

    fn create_file(&self) -> io::Result<NamedTempFile> {
        match &mut *self.folder.lock() {
            Some(folder) => NamedTempFile::new_in(folder),
            empty => NamedTempFile::new_in(empty.insert(TempDir::new()?)),
        }
    }

    fn reserve(&self, bytes: u64) -> io::Result<()> {
        if !has_room(FilePurpose::Spill, bytes) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let grow = |used: u64| used.checked_add(bytes).filter(|sum| *sum <= self.bytes_max);
        match self.used_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, grow) {
            Ok(_) => Ok(()),
            Err(_) => Err(io::Error::other(format!(
                "The used disk space during the spilling process has exceeded the allowable limit of {}. \
                 Please try increasing the config: `datafusion.runtime.max_temp_directory_size`.",
                size_text(self.bytes_max as usize)
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encrypted_file_is_read_back_at_any_offset_and_deleted() {
        let mut spill = SeekableSpill::create("testing").unwrap();
        spill.keystream = Some(Keystream::ephemeral());
        let plain = Vec::from_iter((0..=250).cycle().take(2 * ENCRYPTED_BYTES_MAX));
        for part in [&plain[..7], &plain[7..]] {
            (&spill).write_all(part).unwrap();
        }
        let mut read = vec![0; plain.len() - 3];
        spill.read_exact_at(&mut read, 3).unwrap();
        let path = spill.path().to_owned();
        assert!(read == plain[3..] && std::fs::read(&path).unwrap() != plain);
        drop(spill);
        assert!(!path.exists());
    }
}
