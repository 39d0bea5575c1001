//! The start of an encrypted file.
//!
//! ```text
//! bytes 0..8 "SHENC001"   8..16 the key's id   16..48 a random salt   48..52 CRC-32 of those, u32 LE
//! ```

use crate::{KeyId, random_bytes};

pub const HEADER_BYTES: usize = 52;
const MAGIC: &[u8; 8] = b"SHENC001";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub(crate) key: [u8; 8],
    pub(crate) salt: [u8; 32],
}

impl Header {
    pub(crate) fn new(key: [u8; 8]) -> Self {
        Self { key, salt: random_bytes() }
    }

    /// `None` if `file` does not begin with an intact header. Damage to a key's id is therefore never reported as a missing key.
    pub fn decode(file: &[u8]) -> Option<Self> {
        let (key, rest) = file.strip_prefix(MAGIC)?.split_first_chunk()?;
        let header = Self { key: *key, salt: *rest.first_chunk()? };
        file.starts_with(&header.encode()).then_some(header)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = [MAGIC.as_slice(), &self.key, &self.salt].concat();
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }
}

impl KeyId {
    /// The key of the file that begins with these bytes.
    pub fn of_file(file: &[u8]) -> Self {
        Header::decode(file).map_or(Self::Plain, |header| Self::Key(header.key))
    }
}
