"""pgbench on a database that is larger than the memory which its server may use.

It starts a node and a PostgreSQL itself, each in a control group that limits it together with its page cache. Before each
measurement, the server is started again and its files are evicted from the page cache.
"""

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pgbench
import postgresql
import report
import rounds
import settings
from processes import Programs, memory_limit, node
from servers import Pair, Server

MEGABYTES = 1024
RATIO_MIN = 0.8
SCRIPTS = {"Select-only": "select-only", "TPC-B": "tpcb-like"}

Start = Callable[[], AbstractContextManager[Server]]


def run(programs: Programs) -> None:
    with postgresql.initialized(programs) as theirs, TemporaryDirectory() as ours:
        starts: Pair[Start] = Pair(partial(cold_postgresql, programs, theirs), partial(cold_shanghai, programs, Path(ours)))
        for start in starts:
            with start() as server:
                pgbench.load(server, settings.SIZE_SCALE)
        for name, script in SCRIPTS.items():
            rates = rounds.on_both(starts, partial(rate, script), settings.LONG_ROUNDS)
            report.rate(f"{name} after a start, within {MEGABYTES:,} MB", rates, RATIO_MIN)


def rate(script: str, start: Start) -> float:
    with start() as server:
        return pgbench.throughput(server, f"--builtin={script}", seconds=settings.COLD_SECONDS)


def evict(directory: Path) -> None:
    for path in filter(Path.is_file, directory.rglob("*")):
        with path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextmanager
def cold_shanghai(programs: Programs, directory: Path) -> Iterator[Server]:
    evict(directory)
    with memory_limit(MEGABYTES) as limited, node([*limited, programs.binary], directory) as started:
        yield started.server


@contextmanager
def cold_postgresql(programs: Programs, directory: Path) -> Iterator[Server]:
    evict(directory)
    # A quarter of the memory is what PostgreSQL's manual recommends.
    buffers = f"--shared_buffers={MEGABYTES // 4}MB"
    with (
        memory_limit(MEGABYTES) as limited,
        postgresql.started(programs, directory, buffers, prefix=limited, stop=signal.SIGINT) as started,
    ):
        yield started.server
