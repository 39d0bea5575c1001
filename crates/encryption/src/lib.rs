//! Encryption at rest: the operator's keys, and the ciphers of files.
//!
//! ```text
//! source.rs   Keys: reads a keyring from a file or a command, and reloads it
//! keyring.rs  the keys at one moment; the first one encrypts
//! header.rs   the start of an encrypted file: its key's id, and a salt
//! stream.rs   AES-256-CTR, for files that are appended to and read in parts
//! sealed.rs   AES-256-GCM, for files that are written and read whole
//! ```
//!
//! Each file has a key of its own, which HKDF derives from the operator's key and the file's random salt. So no nonce is stored.
//! No error or `Debug` output contains a key.

mod header;
mod keyring;
mod sealed;
mod source;
mod stream;

pub use header::{HEADER_BYTES, Header};
pub use keyring::{KeyId, Keyring};
pub use source::{KeySource, Keys};
pub use stream::Keystream;

use ring::rand::{SystemRandom, generate};
use thiserror::Error;

pub type Result<T> = std::result::Result<T, EncryptionError>;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum EncryptionError {
    #[error("could not load the encryption keys: {0}")]
    Source(String),
    #[error("it is encrypted with key {0}, which is not among the given keys")]
    MissingKey(KeyId),
    #[error("it is not encrypted, so it cannot be authenticated")]
    Unencrypted,
    #[error("it fails authentication")]
    Inauthentic,
}

fn random_bytes() -> [u8; 32] {
    generate(&SystemRandom::new()).expect("the operating system supplies random bytes").expose()
}
