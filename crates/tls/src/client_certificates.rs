//! The certificates of SQL clients. The handshake only proves that the client has the key. Its chain is checked at the login,
//! where the rule that applies is known.

use crate::{Result, error, provider};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use std::sync::Arc;
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    self, DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme,
};
use x509_certificate::X509Certificate;

const PEM_BYTES_MAX: usize = 256 << 10;

/// A verifier without revocations, and one for each list: rustls would read only the first list of an authority.
pub struct ClientAuthorities(Vec<Arc<dyn ClientCertVerifier>>);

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
        let pem =
            Vec::from_iter(pem.lines().map(|line| line.trim_start_matches('\u{feff}').trim()))
                .join("\n");
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
            roots.add(certificate.map_err(error)?).map_err(error)?;
        }
        let revoked = CertificateRevocationListDer::pem_slice_iter(pem.as_bytes())
            .map(|list| list.map_err(error))
            .collect::<Result<Vec<_>>>()?;
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider())
            .allow_unknown_revocation_status();
        let lists = revoked.into_iter().map(Some).chain([None]);
        lists
            .map(|list| builder.clone().with_crls(list).build().map_err(error))
            .collect::<Result<_>>()
            .map(Self)
    }

    /// Returns the common name of the first certificate.
    ///
    /// # Errors
    /// The chain is empty, foreign, expired or revoked.
    pub fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<Option<String>> {
        let (own, intermediates) =
            chain.split_first().ok_or_else(|| error("the client has sent no certificate"))?;
        for verifier in &self.0 {
            verifier.verify_client_cert(own, intermediates, UnixTime::now()).map_err(error)?;
        }
        Ok(X509Certificate::from_der(own)
            .map_err(error)?
            .subject_common_name()
            .filter(|name| !name.contains('\0')))
    }
}

#[derive(Debug)]
pub(crate) struct ProofOfKey(pub WebPkiSupportedAlgorithms);

type Verdict<T> = std::result::Result<T, rustls::Error>;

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
        verify_tls12_signature(message, certificate, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict<HandshakeSignatureValid> {
        verify_tls13_signature(message, certificate, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
