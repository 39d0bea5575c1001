//! Leases and sublets under a foreign key with PERIOD. Leases come, go, shrink and split, and must always cover each sublet.

use super::{Holds, ISOLATION_LEVELS, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use serde::{Deserialize, Serialize};

const DAYS: i64 = 12;

const SETUP: [&str; 2] = [
    "CREATE TABLE leases (flat int8range DEFAULT '[1,1]', term int8range, PRIMARY KEY (flat, term WITHOUT OVERLAPS));
     CREATE TABLE sublets (flat int8range DEFAULT '[1,1]', term int8range,
         FOREIGN KEY (flat, PERIOD term) REFERENCES leases DEFERRABLE)",
    "ALTER TABLE sublets SPLIT APART",
];

/// Each takes a day.
const CHANGES: [&str; 6] = [
    "INSERT INTO leases (term) VALUES (int8range($1::int8, $1::int8 + 3))",
    "DELETE FROM leases WHERE term @> $1::int8",
    "UPDATE leases SET term = int8range($1::int8, upper(term)) WHERE term @> $1::int8",
    "WITH gone AS (DELETE FROM leases WHERE term @> $1::int8 AND lower(term) < $1 RETURNING term)
     INSERT INTO leases (term) SELECT unnest(ARRAY[int8range(lower(term), $1), int8range($1::int8, upper(term))]) FROM gone",
    "INSERT INTO sublets (term) VALUES (int8range($1::int8, $1::int8 + 2))",
    "DELETE FROM sublets WHERE term && int8range($1::int8, $1::int8 + 4)",
];

#[derive(Serialize, Deserialize)]
pub struct Periods {
    holds: Holds,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Change { nth: usize, day: i64, isolation: usize, is_deferred: bool, hold_ms: u64 },
    Audit,
}

impl Workload for Periods {
    const NAME: &'static str = "periods";
    const EXPECTED: &'static [&'static str] = &["23503", "23P01"];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self { holds: Holds::choose(dice) })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        if dice.chance(20) {
            return Operation::Audit;
        }
        Operation::Change {
            nth: dice.index(CHANGES.len()),
            day: dice.key(DAYS),
            isolation: dice.index(ISOLATION_LEVELS.len()),
            is_deferred: dice.chance(30),
            hold_ms: self.holds.ms(dice),
        }
    }

    fn setup(&self) -> Vec<String> {
        SETUP.map(str::to_owned).into()
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let Operation::Change { nth, day, isolation, is_deferred, hold_ms } = operation else {
            return self.verify(session).await;
        };
        let body = async |session: &mut Session| {
            if is_deferred {
                session.run("SET CONSTRAINTS ALL DEFERRED").await?;
            }
            session.query(CHANGES[nth], &[day]).await?;
            session.hold(hold_ms).await;
            Ok(())
        };
        session.transaction(ISOLATION_LEVELS[isolation], body).await.1
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let audit = "SELECT count(*) FROM sublets WHERE (term <@ (SELECT range_agg(term) FROM leases)) IS NOT TRUE";
        let uncovered = session.query(audit, &[]).await?.number()?;
        require!(uncovered == 0, "{uncovered} sublets are not covered by leases");
        Ok(())
    }
}
