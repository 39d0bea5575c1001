//! A chain of shops, each with an edge node. A sale inserts a row with a serial key into its shop's partition, and adds one to a
//! counter. The centre sells too, and changes the schema. In the end each acknowledged sale counts once, and no refused one does.
//!
//! A till sees its own sales, and none of its eventual statements needs the link. Changes of prices only cause conflicts.

use super::table::{Layout, STRAY_IDS, Table};
use super::{CONSISTENCY_LEVELS, Workload, none_of};
use crate::dice::Dice;
use crate::edges::on_copy;
use crate::schedule::ClusterPlan;
use crate::session::{DATABASE, Result, Session, require};
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use testkit::check::{Outcome, hand_off};

const ITEMS: i64 = 6;
const RECEIPT_BOUND: i64 = 1 << 40;
/// An object that is missing or exists already, or that a concurrent change has in hand; a rewrite beyond `transaction_memory`.
const CHANGE_ERRORS: &[&str] = &["42701", "42703", "42704", "42P07", "53200", "55000", "55006"];

/// Pending writes survive each of them.
const CHANGES: &[&str] = &[
    "ALTER TABLE sales ADD IF NOT EXISTS note int NOT NULL DEFAULT 7",
    "ALTER TABLE sales DROP IF EXISTS note",
    "ALTER TABLE shelves ADD IF NOT EXISTS note int NOT NULL DEFAULT 7",
    "ALTER TABLE sales RENAME remark TO memo",
    "ALTER TABLE sales RENAME memo TO remark",
    "ALTER TABLE IF EXISTS sales_s0 RENAME TO sales_first",
    "ALTER TABLE sales ALTER item TYPE bigint",
    "ALTER TABLE sales ALTER item TYPE int",
    "ALTER TABLE shelves ALTER spare TYPE bigint",
    "ALTER TABLE shelves ALTER spare TYPE int",
    "ALTER TABLE prices ALTER spare TYPE bigint",
    "CREATE INDEX IF NOT EXISTS sales_by_item ON sales (item)",
    "DROP INDEX IF EXISTS sales_by_item",
    "CREATE INDEX IF NOT EXISTS prices_by_cents ON prices (cents)",
];

#[derive(Serialize, Deserialize)]
pub struct Shops {
    shops: usize,
    /// Of the counters and the prices.
    #[serde(default)]
    layout: Layout,
    /// Whose operations it draws.
    #[serde(skip)]
    role: Role,
    #[serde(skip)]
    receipts: RefCell<Vec<(i64, Outcome)>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Role {
    /// At an edge node, and always eventual.
    #[default]
    Till,
    /// At an edge node, and at any level. It may wait for seconds while the link is down.
    Manager,
    /// At the centre, and always strong.
    Office,
}

#[derive(Serialize, Deserialize)]
pub struct Operation {
    level: ConsistencyLevel,
    action: Action,
}

#[derive(Serialize, Deserialize)]
enum Action {
    Sell {
        receipt: i64,
        item: i64,
    },
    /// `None` deletes it.
    Price {
        item: i64,
        cents: Option<i64>,
    },
    Change(String),
}

impl Workload for Shops {
    const NAME: &'static str = "shops";
    type Operation = Operation;

    /// Its tables need the newest cluster version from the start.
    fn choose(dice: &mut Dice, cluster: &ClusterPlan) -> Option<Self> {
        let (ranges, has_index) = (dice.pick(&[0, 1, 2]), dice.chance(30));
        (!cluster.starts_on_previous_release).then(|| Self {
            shops: cluster.edges.nodes,
            layout: Layout { ranges, has_index, ..Layout::default() },
            role: Role::Till,
            receipts: RefCell::default(),
        })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let level = match self.role {
            Role::Till => ConsistencyLevel::Eventual,
            Role::Manager => dice.pick(&CONSISTENCY_LEVELS),
            Role::Office => ConsistencyLevel::Strong,
        };
        let item = dice.key(ITEMS);
        let action = match dice.within(1..=10) {
            1..=3 => Action::Price { item, cents: dice.chance(60).then(|| dice.key(1000)) },
            4 | 5 if self.role == Role::Office => Action::Change(dice.pick(CHANGES).to_owned()),
            _ => Action::Sell { receipt: dice.key(RECEIPT_BOUND), item },
        };
        Operation { level, action }
    }

    fn tables(&self) -> Vec<Table> {
        let rows = format!("SELECT generate_series(0, {}), 0", ITEMS - 1);
        let table = |(name, columns)| {
            let table = Table::new(name, columns, ITEMS, self.layout).with_rows(rows.clone());
            Table { takes_provisional_writes: true, ..table.irreplaceable() }
        };
        [("shelves", "sold bigint"), ("prices", "cents bigint")].map(table).into()
    }

    fn setup(&self) -> Vec<String> {
        let tables = "ALTER TABLE shelves SET (conflict_resolution = 'merge_columns', merge.sold = 'sum');
             ALTER TABLE prices SET (conflict_resolution = 'last_write_wins');
             CREATE TABLE sales (shop text, id bigserial, receipt bigint, item int, remark text, PRIMARY KEY (shop, id))
               PARTITION BY LIST (shop) WITH (conflict_resolution = 'last_write_wins', sequence_reserve = 1000000)";
        let partition = |nth| {
            format!(
                "CREATE TABLE sales_s{nth} PARTITION OF sales FOR VALUES IN ('s{nth}') WITH (nonvoter_localities = 'shop=s{nth}')"
            )
        };
        [tables.to_owned()].into_iter().chain((0..self.shops).map(partition)).collect()
    }

    /// A till can sell alone only once its node has a reserve of keys.
    async fn start(&self, session: &mut Session) -> Result<()> {
        for nth in 0..self.shops {
            let mut till = session.in_database(DATABASE);
            till.use_edge(nth).await?;
            let missing = async |till: &mut Session| {
                let query = "SELECT FROM shanghai.sequence_reserves WHERE sequence_name::text LIKE '%sales_id_seq' AND remaining > 0";
                let reserves = till.run(query).await?.rows;
                Ok(reserves.is_empty().then(|| format!("edge node {nth} has no reserve of keys")))
            };
            till.wait_out(missing).await?;
        }
        Ok(())
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let Operation { level, action } = operation;
        if level == ConsistencyLevel::Eventual {
            return on_copy(session, async |till| self.act(till, &action).await).await;
        }
        session.set_consistency(level).await?;
        session.run("RESET statement_timeout").await?;
        self.act(session, &action).await
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let stored = session.run("SELECT receipt FROM sales").await?.numbers::<1>();
        let stored = Vec::from_iter(stored.iter().map(|[receipt]| receipt.cast_unsigned()));
        let sold = format!("SELECT sum(sold) FROM shelves WHERE id < {STRAY_IDS}");
        let total = session.run(&sold).await?.number()?;
        let refused = self.receipts_with(Outcome::Aborted).into_iter();
        let refused = refused.filter(|receipt| stored.contains(receipt));
        none_of(refused.map(|receipt| format!("sale {receipt} was refused, and is stored")))?;
        let acknowledged = self.receipts_with(Outcome::Committed);
        let outcome =
            hand_off::Outcome { acknowledged, in_table: stored, on_record: Vec::new(), total };
        none_of(outcome.violations())?;
        for nth in 0..self.shops {
            await_own_sales(session, nth).await?;
        }
        Ok(())
    }
}

impl Shops {
    /// The same configuration, which draws the operations of `role`.
    pub fn for_role(&self, role: Role) -> Self {
        Self { shops: self.shops, layout: self.layout, role, receipts: RefCell::default() }
    }

    async fn act(&self, session: &mut Session, action: &Action) -> Result<()> {
        match *action {
            Action::Sell { receipt, item } => self.sell(session, receipt, item).await,
            Action::Price { item, cents: Some(cents) } => {
                let upsert = "INSERT INTO prices (id, cents) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET cents = excluded.cents";
                session.query(upsert, &[item, cents]).await.map(drop)
            }
            Action::Price { item, cents: None } => {
                session.query("DELETE FROM prices WHERE id = $1", &[item]).await.map(drop)
            }
            Action::Change(ref statement) => match session.run(statement).await {
                Err(error) if error.is_one_of(CHANGE_ERRORS) => Ok(()),
                answer => answer.map(drop),
            },
        }
    }

    async fn sell(&self, session: &mut Session, receipt: i64, item: i64) -> Result<()> {
        let shop = session.edge().unwrap_or(receipt as usize % self.shops);
        let insert = format!(
            "INSERT INTO sales (shop, receipt, item) VALUES ('s{shop}', $1, {item}) RETURNING id"
        );
        let body = async |session: &mut Session| {
            let id = session.query(&insert, &[receipt]).await?.number()?;
            let count = "UPDATE shelves SET sold = sold + 1 WHERE id = $1";
            require!(session.query(count, &[item]).await?.count() == 1, "item {item} is gone");
            Ok(id)
        };
        let (outcome, id) = session.transaction(IsolationLevel::ReadCommitted, body).await;
        self.receipts.borrow_mut().push((receipt, outcome));
        let own = format!("SELECT receipt FROM sales WHERE shop = 's{shop}' AND id = $1");
        let found = session.query(&own, &[id?]).await?.numbers::<1>();
        require!(found == [[receipt]], "a session reads its sale {receipt} as {found:?}");
        Ok(())
    }

    fn receipts_with(&self, wanted: Outcome) -> Vec<u64> {
        let receipts = self.receipts.borrow();
        let matching = receipts.iter().filter(|(_, outcome)| *outcome == wanted);
        matching.map(|(receipt, _)| receipt.cast_unsigned()).collect()
    }
}

/// Waits until the `nth` edge node has its shop's sales as the centre has them.
async fn await_own_sales(centre: &mut Session, nth: usize) -> Result<()> {
    let query = format!("SELECT id, receipt, item FROM sales WHERE shop = 's{nth}' ORDER BY id");
    let mut till = centre.in_database(DATABASE);
    till.use_edge(nth).await?;
    let difference = async |centre: &mut Session| {
        let ours = centre.run(&query).await?.rows;
        let theirs = on_copy(&mut till, async |till| till.run(&query).await).await?.rows;
        Ok((ours != theirs).then(|| format!("shop {nth} has {theirs:?}, and the centre {ours:?}")))
    };
    centre.wait_out(difference).await
}
