"""Servers that a workload starts itself, and limits on their memory."""

import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

from servers import Server, Session, StatementError

SETTLE_SECONDS = 120
CGROUPS = Path("/sys/fs/cgroup")
group_numbers = count()


class NoMemoryLimit(Exception):
    pass


@dataclass(frozen=True)
class Programs:
    binary: str
    # The directory of PostgreSQL's programs.
    postgresql: Path


@dataclass(frozen=True)
class Started:
    server: Server
    pid: int


@dataclass(frozen=True)
class Node(Started):
    rpc_address: str


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in sockets]


@contextmanager
def running(*command: object, stop: signal.Signals = signal.SIGKILL) -> Iterator["subprocess.Popen[bytes]"]:
    with subprocess.Popen([str(word) for word in command], stdout=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.send_signal(stop)
            # After Ctrl-C, Popen would not wait, and the files of a running server would be removed.
            process.wait()


def wait_until(server: Server, condition: str, seconds: float = SETTLE_SECONDS) -> None:
    deadline, problem = time.monotonic() + seconds, "it is false"
    while time.monotonic() < deadline:
        try:
            if Session(server).query(f"SELECT {condition}") == [("t",)]:
                return
        except StatementError as error:
            problem = str(error)
        time.sleep(0.5)
    raise StatementError(server.name, f"{condition}: {problem}")


def wait_for(what: str, has_happened: Callable[[], object]) -> None:
    deadline = time.monotonic() + SETTLE_SECONDS
    while not has_happened():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {SETTLE_SECONDS} s for {what}")
        time.sleep(0.1)


def transfer_leaders(session: Session, *, to_this_node: bool) -> None:
    """Makes the session's node the leader of all ranges, or of none."""
    [(target,)] = session.query(f"SELECT min(node_id) FROM shanghai.nodes WHERE is_local = {to_this_node}")
    misplaced = f"SELECT range_id FROM shanghai.ranges JOIN shanghai.nodes ON node_id = leader_node WHERE is_local <> {to_this_node}"
    deadline = time.monotonic() + SETTLE_SECONDS
    while ranges := session.query(misplaced):
        try:
            for (range_id,) in ranges:
                session.query(f"ALTER RANGE {range_id} TRANSFER LEADER TO {target}")
        except StatementError:
            # Refused while the other replica is behind.
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


@contextmanager
def memory_limit(megabytes: int) -> Iterator[list[str]]:
    """The start of a command line whose processes, with their page cache, get that much memory.

    It makes a control group below this process's own, so it needs the right to do that.
    """
    groups = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in groups:
        parent, limit = CGROUPS / "memory" / groups["memory"].lstrip("/"), "memory.limit_in_bytes"
    else:
        parent, limit = CGROUPS / groups[""].lstrip("/"), "memory.max"
    group = parent / f"shanghai-bench-{os.getpid()}-{next(group_numbers)}"
    with ExitStack() as cleanup:
        try:
            group.mkdir()
            cleanup.callback(group.rmdir)
            (group / limit).write_text(str(megabytes << 20))
        except OSError as error:
            raise NoMemoryLimit(f"no control group with a memory limit can be made in {parent}: {error}") from error
        yield ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(group / "cgroup.procs")]


@contextmanager
def cluster(binary: str, count: int, *flags: str) -> Iterator[list[Node]]:
    """One or three new nodes, each with a replica of every range."""
    with TemporaryDirectory() as directory, ExitStack() as stack:
        ports = free_ports(3 * count)
        join = ["--join=" + ",".join(f"127.0.0.1:{port}" for port in ports[1::3])] if count > 1 else []
        nodes = [
            stack.enter_context(
                starting_node([binary], Path(directory, str(at)), ports[at : at + 3], *join, *flags, stop=signal.SIGKILL)
            )
            for at in range(0, len(ports), 3)
        ]
        for each in nodes:
            wait_until(each.server, f"min(cardinality(voters)) = {count} FROM shanghai.ranges")
        yield nodes


@contextmanager
def node(command: list[str], directory: Path, *flags: str) -> Iterator[Node]:
    """A node that answers. `command` ends with the binary."""
    with starting_node(command, directory, free_ports(3), *flags) as started:
        wait_until(started.server, "true")
        yield started


@contextmanager
def starting_node(
    command: list[str], directory: Path, ports: list[int], *flags: str, stop: signal.Signals = signal.SIGTERM
) -> Iterator[Node]:
    """A node that may not answer yet. The ports are for SQL, other nodes and HTTP."""
    sql, rpc, http = (f"127.0.0.1:{port}" for port in ports)
    addresses = [f"--sql-addr={sql}", f"--rpc-addr={rpc}", f"--http-addr={http}"]
    options = [f"--data-dir={directory}", "--log=error", *addresses, *flags]
    with running(*command, "start", *options, stop=stop) as process:
        server = Server("shanghai", f"postgresql://shanghai@{sql}/shanghai?sslmode=disable")
        yield Node(server, process.pid, rpc)
