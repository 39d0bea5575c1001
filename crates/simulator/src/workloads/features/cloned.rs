//! Copies the database while its tables are written. A row version that is there before and after must be in the copy.

use super::expiring::expire_strays;
use super::{IS_CLONED, IS_EXPIRING, tables_with, vector_indexed};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{DATABASE, Result, Session, require};
use crate::workloads::table::STRAY_IDS;
use crate::workloads::{Table, Workload};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeSet;

#[derive(Serialize, Deserialize)]
pub struct Cloned {
    #[serde(skip)]
    copies: Cell<u32>,
}

impl Workload for Cloned {
    const NAME: &'static str = "cloned";
    /// A copy beyond `transaction_memory`.
    const EXPECTED: &'static [&'static str] = &["53200"];
    const GAP_MS_MAX: u64 = 8000;
    /// The machine that reads the copy.
    type Operation = usize;

    fn choose(_: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self { copies: Cell::new(0) })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> usize {
        dice.index(60)
    }

    async fn run(&self, session: &mut Session, machine: usize) -> Result<()> {
        self.copy(session, machine).await?;
        drop_copies(session).await
    }

    async fn wind_down(&self, session: &mut Session) -> Result<()> {
        // With shrunk pages and quorum reads over slow links, a copy of a hundred rows can take half a minute.
        session.run("SET transaction_memory = '64MB'; SET statement_timeout = '50s'").await?;
        let mut copy = self.copy(session, 1).await?;
        expire_strays(&mut copy, &tables_with(session, IS_EXPIRING)).await?;
        drop_copies(session).await
    }
}

impl Cloned {
    /// A session in a new copy, which has been checked.
    async fn copy(&self, session: &mut Session, machine: usize) -> Result<Session> {
        self.copies.update(|count| count + 1);
        let (name, tables) =
            (format!("clone_{}", self.copies.get()), tables_with(session, IS_CLONED));
        let mut earlier = Vec::new();
        for table in &tables {
            earlier.push(versions(session, table).await?);
        }
        session.run(&format!("CREATE DATABASE {name} TEMPLATE {DATABASE}")).await?;
        let mut copy = session.in_database(&name);
        copy.use_patiently(machine).await?;
        for (table, before) in tables.iter().zip(earlier) {
            let after = versions(session, table).await?;
            let copied = table.read(&mut copy, false).await?;
            let lost =
                before.intersection(&after).find(|[id, value, _]| !copied.contains(&[*id, *value]));
            require!(lost.is_none(), "the copy of {} lacks {lost:?}: {copied:?}", table.name);
            table.verify_index(&mut copy).await?;
            vector_indexed::compare(&mut copy, table).await?;
        }
        Ok(copy)
    }
}

/// Each row's id, indexed column and writer. Expired rows are left out: the copy may delete them first.
async fn versions(session: &mut Session, table: &Table) -> Result<BTreeSet<[i64; 3]>> {
    let mut versions = BTreeSet::new();
    for leaf in table.leaves() {
        let query = format!(
            "SELECT id, {}, xmin FROM {leaf} WHERE id < {STRAY_IDS} AND {}",
            table.indexed, table.lasting_rows
        );
        versions.extend(session.run(&query).await?.numbers::<3>());
    }
    Ok(versions)
}

async fn drop_copies(session: &mut Session) -> Result<()> {
    let copies = "SELECT datname FROM pg_database WHERE datname LIKE 'clone%'";
    for name in session.run(copies).await?.rows.concat() {
        session.run(&format!("DROP DATABASE IF EXISTS {name} WITH (FORCE)")).await?;
    }
    Ok(())
}
