//! Standalone reads and writes of one row, which take the shortest paths. Their history must be linearizable.

use super::table::{Layout, Table};
use super::{Workload, none_of};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, outcome_of, require};
use serde::{Deserialize, Serialize};
use testkit::check::Outcome;
use testkit::check::register::{self, Action, RegisterRecorder};

#[derive(Serialize, Deserialize)]
pub struct Registers {
    count: i64,
    layout: Layout,
    #[serde(skip)]
    recorder: RegisterRecorder,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Read(i64),
    Write(i64),
}

impl Workload for Registers {
    const NAME: &'static str = "registers";
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self {
            count: dice.pick(&[1, 3, 6]),
            layout: Layout::choose(dice),
            recorder: RegisterRecorder::default(),
        })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let id = dice.key(self.count);
        if dice.chance(60) { Operation::Read(id) } else { Operation::Write(id) }
    }

    fn tables(&self) -> Vec<Table> {
        let rows = format!("SELECT generate_series(0, {}), 0", self.count - 1);
        vec![Table::new("registers", "value bigint", self.count, self.layout).with_rows(rows)]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let (client, invoked) = (session.client, self.recorder.time.tick());
        match operation {
            Operation::Read(id) => {
                let value = session
                    .query("SELECT value FROM registers WHERE id = $1", &[id])
                    .await?
                    .number()?;
                let read = Action::Read((value > 0).then_some(value.cast_unsigned()));
                self.recorder.record(client, id.cast_unsigned(), read, invoked, Outcome::Committed);
            }
            Operation::Write(id) => {
                let value = self.recorder.time.element();
                let update = "UPDATE registers SET value = $2 WHERE id = $1";
                let written = session.query(update, &[id, value.cast_signed()]).await;
                self.recorder.record(
                    client,
                    id.cast_unsigned(),
                    Action::Write(value),
                    invoked,
                    outcome_of(&written),
                );
                require!(written?.count() == 1, "register {id} is missing");
            }
        }
        Ok(())
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        for id in 0..self.count {
            self.run(session, Operation::Read(id)).await?;
        }
        none_of(register::check(&self.recorder.operations()))
    }
}
