"""Whether a schema change costs the same in a large catalog as in a small one.

Each case creates TABLES tables or partitions in a new database, and compares the last twentieth with the first. A case
with other changes times those at both sizes too. Each round takes an equal part of such a window.
The CPU time is that of all nodes together. QUERIES selects cases by their label, such as "three nodes, list, one transaction".
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

import report
import rounds
import settings
import usage
from figures import Figure, Series
from processes import Node, Programs, cluster
from servers import Session

RATIO_MAX = 2.0
WINDOW = settings.TABLES // 20

APPLICATION_SETUP = """
    CREATE TYPE mood AS ENUM ('low', 'high');
    CREATE TABLE users (id int PRIMARY KEY);
    INSERT INTO users VALUES (1);
    ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC"""
APPLICATION_TABLE = """
    CREATE TABLE t{n} (id serial PRIMARY KEY, number bigint GENERATED ALWAYS AS IDENTITY, name text UNIQUE,
        amount int CHECK (amount > 0), mood mood DEFAULT 'low', owner int REFERENCES users);
    COMMENT ON TABLE t{n} IS 'table {n}';
    GRANT INSERT ON t{n} TO PUBLIC"""
# Each runs on every table of a window, in this order. The nodes take the steps of one in turns.
APPLICATION_CHANGES = {
    "CREATE INDEX": ["CREATE INDEX ON t{n} (amount)"],
    "ADD COLUMN, first INSERT and SELECT": [
        "ALTER TABLE t{n} ADD note text",
        "INSERT INTO t{n} (amount, owner, note) VALUES (1, 1, 'a')",
        "SELECT * FROM t{n}",
    ],
    "RENAME COLUMN": ["ALTER TABLE t{n} RENAME amount TO total"],
    "RENAME INDEX": ["ALTER INDEX t{n}_pkey RENAME TO t{n}_key"],
    "DROP COLUMN": ["ALTER TABLE t{n} DROP name"],
    "ALTER TYPE": ["ALTER TABLE t{n} ALTER total TYPE bigint"],
    "TRUNCATE": ["TRUNCATE t{n}"],
    "DROP TABLE": ["DROP TABLE t{n}"],
}
PARTITION_CHANGES = {
    "first INSERT and SELECT": ["ALTER TABLE t{n} ADD CHECK (v > 0)", "INSERT INTO t{n} VALUES ({n}, 1)", "TABLE t{n}"],
    "DETACH": ["ALTER TABLE parent DETACH PARTITION t{n}"],
}
RANGE_PARTITION = "CREATE TABLE t{n} PARTITION OF parent FOR VALUES FROM ({n}) TO ({n} + 1)"
LIST_PARTITION = "CREATE TABLE t{n} PARTITION OF parent FOR VALUES IN ({n})"
DEFAULT_AND_INDEX = "CREATE TABLE other PARTITION OF parent DEFAULT; CREATE INDEX ON parent (v)"


@dataclass(frozen=True)
class Case:
    name: str
    setup: str
    create: str
    changes: dict[str, list[str]]


CASES = [
    Case("tables", "", "CREATE TABLE t{n} (id int PRIMARY KEY, v text)", {}),
    Case("application", APPLICATION_SETUP, APPLICATION_TABLE, APPLICATION_CHANGES),
    Case("range", "CREATE TABLE parent (id int, v int) PARTITION BY RANGE (id)", RANGE_PARTITION, {}),
    Case("list", "CREATE TABLE parent (id int, v int) PARTITION BY LIST (id)", LIST_PARTITION, {}),
    Case(
        "indexed range",
        f"CREATE TABLE parent (id int PRIMARY KEY, v int) PARTITION BY RANGE (id); {DEFAULT_AND_INDEX}",
        RANGE_PARTITION,
        PARTITION_CHANGES,
    ),
    Case(
        "indexed list",
        f"CREATE TABLE parent (id int PRIMARY KEY, v int) PARTITION BY LIST (id); {DEFAULT_AND_INDEX}",
        LIST_PARTITION,
        {},
    ),
]


@dataclass(frozen=True)
class Cost:
    # For each table.
    seconds: Series
    # For the whole window.
    cpu_seconds: float


class Nodes:
    """A session on each node, in one database."""

    def __init__(self, nodes: Sequence[Node], database: str) -> None:
        self.sessions = [Session(node.server.with_database(database)) for node in nodes]
        self.pids = [node.pid for node in nodes]

    def run(self, steps: Sequence[str], numbers: Iterable[int]) -> None:
        for number in numbers:
            for at, step in enumerate(steps):
                self.sessions[at % len(self.sessions)].query(step.format(n=number))

    def cost(self, steps: Sequence[str], numbers: range) -> Cost:
        size = max(1, len(numbers) // settings.ROUNDS)
        batches, cpu = [numbers[at : at + size] for at in range(0, len(numbers), size)], self.cpu_seconds()
        seconds = [rounds.seconds_of(partial(self.run, steps, batch)) / len(batch) for batch in batches]
        return Cost(Series(seconds), self.cpu_seconds() - cpu)

    def cpu_seconds(self) -> float:
        return sum(map(usage.cpu_seconds, self.pids))


def measure(case: Case, nodes: Nodes, in_one_transaction: bool) -> Iterator[tuple[str, Cost, Cost]]:
    """Each kind of statement, with its cost in the first window and in the last."""
    changes = {} if in_one_transaction else case.changes
    last_window = range(settings.TABLES - WINDOW, settings.TABLES)
    session = nodes.sessions[0]
    session.query(case.setup)
    if in_one_transaction:
        session.query("BEGIN")
    first = nodes.cost([case.create], range(WINDOW))
    early = [nodes.cost(steps, range(0, WINDOW, 5)) for steps in changes.values()]
    nodes.run([case.create], range(WINDOW, last_window.start))
    yield "CREATE", first, nodes.cost([case.create], last_window)
    for (name, steps), before in zip(changes.items(), early, strict=True):
        yield name, before, nodes.cost(steps, last_window[::5])
    if in_one_transaction:
        session.query("COMMIT")


def compare(label: str, case: Case, nodes: Sequence[Node], in_one_transaction: bool) -> list[Figure]:
    figures = []
    nodes[0].server.psql("-c", "CREATE DATABASE growing")
    for name, first, last in measure(case, Nodes(nodes, "growing"), in_one_transaction):
        columns = "Last twentieth", "First twentieth"
        figures.append(Figure(f"{label}: {name}", "s", last.seconds, first.seconds, *columns, is_detail=True))
        report.record(figures[-1], at_most=RATIO_MAX)
        report.line("  CPU seconds", f"first {first.cpu_seconds:.2f}   last {last.cpu_seconds:.2f}")
    nodes[0].server.psql("-c", "DROP DATABASE growing WITH (FORCE)")
    return figures


def run(programs: Programs) -> None:
    for name, count in (("One node", 1), ("Three nodes", 3)):
        with cluster(programs.binary, count) as nodes:
            for case in CASES:
                figures = []
                for in_one, suffix in ((False, ""), (True, ", one transaction")):
                    label = f"{name}, {case.name}{suffix}"
                    if re.search(settings.QUERIES, label, re.IGNORECASE):
                        figures += compare(label, case, nodes, in_one)
                if figures:
                    report.record(replace(max(figures, key=lambda figure: figure.result.median), is_detail=False))
