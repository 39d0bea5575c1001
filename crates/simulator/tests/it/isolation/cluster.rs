//! Three nodes with leaders in known places, and the faults that the tests inject.

use simulator::script::{Cut, Node, Pending, Site, await_progress};
use std::time::Duration;
use testkit::session::{Answer, Session};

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
    /// A is stopped, as by SIGSTOP.
    Pause,
    /// C is killed. It stays down until [`Cluster::restart_leader`].
    LostLeader,
}

pub struct Cluster {
    site: Site,
    nodes: [&'static Node; 3],
    cuts: Vec<Cut>,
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
    pub fn start(site: Site, setup: &str) -> Self {
        let nodes = site.start(["node=0", "node=1", "node=2"]);
        let cluster = Self { site, nodes, cuts: Vec::new() };
        let mut session = cluster.session(C);
        // Without a rule, the leadership would follow the workload.
        session.commit(&format!("ALTER DATABASE shanghai SET leader_localities = 'node={C}'"));
        cluster.place_leaders();
        session.commit("CREATE TABLE ping (id int PRIMARY KEY)");
        session.commit(setup);
        cluster.await_service();
        cluster
    }

    fn place_leaders(&self) {
        self.site.await_replicas();
        crate::lead(self.nodes[C], "database = 'shanghai'");
        self.place_oracle(C);
    }

    pub fn place_oracle(&self, node: usize) {
        crate::lead(self.nodes[node], "range_id = 1");
    }

    pub fn session(&self, node: usize) -> Session {
        self.nodes[node].session()
    }

    /// A session on A that has run `sql`, which begins a transaction.
    pub fn open(&self, sql: &str) -> Session {
        let mut session = self.session(A);
        session.commit(sql);
        session
    }

    /// In one direction.
    pub fn cut(&mut self, from: usize, to: usize) {
        self.cuts.push(self.site.cut(self.nodes[from], self.nodes[to]));
    }

    pub fn inject(&mut self, fault: Fault) {
        let mut cut_a_from = |others: &[usize]| {
            for &other in others {
                self.cut(A, other);
                self.cut(other, A);
            }
        };
        match fault {
            Fault::None => {}
            Fault::Cut => cut_a_from(&[B]),
            Fault::Isolation => cut_a_from(&[B, C]),
            Fault::Pause => self.nodes[A].pause(),
            Fault::LostLeader => self.nodes[C].kill(),
        }
    }

    /// Ends every cut and pause. The nodes take a moment to notice.
    pub fn reconnect(&mut self) {
        self.cuts.clear();
        self.nodes[A].resume();
    }

    /// Reconnects, and returns when A and B serve strong reads.
    pub fn heal(&mut self) {
        self.reconnect();
        self.await_service();
    }

    /// Starts C if it is down, and has it lead again.
    pub fn restart_leader(&self) {
        self.nodes[C].start();
        self.place_leaders();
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
        let start = |sql: &str| {
            let (node, sql) = (self.nodes[B], sql.to_owned());
            Pending::spawn(move || node.session().retry(&sql))
        };
        let started: Vec<_> = transactions.iter().map(|sql| start(sql.as_ref())).collect();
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
