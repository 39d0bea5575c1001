"""PostgreSQL servers that a part starts itself. They keep initdb's settings, and so sync every commit."""

import os
import shutil
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from processes import Programs, Started, cluster, free_ports, running, wait_until
from servers import Pair, Server

# PostgreSQL refuses to run as root.
AS_POSTGRES = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"] if os.getuid() == 0 else []


@contextmanager
def beside_shanghai(programs: Programs, *options: str, nodes: int = 1, flags: Sequence[str] = ()) -> Iterator[Pair[Started]]:
    """A new PostgreSQL with these options, and the first node of a new cluster with these flags."""
    with new(programs, *options) as postgresql, cluster(programs.binary, nodes, *flags) as shanghai:
        yield Pair(postgresql, shanghai[0])


def servers_of(both: Pair[Started]) -> Pair[Server]:
    return Pair(both.postgresql.server, both.shanghai.server)


@contextmanager
def new(programs: Programs, *options: str) -> Iterator[Started]:
    with initialized(programs) as directory, started(programs, directory, *options) as server:
        yield server


@contextmanager
def with_standbys(programs: Programs, *, is_synchronous: bool) -> Iterator[list[Server]]:
    """A primary and then its two standbys. A synchronous primary waits for one of them."""
    options = ["--synchronous_standby_names=ANY 1 (s1, s2)"] if is_synchronous else []
    with ExitStack() as stack:
        servers = [stack.enter_context(new(programs, *options)).server]
        for name in ("s1", "s2"):
            directory = stack.enter_context(data_directory())
            source = servers[0].with_parameters(application_name=name).connection_string
            call(programs, "pg_basebackup", "-D", str(directory), "-R", "-c", "fast", "-d", source)
            servers.append(stack.enter_context(started(programs, directory)).server)
        state = "quorum" if is_synchronous else "async"
        wait_until(servers[0], f"count(*) = 2 FROM pg_stat_replication WHERE sync_state = '{state}'")
        yield servers


@contextmanager
def initialized(programs: Programs) -> Iterator[Path]:
    with data_directory() as directory:
        options = ["-A", "trust", "-U", "shanghai", "--locale=C.UTF-8", "--encoding=UTF8"]
        call(programs, "initdb", *options, "-D", str(directory))
        yield directory


@contextmanager
def started(
    programs: Programs, directory: Path, *options: str, prefix: Sequence[str] = (), stop: signal.Signals = signal.SIGQUIT
) -> Iterator[Started]:
    """`prefix` begins the command line. After SIGQUIT, the next start would have to recover."""
    [port] = free_ports(1)
    command = [*prefix, *AS_POSTGRES, programs.postgresql / "postgres", "-D", directory, "-p", port]
    loopback_only = ["--listen_addresses=127.0.0.1", "--unix_socket_directories="]
    with running(*command, *loopback_only, "--log_min_messages=panic", *options, stop=stop) as process:
        server = Server("postgresql", f"host=127.0.0.1 port={port} user=shanghai dbname=postgres")
        wait_until(server, "true")
        yield Started(server, process.pid)


@contextmanager
def data_directory() -> Iterator[Path]:
    with TemporaryDirectory() as directory:
        if AS_POSTGRES:
            shutil.chown(directory, "postgres")
        yield Path(directory)


def call(programs: Programs, name: str, *arguments: str) -> None:
    subprocess.run([*AS_POSTGRES, str(programs.postgresql / name), *arguments], check=True, stdout=subprocess.DEVNULL)
