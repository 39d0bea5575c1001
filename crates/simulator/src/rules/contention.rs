//! Bursts of random key-value transactions on a dozen keys in a few ranges. The model judges them, so they need no promise of their own.
//!
//! They mix what SQL workloads keep apart: every isolation level, lock mode and commit path meets every other on the same keys, while
//! ranges split and leaders move.

use crate::dice::Dice;
use crate::faults::Injection;
use crate::schedule::ClusterPlan;
use crate::session::{Error, Result, Session};
use crate::workloads::Workload;
use crate::world::{World, sleep_ms};
use core_domain::fail_points::FailPoint;
use core_domain::{
    ConsistencyLevel, IsolationLevel, Key, KvError, KvResult, KvStore, KvTransaction, LockMode,
    RangeAdmin, ReadAt, ReadWish, ScanOptions, Span, StatementMode, TableId, TxnOptions,
    TxnSettings, Value, WaitPolicy,
};
use futures::future::join_all;
use node::Components;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::time::Duration;

/// No catalog comes to this id.
const TABLE: TableId = TableId { group: 1 << 30, number: 1 };
const ROWS: u8 = 12;
const FIRST_SPLITS: [u8; 2] = [4, 8];
const LOCK_WAIT: WaitPolicy = WaitPolicy::Wait(Some(Duration::from_millis(150)));
const ACTION_TIMEOUT: Duration = Duration::from_secs(4);
/// One locked write is more than this.
const LARGE_MEMORY_BYTES: u64 = 300;

/// Each widens one window of a commit. A seed takes a few, because all together would leave little progress.
const HAZARDS: &[(FailPoint, Option<&str>)] = &[
    (FailPoint::WriterPresumedDead, None),
    (FailPoint::WriterPresumedDead, None),
    (FailPoint::WriterPresumedDead, None),
    (FailPoint::HoldersPresumedDead, None),
    (FailPoint::HoldersPresumedDead, None),
    (FailPoint::ProposalDelayed, None),
    (FailPoint::RequestDelayed, Some("prewrite")),
    (FailPoint::RequestDelayed, Some("commit primary")),
    (FailPoint::RequestDelayed, Some("one-phase commit")),
    (FailPoint::RequestDelayed, Some("resolve intents")),
    (FailPoint::RequestOvertaken, None),
    (FailPoint::RequestOvertaken, Some("prewrite")),
    (FailPoint::AnswerDelayed, Some("prewrite")),
    (FailPoint::AnswerLost, Some("prewrite")),
    (FailPoint::AnswerLost, Some("commit primary")),
    (FailPoint::AnswerLost, Some("one-phase commit")),
];

#[derive(Serialize, Deserialize)]
pub struct Contention {
    hazards: Vec<Injection>,
    large_percent: u64,
    deferred_percent: u64,
    #[serde(skip)]
    is_split: Cell<bool>,
}

/// Actions that one machine runs in turn, beside the other lanes of the burst.
#[derive(Serialize, Deserialize)]
pub struct Lane {
    machine: usize,
    actions: Vec<Action>,
}

#[derive(Serialize, Deserialize)]
enum Action {
    Transaction {
        isolation: IsolationLevel,
        defers_locks: bool,
        is_large: bool,
        steps: Vec<Step>,
    },
    FollowerRead,
    Split(u8),
    Unsplit,
    /// Moves the leader of that row's range to this node.
    Lead(u8),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Step {
    Get(u8),
    Scan {
        first: u8,
        count: u8,
        reverse: bool,
        rows_max: usize,
    },
    Lock(u8, LockMode),
    Update(u8),
    Delete(u8),
    /// A new key behind that row, without a lock.
    Append(u8),
    Pause {
        ms: u64,
    },
}

impl Workload for Contention {
    const NAME: &'static str = "contention";
    type Operation = Vec<Lane>;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        let hazards = (0..dice.within(1..=4)).map(|_| {
            let (point, request) = dice.pick(HAZARDS);
            Injection::choose(dice, point, request)
        });
        Some(Self {
            hazards: hazards.collect(),
            large_percent: dice.pick(&[0, 10, 40]),
            deferred_percent: dice.pick(&[0, 20, 60]),
            is_split: Cell::new(false),
        })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Vec<Lane> {
        let lane = |dice: &mut Dice| Lane {
            machine: dice.index(60),
            actions: (0..4).map(|_| self.action(dice)).collect(),
        };
        (0..dice.within(3..=6)).map(|_| lane(dice)).collect()
    }

    fn injections(&self) -> Vec<Injection> {
        self.hazards.clone()
    }

    async fn run(&self, session: &mut Session, lanes: Vec<Lane>) -> Result<()> {
        let world = session.world;
        if !self.is_split.replace(true) {
            Lane { machine: 0, actions: FIRST_SPLITS.map(Action::Split).into() }.run(world).await?;
        }
        join_all(lanes.into_iter().map(|lane| lane.run(world))).await.into_iter().collect()
    }
}

impl Contention {
    fn action(&self, dice: &mut Dice) -> Action {
        use IsolationLevel::{ReadCommitted, RepeatableRead, Serializable};
        let row = dice.index(ROWS.into()) as u8;
        match dice.index(200) {
            0 => Action::Unsplit,
            1..=3 => Action::Split(row - row % 2),
            4..=9 => Action::Lead(row),
            10..=19 => Action::FollowerRead,
            _ => {
                // Neighbors are mostly in one range, and commit in one phase.
                let spread = dice.pick(&[2, ROWS, ROWS]).into();
                let step =
                    |dice: &mut Dice| Step::choose((row + dice.index(spread) as u8) % ROWS, dice);
                Action::Transaction {
                    isolation: dice.pick(&[
                        ReadCommitted,
                        RepeatableRead,
                        Serializable,
                        Serializable,
                    ]),
                    defers_locks: dice.chance(self.deferred_percent),
                    is_large: dice.chance(self.large_percent),
                    steps: (0..dice.within(2..=4)).map(|_| step(dice)).collect(),
                }
            }
        }
    }
}

impl Lane {
    /// Conflicts and faults may fail any action, but not with an internal error.
    async fn run(self, world: &World) -> Result<()> {
        for action in self.actions {
            let process =
                world.machine(self.machine).process().filter(|_| world.admits_clients.get());
            let Some((process, serving)) = process.and_then(|it| Some((it, it.serving()?))) else {
                break;
            };
            let work = async move {
                tokio::time::timeout(ACTION_TIMEOUT, action.run(&serving.components)).await
            };
            match process.run(work).await {
                Some(Ok(Err(KvError::Internal(message)))) => return Err(Error::Violation(message)),
                Some(Ok(_)) => {}
                Some(Err(_)) | None => break,
            }
        }
        Ok(())
    }
}

impl Action {
    async fn run(self, node: &Components) -> KvResult<()> {
        let (kv, table) = (&node.coordinator, Span::prefix(Key::table_prefix(TABLE)));
        match self {
            Self::Transaction { isolation, defers_locks, is_large, steps } => {
                let txn = kv.begin(TxnOptions { isolation, ..TxnOptions::default() }).await?;
                let memory_bytes_max = is_large.then_some(LARGE_MEMORY_BYTES);
                txn.configure(TxnSettings {
                    memory_bytes_max,
                    defers_locks,
                    ..TxnSettings::default()
                });
                txn.begin_statement(StatementMode::Write).await?;
                for (number, step) in steps.into_iter().enumerate() {
                    step.run(&*txn, format!("{}.{number}", txn.id()).into()).await?;
                    txn.spill().await?;
                }
                txn.commit().await?;
            }
            Self::FollowerRead => {
                let txn = kv.begin(TxnOptions::default()).await?;
                let wish = ReadWish { level: ConsistencyLevel::Eventual, ..ReadWish::default() };
                txn.begin_statement(StatementMode::Read(&wish, &[table])).await?;
                txn.multi_get(&Vec::from_iter((0..ROWS).map(key)), ReadAt::Snapshot).await?;
            }
            // These are refused while the range changes otherwise.
            Self::Split(row) => drop(kv.split_at(&key(row)).await),
            Self::Unsplit => drop(kv.unsplit(&table).await),
            Self::Lead(row) => {
                if let Some(range) = node.store.group_at(&key(row)).map(|replica| replica.range()) {
                    drop(kv.transfer_leader(range, node.identity.node).await);
                }
            }
        }
        Ok(())
    }
}

impl Step {
    fn choose(row: u8, dice: &mut Dice) -> Self {
        match dice.index(20) {
            0..=3 => Self::Get(row),
            4..=6 => Self::Scan {
                first: row,
                count: dice.pick(&[1, 2, 5]),
                reverse: dice.chance(30),
                rows_max: dice.pick(&[2, 1000, 1000]),
            },
            7..=8 => Self::Lock(
                row,
                dice.pick(&[LockMode::KeyShare, LockMode::Share, LockMode::ForUpdate]),
            ),
            9..=14 => Self::Update(row),
            15..=16 => Self::Delete(row),
            17..=18 => Self::Append(row),
            _ => Self::Pause { ms: dice.scaled(1..=200) },
        }
    }

    /// No other step has `value`.
    async fn run(self, txn: &dyn KvTransaction, value: Value) -> KvResult<()> {
        match self {
            Self::Get(row) => txn.get(&key(row), ReadAt::Snapshot).await.map(drop),
            Self::Scan { first, count, reverse, rows_max } => {
                let options = ScanOptions { reverse, rows_max, ..ScanOptions::default() };
                let page = txn.scan(&Span::new(key(first), key(first + count)), options).await?;
                match page.rest {
                    Some(rest) => txn.scan(&rest, options).await.map(drop),
                    None => Ok(()),
                }
            }
            Self::Lock(row, mode) => txn.lock(&[key(row)], mode, LOCK_WAIT).await.map(drop),
            Self::Update(row) => {
                txn.lock(&[key(row)], LockMode::NoKeyExclusive, LOCK_WAIT).await?;
                txn.put(key(row), value)
            }
            Self::Delete(row) => {
                txn.lock(&[key(row)], LockMode::Exclusive, LOCK_WAIT).await?;
                txn.delete(key(row))
            }
            Self::Append(row) => txn.put([key(row).as_slice(), &value[..]].concat().into(), value),
            Self::Pause { ms } => {
                sleep_ms(ms).await;
                Ok(())
            }
        }
    }
}

fn key(row: u8) -> Key {
    [Key::index_prefix(TABLE, 1).as_slice(), &[b'a' + row]].concat().into()
}
