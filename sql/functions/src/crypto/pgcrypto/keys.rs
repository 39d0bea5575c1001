//! RSA and Elgamal keys of version 4 (RFC 4880, section 5.5), and session keys encrypted with them (section 5.1).
//!
//! As in PostgreSQL, a key must have exactly one subkey that can encrypt, and signatures are not checked.

use super::ciphers::{Cipher, Direction, Mode};
use super::packets::{self, Reader, checksum};
use super::public_key::PublicKey;
use super::{Secret, corrupt, failure, password};
use ctutils::CtEq as _;
use expr::{EvalContext, Result};
use sha1::{Digest as _, Sha1};

/// The id in a message that does not tell its recipient.
const ANY_KEY: [u8; 8] = [0; 8];

pub(super) struct Subkey {
    id: Vec<u8>,
    algorithm: u8,
    public: PublicKey,
    /// The rest of a secret key's packet.
    secret: Option<Secret>,
}

impl Subkey {
    pub fn find(key: &[u8], ctx: &EvalContext<'_>) -> Result<Self> {
        let (mut reader, mut found, mut has_primary) = (Reader(key), None, false);
        while let Some((tag, body)) = reader.packet(ctx)? {
            match tag {
                packets::PUBLIC_KEY | packets::SECRET_KEY if has_primary => {
                    return Err(failure("Several keys given - pgcrypto does not handle keyring"));
                }
                packets::PUBLIC_KEY | packets::SECRET_KEY => has_primary = true,
                packets::PUBLIC_SUBKEY | packets::SECRET_SUBKEY => {
                    let Some(subkey) = Self::read(tag, &body)? else { continue };
                    if found.replace(subkey).is_some() {
                        return Err(failure("Several subkeys not supported"));
                    }
                }
                _ => {}
            }
        }
        found.ok_or_else(|| failure("No encryption key found"))
    }

    /// `None` for a key that only signs.
    fn read(tag: u8, body: &[u8]) -> Result<Option<Self>> {
        let mut reader = Reader(body);
        if reader.byte()? != 4 {
            return Err(failure("Only V4 key packets are supported"));
        }
        let _created = reader.take(4)?;
        let algorithm = reader.byte()?;
        let Some(public) = PublicKey::read(algorithm, &mut reader)? else { return Ok(None) };
        let hashed = &body[..body.len() - reader.0.len()];
        let framed =
            Sha1::new().chain_update([0x99]).chain_update((hashed.len() as u16).to_be_bytes());
        let id = framed.chain_update(hashed).finalize()[12..].to_vec();
        let secret = (tag == packets::SECRET_SUBKEY).then(|| reader.0.to_vec().into());
        Ok(Some(Self { id, algorithm, public, secret }))
    }

    /// The packet that passes `session`, a cipher's number and a key, to the owner of this key.
    pub fn wrap(&self, session: &[u8], ctx: &EvalContext<'_>) -> Result<Vec<u8>> {
        if self.secret.is_some() {
            return Err(failure("Refusing to encrypt with secret key"));
        }
        let integers = self.public.encrypt(session, ctx)?;
        let parts: [&[u8]; 4] = [&[3], &self.id, &[self.algorithm], &integers];
        Ok(packets::packet(packets::SESSION_KEY_FOR_KEY, &parts))
    }

    /// The reverse of [`wrap`](Self::wrap), from the packet's body. `None` if the packet is for another key.
    pub fn unwrap(
        &self,
        body: &[u8],
        password: &[u8],
        ctx: &EvalContext<'_>,
    ) -> Result<Option<Secret>> {
        let mut reader = Reader(body);
        let (version, id) = (reader.byte()?, reader.take(8)?);
        let _algorithm = reader.byte()?;
        if version != 3 || (*id != self.id[..] && *id != ANY_KEY) {
            return Ok(None);
        }
        self.public.decrypt(reader, &self.unlock(password, ctx)?, ctx).map(Some)
    }

    /// The secret integers, followed by their checksum.
    fn unlock(&self, password: &[u8], ctx: &EvalContext<'_>) -> Result<Secret> {
        let secret =
            self.secret.as_ref().ok_or_else(|| failure("Cannot decrypt with public key"))?;
        let mut reader = Reader(secret);
        let protection = reader.byte()?;
        let plain = match protection {
            0 => Secret::new(reader.0.to_vec()),
            254 | 255 => {
                let number = reader.byte()?;
                let key = password::derive(&mut reader, password, number, ctx)?;
                let cipher = Cipher::numbered(number, &key)?;
                let iv = reader.take(cipher.block_bytes())?;
                let mut plain = Secret::new(reader.0.to_vec());
                cipher.apply(Mode::Cfb, Direction::Decrypt, iv, &mut plain, ctx)?;
                plain
            }
            _ => return Err(failure("Corrupt key packet")),
        };
        let is_intact = match protection {
            254 => plain
                .split_last_chunk::<20>()
                .is_some_and(|(own, hash)| Sha1::digest(own)[..].ct_eq(&hash[..]).to_bool()),
            _ => plain
                .split_last_chunk::<2>()
                .is_some_and(|(own, check)| checksum(own).ct_eq(check).to_bool()),
        };
        match is_intact {
            true => Ok(plain),
            false if protection != 0 && password.is_empty() => {
                Err(failure("Need password for secret key"))
            }
            false => Err(corrupt()),
        }
    }
}

/// `pgp_key_id`: of a key, or of the key that a message is for.
pub(super) fn key_id(data: &[u8], ctx: &EvalContext<'_>) -> Result<String> {
    let hex = |id: &[u8]| id.iter().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().concat();
    let (mut reader, mut has_password) = (Reader(data), false);
    while let Some((tag, body)) = reader.packet(ctx)? {
        match tag {
            packets::SESSION_KEY_FOR_KEY => {
                let id = body.get(1..9).ok_or_else(corrupt)?;
                return Ok(if *id == ANY_KEY { "ANYKEY".to_owned() } else { hex(id) });
            }
            packets::SESSION_KEY_FOR_PASSWORD => has_password = true,
            _ => {}
        }
    }
    Ok(if has_password { "SYMKEY".to_owned() } else { hex(&Subkey::find(data, ctx)?.id) })
}
