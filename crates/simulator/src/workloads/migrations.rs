//! Schema changes that keep every row, on the other workloads' tables. Those workloads notice if one does not.

use super::table::{PARTITIONS, Shape, Table, choose_table, nth_table};
use super::{CONSISTENCY_LEVELS, FailPoints, Holds, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session};
use core_domain::fail_points::FailPoint;
use core_domain::limits::Limit;
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};

const TOUCH: &str = "CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.spare := 1; RETURN NEW; END $$";

#[derive(Serialize, Deserialize)]
pub struct Migrations {
    changes: Vec<Change>,
    holds: Holds,
}

#[derive(Serialize, Deserialize)]
pub struct Operation {
    table: usize,
    /// Which partition, if the change names one.
    part: i64,
    change: Change,
    /// The reverse of the change, if it has one.
    undoes: bool,
    /// Before its COMMIT.
    hold_ms: u64,
    commits: bool,
    /// The client then checks the table's index on this machine, at that level.
    #[serde(default)]
    checks_at: Option<(usize, ConsistencyLevel)>,
    /// Outside a transaction block, so that a single statement is a job.
    #[serde(default)]
    is_alone: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Change {
    Index,
    ConcurrentIndex,
    Column,
    Check,
    Trigger,
    /// A new type for a column, which rewrites the table.
    Retype,
    /// Copies the rows away, truncates, and copies them back.
    Reload,
    /// Replaces the table by a copy.
    Swap,
    Reattach,
    Lock,
    Analyze,
    Reindex,
    /// A column with a volatile default, which rewrites the table.
    Stamp,
    /// A rewrite, an index and a constraint in one transaction.
    Several,
}

impl Workload for Migrations {
    const NAME: &'static str = "migrations";
    /// An object that exists already, or that a concurrent change has in hand or drops; a rewrite beyond `transaction_memory`.
    const EXPECTED: &'static [&'static str] =
        &["42P07", "42704", "42710", "53200", "55000", "55006"];
    const FAIL_POINTS: FailPoints = &[(FailPoint::TableClaimMissed, None)];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        use Change::{
            Analyze, Check, Column, ConcurrentIndex, Index, Lock, Reattach, Reload, Retype, Swap,
            Trigger,
        };
        let mut changes = vec![Index, ConcurrentIndex, Column, Check, Analyze];
        changes.extend([Trigger, Retype, Reload, Swap, Reattach, Lock]);
        changes.extend([Change::Reindex, Change::Stamp, Change::Several]);
        let kept = dice.pick(&changes);
        changes.retain(|change| *change == kept || dice.chance(50));
        Some(Self { changes, holds: Holds::choose(dice) })
    }

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Operation {
        Operation {
            table: choose_table(dice, at_ms),
            part: dice.key(PARTITIONS),
            change: dice.pick(&self.changes),
            undoes: dice.chance(35),
            hold_ms: self.holds.ms(dice),
            commits: dice.chance(90),
            is_alone: dice.chance(25),
            checks_at: dice.chance(50).then(|| (dice.index(60), dice.pick(&CONSISTENCY_LEVELS))),
        }
    }

    fn tune(&self, dice: &mut Dice, cluster: &mut ClusterPlan) {
        cluster.shrunk_limits.extend(dice.chance(75).then_some(Limit::OnlineChangeBytes));
        cluster.shrunk_limits.extend(dice.chance(50).then_some(Limit::CatchUpRows));
    }

    fn setup(&self) -> Vec<String> {
        vec![TOUCH.to_owned()]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let Some(table) = nth_table(session, operation.table) else { return Ok(()) };
        // Edge nodes would not copy the new table.
        if operation.change == Change::Swap && session.world.plan.edges.copies(table.name) {
            return Ok(());
        }
        if matches!(operation.change, Change::Index | Change::ConcurrentIndex) {
            table.verify_index(session).await?;
        }
        let Some(statements) = operation.statements(&table) else { return Ok(()) };
        operation.perform(session, &statements).await?;
        let Some((machine, consistency)) = operation.checks_at else { return Ok(()) };
        session.use_machine(machine).await?;
        if table.keeps_snapshots_at(consistency) {
            session.set_consistency(consistency).await?;
        }
        table.verify_index(session).await
    }
}

impl Operation {
    async fn perform(&self, session: &mut Session, statements: &str) -> Result<()> {
        if self.change == Change::ConcurrentIndex || self.is_alone && !statements.contains("LOCK") {
            return session.run(statements).await.map(drop);
        }
        let body = async |session: &mut Session| {
            session.run(statements).await?;
            session.hold(self.hold_ms).await;
            if !self.commits {
                session.run("ROLLBACK; BEGIN").await?;
            }
            Ok(())
        };
        session.transaction(IsolationLevel::ReadCommitted, body).await.1
    }

    /// `None` if the change does not suit the table.
    fn statements(&self, table: &Table) -> Option<String> {
        let Table { name, indexed, is_replaceable, .. } = *table;
        let (leaf, shape) = (table.leaf(self.part), table.layout.shape);
        Some(match (self.change, self.undoes) {
            (Change::Index, false) => format!("DROP INDEX IF EXISTS {leaf}_plain; CREATE INDEX {leaf}_plain ON {leaf} ({indexed})"),
            (Change::Index, true) => format!("DROP INDEX IF EXISTS {leaf}_plain"),
            (Change::ConcurrentIndex, false) => format!("CREATE INDEX CONCURRENTLY IF NOT EXISTS {leaf}_online ON {leaf} ({indexed})"),
            (Change::ConcurrentIndex, true) => format!("DROP INDEX CONCURRENTLY IF EXISTS {leaf}_online"),
            (Change::Column, false) => format!("ALTER TABLE {name} ADD IF NOT EXISTS extra int NOT NULL DEFAULT 7"),
            (Change::Column, true) => format!("ALTER TABLE {name} DROP IF EXISTS extra"),
            (Change::Check, false) => format!("ALTER TABLE {leaf} ADD CONSTRAINT natural_id CHECK (id >= 0)"),
            (Change::Check, true) => format!("ALTER TABLE {leaf} DROP CONSTRAINT IF EXISTS natural_id"),
            (Change::Trigger, false) if is_replaceable => {
                format!("CREATE TRIGGER touches BEFORE INSERT OR UPDATE ON {leaf} FOR EACH ROW EXECUTE FUNCTION touch()")
            }
            (Change::Trigger, true) => format!("DROP TRIGGER IF EXISTS touches ON {leaf}"),
            (Change::Retype, undoes) if is_replaceable => {
                format!("ALTER TABLE {name} ALTER spare TYPE {} USING spare + 0", if undoes { "int" } else { "bigint" })
            }
            (Change::Reload, _) if is_replaceable && shape != Shape::Referenced => format!(
                "LOCK {name}; CREATE TABLE {leaf}_copy AS TABLE {leaf}; TRUNCATE {leaf};
                 INSERT INTO {leaf} TABLE {leaf}_copy; DROP TABLE {leaf}_copy"
            ),
            (Change::Swap, _) if is_replaceable && shape == Shape::Plain && table.layout.features.survive_like() => format!(
                "LOCK {name}; CREATE TABLE {name}_new (LIKE {name} INCLUDING ALL); INSERT INTO {name}_new TABLE {name};
                 DROP TABLE {name}; ALTER TABLE {name}_new RENAME TO {name}"
            ),
            (Change::Reattach, _) if is_replaceable && shape == Shape::Partitioned => format!(
                "ALTER TABLE {name} DETACH PARTITION {leaf}; ALTER TABLE {name} ATTACH PARTITION {leaf} {}",
                table.bounds(self.part)
            ),
            (Change::Lock, undoes) => format!("LOCK {name} IN {} MODE", if undoes { "SHARE" } else { "ACCESS EXCLUSIVE" }),
            (Change::Analyze, _) => format!("ANALYZE {name}"),
            (Change::Reindex, _) => format!("REINDEX TABLE {leaf}"),
            (Change::Stamp, false) if is_replaceable => format!("ALTER TABLE {name} ADD IF NOT EXISTS stamp float8 NOT NULL DEFAULT random()"),
            (Change::Stamp, true) => format!("ALTER TABLE {name} DROP IF EXISTS stamp"),
            (Change::Several, _) if is_replaceable => format!(
                "ALTER TABLE {name} ALTER spare TYPE bigint USING spare + 0; DROP INDEX IF EXISTS {leaf}_plain;
                 CREATE INDEX {leaf}_plain ON {leaf} ({indexed}); ALTER TABLE {leaf} DROP CONSTRAINT IF EXISTS natural_id;
                 ALTER TABLE {leaf} ADD CONSTRAINT natural_id CHECK (id >= 0)"
            ),
            (Change::Stamp | Change::Several | Change::Trigger | Change::Retype | Change::Reload | Change::Swap | Change::Reattach, _) => return None,
        })
    }
}
