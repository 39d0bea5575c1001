#!/usr/bin/python3 -B
"""What TPC-B keeps while a million expired rows are deleted from among as many others. It starts its nodes itself."""

import argparse
import statistics
import time

import report
import settings
from feeds import REST_SECONDS, SCALE, cluster, share
from servers import Server, Session, StatementError
from size import pgbench, throughput

ROWS = 1_000_000
LOAD = f"""
    CREATE TABLE carts (id int PRIMARY KEY, ends timestamptz, content text);
    INSERT INTO carts SELECT n, now() + (n % 2) * interval '1 day', md5(n::text) FROM generate_series(1, {2 * ROWS}) n"""


def measure(name: str, server: Server) -> None:
    def rates() -> list[float]:
        return [throughput("tpcb-like", server) for _ in range(settings.ROUNDS)]

    def is_true(condition: str) -> bool:
        return Session(server).query(f"SELECT {condition}") == [("t",)]

    pgbench(server, "-i", "-q", "-s", SCALE)
    server.psql("-c", LOAD, "-c", "ANALYZE")
    time.sleep(REST_SECONDS)
    before, during, began = rates(), [], time.monotonic()
    server.psql("-c", "ALTER TABLE carts SET (ttl_expiration_expression = 'ends')")
    while not is_true("status NOT IN ('pending', 'running') FROM shanghai.jobs WHERE kind = 'expiry'"):
        during.append(throughput("tpcb-like", server))
    seconds = time.monotonic() - began
    alone = statistics.mean(before + rates())
    if not is_true(f"count(*) = {ROWS} AND min(id % 2) = 1 FROM carts"):
        raise StatementError(name, "the rows that are left are not those that have not expired")
    share(f"{name}: TPC-B while rows expire", [rate / alone for rate in during], 0.8)
    report.line(f"{name}: a million rows expire, s", f"{seconds:.0f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    for name, count in (("one node", 1), ("three nodes", 3)):
        with cluster(parser.parse_args().binary, count) as node:
            measure(name, node.server)


if __name__ == "__main__":
    main()
