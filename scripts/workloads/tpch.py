"""The 22 queries of TPC-H, one at a time. Derived from TPC-H: not a compliant result."""

import subprocess
import sys
from pathlib import Path

import queries
import settings
from servers import Pair, Server, database, load_files

TPCHGEN_VERSION = "4.0.0"


def run(servers: Pair[Server]) -> bool:
    scale = settings.TPCH_SCALE

    def generate(directory: Path) -> None:
        subprocess.run(
            [tpchgen(), "csv", "--quiet", f"--scale-factor={scale}", f"--output-dir={directory}"], check=True
        )

    asked = queries.read("tpch_queries.sql")
    title = f"TPC-H {scale:g}"
    with database(servers, f"tpch_{scale:g}", lambda empty: load_files(empty, "tpch_load.sql", generate)) as loaded:
        seconds = queries.measure(title, loaded, asked, {"scale": lambda _: scale}, prepared=False)
    queries.summarize(title, seconds, len(asked), total=True, bars=(1.5, 5))
    return len(seconds) == len(asked)


def tpchgen() -> Path:
    """The data generator, installed on first use."""
    environment = Path.home() / f".cache/shanghai/tpchgen-{TPCHGEN_VERSION}"
    program = environment / "bin/tpchgen-cli"
    if not program.exists():
        subprocess.run([sys.executable, "-m", "venv", environment], check=True)
        subprocess.run([environment / "bin/pip", "install", "--quiet", f"tpchgen-cli=={TPCHGEN_VERSION}"], check=True)
    return program
