//! Transfers between accounts, and audits of all of them. Every snapshot must show the same total.

use super::table::{Layout, Table};
use super::{CONSISTENCY_LEVELS, Holds, ISOLATION_LEVELS, Workload, none_of};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};
use testkit::check::bank::{self, Statement};

const OPENING_BALANCE: i64 = 100;
const ALL: &str = "SELECT id, balance FROM accounts";

/// A row that is deleted and inserted again escapes an UPDATE that has waited for it, as in PostgreSQL. That is P0002.
const CREDIT: &str = "CREATE FUNCTION credit(account bigint, amount bigint) RETURNS bigint LANGUAGE plpgsql AS $$
    DECLARE after bigint;
    BEGIN
        UPDATE accounts SET balance = balance + amount WHERE id = account RETURNING balance INTO STRICT after;
        RETURN after;
    END $$";

const LEDGER: &str =
    "CREATE TABLE ledger (id bigserial PRIMARY KEY, account bigint, change bigint);
    CREATE FUNCTION enter() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        INSERT INTO ledger (account, change) VALUES (NEW.id, NEW.balance - OLD.balance);
        RETURN NULL;
    END $$;
    CREATE TRIGGER entries AFTER UPDATE ON accounts FOR EACH ROW EXECUTE FUNCTION enter()";

#[derive(Serialize, Deserialize)]
pub struct Bank {
    accounts: i64,
    /// A trigger records each change.
    has_ledger: bool,
    layout: Layout,
    holds: Holds,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Transfer {
        from: i64,
        to: i64,
        amount: i64,
        by: Writer,
        isolation: IsolationLevel,
        hold_ms: u64,
    },
    /// Deletes an account's row, and inserts it again.
    Reopen(i64),
    Audit {
        by: Reader,
        consistency: ConsistencyLevel,
        hold_ms: u64,
    },
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Writer {
    Updates,
    Calls,
    /// Both calls in the condition of one join.
    Join,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Reader {
    Scan,
    Backward,
    ByBalance,
    Keys,
    /// One statement for each account, in REPEATABLE READ.
    OneByOne,
    Cursor,
    Past {
        ago_ms: u64,
    },
}

impl Workload for Bank {
    const NAME: &'static str = "bank";
    const SUITS_PROXY: bool = true;
    const EXPECTED: &'static [&'static str] = &["P0002"];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        let (accounts, has_ledger) = (dice.pick(&[4, 9, 24]), dice.chance(25));
        Some(Self {
            accounts,
            has_ledger,
            layout: Layout::choose(dice),
            holds: Holds::choose(dice),
        })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let (from, hold_ms) = (dice.key(self.accounts), self.holds.ms(dice));
        match dice.within(1..=20) {
            1 => Operation::Reopen(from),
            2..=10 => Operation::Transfer {
                from,
                to: (from + 1 + dice.key(self.accounts - 1)) % self.accounts,
                amount: 1 + dice.key(20),
                by: dice.pick(&[Writer::Updates, Writer::Updates, Writer::Calls, Writer::Join]),
                isolation: dice.pick(&ISOLATION_LEVELS),
                hold_ms,
            },
            _ => {
                use Reader::{Backward, ByBalance, Cursor, Keys, OneByOne, Scan};
                let past = Reader::Past { ago_ms: dice.scaled(1..=12_000) };
                let by =
                    dice.pick(&[Scan, Scan, Backward, ByBalance, Keys, OneByOne, Cursor, past]);
                Operation::Audit { by, consistency: dice.pick(&CONSISTENCY_LEVELS), hold_ms }
            }
        }
    }

    fn tables(&self) -> Vec<Table> {
        let rows = format!("SELECT generate_series(0, {}), {OPENING_BALANCE}", self.accounts - 1);
        let table =
            Table::new("accounts", "balance bigint", self.accounts, self.layout).with_rows(rows);
        vec![Table { is_replaceable: !self.has_ledger, ..table }]
    }

    fn setup(&self) -> Vec<String> {
        [CREDIT].into_iter().chain(self.has_ledger.then_some(LEDGER)).map(str::to_owned).collect()
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Transfer { from, to, amount, by, isolation, hold_ms } => {
                let changes = [[from, -amount], [to, amount]];
                session
                    .transaction(isolation, async |session| {
                        transfer(session, changes, by, hold_ms).await
                    })
                    .await
                    .1
            }
            Operation::Reopen(id) => {
                session
                    .transaction(IsolationLevel::ReadCommitted, async |session| {
                        reopen(session, id).await
                    })
                    .await
                    .1
            }
            Operation::Audit { by, consistency, hold_ms } => {
                session.set_consistency(consistency).await?;
                match self.read(session, by, hold_ms).await {
                    // The table did not exist in this form then.
                    Err(error)
                        if matches!(by, Reader::Past { .. })
                            && error.is_one_of(&["0A000", "42P01", "22023"]) =>
                    {
                        Ok(())
                    }
                    rows => self.check(session, &rows?),
                }
            }
        }
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let rows = session.run(ALL).await?.numbers();
        self.check(session, &rows)?;
        if self.has_ledger {
            let query = format!(
                "SELECT id FROM accounts a
                 WHERE balance <> {OPENING_BALANCE} + (SELECT coalesce(sum(change), 0) FROM ledger WHERE account = a.id)"
            );
            let wrong = session.run(&query).await?.rows;
            require!(wrong.is_empty(), "the ledger does not explain the accounts {wrong:?}");
        }
        Ok(())
    }
}

impl Bank {
    /// In three ranges. No transaction waits between its statements.
    pub fn without_pauses() -> Self {
        let layout = Layout { ranges: 3, ..Layout::default() };
        Self { accounts: 24, has_ledger: false, layout, holds: Holds::default() }
    }

    async fn read(&self, session: &mut Session, by: Reader, hold_ms: u64) -> Result<Vec<[i64; 2]>> {
        let query = match by {
            Reader::Scan => ALL.to_owned(),
            Reader::Backward => format!("{ALL} ORDER BY id DESC"),
            Reader::ByBalance => {
                format!("{ALL} WHERE balance BETWEEN -1000000 AND 1000000 ORDER BY balance")
            }
            Reader::Keys => {
                format!("{ALL} WHERE id = ANY (ARRAY{:?})", Vec::from_iter(0..self.accounts))
            }
            Reader::Past { ago_ms } => {
                return Ok(session
                    .run(&format!("{ALL} AS OF SYSTEM TIME '-{ago_ms}ms'"))
                    .await?
                    .numbers());
            }
            Reader::OneByOne => {
                let body = async |session: &mut Session| {
                    // It takes the snapshot, and no table lock.
                    session.run("SELECT 1").await?;
                    session.hold(hold_ms).await;
                    let mut rows = Vec::new();
                    for id in 0..self.accounts {
                        rows.extend(
                            session
                                .query(&format!("{ALL} WHERE id = $1"), &[id])
                                .await?
                                .numbers::<2>(),
                        );
                    }
                    Ok(rows)
                };
                return session.transaction(IsolationLevel::RepeatableRead, body).await.1;
            }
            Reader::Cursor => {
                let body = async |session: &mut Session| {
                    let first =
                        session.run(&format!("DECLARE c CURSOR FOR {ALL}; FETCH 2 FROM c")).await?;
                    session.hold(hold_ms).await;
                    Ok([first.numbers(), session.run("FETCH ALL FROM c").await?.numbers()].concat())
                };
                return session.transaction(IsolationLevel::ReadCommitted, body).await.1;
            }
        };
        Ok(session.query(&query, &[]).await?.numbers())
    }

    fn check(&self, session: &Session, rows: &[[i64; 2]]) -> Result<()> {
        require!(rows.len() as i64 <= self.accounts, "an account appears twice: {rows:?}");
        let balances = rows.iter().map(|[id, balance]| (id.cast_unsigned(), *balance)).collect();
        let statement = Statement { client: session.client, balances };
        none_of(bank::check(
            &[statement],
            self.accounts.cast_unsigned(),
            self.accounts * OPENING_BALANCE,
        ))
    }
}

async fn transfer(
    session: &mut Session,
    changes: [[i64; 2]; 2],
    by: Writer,
    hold_ms: u64,
) -> Result<()> {
    if let Writer::Join = by {
        let join =
            "SELECT count(*) FROM (VALUES ($1::bigint, $2::bigint), ($3, $4)) c (account, amount)
            JOIN generate_series(0, 0) zero ON credit(account, amount + zero) IS NOT NULL";
        session.query(join, &changes.concat()).await?;
        session.hold(hold_ms).await;
        return Ok(());
    }
    for change in changes {
        let update = "UPDATE accounts SET balance = balance + $2 WHERE id = $1";
        if matches!(by, Writer::Calls) || session.query(update, &change).await?.count() == 0 {
            session.query("SELECT credit($1, $2)", &change).await?;
        }
        session.hold(hold_ms / 2).await;
    }
    Ok(())
}

async fn reopen(session: &mut Session, id: i64) -> Result<()> {
    for [balance] in session
        .query("DELETE FROM accounts WHERE id = $1 RETURNING balance", &[id])
        .await?
        .numbers()
    {
        session.query("INSERT INTO accounts VALUES ($1, $2)", &[id, balance]).await?;
    }
    Ok(())
}
