"""What TPC-B keeps while expired rows are deleted from among as many others. It starts its nodes itself."""

import time

import pgbench
import report
import settings
from feeds import CLUSTERS, REST_SECONDS
from figures import Series
from processes import Programs, cluster
from servers import Server, Session, StatementError

ROWS = settings.ROWS
LOAD = f"""
    CREATE TABLE carts (id int PRIMARY KEY, ends timestamptz, content text);
    INSERT INTO carts SELECT n, now() + (n % 2) * interval '1 day', md5(n::text) FROM generate_series(1, {2 * ROWS}) n"""


def measure(name: str, server: Server) -> None:
    def rates() -> list[float]:
        return [pgbench.tpcb(server) for _ in range(settings.ROUNDS)]

    def is_true(condition: str) -> bool:
        return Session(server).query(f"SELECT {condition}") == [("t",)]

    pgbench.load(server)
    server.psql("-c", LOAD, "-c", "ANALYZE")
    time.sleep(REST_SECONDS)
    before, began = rates(), time.monotonic()
    server.psql("-c", "ALTER TABLE carts SET (ttl_expiration_expression = 'ends')")
    during = [pgbench.tpcb(server)]
    while not is_true("status NOT IN ('pending', 'running') FROM shanghai.jobs WHERE kind = 'expiry'"):
        during.append(pgbench.tpcb(server))
    seconds = time.monotonic() - began
    alone = before + rates()
    if not is_true(f"count(*) = {ROWS} AND min(id % 2) = 1 FROM carts"):
        raise StatementError(name, "the rows that are left are not those that have not expired")
    report.cost(f"TPC-B while {ROWS:,} rows expire, {name}", Series(during), Series(alone), 0.8)
    report.value("Time until the rows are gone", "s", [seconds], name.capitalize())


def run(programs: Programs) -> None:
    for name, count in CLUSTERS.items():
        with cluster(programs.binary, count) as nodes:
            measure(name, nodes[0].server)
