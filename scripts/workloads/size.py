"""pgbench's tables at a large scale: the load, reads and writes by key, and statements over the whole table."""

import re
import statistics
from functools import partial

import pgbench
import report
import rounds
import settings
from servers import Pair, Server, database

GROUP_BY = "SELECT bid, count(*), sum(abalance) FROM pgbench_accounts GROUP BY bid"
CREATE_INDEX = "CREATE INDEX measured ON pgbench_accounts (bid, abalance)"
UPDATE = "UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid % 10 = 0"
STEADY_SHARE_MIN = 0.5


def run(servers: Pair[Server]) -> None:
    count = settings.LONG_ROUNDS
    with database(servers, f"size_{settings.SIZE_SCALE}", load) as loaded:
        reads = rounds.on_both(loaded, lambda server: pgbench.throughput(server, "-bselect-only"), is_cached=True)
        report.rate("Select-only", reads, 1.2)
        report.duration("GROUP BY over the table", rounds.on_both(loaded, partial(seconds, GROUP_BY), is_cached=True), 1)
        report.duration("CREATE INDEX on two integers", rounds.on_both(loaded, create_index, count), 1 / 0.7)
        report.rate("TPC-B", rounds.on_both(loaded, pgbench.tpcb), 1.1)
        report.duration("UPDATE of every tenth row", rounds.on_both(loaded, partial(seconds, UPDATE), count), 1 / 0.7)
        report_steadiness(loaded.shanghai)


def load(servers: Pair[Server]) -> None:
    def load_seconds(server: Server) -> float:
        return rounds.seconds_of(partial(pgbench.load, server, settings.SIZE_SCALE))

    report.duration(f"`pgbench -i` at scale {settings.SIZE_SCALE}", rounds.on_both(servers, load_seconds, 1), 1)


def seconds(sql: str, server: Server) -> float:
    return rounds.seconds_of(partial(server.psql, "-c", sql))


def create_index(server: Server) -> float:
    took = seconds(CREATE_INDEX, server)
    server.psql("-c", "DROP INDEX measured")
    return took


def report_steadiness(server: Server) -> None:
    output = pgbench.drive(server, "-btpcb-like", "-P1", seconds=settings.STEADY_SECONDS)
    rates = [float(rate) for rate in re.findall(r"^progress: [\d.]+ s, ([\d.]+) tps", output, re.MULTILINE)]
    name = f"The worst second in {settings.STEADY_SECONDS} s of TPC-B"
    report.value(name, "times the median rate", [min(rates) / statistics.median(rates)], at_least=STEADY_SHARE_MIN)
