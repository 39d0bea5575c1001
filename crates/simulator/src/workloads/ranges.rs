//! Splits, merges, leader transfers and changes of placement rules, on the other workloads' tables.

use super::table::{PARTITIONS, choose_table, nth_table};
use super::{FailPoints, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use crate::world::sleep_ms;
use core_domain::fail_points::FailPoint;
use core_domain::placement::REPLICAS_DEFAULT;
use serde::{Deserialize, Serialize};

const NONVOTERS: &str = "nonvoter_localities";
/// A rule takes about so long to split its table off and to add non-voters.
const NONVOTERS_PLACED_MS: u64 = 3000;

#[derive(Serialize, Deserialize)]
pub struct Ranges {
    zones: usize,
    /// Some nodes have no voter of a range.
    #[serde(default)]
    has_spare_nodes: bool,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Split {
        table: usize,
        per_mille: i64,
    },
    /// The ranges then merge, if the seed's `range_merge_delay` is short.
    Unsplit {
        table: usize,
        part: i64,
    },
    TransferLeader {
        range: usize,
        voter: usize,
    },
    /// For `lasts_ms`.
    Rule {
        table: usize,
        part: i64,
        rule: String,
        lasts_ms: u64,
    },
    CompareReplicas,
}

impl Workload for Ranges {
    const NAME: &'static str = "ranges";
    /// A range or a replica that is gone, or a transfer to a replica that is behind.
    const EXPECTED: &'static [&'static str] = &["22023", "42704", "55000"];
    const FAIL_POINTS: FailPoints = &[
        (FailPoint::ProposalDelayed, None),
        (FailPoint::WindowKept, None),
        (FailPoint::RequestDelayed, Some("resolve intents")),
    ];
    type Operation = Operation;

    fn choose(_: &mut Dice, cluster: &ClusterPlan) -> Option<Self> {
        Some(Self { zones: cluster.zones, has_spare_nodes: cluster.nodes > REPLICAS_DEFAULT })
    }

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Operation {
        let (table, part) = (choose_table(dice, at_ms), dice.key(PARTITIONS));
        match dice.within(1..=20) {
            1..=7 => Operation::Split { table, per_mille: dice.key(1000) },
            8..=12 => Operation::Unsplit { table, part },
            13..=17 => {
                let range = if dice.chance(40) { 0 } else { dice.index(60) };
                Operation::TransferLeader { range, voter: dice.index(60) }
            }
            19 if self.has_spare_nodes => {
                let rule = format!("{NONVOTERS} = 'zone=z{}'", dice.index(self.zones));
                let lasts_ms = NONVOTERS_PLACED_MS + dice.scaled(100..=3000);
                Operation::Rule { table, part, rule, lasts_ms }
            }
            18 | 19 => {
                let rule = dice.pick(&[
                    format!("leader_localities = 'zone=z{}'", part as usize % self.zones),
                    format!("replica_localities = 'zone=z{}'", part as usize % self.zones),
                    "replication_factor = 5".to_owned(),
                ]);
                Operation::Rule { table, part, rule, lasts_ms: dice.scaled(100..=3000) }
            }
            _ => Operation::CompareReplicas,
        }
    }

    fn tune(&self, dice: &mut Dice, cluster: &mut ClusterPlan) {
        if dice.chance(75) {
            cluster.settings.insert("range_merge_delay".to_owned(), "1s".to_owned());
        }
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Split { table, per_mille } => {
                let Some(table) = nth_table(session, table) else { return Ok(()) };
                let (leaf, id) =
                    (table.leaf(per_mille * PARTITIONS / 1000), table.id_bound * per_mille / 1000);
                session.run(&format!("ALTER TABLE {leaf} SPLIT AT VALUES ({id})")).await?;
            }
            Operation::Unsplit { table, part } => {
                let Some(table) = nth_table(session, table) else { return Ok(()) };
                session.run(&format!("ALTER TABLE {} UNSPLIT ALL", table.leaf(part))).await?;
            }
            Operation::TransferLeader { range, voter } => {
                let query = format!(
                    "SELECT range_id, voters[1 + {voter} % cardinality(voters)] FROM shanghai.ranges WHERE cardinality(voters) > 1 ORDER BY 1"
                );
                let ranges = session.run(&query).await?.numbers();
                if let Some([range, node]) = ranges.get(range % ranges.len().max(1)) {
                    session.run(&format!("ALTER RANGE {range} TRANSFER LEADER TO {node}")).await?;
                }
            }
            Operation::Rule { table, part, rule, lasts_ms } => {
                let Some(table) = nth_table(session, table) else { return Ok(()) };
                // It would take the table away from the edge nodes.
                if rule.starts_with(NONVOTERS) && session.world.plan.edges.copies(table.name) {
                    return Ok(());
                }
                // The partitions inherit it.
                let leaf = if part == 0 { table.name.to_owned() } else { table.leaf(part) };
                let set = session.run(&format!("ALTER TABLE {leaf} SET ({rule})")).await;
                sleep_ms(lasts_ms).await;
                // A cluster with a rule that it cannot meet is not healthy.
                session.insist(&reset(&leaf, &rule)).await?;
                set?;
            }
            Operation::CompareReplicas => {
                let query = "SELECT * FROM shanghai.check_ranges() WHERE status IN ('inconsistent', 'rebuilding')";
                let differing = session.run(query).await?.rows;
                require!(differing.is_empty(), "replicas differ: {differing:?}");
            }
        }
        Ok(())
    }
}

fn reset(table: &str, rule: &str) -> String {
    if rule.starts_with(NONVOTERS) {
        return format!("ALTER TABLE {table} RESET ({NONVOTERS})");
    }
    format!("ALTER TABLE {table} RESET (replication_factor, leader_localities, replica_localities)")
}
