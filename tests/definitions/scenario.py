"""What one seed does: a schema, definitions in it, changes to it, and probes of the definitions."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from queries import LITERALS, TABLES, Column, Generator, Scope, columns_of

DEFINITIONS_PER_SEED = 4
CHANGES_PER_SEED = 4
NEW_COLUMNS = ["{k}", "{a}", "{b}", "{c}", "{p}", "{n}", "{t}", "{w}", "{x}", "{y}", "q", "{fresh}"]

SCHEMA = """
CREATE SCHEMA {s};
CREATE TYPE {mood} AS ENUM ('sad', 'fine');
CREATE TABLE {t} ({k} int CONSTRAINT {key} PRIMARY KEY, {a} int, {d} date, {e} {mood});
CREATE TABLE {u} ({spare} int, {k} int, {b} int, {z} timestamptz);
CREATE TABLE {w} ({k} bigint, {a} int, {c} int, {i} interval);
INSERT INTO {t} VALUES (1, 2, '2024-01-02', 'sad'), (2, 1, '2024-02-01', 'fine'), (3, 5, NULL, NULL);
INSERT INTO {u} VALUES (7, 1, 3, '2024-01-02 00:00+00'), (8, 2, 1, '2024-01-02 00:00+09'), (9, 4, 2, NULL);
INSERT INTO {w} VALUES (1, 2, 6, '-1 day +02:00'), (3, 1, 2, '-1 day -02:00'), (5, 3, 1, NULL);
CREATE FUNCTION {f}({p} int, {n} int DEFAULT 2) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 - $2';
CREATE FUNCTION {g}(anyelement) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1::int + 1';
CREATE FUNCTION {h}(VARIADIC int[]) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1[1] * 2'
"""
OVERLOADS = [
    "{f}(int)",
    "{f}({p} smallint, {n} int)",
    "{f}({p} int, {n} int, z int DEFAULT 0)",
    "{g}(int)",
    "{g}(bigint)",
    "{h}(int, int)",
    "length(varchar)",
]
NEW_ROWS = ["(11, 1, '2024-01-02', '{sad}')", "(12, 3, '2024-02-01', '{fine}')"]


@dataclass
class Definition:
    sql: str
    # Each runs in a transaction that is rolled back. They use the names that hold after the changes.
    probes: list[str]


@dataclass
class Change:
    sql: str
    # The placeholder that has another name afterwards, and that name.
    renames: tuple[str, str] | None = None


class Names(dict[str, str]):
    """The present name for each placeholder. A seed's objects all end with its number."""

    def __init__(self, seed: int) -> None:
        super().__init__(sad="sad", fine="fine")
        self.seed = seed

    def __missing__(self, key: str) -> str:
        return f"{key}{self.seed}"

    def fill(self, sql: str) -> str:
        return re.sub(r"\{(\w+)\}", lambda found: self[found[1]], sql)


class Scenario:
    def __init__(self, seed: int, reader: str) -> None:
        self.seed = seed
        self.reader = reader
        self.random = Random(seed)
        self.names = Names(seed)
        self.generator = Generator(self.random)
        self.columns = {table: [self.names.fill(name) for name, _ in own] for table, own in TABLES.items()}

    def settings(self) -> str:
        pick = self.random.choice
        return (
            f"SET DateStyle = '{pick(['ISO, MDY', 'ISO, DMY', 'SQL, DMY', 'German'])}';"
            f" SET TimeZone = '{pick(['UTC', 'Asia/Tokyo', 'America/New_York'])}';"
            f" SET IntervalStyle = {pick(['postgres', 'sql_standard', 'iso_8601'])}"
        )

    def definition(self, number: int) -> Definition:
        queries: list[Callable[[str], Definition]] = [self.view, self.function, self.procedure]
        others = [self.policy, self.materialized_view, self.on_table, self.on_table, self.apart]
        self.generator.is_plain = False
        return self.random.choice(queries * 3 + others)(f"def{number}")

    def view(self, name: str) -> Definition:
        sql = f"CREATE VIEW {name} AS {self.generator.query(None)}"
        return Definition(sql, [f"SELECT * FROM {{s}}.{name}"])

    def materialized_view(self, name: str) -> Definition:
        sql = f"CREATE MATERIALIZED VIEW {name} AS {self.generator.query(None)} WITH NO DATA"
        return Definition(sql, [f"REFRESH MATERIALIZED VIEW {{s}}.{name}; SELECT * FROM {{s}}.{name}"])

    def parameters(self, routine: str) -> tuple[str, Scope]:
        names = self.random.sample(["{p}", "{n}", "{b}", "{c}"], 2)
        scope = Scope([Column(name, "int", routine) for name in names])
        return ", ".join(f"{name} int" for name in names), scope

    def function(self, name: str) -> Definition:
        parameters, scope = self.parameters(name)
        if self.generator.chance(0.3):
            body = f"RETURNS bigint STABLE RETURN {self.generator.integer(scope, 3)}"
        else:
            volatility = self.random.choice(["STABLE", "VOLATILE"])
            body = f"RETURNS SETOF text {volatility} BEGIN ATOMIC {self.generator.query(scope)}; END"
        sql = f"CREATE FUNCTION {name}({parameters}) {body}"
        return Definition(sql, [f"SELECT * FROM {{s}}.{name}(2, 3)"])

    def procedure(self, name: str) -> Definition:
        parameters, scope = self.parameters(name)
        sql = f"CREATE PROCEDURE {name}({parameters}) BEGIN ATOMIC {self.generator.write(scope)}; END"
        rows = "SELECT r::text FROM {s}.{t} r UNION ALL SELECT r::text FROM {s}.{u} r"
        return Definition(sql, [f"CALL {{s}}.{name}(2, 3); {rows}"])

    def policy(self, name: str) -> Definition:
        condition = self.generator.condition(Scope(columns_of("{w}", "{w}")))
        sql = (
            f"CREATE POLICY {name} ON {{w}} USING ({condition});"
            f" ALTER TABLE {{w}} ENABLE ROW LEVEL SECURITY; GRANT USAGE ON SCHEMA {{s}} TO {self.reader};"
            f" GRANT SELECT ON {{t}}, {{u}}, {{w}} TO {self.reader}"
        )
        return Definition(sql, [f"SET LOCAL ROLE {self.reader}; SELECT * FROM {{s}}.{{w}}"])

    def on_table(self, name: str) -> Definition:
        """A definition that new rows of table t meet."""
        generator = self.generator
        generator.is_plain = True
        row = Scope(columns_of("{t}", "{t}"))
        new = Scope([Column(own.name, own.type, "new", is_bare=False) for own in row.columns])
        type_ = self.random.choice(list(LITERALS))
        trigger = (
            f"CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';"
            f" CREATE TRIGGER {name} BEFORE INSERT ON {{t}} FOR EACH ROW"
            f" WHEN ({generator.condition(new)}) EXECUTE FUNCTION {name}()"
        )
        choices = [
            f"ALTER TABLE {{t}} ADD CHECK ({generator.condition(row)}) NOT VALID",
            f"ALTER TABLE {{t}} ADD {name} int GENERATED ALWAYS AS ({generator.integer(row, 3)}) STORED",
            f"ALTER TABLE {{t}} ADD {name} int DEFAULT {generator.integer(Scope(), 3)}",
            f"ALTER TABLE {{t}} ADD {name} {type_} DEFAULT {self.random.choice(LITERALS[type_])}",
            f"CREATE UNIQUE INDEX ON {{t}} (({generator.integer(row)} % 10)) WHERE {generator.condition(row)}",
            trigger,
        ]
        probes = [f"INSERT INTO {{s}}.{{t}} VALUES {values} RETURNING *" for values in NEW_ROWS]
        return Definition(self.random.choice(choices), probes)

    def apart(self, name: str) -> Definition:
        """A domain's check, a parameter's default or a partition key."""
        generator = self.generator
        generator.is_plain = True
        type_ = self.random.choice(["int", *LITERALS])
        value = generator.integer(Scope(), 3) if type_ == "int" else self.random.choice(LITERALS[type_])
        match self.random.randrange(3):
            case 0:
                condition = generator.condition(Scope([Column("VALUE", type_)]))
                table, column = next((t, at) for t in TABLES for at, c in enumerate(TABLES[t]) if c[1] == type_)
                aliases = ", ".join(f"c{at}" for at in range(column + 1))
                rows = f"SELECT c{column} AS v FROM {{s}}.{table} r({aliases}) ORDER BY 1 LIMIT 1"
                probe = f"SELECT v::{{s}}.{name} FROM ({rows}) r"
                if table == "{u}":
                    probe = f"SELECT '2024-01-02 00:00+00'::{{s}}.{name}"
                return Definition(f"CREATE DOMAIN {name} AS {type_} CHECK ({condition})", [probe])
            case 1:
                header = f"CREATE FUNCTION {name}(v {type_} DEFAULT {value}) RETURNS {type_}"
                return Definition(f"{header} LANGUAGE sql AS 'SELECT $1'", [f"SELECT {{s}}.{name}()"])
        key = generator.integer(Scope(columns_of("{t}", None)), 3)
        sql = (
            f"CREATE TABLE {name} (LIKE {{t}}) PARTITION BY RANGE (({key} + {{a}}));"
            f" CREATE TABLE {name}_part PARTITION OF {name} FOR VALUES FROM (2) TO (14)"
        )
        return Definition(sql, [f"INSERT INTO {{s}}.{name} VALUES {values}" for values in NEW_ROWS])

    def change(self) -> Change:
        pick, fill = self.random.choice, self.names.fill
        table = pick(list(TABLES))
        alter = f"ALTER TABLE {{s}}.{table}"
        # These take their first names: by now, a placeholder may stand for a table's new one.
        column, other = (Names(self.seed).fill(pick(own)) for own in (NEW_COLUMNS, ["{x}", "{y}", "{new}"]))
        match self.random.randrange(12):
            case 0 | 1 | 2:
                return Change(f"{alter} ADD {column} int DEFAULT 3")
            case 3 | 4 | 5:
                at = self.random.randrange(len(self.columns[table]))
                old = self.columns[table][at]
                if column not in self.columns[table]:
                    self.columns[table][at] = column
                return Change(f"{alter} RENAME {old} TO {column}")
            case 6:
                return Change(f"{alter} RENAME TO {other}", (table.strip("{}"), other))
            case 7 | 8:
                function = f"{{s}}.{pick(OVERLOADS)} RETURNS int IMMUTABLE"
                return Change(f"CREATE FUNCTION {function} LANGUAGE sql AS 'SELECT 77'")
            case 9:
                name, types = pick([("f", "int, int"), ("g", "anyelement"), ("h", "int[]")])
                to = fill(pick(["{f}", "{g}", "{other}"]))
                return Change(f"ALTER FUNCTION {{s}}.{{{name}}}({types}) RENAME TO {to}", (name, to))
            case 10:
                return Change("ALTER TABLE {s}.{u} DROP {spare}")
        return pick(
            [
                Change("ALTER TYPE {s}.{mood} RENAME VALUE '{sad}' TO 'low'", ("sad", "low")),
                Change("ALTER TYPE {s}.{mood} RENAME TO feeling", ("mood", "feeling")),
                Change("ALTER TABLE {s}.{t} RENAME CONSTRAINT {key} TO main_key", ("key", "main_key")),
                Change(f"ALTER SCHEMA {{s}} RENAME TO moved{self.seed}", ("s", f"moved{self.seed}")),
            ]
        )
