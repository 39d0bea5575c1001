//! A chain is a full backup and the increments after it. The names of the manifests say what it covers.
//!
//! ```text
//! full at 10    10-20    20-30    (30-40 is missing)    40-50        restores any moment from 10 to 30
//! ```
//!
//! Increments may overlap, when a job was taken over from a node that was still writing. Applied in the order of their ends,
//! they give the same rows.

use crate::destination::Destination;
use crate::error::{BackupError, Result};
use crate::manifest::{DataFile, Manifest};
use core_domain::{Key, Span, Timeline, Timestamp};
use encryption::KeyId;
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};

const MANIFESTS_AT_ONCE: usize = 16;

/// Names one backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The time of the chain's full backup.
    pub chain: Timestamp,
    pub start: Timestamp,
    pub end: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    pub start: Timestamp,
    /// The backups without a gap before them, oldest first.
    pub links: Vec<Link>,
    /// The backups after a gap.
    pub stranded: Vec<Link>,
}

/// One data file of a chain.
#[derive(Clone, Debug)]
pub struct Part {
    pub link: Link,
    pub number: usize,
    pub file: DataFile,
    /// The last version of the file before it, in the same backup.
    pub(crate) follows: Option<(Key, Timestamp)>,
}

impl Link {
    pub fn full(at: Timestamp) -> Self {
        Self { chain: at, start: at, end: at }
    }

    pub fn is_full(self) -> bool {
        self.end == self.chain
    }

    /// Deletes the data files of this backup, unless it has a manifest.
    ///
    /// # Errors
    /// Of the destination.
    pub async fn remove_unfinished(self, destination: &Destination) -> Result<()> {
        match destination.get(&self.manifest_name()).await {
            Err(BackupError::Missing(_)) => destination.remove(&self.data_folder()).await,
            found => found.map(drop),
        }
    }

    pub(crate) fn manifest_name(self) -> String {
        format!(
            "{}/manifests/{}-{}.manifest",
            number(self.chain),
            number(self.start),
            number(self.end)
        )
    }

    pub(crate) fn data_name(self, number: usize) -> String {
        format!("{}/{number:06}.zst", self.data_folder())
    }

    fn data_folder(self) -> String {
        format!("{}/data/{}", number(self.chain), number(self.end))
    }

    fn of_manifest(chain: Timestamp, name: &str) -> Option<Self> {
        let (start, end) = name.strip_suffix(".manifest")?.split_once('-')?;
        Some(Self { chain, start: timestamp(start)?, end: timestamp(end)? })
    }

    pub(crate) fn parts(self, files: Vec<DataFile>) -> impl Iterator<Item = Part> {
        let mut last = None;
        files.into_iter().enumerate().map(move |(number, file)| {
            let follows = last.replace((file.last_key.clone().into(), file.last_commit));
            Part { link: self, number, file, follows }
        })
    }
}

impl Part {
    pub fn overlaps(&self, span: &Span) -> bool {
        span.start.as_slice() <= &self.file.last_key[..]
            && (span.end.is_empty() || &self.file.first_key[..] < span.end.as_slice())
    }
}

impl Chain {
    /// The chains that have a manifest, oldest first.
    ///
    /// # Errors
    /// Of the destination.
    pub async fn all(destination: &Destination) -> Result<Vec<Self>> {
        let mut chains = Vec::new();
        for start in Self::starts(destination).await? {
            chains.extend(Self::list(destination, start).await?);
        }
        Ok(chains)
    }

    /// # Errors
    /// Of the destination.
    pub async fn newest(destination: &Destination) -> Result<Option<Self>> {
        for start in Self::starts(destination).await?.into_iter().rev() {
            if let Some(chain) = Self::list(destination, start).await? {
                return Ok(Some(chain));
            }
        }
        Ok(None)
    }

    /// The newest chain that covers `at`, and that moment. Without `at`, the newest backup is meant.
    ///
    /// # Errors
    /// `Empty`, `NotCovered`, `Missing` for a gap before the moment, or of the destination.
    pub async fn covering(
        destination: &Destination,
        at: Option<Timestamp>,
    ) -> Result<(Self, Timestamp)> {
        let chains = Self::all(destination).await?;
        let url = destination.url().to_owned();
        let Some(newest) = chains.iter().map(Self::claimed_end).max() else {
            return Err(BackupError::Empty(url));
        };
        let at = at.unwrap_or(newest);
        let begun = || chains.iter().rev().filter(|chain| chain.start <= at);
        if let Some(chain) = begun().find(|chain| chain.end() >= Some(at)) {
            return Ok((chain.clone(), at));
        }
        let gap = begun()
            .filter(|chain| chain.claimed_end() >= at)
            .find_map(|chain| chain.gap(destination));
        let spans = chains.iter().filter_map(|chain| Some((chain.start, chain.end()?))).collect();
        Err(gap.unwrap_or(BackupError::NotCovered { url, at, spans }))
    }

    /// Deletes the chain whose full backup is of `start`.
    pub(crate) async fn remove(destination: &Destination, start: Timestamp) -> Result<()> {
        // The manifests first, so that what is left after an interruption is not taken for a backup.
        destination.remove(&format!("{}/manifests", number(start))).await?;
        destination.remove(&number(start)).await
    }

    /// Of all chains, oldest first. Some may have no manifest.
    pub(crate) async fn starts(destination: &Destination) -> Result<Vec<Timestamp>> {
        let mut starts: Vec<Timestamp> =
            destination.folders().await?.iter().filter_map(|name| timestamp(name)).collect();
        starts.sort();
        Ok(starts)
    }

    pub(crate) fn folder(&self) -> String {
        number(self.start)
    }

    /// The chain whose full backup is of `start`.
    ///
    /// # Errors
    /// Of the destination.
    pub async fn list(destination: &Destination, start: Timestamp) -> Result<Option<Self>> {
        let files = destination.files(&format!("{}/manifests", number(start))).await?;
        let found: Vec<Link> =
            files.iter().filter_map(|name| Link::of_manifest(start, name)).collect();
        Ok((!found.is_empty()).then(|| Self::of(start, found)))
    }

    fn of(start: Timestamp, mut found: Vec<Link>) -> Self {
        found.sort_by_key(|link| (link.end, link.start));
        let mut chain = Self { start, links: Vec::new(), stranded: Vec::new() };
        for link in found {
            if chain.end().map_or(link == Link::full(start), |end| link.start <= end) {
                chain.stranded.clear();
                chain.links.push(link);
            } else {
                chain.stranded.push(link);
            }
        }
        chain
    }

    /// The last moment that can be restored. `None` if the full backup is missing.
    pub fn end(&self) -> Option<Timestamp> {
        self.links.last().map(|link| link.end)
    }

    fn claimed_end(&self) -> Timestamp {
        self.stranded.last().or(self.links.last()).map_or(self.start, |link| link.end)
    }

    /// The timeline of its newest manifest that can be read. Without one, all that is known is whether the chain ends after
    /// `present`, the time in microseconds.
    ///
    /// # Errors
    /// The destination cannot be read.
    pub async fn timeline(&self, destination: &Destination, present: i64) -> Result<Timeline> {
        for link in self.links.iter().rev() {
            match Manifest::read(destination, *link).await {
                Ok(manifest) if manifest.timeline.last().is_some() => return Ok(manifest.timeline),
                Ok(_) => break,
                Err(error @ BackupError::Access { .. }) => return Err(error),
                Err(_) => {}
            }
        }
        let end = self.claimed_end();
        Ok(Timeline::observed(end, end.micros().min(present), present))
    }

    /// Names the first manifest that is missing.
    pub fn gap(&self, destination: &Destination) -> Option<BackupError> {
        let next = self.stranded.first()?;
        let missing = self.end().map_or(Link::full(self.start), |end| Link {
            start: end,
            end: next.start,
            ..*next
        });
        Some(BackupError::Missing(destination.url_of(&missing.manifest_name())))
    }

    /// Of all its files.
    ///
    /// # Errors
    /// Of the destination.
    pub async fn bytes(&self, destination: &Destination) -> Result<u64> {
        Ok(self.file_sizes(destination).await?.iter().sum())
    }

    /// # Errors
    /// Of the destination.
    pub async fn file_sizes(&self, destination: &Destination) -> Result<Vec<u64>> {
        Ok(destination
            .inventory(&self.folder())
            .await?
            .iter()
            .map(|(_, file)| file.bytes)
            .collect())
    }

    /// All backups of a chain have one key. It need not be in the destination's keyring. `None` if all manifests are damaged.
    ///
    /// # Errors
    /// Of the destination.
    pub async fn key(&self, destination: &Destination) -> Result<Option<KeyId>> {
        for link in self.links.iter().chain(&self.stranded).rev() {
            match destination.get(&link.manifest_name()).await {
                Ok(stored) if let Some(key) = Manifest::key_of(&stored) => return Ok(Some(key)),
                Ok(_) | Err(BackupError::Missing(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// The files that restore `at`, in the order in which they are applied.
    ///
    /// # Errors
    /// Those of [`Manifest::read`].
    pub async fn parts(&self, destination: &Destination, at: Timestamp) -> Result<Vec<Part>> {
        let count = self
            .links
            .iter()
            .position(|link| link.end >= at)
            .map_or(self.links.len(), |last| last + 1);
        let reads = stream::iter(self.links[..count].to_vec()).map(|link| async move {
            Ok::<Vec<Part>, BackupError>(
                link.parts(Manifest::read(destination, link).await?.files).collect(),
            )
        });
        reads.buffered(MANIFESTS_AT_ONCE).try_concat().await
    }
}

fn number(at: Timestamp) -> String {
    format!("{:020}", at.0)
}

fn timestamp(name: &str) -> Option<Timestamp> {
    name.parse().ok().map(Timestamp).filter(|at| number(*at) == name)
}
