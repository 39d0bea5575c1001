"""Three nodes beside a PostgreSQL primary with two standbys: commits, reads at each consistency level, and the cost of idling."""

import itertools
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from threading import Event

import pgbench
import postgresql
import report
import rounds
import settings
import usage
from processes import Node, Programs, cluster, wait_until
from servers import Pair, Server, Session, StatementError

LEVELS = ("eventual", "causal", "strong")
IDLE_RANGES = 500
# For the leaders of new ranges to spread.
SPREAD_SECONDS = 60
IDLE_SECONDS = 2
ANY_RANGE = "SELECT range_id FROM shanghai.ranges WHERE table_name LIKE 'pgbench%' ORDER BY random() LIMIT 1"
DISTINCT_BALANCES = """
    SELECT count(DISTINCT sum) FROM (
        SELECT sum(abalance) FROM pgbench_accounts UNION ALL SELECT sum(bbalance) FROM pgbench_branches
        UNION ALL SELECT sum(tbalance) FROM pgbench_tellers UNION ALL SELECT sum(delta) FROM pgbench_history) sums"""


def run_commits(programs: Programs) -> None:
    with postgresql.with_standbys(programs, is_synchronous=True) as peers, cluster(programs.binary, 3) as nodes:
        servers, title = Pair(peers[0], nodes[0].server), "TPC-B on three nodes"
        for server in servers:
            pgbench.load(server)
        report.rate(f"{title}, all tables in one range", rounds.on_both(servers, pgbench.tpcb), 1.5, is_headline=True)
        pgbench.split_tables(servers.shanghai)
        report.rate(f"{title}, commits span ranges", rounds.on_both(servers, pgbench.tpcb), 1, is_headline=True)
        moves: list[int] = []
        rates = rounds.on_both(servers, partial(tpcb_while_leaders_move, moves))
        report.rate(f"{title}, commits span ranges and leaders move", rates, 0.8, is_headline=True)
        report.value("Leader transfers in a round in which leaders move", "transfers", moves)
        if not any(moves):
            report.problem(title, "FAILED: no leader moved")
        if Session(servers.shanghai).query(DISTINCT_BALANCES) != [("1",)]:
            report.problem(title, "the balances of the four tables DIFFER")


def tpcb_while_leaders_move(moves: list[int], server: Server) -> float:
    """Adds the number of transfers to `moves`. PostgreSQL keeps its primary."""
    if server.name == "postgresql":
        return pgbench.tpcb(server)
    stop = Event()
    with ThreadPoolExecutor(1) as pool:
        mover = pool.submit(move_leaders, Session(server), stop)
        try:
            rate = pgbench.tpcb(server)
        finally:
            stop.set()
        moves.append(mover.result())
    return rate


def move_leaders(session: Session, stop: Event) -> int:
    """One each second."""
    count, targets = 0, itertools.cycle((2, 3, 1))
    while not stop.is_set():
        # Refused while the other replica is behind.
        with suppress(StatementError):
            session.query(f"ALTER RANGE {session.query(ANY_RANGE)[0][0]} TRANSFER LEADER TO {next(targets)}")
            count += 1
        stop.wait(1)
    return count


def run_levels(programs: Programs) -> None:
    with postgresql.with_standbys(programs, is_synchronous=False) as peers, cluster(programs.binary, 3) as nodes:
        for server in (peers[0], nodes[0].server):
            pgbench.load(server)
        pgbench.split_tables(nodes[0].server)
        wait_until(peers[0], "bool_and(replay_lsn >= pg_current_wal_flush_lsn()) FROM pg_stat_replication")
        at_levels = [[node.server.with_parameters(options=f"-c consistency={level}") for node in nodes] for level in LEVELS]
        # Standbys and followers have replayed the load, and answered nothing yet: not the first level's cost.
        for servers in (peers, at_levels[0]):
            reads_everywhere(servers)
        baseline, *rates = rounds.in_turns([peers, *at_levels], reads_everywhere)
        for level, own in zip(LEVELS, rates, strict=True):
            report.rate(f"Select-only at all three nodes, `{level}`", Pair(baseline, own))
        report_idling(nodes)


def reads_everywhere(servers: Sequence[Server]) -> float:
    def reads(server: Server) -> float:
        return pgbench.throughput(server, "-bselect-only", "-j1", clients=settings.CLIENTS // 4 + 1)

    with ThreadPoolExecutor(len(servers)) as pool:
        return sum(pool.map(reads, servers))


def report_idling(nodes: Sequence[Node]) -> None:
    bounds = ", ".join(f"({key + 1})" for key in range(IDLE_RANGES))
    nodes[0].server.psql("-c", "CREATE TABLE idle (id int PRIMARY KEY)", "-c", f"ALTER TABLE idle SPLIT AT VALUES {bounds}")
    time.sleep(SPREAD_SECONDS)
    pids, idle = [node.pid for node in nodes], partial(time.sleep, IDLE_SECONDS)
    shares = [100 * max(usage.cpu_seconds_during(pids, idle)) / IDLE_SECONDS for _ in range(settings.ROUNDS)]
    report.value(f"CPU of the busiest idle node, {SPREAD_SECONDS} s after a split into {IDLE_RANGES} ranges", "% of a core", shares)
