//! One start of a node on a machine: its runtime, and what the binary would wire around it.
//!
//! A process is never dropped. A crash runs no destructor either, and the simulator exits after one run.

use super::World;
use super::bucket::Bucket;
use super::disk::Disk;
use super::machine::Machine;
use super::sql_links::{self, Dials};
use super::transport::{Endpoint, SimulatedTransport};
use crate::dice::Dice;
use crate::timeline;
use admin::status::ClusterStatus;
use cluster::Probe;
use core_domain::blocking::Scheduler;
use core_domain::{ClusterVersion, Live, SystemClock};
use node::{Components, Config, Host, Parts, Runtime};
use parking_lot::Mutex;
use replication::Tuning;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;
use storage::{CachedEngine, Space};
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use virtual_time::fiber::{self, Fiber};
use wire::{Drain, Stage, WireConfig};

/// What a client's socket buffers in each direction.
const SOCKET_BYTES: usize = 64 << 10;
/// For each step of a clean stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Process {
    pub(super) runtime: Runtime,
    /// Cancelled when the process is killed, or ends itself.
    pub ended: CancellationToken,
    pub endpoint: Arc<Endpoint>,
    /// Its `--join`.
    pub join: Vec<String>,
    serving: OnceLock<Serving>,
}

/// A node that has started.
pub struct Serving {
    pub components: Components,
    pub status: Arc<ClusterStatus>,
    clients: mpsc::UnboundedSender<(DuplexStream, SocketAddr)>,
    drain: Drain,
}

impl Process {
    /// The machine's clocks must be the thread's.
    pub(super) fn start(world: &World, machine: &Machine) -> &'static Self {
        let (plan, disk, ended) = (&world.plan, machine.disk(), CancellationToken::new());
        let dice = Mutex::new(Dice::new(world.draw()));
        let scheduler = Arc::new(Delays { dice, disk: disk.clone(), sync_ms: plan.sync_ms });
        let runtime = Runtime::simulated(world.draw(), scheduler).expect("it needs no resource");
        let (binary, recorded) = (machine.binary_version.get(), disk.clone());
        let record = move |format| {
            recorded.0.lock().format = format;
            Ok(())
        };
        let version = ClusterVersion::recorded(binary, disk.0.lock().format, Arc::new(record));
        let place = (machine.index, machine.address());
        let endpoint = Endpoint::listen(
            &world.network,
            place,
            version,
            runtime.handle().clone(),
            ended.clone(),
        );
        let engine = disk.open(ended.clone(), plan.size_factor);
        let host = Arc::new(SimulatedHost {
            disk,
            bucket: world.bucket.clone(),
            dials: world.sql_links.dials.clone(),
            process: OnceLock::new(),
        });
        let parts = Parts {
            transport: Arc::new(SimulatedTransport(endpoint.clone())),
            engine: Arc::new(CachedEngine::with_row_cache(engine, plan.row_cache_bytes)),
            clock: Arc::new(SystemClock::default()),
            host: host.clone(),
        };
        let config = Config {
            join: world.join_list(machine),
            is_edge: machine.is_edge.get(),
            locality: machine.locality.borrow().clone(),
            binary_version: binary,
            raft: Tuning { log_entries_max: plan.log_entries_max, ..Tuning::default() },
            ..Config::default()
        };
        let join = config.join.clone();
        let process: &Self =
            Box::leak(Box::new(Self { runtime, ended, endpoint, join, serving: OnceLock::new() }));
        host.process.get_or_init(|| process);
        process.runtime.handle().spawn(async move {
            if let Err(error) = process.serve(parts, config).await
                && !process.ended.is_cancelled()
            {
                timeline::fail("start", format!("{error:#}"));
            }
        });
        process
    }

    async fn serve(&self, parts: Parts, config: Config) -> anyhow::Result<()> {
        let join = config.join.clone();
        let components = Components::start(parts, config).await?;
        let status = ClusterStatus::start(admin::Node::watch(&components, join, Vec::new()));
        let ((clients, arrivals), drain) = (mpsc::unbounded_channel(), Drain::default());
        let server = components.server.clone();
        tokio::spawn(wire::serve(arrivals, server, WireConfig::default(), drain.clone()));
        components.declare_ready()?;
        tracing::info!("serves as {}", components.identity.node);
        self.serving.get_or_init(|| Serving { components, status, clients, drain });
        Ok(())
    }

    /// `None` while it starts, and once it has ended.
    pub fn serving(&self) -> Option<&Serving> {
        self.serving.get().filter(|_| !self.ended.is_cancelled())
    }

    /// The client's end of a new connection to the SQL port.
    pub fn connect(&self) -> Option<DuplexStream> {
        let (client, server) = tokio::io::duplex(SOCKET_BYTES);
        let from = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        self.serving()?.clients.send((server, from)).ok().map(|()| client)
    }

    /// Runs `work` as a task of this process. `None` if the process ends first.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        tokio::select! {
            biased;
            () = self.ended.cancelled() => None,
            outcome = self.runtime.handle().spawn(work) => outcome.ok(),
        }
    }

    /// What the binary does after SIGINT, short of exiting.
    pub async fn drain(&'static self) {
        let Some(Serving { components, drain, .. }) = self.serving() else { return };
        let steps = async move {
            components.declare_draining()?;
            drain.enter(Stage::AwaitStatements);
            let leaders = &components.coordinator.placement().leaders;
            let _ = timeout(STOP_TIMEOUT, leaders.give_leaders_away()).await;
            drain.enter(Stage::Terminate);
            sleep(Duration::from_millis(100)).await;
            let _ = timeout(STOP_TIMEOUT, components.coordinator.finish_commits()).await;
            components.stop().await?;
            anyhow::Ok(components.store.engine().flush()?)
        };
        if let Some(Err(error)) = self.run(steps).await {
            timeline::fail("stop", format!("{error:#}"));
        }
    }
}

/// Stands in for the process's threads.
struct Delays {
    dice: Mutex<Dice>,
    disk: Arc<Disk>,
    sync_ms: u64,
}

impl Scheduler for Delays {
    fn blocking_delay(&self) -> Duration {
        self.sync_delay()
    }

    fn sync_delay(&self) -> Duration {
        let (mut dice, added_ms) = (self.dice.lock(), self.disk.0.lock().added_delay_ms);
        let usual_ms = dice.within(0..=2 * self.sync_ms);
        Duration::from_millis(usual_ms + dice.within(added_ms / 2..=added_ms))
    }

    fn suspendable<'a>(
        &self,
        future: Pin<&'a mut (dyn Future<Output = ()> + 'a)>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>> {
        // Otherwise a blocked fiber's span would stay the thread's current one.
        Box::pin(telemetry::trace::inherit(Fiber::new(future)))
    }

    fn block_on(&self, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) {
        fiber::block_on(poll);
    }
}

struct SimulatedHost {
    disk: Arc<Disk>,
    bucket: Arc<Bucket>,
    dials: Dials,
    process: OnceLock<&'static Process>,
}

impl Host for SimulatedHost {
    fn disk_space(&self) -> Option<Space> {
        Some(self.disk.space())
    }

    fn prepare_spill_space(&self) -> Option<sql::SpillSpace> {
        None
    }

    fn start_probes(&self, _: Live<f64>, _: Live<f64>) -> io::Result<Vec<Box<dyn Probe>>> {
        Ok(Vec::new())
    }

    fn set_log_filter(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn bucket(&self) -> Option<sql::Bucket> {
        Some(self.bucket.clone())
    }

    /// Every publisher is the node itself. Only a standby dials another cluster.
    fn dialer(&self) -> Option<sql::Dialer> {
        let (process, dials) = (*self.process.get()?, self.dials.clone());
        Some(Arc::new(move |host: &str, _| {
            if let Some(dialing) = sql_links::dial(&dials, process, host) {
                return dialing;
            }
            let socket = process.connect().map(|own| Box::new(own) as Box<dyn pgstream::Socket>);
            Box::pin(std::future::ready(socket.ok_or(io::ErrorKind::ConnectionRefused.into())))
        }))
    }
    fn kill_node(&self) {
        timeline::fail("twins", "a node took itself for the copy of another");
    }
}
