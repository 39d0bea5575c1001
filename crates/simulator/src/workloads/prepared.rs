//! Transfers that are prepared on one node and finished on others, by clients that race each other. A prepared transfer takes
//! effect exactly if COMMIT PREPARED does, and that never fails for a conflict.

use super::table::{Layout, Table};
use super::{CONSISTENCY_LEVELS, FailPoints, Holds, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Error, Result, Session, require};
use core_domain::ConsistencyLevel;
use core_domain::fail_points::FailPoint;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeSet;

const ACCOUNTS: i64 = 8;
const OPENING_BALANCE: i64 = 100;
/// A transfer's receipt has the id `number * RECEIPT_STEP % RECEIPT_IDS`, which spreads them over the ranges.
const RECEIPT_IDS: i64 = 100_000;
const RECEIPT_STEP: i64 = 33_337;
const FINISH_ATTEMPTS_MAX: usize = 100;
const FINISH_PAUSE_MS: u64 = 200;

#[derive(Serialize, Deserialize)]
pub struct Prepared {
    layout: Layout,
    holds: Holds,
    /// By their numbers, which are also their identifiers.
    #[serde(skip)]
    transfers: RefCell<Vec<Known>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Known {
    /// PREPARE TRANSACTION has succeeded.
    is_prepared: bool,
    commits_sent: u32,
    rollbacks_sent: u32,
    /// Whether it has committed, once a client can tell.
    has_committed: Option<bool>,
    is_acknowledged: bool,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    /// The same client finishes it after `hold_ms`, starting at `machine`, unless another comes first.
    Transfer {
        from: i64,
        to: i64,
        keeps_snapshot: bool,
        hold_ms: u64,
        commits: bool,
        machine: usize,
    },
    /// The newest transfer that is known to be prepared.
    Finish {
        commits: bool,
    },
    Audit(ConsistencyLevel),
}

impl Workload for Prepared {
    const NAME: &'static str = "prepared";
    /// Shrunken limits make a transfer too large to be prepared.
    const EXPECTED: &'static [&'static str] = &["0A000"];
    const FAIL_POINTS: FailPoints =
        &[(FailPoint::WriterPresumedDead, None), (FailPoint::RequestDelayed, Some("prewrite"))];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        let (layout, holds) = (Layout::choose(dice), Holds::choose(dice));
        let transfers = RefCell::default();
        Some(Self { layout, holds, transfers })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let (from, commits) = (dice.key(ACCOUNTS), dice.chance(75));
        match dice.within(1..=10) {
            1 | 2 => Operation::Finish { commits },
            3..=5 => Operation::Audit(dice.pick(&CONSISTENCY_LEVELS)),
            _ => Operation::Transfer {
                from,
                to: (from + 1 + dice.key(ACCOUNTS - 1)) % ACCOUNTS,
                keeps_snapshot: dice.chance(30),
                hold_ms: self.holds.ms(dice),
                commits,
                machine: dice.index(60),
            },
        }
    }

    fn tables(&self) -> Vec<Table> {
        let rows = format!("SELECT generate_series(0, {}), {OPENING_BALANCE}", ACCOUNTS - 1);
        vec![
            Table::new("escrows", "balance bigint", ACCOUNTS, self.layout)
                .with_rows(rows)
                .irreplaceable(),
            Table::new("escrow_receipts", "number bigint", RECEIPT_IDS, self.layout)
                .irreplaceable(),
        ]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Transfer { from, to, keeps_snapshot, hold_ms, commits, machine } => {
                let number = self.transfers.borrow().len();
                self.transfers.borrow_mut().push(Known::default());
                transfer(session, number, [from, to], keeps_snapshot).await?;
                let prepared = session.run(&format!("PREPARE TRANSACTION '{number}'")).await;
                self.transfers.borrow_mut()[number].is_prepared = prepared.is_ok();
                session.hold(hold_ms).await;
                // Also after an error, which may leave the outcome unknown.
                self.finish_somewhere(session, number, commits && prepared.is_ok(), machine)
                    .await?;
                prepared.map(drop)
            }
            Operation::Finish { commits } => {
                let newest = self.transfers.borrow().iter().rposition(|known| known.is_prepared);
                match newest {
                    Some(number) => self.finish(session, number, commits).await,
                    None => Ok(()),
                }
            }
            Operation::Audit(consistency) => {
                session.set_consistency(consistency).await?;
                self.audit(session, consistency).await
            }
        }
    }

    async fn wind_down(&self, session: &mut Session) -> Result<()> {
        for [number] in session.run("SELECT gid FROM pg_prepared_xacts").await?.numbers::<1>() {
            self.finish(session, number as usize, true).await?;
        }
        Ok(())
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        self.audit(session, ConsistencyLevel::Strong).await
    }
}

impl Prepared {
    /// As a transaction manager does: on one machine after the other, until one answers.
    async fn finish_somewhere(
        &self,
        session: &mut Session,
        number: usize,
        commits: bool,
        first: usize,
    ) -> Result<()> {
        for machine in first..first + FINISH_ATTEMPTS_MAX {
            let finished = match session.use_machine(machine).await {
                Ok(()) => self.finish(session, number, commits).await,
                Err(error) => Err(error),
            };
            match finished {
                Err(error) if error.is_transient() => session.hold(FINISH_PAUSE_MS).await,
                finished => return finished,
            }
        }
        Err(Error::Lost)
    }

    async fn finish(&self, session: &mut Session, number: usize, commits: bool) -> Result<()> {
        let verb = if commits { "COMMIT" } else { "ROLLBACK" };
        let was_prepared = {
            let known = &mut self.transfers.borrow_mut()[number];
            known.commits_sent += u32::from(commits);
            known.rollbacks_sent += u32::from(!commits);
            known.is_prepared
        };
        let answer = session.run(&format!("{verb} PREPARED '{number}'")).await;
        let known = &mut self.transfers.borrow_mut()[number];
        match answer {
            Ok(_) => {
                let is_first = !known.is_acknowledged && known.has_committed != Some(!commits);
                require!(
                    is_first,
                    "{verb} PREPARED has succeeded for transfer {number}: {known:?}"
                );
                (known.is_acknowledged, known.has_committed) = (true, Some(commits));
            }
            Err(error) if error.is_one_of(&["42704"]) && was_prepared => {
                // Another attempt has taken effect.
                let may_commit = known.commits_sent > u32::from(commits);
                let may_roll_back = known.rollbacks_sent > u32::from(!commits);
                require!(may_commit || may_roll_back, "transfer {number} is lost: {known:?}");
                if may_commit != may_roll_back {
                    known.has_committed.get_or_insert(may_commit);
                }
            }
            Err(error) if error.is_one_of(&["42704"]) => {}
            Err(error) => {
                let is_conflict = error.is_one_of(&["40001", "40P01", "0A000"]);
                require!(!is_conflict, "{verb} PREPARED of transfer {number}: {error}");
                return Err(error);
            }
        }
        Ok(())
    }

    async fn audit(&self, session: &mut Session, consistency: ConsistencyLevel) -> Result<()> {
        let balances = session.run("SELECT balance FROM escrows").await?.numbers::<1>();
        let total: i64 = balances.iter().map(|[balance]| balance).sum();
        require!(total == ACCOUNTS * OPENING_BALANCE, "the balances are {balances:?}");
        let before = self.transfers.borrow().clone();
        let found = session.run("SELECT number FROM escrow_receipts").await?.numbers::<1>();
        let found: BTreeSet<usize> = found.into_iter().map(|[number]| number as usize).collect();
        for (number, known) in before.iter().enumerate() {
            let is_due =
                consistency == ConsistencyLevel::Strong && known.has_committed == Some(true);
            require!(!is_due || found.contains(&number), "transfer {number} is missing: {known:?}");
        }
        for number in found {
            let known = &mut self.transfers.borrow_mut()[number];
            let may_show = known.commits_sent > 0 && known.has_committed != Some(false);
            require!(may_show, "transfer {number} is visible: {known:?}");
            known.has_committed = Some(true);
        }
        Ok(())
    }
}

/// Leaves its block open.
async fn transfer(
    session: &mut Session,
    number: usize,
    [from, to]: [i64; 2],
    keeps_snapshot: bool,
) -> Result<()> {
    let level = if keeps_snapshot { "REPEATABLE READ" } else { "READ COMMITTED" };
    session.run(&format!("BEGIN ISOLATION LEVEL {level}")).await?;
    let (number, update) =
        (number as i64, "UPDATE escrows SET balance = balance + $2 WHERE id = $1");
    // Amounts differ, so that two lost updates do not cancel out.
    for change in [[from, -1 - number % 17], [to, 1 + number % 17]] {
        session.query(update, &change).await?;
    }
    let receipt = [number * RECEIPT_STEP % RECEIPT_IDS, number];
    session.query("INSERT INTO escrow_receipts VALUES ($1, $2)", &receipt).await.map(drop)
}
