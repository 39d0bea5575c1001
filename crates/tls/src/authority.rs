//! The certificate authority that follows from a cluster secret. Every node derives the same one, so each can issue its own
//! certificates and none has to store or send a key.
//!
//! ```text
//! key = the first HKDF-SHA256(salt "shanghai cluster secret", secret, info "authority" ‖ counter) that is a P-256 scalar
//! ```
//!
//! The derivation and the subject's name are a format: nodes and clients of different releases rely on them. The curve is
//! P-256 because libpq's channel binding and browsers do not take certificates signed with Ed25519.

use crate::files::Certified;
use crate::secret::hex;
use crate::{Result, error};
use p256::pkcs8::EncodePrivateKey;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
    date_time_ymd,
};
use ring::{digest, hkdf};
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use std::time::{Duration, SystemTime};

const SALT: &[u8] = b"shanghai cluster secret";
/// A certificate is valid from so long before it is issued to so long after. Clocks may differ by almost as much.
const VALIDITY: Duration = Duration::from_secs(30 * 24 * 60 * 60);

pub struct Authority {
    id: String,
    issuer: Issuer<'static, KeyPair>,
    certificate: Certificate,
}

/// What a certificate may be used for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    Server,
    ServerAndClient,
}

impl Authority {
    pub(crate) fn derive(secret: &str) -> Result<Self> {
        let extracted = hkdf::Salt::new(hkdf::HKDF_SHA256, SALT).extract(secret.as_bytes());
        let candidate = |counter: u8| {
            let mut scalar = [0; 32];
            extracted
                .expand(&[b"authority", &[counter]], hkdf::HKDF_SHA256)
                .ok()?
                .fill(&mut scalar)
                .ok()?;
            p256::SecretKey::from_slice(&scalar).ok()
        };
        let key =
            (0..=u8::MAX).find_map(candidate).ok_or_else(|| error("the secret gives no key"))?;
        let key = key.to_pkcs8_der().map_err(error)?;
        let key =
            KeyPair::from_pkcs8_der_and_sign_algo(&key.as_bytes().into(), &PKCS_ECDSA_P256_SHA256)
                .map_err(error)?;
        let id = hex(&digest::digest(&digest::SHA256, key.public_key_raw()).as_ref()[..8]);
        let mut params = CertificateParams::default();
        params.distinguished_name = named(&format!("Shanghai cluster {id}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        (params.not_before, params.not_after) =
            (date_time_ymd(2000, 1, 1), date_time_ymd(2200, 1, 1));
        let certificate = params.self_signed(&key).map_err(error)?;
        Ok(Self { id, issuer: Issuer::new(params, key), certificate })
    }

    /// Tells authorities apart in logs. It is made from the public key.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// What clients trust, as PEM.
    pub fn pem(&self) -> String {
        self.certificate.pem()
    }

    pub(crate) fn der(&self) -> CertificateDer<'static> {
        self.certificate.der().clone()
    }

    /// A new key, with a certificate for these DNS names and IP addresses.
    pub(crate) fn issue(
        &self,
        names: &[String],
        usage: Usage,
        now: SystemTime,
    ) -> Result<Certified> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(error)?;
        let mut params = CertificateParams::new(names).map_err(error)?;
        params.distinguished_name = named("Shanghai node");
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        if usage == Usage::ServerAndClient {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        }
        (params.not_before, params.not_after) = ((now - VALIDITY).into(), (now + VALIDITY).into());
        let certificate = params.signed_by(&key, &self.issuer).map_err(error)?;
        Ok(Certified {
            chain: vec![certificate.der().clone()],
            key: PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
        })
    }
}

fn named(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected value was computed with Python's `cryptography` from the formula at the top.
    #[test]
    fn a_secret_gives_the_same_authority_in_every_release() {
        let secret = "6f1c0b5e9a3d47e2b8c4f07a1d92e6b35c8a4f10d7e39b26a0c5f8147e3b9d2c";
        assert_eq!(Authority::derive(secret).unwrap().id(), "c693b94f2864a51e");
    }
}
