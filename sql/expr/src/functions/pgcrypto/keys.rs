//! RSA and Elgamal keys of version 4 (RFC 4880, section 5.5), and session keys encrypted with them (section 5.1).
//!
//! As in PostgreSQL, a key must have exactly one subkey that can encrypt, signatures are not checked, and the
//! arithmetic does not run in constant time.

use super::ciphers::{Cipher, Direction, Mode};
use super::packets::{self, Reader, push_integer};
use super::{corrupt, failure, password, random_bytes};
use crate::context::EvalContext;
use crate::error::Result;
use num_bigint::BigUint;
use sha1::{Digest as _, Sha1};

const ELGAMAL: u8 = 16;
const MODULUS_BITS_MIN: u64 = 512;
/// The id in a message that does not tell its recipient.
const ANY_KEY: [u8; 8] = [0; 8];

pub(super) struct Subkey {
    id: Vec<u8>,
    algorithm: u8,
    modulus: BigUint,
    /// RSA's exponent, or Elgamal's generator.
    parameter: BigUint,
    /// Elgamal's public value.
    power: Option<BigUint>,
    /// The rest of a secret key's packet.
    secret: Option<Vec<u8>>,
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
        let algorithm = match reader.byte()? {
            algorithm @ (1 | 2 | ELGAMAL) => algorithm,
            3 | 17 => return Ok(None),
            _ => return Err(failure("Unknown public-key encryption algorithm")),
        };
        let (modulus, parameter) = (reader.integer()?, reader.integer()?);
        let power = (algorithm == ELGAMAL).then(|| reader.integer()).transpose()?;
        if modulus.bits() < MODULUS_BITS_MIN {
            return Err(failure("Corrupt key packet"));
        }
        let public = &body[..body.len() - reader.0.len()];
        let framed =
            Sha1::new().chain_update([0x99]).chain_update((public.len() as u16).to_be_bytes());
        let id = framed.chain_update(public).finalize()[12..].to_vec();
        let secret = (tag == packets::SECRET_SUBKEY).then(|| reader.0.to_vec());
        Ok(Some(Self { id, algorithm, modulus, parameter, power, secret }))
    }

    /// The packet that passes `session`, a cipher's number and a key, to the owner of this key.
    pub fn wrap(&self, session: &[u8], ctx: &EvalContext<'_>) -> Result<Vec<u8>> {
        if self.secret.is_some() {
            return Err(failure("Refusing to encrypt with secret key"));
        }
        // EME-PKCS1-v1_5: 0, 2, random bytes other than zero, 0, the message.
        let length = self.modulus.bits().div_ceil(8) as usize;
        let filler = std::iter::repeat_with(rand::random::<u8>).filter(|byte| *byte != 0);
        let mut padded = vec![2];
        padded.extend(filler.take(length - session.len() - 5));
        padded.push(0);
        padded.extend_from_slice(session);
        padded.extend(checksum(session));
        let (message, modulus) = (BigUint::from_bytes_be(&padded), &self.modulus);
        ctx.facts.expect_long_computation();
        let mut integers = Vec::new();
        match &self.power {
            None => push_integer(&message.modpow(&self.parameter, modulus), &mut integers),
            Some(power) => {
                let nonce = BigUint::from_bytes_be(&random_bytes(length - 1));
                push_integer(&self.parameter.modpow(&nonce, modulus), &mut integers);
                push_integer(&(power.modpow(&nonce, modulus) * message % modulus), &mut integers);
            }
        }
        let parts: [&[u8]; 4] = [&[3], &self.id, &[self.algorithm], &integers];
        Ok(packets::packet(packets::SESSION_KEY_FOR_KEY, &parts))
    }

    /// The reverse of [`wrap`](Self::wrap), from the packet's body. `None` if the packet is for another key.
    pub fn unwrap(
        &self,
        body: &[u8],
        password: &[u8],
        ctx: &EvalContext<'_>,
    ) -> Result<Option<Vec<u8>>> {
        let mut reader = Reader(body);
        let (version, id) = (reader.byte()?, reader.take(8)?);
        let _algorithm = reader.byte()?;
        if version != 3 || (*id != self.id[..] && *id != ANY_KEY) {
            return Ok(None);
        }
        let (exponent, modulus) = (self.secret_exponent(password, ctx)?, &self.modulus);
        ctx.facts.expect_long_computation();
        let mut message = reader.integer()?.modpow(&exponent, modulus);
        if self.power.is_some() {
            message = message.modinv(modulus).ok_or_else(corrupt)? * reader.integer()? % modulus;
        }
        let padded = message.to_bytes_be();
        let start =
            padded.iter().position(|byte| *byte == 0).filter(|at| *at > 8 && padded[0] == 2);
        match padded[start.ok_or_else(corrupt)? + 1..].split_last_chunk::<2>() {
            Some((session, sum)) if *sum == checksum(session) => Ok(Some(session.to_vec())),
            _ => Err(corrupt()),
        }
    }

    /// The first secret integer, which is all that either algorithm needs.
    fn secret_exponent(&self, password: &[u8], ctx: &EvalContext<'_>) -> Result<BigUint> {
        let secret =
            self.secret.as_ref().ok_or_else(|| failure("Cannot decrypt with public key"))?;
        let mut reader = Reader(secret);
        let protection = reader.byte()?;
        let plain = match protection {
            0 => reader.0.to_vec(),
            254 | 255 => {
                let number = reader.byte()?;
                let key = password::derive(&mut reader, password, number, ctx)?;
                let cipher = Cipher::numbered(number, &key)?;
                let iv = reader.take(cipher.block_bytes())?;
                let mut plain = reader.0.to_vec();
                cipher.apply(Mode::Cfb, Direction::Decrypt, iv, &mut plain, ctx)?;
                plain
            }
            _ => return Err(failure("Corrupt key packet")),
        };
        let is_intact = match protection {
            254 => plain
                .split_last_chunk::<20>()
                .is_some_and(|(own, hash)| Sha1::digest(own)[..] == hash[..]),
            _ => plain.split_last_chunk::<2>().is_some_and(|(own, check)| sum(own) == *check),
        };
        match is_intact {
            true => Reader(&plain).integer(),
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

/// Of the key, without the cipher's number before it.
fn checksum(session: &[u8]) -> [u8; 2] {
    sum(session.get(1..).unwrap_or_default())
}

fn sum(bytes: &[u8]) -> [u8; 2] {
    bytes.iter().fold(0_u16, |sum, byte| sum.wrapping_add(u16::from(*byte))).to_be_bytes()
}
