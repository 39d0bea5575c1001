//! Pins plans for the statements of the other workloads, whose answers must not change. Blocks statements of its own, which
//! every node must refuse in the end.

use super::Workload;
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Error, Result, Session};
use serde::{Deserialize, Serialize};

const SWITCHES: [&str; 5] = ["seqscan", "indexscan", "nestloop", "hashjoin", "sort"];
const PROBES: i64 = 4;
const BLOCKED: &str = "53400";

#[derive(Serialize, Deserialize)]
pub struct Plans {
    nodes: usize,
}

/// `nth` selects among the plans that the nodes remember.
#[derive(Serialize, Deserialize)]
pub enum Operation {
    Pin { nth: usize },
    Switch { nth: usize, switch: usize },
    Unpin { nth: usize },
    Block { probe: i64, is_blocked: bool },
}

impl Workload for Plans {
    const NAME: &'static str = "plans";
    /// A plan whose node does not answer any more; a cluster that is being upgraded.
    const EXPECTED: &'static [&'static str] = &["42704", "55000"];
    type Operation = Operation;

    fn choose(_: &mut Dice, cluster: &ClusterPlan) -> Option<Self> {
        (!cluster.starts_on_previous_release).then_some(Self { nodes: cluster.nodes })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let nth = dice.index(1000);
        match dice.within(1..=10) {
            1..=3 => Operation::Pin { nth },
            4..=7 => Operation::Switch { nth, switch: dice.index(SWITCHES.len()) },
            8 => Operation::Unpin { nth },
            _ => Operation::Block { probe: dice.key(PROBES), is_blocked: dice.chance(70) },
        }
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        let call = match operation {
            Operation::Pin { nth } => recorded(session, nth)
                .await?
                .map(|[id, plan]| format!("pin_plan('{id}', '{plan}')")),
            Operation::Switch { nth, switch } => recorded(session, nth).await?.map(|[id, _]| {
                format!("pin_hints('{id}', 'Set(enable_{} off)')", SWITCHES[switch])
            }),
            Operation::Unpin { nth } => {
                recorded(session, nth).await?.map(|[id, _]| format!("unpin_plan('{id}')"))
            }
            Operation::Block { probe, is_blocked } => {
                is_refused(session, probe).await?;
                let function = if is_blocked { "block_statement" } else { "unblock_statement" };
                let condition = format!("query = 'SELECT $1 AS probe_{probe}'");
                Some(format!(
                    "{function}(queryid) FROM pg_stat_statements WHERE {condition} LIMIT 1"
                ))
            }
        };
        let Some(call) = call else { return Ok(()) };
        session.run(&format!("SELECT shanghai.{call}")).await.map(drop)
    }

    /// A pin would override the settings with which the final checks choose their indexes.
    async fn wind_down(&self, session: &mut Session) -> Result<()> {
        let pins = "shanghai.statement_rules WHERE kind = 'pin'";
        session.run(&format!("SELECT shanghai.unpin_plan(queryid) FROM {pins}")).await.map(drop)
    }

    /// A node that has missed a change reads it within seconds, so a difference counts only if it lasts.
    async fn verify(&self, session: &mut Session) -> Result<()> {
        let listed = "SELECT substr(query, 20) FROM shanghai.statement_rules WHERE kind = 'block'";
        let blocked = session.run(listed).await?.numbers::<1>();
        for machine in 0..self.nodes {
            session.use_machine(machine).await?;
            for probe in 0..PROBES {
                if is_refused(session, probe).await? != blocked.contains(&[probe]) {
                    return Err(Error::Lost);
                }
            }
        }
        Ok(())
    }
}

/// The ids of a statement and of one of its plans.
async fn recorded(session: &mut Session, nth: usize) -> Result<Option<[i64; 2]>> {
    let all = "SELECT queryid, plan_id FROM shanghai.plans WHERE hints IS NOT NULL ORDER BY 1, 2";
    let all = session.run(all).await?.numbers::<2>();
    Ok(nth.checked_rem(all.len()).map(|at| all[at]))
}

async fn is_refused(session: &mut Session, probe: i64) -> Result<bool> {
    match session.run(&format!("SELECT 1 AS probe_{probe}")).await {
        Err(error) if error.is_one_of(&[BLOCKED]) => Ok(true),
        answer => answer.map(|_| false),
    }
}
