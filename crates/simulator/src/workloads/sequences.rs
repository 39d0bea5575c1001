//! No value of a sequence is given twice, strong sessions get ascending ones, and after TRUNCATE ... RESTART IDENTITY none from before is stored.

use super::table::{Layout, Table};
use super::{CONSISTENCY_LEVELS, Holds, ISOLATION_LEVELS, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use core_domain::{ConsistencyLevel, Feature, IsolationLevel};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

const ID_BOUND: i64 = 1 << 40;

#[derive(Serialize, Deserialize)]
pub struct Sequences {
    restart_percent: u64,
    layout: Layout,
    holds: Holds,
    #[serde(skip)]
    given: RefCell<BTreeSet<i64>>,
    /// The highest value that a strong session has got in a cluster whose version orders them.
    #[serde(skip)]
    highest: Cell<i64>,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    /// From a sequence that never restarts.
    Next(ConsistencyLevel),
    /// So many values of the same sequence, in one strong statement.
    Several(i64),
    Insert {
        id: i64,
        isolation: IsolationLevel,
        hold_ms: u64,
        /// It takes its number before the hold, and locks the table only after it.
        is_late: bool,
    },
    Restart,
}

impl Sequences {
    async fn take(&self, session: &mut Session, level: ConsistencyLevel, count: i64) -> Result<()> {
        session.set_consistency(level).await?;
        let machines = session.world.machines();
        let is_ordered = level == ConsistencyLevel::Strong
            && machines.iter().all(|own| own.disk().0.lock().format >= Feature::Counters.since());
        let mut before = self.highest.get();
        let sql = "SELECT nextval('endless') FROM generate_series(1, $1::bigint)";
        for [value] in session.query(sql, &[count]).await?.numbers::<1>() {
            require!(self.given.borrow_mut().insert(value), "{value} was given twice");
            if is_ordered {
                require!(value > before, "{value} was given after {before}");
                before = value;
                self.highest.set(self.highest.get().max(value));
            }
        }
        Ok(())
    }
}

impl Workload for Sequences {
    const NAME: &'static str = "sequences";
    const SUITS_PROXY: bool = true;
    /// TRUNCATE during a concurrent index build.
    const EXPECTED: &'static [&'static str] = &["55006"];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        let restart_percent = dice.pick(&[2, 6]);
        let (layout, holds) = (Layout::choose(dice).unreferenced(), Holds::choose(dice));
        Some(Self {
            restart_percent,
            layout,
            holds,
            given: RefCell::default(),
            highest: Cell::new(0),
        })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        if dice.chance(self.restart_percent) {
            Operation::Restart
        } else if dice.chance(25) {
            Operation::Next(dice.pick(&CONSISTENCY_LEVELS))
        } else if dice.chance(30) {
            Operation::Several(dice.pick(&[1, 2, 3, 7, 40]))
        } else {
            Operation::Insert {
                id: dice.key(ID_BOUND),
                isolation: dice.pick(&ISOLATION_LEVELS),
                hold_ms: self.holds.ms(dice),
                is_late: dice.chance(30),
            }
        }
    }

    fn tables(&self) -> Vec<Table> {
        vec![Table::new("tickets", "number serial", ID_BOUND, self.layout).irreplaceable()]
    }

    fn setup(&self) -> Vec<String> {
        vec!["CREATE SEQUENCE endless".to_owned()]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Next(consistency) => self.take(session, consistency, 1).await,
            Operation::Several(count) => self.take(session, ConsistencyLevel::Strong, count).await,
            Operation::Insert { id, isolation, hold_ms, is_late } => {
                let body = async |session: &mut Session| {
                    if is_late {
                        let number = session
                            .query("SELECT nextval('tickets_number_seq')", &[])
                            .await?
                            .number()?;
                        session.hold(hold_ms).await;
                        return session
                            .query("INSERT INTO tickets VALUES ($1, $2)", &[id, number])
                            .await
                            .map(drop);
                    }
                    session.query("INSERT INTO tickets (id) VALUES ($1)", &[id]).await?;
                    session.hold(hold_ms).await;
                    Ok(())
                };
                session.transaction(isolation, body).await.1
            }
            Operation::Restart => {
                self.verify(session).await?;
                session.run("TRUNCATE tickets RESTART IDENTITY").await.map(drop)
            }
        }
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let twice = session
            .run("SELECT number FROM tickets GROUP BY 1 HAVING count(*) > 1")
            .await?
            .rows
            .concat();
        require!(twice.is_empty(), "several tickets have the numbers {twice:?}");
        Ok(())
    }
}
