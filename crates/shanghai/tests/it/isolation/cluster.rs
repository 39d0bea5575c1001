//! Three nodes with leaders in known places, and the faults that the tests inject.

use super::session::{Answer, Pending, Session, await_progress};
use crate::binary;
use std::time::Duration;
use testkit::{Link, Network, NodeProcess, overtime};

/// The node of the open transaction.
pub const A: usize = 0;
/// The node of the session that acts meanwhile.
pub const B: usize = 1;
/// The leader of the tables' range.
pub const C: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    None,
    /// Only the link between A and B is broken.
    Cut,
    /// A reaches no other node.
    Isolation,
    /// A is stopped by SIGSTOP.
    Pause,
    /// C is killed. It stays down until [`Cluster::restart_leader`].
    LostLeader,
}

pub struct Cluster {
    nodes: Vec<NodeProcess>,
    pub network: Network,
}

/// How a transaction on B ended that began during a fault.
pub struct Rival {
    /// It ended before the fault did, so it did not wait for the open transaction.
    pub overtook: bool,
    pub answer: Pending<Answer>,
}

impl Fault {
    /// How long a session on B may be silent before the test takes it to be waiting for A. The locks of
    /// an unreachable node lapse after five seconds.
    pub fn patience(self) -> Duration {
        Duration::from_secs(if self == Self::None { 2 } else { 8 })
    }
}

impl Cluster {
    /// Runs `setup` on C, and returns when every node has seen it.
    pub fn start(setup: &str) -> Self {
        let network = Network::new(3);
        // On a busy machine, the health probes would move the leaders.
        let flags = |node| {
            vec![
                format!("--locality=node={node}"),
                "--set=probe_stalled_share_max=1".into(),
                "--set=probe_log_delay_max=1min".into(),
            ]
        };
        let nodes = NodeProcess::cluster_on_with(&network, binary(), flags);
        let cluster = Self { nodes, network };
        let mut session = cluster.session(C);
        session.until("SELECT bool_and(cardinality(voters) = 3) FROM shanghai.ranges", "t");
        // Without a rule, the leadership would follow the workload.
        session.commit(&format!("ALTER DATABASE shanghai SET leader_localities = 'node={C}'"));
        cluster.lead("database = 'shanghai'", C);
        cluster.place_oracle(C);
        session.commit("CREATE TABLE ping (id int PRIMARY KEY)");
        session.commit(setup);
        cluster.await_service();
        for node in [A, B, C] {
            cluster
                .session(node)
                .until("SELECT count(*) FROM shanghai.nodes WHERE state = 'live'", "3");
        }
        cluster
    }

    pub fn place_oracle(&self, node: usize) {
        self.lead("range_id = 1", node);
    }

    fn lead(&self, ranges: &str, node: usize) {
        let mut session = self.session(node);
        let id = session.rows("SELECT node_id FROM shanghai.nodes WHERE is_local").concat();
        let elsewhere = format!(
            "SELECT range_id FROM shanghai.ranges WHERE {ranges} AND leader_node IS DISTINCT FROM {id}"
        );
        let mut left = Vec::new();
        overtime::blocking_until(|| {
            left = session.rows(&elsewhere);
            for range in &left {
                // A transfer that fails is repeated.
                let _ = session.ask(&format!("ALTER RANGE {range} TRANSFER LEADER TO {id}"));
            }
            left.is_empty()
        });
        assert!(left.is_empty(), "node {id} never leads the ranges {left:?}");
    }

    pub fn session(&self, node: usize) -> Session {
        let server = self.nodes[node].server();
        self.network.inside(node, || Session::connect(&server))
    }

    /// A session on A that has run `sql`, which begins a transaction.
    pub fn open(&self, sql: &str) -> Session {
        let mut session = self.session(A);
        session.commit(sql);
        session
    }

    pub fn inject(&mut self, fault: Fault) {
        match fault {
            Fault::None => {}
            Fault::Cut => {
                self.network.set(A, B, Link::Cut);
                self.network.set(B, A, Link::Cut);
            }
            Fault::Isolation => self.network.around(A, Link::Cut),
            Fault::Pause => self.nodes[A].pause(),
            Fault::LostLeader => self.nodes[C].kill9(),
        }
    }

    /// Ends every cut and pause. The nodes take a moment to notice.
    pub fn reconnect(&self) {
        self.network.everywhere(Link::Open);
        self.nodes[A].resume();
    }

    /// Reconnects, and returns when A and B serve strong reads.
    pub fn heal(&self) {
        self.reconnect();
        self.await_service();
    }

    pub fn restart_leader(&mut self) {
        let node = &mut self.nodes[C];
        self.network.inside(C, || {
            node.start();
            node.wait_ready();
        });
    }

    fn await_service(&self) {
        for node in [A, B] {
            self.session(node).commit("SELECT count(*) FROM ping");
        }
    }

    /// Injects `fault`, starts each transaction on B, and heals once they have ended or are waiting.
    pub fn during(&mut self, fault: Fault, transactions: &[impl AsRef<str>]) -> Vec<Rival> {
        self.inject(fault);
        let rivals = self.rivals(fault.patience(), transactions);
        self.heal();
        rivals
    }

    /// Starts each transaction on B, and returns once they have ended or are waiting.
    pub fn rivals(&self, patience: Duration, transactions: &[impl AsRef<str>]) -> Vec<Rival> {
        let started: Vec<_> =
            transactions.iter().map(|sql| self.session(B).start(sql.as_ref())).collect();
        await_progress(started.len(), patience, || {
            started.iter().filter(|answer| answer.has_ended()).count()
        });
        started.into_iter().map(|answer| Rival { overtook: answer.has_ended(), answer }).collect()
    }
}

impl Rival {
    /// The answer of a transaction that must commit in the end.
    #[track_caller]
    pub fn committed(self) -> Vec<String> {
        self.answer.join().expect("the transaction on B commits")
    }
}
