//! Searches a vector index on an expression of the table's indexed column.

use super::{IS_VECTOR_INDEXED, nth_with, tables_with};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use crate::workloads::table::STRAY_IDS;
use crate::workloads::{CONSISTENCY_LEVELS, Table, Workload};
use core_domain::limits::Limit;
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct VectorIndexed {}

impl Workload for VectorIndexed {
    const NAME: &'static str = "vector_indexed";
    /// A table, and the level of its search.
    type Operation = (usize, ConsistencyLevel);

    fn choose(_: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self {})
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Self::Operation {
        (dice.index(60), dice.pick(&CONSISTENCY_LEVELS))
    }

    fn tune(&self, dice: &mut Dice, cluster: &mut ClusterPlan) {
        cluster.shrunk_limits.extend(dice.chance(30).then_some(Limit::VectorPartitionMembers));
    }

    async fn run(&self, session: &mut Session, (table, level): Self::Operation) -> Result<()> {
        let Some(table) = nth_with(session, IS_VECTOR_INDEXED, table) else { return Ok(()) };
        if table.keeps_snapshots_at(level) {
            session.set_consistency(level).await?;
        }
        compare(session, &table).await
    }

    async fn wind_down(&self, session: &mut Session) -> Result<()> {
        for table in tables_with(session, IS_VECTOR_INDEXED) {
            let explain =
                format!("SET LOCAL enable_seqscan = off; EXPLAIN ANALYZE {}", search(&table));
            let queued = async |session: &mut Session| {
                let plan = session.run(&explain).await?.rows.concat();
                require!(
                    plan.iter().any(|line| line.contains("Order By")),
                    "the index is not used: {plan:?}"
                );
                let waits = |line: &String| line.contains("queued=") && !line.ends_with("queued=0");
                Ok(plan.iter().any(waits).then(|| format!("the queue is not drained: {plan:?}")))
            };
            session.wait_out(queued).await?;
        }
        Ok(())
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        for table in tables_with(session, IS_VECTOR_INDEXED) {
            compare(session, &table).await?;
        }
        Ok(())
    }
}

/// Does nothing unless the table has the feature.
pub async fn compare(session: &mut Session, table: &Table) -> Result<()> {
    if !IS_VECTOR_INDEXED(table) {
        return Ok(());
    }
    let body = async |session: &mut Session| {
        let mut stored = table.read(session, false).await?;
        // The search leaves stray rows out. The scan does so only where their indexed column has no default.
        stored.retain(|[id, _]| *id < STRAY_IDS);
        let mut found = session
            .run(&format!("SET LOCAL enable_seqscan = off; {}", search(table)))
            .await?
            .numbers::<2>();
        found.sort_unstable();
        require!(
            stored == found,
            "{} has the rows {stored:?}, and its vector index {found:?}",
            table.name
        );
        Ok(())
    };
    session.transaction(IsolationLevel::RepeatableRead, body).await.1
}

fn search(table: &Table) -> String {
    let (Table { name, indexed, .. }, vector) = (table, table.vector());
    format!(
        "SELECT id, {indexed} FROM {name} WHERE id + 0 < {STRAY_IDS} ORDER BY {vector} <-> '[0,0]' LIMIT 5000"
    )
}
