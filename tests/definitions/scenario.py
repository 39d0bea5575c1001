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
CREATE FUNCTION {h}(VARIADIC int[]) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1[1] * 2';
CREATE FUNCTION evaluate(expression text, relation regclass) RETURNS SETOF text LANGUAGE plpgsql
    AS $$ BEGIN RETURN QUERY EXECUTE format('SELECT (%s)::text FROM %s', expression, relation); END $$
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
IS_SHANGHAI = "current_setting('ttl_interval', true) IS NOT NULL"
ROW = Scope(columns_of("{t}", "{t}"))
NEW_ROWS = ["(11, 1, '2024-01-02', '{sad}')", "(12, 3, '2024-02-01', '{fine}')"]


@dataclass
class Definition:
    sql: str
    # Each runs in a transaction that is rolled back. They use the names that hold after the changes.
    probes: list[str]


def on_table(sql: str) -> Definition:
    """A definition that new rows of table t meet."""
    return Definition(sql, [f"INSERT INTO {{s}}.{{t}} VALUES {values} RETURNING *" for values in NEW_ROWS])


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

    def definition(self, number: int, kind: str | None = None) -> Definition:
        """One for the descriptor field `kind`, or else any, with queries the most likely."""
        queries = [Scenario.view, Scenario.routine, Scenario.routine]
        # A table has only one expiry expression.
        others = [own for own in KINDS.values() if own is not Scenario.expiration]
        make = KINDS[kind] if kind else self.random.choice(queries * 6 + others)
        self.generator.is_plain = False
        return make(self, f"def{number}")

    def routine(self, name: str) -> Definition:
        return self.random.choice([self.function, self.procedure])(name)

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

    def plain(self) -> Generator:
        self.generator.is_plain = True
        return self.generator

    def value(self) -> tuple[str, str]:
        """A type, and an expression of that type without columns."""
        type_ = self.random.choice(["int", *LITERALS])
        return type_, self.plain().integer(Scope(), 3) if type_ == "int" else self.random.choice(LITERALS[type_])

    def check(self, name: str) -> Definition:
        return on_table(f"ALTER TABLE {{t}} ADD CONSTRAINT {name} CHECK ({self.plain().condition(ROW)}) NOT VALID")

    def generated(self, name: str) -> Definition:
        return on_table(f"ALTER TABLE {{t}} ADD {name} int GENERATED ALWAYS AS ({self.plain().integer(ROW, 3)}) STORED")

    def default(self, name: str) -> Definition:
        type_, value = self.value()
        return on_table(f"ALTER TABLE {{t}} ADD {name} {type_} DEFAULT {value}")

    def index(self, name: str) -> Definition:
        key, predicate = self.plain().integer(ROW), self.plain().condition(ROW)
        return on_table(f"CREATE UNIQUE INDEX {name} ON {{t}} (({key} % 10)) WHERE {predicate}")

    def trigger(self, name: str) -> Definition:
        new = Scope([Column(own.name, own.type, "new", is_bare=False) for own in ROW.columns])
        return on_table(
            f"CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';"
            f" CREATE TRIGGER {name} BEFORE INSERT ON {{t}} FOR EACH ROW"
            f" WHEN ({self.plain().condition(new)}) EXECUTE FUNCTION {name}()"
        )

    def domain_check(self, name: str) -> Definition:
        type_ = self.random.choice(["int", *LITERALS])
        condition = self.plain().condition(Scope([Column("VALUE", type_)]))
        table, column = next((t, at) for t in TABLES for at, c in enumerate(TABLES[t]) if c[1] == type_)
        aliases = ", ".join(f"c{at}" for at in range(column + 1))
        rows = f"SELECT c{column} AS v FROM {{s}}.{table} r({aliases}) ORDER BY 1 LIMIT 1"
        probe = f"SELECT v::{{s}}.{name} FROM ({rows}) r"
        if table == "{u}":
            probe = f"SELECT '2024-01-02 00:00+00'::{{s}}.{name}"
        return Definition(f"CREATE DOMAIN {name} AS {type_} CHECK ({condition})", [probe])

    def domain_default(self, name: str) -> Definition:
        type_, value = self.value()
        sql = f"CREATE DOMAIN {name} AS {type_} DEFAULT {value}; CREATE TABLE {name}_user (v {name})"
        return Definition(sql, [f"INSERT INTO {{s}}.{name}_user DEFAULT VALUES RETURNING v"])

    def view_default(self, name: str) -> Definition:
        type_, value = self.value()
        sql = (
            f"CREATE TABLE {name}_base (v {type_}); CREATE VIEW {name} AS SELECT v FROM {name}_base;"
            f" ALTER VIEW {name} ALTER v SET DEFAULT {value}"
        )
        return Definition(sql, [f"INSERT INTO {{s}}.{name} DEFAULT VALUES RETURNING v"])

    def parameter_default(self, name: str) -> Definition:
        type_, value = self.value()
        header = f"CREATE FUNCTION {name}(v {type_} DEFAULT {value}) RETURNS {type_}"
        return Definition(f"{header} LANGUAGE sql AS 'SELECT $1'", [f"SELECT {{s}}.{name}()"])

    def partition_key(self, name: str) -> Definition:
        key = self.plain().integer(Scope(columns_of("{t}", None)), 3)
        sql = (
            f"CREATE TABLE {name} (LIKE {{t}}) PARTITION BY RANGE (({key} + {{a}}));"
            f" CREATE TABLE {name}_part PARTITION OF {name} FOR VALUES FROM (2) TO (14)"
        )
        return Definition(sql, [f"INSERT INTO {{s}}.{name} VALUES {values}" for values in NEW_ROWS])

    def row_filter(self, name: str) -> Definition:
        name, date = f"{name}_{self.seed}", self.random.choice(LITERALS["date"])
        condition = f"{{t}}.{{d}} <= {date} OR {{a}} > {{k}} + 1"
        sql = f"CREATE PUBLICATION {name} FOR TABLE {{t}} WHERE ({condition}) WITH (publish = 'insert')"
        text = f"SELECT rowfilter FROM pg_publication_tables WHERE pubname = '{name}'"
        return Definition(sql, [f"SELECT {{s}}.evaluate(({text}), '{{s}}.{{t}}')"])

    def expiration(self, name: str) -> Definition:
        """PostgreSQL lacks the option, so a view has the expression there."""
        date, time, interval, mood = (self.random.choice(own) for own in LITERALS.values())
        # The option reads times in UTC.
        time = time.removesuffix("'") + "+03'"
        value = (
            f"CASE WHEN {{t}}.{{d}} = {date} THEN {time} WHEN {{e}} = {mood} THEN to_timestamp({{k}})"
            f" ELSE to_timestamp({{a}}) + interval {interval} END"
        )
        sql = (
            f"CREATE VIEW {name} AS SELECT ({value})::text AS v FROM {{t}}; DO $do$ BEGIN IF {IS_SHANGHAI} THEN"
            f" ALTER TABLE {{t}} SET (ttl_expiration_expression = $e${value}$e$, ttl_pause = true); END IF; END $do$"
        )
        probe = (
            f"SELECT v FROM {{s}}.{name} WHERE NOT {IS_SHANGHAI} UNION ALL"
            " SELECT {s}.evaluate(substring(o FROM '=(.*)'), oid) FROM pg_class, unnest(reloptions) o"
            " WHERE oid = '{s}.{t}'::regclass AND o LIKE 'ttl_expiration%'"
        )
        return Definition(sql, [probe])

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


# By the descriptor field that holds the definition. The test that runs this program reads those fields from the source.
KINDS: dict[str, Callable[[Scenario, str], Definition]] = {
    "CheckConstraint.sql": Scenario.check,
    "ColumnDescriptor.default": Scenario.default,
    "DomainDescriptor.default": Scenario.domain_default,
    "DomainCheck.sql": Scenario.domain_check,
    "Generated.sql": Scenario.generated,
    "IndexDescriptor.predicate": Scenario.index,
    "IndexExpression.sql": Scenario.partition_key,
    "Listing.filter": Scenario.row_filter,
    "Materialized.definition": Scenario.materialized_view,
    "Parameter.default": Scenario.parameter_default,
    "PolicyExpression.sql": Scenario.policy,
    "RoutineBody": Scenario.routine,
    "TableOptions.expiration": Scenario.expiration,
    "TriggerDescriptor.when": Scenario.trigger,
    "ViewDescriptor.defaults": Scenario.view_default,
    "ViewDescriptor.definition": Scenario.view,
}
