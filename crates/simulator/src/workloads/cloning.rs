//! Copies the database of all workloads while they run, and looks at the copy from another node.
//!
//! Transfers keep a total, so a copy of rows from two moments shows. The other workloads' tables must equal their indexes.

use super::table::{Layout, Table};
use super::{FailPoints, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{DATABASE, Result, Session, require};
use core_domain::IsolationLevel;
use core_domain::fail_points::FailPoint;
use serde::{Deserialize, Serialize};
use std::cell::Cell;

const ACCOUNTS: i64 = 12;
const BALANCE: i64 = 100;

#[derive(Serialize, Deserialize)]
pub struct Cloning {
    layout: Layout,
    #[serde(skip)]
    copies: Cell<u32>,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Transfer { accounts: [i64; 2] },
    Clone { reads_at: usize },
}

impl Workload for Cloning {
    const NAME: &'static str = "cloning";
    /// A copy beyond `transaction_memory`.
    const EXPECTED: &'static [&'static str] = &["53200"];
    const FAIL_POINTS: FailPoints = &[(FailPoint::TableClaimMissed, None)];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        let layout = Layout::choose(dice);
        Some(Self { layout, copies: Cell::new(0) })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        match dice.chance(6) {
            true => Operation::Clone { reads_at: dice.index(60) },
            false => Operation::Transfer { accounts: [dice.key(ACCOUNTS), dice.key(ACCOUNTS)] },
        }
    }

    fn tables(&self) -> Vec<Table> {
        let rows = format!("SELECT id, {BALANCE} FROM generate_series(0, {ACCOUNTS} - 1) id");
        vec![Table::new("stocks", "balance bigint", ACCOUNTS, self.layout).with_rows(rows)]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Transfer { accounts } => {
                let update = "UPDATE stocks SET balance = balance + $2 WHERE id = $1";
                let body = async |session: &mut Session| {
                    session.query(update, &[accounts[0], -1]).await?;
                    session.query(update, &[accounts[1], 1]).await.map(drop)
                };
                session.transaction(IsolationLevel::ReadCommitted, body).await.1
            }
            Operation::Clone { reads_at } => {
                self.copies.set(self.copies.get() + 1);
                let name = format!("copy_{}", self.copies.get());
                session.run(&format!("CREATE DATABASE {name} TEMPLATE {DATABASE}")).await?;
                inspect(session.in_database(&name), reads_at).await?;
                drop_copy(session, &name).await
            }
        }
    }

    /// A copy may have a placement rule that cannot be met.
    async fn wind_down(&self, session: &mut Session) -> Result<()> {
        let copies = "SELECT substr(datname, 6) FROM pg_database WHERE datname LIKE 'copy%'";
        for [nth] in session.run(copies).await?.numbers::<1>() {
            drop_copy(session, &format!("copy_{nth}")).await?;
        }
        Ok(())
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        audit(session, "the template").await
    }
}

async fn audit(session: &mut Session, which: &str) -> Result<()> {
    let found = session.run("SELECT count(*), sum(balance) FROM stocks").await?.numbers::<2>();
    require!(found == [[ACCOUNTS, ACCOUNTS * BALANCE]], "{which} has accounts and total {found:?}");
    Ok(())
}

async fn inspect(mut copy: Session, machine: usize) -> Result<()> {
    copy.use_machine(machine).await?;
    audit(&mut copy, "a copy").await?;
    for table in copy.tables.clone().iter() {
        table.verify_index(&mut copy).await?;
    }
    Ok(())
}

async fn drop_copy(session: &mut Session, name: &str) -> Result<()> {
    session.run(&format!("DROP DATABASE IF EXISTS {name} WITH (FORCE)")).await.map(drop)
}
