//! Incidents that take longer than a load lasts. A seed draws some, and they happen after the load, to whatever tables, features and
//! leftovers it has. No other fault is under way, so the outcome is certain.

use super::table::STRAY_IDS;
use crate::dice::Dice;
use crate::faults::causes::{Cause, is_for_room};
use crate::inspect::{self, eventually};
use crate::session::{Error, Result, Session, require};
use crate::timeline::now_ms;
use crate::world::{World, sleep_ms};
use admin::status::{Health, Status};
use serde::{Deserialize, Serialize};

/// The service may have to be taken over from a dead node first.
const STALL_NEWS_MS_MAX: u64 = 45_000;
const POLL_INTERVAL_MS: u64 = 500;
const ROOM_BYTES: u64 = 300 << 10;
const FILL_BYTES: usize = 16_000;
const FILL_ATTEMPTS_MAX: u32 = 1000;
const FILL_PAUSE_MS: u64 = 50;
/// For the parts of a large transaction to reach the disks.
const WRITE_AHEAD_MS: u64 = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Drill {
    /// A node dies within a large CREATE TABLE AS.
    AbandonCopy,
    /// Each workload blocks its background service, and health must report it.
    Stall,
    /// Rows are inserted until the disks are full, and then the runbook's remedies must work.
    FillDisks,
    /// A READ COMMITTED transaction is idle while garbage is collected, and then commits.
    IdleTransaction,
    /// The cluster is lost at the very end, and its backup is restored into one of so many nodes.
    RestoreCluster { nodes: usize, crashes: bool },
}

impl Drill {
    pub fn choose(dice: &mut Dice) -> Vec<Self> {
        let odds = [
            (10, Self::AbandonCopy),
            (25, Self::Stall),
            (15, Self::FillDisks),
            (30, Self::IdleTransaction),
            (15, Self::RestoreCluster { nodes: dice.pick(&[1, 1, 3]), crashes: dice.chance(40) }),
        ];
        odds.into_iter()
            .filter(|(percent, _)| dice.chance(*percent))
            .map(|(_, drill)| drill)
            .collect()
    }
}

/// The check for leftovers finds what stays of it.
pub async fn abandon_copy(session: &mut Session) -> Result<()> {
    let (world, nth) = (session.world, session.world.draw() as usize);
    session.use_patiently(nth).await?;
    session.run("SET transaction_memory = '64kB'").await?;
    // The read makes it send its last part.
    let rows = wide_rows(30, 3000);
    session
        .run(&format!("BEGIN; CREATE TABLE abandoned AS {rows}; SELECT count(*) FROM abandoned"))
        .await?;
    sleep_ms(WRITE_AHEAD_MS).await;
    let _fault = Cause::Fault.begin();
    world.machine(nth).kill(world.draw());
    eventually("recovery", async || inspect::replicas_are_complete(world)).await;
    Ok(())
}

/// A query of `count` rows of about so many `bytes`. Their columns are short: under shrunk limits, a long value has hundreds of chunks.
fn wide_rows(count: usize, bytes: usize) -> String {
    let columns = Vec::from_iter((0..bytes / 16).map(|at| format!("u c{at}"))).join(", ");
    format!(
        "SELECT {columns} FROM (SELECT md5(n::text)::uuid u FROM generate_series(1, {count}) n) one"
    )
}

pub async fn fill_disks(session: &mut Session) -> Result<()> {
    session.create(&format!("CREATE TABLE filler AS {}", wide_rows(0, FILL_BYTES))).await?;
    for table in session.tables.clone().iter() {
        session.run(&table.stray(STRAY_IDS)).await?;
    }
    let disks = Vec::from_iter(session.world.machines().iter().map(|machine| machine.disk()));
    disks.iter().for_each(|disk| disk.leave_room(Some(ROOM_BYTES)));
    let outcome = fill_and_free(session).await;
    disks.iter().for_each(|disk| disk.leave_room(None));
    outcome
}

async fn fill_and_free(session: &mut Session) -> Result<()> {
    // A full node collects garbage at once, and may so get room again.
    for attempt in 0.. {
        require!(attempt < FILL_ATTEMPTS_MAX, "rows are not refused, or health does not say so");
        match session.run(&format!("INSERT INTO filler {}", wide_rows(1, FILL_BYTES))).await {
            Ok(_) => {}
            Err(Error::Sql(report)) if is_for_room(&report) => {
                if all_report(session.world, |it| has_cause(it, "disk_full")).await.is_ok() {
                    break;
                }
            }
            Err(error) => return Err(error),
        }
        sleep_ms(FILL_PAUSE_MS).await;
    }
    for table in session.tables.clone().iter() {
        session.run(&table.stray_removal()).await?;
    }
    if session.world.draw().is_multiple_of(2) {
        session.run("TRUNCATE filler").await?;
    }
    session.run("DROP TABLE filler").await?;
    // A slot keeps the dropped rows until its consumer has caught up.
    if !session.run("SELECT FROM pg_replication_slots").await?.rows.is_empty() {
        return Ok(());
    }
    let refusal =
        async |session: &mut Session| match session.run("INSERT INTO visits VALUES (0)").await {
            Err(Error::Sql(report)) if is_for_room(&report) => {
                Ok(Some(format!("after DROP TABLE: {report}")))
            }
            answer => answer.map(|_| None),
        };
    session.wait_out(refusal).await
}

/// Waits until the health of every node reports that `service` is stalled.
pub async fn await_stall(session: &mut Session, service: &str) -> Result<()> {
    session.run("ALTER SYSTEM SET health_stall_max = '3s'").await?;
    let names_it = |health: &Health| {
        has_cause(health, "service_stalled")
            && health.services.iter().any(|it| it.is_stalled && it.service == service)
    };
    let deadline_ms = now_ms() + STALL_NEWS_MS_MAX;
    while let Err(amiss) = all_report(session.world, names_it).await {
        require!(now_ms() < deadline_ms, "{service} is stalled, but {amiss}");
        sleep_ms(POLL_INTERVAL_MS).await;
    }
    session.run("ALTER SYSTEM RESET health_stall_max").await.map(drop)
}

fn has_cause(health: &Health, kind: &str) -> bool {
    health.status != Status::Healthy && health.causes.iter().any(|cause| cause.kind == kind)
}

async fn all_report(world: &World, shows: impl Fn(&Health) -> bool) -> inspect::Finding {
    for machine in world.machines() {
        let health = inspect::health(machine).await?;
        if !shows(&health) {
            return Err(format!("m{} reports {:?}", machine.index, health.causes));
        }
    }
    Ok(())
}
