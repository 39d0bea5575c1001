//! What clients do, and what they must see. Each seed mixes a few workloads.
//!
//! | Workload | Promise |
//! |---|---|
//! | `lists.rs` | Each isolation level has only its own anomalies. |
//! | `registers.rs` | Strong statements on one row, or on one object of the schema, are linearizable. |
//! | `bank.rs` | Every snapshot, at every consistency level, has whole transactions. |
//! | `causal.rs` | A session never loses what its token covers. |
//! | `on_call.rs` | SERIALIZABLE has no write skew, also with TRUNCATE. |
//! | `locks.rs` | Two holders of a row, table or advisory lock never both commit. |
//! | `constraints.rs` | Constraints and triggers hold, also while they are added and dropped. |
//! | `sequences.rs` | A sequence gives no value twice. |
//! | `provisional.rs` | An acknowledged provisional write is merged exactly once. |
//! | `notifications.rs` | A listener gets every notification, in commit order. |
//! | `batches.rs` | A large transaction is atomic, and deleted rows stay deleted. |
//! | `outcomes.rs` | COMMIT, `txid_status` and the rows agree on what became of a transaction. |
//! | `prepared.rs` | A prepared transaction is finished once, from any node, and never fails for a conflict. |
//! | `inheritance.rs` | A statement on a parent covers each descendant once, while children come and go. `xmin` prevents lost updates. |
//! | `cloning.rs` | A copy of a database has its rows of one moment, and complete indexes. |
//! | `periods.rs` | The parents of a foreign key with PERIOD cover each child. |
//! | `feeds.rs` | A slot's stream is the history, at the same positions from every node. A subscription applies each transaction once. |
//! | `expiry.rs` | Every expired row goes, and none whose life was extended. |
//! | `vectors.rs` | A vector index has each row of a snapshot once, and no other. |
//! | `shops.rs` | A sale at an edge node needs no link, and counts exactly once. Only seeds with edge nodes have it. |
//! | `uptime.rs` | Behind the proxy, clients on disjoint rows get no error while a majority lives. It has seeds of its own. |
//!
//! These work on the tables of the others, and must change none of their answers:
//!
//! | Workload | Promise |
//! |---|---|
//! | `ranges.rs` | Splits, merges and moves keep the replicas equal. |
//! | `migrations.rs` | Schema changes keep the rows, and indexes equal their tables. |
//! | `snapshots.rs` | A kept snapshot shows the same rows twice, also through the column cache, or fails. |
//! | `backups.rs` | A restore gives the rows of its moment. |
//! | `plans.rs` | A pinned plan gives the same answers, and all nodes obey the same blocks. |
//!
//! Any table may also have [`features`], each with a checker. [`drills`] follow the load.

mod backups;
mod bank;
mod batches;
mod causal;
mod cloning;
mod constraints;
pub mod drills;
mod expiry;
mod features;
mod feeds;
mod inheritance;
mod keys;
mod lists;
mod locks;
mod migrations;
mod mix;
mod notifications;
mod on_call;
mod outcomes;
mod periods;
mod plans;
mod prepared;
mod provisional;
mod ranges;
mod registers;
pub mod restore;
mod sequences;
mod shops;
mod snapshots;
mod table;
mod uptime;
mod vectors;

pub use mix::Mix;
pub use table::Table;

use crate::dice::Dice;
use crate::faults::Injection;
use crate::schedule::ClusterPlan;
use crate::session::{Error, Result, Session};
use anyhow::Context;
use core_domain::fail_points::FailPoint;
use core_domain::{ConsistencyLevel, IsolationLevel};
use futures::future::{LocalBoxFuture, TryFutureExt};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt::Display;

type FailPoints = &'static [(FailPoint, Option<&'static str>)];

/// The serialized fields of a workload are its configuration. What it records while it runs is `#[serde(skip)]`.
pub trait Workload: Serialize + DeserializeOwned + 'static {
    const NAME: &'static str;
    /// The SQLSTATEs, or their classes, that its operations may get besides the transient ones. Any other fails the run.
    const EXPECTED: &'static [&'static str] = &[];
    /// Whether its operations may get transient errors.
    const MAY_FAIL: bool = true;
    /// Whether its promise holds for clients whose sessions move between nodes.
    const SUITS_PROXY: bool = false;
    /// Those that threaten its promise most, each for one kind of request or for all. Seeds with this workload favor them.
    const FAIL_POINTS: FailPoints = &[];
    /// The longest pause of its client, if it is the checker of a feature.
    const GAP_MS_MAX: u64 = 1500;
    /// One transaction, or a few statements that belong together. It must make sense whatever operations came before.
    type Operation: Serialize + DeserializeOwned;

    /// `None` if its promise does not hold in that cluster.
    fn choose(dice: &mut Dice, cluster: &ClusterPlan) -> Option<Self>;

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Self::Operation;

    /// Makes the settings and limits likely without which it reaches little.
    fn tune(&self, _dice: &mut Dice, _cluster: &mut ClusterPlan) {}

    /// The fail points without which this configuration reaches nothing. Its seeds always have them.
    fn injections(&self) -> Vec<Injection> {
        Vec::new()
    }

    /// Whether this configuration needs many operations to reach its race. Its seeds have no other workload, and only fail points.
    fn runs_alone(&self) -> bool {
        false
    }

    fn tables(&self) -> Vec<Table> {
        Vec::new()
    }

    /// Statements to run after its tables were created.
    fn setup(&self) -> Vec<String> {
        Vec::new()
    }

    /// After the set-up of all workloads. It is repeated after a transient error.
    async fn start(&self, _session: &mut Session) -> Result<()> {
        Ok(())
    }

    async fn run(&self, session: &mut Session, operation: Self::Operation) -> Result<()>;

    /// Blocks its background service until health reports that. It is repeated after a transient or expected error.
    async fn stall(&self, _session: &mut Session) -> Result<()> {
        Ok(())
    }

    /// Ends what its clients have left behind, and what would keep the cluster from settling. It is repeated like `stall`.
    async fn wind_down(&self, _session: &mut Session) -> Result<()> {
        Ok(())
    }

    /// After the cluster has settled. It is repeated after a transient error.
    async fn verify(&self, _session: &mut Session) -> Result<()> {
        Ok(())
    }
}

/// Those with tables of their own. One that is listed twice is chosen twice as often.
const OWNERS: &[Kind] = &[
    Kind::of::<lists::Lists>(),
    Kind::of::<lists::Lists>(),
    Kind::of::<registers::Registers>(),
    Kind::of::<bank::Bank>(),
    Kind::of::<bank::Bank>(),
    Kind::of::<causal::Causal>(),
    Kind::of::<on_call::OnCall>(),
    Kind::of::<locks::Locks>(),
    Kind::of::<constraints::Constraints>(),
    Kind::of::<constraints::Constraints>(),
    Kind::of::<constraints::Constraints>(),
    Kind::of::<sequences::Sequences>(),
    Kind::of::<provisional::Provisional>(),
    Kind::of::<notifications::Notifications>(),
    Kind::of::<batches::Batches>(),
    Kind::of::<outcomes::Outcomes>(),
    Kind::of::<prepared::Prepared>(),
    Kind::of::<inheritance::Inheritance>(),
    Kind::of::<cloning::Cloning>(),
    Kind::of::<periods::Periods>(),
    Kind::of::<feeds::Feeds>(),
    Kind::of::<expiry::Expiry>(),
    Kind::of::<vectors::Vectors>(),
];

const UPTIME: Kind = Kind::of::<uptime::Uptime>();

/// Those with clients at edge nodes.
const AT_EDGES: &[Kind] = &[Kind::of::<features::copied::Copied>(), Kind::of::<shops::Shops>()];

/// Those that work on the others' tables, and in how many of a hundred seeds.
const CROSSERS: &[(u64, Kind)] = &[
    (60, Kind::of::<ranges::Ranges>()),
    (60, Kind::of::<migrations::Migrations>()),
    (60, Kind::of::<snapshots::Snapshots>()),
    (15, Kind::of::<backups::Backups>()),
    (40, Kind::of::<crate::rules::Contention>()),
    (25, Kind::of::<plans::Plans>()),
];

/// A [`Workload`] whose operations are JSON.
pub trait AnyWorkload {
    fn config(&self) -> Value;
    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Value;
    fn tune(&self, dice: &mut Dice, cluster: &mut ClusterPlan);
    fn injections(&self) -> Vec<Injection>;
    fn runs_alone(&self) -> bool;
    fn tables(&self) -> Vec<Table>;
    fn setup(&self) -> Vec<String>;
    fn may_fail(&self) -> bool;
    fn expects(&self, error: &Error) -> bool;
    fn run<'a>(
        &'a self,
        session: &'a mut Session,
        operation: &Value,
    ) -> LocalBoxFuture<'a, Result<()>>;
    fn start<'a>(&'a self, session: &'a mut Session) -> LocalBoxFuture<'a, Result<()>>;
    fn stall<'a>(&'a self, session: &'a mut Session) -> LocalBoxFuture<'a, Result<()>>;
    fn wind_down<'a>(&'a self, session: &'a mut Session) -> LocalBoxFuture<'a, Result<()>>;
    fn verify<'a>(&'a self, session: &'a mut Session) -> LocalBoxFuture<'a, Result<()>>;
}

struct Erased<W>(W);

impl<W: Workload> AnyWorkload for Erased<W> {
    fn config(&self) -> Value {
        serde_json::to_value(&self.0).expect("plain data")
    }

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Value {
        serde_json::to_value(self.0.operation(dice, at_ms)).expect("plain data")
    }

    fn tune(&self, dice: &mut Dice, cluster: &mut ClusterPlan) {
        self.0.tune(dice, cluster);
    }

    fn injections(&self) -> Vec<Injection> {
        self.0.injections()
    }

    fn runs_alone(&self) -> bool {
        self.0.runs_alone()
    }

    fn tables(&self) -> Vec<Table> {
        self.0.tables()
    }

    fn setup(&self) -> Vec<String> {
        self.0.tables().iter().flat_map(Table::creation).chain(self.0.setup()).collect()
    }

    fn may_fail(&self) -> bool {
        W::MAY_FAIL
    }

    fn expects(&self, error: &Error) -> bool {
        error.is_one_of(W::EXPECTED)
    }

    fn run<'a>(
        &'a self,
        session: &'a mut Session,
        operation: &Value,
    ) -> LocalBoxFuture<'a, Result<()>> {
        let parsed = W::Operation::deserialize(operation);
        Box::pin(self.0.run(session, parsed.unwrap_or_else(|error| panic!("{operation}: {error}"))))
    }

    fn wind_down<'a>(&'a self, session: &'a mut Session) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(self.0.wind_down(session).map_err(retry_if_expected::<W>))
    }

    fn start<'a>(&'a self, session: &'a mut Session) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(self.0.start(session))
    }

    fn stall<'a>(&'a self, session: &'a mut Session) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(self.0.stall(session).map_err(retry_if_expected::<W>))
    }

    fn verify<'a>(&'a self, session: &'a mut Session) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(self.0.verify(session))
    }
}

fn retry_if_expected<W: Workload>(error: Error) -> Error {
    if error.is_one_of(W::EXPECTED) { Error::Lost } else { error }
}

#[derive(Clone, Copy)]
struct Kind {
    name: &'static str,
    fail_points: FailPoints,
    gap_ms_max: u64,
    suits_proxy: bool,
    choose: fn(&mut Dice, &ClusterPlan) -> Option<Box<dyn AnyWorkload>>,
    load: fn(&Value) -> serde_json::Result<Box<dyn AnyWorkload>>,
}

impl Kind {
    const fn of<W: Workload>() -> Self {
        Self {
            name: W::NAME,
            fail_points: W::FAIL_POINTS,
            gap_ms_max: W::GAP_MS_MAX,
            suits_proxy: W::SUITS_PROXY,
            choose: |dice, cluster| Some(Box::new(Erased(W::choose(dice, cluster)?))),
            load: |config| Ok(Box::new(Erased(W::deserialize(config)?))),
        }
    }
}

/// Orders workloads so that the checkers of features come last.
pub fn rank(name: &str) -> Option<usize> {
    features::CHECKERS.iter().position(|(_, kind)| kind.name == name)
}

pub fn needs_edges(name: &str) -> bool {
    AT_EDGES.iter().any(|kind| kind.name == name)
}

pub fn load(name: &str, config: &Value) -> anyhow::Result<Box<dyn AnyWorkload>> {
    let crossers = CROSSERS.iter().map(|(_, kind)| kind);
    let checkers = features::CHECKERS.iter().map(|(_, kind)| kind);
    let kind = OWNERS
        .iter()
        .chain([&UPTIME])
        .chain(AT_EDGES)
        .chain(crossers)
        .chain(checkers)
        .find(|kind| kind.name == name);
    Ok((kind.with_context(|| format!("there is no workload {name}"))?.load)(config)?)
}

/// How long transactions stay open between their statements. Only one that outlasts a fault's timeouts meets a lapsed lock.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Holds {
    long_per_mille: u64,
    any_per_mille: u64,
}

impl Holds {
    fn choose(dice: &mut Dice) -> Self {
        Self {
            long_per_mille: dice.pick(&[0, 0, 0, 5, 40]),
            any_per_mille: dice.pick(&[100, 300, 700]),
        }
    }

    fn ms(self, dice: &mut Dice) -> u64 {
        match dice.within(0..=999) {
            roll if roll < self.long_per_mille => dice.within(500..=8000),
            roll if roll < self.any_per_mille => dice.scaled(4..=300),
            _ => 0,
        }
    }
}

const ISOLATION_LEVELS: [IsolationLevel; 3] =
    [IsolationLevel::ReadCommitted, IsolationLevel::RepeatableRead, IsolationLevel::Serializable];
const CONSISTENCY_LEVELS: [ConsistencyLevel; 3] =
    [ConsistencyLevel::Strong, ConsistencyLevel::Causal, ConsistencyLevel::Eventual];

/// A violation, if a checker has found anything.
fn none_of(findings: impl IntoIterator<Item = impl Display>) -> Result<()> {
    findings.into_iter().next().map_or(Ok(()), |first| Err(Error::Violation(first.to_string())))
}
