"""Schema changes of a large table on three nodes: on a quiet table, and beside eight writers that never retry."""

import random
import re
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from threading import Event

import report
import rounds
import settings
import tools
import usage
from processes import SETTLE_SECONDS, Node, Programs, cluster
from servers import Server, Session, StatementError
from uptime_clients import DJANGO_VERSION, PSYCOPG_VERSION

HERE = Path(__file__).parent
ROWS = settings.MIGRATION_ROWS
OWNERS = 100_000
WRITERS = 8
LOAD_ROWS = 1_000_000
TABLES = [
    "CREATE TABLE owners (id int PRIMARY KEY)",
    f"INSERT INTO owners SELECT generate_series(0, {OWNERS})",
    "CREATE TABLE t (id int PRIMARY KEY, owner int, code int, n int, note text)",
    "CREATE TABLE entries (id int PRIMARY KEY, t_id int)",
    f"INSERT INTO entries SELECT g, 10 * g FROM generate_series(1, {ROWS // 10}) g",
    # As frameworks do. Without it, each DELETE from `t` would read all entries.
    "CREATE INDEX ON entries (t_id)",
]
REFERENCE = "ALTER TABLE entries ADD CONSTRAINT to_t FOREIGN KEY (t_id) REFERENCES t"


@dataclass(frozen=True)
class Change:
    name: str
    sql: str
    reverse: str
    # Runs once, before the change is measured.
    setup: str = "SELECT"


CHANGES = [
    Change("ADD CHECK", "ALTER TABLE t ADD CONSTRAINT c CHECK (n >= 0)", "ALTER TABLE t DROP CONSTRAINT c"),
    Change("ADD FOREIGN KEY", "ALTER TABLE t ADD CONSTRAINT c FOREIGN KEY (owner) REFERENCES owners", "ALTER TABLE t DROP CONSTRAINT c"),
    Change("SET NOT NULL", "ALTER TABLE t ALTER n SET NOT NULL", "ALTER TABLE t ALTER n DROP NOT NULL"),
    Change("CREATE INDEX", "CREATE INDEX i ON t (owner)", "DROP INDEX i"),
    Change("CREATE INDEX CONCURRENTLY", "CREATE INDEX CONCURRENTLY i ON t (owner)", "DROP INDEX i"),
    Change("ADD UNIQUE", "ALTER TABLE t ADD CONSTRAINT c UNIQUE (code)", "ALTER TABLE t DROP CONSTRAINT c"),
    Change("A column to bigint", "ALTER TABLE t ALTER n TYPE bigint", "ALTER TABLE t ALTER n TYPE int"),
    Change("A column with gen_random_uuid()", "ALTER TABLE t ADD token uuid DEFAULT gen_random_uuid()", "ALTER TABLE t DROP token"),
    Change("The primary key to bigint", "ALTER TABLE t ALTER id TYPE bigint", "ALTER TABLE t ALTER id TYPE int"),
    Change("A referenced primary key to bigint", "ALTER TABLE t ALTER id TYPE bigint", "ALTER TABLE t ALTER id TYPE int", REFERENCE),
]


@dataclass
class Writes:
    """The seconds of each write, and the errors."""

    seconds: list[float] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)


def run(programs: Programs) -> None:
    with cluster(programs.binary, 3) as nodes:
        first = nodes[0].server
        load(first)
        for change in filter(lambda own: re.search(settings.QUERIES, own.name), CHANGES):
            first.psql("-c", change.setup)
            ways = {change.name: partial(first.psql, "-c", change.sql)}
            if "CONCURRENTLY" not in change.sql:
                ways[f"{change.name}, in a block"] = partial(first.psql, "-c", "BEGIN", "-c", change.sql, "-c", "COMMIT")
            measure(ways, change.reverse, nodes)
        for name, (command, reverse) in frameworks().items():
            if re.search(settings.QUERIES, name):
                arguments = [*command, first.parameter("port"), first.parameter("dbname")]
                measure({name: partial(subprocess.run, arguments, check=True)}, reverse, nodes)


def frameworks() -> dict[str, tuple[list[str], str]]:
    """The command of each migration, and its reverse."""
    python = tools.installed("django", DJANGO_VERSION, f"psycopg=={PSYCOPG_VERSION}") / "python"
    return {
        "Rails: a reference, NOT NULL, a unique index": (
            ["ruby", str(HERE / "migrations_rails.rb")],
            "ALTER TABLE t DROP seller_id, ALTER n DROP NOT NULL; DROP INDEX i",
        ),
        "Django: a referenced key to bigint, a foreign key, a check": (
            [str(python), "-B", str(HERE / "migrations_django.py")],
            "ALTER TABLE t DROP seller_id, DROP CONSTRAINT c, ALTER id TYPE int",
        ),
    }


def load(server: Server) -> None:
    # What the reverse statements drop must not stay.
    server.psql("-c", "ALTER SYSTEM SET gc_retention = '10s'")
    for sql in TABLES:
        server.psql("-c", sql)
    for first in range(1, ROWS + 1, LOAD_ROWS):
        numbers = f"generate_series({first}, {min(first + LOAD_ROWS - 1, ROWS)}) g"
        server.psql("-c", f"INSERT INTO t SELECT g, g % {OWNERS}, g, 0, md5(g::text) FROM {numbers}")
    server.psql("-c", "ANALYZE")


def measure(ways: Mapping[str, Callable[[], object]], reverse: str, nodes: list[Node]) -> None:
    first, servers = nodes[0].server, [node.server for node in nodes]
    # The compactions of one change must not slow the next, or the writers before it.
    settle = partial(usage.become_idle, [node.pid for node in nodes], SETTLE_SECONDS)
    settle()
    quiet = rounds.seconds_of(next(iter(ways.values())))
    first.psql("-c", reverse)
    for name, change in ways.items():
        settle()
        with writing(servers) as writes:
            # The first second fills caches.
            time.sleep(1)
            start = len(writes.seconds)
            time.sleep(settings.SECONDS_EACH)
            before = len(writes.seconds)
            seconds = rounds.seconds_of(change)
            during = len(writes.seconds) - before
        if writes.errors:
            report.problem(name, f"{len(writes.errors)} writes FAILED: {writes.errors[0]}")
        report.value(name, "s", [quiet], "Quiet table")
        report.value(name, "s", [seconds], "Beside writers", at_most=max(3 * quiet, 1))
        report.value(name, "ms", [1000 * max(writes.seconds[start:])], "Longest write", at_most=1000)
        # A change of a few milliseconds has too few writes for a rate.
        if seconds >= 1:
            share = during / seconds / ((before - start) / settings.SECONDS_EACH)
            report.value(name, "", [share], "Writers' rate", at_least=0.5)
        first.psql("-c", "REINDEX (CHECK) TABLE t", "-c", reverse)


@contextmanager
def writing(servers: list[Server]) -> Iterator[Writes]:
    writes, is_over = Writes(), Event()

    def write(number: int) -> None:
        session = Session(servers[number % len(servers)])
        while not is_over.is_set():
            began = time.monotonic()
            try:
                session.query(statement(number))
            except StatementError as error:
                writes.errors.append(str(error))
            writes.seconds.append(time.monotonic() - began)

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write, number) for number in range(WRITERS)]
        try:
            yield writes
        finally:
            is_over.set()
        for writer in writers:
            writer.result()


def statement(writer: int) -> str:
    """Each writer has its own rows, and none that `entries` refers to."""
    key, owner = random.randrange(ROWS // 10) * 10 + writer + 1, random.randrange(OWNERS)
    return random.choice(
        [
            f"DELETE FROM t WHERE id = {key}",
            f"INSERT INTO t (id, owner, code, n, note) VALUES ({key}, {owner}, {key}, 0, 'x') ON CONFLICT (id) DO NOTHING",
            f"UPDATE t SET owner = {owner} WHERE id = {key}",
            f"UPDATE t SET n = n + 1 WHERE id = {key}",
        ]
    )
