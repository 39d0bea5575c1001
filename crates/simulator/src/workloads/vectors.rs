//! Clients move points, while background transactions drain the queue of their index, and split and merge its partitions.

use super::table::{Layout, Shape};
use super::{CONSISTENCY_LEVELS, Holds, ISOLATION_LEVELS, Table, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use crate::world::sleep_ms;
use core_domain::limits::Limit;
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};

const IDS: i64 = 40;
const PATIENCE_SECONDS: u32 = 60;
/// A row whose `x` is divisible by 10 is not indexed, and one with a remainder of 1 has no vector.
const INDEX: &str = "points USING hnsw (v vector_l2_ops) WHERE x % 10 <> 0";
const VECTOR: &str = "CASE WHEN x % 10 <> 1 THEN ARRAY[x, 0]::int[]::vector END";
const ROWS: &str = "SELECT id, x FROM points WHERE x % 10 <> 0";

#[derive(Serialize, Deserialize)]
pub struct Vectors {
    layout: Layout,
    holds: Holds,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    /// Gives some rows positions from `x` on, or deletes them.
    Write {
        ids: [i64; 2],
        x: Option<i64>,
        isolation: IsolationLevel,
        hold_ms: u64,
    },
    Search {
        x: i64,
        consistency: ConsistencyLevel,
        hold_ms: u64,
    },
    /// Builds a second index concurrently, which compares it with the table.
    Build,
}

impl Workload for Vectors {
    const NAME: &'static str = "vectors";
    /// Another client is building or dropping the second index.
    const EXPECTED: &'static [&'static str] = &["42P07", "42704", "55000", "55006"];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self { layout: Layout::choose(dice).untagged(), holds: Holds::choose(dice) })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let (id, x, hold_ms) = (dice.key(IDS), dice.key(1000), self.holds.ms(dice));
        match dice.within(1..=50) {
            1 if self.layout.shape != Shape::Partitioned => Operation::Build,
            ..=15 => Operation::Search { x, consistency: dice.pick(&CONSISTENCY_LEVELS), hold_ms },
            _ => Operation::Write {
                ids: [id, id + dice.key(6)],
                x: dice.chance(60).then_some(x),
                isolation: dice.pick(&ISOLATION_LEVELS),
                hold_ms,
            },
        }
    }

    fn tune(&self, _: &mut Dice, cluster: &mut ClusterPlan) {
        cluster.shrunk_limits.push(Limit::VectorPartitionMembers);
    }

    fn tables(&self) -> Vec<Table> {
        let rows = format!("SELECT n, n * 23 FROM generate_series(0, {IDS}) n");
        vec![Table::new("points", "x bigint", IDS, self.layout).with_rows(rows).ignoring_strays()]
    }

    fn setup(&self) -> Vec<String> {
        vec![
            "CREATE EXTENSION IF NOT EXISTS vector".to_owned(),
            "ALTER TABLE points ADD IF NOT EXISTS v vector(2)".to_owned(),
            format!("UPDATE points SET v = {VECTOR}"),
            format!("CREATE INDEX IF NOT EXISTS points_near ON {INDEX}"),
        ]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Write { ids, x, isolation, hold_ms } => {
                let body = async |session: &mut Session| {
                    write(session, ids, x).await?;
                    session.hold(hold_ms).await;
                    if isolation == IsolationLevel::RepeatableRead {
                        compare(session, 500, 0).await
                    } else {
                        Ok(())
                    }
                };
                session.transaction(isolation, body).await.1
            }
            Operation::Search { x, consistency, hold_ms } => {
                session.set_consistency(consistency).await?;
                session
                    .transaction(IsolationLevel::RepeatableRead, async |session| {
                        compare(session, x, hold_ms).await
                    })
                    .await
                    .1
            }
            Operation::Build => {
                session
                    .run(&format!(
                        "CREATE INDEX CONCURRENTLY IF NOT EXISTS points_second ON {INDEX}"
                    ))
                    .await?;
                session.run("DROP INDEX CONCURRENTLY IF EXISTS points_second").await.map(drop)
            }
        }
    }

    async fn wind_down(&self, session: &mut Session) -> Result<()> {
        session.run("SET enable_seqscan = off").await?;
        for seconds in 0.. {
            let plan = session
                .run(&format!("EXPLAIN ANALYZE {ROWS} ORDER BY v <-> '[0,0]' LIMIT 3"))
                .await?
                .rows
                .concat();
            let mut queues = plan.iter().filter(|line| line.contains("queued="));
            if queues.all(|line| line.ends_with("queued=0")) {
                require!(
                    plan.iter().any(|line| line.contains("Order By")),
                    "the index is not used: {plan:?}"
                );
                break;
            }
            require!(seconds < PATIENCE_SECONDS, "the queue is not drained: {plan:?}");
            sleep_ms(1000).await;
        }
        Ok(())
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        session
            .transaction(IsolationLevel::RepeatableRead, async |session| {
                compare(session, 0, 0).await
            })
            .await
            .1
    }
}

async fn write(session: &mut Session, [first, last]: [i64; 2], x: Option<i64>) -> Result<()> {
    let Some(x) = x else {
        return session
            .query("DELETE FROM points WHERE id BETWEEN $1 AND $2", &[first, last])
            .await
            .map(drop);
    };
    let upsert = format!(
        "INSERT INTO points (id, x, v) SELECT id, x, {VECTOR} FROM (SELECT id, id + $3 AS x FROM generate_series($1::int8, $2) id) r
         ON CONFLICT (id) DO UPDATE SET x = excluded.x, v = excluded.v"
    );
    session.query(&upsert, &[first, last, x]).await.map(drop)
}

/// A search for all rows gives those of the snapshot. It fails with XX002 if the tree has one twice.
async fn compare(session: &mut Session, x: i64, hold_ms: u64) -> Result<()> {
    let sorted = format!("{ROWS} ORDER BY v <-> '[{x},0]', id, x");
    let stored = session.run(&sorted).await?.numbers::<2>();
    session.hold(hold_ms).await;
    session.run("SET LOCAL enable_seqscan = off").await?;
    let found = session.run(&format!("{sorted} LIMIT 1000")).await?.numbers();
    require!(stored == found, "points has the rows {stored:?}, and its vector index {found:?}");
    Ok(())
}
