"""YCSB's mixes as pgbench scripts: rows of ten fields of 100 bytes, and Zipfian keys spread over the table."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pgbench
import report
import rounds
import settings
from servers import Pair, Server

FIELDS = range(10)
KEY = r"\set k 1 + permute(random_zipfian(1, :rows, 1.01) - 1, :rows)"
READ = "SELECT * FROM usertable WHERE ycsb_key = :k;"
UPDATE = [r"\set v random(1, 1000000)", "UPDATE usertable SET field3 = rpad(:v::text, 100, 'x') WHERE ycsb_key = :k;"]
NEW_FIELDS = ", ".join(f"rpad(:n::text, 100, '{field}')" for field in FIELDS)
SCRIPTS = {
    "read": [KEY, READ],
    "update": [KEY, *UPDATE],
    "modify": [KEY, READ, *UPDATE],
    "insert": [
        r"\set n :n + 1",
        r"\set k :rows + :n * :clients + :client_id + 1",
        f"INSERT INTO usertable VALUES (:k, {NEW_FIELDS});",
    ],
    # What its own client inserted last.
    "latest": [
        r"\set back random_zipfian(1, 1000, 1.01)",
        r"\set k :rows + (:n - :back) * :clients + :client_id + 1",
        READ,
    ],
    "scan": [
        KEY,
        r"\set length random(1, 100)",
        "SELECT * FROM usertable WHERE ycsb_key >= :k ORDER BY ycsb_key LIMIT :length;",
    ],
}
MIXES = {
    "A: half updates": {"read": 50, "update": 50},
    "B: 5 % updates": {"read": 95, "update": 5},
    "C: reads": {"read": 100},
    "D: the latest rows, 5 % inserts": {"latest": 95, "insert": 5},
    "E: short scans, 5 % inserts": {"scan": 95, "insert": 5},
    "F: half read-modify-write": {"read": 50, "modify": 50},
}


def run(servers: Pair[Server]) -> None:
    with TemporaryDirectory() as directory:
        load(servers, Path(directory, "rows"))
        for name, weights in MIXES.items():
            scripts = [
                pgbench.script(Path(directory, script), "\n".join(SCRIPTS[script]), weight)
                for script, weight in weights.items()
            ]
            report.rate(f"YCSB {name}", rounds.on_both(servers, partial(throughput, scripts)))


def load(servers: Pair[Server], path: Path) -> None:
    with path.open("w") as file:
        for key in range(1, settings.YCSB_ROWS + 1):
            print(key, *(f"{key * 7 + field:0100}" for field in FIELDS), sep="\t", file=file)
    columns = ", ".join(f"field{field} text" for field in FIELDS)
    for server in servers:
        server.psql("-c", f"CREATE TABLE usertable (ycsb_key int PRIMARY KEY, {columns})")
        server.psql("-c", rf"\copy usertable FROM '{path}'")


def throughput(scripts: Sequence[str], server: Server) -> float:
    # Each round inserts the same keys.
    server.psql("-c", f"DELETE FROM usertable WHERE ycsb_key > {settings.YCSB_ROWS}")
    return pgbench.throughput(server, *scripts, f"-Drows={settings.YCSB_ROWS}", f"-Dclients={settings.CLIENTS}", "-Dn=0")
