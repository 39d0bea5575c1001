"""pgbench's tables at a large scale: the load, reads and writes by key, and statements over the whole table."""

import re
import statistics
import subprocess
import time
from collections.abc import Callable
from functools import partial

import report
import settings
from servers import Pair, Server, StatementError, database

CLIENTS = 16
GROUP_BY = "SELECT bid, count(*), sum(abalance) FROM pgbench_accounts GROUP BY bid"
CREATE_INDEX = "CREATE INDEX measured ON pgbench_accounts (bid, abalance)"
UPDATE = "UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid % 10 = 0"
STEADY_SHARE_MIN = 0.5


def run(servers: Pair[Server]) -> bool:
    with database(servers, f"size_{settings.SIZE_SCALE}", load) as loaded:
        report.rate("size: select-only", best(loaded, partial(throughput, "select-only")), 1.2)
        report.rate("size: GROUP BY, a minute", best(loaded, partial(per_minute, GROUP_BY)), 1.0)
        report.rate("size: CREATE INDEX, a minute", best(loaded, create_index), 0.7)
        report.rate("size: TPC-B", best(loaded, partial(throughput, "tpcb-like")), 1.1)
        report.rate("size: UPDATE of every tenth row, a minute", best(loaded, partial(per_minute, UPDATE)), 0.7)
        report_steadiness(loaded.shanghai)
    return True


def load(servers: Pair[Server]) -> None:
    def loads_per_minute(server: Server) -> float:
        start = time.perf_counter()
        pgbench(server, "-i", "-q", "-s", str(settings.SIZE_SCALE))
        return 60 / (time.perf_counter() - start)

    report.rate("size: pgbench -i, a minute", Pair(*map(loads_per_minute, servers)), 1.0)


def best(servers: Pair[Server], rate: Callable[[Server], float]) -> Pair[float]:
    rounds = [[rate(server) for server in servers] for _ in range(settings.ROUNDS)]
    return Pair(*map(max, zip(*rounds, strict=True)))


def per_minute(sql: str, server: Server) -> float:
    start = time.perf_counter()
    server.psql("-c", sql)
    return 60 / (time.perf_counter() - start)


def create_index(server: Server) -> float:
    rate = per_minute(CREATE_INDEX, server)
    server.psql("-c", "DROP INDEX measured")
    return rate


def throughput(script: str, server: Server, seconds: int = settings.SECONDS_EACH) -> float:
    output = drive(server, script, "-T", str(seconds))
    return float(re.findall(r"^tps = ([\d.]+)", output, re.MULTILINE)[0])


def report_steadiness(server: Server) -> None:
    output = drive(server, "tpcb-like", "-T", str(settings.STEADY_SECONDS), "-P", "1")
    rates = [float(rate) for rate in re.findall(r"^progress: [\d.]+ s, ([\d.]+) tps", output, re.MULTILINE)]
    share = min(rates) / statistics.median(rates)
    verdict = report.bar(f"at least {STEADY_SHARE_MIN}", share >= STEADY_SHARE_MIN)
    report.line(f"size: TPC-B, worst of {len(rates)} seconds", f"{share:.2f} of the median   {verdict}")


def drive(server: Server, script: str, *arguments: str) -> str:
    return pgbench(server, "-n", "-M", "prepared", "-b", script, "-c", str(CLIENTS), "-j", "2", *arguments)


def pgbench(server: Server, *arguments: str) -> str:
    done = subprocess.run(["pgbench", *arguments, server.connection_string], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise StatementError(server.name, done.stderr[-2000:])
    return done.stdout + done.stderr
