//! The hash of a certificate that binds an authentication to its TLS connection: `tls-server-end-point` of RFC 5929.
//!
//! The hash function is the one in the certificate's signature, with SHA-256 in place of MD5 and SHA-1.
//!
//! ```text
//! Certificate          SEQUENCE { tbsCertificate, AlgorithmIdentifier, signature }
//! AlgorithmIdentifier  SEQUENCE { OID, parameters }
//! RSA-PSS parameters   SEQUENCE { [0] AlgorithmIdentifier of the hash, SHA-1 if it is left out; ... }
//! ```

use sha2::{Digest, Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};

const OID: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
const FIELD_0: u8 = 0xa0;

/// 1.2.840.113549.1.1: RSA signatures (RFC 8017).
const PKCS1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1];
const RSA_PSS: u8 = 10;
/// 1.2.840.10045.4 and 1.2.840.10040.4: ECDSA and DSA with SHA-1 (RFC 3279).
const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4];
const DSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x38, 4];
/// 1.2.840.10045.4.3 and 2.16.840.1.101.3.4.3: ECDSA and DSA with SHA-2 (RFC 5758).
const ECDSA_SHA2: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3];
const DSA_SHA2: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 3];
/// 2.16.840.1.101.3.4.2: the SHA-2 functions themselves.
const SHA2: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2];

/// `None` if the signature names no hash function, as Ed25519's, or one that is not known here.
pub(crate) fn hash(certificate: &[u8]) -> Option<Vec<u8>> {
    let (fields, _) = element(certificate, SEQUENCE)?;
    let (_, after_content) = element(fields, SEQUENCE)?;
    let (mut oid, parameters) = algorithm(after_content)?;
    if oid == (PKCS1, RSA_PSS) {
        match element(element(parameters, SEQUENCE)?.0, FIELD_0) {
            Some((hash, _)) => oid = algorithm(hash)?.0,
            None => return Some(Sha256::digest(certificate).to_vec()),
        }
    }
    Some(match oid {
        // MD5 and SHA-1 first.
        (PKCS1, 4 | 5) | (ECDSA, 1) | (DSA, 3) => Sha256::digest(certificate).to_vec(),
        (PKCS1, 14) | (ECDSA_SHA2 | DSA_SHA2, 1) | (SHA2, 4) => {
            Sha224::digest(certificate).to_vec()
        }
        (PKCS1, 11) | (ECDSA_SHA2 | DSA_SHA2, 2) | (SHA2, 1) => {
            Sha256::digest(certificate).to_vec()
        }
        (PKCS1, 12) | (ECDSA_SHA2 | DSA_SHA2, 3) | (SHA2, 2) => {
            Sha384::digest(certificate).to_vec()
        }
        (PKCS1, 13) | (ECDSA_SHA2 | DSA_SHA2, 4) | (SHA2, 3) => {
            Sha512::digest(certificate).to_vec()
        }
        (PKCS1, 15) | (SHA2, 5) => Sha512_224::digest(certificate).to_vec(),
        (PKCS1, 16) | (SHA2, 6) => Sha512_256::digest(certificate).to_vec(),
        _ => return None,
    })
}

/// The OID of the AlgorithmIdentifier at the start of `der`, as its parent and its last number, and the parameters.
fn algorithm(der: &[u8]) -> Option<((&[u8], u8), &[u8])> {
    let (oid, parameters) = element(element(der, SEQUENCE)?.0, OID)?;
    let (last, parent) = oid.split_last()?;
    Some(((parent, *last), parameters))
}

/// The content of the element at the start of `der`, if it has this tag, and what follows it.
fn element(der: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    let (first, rest) = der.strip_prefix(&[tag])?.split_first()?;
    match first {
        ..=0x7f => rest.split_at_checked(usize::from(*first)),
        0x81..=0x83 => {
            let (length, rest) = rest.split_at_checked(usize::from(first - 0x80))?;
            rest.split_at_checked(length.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
        }
        _ => None,
    }
}
