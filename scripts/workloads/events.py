"""Twenty reports on one wide table: quiet, and then while its rows change."""

import random
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import events_data
import queries
import report
import reports
import rounds
import settings
from figures import Figure, Series
from servers import Pair, Server, Session

ROWS_PER_SECOND = 1000
ROWS_PER_STATEMENT = 10


def run(servers: Pair[Server]) -> None:
    rows, asked = settings.EVENT_ROWS, queries.read("events_queries.sql")
    load = reports.loaded(servers, f"events_{rows}", "events_load.sql", lambda to: events_data.write(to, rows), asked)
    with load as (both, limits):
        for server in both:
            server.psql("-c", f'ALTER DATABASE "events_{rows}" SET timezone = UTC')
        times = queries.measure("Events", both, asked, {}, prepared=False, rounds=settings.LONG_ROUNDS)
        report.summary("Events", times)
        reports.against_duckdb("Events", times, limits)
        # The changes would make the two servers differ in the next run.
        if len(times) == len(asked) and not settings.KEEP_DATA:
            run_while_changing(both.shanghai, asked)


def run_while_changing(server: Server, asked: Sequence[queries.Query]) -> None:
    session, title = Session(server), f"Events during {ROWS_PER_SECOND:,} updates a second"
    quiet = passes(session, asked)
    with changing(server):
        busy = passes(session, asked)
        differing = [query.name for query in asked if not equals_row_store(session, query)]
    times = {name: Figure(name, "s", busy[name], quiet[name], "With", "Without") for name in quiet}
    report.summary(title, times, goals=(2, None))
    if differing:
        report.problem(title, f"{differing} DIFFER from the row store")


def passes(session: Session, asked: Sequence[queries.Query]) -> dict[str, Series]:
    """Runs all queries in turn for CHANGE_SECONDS. Each pass is a round."""
    seconds: dict[str, list[float]] = {query.name: [] for query in asked}
    while seconds and sum(map(sum, seconds.values())) < settings.CHANGE_SECONDS:
        for query in asked:
            seconds[query.name].append(rounds.seconds_of(partial(session.execute, query.sql.encode())))
    return {name: Series(values) for name, values in seconds.items()}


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
