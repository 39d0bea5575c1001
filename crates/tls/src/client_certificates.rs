//! The certificates of SQL clients. The handshake only proves that the client has the key. Its chain is checked at the login,
//! where the rule that applies is known.

use crate::x509::signature::{self, Verdict};
use crate::x509::{Certificate, Purpose, RevocationList, TrustStore};
use crate::{Result, error, provider};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use std::sync::Arc;
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::WebPkiSupportedAlgorithms;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme,
};

const PEM_BYTES_MAX: usize = 256 << 10;

/// It holds an error for a revocation list that format 8 has stored and this one cannot read. That refuses certificates,
/// and leaves the other methods working.
pub struct ClientAuthorities(Result<TrustStore>);

impl ClientAuthorities {
    /// `pem` has the authorities' certificates, and any lists of revoked ones.
    ///
    /// # Errors
    /// It has no certificate, a damaged part, or a private key.
    pub fn parse(pem: &str) -> Result<Self> {
        if pem.len() > PEM_BYTES_MAX || pem.contains("PRIVATE KEY") {
            return Err(error(format_args!(
                "the text must have no private key, and at most {PEM_BYTES_MAX} bytes"
            )));
        }
        let mut listed = Vec::new();
        for der in sections::<CertificateDer<'static>>(pem)? {
            match Certificate::parse(&der) {
                Ok(certificate) => listed.push(certificate),
                // A stored setting may hold it, and an error would stop the logins of every method.
                Err(cause) if RootCertStore::empty().add(der.clone()).is_ok() => {
                    tracing::warn!(%cause, "ignored a malformed certificate of login_authorities");
                }
                Err(cause) => return Err(error(cause)),
            }
        }
        if !pem.contains("-----BEGIN CERTIFICATE-----") {
            return Err(error("the text has no certificate"));
        }
        let lists = sections::<CertificateRevocationListDer<'static>>(pem)?;
        match lists.iter().map(|der| RevocationList::parse(der)).collect::<Result<Vec<_>>>() {
            Ok(revocations) => {
                Ok(Self(Ok(TrustStore { listed, revocations, requires_lists: false })))
            }
            Err(cause) if Self::is_readable_by_format_8(pem) => Ok(Self(Err(cause))),
            Err(cause) => Err(cause),
        }
    }

    /// Nodes of format 8 parse the text with rustls, which refuses more, such as revocation lists of version 1.
    pub fn is_readable_by_format_8(pem: &str) -> bool {
        let (Ok(certificates), Ok(lists)) = (sections(pem), sections(pem)) else { return false };
        let mut roots = RootCertStore::empty();
        let (_, unreadable) = roots.add_parsable_certificates(certificates);
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
        unreadable == 0 && builder.with_crls(lists).build().is_ok()
    }

    /// Returns the common name of the first certificate.
    ///
    /// # Errors
    /// The chain is empty, foreign, expired or revoked.
    pub fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<Option<String>> {
        let (own, intermediates) =
            chain.split_first().ok_or_else(|| error("the client has sent no certificate"))?;
        let store = self.0.as_ref().map_err(Clone::clone)?;
        Ok(store.verify(own, intermediates, Purpose::Client, UnixTime::now())?.common_name())
    }
}

/// The text may be indented, as in a SQL script.
fn sections<T: PemObject>(pem: &str) -> Result<Vec<T>> {
    let lines = Vec::from_iter(pem.lines().map(|line| line.trim_start_matches('\u{feff}').trim()));
    T::pem_slice_iter(lines.join("\n").as_bytes()).map(|section| section.map_err(error)).collect()
}

#[derive(Debug)]
pub(crate) struct ProofOfKey(pub WebPkiSupportedAlgorithms);

impl ClientCertVerifier for ProofOfKey {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Verdict<ClientCertVerified> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict<HandshakeSignatureValid> {
        signature::verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict<HandshakeSignatureValid> {
        signature::verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
