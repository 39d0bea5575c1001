"""The servers under test: running ones, or new ones on loopback with their data in a temporary directory."""

import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import unquote, urlsplit

START_SECONDS_MAX = 120
STATEMENT_SECONDS_MAX = 300
# Without health checks, so that a node that dies fails the suite.
BALANCER = """\
global
    maxconn 2000
listen shanghai
    bind 127.0.0.1:{port}
    mode tcp
    balance roundrobin
    timeout connect 30s
    timeout client 1h
    timeout server 1h
"""


class ServerError(Exception):
    """A statement of the runner failed."""


@dataclass(frozen=True)
class Server:
    host: str
    port: int
    user: str
    database: str
    password: str = ""

    @staticmethod
    def parse(address: str, default_name: str) -> "Server":
        """`address` is a URL, or a port on loopback. `default_name` is that of the user and of the database."""
        url = urlsplit(f"postgresql://127.0.0.1:{address}" if address.isdigit() else address)
        if not url.hostname or not url.port:
            sys.exit(f"{address} is neither a port nor a URL with a host and a port")
        user, database = unquote(url.username or default_name), unquote(url.path[1:] or default_name)
        return Server(url.hostname, url.port, user, database, unquote(url.password or ""))

    def execute(self, statement: str, database: str | None = None) -> list[str]:
        """One line for each row."""
        command = ["psql", "-XqAtw", "-h", self.host, "-p", str(self.port), "-U", self.user, "-c", statement]
        environment = {"PATH": os.environ["PATH"], "PGPASSWORD": self.password, "PGDATABASE": database or self.database}
        try:
            done = subprocess.run(
                command, env=environment, capture_output=True, text=True, timeout=STATEMENT_SECONDS_MAX, check=False
            )
        except subprocess.TimeoutExpired:
            raise ServerError(f"{statement}: no answer in {STATEMENT_SECONDS_MAX} s") from None
        if done.returncode != 0:
            raise ServerError(f"{statement}: {done.stderr.strip()}")
        return done.stdout.splitlines()

    def drop_database(self, name: str) -> None:
        for gid in self.execute(f"SELECT quote_literal(gid) FROM pg_prepared_xacts WHERE database = '{name}'"):
            self.execute(f"ROLLBACK PREPARED {gid}", name)
        self.execute(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)")


@contextmanager
def new_postgresql(bin_directory: Path, first_port: int | None, log: Path) -> Iterator[Server]:
    (port,) = ports(first_port, 1)
    # PostgreSQL refuses to run as root.
    user = "postgres" if os.geteuid() == 0 else None
    with TemporaryDirectory() as data:
        if user:
            shutil.chown(data, user)
        initdb = [f"{bin_directory}/initdb", "--username=postgres", "--auth=trust", "--locale=C.UTF-8", "--no-sync"]
        subprocess.run([*initdb, data], user=user, cwd=data, stdout=subprocess.DEVNULL, check=True)
        command = [f"{bin_directory}/postgres", "-D", data, f"--port={port}", "--listen_addresses=127.0.0.1"]
        command += ["--unix_socket_directories=", "--max_prepared_transactions=100", "--fsync=off", "--timezone=UTC"]
        server = Server("127.0.0.1", port, "postgres", "postgres")
        with running(command, data, log, signal.SIGQUIT, user) as process:
            wait_for(server, process, log)
            yield server


@contextmanager
def new_shanghai(binary: Path, nodes: int, settings: list[str], first_port: int | None, logs: Path) -> Iterator[Server]:
    """Several nodes stand behind HAProxy, which gives each new connection to the next one. `logs` starts the logs' names."""
    balancer_port, *rest = ports(first_port, 1 + 3 * nodes)
    sql, http, rpc = ([f"127.0.0.1:{port}" for port in rest[kind::3]] for kind in range(3))
    servers = [Server("127.0.0.1", port, "shanghai", "shanghai") for port in rest[::3]]
    with TemporaryDirectory() as data, ExitStack() as stack:
        started = []
        for node in range(nodes):
            command = [str(binary.resolve()), "start", f"--data-dir={data}/{node}"]
            command += [f"--sql-addr={sql[node]}", f"--http-addr={http[node]}", f"--rpc-addr={rpc[node]}"]
            command += [f"--set={setting}" for setting in ["privileges=enforced", *settings]]
            if nodes > 1:
                command.append(f"--join={','.join(rpc)}")
            log = Path(f"{logs}-node{node + 1}.log")
            started.append((stack.enter_context(running(command, data, log, signal.SIGKILL)), log))
        for server, (process, log) in zip(servers, started, strict=True):
            wait_for(server, process, log)
        if nodes == 1:
            yield servers[0]
            return
        lines = [BALANCER.format(port=balancer_port), *(f"    server n{n} {address}\n" for n, address in enumerate(sql))]
        Path(data, "haproxy.cfg").write_text("".join(lines))
        balancer, log = Server("127.0.0.1", balancer_port, "shanghai", "shanghai"), Path(f"{logs}-haproxy.log")
        command = [shutil.which("haproxy") or "/usr/sbin/haproxy", "-db", "-f", "haproxy.cfg"]
        wait_for(balancer, stack.enter_context(running(command, data, log, signal.SIGKILL)), log)
        yield balancer


@contextmanager
def running(
    command: list[str], directory: str, log: Path, stop: signal.Signals, user: str | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    with (
        log.open("w") as output,
        subprocess.Popen(command, user=user, cwd=directory, stdout=output, stderr=output) as process,
    ):
        try:
            yield process
        finally:
            process.send_signal(stop)


def wait_for(server: Server, process: subprocess.Popen[bytes], log: Path) -> None:
    deadline = time.monotonic() + START_SECONDS_MAX
    while not answers(server):
        if process.poll() is not None or time.monotonic() > deadline:
            sys.exit(f"a server did not start: see {log}")
        time.sleep(0.2)


def answers(server: Server) -> bool:
    try:
        return server.execute("SELECT 1") == ["1"]
    except ServerError:
        return False


def ports(first: int | None, count: int) -> list[int]:
    """Fails if one is in use, so that another server is never mistaken for the new one."""
    with ExitStack() as stack:
        wanted = range(first, first + count) if first else [0] * count
        return [stack.enter_context(socket.create_server(("127.0.0.1", port))).getsockname()[1] for port in wanted]
