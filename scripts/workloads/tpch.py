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
FIRST_RUN_RATIO_MAX = 1.5


def run(servers: Pair[Server]) -> None:
    scale = settings.TPCH_SCALE

    def generate(directory: Path) -> None:
        subprocess.run([*generator(scale), f"--output-dir={directory}"], check=True)

    asked = read_queries(scale)
    title = f"TPC-H at scale {scale:g}"
    with reports.loaded(servers, f"tpch_{scale:g}", "tpch_load.sql", generate, asked) as (both, limits):
        times = queries.measure(title, both, asked, {}, prepared=False, rounds=settings.LONG_ROUNDS)
    report.summary(title, times, total=True, goals=(0.5, 1.5), first_goal=FIRST_RUN_RATIO_MAX, headlines=["all"])
    reports.against_duckdb(title, times, limits, is_headline=True)


def read_queries(scale: float) -> list[queries.Query]:
    return [replace(query, sql=query.sql.replace(":scale", f"{scale:g}")) for query in queries.read("tpch_queries.sql")]


def generator(scale: float) -> list[str]:
    """The start of a command that writes the tables as CSV."""
    program = tools.installed("tpchgen-cli", TPCHGEN_VERSION) / "tpchgen-cli"
    return [str(program), "csv", "--quiet", f"--scale-factor={scale}"]
