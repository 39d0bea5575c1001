"""Three nodes on loopback, with their data in a temporary directory."""

import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from tempfile import TemporaryDirectory

import psycopg
from session import CONNECTION_LOST, ServerError

NODES = 3
START_SECONDS_MAX = 60
# Each seed leaves the ranges of its dropped tables behind. These let them merge away soon.
FLAGS = ["--log=error", "--gc-retention=30s", "--set=range_merge_delay=20s"]


@contextmanager
def local_cluster(binary: str, first_port: int | None) -> Iterator[list[str]]:
    """The nodes' URLs, once every range has a replica on each. Nodes log to standard error."""
    ports = free_ports(3 * NODES) if first_port is None else range(first_port, first_port + 3 * NODES)
    sql, rpc, http = ([f"127.0.0.1:{port}" for port in ports[kind::3]] for kind in range(3))
    with TemporaryDirectory() as directory, ExitStack() as stack:
        for node in range(NODES):
            flags = [f"--sql-addr={sql[node]}", f"--rpc-addr={rpc[node]}", f"--http-addr={http[node]}"]
            flags += [f"--data-dir={directory}/{node}", f"--join={','.join(rpc)}", *FLAGS]
            process = subprocess.Popen([binary, "start", *flags], stdout=subprocess.DEVNULL)
            stack.enter_context(process)
            stack.callback(process.kill)
        urls = [f"postgresql://shanghai@{address}/shanghai?sslmode=disable" for address in sql]
        for url in urls:
            wait_for_replicas(url)
        yield urls


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in sockets]


def wait_for_replicas(url: str) -> None:
    deadline = time.monotonic() + START_SECONDS_MAX
    while time.monotonic() < deadline:
        with suppress(psycopg.Error), psycopg.connect(url, autocommit=True, connect_timeout=5) as connection:
            fewest = connection.execute("SELECT min(cardinality(voters)) FROM shanghai.ranges").fetchone()
            if fewest == (NODES,):
                return
        time.sleep(0.2)
    raise ServerError(CONNECTION_LOST, f"{url} is not in a cluster of {NODES} after {START_SECONDS_MAX} s")
