//! Locks as mutexes. A holder reads the number of the last turn, and inserts the next under a key of its own.
//!
//! Nothing but the lock keeps two holders from taking the same number. A holder that writes nothing reads the number twice.

use super::table::{Layout, Table};
use super::{FailPoints, Holds, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use core_domain::IsolationLevel;
use core_domain::fail_points::FailPoint;
use serde::{Deserialize, Serialize};
use std::cell::Cell;

/// The id of a turn is its mutex, its number and its attempt, each with so many values.
const PART: i64 = 100_000;
const MUTEXES: i64 = 2;

#[derive(Serialize, Deserialize)]
pub struct Locks {
    /// The lock that stands for each mutex.
    kinds: [Kind; MUTEXES as usize],
    layout: Layout,
    holds: Holds,
    #[serde(skip)]
    attempts: Cell<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    Row,
    Table,
    Advisory,
    SessionAdvisory,
}

#[derive(Serialize, Deserialize)]
pub struct Operation {
    /// In this order, so that some deadlock.
    mutexes: Vec<i64>,
    writes: bool,
    waits: bool,
    hold_ms: u64,
}

impl Workload for Locks {
    const NAME: &'static str = "locks";
    const SUITS_PROXY: bool = true;
    const FAIL_POINTS: FailPoints =
        &[(FailPoint::HoldersPresumedDead, None), (FailPoint::TableClaimMissed, None)];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        let kinds = [(); _].map(|()| {
            dice.pick(&[Kind::Row, Kind::Row, Kind::Table, Kind::Advisory, Kind::SessionAdvisory])
        });
        let mut layout = Layout::choose(dice);
        // A prepared transaction can outlive its session's lock.
        layout.features.prepared &= !kinds.contains(&Kind::SessionAdvisory);
        let locks = Self { kinds, layout, holds: Holds::choose(dice), attempts: Cell::new(0) };
        Some(locks)
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let first = dice.key(MUTEXES);
        let mutexes = if dice.chance(15) { vec![first, 1 - first] } else { vec![first] };
        Operation {
            mutexes,
            writes: dice.chance(65),
            waits: dice.chance(85),
            hold_ms: self.holds.ms(dice),
        }
    }

    fn tables(&self) -> Vec<Table> {
        let rows = format!("SELECT generate_series(0, {}), 0", MUTEXES - 1);
        let mutexes = Table::new("mutexes", "unused int", MUTEXES, self.layout).with_rows(rows);
        vec![
            mutexes.ignoring_strays(),
            Table::new("turns", "number bigint", MUTEXES * PART * PART, self.layout),
        ]
    }

    fn setup(&self) -> Vec<String> {
        (0..MUTEXES)
            .map(|mutex| format!("CREATE TABLE mutex_{mutex} (id int PRIMARY KEY)"))
            .collect()
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let ended = session
            .transaction(IsolationLevel::ReadCommitted, async |session| {
                self.hold(session, &operation).await
            })
            .await
            .1;
        if self.kinds.contains(&Kind::SessionAdvisory)
            && session.run("SELECT pg_advisory_unlock_all()").await.is_err()
        {
            session.disconnect();
        }
        let changed = ended?;
        require!(
            changed.is_empty(),
            "a holder has committed, although others took turns under its mutexes {changed:?}"
        );
        Ok(())
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let query = format!(
            "SELECT id::bigint / {}, number FROM turns GROUP BY 1, 2 HAVING count(*) > 1",
            PART * PART
        );
        let twice = session.run(&query).await?.rows;
        require!(
            twice.is_empty(),
            "two holders have committed each of these mutexes and turns: {twice:?}"
        );
        Ok(())
    }
}

impl Locks {
    /// Returns the mutexes under which another holder has taken a turn meanwhile.
    async fn hold(&self, session: &mut Session, operation: &Operation) -> Result<Vec<i64>> {
        let (mut held, mut changed) = (Vec::new(), Vec::new());
        for mutex in operation.mutexes.iter().copied() {
            if self.lock(session, mutex, operation.waits).await? {
                held.push((mutex, last_turn(session, mutex).await?));
            }
        }
        session.hold(operation.hold_ms).await;
        for (mutex, last) in held {
            if operation.writes {
                self.attempts.update(|count| count + 1);
                let id = (mutex * PART + last + 1) * PART + self.attempts.get();
                session.query("INSERT INTO turns VALUES ($1, $2)", &[id, last + 1]).await?;
            } else if last_turn(session, mutex).await? != last {
                changed.push(mutex);
            }
        }
        Ok(changed)
    }

    async fn lock(&self, session: &mut Session, mutex: i64, waits: bool) -> Result<bool> {
        let statement = match (self.kinds[mutex as usize], waits) {
            (Kind::Row, true) => format!("SELECT true FROM mutexes WHERE id = {mutex} FOR UPDATE"),
            (Kind::Row, false) => {
                format!("SELECT true FROM mutexes WHERE id = {mutex} FOR UPDATE SKIP LOCKED")
            }
            (Kind::Table, true) => format!("LOCK mutex_{mutex} IN EXCLUSIVE MODE; SELECT true"),
            (Kind::Table, false) => format!("LOCK mutex_{mutex} NOWAIT; SELECT true"),
            (Kind::Advisory, true) => format!("SELECT true, pg_advisory_xact_lock({mutex})"),
            (Kind::Advisory, false) => format!("SELECT pg_try_advisory_xact_lock({mutex})"),
            (Kind::SessionAdvisory, true) => format!("SELECT true, pg_advisory_lock({mutex})"),
            (Kind::SessionAdvisory, false) => format!("SELECT pg_try_advisory_lock({mutex})"),
        };
        Ok(session.run(&statement).await?.rows.first().is_some_and(|row| row[0] == "t"))
    }
}

async fn last_turn(session: &mut Session, mutex: i64) -> Result<i64> {
    let query = "SELECT number FROM turns WHERE id >= $1 AND id < $2 ORDER BY id DESC LIMIT 1";
    let last = session.query(query, &[mutex * PART * PART, (mutex + 1) * PART * PART]).await?;
    Ok(last.numbers().first().map_or(0, |[number]| *number))
}
