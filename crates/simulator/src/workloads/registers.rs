//! Reads and writes of one row, which take the shortest paths. Their history must be linearizable.
//!
//! One more register is kept in the schema, as the body of a function. No table lock tells other nodes of a write to it.

use super::table::{Layout, Table};
use super::{Workload, none_of};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, outcome_of, require};
use core_domain::IsolationLevel;
use serde::{Deserialize, Serialize};
use testkit::check::Outcome;
use testkit::check::register::{self, Action, RegisterRecorder};

const ANCHOR: &str = "CREATE TABLE anchor (id int PRIMARY KEY); INSERT INTO anchor VALUES (0)";

#[derive(Serialize, Deserialize)]
pub struct Registers {
    /// In the table. This is also the id of the one in the schema.
    count: i64,
    /// Of the operations, so many in a hundred use the one in the schema.
    #[serde(default)]
    schema_percent: u64,
    layout: Layout,
    #[serde(skip)]
    recorder: RegisterRecorder,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Read(i64),
    /// In READ COMMITTED, where it may have a recent snapshot.
    ReadInBlock(i64),
    Write(i64),
    /// A write, and at once a read in a block on that machine.
    WriteAndRead(i64, usize),
}

impl Workload for Registers {
    const NAME: &'static str = "registers";
    const SUITS_PROXY: bool = true;
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self {
            count: dice.pick(&[1, 3, 6]),
            schema_percent: dice.pick(&[0, 30]),
            layout: Layout::choose(dice),
            recorder: RegisterRecorder::default(),
        })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let id = if dice.chance(self.schema_percent) { self.count } else { dice.key(self.count) };
        match dice.within(1..=10) {
            1..=3 => Operation::Read(id),
            4..=6 => Operation::ReadInBlock(id),
            7 => Operation::WriteAndRead(id, dice.index(60)),
            _ => Operation::Write(id),
        }
    }

    fn tables(&self) -> Vec<Table> {
        let rows = format!("SELECT generate_series(0, {}), 0", self.count - 1);
        vec![
            Table::new("registers", "value bigint", self.count, self.layout)
                .with_rows(rows)
                .ignoring_strays(),
        ]
    }

    fn setup(&self) -> Vec<String> {
        vec![ANCHOR.to_owned(), definition(0)]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Read(id) => self.read(session, id).await,
            Operation::ReadInBlock(id) => self.read_in_block(session, id).await,
            Operation::Write(id) => self.write(session, id).await,
            Operation::WriteAndRead(id, machine) => {
                self.write(session, id).await?;
                session.use_machine(machine).await?;
                self.read_in_block(session, id).await
            }
        }
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        for id in 0..=self.count {
            self.read(session, id).await?;
        }
        none_of(register::check(&self.recorder.operations()))
    }
}

impl Registers {
    async fn read(&self, session: &mut Session, id: i64) -> Result<()> {
        let (client, invoked) = (session.client, self.recorder.time.tick());
        let answer = match id == self.count {
            true => session.query("SELECT register() FROM anchor WHERE id = 0", &[]).await,
            false => session.query("SELECT value FROM registers WHERE id = $1", &[id]).await,
        };
        let value = answer?.number()?;
        let read = Action::Read((value > 0).then_some(value.cast_unsigned()));
        self.recorder.record(client, id.cast_unsigned(), read, invoked, Outcome::Committed);
        Ok(())
    }

    async fn read_in_block(&self, session: &mut Session, id: i64) -> Result<()> {
        let read = async |session: &mut Session| self.read(session, id).await;
        session.transaction(IsolationLevel::ReadCommitted, read).await.1
    }

    async fn write(&self, session: &mut Session, id: i64) -> Result<()> {
        let (client, invoked) = (session.client, self.recorder.time.tick());
        let (value, update) =
            (self.recorder.time.element(), "UPDATE registers SET value = $2 WHERE id = $1");
        let written = match id == self.count {
            true => session.run(&definition(value)).await,
            false => session.query(update, &[id, value.cast_signed()]).await,
        };
        let (write, outcome) = (Action::Write(value), outcome_of(&written));
        self.recorder.record(client, id.cast_unsigned(), write, invoked, outcome);
        require!(written?.count() == 1 || id == self.count, "register {id} is missing");
        Ok(())
    }
}

/// The planner inlines it.
fn definition(value: u64) -> String {
    format!(
        "CREATE OR REPLACE FUNCTION register() RETURNS bigint LANGUAGE sql STABLE AS 'SELECT {value}::bigint'"
    )
}
