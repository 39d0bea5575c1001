//! The greeting's encoding, and nodes of different formats.

use async_trait::async_trait;
use bytes::{Buf, BufMut, Bytes};
use cluster::formation::HELLO_SERVICE;
use cluster::{Greeter, GrpcTransport, Handler, Hello, Identity, Step, Transport, TransportError};
use core_domain::record::{self, FORMAT};
use core_domain::{ClusterId, NodeId};
use futures::StreamExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};
use tonic::{Request, Status};

/// The kinds of frame.
const ANSWER: u8 = 2;
const REFUSAL: u8 = 3;

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

async fn node() -> Arc<GrpcTransport> {
    let (listener, address) = listen().await;
    let transport = GrpcTransport::new(address);
    let serving = transport.clone();
    tokio::spawn(async move { serving.serve(listener, std::future::pending()).await });
    transport
}

/// Like a node of format 1, it answers UNIMPLEMENTED to a numbered method.
async fn format_1_node() -> String {
    let (listener, address) = listen().await;
    let router = Server::builder().add_routes(tonic::service::Routes::default());
    tokio::spawn(router.serve_with_incoming(TcpIncoming::from(listener)));
    address
}

/// What the first of two empty nodes decides when `third` is also on their join list.
async fn step_with(third: &str) -> Step {
    let nodes = [node().await, node().await];
    let mut join = [nodes[0].local_address(), nodes[1].local_address(), third].map(str::to_owned);
    join.sort();
    let greeters = nodes.each_ref().map(|node| {
        let greeter = Greeter::new(join.to_vec(), None);
        node.register(HELLO_SERVICE, greeter.clone());
        greeter
    });
    greeters[0].step(&*nodes[0]).await
}

#[test]
fn the_pinned_greeting_decodes() {
    let bytes = b"\x02\xa3\x65nonce\x07\x64join\x81\x63a:1\x68identity\
        \xa3\x64node\x02\x67cluster\xc2\x49\x01\0\0\0\0\0\0\0\0\x68founders\x81\x63b:1";
    let cluster = Some(ClusterId(1 << 64));
    let identity = Identity { node: NodeId(2), cluster, founders: vec!["b:1".into()], recovery: 0 };
    let hello = Hello {
        nonce: 7,
        join: vec!["a:1".into()],
        identity: Some(identity),
        has_password: false,
        has_keys: None,
        uptime: None,
        history: None,
    };
    assert_eq!(record::decode("greeting", bytes), Ok(hello));
}

#[tokio::test]
async fn empty_nodes_name_a_listed_node_of_format_1_and_found_no_cluster() {
    let old = format_1_node().await;
    let step = step_with(&old).await;
    let Step::Wait(reason) = step else { panic!("{step:?}") };
    let formats = format!("has format 1 and the calling node has format {FORMAT}");
    assert!(reason.contains(&old) && reason.contains(&formats), "{reason}");

    // A listed node that never answers does not hold up a majority.
    let (_listener, silent) = listen().await;
    let step = step_with(&silent).await;
    assert!(matches!(step, Step::Found(_)), "{step:?}");
}

/// The refusal ends the stream, which races with the call that opened it.
#[tokio::test(flavor = "multi_thread")]
async fn every_call_to_a_node_of_format_1_is_refused() {
    let (old, caller) = (format_1_node().await, GrpcTransport::new("caller".into()));
    for call in 0..500 {
        let answer = caller.call(&old, HELLO_SERVICE, Bytes::new(), Duration::from_secs(20)).await;
        assert!(matches!(answer, Err(TransportError::Refused { .. })), "call {call}: {answer:?}");
    }
}

#[tokio::test]
async fn a_greeting_of_an_unknown_version_is_named() {
    struct Later;

    #[async_trait]
    impl Handler for Later {
        async fn handle(&self, _: Bytes) -> Result<Bytes, String> {
            Ok(Bytes::from_static(&[9]))
        }
    }

    let later = node().await;
    later.register(HELLO_SERVICE, Arc::new(Later));
    let step = step_with(later.local_address()).await;
    assert!(matches!(&step, Step::Wait(reason) if reason.contains("has version 9")), "{step:?}");
}

#[tokio::test]
async fn calls_from_older_and_newer_formats_are_refused_by_name() {
    let node = node().await;
    node.register(HELLO_SERVICE, Greeter::new(Vec::new(), None));
    let address = node.local_address();
    assert_eq!(greet_at(address, &format!("/{FORMAT}")).await.0, ANSWER);
    for (suffix, format) in [("", 1), ("/99", 99)] {
        let (kind, reason) = greet_at(address, suffix).await;
        let formats = format!("has format {FORMAT} and the calling node has format {format}:");
        assert!(kind == REFUSAL && reason.contains(&formats), "{kind}: {reason}");
    }
}

/// Greets through the method whose path ends in `suffix`; returns the reply's kind and payload.
async fn greet_at(address: &str, suffix: &str) -> (u8, String) {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let mut grpc = tonic::client::Grpc::new(endpoint.connect().await.unwrap());
    grpc.ready().await.unwrap();
    // Call number 0, kind 0 (a call), no payload.
    let call = futures::stream::iter([Bytes::from_static(&[0; 9])]);
    let mut request = Request::new(call.chain(futures::stream::pending()));
    request.metadata_mut().insert("service", HELLO_SERVICE.parse().unwrap());
    let path = format!("/shanghai.Node/Calls{suffix}").try_into().unwrap();
    let mut replies = grpc.streaming(request, path, RawFrames).await.unwrap().into_inner();
    let reply = replies.message().await.unwrap().unwrap();
    (reply[8], String::from_utf8_lossy(&reply[9..]).into_owned())
}

struct RawFrames;

impl Codec for RawFrames {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawFrames {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, frame: Bytes, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put(frame);
        Ok(())
    }
}

impl Decoder for RawFrames {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}
