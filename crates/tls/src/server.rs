//! The certificate that clients see on the SQL port and the HTTP port.

use crate::authority::Usage;
use crate::client_certificates::ProofOfKey;
use crate::files::Certified;
use crate::renewed::Renewed;
use crate::{Authority, Result, end_point, error, provider};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::sign::SingleCertAndKey;

/// Where the certificate comes from.
pub enum ServerSource {
    /// PEM files: the chain and its key.
    Files { certificate: PathBuf, key: PathBuf },
    /// The cluster's authority issues it for these DNS names and IP addresses.
    Issued { authority: Arc<Authority>, names: Vec<String> },
    /// A self-signed certificate for development, kept in this directory.
    SelfSigned { directory: PathBuf },
}

/// Which TCP clients must use TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Requirement {
    #[default]
    None,
    BeyondLoopback,
    All,
}

impl Requirement {
    pub fn applies_to(self, client: IpAddr) -> bool {
        match self {
            Self::None => false,
            Self::BeyondLoopback => !client.to_canonical().is_loopback(),
            Self::All => true,
        }
    }
}

pub struct ServerTls(Renewed<Presented>);

/// The certificate at one moment. A connection keeps it, because SCRAM's channel binding must use the one that the client saw.
pub struct Presented {
    sql: TlsAcceptor,
    sql_with_certificate: TlsAcceptor,
    pub http: TlsAcceptor,
    /// The data of `tls-server-end-point`. `None`: the certificate's signature allows no channel binding.
    pub end_point_hash: Option<Vec<u8>>,
}

impl Presented {
    pub fn sql(&self, asks_for_certificate: bool) -> &TlsAcceptor {
        if asks_for_certificate { &self.sql_with_certificate } else { &self.sql }
    }
}
impl ServerTls {
    /// What PostgreSQL 17 clients negotiate when they open TLS without asking first.
    pub const SQL_ALPN: &[u8] = b"postgresql";

    /// # Errors
    /// The certificate cannot be read or made, or does not fit its key.
    pub fn new(source: ServerSource) -> Result<Self> {
        let is_issued = matches!(source, ServerSource::Issued { .. });
        Renewed::new(is_issued, move |now| present(&source, now)).map(Self)
    }

    pub fn current(&self) -> Arc<Presented> {
        self.0.at(SystemTime::now())
    }

    /// Reads the files again.
    ///
    /// # Errors
    /// As [`new`](Self::new). The old certificate stays in use.
    pub fn reload(&self) -> Result<()> {
        self.0.renew(SystemTime::now())
    }
}

fn present(source: &ServerSource, now: SystemTime) -> Result<Presented> {
    let certified = match source {
        ServerSource::Files { certificate, key } => Certified::read(certificate, key)?,
        ServerSource::Issued { authority, names } => authority.issue(names, Usage::Server, now)?,
        ServerSource::SelfSigned { directory } => Certified::self_signed(directory)?,
    };
    let end_point_hash =
        certified.chain.first().and_then(|certificate| end_point::hash(certificate));
    let own = Arc::new(SingleCertAndKey::from(certified.into_signer()?));
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(error)?;
    let verifier = Arc::new(ProofOfKey(provider().signature_verification_algorithms));
    let asking =
        builder.clone().with_client_cert_verifier(verifier).with_cert_resolver(own.clone());
    let config = builder.with_no_client_auth().with_cert_resolver(own);
    let acceptor = |mut config: ServerConfig, protocol: &[u8]| {
        config.alpn_protocols = vec![protocol.to_vec()];
        TlsAcceptor::from(Arc::new(config))
    };
    Ok(Presented {
        sql: acceptor(config.clone(), ServerTls::SQL_ALPN),
        sql_with_certificate: acceptor(asking, ServerTls::SQL_ALPN),
        http: acceptor(config, b"http/1.1"),
        end_point_hash,
    })
}
