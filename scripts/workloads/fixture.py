"""What a test waits for: the start of a temporary cluster, and a fresh database from a template."""

import itertools
import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import postgresql
import report
import rounds
import settings
from processes import Programs
from servers import Pair, Server, Session

START_SECONDS_MAX = {1: 0.3, 3: 2.0}
TABLES = 100
# So that a cost that grows with the number of dropped databases shows.
DATABASES_EACH_ROUND = 40
TABLE = """CREATE TABLE t{number} (id serial PRIMARY KEY, parent int REFERENCES t0, name text NOT NULL UNIQUE,
    created timestamptz DEFAULT now()); CREATE INDEX ON t{number} (parent); INSERT INTO t{number} (name) VALUES ('first')"""
numbers = itertools.count()


def run(programs: Programs) -> None:
    for nodes, seconds_max in START_SECONDS_MAX.items():
        seconds = [start_seconds(programs, nodes) for _ in range(2 * settings.ROUNDS)]
        what = "one node" if nodes == 1 else f"{nodes} nodes"
        report.value(f"From the start of {what} until each has answered a query", "s", seconds, at_most=seconds_max)
    unsynced = ("--fsync=off", "--synchronous_commit=off", "--full_page_writes=off")
    with postgresql.new(programs, *unsynced) as reference, temporary(programs, 1) as (node,):
        servers = Pair(reference.server, node)
        for server in servers:
            Session(server).query("CREATE DATABASE migrated")
            tables = "; ".join(TABLE.format(number=number) for number in range(TABLES))
            server.with_database("migrated").psql("-c", tables)
        title = f"A database of {TABLES} tables from a template"
        report.duration(f"{title}, until its first query", rounds.on_both(servers, partial(fresh_seconds, False)), at_most=1)
        report.duration(f"{title}, and its DROP", rounds.on_both(servers, partial(fresh_seconds, True)), at_most=1)


@contextmanager
def temporary(programs: Programs, nodes: int) -> Iterator[list[Server]]:
    command = [programs.binary, "start", "--temporary", "--control", f"--nodes={nodes}"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        yield [Server("Shanghai", node["url"]) for node in json.loads(process.stdout.readline())["nodes"]]


def start_seconds(programs: Programs, nodes: int) -> float:
    began = time.perf_counter()
    with temporary(programs, nodes) as servers:
        for server in servers:
            Session(server).query("SELECT count(*) FROM pg_class")
        return time.perf_counter() - began


def fresh_seconds(counts_drop: bool, server: Server) -> float:
    """The mean of a round."""
    admin, seconds = Session(server), 0.0
    for name in (f"test_{number}" for number in itertools.islice(numbers, DATABASES_EACH_ROUND)):
        began = time.perf_counter()
        admin.query(f"CREATE DATABASE {name} TEMPLATE migrated")
        session = Session(server.with_database(name))
        rows = session.query(f"SELECT name FROM t{TABLES - 1}")
        answered = time.perf_counter()
        session.connection.finish()
        admin.query(f"DROP DATABASE {name} (FORCE)")
        seconds += (time.perf_counter() if counts_drop else answered) - began
        if rows != [("first",)]:
            report.problem("fixture", f"a copy has {rows}")
    return seconds / DATABASES_EACH_ROUND
