//! The list, bank and causal workloads on four nodes, while their tables are split and unsplit, their ranges move and
//! merge, and nodes die, stand still and are cut off.

use super::{CLIENTS, Causal, Client, Cluster, Lists, PAUSE, Workload, disturb, refusal};
use crate::consistency::has_three_replicas;
use crate::{binary, soak};
use core_domain::IsolationLevel::Serializable;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use testkit::check::bank::{self, Statement};
use testkit::random::Random;
use testkit::{Network, NodeProcess, overtime};

const ACCOUNTS: u64 = 8;
const OPENING_BALANCE: i64 = 100;
const TABLES: [&str; 3] = ["serializable_0", "counted", "accounts"];
const MERGES_MIN: usize = 6;
const RESHAPE_PAUSE: Duration = Duration::from_millis(300);

#[test]
fn sql_keeps_its_guarantees_while_ranges_split_move_and_merge() {
    let network = Network::new(4);
    let mut nodes = NodeProcess::cluster_on(&network, binary());
    let cluster =
        &Cluster { servers: nodes.iter().map(NodeProcess::server).collect(), network: &network };
    let workloads: [Box<dyn Workload>; 3] = [
        Box::new(Lists::new(cluster, Serializable, 0)),
        Box::new(Causal::new(cluster, 0, true)),
        Box::new(Bank::new(cluster)),
    ];
    network.inside(0, || has_three_replicas(&cluster.servers[0]));
    // Every range counts as cold, however much the clients ask of it.
    cluster.arrange("ALTER SYSTEM SET range_requests_max = 100000000");
    cluster.arrange("ALTER SYSTEM SET range_merge_delay = '200ms'");
    let logged = |nodes: &[NodeProcess], text: &str| -> usize {
        nodes.iter().map(|node| node.log().matches(text).count()).sum()
    };
    let moves_before = logged(&nodes, "adding a learner");
    let counts = |nodes: &[NodeProcess]| {
        (logged(nodes, "merged two ranges"), logged(nodes, "adding a learner") - moves_before)
    };

    let (is_over, mut random) = (&AtomicBool::new(false), Random::new(1));
    std::thread::scope(|scope| {
        for workload in &workloads {
            for number in 0..CLIENTS {
                let mut client = Client::new(cluster, number, random.fork(number as u64));
                scope.spawn(move || {
                    while !is_over.load(Ordering::Relaxed) {
                        workload.turn(number, &mut client);
                        std::thread::sleep(5 * PAUSE);
                    }
                });
            }
        }
        let mut client = Client::new(cluster, 0, random.fork(CLIENTS as u64));
        scope.spawn(move || {
            while !is_over.load(Ordering::Relaxed) {
                reshape(&mut client);
            }
        });
        let faults = scope.spawn(|| {
            let (began, duration) =
                (Instant::now(), Duration::from_secs(if soak() { 300 } else { 15 }));
            while began.elapsed() < duration {
                disturb(&mut nodes, &network, &mut random);
            }
            overtime::blocking_until(|| {
                let (merges, moves) = counts(&nodes);
                merges >= MERGES_MIN && moves > 0 && workloads.iter().all(|one| one.has_enough())
            });
        });
        let faults = faults.join();
        is_over.store(true, Ordering::Relaxed);
        faults.expect("the nodes come back");
    });
    workloads.iter().for_each(|workload| workload.judge(cluster));
    let (merges, moves) = counts(&nodes);
    println!("{merges} merges, {moves} moves");
    assert!(
        merges >= MERGES_MIN && moves > 0,
        "too little happened: {merges} merges, {moves} moves"
    );
}

/// Splits one of the tables, and lets its ranges merge again. The allocator moves some of them in between.
fn reshape(client: &mut Client<'_>) {
    std::thread::sleep(RESHAPE_PAUSE);
    client.in_session("SELECT 1", |session, random| {
        let table = random.choose(&TABLES);
        let sql = match random.below(2) {
            0 => format!(
                "ALTER TABLE {table} SPLIT AT VALUES ({}), ({})",
                1 + random.below(2),
                3 + random.below(3)
            ),
            _ => format!("ALTER TABLE {table} UNSPLIT ALL"),
        };
        session.query(&sql).is_ok()
    });
}

/// Transfers between accounts, and reads of all of them.
struct Bank {
    statements: Mutex<Vec<Statement>>,
}

impl Bank {
    fn new(cluster: &Cluster<'_>) -> Self {
        cluster.make("accounts", &format!("balance bigint DEFAULT {OPENING_BALANCE}"), ACCOUNTS);
        Self { statements: Mutex::default() }
    }
}

impl Workload for Bank {
    fn turn(&self, number: usize, client: &mut Client<'_>) {
        client.in_session("SELECT 1", |session, random| {
            let from = random.below(ACCOUNTS);
            let to = (from + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS;
            let transfer = format!(
                "UPDATE accounts SET balance = balance + CASE id WHEN {from} THEN -7 ELSE 7 END WHERE id IN ({from}, {to})"
            );
            let answer = session.query(&transfer).and_then(|_| session.query("SELECT id, balance FROM accounts"));
            let Ok(answer) = answer else { return false };
            if refusal(&answer).is_none() {
                let rows = answer.iter().filter_map(|row| row.split_once('|'));
                let balances = rows.map(|(id, balance)| (id.parse().unwrap(), balance.parse().unwrap())).collect();
                self.statements.lock().unwrap().push(Statement { client: number, balances });
            }
            true
        });
    }

    fn has_enough(&self) -> bool {
        self.statements.lock().unwrap().len() > 50
    }

    fn judge(&self, _: &Cluster<'_>) {
        assert!(self.has_enough(), "too little to judge");
        let found = bank::check(
            &self.statements.lock().unwrap(),
            ACCOUNTS,
            ACCOUNTS as i64 * OPENING_BALANCE,
        );
        assert!(found.is_empty(), "{}", found[0]);
    }
}
