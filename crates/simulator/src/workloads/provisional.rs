//! Eventual sessions that insert an event and add one to a total. In the end each acknowledged event is there once, and the totals
//! count the events, also if a trigger does the adding. Writes to a few shared notes cause conflicts, which must all be resolvable.

use super::drills::await_stall;
use super::table::{Layout, STRAY_IDS, Table};
use super::{Holds, Workload, none_of};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Answer, DATABASE, Result, Session, require};
use crate::timeline::now_ms;
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use testkit::check::{Outcome, hand_off};

const EVENT_BOUND: i64 = 1 << 40;
const TOTALS: i64 = 3;
const STRATEGIES: [&str; 5] =
    ["last_write_wins", "first_write_wins", "merge_columns", "keep_both", "manual"];

#[derive(Serialize, Deserialize)]
pub struct Provisional {
    /// Of the notes.
    strategy: String,
    /// A trigger on the events adds to the total, instead of the client.
    #[serde(default)]
    has_trigger: bool,
    layout: Layout,
    holds: Holds,
    #[serde(skip)]
    events: RefCell<Vec<Event>>,
}

struct Event {
    id: i64,
    outcome: Outcome,
    /// On how many disks it was at its acknowledgement, and how many disks had been lost when it began. `None` if it went through Raft.
    copies: Option<(usize, usize)>,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    /// The session then reads the event at that level.
    Add {
        event: i64,
        total: i64,
        consistency: ConsistencyLevel,
        reads_at: Option<ConsistencyLevel>,
    },
    /// Delays the merges of a total.
    Lock {
        total: i64,
        hold_ms: u64,
    },
    Note {
        id: i64,
        value: Option<i64>,
        consistency: ConsistencyLevel,
    },
}

impl Workload for Provisional {
    const NAME: &'static str = "provisional";
    type Operation = Operation;

    fn choose(dice: &mut Dice, cluster: &ClusterPlan) -> Option<Self> {
        let (strategy, layout) =
            (dice.pick(&STRATEGIES).to_owned(), Layout::choose(dice).untagged().unexpiring());
        // The previous release refuses a strategy together with partitions or triggers.
        let is_upgraded = !cluster.starts_on_previous_release;
        let layout = if is_upgraded { layout } else { layout.plain() };
        let (holds, has_trigger) = (Holds::choose(dice), is_upgraded && dice.chance(40));
        Some(Self { strategy, has_trigger, layout, holds, events: RefCell::default() })
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        let total = dice.key(TOTALS);
        let consistency =
            if dice.chance(85) { ConsistencyLevel::Eventual } else { ConsistencyLevel::Strong };
        match dice.within(1..=10) {
            1 => Operation::Lock { total, hold_ms: self.holds.ms(dice) },
            2 | 3 => Operation::Note {
                id: total,
                value: dice.chance(80).then(|| dice.key(1000)),
                consistency,
            },
            _ => {
                let reads_at = dice.pick(&[
                    None,
                    None,
                    Some(ConsistencyLevel::Eventual),
                    Some(ConsistencyLevel::Causal),
                ]);
                Operation::Add { event: dice.key(EVENT_BOUND), total, consistency, reads_at }
            }
        }
    }

    fn tables(&self) -> Vec<Table> {
        let rows = format!("SELECT generate_series(0, {}), 0", TOTALS - 1);
        let totals = Table::new("totals", "n bigint", TOTALS, self.layout).with_rows(rows);
        let events = Table::new("events", "total bigint", EVENT_BOUND, self.layout);
        [events, totals, Table::new("notes", "value bigint", TOTALS, self.layout)]
            .map(|table| Table { takes_provisional_writes: true, ..table.irreplaceable() })
            .into()
    }

    fn setup(&self) -> Vec<String> {
        let mut setup = vec![format!(
            "ALTER TABLE events SET (conflict_resolution = 'last_write_wins');
             ALTER TABLE totals SET (conflict_resolution = 'merge_columns', merge.n = 'sum');
             ALTER TABLE notes SET (conflict_resolution = '{}')",
            self.strategy
        )];
        if self.has_trigger {
            setup.push(format!(
                "CREATE FUNCTION count_event() RETURNS trigger LANGUAGE plpgsql AS $$
                   BEGIN UPDATE totals SET n = n + 1 WHERE id = new.total; RETURN NULL; END $$;
                 CREATE TRIGGER counts AFTER INSERT ON events FOR EACH ROW WHEN (new.id < {STRAY_IDS})
                   EXECUTE FUNCTION count_event()"
            ));
        }
        setup
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Add { event, total, consistency, reads_at } => {
                session.set_consistency(consistency).await?;
                let is_provisional = self.add(session, event, total).await?;
                // An eventual read may miss a write that went through Raft.
                if let Some(level) =
                    reads_at.filter(|level| is_provisional || *level == ConsistencyLevel::Causal)
                {
                    session.set_consistency(level).await?;
                    let found = session
                        .query("SELECT total FROM events WHERE id = $1", &[event])
                        .await?
                        .rows;
                    require!(
                        found.len() == 1,
                        "a session does not see its event {event} at {level}"
                    );
                }
                Ok(())
            }
            Operation::Lock { total, hold_ms } => {
                let body = async |session: &mut Session| {
                    session
                        .query("SELECT n FROM totals WHERE id = $1 FOR UPDATE", &[total])
                        .await?;
                    session.hold(hold_ms).await;
                    Ok(())
                };
                session.transaction(IsolationLevel::ReadCommitted, body).await.1
            }
            Operation::Note { id, value, consistency } => {
                session.set_consistency(consistency).await?;
                let upsert = "INSERT INTO notes VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET value = excluded.value";
                match value {
                    Some(value) => session.query(upsert, &[id, value]).await.map(drop),
                    None => session.query("DELETE FROM notes WHERE id = $1", &[id]).await.map(drop),
                }
            }
        }
    }

    /// A prepared transaction locks the row of one provisional write. It and the next one are merged afterwards.
    async fn stall(&self, session: &mut Session) -> Result<()> {
        // A single node has no provisional writes.
        if session.world.machines().len() < 3 {
            return Ok(());
        }
        let id = STRAY_IDS + now_ms().cast_signed();
        let insert = |table: &str| format!("INSERT INTO {table} VALUES ({id}, 0)");
        session.roll_back_prepared().await?;
        session.leave_prepared(&insert("events")).await?;
        for table in ["events", "totals"] {
            let mut writer = session.in_database(DATABASE);
            writer.use_patiently(0).await?;
            writer.set_consistency(ConsistencyLevel::Eventual).await?;
            writer.run(&insert(table)).await?;
        }
        await_stall(session, "provisional_merges").await?;
        session.roll_back_prepared().await?;
        await_merge(session, "events", id).await?;
        await_merge(session, "totals", id).await?;
        for table in self.tables() {
            session.run(&table.stray_removal()).await?;
        }
        Ok(())
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let stored: Vec<u64> = session
            .run("SELECT id FROM events")
            .await?
            .numbers()
            .iter()
            .map(|[id]| id.cast_unsigned())
            .collect();
        let total = session.run("SELECT sum(n) FROM totals").await?.number()?;
        let disks_lost = session.world.disks_lost.get();
        let ids_where = |wanted: &dyn Fn(&Event) -> bool| -> Vec<u64> {
            self.events
                .borrow()
                .iter()
                .filter(|event| wanted(event))
                .map(|event| event.id.cast_unsigned())
                .collect()
        };
        let refused = ids_where(&|event| event.outcome == Outcome::Aborted);
        none_of(
            refused
                .iter()
                .filter(|id| stored.contains(id))
                .map(|id| format!("event {id} was refused, and is stored")),
        )?;
        // A disk that was already failing at the write may be lost after it.
        let has_survived = |(copies, lost_before): (usize, usize)| {
            copies > disks_lost - lost_before.saturating_sub(1)
        };
        let acknowledged = ids_where(&|event| {
            event.outcome == Outcome::Committed && event.copies.is_none_or(has_survived)
        });
        none_of(
            hand_off::Outcome { acknowledged, in_table: stored, on_record: Vec::new(), total }
                .violations(),
        )?;

        let open = "SELECT id FROM shanghai.conflicts WHERE is_open";
        for id in session.run(open).await?.rows.concat() {
            session.run(&format!("SELECT shanghai.resolve_conflict('{id}', 'table')")).await?;
        }
        none_of(
            session
                .run(open)
                .await?
                .rows
                .concat()
                .iter()
                .map(|id| format!("conflict {id} stays open")),
        )
    }
}

impl Provisional {
    /// Returns whether the write is provisional.
    async fn add(&self, session: &mut Session, id: i64, total: i64) -> Result<bool> {
        let lost_before = session.world.disks_lost.get();
        session.run("BEGIN").await?;
        session.query("INSERT INTO events VALUES ($1, $2)", &[id, total]).await?;
        if !self.has_trigger {
            session.query("UPDATE totals SET n = n + 1 WHERE id = $1", &[total]).await?;
        }
        let committed = session.run("COMMIT").await;
        let copies =
            committed.as_ref().ok().and_then(copies_of).map(|copies| (copies, lost_before));
        self.events.borrow_mut().push(Event {
            id,
            outcome: crate::session::outcome_of(&committed),
            copies,
        });
        committed.map(|_| copies.is_some())
    }
}

async fn await_merge(session: &mut Session, table: &str, id: i64) -> Result<()> {
    let missing = async |session: &mut Session| {
        let rows = session.run(&format!("SELECT FROM {table} WHERE id = {id}")).await?.rows;
        Ok(rows
            .is_empty()
            .then(|| format!("a write to {table} is not merged, although its row is free")))
    };
    session.wait_out(missing).await
}

fn copies_of(commit: &Answer) -> Option<usize> {
    commit
        .notices
        .iter()
        .find_map(|notice| notice.split_once("kept on ")?.1.split(' ').next()?.parse().ok())
}
