//! Random transactions in SQL beside nodes that die, stand still and are cut off; the checkers judge their histories.
//!
//! Histories of `crates/query` are of its key-value transactions, on nodes in one process. These are of real processes, and
//! of what lies above, too: rows that are looked at again after a wait, the shorter ways of statements by key, what a plan
//! says that it has read, tokens as text.

mod bank;
mod causal;
mod lists;
mod merge_histories;
mod registers;

use crate::consistency::has_three_replicas;
use crate::{binary, soak};
use bank::Bank;
use causal::Causal;
use core_domain::IsolationLevel::{ReadCommitted, RepeatableRead, Serializable};
use lists::Lists;
use registers::Registers;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use testkit::check::Outcome;
use testkit::random::Random;
use testkit::simple_client::BlockingClient;
use testkit::{Link, Network, NodeProcess, Server, overtime};

/// Of each workload.
const CLIENTS: usize = 3;
/// Longer than a lease and an election: others take over.
const FAULT: Duration = Duration::from_millis(1800);
const CALM: Duration = Duration::from_millis(700);
/// Longer than any fault.
const ANSWER_MAX: Duration = Duration::from_secs(8);
/// Histories are short enough then for the checkers.
const PAUSE: Duration = Duration::from_millis(4);

#[test]
fn sql_on_one_node_keeps_its_isolation() {
    keeps_its_isolation(1);
}

#[test]
fn sql_on_three_nodes_keeps_its_isolation() {
    keeps_its_isolation(3);
}

fn keeps_its_isolation(count: usize) {
    under_faults(count, Duration::from_secs(if soak() { 300 } else { 0 }), |cluster, round| {
        let lists = [ReadCommitted, RepeatableRead, Serializable]
            .map(|isolation| Box::new(Lists::new(cluster, isolation, round)) as Box<dyn Workload>);
        lists.into_iter().chain([Box::new(Registers::new(cluster, round)) as _]).collect()
    });
}

#[test]
fn transfers_by_a_function_with_a_trigger_happen_exactly_once() {
    under_faults(3, Duration::from_secs(if soak() { 300 } else { 0 }), |cluster, round| {
        let bank = |isolation| Box::new(Bank::new(cluster, isolation, round)) as Box<dyn Workload>;
        [ReadCommitted, RepeatableRead, Serializable].map(bank).into()
    });
}

#[test]
fn sql_sessions_that_hop_with_their_tokens_forget_nothing() {
    under_faults(3, Duration::from_secs(if soak() { 3600 } else { 0 }), |cluster, round| {
        vec![Box::new(Causal::new(cluster, round, true))]
    });
}

/// The checker can tell.
#[test]
fn anomaly_sessions_that_hop_without_their_tokens_forget() {
    under_faults(3, Duration::ZERO, |cluster, round| {
        vec![Box::new(Causal::new(cluster, round, false))]
    });
}

/// Clients of tables of their own, and what they saw.
trait Workload: Sync {
    /// One transaction of the client with this number.
    fn turn(&self, number: usize, client: &mut Client<'_>);

    /// Whether the history is long enough to judge.
    fn has_enough(&self) -> bool;

    /// After the faults.
    ///
    /// # Panics
    /// If the history is not as it has to be.
    fn judge(&self, cluster: &Cluster<'_>);
}

/// Rounds of faults for so long, one at least, on the same nodes; each with workloads that are made for it.
fn under_faults(
    count: usize,
    duration: Duration,
    make: impl Fn(&Cluster<'_>, u64) -> Vec<Box<dyn Workload>>,
) {
    let network = Network::new(count);
    let mut nodes = NodeProcess::cluster_on(&network, binary());
    let servers = nodes.iter().map(NodeProcess::server).collect();
    let cluster = &Cluster { servers, network: &network };
    let (began, mut random) = (Instant::now(), Random::new(1));
    for round in (0..).take_while(|round| *round == 0 || began.elapsed() < duration) {
        let workloads = make(cluster, round);
        if count == 3 {
            network.inside(0, || has_three_replicas(&cluster.servers[0]));
        }
        let is_over = &AtomicBool::new(false);
        std::thread::scope(|scope| {
            for workload in &workloads {
                for number in 0..CLIENTS {
                    let mut client = Client::new(cluster, number, random.fork(number as u64));
                    scope.spawn(move || {
                        while !is_over.load(Ordering::Relaxed) {
                            workload.turn(number, &mut client);
                            std::thread::sleep(PAUSE);
                        }
                    });
                }
            }
            let faults = scope.spawn(|| disturb(&mut nodes, &network, &mut random)).join();
            if faults.is_ok() {
                overtime::blocking_until(|| workloads.iter().all(|workload| workload.has_enough()));
            }
            is_over.store(true, Ordering::Relaxed);
            faults.expect("the nodes come back");
        });
        workloads.iter().for_each(|workload| workload.judge(cluster));
    }
}

/// One fault of each kind after the other.
fn disturb(nodes: &mut [NodeProcess], network: &Network, random: &mut Random) {
    let mut any = || random.below(network.nodes().len() as u64) as usize;
    std::thread::sleep(CALM);
    let at = any();
    nodes[at].kill9();
    std::thread::sleep(FAULT);
    network.inside(at, || {
        nodes[at].start();
        nodes[at].wait_ready();
    });
    std::thread::sleep(CALM);
    // It wakes as if nothing had been, with a lease that has lapsed.
    let at = any();
    nodes[at].pause();
    std::thread::sleep(FAULT);
    nodes[at].resume();
    std::thread::sleep(CALM);
    let at = any();
    network.around(at, Link::Cut);
    std::thread::sleep(FAULT);
    network.around(at, Link::Open);
    std::thread::sleep(CALM);
}

/// How clients reach the nodes.
struct Cluster<'n> {
    servers: Vec<Server>,
    network: &'n Network,
}

impl Cluster<'_> {
    fn connect(&self, node: usize) -> io::Result<BlockingClient> {
        self.network.inside(node, || BlockingClient::connect(&self.servers[node], ANSWER_MAX))
    }

    /// A table with so many rows, numbered by `id` from zero, in two ranges.
    fn make(&self, table: &str, columns: &str, rows: u64) {
        self.arrange(&format!(
            "DROP TABLE IF EXISTS {table}; CREATE TABLE {table} (id int PRIMARY KEY, {columns}); \
             INSERT INTO {table} SELECT generate_series(0, {rows} - 1)"
        ));
        self.arrange(&format!("ALTER TABLE {table} SPLIT AT VALUES ({})", rows / 2));
    }

    /// A leader that moves may have it repeated.
    fn arrange(&self, sql: &str) {
        let mut client = self.connect(0).expect("the node lives");
        let mut answers = (0..20).map(|_| client.query(sql).expect("the node lives"));
        assert!(answers.any(|answer| refusal(&answer).is_none()), "{sql}");
    }
}

/// Mostly beside its own node.
struct Client<'c> {
    cluster: &'c Cluster<'c>,
    home: usize,
    session: Option<BlockingClient>,
    random: Random,
}

impl<'c> Client<'c> {
    fn new(cluster: &'c Cluster<'c>, home: usize, random: Random) -> Self {
        Self { cluster, home, session: None, random }
    }

    /// Its next session is with any node.
    fn hop(&mut self) {
        (self.home, self.session) = (self.random.draw() as usize, None);
    }

    /// Does `work`, which answers whether the session goes on; nothing if none can be had. A new one is told `start` first.
    fn in_session(
        &mut self,
        start: &str,
        work: impl FnOnce(&mut BlockingClient, &mut Random) -> bool,
    ) {
        let Self { cluster, home, random, .. } = self;
        let open = self.session.take().filter(|_| random.below(50) > 0);
        let session = open.or_else(|| {
            let node = if random.below(4) == 0 { random.draw() as usize } else { *home };
            let mut session = cluster.connect(node % cluster.servers.len()).ok()?;
            refusal(&session.query(start).ok()?).is_none().then_some(session)
        });
        self.session =
            session.and_then(|mut session| work(&mut session, random).then_some(session));
    }
}

/// The error in an answer, its SQLSTATE first.
fn refusal(answer: &[String]) -> Option<&str> {
    let refusal =
        answer.iter().find(|line| line.starts_with("ERROR") || line.starts_with("FATAL"))?;
    Some(refusal.split_once(' ')?.1)
}

/// What the answer to a COMMIT tells.
fn ended(answer: &[String]) -> Result<Outcome, Outcome> {
    match refusal(answer) {
        None if answer.last().is_some_and(|tag| tag == "ROLLBACK") => Ok(Outcome::Aborted),
        None => Ok(Outcome::Committed),
        Some(refusal) if refusal.starts_with("40003") => Ok(Outcome::Unknown),
        // The node is going down, or the session was ended.
        Some(refusal) if refusal.starts_with("57P") => Err(Outcome::Unknown),
        Some(_) => Ok(Outcome::Aborted),
    }
}
