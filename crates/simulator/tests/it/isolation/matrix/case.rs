//! One cell of the matrix: its tables, its two transactions, and the queries that show what they left.

use super::changes::Change;
use testkit::session::{Answer, Failure, Session};

/// The role that owns the tables. Policies would not apply to a superuser.
pub const OWNER: &str = "app";

#[derive(Clone, Copy)]
pub struct Case {
    pub change: &'static Change,
    pub shape: Shape,
    pub role: Role,
    pub level: Level,
    /// The change puts off its locks, however small its tables are.
    pub is_online: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Plain,
    /// The table `child` has a foreign key to `t`.
    Referenced,
    /// Both transactions name the parent.
    Partitioned,
    /// The change names the parent, and the other transaction a partition.
    PartitionUsed,
    /// The change names a partition, and the other transaction the parent.
    PartitionChanged,
}

/// What the open transaction does before the fault, and after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Reads the table before and after.
    Reader,
    /// Reads the table before, and writes another.
    ReaderThatWrites,
    Writer,
    /// Takes its snapshot before, and first uses the table after.
    LateWriter,
    /// Writes before, and then alters the same table.
    WriterThatAlters,
    /// Writes before, and then alters another table.
    WriterThatAltersAnother,
    /// Makes the change before. The second transaction is the writer.
    Changer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

pub const ROLES: [Role; 7] = [
    Role::Reader,
    Role::ReaderThatWrites,
    Role::Writer,
    Role::LateWriter,
    Role::WriterThatAlters,
    Role::WriterThatAltersAnother,
    Role::Changer,
];
pub const LEVELS: [Level; 3] = [Level::ReadCommitted, Level::RepeatableRead, Level::Serializable];

/// What a client knows about its transaction.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The sorted lines of each answer, except COMMIT's.
    pub answers: Vec<Vec<String>>,
    pub failure: Option<Failure>,
}

const COLUMNS: &str = "id int PRIMARY KEY, a int, b int, d amount, m mood, r int4range, g int[]";

/// With statistics, the planner would prefer a scan of so few rows to an index.
const NO_STATISTICS: &str = "WITH (autovacuum_enabled = false)";

/// Duplicates `a`, leaves `b` NULL, overlaps `r`, and removes a row that a foreign key may need.
const WRITE: &str = "
    INSERT INTO {u} (id, a, d, m, r, g) VALUES (50, 1, -5, 'sad', '[1,3)', '{0}');
    UPDATE {u} SET a = 77 WHERE id = 2; DELETE FROM {u} WHERE id = 3";

/// The first transaction reads `witness` and the second writes it. If the first does not wait, it can
/// therefore only be ordered before the second.
const READ_WITNESS: &str = "TABLE witness";
const WRITE_WITNESS: &str = "INSERT INTO witness VALUES (1)";

impl Case {
    pub fn name(&self) -> String {
        let way = if self.is_online { "online" } else { "direct" };
        format!("{}/{:?}/{:?}/{:?}/{way}", self.change.name, self.shape, self.role, self.level)
    }

    /// A standalone statement cannot be left open. Write skew has no serial order, and REPEATABLE READ allows it: in
    /// PostgreSQL too, a REFRESH that has waited for a writer lacks that writer's rows.
    pub fn is_possible(&self) -> bool {
        let is_open_writer = matches!(
            self.role,
            Role::Writer | Role::WriterThatAlters | Role::WriterThatAltersAnother
        );
        let is_write_skew =
            is_open_writer && self.change.copies_snapshot && self.level == Level::RepeatableRead;
        !(is_write_skew || self.role == Role::Changer && self.change.is_standalone())
    }

    /// Creates the schema, and leaves `session` in it as its owner.
    pub fn create(&self, session: &mut Session, schema: &str) {
        session.run("RESET ROLE");
        session.commit(&format!("CREATE SCHEMA {schema} AUTHORIZATION {OWNER}"));
        enter(session, schema);
        session.commit(&self.setup());
    }

    pub fn setup(&self) -> String {
        let table = match self.shape {
            Shape::Plain | Shape::Referenced => {
                format!("CREATE TABLE t ({COLUMNS}) {NO_STATISTICS}")
            }
            Shape::Partitioned | Shape::PartitionUsed | Shape::PartitionChanged => format!(
                "CREATE TABLE t ({COLUMNS}) PARTITION BY RANGE (id);
                 CREATE TABLE t_low PARTITION OF t FOR VALUES FROM (0) TO (100) {NO_STATISTICS};
                 CREATE TABLE t_high PARTITION OF t FOR VALUES FROM (100) TO (200) {NO_STATISTICS};
                 INSERT INTO t VALUES (101, 5, 5, 5, 'ok', '[5,6)', '{{0}}')"
            ),
        };
        let child = match self.shape {
            Shape::Referenced => {
                "CREATE TABLE child (id int PRIMARY KEY, t_id int REFERENCES t);
                 INSERT INTO child VALUES (1, 1)"
            }
            _ => "",
        };
        self.named(&format!(
            "CREATE DOMAIN amount AS int; CREATE TYPE mood AS ENUM ('sad', 'ok');
             CREATE TABLE witness (n int); CREATE TABLE other (n int); {table}; {}; {child}; {}",
            insert("t", 1, 4),
            self.change.setup
        ))
    }

    /// What the first transaction sends before the fault.
    pub fn opening(&self) -> Vec<String> {
        let work = match self.role {
            Role::Reader => self.read(),
            Role::ReaderThatWrites => format!("{}; INSERT INTO other VALUES (1)", self.read()),
            Role::Writer | Role::WriterThatAlters | Role::WriterThatAltersAnother => self.write(),
            Role::LateWriter => "SELECT 1".into(),
            Role::Changer => self.named(self.change.sql),
        };
        vec![format!("{}; {READ_WITNESS}", self.begin()), work]
    }

    /// What it sends after the fault.
    pub fn closing(&self) -> Vec<String> {
        let work = match self.role {
            Role::Reader => Some(self.read()),
            Role::LateWriter => Some(self.write()),
            Role::WriterThatAlters => Some("ALTER TABLE t ADD own int DEFAULT 3".into()),
            Role::WriterThatAltersAnother => Some("ALTER TABLE other ADD own int".into()),
            Role::ReaderThatWrites | Role::Writer | Role::Changer => None,
        };
        work.into_iter().chain(["COMMIT".into()]).collect()
    }

    /// The transaction that runs during the fault.
    pub fn second(&self) -> Vec<String> {
        if self.change.is_standalone() {
            return vec![self.named(self.change.sql)];
        }
        let work =
            if self.role == Role::Changer { self.write() } else { self.named(self.change.sql) };
        vec![format!("{}; {work}", self.begin()), WRITE_WITNESS.into(), "COMMIT".into()]
    }

    /// Valid rows that each node inserts afterwards, with the schema that it then knows.
    pub fn probe(&self, node: usize) -> String {
        insert("t", 10 + 6 * node, 15 + 6 * node)
    }

    /// A query that has no rows once the change has committed.
    pub fn violations(&self) -> Option<String> {
        Some(self.named(self.change.violations)).filter(|sql| !sql.is_empty())
    }

    fn begin(&self) -> &'static str {
        match self.level {
            Level::ReadCommitted => "BEGIN",
            Level::RepeatableRead => "BEGIN ISOLATION LEVEL REPEATABLE READ",
            Level::Serializable => "BEGIN ISOLATION LEVEL SERIALIZABLE",
        }
    }

    /// The second query can use a new index. Serial values depend on the node, so they are left out.
    fn read(&self) -> String {
        self.named(&format!(
            "SELECT to_jsonb(x) - 's' FROM {{u}} x; SELECT id FROM {{u}} WHERE a = 2; {}",
            self.change.read
        ))
    }

    fn write(&self) -> String {
        let write = match (self.change.write, self.shape) {
            ("", Shape::Referenced) => &format!("{WRITE}; INSERT INTO child VALUES (2, 4)"),
            ("", _) => WRITE,
            (write, _) => write,
        };
        self.named(&format!("{write}; {}", self.change.read))
    }

    fn named(&self, sql: &str) -> String {
        let table = |partition_shape| if self.shape == partition_shape { "t_low" } else { "t" };
        sql.replace("{t}", table(Shape::PartitionChanged))
            .replace("{u}", table(Shape::PartitionUsed))
    }
}

fn insert(table: &str, from: usize, to: usize) -> String {
    format!(
        "INSERT INTO {table} (id, a, b, d, r, g)
         SELECT i, i, i, i, int4range(i, i + 1), ARRAY[0, i] FROM generate_series({from}, {to}) i"
    )
}

pub fn enter(session: &mut Session, schema: &str) {
    session.commit(&format!("SET ROLE {OWNER}; SET search_path = {schema}"));
}

impl Outcome {
    /// Sends more statements of the transaction, unless it has failed. A failure rolls it back.
    pub fn send(&mut self, session: &mut Session, statements: &[String]) {
        for sql in statements {
            if self.failure.is_some() {
                return;
            }
            match session.ask(sql) {
                Ok(_) if sql == "COMMIT" => {}
                Ok(mut lines) => {
                    lines.sort();
                    self.answers.push(lines);
                }
                Err(failure) => {
                    self.failure = Some(failure);
                    session.run("ROLLBACK");
                }
            }
        }
    }

    pub fn of(session: &mut Session, statements: &[String]) -> Self {
        let mut outcome = Self::default();
        outcome.send(session, statements);
        outcome
    }

    pub fn sqlstate(&self) -> Option<&str> {
        self.failure.as_ref().map(|failure| failure.sqlstate.as_str())
    }

    /// It was rolled back because of a conflict or an outage, and needs no place in a serial order.
    pub fn was_aborted(&self) -> bool {
        self.failure.as_ref().is_some_and(Failure::is_retryable)
    }
}

/// The rows, columns, constraints, indexes, triggers and policies of a schema, as sorted lines.
pub fn state(session: &mut Session, schema: &str) -> Vec<String> {
    session.run("RESET ROLE");
    // In PostgreSQL, a concurrent build that fails leaves an invalid index.
    let relations = format!(
        "(SELECT oid, relname::text, relkind FROM pg_class WHERE relnamespace = '{schema}'::regnamespace
             AND oid NOT IN (SELECT indexrelid FROM pg_index WHERE NOT indisvalid))"
    );
    let mut lines = session.rows(&format!(
        "WITH c AS {relations}
         SELECT 'relation', relname, relkind::text FROM c
         UNION ALL SELECT 'column', relname, concat_ws(' ', attname, format_type(atttypid, NULL), attnotnull)
             FROM c JOIN pg_attribute ON attrelid = c.oid WHERE relkind = 'r' AND attnum > 0 AND NOT attisdropped
         UNION ALL SELECT DISTINCT 'constraint', relname, concat_ws(' ', contype, convalidated)
             FROM c JOIN pg_constraint ON conrelid = c.oid
         UNION ALL SELECT 'trigger', relname, concat_ws(' ', tgname, tgenabled)
             FROM c JOIN pg_trigger ON tgrelid = c.oid WHERE tgname = 'marks'
         UNION ALL SELECT 'policy', relname, polname::text FROM c JOIN pg_policy ON polrelid = c.oid"
    ));
    let stored = lines.iter().filter_map(|line| {
        let relation = line.strip_prefix("relation|")?;
        relation.strip_suffix("|r").or(relation.strip_suffix("|m"))
    });
    let dumps: Vec<String> =
        stored.map(|name| format!("SELECT '{name}', to_jsonb(x) - 's' FROM {name} x")).collect();
    lines.extend(session.rows(&dumps.join(" UNION ALL ")));
    lines.sort();
    lines
}

/// A line of the state that says how a probe ended.
pub fn probe_line(node: usize, answer: Answer) -> String {
    format!("probe {node}: {}", answer.map_or_else(|failure| failure.sqlstate, |tag| tag.concat()))
}
