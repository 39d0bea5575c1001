//! Replays a slot's stream as a consumer that knows no types would: it finds rows by the texts of their keys.

use super::{IS_PUBLISHED, tables_with};
use crate::dice::Dice;
use crate::schedule::ClusterPlan;
use crate::session::{Result, Session, require};
use crate::workloads::{Table, Workload};
use pgstream::pgoutput::{Field, Message, Relation, Tuple};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// Of the publication and the slot.
const NAME: &str = "replayed";

/// The indexed column, by the name of the table or partition and the key.
type Rows = BTreeMap<(String, Vec<String>), String>;

#[derive(Default, Serialize, Deserialize)]
pub struct Published {
    #[serde(skip)]
    rows: RefCell<Rows>,
    /// The end of the last transaction in `rows`.
    #[serde(skip)]
    position: Cell<u64>,
    #[serde(skip)]
    has_converged: Cell<bool>,
}

impl Workload for Published {
    const NAME: &'static str = "published";
    /// A reader on a lost node still has the slot.
    const EXPECTED: &'static [&'static str] = &["55006"];
    /// How many messages to read.
    type Operation = u64;

    fn choose(_: &mut Dice, _: &ClusterPlan) -> Option<Self> {
        Some(Self::default())
    }

    fn operation(&self, dice: &mut Dice, _: u64) -> u64 {
        dice.scaled(4..=2000)
    }

    async fn start(&self, session: &mut Session) -> Result<()> {
        session.create(&publication(NAME, &tables_with(session, IS_PUBLISHED))).await?;
        create_slot(session, NAME).await?;
        self.rows.replace(stored(session).await?);
        Ok(())
    }

    async fn run(&self, session: &mut Session, messages: u64) -> Result<()> {
        let (before, mut relations, mut changes) =
            (self.position.get(), BTreeMap::new(), Vec::new());
        for (at, message) in peek(session, NAME, NAME, messages).await? {
            if !matches!(message, Message::Commit { .. }) {
                changes.push(message);
                continue;
            }
            for change in std::mem::take(&mut changes) {
                match change {
                    Message::Relation(relation) => drop(relations.insert(relation.oid, relation)),
                    _ if at <= before => {}
                    _ => apply(&mut self.rows.borrow_mut(), &relations, &change)?,
                }
            }
            self.position.set(at.max(before));
        }
        if self.position.get() == before {
            Ok(())
        } else {
            confirm(session, NAME, self.position.get()).await
        }
    }

    async fn wind_down(&self, session: &mut Session) -> Result<()> {
        let difference = async |session: &mut Session| {
            self.run(session, 0).await?;
            let stored = stored(session).await?;
            let replayed = self.rows.borrow();
            let key = stored
                .keys()
                .chain(replayed.keys())
                .find(|key| stored.get(*key) != replayed.get(*key));
            Ok(key.map(|key| {
                format!(
                    "{key:?} is {:?}, and {:?} by the stream",
                    stored.get(key),
                    replayed.get(key)
                )
            }))
        };
        if !self.has_converged.get() {
            session.wait_out(difference).await?;
            self.has_converged.set(true);
        }
        drop_slot(session, NAME).await
    }
}

fn apply(rows: &mut Rows, relations: &BTreeMap<u32, Relation>, change: &Message) -> Result<()> {
    let (relation, old, new) = match change {
        Message::Insert { relation, new } => (relation, None, Some(new)),
        Message::Update { relation, old, new } => {
            (relation, Some(old.as_ref().map_or(new, |old| &old.fields)), Some(new))
        }
        Message::Delete { relation, old } => (relation, Some(&old.fields), None),
        Message::Truncate { relations: emptied, .. } => {
            rows.retain(|(name, _), _| emptied.iter().all(|oid| relations[oid].name != *name));
            return Ok(());
        }
        _ => return Ok(()),
    };
    let Relation { name, columns, .. } = &relations[relation];
    let key = |row: &Tuple| {
        let fields = columns.iter().zip(row).filter(|(column, _)| column.is_key);
        (name.clone(), fields.map(|(_, field)| text(field)).collect::<Vec<_>>())
    };
    if let Some(old) = old {
        require!(
            rows.remove(&key(old)).is_some(),
            "the stream changes {:?}, which it has not given",
            key(old)
        );
    }
    if let Some(new) = new {
        require!(
            rows.insert(key(new), text(&new[1])).is_none(),
            "the stream gives {:?} twice",
            key(new)
        );
    }
    Ok(())
}

fn text(field: &Field) -> String {
    match field {
        Field::Text(text) => String::from_utf8_lossy(text).into_owned(),
        _ => String::new(),
    }
}

async fn stored(session: &mut Session) -> Result<Rows> {
    let mut rows = Rows::new();
    for table in tables_with(session, IS_PUBLISHED) {
        for leaf in table.leaves() {
            let query =
                format!("SELECT {}, {} FROM {leaf}", table.indexed, table.layout.key.columns());
            for mut row in session.run(&query).await?.rows {
                let value = row.remove(0);
                rows.insert((leaf.clone(), row), value);
            }
        }
    }
    Ok(rows)
}

/// Partitions are published under their own names, because their TRUNCATE is not sent otherwise.
pub fn publication(name: &str, tables: &[Table]) -> String {
    let names = Vec::from_iter(tables.iter().map(|table| table.name)).join(", ");
    format!(
        "CREATE PUBLICATION {name} {} {names}",
        if tables.is_empty() { "" } else { "FOR TABLE" }
    )
}

pub async fn create_slot(session: &mut Session, slot: &str) -> Result<()> {
    session
        .create(&format!("SELECT pg_create_logical_replication_slot('{slot}', 'pgoutput')"))
        .await
}

pub async fn drop_slot(session: &mut Session, slot: &str) -> Result<()> {
    let sql = format!(
        "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{slot}'"
    );
    session.run(&sql).await.map(drop)
}

/// Unconfirmed messages, with their positions. A `count` of zero gives all.
pub async fn peek(
    session: &mut Session,
    slot: &str,
    publication: &str,
    count: u64,
) -> Result<Vec<(u64, Message)>> {
    let sql = format!(
        "SELECT lsn - '0/0', data FROM pg_logical_slot_peek_binary_changes('{slot}', NULL, {count}, \
         'proto_version', '1', 'publication_names', '{publication}')"
    );
    let decode = |row: &Vec<String>| {
        let bytes = hex::decode(&row[1][2..]).expect("a bytea");
        (row[0].parse().expect("a position"), Message::decode(bytes.into()).expect("a message"))
    };
    Ok(session.run(&sql).await?.rows.iter().map(decode).collect())
}

pub async fn confirm(session: &mut Session, slot: &str, position: u64) -> Result<()> {
    match session
        .run(&format!(
            "SELECT pg_replication_slot_advance('{slot}', pg_lsn({position}::numeric + 1))"
        ))
        .await
    {
        // The slot is further already.
        Err(error) if error.is_one_of(&["55000"]) => Ok(()),
        advanced => advanced.map(drop),
    }
}
