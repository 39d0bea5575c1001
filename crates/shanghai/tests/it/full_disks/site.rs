//! Nodes on small disks of their own.

use crate::consistency::has_three_replicas;
use crate::placement::{STEADY, until_health};
use crate::{binary, soak};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use testkit::disk::Disk;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, overtime};

const TIMEOUT: Duration = Duration::from_secs(180);
/// Refusals in a row after which a disk counts as full. After fewer, a compaction often makes room again.
const REFUSALS: u32 = 6;
const PAUSE: Duration = Duration::from_millis(500);
/// In a statement, `noise(n)` is up to 200 kB that hardly compress. An unoptimized node is slow to make new random bytes.
const NOISE: &str = "substr((SELECT bytes FROM pool), 1 + (random() * 100000)::int, 1000 * ";
const SETUP: &str = "CREATE EXTENSION pgcrypto; CREATE EXTENSION vector;
    CREATE TABLE pool AS SELECT string_agg(gen_random_bytes(1000), '') AS bytes FROM generate_series(1, 300);
    CREATE TABLE kept AS SELECT generate_series(1, 100) AS n";

pub fn small_bytes() -> u64 {
    if soak() { 400 << 20 } else { 128 << 20 }
}

pub struct Site {
    pub nodes: Vec<NodeProcess>,
    _disks: Vec<Disk>,
}

impl Site {
    /// A node for each size.
    pub fn start(disk_bytes: &[u64]) -> Self {
        let mount = if disk_bytes.len() == 1 { Disk::mount } else { Disk::mount_in_memory };
        let (mut nodes, mut disks) = (Vec::new(), Vec::new());
        // On a busy machine, it would hold back the load.
        let flags = [&STEADY[..], &["-c", "admission_control=off"]].concat();
        for bytes in disk_bytes {
            let node = NodeProcess::new(binary(), Vec::new(), &flags);
            disks.push(mount(&node.data_dir(), *bytes));
            nodes.push(node);
        }
        match &mut nodes[..] {
            [alone] => alone.start(),
            all => NodeProcess::start_together(all),
        }
        nodes.iter_mut().for_each(NodeProcess::wait_ready);
        if nodes.len() > 1 {
            has_three_replicas(&nodes[0].server());
        }
        let site = Self { nodes, _disks: disks };
        site.run(SETUP);
        site
    }

    pub fn connect(&self) -> BlockingClient {
        BlockingClient::connect(&self.nodes[0].server(), TIMEOUT).unwrap()
    }

    /// The first line of the answer, or the error. A full node transfers its leaderships, so this repeats after 40001, as any
    /// client must.
    pub fn ask(&self, sql: &str) -> Result<String, String> {
        let sql = &sql.replace("noise(", NOISE);
        loop {
            let lines = self.connect().query(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
            match lines.iter().find(|line| line.starts_with("ERROR") || line.starts_with("FATAL")) {
                Some(error) if error.starts_with("ERROR 40001") && self.nodes.len() > 1 => {}
                Some(error) => return Err(error.clone()),
                None => return Ok(lines.into_iter().next().unwrap_or_default()),
            }
        }
    }

    pub fn run(&self, sql: &str) -> String {
        self.ask(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))
    }

    /// Repeats `sql`, with a new number for `$n`, until it is refused for good. Returns how often it was acknowledged.
    pub fn fill(&self, sql: &str) -> u32 {
        let (mut taken, mut refusals) = (0u32, 0);
        while refusals < REFUSALS {
            match self.ask(&sql.replace("$n", &taken.to_string())) {
                Ok(_) => (taken, refusals) = (taken + 1, 0),
                Err(error) => {
                    assert!(
                        error.starts_with("ERROR 53") && error.contains("no space"),
                        "{sql}: {error}"
                    );
                    refusals += 1;
                    std::thread::sleep(PAUSE);
                }
            }
        }
        assert!(taken > 0, "{sql} has never succeeded");
        taken
    }

    pub fn count(&self, table: &str) -> u32 {
        self.run(&format!("SELECT count(*) FROM {table}")).parse().unwrap()
    }

    /// Takes every free byte of the first node's disk, as another program would. Returns its file.
    pub fn occupy(&self) -> PathBuf {
        testkit::disk::fill(&self.nodes[0].data_dir())
    }

    pub fn restart(&mut self) {
        self.assert_running();
        self.nodes.iter_mut().for_each(NodeProcess::kill9);
        self.nodes.iter_mut().for_each(NodeProcess::start);
        self.nodes.iter_mut().for_each(NodeProcess::wait_ready);
    }

    /// Waits until half of each disk is free and the cluster is healthy, and checks that it takes rows and has lost none.
    pub fn assert_recovers(&mut self) {
        self.run("ALTER SYSTEM SET gc_retention = '1s'");
        let began = Instant::now();
        let is_half_free = |node: &NodeProcess| {
            storage::space_of(&node.data_dir()).is_some_and(|disk| disk.available > disk.used)
        };
        while !self.nodes.iter().all(is_half_free) {
            self.assert_running();
            assert!(began.elapsed() < 2 * overtime::LIMIT, "the space does not come back");
            std::thread::sleep(PAUSE);
        }
        until_health(&self.nodes[0], |health| health.contains("\"healthy\""));
        // A leader hears of another node's room with that node's next heartbeat.
        overtime::blocking_until(|| self.ask("INSERT INTO kept VALUES (1)").is_ok());
        assert_eq!(self.run("SELECT sum(n) FROM kept"), "5051");
        self.assert_running();
    }

    pub fn assert_running(&mut self) {
        assert!(self.nodes.iter_mut().all(NodeProcess::is_running), "a node has exited");
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for node in self.nodes.iter().filter(|_| std::thread::panicking()) {
            eprintln!("{:?}\n{}", storage::space_of(&node.data_dir()), node.log_tail());
        }
    }
}
