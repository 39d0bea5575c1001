//! Transfers between accounts that live in a parent table and its descendants, always through the parent.
//!
//! ```text
//! holdings ─┬─ holdings_a ─┬─ holdings_c      each has its own key, and `holdings_c` two parents
//!           ├─ holdings_b ─┘
//!           └─ holdings_d                     replaced by a new child, or unlinked and linked again, in one transaction
//! ```

use super::{FailPoints, Holds, ISOLATION_LEVELS, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use core_domain::IsolationLevel;
use core_domain::fail_points::FailPoint;
use serde::{Deserialize, Serialize};

/// Two in each table.
const ACCOUNTS: i64 = 10;
const BALANCE: i64 = 100;

const SETUP: [&str; 3] = [
    "CREATE TABLE holdings (id bigint PRIMARY KEY, balance bigint NOT NULL);
     CREATE TABLE holdings_a (mark bigint PRIMARY KEY) INHERITS (holdings);
     CREATE TABLE holdings_b () INHERITS (holdings);
     CREATE TABLE holdings_c (PRIMARY KEY (mark, id)) INHERITS (holdings_a, holdings_b);
     CREATE TABLE holdings_d (mark bigint) INHERITS (holdings);
     INSERT INTO holdings VALUES (0, 100), (1, 100);
     INSERT INTO holdings_a VALUES (2, 100, 2), (3, 100, 3);
     INSERT INTO holdings_b VALUES (4, 100), (5, 100);
     INSERT INTO holdings_c VALUES (6, 100, 6), (7, 100, 7);
     INSERT INTO holdings_d VALUES (8, 100, 8), (9, 100, 9)",
    "ALTER TABLE holdings_a SPLIT APART",
    "ALTER TABLE holdings_c SPLIT APART",
];

const REPLACE: &str = "LOCK holdings;
    CREATE TABLE holdings_e (mark bigint) INHERITS (holdings);
    INSERT INTO holdings_e (id, balance, mark) SELECT id, balance, mark FROM holdings_d;
    DROP TABLE holdings_d; ALTER TABLE holdings_e RENAME TO holdings_d";
const RELINK: &str =
    "ALTER TABLE holdings_d NO INHERIT holdings; ALTER TABLE holdings_d INHERIT holdings";
const ADD_COLUMN: &str = "ALTER TABLE holdings ADD COLUMN IF NOT EXISTS spare int DEFAULT 1";
const DROP_COLUMN: &str = "ALTER TABLE holdings DROP COLUMN IF EXISTS spare";
const CHANGES: [&str; 4] = [REPLACE, RELINK, ADD_COLUMN, DROP_COLUMN];

#[derive(Serialize, Deserialize)]
pub struct Inheritance {
    holds: Holds,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Transfer {
        accounts: [i64; 2],
        isolation: usize,
        hold_ms: u64,
    },
    /// Reads the first account without a lock, and writes it back if `xmin` is the same.
    OptimisticTransfer {
        to: i64,
        hold_ms: u64,
    },
    Change {
        nth: usize,
        hold_ms: u64,
    },
    Audit,
}

impl Workload for Inheritance {
    const NAME: &'static str = "inheritance";
    const FAIL_POINTS: FailPoints = &[(FailPoint::TableClaimMissed, None)];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self { holds: Holds::choose(dice) })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let hold_ms = self.holds.ms(dice);
        match dice.within(0..=99) {
            0..50 => Operation::Transfer {
                accounts: [dice.key(ACCOUNTS), dice.key(ACCOUNTS)],
                isolation: dice.index(ISOLATION_LEVELS.len()),
                hold_ms,
            },
            50..70 => Operation::OptimisticTransfer { to: dice.key(ACCOUNTS), hold_ms },
            70..76 => Operation::Change { nth: dice.index(CHANGES.len()), hold_ms },
            _ => Operation::Audit,
        }
    }

    fn setup(&self) -> Vec<String> {
        SETUP.map(str::to_owned).into()
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let committed = IsolationLevel::ReadCommitted;
        match operation {
            Operation::Transfer { accounts: [from, to], isolation, hold_ms } => {
                let body = async |session: &mut Session| {
                    add(session, from, -1).await?;
                    session.hold(hold_ms).await;
                    add(session, to, 1).await
                };
                session.transaction(ISOLATION_LEVELS[isolation], body).await.1
            }
            Operation::OptimisticTransfer { to, hold_ms } => {
                let read = "SELECT balance, xmin FROM holdings_c WHERE id = 6";
                let rows = session.query(read, &[]).await?.numbers::<2>();
                require!(rows.len() == 1, "account 6 has the rows {rows:?}");
                session.hold(hold_ms).await;
                let body = async |session: &mut Session| {
                    let write = format!(
                        "UPDATE holdings_c SET balance = {} WHERE id = 6 AND xmin = '{}'",
                        rows[0][0] - 1,
                        rows[0][1]
                    );
                    match session.run(&write).await?.count() {
                        0 => Ok(()),
                        _ => add(session, to, 1).await,
                    }
                };
                session.transaction(committed, body).await.1
            }
            Operation::Change { nth, hold_ms } => {
                let body = async |session: &mut Session| {
                    session.run(CHANGES[nth]).await?;
                    session.hold(hold_ms).await;
                    Ok(())
                };
                session.transaction(committed, body).await.1
            }
            Operation::Audit => self.verify(session).await,
        }
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let audit = "SELECT count(*), sum(balance),
            (SELECT count(*) FROM holdings_a WHERE mark = id) + (SELECT count(*) FROM holdings_d WHERE mark = id)
            FROM holdings";
        let found = session.query(audit, &[]).await?.numbers::<3>();
        require!(
            found == [[ACCOUNTS, ACCOUNTS * BALANCE, 6]],
            "accounts, total and marks are {found:?}"
        );
        Ok(())
    }
}

async fn add(session: &mut Session, account: i64, amount: i64) -> Result<()> {
    let update = "UPDATE holdings SET balance = balance + $2 WHERE id = $1";
    let count = session.query(update, &[account, amount]).await?.count();
    require!(count == 1, "an update of account {account} has changed {count} rows");
    Ok(())
}
