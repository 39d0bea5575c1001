//! Reads every file of every chain, as a restore would.

use crate::chain::{Chain, Link};
use crate::data::Rows;
use crate::destination::Destination;
use crate::error::{BackupError, Result};
use crate::manifest::Manifest;
use core_domain::Timestamp;
use encryption::KeyId;

/// What a check has found in one chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    pub start: Timestamp,
    /// The last moment for which all files are sound.
    pub end: Option<Timestamp>,
    pub key: KeyId,
    pub backups: usize,
    pub files: usize,
    pub bytes: u64,
    pub problems: Vec<BackupError>,
}

/// # Errors
/// `Empty`, or the destination cannot be read. Missing and damaged files are in the verdicts.
pub async fn verify(destination: &Destination) -> Result<Vec<Verdict>> {
    let mut verdicts = Vec::new();
    for chain in Chain::all(destination).await? {
        let mut verdict = Verdict {
            start: chain.start,
            key: chain.key(destination).await?.unwrap_or_default(),
            ..Verdict::default()
        };
        for link in &chain.links {
            verdict.check(destination, *link).await?;
            if verdict.problems.is_empty() {
                verdict.end = Some(link.end);
            }
        }
        verdict.problems.extend(chain.gap(destination));
        verdicts.push(verdict);
    }
    if verdicts.is_empty() {
        return Err(BackupError::Empty(destination.url().to_owned()));
    }
    Ok(verdicts)
}

impl Verdict {
    async fn check(&mut self, destination: &Destination, link: Link) -> Result<()> {
        self.backups += 1;
        let manifest = match Manifest::read(destination, link).await {
            Ok(manifest) => manifest,
            Err(error) => return self.note(error),
        };
        for part in link.parts(manifest.files) {
            self.files += 1;
            self.bytes += part.file.bytes;
            let rows = Rows::read(destination, &part, link.end).await;
            if let Err(error) = rows.and_then(|mut rows| rows.try_for_each(|page| page.map(drop))) {
                self.note(error)?;
            }
        }
        Ok(())
    }

    fn note(&mut self, error: BackupError) -> Result<()> {
        if let BackupError::Access { .. } = error {
            return Err(error);
        }
        self.problems.push(error);
        Ok(())
    }
}
