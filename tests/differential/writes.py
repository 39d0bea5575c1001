"""Random writes between a seed's statements, which both servers get alike.

The writes depend on the seed alone, never on an answer, so every run of a seed has the same ones.
They violate no constraint, and their effect does not depend on the order in which rows are read.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count
from random import Random

from schema import Schema, Table, random_rows
from tree import quote
from values import value, weighted

# Greater than any id that a table starts with.
ID_OFFSET = 10_000


@dataclass(frozen=True)
class Step:
    """What precedes one statement."""

    # For the writer's session, with BEGIN, COMMIT and ROLLBACK.
    writes: tuple[str, ...]
    # Whether the writer's transaction stays open, with its locks, while the statement runs.
    is_open: bool
    # Writes in the statement's own transaction, which it must see.
    own_writes: tuple[str, ...]


def random_steps(schema: Schema, seed: int, share: float) -> Iterator[Step]:
    """One for each statement. About that share of them have a write."""
    random = Random(f"writes {seed}")
    writes = (random_write(random, schema, number) for number in count(1))
    is_open = False
    while True:
        sent = []
        if is_open and random.random() < 0.3:
            sent.append(random.choice(["COMMIT", "COMMIT", "ROLLBACK"]))
            is_open = False
        if random.random() < share:
            if not is_open and random.random() < 0.3:
                sent.append("BEGIN")
                is_open = True
            sent.append(next(writes))
        has_own = not is_open and random.random() < share / 2
        own = tuple(next(writes) for _ in range(random.randint(1, 2))) if has_own else ()
        yield Step(tuple(sent), is_open, own)


def random_write(random: Random, schema: Schema, number: int) -> str:
    table = random.choice(schema.tables)
    kind = weighted(random, {"insert": 4, "update": 4, "delete": 2, "move": 0.5})
    ids = table.columns[0].spread
    width = random.choice([1, 2, 1 + ids // 20, 1 + ids // 6])
    first = random.randrange(ids)
    where = f"id BETWEEN {first} AND {first + width - 1}"
    if kind == "delete":
        return f"DELETE FROM {table.name} WHERE {where}"
    if kind == "move":
        # Each move has an offset of its own, so the new keys are free.
        return f"UPDATE {table.name} SET id = id + {number * ID_OFFSET} WHERE {where}"
    if kind == "update" and table.free_columns():
        column = random.choice(table.free_columns())
        is_null = not column.not_null and random.random() < 0.15
        new = None if is_null else value(random, schema.zone, column.type, column.spread)
        where = random.choice([where, where, f"id % 5 = {first % 5}", f"a = {first % 8}"])
        return f"UPDATE {table.name} SET {column.name} = {quote(new)} WHERE {where}"
    return insertion(random, schema.zone, table, min(width + 1, ids, 50))


def insertion(random: Random, zone: str, table: Table, size: int) -> str:
    rows = random_rows(random, zone, list(table.columns), size)
    values = ", ".join(f"({', '.join(map(quote, row))})" for row in rows)
    return f"INSERT INTO {table.name} VALUES {values} ON CONFLICT DO NOTHING"
