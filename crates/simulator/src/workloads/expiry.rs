//! Clients insert rows that have expired, and race the job to extend their lives.

use super::table::Layout;
use super::{Holds, ISOLATION_LEVELS, Table, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use crate::world::sleep_ms;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use testkit::check::Outcome;

const IDS: i64 = 3000;
const PATIENCE_SECONDS: u32 = 120;

#[derive(Serialize, Deserialize)]
pub struct Expiry {
    layout: Layout,
    holds: Holds,
    #[serde(skip)]
    extended: RefCell<Vec<i64>>,
}

/// Inserts three rows, and extends the one in the middle.
#[derive(Serialize, Deserialize)]
pub struct Operation {
    id: i64,
    isolation: usize,
    hold_ms: u64,
}

impl Workload for Expiry {
    const NAME: &'static str = "expiry";
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self {
            layout: Layout::choose(dice).unexpiring(),
            holds: Holds::choose(dice),
            extended: RefCell::default(),
        })
    }

    fn operation(&self, dice: &mut Dice, _at_ms: u64) -> Operation {
        Operation {
            id: 1 + dice.key(IDS),
            isolation: dice.index(ISOLATION_LEVELS.len()),
            hold_ms: self.holds.ms(dice),
        }
    }

    fn tables(&self) -> Vec<Table> {
        let table = Table::new("expiring", "ends bigint", IDS, self.layout).irreplaceable();
        vec![Table { lasting_rows: "ends > 0", ..table }]
    }

    fn setup(&self) -> Vec<String> {
        [
            "ALTER SYSTEM SET ttl_interval = '1s'",
            "ALTER TABLE expiring SET (ttl_expiration_expression = 'to_timestamp(ends)')",
        ]
        .map(str::to_owned)
        .into()
    }

    async fn run(
        &self,
        session: &mut Session,
        Operation { id, isolation, hold_ms }: Operation,
    ) -> Result<()> {
        session.query("INSERT INTO expiring (id, ends) SELECT $1::int8 + n, 0 FROM generate_series(-1, 1) n ON CONFLICT DO NOTHING", &[id]).await?;
        let mut is_found = false;
        let extend = async |session: &mut Session| {
            is_found = !session
                .query("UPDATE expiring SET ends = 2.1e9 WHERE id = $1 RETURNING id", &[id])
                .await?
                .rows
                .is_empty();
            session.hold(hold_ms).await;
            Ok(())
        };
        let (outcome, result) = session.transaction(ISOLATION_LEVELS[isolation], extend).await;
        self.extended
            .borrow_mut()
            .extend((is_found && outcome == Outcome::Committed).then_some(id));
        result
    }

    async fn wind_down(&self, session: &mut Session) -> Result<()> {
        for seconds in 0.. {
            let left =
                session.run("SELECT count(*) FROM expiring WHERE ends = 0").await?.number()?;
            if left == 0 {
                break;
            }
            require!(
                seconds < PATIENCE_SECONDS,
                "{left} expired rows stay: {:?}",
                session.run("TABLE shanghai.jobs LIMIT 3").await?.rows
            );
            sleep_ms(1000).await;
        }
        Ok(())
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let kept = session.run("SELECT id FROM expiring").await?.numbers();
        let lost = self.extended.borrow().iter().copied().find(|id| !kept.contains(&[*id]));
        require!(lost.is_none(), "row {lost:?} was deleted before it had expired");
        Ok(())
    }
}
