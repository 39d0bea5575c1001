//! A list of keys. Its text has one key on each line: 32 bytes in hexadecimal digits or in Base64, or the word `plain`.

use crate::{EncryptionError, Header, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::hkdf::{HKDF_SHA256, Prk, Salt};
use std::fmt;
use std::str::FromStr;
use zeroize::Zeroizing;

const KEY_BYTES: usize = 32;
const PLAIN: &str = "plain";

/// Names a key without revealing it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyId {
    /// No encryption.
    #[default]
    Plain,
    Key([u8; 8]),
}

/// Never empty. The default has only `plain`.
#[derive(Clone)]
pub struct Keyring(Vec<(KeyId, Option<Prk>)>);

impl Keyring {
    /// The key of new files.
    pub fn active(&self) -> KeyId {
        self.0[0].0
    }

    pub fn ids(&self) -> impl Iterator<Item = KeyId> {
        self.0.iter().map(|(id, _)| *id)
    }

    pub fn contains(&self, key: KeyId) -> bool {
        self.ids().any(|id| id == key)
    }

    /// The same keys, for a reader that also accepts unencrypted files.
    #[must_use]
    pub fn with_plain(&self) -> Self {
        Self(self.0.iter().cloned().chain([(KeyId::Plain, None)]).collect())
    }

    /// The same keys, with `key` first if it is among them.
    #[must_use]
    pub fn with_active(&self, key: KeyId) -> Self {
        let mut keys = self.0.clone();
        keys.sort_by_key(|(id, _)| *id != key);
        Self(keys)
    }

    /// The header of a new file. `None` if new files are not encrypted.
    pub fn new_header(&self) -> Option<Header> {
        match self.active() {
            KeyId::Plain => None,
            KeyId::Key(id) => Some(Header::new(id)),
        }
    }

    /// `cipher` names the algorithm, so that no two share a key.
    pub(crate) fn file_key(
        &self,
        header: &Header,
        cipher: &str,
    ) -> Result<Zeroizing<[u8; KEY_BYTES]>> {
        let wanted = KeyId::Key(header.key);
        let key = self.0.iter().find(|(id, _)| *id == wanted).and_then(|(_, key)| key.as_ref());
        Ok(derive(
            key.ok_or(EncryptionError::MissingKey(wanted))?,
            &[cipher.as_bytes(), &header.salt],
        ))
    }
}

fn derive(key: &Prk, purpose: &[&[u8]]) -> Zeroizing<[u8; KEY_BYTES]> {
    let mut derived = Zeroizing::new([0; KEY_BYTES]);
    key.expand(purpose, HKDF_SHA256)
        .and_then(|output| output.fill(&mut *derived))
        .expect("a key is as long as one hash");
    derived
}

fn parse_line(line: &str) -> Option<(KeyId, Option<Prk>)> {
    if line == PLAIN {
        return Some((KeyId::Plain, None));
    }
    let bytes = Zeroizing::new(hex::decode(line).ok().or_else(|| STANDARD.decode(line).ok())?);
    let key = Salt::new(HKDF_SHA256, b"shanghai encryption at rest").extract(&bytes);
    let id = *derive(&key, &[b"id"]).first_chunk()?;
    (bytes.len() == KEY_BYTES).then_some((KeyId::Key(id), Some(key)))
}

impl FromStr for Keyring {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Self, String> {
        let mut keyring = Self(Vec::new());
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
            let line = line.split('#').next().unwrap_or_default().trim();
            if line.is_empty() {
                continue;
            }
            let (id, key) = parse_line(line).ok_or_else(|| {
                format!("line {number} is not a key of 32 bytes in hexadecimal digits or Base64: make one with `shanghai secret new`")
            })?;
            if !keyring.contains(id) {
                keyring.0.push((id, key));
            }
        }
        if keyring.0.is_empty() { Err("there is no key".to_owned()) } else { Ok(keyring) }
    }
}

impl Default for Keyring {
    fn default() -> Self {
        Self(vec![(KeyId::Plain, None)])
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.ids()).finish()
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain => f.write_str(PLAIN),
            Self::Key(id) => f.write_str(&hex::encode(id)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_one_id_however_it_is_written() {
        let (digits, base64) = (hex::encode_upper([171; 32]), STANDARD.encode([171; 32]));
        let keyring: Keyring =
            format!("\u{feff}# keys\r\n {digits} # new\r\n\r\n{base64}\nplain").parse().unwrap();
        assert_eq!(
            Vec::from_iter(keyring.ids().map(|id| id.to_string())),
            ["7de277238b731f18", "plain"]
        );
    }

    #[test]
    fn a_refusal_does_not_quote_the_line() {
        for text in ["", "# none", "secret", &"5e".repeat(31), &"5e".repeat(33)] {
            let refusal = text.parse::<Keyring>().unwrap_err();
            assert!(!refusal.contains("5e"), "{refusal}");
        }
    }
}
