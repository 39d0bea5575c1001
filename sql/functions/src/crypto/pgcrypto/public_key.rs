//! Encryption of session keys with RSA and Elgamal, in constant time. The letters are those of RFC 4880, section 5.5.
//!
//! The `rsa` crate blinds each decryption, and answers bad padding with a pseudorandom message. It refuses some keys
//! that PostgreSQL accepts: under 1,024 or over 8,192 bits, with a public exponent over 33 bits, or with primes of
//! unequal length. Those, and Elgamal, which RustCrypto lacks, use [`Modulus`].

use super::modular::{Modulus, integer};
use super::packets::{Reader, encode_integer, without_leading_zeros};
use super::{Secret, corrupt, failure, random_bytes, session_key};
use crypto_bigint::BoxedUint;
use expr::{EvalContext, Result};
use rsa::Pkcs1v15Encrypt;
use rsa::traits::PublicKeyParts as _;

const MODULUS_BITS_MIN: u32 = 512;

pub(super) enum PublicKey {
    Rsa { n: BoxedUint, e: Vec<u8> },
    Elgamal { p: BoxedUint, g: Vec<u8>, y: Vec<u8> },
}

impl PublicKey {
    /// `None` for an algorithm that only signs.
    pub fn read(algorithm: u8, reader: &mut Reader<'_>) -> Result<Option<Self>> {
        let mut next = || reader.integer().map(|bytes| without_leading_zeros(bytes).to_vec());
        let key = match algorithm {
            1 | 2 => Self::Rsa { n: integer(&next()?), e: next()? },
            16 => Self::Elgamal { p: integer(&next()?), g: next()?, y: next()? },
            3 | 17 => return Ok(None),
            _ => return Err(failure("Unknown public-key encryption algorithm")),
        };
        if key.modulus().bit_width() < MODULUS_BITS_MIN {
            return Err(failure("Corrupt key packet"));
        }
        Ok(Some(key))
    }

    /// The integers of a session key packet.
    pub fn encrypt(&self, session: &[u8], ctx: &EvalContext<'_>) -> Result<Vec<u8>> {
        let encoded = session_key::encode(session);
        if let Some(key) = self.rsa_public() {
            ctx.charge(key.size().pow(2))?;
            let encrypted = key.encrypt(&mut rand::rng(), Pkcs1v15Encrypt, &encoded);
            return Ok(encode_integer(&encrypted.map_err(|_| failure("Math operation failed"))?));
        }
        let modulus = Modulus::new(self.modulus())?;
        let padded = session_key::pad(&encoded, modulus.bytes);
        let integers = match self {
            Self::Rsa { e, .. } => vec![modulus.pow(&padded, e, ctx)?],
            Self::Elgamal { g, y, .. } => {
                let k = Secret::new(random_bytes(modulus.bytes - 1));
                let shared = modulus.pow(y, &k, ctx)?;
                vec![modulus.pow(g, &k, ctx)?, shared.mul(&modulus.reduce(&padded))]
            }
        };
        Ok(integers.iter().flat_map(|value| encode_integer(&modulus.encode(value))).collect())
    }

    /// The session, from the integers of its packet and those of the secret key.
    pub fn decrypt(
        &self,
        mut encrypted: Reader<'_>,
        secret: &[u8],
        ctx: &EvalContext<'_>,
    ) -> Result<Secret> {
        let first = without_leading_zeros(encrypted.integer()?);
        if let Some(key) = self.rsa_private(secret) {
            ctx.charge(key.size().pow(3))?;
            // OpenPGP omits leading zeros, and PKCS #1 requires them.
            let mut whole = vec![0; key.size().saturating_sub(first.len())];
            whole.extend_from_slice(first);
            let encoded = key.decrypt_blinded(&mut rand::rng(), Pkcs1v15Encrypt, &whole);
            return session_key::decode(&Secret::new(encoded.map_err(|_| corrupt())?));
        }
        let modulus = Modulus::new(self.modulus())?;
        let power = modulus.pow(first, Reader(secret).integer()?, ctx)?;
        let padded = match self {
            Self::Rsa { .. } => power,
            Self::Elgamal { .. } => {
                let inverse = power.invert().into_option().ok_or_else(corrupt)?;
                inverse.mul(&modulus.reduce(encrypted.integer()?))
            }
        };
        session_key::decode(session_key::unpad(&Secret::new(modulus.encode(&padded))))
    }

    fn modulus(&self) -> &BoxedUint {
        let (Self::Rsa { n: modulus, .. } | Self::Elgamal { p: modulus, .. }) = self;
        modulus
    }

    fn rsa_public(&self) -> Option<rsa::PublicKey> {
        let Self::Rsa { n, e } = self else { return None };
        rsa::PublicKey::new(n.clone(), integer(e)).ok()
    }

    fn rsa_private(&self, secret: &[u8]) -> Option<rsa::PrivateKey> {
        let (e, mut reader) = (self.rsa_public()?.e().clone(), Reader(secret));
        let mut next = || reader.integer().ok().map(integer);
        let (d, p, q) = (next()?, next()?, next()?);
        rsa::PrivateKey::from_components(self.modulus().clone(), e, d, vec![p, q]).ok()
    }
}
