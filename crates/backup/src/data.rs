//! Data files: Zstandard frames, each with one packed list of versions (`core_domain::history`).

use crate::chain::{Link, Part};
use crate::destination::Destination;
use crate::error::{BackupError, Result};
use crate::manifest::DataFile;
use bytes::Bytes;
use core_domain::blocking::spawn_blocking;
use core_domain::history::{ExportedVersion, Versions};
use core_domain::{Key, Timestamp, Value};
use zstd::zstd_safe;

/// A file ends with the page that takes it past one of these sizes. Writers and readers hold whole files in memory.
const FILE_BYTES: usize = 8 << 20;
const FILE_RAW_BYTES: u64 = 64 << 20;
/// Far above a page with the largest row.
const FRAME_RAW_BYTES_MAX: u64 = 128 << 20;
const COMPRESSION_LEVEL: i32 = 1;

/// Writes the data files of one backup.
pub struct DataWriter {
    destination: Destination,
    link: Link,
    written: Vec<DataFile>,
    current: DataFile,
    content: Vec<u8>,
}

impl DataWriter {
    pub fn new(destination: Destination, link: Link) -> Self {
        Self {
            destination,
            link,
            written: Vec::new(),
            current: DataFile::default(),
            content: Vec::new(),
        }
    }

    /// Pages must come in key order.
    ///
    /// # Errors
    /// Of the destination.
    pub async fn add(&mut self, page: Bytes) -> Result<()> {
        let Some(Ok(first)) = Versions(page.clone()).next() else { return Ok(()) };
        if self.content.is_empty() {
            self.current.first_key = first.key.as_slice().to_vec();
        }
        self.current.raw_bytes += page.len() as u64;
        let compressing = spawn_blocking(move || {
            let frame = zstd::bulk::compress(&page, COMPRESSION_LEVEL)?;
            let last = Versions(page).last().unwrap_or(Ok(first)).map_err(std::io::Error::other)?;
            Ok((frame, last))
        });
        let compressed: std::io::Result<(Vec<u8>, ExportedVersion)> =
            compressing.await.unwrap_or_else(|error| Err(error.into()));
        let name = self.link.data_name(self.written.len());
        let (frame, last) =
            compressed.map_err(|error| self.destination.damaged(&name, error.to_string()))?;
        (self.current.last_key, self.current.last_commit) =
            (last.key.as_slice().to_vec(), last.commit);
        self.content.extend(frame);
        if self.content.len() >= FILE_BYTES || self.current.raw_bytes >= FILE_RAW_BYTES {
            self.end_file().await?;
        }
        Ok(())
    }

    /// The next page begins a new file.
    ///
    /// # Errors
    /// Of the destination.
    pub async fn end_file(&mut self) -> Result<()> {
        if self.content.is_empty() {
            return Ok(());
        }
        let (content, file) =
            (std::mem::take(&mut self.content), std::mem::take(&mut self.current));
        let name = self.link.data_name(self.written.len());
        let content = self.destination.seal(&name, content);
        let file =
            DataFile { bytes: content.len() as u64, crc32: crc32fast::hash(&content), ..file };
        self.destination.put(&name, content).await?;
        self.written.push(file);
        Ok(())
    }

    /// Compressed, so far.
    pub fn bytes(&self) -> u64 {
        self.written.iter().map(|file| file.bytes).sum::<u64>() + self.content.len() as u64
    }

    /// # Errors
    /// Of the destination.
    pub async fn finish(mut self) -> Result<Vec<DataFile>> {
        self.end_file().await?;
        Ok(self.written)
    }
}

/// What one file says about a moment: page by page, the newest version of each key up to then. `None` is a deletion.
pub struct Rows {
    url: String,
    frames: Bytes,
    at: Timestamp,
    /// The last key whose version has been returned.
    decided: Option<Key>,
}

impl Rows {
    /// Loads the file and checks its size and checksum.
    ///
    /// # Errors
    /// `Missing`, `Damaged`, or of the destination.
    pub async fn read(destination: &Destination, part: &Part, at: Timestamp) -> Result<Self> {
        let name = part.link.data_name(part.number);
        let frames = load(destination, &name, part.file.bytes, part.file.crc32).await?;
        let decided = part.follows.clone().filter(|(_, commit)| *commit <= at).map(|(key, _)| key);
        Ok(Self { url: destination.url_of(&name), frames, at, decided })
    }

    fn next_page(&mut self) -> Option<Vec<(Key, Option<Value>)>> {
        let length = zstd_safe::find_frame_compressed_size(&self.frames).ok()?;
        let frame = self.frames.split_to(length);
        let raw_bytes = zstd_safe::get_frame_content_size(&frame)
            .ok()?
            .filter(|bytes| *bytes <= FRAME_RAW_BYTES_MAX)?;
        let page = zstd::bulk::decompress(&frame, raw_bytes as usize).ok()?;
        let mut rows: Vec<(Key, Option<Value>)> = Vec::new();
        for version in Versions(page.into()) {
            let ExportedVersion { key, commit, value } = version.ok()?;
            if commit <= self.at
                && rows.last().map(|(key, _)| key).or(self.decided.as_ref()) != Some(&key)
            {
                rows.push((key, value));
            }
        }
        if let Some((key, _)) = rows.last() {
            self.decided = Some(key.clone());
        }
        Some(rows)
    }
}

impl Iterator for Rows {
    type Item = Result<Vec<(Key, Option<Value>)>>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.frames.is_empty() {
            return None;
        }
        Some(self.next_page().ok_or_else(|| {
            self.frames.clear();
            BackupError::Damaged {
                file: self.url.clone(),
                reason: "its content cannot be decoded".to_owned(),
            }
        }))
    }
}

/// The content of a data file, if it has this size and checksum.
pub(crate) async fn load(
    destination: &Destination,
    name: &str,
    bytes: u64,
    crc32: u32,
) -> Result<Bytes> {
    let frames = destination.get(name).await?;
    check_size(destination, name, frames.len() as u64, bytes)?;
    if crc32fast::hash(&frames) != crc32 {
        return Err(destination.damaged(name, "its checksum is wrong"));
    }
    destination.unseal(name, frames)
}

pub(crate) fn check_size(
    destination: &Destination,
    name: &str,
    found: u64,
    expected: u64,
) -> Result<()> {
    if found == expected {
        return Ok(());
    }
    Err(destination.damaged(name, format!("it has {found} bytes instead of {expected}")))
}
