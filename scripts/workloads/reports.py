"""Long read-only queries, beside PostgreSQL as the peer and DuckDB as the limit."""

import json
import re
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import queries
import report
import settings
import tools
from figures import Figure, Series
from servers import HERE, Pair, Server, database, load_files

DUCKDB_VERSION = "2.0.1"
DUCKDB_RATIO_MAX = 3


@contextmanager
def loaded(
    servers: Pair[Server], name: str, script: str, generate: Callable[[Path], None], asked: Sequence[queries.Query]
) -> Iterator[tuple[Pair[Server], Mapping[str, Series]]]:
    """The database on both servers, and DuckDB's seconds for each query. It has none if KEEP_DATA spares the load."""
    limits: dict[str, Series] = {}

    def generate_and_time(directory: Path) -> None:
        generate(directory)
        limits.update(duckdb_seconds(script, directory, asked))

    with database(servers, name, lambda empty: load_files(empty, script, generate_and_time)) as both:
        yield both, limits


def duckdb_seconds(script: str, directory: Path, asked: Sequence[queries.Query]) -> Mapping[str, Series]:
    # Keys and indexes would only make DuckDB slower.
    load = re.sub(r",\s+PRIMARY KEY \(.*\)| PRIMARY KEY|CREATE INDEX.*", "", (HERE / script).read_text())
    job = {
        "load": re.sub(r"\\copy(.*)", r"COPY\1;", load),
        "queries": {query.name: query.sql for query in asked},
        "rounds": settings.LONG_ROUNDS,
    }
    # It needs pytz to return a timestamptz.
    programs = tools.installed("duckdb", DUCKDB_VERSION, "pytz")
    command: list[str | Path] = [programs / "python", "-B", HERE.resolve() / "duckdb_times.py"]
    seconds: dict[str, list[float]] = json.loads(
        subprocess.check_output(command, input=json.dumps(job), text=True, cwd=directory)
    )
    return {name: Series(rounds, first) for name, (first, *rounds) in seconds.items()}


def against_duckdb(title: str, times: Mapping[str, Figure], limits: Mapping[str, Series], *, is_headline: bool = False) -> None:
    if times.keys() == limits.keys():
        compared = {name: replace(times[name], baseline=limit, against="DuckDB") for name, limit in limits.items()}
        report.summary(title, compared, goals=(DUCKDB_RATIO_MAX, None), headlines=["all"] if is_headline else [])
