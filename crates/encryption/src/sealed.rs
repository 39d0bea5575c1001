//! Whole files under AES-256-GCM: the header, the ciphertext, and a tag that also covers the file's name.

use crate::{EncryptionError, HEADER_BYTES, Header, KeyId, Keyring, Result};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

impl Keyring {
    /// What to store as the file `name`. That is `content` itself if the active key is `plain`.
    pub fn seal(&self, name: &str, mut content: Vec<u8>) -> Vec<u8> {
        let Some(header) = self.new_header() else { return content };
        let (key, nonce) = self.sealing_key(&header).expect("the active key is in the keyring");
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(name), &mut content);
        let tag = tag.expect("a file in memory is smaller than 64 GB");
        [header.encode().as_slice(), &content, tag.as_ref()].concat()
    }

    /// # Errors
    /// `MissingKey`; `Inauthentic`; `Unencrypted`, unless the keyring has `plain`.
    pub fn unseal(&self, name: &str, mut stored: Vec<u8>) -> Result<Vec<u8>> {
        let Some(header) = Header::decode(&stored) else {
            return self
                .contains(KeyId::Plain)
                .then_some(stored)
                .ok_or(EncryptionError::Unencrypted);
        };
        let (key, nonce) = self.sealing_key(&header)?;
        let opened = key.open_within(nonce, Aad::from(name), &mut stored, HEADER_BYTES..);
        let length = opened.map_err(|_| EncryptionError::Inauthentic)?.len();
        stored.truncate(length);
        Ok(stored)
    }

    /// The key seals one message, so its nonce can be fixed.
    fn sealing_key(&self, header: &Header) -> Result<(LessSafeKey, Nonce)> {
        let key = UnboundKey::new(&AES_256_GCM, &*self.file_key(header, "aes-256-gcm")?);
        Ok((
            LessSafeKey::new(key.expect("it has 32 bytes")),
            Nonce::assume_unique_for_key([0; NONCE_LEN]),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_cut_renamed_or_unencrypted_file_is_refused() {
        let keyring: Keyring = "ab".repeat(32).parse().unwrap();
        let sealed = keyring.seal("a", b"content".to_vec());
        assert_eq!(keyring.unseal("a", sealed.clone()).unwrap(), b"content");
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert!(keyring.unseal("a", changed).is_err());
            assert!(keyring.unseal("a", sealed[..at].to_vec()).is_err());
        }
        assert_eq!(keyring.unseal("b", sealed.clone()), Err(EncryptionError::Inauthentic));
        assert_eq!(
            Keyring::default().unseal("a", sealed),
            Err(EncryptionError::MissingKey(keyring.active()))
        );
        assert_eq!(keyring.unseal("a", vec![1]), Err(EncryptionError::Unencrypted));
        assert_eq!(keyring.with_plain().unseal("a", vec![1]), Ok(vec![1]));
    }
}
