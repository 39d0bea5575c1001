#!/usr/bin/python3 -B
"""Change feeds and `shanghai migrate`, under pgbench. It starts its nodes and a PostgreSQL itself.

FEED_PARTS chooses among: slot large move.
"""

import argparse
import os
import re
import signal
import statistics
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory

import report
import settings
from catalogs import cpu_seconds
from cold import AS_POSTGRES, initdb
from processes import Node, free_ports, running, starting_node, wait_until
from servers import Server, Session
from size import drive, pgbench, throughput

SCALE = "10"
LARGE_ROWS = 1_000_000
# For the nodes to drop a change log, and to finish the work of a load.
REST_SECONDS = 4
SLOT = "SELECT pg_create_logical_replication_slot('bench', 'pgoutput')"
START = b"START_REPLICATION SLOT bench LOGICAL 0/0 (proto_version '1', publication_names 'bench')"
# The protocol's times begin in 2000.
EPOCH_SECONDS = 946_684_800


@contextmanager
def cluster(binary: str, count: int) -> Iterator[Node]:
    with TemporaryDirectory() as directory, ExitStack() as stack:
        ports = free_ports(3 * count)
        join = ["--join=" + ",".join(f"127.0.0.1:{port}" for port in ports[1::3])] if count > 1 else []
        nodes = [
            stack.enter_context(starting_node([binary], Path(directory, str(at)), ports[at : at + 3], *join))
            for at in range(0, len(ports), 3)
        ]
        for each in nodes:
            wait_until(each.server, "true")
        yield nodes[0]


@contextmanager
def postgresql(programs: Path) -> Iterator[Server]:
    with TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        data, [port] = Path(directory, "data"), free_ports(1)
        initdb(programs, data)
        options = ["--wal_level=logical", "--listen_addresses=127.0.0.1", "--log_min_messages=panic"]
        with running(*AS_POSTGRES, programs / "postgres", "-D", data, "-k", data, "-p", port, *options, stop=signal.SIGQUIT):
            server = Server("postgresql", f"host=127.0.0.1 port={port} user=shanghai dbname=postgres")
            wait_until(server, "true")
            yield server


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
    session = Session(Server(server.name, server.connection_string + "&replication=database"))
    session.query("SET wal_sender_timeout = 0")
    session.connection.exec_(START)
    while True:
        yield bytes(session.connection.get_copy_data(0)[1][25:])


def at_most(name: str, value: float, limit: float) -> None:
    report.line(name, f"{value:.3f}   {report.bar(f'at most {limit}', value <= limit)}")


def share(name: str, ratios: list[float], limit: float) -> None:
    median = statistics.median(ratios)
    report.line(name, f"{median:.2f}, at worst {min(ratios):.2f}   {report.bar(f'at least {limit}', median >= limit)}")


def measure_slot(name: str, node: Node, programs: Path) -> None:
    server = node.server

    def kept(change: Callable[[], AbstractContextManager[None]], rounds: int, seconds: int) -> list[float]:
        """Each run with the change is compared with the runs before and after it."""
        before, ratios = throughput("tpcb-like", server, seconds), []
        for _ in range(rounds):
            with change():
                changed = throughput("tpcb-like", server, seconds)
            after = throughput("tpcb-like", server, seconds)
            ratios.append(2 * changed / (before + after))
            before = after
        return ratios

    pgbench(server, "-i", "-q", "-s", SCALE)
    time.sleep(REST_SECONDS)
    # Many short runs, because the bar is within the noise of one.
    share(f"{name}: TPC-B, a publication alone", kept(lambda: publication(server), 3 * settings.ROUNDS, 1), 0.97)
    with publication(server):
        ratios = kept(lambda: consumed_slot(server, programs), settings.ROUNDS, settings.SECONDS_EACH)
    share(f"{name}: TPC-B, a slot and its consumer", ratios, 0.9)

    server.psql("-c", "CREATE PUBLICATION bench FOR ALL TABLES", "-c", SLOT)
    delays = []
    with ThreadPoolExecutor() as pool:
        load = pool.submit(throughput, "tpcb-like", server)
        for message in messages(server):
            if message.startswith(b"C"):
                delays.append(time.time() - EPOCH_SECONDS - struct.unpack(">q", message[-8:])[0] / 1e6)
            elif not message and load.done():
                break
    at_most(f"{name}: commit to consumer, median, s", statistics.median(delays), 0.5)
    at_most(f"{name}: commit to consumer, 99 %, s", statistics.quantiles(delays, n=100)[-1], 2)


def resident_megabytes(node: Node) -> int:
    return int(re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())[0]) >> 10


def idle_share(node: Node, stream: Iterator[bytes]) -> float:
    """The percentage of a core that the node takes while it polls for a consumer, in its quietest of ten seconds."""
    marks = [(next(stream), time.monotonic(), cpu_seconds(node.process.pid)) for _ in range(11)]
    return min(100 * (new[2] - old[2]) / (new[1] - old[1]) for old, new in pairwise(marks))


def measure_large(node: Node) -> None:
    server = node.server
    # Or the block cache would fill, and hide what the stream takes.
    server.psql("-c", "ALTER SYSTEM SET cache_memory = '64MB'")
    server.psql("-c", "CREATE TABLE large (id int PRIMARY KEY, filler text); CREATE PUBLICATION bench FOR TABLE large", "-c", SLOT)
    empty = idle_share(node, messages(server))
    server.psql("-c", f"INSERT INTO large SELECT n, repeat(md5(n::text), 34) FROM generate_series(1, {LARGE_ROWS}) n")
    began, memory, stream, size = time.monotonic(), [resident_megabytes(node)], messages(server), 0
    for count, message in enumerate(stream):
        size += len(message)
        if count % 10_000 == 0:
            memory.append(resident_megabytes(node))
        if message.startswith(b"C"):
            break
    seconds = time.monotonic() - began
    report.line("feeds: one transaction", f"{size >> 20} MB in {seconds:.1f} s, memory {memory[0]} MB before, at most {max(memory)} MB")
    report.line("feeds: an idle stream, % of a core", f"{empty:.1f} with an empty table, {idle_share(node, stream):.1f} after that")


def measure_move(name: str, binary: str, source: Server, target: Server, programs: Path) -> None:
    migrate = [binary, "migrate", f"--from={source.connection_string}", f"--to={target.connection_string}", f"--pg-bin={programs}"]
    pgbench(source, "-i", "-q", "-s", SCALE)
    subprocess.check_output(migrate)
    [(subscription,)] = Session(target).query("SELECT subname FROM pg_subscription")
    ratios = []
    for _ in range(settings.ROUNDS):
        target.psql("-c", f"ALTER SUBSCRIPTION {subscription} DISABLE")
        throughput("tpcb-like", source)
        [(end,)] = Session(source).query("SELECT pg_current_wal_flush_lsn()")
        began = time.monotonic()
        target.psql("-c", f"ALTER SUBSCRIPTION {subscription} ENABLE")
        wait_until(target, f"applied_lsn >= '{end}' FROM shanghai.subscriptions")
        ratios.append(settings.SECONDS_EACH / (time.monotonic() - began))
    share(f"{name}: a backlog, of pgbench's rate", ratios, 0.5)
    with ThreadPoolExecutor() as pool:
        # The cut-over ends its sessions.
        pool.submit(drive, source, "tpcb-like", "-T", "300", "-R", "1000")
        output = subprocess.check_output([*migrate, "--cut-over", "--stream-back"], text=True)
    at_most(f"{name}: writes pause at the cut-over, s", float(re.findall(r"paused for ([\d.]+)", output)[0]), 5)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("programs", type=Path, help="PostgreSQL's bin directory")
    arguments = parser.parse_args()
    binary, programs, parts = arguments.binary, arguments.programs, os.environ.get("FEED_PARTS", "slot large move").split()
    for name, count in (("one node", 1), ("three nodes", 3)):
        if "slot" in parts:
            with cluster(binary, count) as node:
                measure_slot(name, node, programs)
        if "move" in parts:
            with cluster(binary, count) as node, postgresql(programs) as source:
                measure_move(name, binary, source, node.server, programs)
    if "large" in parts:
        with cluster(binary, 1) as node:
            measure_large(node)


if __name__ == "__main__":
    main()
