"""Shanghai's TPC-B alone, and beside one client that repeats a report on the accounts that TPC-B changes."""

import threading
from concurrent.futures import ThreadPoolExecutor

import report
import settings
from servers import Pair, Server, Session, StatementError
from size import GROUP_BY, pgbench, throughput

SHARE_MIN = 0.5
ACCOUNTS_PER_BRANCH = 100_000


def run(servers: Pair[Server]) -> bool:
    server = servers.shanghai.with_database("mixed")
    servers.shanghai.psql("-c", "DROP DATABASE IF EXISTS mixed", "-c", "CREATE DATABASE mixed")
    pgbench(server, "-i", "-q", "-s", str(settings.MIXED_SCALE))
    before = max(throughput("tpcb-like", server) for _ in range(settings.ROUNDS))
    # Fills the column cache, which the later rounds without a report then have to keep up.
    Session(server).query(GROUP_BY)
    rounds = [(throughput("tpcb-like", server), beside_reports(server)) for _ in range(settings.ROUNDS)]
    after, (beside, reports) = max(alone for alone, _ in rounds), max(both for _, both in rounds)
    report.line("mixed: TPC-B alone", f"before any report {before:10.1f}   after {after:10.1f}   ratio {after / before:.2f}")
    share = beside / max(before, after)
    verdict = report.bar(f"at least {SHARE_MIN}", share >= SHARE_MIN)
    report.line(f"mixed: TPC-B beside {reports} reports", f"{beside:10.1f}   ratio {share:.2f}   {verdict}")
    servers.shanghai.psql("-c", "DROP DATABASE mixed WITH (FORCE)")
    return True


def beside_reports(server: Server) -> tuple[float, int]:
    """TPC-B's transactions a second, and the number of reports meanwhile."""
    stop = threading.Event()
    with ThreadPoolExecutor(1) as threads:
        reports = threads.submit(repeat_report, server, stop)
        try:
            rate = throughput("tpcb-like", server)
        finally:
            stop.set()
        return rate, reports.result()


def repeat_report(server: Server, stop: threading.Event) -> int:
    """At every snapshot, the accounts add up to the same balance as the branches."""
    session, count = Session(server), 0
    while not stop.is_set():
        session.query("BEGIN ISOLATION LEVEL REPEATABLE READ")
        groups = session.query(GROUP_BY)
        [(balance,)] = session.query("SELECT sum(bbalance) FROM pgbench_branches")
        session.query("COMMIT")
        accounts, total = (sum(int(str(group[column])) for group in groups) for column in (1, 2))
        if (accounts, str(total)) != (settings.MIXED_SCALE * ACCOUNTS_PER_BRANCH, balance):
            raise StatementError(server.name, f"a report found {accounts} accounts with {total}, but the branches have {balance}")
        count += 1
    return count
