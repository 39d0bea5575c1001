"""The 22 queries of TPC-H, one at a time. Derived from TPC-H: not a compliant result."""

import subprocess
from dataclasses import replace
from pathlib import Path

import queries
import report
import reports
import settings
import tools
from servers import Pair, Server

TPCHGEN_VERSION = "4.0.0"


def run(servers: Pair[Server]) -> bool:
    scale = settings.TPCH_SCALE

    def generate(directory: Path) -> None:
        subprocess.run([*generator(scale), f"--output-dir={directory}"], check=True)

    asked = read_queries(scale)
    title = f"TPC-H {scale:g}"
    with reports.loaded(servers, f"tpch_{scale:g}", "tpch_load.sql", generate, asked) as (both, limits):
        first = queries.first_run(both, asked)
        seconds = queries.measure(title, both, asked, {}, prepared=False)
    if first:
        report.duration(f"{title}: total of the first run", first, 1.5)
    queries.summarize(title, seconds, len(asked), total=True, bars=(0.5, 1.5))
    reports.against_duckdb(title, seconds, limits)
    return first is not None and len(seconds) == len(asked)


def read_queries(scale: float) -> list[queries.Query]:
    return [replace(query, sql=query.sql.replace(":scale", f"{scale:g}")) for query in queries.read("tpch_queries.sql")]


def generator(scale: float) -> list[str]:
    """The start of a command that writes the tables as CSV."""
    program = tools.installed("tpchgen-cli", TPCHGEN_VERSION) / "tpchgen-cli"
    return [str(program), "csv", "--quiet", f"--scale-factor={scale}"]
