//! Mutual TLS 1.3 between nodes. Any certificate of a trusted authority admits its holder, unless the members' names are
//! given. Then it must have one of them, no matter which: every member may call every service.
//!
//! While a secret is replaced, a node has two authorities. The caller names the one that it wants in the handshake (SNI),
//! and tries the other if that fails. So two nodes talk as long as they share any secret.
//!
//! In TLS 1.3 a caller finishes its handshake before the called node has checked its certificate. The called node therefore
//! sends one byte first, and a refusal fails the connection attempt instead of the first call.

use crate::authority::Usage;
use crate::files::{Certified, read_certificates};
use crate::node_verifier::NodeVerifier;
use crate::renewed::Renewed;
use crate::{Authority, ClientStream, Result, ServerStream, error, provider};
use rustls::client::danger::ServerCertVerifier;
use rustls::server::{Acceptor, ParsedCertificate, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector, rustls};

const ADMITTED: u8 = 1;
/// What callers with an operator's certificates put in SNI.
const OWN_PKI_NAME: &str = "pki.node.invalid";

/// Where a node's certificate comes from.
pub enum NodeSource {
    /// The authorities of the cluster's secrets.
    Issued(Vec<Arc<Authority>>),
    /// PEM files of an operator's own PKI.
    Files { authority: PathBuf, certificate: PathBuf, key: PathBuf },
}

pub struct NodeTls {
    credentials: Renewed<Vec<Credential>>,
    /// Empty: any.
    names: Vec<ServerName<'static>>,
}

/// Both directions, under one authority.
struct Credential {
    name: String,
    server: Arc<ServerConfig>,
    client: TlsConnector,
}

impl NodeTls {
    /// # Errors
    /// A file cannot be read, or the certificate would not be accepted by the other nodes.
    pub fn new(source: NodeSource) -> Result<Self> {
        let is_issued = matches!(source, NodeSource::Issued(_));
        Renewed::new(is_issued, move |now| credentials(&source, now))
            .map(|credentials| Self { credentials, names: Vec::new() })
    }

    /// Talks only to nodes whose certificates have one of these DNS names or IP addresses.
    ///
    /// # Errors
    /// A name is neither.
    pub fn with_names(self, names: &[String]) -> Result<Self> {
        let parse = |name: &String| {
            ServerName::try_from(name.clone())
                .map_err(|cause| error(format_args!("{name:?}: {cause}")))
        };
        Ok(Self { names: names.iter().map(parse).collect::<Result<_>>()?, ..self })
    }

    fn check_name(&self, connection: &rustls::CommonState) -> io::Result<()> {
        let certificate = connection
            .peer_certificates()
            .and_then(|chain| ParsedCertificate::try_from(chain.first()?).ok());
        let has_name = |own: ParsedCertificate<'_>| {
            self.names.iter().any(|name| rustls::client::verify_server_name(&own, name).is_ok())
        };
        match self.names.is_empty() || certificate.is_some_and(has_name) {
            true => Ok(()),
            false => Err(io::Error::other("its certificate has none of the names in --rpc-names")),
        }
    }

    /// Reads the files again.
    ///
    /// # Errors
    /// As [`new`](Self::new). The old certificates stay in use.
    pub fn reload(&self) -> Result<()> {
        self.credentials.renew(SystemTime::now())
    }

    /// # Errors
    /// The caller is no member; the message says why.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<ServerStream<S>> {
        let started = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let credentials = self.credentials.at(SystemTime::now());
        let wanted = started.client_hello().server_name().map(str::to_owned);
        let Some(credential) = credentials.iter().find(|own| wanted.as_ref() == Some(&own.name))
        else {
            // The handshake still runs, so that the caller sees a certificate which it does not trust and can say so.
            let _ = started.into_stream(credentials[0].server.clone()).await;
            return Err(io::Error::other("it has another cluster secret, or none"));
        };
        let mut stream = started.into_stream(credential.server.clone()).await?;
        self.check_name(stream.get_ref().1)?;
        stream.write_u8(ADMITTED).await?;
        stream.flush().await?;
        Ok(stream)
    }

    /// `dial` opens a connection, once for each authority that is tried.
    ///
    /// # Errors
    /// Outside, that of `dial`. Inside, why the last handshake failed.
    pub async fn connect<S, F>(
        &self,
        dial: impl Fn() -> F,
    ) -> io::Result<io::Result<ClientStream<S>>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
        F: Future<Output = io::Result<S>>,
    {
        let mut outcome = Err(io::Error::other("this node has no certificate"));
        for credential in self.credentials.at(SystemTime::now()).iter() {
            outcome = credential
                .connect(dial().await?)
                .await
                .and_then(|stream| self.check_name(stream.get_ref().1).map(|()| stream));
            if outcome.is_ok() {
                break;
            }
        }
        Ok(outcome)
    }
}

fn credentials(source: &NodeSource, now: SystemTime) -> Result<Vec<Credential>> {
    match source {
        NodeSource::Issued(authorities) => {
            let credential = |authority: &Arc<Authority>| {
                let name = format!("{}.node.invalid", authority.id());
                let own =
                    authority.issue(std::slice::from_ref(&name), Usage::ServerAndClient, now)?;
                Credential::new(name, vec![authority.der()], own)
            };
            authorities.iter().map(credential).collect()
        }
        NodeSource::Files { authority, certificate, key } => {
            let (roots, own) = (read_certificates(authority)?, Certified::read(certificate, key)?);
            Ok(vec![Credential::new(OWN_PKI_NAME.to_owned(), roots, own)?])
        }
    }
}

impl Credential {
    fn new(
        name: String,
        authorities: Vec<CertificateDer<'static>>,
        own: Certified,
    ) -> Result<Self> {
        let mut roots = RootCertStore::empty();
        authorities.into_iter().try_for_each(|authority| roots.add(authority)).map_err(error)?;
        let (roots, versions) = (Arc::new(roots), [&rustls::version::TLS13]);
        let of_callers = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider())
            .build()
            .map_err(error)?;
        let of_called = NodeVerifier::new(roots);
        let server_name = ServerName::try_from(name.as_str()).map_err(error)?;
        let (certificate, intermediates, now) = (&own.chain[0], &own.chain[1..], UnixTime::now());
        of_callers
            .verify_client_cert(certificate, intermediates, now)
            .and_then(|_| of_called.verify_server_cert(certificate, intermediates, &server_name, &[], now))
            .map_err(|cause| error(format_args!("the node's certificate must be valid for clients and servers under the authority: {cause}")))?;
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&versions)
            .and_then(|builder| {
                builder
                    .with_client_cert_verifier(of_callers)
                    .with_single_cert(own.chain.clone(), own.key.clone_key())
            })
            .map_err(error)?;
        // Connections last long, and each new one has its certificate checked.
        server.send_tls13_tickets = 0;
        let client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&versions)
            .and_then(|builder| {
                builder
                    .dangerous()
                    .with_custom_certificate_verifier(of_called)
                    .with_client_auth_cert(own.chain, own.key)
            })
            .map_err(error)?;
        Ok(Self { name, server: Arc::new(server), client: Arc::new(client).into() })
    }

    async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<ClientStream<S>> {
        let name = ServerName::try_from(self.name.clone()).map_err(io::Error::other)?;
        let mut stream = self.client.connect(name, stream).await?;
        match stream.read_u8().await? {
            ADMITTED => Ok(stream),
            _ => Err(io::Error::other("it is no Shanghai node")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(secrets: &[&str]) -> NodeTls {
        let authorities = secrets.iter().map(|secret| Arc::new(Authority::derive(secret).unwrap()));
        NodeTls::new(NodeSource::Issued(authorities.collect())).unwrap()
    }

    /// Whether each side has accepted the other.
    async fn meet(caller: &NodeTls, called: NodeTls) -> (bool, bool) {
        let (dialed, mut arrivals) = tokio::sync::mpsc::unbounded_channel();
        let accepting = tokio::spawn(async move {
            let mut admitted = Vec::new();
            while let Some(stream) = arrivals.recv().await {
                admitted.extend(called.accept(stream).await);
            }
            admitted.len()
        });
        let connected = caller.connect(move || {
            let (own, other) = tokio::io::duplex(1 << 16);
            dialed.send(other).unwrap();
            async { Ok(own) }
        });
        (connected.await.unwrap().is_ok(), accepting.await.unwrap() == 1)
    }

    #[tokio::test]
    async fn nodes_talk_exactly_if_they_share_a_secret() {
        let files: [&[&str]; 5] =
            [&["old"], &["old", "new"], &["new", "old"], &["new"], &["other"]];
        for (caller, called) in files.into_iter().flat_map(|a| files.map(|b| (a, b))) {
            let share = caller.iter().any(|secret| called.contains(secret));
            assert_eq!(
                meet(&node(caller), node(called)).await,
                (share, share),
                "{caller:?} calls {called:?}"
            );
        }
    }

    /// The authority's certificate and id are public, so a stranger can trust the cluster and name it.
    #[tokio::test]
    async fn a_caller_that_only_trusts_the_authority_is_refused() {
        let (ours, theirs) =
            (Authority::derive("ours").unwrap(), Authority::derive("theirs").unwrap());
        let stranger = Renewed::new(false, move |now| {
            let name = format!("{}.node.invalid", ours.id());
            let own = theirs.issue(std::slice::from_ref(&name), Usage::ServerAndClient, now)?;
            Ok(vec![Credential::new(name, vec![ours.der(), theirs.der()], own)?])
        });
        assert_eq!(
            meet(&NodeTls { credentials: stranger.unwrap(), names: Vec::new() }, node(&["ours"]))
                .await,
            (false, false)
        );
    }
}
