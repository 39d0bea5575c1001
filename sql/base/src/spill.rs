//! The temporary files of statements. All of them are made here, also those of DataFusion's operators.
//!
//! With encryption, each file has a random key that exists only in memory.

use bytes::Bytes;
use datafusion_common::Result;
use datafusion_execution::disk_manager::{DiskManager, DiskManagerMode};
use datafusion_execution::{SpillFile, SpillWriter, TempFileFactory};
use encryption::Keystream;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, OnceLock};

/// Larger writes are encrypted in parts, which bounds the copy.
const ENCRYPTED_BYTES_MAX: usize = 256 << 10;

static SPACE: OnceLock<SpillSpace> = OnceLock::new();

/// Creates and deletes the files, and enforces their common limit.
static DISK: LazyLock<Arc<DiskManager>> = LazyLock::new(|| {
    let mut disk = DiskManager::builder();
    if let Some(SpillSpace { directory, bytes_max, .. }) = SPACE.get() {
        disk.set_mode(DiskManagerMode::Directories(vec![directory.clone()]));
        disk.set_max_temp_directory_size(*bytes_max);
    }
    let disk = disk.build().or_else(|error| {
        tracing::warn!(
            target: "sql::exec::spill",
            %error, "cannot use the spill directory; large queries will fail"
        );
        DiskManager::builder().with_mode(DiskManagerMode::Disabled).build()
    });
    Arc::new(disk.expect("a disabled manager needs no disk"))
});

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
    DISK.used_disk_space() + bytes <= DISK.max_temp_directory_size() / 2
        && has_room(FilePurpose::OptionalSpill, bytes)
}

fn has_room(purpose: FilePurpose, bytes: u64) -> bool {
    let Some(SpillSpace { directory, guard: Some(guard), .. }) = SPACE.get() else { return true };
    guard.has_room(directory, purpose, bytes)
}

/// How DataFusion's operators get their files.
pub fn disk_mode() -> DiskManagerMode {
    if DISK.tmp_files_enabled() {
        DiskManagerMode::Custom(Arc::new(Factory))
    } else {
        DiskManagerMode::Disabled
    }
}

/// A spill file that can be read at any offset while it grows. It is deleted when it is dropped.
pub struct SeekableSpill {
    spill: Spill,
    reader: File,
}

impl SeekableSpill {
    pub fn create(purpose: &str) -> Result<Self> {
        let spill = Spill::create(purpose)?;
        let reader =
            File::open(spill.file.path().ok_or(io::Error::from(io::ErrorKind::Unsupported))?)?;
        Ok(Self { spill, reader })
    }

    /// Appends. Only one writer may be in use at a time, and none after a failed write.
    pub fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        self.spill.open_writer()
    }

    pub fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.reader.read_exact_at(bytes, offset)?;
        if let Some(keystream) = &self.spill.keystream {
            keystream.apply(offset, bytes);
        }
        Ok(())
    }
}

struct Factory;

impl TempFileFactory for Factory {
    fn create_temp_file(&self, purpose: &str) -> Result<Arc<dyn SpillFile>> {
        Ok(Arc::new(Spill::create(purpose)?))
    }
}

struct Spill {
    file: Arc<dyn SpillFile>,
    keystream: Option<Arc<Keystream>>,
}

impl Spill {
    fn create(purpose: &str) -> Result<Self> {
        let is_encrypted = SPACE.get().is_some_and(|space| space.is_encrypted);
        Ok(Self {
            file: DISK.create_tmp_file(purpose)?,
            keystream: is_encrypted.then(|| Arc::new(Keystream::ephemeral())),
        })
    }
}

impl SpillFile for Spill {
    fn size(&self) -> Option<u64> {
        self.file.size()
    }

    fn read_stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let (stored, mut offset) = (self.file.read_stream()?, 0);
        let Some(keystream) = self.keystream.clone() else { return Ok(stored) };
        let decrypt = move |chunk: Bytes| {
            let mut chunk = Vec::from(chunk);
            keystream.apply(offset, &mut chunk);
            offset += chunk.len() as u64;
            Bytes::from(chunk)
        };
        Ok(stored.map_ok(decrypt).boxed())
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        let file: Box<dyn SpillWriter> = Box::new(GuardedWriter(self.file.open_writer()?));
        let Some(keystream) = self.keystream.clone() else { return Ok(file) };
        let offset = self.size().ok_or(io::Error::from(io::ErrorKind::Unsupported))?;
        Ok(Box::new(EncryptingWriter { file, keystream, offset }))
    }
}

struct GuardedWriter(Box<dyn SpillWriter>);

impl Write for GuardedWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !has_room(FilePurpose::Spill, bytes.len() as u64) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl SpillWriter for GuardedWriter {
    fn finish(&mut self) -> Result<()> {
        self.0.finish()
    }
}

struct EncryptingWriter {
    file: Box<dyn SpillWriter>,
    keystream: Arc<Keystream>,
    offset: u64,
}

impl Write for EncryptingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut part = bytes[..bytes.len().min(ENCRYPTED_BYTES_MAX)].to_vec();
        self.keystream.apply(self.offset, &mut part);
        self.file.write_all(&part)?;
        self.offset += part.len() as u64;
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl SpillWriter for EncryptingWriter {
    fn finish(&mut self) -> Result<()> {
        self.file.finish()
    }
}
