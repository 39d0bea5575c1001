//! Two teams, of which one must stay on call. A SERIALIZABLE transaction empties its team's table only if the other has a row.
//!
//! Snapshot isolation would let both leave (Berenson et al. 1995, A5B).

use super::table::{Layout, Table};
use super::{FailPoints, Holds, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use core_domain::IsolationLevel;
use core_domain::fail_points::FailPoint;
use serde::{Deserialize, Serialize};

const TEAMS: [&str; 2] = ["day_team", "night_team"];
const MEMBERS: i64 = 3;

#[derive(Serialize, Deserialize)]
pub struct OnCall {
    truncates: bool,
    layout: Layout,
    holds: Holds,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    /// `unlocks`: it rolls back to a savepoint after its read, which gives up the table's lock.
    Leave {
        team: usize,
        truncates: bool,
        unlocks: bool,
        hold_ms: u64,
    },
    Join {
        team: usize,
        member: i64,
    },
}

impl Workload for OnCall {
    const NAME: &'static str = "on_call";
    const SUITS_PROXY: bool = true;
    /// TRUNCATE during a concurrent index build.
    const EXPECTED: &'static [&'static str] = &["55006"];
    const FAIL_POINTS: FailPoints = &[(FailPoint::TableClaimMissed, None)];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        let truncates = dice.chance(60);
        Some(Self {
            truncates,
            layout: Layout::choose(dice).unreferenced(),
            holds: Holds::choose(dice),
        })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let team = dice.index(2);
        match dice.chance(60) {
            true => Operation::Leave {
                team,
                truncates: self.truncates && dice.chance(30),
                unlocks: dice.chance(30),
                hold_ms: self.holds.ms(dice),
            },
            false => Operation::Join { team, member: dice.key(MEMBERS) },
        }
    }

    fn tables(&self) -> Vec<Table> {
        TEAMS
            .map(|name| {
                Table::new(name, "shift int", MEMBERS, self.layout)
                    .with_rows("VALUES (0, 0)".to_owned())
            })
            .into()
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Leave { team, truncates, unlocks, hold_ms } => {
                let body = async |session: &mut Session| {
                    if unlocks {
                        session.run("SAVEPOINT s").await?;
                    }
                    let others = session
                        .query(&format!("SELECT count(*) FROM {}", TEAMS[1 - team]), &[])
                        .await?
                        .number()?;
                    if others == 0 {
                        return self.verify(session).await;
                    }
                    if unlocks {
                        session.run("ROLLBACK TO s").await?;
                    }
                    session.hold(hold_ms).await;
                    let verb = if truncates { "TRUNCATE" } else { "DELETE FROM" };
                    session.run(&format!("{verb} {}", TEAMS[team])).await.map(drop)
                };
                session.transaction(IsolationLevel::Serializable, body).await.1
            }
            Operation::Join { team, member } => {
                self.verify(session).await?;
                let insert =
                    format!("INSERT INTO {} VALUES ($1, 0) ON CONFLICT DO NOTHING", TEAMS[team]);
                session.query(&insert, &[member]).await.map(drop)
            }
        }
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let query = "SELECT (SELECT count(*) FROM day_team) + (SELECT count(*) FROM night_team)";
        require!(session.query(query, &[]).await?.number()? > 0, "both teams have left");
        Ok(())
    }
}
