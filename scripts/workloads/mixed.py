"""Shanghai's TPC-B alone, and beside one client that repeats a report on the accounts that TPC-B changes."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pgbench
import report
import rounds
import settings
from servers import Pair, Server, Session, StatementError
from size import GROUP_BY

SHARE_MIN = 0.5


def run(servers: Pair[Server]) -> None:
    server = servers.shanghai.with_database("mixed")
    servers.shanghai.psql("-c", "DROP DATABASE IF EXISTS mixed", "-c", "CREATE DATABASE mixed")
    pgbench.load(server, settings.MIXED_SCALE)
    [before] = rounds.in_turns([server], pgbench.tpcb)
    # Fills the column cache, which the later rounds without a report then have to keep up.
    Session(server).query(GROUP_BY)
    alone, beside = rounds.in_turns([False, True], lambda busy: beside_reports(server) if busy else pgbench.tpcb(server))
    report.cost("TPC-B with a filled column cache", alone, before)
    report.cost("TPC-B with a report in a loop", beside, alone, SHARE_MIN)
    servers.shanghai.psql("-c", "DROP DATABASE mixed WITH (FORCE)")


def beside_reports(server: Server) -> float:
    """TPC-B's transactions a second."""
    stop = threading.Event()
    with ThreadPoolExecutor(1) as threads:
        reports = threads.submit(repeat_report, server, stop)
        try:
            rate = pgbench.tpcb(server)
        finally:
            stop.set()
        report.line("  reports in this round", str(reports.result()))
    return rate


def repeat_report(server: Server, stop: threading.Event) -> int:
    """At every snapshot, the accounts add up to the same balance as the branches."""
    session, count = Session(server), 0
    while not stop.is_set():
        session.query("BEGIN ISOLATION LEVEL REPEATABLE READ")
        groups = session.query(GROUP_BY)
        [(balance,)] = session.query("SELECT sum(bbalance) FROM pgbench_branches")
        session.query("COMMIT")
        accounts, total = (sum(int(str(group[column])) for group in groups) for column in (1, 2))
        if (accounts, str(total)) != (settings.MIXED_SCALE * pgbench.ACCOUNTS_PER_SCALE, balance):
            raise StatementError(server.name, f"a report found {accounts} accounts with {total}, but the branches have {balance}")
        count += 1
    return count
