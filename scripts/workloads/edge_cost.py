"""What edge nodes cost their centre. One centre has twenty, half of them away, and an equal centre has none.

Each statement runs on both, in a random order. So both share the machine with the same work of the edge nodes.
"""

import random
import statistics
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import edge_nodes
import report
import rounds
import settings
import usage
from backlog import PRODUCTS, Member
from edge_nodes import Link
from figures import Figure, Series
from processes import Node, Programs, cluster, free_ports, transfer_leaders, wait_for
from servers import Session

CONNECTED = 10
AWAY = 10
PROJECTED = 1000
SMALL_CACHES = ["--set=cache_memory=8MB", "--set=column_memory=0"]
SECONDS = 2 * settings.SECONDS_EACH
COMMITS_PER_SECOND = 100
MIGRATIONS_PER_SECOND = 2
MIGRATION = {
    "ADD COLUMN": "ALTER TABLE prices ADD COLUMN extra int DEFAULT 0",
    "CREATE INDEX": "CREATE INDEX ON prices (extra)",
    "A rewrite": "ALTER TABLE prices ALTER extra TYPE numeric",
}
UNDO_MIGRATION = "ALTER TABLE prices DROP COLUMN extra"
IDLE, BUSY = "Idle", f"At {COMMITS_PER_SECOND} commits a second"


class Centre:
    """Three nodes, of which the first leads all ranges and serves the client."""

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        edge_nodes.load(nodes[0])
        self.session = Session(nodes[0].server)
        # Of the present round, by the name of the statement.
        self.seconds: defaultdict[str, list[float]] = defaultdict(list)
        # For each round, by the name of the figure.
        self.milliseconds: defaultdict[str, list[float]] = defaultdict(list)

    def cpu_seconds(self) -> float:
        return sum(usage.cpu_seconds(node.pid) for node in self.nodes)

    def run(self, name: str, sql: str) -> None:
        self.seconds[name].append(rounds.seconds_of(partial(self.session.query, sql)))

    def end_round(self) -> None:
        for name, seconds in self.seconds.items():
            self.milliseconds[f"{name}: median"].append(1000 * statistics.median(seconds))
            self.milliseconds[f"{name}: 99th percentile"].append(1000 * statistics.quantiles(seconds, n=100, method="inclusive")[-1])
        self.seconds.clear()


def commit(centres: list[Centre]) -> None:
    for _ in paced(COMMITS_PER_SECOND):
        for centre in random.sample(centres, len(centres)):
            centre.run("A commit", f"UPDATE stock SET n = n - 1 WHERE product = {random.randrange(PRODUCTS)}")


def migrate(centres: list[Centre]) -> None:
    for _ in paced(MIGRATIONS_PER_SECOND):
        for name, sql in MIGRATION.items():
            for centre in random.sample(centres, len(centres)):
                centre.run(name, sql)
        for centre in centres:
            centre.session.query(UNDO_MIGRATION)


def run(programs: Programs) -> None:
    with ExitStack() as stack:
        centre, plain = (Centre(stack.enter_context(cluster(programs.binary, 3))) for _ in range(2))
        live, silent = (stack.enter_context(Link(gateway)) for gateway in centre.nodes[1:])
        directory = Path(stack.enter_context(TemporaryDirectory()))
        edges: list[Member] = []
        for number, link in enumerate([live] * CONNECTED + [silent] * AWAY):
            command = ["nice", "-n19", programs.binary]
            edges.append(Member(command, directory / str(number), free_ports(3), *link.flags, *SMALL_CACHES))
            stack.callback(edges[-1].kill)
            edge_nodes.await_copy(edges[-1])
        silent.fall_silent()
        measure(centre, plain, live, [edge.eventual_session() for edge in edges[:CONNECTED]])


def measure(centre: Centre, plain: Centre, link: Link, connected: list[Session]) -> None:
    cores: dict[str, list[float]] = {IDLE: [], BUSY: []}
    bytes_per_second: dict[str, list[float]] = {IDLE: [], BUSY: []}
    both, meters = [centre, plain], [centre.cpu_seconds, plain.cpu_seconds, link.bytes_passed]
    for _ in range(settings.ROUNDS):
        for each in both:
            transfer_leaders(each.session, to_this_node=True)
        for load, work in (IDLE, partial(time.sleep, settings.SECONDS_EACH)), (BUSY, partial(commit, both)):
            cpu, plain_cpu, passed = rates_during(meters, work)
            cores[load].append((cpu - plain_cpu) / CONNECTED)
            bytes_per_second[load].append(passed / CONNECTED)
        migrate(both)
        check_copies(centre, connected)
        for each in both:
            each.end_round()

    for name, with_edges in centre.milliseconds.items():
        report.record(Figure(name, "ms", Series(with_edges), Series(plain.milliseconds[name]), "With edge nodes", "Without"))
    for load in IDLE, BUSY:
        cpu_series, byte_series = Series(cores[load]), Series(bytes_per_second[load])
        for name, unit, series in [
            ("The centre's processor time for one connected edge node", "ms/s", cpu_series.times(1000)),
            ("Bytes on its link", "kB/s", byte_series.times(1 / 1000)),
            (f"Processor time for {PROJECTED:,}, by multiplication", "cores", cpu_series.times(PROJECTED)),
            (f"Bytes for {PROJECTED:,}, by multiplication", "Mbit/s", byte_series.times(8 * PROJECTED / 1_000_000)),
        ]:
            report.value(name, unit, series.rounds, load)


def check_copies(centre: Centre, connected: list[Session]) -> None:
    """An edge node that had stopped following would cost the centre nothing."""
    marker = edge_nodes.set_marker(centre.session)
    central = edge_nodes.checksums(centre.session)
    for session in connected:
        wait_for("an edge node to catch up", partial(edge_nodes.has_marker, session, marker))
        if (copied := edge_nodes.checksums(session)) != central:
            report.problem("Checksums", f"WRONG: an edge node has {copied}, and the centre {central}")


def paced(per_second: int) -> Iterator[None]:
    """Yields at that rate for one round."""
    began = time.monotonic()
    for turn in range(SECONDS * per_second):
        time.sleep(max(0, began + turn / per_second - time.monotonic()))
        yield


def rates_during(meters: list[Callable[[], float]], work: Callable[[], object]) -> list[float]:
    """By how much each meter rises in a second."""
    before = [meter() for meter in meters]
    seconds = rounds.seconds_of(work)
    return [(meter() - earlier) / seconds for meter, earlier in zip(meters, before, strict=True)]
