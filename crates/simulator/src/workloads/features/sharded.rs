//! Reads a table with hash-sharded keys in their order, and changes their number of shards.

use super::{IS_SHARDED, nth_with, tables_with};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use crate::workloads::{Table, Workload};
use core_domain::IsolationLevel;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct Sharded {}

#[derive(Serialize, Deserialize)]
pub struct Operation {
    table: usize,
    /// Which of its B-tree indexes gets how many shards first.
    reshards: Option<(usize, u8)>,
    limit: usize,
}

impl Workload for Sharded {
    const NAME: &'static str = "sharded";
    /// An index that a concurrent change has in hand or has dropped; a rewrite beyond `transaction_memory`; an older cluster version.
    const EXPECTED: &'static [&'static str] = &["42P01", "42704", "53200", "55000", "55006"];
    type Operation = Operation;

    fn choose(_: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self {})
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        Operation {
            table: dice.index(60),
            reshards: dice.chance(10).then(|| (dice.index(60), dice.pick(&[2, 3, 8]))),
            limit: dice.pick(&[1, 5, 100_000]),
        }
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let Some(table) = nth_with(session, IS_SHARDED, operation.table) else { return Ok(()) };
        if let Some((nth, shards)) = operation.reshards.filter(|_| table.is_replaceable) {
            let query = format!(
                "SELECT c.relname FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
                 WHERE i.indrelid = '{}'::regclass AND c.relam = 403 ORDER BY 1",
                table.name
            );
            if let Some(index) = session.run(&query).await?.rows.iter().cycle().nth(nth) {
                session.run(&format!("ALTER INDEX {} SET (shards = {shards})", index[0])).await?;
            }
        }
        compare_orders(session, &table, operation.limit).await
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        for table in tables_with(session, IS_SHARDED) {
            compare_orders(session, &table, 100_000).await?;
        }
        Ok(())
    }
}

/// The merge of the shards gives what a sort gives, from both ends.
async fn compare_orders(session: &mut Session, table: &Table, limit: usize) -> Result<()> {
    let Table { name, indexed, .. } = table;
    let compare = async |session: &mut Session| {
        for (column, direction) in [("id", "ASC"), ("id", "DESC"), (*indexed, "DESC")] {
            let query = |key: &str| {
                format!(
                    "SELECT {column} AS value FROM {name} WHERE {column} IS NOT NULL ORDER BY {key} {direction} LIMIT {limit}"
                )
            };
            let merged = session.run(&query(column)).await?.rows;
            let sorted = session.run(&query(&format!("{column} + 0"))).await?.rows;
            require!(
                merged == sorted,
                "{name} by {column} is {sorted:?}, and its index gives {merged:?}"
            );
        }
        Ok(())
    };
    session.transaction(IsolationLevel::RepeatableRead, compare).await.1
}
