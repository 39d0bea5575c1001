//! TLS towards a server outside the cluster: a database, with libpq's options, or any other, by the rules of the web.

use crate::files::{
    Certified, has_key, read_certificates, read_revocation_lists, revocation_files,
};
use crate::x509::signature::{self, Verdict};
use crate::x509::{Certificate, Purpose, TrustStore};
use crate::{ClientStream, Error, Result, ServerTls, end_point, error, provider};
use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, OtherError,
    RootCertStore, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, rustls};

/// Verifies the server with the operating system's authorities.
///
/// # Errors
/// The handshake fails.
pub async fn connect_with_system_roots<S: AsyncRead + AsyncWrite + Unpin>(
    host: &str,
    socket: S,
) -> Result<ClientStream<S>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let builder =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let config = builder.map_err(error)?.with_root_certificates(roots).with_no_client_auth();
    let name = ServerName::try_from(host.to_owned()).map_err(error)?;
    TlsConnector::from(Arc::new(config)).connect(name, socket).await.map_err(error)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// The connection is encrypted, and any certificate is accepted.
    None,
    Authority,
    /// The authority and the host name.
    Full,
}

/// The TLS options of a connection to a database.
pub struct ClientTls<'a> {
    pub verification: Verification,
    /// A PEM file. `None`: the operating system's authorities.
    pub roots: Option<&'a Path>,
    /// With this file or the directory, every authority of the chain needs a current revocation list.
    pub revocation_file: Option<&'a Path>,
    /// As `openssl rehash` prepares it.
    pub revocation_directory: Option<&'a Path>,
    /// The files of a client certificate and its key. One file for both counts only if it has a key.
    pub identity: Option<(&'a Path, &'a Path)>,
    pub key_password: Option<&'a str>,
    pub sends_host_name: bool,
    pub allows_tls12: bool,
    pub allows_tls13: bool,
}

/// What a completed handshake has established.
#[derive(Default)]
pub struct Handshake {
    /// The hash of the server's certificate, for channel binding.
    pub end_point_hash: Option<Vec<u8>>,
    pub has_sent_certificate: bool,
    /// The server has confirmed PostgreSQL's protocol by ALPN.
    pub has_protocol: bool,
}

pub enum ConnectError {
    /// One end has refused the other.
    Refused(Error),
    /// This end cannot use a file, or lacks the server's algorithms. That is no reason to go on in clear text.
    Unusable(Error),
}

impl From<io::Error> for ConnectError {
    fn from(cause: io::Error) -> Self {
        use rustls::Error::{AlertReceived, InvalidCertificate};
        match cause.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(InvalidCertificate(CertificateError::Other(reason))) => Self::Refused(
                reason.0.downcast_ref::<Error>().cloned().unwrap_or_else(|| error(reason)),
            ),
            Some(InvalidCertificate(_) | AlertReceived(AlertDescription::HandshakeFailure)) => {
                Self::Unusable(error(format_args!(
                    "the server's key or ciphers are not supported: {cause}"
                )))
            }
            _ => Self::Refused(error(&cause)),
        }
    }
}

impl ClientTls<'_> {
    /// # Errors
    /// A file cannot be read, or the handshake fails.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        socket: S,
    ) -> std::result::Result<(ClientStream<S>, Handshake), ConnectError> {
        let (config, identity) = self.config(host).map_err(ConnectError::Unusable)?;
        // This name serves only for SNI, which rustls leaves out for an address.
        let name = ServerName::try_from(host.to_owned()).unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let stream = TlsConnector::from(Arc::new(config)).connect(name, socket).await?;
        let (_, session) = stream.get_ref();
        let handshake = Handshake {
            end_point_hash: session
                .peer_certificates()
                .and_then(|chain| end_point::hash(chain.first()?)),
            has_sent_certificate: identity.is_sent.load(Ordering::Relaxed),
            has_protocol: session.alpn_protocol().is_some(),
        };
        Ok((stream, handshake))
    }

    fn config(&self, host: &str) -> Result<(ClientConfig, Arc<Identity>)> {
        let files = self.identity.filter(|(chain, key)| chain != key || has_key(key));
        if files != self.identity {
            tracing::warn!("sending no client certificate, because it has no private key");
        }
        let key = files.map(|(chain, key)| {
            Certified::read_with_password(chain, key, self.key_password)?.into_signer()
        });
        let identity =
            Arc::new(Identity { key: key.transpose()?, is_sent: AtomicBool::new(false) });
        let verifier = Verifier {
            store: (self.verification != Verification::None)
                .then(|| self.trust_store())
                .transpose()?,
            host: (self.verification == Verification::Full).then(|| host.to_owned()),
        };
        let versions = [self.allows_tls13.then_some(&TLS13), self.allows_tls12.then_some(&TLS12)];
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&Vec::from_iter(versions.into_iter().flatten()))
            .map_err(error)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(identity.clone());
        config.enable_sni = self.sends_host_name;
        config.alpn_protocols = vec![ServerTls::SQL_ALPN.to_vec()];
        Ok((config, identity))
    }

    fn trust_store(&self) -> Result<TrustStore> {
        let roots = match self.roots {
            Some(path) => read_certificates(path)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let requires_lists = self.revocation_file.or(self.revocation_directory).is_some();
        let mut files = self.revocation_directory.map_or(Ok(Vec::new()), revocation_files)?;
        files.extend(self.revocation_file.map(Path::to_owned));
        files.extend(self.roots.filter(|_| requires_lists).map(Path::to_owned));
        let mut revocations = Vec::new();
        for file in files {
            revocations.extend(read_revocation_lists(&file)?);
        }
        let listed = roots.iter().filter_map(|der| Certificate::parse(der).ok()).collect();
        Ok(TrustStore { listed, revocations, requires_lists })
    }
}

#[derive(Debug)]
struct Identity {
    key: Option<Arc<CertifiedKey>>,
    is_sent: AtomicBool,
}

impl ResolvesClientCert for Identity {
    fn resolve(&self, _: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let key = self.key.clone().filter(|own| own.key.choose_scheme(schemes).is_some());
        self.is_sent.store(key.is_some(), Ordering::Relaxed);
        key
    }

    fn has_certs(&self) -> bool {
        self.key.is_some()
    }
}

/// A field that is `None` is not checked.
#[derive(Debug)]
struct Verifier {
    store: Option<TrustStore>,
    host: Option<String>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Verdict<ServerCertVerified> {
        if let Some(store) = &self.store {
            store
                .verify(certificate, intermediates, Purpose::Server, now)
                .and_then(|own| self.host.as_ref().map_or(Ok(()), |host| own.check_host(host)))
                .map_err(|reason| CertificateError::Other(OtherError(Arc::new(reason))))?;
        }
        Ok(ServerCertVerified::assertion())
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
        provider().signature_verification_algorithms.supported_schemes()
    }
}
