//! `shanghai proxy` beside the clients. It shares their runtime and their true clock, and never fails.
//!
//! Its connections to a machine outlast cuts between the nodes. They hold their bytes while the machine is paused or without power.

use super::{Machine, World, sleep_ms};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;
use wire::proxy::ProxyConfig;

pub(super) const SOCKET_BYTES: usize = 64 << 10;
/// Machines that may join during a run.
const NEWCOMERS_MAX: usize = 2;
/// Below the time after which a client reports a hang.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// A machine's index, and where its new connection goes. Dropping the sender refuses the connection.
type Dial = (usize, oneshot::Sender<DuplexStream>);

/// It stops when it is dropped.
pub struct Proxy {
    proxy: Arc<wire::proxy::Proxy>,
    clients: mpsc::UnboundedSender<(DuplexStream, SocketAddr)>,
}

impl Proxy {
    /// Only the scenario's tasks may call it.
    pub fn start(world: &'static World) -> Self {
        let (dials, mut dialed) = mpsc::unbounded_channel::<Dial>();
        spawn_local(async move {
            while let Some(dial) = dialed.recv().await {
                spawn_local(carry(world, dial));
            }
        });
        let indexes = 0..world.plan.nodes + world.plan.edges.nodes + NEWCOMERS_MAX;
        let proxy = wire::proxy::Proxy::new(ProxyConfig {
            failover_timeout: FAILOVER_TIMEOUT,
            dialer: Some(Arc::new(move |_, port| Box::pin(dial(dials.clone(), port.into())))),
            ..ProxyConfig::new(indexes.map(|index| format!("machine:{index}")).collect())
        });
        let ((clients, arrivals), serving) = (mpsc::unbounded_channel(), proxy.clone());
        spawn_local(async move { serving.serve(arrivals).await });
        Self { proxy, clients }
    }

    /// The client's end of a new connection.
    pub fn connect(&self) -> Option<DuplexStream> {
        let (client, server) = tokio::io::duplex(SOCKET_BYTES);
        let from = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        self.clients.send((server, from)).ok().map(|()| client)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.proxy.stop();
    }
}

async fn dial(
    dials: mpsc::UnboundedSender<Dial>,
    index: usize,
) -> io::Result<Box<dyn pgstream::Socket>> {
    let (sender, receiver) = oneshot::channel();
    let _ = dials.send((index, sender));
    Ok(Box::new(receiver.await.map_err(|_| ErrorKind::ConnectionRefused)?))
}

/// Carries one connection until either end has closed it.
async fn carry(world: &'static World, (index, caller): Dial) {
    let known = world
        .all_machines()
        .into_iter()
        .filter(|it| !it.is_standby.get() && !it.is_edge.get())
        .nth(index);
    let Some(machine) = known else { return };
    await_reachable(world, machine).await;
    let Some(process) = machine.process() else { return };
    let (Some(node), (own, callers)) = (process.connect(), tokio::io::duplex(SOCKET_BYTES)) else {
        return;
    };
    let _ = caller.send(callers);
    let ((from_proxy, mut to_proxy), (from_node, mut to_node)) =
        (tokio::io::split(own), tokio::io::split(node));
    let (outward, inward) =
        (pass(world, from_proxy, &mut to_node), pass(world, from_node, &mut to_proxy));
    tokio::select! {
        biased;
        // First: what a process has sent in its last millisecond may follow its end.
        () = process.ended.cancelled() => {}
        _ = async { tokio::join!(biased; outward, inward) } => {}
    }
    await_reachable(world, machine).await;
}

pub(super) async fn pass(
    world: &World,
    mut from: impl AsyncRead + Unpin,
    to: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(SOCKET_BYTES);
    while from.read_buf(&mut bytes).await? > 0 {
        sleep_ms(world.draw() % (world.plan.jitter_ms + 1)).await;
        to.write_all(&bytes).await?;
        bytes.clear();
    }
    to.shutdown().await
}

/// A machine without power sends no reset.
async fn await_reachable(world: &World, machine: &Machine) {
    while world.network.links().silent.contains(&machine.index) {
        sleep_ms(10).await;
    }
}
