//! Writers change a published table, and note what they have changed. Readers collect its stream from any node. At some point
//! another database of the cluster subscribes.

use super::features::published::{confirm, drop_slot, peek};
use super::table::Layout;
use super::{Holds, ISOLATION_LEVELS, Table, Workload};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{DATABASE, Error, Result, Session, require};
use crate::world::sleep_ms;
use pgstream::pgoutput::{Field, Message, Tuple};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use testkit::check::Outcome;

/// The rows below this id are counters. Each transaction raises one even and one odd counter.
const COUNTERS: i64 = 12;
/// Each transaction has so many ids for its new rows.
const IDS_EACH: i64 = 100;
const ROWS: &str = "SELECT id, count FROM fed ORDER BY id";
const CONVERGENCE_SECONDS: u32 = 120;

/// Its letter in the protocol, and the row's id and count afterwards.
type Change = (char, i64, i64);

#[derive(Serialize, Deserialize)]
pub struct Feeds {
    layout: Layout,
    holds: Holds,
    /// Without it, the subscription's slot is the first, and begins the change log among running transactions.
    has_reader: bool,
    subscribes_at_ms: u64,
    #[serde(skip)]
    is_subscribed: Cell<bool>,
    #[serde(skip)]
    has_converged: Cell<bool>,
    #[serde(skip)]
    has_read_all: Cell<bool>,
    /// By their numbers.
    #[serde(skip)]
    history: RefCell<Vec<(Outcome, Vec<Change>)>>,
    /// The changes with their positions, by the ends of their transactions.
    #[serde(skip)]
    stream: RefCell<BTreeMap<u64, Vec<(u64, Change)>>>,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    Write(Write),
    Read { messages: u64, confirms: bool },
    Subscribe,
}

#[derive(Serialize, Deserialize)]
pub struct Write {
    counters: [i64; 2],
    new_rows: i64,
    /// The type that the transaction gives a column halfway, which rewrites the table.
    retypes: Option<String>,
    isolation: usize,
    hold_ms: u64,
}

impl Workload for Feeds {
    const NAME: &'static str = "feeds";
    /// Another client has the slot, or has made the same object; the publisher is away; a rewrite beyond `transaction_memory`.
    const EXPECTED: &'static [&'static str] = &["55006", "42710", "42P04", "08006", "53200"];
    type Operation = Operation;

    fn choose(dice: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        let (is_subscribed, has_converged, has_read_all, history, stream) = Default::default();
        Some(Self {
            layout: Layout::choose(dice).untagged(),
            holds: Holds::choose(dice),
            has_reader: dice.chance(70),
            subscribes_at_ms: dice.within(0..=15_000),
            is_subscribed,
            has_converged,
            has_read_all,
            history,
            stream,
        })
    }

    fn operation(&self, dice: &mut Dice, at_ms: u64) -> Operation {
        match dice.within(0..=99) {
            ..8 if at_ms >= self.subscribes_at_ms => Operation::Subscribe,
            ..25 if self.has_reader => {
                Operation::Read { messages: dice.scaled(1..=500), confirms: dice.chance(60) }
            }
            _ => Operation::Write(Write {
                counters: [0, 1].map(|parity| 2 * dice.key(COUNTERS / 2) + parity),
                new_rows: if dice.chance(5) { IDS_EACH - 2 } else { 2 },
                retypes: dice.chance(2).then(|| dice.pick(&["int", "bigint"]).to_owned()),
                isolation: dice.index(ISOLATION_LEVELS.len()),
                hold_ms: self.holds.ms(dice),
            }),
        }
    }

    fn tables(&self) -> Vec<Table> {
        let rows = format!("SELECT n, 0 FROM generate_series(0, {COUNTERS} - 1) n");
        vec![
            Table::new("fed", "count bigint", COUNTERS, self.layout)
                .with_rows(rows)
                .irreplaceable(),
        ]
    }

    fn setup(&self) -> Vec<String> {
        let publication = "CREATE PUBLICATION fed FOR TABLE fed WITH (publish_via_partition_root)";
        let slot = self
            .has_reader
            .then_some("SELECT pg_create_logical_replication_slot('reader', 'pgoutput')");
        [publication].into_iter().chain(slot).map(str::to_owned).collect()
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Write(write) => self.write(session, &write).await,
            Operation::Read { messages, confirms } => self.read(session, messages, confirms).await,
            Operation::Subscribe => self.audit_mirror(&mut self.mirror(session).await?).await,
        }
    }

    async fn wind_down(&self, session: &mut Session) -> Result<()> {
        self.converge(session).await?;
        if self.has_reader && !self.has_read_all.get() {
            self.read(session, 0, false).await?;
            self.has_read_all.set(true);
        }
        // A slot holds garbage collection back.
        drop_slot(session, "reader").await
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        if !self.has_reader {
            return Ok(());
        }
        let table = session.run(ROWS).await?.numbers();
        let mut unseen: BTreeMap<i64, _> = (1..).zip(self.history.borrow().clone()).collect();
        let mut rows: BTreeMap<i64, i64> = (0..COUNTERS).map(|id| (id, 0)).collect();
        for streamed in self.stream.borrow().values() {
            let changes: Vec<Change> = streamed.iter().map(|(_, change)| *change).collect();
            let written = changes.first().and_then(|(_, id, _)| unseen.remove(&(id / IDS_EACH)));
            let is_right = written
                .as_ref()
                .is_some_and(|(outcome, own)| *outcome != Outcome::Aborted && *own == changes);
            require!(is_right, "the stream has {changes:?}, and the history {written:?}");
            for (kind, id, count) in changes {
                let before = if kind == 'D' { rows.remove(&id) } else { rows.insert(id, count) };
                require!(
                    kind != 'U' || before == Some(count - 1),
                    "row {id} goes from {before:?} to {count} in the stream"
                );
            }
        }
        let lost = unseen.values().find(|(outcome, _)| *outcome == Outcome::Committed);
        require!(lost.is_none(), "the stream lacks {lost:?}");
        require!(
            rows.iter().map(|(id, count)| [*id, *count]).eq(table),
            "the stream does not add up to the table"
        );
        Ok(())
    }
}

impl Feeds {
    async fn write(&self, session: &mut Session, write: &Write) -> Result<()> {
        self.history.borrow_mut().push((Outcome::Unknown, Vec::new()));
        let number = self.history.borrow().len();
        let note = |change: Change| self.history.borrow_mut()[number - 1].1.push(change);
        let (first, end) = (number as i64 * IDS_EACH, number as i64 * IDS_EACH + write.new_rows);
        let body = async |session: &mut Session| {
            session.query("INSERT INTO fed (id, count) SELECT n, 0 FROM generate_series($1::int8, $2::int8 - 1) n", &[first, end]).await?;
            (first..end).for_each(|id| note(('I', id, 0)));
            if let Some(ty) = &write.retypes {
                session
                    .run(&format!("ALTER TABLE fed ALTER spare TYPE {ty} USING spare + 0"))
                    .await?;
            }
            session.hold(write.hold_ms).await;
            for id in write.counters {
                note((
                    'U',
                    id,
                    session
                        .query(
                            "UPDATE fed SET count = count + 1 WHERE id = $1 RETURNING count",
                            &[id],
                        )
                        .await?
                        .number()?,
                ));
            }
            session.query("DELETE FROM fed WHERE id = $1", &[first]).await?;
            note(('D', first, 0));
            Ok(())
        };
        let (outcome, result) = session.transaction(ISOLATION_LEVELS[write.isolation], body).await;
        self.history.borrow_mut()[number - 1].0 = outcome;
        result
    }

    /// Zero `messages` are all.
    async fn read(&self, session: &mut Session, messages: u64, confirms: bool) -> Result<()> {
        let (mut changes, mut last) = (Vec::new(), 0);
        for (at, message) in peek(session, "reader", "fed", messages).await? {
            let change = match message {
                Message::Insert { new, .. } => change('I', &new),
                Message::Update { new, .. } => change('U', &new),
                Message::Delete { old, .. } => change('D', &old.fields),
                Message::Commit { .. } => {
                    let mut stream = self.stream.borrow_mut();
                    let is_last = stream.keys().all(|end| *end < at);
                    require!(
                        is_last || stream.get(&at) == Some(&changes),
                        "at {at} an earlier read had {:?}, not {changes:?}",
                        stream.get(&at)
                    );
                    stream.insert(at, std::mem::take(&mut changes));
                    last = at;
                    continue;
                }
                _ => continue,
            };
            require!(at > last, "position {at} follows {last}");
            changes.push((at, change));
            last = at;
        }
        if !confirms || last == 0 {
            return Ok(());
        }
        confirm(session, "reader", last).await
    }

    /// A session in the subscriber's database. Each step may be done already.
    async fn mirror(&self, session: &mut Session) -> Result<Session> {
        let mut mirror = session.in_database("mirror");
        if !self.is_subscribed.get() {
            session.create("CREATE DATABASE mirror").await?;
            session
                .create("SELECT pg_create_logical_replication_slot('mirror', 'pgoutput')")
                .await?;
            // An attempt that another client has begun may yet fail.
            if session
                .run(
                    "SELECT FROM pg_replication_slots WHERE slot_name = 'mirror' AND NOT temporary",
                )
                .await?
                .rows
                .is_empty()
            {
                return Err(Error::Lost);
            }
        }
        mirror.use_machine(session.world.draw() as usize % 60).await?;
        if !self.is_subscribed.get() {
            mirror.create(
                "CREATE TABLE fed (id bigint PRIMARY KEY, count bigint, spare bigint, extra int, stamp float8, bulk text)",
            )
            .await?;
            mirror.create(&format!("CREATE SUBSCRIPTION mirror CONNECTION 'dbname={DATABASE}' PUBLICATION fed WITH (create_slot = false)")).await?;
            self.is_subscribed.set(true);
        }
        Ok(mirror)
    }

    async fn audit_mirror(&self, mirror: &mut Session) -> Result<()> {
        let sums = format!(
            "SELECT coalesce(sum(count * (id % 2)), 0), coalesce(sum(count), 0), count(*) FILTER (WHERE id > {COUNTERS} AND id % {IDS_EACH} = 1) FROM fed"
        );
        let [odd, all, transactions] = mirror.run(&sums).await?.numbers()[0];
        require!(
            odd == transactions && all == 2 * odd,
            "the subscriber has {transactions} transactions, and the counts {odd} of {all}"
        );
        Ok(())
    }

    /// Waits until the subscriber has the publisher's rows, and then ends its job.
    async fn converge(&self, session: &mut Session) -> Result<()> {
        let (mut mirror, mut seconds) = (self.mirror(session).await?, 0);
        while !self.has_converged.get()
            && mirror.run(ROWS).await?.rows != session.run(ROWS).await?.rows
        {
            require!(
                seconds < CONVERGENCE_SECONDS,
                "the subscriber differs: {:?}",
                mirror.run("TABLE shanghai.subscriptions").await?.rows
            );
            seconds += 1;
            sleep_ms(1000).await;
        }
        self.has_converged.set(true);
        mirror.run("DROP SUBSCRIPTION IF EXISTS mirror").await.map(drop)
    }
}

fn change(kind: char, row: &Tuple) -> Change {
    let number = |field: &Field| match field {
        Field::Text(text) => String::from_utf8_lossy(text).parse().expect("a number"),
        _ => 0,
    };
    (kind, number(&row[0]), number(&row[1]))
}
