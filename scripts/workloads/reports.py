"""Long read-only queries, beside PostgreSQL as the peer and DuckDB as the limit."""

import json
import re
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import queries
import report
import settings
import tools
from servers import HERE, Pair, Server, database, load_files

DUCKDB_VERSION = "2.0.1"
DUCKDB_RATIO_MAX = 3


@contextmanager
def loaded(
    servers: Pair[Server], name: str, script: str, generate: Callable[[Path], None], asked: Sequence[queries.Query]
) -> Iterator[tuple[Pair[Server], Mapping[str, float]]]:
    """The database on both servers, and DuckDB's seconds for each query. It has none if KEEP_DATA spares the load."""
    limits: dict[str, float] = {}

    def generate_and_time(directory: Path) -> None:
        generate(directory)
        limits.update(duckdb_seconds(script, directory, asked))

    with database(servers, name, lambda empty: load_files(empty, script, generate_and_time)) as both:
        yield both, limits


def duckdb_seconds(script: str, directory: Path, asked: Sequence[queries.Query]) -> Mapping[str, float]:
    # Keys and indexes would only make DuckDB slower.
    load = re.sub(r",\s+PRIMARY KEY \(.*\)| PRIMARY KEY|CREATE INDEX.*", "", (HERE / script).read_text())
    job = {
        "load": re.sub(r"\\copy(.*)", r"COPY\1;", load),
        "queries": {query.name: query.sql for query in asked},
        "rounds": settings.ROUNDS,
    }
    # It needs pytz to return a timestamptz.
    programs = tools.installed("duckdb", DUCKDB_VERSION, "pytz")
    command: list[str | Path] = [programs / "python", "-B", HERE.resolve() / "duckdb_times.py"]
    seconds: dict[str, float] = json.loads(
        subprocess.check_output(command, input=json.dumps(job), text=True, cwd=directory)
    )
    return seconds


def against_duckdb(title: str, seconds: Mapping[str, Pair[float]], limits: Mapping[str, float]) -> None:
    if not limits or seconds.keys() != limits.keys():
        return
    ratios = {name: seconds[name].shanghai / limit for name, limit in limits.items()}
    report.time_ratios(f"{title}: against DuckDB", ratios, DUCKDB_RATIO_MAX)
