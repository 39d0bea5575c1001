//! Transactions that load or delete a batch of wide rows, and so write ahead of their commit. A reader sees each batch whole or not
//! at all, and a deleted one never again.

use super::table::{Layout, Table};
use super::{FailPoints, Holds, ISOLATION_LEVELS, Workload};
use crate::dice::Dice;
use crate::faults::Injection;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, outcome_of, require};
use crate::timeline::now_ms;
use core_domain::IsolationLevel;
use core_domain::fail_points::FailPoint;
use core_domain::limits::Limit;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use testkit::check::Outcome;

/// The id of a row is its number times this, plus its batch. So each batch is spread over all ranges.
const BATCHES_MAX: i64 = 10_000;
const ROWS: i64 = 24;
/// With more, a load deletes the oldest instead.
const STORED_MAX: usize = 5;
const CHUNKS_MAX: usize = 8;
/// How long a copy of a part is delayed at most, and how long a transaction waits for such copies.
const LATE_COPY_MS: u64 = 400;

#[derive(Serialize, Deserialize)]
pub struct Batches {
    row_bytes: usize,
    layout: Layout,
    holds: Holds,
    /// Many parts arrive a second time, and some loads wait for that.
    #[serde(default)]
    has_late_copies: bool,
    #[serde(skip)]
    batches: RefCell<Vec<Batch>>,
}

/// What the clients know. The times are those of acknowledgements.
#[derive(Clone, Debug, Default)]
struct Batch {
    revision: i64,
    is_refused: bool,
    loaded_ms: Option<u64>,
    may_be_deleted: bool,
    deleted_ms: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    /// The transaction updates all its rows `revisions` times.
    Load {
        copies: bool,
        revisions: i64,
        /// Before its last update.
        #[serde(default)]
        awaits_late_copies: bool,
        commits: bool,
        isolation: IsolationLevel,
        hold_ms: u64,
    },
    Read,
}

impl Workload for Batches {
    const NAME: &'static str = "batches";
    const SUITS_PROXY: bool = true;
    /// A large transaction on a full disk.
    const EXPECTED: &'static [&'static str] = &["53200"];
    const FAIL_POINTS: FailPoints = &[(FailPoint::RequestOvertaken, Some("bulk write"))];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        let (layout, holds) = (Layout::choose(dice), Holds::choose(dice));
        Some(Self {
            row_bytes: dice.pick(&[150, 150, 3000]),
            layout,
            holds,
            has_late_copies: dice.chance(50),
            batches: RefCell::default(),
        })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let awaits_late_copies = self.has_late_copies && dice.chance(60);
        match dice.chance(30) {
            true => Operation::Load {
                copies: dice.chance(40),
                // The parts of the first update come late, those of the second are at risk, and the third reads the rows.
                revisions: if awaits_late_copies { 3 } else { dice.key(3) },
                awaits_late_copies,
                commits: dice.chance(85),
                isolation: dice.pick(&ISOLATION_LEVELS),
                hold_ms: self.holds.ms(dice),
            },
            false => Operation::Read,
        }
    }

    fn tune(&self, dice: &mut Dice, cluster: &mut ClusterPlan) {
        if self.has_late_copies || dice.chance(70) {
            let limits = [Limit::LargeTransactionBytes, Limit::SpillBytes, Limit::LargePartKeys];
            cluster.shrunk_limits.extend(limits);
            if dice.chance(60) {
                cluster.shrunk_limits.extend([Limit::AppendingParts, Limit::IngestedBytes]);
            }
        }
    }

    fn injections(&self) -> Vec<Injection> {
        let overtaken = Injection {
            point: FailPoint::RequestOvertaken,
            request: Some("bulk write".to_owned()),
            per_mille: 200,
            delay_ms_max: LATE_COPY_MS,
        };
        if self.has_late_copies { vec![overtaken] } else { Vec::new() }
    }

    fn tables(&self) -> Vec<Table> {
        vec![Table::new("batches", "revision int, padding text", ROWS * BATCHES_MAX, self.layout)]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let Operation::Load { copies, revisions, awaits_late_copies, commits, isolation, hold_ms } =
            operation
        else {
            return self.verify(session).await;
        };
        if let Some(oldest) = self.surplus() {
            return self.delete(session, oldest).await;
        }
        let number = self.batches.borrow().len();
        self.batches.borrow_mut().push(Batch { revision: revisions, ..Batch::default() });
        let body = async |session: &mut Session| {
            self.load(session, number as i64, copies).await?;
            for revision in 1..=revisions {
                if awaits_late_copies && revision == revisions {
                    await_late_copies(session, number as i64).await?;
                }
                revise(session, number as i64).await?;
            }
            session.hold(hold_ms).await;
            if !commits {
                session.run("ROLLBACK; BEGIN").await?;
            }
            Ok(())
        };
        let (outcome, result) = session.transaction(isolation, body).await;
        let batch = &mut self.batches.borrow_mut()[number];
        batch.is_refused = outcome == Outcome::Aborted || !commits;
        batch.loaded_ms = (outcome == Outcome::Committed && commits).then(now_ms);
        result
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let began_ms = now_ms();
        let query = format!(
            "SELECT id % {BATCHES_MAX}, count(*), min(revision), max(revision) FROM batches GROUP BY 1"
        );
        let found = session.query(&query, &[]).await?.numbers::<4>();
        let is_past = |ms: Option<u64>| ms.is_some_and(|ms| ms < began_ms);
        for (number, batch) in (0..).zip(self.batches.borrow().iter()) {
            let seen = found.iter().find(|row| row[0] == number);
            let is_right = match seen {
                Some(row) => {
                    row[1..] == [ROWS, batch.revision, batch.revision]
                        && !batch.is_refused
                        && !is_past(batch.deleted_ms)
                }
                None => !is_past(batch.loaded_ms) || batch.may_be_deleted,
            };
            require!(
                is_right,
                "batch {number} is {batch:?}, and its count and revisions are {seen:?}"
            );
        }
        Ok(())
    }
}

impl Batches {
    fn surplus(&self) -> Option<usize> {
        let batches = self.batches.borrow();
        let is_stored =
            |(_, batch): &(usize, &Batch)| batch.loaded_ms.is_some() && batch.deleted_ms.is_none();
        let stored: Vec<_> = batches.iter().enumerate().filter(is_stored).collect();
        stored.first().filter(|_| stored.len() >= STORED_MAX).map(|(number, _)| *number)
    }

    async fn load(&self, session: &mut Session, number: i64, copies: bool) -> Result<()> {
        // Shrunk chunks would turn a batch into thousands of keys, and a copy of the database would time out.
        let chunk_bytes = Limit::ValueChunkBytes.of(self.row_bytes);
        let row_bytes = self.row_bytes.min(CHUNKS_MAX * chunk_bytes);
        if copies {
            let row = |row: i64| {
                format!("{}\t0\t{}\n", row * BATCHES_MAX + number, "x".repeat(row_bytes))
            };
            session
                .copy(
                    "COPY batches (id, revision, padding) FROM STDIN",
                    &(0..ROWS).map(row).collect::<String>(),
                )
                .await?;
        } else {
            let insert = "INSERT INTO batches SELECT n * $1::bigint + $2, 0, repeat('x', $3) FROM generate_series(0, $4::int) n";
            session.query(insert, &[BATCHES_MAX, number, row_bytes as i64, ROWS - 1]).await?;
        }
        Ok(())
    }

    async fn delete(&self, session: &mut Session, number: usize) -> Result<()> {
        self.batches.borrow_mut()[number].may_be_deleted = true;
        let deleted = session
            .query("DELETE FROM batches WHERE id % $1 = $2", &[BATCHES_MAX, number as i64])
            .await;
        if outcome_of(&deleted) == Outcome::Committed {
            self.batches.borrow_mut()[number].deleted_ms.get_or_insert(now_ms());
        }
        deleted.map(drop)
    }
}

/// Updates all rows of a batch that the transaction has loaded.
async fn revise(session: &mut Session, number: i64) -> Result<()> {
    let ids = Vec::from_iter((0..ROWS).map(|row| row * BATCHES_MAX + number));
    let update =
        format!("UPDATE batches SET revision = revision + 1 WHERE id = ANY (ARRAY{ids:?})");
    let updated = session.run(&update).await?;
    require!(updated.count() == ROWS, "a transaction finds {} of its own rows", updated.count());
    Ok(())
}

/// Locks every other row of a batch, and pauses. This is when a late copy of a part could do harm: for the locked rows the leader
/// relies on the change index, and the other rows, which it reads, raise the copy's timestamp above the newer versions.
async fn await_late_copies(session: &mut Session, number: i64) -> Result<()> {
    let ids = Vec::from_iter((0..ROWS).step_by(2).map(|row| row * BATCHES_MAX + number));
    let lock = format!("SELECT true FROM batches WHERE id = ANY (ARRAY{ids:?}) FOR NO KEY UPDATE");
    session.run(&lock).await?;
    session.hold(LATE_COPY_MS).await;
    Ok(())
}
