//! Reads other workloads' tables twice in one snapshot. In between it holds no lock, so they may change in any way.
//! One of the two reads may use the column cache, which must then equal the rows. The other may run on several nodes.

use super::table::{choose_table, nth_table};
use super::{CONSISTENCY_LEVELS, Workload};
use crate::dice::Dice;
use crate::faults::await_cue;
use crate::schedule::{ClusterPlan, Cue};
use crate::session::{Result, Session, require};
use core_domain::limits::Limit;
use core_domain::probes::CodeProbe;
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};

/// Moments at which a replica's keys, or what it knows of them, change.
const CUES: &[CodeProbe] = &[
    CodeProbe::RangesMerged,
    CodeProbe::MergeMetIntent,
    CodeProbe::MergeMetIntent,
    CodeProbe::SplitProposed,
    CodeProbe::LocksHandedOver,
];

#[derive(Serialize, Deserialize)]
pub struct Snapshots {
    cue_percent: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Operation {
    table: usize,
    consistency: ConsistencyLevel,
    hold_ms: u64,
    /// The second read, if the table has an index by then.
    uses_index: bool,
    /// It begins just after a node has reached this probe, and reads all tables.
    #[serde(default)]
    cue: Option<CodeProbe>,
    /// Which read uses the column cache: 0 or 1.
    #[serde(default)]
    cached_read: Option<usize>,
    /// Which read is distributed, unless that one is cached.
    #[serde(default)]
    distributed_read: Option<usize>,
}

impl Workload for Snapshots {
    const NAME: &'static str = "snapshots";
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self { cue_percent: dice.pick(&[0, 50, 80]) })
    }

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Operation {
        Operation {
            table: choose_table(dice, at_ms),
            consistency: dice.pick(&CONSISTENCY_LEVELS),
            hold_ms: dice.scaled(100..=2000),
            uses_index: dice.chance(50),
            cue: dice.chance(self.cue_percent).then(|| dice.pick(CUES)),
            cached_read: dice.chance(60).then(|| dice.index(2)),
            distributed_read: dice.chance(60).then(|| dice.index(2)),
        }
    }

    fn tune(&self, dice: &mut Dice, cluster: &mut ClusterPlan) {
        if dice.chance(50) {
            cluster.shrunk_limits.push(Limit::SegmentRows);
        }
        // Then the other workloads check the cache too.
        if dice.chance(50) {
            cluster.settings.insert("column_cache".to_owned(), "on".to_owned());
        }
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let mut tables = match operation.cue {
            Some(_) => session.tables.to_vec(),
            None => Vec::from_iter(nth_table(session, operation.table)),
        };
        tables.retain(|table| table.keeps_snapshots_at(operation.consistency));
        session.set_consistency(operation.consistency).await?;
        let body = async |session: &mut Session| {
            session.run("SAVEPOINT s").await?;
            if let Some(probe) = operation.cue {
                await_cue(session.world, Cue::Probe(probe)).await;
            }
            let mut firsts = Vec::new();
            for table in &tables {
                firsts.push(match operation.cached_read {
                    Some(0) => table.read_cached(session).await?,
                    _ if operation.distributed_read == Some(0) => {
                        table.read_distributed(session).await?
                    }
                    _ => table.read(session, false).await?,
                });
            }
            session.run("ROLLBACK TO s").await?;
            session.hold(operation.hold_ms).await;
            for (table, first) in tables.iter().zip(firsts) {
                let second = match operation.cached_read {
                    Some(1) => table.read_cached(session).await?,
                    _ if operation.distributed_read == Some(1) => {
                        table.read_aligned(session).await?
                    }
                    _ => table.read(session, operation.uses_index).await?,
                };
                let name = table.name;
                require!(first == second, "one snapshot of {name} has {first:?} and {second:?}");
            }
            Ok(())
        };
        session.transaction(IsolationLevel::RepeatableRead, body).await.1
    }
}
