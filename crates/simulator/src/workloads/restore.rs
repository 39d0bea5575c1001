//! The steps of RESTORE CLUSTER into a new cluster. Each may be repeated after a transient error.

use super::features::published::{create_slot, drop_slot, peek, publication};
use super::features::vector_indexed;
use super::table::{Dump, STRAY_IDS};
use crate::faults::causes::Cause;
use crate::session::{Result, Session, require};
use crate::world::{World, sleep_ms};
use core_domain::record::FORMAT;
use pgstream::pgoutput::Message;

const LOCATION: &str = "s3://bucket/whole";
/// Of a publication in the backup, and of a slot that is older than the restore.
const FEED: &str = "restored";
const CRASH_DELAY_MS_MAX: u64 = 600;

/// Returns the rows of each table.
pub async fn back_up(session: &mut Session) -> Result<Vec<Dump>> {
    session.create(&publication(FEED, &session.tables)).await?;
    // The new cluster may lack that zone.
    session.run("ALTER SYSTEM RESET leader_localities").await?;
    session.run(&format!("BACKUP INTO '{LOCATION}' FULL")).await?;
    let mut dumps = Vec::new();
    for table in session.tables.clone().iter() {
        dumps.push(table.dump(session).await?);
    }
    Ok(dumps)
}

pub fn replace_cluster(world: &World, nodes: usize) {
    for machine in world.machines() {
        machine.kill(world.draw());
        machine.is_retired.set(true);
    }
    crate::rules::found_cluster(&Vec::from_iter(
        (0..nodes).map(|_| world.add_machine(FORMAT).index),
    ));
}

/// Starts the job, which must survive a crash of its node.
pub async fn start(session: &mut Session, crashes: bool) -> Result<()> {
    let world = session.world;
    create_slot(session, FEED).await?;
    session.run(&format!("RESTORE CLUSTER FROM '{LOCATION}' DETACHED")).await?;
    if crashes {
        sleep_ms(world.draw() % CRASH_DELAY_MS_MAX).await;
        let _fault = Cause::Fault.begin();
        world.machine(0).kill(world.draw());
    }
    Ok(())
}

pub async fn verify_tables(session: &mut Session, dumps: &[Dump]) -> Result<()> {
    let errors = session.run("SELECT error FROM shanghai.jobs WHERE error IS NOT NULL").await?.rows;
    require!(errors.is_empty(), "a job has failed: {errors:?}");
    for (table, dump) in session.tables.clone().iter().zip(dumps) {
        let restored = table.dump(session).await?;
        require!(restored == *dump, "{} had the rows {dump:?}, and now {restored:?}", table.name);
        table.verify_index(session).await?;
        vector_indexed::compare(session, table).await?;
    }
    Ok(())
}

/// The older slot gives new changes, or says that it is lost.
pub async fn verify_slot(session: &mut Session) -> Result<()> {
    let Some(table) = session.tables.first().cloned() else {
        return drop_slot(session, FEED).await;
    };
    session.run(&format!("{}; {}", table.stray(STRAY_IDS), table.stray_removal())).await?;
    let usable = "SELECT FROM pg_replication_slots WHERE wal_status <> 'lost'";
    if !session.run(usable).await?.rows.is_empty() {
        let messages = peek(session, FEED, FEED, 0).await?;
        let has_row = messages.iter().any(|(_, message)| matches!(message, Message::Insert { .. }));
        require!(has_row, "a slot from before the restore is not lost, and misses a new row");
    }
    drop_slot(session, FEED).await
}
