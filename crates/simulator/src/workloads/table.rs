//! A workload's table, described so that other workloads can split, change and restore it.

use super::features::{Features, large};
use super::keys::{Key, Tag};
use crate::dice::Dice;
use crate::session::{Result, Session, require};
use core_domain::{ConsistencyLevel, IsolationLevel};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

pub const PARTITIONS: i64 = 3;
const FOCUS_MS: u64 = 3000;
/// From this id on, rows are *stray rows*: a checker has added them to another workload's table, with nothing but their keys.
pub const STRAY_IDS: i64 = 1 << 50;
/// From this id on, the rows of an expiring table have expired.
pub const EXPIRED_IDS: i64 = 2 * STRAY_IDS;

pub type Dump = BTreeSet<Vec<String>>;

/// Besides `columns` it has its [`Key`], and `spare`, which only schema changes use.
#[derive(Clone, Debug)]
pub struct Table {
    pub name: &'static str,
    pub columns: &'static str,
    /// An integer column that may get an index.
    pub indexed: &'static str,
    /// Ids are spread from zero to this.
    pub id_bound: i64,
    pub layout: Layout,
    /// A query for its first rows, with `id` and `columns`.
    pub rows: Option<String>,
    /// It has no object that a copy would lack, and its rows may be written anew.
    pub is_replaceable: bool,
    pub takes_provisional_writes: bool,
    /// Its workload does not see stray rows, so it may have some during the load.
    pub ignores_strays: bool,
    /// Holds for the rows that the table's own expiry leaves alone.
    pub lasting_rows: &'static str,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Layout {
    pub shape: Shape,
    /// It starts in so many ranges of its own. Zero: it shares one with other tables.
    pub ranges: i64,
    pub has_index: bool,
    pub key: Key,
    pub features: Features,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    #[default]
    Plain,
    Partitioned,
    /// By the foreign key of an empty table.
    Referenced,
}

impl Layout {
    pub fn choose(dice: &mut Dice) -> Self {
        let shape = dice.pick(&[Shape::Plain, Shape::Plain, Shape::Partitioned, Shape::Referenced]);
        // Most tables have none, and keep the shortest write paths. Others have many, so that the features meet.
        let percent = dice.pick(&[0, 0, 0, 20, 60]);
        let key = if dice.chance(percent) { Key::choose(dice) } else { Key::Bigint };
        let features = Features::choose(dice, percent);
        Self { shape, ranges: dice.pick(&[0, 1, 2, 3]), has_index: dice.chance(30), key, features }
    }

    /// For a workload that needs `id` alone as the key, or that accounts for every update.
    pub fn untagged(self) -> Self {
        let key = if matches!(self.key, Key::Tagged(_)) { Key::Numeric } else { self.key };
        Self { key, features: Features { untouched: true, ..self.features }, ..self }
    }

    /// For a table with an expiry of its own, or with a conflict strategy.
    pub fn unexpiring(self) -> Self {
        Self { features: Features { expiring: false, ..self.features }, ..self }
    }

    /// For a table that is truncated.
    pub fn unreferenced(self) -> Self {
        if self.shape == Shape::Referenced { self.plain() } else { self }
    }

    pub fn plain(self) -> Self {
        Self { shape: Shape::Plain, ..self }
    }
}

impl Table {
    pub fn new(name: &'static str, columns: &'static str, id_bound: i64, layout: Layout) -> Self {
        let indexed = columns.split(' ').next().expect("a text has a first word");
        Self {
            name,
            columns,
            indexed,
            id_bound,
            layout,
            rows: None,
            is_replaceable: true,
            takes_provisional_writes: false,
            ignores_strays: false,
            lasting_rows: "true",
        }
    }

    pub fn with_rows(self, query: String) -> Self {
        Self { rows: Some(query), ..self }
    }

    pub fn irreplaceable(self) -> Self {
        Self { is_replaceable: false, ..self }
    }

    pub fn ignoring_strays(self) -> Self {
        Self { ignores_strays: true, ..self }
    }

    /// Creates it without rows, and with `more_columns` after its workload's.
    pub fn definition(&self, more_columns: &str) -> String {
        let (Self { name, columns, indexed, .. }, Layout { key, features, .. }) =
            (self, self.layout);
        let mut block = String::new();
        if key == Key::Tagged(Tag::Citext) {
            block += "CREATE EXTENSION IF NOT EXISTS citext; ";
        }
        let mut columns = key.around(&format!("{columns}, {more_columns}"));
        if features.large {
            columns += &format!(", bulk text DEFAULT {}", large::value("1"));
        }
        block += &format!("CREATE TABLE {name} ({columns}, PRIMARY KEY ({}))", key.columns());
        match self.layout.shape {
            Shape::Plain => {}
            Shape::Partitioned => {
                block += " PARTITION BY RANGE (id)";
                for nth in 0..PARTITIONS {
                    block += &format!(
                        "; CREATE TABLE {} PARTITION OF {name} {}",
                        self.leaf(nth),
                        self.bounds(nth)
                    );
                }
            }
            Shape::Referenced => block += &format!("; {}", self.referrer(&format!("{name}_notes"))),
        }
        if self.layout.has_index {
            let included = if features.large { " INCLUDE (bulk)" } else { "" };
            block +=
                &format!("; CREATE INDEX {name}_{indexed}_idx ON {name} ({indexed}){included}");
        }
        if features.sharded {
            let mut changes = format!("ALTER INDEX {name}_pkey SET (shards = 3);");
            if self.layout.has_index {
                changes += &format!(" ALTER INDEX {name}_{indexed}_idx SET (shards = 2);");
            }
            block += &format!(
                "; DO $$ BEGIN {changes} EXCEPTION WHEN SQLSTATE '55000' THEN NULL; END $$"
            );
        }
        if features.vector_indexed {
            block += "; CREATE EXTENSION IF NOT EXISTS vector";
            block +=
                &format!("; CREATE INDEX ON {name} USING hnsw (({}) vector_l2_ops)", self.vector());
        }
        if features.expiring {
            let time = format!("CASE WHEN id >= {EXPIRED_IDS} THEN to_timestamp(0) END");
            block += &format!("; ALTER TABLE {name} SET (ttl_expiration_expression = '{time}')");
        }
        block
    }

    /// Creates a table with a foreign key to this one.
    pub fn referrer(&self, name: &str) -> String {
        let key = self.layout.key;
        let reference = format!("FOREIGN KEY ({}) REFERENCES {}", key.columns(), self.name);
        format!("CREATE TABLE {name} ({})", key.around(&reference))
    }

    /// The expression of its vector index.
    pub fn vector(&self) -> String {
        format!("ARRAY[coalesce({}::int4, 0), 0]::vector(2)", self.indexed)
    }

    /// Inserts a stray row, unless it is there.
    pub fn stray(&self, id: i64) -> String {
        format!(
            "INSERT INTO {} (id) VALUES ({id}) ON CONFLICT ({}) DO NOTHING",
            self.name,
            self.layout.key.columns()
        )
    }

    /// Deletes the stray rows that do not expire.
    pub fn stray_removal(&self) -> String {
        format!("DELETE FROM {} WHERE id >= {STRAY_IDS} AND id < {EXPIRED_IDS}", self.name)
    }

    /// The key and the workload's columns of all rows.
    pub async fn dump(&self, session: &mut Session) -> Result<Dump> {
        let names = Vec::from_iter(self.columns.split(", ").filter_map(|it| it.split(' ').next()));
        let query = format!(
            "SELECT {}, {} FROM {}",
            self.layout.key.columns(),
            names.join(", "),
            self.name
        );
        Ok(session.run(&query).await?.rows.into_iter().collect())
    }

    /// Each statement is a transaction of its own.
    pub fn creation(&self) -> Vec<String> {
        let (name, mut block) = (self.name, self.definition("spare int DEFAULT 0"));
        if let Some(rows) = &self.rows {
            block += &format!("; INSERT INTO {name} {rows}");
        }
        let splits = (0..self.layout.ranges).map(|nth| match (nth, self.layout.shape) {
            (0, _) | (_, Shape::Partitioned) => {
                format!("ALTER TABLE {} SPLIT APART", self.leaf(nth))
            }
            _ => format!(
                "ALTER TABLE {name} SPLIT AT VALUES ({})",
                self.id_bound * nth / self.layout.ranges
            ),
        });
        [block].into_iter().chain(splits).collect()
    }

    /// The table that stores the `nth` part of the ids.
    pub fn leaf(&self, nth: i64) -> String {
        match self.layout.shape {
            Shape::Partitioned => format!("{}_{nth}", self.name),
            Shape::Plain | Shape::Referenced => self.name.to_owned(),
        }
    }

    pub fn leaves(&self) -> BTreeSet<String> {
        (0..PARTITIONS).map(|nth| self.leaf(nth)).collect()
    }

    pub fn bounds(&self, nth: i64) -> String {
        let bound = |nth: i64| match nth {
            0 => "MINVALUE".to_owned(),
            PARTITIONS => "MAXVALUE".to_owned(),
            _ => (self.id_bound.max(PARTITIONS) * nth / PARTITIONS).to_string(),
        };
        format!("FOR VALUES FROM ({}) TO ({})", bound(nth), bound(nth + 1))
    }

    /// Checks each index of the indexed column, and drops it so that the planner takes the next. Returns how many there were.
    pub async fn verify_and_drop_indexes(&self, session: &mut Session) -> Result<u64> {
        let (Self { name, indexed, .. }, mut count) = (self, 0);
        loop {
            let plan = session.run(&format!("EXPLAIN {}", self.rows_by(indexed))).await?.rows;
            let mut used = plan.iter().filter_map(|line| line[0].split_once(" using "));
            let used = used
                .find_map(|(_, rest)| rest.split(' ').next().filter(|it| !it.contains("_pkey")));
            let Some(index) = used else { return Ok(count) };
            self.verify_index(session).await?;
            count += 1;
            match session.run(&format!("DROP INDEX {index}")).await {
                // It is a constraint's, or a part of the partitioned table's.
                Err(error) if error.is_one_of(&["2BP01"]) => {
                    let whole = match self.layout.shape {
                        Shape::Partitioned => format!("DROP INDEX {name}_{indexed}_idx"),
                        _ => format!("ALTER TABLE {name} DROP CONSTRAINT {index}"),
                    };
                    session.run(&whole).await?
                }
                dropped => dropped?,
            };
        }
    }

    fn rows_by(&self, value: &str) -> String {
        format!("SELECT id, {} FROM {} WHERE {value} >= -1000000", self.indexed, self.name)
    }

    /// An eventual read also shows provisional writes, which belong to no snapshot.
    pub fn keeps_snapshots_at(&self, level: ConsistencyLevel) -> bool {
        !self.takes_provisional_writes || level != ConsistencyLevel::Eventual
    }

    /// Each row's id and indexed column, sorted.
    pub async fn read(&self, session: &mut Session, by_index: bool) -> Result<Vec<[i64; 2]>> {
        let value = format!("{}{}", self.indexed, if by_index { "" } else { " + 0" });
        let mut rows = session.run(&self.rows_by(&value)).await?.numbers();
        rows.sort_unstable();
        Ok(rows)
    }

    /// The same through the column cache, within a transaction block.
    pub async fn read_cached(&self, session: &mut Session) -> Result<Vec<[i64; 2]>> {
        let sorted = format!("{} ORDER BY id + 0", self.rows_by(&format!("{} + 0", self.indexed)));
        session.run("SET LOCAL column_cache = on").await?;
        let mut rows = session.run(&sorted).await?.numbers();
        rows.sort_unstable();
        Ok(rows)
    }

    /// The same on all nodes, through a join and a GROUP BY that move the rows between them. Within a transaction block.
    pub async fn read_distributed(&self, session: &mut Session) -> Result<Vec<[i64; 2]>> {
        let Self { name, indexed, .. } = self;
        session.run("SET LOCAL distribution = on").await?;
        session.run("SET LOCAL executor = vectorized").await?;
        let joined = format!(
            "SELECT a.id, sum(b.{indexed} + 0) FROM {name} a JOIN {name} b ON a.id + 0 = b.id + 0 \
             WHERE b.{indexed} + 0 >= -1000000 GROUP BY a.id"
        );
        let mut rows = session.run(&joined).await?.numbers();
        rows.sort_unstable();
        Ok(rows)
    }

    /// The same through a join that sends each hashed row to the worker that reads its key. A row that goes astray comes twice.
    pub async fn read_aligned(&self, session: &mut Session) -> Result<Vec<[i64; 2]>> {
        let Self { name, indexed, .. } = self;
        session.run("SET LOCAL distribution = on").await?;
        session.run("SET LOCAL executor = vectorized").await?;
        let joined = format!(
            "SELECT coalesce(a.id, b.id), coalesce(b.{indexed}, -1) \
             FROM {name} a FULL JOIN {name} b ON a.id = b.id AND a.{indexed} <= b.{indexed}"
        );
        let mut rows = session.run(&joined).await?.numbers::<2>();
        rows.retain(|[id, _]| *id < STRAY_IDS);
        rows.sort_unstable();
        Ok(rows)
    }

    /// A scan by the indexed column finds the same rows as a scan of the table.
    pub async fn verify_index(&self, session: &mut Session) -> Result<()> {
        let name = self.name;
        let compare = async |session: &mut Session| {
            let (found, stored) =
                (self.read(session, true).await?, self.read(session, false).await?);
            require!(stored == found, "{name} has the rows {stored:?}, and its index {found:?}");
            Ok(())
        };
        session.transaction(IsolationLevel::RepeatableRead, compare).await.1
    }
}

/// A number for [`nth_table`]. For a few seconds, all workloads mostly choose the same one, so that their operations meet.
pub fn choose_table(dice: &mut Dice, at_ms: u64) -> usize {
    if dice.chance(70) { (at_ms / FOCUS_MS * 13) as usize } else { dice.index(60) }
}

/// The `nth` table of all workloads, counted round and round.
pub fn nth_table(session: &Session, nth: usize) -> Option<Table> {
    session.tables.get(nth % session.tables.len().max(1)).cloned()
}
