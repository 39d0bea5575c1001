//! Waves of random key-value transactions on a dozen keys in a few ranges. The model judges them, so they need no promise of their own.
//!
//! They mix what SQL workloads keep apart: every isolation level, lock mode and commit path meets every other on the same keys, while
//! ranges split and merge and leaders move. The transactions of a wave begin together. In most waves each writes its own rows and reads those of the
//! others, because transactions that queue for a lock do not race.

use crate::dice::Dice;
use crate::faults::Injection;
use crate::schedule::ClusterPlan;
use crate::session::{Error, Result, Session};
use crate::workloads::Workload;
use crate::world::{World, sleep_ms};
use core_domain::fail_points::FailPoint;
use core_domain::{
    ConsistencyLevel, IsolationLevel, Key, KvError, KvResult, KvStore, KvTransaction, LockMode,
    RangeAdmin, ReadAt, ReadSpan, ReadWish, ScanOptions, Span, StatementMode, TableId, TxnId,
    TxnOptions, TxnSettings, Value, WaitPolicy,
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
const WAVES: u64 = 8;
const WAVE_GAP_MS_MIN: u64 = 100;
const LOCK_WAIT: WaitPolicy = WaitPolicy::Wait(Some(Duration::from_millis(150)));
const ACTION_TIMEOUT: Duration = Duration::from_secs(4);
/// One locked write is more than this.
const LARGE_MEMORY_BYTES: u64 = 300;

/// Recovery, lost locks and pushes need these. Each is in every other seed.
const COMMON_HAZARDS: &[(FailPoint, Option<&str>)] = &[
    (FailPoint::WriterPresumedDead, None),
    (FailPoint::HoldersPresumedDead, None),
    (FailPoint::RequestDelayed, Some("prewrite")),
    (FailPoint::RequestDelayed, Some("commit primary")),
];

/// Each widens one window of a commit. A seed takes a few, because all together would leave little progress.
const HAZARDS: &[(FailPoint, Option<&str>)] = &[
    (FailPoint::ProposalDelayed, None),
    (FailPoint::RequestDelayed, Some("commit primary")),
    (FailPoint::RequestDelayed, Some("one-phase commit")),
    (FailPoint::RequestDelayed, Some("resolve intents")),
    (FailPoint::RequestOvertaken, None),
    (FailPoint::RequestOvertaken, Some("prewrite")),
    (FailPoint::RequestOvertaken, Some("one-phase commit")),
    (FailPoint::RequestOvertaken, Some("bulk write")),
    (FailPoint::AnswerDelayed, Some("prewrite")),
    (FailPoint::AnswerLost, Some("prewrite")),
    (FailPoint::AnswerLost, Some("commit primary")),
    (FailPoint::AnswerLost, Some("one-phase commit")),
];

/// In some seeds the coordinator stops asking after these have lost their answers. It must then report only what it knows.
const UNANSWERED_REQUESTS: [&str; 4] =
    ["prewrite", "roll back", "commit primary", "one-phase commit"];

#[derive(Serialize, Deserialize)]
pub struct Contention {
    hazards: Vec<Injection>,
    /// A leader on the oracle's node allocates the floors of commits itself, so they are never old.
    spreads_leaders: bool,
    wave_gap_ms: u64,
    large_percent: u64,
    deferred_percent: u64,
    /// Of the waves, how many meet a split, a merge or a leader transfer.
    #[serde(default)]
    reshaping_percent: u64,
    #[serde(skip)]
    is_split: Cell<bool>,
}

#[derive(Serialize, Deserialize)]
pub struct TimedAction {
    after_ms: u64,
    machine: usize,
    action: Action,
}

#[derive(Serialize, Deserialize)]
enum Action {
    Transaction {
        isolation: IsolationLevel,
        defers_locks: bool,
        is_large: bool,
        /// From its start until the leaders on its own node take it for dead.
        expires_after_ms: Option<u64>,
        steps: Vec<Step>,
    },
    /// Of all rows.
    Read(ConsistencyLevel),
    /// Validates two rows that it has not read, and so pushes their writers instead of waiting for them.
    Validate(u8),
    Split(u8),
    Unsplit,
    /// Merges the ranges that meet at that row, or else splits there.
    Reshape(u8),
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
    type Operation = Vec<TimedAction>;

    fn choose(dice: &mut Dice, cluster: &ClusterPlan) -> Option<Self> {
        let round_ms = 2 * cluster.latency_ms + cluster.sync_ms;
        let mut hazards = Vec::new();
        for &(point, request) in COMMON_HAZARDS {
            let (request, per_mille) = (request.map(str::to_owned), dice.pick(&[200, 400]));
            hazards.extend(dice.chance(50).then_some(Injection {
                point,
                request,
                per_mille,
                delay_ms_max: 20 + 6 * round_ms,
            }));
        }
        for _ in 0..dice.within(0..=3) {
            let (point, request) = dice.pick(HAZARDS);
            hazards.push(Injection::choose(dice, point, request));
        }
        if dice.chance(25) {
            let losses = UNANSWERED_REQUESTS.map(|request| (FailPoint::AnswerLost, Some(request)));
            for (point, request) in losses.into_iter().chain([(FailPoint::SenderGivesUp, None)]) {
                let request = request.map(str::to_owned);
                hazards.push(Injection { point, request, per_mille: 400, delay_ms_max: 1 });
            }
        }
        Some(Self {
            hazards,
            spreads_leaders: dice.chance(70),
            wave_gap_ms: WAVE_GAP_MS_MIN + 6 * round_ms,
            large_percent: dice.pick(&[0, 10, 40]),
            deferred_percent: dice.pick(&[0, 20, 60]),
            reshaping_percent: dice.pick(&[0, 30, 90]),
            is_split: Cell::new(false),
        })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Vec<TimedAction> {
        (0..WAVES).flat_map(|wave| self.wave(dice, wave * self.wave_gap_ms)).collect()
    }

    fn injections(&self) -> Vec<Injection> {
        self.hazards.clone()
    }

    async fn run(&self, session: &mut Session, actions: Vec<TimedAction>) -> Result<()> {
        let world = session.world;
        if !self.is_split.replace(true) {
            for action in FIRST_SPLITS.map(Action::Split) {
                TimedAction { after_ms: 0, machine: 0, action }.run(world).await?;
            }
            for (machine, row) in
                std::iter::once(0).chain(FIRST_SPLITS).enumerate().filter(|_| self.spreads_leaders)
            {
                TimedAction { after_ms: 0, machine, action: Action::Lead(row) }.run(world).await?;
            }
        }
        join_all(actions.into_iter().map(|action| action.run(world))).await.into_iter().collect()
    }
}

impl Contention {
    fn wave(&self, dice: &mut Dice, start_ms: u64) -> Vec<TimedAction> {
        if dice.chance(25) {
            return self.lone_commit(dice, start_ms);
        }
        // Neighbors are often in one range, and commit in one phase.
        let (first, (count, stride)) =
            (2 * dice.index(usize::from(ROWS / 2)) as u8, dice.pick(&[(4, 1), (6, 2), (6, 2)]));
        let rows: Vec<u8> = (0..count).map(|nth| (first + nth * stride) % ROWS).collect();
        let (writers, shares_rows) = (2 + dice.index(3), dice.chance(35));
        let mut actions = Vec::new();
        for nth in 0..writers {
            let own: Vec<u8> = rows.iter().copied().skip(nth).step_by(writers).collect();
            actions.push(self.transaction(
                dice,
                &rows,
                if shares_rows { &rows[..3] } else { &own },
            ));
        }
        let spread_ms = self.wave_gap_ms / dice.pick(&[3, 20, 100]);
        let mut timed: Vec<_> = actions.into_iter().map(|action| (spread_ms, action)).collect();
        let commit_ms = spread_ms + self.wave_gap_ms.saturating_sub(WAVE_GAP_MS_MIN);
        timed.extend(
            (0..dice.pick(&[0, 6])).map(|_| (commit_ms, Action::Validate(dice.pick(&rows)))),
        );
        // A reader that meets the intents may begin their recovery.
        timed.push((
            self.wave_gap_ms / 3,
            match dice.index(40) {
                0 => Action::Unsplit,
                1 => Action::Split(first),
                2..=5 => Action::Lead(first),
                6..=13 => Action::Read(ConsistencyLevel::Eventual),
                _ => Action::Read(ConsistencyLevel::Strong),
            },
        ));
        if dice.chance(self.reshaping_percent) {
            let row = 2 * (1 + dice.index(usize::from(ROWS / 2 - 1)) as u8);
            let action = if dice.chance(25) { Action::Lead(row) } else { Action::Reshape(row) };
            timed.push((self.wave_gap_ms / 2, action));
        }
        let place = |(spread_ms, action)| TimedAction {
            after_ms: start_ms + dice.within(0..=spread_ms),
            machine: dice.index(60),
            action,
        };
        timed.into_iter().map(place).collect()
    }

    /// An asynchronous commit whose secondary is validated again and again. In a crowd, some read would raise `max_ts` at its primary too,
    /// and so hide a timestamp that is too low.
    fn lone_commit(&self, dice: &mut Dice, start_ms: u64) -> Vec<TimedAction> {
        let split = FIRST_SPLITS[0];
        let (primary, secondary) =
            (dice.index(split.into()) as u8, split + dice.index((ROWS - split).into()) as u8);
        let commit = Action::Transaction {
            isolation: IsolationLevel::ReadCommitted,
            defers_locks: false,
            is_large: false,
            expires_after_ms: None,
            steps: vec![Step::Update(primary), Step::Update(secondary)],
        };
        let actions = std::iter::once(commit).chain([secondary; 4].map(Action::Validate));
        let commit_ms = self.wave_gap_ms.saturating_sub(WAVE_GAP_MS_MIN);
        (0u64..)
            .zip(actions)
            .map(|(nth, action)| TimedAction {
                after_ms: start_ms + nth * commit_ms / 4,
                machine: dice.index(60),
                action,
            })
            .collect()
    }

    fn transaction(&self, dice: &mut Dice, read: &[u8], written: &[u8]) -> Action {
        use IsolationLevel::{ReadCommitted, RepeatableRead, Serializable};
        let mut steps: Vec<Step> =
            (0..dice.within(1..=2)).map(|_| Step::read(dice.pick(read), dice)).collect();
        let rows =
            written.iter().cycle().skip(dice.index(written.len())).take(dice.pick(&[1, 2, 2, 3]));
        steps.extend(rows.map(|row| Step::write(*row, dice)));
        if dice.chance(25) {
            steps.push(Step::Pause { ms: dice.scaled(1..=300) });
        }
        if dice.chance(15) {
            steps.reverse();
        }
        Action::Transaction {
            isolation: dice.pick(&[
                ReadCommitted,
                RepeatableRead,
                Serializable,
                Serializable,
                Serializable,
            ]),
            defers_locks: dice.chance(self.deferred_percent),
            is_large: dice.chance(self.large_percent),
            expires_after_ms: dice.chance(25).then(|| dice.scaled(1..=self.wave_gap_ms / 2)),
            steps,
        }
    }
}

impl TimedAction {
    /// Conflicts and faults may fail it, but not with an internal error.
    async fn run(self, world: &World) -> Result<()> {
        sleep_ms(self.after_ms).await;
        let process = world.machine(self.machine).process().filter(|_| world.admits_clients.get());
        let Some((process, serving)) = process.and_then(|it| Some((it, it.serving()?))) else {
            return Ok(());
        };
        let work = async move {
            tokio::time::timeout(ACTION_TIMEOUT, self.action.run(&serving.components)).await
        };
        match process.run(work).await {
            Some(Ok(Err(KvError::Internal(message)))) => Err(Error::Violation(message)),
            _ => Ok(()),
        }
    }
}

impl Action {
    async fn run(self, node: &'static Components) -> KvResult<()> {
        let (kv, table) = (&node.coordinator, Span::prefix(Key::table_prefix(TABLE)));
        match self {
            Self::Transaction { isolation, defers_locks, is_large, expires_after_ms, steps } => {
                let txn = kv.begin(TxnOptions { isolation, ..TxnOptions::default() }).await?;
                let memory_bytes_max = is_large.then_some(LARGE_MEMORY_BYTES);
                txn.configure(TxnSettings {
                    memory_bytes_max,
                    defers_locks,
                    ..TxnSettings::default()
                });
                txn.begin_statement(StatementMode::Write).await?;
                if let Some(after_ms) = expires_after_ms {
                    tokio::spawn(expire_locks(node, txn.id(), after_ms));
                }
                for (number, step) in steps.into_iter().enumerate() {
                    step.run(&*txn, format!("{}.{number}", txn.id()).into()).await?;
                    txn.spill().await?;
                }
                txn.commit().await?;
            }
            Self::Read(level) => {
                let txn = kv.begin(TxnOptions::default()).await?;
                let wish = ReadWish { level, ..ReadWish::default() };
                txn.begin_statement(StatementMode::Read(&wish, &[table])).await?;
                txn.multi_get(&Vec::from_iter((0..ROWS).map(key)), ReadAt::Snapshot).await?;
            }
            Self::Validate(row) => {
                let txn = kv.begin(TxnOptions::default()).await?;
                let since = txn.begin_statement(StatementMode::Write).await?;
                txn.require_unchanged(ReadSpan { span: Span::new(key(row), key(row + 2)), since });
                txn.commit().await?;
            }
            // These are refused while the range changes otherwise.
            Self::Split(row) => drop(kv.split_at(&key(row)).await),
            Self::Unsplit => drop(kv.unsplit(&table).await),
            Self::Reshape(row) => {
                let here = node.store.group_at(&key(row)).map(|replica| replica.descriptor());
                if here.is_some_and(|range| range.span.start == key(row)) {
                    drop(kv.unsplit(&Span::point(key(row))).await);
                    drop(kv.placement().merges.merge_at(&key(row)).await);
                } else {
                    drop(kv.split_at(&key(row)).await);
                }
            }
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
    fn read(row: u8, dice: &mut Dice) -> Self {
        let (count, reverse, rows_max) =
            (dice.pick(&[1, 3, 6]), dice.chance(30), dice.pick(&[2, 1000, 1000]));
        dice.pick(&[Self::Get(row), Self::Scan { first: row, count, reverse, rows_max }])
    }

    fn write(row: u8, dice: &mut Dice) -> Self {
        match dice.index(10) {
            0..=1 => Self::Lock(
                row,
                dice.pick(&[LockMode::KeyShare, LockMode::Share, LockMode::ForUpdate]),
            ),
            2..=3 => Self::Delete(row),
            4..=5 => Self::Append(row),
            _ => Self::Update(row),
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

async fn expire_locks(node: &Components, txn: TxnId, after_ms: u64) {
    sleep_ms(after_ms).await;
    node.evaluator.presume_dead(txn).await;
}

fn key(row: u8) -> Key {
    [Key::index_prefix(TABLE, 1).as_slice(), &[b'a' + row]].concat().into()
}
