"""Twenty reports on one wide table: quiet, and then while its rows change."""

import random
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import events_data
import queries
import report
import reports
import settings
from servers import Pair, Server, Session

ROWS_PER_SECOND = 1000
ROWS_PER_STATEMENT = 10


def run(servers: Pair[Server]) -> bool:
    rows, asked = settings.EVENT_ROWS, queries.read("events_queries.sql")
    load = reports.loaded(servers, f"events_{rows}", "events_load.sql", lambda to: events_data.write(to, rows), asked)
    with load as (both, limits):
        for server in both:
            server.psql("-c", f'ALTER DATABASE "events_{rows}" SET timezone = UTC')
        seconds = queries.measure("events", both, asked, {}, prepared=False)
        reports.against_duckdb("events", seconds, limits)
        # The changes would make the two servers differ in the next run.
        return len(seconds) == len(asked) and (settings.KEEP_DATA or run_while_changing(both.shanghai, asked))


def run_while_changing(server: Server, asked: Sequence[queries.Query]) -> bool:
    session = Session(server)
    quiet = mean_seconds(session, asked)
    with changing(server):
        busy = mean_seconds(session, asked)
        differing = [query.name for query in asked if not equals_row_store(session, query)]
    report.time_ratios("events: changing, against quiet", {name: busy[name] / quiet[name] for name in quiet}, 2)
    report.line("events: changing, unlike the row store", f"{differing}   {report.bar('none', not differing)}")
    return not differing


def mean_seconds(session: Session, asked: Sequence[queries.Query]) -> dict[str, float]:
    """Runs all queries in turn for CHANGE_SECONDS."""
    totals, passes = dict.fromkeys((query.name for query in asked), 0.0), 0
    while sum(totals.values()) < settings.CHANGE_SECONDS:
        for query in asked:
            start = time.perf_counter()
            session.execute(query.sql.encode())
            totals[query.name] += time.perf_counter() - start
        passes += 1
    return {name: total / passes for name, total in totals.items()}


def equals_row_store(session: Session, query: queries.Query) -> bool:
    session.query("BEGIN ISOLATION LEVEL REPEATABLE READ")
    cached = session.query(query.sql)
    session.query("SET LOCAL column_cache = off")
    stored = session.query(query.sql)
    session.query("COMMIT")
    return cached == stored


@contextmanager
def changing(server: Server) -> Iterator[None]:
    """Updates rows all over the table, at ROWS_PER_SECOND."""
    stop = threading.Event()

    def write() -> None:
        session, due = Session(server), time.monotonic()
        session.prepare(b"change", b"UPDATE events SET duration_ms = duration_ms + 1 WHERE id = ANY ($1)")
        while not stop.wait(due - time.monotonic()):
            ids = ",".join(map(str, random.sample(range(settings.EVENT_ROWS), ROWS_PER_STATEMENT)))
            session.execute_prepared(b"change", [f"{{{ids}}}".encode()])
            due += ROWS_PER_STATEMENT / ROWS_PER_SECOND
        report.line("events: the writer ended behind by", f"{max(time.monotonic() - due, 0):.1f} s")

    with ThreadPoolExecutor(1) as threads:
        writer = threads.submit(write)
        try:
            yield
        finally:
            stop.set()
        writer.result()
