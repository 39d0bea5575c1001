//! Adds expired [stray rows](crate::workloads::table::STRAY_IDS) to a table, and waits until they are gone.

use super::{IS_EXPIRING, nth_with, tables_with};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session};
use crate::workloads::drills::await_stall;
use crate::workloads::table::EXPIRED_IDS;
use crate::workloads::{Table, Workload};
use serde::{Deserialize, Serialize};

const HURRY: &str = "ALTER SYSTEM SET ttl_interval = '2s'";

#[derive(Serialize, Deserialize)]
pub struct Expiring {}

impl Workload for Expiring {
    const NAME: &'static str = "expiring";
    /// A table, and a number that no other operation has.
    type Operation = (usize, i64);

    fn choose(_: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self {})
    }

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Self::Operation {
        (dice.index(60), 2 + at_ms.cast_signed())
    }

    fn setup(&self) -> Vec<String> {
        vec![HURRY.to_owned()]
    }

    async fn run(&self, session: &mut Session, (table, number): Self::Operation) -> Result<()> {
        match nth_with(session, |table| IS_EXPIRING(table) && table.ignores_strays, table) {
            Some(table) => session.run(&table.stray(EXPIRED_IDS + number)).await.map(drop),
            None => Ok(()),
        }
    }

    /// A foreign key keeps an expired row, so that every job fails.
    async fn stall(&self, session: &mut Session) -> Result<()> {
        let Some(table) = nth_with(session, IS_EXPIRING, 0) else { return Ok(()) };
        let id = EXPIRED_IDS + 1;
        session.create(&table.referrer("pins")).await?;
        session.run(&format!("{}; INSERT INTO pins VALUES ({id})", table.stray(id))).await?;
        await_stall(session, "expiry").await?;
        session.run("DROP TABLE pins").await.map(drop)
    }

    async fn wind_down(&self, session: &mut Session) -> Result<()> {
        let tables = tables_with(session, IS_EXPIRING);
        expire_strays(session, &tables).await
    }
}

pub(super) async fn expire_strays(session: &mut Session, tables: &[Table]) -> Result<()> {
    for table in tables {
        session.run(HURRY).await?;
        session.run(&table.stray(EXPIRED_IDS)).await?;
    }
    for Table { name, .. } in tables {
        let expired = format!("SELECT id FROM {name} WHERE id >= {EXPIRED_IDS}");
        let left = async |session: &mut Session| {
            let ids = session.run(&expired).await?.rows.concat();
            Ok(ids.first().map(|id| format!("{name} keeps the expired row {id}")))
        };
        session.wait_out(left).await?;
    }
    Ok(())
}
