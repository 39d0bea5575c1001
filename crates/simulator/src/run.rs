//! One run of a schedule.
//!
//! ```text
//! the cluster forms ─▶ settings and tables ─▶ clients and faults ─▶ the faults end ─▶ drills ─▶ the cluster must settle ─▶ checks
//! ```

use crate::edges;
use crate::faults::causes::Cause;
use crate::faults::{self, Fault, Intervention};
use crate::inspect::{self, Finding, eventually};
use crate::schedule::{Client, Schedule};
use crate::session::{self, Error, Session, require};
use crate::standby::Standby;
use crate::timeline::{self, Failure, Log, now_ms};
use crate::workloads::drills::{self, Drill};
use crate::workloads::{self, AnyWorkload, Table, restore};
use crate::world::{Proxy, World, sleep_ms};
use core_domain::Timestamp;
use core_domain::probes::CodeProbe;
use core_domain::record::FORMAT;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use tracing_subscriber::filter::Targets;
use virtual_time::fiber::Stacks;
use virtual_time::system::processor_time;

/// A client that is later than this skips a step.
const LATENESS_MS_MAX: u64 = 200;
/// For settings and new tables to reach every node, before the first fault.
const SETUP_NEWS_MS: u64 = 1000;
const COMPACTION_INTERVAL_MS: u64 = 3000;
const MEASURE_INTERVAL_MS: u64 = 20;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub failure: Option<Failure>,
    /// Of all messages, disk writes and replies to clients, with their times.
    pub hash: u64,
    pub simulated_ms: u64,
    pub load_began_ms: u64,
    /// While the clients ran.
    pub load_ms: u64,
    pub load_operations: u64,
    pub load_processor_ms: u64,
    /// For each workload and kind of fault: the operations that succeeded, and all.
    pub operations: BTreeMap<String, (u64, u64)>,
    pub probes: BTreeMap<CodeProbe, u64>,
}

/// Only once in a process. The timeline, as far as `log` selects it, goes to standard output.
pub fn simulate(seed: u64, schedule: Schedule, log: Targets) -> anyhow::Result<Report> {
    let stacks = Stacks::reserve();
    let simulation = World::thread().spawn(move || {
        let world = World::create(seed, schedule.cluster.clone(), stacks);
        tracing::subscriber::set_global_default(Log(log))?;
        let run = Rc::new(Run::new(world, schedule)?);
        world.run(run.clone().perform());
        let mut report = run.report.take();
        report.probes = CodeProbe::ALL.iter().map(|probe| (*probe, probe.count())).collect();
        Ok(Report {
            failure: timeline::failure(),
            hash: timeline::hash(),
            simulated_ms: now_ms(),
            ..report
        })
    })?;
    simulation.join().map_err(|_| anyhow::anyhow!("the simulator has panicked"))?
}

struct Run {
    world: &'static World,
    schedule: Schedule,
    workloads: BTreeMap<String, Box<dyn AnyWorkload>>,
    tables: Rc<[Table]>,
    report: RefCell<Report>,
}

impl Run {
    fn new(world: &'static World, schedule: Schedule) -> anyhow::Result<Self> {
        let load =
            |(name, config): (&String, _)| Ok((name.clone(), workloads::load(name, config)?));
        let workloads =
            schedule.workloads.iter().map(load).collect::<anyhow::Result<BTreeMap<_, _>>>()?;
        let tables = workloads.values().flat_map(|workload| workload.tables()).collect();
        Ok(Self { world, schedule, workloads, tables, report: RefCell::default() })
    }

    async fn perform(self: Rc<Self>) {
        let world = self.world;
        tokio::task::spawn_local(compact_in_turns(world));
        tokio::task::spawn_local(watch_disks(world));
        let standby = self.schedule.standby.clone();
        let standby = standby.map(|plan| Standby::found(world, plan, self.tables.clone()));
        eventually("formation", async || inspect::replicas_are_complete(world)).await;
        self.set_up().await;
        sleep_ms(SETUP_NEWS_MS).await;
        if let Some(standby) = &standby {
            standby.clone().begin().await;
        }
        tracing::info!("the load begins");
        let injected = faults::inject(world, self.schedule.faults.clone());
        let late_edges = async {
            if self.schedule.cluster.starts_on_previous_release {
                self.start_edges().await;
            }
        };
        for (name, has_happened) in tokio::join!(self.load(), injected, late_edges).1 {
            self.count(&format!("fault {name}"), has_happened);
        }
        tracing::info!("the load and the faults have ended");
        self.recover().await;
        self.wind_down().await;
        if let Some(standby) = &standby {
            self.count("standby catches up", standby.verify().await);
        }
        self.settle().await;
        if let Some(standby) = &standby
            && let Some(drill) = standby.end().await
        {
            self.count(&drill, true);
        }
        for drill in &self.schedule.drills {
            if let Drill::RestoreCluster { nodes, crashes } = *drill {
                self.restore_cluster(nodes, crashes).await;
            }
        }
    }

    async fn set_up(&self) {
        let settings = self.schedule.cluster.settings.iter();
        let script = self.workloads.values().flat_map(|workload| workload.setup());
        let script = script.chain(["CREATE TABLE visits (machine int)".to_owned()]);
        let script = script
            .chain(settings.map(|(name, value)| format!("ALTER SYSTEM SET {name} = '{value}'")));
        let mut session = self.new_session(0, false);
        for statement in script {
            self.insist("set-up", &mut session, async |session| session.run(&statement).await)
                .await;
        }
        if !self.schedule.cluster.starts_on_previous_release {
            self.start_edges().await;
        }
        for workload in self.workloads.values() {
            self.insist("set-up", &mut session, async |session| workload.start(session).await)
                .await;
        }
        if self.schedule.cluster.moves_oracle {
            self.insist("set-up", &mut session, move_oracle).await;
        }
    }

    async fn start_edges(&self) {
        if self.workloads.keys().any(|name| workloads::needs_edges(name)) {
            edges::await_upgrade(self.world).await;
            self.insist("set-up", &mut self.new_session(0, false), edges::set_rules).await;
            edges::start(self.world).await;
        }
    }

    async fn load(&self) {
        let (began_ms, began) = (now_ms(), processor_time());
        self.report.borrow_mut().load_began_ms = began_ms;
        let clients = &self.schedule.clients;
        let proxy =
            clients.iter().any(|it| it.uses_proxy).then(|| Rc::new(Proxy::start(self.world)));
        join_all((1..).zip(clients).map(|(number, client)| {
            let mut session = self.new_session(number, client.prepares);
            session.proxy = proxy.clone().filter(|_| client.uses_proxy);
            self.be(client, session, began_ms)
        }))
        .await;
        let mut report = self.report.borrow_mut();
        report.load_ms = now_ms() - began_ms;
        report.load_processor_ms = (processor_time() - began).as_millis() as u64;
    }

    async fn be(&self, client: &Client, mut session: Session, began_ms: u64) {
        let name = &client.workload;
        let workload = &self.workloads[name];
        session.chains = client.uses_proxy && workload.may_fail();
        session.uses_two_phases =
            workload.tables().iter().any(|table| table.layout.features.prepared);
        for step in &client.steps {
            let Some(wait_ms) = (began_ms + step.at_ms + LATENESS_MS_MAX).checked_sub(now_ms())
            else {
                continue;
            };
            sleep_ms(wait_ms.saturating_sub(LATENESS_MS_MAX)).await;
            let connected = match client.edge {
                Some(edge) => session.use_edge(edge).await,
                None => session.use_machine(step.machine).await,
            };
            let outcome = match connected {
                Ok(()) => workload.run(&mut session, &step.operation).await,
                Err(error) => Err(error),
            };
            session.end_block().await;
            self.count(name, outcome.is_ok());
            self.report.borrow_mut().load_operations += 1;
            if let Err(error) = outcome
                && !(workload.may_fail() && error.is_transient())
                && !workload.expects(&error)
            {
                fail_with(name, &error);
            }
        }
    }

    fn count(&self, name: &str, has_succeeded: bool) {
        let mut report = self.report.borrow_mut();
        let (succeeded, all) = report.operations.entry(name.to_owned()).or_default();
        (*succeeded, *all) = (*succeeded + u64::from(has_succeeded), *all + 1);
    }

    /// Counts the drill, if the schedule has it.
    fn begins(&self, drill: Drill) -> bool {
        let is_due = self.schedule.drills.contains(&drill);
        if is_due {
            tracing::info!("DRILL {drill:?}");
            self.count(&format!("drill {drill:?}"), true);
        }
        is_due
    }

    async fn recover(&self) {
        let _aftermath = Cause::Fault.was_present_since(now_ms()).then(|| Cause::Fault.begin());
        let (world, session) = (self.world, &mut self.new_session(0, false));
        eventually("recovery", async || inspect::replicas_are_complete(world)).await;
        for nth in 0..world.machines().len() {
            self.insist("availability", session, async |session| write_at(session, nth).await)
                .await;
        }
    }

    /// The checkers of features wind down last, so that their slots and subscriptions go through the drills.
    async fn wind_down(&self) {
        let session = &mut self.new_session(0, false);
        let mut all = Vec::from_iter(&self.workloads);
        all.sort_by_key(|(name, _)| workloads::rank(name));
        let (others, checkers) =
            all.split_at(all.partition_point(|(name, _)| workloads::rank(name).is_none()));
        self.insist("prepared transactions", session, Session::roll_back_prepared).await;
        for (name, workload) in others {
            self.insist(name, session, async |session| workload.wind_down(session).await).await;
        }
        if self.begins(Drill::AbandonCopy) {
            self.insist("an abandoned copy", session, drills::abandon_copy).await;
        }
        if self.begins(Drill::Stall) {
            for (name, workload) in &all {
                self.insist(name, session, async |session| workload.stall(session).await).await;
            }
        }
        if self.begins(Drill::FillDisks) {
            self.insist("full disks", session, drills::fill_disks).await;
        }
        for (name, workload) in checkers {
            self.insist(name, session, async |session| workload.wind_down(session).await).await;
        }
        let end_expiry =
            async |session: &mut Session| session.run("ALTER SYSTEM SET ttl_interval = 0").await;
        self.insist("availability", session, end_expiry).await;
    }

    async fn settle(&self) {
        let (world, session) = (self.world, &mut self.new_session(0, false));
        let mut idler = self.begins(Drill::IdleTransaction).then(|| self.new_session(0, false));
        if let Some(idler) = &mut idler {
            check("an idle transaction", begin_and_read(idler).await);
        }
        // Otherwise most of the run would be spent waiting for garbage collection.
        let hurry =
            async |session: &mut Session| session.run("ALTER SYSTEM SET gc_retention = 0").await;
        self.insist("availability", session, hurry).await;
        let ended = self.insist("availability", session, read_timestamp).await;
        await_jobs(session).await;
        eventually("leftovers", async || inspect::nothing_is_held(world, ended)).await;
        if let Some(idler) = &mut idler {
            check("an idle transaction", idler.run("INSERT INTO visits VALUES (0); COMMIT").await);
            idler.end_block().await;
        }
        for (name, workload) in self.workloads.iter().filter(|it| !workloads::needs_edges(it.0)) {
            self.insist(name, session, async |session| workload.verify(session).await).await;
        }
        self.settle_edges(session, ended).await;
        eventually("large values", async || crate::chunks::chunks_are_exact(world).await).await;
        for table in self.tables.iter() {
            let verify = async |session: &mut Session| table.verify_and_drop_indexes(session).await;
            for _ in 0..self.insist("indexes", session, verify).await {
                self.count("index checks", true);
            }
        }
        eventually("equal replicas", async || match patiently(session, compare_replicas).await {
            Ok(unchecked) if unchecked.is_empty() => Ok(()),
            Err(error @ Error::Violation(_)) => {
                fail_with("equal replicas", &error);
                Ok(())
            }
            found => Err(format!("{found:?}")),
        })
        .await;
        eventually("health", async || is_healthy(world).await).await;
        self.refuse_needless_repairs();
    }

    /// Garbage collection has passed `ended`, although some edge nodes are still away.
    async fn settle_edges(&self, session: &mut Session, ended: Timestamp) {
        let world = self.world;
        if world.edges().is_empty() {
            return;
        }
        let is_any_away = faults::edges::is_any_away();
        if is_any_away && world.plan.edges.outlasts_records {
            eventually("expiry of records", async || edges::records_have_expired(world, ended))
                .await;
        }
        // Health may report an edge node that is overdue.
        let may_be_overdue = world.plan.settings.contains_key(edges::AWAY_MAX);
        if is_any_away && !may_be_overdue {
            eventually("health without an edge node", async || is_healthy(world).await).await;
        }
        edges::recall(world).await;
        if may_be_overdue {
            let reset = format!("ALTER SYSTEM RESET {}", edges::AWAY_MAX);
            self.insist("availability", session, async |session| session.run(&reset).await).await;
        }
        for (name, workload) in self.workloads.iter().filter(|it| workloads::needs_edges(it.0)) {
            self.insist(name, session, async |session| workload.verify(session).await).await;
        }
        eventually("leftovers", async || inspect::nothing_is_held(world, ended)).await;
    }

    async fn restore_cluster(&self, nodes: usize, crashes: bool) {
        let (world, session, kind) =
            (self.world, &mut self.new_session(0, false), "RESTORE CLUSTER");
        tracing::info!("DRILL {kind}");
        self.count("drill RestoreCluster", true);
        self.insist(kind, session, edges::remove).await;
        let dumps = self.insist(kind, session, restore::back_up).await;
        restore::replace_cluster(world, nodes);
        eventually("formation", async || is_healthy(world).await).await;
        self.insist(kind, session, async |session| restore::start(session, crashes).await).await;
        await_jobs(session).await;
        self.insist(kind, session, async |session| restore::verify_tables(session, &dumps).await)
            .await;
        self.insist(kind, session, restore::verify_slot).await;
        eventually("health", async || is_healthy(world).await).await;
    }

    /// A periodic check rebuilds a replica that differs from the others, and would so hide it from the last comparison.
    fn refuse_needless_repairs(&self) {
        use Intervention::{DamageFile, DamageLog};
        let damages =
            |fault: &Fault| matches!(fault, Fault::Operator(DamageLog(_) | DamageFile { .. }));
        if CodeProbe::DamagedReplicaEmptied.count() > 0 && !self.schedule.has_fault(damages) {
            timeline::fail("repairs", "a replica was rebuilt, although no disk was damaged");
        }
    }

    /// Repeats `work` until it succeeds. Only transient errors are forgiven.
    async fn insist<T>(
        &self,
        kind: &str,
        session: &mut Session,
        work: impl AsyncFn(&mut Session) -> session::Result<T>,
    ) -> T {
        eventually(kind, async || {
            let outcome = patiently(session, &work).await;
            outcome
                .inspect_err(|error| {
                    if !error.is_transient() {
                        fail_with(kind, error)
                    }
                })
                .map_err(|error| error.to_string())
        })
        .await
    }

    fn new_session(&self, client: usize, prepares: bool) -> Session {
        Session::new(self.world, client, self.tables.clone(), prepares)
    }
}

/// Runs `work` on the first machine, without the seed's short timeouts.
async fn patiently<T>(
    session: &mut Session,
    work: impl AsyncFn(&mut Session) -> session::Result<T>,
) -> session::Result<T> {
    session.use_patiently(0).await?;
    let outcome = work(session).await;
    session.end_block().await;
    outcome
}

/// Fails the run for an error that is not transient.
fn check<T>(kind: &str, outcome: session::Result<T>) {
    if let Err(error) = outcome
        && !error.is_transient()
    {
        fail_with(kind, &error);
    }
}

fn fail_with(kind: &str, error: &Error) {
    match error {
        Error::Sql(report) => timeline::fail(&format!("{kind} with {}", report.sqlstate), error),
        Error::Lost | Error::Violation(_) => timeline::fail(kind, error),
    }
}

async fn compact_in_turns(world: &'static World) {
    loop {
        sleep_ms(world.draw() % COMPACTION_INTERVAL_MS + 1).await;
        let machine = world.machine(world.draw() as usize);
        for machine in [machine].into_iter().chain(world.edges()) {
            if machine.process().is_some() && machine.pauses.get() == 0 {
                machine.disk().compact();
            }
        }
    }
}

async fn watch_disks(world: &'static World) {
    loop {
        let disks = Vec::from_iter(world.machines().iter().map(|machine| machine.disk()));
        disks.iter().for_each(|disk| disk.measure());
        // A fault can delay the news that a disk has room again.
        let may_seem_full =
            [Cause::FullDisk, Cause::Fault].iter().all(|it| it.was_present_since(now_ms()));
        let is_full = may_seem_full || disks.iter().any(|disk| disk.is_nearly_full());
        let _present = is_full.then(|| Cause::FullDisk.begin());
        sleep_ms(MEASURE_INTERVAL_MS).await;
    }
}

async fn begin_and_read(session: &mut Session) -> session::Result<()> {
    session.use_patiently(session.world.draw() as usize).await?;
    session.run("BEGIN; TABLE visits").await.map(drop)
}

async fn await_jobs(session: &mut Session) {
    eventually("jobs", async || match patiently(session, unfinished_jobs).await {
        Ok(jobs) if jobs.is_empty() => Ok(()),
        found => Err(format!("{found:?}")),
    })
    .await;
}

async fn move_oracle(session: &mut Session) -> session::Result<()> {
    let query = "SELECT voter FROM shanghai.ranges, unnest(voters) voter WHERE range_id = 1 AND voter <> leader_node";
    let Some([node]) = session.run(query).await?.numbers().pop() else { return Ok(()) };
    match session.run(&format!("ALTER RANGE 1 TRANSFER LEADER TO {node}")).await {
        // That replica is behind.
        Err(error) if error.is_one_of(&["55000"]) => Ok(()),
        answer => answer.map(drop),
    }
}

async fn write_at(session: &mut Session, nth: usize) -> session::Result<()> {
    session.use_machine(nth).await?;
    session
        .run(&format!("SET statement_timeout = '30s'; INSERT INTO visits VALUES ({nth})"))
        .await
        .map(drop)
}

async fn read_timestamp(session: &mut Session) -> session::Result<Timestamp> {
    Ok(Timestamp(session.run("SELECT txid_current()").await?.number()?.cast_unsigned()))
}

async fn unfinished_jobs(session: &mut Session) -> session::Result<Vec<Vec<String>>> {
    let query = "SELECT kind, status, description FROM shanghai.jobs WHERE finished_at IS NULL";
    Ok(session.run(query).await?.rows)
}

/// The ranges that could not be compared.
async fn compare_replicas(session: &mut Session) -> session::Result<Vec<Vec<String>>> {
    let query =
        "SELECT status, range_id, detail FROM shanghai.check_ranges() WHERE status <> 'consistent'";
    let rows = session.run(query).await?.rows;
    require!(rows.iter().all(|row| row[0] == "incomplete"), "replicas differ: {rows:?}");
    Ok(rows)
}

/// Every node says so, and it is true. Conflicts and backups are the workloads' concern.
async fn is_healthy(world: &World) -> Finding {
    // The operator may have replaced or decommissioned the last machine there.
    let is_leader_zone_empty = world.plan.settings.get("leader_localities").is_some_and(|zone| {
        world.machines().iter().all(|machine| machine.locality.borrow().to_string() != *zone)
    });
    for machine in world.machines() {
        let mut causes = inspect::health(machine).await?.causes;
        causes.retain(|cause| !(is_leader_zone_empty && cause.kind == "leader_localities_unmet"));
        causes.retain(|cause| cause.kind != "open_conflicts" && !cause.kind.starts_with("backup_"));
        if let Some(cause) = causes.first() {
            return Err(format!("m{} reports {}: {}", machine.index, cause.kind, cause.message));
        }
        let is_upgraded = world.machines().iter().all(|it| it.binary_version.get() == FORMAT);
        if is_upgraded && machine.disk().0.lock().format != FORMAT {
            return Err(format!("m{} has not raised its cluster version", machine.index));
        }
    }
    inspect::replicas_are_complete(world)
}
