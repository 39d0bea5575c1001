//! Opens and accepts the connections between nodes, with mutual TLS if this node has credentials. Both sides of a refused
//! connection log why.

use crate::handshake::HANDSHAKE_TIMEOUT;
use crate::listener::Connection;
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tls::{ClientStream, NodeTls, ServerStream};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::either::Either;
use tonic::codegen::http::Uri;

/// What a node with credentials answers to every call in clear text.
pub(super) const NEEDS_CREDENTIALS: &str = "it needs the cluster's secret or certificates: give --cluster-secret-file, or --rpc-ca, --rpc-cert and --rpc-key";
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);
/// A refused node tries again several times a second.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
const WARNED_PEERS_MAX: usize = 100;

pub(super) struct Admission {
    tls: Option<Arc<NodeTls>>,
    /// When each warning was last logged, by its text and peer.
    warned: Mutex<HashMap<(&'static str, String, String), Instant>>,
}

impl Admission {
    pub fn new(tls: Option<Arc<NodeTls>>) -> Arc<Self> {
        Arc::new(Self { tls, warned: Mutex::default() })
    }

    /// For a connection that begins with TLS.
    pub async fn accept(
        self: Arc<Self>,
        connection: Connection,
        peer: SocketAddr,
    ) -> Option<ServerStream<Connection>> {
        let accepted = match &self.tls {
            Some(tls) => tls.accept(connection).await,
            None => Err(io::Error::other(
                "it uses TLS, and this node has no cluster secret or certificate",
            )),
        };
        let stream =
            accepted.inspect_err(|error| self.warn_of_caller(peer, &error.to_string())).ok()?;
        stream.get_ref().0.mark_authenticated();
        Some(stream)
    }

    /// Whether calls that come in clear text are served.
    pub fn admits_clear_text(&self, peer: SocketAddr) -> bool {
        if self.tls.is_some() {
            self.warn_of_caller(peer, "it has no cluster secret or certificate");
        }
        self.tls.is_none()
    }

    pub fn warn_of_refusal(&self, address: &str, reason: &str) {
        self.warn("failed to authenticate with a node", address.to_owned(), reason);
    }

    pub fn warn_of_wrong_node(&self, address: &str, reason: &str) {
        self.warn(
            "a connection has reached the wrong node: dialing again",
            address.to_owned(),
            reason,
        );
    }

    fn warn_of_caller(&self, peer: SocketAddr, reason: &str) {
        self.warn("refused a connection to the RPC port", peer.ip().to_string(), reason);
    }

    fn warn(&self, what: &'static str, peer: String, reason: &str) {
        let (mut warned, key) = (self.warned.lock(), (what, peer.clone(), reason.to_owned()));
        warned.retain(|_, at| at.elapsed() < WARNING_INTERVAL);
        if warned.len() < WARNED_PEERS_MAX && !warned.contains_key(&key) {
            warned.insert(key, Instant::now());
            tracing::warn!(peer, reason, "{what}");
        }
    }

    async fn connect(
        &self,
        address: &str,
    ) -> io::Result<Either<TcpStream, Box<ClientStream<TcpStream>>>> {
        let Some(tls) = &self.tls else { return dial(address).await.map(Either::Left) };
        let handshake = timeout(HANDSHAKE_TIMEOUT, tls.connect(|| dial(address))).await??;
        handshake.map(|stream| Either::Right(Box::new(stream))).map_err(|error| {
            let reason = match error.kind() {
                io::ErrorKind::InvalidData => {
                    format!("it has another cluster secret or authority ({error})")
                }
                _ => format!(
                    "it ended the TLS handshake, as a node without a cluster secret does ({error})"
                ),
            };
            self.warn_of_refusal(address, &reason);
            io::Error::other(reason)
        })
    }
}

/// A name is resolved anew for each connection.
async fn dial(address: &str) -> io::Result<TcpStream> {
    let mut last = io::Error::other("the name has no address");
    for address in timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host(address)).await?? {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(address))
            .await
            .unwrap_or_else(|late| Err(late.into()))
        {
            Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// What a channel calls whenever it has no connection.
pub(super) struct Connector {
    pub admission: Arc<Admission>,
    pub address: Arc<str>,
}

impl tonic::codegen::Service<Uri> for Connector {
    type Response = TokioIo<Either<TcpStream, Box<ClientStream<TcpStream>>>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (admission, address) = (self.admission.clone(), self.address.clone());
        Box::pin(async move {
            // `classify` knows by the word "connect" that nothing was sent.
            let failed = |error| io::Error::other(format!("failed to connect: {error}"));
            admission.connect(&address).await.map(TokioIo::new).map_err(failed)
        })
    }
}
