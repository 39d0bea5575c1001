"""COPY of rows like pgbench's accounts, and aggregates over all of them."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import queries
import report
import rounds
import settings
from figures import Figure, Series
from servers import Pair, Server

SCANS = {
    "`count(*)`": "SELECT count(*) FROM big",
    "Sums by group": "SELECT a, count(*), sum(b), avg(b) FROM big GROUP BY a ORDER BY a",
    "A filtered maximum": "SELECT max(id) FROM big WHERE b < 10",
}


def run_copy(servers: Pair[Server]) -> None:
    with rows_file() as file:
        rates = rounds.on_both(servers, lambda server: settings.ROWS / copy_seconds(server, file))
    report.record(Figure(f"COPY of {settings.ROWS:,} rows", "rows/s", rates.shanghai, rates.postgresql))


def run_scans(servers: Pair[Server]) -> None:
    with rows_file() as file:
        for server in servers:
            copy_seconds(server, file)
            server.psql("-c", "VACUUM ANALYZE big")
    without_cache = Pair(servers.postgresql, servers.shanghai.with_parameters(options="-c column_cache=off"))
    for name, sql in SCANS.items():
        report.duration(name, scan_seconds(servers, sql))
    for name, sql in SCANS.items():
        # These queries have had their first run.
        seconds = Pair(*(Series(each.rounds) for each in scan_seconds(without_cache, sql)))
        report.duration(f"{name}, without the column cache", seconds)


def scan_seconds(servers: Pair[Server], sql: str) -> Pair[Series]:
    return queries.Measurement(servers, queries.Query("scan", sql), {}, prepared=False).series()


@contextmanager
def rows_file() -> Iterator[Path]:
    with TemporaryDirectory() as directory:
        path = Path(directory, "rows")
        with path.open("w") as file:
            file.writelines(f"{key}\t{key % 97}\t{key % 1000}\t{'':84}\n" for key in range(1, settings.ROWS + 1))
        yield path


def copy_seconds(server: Server, file: Path) -> float:
    server.psql("-c", "DROP TABLE IF EXISTS big; CREATE TABLE big (id int PRIMARY KEY, a int, b int, filler char(84))")
    return rounds.seconds_of(partial(server.psql, "-c", rf"\copy big FROM '{file}'"))
