//! The signatures of certificates, revocation lists and handshakes, for certificates of any X.509 version.

use crate::provider;
use der::asn1::BitString;
use der::{Any, Decode, Encode, Sequence, Tagged};
use rustls_pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::verify_tls13_signature_with_raw_key;
use tokio_rustls::rustls::{self, CertificateError, DigitallySignedStruct};
use x509_cert::spki::SubjectPublicKeyInfoOwned as PublicKey;

pub(crate) type Verdict<T> = Result<T, rustls::Error>;

/// The outer layer of a certificate or a revocation list. It keeps the signed bytes as they came.
#[derive(Debug, PartialEq, Sequence)]
pub(super) struct Signed {
    pub content: Any,
    algorithm: Any,
    signature: BitString,
}

impl Signed {
    pub fn is_signed_by(&self, key: &PublicKey) -> bool {
        let Ok(message) = self.content.to_der() else { return false };
        provider().signature_verification_algorithms.all.iter().any(|algorithm| {
            *algorithm.signature_alg_id() == *self.algorithm.value()
                && verifies(*algorithm, key, &message, self.signature.raw_bytes())
        })
    }
}

pub(crate) fn verify_tls12(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Verdict<HandshakeSignatureValid> {
    let (key, schemes) =
        (key_of(certificate)?, provider().signature_verification_algorithms.mapping);
    let is_valid = schemes
        .iter()
        .filter(|(scheme, _)| *scheme == signed.scheme)
        .flat_map(|(_, algorithms)| *algorithms)
        .any(|algorithm| verifies(*algorithm, &key, message, signed.signature()));
    Ok(is_valid.then(HandshakeSignatureValid::assertion).ok_or(CertificateError::BadSignature)?)
}

pub(crate) fn verify_tls13(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Verdict<HandshakeSignatureValid> {
    let algorithms = provider().signature_verification_algorithms;
    verify_tls13_signature_with_raw_key(message, &encoded_key_of(certificate)?, signed, &algorithms)
}

pub(crate) fn encoded_key_of(certificate: &[u8]) -> Verdict<SubjectPublicKeyInfoDer<'static>> {
    Ok(key_of(certificate)?.to_der().map_err(|_| CertificateError::BadEncoding)?.into())
}

/// It decodes no other field, so an oddity there cannot fail a connection that verifies nothing.
fn key_of(certificate: &[u8]) -> Verdict<PublicKey> {
    let fields = Signed::from_der(certificate).and_then(|own| own.content.decode_as::<Vec<Any>>());
    // After the optional version come the serial number, algorithm, issuer, validity and subject.
    let key = fields.iter().flatten().skip_while(|field| field.tag().is_context_specific()).nth(5);
    Ok(key.and_then(|key| key.decode_as().ok()).ok_or(CertificateError::BadEncoding)?)
}

fn verifies(
    algorithm: &dyn SignatureVerificationAlgorithm,
    key: &PublicKey,
    message: &[u8],
    signature: &[u8],
) -> bool {
    Any::encode_from(&key.algorithm)
        .is_ok_and(|kind| *kind.value() == *algorithm.public_key_alg_id())
        && algorithm
            .verify_signature(key.subject_public_key.raw_bytes(), message, signature)
            .is_ok()
}
