//! What networks do to a cluster, and what it keeps all the same: cuts, one-way cuts, links that flap,
//! packets that get lost, regions that are far apart.
//!
//! While the network misbehaves, clients beside every node write, strongly and eventually. Each
//! transaction leaves a row of its own, and counts it:
//!
//! ```text
//! INSERT INTO plain_rows VALUES ('2-17'); UPDATE plain_sum SET n = n + 1 WHERE id = 0 RETURNING n
//!   a number          the row is there in the end, once; no later answer has a lower number
//!   40003             it may be there
//!   any other error   it is not
//! ```
//!
//! How all their statements ended is a table of node, level and kind, which is printed and held against the promises.

use crate::consistency::{has_three_replicas, until};
use crate::{binary, file, soak};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Write;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use testkit::simple_client::BlockingClient;
use testkit::{Link, Network, NodeProcess, overtime};

/// Whatever the network does. A commit whose outcome stays unknown says so after ten seconds.
const STATEMENT_MAX: Duration = Duration::from_secs(20);
/// Leads all ranges at first, and is the one that is cut off.
const LAST: usize = 2;

/// Of one fault.
fn duration() -> Duration {
    Duration::from_secs(if soak() { 40 } else { 4 })
}

#[test]
fn the_table_of_promises_holds_on_both_sides_of_a_cut() {
    let cluster = Cluster::start();
    // A read, a write, a write to a table that says how to merge.
    let promises = [
        (0, "strong", ["done", "done", "done"]),
        (0, "causal", ["done", "done", "done"]),
        (0, "eventual", ["done", "done", "provisional"]),
        (LAST, "strong", ["58030", "58030", "58030"]),
        (LAST, "causal", ["done", "58030", "58030"]),
        (LAST, "eventual", ["done", "58030", "provisional"]),
    ];
    // The oracle's, which may be ahead of the clocks: the tables have just been made.
    let mut session = cluster.session(LAST, "strong");
    session.ask("SELECT count(*) FROM plain_sum");
    let receipt = session.ask("SHOW last_guarantee").swap_remove(0);
    let before = receipt.split(['=', ' ']).skip_while(|part| *part != "read_timestamp").nth(1);
    let before = before.expect("a receipt says when it read");
    // Nobody at the last node has seen that much when it is cut off, but its replicas have it.
    let mut elsewhere = cluster.session(0, "strong");
    elsewhere.number(&add(5, "plain", 9)).unwrap();
    let token = elsewhere.ask("SHOW causal_token").swap_remove(0);
    // By then both are closed on every node.
    std::thread::sleep(Duration::from_secs(1));
    cluster.network.around(LAST, Link::Cut);
    std::thread::sleep(Duration::from_secs(2));
    let read = format!("SET causal_token = '{token}'; SELECT n FROM plain_sum WHERE id = 9");
    assert_eq!(cluster.session(LAST, "causal").ask(&read), ["SET", "5", "SELECT 1"]);
    cluster.network.around(LAST, Link::Open);
    cluster.goes_on_at(LAST);
    cluster.keeps_what_it_acknowledges(|| {
        cluster.network.around(LAST, Link::Cut);
        cluster.goes_on_at(0);
        // Until the last node has noticed the cut, it sends commits into it, and those end with 40003.
        let noticed = cluster.session(LAST, "strong").ask("SELECT n FROM plain_sum WHERE id = 4");
        assert_eq!(outcome(&noticed), "58030", "{noticed:?}");
        std::thread::scope(|scope| {
            for (id, (node, level, promised)) in (1..).zip(promises) {
                let cluster = &cluster;
                scope.spawn(move || cluster.try_all(node, level, id, promised));
            }
        });
        let past = format!("SELECT count(*) FROM plain_sum AS OF SYSTEM TIME '{before}'");
        for level in ["strong", "causal", "eventual"] {
            assert_eq!(cluster.session(LAST, level).ask(&past)[0], "10", "{level}");
        }
        let mut majority = cluster.session(1, "strong");
        majority.number(&add(0, "plain", 9)).unwrap();
        let token = majority.ask("SHOW causal_token").swap_remove(0);
        let read = format!("SET causal_token = '{token}'; SELECT n FROM plain_sum WHERE id = 9");
        let mut behind = cluster.session(LAST, "causal");
        behind.ask("SET causal_timeout = '1s'");
        let refused = behind.ask(&read);
        assert!(refused.iter().any(|line| line.starts_with("ERROR 58030")), "{refused:?}");
        let mut minority = cluster.session(LAST, "eventual");
        for id in 7..10 {
            majority.number(&add(10, "merged", id)).unwrap();
            let notice = minority.ask(&add(1, "merged", id)).swap_remove(0);
            assert!(notice.ends_with("kept on 1 of the cluster's nodes"), "{notice}");
        }
    });
    let sums = |table| {
        format!("SELECT string_agg(n::text, ' ' ORDER BY id) FROM {table}_sum WHERE id > 0")
    };
    let conflicts = "SELECT string_agg(concat(ours, ' ', theirs), ', ' ORDER BY ours) \
                     FROM shanghai.conflicts WHERE ours LIKE 'id=%' AND ours NOT LIKE 'id=0 %'";
    for node in cluster.network.nodes() {
        let mut session = cluster.session(node, "strong");
        assert_eq!(session.ask(&sums("plain"))[0], "1 1 1 0 0 0 0 0 0");
        assert_eq!(session.ask(&sums("merged"))[0], "1 1 1 0 0 1 11 11 11");
        let each_once = "id=7 n=1 id=7 n=10, id=8 n=1 id=8 n=10, id=9 n=1 id=9 n=10";
        assert_eq!(session.ask(conflicts)[0], each_once);
    }
}

#[test]
fn one_way_cuts_lose_nothing() {
    let cluster = Cluster::start();
    // One node is deaf; it is mute; one link works one way.
    let cuts = [(&[(0, LAST), (1, LAST)][..], 0), (&[(LAST, 0), (LAST, 1)], 1), (&[(0, 1)], LAST)];
    cluster.keeps_what_it_acknowledges(|| {
        for (links, untouched) in cuts {
            for (from, to) in links {
                cluster.network.set(*from, *to, Link::Cut);
            }
            std::thread::sleep(duration());
            cluster.goes_on_at(untouched);
            cluster.network.everywhere(Link::Open);
            cluster.network.nodes().for_each(|node| cluster.goes_on_at(node));
        }
    });
}

#[test]
fn links_that_flap_lose_nothing() {
    let cluster = Cluster::start();
    cluster.keeps_what_it_acknowledges(|| {
        let started = Instant::now();
        let mut pauses_ms = [300, 700, 200, 500, 1200, 100].into_iter().cycle();
        while started.elapsed() < 2 * duration() {
            for link in [Link::Cut, Link::Open] {
                cluster.network.around(LAST, link);
                std::thread::sleep(Duration::from_millis(pauses_ms.next().unwrap()));
            }
        }
    });
}

#[test]
fn lost_packets_lose_nothing() {
    let cluster = Cluster::start();
    cluster.keeps_what_it_acknowledges(|| {
        cluster.network.everywhere(Link::Lossy(20));
        std::thread::sleep(2 * duration());
        cluster.network.nodes().for_each(|node| cluster.goes_on_at(node));
    });
}

#[test]
fn only_strong_statements_wait_for_other_regions() {
    let cluster = Cluster::start();
    let round_trip = Duration::from_millis(if soak() { 50 } else { 100 });
    cluster.network.everywhere(Link::Slow(round_trip / 2));
    // Less than a round trip shows that no other region was waited for. The soak also holds the speed goals.
    let limit = |goal_ms| if soak() { Duration::from_millis(goal_ms) } else { round_trip };
    let sync = sync_duration(&cluster.nodes[0]);
    for node in cluster.network.nodes() {
        for level in ["causal", "eventual"] {
            let mut session = cluster.session(node, level);
            for sql in ["SELECT n FROM plain_sum WHERE id = 1", "SELECT count(*) FROM plain_sum"] {
                let took = session.times(51, sql)[25];
                println!("beside node {node}, {level}: {sql}: {took:?}");
                assert!(took < limit(3), "{took:?}");
            }
        }
        let mut session = cluster.session(node, "eventual");
        // By default, one copy is waited for, though it is in another region.
        assert!(session.ask(&add(1, "merged", 1))[0].ends_with("kept on 2 of the cluster's nodes"));
        let took = session.times(3, &add(1, "merged", 1))[0];
        assert!(took >= round_trip, "{took:?}");
        session.ask("SET handoff_copies = 0");
        let took = session.times(11, &add(1, "merged", 1))[5];
        println!("beside node {node}, a provisional write: {took:?}; a sync: {sync:?}");
        assert!(took < limit(5) + sync, "{took:?}");
    }
    // Two nodes in one region: there is a copy before the write is acknowledged.
    cluster.network.set(0, 1, Link::Open);
    cluster.network.set(1, 0, Link::Open);
    let took = cluster.session(0, "eventual").times(11, &add(1, "merged", 1))[5];
    println!("a provisional write, and a copy in its region: {took:?}");
    assert!(took < limit(5) + 2 * sync, "{took:?}");
    let read = "SELECT n FROM plain_sum WHERE id = 1";
    let mut far = cluster.session(0, "strong");
    // A transfer can fail, and the oracle's range must be led by the same node as the row's.
    let gathered = format!("SELECT bool_and(leader_node = {}) FROM shanghai.ranges", LAST + 1);
    overtime::blocking_until(|| {
        cluster.gather_leaders();
        far.ask(&gathered)[0] == "t"
    });
    let took = far.times(7, read)[3];
    println!("a strong read in another region than its leader's: {took:?}");
    assert!(took >= round_trip && took < 2 * round_trip, "{took:?}");
}

#[test]
fn the_demo_shows_both_sides_of_a_cut() {
    let demo = Command::new(file("scripts/demo-partition")).arg(binary()).output().unwrap();
    let shown = String::from_utf8_lossy(&demo.stdout);
    assert!(demo.status.success(), "{shown}{}", String::from_utf8_lossy(&demo.stderr));
    // Refused, written on both sides, merged, decided.
    for line in
        ["ERROR:  ", " | mirror carp |  93", " | carp |  80", " | mirror carp |  73", "   450\n"]
    {
        assert!(shown.contains(line), "{line}:\n{shown}");
    }
}

/// `done`, `provisional`, or an SQLSTATE.
fn outcome(answer: &[String]) -> &str {
    match answer.iter().find_map(|line| line.strip_prefix("ERROR ")) {
        Some(error) => &error[..5],
        None if answer.iter().any(|line| line.contains("writes are provisional")) => "provisional",
        None => "done",
    }
}

/// The number in the last row.
///
/// # Errors
/// The server's, as one line.
fn number(mut answer: Vec<String>) -> Result<u64, String> {
    match answer.iter().position(|line| line.starts_with("ERROR")) {
        Some(error) => Err(answer.swap_remove(error)),
        None => Ok(answer[answer.len() - 2].parse().expect("a number")),
    }
}

fn add(n: u32, table: &str, id: u32) -> String {
    format!("UPDATE {table}_sum SET n = n + {n} WHERE id = {id} RETURNING n")
}

/// How long the node's disk takes to sync a little, at the median.
fn sync_duration(node: &NodeProcess) -> Duration {
    let mut file = File::create(node.data_dir().join("sync")).unwrap();
    let sync = || {
        file.write_all(&[0; 512]).unwrap();
        file.sync_data().unwrap();
    };
    times(11, sync)[5]
}

/// Ascending.
fn times(count: usize, mut act: impl FnMut()) -> Vec<Duration> {
    let mut took: Vec<Duration> = (0..count)
        .map(|_| {
            let started = Instant::now();
            act();
            started.elapsed()
        })
        .collect();
    took.sort();
    took
}

/// Three nodes, each on a machine of its own.
struct Cluster {
    nodes: Vec<NodeProcess>,
    network: Network,
    outcomes: Arc<Outcomes>,
}

impl Cluster {
    fn start() -> Self {
        let network = Network::new(3);
        let nodes = NodeProcess::cluster_on(&network, binary());
        let cluster = Self { nodes, network, outcomes: Arc::default() };
        let mut session = cluster.session(LAST, "strong");
        let rows = "SELECT id, 0 FROM generate_series(0, 9) id";
        let made = session.ask(&format!(
            "CREATE TABLE plain_rows (id text PRIMARY KEY);
             CREATE TABLE plain_sum (id int PRIMARY KEY, n int);
             CREATE TABLE merged_rows (id text PRIMARY KEY)
                 WITH (conflict_resolution = 'last_write_wins');
             CREATE TABLE merged_sum (id int PRIMARY KEY, n int)
                 WITH (conflict_resolution = 'merge_columns', merge.n = 'sum');
             INSERT INTO plain_sum {rows}; INSERT INTO merged_sum {rows}"
        ));
        assert_eq!(made.last().unwrap(), "INSERT 0 10", "{made:?}");
        let server = cluster.nodes[LAST].server();
        cluster.network.inside(LAST, || has_three_replicas(&server));
        cluster.gather_leaders();
        let token = session.ask("SHOW causal_token").swap_remove(0);
        let near = format!("SET consistency = 'causal'; SET causal_token = '{token}'");
        for node in cluster.network.nodes() {
            let count = format!("{near}; SELECT count(*) FROM merged_sum");
            cluster.until(node, "the rows are here", &count, "10");
        }
        cluster
    }

    /// The last node leads every range, until they are spread again.
    fn gather_leaders(&self) {
        let mut session = self.session(LAST, "strong");
        for range in session.ask("SELECT range_id FROM shanghai.ranges") {
            // It may lead already; and the last line is no range.
            session.ask(&format!("ALTER RANGE {range} TRANSFER LEADER TO {}", LAST + 1));
        }
    }

    /// A client on the same machine as its node.
    fn session(&self, node: usize, level: &'static str) -> Session {
        let server = self.nodes[node].server();
        let connect = || BlockingClient::connect(&server, STATEMENT_MAX);
        let client = self.network.inside(node, connect).expect("the node lives");
        let mut session = Session { client, node, level, outcomes: self.outcomes.clone() };
        session.ask(&format!("SET consistency = '{level}'"));
        session
    }

    fn until(&self, node: usize, what: &str, sql: &str, answer: &str) {
        let server = self.nodes[node].server();
        self.network.inside(node, || until(what, &server, sql, |found| found == answer));
    }

    /// Waits until strong writes are taken beside `node`.
    fn goes_on_at(&self, node: usize) {
        let started = Instant::now();
        let write = "UPDATE plain_sum SET n = 0 WHERE id = 9 RETURNING n";
        self.until(node, "strong writes are taken", write, "0");
        println!("beside node {node}, strong writes are taken after {:?}", started.elapsed());
    }

    /// A read, and a write to either table: each has to end as promised, in time.
    fn try_all(&self, node: usize, level: &'static str, id: u32, promised: [&str; 3]) {
        let mut session = self.session(node, level);
        let read = format!("SELECT n FROM plain_sum WHERE id = {id}");
        let statements = [read, add(1, "plain", id), add(1, "merged", id)];
        for (sql, promised) in statements.iter().zip(promised) {
            let started = Instant::now();
            let answer = session.ask(sql);
            let took = started.elapsed();
            println!("beside node {node}, {level}: {sql}: {} after {took:?}", answer[0]);
            let found = outcome(&answer);
            assert_eq!(found, promised, "beside node {node}, {level}: {sql}: {answer:?}");
            if found == "done" && sql.starts_with("SELECT") {
                let receipt = session.ask("SHOW last_guarantee").swap_remove(0);
                let served = format!("asked={level} served={level} ");
                assert!(receipt.starts_with(&served), "beside node {node}: {receipt}");
            }
            // `--unavailable-timeout` is two seconds.
            let limit = Duration::from_secs(if found == "58030" { 4 } else { 2 });
            assert!(took < limit, "beside node {node}, {level}: {sql}: {took:?}");
        }
    }

    /// Clients write during `faults`. Healed, the cluster has what they were told.
    fn keeps_what_it_acknowledges(&self, faults: impl FnOnce() + Send) {
        // Provisional writes of several nodes come into their tables in turns, some ten in a second and fewer
        // over bad links.
        let rarely_ms = if soak() { 2000 } else { 500 };
        let plain = Writers::new(&["strong", "causal", "eventual"], "plain", 20);
        let all = [plain, Writers::new(&["eventual"], "merged", rarely_ms)];
        let is_over = AtomicBool::new(false);
        let seen = Mutex::default();
        std::thread::scope(|scope| {
            for node in self.network.nodes() {
                for writers in &all {
                    let sessions = writers.levels.iter().map(|level| self.session(node, level));
                    let (sessions, is_over) = (sessions.collect(), &is_over);
                    scope.spawn(move || writers.write(node, sessions, is_over));
                }
            }
            for node in self.network.nodes() {
                for level in ["causal", "eventual"] {
                    let (session, seen, is_over) = (self.session(node, level), &seen, &is_over);
                    scope.spawn(move || read(session, seen, is_over));
                }
            }
            let faults = scope.spawn(faults).join();
            self.network.everywhere(Link::Open);
            if faults.is_ok() {
                overtime::blocking_until(|| all.iter().all(|writers| writers.acknowledged() > 10));
            }
            is_over.store(true, Ordering::Relaxed);
            faults.expect("the cluster does as it promises");
        });
        self.outcomes.are_as_promised();
        let waiting = "SELECT count(*) FROM shanghai.provisional_writes";
        for node in self.network.nodes() {
            self.until(node, "provisional writes are in their tables", waiting, "0");
        }
        for Writers { table, told, .. } in all {
            let mut rows = self.session(0, "strong").ask(&format!("SELECT id FROM {table}_rows"));
            // The command's tag.
            rows.pop();
            let (rows, told) = (BTreeSet::from_iter(rows), told.into_inner().unwrap());
            println!("{table}: {} rows, {} told of", rows.len(), told.len());
            assert!(rows.len() > 10, "too little to judge");
            for (row, is_certain) in &told {
                assert!(!is_certain || rows.contains(row), "{table}: {row} was acknowledged");
            }
            for row in &rows {
                assert!(told.contains_key(row), "{table}: {row} was refused");
            }
            let sum = format!("SELECT n FROM {table}_sum WHERE id = 0");
            let both = format!("SELECT concat(count(*), ' ', ({sum})) FROM {table}_rows");
            let same = format!("{0} {0}", rows.len());
            for node in self.network.nodes() {
                for level in ["strong", "eventual"] {
                    let sql = format!("SET consistency = '{level}'; {both}");
                    self.until(node, "all nodes have the same", &sql, &same);
                }
            }
        }
    }
}

/// Each statement has whole transactions. Causal sessions take each other's token, and find what it stands for:
/// `seen` is the latest one, and the sum that its session had read.
fn read(mut session: Session, seen: &Mutex<(String, u64)>, is_over: &AtomicBool) {
    let level = session.level;
    session.ask("SET causal_timeout = '1s'");
    let mut newest = 0;
    while !is_over.load(Ordering::Relaxed) {
        std::thread::sleep(Duration::from_millis(50));
        if level == "causal" {
            let (token, sum) = seen.lock().unwrap().clone();
            if !token.is_empty() {
                match session.ask(&format!("SET causal_token = '{token}'"))[0].as_str() {
                    "SET" => newest = newest.max(sum),
                    // It is newer than all that this node knows of.
                    _ => continue,
                }
            }
        }
        let both =
            "SELECT (SELECT count(*) FROM plain_rows), (SELECT n FROM plain_sum WHERE id = 0)";
        let answer = session.note("read", both).swap_remove(0);
        if answer.starts_with("ERROR") {
            continue;
        }
        let (rows, sum) = answer.split_once('|').expect("two numbers");
        assert_eq!(rows, sum, "{level}: half of a transaction");
        let sum: u64 = sum.parse().unwrap();
        if level == "causal" {
            assert!(sum >= newest, "{sum}, after {newest}");
            newest = sum;
            *seen.lock().unwrap() = (session.ask("SHOW causal_token").swap_remove(0), sum);
        }
    }
}

/// Clients of one table, one beside each node, and what they were told.
struct Writers {
    /// They write at each in turn, and read at the first.
    levels: &'static [&'static str],
    table: &'static str,
    /// Between two transactions.
    pause: Duration,
    /// The rows that are there for certain, and those that may be.
    told: Mutex<BTreeMap<String, bool>>,
    /// The highest sum that one of them has seen.
    newest: AtomicU64,
}

impl Writers {
    fn new(levels: &'static [&'static str], table: &'static str, pause_ms: u64) -> Self {
        let pause = Duration::from_millis(pause_ms);
        Self { levels, table, pause, told: Mutex::default(), newest: AtomicU64::new(0) }
    }

    fn acknowledged(&self) -> usize {
        self.told.lock().unwrap().values().filter(|is_certain| **is_certain).count()
    }

    fn write(&self, node: usize, mut sessions: Vec<Session>, is_over: &AtomicBool) {
        let Self { levels, table, told, .. } = self;
        for number in 0.. {
            let read = format!("SELECT n FROM {table}_sum WHERE id = 0");
            let _ = self.sum(&mut sessions[0], "read", &read);
            let row = format!("{node}-{number}");
            let write = format!("INSERT INTO {table}_rows VALUES ('{row}'); {}", add(1, table, 0));
            match self.sum(&mut sessions[number % levels.len()], table, &write) {
                Err(error) if !error.contains("40003") => {}
                answer => {
                    told.lock().unwrap().insert(row, answer.is_ok());
                }
            }
            if is_over.load(Ordering::Relaxed) {
                return;
            }
            std::thread::sleep(self.pause);
        }
    }

    /// What leaders answer never goes back.
    fn sum(&self, session: &mut Session, kind: &'static str, sql: &str) -> Result<u64, String> {
        let before = self.newest.load(Ordering::SeqCst);
        let sum = number(session.note(kind, sql))?;
        assert!(self.table != "plain" || sum >= before, "{sql}: {sum}, after {before}");
        self.newest.fetch_max(sum, Ordering::SeqCst);
        Ok(sum)
    }
}

/// A node, a level, and `read` or the table that is written to.
type Cell = (usize, &'static str, &'static str);

/// Of the clients that go on during faults: how often each outcome was, and how long it took at most.
#[derive(Default)]
struct Outcomes(Mutex<BTreeMap<Cell, BTreeMap<String, (usize, Duration)>>>);

impl Outcomes {
    /// Which side a node is on changes as the faults do: what needs a majority may be refused, nothing else.
    fn are_as_promised(&self) {
        let cells = self.0.lock().unwrap();
        for ((node, level, kind), outcomes) in &*cells {
            println!("beside node {node}, {level}, {kind}: {outcomes:.1?}");
            let promised: &[&str] = match (*level, *kind) {
                ("eventual", "read") => &["done"],
                // Two blocks may change the sum at the same time.
                ("eventual", "merged") => &["provisional", "40001"],
                (_, "read") => &["done", "58030"],
                _ => &["done", "58030", "40001", "40003"],
            };
            let is_promised = outcomes.keys().all(|outcome| promised.contains(&outcome.as_str()));
            assert!(is_promised, "beside node {node}, {level}, {kind}: {outcomes:?}");
        }
    }
}

struct Session {
    client: BlockingClient,
    node: usize,
    level: &'static str,
    outcomes: Arc<Outcomes>,
}

impl Session {
    fn ask(&mut self, sql: &str) -> Vec<String> {
        self.client.query(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))
    }

    /// The same, for the table of outcomes.
    fn note(&mut self, kind: &'static str, sql: &str) -> Vec<String> {
        let started = Instant::now();
        let answer = self.ask(sql);
        let took = started.elapsed();
        if self.level == "eventual" && kind != "plain" && outcome(&answer) == "58030" {
            println!("beside node {}: {sql}: {answer:?}", self.node);
        }
        let mut cells = self.outcomes.0.lock().unwrap();
        let cell = cells.entry((self.node, self.level, kind)).or_default();
        let (count, longest) = cell.entry(outcome(&answer).to_owned()).or_default();
        (*count, *longest) = (*count + 1, took.max(*longest));
        answer
    }

    fn number(&mut self, sql: &str) -> Result<u64, String> {
        number(self.ask(sql))
    }

    fn times(&mut self, count: usize, sql: &str) -> Vec<Duration> {
        times(count, || {
            self.number(sql).unwrap();
        })
    }
}
