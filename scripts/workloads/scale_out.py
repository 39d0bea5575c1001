"""Three nodes grow to five. Each has the same number of clients, which read and write rows at random; its work is its CPU time."""

import statistics
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pgbench
import report
import settings
import usage
from one_node import UPDATE
from processes import Node, Programs, cluster, node
from servers import Session, StatementError

RANGES = 60
CLIENTS = 4
BALANCE_SECONDS_MAX = 300
SETTLE_SECONDS = 20
READ = "SELECT abalance FROM pgbench_accounts WHERE aid = :aid"
IS_BALANCED = """
    SELECT min(replicas) >= 0.8 * avg(replicas) AND min(leaders) >= 0.8 * avg(leaders) FROM (
        SELECT count(*) FILTER (WHERE node_id = ANY (voters)) AS replicas, count(*) FILTER (WHERE node_id = leader_node) AS leaders
        FROM shanghai.nodes, shanghai.ranges GROUP BY node_id) n"""


def run(programs: Programs) -> None:
    with TemporaryDirectory() as directory, cluster(programs.binary, 3) as first, ExitStack() as added:
        pgbench.load(first[0].server)
        pgbench.split_accounts(first[0].server, RANGES)
        scripts = [
            pgbench.script(Path(directory, name), pgbench.by_account(statement))
            for name, statement in (("read.sql", READ), ("write.sql", UPDATE))
        ]
        began, join = time.monotonic(), f"--join={first[0].rpc_address}"
        nodes = first + [added.enter_context(node([programs.binary], Path(directory, name), join)) for name in "45"]
        while Session(nodes[0].server).query(IS_BALANCED) != [("t",)]:
            if time.monotonic() - began > BALANCE_SECONDS_MAX:
                raise StatementError("shanghai", f"five nodes are not balanced after {BALANCE_SECONDS_MAX} s")
            drive(nodes, scripts, 3)
        name = "Time until each of five nodes has 0.8 of the mean of replicas and leaders"
        report.value(name, "s", [time.monotonic() - began], at_most=120)
        drive(nodes, scripts, SETTLE_SECONDS)
        load = partial(drive, nodes, scripts, settings.SECONDS_EACH)
        work = [usage.cpu_seconds_during([each.pid for each in nodes], load) for _ in range(settings.ROUNDS)]
    unit = "times the mean"
    report.value("CPU time of the busiest node", unit, (max(each) / statistics.mean(each) for each in work), at_most=1.3)
    report.value("CPU time of the idlest node", unit, (min(each) / statistics.mean(each) for each in work), at_least=0.7)


def drive(nodes: Sequence[Node], scripts: Sequence[str], seconds: int) -> None:
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(lambda each: pgbench.drive(each.server, *scripts, clients=CLIENTS, seconds=seconds), nodes))
