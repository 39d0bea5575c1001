//! Calls that are part of a trace: the called node records spans and returns them with its answer.
//!
//! | Message | Bytes |
//! |---|---|
//! | Call | postcard of the real service's name, then that service's payload |
//! | Answer | postcard of the spans, then that service's answer |

use super::HandlerMap;
use crate::transport::Handler;
use async_trait::async_trait;
use bytes::Bytes;
use serde::Serialize;
use std::sync::Weak;
use std::time::Instant;
use telemetry::trace::{self, Recorder, Span, SpanRecord};

pub(super) const TRACED_SERVICE: &str = "traced";
/// For one call.
const SPANS_MAX: usize = 100;

pub(super) fn wrap_call(service: &str, payload: &[u8]) -> Bytes {
    prefixed(&service, payload)
}

/// Adds the other node's spans below `call`, and returns the real answer. `None` if it is malformed.
pub(super) fn unwrap_answer(call: &Span, answer: &Bytes) -> Option<Bytes> {
    let (spans, rest) = postcard::take_from_bytes::<Vec<SpanRecord>>(answer).ok()?;
    call.adopt(spans);
    Some(answer.slice_ref(rest))
}

fn prefixed(head: &impl Serialize, rest: &[u8]) -> Bytes {
    let mut message = postcard::to_vec(head).expect("plain data encodes into memory");
    message.extend_from_slice(rest);
    message.into()
}

pub(super) struct TracedService {
    pub handlers: Weak<HandlerMap>,
    /// Zero before this node has joined a cluster.
    pub node: u64,
}

#[async_trait]
impl Handler for TracedService {
    async fn handle(&self, message: Bytes) -> Result<Bytes, String> {
        let (service, payload) =
            postcard::take_from_bytes::<&str>(&message).map_err(|error| error.to_string())?;
        let handler = self.handlers.upgrade().and_then(|all| all.read().get(service).cloned());
        let handler = handler.ok_or_else(|| format!("no service {service:?} here"))?;
        let recorder = Recorder::new("handle call", self.node, Instant::now(), SPANS_MAX);
        let answer = handler.handle(message.slice_ref(payload));
        let answer = trace::within(Some(recorder.root().clone()), answer).await?;
        Ok(prefixed(&recorder.finish(), &answer))
    }
}
