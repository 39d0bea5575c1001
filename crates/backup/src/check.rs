//! Checks that a chain still restores, cheaply enough to do so before every increment.
//!
//! ```text
//! every time   one listing: each file is there, with the size that its manifest gives
//! once         each manifest; again when the listing shows that it has changed
//! in turns     checksums: changed files first, then those never read, then those read longest ago
//! ```
//!
//! A [`Checker`] keeps what it has read in memory only. A new one reads every manifest, and starts the checksums over.

use crate::chain::{Chain, Link};
use crate::data;
use crate::destination::{Destination, Stored};
use crate::error::{BackupError, Result};
use crate::manifest::Manifest;
use core_domain::Timestamp;
use futures::future::{BoxFuture, join_all};
use futures::{StreamExt, stream};
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The checksums of a chain that is being extended are all read within this time.
const PERIOD: Duration = Duration::from_secs(24 * 3600);
/// The same for a chain that retention relies on.
const RETENTION_PERIOD: Duration = Duration::from_secs(6 * 3600);
/// A longer pause between two checks does not make the second one read more.
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// An unchanged file is read at most once in this time.
const REREAD_INTERVAL: Duration = Duration::from_secs(3600);
/// Each check may read so much, and more if the period requires it.
const BUDGET_BYTES_MIN: u64 = 32 << 20;
/// What a smaller file counts for, which bounds the number of requests.
const REQUEST_BYTES: u64 = 512 << 10;
const MANIFESTS_AT_ONCE: usize = 16;
const FILES_AT_ONCE: usize = 3;

/// Checks the chains of one destination.
#[derive(Default)]
pub struct Checker {
    chains: HashMap<Timestamp, Seen>,
    /// The chain that retention is reading. It stays with that one, since newer ones may arrive faster than they are read.
    candidate: Option<Timestamp>,
}

/// Slows the reads of a check down.
pub trait Pace: Sync {
    /// Called after each read of `bytes`, which began at `began`.
    fn pause(&self, began: Instant, bytes: usize) -> BoxFuture<'_, ()>;
}

/// Never pauses.
pub struct Unpaced;

impl Pace for Unpaced {
    fn pause(&self, _: Instant, _: usize) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// No fault was found. The checksums of `unread` files are still to be read.
    Sound { unread: usize },
    /// No fault was found in the backups up to `sound_to`.
    Broken { fault: BackupError, sound_to: Option<Timestamp> },
}

/// What is known of one chain, by the names of its files.
#[derive(Default)]
struct Seen {
    /// The size and checksum of each data file of a manifest.
    manifests: HashMap<String, Vec<(u64, u32)>>,
    files: HashMap<String, (Stored, Reading)>,
    /// The end of the last check, so that a slow one does not make the next one read more.
    checked: Option<Instant>,
}

/// In the order in which files are read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reading {
    Changed,
    Never,
    At(Instant),
}

/// A file that is present, with the right size.
struct File {
    name: String,
    link: Link,
    bytes: u64,
    /// `None` for a manifest, which has its own.
    crc32: Option<u32>,
    reading: Reading,
}

/// A file of this backup is missing, damaged or unreadable.
type Fault = (Link, BackupError);

impl Checker {
    /// # Errors
    /// The destination cannot be listed; `Newer`.
    pub async fn check(
        &mut self,
        destination: &Destination,
        chain: &Chain,
        pace: &dyn Pace,
    ) -> Result<Finding> {
        self.check_within(destination, chain, PERIOD, pace).await
    }

    /// Call it for a chain that is no longer extended.
    pub fn forget(&mut self, chain: Timestamp) {
        self.chains.remove(&chain);
    }

    /// Deletes the chains before a sound one that begins by `oldest`, once several calls have read all of that. Returns how many.
    ///
    /// # Errors
    /// Those of [`check`](Self::check), or of the destination.
    pub async fn expire(
        &mut self,
        destination: &Destination,
        oldest: Timestamp,
        pace: &dyn Pace,
    ) -> Result<usize> {
        let mut starts = Chain::starts(destination).await?;
        starts.retain(|start| *start <= oldest);
        let candidate = self.candidate.take();
        if let Some(at) = starts.iter().position(|start| Some(*start) == candidate) {
            starts.truncate(at + 1);
        }
        while let Some(kept) = starts.pop().filter(|_| !starts.is_empty()) {
            let Some(chain) = Chain::list(destination, kept).await? else { continue };
            match self.check_within(destination, &chain, RETENTION_PERIOD, pace).await? {
                Finding::Sound { unread: 0 } => {}
                Finding::Sound { .. } => {
                    self.candidate = Some(kept);
                    return Ok(0);
                }
                Finding::Broken { .. } => continue,
            }
            for start in &starts {
                Chain::remove(destination, *start).await?;
            }
            self.chains.retain(|start, _| *start > kept);
            return Ok(starts.len());
        }
        Ok(0)
    }

    /// Reads so much that all files are read within about `period`.
    async fn check_within(
        &mut self,
        destination: &Destination,
        chain: &Chain,
        period: Duration,
        pace: &dyn Pace,
    ) -> Result<Finding> {
        let seen = self.chains.entry(chain.start).or_default();
        seen.update(destination.inventory(&chain.folder()).await?);
        let checked = match seen.present_files(destination, chain).await {
            Ok(files) => seen.read_some(destination, files, period, pace).await,
            Err(fault) => Err(fault),
        };
        let (link, fault) = match (checked, chain.gap(destination)) {
            (Ok(unread), None) => return Ok(Finding::Sound { unread }),
            (Ok(_), Some(fault)) => return Ok(Finding::Broken { fault, sound_to: chain.end() }),
            (Err(fault), _) => fault,
        };
        match fault {
            BackupError::Newer(_) => return Err(fault),
            // One unreadable file breaks a chain. A server that is away does not.
            BackupError::Access { .. } => drop(destination.folders().await?),
            _ => {}
        }
        let sound = chain.links.iter().take_while(|own| **own != link);
        Ok(Finding::Broken { fault, sound_to: sound.last().map(|own| own.end) })
    }
}

impl Seen {
    fn update(&mut self, listed: Vec<(String, Stored)>) {
        let before = std::mem::take(&mut self.files);
        for (name, stored) in listed {
            let reading = match before.get(&name) {
                Some((old, reading)) if *old == stored => *reading,
                Some(_) => Reading::Changed,
                None => Reading::Never,
            };
            self.files.insert(name, (stored, reading));
        }
        self.manifests.retain(|name, _| matches!(self.files.get(name), Some((_, Reading::At(_)))));
    }

    fn note_read(&mut self, name: &str) {
        if let Some((_, reading)) = self.files.get_mut(name) {
            *reading = Reading::At(Instant::now());
        }
    }

    /// All files of the chain, oldest backup first.
    async fn present_files(
        &mut self,
        destination: &Destination,
        chain: &Chain,
    ) -> std::result::Result<Vec<File>, Fault> {
        let mut unknown = chain.links.clone();
        unknown.retain(|link| !self.manifests.contains_key(&link.manifest_name()));
        let mut reads = stream::iter(unknown)
            .map(|link| Manifest::read(destination, link))
            .buffered(MANIFESTS_AT_ONCE);
        let mut files = Vec::new();
        for &link in &chain.links {
            let name = link.manifest_name();
            if !self.manifests.contains_key(&name)
                && let Some(read) = reads.next().await
            {
                let listed = read.map_err(|error| (link, error))?.files;
                let listed = listed.iter().map(|file| (file.bytes, file.crc32)).collect();
                self.manifests.insert(name.clone(), listed);
                self.note_read(&name);
            }
            let data = self.manifests.get(&name).into_iter().flatten().enumerate();
            let data = data.map(|(number, expected)| (link.data_name(number), Some(*expected)));
            for (name, expected) in data.chain([(name.clone(), None)]) {
                let Some(&(Stored { bytes, .. }, reading)) = self.files.get(&name) else {
                    return Err((link, BackupError::Missing(destination.url_of(&name))));
                };
                if let Some((expected, _)) = expected {
                    data::check_size(destination, &name, bytes, expected)
                        .map_err(|error| (link, error))?;
                }
                let crc32 = expected.map(|(_, crc32)| crc32);
                files.push(File { name, link, bytes, crc32, reading });
            }
        }
        Ok(files)
    }

    /// Reads this check's share of `files`. Returns how many remain that were never read as they are now.
    async fn read_some(
        &mut self,
        destination: &Destination,
        mut files: Vec<File>,
        period: Duration,
        pace: &dyn Pace,
    ) -> std::result::Result<usize, Fault> {
        let now = Instant::now();
        let pause = self.checked.replace(now).map_or(Duration::ZERO, |last| now - last);
        let share = pause.min(PAUSE_MAX).div_duration_f64(period);
        let all: u64 = files.iter().map(File::cost).sum();
        let (budget, mut spent) = (BUDGET_BYTES_MIN.max((all as f64 * share) as u64), 0);
        files.retain(|file| !matches!(file.reading, Reading::At(at) if now - at < REREAD_INTERVAL));
        files.sort_by_key(|file| file.reading);
        let fits = |file: &&File| {
            let had_room = spent < budget;
            spent += file.cost();
            had_room
        };
        let count = files.iter().take_while(fits).count();
        let rest = files.split_off(count);
        // No request stays open during a pause: its timeout would pass for an unreadable file.
        while !files.is_empty() {
            let (began, mut bytes, mut reads) = (Instant::now(), 0, Vec::new());
            for file in files.drain(..FILES_AT_ONCE.min(files.len())) {
                bytes += file.bytes as usize;
                reads.push(file.read(destination));
            }
            for read in join_all(reads).await {
                self.note_read(&read?);
            }
            pace.pause(began, bytes).await;
        }
        self.checked = Some(Instant::now());
        Ok(rest.iter().filter(|file| !matches!(file.reading, Reading::At(_))).count())
    }
}

impl File {
    fn cost(&self) -> u64 {
        self.bytes.max(REQUEST_BYTES)
    }

    /// Returns its name if it is sound.
    async fn read(self, destination: &Destination) -> std::result::Result<String, Fault> {
        let read = match self.crc32 {
            Some(crc32) => data::load(destination, &self.name, self.bytes, crc32).await.map(drop),
            None => Manifest::read(destination, self.link).await.map(drop),
        };
        read.map(|()| self.name).map_err(|error| (self.link, error))
    }
}
