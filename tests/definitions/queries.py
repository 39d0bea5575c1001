"""Random queries and writes over a few small tables, with as many bare names as will bind.

Names in braces, such as `{k}`, get the seed's suffix later. The pools of names are small and
overlap, so that later changes collide with columns, tables, aliases and parameters.
"""

from dataclasses import dataclass, field, replace
from random import Random

# Each reads as another value under another DateStyle, TimeZone or IntervalStyle, or after a rename.
LITERALS = {
    "date": ["'01/02/2024'", "'02/01/2024'", "'2024-01-02'"],
    "timestamptz": ["'2024-01-02 00:00'", "'01/02/2024 09:00'"],
    "interval": ["'-1 2:00'", "'-1 day -02:00'"],
    "{mood}": ["'sad'", "'fine'"],
}


@dataclass(frozen=True)
class Column:
    name: str
    type: str
    qualifier: str | None = None
    # False for the sides of a column that USING has merged.
    is_bare: bool = True


TABLES = {
    "{t}": [("{k}", "int"), ("{a}", "int"), ("{d}", "date"), ("{e}", "{mood}")],
    "{u}": [("{spare}", "int"), ("{k}", "int"), ("{b}", "int"), ("{z}", "timestamptz")],
    "{w}": [("{k}", "bigint"), ("{a}", "int"), ("{c}", "int"), ("{i}", "interval")],
}
ALIASES = ["{x}", "{y}", "{t}", "{u}"]


def columns_of(table: str, qualifier: str | None) -> list[Column]:
    return [Column(name, type_, qualifier) for name, type_ in TABLES[table]]


@dataclass
class Scope:
    columns: list[Column] = field(default_factory=list)
    outer: "Scope | None" = None

    def spellings(self) -> list[tuple[str, str]]:
        """Each way to name a column, with its type. An inner name hides an outer one."""
        bare = [own.name for own in self.columns if own.is_bare]
        found = [(c.name, c.type) for c in self.columns if c.is_bare and bare.count(c.name) == 1] * 2
        qualified = [(f"{c.qualifier}.{c.name}", c.type) for c in self.columns if c.qualifier]
        found += [own for own in qualified if qualified.count(own) == 1]
        hidden = {*bare, *self.tables()}
        around = self.outer.spellings() if self.outer else []
        return found + [own for own in around if own[0].split(".")[0] not in hidden]

    def tables(self) -> list[str]:
        return sorted({own.qualifier for own in self.columns if own.qualifier})


class Generator:
    def __init__(self, random: Random) -> None:
        self.random = random
        # Checks, indexes and their kin allow neither subqueries nor stable functions.
        self.is_plain = False

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def integer(self, scope: Scope, depth: int = 2) -> str:
        names = [name for name, type_ in scope.spellings() if type_ in ("int", "bigint")]
        if depth == 0 or self.chance(0.45):
            if names and self.chance(0.9):
                return self.random.choice(names)
            return str(self.random.randint(1, 3))
        inner = self.integer(scope, depth - 1)
        match self.random.randrange(7 if self.is_plain else 8):
            case 0:
                return f"({inner} + {self.integer(scope, depth - 1)})"
            case 1:
                return f"{{f}}(({inner})::int)"
            case 2:
                return f"{{f}}(({inner})::smallint, {{n}} => 1)"
            case 3:
                return f"{{g}}({inner})"
            case 4:
                return f"{{h}}(({inner})::int, 2)"
            case 5:
                return f"length(({inner})::varchar)"
            case 6:
                return f"CASE WHEN {self.condition(scope, depth - 1)} THEN {inner} ELSE 0 END"
        source, within = self.source(scope, 0)
        return f"(SELECT max({self.integer(within, depth - 1)} + {self.own(within)}) FROM {source})"

    def own(self, scope: Scope) -> str:
        """A column of the innermost query, so that an aggregate belongs to that query."""
        return self.integer(Scope(scope.columns), 0)

    def condition(self, scope: Scope, depth: int = 2) -> str:
        typed = [own for own in scope.spellings() if own[1] in LITERALS]
        if typed and self.chance(0.45):
            return self.literal_test(*self.random.choice(typed))
        if depth > 0 and not self.is_plain and self.chance(0.3):
            source, within = self.source(scope, 0)
            return f"EXISTS (SELECT * FROM {source} WHERE {self.condition(within, depth - 1)})"
        operator = self.random.choice(["<", "<=", "<>", ">=", "="])
        return f"{self.integer(scope, depth)} {operator} {self.integer(scope, max(depth - 1, 0))}"

    def literal_test(self, column: str, type_: str) -> str:
        one, other = (self.random.choice(LITERALS[type_]) for _ in range(2))
        tests = [
            f"{column} <= {one}",
            f"{column} IN ({one}, {other})",
            f"{column} = ANY (ARRAY[{one}::{type_}])",
            f"{one} BETWEEN {column} AND {column}",
            f"CASE {column} WHEN {one} THEN true ELSE false END",
            f"nullif({column}, {one}) IS NULL",
            f"({column}, 1) > ({one}, 0)",
        ]
        if not self.is_plain:
            tests += [f"{one} IN (SELECT {column})", f"{column} IN (SELECT {column} EXCEPT SELECT {one})"]
        return self.random.choice(tests)

    def source(self, outer: Scope | None, joins: int, taken: tuple[str, ...] = ()) -> tuple[str, Scope]:
        """A FROM clause, and what it makes visible."""
        used = list(taken)
        sql, columns = self.item(used)
        for _ in range(joins):
            sql, columns = self.join(sql, columns, used)
        return sql, Scope(columns, outer)

    def item(self, used: list[str]) -> tuple[str, list[Column]]:
        table = self.random.choice(list(TABLES))
        kind = self.random.randrange(10)
        if kind < 5 and table not in used:
            used.append(table)
            return table, columns_of(table, table)
        alias = self.alias(used)
        columns = columns_of(table, alias)
        if kind == 5:
            columns[1] = replace(columns[1], name="{p}")
            return f"{table} {alias}({columns[0].name}, {{p}})", columns
        if kind == 6:
            return f"(SELECT * FROM {table}) {alias}", columns
        if kind == 7:
            rows = "unnest(ARRAY(SELECT {x} FROM {u} {x}))"
            return f"{rows} {alias}", columns_of("{u}", alias)
        return f"{table} {alias}", columns

    def alias(self, used: list[str]) -> str:
        used.append(self.random.choice([own for own in ALIASES if own not in used] or [f"j{len(used)}"]))
        return used[-1]

    def join(self, left: str, columns: list[Column], used: list[str]) -> tuple[str, list[Column]]:
        right, others = self.item(used)
        kind = self.random.choice(["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"])
        bare = [own.name for own in columns if own.is_bare]
        shared = [own for own in others if own.name in bare]
        if shared and all(bare.count(own.name) == 1 for own in shared) and self.chance(0.75):
            if self.chance(0.3):
                sql = f"{left} NATURAL {kind} {right}"
            else:
                shared = [self.random.choice(shared)]
                sql = f"{left} {kind} {right} USING ({shared[0].name})"
            names = {own.name for own in shared}
            sides = [replace(c, is_bare=c.is_bare and c.name not in names) for c in columns + others]
            columns = [replace(own, qualifier=None) for own in shared] + sides
        else:
            sql = f"{left} {kind} {right} ON {self.own(Scope(columns))} = {self.own(Scope(others))}"
            columns = columns + others
        if self.chance(0.2):
            alias = self.alias(used)
            columns = [replace(own, qualifier=alias) for own in columns if own.is_bare]
            if self.chance(0.5):
                columns = [replace(own, name=f"c{at}") for at, own in enumerate(columns)]
                alias += f"({', '.join(own.name for own in columns)})"
            sql = f"({sql}) {alias}"
        return sql, columns

    def output(self, scope: Scope) -> str:
        table = self.random.choice(scope.tables())
        # In PostgreSQL, only the row of a table has the same fields wherever it is read.
        rows = [f"{table}::text"] if table == "{w}" else []
        typed = [own for own in scope.spellings() if own[1] in LITERALS]
        values = [f"coalesce({name}, {self.random.choice(LITERALS[type_])})" for name, type_ in typed]
        choices = ["*", f"{table}.*", f"ROW({table}.*)::text", *rows, *values[:1]]
        if self.chance(0.05):
            return "'{t}'::regclass::oid = (SELECT min(tableoid) FROM {t})"
        return self.random.choice(choices) if self.chance(0.5) else self.integer(scope)

    def query(self, outer: Scope | None) -> str:
        """Returns one column of text, whatever it selects."""
        source, scope = self.source(outer, self.random.choice([0, 1, 1, 1, 2]))
        where = f" WHERE {self.condition(scope)}" if self.chance(0.6) else ""
        if self.chance(0.15):
            key = self.own(scope)
            rest = f"GROUP BY ROLLUP ({key}::int)" if self.chance(0.5) else "GROUP BY 1 ORDER BY {p}"
            sql = f"SELECT {key}::int AS {{p}}, sum({self.integer(scope, 1)}) FROM {source}{where} {rest}"
        else:
            outputs = ", ".join(self.output(scope) for _ in range(self.random.randint(1, 2)))
            sql = f"SELECT {outputs} FROM {source}{where}"
        if self.chance(0.2):
            return f"WITH {{y}} AS ({sql}) SELECT {{y}}::text FROM {{y}}"
        return f"SELECT q::text FROM ({sql}) q"

    def write(self, parameters: Scope) -> str:
        """A statement that changes table t."""
        alias = self.random.choice(["{t}", "{t}", "{x}"])
        target = "{t}" if alias == "{t}" else f"{{t}} AS {alias}"
        row = columns_of("{t}", alias)
        own = Scope(row, parameters)
        source, other = self.source(parameters, self.random.randrange(2), (alias,))
        both = Scope(row + other.columns, parameters)
        date, mood = (self.random.choice(LITERALS[type_]) for type_ in ("date", "{mood}"))
        values = f"({self.integer(parameters, 1)}, {self.integer(parameters, 1)}, {date}, {mood})"
        match self.random.randrange(8):
            case 0:
                return f"DELETE FROM {target} WHERE {self.condition(own)}"
            case 1:
                return f"DELETE FROM {target} USING {source} WHERE {self.condition(both, 1)}"
            case 2:
                assigned = f"{{a}} = {self.integer(own)}, {{d}} = {date}"
                return f"UPDATE {target} SET {assigned} WHERE {self.condition(own, 1)}"
            case 3:
                # A row may have several partners, so its new value must not depend on them.
                target_only = Scope([replace(column, is_bare=False) for column in row])
                assigned = f"({{a}}, {{e}}) = ({self.integer(target_only, 0)} + $1, {mood})"
                return f"UPDATE {target} SET {assigned} FROM {source} WHERE {self.condition(both, 1)}"
            case 4:
                action = f"UPDATE SET {{a}} = excluded.{{a}} + {alias}.{{a}}, {{d}} = excluded.{{d}}"
                arbiter = self.random.choice(["({k})", "ON CONSTRAINT {key}"])
                return f"INSERT INTO {target} VALUES {values} ON CONFLICT {arbiter} DO {action}"
            case 5:
                return f"INSERT INTO {{t}} SELECT *, {date} FROM (SELECT {{k}} + 10, {{c}} FROM {{w}}) s"
            case 6:
                gone = f"DELETE FROM {target} WHERE {self.condition(own, 1)} RETURNING *"
                return f"WITH gone AS ({gone}) INSERT INTO {{u}} SELECT 0, {{k}}, {{a}} FROM gone"
        joined = Scope(row + columns_of("{u}", "{u}"), parameters)
        return (
            f"MERGE INTO {target} USING {{u}} ON {alias}.{{k}} = {{u}}.{{k}}"
            f" WHEN MATCHED AND {self.condition(joined, 0)} THEN UPDATE SET {{a}} = {{b}}"
            f" WHEN NOT MATCHED THEN INSERT VALUES ({{k}}, {self.integer(parameters, 0)}, {date})"
        )
