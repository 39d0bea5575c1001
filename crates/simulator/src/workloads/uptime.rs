//! Clients behind the proxy that never retry. Each has rows of its own, so it knows every answer, and any error fails the run.

use super::Workload;
use super::table::{Layout, Table};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use core_domain::IsolationLevel;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

const CLIENTS_MAX: i64 = 8;
/// Rows of each client.
const SLOTS: i64 = 6;
const INSERT_ENTRY: &str = "INSERT INTO journal (client) VALUES ($1) RETURNING number";

#[derive(Serialize, Deserialize)]
pub struct Uptime {
    layout: Layout,
    /// By id.
    #[serde(skip)]
    totals: RefCell<BTreeMap<i64, i64>>,
    /// The numbers in the journal.
    #[serde(skip)]
    entries: RefCell<BTreeSet<i64>>,
    /// Each client's `application_name`, and the last number that it got.
    #[serde(skip)]
    sessions: RefCell<BTreeMap<usize, (String, i64)>>,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Read {
        slot: i64,
    },
    Increment {
        slot: i64,
    },
    Append,
    Block {
        slots: Vec<i64>,
        isolation: IsolationLevel,
        hold_ms: u64,
    },
    /// Checks the session's state, and changes it.
    Rename(u64),
}

impl Uptime {
    fn id(session: &Session, slot: i64) -> i64 {
        slot * CLIENTS_MAX + session.client as i64
    }

    /// The model changes at once: the run fails unless the transaction commits.
    async fn add(&self, session: &mut Session, slot: i64, amount: i64) -> Result<()> {
        let id = Self::id(session, slot);
        let sql = match amount {
            0 => "SELECT total + $2 FROM tallies WHERE id = $1",
            _ => "UPDATE tallies SET total = total + $2 WHERE id = $1 RETURNING total",
        };
        let found = session.query(sql, &[id, amount]).await?.number()?;
        let mut totals = self.totals.borrow_mut();
        let total = totals.entry(id).or_default();
        *total += amount;
        require!(found == *total, "row {id} has {found} after {total} increments");
        Ok(())
    }

    async fn append(&self, session: &mut Session) -> Result<()> {
        let number = session.query(INSERT_ENTRY, &[session.client as i64]).await?.number()?;
        require!(self.entries.borrow_mut().insert(number), "{number} was given twice");
        self.sessions.borrow_mut().entry(session.client).or_default().1 = number;
        Ok(())
    }

    async fn rename(&self, session: &mut Session, name: String) -> Result<()> {
        let known = self.sessions.borrow().get(&session.client).cloned().unwrap_or_default();
        let found = session.run("SHOW application_name").await?.rows.concat().concat();
        require!(found == known.0, "application_name is {found:?}, not {:?}", known.0);
        if known.1 != 0 {
            let last = session.query("SELECT lastval()", &[]).await?.number()?;
            require!(last == known.1, "lastval() is {last}, not {}", known.1);
        }
        session.run(&format!("SET application_name = '{name}'")).await?;
        self.sessions.borrow_mut().insert(session.client, (name, known.1));
        Ok(())
    }
}

impl Workload for Uptime {
    const NAME: &'static str = "uptime";
    const MAY_FAIL: bool = false;
    type Operation = Operation;

    fn choose(dice: &mut Dice, cluster: &ClusterPlan) -> Option<Self> {
        let (ranges, has_index) = (dice.pick(&[0, 2, 3]), dice.chance(30));
        let (totals, entries, sessions) = Default::default();
        let layout = Layout { ranges, has_index, ..Layout::default() };
        (cluster.nodes >= 3 && !cluster.starts_on_previous_release).then_some(Self {
            layout,
            totals,
            entries,
            sessions,
        })
    }

    /// The settings that cause errors by themselves stay as a user has them.
    fn tune(&self, _: &mut Dice, cluster: &mut ClusterPlan) {
        cluster.shrunk_limits.clear();
        for name in ["statement_timeout", "lock_timeout", "unavailable_timeout", "gc_retention"] {
            cluster.settings.remove(name);
        }
    }

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Operation {
        match dice.within(1..=10) {
            1 => Operation::Read { slot: dice.key(SLOTS) },
            2..=3 => Operation::Increment { slot: dice.key(SLOTS) },
            4 => Operation::Append,
            5 => Operation::Rename(at_ms),
            _ => Operation::Block {
                slots: (0..dice.within(1..=3)).map(|_| dice.key(SLOTS)).collect(),
                isolation: dice
                    .pick(&[IsolationLevel::ReadCommitted, IsolationLevel::RepeatableRead]),
                hold_ms: if dice.chance(30) { dice.scaled(4..=2500) } else { 0 },
            },
        }
    }

    fn tables(&self) -> Vec<Table> {
        let id_bound = SLOTS * CLIENTS_MAX;
        let rows = format!("SELECT id, 0 FROM generate_series(0, {id_bound} - 1) id");
        vec![Table::new("tallies", "total bigint", id_bound, self.layout).with_rows(rows)]
    }

    fn setup(&self) -> Vec<String> {
        vec!["CREATE TABLE journal (number bigserial, client bigint)".to_owned()]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Read { slot } => self.add(session, slot, 0).await,
            Operation::Increment { slot } => self.add(session, slot, 1).await,
            Operation::Append => self.append(session).await,
            Operation::Rename(number) => self.rename(session, format!("name {number}")).await,
            Operation::Block { slots, isolation, hold_ms } => {
                let body = async |session: &mut Session| {
                    let began = session.query("SELECT now()", &[]).await?.rows;
                    self.append(session).await?;
                    for slot in slots {
                        self.add(session, slot, 1).await?;
                    }
                    session.hold(hold_ms).await;
                    let now = session.query("SELECT now()", &[]).await?.rows;
                    require!(now == began, "now() has changed from {began:?} to {now:?}");
                    Ok(())
                };
                session.transaction(isolation, body).await.1
            }
        }
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let totals = session.run("SELECT id, total FROM tallies WHERE total > 0").await?.numbers();
        let totals = BTreeMap::from_iter(totals.into_iter().map(|[id, total]| (id, total)));
        let mut known = self.totals.borrow().clone();
        known.retain(|_, total| *total > 0);
        require!(totals == known, "the totals are {totals:?}, not {known:?}");
        let numbers = session.run("SELECT number FROM journal ORDER BY 1").await?.numbers::<1>();
        let (numbers, known) = (numbers.concat(), Vec::from_iter(self.entries.borrow().clone()));
        require!(numbers == known, "the journal has {numbers:?}, not {known:?}");
        Ok(())
    }
}
