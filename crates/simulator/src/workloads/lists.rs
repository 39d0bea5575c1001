//! Transactions that append to lists and read them. The history is searched for the anomalies that the isolation level forbids.

use super::table::{Layout, Table};
use super::{CONSISTENCY_LEVELS, FailPoints, Holds, ISOLATION_LEVELS, Workload, none_of};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, outcome_of};
use core_domain::fail_points::FailPoint;
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};
use testkit::check::{Model, Recorder, Running, list_append};

/// Clients move on to new lists so often, which keeps the lists short.
const GENERATION_MS: u64 = 2000;
/// The id of a list is its slot times this, plus its generation.
const SLOT_IDS: i64 = 100;

#[derive(Serialize, Deserialize)]
pub struct Lists {
    isolation: IsolationLevel,
    consistency: ConsistencyLevel,
    /// Lists in use at a time.
    slots: i64,
    layout: Layout,
    holds: Holds,
    #[serde(skip)]
    recorder: Recorder,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Standalone(Action),
    Block(Vec<Action>),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Action {
    Read(i64),
    ReadForShare(i64),
    /// All lists of a generation.
    Scan(i64),
    Append(i64),
    /// Appends, and rolls back to a savepoint.
    Retract(i64),
    Wait(u64),
}

impl Workload for Lists {
    const NAME: &'static str = "lists";
    const SUITS_PROXY: bool = true;
    const FAIL_POINTS: FailPoints = &[(FailPoint::HoldersPresumedDead, None)];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self {
            isolation: if dice.chance(30) {
                IsolationLevel::Serializable
            } else {
                dice.pick(&ISOLATION_LEVELS)
            },
            consistency: if dice.chance(60) {
                ConsistencyLevel::Strong
            } else {
                dice.pick(&CONSISTENCY_LEVELS)
            },
            slots: dice.pick(&[3, 6, 12]),
            layout: Layout::choose(dice),
            holds: Holds::choose(dice),
            recorder: Recorder::default(),
        })
    }

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Operation {
        let generation = (at_ms / GENERATION_MS).cast_signed();
        let action = |dice: &mut Dice, kinds: u64| {
            let id = dice.key(self.slots) * SLOT_IDS + generation;
            match dice.within(1..=kinds) {
                1..=3 => Action::Read(id),
                4 => Action::Scan(generation),
                5..=9 => Action::Append(id),
                10 => dice.pick(&[Action::ReadForShare(id), Action::Retract(id)]),
                _ => Action::Wait(self.holds.ms(dice)),
            }
        };
        // A standalone statement runs in READ COMMITTED.
        match self.isolation == IsolationLevel::ReadCommitted && dice.chance(30) {
            true => Operation::Standalone(action(dice, 9)),
            false => Operation::Block((0..dice.within(1..=5)).map(|_| action(dice, 12)).collect()),
        }
    }

    fn tables(&self) -> Vec<Table> {
        vec![
            Table::new("lists", "size int, list bigint[]", self.slots * SLOT_IDS, self.layout)
                .ignoring_strays(),
        ]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        session.set_consistency(self.consistency).await?;
        let mut running = self.recorder.invoke(session.client);
        let (outcome, result) = match operation {
            Operation::Standalone(action) => {
                let result = self.act(session, action, &mut running).await;
                (outcome_of(&result), result)
            }
            Operation::Block(actions) => {
                let body = async |session: &mut Session| {
                    for action in actions {
                        self.act(session, action, &mut running).await?;
                    }
                    Ok(())
                };
                session.transaction(self.isolation, body).await
            }
        };
        running.finish(outcome);
        result
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let mut running = self.recorder.invoke(session.client);
        let rows = session.run("SELECT id, list FROM lists").await?.rows;
        record(&mut running, (0..self.slots * SLOT_IDS).collect(), &rows);
        running.finish(testkit::check::Outcome::Committed);
        let model = Model {
            isolation: self.isolation,
            real_time: self.consistency == ConsistencyLevel::Strong,
        };
        none_of(list_append::violations(&self.recorder.history(), model))
    }
}

impl Lists {
    fn append(&self) -> String {
        format!(
            "INSERT INTO lists VALUES ($1, 1, ARRAY[$2::bigint])
             ON CONFLICT ({}) DO UPDATE SET size = lists.size + 1, list = lists.list || excluded.list",
            self.layout.key.columns()
        )
    }

    async fn act(
        &self,
        session: &mut Session,
        action: Action,
        running: &mut Running,
    ) -> Result<()> {
        match action {
            Action::Read(id) => {
                let rows =
                    session.query("SELECT id, list FROM lists WHERE id = $1", &[id]).await?.rows;
                record(running, vec![id], &rows);
            }
            Action::ReadForShare(id) => {
                let rows = session
                    .query("SELECT id, list FROM lists WHERE id = $1 FOR SHARE", &[id])
                    .await?
                    .rows;
                record(running, vec![id], &rows);
            }
            Action::Scan(generation) => {
                let query = "SELECT id, list FROM lists WHERE id % $1 = $2";
                let rows = session.query(query, &[SLOT_IDS, generation]).await?.rows;
                record(
                    running,
                    (0..self.slots).map(|slot| slot * SLOT_IDS + generation).collect(),
                    &rows,
                );
            }
            Action::Append(id) => {
                let element = self.recorder.element();
                running.append(id.cast_unsigned(), element);
                session.query(&self.append(), &[id, element.cast_signed()]).await?;
            }
            // The history lacks this element, so a list that has it is found out.
            Action::Retract(id) => {
                session.run("SAVEPOINT s").await?;
                session.query(&self.append(), &[id, self.recorder.element().cast_signed()]).await?;
                session.run("ROLLBACK TO s").await?;
            }
            Action::Wait(ms) => session.hold(ms).await,
        }
        Ok(())
    }
}

/// Those of `ids` without a row are empty lists.
fn record(running: &mut Running, ids: Vec<i64>, rows: &[Vec<String>]) {
    for id in ids {
        let key = id.to_string();
        let text =
            rows.iter().find(|row| row[0] == key).map_or("", |row| row[1].trim_matches(['{', '}']));
        let list: Vec<u64> =
            text.split_terminator(',').map(|it| it.parse().expect("an element")).collect();
        running.read(id.cast_unsigned(), &list);
    }
}
