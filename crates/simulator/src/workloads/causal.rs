//! Sessions that go from node to node with their causal token, and now and then take over another's.

use super::table::{Layout, Table};
use super::{Workload, none_of};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Error, Result, Session};
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use testkit::check::causal::{self, Seen, Sessions};

/// Clients move on to new counters so often, because they delete some.
const GENERATION_MS: u64 = 1500;
/// The id of a counter is its slot times this, plus its generation.
const SLOT_IDS: i64 = 24;
const SLOTS: i64 = 4;
/// The last version of a counter.
const DELETED: u64 = u64::MAX;

#[derive(Serialize, Deserialize)]
pub struct Causal {
    layout: Layout,
    #[serde(skip)]
    history: Sessions,
    /// By client.
    #[serde(skip)]
    tokens: RefCell<BTreeMap<usize, Token>>,
    /// For each counter that a client has tried to delete, a step that has done only that. A reader cannot tell which one succeeded.
    #[serde(skip)]
    deletions: RefCell<BTreeMap<i64, usize>>,
    #[serde(skip)]
    last_deleted: Cell<i64>,
}

#[derive(Clone, Default)]
struct Token {
    text: String,
    /// The step that it came from.
    step: Option<usize>,
}

#[derive(Serialize, Deserialize)]
pub struct Operation {
    /// Goes on with the token of this client, counted round and round.
    follows: Option<usize>,
    consistency: ConsistencyLevel,
    action: Action,
    /// The client then reads the same at once on this machine.
    rereads_at: Option<usize>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Action {
    Count(Vec<i64>),
    Delete(i64),
    Read(i64),
    /// The counter that a client has begun to delete last.
    ReadDeleted,
    /// All counters of a generation.
    Scan(i64),
}

impl Workload for Causal {
    const NAME: &'static str = "causal";
    const SUITS_PROXY: bool = true;
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        let (history, tokens, deletions, last_deleted) = Default::default();
        Some(Self { layout: Layout::choose(dice), history, tokens, deletions, last_deleted })
    }

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Operation {
        let generation = (at_ms / GENERATION_MS).cast_signed() % SLOT_IDS;
        let (first, step) = (dice.key(SLOTS), 1 + dice.key(SLOTS - 1));
        let [id, other] = [first, (first + step) % SLOTS].map(|slot| slot * SLOT_IDS + generation);
        let action = match dice.within(1..=30) {
            1 | 2 => Action::Delete(id),
            3..=9 => Action::Count(vec![id.min(other), id.max(other)]),
            10..=19 => Action::Read(id),
            20..=22 => Action::ReadDeleted,
            _ => Action::Scan(generation),
        };
        let consistency =
            if dice.chance(25) { ConsistencyLevel::Strong } else { ConsistencyLevel::Causal };
        let is_read = matches!(action, Action::Read(_) | Action::ReadDeleted | Action::Scan(_));
        let rereads_at = (is_read && dice.chance(50)).then(|| dice.index(60));
        let follows = dice.chance(20).then(|| dice.index(60));
        Operation { follows, consistency, action, rereads_at }
    }

    fn tables(&self) -> Vec<Table> {
        let rows = format!("SELECT generate_series(0, {}), 0, 0", SLOTS * SLOT_IDS - 1);
        vec![
            Table::new("counters", "version bigint, writer bigint", SLOTS * SLOT_IDS, self.layout)
                .with_rows(rows),
        ]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let (rereads_at, action) = (operation.rereads_at, operation.action.clone());
        self.step(session, operation).await?;
        let Some(machine) = rereads_at else { return Ok(()) };
        session.use_machine(machine).await?;
        let consistency = ConsistencyLevel::Causal;
        self.step(session, Operation { follows: None, consistency, action, rereads_at: None }).await
    }

    async fn verify(&self, _: &mut Session) -> Result<()> {
        none_of(causal::check(&self.history.steps()))
    }
}

impl Causal {
    async fn step(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let token = {
            let tokens = self.tokens.borrow();
            let other =
                operation.follows.and_then(|nth| tokens.values().nth(nth % tokens.len().max(1)));
            other.or(tokens.get(&session.client)).cloned().unwrap_or_default()
        };
        session.set_consistency(operation.consistency).await?;
        if !token.text.is_empty() && token.text != session.token()? {
            session.run(&format!("SET causal_token = '{}'", token.text)).await?;
        }
        let step = self.history.begin(session.client, Vec::from_iter(token.step));
        match operation.action {
            Action::Count(ids) => {
                session
                    .transaction(IsolationLevel::ReadCommitted, async |session| {
                        self.count(session, step, &ids).await
                    })
                    .await
                    .1?;
            }
            Action::Delete(id) => {
                self.last_deleted.set(id);
                self.deletions.borrow_mut().entry(id).or_insert_with(|| {
                    let deletion = self.history.begin(session.client, Vec::new());
                    self.history.writes(deletion, id.cast_unsigned(), DELETED);
                    deletion
                });
                session.query("DELETE FROM counters WHERE id = $1", &[id]).await?;
                self.history.writes(step, id.cast_unsigned(), DELETED);
            }
            Action::Read(id) => self.read(session, step, id).await?,
            Action::ReadDeleted => self.read(session, step, self.last_deleted.get()).await?,
            Action::Scan(generation) => {
                let query = "SELECT id, version, writer FROM counters WHERE id % $1 = $2";
                let rows = session.query(query, &[SLOT_IDS, generation]).await?;
                self.saw(
                    step,
                    (0..SLOTS).map(|slot| slot * SLOT_IDS + generation),
                    &rows.numbers(),
                )?;
            }
        }
        self.history.served(step, format!("at {} ms", crate::timeline::now_ms()));
        self.tokens
            .borrow_mut()
            .insert(session.client, Token { text: session.token()?, step: Some(step) });
        Ok(())
    }

    async fn read(&self, session: &mut Session, step: usize, id: i64) -> Result<()> {
        let query = "SELECT id, version, writer FROM counters WHERE id = $1";
        self.saw(step, [id], &session.query(query, &[id]).await?.numbers())
    }

    async fn count(&self, session: &mut Session, step: usize, ids: &[i64]) -> Result<()> {
        let update = "UPDATE counters SET version = version + 1, writer = $2 WHERE id = $1 RETURNING version";
        for id in ids {
            for [version] in session.query(update, &[*id, step as i64]).await?.numbers() {
                self.history.writes(step, id.cast_unsigned(), version.cast_unsigned());
            }
        }
        Ok(())
    }

    fn saw(
        &self,
        step: usize,
        ids: impl IntoIterator<Item = i64>,
        rows: &[[i64; 3]],
    ) -> Result<()> {
        for id in ids {
            let stored = rows.iter().find(|row| row[0] == id);
            let stored = stored.map(|[_, version, writer]| Seen {
                version: version.cast_unsigned(),
                writer: *writer as usize,
            });
            let deleted = self
                .deletions
                .borrow()
                .get(&id)
                .map(|writer| Seen { version: DELETED, writer: *writer });
            let seen = stored
                .or(deleted)
                .ok_or_else(|| Error::Violation(format!("counter {id} is missing")))?;
            self.history.saw(step, id.cast_unsigned(), seen);
        }
        Ok(())
    }
}
