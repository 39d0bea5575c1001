//! Reads a table of another workload, backs the cluster up later, and restores the table as of that read.

use super::Workload;
use super::table::{choose_table, nth_table};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use crate::world::sleep_ms;
use serde::{Deserialize, Serialize};
use std::cell::Cell;

const LOCATION: &str = "s3://bucket/backups";

#[derive(Serialize, Deserialize)]
pub struct Backups {
    is_continuous: bool,
    #[serde(skip)]
    copies: Cell<u32>,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    BackUp { is_full: bool },
    Restore { table: usize, after_ms: u64 },
}

impl Workload for Backups {
    const NAME: &'static str = "backups";
    /// No chain covers the time; too many jobs; a large transaction on a full disk.
    const EXPECTED: &'static [&'static str] = &["22023", "53400", "53200"];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self { is_continuous: dice.chance(40), copies: Cell::new(0) })
    }

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Operation {
        match dice.chance(70) {
            true => Operation::Restore {
                table: choose_table(dice, at_ms),
                after_ms: dice.scaled(1..=3000),
            },
            false => Operation::BackUp { is_full: dice.chance(20) },
        }
    }

    /// A backup takes seconds, and its statement's timeout would cancel it.
    fn tune(&self, dice: &mut Dice, cluster: &mut ClusterPlan) {
        if dice.chance(70) {
            cluster.settings.insert("statement_timeout".to_owned(), "12s".to_owned());
        }
    }

    fn setup(&self) -> Vec<String> {
        let continuous =
            ["backup_interval = '3s'".to_owned(), format!("backup_destination = '{LOCATION}'")];
        let continuous = continuous
            .into_iter()
            .filter(|_| self.is_continuous)
            .map(|it| format!("ALTER SYSTEM SET {it}"));
        [format!("BACKUP INTO '{LOCATION}'")].into_iter().chain(continuous).collect()
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::BackUp { is_full } => session
                .run(&format!("BACKUP INTO '{LOCATION}' {}", if is_full { "FULL" } else { "" }))
                .await
                .map(drop),
            Operation::Restore { table, after_ms } => self.restore(session, table, after_ms).await,
        }
    }

    /// In a healthy cluster it must work.
    async fn verify(&self, session: &mut Session) -> Result<()> {
        // A job may have outlived its statement, and its copy may have a placement rule that cannot be met.
        for nth in 1..=self.copies.get() {
            session.run(&format!("DROP TABLE IF EXISTS restored_{nth}")).await?;
        }
        self.run(session, Operation::BackUp { is_full: false }).await?;
        self.restore(session, 0, 0).await
    }
}

impl Backups {
    async fn restore(&self, session: &mut Session, table: usize, after_ms: u64) -> Result<()> {
        let Some(table) = nth_table(session, table) else { return Ok(()) };
        self.copies.update(|count| count + 1);
        let (name, copy) = (table.name, format!("restored_{}", self.copies.get()));
        let rows_of = |name: &str| format!("SELECT id, {} FROM {name} ORDER BY id", table.indexed);
        let then = session.run(&rows_of(name)).await?.rows;
        let moment = session.read_timestamp().await?;
        sleep_ms(after_ms).await;
        session.run(&format!("BACKUP INTO '{LOCATION}'")).await?;
        let restore = format!(
            "RESTORE TABLE {name} FROM '{LOCATION}' AS OF SYSTEM TIME '{moment}' AS {copy}"
        );
        let restored = match session.run(&restore).await {
            Ok(_) => session.run(&rows_of(&copy)).await,
            failed => failed,
        };
        session.insist(&format!("DROP TABLE IF EXISTS {copy}")).await?;
        let restored = restored?.rows;
        require!(
            restored == then,
            "{name} had the rows {then:?} at {moment}, and its restored copy has {restored:?}"
        );
        Ok(())
    }
}
