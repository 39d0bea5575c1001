//! TLS towards a server outside the cluster, with the degrees of verification that libpq's `sslmode` has.

use crate::files::{Certified, read_certificates};
use crate::{ClientStream, Result, end_point, error, provider};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    self, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// The connection is encrypted, and any certificate is accepted.
    None,
    Authority,
    /// The authority and the host name.
    Full,
}

pub struct ClientTls<'a> {
    pub verification: Verification,
    /// A PEM file. `None`: the operating system's authorities.
    pub roots: Option<&'a Path>,
    /// The PEM files of a client certificate and its key.
    pub identity: Option<(&'a Path, &'a Path)>,
}

impl ClientTls<'_> {
    /// Also returns the hash of the server's certificate, for channel binding.
    ///
    /// # Errors
    /// A file cannot be read, or the handshake fails.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        socket: S,
    ) -> Result<(ClientStream<S>, Option<Vec<u8>>)> {
        let name = ServerName::try_from(host.to_owned()).map_err(error)?;
        let stream = TlsConnector::from(Arc::new(self.config()?))
            .connect(name, socket)
            .await
            .map_err(error)?;
        let hash = stream
            .get_ref()
            .1
            .peer_certificates()
            .and_then(|chain| end_point::hash(chain.first()?));
        Ok((stream, hash))
    }

    fn config(&self) -> Result<ClientConfig> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match self.roots {
            _ if self.verification == Verification::None => Vec::new(),
            Some(path) => read_certificates(path)?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        let verifier = Verifier::new(self.verification, Arc::new(roots));
        let builder =
            ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let builder =
            builder.map_err(error)?.dangerous().with_custom_certificate_verifier(verifier);
        let Some((chain, key)) = self.identity else { return Ok(builder.with_no_client_auth()) };
        let own = Certified::read(chain, key)?;
        builder.with_client_auth_cert(own.chain, own.key).map_err(error)
    }
}

/// As many of rustls's checks of a server's certificate as `verification` asks for.
#[derive(Debug)]
pub(crate) struct Verifier {
    verification: Verification,
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub fn new(verification: Verification, roots: Arc<RootCertStore>) -> Arc<Self> {
        Arc::new(Self {
            verification,
            roots,
            algorithms: provider().signature_verification_algorithms,
        })
    }
}

type Verdict<T> = std::result::Result<T, rustls::Error>;

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Verdict<ServerCertVerified> {
        if self.verification != Verification::None {
            let parsed = ParsedCertificate::try_from(certificate)?;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
            if self.verification == Verification::Full {
                verify_server_name(&parsed, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict<HandshakeSignatureValid> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict<HandshakeSignatureValid> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
