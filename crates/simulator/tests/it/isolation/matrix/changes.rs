//! The schema changes and strong locks that the matrix crosses with open transactions.
//!
//! [`super::case`] describes the tables. `{t}` is the table that the change names, and `{u}` the one that the
//! other transaction uses. A writer inserts a row that violates every new constraint, so a change that
//! misses it leaves a state that no serial order has.

use super::case::Shape::{self, *};

#[derive(Clone, Copy)]
pub struct Change {
    pub name: &'static str,
    pub sql: &'static str,
    /// Where PostgreSQL allows it.
    pub shapes: &'static [Shape],
    /// Objects that it needs besides the shape's tables.
    pub setup: &'static str,
    /// A query that the other transaction adds to its own statements.
    pub read: &'static str,
    /// What a writer writes in place of its usual rows.
    pub write: &'static str,
    /// A query that has no rows once the change has committed.
    pub violations: &'static str,
    /// Where it changes nothing that a writer relies on, so that neither has to wait for the other.
    pub independent: &'static [Shape],
    /// It waits for readers of its target, and then copies rows as of its snapshot.
    pub copies_snapshot: bool,
}

const ALL: &[Shape] = &[Plain, Referenced, Partitioned, PartitionUsed, PartitionChanged];
/// The change names a table that is no partition.
const ROOTS: &[Shape] = &[Plain, Referenced, Partitioned, PartitionUsed];
/// The change names a table that stores rows.
const LEAVES: &[Shape] = &[Plain, Referenced, PartitionChanged];
const PARENTS: &[Shape] = &[Partitioned, PartitionUsed];
const UNPARTITIONED: &[Shape] = &[Plain, Referenced];
const UNREFERENCED: &[Shape] = &[Plain, Partitioned, PartitionUsed, PartitionChanged];

const DUPLICATES: &str = "SELECT a FROM {t} GROUP BY a HAVING count(*) > 1";
const LARGE: &str = "SELECT id FROM {t} WHERE a + 0 >= 50";
const ORPHANS: &str = "SELECT id FROM {t} WHERE a NOT IN (SELECT id FROM parent)";
const NEGATIVE: &str = "SELECT id FROM t WHERE d < 0";
const SAME_SERIALS: &str = "SELECT s FROM t GROUP BY s HAVING count(*) > 1";

const PARENT: &str =
    "CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent SELECT generate_series(1, 40)";
const NOTE: &str = "CREATE TABLE note (t_id int); INSERT INTO note VALUES (3)";
const TRIGGER_FUNCTION: &str = "CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN NEW.a := NEW.a + 1000; RETURN NEW; END $$";
const TRIGGER: &str = "CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN NEW.a := NEW.a + 1000; RETURN NEW; END $$;
    CREATE TRIGGER marks BEFORE INSERT ON {t} FOR EACH ROW EXECUTE FUNCTION mark()";
const POLICY: &str = "ALTER TABLE {t} ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
    CREATE POLICY everything ON {t} USING (true)";
const SERIAL: &str = "ALTER TABLE t ADD s serial";
const SPARE: &str = "CREATE TABLE spare (LIKE t); INSERT INTO spare (id, a, b) VALUES (201, 6, 6)";
const DEFAULT: &str = "CREATE TABLE t_rest PARTITION OF t DEFAULT";
const SPARE_AND_DEFAULT: &str = "CREATE TABLE t_rest PARTITION OF t DEFAULT;
    CREATE TABLE spare (LIKE t); INSERT INTO spare (id, a, b) VALUES (201, 6, 6)";
const ATTACH: &str = "ALTER TABLE t ATTACH PARTITION spare FOR VALUES FROM (200) TO (300)";
const PARTITION_OF: &str = "CREATE TABLE t_new PARTITION OF t FOR VALUES FROM (200) TO (300)";
const MISPLACED: &str = "SELECT id FROM t_rest WHERE id + 0 BETWEEN 200 AND 299";
const VIEW: &str = "CREATE MATERIALIZED VIEW summary AS SELECT id, a FROM t;
    CREATE UNIQUE INDEX ON summary (id); UPDATE t SET a = 9 WHERE id = 4";

/// Changes of the table that the other transaction uses, or of its parent or partition.
pub const DIRECT: &[Change] = &[
    change("index", ALL, "CREATE INDEX ON {t} (a)"),
    change("expression_index", ALL, "CREATE INDEX ON {t} ((a + 1))"),
    change("inverted_index", ALL, "CREATE INDEX ON {t} USING gin (g)"),
    change("unique_index", LEAVES, "CREATE UNIQUE INDEX ON {t} (a)").forbids(DUPLICATES),
    change("drop_index", ALL, "DROP INDEX by_a").after("CREATE INDEX by_a ON {t} (a)"),
    change("concurrent_index", LEAVES, "CREATE INDEX CONCURRENTLY ON {t} (a)"),
    change("concurrent_unique_index", LEAVES, "CREATE UNIQUE INDEX CONCURRENTLY ON {t} (a)")
        .forbids(DUPLICATES),
    change("concurrent_drop_index", LEAVES, "DROP INDEX CONCURRENTLY by_a")
        .after("CREATE INDEX by_a ON {t} (a)"),
    change("check", ALL, "ALTER TABLE {t} ADD CHECK (a < 50)").forbids(LARGE),
    change("check_not_valid", ALL, "ALTER TABLE {t} ADD CHECK (a < 50) NOT VALID"),
    change("validate_check", ALL, "ALTER TABLE {t} VALIDATE CONSTRAINT small")
        .after("ALTER TABLE {t} ADD CONSTRAINT small CHECK (a < 100) NOT VALID"),
    change("drop_check", ALL, "ALTER TABLE {t} DROP CONSTRAINT small")
        .after("ALTER TABLE {t} ADD CONSTRAINT small CHECK (a < 100)"),
    change("unique", LEAVES, "ALTER TABLE {t} ADD UNIQUE (a)").forbids(DUPLICATES),
    change("primary_key", &[Plain], "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (a)")
        .forbids(DUPLICATES),
    change("exclusion", LEAVES, "ALTER TABLE {t} ADD EXCLUDE USING gist (r WITH &&)")
        .forbids("SELECT x.id FROM {t} x, {t} y WHERE x.id < y.id AND NOT isempty(x.r * y.r)"),
    change("not_null", ALL, "ALTER TABLE {t} ALTER b SET NOT NULL")
        .forbids("SELECT id FROM {t} x WHERE to_jsonb(x) ->> 'b' IS NULL"),
    change("foreign_key_from", ALL, "ALTER TABLE {t} ADD FOREIGN KEY (a) REFERENCES parent")
        .after(PARENT)
        .forbids(ORPHANS),
    change("foreign_key_to", ALL, "ALTER TABLE note ADD FOREIGN KEY (t_id) REFERENCES {t}")
        .after(NOTE)
        .forbids("SELECT t_id FROM note WHERE t_id NOT IN (SELECT id FROM t)"),
    change(
        "new_referencing_table",
        ALL,
        "CREATE TABLE note (t_id int REFERENCES {t}); INSERT INTO note VALUES (3)",
    )
    .forbids("SELECT t_id FROM note WHERE t_id NOT IN (SELECT id FROM t)"),
    change("drop_foreign_key", &[Referenced], "ALTER TABLE child DROP CONSTRAINT child_t_id_fkey"),
    change(
        "trigger",
        ALL,
        "CREATE TRIGGER marks BEFORE INSERT ON {t} FOR EACH ROW EXECUTE FUNCTION mark()",
    )
    .after(TRIGGER_FUNCTION),
    change("drop_trigger", ALL, "DROP TRIGGER marks ON {t}").after(TRIGGER),
    change("disable_trigger", LEAVES, "ALTER TABLE {t} DISABLE TRIGGER marks").after(TRIGGER),
    change("policy", ALL, "CREATE POLICY small ON {t} AS RESTRICTIVE USING (id < 3)").after(POLICY),
    change("alter_policy", ALL, "ALTER POLICY everything ON {t} USING (id < 3)").after(POLICY),
    change(
        "row_security",
        ALL,
        "ALTER TABLE {t} ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
    ),
    change("add_column", ROOTS, "ALTER TABLE t ADD c int NOT NULL DEFAULT 7"),
    change(
        "add_generated_column",
        ROOTS,
        "ALTER TABLE t ADD c int GENERATED ALWAYS AS (a * 2) STORED",
    ),
    change("add_and_fill_column", ROOTS, "ALTER TABLE t ADD c int; UPDATE t SET c = a"),
    change("drop_column", ROOTS, "ALTER TABLE t DROP b"),
    change("retype_column", ROOTS, "ALTER TABLE t ALTER a TYPE bigint USING a * 2"),
    change("set_default", ALL, "ALTER TABLE {t} ALTER b SET DEFAULT 8"),
    change(
        "rename_column",
        ROOTS,
        "ALTER TABLE t RENAME a TO x; ALTER TABLE t RENAME b TO a; ALTER TABLE t RENAME x TO b",
    ),
    change("rename_table", ALL, "ALTER TABLE {t} RENAME TO renamed"),
    change(
        "swap_tables",
        &[Plain],
        "ALTER TABLE t RENAME TO retired; ALTER TABLE spare RENAME TO t",
    )
    .after(SPARE),
    change("truncate", UNREFERENCED, "TRUNCATE {t}"),
    change("truncate_cascade", ALL, "TRUNCATE {t} CASCADE"),
    change("truncate_restart", &[Plain, Partitioned, PartitionUsed], "TRUNCATE t RESTART IDENTITY")
        .after(SERIAL)
        .forbids(SAME_SERIALS),
    change("truncate_restart_cascade", ROOTS, "TRUNCATE t RESTART IDENTITY CASCADE")
        .after(SERIAL)
        .forbids(SAME_SERIALS),
    change("drop_table", ALL, "DROP TABLE {t} CASCADE"),
    change(
        "drop_and_recreate",
        ROOTS,
        "DROP TABLE t CASCADE;
         CREATE TABLE t (id int PRIMARY KEY, a int, b int, d amount, m mood, r int4range, g int[])",
    ),
    change("attach", PARENTS, ATTACH).after(SPARE),
    change("attach_with_default", PARENTS, ATTACH).after(SPARE_AND_DEFAULT),
    change(
        "attach_as_partition",
        UNPARTITIONED,
        "ALTER TABLE whole ATTACH PARTITION t FOR VALUES FROM (0) TO (50)",
    )
    .after("CREATE TABLE whole (LIKE t) PARTITION BY RANGE (id)")
    .forbids("SELECT id FROM t WHERE id + 0 >= 50"),
    change("partition_of", PARENTS, PARTITION_OF).independent_of(&[PartitionUsed]),
    change("partition_of_with_default", PARENTS, PARTITION_OF)
        .after(DEFAULT)
        .independent_of(&[PartitionUsed]),
    change("detach", PARENTS, "ALTER TABLE t DETACH PARTITION t_low"),
    change("detach_with_default", PARENTS, "ALTER TABLE t DETACH PARTITION t_low").after(DEFAULT),
    change("domain_check", ALL, "ALTER DOMAIN amount ADD CHECK (VALUE >= 0)").forbids(NEGATIVE),
    change("domain_not_null", ALL, "ALTER DOMAIN amount SET NOT NULL")
        .against("INSERT INTO {u} (id) VALUES (50)")
        .forbids("SELECT id FROM t x WHERE to_jsonb(x) ->> 'd' IS NULL"),
    change("enum_add_value", ALL, "ALTER TYPE mood ADD VALUE 'calm' BEFORE 'sad'"),
    change("enum_rename_value", ALL, "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'"),
    change("refresh", ROOTS, "REFRESH MATERIALIZED VIEW summary")
        .after(VIEW)
        .copying_its_snapshot()
        .read_by("TABLE summary"),
    change("concurrent_refresh", ROOTS, "REFRESH MATERIALIZED VIEW CONCURRENTLY summary")
        .after(VIEW)
        .read_by("TABLE summary"),
    change("replace_view", ROOTS, "CREATE OR REPLACE VIEW v AS SELECT b AS a FROM t WHERE id > 1")
        .after("CREATE VIEW v AS SELECT a FROM t")
        .read_by("TABLE v"),
    change(
        "lock_share_update_exclusive",
        ALL,
        "LOCK {t} IN SHARE UPDATE EXCLUSIVE MODE; TABLE {t}",
    )
    .independent_of(ALL),
    change("lock_share", ALL, "LOCK {t} IN SHARE MODE; TABLE {t}"),
    change("lock_share_row_exclusive", ALL, "LOCK {t} IN SHARE ROW EXCLUSIVE MODE; TABLE {t}"),
    change("lock_exclusive", ALL, "LOCK {t} IN EXCLUSIVE MODE; TABLE {t}"),
    change("lock_access_exclusive", ALL, "LOCK {t}; TABLE {t}; UPDATE {t} SET b = 0 WHERE id = 4"),
];

/// Changes that rely on a table which they do not name. The writer writes only that table.
pub const INDIRECT: &[Change] = &[
    change("attach_beside_default", &[Partitioned], ATTACH)
        .after(SPARE_AND_DEFAULT)
        .against("INSERT INTO t_rest (id) VALUES (250)")
        .forbids(MISPLACED),
    change("partition_of_beside_default", &[Partitioned], PARTITION_OF)
        .after(DEFAULT)
        .against("INSERT INTO t (id) VALUES (250)")
        .forbids(MISPLACED),
    change("partition_of_beside_nested_default", &[Partitioned], PARTITION_OF)
        .after(
            "CREATE TABLE t_rest PARTITION OF t DEFAULT PARTITION BY RANGE (id);
             CREATE TABLE t_leaf PARTITION OF t_rest DEFAULT",
        )
        .against("INSERT INTO t_leaf (id) VALUES (250)")
        .forbids(MISPLACED),
    change("attach_partitioned", &[Partitioned], ATTACH)
        .after(
            "CREATE TABLE spare (LIKE t) PARTITION BY RANGE (id);
             CREATE TABLE spare_leaf PARTITION OF spare DEFAULT",
        )
        .against("INSERT INTO spare_leaf (id) VALUES (350)")
        .forbids("SELECT id FROM spare_leaf WHERE id + 0 >= 300"),
    change("attach_to_referencing", &[Partitioned], ATTACH)
        .after(
            "CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent SELECT generate_series(1, 40);
             ALTER TABLE t ADD FOREIGN KEY (a) REFERENCES parent;
             CREATE TABLE spare (LIKE t); INSERT INTO spare (id, a) VALUES (201, 6)",
        )
        .against("DELETE FROM parent WHERE id = 6")
        .forbids(ORPHANS),
    change("detach_from_referenced", &[Partitioned], "ALTER TABLE t DETACH PARTITION t_high")
        .after("CREATE TABLE note (t_id int REFERENCES t)")
        .against("INSERT INTO note VALUES (101)")
        .forbids("SELECT t_id FROM note WHERE t_id NOT IN (SELECT id FROM t)"),
    change("validate_foreign_key", &[Plain], "ALTER TABLE t VALIDATE CONSTRAINT known")
        .after(
            "CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent SELECT generate_series(1, 40);
             ALTER TABLE t ADD CONSTRAINT known FOREIGN KEY (a) REFERENCES parent ON DELETE CASCADE NOT VALID",
        )
        .against("DELETE FROM parent WHERE id = 2")
        .forbids(ORPHANS),
    change("truncate_cascade_to_child", &[Referenced], "TRUNCATE t CASCADE")
        .against("INSERT INTO child VALUES (2, 4)")
        .forbids("SELECT id FROM child"),
    change("truncate_cascade_to_grandchild", &[Referenced], "TRUNCATE t CASCADE")
        .after("CREATE TABLE note (child_id int REFERENCES child)")
        .against("INSERT INTO note VALUES (1)")
        .forbids("SELECT child_id FROM note"),
    change("retype_referenced_key", &[Plain], "ALTER TABLE t ALTER id TYPE bigint USING id + 100")
        .after("CREATE TABLE note (t_id int REFERENCES t)")
        .against("INSERT INTO note VALUES (1)")
        .forbids("SELECT t_id FROM note WHERE t_id NOT IN (SELECT id FROM t)"),
    change("retype_referencing_column", &[Referenced], "ALTER TABLE child ALTER t_id TYPE bigint USING 3")
        .against("DELETE FROM t WHERE id = 3")
        .forbids("SELECT id FROM child WHERE t_id NOT IN (SELECT id FROM t)"),
    change("add_referencing_column", &[Plain], "ALTER TABLE t ADD c int DEFAULT 6 REFERENCES parent")
        .after(PARENT)
        .against("DELETE FROM parent WHERE id = 6")
        .forbids("SELECT id FROM t WHERE c NOT IN (SELECT id FROM parent)"),
    change("check_on_base_domain", &[Plain], "ALTER DOMAIN amount ADD CHECK (VALUE >= 0)")
        .after("CREATE DOMAIN price AS amount; CREATE TABLE note (p price)")
        .against("INSERT INTO note VALUES (-1)")
        .forbids("SELECT p FROM note WHERE p < 0"),
    change("drop_type_cascade", &[Plain, PartitionUsed], "DROP TYPE mood CASCADE"),
    change("drop_function_cascade", &[Plain, PartitionUsed], "DROP FUNCTION mark CASCADE").after(TRIGGER),
    change("add_attribute", &[Plain], "ALTER TYPE pair ADD ATTRIBUTE z int")
        .after("CREATE TYPE pair AS (x int, y int); CREATE TABLE note (p pair)")
        .against("INSERT INTO note (p.y) VALUES (2)"),
    change("restart_cascade_to_child", &[Referenced], "TRUNCATE t RESTART IDENTITY CASCADE")
        .after("CREATE TABLE note (s serial, t_id int REFERENCES t)")
        .against("INSERT INTO note (t_id) VALUES (NULL), (NULL)")
        .forbids("SELECT s FROM note GROUP BY s HAVING count(*) > 1"),
];

const fn change(name: &'static str, shapes: &'static [Shape], sql: &'static str) -> Change {
    Change {
        name,
        sql,
        shapes,
        setup: "",
        read: "",
        write: "",
        violations: "",
        independent: &[],
        copies_snapshot: false,
    }
}

impl Change {
    /// It cannot run in a transaction block.
    pub fn is_standalone(&self) -> bool {
        self.sql.contains("INDEX CONCURRENTLY")
    }

    const fn after(self, setup: &'static str) -> Self {
        Self { setup, ..self }
    }

    const fn read_by(self, read: &'static str) -> Self {
        Self { read, ..self }
    }

    const fn against(self, write: &'static str) -> Self {
        Self { write, ..self }
    }

    const fn independent_of(self, independent: &'static [Shape]) -> Self {
        Self { independent, ..self }
    }

    const fn copying_its_snapshot(self) -> Self {
        Self { copies_snapshot: true, ..self }
    }

    const fn forbids(self, violations: &'static str) -> Self {
        Self { violations, ..self }
    }
}
