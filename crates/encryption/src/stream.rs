//! AES-256-CTR. It keeps lengths and offsets, and authenticates nothing.

use crate::{Header, Keyring, Result, random_bytes};
use aes::Aes256Enc;
use aes::cipher::{InnerIvInit, KeyInit, StreamCipher, StreamCipherSeek};
use ctr::{Ctr64BE, CtrCore};

/// The keystream of one file. Each offset may be written only once.
pub struct Keystream(Aes256Enc);

impl Keystream {
    /// For a file that no other process needs to read.
    pub fn ephemeral() -> Self {
        Self(Aes256Enc::new(&random_bytes().into()))
    }

    /// Encrypts or decrypts the bytes that lie at `offset`.
    pub fn apply(&self, offset: u64, bytes: &mut [u8]) {
        let mut cipher = Ctr64BE::from_core(CtrCore::inner_iv_init(&self.0, &[0; 16].into()));
        cipher.seek(offset);
        cipher.apply_keystream(bytes);
    }
}

impl Keyring {
    /// # Errors
    /// `MissingKey`.
    pub fn keystream(&self, header: &Header) -> Result<Keystream> {
        Ok(Keystream(Aes256Enc::new((&*self.file_key(header, "aes-256-ctr")?).into())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected bytes are OpenSSL's.
    #[test]
    fn the_keystream_is_the_same_at_any_offset_and_in_every_release() {
        let keyring: Keyring = "ab".repeat(32).parse().unwrap();
        let header = Header { salt: [7; 32], ..keyring.new_header().unwrap() };
        let (stream, mut whole, mut parts) =
            (keyring.keystream(&header).unwrap(), [0; 5000], [0; 5000]);
        stream.apply(0, &mut whole);
        for (offset, part) in (0..).step_by(37).zip(parts.chunks_mut(37)) {
            stream.apply(offset, part);
        }
        assert_eq!(whole, parts);
        assert_eq!(hex::encode(&whole[4992..]), "637cb1f49de58f03");
        assert_ne!(keyring.new_header(), keyring.new_header());
    }
}
