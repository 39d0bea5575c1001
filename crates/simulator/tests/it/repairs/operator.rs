//! An operator's actions, composed by a seed, under load.
//!
//! Whenever a node says "healthy", the test compares that with what it knows of the machines: every range must have three
//! equal replicas on running nodes, no node may lack older rows, and the last backup must restore. After the last action the
//! cluster must become healthy without help. `SHANGHAI_SEED` chooses the actions.

use super::{BACKUPS, await_equal_replicas, back_up};
use crate::value;
use simulator::script::{Node, Pending, Site, Status, apply, seed, sleep, until};
use simulator::simulated_cluster;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};
use testkit::random::Random;

/// `health_lag_max`, and a second for the uncertainty of cluster time.
const LAG_MAX: Duration = Duration::from_secs(5);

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

#[apply(simulated_cluster!)]
fn healthy_is_true_whatever_the_operator_does(site: Site) {
    use Action::*;
    let mut random = Random::new(seed());
    let mut actions = [Restart, Wipe, NewAddress, Add, Decommission, Recover, FillDisk, SkewClock];
    actions.sort_by_cached_key(|_| random.draw());
    let mut operator = Operator::start(site, random);
    let load = operator.load.clone();
    let clients = [Load::write, Load::back_up].map(|work| {
        let load = load.clone();
        Pending::spawn(move || work(&load))
    });
    for action in actions {
        println!("{action:?}");
        operator.perform(action);
        operator.audit_if_healthy();
    }
    operator.settle();
    load.is_over.set(true);
    clients.into_iter().for_each(Pending::join);
    let acknowledged = load.acknowledged_before(Instant::now());
    assert!(!load.backed_up.borrow().is_empty(), "no backup had a row");
    for node in operator.nodes {
        let lost = &acknowledged - &ids(node, "ledger", "strong");
        assert!(lost.is_empty(), "acknowledged rows are lost: {lost:?}");
    }
}

/// One client that inserts rows, and one that takes backups.
#[derive(Default)]
struct Load {
    /// Where they connect. They pause while it is empty.
    nodes: RefCell<Vec<&'static Node>>,
    turn: Cell<usize>,
    statements_running: Cell<u32>,
    is_over: Cell<bool>,
    acknowledged: RefCell<BTreeMap<u64, Instant>>,
    /// The rows that were acknowledged before the last backup began.
    backed_up: RefCell<BTreeSet<u64>>,
}

impl Load {
    /// Whether the next node has acknowledged `sql`.
    fn attempt(&self, sql: &str) -> bool {
        self.turn.update(|turn| turn + 1);
        let Some(node) = self.nodes.borrow().iter().cycle().nth(self.turn.get()).copied() else {
            return false;
        };
        self.statements_running.update(|count| count + 1);
        let has_succeeded = node.try_session().is_ok_and(|mut session| session.ask(sql).is_ok());
        self.statements_running.update(|count| count - 1);
        has_succeeded
    }

    fn write(&self) {
        for id in (0..).take_while(|_| !self.is_over.get()) {
            if self.attempt(&format!("INSERT INTO ledger VALUES ({}, {id})", id % 2)) {
                self.acknowledged.borrow_mut().insert(id, Instant::now());
            }
            sleep(Duration::from_millis(100));
        }
    }

    fn back_up(&self) {
        while !self.is_over.get() {
            let before = self.acknowledged_before(Instant::now());
            if self.attempt(&format!("BACKUP INTO {BACKUPS}")) {
                self.backed_up.replace(before);
            }
            sleep(Duration::from_secs(2));
        }
    }

    fn pause(&self) {
        self.nodes.take();
        until(|| if self.statements_running.get() == 0 { Ok(()) } else { Err("a client hangs") });
    }

    fn acknowledged_before(&self, time: Instant) -> BTreeSet<u64> {
        let all = self.acknowledged.borrow();
        all.iter().filter(|(_, at)| **at <= time).map(|(id, _)| *id).collect()
    }
}

fn ids(node: &Node, table: &str, consistency: &str) -> BTreeSet<u64> {
    let mut session = node.session();
    session.run(&format!("SET consistency = '{consistency}'"));
    session.rows(&format!("SELECT id FROM {table}")).iter().map(|id| id.parse().unwrap()).collect()
}

struct Operator {
    site: Site,
    /// All that run.
    nodes: Vec<&'static Node>,
    load: Rc<Load>,
    random: Random,
    audits: usize,
}

impl Operator {
    /// Three nodes found the cluster together, or it grows from one.
    fn start(site: Site, mut random: Random) -> Self {
        let nodes = if random.below(2) == 0 {
            site.start([""]).to_vec()
        } else {
            site.found_three().to_vec()
        };
        let mut session = nodes[0].session();
        session.commit("ALTER SYSTEM SET health_lag_max = '4s'");
        session.commit("CREATE TABLE ledger (half int, id bigint, PRIMARY KEY (half, id))");
        session.commit("ALTER TABLE ledger SPLIT AT VALUES (1)");
        back_up(&mut session);
        let mut operator = Self { site, nodes, load: Rc::default(), random, audits: 0 };
        (operator.nodes.len()..3).for_each(|_| operator.add(site.prepare("")));
        operator.load.nodes.replace(operator.nodes.clone());
        operator.settle();
        operator
    }

    /// A full disk and a wrong clock stay for the next actions, up to one that needs a healthy cluster.
    fn perform(&mut self, action: Action) {
        if matches!(action, Action::Wipe | Action::Decommission | Action::Recover) {
            self.settle();
        }
        let at = self.random.below(self.nodes.len() as u64) as usize;
        match action {
            Action::Restart | Action::NewAddress => self.restart(at, action == Action::NewAddress),
            Action::Wipe => {
                let node = self.nodes.remove(at);
                node.lose_disk();
                self.audit_if_healthy();
                self.add(node);
            }
            Action::Add => self.add(self.site.prepare("")),
            Action::Decommission => {
                if self.nodes.len() == 3 {
                    self.add(self.site.prepare(""));
                    self.settle();
                }
                self.decommission(at);
            }
            Action::Recover => self.recover(),
            Action::FillDisk => {
                self.nodes[at].set_disk_full(true);
                self.nodes[at].await_health(|health| health.status != Status::Healthy);
            }
            Action::SkewClock => {
                self.nodes[at].set_clock_offset(*self.random.choose(&[-3600, -5, 5, 3600]));
            }
        }
        sleep(Duration::from_millis(self.random.below(2000)));
    }

    fn restart(&mut self, at: usize, is_moved: bool) {
        let node = self.nodes.remove(at);
        match self.random.below(2) {
            0 => node.kill(),
            _ => node.terminate(),
        }
        self.audit_if_healthy();
        if self.random.below(3) == 0 {
            sleep(LAG_MAX + Duration::from_millis(200));
        }
        if is_moved {
            node.change_address();
        }
        node.start();
        node.wait_ready();
        self.nodes.insert(at, node);
        self.audit_if_healthy();
    }

    /// Starts an empty node.
    fn add(&mut self, node: &'static Node) {
        node.start();
        node.wait_ready();
        self.nodes.push(node);
        self.load.nodes.replace(self.nodes.clone());
    }

    fn decommission(&mut self, at: usize) {
        let node = self.nodes.remove(at);
        until(|| node.decommission(node.id()));
        node.retire();
        self.load.nodes.replace(self.nodes.clone());
    }

    /// All machines but one lose their disks, and two return empty.
    fn recover(&mut self) {
        while self.nodes.len() > 3 {
            self.decommission(0);
            self.settle();
        }
        // A recovery may lose the latest writes, so the survivor gets all of them first.
        self.load.pause();
        await_equal_replicas(&mut self.nodes[0].session());
        let survivor = self.nodes.swap_remove(self.random.below(3) as usize);
        let lost = std::mem::replace(&mut self.nodes, vec![survivor]);
        lost.iter().for_each(|node| node.lose_disk());
        self.audit_if_healthy();
        survivor.recover();
        self.load.nodes.replace(self.nodes.clone());
        for node in lost {
            self.audit_if_healthy();
            self.add(node);
        }
    }

    /// Ends the faults of disks and clocks, and waits for "healthy".
    fn settle(&mut self) {
        for node in &self.nodes {
            node.set_disk_full(false);
            node.set_clock_offset(0);
        }
        until(|| self.audit_if_healthy().map_or(Ok(()), Err));
    }

    /// Asks one node. Returns its causes unless it says "healthy".
    fn audit_if_healthy(&mut self) -> Option<String> {
        let node = self.nodes[self.audits % self.nodes.len()];
        let due = self.load.acknowledged_before(Instant::now() - LAG_MAX);
        let health = node.health().unwrap();
        if health.status != Status::Healthy {
            return Some(format!("{:?}", health.causes));
        }
        let running = Vec::from_iter(self.nodes.iter().map(|node| node.id()));
        assert!(running.len() >= 3, "healthy with the nodes {running:?}");
        // With more nodes, one may read from another's replicas, at an older snapshot than those have.
        for node in self.nodes.iter().filter(|_| running.len() == 3) {
            let missing = &due - &ids(node, "ledger", "eventual");
            assert!(missing.is_empty(), "healthy, but node {} lacks {missing:?}", node.id());
        }
        let session = &mut node.session();
        let short = format!(
            "SELECT string_agg(range_id || ' on ' || voters::text, '; ') FROM shanghai.ranges \
             WHERE cardinality(voters) < 3 OR NOT voters <@ ARRAY{running:?}::int8[]"
        );
        assert_eq!(value(session, &short), "NULL", "healthy with the nodes {running:?}");
        await_equal_replicas(session);

        self.audits += 1;
        let expected = self.load.backed_up.borrow().clone();
        session.run(&format!("RESTORE TABLE ledger FROM {BACKUPS} AS copy"));
        let missing = &expected - &ids(node, "copy", "strong");
        assert!(missing.is_empty(), "the last backup lacks {missing:?}");
        session.commit("DROP TABLE copy");
        None
    }
}
