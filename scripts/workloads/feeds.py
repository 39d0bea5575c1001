"""Change feeds and `shanghai migrate`, under pgbench. It starts its nodes and a PostgreSQL itself.

FEED_PARTS chooses among: slot large move.
"""

import re
import statistics
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from itertools import pairwise
from pathlib import Path

import pgbench
import postgresql
import report
import settings
import usage
from figures import Series
from processes import Node, Programs, cluster, running, wait_until
from servers import Server, Session

CLUSTERS = {"one node": 1, "three nodes": 3}
# For the nodes to drop a change log, and to finish the work of a load.
REST_SECONDS = 4
SLOT = "SELECT pg_create_logical_replication_slot('bench', 'pgoutput')"
START = b"START_REPLICATION SLOT bench LOGICAL 0/0 (proto_version '1', publication_names 'bench')"
# The protocol's times begin in 2000.
EPOCH_SECONDS = 946_684_800


@contextmanager
def publication(server: Server) -> Iterator[None]:
    Session(server).query("CREATE PUBLICATION bench FOR ALL TABLES")
    yield
    Session(server).query("DROP PUBLICATION bench")


@contextmanager
def consumed_slot(server: Server, programs: Path) -> Iterator[None]:
    Session(server).query(SLOT)
    options = ["-oproto_version=1", "-opublication_names=bench", "--fsync-interval=0", "--status-interval=1"]
    with running(programs / "pg_recvlogical", "-d", server.connection_string, "-Sbench", "--start", "-f-", *options):
        yield
    Session(server).query("SELECT pg_drop_replication_slot('bench')")
    time.sleep(REST_SECONDS)


def messages(server: Server) -> Iterator[bytes]:
    """Those of the slot. A keepalive gives an empty one."""
    session = Session(server.with_parameters(replication="database"))
    session.query("SET wal_sender_timeout = 0")
    session.connection.exec_(START)
    while True:
        yield bytes(session.connection.get_copy_data(0)[1][25:])


def measure_slot(name: str, node: Node, programs: Path) -> None:
    server = node.server

    def rates(change: Callable[[], AbstractContextManager[None]], rounds: int, seconds: int) -> tuple[Series, Series]:
        """Each run with the change is compared with the mean of the runs before and after it."""
        without, changed = [pgbench.tpcb(server, seconds)], []
        for _ in range(rounds):
            with change():
                changed.append(pgbench.tpcb(server, seconds))
            without.append(pgbench.tpcb(server, seconds))
        return Series(changed), Series([statistics.mean(around) for around in pairwise(without)])

    pgbench.load(server)
    time.sleep(REST_SECONDS)
    # Many short runs, because the goal is within the noise of one.
    published = rates(lambda: publication(server), 2 * settings.ROUNDS, 1)
    report.cost(f"TPC-B with a publication and no slot, {name}", *published, at_least=0.97)
    with publication(server):
        consumed = rates(lambda: consumed_slot(server, programs), settings.ROUNDS, settings.SECONDS_EACH)
    report.cost(f"TPC-B with a slot and its consumer, {name}", *consumed, at_least=0.9)

    server.psql("-c", "CREATE PUBLICATION bench FOR ALL TABLES", "-c", SLOT)
    delays = []
    with ThreadPoolExecutor() as pool:
        load = pool.submit(pgbench.tpcb, server)
        for message in messages(server):
            if message.startswith(b"C"):
                delays.append(1000 * (time.time() - EPOCH_SECONDS - struct.unpack(">q", message[-8:])[0] / 1e6))
            elif not message and load.done():
                break
        load.result()
    column, slowest = name.capitalize(), statistics.quantiles(delays, n=100)[-1]
    report.value("From commit to consumer, median", "ms", [statistics.median(delays)], column, at_most=500)
    report.value("From commit to consumer, 99th percentile", "ms", [slowest], column, at_most=2000)


def resident_megabytes(node: Node) -> float:
    return usage.megabytes(node.pid, "RssAnon")


def idle_shares(node: Node, stream: Iterator[bytes]) -> list[float]:
    """The percentage of a core that the node takes while it polls for a consumer, in each of ten seconds."""
    marks = [(next(stream), time.monotonic(), usage.cpu_seconds(node.pid)) for _ in range(11)]
    return [100 * (new[2] - old[2]) / (new[1] - old[1]) for old, new in pairwise(marks)]


def measure_large(node: Node) -> None:
    server = node.server
    # Or the block cache would fill, and hide what the stream takes.
    server.psql("-c", "ALTER SYSTEM SET cache_memory = '64MB'")
    server.psql("-c", "CREATE TABLE large (id int PRIMARY KEY, filler text); CREATE PUBLICATION bench FOR TABLE large", "-c", SLOT)
    empty = idle_shares(node, messages(server))
    server.psql("-c", f"INSERT INTO large SELECT n, repeat(md5(n::text), 34) FROM generate_series(1, {settings.ROWS}) n")
    began, memory, stream, size = time.monotonic(), [resident_megabytes(node)], messages(server), 0
    for count, message in enumerate(stream):
        size += len(message)
        if count % 10_000 == 0:
            memory.append(resident_megabytes(node))
        if message.startswith(b"C"):
            break
    seconds = time.monotonic() - began
    report.value(f"Streaming one transaction of {size >> 20:,} MB", "s", [seconds])
    report.value("The node's memory before that", "MB", memory[:1])
    report.value("Its peak meanwhile", "MB", [max(memory)])
    report.value("CPU of an idle stream, before that table is filled", "% of a core", empty)
    report.value("CPU of an idle stream, afterwards", "% of a core", idle_shares(node, stream))


def measure_move(name: str, binary: str, source: Server, target: Server, programs: Path) -> None:
    migrate = [binary, "migrate", f"--from={source.connection_string}", f"--to={target.connection_string}", f"--pg-bin={programs}"]
    pgbench.load(source)
    subprocess.check_output(migrate)
    [(subscription,)] = Session(target).query("SELECT subname FROM pg_subscription")
    ratios = []
    for _ in range(settings.ROUNDS):
        target.psql("-c", f"ALTER SUBSCRIPTION {subscription} DISABLE")
        pgbench.tpcb(source)
        [(end,)] = Session(source).query("SELECT pg_current_wal_flush_lsn()")
        began = time.monotonic()
        target.psql("-c", f"ALTER SUBSCRIPTION {subscription} ENABLE")
        wait_until(target, f"applied_lsn >= '{end}' FROM shanghai.subscriptions")
        ratios.append(settings.SECONDS_EACH / (time.monotonic() - began))
    report.value("A subscription's rate on a backlog", "times pgbench's", ratios, name.capitalize(), at_least=0.5)
    with ThreadPoolExecutor() as pool:
        # The cut-over ends its sessions.
        pool.submit(pgbench.drive, source, "-btpcb-like", "-R1000", seconds=300)
        output = subprocess.check_output([*migrate, "--cut-over", "--stream-back"], text=True)
    pause = float(re.findall(r"paused for ([\d.]+)", output)[0])
    report.value("The pause of writes at a cut-over, at 1,000 transactions a second", "s", [pause], name.capitalize(), at_most=5)


def run(programs: Programs) -> None:
    for name, count in CLUSTERS.items():
        if "slot" in settings.FEED_PARTS:
            with cluster(programs.binary, count) as nodes:
                measure_slot(name, nodes[0], programs.postgresql)
        if "move" in settings.FEED_PARTS:
            with postgresql.beside_shanghai(programs, "--wal_level=logical", nodes=count) as both:
                measure_move(name, programs.binary, both.postgresql.server, both.shanghai.server, programs.postgresql)
    if "large" in settings.FEED_PARTS:
        with cluster(programs.binary, 1) as nodes:
            measure_large(nodes[0])
