"""How the time and the memory of work on a whole database grow with ten times the rows.

For each size it starts a node in a control group, loads pgbench's tables, backs them up and restores them. It then adds a
node and moves the database there. The limit fixes the nodes' caches, which would otherwise grow into the machine's memory.
"""

import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pgbench
import report
import settings
import usage
from figures import Figure, Series
from processes import Node, Programs, memory_limit, node, wait_until
from servers import Server, Session, StatementError

MEGABYTES = 4096
GROWTH = 10
TIME_RATIO_MAX = 15
# What the allocator keeps varies between runs.
MEMORY_RATIO_MAX = 1.1
SAMPLE_SECONDS = 0.1
MOVE_SECONDS_MAX = 3600
# So little of an erased database may stay in files that it shares.
ERASED_BYTES_MAX = 40 << 20


@dataclass(frozen=True)
class Cost:
    seconds: float
    # The peak of the larger node, without the pages of files.
    megabytes: float


def measure(nodes: Sequence[Node], work: Callable[[], object]) -> Cost:
    started, peak = time.perf_counter(), 0.0
    with ThreadPoolExecutor(1) as executor:
        working = executor.submit(work)
        while not (peak and working.done()):
            peak = max(peak, *(usage.megabytes(each.pid, "RssAnon") for each in nodes))
            wait([working], SAMPLE_SECONDS)
        working.result()
    return Cost(time.perf_counter() - started, peak)


def check_last_account(server: Server, scale: int) -> None:
    found = Session(server).query("SELECT max(aid) FROM pgbench_accounts")
    if found != [(str(scale * pgbench.ACCOUNTS_PER_SCALE),)]:
        raise StatementError(server.name, f"the last account is {found}")


def move_to_added_node(server: Server) -> None:
    server.psql("-c", "ALTER DATABASE bank SET replica_localities = 'zone=b'")
    is_moved = "voters = ARRAY(SELECT node_id FROM shanghai.nodes WHERE locality = 'zone=b')"
    wait_until(server, f"bool_and({is_moved}) FROM shanghai.ranges WHERE database = 'bank'", MOVE_SECONDS_MAX)


def costs(binary: str, scale: int) -> dict[str, Cost]:
    with TemporaryDirectory() as name, ExitStack() as started:

        def start(zone: str, *flags: str) -> Node:
            command = [*started.enter_context(memory_limit(MEGABYTES)), binary]
            return started.enter_context(node(command, Path(name, zone), f"--locality=zone={zone}", *flags))

        first = start("a")
        run, bank = partial(first.server.psql, "-c"), first.server.with_database("bank")
        # Otherwise the move would only measure this limit.
        run("ALTER SYSTEM SET snapshot_bytes_per_second = '10GB'")
        # Otherwise dropped rows would wait for the next backup.
        run("ALTER SYSTEM SET backup_gc_wait_max = '1s'")
        run("CREATE DATABASE bank")
        run("ALTER DATABASE bank SET replica_localities = 'zone=a'")
        backups = Path(name, "backups").as_uri()
        found = {
            "`pgbench -i`": measure([first], partial(pgbench.load, bank, scale)),
            "Backup": measure([first], partial(run, f"BACKUP INTO '{backups}'")),
            "Restore": measure([first], partial(run, f"RESTORE DATABASE bank FROM '{backups}' AS restored")),
        }
        check_last_account(first.server.with_database("restored"), scale)
        run("DROP DATABASE restored")
        # The new nodes would otherwise get replicas of the dropped rows too.
        dropped = "sum(size_bytes) FROM shanghai.ranges WHERE database IS DISTINCT FROM 'bank'"
        wait_until(first.server, f"(SELECT {dropped}) < {ERASED_BYTES_MAX}", MOVE_SECONDS_MAX)
        # Replicas move only in a cluster of three.
        _, added = (start(zone, f"--join={first.rpc_address}") for zone in "cb")
        found["A move to an added node"] = measure([first, added], partial(move_to_added_node, first.server))
        check_last_account(added.server.with_database("bank"), scale)
        return found


def compare(name: str, unit: str, small: float, large: float, at_most: float) -> None:
    columns = f"Scale {settings.SIZE_SCALE * GROWTH:,}", f"Scale {settings.SIZE_SCALE:,}"
    report.record(Figure(name, unit, Series([large]), Series([small]), *columns), at_most=at_most)


def run(programs: Programs) -> None:
    small, large = (costs(programs.binary, settings.SIZE_SCALE * factor) for factor in (1, GROWTH))
    for name, cost in small.items():
        compare(name, "s", cost.seconds, large[name].seconds, TIME_RATIO_MAX)
        compare(f"{name}: memory", "MB", cost.megabytes, large[name].megabytes, MEMORY_RATIO_MAX)
