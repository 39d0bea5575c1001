//! The receiving end of the one gRPC method: which streams and calls reach a handler.

use super::admission::{Admission, NEEDS_CREDENTIALS};
use super::calls::{SERVICE_HEADER, answer_calls};
use super::codec::{Frame, FrameCodec};
use super::identities::{Identities, Introduction};
use super::method::Versions;
use super::parts::Window;
use super::{FOREIGN, Handlers, MESSAGE_BYTES_MAX, MISDIRECTED, PARTED, REDIAL_INTERVAL};
use crate::formation::HELLO_SERVICE;
use crate::handshake::Accepted;
use crate::listener::Closer;
use crate::membership::{GOSSIP_SERVICE, INCARNATION_SERVICE};
use core_domain::ClusterVersion;
use futures::stream::BoxStream;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::transport::server::Connected;
use tonic::{Request, Response, Status, Streaming};

/// By these a node finds out which node is at an address, so any member answers them.
const DISCOVERY_SERVICES: [&str; 3] = [HELLO_SERVICE, GOSSIP_SERVICE, INCARNATION_SERVICE];

/// What all streams of an accepted connection share.
#[derive(Clone)]
pub struct Caller {
    peer: std::net::SocketAddr,
    is_authenticated: bool,
    window: Arc<Window>,
    accepted: Instant,
    closer: Closer,
}

impl Connected for Accepted {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        Caller {
            peer: self.peer,
            is_authenticated: self.is_tls(),
            window: Arc::default(),
            accepted: Instant::now(),
            closer: self.closer(),
        }
    }
}

/// The receiving end of the one method.
#[derive(Clone)]
pub(super) struct NodeService {
    pub admission: Arc<Admission>,
    pub handlers: Handlers,
    pub identities: Arc<Identities>,
    pub local_address: Arc<str>,
    pub version: ClusterVersion,
    pub stopping: CancellationToken,
}

impl tonic::server::NamedService for NodeService {
    const NAME: &'static str = "shanghai.Node";
}

impl tonic::codegen::Service<http::Request<Body>> for NodeService {
    type Response = http::Response<Body>;
    type Error = std::convert::Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move {
            let is_admitted = |caller: &&Caller| {
                caller.is_authenticated || service.admission.admits_clear_text(caller.peer)
            };
            let Some(caller) = request.extensions().get::<Caller>().filter(is_admitted).cloned()
            else {
                return Ok(Status::unauthenticated(NEEDS_CREDENTIALS).into_http());
            };
            let Some(versions) = Versions::read(request.uri(), request.headers()) else {
                return Ok(Status::unimplemented("no such method").into_http());
            };
            let dialed = request.uri().authority().map(ToString::to_string).unwrap_or_default();
            let method = CallsMethod { service, caller, dialed, versions };
            let mut grpc = tonic::server::Grpc::new(FrameCodec)
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX);
            Ok(grpc.streaming(method, request).await)
        })
    }
}

#[derive(Clone)]
struct CallsMethod {
    service: NodeService,
    caller: Caller,
    /// The address by which the caller has reached this node.
    dialed: String,
    /// The caller's.
    versions: Versions,
}

impl CallsMethod {
    /// Why a call on `stream` reaches no handler. This node's identity may become known while the stream is open.
    fn refusal(&self, stream: &Introduction, service: &str) -> Option<String> {
        let NodeService { identities, version, .. } = &self.service;
        // First, so that a second cluster is noticed even if it was founded by a later release.
        let mistake = self.mistake(stream, service);
        if let Some(reason) = Versions::of(version).refusal(self.versions) {
            return Some(reason);
        }
        if let Some(reason) = mistake {
            if stream.caller.keeps_wrong_connections()
                && self.caller.accepted.elapsed() >= REDIAL_INTERVAL
            {
                self.caller.closer.close();
            }
            if reason != MISDIRECTED || !DISCOVERY_SERVICES.contains(&service) {
                return Some(reason.to_owned());
            }
        }
        if self.versions.active > version.active()
            && stream.caller.is_member_with(&identities.own.read())
        {
            // Before the call is handled: it may bring records that an earlier binary cannot read.
            return version.raise(self.versions.active).err();
        }
        None
    }

    /// Why this is not the node that the caller wants.
    fn mistake(&self, stream: &Introduction, service: &str) -> Option<&'static str> {
        let NodeService { identities, local_address, .. } = &self.service;
        let (is_node, is_foreign, is_parted) = {
            let own = identities.own.read();
            (own.is_node(), stream.caller.is_foreign_to(&own), stream.caller.is_parted_from(&own))
        };
        if is_foreign || !is_node {
            identities.note_call(service, self.caller.peer.ip(), &stream.caller);
        }
        if is_foreign {
            Some(FOREIGN)
        } else if is_parted {
            Some(PARTED)
        } else {
            identities.is_misdirected(stream, &self.dialed, local_address).then_some(MISDIRECTED)
        }
    }
}

impl tonic::server::StreamingService<Frame> for CallsMethod {
    type Response = Frame;
    type ResponseStream = BoxStream<'static, Result<Frame, Status>>;
    type Future = std::future::Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Streaming<Frame>>) -> Self::Future {
        let service = request.metadata().get(SERVICE_HEADER).and_then(|name| name.to_str().ok());
        let Some(service) = service.map(Arc::<str>::from) else {
            return std::future::ready(Err(Status::invalid_argument("calls of no service")));
        };
        let stream = Introduction::read(request.metadata());
        let NodeService { handlers, version, stopping, .. } = self.service.clone();
        if let Some(reason) = Versions::of(&version).refusal(self.versions) {
            tracing::warn!(%service, "refusing calls: {reason}");
        }
        let (method, called) = (self.clone(), service.clone());
        let refusal = move || method.refusal(&stream, &called);
        let window = self.caller.window.clone();
        let calls = request.into_inner();
        let answers = answer_calls(service, handlers, refusal, calls, window, stopping);
        std::future::ready(Ok(Response::new(Box::pin(answers))))
    }
}
