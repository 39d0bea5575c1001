//! Connections from one cluster to the SQL ports of the other: those of a standby to its primary, and back after a switch.
//!
//! The host `primary-2` is the third machine of the first cluster, counted round and round, and `standby-0` the first of the other.
//! The scenario's tasks carry the bytes, so the cuts and the noise between nodes do not affect them.

use super::proxy::{SOCKET_BYTES, pass};
use super::{Machine, Process, World};
use crate::timeline::now_ms;
use futures::future::BoxFuture;
use std::cell::{Cell, RefCell};
use std::io::{self, ErrorKind};
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;
use tokio_util::sync::CancellationToken;

/// In a connection string.
const HOSTS: usize = 3;

/// A cluster, by the role in which it began.
#[derive(Clone, Copy, Debug)]
pub enum Side {
    Primary,
    Standby,
}

pub struct SqlLinks {
    pub(super) dials: Dials,
    /// `None` once they are carried.
    arrivals: RefCell<Option<mpsc::UnboundedReceiver<Dial>>>,
    /// Cancelled by the next break.
    broken: RefCell<CancellationToken>,
    repaired_ms: Cell<u64>,
}

pub(super) type Dials = mpsc::UnboundedSender<Dial>;
type Dialing = BoxFuture<'static, io::Result<Box<dyn pgstream::Socket>>>;

pub(super) struct Dial {
    side: Side,
    nth: usize,
    /// A process that has ended closes no socket itself.
    caller_ended: CancellationToken,
    /// Dropping it refuses the connection.
    answer: oneshot::Sender<DuplexStream>,
}

impl Side {
    /// Its `nth` machine, counted round and round.
    pub fn machine(self, world: &World, nth: usize) -> &'static Machine {
        let machines = match self {
            Self::Primary => world.machines(),
            Self::Standby => world.standby_machines(),
        };
        machines[nth % machines.len()]
    }

    /// The statement with which the other cluster follows this one.
    pub fn follow_sql(self) -> String {
        let hosts = Vec::from_iter((0..HOSTS).map(|nth| format!("{}{nth}", self.prefix())));
        let hosts = hosts.join(",");
        format!("SELECT shanghai.standby_follow('host={hosts} dbname=shanghai sslmode=disable')")
    }

    fn prefix(self) -> &'static str {
        match self {
            Self::Primary => "primary-",
            Self::Standby => "standby-",
        }
    }
}

impl SqlLinks {
    pub(super) fn new() -> Self {
        let (dials, arrivals) = mpsc::unbounded_channel();
        let arrivals = RefCell::new(Some(arrivals));
        Self { dials, arrivals, broken: RefCell::default(), repaired_ms: Cell::new(0) }
    }

    /// Resets all connections, and refuses new ones for so long.
    pub fn break_for(&self, lasts_ms: u64) {
        self.broken.take().cancel();
        self.repaired_ms.update(|ms| ms.max(now_ms() + lasts_ms));
    }
}

impl World {
    /// Makes a machine that has not started yet one of the standby's. Only the scenario's tasks may call it.
    pub fn assign_to_standby(&'static self, machine: &Machine) {
        machine.is_standby.set(true);
        if let Some(mut arrivals) = self.sql_links.arrivals.take() {
            spawn_local(async move {
                while let Some(dial) = arrivals.recv().await {
                    spawn_local(carry(self, dial));
                }
            });
        }
    }

    /// Whether or not they run, or have retired.
    pub fn standby_machines(&self) -> Vec<&'static Machine> {
        self.all_machines().into_iter().filter(|machine| machine.is_standby.get()).collect()
    }
}

/// `None` if `host` is of neither cluster.
pub(super) fn dial(dials: &Dials, caller: &Process, host: &str) -> Option<Dialing> {
    let (side, nth) = [Side::Primary, Side::Standby]
        .into_iter()
        .find_map(|side| Some((side, host.strip_prefix(side.prefix())?.parse::<usize>().ok()?)))?;
    let (answer, answered) = oneshot::channel();
    let _ = dials.send(Dial { side, nth, caller_ended: caller.ended.clone(), answer });
    Some(Box::pin(await_socket(answered)))
}

async fn await_socket(
    answered: oneshot::Receiver<DuplexStream>,
) -> io::Result<Box<dyn pgstream::Socket>> {
    Ok(Box::new(answered.await.map_err(|_| ErrorKind::ConnectionRefused)?))
}

/// Carries one connection until either end has closed it, or the link breaks.
async fn carry(world: &'static World, dial: Dial) {
    if now_ms() < world.sql_links.repaired_ms.get() || !world.admits_clients.get() {
        return;
    }
    let Some(process) = dial.side.machine(world, dial.nth).process() else { return };
    let Some(callee) = process.connect() else { return };
    let (own, callers) = tokio::io::duplex(SOCKET_BYTES);
    let _ = dial.answer.send(callers);
    let broken = world.sql_links.broken.borrow().clone();
    let ((from_caller, mut to_caller), (from_callee, mut to_callee)) =
        (tokio::io::split(own), tokio::io::split(callee));
    let outward = pass(world, from_caller, &mut to_callee);
    let inward = pass(world, from_callee, &mut to_caller);
    tokio::select! {
        biased;
        // First: what a process has sent in its last millisecond may follow its end.
        () = process.ended.cancelled() => {}
        () = dial.caller_ended.cancelled() => {}
        () = broken.cancelled() => {}
        _ = async { tokio::join!(biased; outward, inward) } => {}
    }
}
