//! Transactions that insert a few rows and end in any way. What COMMIT says, what `txid_status` says on another node, and which rows
//! are stored must agree.

use super::table::{Layout, Table};
use super::{FailPoints, Holds, ISOLATION_LEVELS, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use core_domain::IsolationLevel;
use core_domain::fail_points::FailPoint;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use testkit::check::Outcome;

/// The id of a row is its part times this, plus its transaction's number.
const NUMBERS: i64 = 100_000;
const PARTS: i64 = 3;

#[derive(Serialize, Deserialize)]
pub struct Outcomes {
    layout: Layout,
    holds: Holds,
    /// By their numbers.
    #[serde(skip)]
    transactions: RefCell<Vec<Known>>,
}

#[derive(Clone, Copy, Debug)]
struct Known {
    id: Option<i64>,
    rows: i64,
    /// What any client has been told so far.
    outcome: Outcome,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Insert {
        parts: Vec<i64>,
        isolation: IsolationLevel,
        hold_ms: u64,
        ending: Ending,
    },
    /// About the transaction that is so many before the newest.
    Ask(usize),
    /// Reads the rows of the newest transactions, and so meets their intents.
    Read,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Ending {
    Commit,
    Rollback,
    Disconnect,
}

impl Workload for Outcomes {
    const NAME: &'static str = "outcomes";
    const SUITS_PROXY: bool = true;
    const FAIL_POINTS: FailPoints =
        &[(FailPoint::WriterPresumedDead, None), (FailPoint::RequestDelayed, Some("prewrite"))];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        let layout = Layout { ranges: dice.pick(&[1, 3, 3]), ..Layout::choose(dice) };
        Some(Self { layout, holds: Holds::choose(dice), transactions: RefCell::default() })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        match dice.within(1..=10) {
            1 | 2 => Operation::Ask(dice.scaled(1..=30) as usize - 1),
            3..=5 => Operation::Read,
            _ => {
                let (first, count) = (dice.key(PARTS), 1 + dice.key(PARTS));
                let other = dice.pick(&[Ending::Rollback, Ending::Disconnect]);
                Operation::Insert {
                    parts: (0..count).map(|nth| (first + nth) % PARTS).collect(),
                    isolation: dice.pick(&ISOLATION_LEVELS),
                    hold_ms: self.holds.ms(dice),
                    ending: if dice.chance(85) { Ending::Commit } else { other },
                }
            }
        }
    }

    fn tables(&self) -> Vec<Table> {
        vec![Table::new("receipts", "number bigint", PARTS * NUMBERS, self.layout)]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let count = self.transactions.borrow().len();
        match operation {
            Operation::Insert { parts, isolation, hold_ms, ending } => {
                let known = Known { id: None, rows: parts.len() as i64, outcome: Outcome::Unknown };
                self.transactions.borrow_mut().push(known);
                let body = async |session: &mut Session| {
                    self.insert(session, count, &parts).await?;
                    session.hold(hold_ms).await;
                    match ending {
                        Ending::Commit => {}
                        Ending::Rollback => drop(session.run("ROLLBACK; BEGIN").await?),
                        Ending::Disconnect => session.disconnect(),
                    }
                    Ok(())
                };
                let (outcome, result) = session.transaction(isolation, body).await;
                match ending {
                    Ending::Commit => self.learn(count, outcome, "COMMIT")?,
                    Ending::Rollback | Ending::Disconnect => {
                        self.learn(count, Outcome::Aborted, "the client")?;
                    }
                }
                result
            }
            Operation::Ask(back) => match count.checked_sub(back + 1) {
                Some(number) => self.ask(session, number).await,
                None => Ok(()),
            },
            Operation::Read => self.read(session, count.saturating_sub(10)).await,
        }
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let transactions = self.transactions.borrow().clone();
        for (number, known) in transactions.iter().enumerate() {
            if known.outcome == Outcome::Unknown {
                self.ask(session, number).await?;
            }
        }
        self.read(session, 0).await
    }
}

impl Outcomes {
    async fn insert(&self, session: &mut Session, number: usize, parts: &[i64]) -> Result<()> {
        for part in parts {
            let row = [part * NUMBERS + number as i64, number as i64];
            session.query("INSERT INTO receipts VALUES ($1, $2)", &row).await?;
        }
        let id = session.query("SELECT txid_current()", &[]).await?.number()?;
        self.transactions.borrow_mut()[number].id = Some(id);
        Ok(())
    }

    async fn ask(&self, session: &mut Session, number: usize) -> Result<()> {
        let Known { id: Some(id), outcome: before, .. } = self.transactions.borrow()[number] else {
            return Ok(());
        };
        match session.query("SELECT txid_status($1)", &[id]).await?.rows.concat().concat().as_str()
        {
            "committed" => self.learn(number, Outcome::Committed, "txid_status"),
            "aborted" => self.learn(number, Outcome::Aborted, "txid_status"),
            // NULL: its record has expired, or its node is gone.
            status => {
                let is_right = status.is_empty() || before != Outcome::Committed;
                require!(is_right, "transaction {id} has committed, and is then {status}");
                Ok(())
            }
        }
    }

    /// The rows of the transactions from the `first` on.
    async fn read(&self, session: &mut Session, first: usize) -> Result<()> {
        let before = self.transactions.borrow()[first..].to_vec();
        let query = "SELECT number, count(*) FROM receipts WHERE id BETWEEN $1 AND $4 - 1
            OR id BETWEEN $2 AND 2 * $4 - 1 OR id >= $3 GROUP BY 1";
        let [a, b, c] = [0, 1, 2].map(|part| part * NUMBERS + first as i64);
        let found = session.query(query, &[a, b, c, NUMBERS]).await?.numbers();
        let found: BTreeMap<usize, i64> =
            found.into_iter().map(|[number, rows]| (number as usize, rows)).collect();
        for (number, known) in (first..).zip(before) {
            let is_missing = known.outcome == Outcome::Committed && !found.contains_key(&number);
            require!(!is_missing, "transaction {number} is {known:?}, and has no rows");
        }
        for (number, rows) in found {
            let known = self.transactions.borrow()[number];
            require!(rows == known.rows, "transaction {number} is {known:?}, and has {rows} rows");
            self.learn(number, Outcome::Committed, "a read")?;
        }
        Ok(())
    }

    fn learn(&self, number: usize, outcome: Outcome, source: &str) -> Result<()> {
        let known = &mut self.transactions.borrow_mut()[number];
        if outcome != Outcome::Unknown {
            require!(
                [outcome, Outcome::Unknown].contains(&known.outcome),
                "transaction {number} is {known:?}, and {outcome:?} according to {source}"
            );
            known.outcome = outcome;
        }
        Ok(())
    }
}
