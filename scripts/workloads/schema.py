#!/usr/bin/python3 -B
"""Whether a schema change costs the same in a large catalog as in a small one.

Each case creates TABLES tables or partitions in a new database, and compares the last twentieth with the first. A case
with other changes times those at both sizes too. The CPU time is that of all nodes together.
"""

import argparse
import os
import re
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

import report
import settings
from servers import Server, Session, StatementError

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
    seconds: float
    cpu_seconds: float


class Nodes:
    """A session on each node, in one database."""

    def __init__(self, servers: Sequence[Server], pids: Sequence[int]) -> None:
        self.sessions = [Session(server) for server in servers]
        self.pids = pids

    def run(self, steps: Sequence[str], numbers: Iterable[int]) -> None:
        for number in numbers:
            for at, step in enumerate(steps):
                self.sessions[at % len(self.sessions)].query(step.format(n=number))

    def cost(self, steps: Sequence[str], numbers: Iterable[int]) -> Cost:
        started, cpu = time.monotonic(), self.cpu_seconds()
        self.run(steps, numbers)
        return Cost(time.monotonic() - started, self.cpu_seconds() - cpu)

    def cpu_seconds(self) -> float:
        stats = (Path(f"/proc/{pid}/stat").read_text().rsplit(")")[-1].split() for pid in self.pids)
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def measure(case: Case, nodes: Nodes, in_one_transaction: bool, show: Callable[[str, Cost, Cost], None]) -> None:
    changes = {} if in_one_transaction else case.changes
    last_window = range(settings.TABLES - WINDOW, settings.TABLES)
    session = nodes.sessions[0]
    session.query(case.setup)
    if in_one_transaction:
        session.query("BEGIN")
    first = nodes.cost([case.create], range(WINDOW))
    early = [nodes.cost(steps, range(0, WINDOW, 5)) for steps in changes.values()]
    nodes.run([case.create], range(WINDOW, last_window.start))
    show("CREATE", first, nodes.cost([case.create], last_window))
    for (name, steps), before in zip(changes.items(), early, strict=True):
        show(name, before, nodes.cost(steps, last_window[::5]))
    if in_one_transaction:
        session.query("COMMIT")


def printer(label: str) -> Callable[[str, Cost, Cost], None]:
    def show(name: str, first: Cost, last: Cost) -> None:
        ratio = last.seconds / first.seconds
        times = f"first {first.seconds:6.2f} s   last {last.seconds:6.2f} s   ratio {ratio:.2f}"
        cpu = f"CPU {first.cpu_seconds:.2f} s and {last.cpu_seconds:.2f} s"
        report.line(f"{label}: {name}", f"{times}   {cpu}   {report.bar(f'at most {RATIO_MAX}', ratio <= RATIO_MAX)}")

    return show


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--node", action="append", required=True, help="a connection string; once for each node")
    parser.add_argument("--pid", action="append", required=True, type=int, help="once for each node")
    parser.add_argument("--only", default="", help="a regular expression for the labels of the cases")
    arguments = parser.parse_args()
    servers = [Server("shanghai", text) for text in arguments.node]
    runs = [(case, in_one) for case in CASES for in_one in (False, True)]
    try:
        for case, in_one in runs:
            label = f"{len(servers)} node(s), {case.name}{', one transaction' if in_one else ''}"
            if re.search(arguments.only, label):
                servers[0].psql("-c", "CREATE DATABASE growing")
                nodes = Nodes([server.with_database("growing") for server in servers], arguments.pid)
                measure(case, nodes, in_one, printer(label))
                servers[0].psql("-c", "DROP DATABASE growing WITH (FORCE)")
    except StatementError as error:
        print(f"schema FAILED: {error}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
