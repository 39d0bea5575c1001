//! An operator's actions, composed by a seed, under load.
//!
//! Whenever a node says "healthy", the test compares that with what it knows of the machines: every range must have three
//! equal replicas on running nodes, no node may lack older rows, and the last backup must restore. After the last action the
//! cluster must become healthy without help. `SHANGHAI_SEED` repeats a run; the soak tries 50 seeds.

use super::clocks::SkewedClock;
use crate::backups::Folder;
use crate::consistency::{ask, until};
use crate::{binary, soak};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, RwLock};
use std::time::{Duration, Instant};
use testkit::disk::Disk;
use testkit::random::Random;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, Server, output_of, overtime};

const SOAK_SEEDS: u64 = 50;
/// This machine's load is not the subject.
const FLAGS: [&str; 4] = ["--set", "probe_stalled_share_max=1", "--set", "health_lag_max=4s"];
/// `health_lag_max`, and a second for the uncertainty of cluster time.
const LAG_MAX: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Restart,
    Wipe,
    NewAddress,
    Add,
    Decommission,
    Recover,
    FillDisk,
    SkewClock,
}

#[test]
fn healthy_is_true_whatever_the_operator_does() {
    let seeds = match std::env::var("SHANGHAI_SEED").map(|seed| seed.parse().unwrap()) {
        Ok(seed) => seed..=seed,
        Err(_) => 1..=if soak() { SOAK_SEEDS } else { 1 },
    };
    seeds.for_each(operate);
}

fn operate(seed: u64) {
    use Action::*;
    println!("SHANGHAI_SEED={seed}");
    let mut random = Random::new(seed);
    let mut actions = [Restart, Wipe, NewAddress, Add, Decommission, Recover, FillDisk, SkewClock];
    actions.sort_by_cached_key(|_| random.draw());
    let load = Load::default();
    let mut site = Site::start(&load, random);
    std::thread::scope(|scope| {
        // Also after a panic, so that the scope ends.
        let _stop = Stop(&load);
        scope.spawn(|| load.write());
        scope.spawn(|| load.back_up());
        for action in actions {
            println!("{action:?}");
            site.perform(action);
            site.audit_if_healthy();
        }
        site.settle();
    });
    let acknowledged = load.acknowledged_before(Instant::now());
    assert!(!load.backed_up.lock().unwrap().is_empty(), "no backup had a row");
    for machine in &site.machines {
        let lost: Vec<u64> =
            (&acknowledged - &ids(&machine.node.server(), "ledger")).into_iter().collect();
        assert!(lost.is_empty(), "acknowledged rows are lost: {lost:?}");
    }
}

/// One client that inserts rows, and one that takes backups.
struct Load {
    /// Where they connect. Its write lock stops both.
    servers: RwLock<Vec<Server>>,
    turn: AtomicU64,
    is_over: AtomicBool,
    folder: Folder,
    acknowledged: Mutex<BTreeMap<u64, Instant>>,
    /// The rows that were acknowledged before the last backup began.
    backed_up: Mutex<BTreeSet<u64>>,
}

impl Default for Load {
    fn default() -> Self {
        Self {
            servers: RwLock::default(),
            turn: AtomicU64::new(0),
            is_over: AtomicBool::new(false),
            folder: Folder::new(),
            acknowledged: Mutex::default(),
            backed_up: Mutex::default(),
        }
    }
}

struct Stop<'a>(&'a Load);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

impl Load {
    /// Whether the next node has acknowledged `sql`.
    fn attempt(&self, sql: &str) -> bool {
        let Ok(servers) = self.servers.read() else { return false };
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) as usize;
        let is_error = |line: &String| line.starts_with("ERROR ") || line.starts_with("FATAL ");
        BlockingClient::connect(&servers[turn % servers.len()], Duration::from_secs(10))
            .and_then(|mut client| client.query(sql))
            .is_ok_and(|lines| !lines.iter().any(is_error))
    }

    fn write(&self) {
        for id in (0..).take_while(|_| !self.is_over.load(Ordering::Relaxed)) {
            if self.attempt(&format!("INSERT INTO ledger VALUES ({}, {id})", id % 2)) {
                self.acknowledged.lock().unwrap().insert(id, Instant::now());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn acknowledged_before(&self, time: Instant) -> BTreeSet<u64> {
        let all = self.acknowledged.lock().unwrap();
        all.iter().filter(|(_, at)| **at <= time).map(|(id, _)| *id).collect()
    }

    fn back_up(&self) {
        while !self.is_over.load(Ordering::Relaxed) {
            let before = self.acknowledged_before(Instant::now());
            if self.attempt(&format!("BACKUP INTO '{}'", self.folder.url)) {
                *self.backed_up.lock().unwrap() = before;
            }
            std::thread::sleep(Duration::from_secs(2));
        }
    }
}

fn ids(server: &Server, table: &str) -> BTreeSet<u64> {
    ids_at(server, table, "strong")
}

fn ids_at(server: &Server, table: &str, consistency: &str) -> BTreeSet<u64> {
    let read = format!("SELECT string_agg(id::text, ',') FROM {table}");
    let list = answer(server, &format!("SET consistency = '{consistency}'\n{read}"));
    list.split_terminator(',').map(|id| id.parse().unwrap()).collect()
}

/// Repeats a statement that may meet an election.
fn answer(server: &Server, sql: &str) -> String {
    let last = Mutex::new(String::new());
    until(sql, server, sql, |answer| {
        answer.clone_into(&mut last.lock().unwrap());
        true
    });
    last.into_inner().unwrap()
}

/// A node with a disk and a clock of its own.
struct Machine {
    _disk: Disk,
    node: NodeProcess,
    clock: SkewedClock,
}

impl Machine {
    fn new(node: NodeProcess) -> Self {
        Self { _disk: Disk::mount(&node.data_dir(), 1 << 30), node, clock: SkewedClock::new() }
    }

    fn start(&mut self) {
        self.clock.start(&mut self.node);
    }

    /// Runs a subcommand against this node until it succeeds.
    fn order(&self, words: &[&str]) {
        let address = format!("127.0.0.1:{}", self.node.rpc_port);
        let mut said = Err(String::new());
        overtime::blocking_until(|| {
            let mut command = Command::new("timeout");
            command.arg("120").arg(binary()).args(words).args(["--rpc-addr", &address]);
            said = output_of(&mut command);
            said.is_ok()
        });
        said.unwrap_or_else(|error| panic!("{words:?}: {error}"));
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if self.node.is_running() {
            self.node.kill9();
        }
    }
}

struct Site<'a> {
    /// All that run.
    machines: Vec<Machine>,
    load: &'a Load,
    random: Random,
    audits: u32,
}

impl<'a> Site<'a> {
    /// Three nodes found the cluster together, or it grows from one.
    fn start(load: &'a Load, mut random: Random) -> Self {
        let founders = *random.choose(&[1, 3]);
        let mut nodes: Vec<_> =
            (0..founders).map(|_| NodeProcess::new(binary(), Vec::new(), &FLAGS)).collect();
        if founders > 1 {
            NodeProcess::introduce(&mut nodes);
        }
        let mut machines: Vec<_> = nodes.into_iter().map(Machine::new).collect();
        machines.iter_mut().for_each(Machine::start);
        machines.iter_mut().for_each(|machine| machine.node.wait_ready());
        let mut site = Self { machines, load, random, audits: 0 };
        let server = site.machines[0].node.server();
        answer(&server, "CREATE TABLE ledger (half int, id bigint, PRIMARY KEY (half, id))");
        answer(&server, "ALTER TABLE ledger SPLIT AT VALUES (1)");
        load.folder.back_up(&server);
        (founders..3).for_each(|_| site.add(None));
        *load.servers.write().unwrap() = site.servers();
        site.settle();
        site
    }

    /// A full disk and a wrong clock stay for the next actions, up to one that needs a healthy cluster.
    fn perform(&mut self, action: Action) {
        if matches!(action, Action::Wipe | Action::Decommission | Action::Recover) {
            self.settle();
        }
        let at = self.random.below(self.machines.len() as u64) as usize;
        match action {
            Action::Restart | Action::NewAddress => self.restart(at, action == Action::NewAddress),
            Action::Wipe => {
                let port = self.machines.remove(at).node.rpc_port;
                self.audit_if_healthy();
                self.add(Some(port));
            }
            Action::Add => self.add(None),
            Action::Decommission => {
                if self.machines.len() == 3 {
                    self.add(None);
                    self.settle();
                }
                self.decommission(at);
            }
            Action::Recover => self.recover(),
            Action::FillDisk => {
                let node = &self.machines[at].node;
                testkit::disk::fill(&node.data_dir());
                node.wait_for_log("the disk is nearly full");
            }
            Action::SkewClock => {
                self.machines[at].clock.set_seconds(*self.random.choose(&[-3600, -5, 5, 3600]));
            }
        }
        std::thread::sleep(Duration::from_millis(self.random.below(2000)));
    }

    fn restart(&mut self, at: usize, is_moved: bool) {
        let mut machine = self.machines.remove(at);
        match self.random.below(2) {
            0 => machine.node.kill9(),
            _ => assert!(machine.node.terminate(overtime::LIMIT).success()),
        }
        self.audit_if_healthy();
        if self.random.below(3) == 0 {
            std::thread::sleep(LAG_MAX + PAUSE);
        }
        if is_moved {
            machine.node.listen_elsewhere();
        }
        machine.start();
        machine.node.wait_ready();
        self.machines.insert(at, machine);
        self.audit_if_healthy();
    }

    /// Starts an empty node, at the address of a lost one or at a new one.
    fn add(&mut self, rpc_port: Option<u16>) {
        let join = self.machines.iter().map(|machine| machine.node.rpc_port).collect();
        let mut machine = Machine::new(NodeProcess::new(binary(), join, &FLAGS));
        machine.node.rpc_port = rpc_port.unwrap_or(machine.node.rpc_port);
        machine.start();
        machine.node.wait_ready();
        self.machines.push(machine);
        *self.load.servers.write().unwrap() = self.servers();
    }

    fn decommission(&mut self, at: usize) {
        self.machines[at].order(&["decommission"]);
        self.machines.remove(at);
        *self.load.servers.write().unwrap() = self.servers();
    }

    /// All machines but one lose their disks, and two return empty.
    fn recover(&mut self) {
        while self.machines.len() > 3 {
            self.decommission(0);
            self.settle();
        }
        // A recovery may lose the latest writes, so the survivor gets all of them first.
        let load = self.load;
        let stopped = load.servers.write().unwrap();
        self.until_consistent();
        let survivor = self.machines.swap_remove(self.random.below(3) as usize);
        let ports: Vec<u16> = self.machines.drain(..).map(|lost| lost.node.rpc_port).collect();
        self.machines.push(survivor);
        self.audit_if_healthy();
        self.machines[0].order(&["recover", "--yes"]);
        drop(stopped);
        for port in ports {
            self.audit_if_healthy();
            self.add(Some(port));
        }
    }

    fn servers(&self) -> Vec<Server> {
        self.machines.iter().map(|machine| machine.node.server()).collect()
    }

    /// Ends the faults of disks and clocks, and waits for "healthy".
    fn settle(&mut self) {
        for machine in &self.machines {
            drop(std::fs::remove_file(machine.node.data_dir().join("filler")));
            machine.clock.set_seconds(0);
        }
        let deadline = Instant::now() + 2 * overtime::LIMIT;
        while let Some(health) = self.audit_if_healthy() {
            assert!(Instant::now() < deadline, "the cluster does not become healthy: {health}");
            std::thread::sleep(PAUSE);
        }
    }

    /// Asks one node. Returns its answer unless that is "healthy".
    fn audit_if_healthy(&mut self) -> Option<String> {
        let node = &self.machines[self.audits as usize % self.machines.len()].node;
        let due = self.load.acknowledged_before(Instant::now().checked_sub(LAG_MAX).unwrap());
        let health = node.http("/health/cluster").map(|(_, body)| body).unwrap_or_default();
        if !health.starts_with(r#"{"status":"healthy""#) {
            return Some(health);
        }
        // With more nodes, one may read from another's replicas, at an older snapshot than those have.
        for server in self.servers().into_iter().filter(|_| self.machines.len() == 3) {
            let missing = &due - &ids_at(&server, "ledger", "eventual");
            assert!(missing.is_empty(), "{}: {health}", self.describe(&missing, &server));
        }
        let server = node.server();
        let own_id = "SELECT node_id FROM shanghai.nodes WHERE is_local";
        let running: Vec<String> = self.servers().iter().map(|s| answer(s, own_id)).collect();
        let short = format!(
            "SELECT string_agg(range_id || ' on ' || voters::text, '; ') FROM shanghai.ranges \
             WHERE cardinality(voters) < 3 OR NOT voters <@ '{{{}}}'",
            running.join(",")
        );
        assert!(running.len() >= 3, "healthy with the nodes {running:?}: {health}");
        assert_eq!(answer(&server, &short), "", "healthy with the nodes {running:?}: {health}");
        self.until_consistent();

        self.audits += 1;
        let (copy, url) = (format!("copy{}", self.audits), &self.load.folder.url);
        let expected = self.load.backed_up.lock().unwrap().clone();
        let restored = ask(&server, &format!("RESTORE TABLE ledger FROM '{url}' AS {copy}")).0;
        restored
            .unwrap_or_else(|error| panic!("healthy, but the backup does not restore: {error}"));
        let missing = &expected - &ids(&server, &copy);
        assert!(missing.is_empty(), "in the last backup, {}", self.describe(&missing, &server));
        answer(&server, &format!("DROP TABLE IF EXISTS {copy}"));
        None
    }

    fn describe(&self, missing: &BTreeSet<u64>, server: &Server) -> String {
        let acknowledged = self.load.acknowledged.lock().unwrap().clone();
        let ages: Vec<_> = missing.iter().map(|id| (id, acknowledged[id].elapsed())).collect();
        let lost = missing - &ids(server, "ledger");
        let last = acknowledged.last_key_value().map(|(id, at)| (id, at.elapsed()));
        let node = answer(server, "SELECT node_id FROM shanghai.nodes WHERE is_local");
        format!(
            "node {node} lacks {ages:?}; the last row is {last:?}; a strong read lacks {lost:?}"
        )
    }

    /// A replica that is being moved cannot be compared for a moment.
    fn until_consistent(&self) {
        let consistent = "SELECT bool_and(status = 'consistent') FROM shanghai.check_ranges()";
        until("all replicas are equal", &self.machines[0].node.server(), consistent, |all| {
            all == "t"
        });
    }
}
