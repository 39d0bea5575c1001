//! Writers that try to break constraints, while other clients add and drop them. No snapshot may have a constraint together with a
//! row that violates it.

use super::table::{Layout, Shape, Table};
use super::{FailPoints, Holds, ISOLATION_LEVELS, Workload};
use crate::dice::Dice;
use crate::faults::Injection;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use core_domain::IsolationLevel;
use core_domain::fail_points::FailPoint;
use serde::{Deserialize, Serialize};

const BOOKINGS: i64 = 30;
const ROOMS: i64 = 8;
const FOCUSES: &[Focus] =
    &[Focus::AllRules, Focus::AllRules, Focus::ReadMostly, Focus::NewTriggers];

const SETUP: &str = "CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.is_stamped := true; RETURN NEW; END $$;
    CREATE TABLE bystander (id int PRIMARY KEY, note int)";

const INSERT: &str = "INSERT INTO bookings VALUES ($1, $2, nullif($3::int, 0), int4range($4::int, $4::int + 3), false)";
const OR_UPDATE: &str = "ON CONFLICT (id) DO UPDATE SET code = excluded.code, room = excluded.room, during = excluded.during, is_stamped = false";

const PRESENT: &str = "SELECT conname FROM pg_constraint WHERE conrelid = 'bookings'::regclass
    UNION ALL SELECT tgname FROM pg_trigger WHERE tgrelid = 'bookings'::regclass";

#[derive(Serialize, Deserialize)]
pub struct Constraints {
    #[serde(default)]
    focus: Focus,
    /// They are there at the start.
    rules: Vec<Rule>,
    /// Of the operations, so many in a hundred add or drop one.
    change_percent: u64,
    /// The same for writers that go on to change the schema themselves.
    own_change_percent: u64,
    layout: Layout,
    holds: Holds,
}

/// A seed has time for some fifty operations, so a rare race needs a mix of its own.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Focus {
    #[default]
    AllRules,
    /// Few rooms, in a table that foreign keys do not lock.
    ReadMostly,
    /// Every writer that misses a new trigger leaves a violation, so none may pass a table lock.
    NewTriggers,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rule {
    Check,
    Unique,
    DeferredUnique,
    Exclusion,
    ForeignKey,
    CascadingKey,
    DeferredKey,
    Trigger,
}

#[derive(Serialize, Deserialize)]
pub enum Operation {
    /// Id, code, room and start.
    Book {
        values: [i64; 4],
        isolation: IsolationLevel,
        hold_ms: u64,
        changes_schema: bool,
    },
    /// The same in a statement of its own, and only if the id is free.
    Insert([i64; 4]),
    Cancel(i64),
    OpenRoom(i64),
    CloseRoom {
        room: i64,
        #[serde(default)]
        isolation: IsolationLevel,
        hold_ms: u64,
    },
    Add(Rule),
    Drop(Rule),
    Verify,
}

impl Rule {
    fn name(self) -> &'static str {
        match self {
            Self::Check => "small",
            Self::Unique => "distinct_codes",
            Self::DeferredUnique => "deferred_codes",
            Self::Exclusion => "no_overlap",
            Self::ForeignKey => "known_room",
            Self::CascadingKey => "cascading_room",
            Self::DeferredKey => "deferred_room",
            Self::Trigger => "stamps",
        }
    }

    fn addition(self) -> String {
        let definition = match self {
            Self::Check => "CHECK (code < 40)",
            Self::Unique => "UNIQUE (code)",
            Self::DeferredUnique => "UNIQUE (code) DEFERRABLE INITIALLY DEFERRED",
            Self::Exclusion => "EXCLUDE USING gist (during WITH &&)",
            Self::ForeignKey => "FOREIGN KEY (room) REFERENCES rooms",
            Self::CascadingKey => "FOREIGN KEY (room) REFERENCES rooms ON DELETE CASCADE",
            Self::DeferredKey => {
                "FOREIGN KEY (room) REFERENCES rooms DEFERRABLE INITIALLY DEFERRED"
            }
            Self::Trigger => {
                return "CREATE TRIGGER stamps BEFORE INSERT OR UPDATE ON bookings FOR EACH ROW EXECUTE FUNCTION stamp()".to_owned();
            }
        };
        format!("ALTER TABLE bookings ADD CONSTRAINT {} {definition}", self.name())
    }

    fn removal(self) -> String {
        match self {
            Self::Trigger => "DROP TRIGGER IF EXISTS stamps ON bookings".to_owned(),
            _ => format!("ALTER TABLE bookings DROP CONSTRAINT IF EXISTS {}", self.name()),
        }
    }

    /// The ids of the rows that violate it, in a form that the planner cannot answer from the constraint.
    fn violators(self) -> &'static str {
        match self {
            Self::Check => "SELECT id FROM bookings WHERE code + 0 >= 40",
            Self::Unique | Self::DeferredUnique => {
                "SELECT b.id FROM bookings a, bookings b WHERE a.id < b.id AND a.code + 0 = b.code + 0"
            }
            Self::Exclusion => {
                "SELECT b.id FROM bookings a, bookings b WHERE a.id < b.id AND NOT isempty(a.during * b.during)"
            }
            Self::ForeignKey | Self::CascadingKey | Self::DeferredKey => {
                // NULL is not in an empty table either.
                "SELECT id FROM bookings WHERE room IS NOT NULL AND room + 0 NOT IN (SELECT id FROM rooms)"
            }
            Self::Trigger => "SELECT id FROM bookings WHERE NOT is_stamped",
        }
    }
}

impl Workload for Constraints {
    const NAME: &'static str = "constraints";
    const SUITS_PROXY: bool = true;
    /// Violations, and a rule that exists already.
    const EXPECTED: &'static [&'static str] =
        &["23503", "23505", "23514", "23P01", "42710", "42P07"];
    const FAIL_POINTS: FailPoints =
        &[(FailPoint::HoldersPresumedDead, None), (FailPoint::TableClaimMissed, None)];
    type Operation = Operation;

    fn choose(dice: &mut Dice, cluster: &ClusterPlan) -> Option<Self> {
        let layout = Layout::choose(dice).untagged();
        let mut rules = vec![Rule::Check, Rule::Trigger];
        if layout.shape != Shape::Partitioned {
            rules.push(dice.pick(&[Rule::Unique, Rule::DeferredUnique]));
            rules.push(Rule::Exclusion);
        }
        rules.push(dice.pick(&[Rule::ForeignKey, Rule::CascadingKey, Rule::DeferredKey]));
        let kept = dice.pick(&rules);
        rules.retain(|rule| *rule == kept || dice.chance(30));
        let holds = Holds { any_per_mille: 700, ..Holds::choose(dice) };
        let is_spread = cluster.nodes > 1;
        let focus = if is_spread { dice.pick(FOCUSES) } else { Focus::AllRules };
        let (rules, change_percent) = match focus {
            Focus::AllRules => (rules, dice.pick(&[0, 10, 25, 25])),
            // A deferred key always locks its parent.
            Focus::ReadMostly => (vec![dice.pick(&[Rule::ForeignKey, Rule::CascadingKey])], 0),
            Focus::NewTriggers => (vec![Rule::Trigger], 35),
        };
        let is_broad = focus == Focus::AllRules;
        Some(Self {
            focus,
            rules,
            change_percent,
            own_change_percent: if is_broad { dice.pick(&[0, 30, 70, 70]) } else { 0 },
            layout: if is_broad {
                layout
            } else {
                Layout { has_index: layout.has_index, ..Layout::default() }
            },
            holds: if is_broad { holds } else { Holds { long_per_mille: 0, ..holds } },
        })
    }

    fn tune(&self, _: &mut Dice, cluster: &mut ClusterPlan) {
        // A leader that runs the oracle checks the schema epoch for the coordinator.
        cluster.moves_oracle &= self.focus != Focus::NewTriggers;
    }

    fn injections(&self) -> Vec<Injection> {
        let injection = |point, request: Option<&str>, per_mille, delay_ms_max| Injection {
            point,
            request: request.map(str::to_owned),
            per_mille,
            delay_ms_max,
        };
        match self.focus {
            Focus::AllRules | Focus::ReadMostly => Vec::new(),
            Focus::NewTriggers => vec![
                injection(FailPoint::TableClaimMissed, None, 1000, 1),
                injection(FailPoint::RequestDelayed, Some("one-phase commit"), 120, 1000),
            ],
        }
    }

    fn runs_alone(&self) -> bool {
        self.focus == Focus::NewTriggers
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> Operation {
        if dice.chance(self.change_percent) {
            let rule = dice.pick(&self.rules);
            return if dice.chance(50) { Operation::Add(rule) } else { Operation::Drop(rule) };
        }
        // The rolls select among the operations below.
        let (bookings, rooms, rolls) = match self.focus {
            Focus::AllRules => (BOOKINGS, ROOMS, 1..=22),
            Focus::ReadMostly => (BOOKINGS, 2, 4..=16),
            // A writer of an existing row would stop the schema change with its row lock.
            Focus::NewTriggers => (1000, ROOMS, 12..=22),
        };
        let (room, hold_ms) = (1 + dice.key(rooms), self.holds.ms(dice));
        let values = [dice.key(bookings), dice.key(60), dice.key(rooms + 1), dice.key(60)];
        let isolation = dice.pick(&ISOLATION_LEVELS);
        match dice.within(rolls) {
            1..=3 => Operation::Cancel(dice.key(BOOKINGS)),
            4..=6 => Operation::Verify,
            7 | 8 => Operation::OpenRoom(room),
            9 | 10 => Operation::CloseRoom { room, isolation, hold_ms },
            11 | 12 => Operation::Insert(values),
            _ => Operation::Book {
                values,
                isolation,
                changes_schema: dice.chance(self.own_change_percent),
                hold_ms,
            },
        }
    }

    fn tables(&self) -> Vec<Table> {
        let bookings = Table::new(
            "bookings",
            "code int, room bigint, during int4range, is_stamped bool",
            BOOKINGS,
            self.layout,
        );
        let rooms = Table::new("rooms", "floor int", ROOMS, self.layout)
            .with_rows(format!("SELECT generate_series(1, {ROOMS}), 0"));
        [bookings, rooms].map(|table| table.irreplaceable().ignoring_strays()).into()
    }

    fn setup(&self) -> Vec<String> {
        [SETUP.to_owned()]
            .into_iter()
            .chain(
                (self.focus == Focus::ReadMostly)
                    .then(|| "ALTER TABLE rooms SET (read_mostly = on)".to_owned()),
            )
            .chain(self.rules.iter().map(|rule| rule.addition()))
            .collect()
    }

    async fn run(&self, session: &mut Session, operation: Operation) -> Result<()> {
        match operation {
            Operation::Book { values, isolation, hold_ms, changes_schema } => {
                let body = async |session: &mut Session| {
                    session.query(&format!("{INSERT} {OR_UPDATE}"), &values).await?;
                    session.hold(hold_ms).await;
                    if changes_schema {
                        session
                            .run(&format!("ALTER TABLE bystander ALTER note SET DEFAULT {hold_ms}"))
                            .await?;
                    }
                    Ok(())
                };
                session.transaction(isolation, body).await.1
            }
            Operation::Insert(values) => session.query(INSERT, &values).await.map(drop),
            Operation::Cancel(id) => {
                session.query("DELETE FROM bookings WHERE id = $1", &[id]).await.map(drop)
            }
            Operation::OpenRoom(room) => session
                .query("INSERT INTO rooms VALUES ($1, 0) ON CONFLICT DO NOTHING", &[room])
                .await
                .map(drop),
            Operation::CloseRoom { room, isolation, hold_ms } => {
                let body = async |session: &mut Session| {
                    session.query("DELETE FROM rooms WHERE id = $1", &[room]).await?;
                    session.hold(hold_ms).await;
                    Ok(())
                };
                session.transaction(isolation, body).await.1
            }
            Operation::Add(rule) => {
                let (violators, addition) = (rule.violators(), rule.addition());
                let block = format!(
                    "LOCK bookings; DELETE FROM bookings WHERE id IN ({violators}); {addition}"
                );
                session
                    .transaction(IsolationLevel::ReadCommitted, async |session| {
                        session.run(&block).await.map(drop)
                    })
                    .await
                    .1
            }
            Operation::Drop(rule) => {
                self.verify(session).await?;
                session.run(&rule.removal()).await.map(drop)
            }
            Operation::Verify => self.verify(session).await,
        }
    }

    async fn verify(&self, session: &mut Session) -> Result<()> {
        let body = async |session: &mut Session| {
            let present = match self.change_percent {
                0 => self.rules.iter().map(|rule| rule.name().to_owned()).collect(),
                _ => session.query(PRESENT, &[]).await?.rows.concat(),
            };
            for rule in
                self.rules.iter().filter(|rule| present.iter().any(|name| name == rule.name()))
            {
                let ids = session.query(rule.violators(), &[]).await?.rows.concat();
                require!(ids.is_empty(), "the bookings {ids:?} violate {}", rule.name());
            }
            Ok(())
        };
        session.transaction(IsolationLevel::RepeatableRead, body).await.1
    }
}
