#!/usr/bin/python3 -B
"""pgbench on a database that is larger than the memory which its server may use.

It starts a node and a PostgreSQL itself, each in a control group that limits it together with its page cache. Before each
measurement, the server is started again and its files are evicted from the page cache.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import report
import settings
from processes import NoMemoryLimit, free_ports, memory_limit, node, running, wait_until
from servers import Pair, Server, StatementError
from size import pgbench, throughput

MEGABYTES = 1024
RATIO_MIN = 0.8
SCRIPTS = {"select-only": "select-only", "TPC-B": "tpcb-like"}
# PostgreSQL refuses to run as root.
AS_POSTGRES = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"] if os.getuid() == 0 else []

Start = Callable[[], AbstractContextManager[Server]]


def evict(directory: Path) -> None:
    for path in filter(Path.is_file, directory.rglob("*")):
        with path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextmanager
def shanghai(binary: str, directory: Path) -> Iterator[Server]:
    evict(directory)
    with memory_limit(MEGABYTES) as limited, node([*limited, binary], directory) as started:
        yield started.server


@contextmanager
def postgresql(programs: Path, directory: Path) -> Iterator[Server]:
    evict(directory)
    [port] = free_ports(1)
    # A quarter of the memory is what PostgreSQL's manual recommends.
    options = [f"--shared_buffers={MEGABYTES // 4}MB", "--listen_addresses=127.0.0.1", "--log_min_messages=panic"]
    command = [*AS_POSTGRES, programs / "postgres", "-D", directory, "-k", directory, "-p", port, *options]
    with memory_limit(MEGABYTES) as limited, running(*limited, *command, stop=signal.SIGINT):
        server = Server("postgresql", f"host=127.0.0.1 port={port} user=shanghai dbname=postgres")
        wait_until(server, "true")
        yield server


def initdb(programs: Path, directory: Path) -> None:
    directory.mkdir()
    if AS_POSTGRES:
        shutil.chown(directory, "postgres")
    options = ["-A", "trust", "-U", "shanghai", "--locale=C.UTF-8", "-D", str(directory)]
    subprocess.run([*AS_POSTGRES, str(programs / "initdb"), *options], check=True, stdout=subprocess.DEVNULL)


def rate(start: Start, script: str) -> float:
    with start() as server:
        return throughput(script, server, settings.COLD_SECONDS)


def run(starts: Pair[Start]) -> None:
    for start in starts:
        with start() as server:
            pgbench(server, "-i", "-q", "-s", str(settings.SIZE_SCALE))
    for name, script in SCRIPTS.items():
        report.rate(f"cold, {MEGABYTES} MB: {name}", Pair(*(rate(start, script) for start in starts)), RATIO_MIN)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("postgresql", type=Path, help="the directory of PostgreSQL's programs")
    arguments = parser.parse_args()
    with TemporaryDirectory() as name:
        directory = Path(name)
        directory.chmod(0o755)
        initdb(arguments.postgresql, directory / "postgresql")
        starts: Pair[Start] = Pair(
            partial(postgresql, arguments.postgresql, directory / "postgresql"),
            partial(shanghai, arguments.binary, directory / "shanghai"),
        )
        try:
            run(starts)
        except NoMemoryLimit as error:
            print(f"cold SKIPPED: {error}")
        except StatementError as error:
            print(f"cold FAILED: {error}")
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
