//! Another database subscribes during the load, so that its first copy meets writes and schema changes. Its tables have the same
//! keys, partitions, vector indexes and expiry.

use super::published::{create_slot, publication};
use super::{IS_SUBSCRIBED, nth_with, tables_with, vector_indexed};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{DATABASE, Result, Session};
use crate::workloads::Workload;
use crate::workloads::drills::await_stall;
use crate::workloads::table::STRAY_IDS;
use serde::{Deserialize, Serialize};
use std::cell::Cell;

/// Of the database, the publication, the slot and the subscription.
const NAME: &str = "follower";

#[derive(Default, Serialize, Deserialize)]
pub struct Subscribed {
    #[serde(skip)]
    is_subscribed: Cell<bool>,
    #[serde(skip)]
    has_converged: Cell<bool>,
}

impl Workload for Subscribed {
    const NAME: &'static str = "subscribed";
    /// The slot is in use; the publisher is away.
    const EXPECTED: &'static [&'static str] = &["55006", "08006"];
    const GAP_MS_MAX: u64 = 4000;
    /// A machine and a table of the subscriber, whose indexes are checked.
    type Operation = (usize, usize);

    fn choose(_: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self::default())
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Self::Operation {
        (dice.index(60), dice.index(60))
    }

    async fn start(&self, session: &mut Session) -> Result<()> {
        let tables = tables_with(session, IS_SUBSCRIBED);
        session.create(&format!("CREATE DATABASE {NAME}")).await?;
        session.create(&publication(NAME, &tables)).await?;
        create_slot(session, NAME).await?;
        let mut follower = session.in_database(NAME);
        follower.use_patiently(0).await?;
        for table in tables {
            // With the columns that other workloads add.
            follower
                .create(&table.definition("spare bigint, extra int, stamp float8, v text"))
                .await?;
        }
        Ok(())
    }

    async fn run(&self, session: &mut Session, (machine, table): Self::Operation) -> Result<()> {
        let mut follower = self.follower(session, machine).await?;
        let Some(table) = nth_with(session, IS_SUBSCRIBED, table) else { return Ok(()) };
        table.verify_index(&mut follower).await?;
        vector_indexed::compare(&mut follower, &table).await
    }

    /// A prepared transaction of the subscriber locks a row that the publisher deletes.
    async fn stall(&self, session: &mut Session) -> Result<()> {
        let Some(table) = nth_with(session, IS_SUBSCRIBED, 0) else { return Ok(()) };
        let mut follower = self.follower(session, 0).await?;
        follower.roll_back_prepared().await?;
        converge(session, &mut follower).await?;
        follower.leave_prepared(&table.stray_removal()).await?;
        session.run(&table.stray_removal()).await?;
        await_stall(session, "subscriptions").await?;
        follower.roll_back_prepared().await
    }

    async fn wind_down(&self, session: &mut Session) -> Result<()> {
        let mut follower = self.follower(session, 0).await?;
        if !self.has_converged.get() {
            converge(session, &mut follower).await?;
            self.has_converged.set(true);
        }
        for table in tables_with(session, IS_SUBSCRIBED) {
            session.run(&table.stray_removal()).await?;
        }
        follower.run(&format!("DROP SUBSCRIPTION IF EXISTS {NAME}")).await.map(drop)
    }
}

impl Subscribed {
    /// A session in the subscriber's database. The first one subscribes.
    async fn follower(&self, session: &Session, machine: usize) -> Result<Session> {
        let mut follower = session.in_database(NAME);
        follower.use_patiently(machine).await?;
        if !self.is_subscribed.get() {
            let subscribe = format!(
                "CREATE SUBSCRIPTION {NAME} CONNECTION 'dbname={DATABASE}' PUBLICATION {NAME} WITH (create_slot = false)"
            );
            follower.create(&subscribe).await?;
            self.is_subscribed.set(true);
        }
        Ok(follower)
    }
}

/// Adds a stray row to each table first, so that a stopped subscription cannot have equal rows.
async fn converge(session: &mut Session, follower: &mut Session) -> Result<()> {
    let tables = tables_with(session, IS_SUBSCRIBED);
    for table in &tables {
        session.run(&table.stray(STRAY_IDS)).await?;
    }
    for table in &tables {
        let difference = async |session: &mut Session| {
            let (ours, theirs) = (table.dump(session).await?, table.dump(follower).await?);
            let Some(row) = ours.symmetric_difference(&theirs).next() else { return Ok(None) };
            let state = follower.run("TABLE shanghai.subscriptions").await?.rows;
            let side = if ours.contains(row) { "publisher" } else { "subscriber" };
            Ok(Some(format!("only the {side} has {row:?} in {}: {state:?}", table.name)))
        };
        session.wait_out(difference).await?;
    }
    Ok(())
}
