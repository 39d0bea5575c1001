"""What the order of a sequence costs on three nodes. With CACHE 2, each node takes blocks of its own instead."""

import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pgbench
import report
import rounds
import settings
from figures import Figure
from processes import Programs, cluster, transfer_leaders
from servers import Server, Session

CACHES = {"ordered": 1, "in_blocks": 2}
VALUES = ", ".join(["(1)"] * 100)


def inserts_everywhere(servers: Sequence[Server], directory: Path, table: str) -> float:
    script = pgbench.script(directory / f"{table}.sql", f"INSERT INTO {table} (n) VALUES (1);")

    def inserts(server: Server) -> float:
        return pgbench.throughput(server, script, "-j1", clients=settings.CLIENTS // 3 + 1)

    with ThreadPoolExecutor(len(servers)) as pool:
        return sum(pool.map(inserts, servers))


def copy_seconds(server: Server, directory: Path, table: str) -> float:
    server.psql("-c", f"TRUNCATE {table}")
    transfer_leaders(Session(server), to_this_node=False)
    return rounds.seconds_of(lambda: server.psql("-c", f"\\copy {table} (n) FROM numbers", directory=directory))


def round_trips(session: Session, table: str) -> float:
    """The least of several statements, because some fetch a block or find a leader."""
    counts = []
    for _ in range(30):
        session.query(f"INSERT INTO {table} (n) VALUES {VALUES}")
        fields = str(session.query("SHOW last_guarantee")[0][0]).replace(",", " ").split()
        counts += [int(field.removeprefix("round_trips=")) for field in fields if field.startswith("round_trips=")]
    return min(counts)


def run(programs: Programs) -> None:
    with cluster(programs.binary, 3) as nodes, tempfile.TemporaryDirectory() as name:
        servers, directory = [node.server for node in nodes], Path(name)
        for table, cache in CACHES.items():
            identity = f"bigint GENERATED ALWAYS AS IDENTITY (CACHE {cache})"
            servers[0].psql("-c", f"CREATE TABLE {table} (id {identity} PRIMARY KEY, n int)")
        ordered, in_blocks = rounds.in_turns(CACHES, partial(inserts_everywhere, servers, directory))
        report.cost("Inserts at all three nodes, with ordered values", ordered, in_blocks, 0.9)

        (directory / "numbers").write_text("1\n" * settings.ROWS)
        ordered, in_blocks = rounds.in_turns(CACHES, partial(copy_seconds, servers[0], directory))
        title = f"COPY of {settings.ROWS:,} rows at a node that leads nothing, with ordered values"
        report.record(Figure(title, "s", ordered, in_blocks, "With", "Without"), at_most=1)

        with_order, without = (round_trips(Session(servers[0]), table) for table in CACHES)
        report.value("What ordered values add to an INSERT of 100 rows", "round trips", [with_order - without], at_most=1)
