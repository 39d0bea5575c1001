//! The real [`Transport`]: gRPC over one HTTP/2 connection per peer.
//!
//! One streaming method carries every service: a stream for each service and peer stays open, and
//! its messages are calls and answers with numbers, so no call pays for headers. Large calls and
//! answers travel in parts, between which the small ones pass (`parts.rs`).
//!
//! A call that is part of a trace brings the other node's spans back (`traced.rs`).
//!
//! Each cluster numbers its nodes and ranges from one, and a node may listen where another cluster's did: calls from
//! one cluster to another are refused. So are calls that reach another node than the one that they were meant for
//! (`../identities.rs`), and calls between nodes whose versions are too far apart (`../versions.rs`). A connection to the wrong node
//! is dialed again, which resolves its name again.
//!
//! With a cluster secret or certificates, connections use mutual TLS, and calls in clear text are refused (`admission.rs`).
//!
//! Not here: retries (the caller knows what may be repeated) and ordering between calls.

mod admission;
mod calls;
mod codec;
mod headers;
mod method;
mod parts;
mod service;
mod traced;

use crate::formation::Identity;
use crate::identities::{
    FOREIGN, ForeignContact, Identities, MISDIRECTED, PARTED, REDIAL_INTERVAL,
};
use crate::listener::BoundedListener;
use crate::transport::{Handler, Transport, TransportError};
use crate::versions::{self, Versions};
use admission::{Admission, Connector, NEEDS_CREDENTIALS};
use async_trait::async_trait;
use bytes::Bytes;
use calls::CallStream;
use core_domain::{ClusterVersion, NodeId};
use futures::StreamExt;
use parking_lot::RwLock;
use parts::Window;
use service::NodeService;
use std::collections::{BTreeSet, HashMap};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use telemetry::metrics::{self, HistogramVec, IntCounterVec, MetricFamily};
use telemetry::trace;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use traced::{TRACED_SERVICE, TracedService};

/// The largest message between nodes: a snapshot chunk or a log batch stays well below.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Calls that a server hears of together with their end. Above it, it breaks the connection, and every
/// call on it; a network that was cut for a second brings more than the 20 that are the default.
const GIVEN_UP_CALLS_MAX: usize = 10_000;

type HandlerMap = RwLock<HashMap<&'static str, Arc<dyn Handler>>>;
type Handlers = Arc<HandlerMap>;

/// A node's end of the cluster's network.
pub struct GrpcTransport {
    local_address: String,
    relays: HashMap<String, String>,
    admission: Arc<Admission>,
    handlers: Handlers,
    peers: RwLock<HashMap<String, Arc<PeerConnection>>>,
    identities: Arc<Identities>,
    version: ClusterVersion,
    call_seconds: HistogramVec,
    call_failures: IntCounterVec,
}

/// Dialled at first use and again by itself when it breaks.
struct PeerConnection {
    channel: Channel,
    window: Arc<Window>,
    /// By service; opened again after they have ended.
    streams: RwLock<HashMap<&'static str, Arc<CallStream>>>,
    created: Instant,
    /// It has reached the wrong node, and is to be replaced.
    is_wrong: AtomicBool,
}

impl GrpcTransport {
    /// `local_address` is what others dial.
    pub fn new(local_address: String) -> Arc<Self> {
        Self::with_tls(local_address, None, ClusterVersion::default())
    }

    /// With `tls`, it talks only to nodes that have credentials of the same cluster.
    pub fn with_tls(
        local_address: String,
        tls: Option<Arc<tls::NodeTls>>,
        version: ClusterVersion,
    ) -> Arc<Self> {
        Self::with_relays(local_address, tls, version, HashMap::new())
    }

    /// To reach an address that is a key of `relays`, it dials the key's value.
    pub fn with_relays(
        local_address: String,
        tls: Option<Arc<tls::NodeTls>>,
        version: ClusterVersion,
        relays: HashMap<String, String>,
    ) -> Arc<Self> {
        let (handlers, peers) = Default::default();
        let identities = Arc::new(Identities::new(local_address.clone(), version.clone()));
        let call_seconds = metrics::latency_by(
            "shanghai_peer_call_duration_seconds",
            "Time until another node answered a call, by service.",
            &["service"],
        );
        let call_failures = metrics::counter_by(
            "shanghai_peer_call_failures_total",
            "Calls to other nodes that failed or timed out, by service.",
            &["service"],
        );
        let transport = Self {
            local_address,
            relays,
            admission: Admission::new(tls),
            handlers,
            peers,
            identities,
            version,
            call_seconds,
            call_failures,
        };
        transport.serve_traced_calls(0);
        Arc::new(transport)
    }

    fn serve_traced_calls(&self, node: u64) {
        let handlers = Arc::downgrade(&self.handlers);
        self.register(TRACED_SERVICE, Arc::new(TracedService { handlers, node }));
    }

    /// Answers calls until `shutdown` completes.
    ///
    /// # Errors
    /// The listener's.
    pub async fn serve(
        &self,
        listener: impl Into<BoundedListener>,
        shutdown: impl Future<Output = ()> + Send,
    ) -> Result<(), tonic::transport::Error> {
        // Open streams would hold a graceful end up for ever.
        let stopping = CancellationToken::new();
        let _stops = stopping.clone().drop_guard();
        let stopped = {
            let stopping = stopping.clone();
            async move {
                shutdown.await;
                stopping.cancel();
            }
        };
        let admission = self.admission.clone();
        let incoming = listener
            .into()
            .accepting(move |connection, peer| admission.clone().accept(connection, peer));
        let incoming = incoming.map(Ok::<_, std::convert::Infallible>);
        tonic::transport::Server::builder()
            .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
            .http2_max_pending_accept_reset_streams(Some(GIVEN_UP_CALLS_MAX))
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(16 << 20)
            .add_service(NodeService {
                admission: self.admission.clone(),
                handlers: self.handlers.clone(),
                identities: self.identities.clone(),
                version: self.version.clone(),
                stopping,
            })
            .serve_with_incoming_shutdown(incoming, stopped)
            .await
    }

    fn peer(&self, address: &str) -> Result<Arc<PeerConnection>, TransportError> {
        if let Some(peer) = self.peers.read().get(address).filter(|peer| peer.is_usable()) {
            return Ok(peer.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| unreachable(address, error))?
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(16 << 20);
        let (window, streams) = Default::default();
        let dialed = self.relays.get(address).map_or(address, String::as_str);
        let connector = Connector { admission: self.admission.clone(), address: dialed.into() };
        let peer = PeerConnection {
            channel: endpoint.connect_with_connector_lazy(connector),
            window,
            streams,
            created: Instant::now(),
            is_wrong: AtomicBool::new(false),
        };
        let mut peers = self.peers.write();
        if let Some(peer) = peers.get(address).filter(|peer| peer.is_usable()) {
            return Ok(peer.clone());
        }
        // Calls under way keep the replaced connection open until they end.
        let peer = Arc::new(peer);
        peers.insert(address.to_owned(), peer.clone());
        Ok(peer)
    }

    async fn exchange(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
        keep_waiting: &(dyn Fn() -> bool + Sync),
    ) -> Result<Bytes, TransportError> {
        let (span, began) = (trace::span("call").with("rpc.service", service), Instant::now());
        let (carrier, payload) = match span.is_recorded() {
            true => (TRACED_SERVICE, traced::wrap_call(service, &payload)),
            false => (service, payload),
        };
        let peer = self.peer(address)?;
        let stream = peer.stream(address, carrier, &self.identities, Versions::of(&self.version));
        let answer = stream.call(payload, timeout, keep_waiting).await;
        if let Err(TransportError::Refused { reason, .. }) = &answer {
            self.note_refusal(&peer, address, service, reason);
        }
        let answer =
            answer.inspect_err(|_| self.call_failures.with_label_values(&[service]).inc())?;
        self.call_seconds.with_label_values(&[service]).observe(began.elapsed().as_secs_f64());
        match span.is_recorded() {
            true => traced::unwrap_answer(&span, &answer).ok_or_else(|| lost(address)),
            false => Ok(answer),
        }
    }

    fn note_refusal(&self, peer: &PeerConnection, address: &str, service: &str, reason: &str) {
        match reason {
            NEEDS_CREDENTIALS | PARTED => self.admission.warn_of_refusal(address, reason),
            FOREIGN | MISDIRECTED => self.admission.warn_of_wrong_node(address, reason),
            _ => return,
        }
        if self.identities.note_refusal(address, service, reason) || reason == NEEDS_CREDENTIALS {
            peer.is_wrong.store(true, Ordering::Relaxed);
        }
    }
}

impl PeerConnection {
    fn is_usable(&self) -> bool {
        !self.is_wrong.load(Ordering::Relaxed) || self.created.elapsed() < REDIAL_INTERVAL
    }

    /// The stream that a service's calls share. A new cluster version needs a new one.
    fn stream(
        &self,
        address: &str,
        service: &'static str,
        identities: &Identities,
        versions: Versions,
    ) -> Arc<CallStream> {
        let open = |stream: &&Arc<CallStream>| {
            stream.versions.active >= versions.active && !stream.has_ended()
        };
        if let Some(stream) = self.streams.read().get(service).filter(open) {
            return stream.clone();
        }
        let mut streams = self.streams.write();
        if let Some(stream) = streams.get(service).filter(open) {
            return stream.clone();
        }
        let (channel, window) = (self.channel.clone(), self.window.clone());
        let introduction = identities.introduction(address, service);
        let stream = CallStream::open(channel, window, address, service, introduction, versions);
        streams.insert(service, stream.clone());
        stream
    }
}

#[async_trait]
impl Transport for GrpcTransport {
    fn cluster_version(&self) -> &ClusterVersion {
        &self.version
    }

    fn local_address(&self) -> &str {
        &self.local_address
    }

    async fn call(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        self.exchange(address, service, payload, timeout, &|| false).await
    }

    async fn call_while(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
        keep_waiting: &(dyn Fn() -> bool + Sync),
    ) -> Result<Bytes, TransportError> {
        self.exchange(address, service, payload, timeout, keep_waiting).await
    }

    fn register(&self, service: &'static str, handler: Arc<dyn Handler>) {
        self.handlers.write().insert(service, handler);
    }

    fn metrics(&self) -> Vec<MetricFamily> {
        metrics::collect(&[&self.call_seconds, &self.call_failures])
    }

    fn belongs_to(&self, identity: &Identity) {
        self.identities.assume(identity);
        self.serve_traced_calls(identity.node.0);
        // Streams that are open do not say so.
        self.peers.read().values().for_each(|peer| peer.streams.write().clear());
    }

    fn remember(&self, address: &str, node: Option<NodeId>) {
        self.identities.remember(address, node);
    }

    fn set_joined_founders(&self, founders: BTreeSet<NodeId>) {
        self.identities.set_joined_founders(founders);
    }

    fn foreign_contacts(&self, service: &str) -> Vec<ForeignContact> {
        self.identities.contacts(service)
    }

    fn expect(&self, node: NodeId, address: &str) {
        if self.identities.expect(node, address)
            && let Some(peer) = self.peers.read().get(address)
        {
            // Streams that are open name the node that was expected before.
            peer.streams.write().clear();
        }
    }

    fn answered(&self, dialed: &str, node: NodeId, advertised: &str) {
        if self.identities.should_redial(dialed, node, advertised) {
            self.redial(dialed);
        }
    }

    fn redial(&self, address: &str) {
        if let Some(peer) = self.peers.read().get(address) {
            peer.is_wrong.store(true, Ordering::Relaxed);
        }
    }
}

fn unreachable(address: &str, reason: impl ToString) -> TransportError {
    TransportError::Unreachable { address: address.into(), reason: reason.to_string() }
}

/// What became of the calls on a stream that could not be opened.
fn classify(address: &str, status: &Status, own: Versions) -> TransportError {
    match status.code() {
        // Connecting failed, before anything was sent.
        Code::Unavailable if status.message().contains("connect") => {
            unreachable(address, status.message())
        }
        Code::Unauthenticated => TransportError::Refused {
            address: address.into(),
            reason: NEEDS_CREDENTIALS.to_owned(),
        },
        // Only a node of format 1 does not know the method.
        Code::Unimplemented => {
            let reason = versions::mismatch(method::UNNUMBERED_FORMAT, own.active);
            TransportError::Refused { address: address.into(), reason }
        }
        _ => lost(address),
    }
}

/// It may have been carried out.
fn lost(address: &str) -> TransportError {
    TransportError::TimedOut { address: address.into(), after: Duration::ZERO }
}

#[cfg(test)]
mod tests {
    use super::admission::CONNECT_TIMEOUT;
    use super::*;
    use core_domain::ClusterId;
    use core_domain::version::PREVIOUS;
    use tokio::net::TcpListener;

    struct Echo;

    #[async_trait]
    impl Handler for Echo {
        async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
            match payload.as_ref() {
                b"no" => Err("not today".into()),
                _ => Ok(payload),
            }
        }
    }

    async fn start() -> (Arc<GrpcTransport>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let transport = GrpcTransport::new(address.clone());
        transport.register("echo", Arc::new(Echo));
        let serving = transport.clone();
        tokio::spawn(async move { serving.serve(listener, std::future::pending()).await });
        (transport, address)
    }

    #[tokio::test]
    async fn calls_are_answered_refused_or_unreachable() {
        let (_server, address) = start().await;
        let client = GrpcTransport::new("client".into());
        let second = Duration::from_secs(5);
        let big = Bytes::from(vec![7; 5 << 20]);
        assert_eq!(client.call(&address, "echo", big.clone(), second).await, Ok(big));
        let refused = client.call(&address, "echo", Bytes::from_static(b"no"), second).await;
        assert!(
            matches!(&refused, Err(TransportError::Refused { reason, .. }) if reason == "not today"),
            "{refused:?}"
        );
        let unknown = client.call(&address, "nobody", Bytes::new(), second).await;
        assert!(matches!(unknown, Err(TransportError::Refused { .. })), "{unknown:?}");
        let nowhere = client.call("127.0.0.1:1", "echo", Bytes::new(), second).await;
        assert!(matches!(nowhere, Err(TransportError::Unreachable { .. })), "{nowhere:?}");
    }

    #[tokio::test]
    async fn clusters_do_not_talk_to_each_other() {
        let (server, address) = start().await;
        let client = GrpcTransport::new("client".into());
        let call = || client.call(&address, "echo", Bytes::from_static(b"x"), CONNECT_TIMEOUT * 5);
        call().await.unwrap();
        let member = |cluster: Option<u128>, founder: &str| Identity {
            node: NodeId(1),
            cluster: cluster.map(ClusterId),
            founders: vec![founder.to_owned()],
            recovery: 0,
        };
        server.belongs_to(&member(None, "a:1"));
        call().await.expect("who knows no cluster may ask for one");
        for (theirs, is_foreign) in [
            (member(None, "a:1"), false),
            (member(None, "b:1"), true),
            (member(Some(1), "a:1"), false),
        ] {
            client.belongs_to(&theirs);
            assert_eq!(call().await.is_err(), is_foreign, "{theirs:?}");
        }
        server.belongs_to(&member(Some(2), "a:1"));
        let refused = call().await;
        assert!(matches!(refused, Err(TransportError::Refused { .. })), "{refused:?}");
    }

    #[tokio::test]
    async fn a_member_of_a_later_cluster_version_raises_the_called_node() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let behind = || ClusterVersion::new(PREVIOUS + 1, PREVIOUS);
        let [server, client] =
            [(), ()].map(|()| GrpcTransport::with_tls(String::new(), None, behind()));
        let member =
            Identity { node: NodeId(1), cluster: None, founders: vec!["a:1".into()], recovery: 0 };
        server.register("echo", Arc::new(Echo));
        server.belongs_to(&member);
        client.belongs_to(&member);
        let serving = server.clone();
        tokio::spawn(async move { serving.serve(listener, std::future::pending()).await });
        let stranger = GrpcTransport::new(String::new());
        for caller in [&client, &stranger] {
            caller.call(&address, "echo", Bytes::new(), CONNECT_TIMEOUT * 5).await.unwrap();
            assert_eq!(server.cluster_version().active(), PREVIOUS);
        }
        client.cluster_version().raise(PREVIOUS + 1).unwrap();
        client.call(&address, "echo", Bytes::new(), CONNECT_TIMEOUT * 5).await.unwrap();
        assert_eq!(server.cluster_version().active(), PREVIOUS + 1);
    }

    /// A delayed acknowledgement takes 40 ms, so that these calls would take two seconds.
    #[tokio::test(flavor = "multi_thread")]
    async fn answers_wait_for_no_acknowledgement() {
        let (_server, address) = start().await;
        let client = GrpcTransport::new("client".into());
        let began = std::time::Instant::now();
        for _ in 0..50 {
            let answer = client.call(&address, "echo", Bytes::from_static(b"x"), CONNECT_TIMEOUT);
            answer.await.unwrap();
        }
        assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    }

    struct Stall;

    #[async_trait]
    impl Handler for Stall {
        async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
            // The server's only thread: what comes meanwhile is read at once later.
            std::thread::sleep(Duration::from_millis(500));
            Ok(payload)
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn calls_that_were_given_up_do_not_take_others_along() {
        let (told, address) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async {
                let (server, address) = start().await;
                server.register("stall", Arc::new(Stall));
                told.send(address).unwrap();
                std::future::pending::<()>().await;
            });
        });
        let address = address.recv().unwrap();
        let client = GrpcTransport::new("client".into());
        let call = |service, timeout_ms| {
            let timeout = Duration::from_millis(timeout_ms);
            client.call(&address, service, Bytes::from_static(b"x"), timeout)
        };
        call("echo", 5000).await.unwrap();
        let impatient = async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            for _ in 0..40 {
                let given_up = call("echo", 1).await;
                assert!(matches!(given_up, Err(TransportError::TimedOut { .. })), "{given_up:?}");
            }
            call("echo", 5000).await
        };
        let (patient, last) = tokio::join!(call("stall", 5000), impatient);
        assert!(patient.is_ok() && last.is_ok(), "{patient:?}, {last:?}");
    }
}
