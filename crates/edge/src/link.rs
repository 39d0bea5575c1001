//! The transport of an edge node. It dials only the addresses of `--join`, one at a time, and has that gateway forward every call.
//!
//! ```text
//! edge ── Forward { n3, "range" } ──▶ gateway n1 ── "range" ──▶ n3
//! ```
//!
//! So the layers above call any node as they do elsewhere, over one outgoing connection. While the link is down, a call fails at once.

use crate::messages::{Answer, EDGE_SERVICE, Forwarded, Request, decode, encode};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::{Handler, Identity, Transport, TransportError};
use core_domain::edge::LinkState;
use core_domain::{ClusterVersion, KvError, KvResult, NodeId, RangeId};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use telemetry::metrics::MetricFamily;
use tokio::sync::Notify;

pub struct Link {
    inner: Arc<dyn Transport>,
    /// Never empty.
    addresses: Vec<String>,
    state: Mutex<State>,
    /// Notified when the next contact should not wait for its interval.
    pub(crate) wants_contact: Notify,
    pub(crate) bytes_sent: AtomicU64,
    pub(crate) bytes_received: AtomicU64,
}

#[derive(Clone)]
pub(crate) struct State {
    pub link: LinkState,
    /// Counts through `addresses`.
    turn: usize,
    /// Contacts that have failed in a row.
    failures: usize,
    pub answered: Option<Instant>,
    /// `None` unless `link` is `Connected`.
    pub connected: Option<Instant>,
    pub round_trip: Duration,
    pub failure: Option<String>,
    pub is_refused: bool,
}

impl Link {
    /// `None` without any address.
    pub fn new(
        inner: Arc<dyn Transport>,
        addresses: Vec<String>,
        node: NodeId,
    ) -> Option<Arc<Self>> {
        let state = State {
            link: LinkState::Dialing,
            // Edge nodes with the same list spread over it.
            turn: (node.0 as usize).checked_rem(addresses.len())?,
            failures: 0,
            answered: None,
            connected: None,
            round_trip: Duration::ZERO,
            failure: None,
            is_refused: false,
        };
        let (wants_contact, bytes_sent, bytes_received) = Default::default();
        let state = Mutex::new(state);
        Some(Arc::new(Self { inner, addresses, state, wants_contact, bytes_sent, bytes_received }))
    }

    pub(crate) fn state(&self) -> State {
        self.state.lock().clone()
    }

    pub(crate) fn link(&self) -> LinkState {
        self.state.lock().link
    }

    pub(crate) fn note_contact(&self, gateway: NodeId, took: Duration) {
        let mut state = self.state.lock();
        if state.link != LinkState::Connected(gateway) {
            tracing::info!(%gateway, "connected to the cluster");
        }
        state.round_trip = match state.answered {
            Some(_) => (7 * state.round_trip + took) / 8,
            None => took,
        };
        (state.link, state.answered) = (LinkState::Connected(gateway), Some(Instant::now()));
        (state.failures, state.failure, state.is_refused) = (0, None, false);
        state.connected.get_or_insert_with(Instant::now);
    }

    /// A contact has failed, so the next one goes to another address.
    pub(crate) fn note_failure(&self, reason: String, is_refused: bool) {
        let mut state = self.state.lock();
        // One node's refusal says more than the silence of the others.
        if is_refused || !state.is_refused || state.turn.is_multiple_of(self.addresses.len()) {
            (state.failure, state.is_refused) = (Some(reason), is_refused);
        }
        state.connected = None;
        state.failures += 1;
        state.turn += 1;
        if state.failures == self.addresses.len() {
            let reason = state.failure.as_deref();
            tracing::warn!(reason, "cut off from the cluster: will keep dialing");
        }
        state.link = match state.failures < self.addresses.len() {
            true => LinkState::Dialing,
            false => LinkState::CutOff,
        };
    }

    /// The gateway answers contacts, but seems unable to do its work.
    pub(crate) fn change_gateway(&self) {
        self.state.lock().turn += 1;
        self.wants_contact.notify_one();
    }

    /// Calls the gateway, even while the link is down.
    pub(crate) async fn exchange<T: DeserializeOwned>(
        &self,
        request: &Request,
        timeout: Duration,
        keep_waiting: &(dyn Fn() -> bool + Sync),
    ) -> Result<Answer<T>, TransportError> {
        let address = &self.addresses[self.state.lock().turn % self.addresses.len()];
        let payload = encode(request);
        let sent = payload.len() as u64;
        let answer =
            self.inner.call_while(address, EDGE_SERVICE, payload, timeout, keep_waiting).await?;
        self.bytes_sent.fetch_add(sent, Ordering::Relaxed);
        self.bytes_received.fetch_add(answer.len() as u64, Ordering::Relaxed);
        Ok(decode(&answer).unwrap_or_else(|reason| Err(KvError::Corruption(reason))))
    }

    /// For a request that only reads. It is given up once the link is down.
    ///
    /// # Errors
    /// `Unavailable` without an answer, or the gateway's error.
    pub(crate) async fn ask<T: DeserializeOwned>(&self, request: &Request) -> KvResult<T> {
        const CHECK_AFTER: Duration = Duration::from_secs(1);
        const WAIT_MAX: Duration = Duration::from_mins(5);
        let (asked, turn) = (Instant::now(), self.state.lock().turn);
        let keep_waiting = || self.state.lock().turn == turn && asked.elapsed() < WAIT_MAX;
        self.exchange(request, CHECK_AFTER, &keep_waiting).await.map_err(|error| {
            if asked.elapsed() >= WAIT_MAX {
                self.change_gateway();
            }
            KvError::Unavailable { range: RangeId(0), reason: error.to_string() }
        })?
    }
}

#[async_trait]
impl Transport for Link {
    fn local_address(&self) -> &str {
        self.inner.local_address()
    }

    fn cluster_version(&self) -> &ClusterVersion {
        self.inner.cluster_version()
    }

    async fn call(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, TransportError> {
        self.call_while(address, service, payload, timeout, &|| false).await
    }

    async fn call_while(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
        keep_waiting: &(dyn Fn() -> bool + Sync),
    ) -> Result<Bytes, TransportError> {
        let address = address.to_owned();
        let (link, round_trip) = {
            let state = self.state.lock();
            (state.link, state.round_trip)
        };
        if link == LinkState::CutOff {
            let reason = "this edge node is cut off from its cluster".to_owned();
            return Err(TransportError::Unreachable { address, reason });
        }
        let service = service.to_owned();
        let request = Request::Forward { address: address.clone(), service, payload, timeout };
        let answer = self.exchange(&request, timeout + 2 * round_trip, keep_waiting).await;
        match answer.inspect_err(|_| self.wants_contact.notify_one())? {
            Ok(Forwarded::Answered(answer)) => Ok(answer),
            Ok(Forwarded::NotDelivered(reason)) => {
                Err(TransportError::Unreachable { address, reason })
            }
            Ok(Forwarded::MayBeDone) | Err(_) => {
                Err(TransportError::TimedOut { address, after: timeout })
            }
        }
    }

    /// An operator's commands reach an edge node as they do any other.
    fn register(&self, service: &'static str, handler: Arc<dyn Handler>) {
        self.inner.register(service, handler);
    }

    fn metrics(&self) -> Vec<MetricFamily> {
        self.inner.metrics()
    }

    fn belongs_to(&self, identity: &Identity) {
        self.inner.belongs_to(identity);
    }
}
