//! The options of the `pgp_` functions: `cipher-algo=aes256, compress-algo=1`.

use super::failure;
use expr::Result;
use sql_error::SqlError;

/// Algorithms are held by their numbers in OpenPGP.
pub(super) struct Options {
    pub cipher: u8,
    pub compression: u8,
    pub compression_level: u8,
    pub converts_line_ends: bool,
    /// The message has a modification detection code.
    pub is_protected: bool,
    /// The password encrypts a random key, and not the data.
    pub has_session_key: bool,
    pub is_unicode: bool,
    pub s2k_mode: u8,
    pub s2k_count: Option<usize>,
    pub s2k_digest: u8,
    pub s2k_cipher: Option<u8>,
}

impl Options {
    pub fn parse(text: &str) -> Result<Self> {
        let mut options = Self {
            cipher: 7,
            compression: 0,
            compression_level: 6,
            converts_line_ends: false,
            is_protected: true,
            has_session_key: false,
            is_unicode: false,
            s2k_mode: 3,
            s2k_count: None,
            s2k_digest: 2,
            s2k_cipher: None,
        };
        for option in text.to_ascii_lowercase().trim_end().split_terminator(',') {
            let (name, value) = option.split_once('=').ok_or_else(illegal)?;
            options.set(name.trim(), value.trim())?;
        }
        Ok(options)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<()> {
        match (name, value.parse::<u32>().ok()) {
            ("cipher-algo", _) => self.cipher = cipher(value)?,
            ("s2k-cipher-algo", _) => self.s2k_cipher = Some(cipher(value)?),
            ("s2k-digest-algo", _) => self.s2k_digest = digest(value)?,
            ("s2k-mode", Some(mode @ (0 | 1 | 3))) => self.s2k_mode = mode as u8,
            ("s2k-count", Some(count @ 1024..=65_011_712)) if self.s2k_mode == 3 => {
                self.s2k_count = Some(count as usize);
            }
            ("compress-algo", Some(number @ 0..=2)) => self.compression = number as u8,
            ("compress-level", Some(level @ 0..=9)) => self.compression_level = level as u8,
            ("convert-crlf", Some(flag)) => self.converts_line_ends = flag != 0,
            ("disable-mdc", Some(flag)) => self.is_protected = flag == 0,
            ("sess-key", Some(flag)) => self.has_session_key = flag != 0,
            ("unicode-mode", Some(flag)) => self.is_unicode = flag != 0,
            _ => return Err(illegal()),
        }
        Ok(())
    }
}

fn cipher(name: &str) -> Result<u8> {
    Ok(match name {
        "3des" => 2,
        "cast5" => 3,
        "bf" | "blowfish" => 4,
        "aes" | "aes128" => 7,
        "aes192" => 8,
        "aes256" => 9,
        _ => return Err(failure("Unsupported cipher algorithm")),
    })
}

fn digest(name: &str) -> Result<u8> {
    Ok(match name {
        "md5" => 1,
        "sha1" | "sha-1" => 2,
        "sha256" => 8,
        "sha384" => 9,
        "sha512" => 10,
        _ => return Err(failure("Unsupported digest algorithm")),
    })
}

fn illegal() -> SqlError {
    failure("Illegal argument to function")
}
