//! The manifest of one backup: a line `shanghai-backup <version> <CRC-32 of the rest>`, and then JSON.

use crate::chain::Link;
use crate::destination::Destination;
use crate::error::{BackupError, Result};
use core_domain::{Timeline, Timestamp, record};
use encryption::KeyId;
use serde::{Deserialize, Serialize};

const MAGIC: &str = "shanghai-backup";
const VERSION: u32 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The cluster's id, in hexadecimal digits.
    pub cluster: String,
    /// Changes with each `shanghai recover`, after which the cluster may have another past.
    pub recovery: u64,
    pub job: u64,
    /// A cluster may enforce them by how it was founded, which its stored settings do not say.
    pub are_privileges_enforced: bool,
    /// The same for `postgresql_version`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_postgresql_18: bool,
    /// The format of keys and values: [`record::FORMAT`] of the writer.
    pub data_format: u32,
    /// An increment has the versions committed after `start` and up to `end`. A full backup has the rows at `end`, and
    /// the same `start`.
    pub start: Timestamp,
    pub end: Timestamp,
    /// Which timestamp belongs to which time, up to `end`. Empty in the backups of earlier releases.
    #[serde(default)]
    pub timeline: Timeline,
    /// In key order.
    pub files: Vec<DataFile>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFile {
    pub bytes: u64,
    /// Before compression.
    pub raw_bytes: u64,
    pub crc32: u32,
    #[serde(with = "hexadecimal")]
    pub first_key: Vec<u8>,
    #[serde(with = "hexadecimal")]
    pub last_key: Vec<u8>,
    /// Of the last version. Older versions of that key may follow in the next file.
    pub last_commit: Timestamp,
}

impl Manifest {
    /// Makes the backup a part of `chain`. Its data files must have been written.
    ///
    /// # Errors
    /// Of the destination.
    pub async fn write(&self, destination: &Destination, chain: Timestamp) -> Result<()> {
        let link = Link { chain, start: self.start, end: self.end };
        let body =
            serde_json::to_string_pretty(self).expect("a manifest has only strings and numbers");
        let text = format!("{MAGIC} {VERSION} {:08x}\n{body}", crc32fast::hash(body.as_bytes()));
        let name = link.manifest_name();
        destination.put(&name, destination.seal(&name, text.into())).await
    }

    /// # Errors
    /// `Missing`, `Damaged`, `Newer`, `Key`, or of the destination.
    pub async fn read(destination: &Destination, link: Link) -> Result<Self> {
        let name = link.manifest_name();
        let stored = destination.get(&name).await?;
        if Self::key_of(&stored).is_none() {
            return Err(destination.damaged(&name, "it is not a manifest"));
        }
        let content = destination.unseal(&name, stored)?;
        let parts = std::str::from_utf8(&content).ok().and_then(|text| text.split_once('\n'));
        let (header, body) = parts.unwrap_or_default();
        let [MAGIC, version, checksum] = header.split(' ').collect::<Vec<_>>()[..] else {
            return Err(destination.damaged(&name, "it is not a manifest"));
        };
        if version.parse().is_ok_and(|version: u32| version > VERSION) {
            return Err(BackupError::Newer(destination.url_of(&name)));
        }
        if version.parse() != Ok(VERSION)
            || u32::from_str_radix(checksum, 16) != Ok(crc32fast::hash(body.as_bytes()))
        {
            return Err(destination.damaged(&name, "its checksum is wrong"));
        }
        let manifest: Self = serde_json::from_str(body)
            .map_err(|error| destination.damaged(&name, error.to_string()))?;
        if manifest.data_format > record::FORMAT {
            return Err(BackupError::Newer(destination.url_of(&name)));
        }
        if (manifest.start, manifest.end) != (link.start, link.end) {
            return Err(destination.damaged(&name, "it is the manifest of another backup"));
        }
        Ok(manifest)
    }

    /// `None` if the file's start is damaged.
    pub(crate) fn key_of(stored: &[u8]) -> Option<KeyId> {
        Some(KeyId::of_file(stored))
            .filter(|key| *key != KeyId::Plain || stored.starts_with(MAGIC.as_bytes()))
    }

    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }
}

mod hexadecimal {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(key: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&hex::encode(key))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        hex::decode(String::deserialize(from)?).map_err(D::Error::custom)
    }
}
