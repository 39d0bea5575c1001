//! Reads the tables that edge nodes copy, at those nodes. The rule model checks each row that a copy gives. This checker adds that
//! no read needs the link, that indexes equal their tables, and that each copy comes to equal the centre's table.

use super::{IS_LARGE, large, vector_indexed};
use crate::dice::Dice;
use crate::edges::{on_copy, sync_whole_copy};
use crate::faults::causes::Cause;
use crate::faults::edges::cut_off;
use crate::inspect::eventually;
use crate::schedule::ClusterPlan;
use crate::session::{DATABASE, Result, Session, require};
use crate::workloads::table::choose_table;
use crate::workloads::{Table, Workload};
use crate::world::{Machine, sleep_ms};
use core_domain::limits::Limit;
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};
use std::cell::Cell;

/// Eventual reads fail until a node with a new database has rebuilt the overlay of its provisional writes.
const OVERLAY_REBUILD_MS: u64 = 3000;

#[derive(Serialize, Deserialize)]
pub struct Copied {
    /// At the end a table file of the first edge node is damaged, at this position.
    #[serde(default)]
    damage: Cell<Option<usize>>,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    /// Through each kind of index that the table has.
    Check { table: usize },
    /// Twice in one snapshot.
    Keep { table: usize, hold_ms: u64 },
}

impl Workload for Copied {
    const NAME: &'static str = "copied";
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self { damage: Cell::new(dice.chance(20).then(|| dice.index(1 << 20))) })
    }

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Operation {
        let table = choose_table(dice, at_ms);
        match dice.within(1..=20) {
            // An edge node collects its garbage every five seconds.
            1 => Operation::Keep { table, hold_ms: dice.within(4000..=7000) },
            2..=6 => Operation::Keep { table, hold_ms: dice.scaled(100..=1500) },
            _ => Operation::Check { table },
        }
    }

    fn tune(&self, dice: &mut Dice, cluster: &mut ClusterPlan) {
        for limit in [Limit::EdgePageBytes, Limit::EdgeTallyRows] {
            cluster.shrunk_limits.extend(dice.chance(30).then_some(limit));
        }
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let (Operation::Check { table } | Operation::Keep { table, .. }) = operation;
        let Some(table) = copied_tables(session).into_iter().cycle().nth(table) else {
            return Ok(());
        };
        let is_steady = table.keeps_snapshots_at(ConsistencyLevel::Eventual);
        let read = async |session: &mut Session| match operation {
            Operation::Check { .. } if is_steady => check(session, &table).await,
            Operation::Check { .. } => table.read(session, true).await.map(drop),
            Operation::Keep { hold_ms, .. } => read_twice(session, &table, hold_ms).await,
        };
        on_copy(session, read).await
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let world = session.world;
        if let Some((machine, position)) = world.edge(0).zip(self.damage.get()) {
            // First: the new copy would hide what catching up has done wrong.
            verify_copy(session, 0, machine).await?;
            self.damage.set(None);
            damage_file(machine, position).await;
        }
        for (nth, machine) in world.edges().into_iter().enumerate() {
            verify_copy(session, nth, machine).await?;
        }
        Ok(())
    }
}

fn copied_tables(session: &Session) -> Vec<Table> {
    let plan = &session.world.plan.edges;
    session.tables.iter().filter(|table| plan.copies(table.name)).cloned().collect()
}

async fn check(session: &mut Session, table: &Table) -> Result<()> {
    table.verify_index(session).await?;
    vector_indexed::compare(session, table).await?;
    if IS_LARGE(table) { large::check(session, table).await } else { Ok(()) }
}

async fn read_twice(session: &mut Session, table: &Table, hold_ms: u64) -> Result<()> {
    let body = async |session: &mut Session| {
        let first = table.read(session, false).await?;
        sleep_ms(hold_ms).await;
        let second = table.read(session, true).await?;
        require!(
            first == second || !table.keeps_snapshots_at(ConsistencyLevel::Eventual),
            "one cut of {} has {first:?} and {second:?}",
            table.name
        );
        Ok(())
    };
    session.transaction(IsolationLevel::RepeatableRead, body).await.1
}

/// The `nth` edge node takes a strong write, and comes to have the centre's rows. It then gives them without its link.
async fn verify_copy(centre: &mut Session, nth: usize, machine: &Machine) -> Result<()> {
    let (tables, mut edge) = (copied_tables(centre), centre.in_database(DATABASE));
    edge.use_edge(nth).await?;
    edge.run("SET statement_timeout = '30s'; SET lock_timeout = 0").await?;
    edge.run("INSERT INTO visits VALUES (0)").await?;
    eventually("a whole copy", async || sync_whole_copy(machine).await).await;
    for table in &tables {
        let difference = async |centre: &mut Session| {
            let ours = table.dump(centre).await?;
            let theirs = on_copy(&mut edge, async |edge| table.dump(edge).await).await?;
            let Some(row) = ours.symmetric_difference(&theirs).next() else { return Ok(None) };
            let side = if ours.contains(row) { "centre" } else { "edge node" };
            Ok(Some(format!("only the {side} has {row:?} in {}", table.name)))
        };
        centre.wait_out(difference).await?;
    }
    let _away = (cut_off(centre.world, machine), Cause::EdgeFault.begin());
    for table in &tables {
        on_copy(&mut edge, async |edge| check(edge, table).await).await?;
    }
    Ok(())
}

/// Returns when the node has replaced its database, and has all its tables again. Its backlog must be empty.
async fn damage_file(machine: &Machine, position: usize) {
    tracing::info!("DRILL a file of m{} is damaged", machine.index);
    let (_fault, disk) = (Cause::EdgeFault.begin(), machine.disk());
    disk.damage_file(position);
    disk.compact();
    eventually("a damaged copy", async || match disk.has_damaged_file() {
        true => Err(format!("m{} has a damaged file", machine.index)),
        false => sync_whole_copy(machine).await,
    })
    .await;
    sleep_ms(OVERLAY_REBUILD_MS).await;
}
