//! The receiving end of the one gRPC method: which streams and calls reach a handler.

use super::admission::{Admission, NEEDS_CREDENTIALS};
use super::calls::{SERVICE_HEADER, answer_calls};
use super::codec::{Frame, FrameCodec};
use super::parts::Window;
use super::traced::TRACED_SERVICE;
use super::{Handlers, MESSAGE_BYTES_MAX};
use crate::handshake::Accepted;
use crate::identities::{Arrival, Identities, Introduction, REDIAL_INTERVAL};
use crate::listener::Closer;
use crate::transport::{EDGE_JOIN_SERVICE, EDGE_SERVICE};
use crate::versions::Versions;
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
        let call = Arrival {
            introduction: stream,
            versions: self.versions,
            service,
            dialed: &self.dialed,
            from: self.caller.peer.ip(),
        };
        self.service.identities.refusal(&call, || {
            if stream.caller.keeps_wrong_connections()
                && self.caller.accepted.elapsed() >= REDIAL_INTERVAL
            {
                self.caller.closer.close();
            }
        })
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
        if ![EDGE_SERVICE, EDGE_JOIN_SERVICE, TRACED_SERVICE].contains(&&*service) {
            self.caller.closer.mark_preferred();
        }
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
