//! Transactions that count a row up and notify its value. A listener must get consecutive values, from its LISTEN on.

use super::table::{Layout, Table};
use super::{Holds, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use crate::world::sleep_ms;
use core_domain::IsolationLevel;
use serde::{Deserialize, Serialize};

/// In a healthy cluster.
const DELIVERY_MS_MAX: u64 = 3000;

#[derive(Serialize, Deserialize)]
pub struct Notifications {
    layout: Layout,
    holds: Holds,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Send { commits: bool, hold_ms: u64 },
    Listen { for_ms: u64 },
}

impl Workload for Notifications {
    const NAME: &'static str = "notifications";
    const SUITS_PROXY: bool = true;
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self { layout: Layout::choose(dice), holds: Holds::choose(dice) })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        match dice.chance(6) {
            true => Operation::Listen { for_ms: dice.scaled(100..=8000) },
            false => Operation::Send { commits: dice.chance(90), hold_ms: self.holds.ms(dice) },
        }
    }

    fn tables(&self) -> Vec<Table> {
        vec![
            Table::new("bulletin", "number bigint", 1, self.layout)
                .with_rows("VALUES (0, 0)".to_owned()),
        ]
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Send { commits: true, hold_ms } => {
                session
                    .transaction(IsolationLevel::ReadCommitted, async |session| {
                        send(session, hold_ms).await
                    })
                    .await
                    .1
            }
            Operation::Send { commits: false, hold_ms } => {
                session.run("BEGIN").await?;
                send(session, hold_ms).await
            }
            Operation::Listen { for_ms } => {
                let heard = listen(session, for_ms, false).await;
                session.disconnect();
                heard.map(drop)
            }
        }
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let heard = listen(session, DELIVERY_MS_MAX, true).await;
        session.disconnect();
        require!(heard? > 0, "a notification has not arrived within {DELIVERY_MS_MAX} ms");
        Ok(())
    }
}

async fn send(session: &mut Session, hold_ms: u64) -> Result<()> {
    let number = session
        .query("UPDATE bulletin SET number = number + 1 WHERE id = 0 RETURNING number", &[])
        .await?
        .number()?;
    session.run(&format!("NOTIFY bulletin, '{number}'")).await?;
    session.hold(hold_ms).await;
    Ok(())
}

/// Returns how many notifications have arrived.
async fn listen(session: &mut Session, for_ms: u64, sends: bool) -> Result<usize> {
    session.run("LISTEN bulletin").await?;
    let before = session.run("SELECT number FROM bulletin").await?.number()?;
    if sends {
        session
            .transaction(IsolationLevel::ReadCommitted, async |session| send(session, 0).await)
            .await
            .1?;
    }
    sleep_ms(for_ms).await;
    session.run("").await?;
    let heard: Vec<i64> = session
        .take_notifications()?
        .iter()
        .map(|payload| payload.parse().expect("a number"))
        .collect();
    let is_whole = heard.first().is_none_or(|first| *first <= before + 1)
        && heard.windows(2).all(|pair| pair[1] == pair[0] + 1);
    require!(is_whole, "a listener that began at {before} has got {heard:?}");
    Ok(heard.len())
}
