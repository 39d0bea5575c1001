"""Random tables with their rows and indexes, and the SQL that creates them."""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from random import Random

from tree import Sql, quote, render
from values import KIND_OF_TYPE, NUMBERS, ZONES, value, weighted

Row = tuple[str | None, ...]

COLUMN_TYPES: dict[str, float] = {
    "int2": 2,
    "int4": 4,
    "int8": 2,
    "numeric": 1.5,
    "numeric(10,2)": 1.5,
    "float8": 1.5,
    "text": 3,
    "varchar(8)": 1.5,
    "char(3)": 1.5,
    "bool": 1.5,
    "date": 1.5,
    "timestamp": 1.5,
    "timestamptz": 2,
}
DIRECTIONS: dict[str, float] = {"": 6, " DESC": 3, " NULLS FIRST": 1, " DESC NULLS LAST": 1}


@dataclass(frozen=True)
class Column:
    name: str
    type: str
    not_null: bool = False
    # Roughly the number of distinct values.
    spread: int = 8


@dataclass(frozen=True)
class Index:
    # Pairs of a column and a direction.
    keys: tuple[tuple[str, str], ...]
    unique: bool = False
    # A partial index's column, and the text that follows it in the condition.
    condition: tuple[str, str] | None = None
    # Zero if it is not hash-sharded.
    shards: int = 0


@dataclass(frozen=True)
class Table:
    name: str
    columns: tuple[Column, ...]
    primary_key: tuple[str, ...]
    indexes: tuple[Index, ...]
    rows: tuple[Row, ...]
    analyzed: bool
    # Indexes are either maintained by the INSERT or built after it.
    indexes_first: bool
    key_shards: int = 0

    def access_paths(self) -> tuple[Index, ...]:
        key = Index(tuple((name, "") for name in self.primary_key), unique=True)
        return (key, *self.indexes) if self.primary_key else self.indexes

    def free_columns(self) -> list[Column]:
        """Those that no unique key depends on."""
        unique = {key for path in self.access_paths() if path.unique for key, _ in path.keys}
        unique |= {i.condition[0] for i in self.indexes if i.unique and i.condition}
        return [column for column in self.columns if column.name not in unique]

    def splits(self) -> list[str]:
        """Gives the table ranges of its own: up to three, if it has a primary key."""
        statements = [f"ALTER TABLE {self.name} SPLIT APART"]
        if self.primary_key and self.rows:
            names = [column.name for column in self.columns]
            # The rows are in random order. The second boundary is only the prefix of a key.
            key = [names.index(name) for name in self.primary_key]
            first, last = ([quote(self.rows[row][at]) for at in key] for row in (0, -1))
            statements.append(f"ALTER TABLE {self.name} SPLIT AT VALUES ({', '.join(first)})")
            statements.append(f"ALTER TABLE {self.name} SPLIT AT VALUES ({last[0]})")
        return statements

    def statements(self, shards: bool) -> list[str]:
        def options(count: int) -> str:
            return f" WITH (shards = {count})" if shards and count else ""

        parts = [f"{c.name} {c.type}{' NOT NULL' * c.not_null}" for c in self.columns]
        if self.primary_key:
            parts.append(f"PRIMARY KEY ({', '.join(self.primary_key)}){options(self.key_shards)}")
        indexes = [
            f"CREATE {'UNIQUE ' * index.unique}INDEX ON {self.name} "
            f"({', '.join(map(''.join, index.keys))}){options(index.shards)}"
            + (f" WHERE {''.join(index.condition)}" if index.condition else "")
            for index in self.indexes
        ]
        rows = ", ".join(f"({', '.join(map(quote, row))})" for row in self.rows)
        insert = [f"INSERT INTO {self.name} VALUES {rows}"] if rows else []
        return [
            f"CREATE TABLE {self.name} ({', '.join(parts)})",
            *(indexes + insert if self.indexes_first else insert + indexes),
            *[f"ANALYZE {self.name}"] * self.analyzed,
        ]


@dataclass(frozen=True)
class View:
    name: str
    query: Sql
    # Pairs of a name and a kind.
    columns: tuple[tuple[str, str], ...]
    rows_estimate: float


@dataclass(frozen=True)
class Schema:
    zone: str
    tables: tuple[Table, ...]
    views: tuple[View, ...] = ()

    def statements(self, splits: bool, shards: bool) -> list[str]:
        return [
            *(statement for table in self.tables for statement in table.statements(shards)),
            *(statement for table in self.tables if splits for statement in table.splits()),
            *(f"CREATE VIEW {view.name} AS {render(view.query, [])}" for view in self.views),
        ]


def random_tables(random: Random) -> Schema:
    zone = random.choice(list(ZONES))
    sizes = [random.randint(4, 12), random.randint(8, 30), random.randint(20, 60)]
    sizes += [random.choice([0, 1, 2, 5, 15, 40]) for _ in range(random.randint(0, 2))]
    if random.random() < 0.15:
        sizes[2] = random.randint(1100, 3000)
    analyzed = random.choice([0, 0.5, 1])
    tables = (
        random_table(random, zone, f"t{number}", size, random.random() < analyzed)
        for number, size in enumerate(sizes)
    )
    return Schema(zone, tuple(map(with_random_shards, tables)))


def with_random_shards(table: Table) -> Table:
    """Draws from a generator of its own, so that the shards do not change the rest of a seed."""
    random = Random(repr(table))
    key_shards, *counts = (random.choice([0, 0, 0, 0, 2, 3, 8]) for _ in range(1 + len(table.indexes)))
    indexes = tuple(replace(index, shards=count) for index, count in zip(table.indexes, counts))
    return replace(table, indexes=indexes, key_shards=key_shards)


def random_table(random: Random, zone: str, name: str, size: int, analyzed: bool) -> Table:
    keys: dict[tuple[str, ...], float] = {
        (): 2,
        ("id",): 5,
        ("a", "id"): 1.5,
        ("b", "id"): 1,
        ("b", "a"): 0.5,
    }
    primary_key = weighted(random, keys)
    id_type = random.choice(["int4", "int4", "int8"])
    columns = [Column("id", id_type, "id" in primary_key, size + 2)]
    for letter in "abcdef"[: random.randint(3, 6)]:
        type_name = "int4" if letter == "a" else weighted(random, COLUMN_TYPES)
        is_wide = size > 100 and KIND_OF_TYPE[type_name] in NUMBERS
        spread = random.choice([8, 60, 500]) if is_wide else 8
        not_null = letter in primary_key or random.random() < 0.12
        columns.append(Column(letter, type_name, not_null, spread))
    indexes = tuple(random_index(random, zone, columns) for _ in range(random.randint(0, 4)))
    rows = random_rows(random, zone, columns, size)
    if not primary_key:
        rows += random.choices(rows, k=size // 6)
    unique_keys = [[key for key, _ in index.keys] for index in indexes if index.unique]
    for key in filter(None, [list(primary_key), *unique_keys]):
        rows = without_duplicates(rows, columns, key)
    first = random.random() < 0.5
    return Table(name, tuple(columns), primary_key, indexes, tuple(rows), analyzed, first)


def random_rows(random: Random, zone: str, columns: list[Column], size: int) -> list[Row]:
    cells: list[list[str | None]] = []
    for column in columns:
        nulls = 0 if column.not_null else random.choice([0, 0.1, 0.2, 0.5])
        if column.name == "id":
            texts = [str(number) for number in random.sample(range(column.spread), size)]
        else:
            texts = [value(random, zone, column.type, column.spread) for _ in range(size)]
        cells.append([None if random.random() < nulls else text for text in texts])
    return list(zip(*cells))


def random_index(random: Random, zone: str, columns: list[Column]) -> Index:
    chosen = random.sample(columns, random.choice([1, 1, 2, 2, 3]))
    unique = random.random() < 0.2
    if unique and columns[0] not in chosen and (len(chosen) == 1 or columns[0].spread > 100):
        chosen.append(columns[0])
    condition = None
    if random.random() < 0.25:
        column = random.choice([c for c in columns if c.type != "timestamptz"])
        constant = quote(value(random, zone, column.type))
        tests = [" IS NOT NULL", " IS NULL", *(f" {op} {constant}" for op in ("=", ">", "<="))]
        condition = (column.name, random.choice(tests))
    keys = tuple((column.name, weighted(random, DIRECTIONS)) for column in chosen)
    return Index(keys, unique, condition)


def without_duplicates(rows: list[Row], columns: list[Column], key: list[str]) -> list[Row]:
    """Keeps the first row of each key, and all rows with a NULL in the key."""

    def canonical(text: str, column: Column) -> str:
        if KIND_OF_TYPE[column.type] in NUMBERS:
            return str(float(text) + 0.0)
        if column.type == "timestamptz" and "infinity" not in text:
            # Local midnight may equal a value that is spelled in UTC, from two hours earlier on.
            return str((datetime.fromisoformat(text[:19]) + timedelta(hours=2)).date())
        return text.rstrip()

    seen: set[tuple[str, ...]] = set()
    kept = []
    for row in rows:
        cells = [(text, column) for text, column in zip(row, columns) if column.name in key]
        found = tuple(canonical(text, column) for text, column in cells if text is not None)
        if len(found) < len(key) or found not in seen:
            seen.add(found)
            kept.append(row)
    return kept
