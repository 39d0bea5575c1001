//! Replaces and reads values that are stored outside their rows, and a large object. Each value tells from its first bytes what the
//! rest must be, and has several chunks under the shrunk limits.

use super::{IS_LARGE, nth_with, tables_with};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use crate::workloads::table::STRAY_IDS;
use crate::workloads::{CONSISTENCY_LEVELS, Table, Workload};
use core_domain::limits::Limit;
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};
use std::cell::Cell;

const OBJECT: u32 = 7;

#[derive(Default, Serialize, Deserialize)]
pub struct Large {
    /// A cluster that starts on the previous release has none until it is upgraded.
    #[serde(skip)]
    has_object: Cell<bool>,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Replace { table: usize, row: usize, number: u64 },
    Read { table: usize, level: ConsistencyLevel },
    WriteObject { number: u64 },
    ReadObject,
}

impl Workload for Large {
    const NAME: &'static str = "large";
    type Operation = Operation;

    fn choose(_: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self::default())
    }

    fn operation(&self, dice: &mut Dice, number: u64) -> Operation {
        let table = dice.index(60);
        match dice.index(6) {
            0 => Operation::WriteObject { number },
            1 => Operation::ReadObject,
            2 | 3 => Operation::Read { table, level: dice.pick(&CONSISTENCY_LEVELS) },
            _ => Operation::Replace { table, row: dice.index(60), number },
        }
    }

    fn tune(&self, _: &mut Dice, cluster: &mut ClusterPlan) {
        cluster.shrunk_limits.extend([Limit::InlineValueBytes, Limit::ValueChunkBytes]);
    }

    async fn start(&self, session: &mut Session) -> Result<()> {
        let missing =
            format!("NOT EXISTS (SELECT FROM pg_largeobject_metadata WHERE oid = {OBJECT})");
        let create = format!("SELECT lo_from_bytea({OBJECT}, {}) WHERE {missing}", contents("1"));
        match session.run(&create).await {
            Ok(_) => self.has_object.set(true),
            Err(error) if error.is_one_of(&["55000", "23505"]) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Replace { table, row, number } => replace(session, table, row, number).await,
            Operation::Read { table, level } => {
                let Some(table) = nth_with(session, IS_LARGE, table) else { return Ok(()) };
                session.set_consistency(level).await?;
                check(session, &table).await
            }
            _ if !self.has_object.get() => {
                session.set_consistency(ConsistencyLevel::Strong).await?;
                self.start(session).await
            }
            Operation::WriteObject { number } => write_object(session, number).await,
            Operation::ReadObject => check_object(session).await,
        }
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        for table in tables_with(session, IS_LARGE) {
            check(session, &table).await?;
        }
        if self.has_object.get() { check_object(session).await } else { Ok(()) }
    }
}

/// The text for a `number`, both as SQL. One in five is short enough to stay in its row.
pub fn value(number: &str) -> String {
    format!("{number} || ':' || repeat(md5({number}::text), ({number} % 5)::int)")
}

/// The same for the large object, of up to four pages.
fn contents(number: &str) -> String {
    format!(
        "convert_to({number} || ':' || repeat(md5({number}::text), ({number} % 250)::int), 'UTF8')"
    )
}

async fn replace(session: &mut Session, table: usize, row: usize, number: u64) -> Result<()> {
    let may_update = |table: &Table| IS_LARGE(table) && !table.layout.features.untouched;
    let Some(table) = nth_with(session, may_update, table) else { return Ok(()) };
    session.set_consistency(ConsistencyLevel::Strong).await?;
    let rows = table.read(session, false).await?;
    let Some([id, _]) = rows.iter().cycle().nth(row).filter(|[id, _]| *id < STRAY_IDS) else {
        return Ok(());
    };
    let update =
        format!("UPDATE {} SET bulk = {} WHERE id = $1", table.name, value(&number.to_string()));
    session.query(&update, &[*id]).await.map(drop)
}

pub(super) async fn check(session: &mut Session, table: &Table) -> Result<()> {
    let (name, wanted) = (table.name, value("split_part(bulk, ':', 1)::bigint"));
    let torn = format!("SELECT id, bulk FROM {name} WHERE bulk IS DISTINCT FROM {wanted}");
    let torn = session.run(&torn).await?.rows;
    require!(torn.is_empty(), "{name} has torn values: {torn:?}");
    Ok(())
}

async fn write_object(session: &mut Session, number: u64) -> Result<()> {
    let body = async |session: &mut Session| {
        session.run(&format!("SELECT lo_truncate(lo_open({OBJECT}, 131072), 0)")).await?;
        session
            .run(&format!("SELECT lowrite(0, {})", contents(&number.to_string())))
            .await
            .map(drop)
    };
    session.set_consistency(ConsistencyLevel::Strong).await?;
    session.transaction(IsolationLevel::ReadCommitted, body).await.1
}

/// In two statements, between which others may write it.
async fn check_object(session: &mut Session) -> Result<()> {
    let body = async |session: &mut Session| {
        let read = |descriptor: &str, bytes| {
            format!("SELECT convert_from(loread({descriptor}, {bytes}), 'UTF8')")
        };
        let start = session.run(&read(&format!("lo_open({OBJECT}, 262144)"), 1000)).await?.rows;
        let text = start.concat().concat()
            + &session.run(&read("0", 10_000)).await?.rows.concat().concat();
        let number = text.split(':').next().and_then(|own| own.parse::<u64>().ok()).unwrap_or(0);
        let wanted = format!("SELECT convert_from({}, 'UTF8')", contents(&number.to_string()));
        require!(
            session.run(&wanted).await?.rows.concat() == [text.clone()],
            "the large object is torn: {text}"
        );
        Ok(())
    };
    session.set_consistency(ConsistencyLevel::Strong).await?;
    session.transaction(IsolationLevel::ReadCommitted, body).await.1
}
