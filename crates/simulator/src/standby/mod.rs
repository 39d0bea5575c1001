//! A second cluster that follows the run's own, whatever workloads that has.
//!
//! ```text
//! it forms ─▶ it follows during the load, under mishaps ─▶ it must catch up ─▶ perhaps a switch or a promotion ─▶ it retires
//!
//! plan.rs       what a seed decides
//! snapshots.rs  each of its snapshots is one of the primary
//! endings.rs    the switch and the promotion
//! ```
//!
//! A simulated primary keeps versions for a standby for only twenty seconds, so faults may lose it. It then retires early.

mod endings;
mod plan;
mod snapshots;

pub use plan::StandbyPlan;

use crate::faults::accidents;
use crate::faults::causes::Cause;
use crate::inspect::{Finding, eventually};
use crate::session::{self, Session, require};
use crate::timeline::{self, now_ms};
use crate::workloads::Table;
use crate::world::{Side, World, sleep_ms};
use core_domain::Timestamp;
use core_domain::record::FORMAT;
use futures::future::join_all;
use plan::{Ending, Mishap};
use std::cell::Cell;
use std::rc::Rc;
use tokio::task::{JoinHandle, spawn_local};

const KIND: &str = "the standby";
/// DataFusion starts threads. Dropped spans are erased within the run. A promoted standby deletes no expired rows.
const SETTINGS: [&str; 3] = ["executor = 'row'", "gc_retention = '5s'", "ttl_interval = 0"];
/// Of so many reads, one also goes through SQL.
const SQL_READ_EVERY: usize = 4;

pub struct Standby {
    world: &'static World,
    plan: StandbyPlan,
    tables: Rc<[Table]>,
    /// The reader and the mishaps.
    during_load: Cell<Option<JoinHandle<()>>>,
    has_retired: Cell<bool>,
}

impl Standby {
    /// Its nodes start in the next millisecond.
    pub fn found(world: &'static World, plan: StandbyPlan, tables: Rc<[Table]>) -> Rc<Self> {
        for _ in 0..plan.nodes {
            world.assign_to_standby(world.add_machine(FORMAT));
        }
        let (during_load, has_retired) = (Cell::new(None), Cell::new(false));
        Rc::new(Self { world, plan, tables, during_load, has_retired })
    }

    /// Call it right before the load.
    pub async fn begin(self: Rc<Self>) {
        for setting in SETTINGS {
            self.insist(Side::Standby, &format!("ALTER SYSTEM SET {setting}")).await;
        }
        if self.plan.follows_at_ms == 0 {
            self.insist(Side::Standby, &Side::Primary.follow_sql()).await;
            self.catch_up().await;
        }
        let own = self.clone();
        self.during_load.set(Some(spawn_local(async move {
            let mishaps = join_all(own.plan.mishaps.iter().map(|mishap| own.suffer(*mishap)));
            tokio::join!(own.follow_and_read(), mishaps);
        })));
    }

    /// Call it when the workloads have wound down. Returns false if the standby is lost.
    pub async fn verify(&self) -> bool {
        if let Some(tasks) = self.during_load.take() {
            tasks.await.expect("a panic ends the run");
        }
        let has_caught_up = self.catch_up().await;
        if !has_caught_up || self.plan.ending.is_none() {
            self.retire().await;
        }
        has_caught_up
    }

    /// Call it when the primary has settled. Returns the name of the drill, if there was one.
    pub async fn end(&self) -> Option<String> {
        let ending = self.plan.ending.filter(|_| !self.has_retired.get())?;
        let has_caught_up = self.catch_up().await;
        if has_caught_up {
            tracing::info!("DRILL {ending:?}");
            match ending {
                Ending::SwitchThereAndBack => self.switch_there_and_back().await,
                Ending::Promotion => self.promote().await,
            }
        }
        self.retire().await;
        has_caught_up.then(|| format!("drill {ending:?}"))
    }

    async fn suffer(&self, Mishap { at_ms, lasts_ms, machine }: Mishap) {
        sleep_ms(at_ms).await;
        if let Some(nth) = machine {
            let _down = accidents::kill(self.world, Side::Standby.machine(self.world, nth));
            sleep_ms(lasts_ms).await;
        } else {
            tracing::info!("the standby's link breaks for {lasts_ms} ms");
            self.world.sql_links.break_for(lasts_ms);
        }
    }

    async fn follow_and_read(&self) {
        let ends_ms = now_ms() + self.plan.reads_until_ms;
        if self.plan.follows_at_ms > 0 {
            sleep_ms(self.plan.follows_at_ms).await;
            self.insist(Side::Standby, &Side::Primary.follow_sql()).await;
        }
        let mut round = 0;
        while now_ms() < ends_ms {
            if let Err(amiss) = snapshots::check(Side::Standby.machine(self.world, round)).await {
                tracing::debug!("no snapshot of the standby: {amiss}");
            }
            round += 1;
            // It has no table before its first copy is complete.
            if round.is_multiple_of(SQL_READ_EVERY)
                && let Err(error) = self.read_index(round / SQL_READ_EVERY).await
                && !error.is_transient()
                && !error.is_one_of(&["42P01"])
            {
                timeline::fail("a read on the standby", error);
            }
            sleep_ms(self.plan.read_gap_ms).await;
        }
    }

    async fn read_index(&self, nth: usize) -> session::Result<()> {
        let Some(table) = self.tables.get(nth % self.tables.len().max(1)) else { return Ok(()) };
        table.verify_index(&mut self.session(Side::Standby, nth).await?).await
    }

    /// Waits until it has applied all commits so far, and its tables equal the primary's. Returns false if it is lost.
    async fn catch_up(&self) -> bool {
        let now = self.insist(Side::Primary, "SELECT txid_current()").await.concat().concat();
        let now = Timestamp(now.parse().expect("a transaction id"));
        eventually(KIND, async || self.has_reached(now).await).await
    }

    async fn has_reached(&self, wanted: Timestamp) -> Finding<bool> {
        let query = "SELECT status, error FROM shanghai.standby_status()";
        let status = self.ask(Side::Standby, 0, query).await?.concat().join(": ");
        if status.starts_with("lost") {
            if !self.may_be_lost() || status.contains("ahead") || status.contains("recovered") {
                timeline::fail(KIND, &status);
            }
            return Ok(false);
        }
        let position = snapshots::check(Side::Standby.machine(self.world, 0)).await?;
        if position.is_none_or(|position| position < wanted) {
            return Err(format!("it is at {position:?}, before {wanted}: {status}"));
        }
        self.compare_tables().await.map(|()| true)
    }

    /// Whether anything may have stopped or slowed it for long, or has ended its hold.
    fn may_be_lost(&self) -> bool {
        let causes = [Cause::Fault, Cause::FailPoint, Cause::FullDisk];
        causes.iter().any(|cause| cause.was_present_since(0))
            || !self.plan.mishaps.is_empty()
            || !self.world.plan.shrunk_limits.is_empty()
    }

    async fn compare_tables(&self) -> Finding {
        self.require_equal_tables().await.map_err(|error| error.to_string())
    }

    async fn require_equal_tables(&self) -> session::Result<()> {
        let primary = &mut self.session(Side::Primary, 0).await?;
        let standby = &mut self.session(Side::Standby, 0).await?;
        let list = "SELECT indexname FROM pg_indexes WHERE schemaname = 'public' ORDER BY 1";
        let (theirs, own) = (primary.run(list).await?.rows, standby.run(list).await?.rows);
        require!(theirs == own, "it has the indexes {own:?}, and the primary {theirs:?}");
        for table in self.tables.iter() {
            let (theirs, own) = (table.dump(primary).await?, table.dump(standby).await?);
            let row = theirs.symmetric_difference(&own).next();
            require!(row.is_none(), "only one cluster has {row:?} in {}", table.name);
            table.verify_index(standby).await?;
        }
        Ok(())
    }

    /// The primary's garbage collection would wait for it.
    async fn retire(&self) {
        self.has_retired.set(true);
        for machine in self.world.standby_machines() {
            machine.kill(self.world.draw());
            machine.is_retired.set(true);
        }
        let forget = "SELECT shanghai.standby_forget(peer) FROM shanghai.standby_status() WHERE status = 'serving'";
        self.insist(Side::Primary, forget).await;
    }

    /// Repeats a statement on any machine of `side`, until it succeeds.
    async fn insist(&self, side: Side, sql: &str) -> Vec<Vec<String>> {
        eventually(KIND, async || self.ask(side, self.world.draw() as usize, sql).await).await
    }

    async fn ask(&self, side: Side, nth: usize, sql: &str) -> Finding<Vec<Vec<String>>> {
        let answer = match self.session(side, nth).await {
            Ok(mut session) => session.run(sql).await,
            Err(error) => Err(error),
        };
        answer.map(|answer| answer.rows).map_err(|error| format!("{sql}: {error}"))
    }

    /// A new one, without the seed's short timeouts.
    async fn session(&self, side: Side, nth: usize) -> session::Result<Session> {
        let mut session = Session::new(self.world, 0, self.tables.clone(), false);
        session.use_host(side.machine(self.world, nth)).await?;
        session.run("SET statement_timeout = '30s'; SET lock_timeout = 0").await?;
        Ok(session)
    }
}
