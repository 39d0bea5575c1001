//! One process's end of the network. It dials, and refuses calls, by the same [`Identities`] as the gRPC transport.

use super::network::{Network, Packet};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::identities::{Arrival, ForeignContact, Identities, Introduction, REDIAL_INTERVAL};
use cluster::versions::Versions;
use cluster::{Handler, Identity, Transport, TransportError};
use core_domain::{ClusterVersion, NodeId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a call that has timed out asks whether to keep waiting.
const OVERDUE_INTERVAL: Duration = Duration::from_millis(100);

pub(super) type Answer = Result<Bytes, TransportError>;

pub struct Endpoint {
    pub(super) machine: usize,
    pub(super) ended: CancellationToken,
    address: String,
    network: Arc<Network>,
    runtime: Handle,
    version: ClusterVersion,
    identities: Identities,
    handlers: Mutex<BTreeMap<&'static str, Arc<dyn Handler>>>,
    /// By the address that was dialed.
    connections: Mutex<BTreeMap<String, Arc<Connection>>>,
}

pub(super) struct Connection {
    pub caller: Arc<Endpoint>,
    pub callee: Arc<Endpoint>,
    dialed: String,
    created: Instant,
    state: Mutex<ConnectionState>,
}

#[derive(Default)]
struct ConnectionState {
    calls_begun: u64,
    waiting: BTreeMap<u64, (Arc<Call>, oneshot::Sender<Answer>)>,
    /// It has reached the wrong node, and is to be replaced.
    is_wrong: bool,
    is_closed: bool,
}

pub(super) struct Call {
    pub connection: Arc<Connection>,
    pub service: &'static str,
    pub payload: Bytes,
    number: u64,
    introduction: Introduction,
    versions: Versions,
    /// One for each copy of the request that has arrived.
    handlers: Mutex<Vec<AbortHandle>>,
}

impl Endpoint {
    /// Takes the machine's port over. Handlers run on `runtime` until `ended` is cancelled.
    pub fn listen(
        network: &Arc<Network>,
        (machine, address): (usize, String),
        version: ClusterVersion,
        runtime: Handle,
        ended: CancellationToken,
    ) -> Arc<Self> {
        let endpoint = Arc::new(Self {
            identities: Identities::new(address.clone(), version.clone()),
            network: network.clone(),
            handlers: Mutex::default(),
            connections: Mutex::default(),
            machine,
            ended,
            address,
            runtime,
            version,
        });
        network.links().listeners.insert(machine, endpoint.clone());
        endpoint
    }

    pub fn handler(&self, service: &str) -> Option<Arc<dyn Handler>> {
        self.handlers.lock().get(service).cloned()
    }

    fn usable_connection(&self, address: &str) -> Option<Arc<Connection>> {
        self.connections.lock().get(address).filter(|connection| connection.is_usable()).cloned()
    }

    async fn connect(self: &Arc<Self>, address: &str) -> Result<Arc<Connection>, TransportError> {
        if let Some(connection) = self.usable_connection(address) {
            return Ok(connection);
        }
        let unreachable = |reason: &str| TransportError::Unreachable {
            address: address.to_owned(),
            reason: reason.to_owned(),
        };
        let (target, round_trip_ms) = {
            let links = self.network.links();
            let machine = links.routes.get(address).filter(|to| !links.is_cut(self.machine, **to));
            let listener = machine.map(|to| {
                let open = links.listeners.get(to).filter(|end| !end.ended.is_cancelled()).cloned();
                // The kernel accepts connections for a paused process.
                (open.is_some() || !links.silent.contains(to)).then_some(open)
            });
            (listener.flatten(), links.round_trip_ms())
        };
        let Some(listener) = target else {
            sleep(CONNECT_TIMEOUT).await;
            return Err(unreachable("failed to connect: timed out"));
        };
        sleep(Duration::from_millis(round_trip_ms)).await;
        let callee = listener.ok_or_else(|| unreachable("failed to connect: refused"))?;
        Ok(self.usable_connection(address).unwrap_or_else(|| self.open(address, callee)))
    }

    fn open(self: &Arc<Self>, address: &str, callee: Arc<Self>) -> Arc<Connection> {
        let (caller, dialed, state) = (self.clone(), address.to_owned(), Mutex::default());
        let connection =
            Arc::new(Connection { caller, callee, dialed, created: Instant::now(), state });
        self.connections.lock().insert(address.to_owned(), connection.clone());
        self.network.links().watch(connection.clone());
        connection
    }

    async fn exchange(
        self: &Arc<Self>,
        address: &str,
        service: &'static str,
        payload: Bytes,
    ) -> Answer {
        let connection = self.connect(address).await?;
        let (pending, answer) = connection.begin_call(service, payload);
        self.send(Packet::Request(pending.0.clone()));
        let answer = answer.await.unwrap_or_else(|_| Err(connection.lost()));
        if let Err(TransportError::Refused { reason, .. }) = &answer
            && self.identities.note_refusal(address, service, reason)
        {
            connection.state.lock().is_wrong = true;
        }
        answer
    }

    fn send(&self, packet: Packet) {
        if !self.ended.is_cancelled() {
            self.network.links().send(packet);
        }
    }

    async fn answer(&self, call: &Call) -> Result<Bytes, String> {
        let arrival = Arrival {
            introduction: &call.introduction,
            versions: call.versions,
            service: call.service,
            dialed: &call.connection.dialed,
            from: Ipv4Addr::new(192, 0, 2, call.connection.caller.machine as u8).into(),
        };
        if let Some(reason) = self.identities.refusal(&arrival, || {}) {
            return Err(reason);
        }
        let service = call.service;
        let handler =
            self.handler(service).ok_or_else(|| format!("no service {service:?} here"))?;
        handler.handle(call.payload.clone()).await
    }
}

impl Connection {
    pub fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Fails its calls, and ends their handlers.
    pub fn close(&self) {
        let waiting = {
            let mut state = self.state.lock();
            state.is_closed = true;
            std::mem::take(&mut state.waiting)
        };
        waiting.values().for_each(|(call, _)| call.abort_handlers());
    }

    /// The error of a call that may have been carried out.
    pub fn lost(&self) -> TransportError {
        TransportError::TimedOut { address: self.dialed.clone(), after: Duration::ZERO }
    }

    fn is_usable(&self) -> bool {
        let state = self.state.lock();
        !state.is_closed && (!state.is_wrong || self.created.elapsed() < REDIAL_INTERVAL)
    }

    fn begin_call(
        self: &Arc<Self>,
        service: &'static str,
        payload: Bytes,
    ) -> (Pending, oneshot::Receiver<Answer>) {
        let (mut state, (sender, answer)) = (self.state.lock(), oneshot::channel());
        state.calls_begun += 1;
        let call = Arc::new(Call {
            connection: self.clone(),
            service,
            payload,
            number: state.calls_begun,
            introduction: self.caller.identities.introduction(&self.dialed, service),
            versions: Versions::of(&self.caller.version),
            handlers: Mutex::default(),
        });
        state.waiting.insert(call.number, (call.clone(), sender));
        (Pending(call), answer)
    }
}

impl Call {
    /// The request has arrived.
    pub fn handle(self: Arc<Self>, sends_answer: bool) {
        let callee = self.connection.callee.clone();
        if callee.ended.is_cancelled() {
            return;
        }
        let call = self.clone();
        let task = self.connection.callee.runtime.spawn(async move {
            let address = || call.connection.dialed.clone();
            let answer = callee.answer(&call).await;
            let answer =
                answer.map_err(|reason| TransportError::Refused { address: address(), reason });
            call.handlers.lock().retain(|task| task.id() != tokio::task::id());
            if sends_answer {
                callee.send(Packet::Answer(call, answer));
            }
        });
        self.handlers.lock().push(task.abort_handle());
    }

    pub fn complete(&self, answer: Answer) {
        if let Some(caller) = self.take_caller() {
            // The caller may be gone.
            let _ = caller.send(answer);
        }
    }

    pub fn abort_handlers(&self) {
        std::mem::take(&mut *self.handlers.lock()).iter().for_each(AbortHandle::abort);
    }

    fn take_caller(&self) -> Option<oneshot::Sender<Answer>> {
        self.connection.state.lock().waiting.remove(&self.number).map(|(_, caller)| caller)
    }
}

/// Dropping it gives the call up, unless it was answered.
struct Pending(Arc<Call>);

impl Drop for Pending {
    fn drop(&mut self) {
        if self.0.take_caller().is_some() {
            self.0.connection.caller.send(Packet::Cancel(self.0.clone()));
        }
    }
}

pub struct SimulatedTransport(pub Arc<Endpoint>);

#[async_trait]
impl Transport for SimulatedTransport {
    fn local_address(&self) -> &str {
        &self.0.address
    }

    fn cluster_version(&self) -> &ClusterVersion {
        &self.0.version
    }

    async fn call(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
    ) -> Answer {
        self.call_while(address, service, payload, timeout, &|| false).await
    }

    async fn call_while(
        &self,
        address: &str,
        service: &'static str,
        payload: Bytes,
        timeout: Duration,
        keep_waiting: &(dyn Fn() -> bool + Sync),
    ) -> Answer {
        let overdue = async {
            sleep(timeout).await;
            while keep_waiting() {
                sleep(OVERDUE_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            answer = self.0.exchange(address, service, payload) => answer,
            () = overdue => Err(TransportError::TimedOut { address: address.to_owned(), after: timeout }),
        }
    }

    fn register(&self, service: &'static str, handler: Arc<dyn Handler>) {
        self.0.handlers.lock().insert(service, handler);
    }

    fn belongs_to(&self, identity: &Identity) {
        self.0.identities.assume(identity);
    }

    fn remember(&self, address: &str, node: Option<NodeId>) {
        self.0.identities.remember(address, node);
    }

    fn set_joined_founders(&self, founders: BTreeSet<NodeId>) {
        self.0.identities.set_joined_founders(founders);
    }

    fn foreign_contacts(&self, service: &str) -> Vec<ForeignContact> {
        self.0.identities.contacts(service)
    }

    fn expect(&self, node: NodeId, address: &str) {
        self.0.identities.expect(node, address);
    }

    fn answered(&self, dialed: &str, node: NodeId, advertised: &str) {
        if self.0.identities.should_redial(dialed, node, advertised) {
            self.redial(dialed);
        }
    }

    fn redial(&self, address: &str) {
        if let Some(connection) = self.0.connections.lock().get(address) {
            connection.state.lock().is_wrong = true;
        }
    }
}
