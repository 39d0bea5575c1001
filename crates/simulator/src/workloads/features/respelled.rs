//! Changes keys to equal values, such as 1.0 to 1.00.

use super::{IS_TAGGED, nth_with};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use crate::workloads::Workload;
use crate::workloads::keys::Key;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct Respelled {}

#[derive(Serialize, Deserialize)]
pub struct Operation {
    table: usize,
    row: usize,
    spelling: usize,
}

impl Workload for Respelled {
    const NAME: &'static str = "respelled";
    type Operation = Operation;

    fn choose(_: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self {})
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        Operation { table: dice.index(60), row: dice.index(60), spelling: dice.pick(&[0, 1, 1]) }
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let Some(table) = nth_with(session, IS_TAGGED, operation.table) else { return Ok(()) };
        let (name, Key::Tagged(tag)) = (table.name, table.layout.key) else { return Ok(()) };
        let rows = table.read(session, false).await?;
        require!(rows.is_sorted_by(|a, b| a[0] < b[0]), "{name} has equal keys: {rows:?}");
        let Some([id, _]) = rows.iter().cycle().nth(operation.row) else { return Ok(()) };
        let value = tag.type_and_spellings().1[operation.spelling];
        let update = format!("UPDATE {name} SET tag = '{value}' WHERE id = $1 AND tag = '{value}'");
        session.query(&update, &[*id]).await.map(drop)
    }
}
