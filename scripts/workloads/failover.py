"""Clients that never retry, on two nodes, while the third, which leads every range, is restarted, killed or frozen."""

import os
import random
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event

import report
from processes import (
    Node,
    Programs,
    free_ports,
    starting_node,
    transfer_leaders,
    wait_until,
)
from servers import Server, Session, StatementError

EVENTS = int(os.environ.get("FAILOVER_EVENTS", "20"))
CLIENTS = 8
ROWS_PER_CLIENT = 100
MANY_RANGES = 1000
# Before an event, and from then until the clients stop.
CALM_SECONDS, FAULT_SECONDS = 2.0, 2.5
ALL_LIVE = "count(*) = 3 FROM shanghai.nodes WHERE state = 'live'"


@dataclass
class Tally:
    commits: int = 0
    errors: list[str] = field(default_factory=list)
    longest_seconds: float = 0


class Leader:
    """The third node, which can be started again."""

    def __init__(self, start: Callable[[ExitStack], Node]) -> None:
        self.start, self.life = start, ExitStack()
        self.node = start(self.life)

    def replace(self) -> None:
        self.life.close()
        self.node = self.start(self.life)

    def resume(self) -> None:
        os.kill(self.node.pid, signal.SIGCONT)


def work(server: Server, client: int, stop: Event) -> Tally:
    """Short transactions on rows that no other client touches."""
    session, tally = Session(server), Tally()
    while not stop.is_set():
        row, began = client * ROWS_PER_CLIENT + random.randrange(ROWS_PER_CLIENT), time.monotonic()
        try:
            for sql in ("BEGIN", f"UPDATE accounts SET n = n + 1 WHERE id = {row}", f"INSERT INTO history VALUES ({row})", "COMMIT"):
                session.query(sql)
            tally.commits += 1
        except StatementError as error:
            tally.errors.append(str(error))
            session.query("ROLLBACK")
        tally.longest_seconds = max(tally.longest_seconds, time.monotonic() - began)
    return tally


def run_event(survivors: list[Node], leader: Leader, fault: signal.Signals) -> list[Tally]:
    for node in (*survivors, leader.node):
        wait_until(node.server, ALL_LIVE)
    transfer_leaders(Session(leader.node.server), to_this_node=True)
    stop = Event()
    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(work, survivors[client % 2].server, client, stop) for client in range(CLIENTS)]
        try:
            time.sleep(CALM_SECONDS)
            os.kill(leader.node.pid, fault)
            time.sleep(FAULT_SECONDS)
        finally:
            stop.set()
        tallies = [client.result() for client in clients]
    if fault == signal.SIGSTOP:
        leader.resume()
    else:
        leader.replace()
    return tallies


def measure(what: str, events: list[list[Tally]], seconds_max: float | None) -> int:
    """Reports the events, and returns their commits."""
    tallies = [tally for event in events for tally in event]
    errors = [error for tally in tallies for error in tally.errors]
    for error in sorted(set(errors))[:3]:
        report.line(what, error)
    report.value(f"{what}: errors in {len(events)} events", "errors", [len(errors)], at_most=0)
    report.value(f"{what}: longest transaction", "s", [max(tally.longest_seconds for tally in tallies)], at_most=seconds_max)
    return sum(tally.commits for tally in tallies)


def run(programs: Programs) -> None:
    with TemporaryDirectory() as directory, ExitStack() as stack:
        ports = free_ports(9)
        join = "--join=" + ",".join(f"127.0.0.1:{port}" for port in ports[1::3])

        def start(number: int, owner: ExitStack) -> Node:
            own, flags = ports[3 * number : 3 * number + 3], (join, f"--locality=node={number}")
            return owner.enter_context(starting_node([programs.binary], Path(directory, str(number)), own, *flags, stop=signal.SIGKILL))

        survivors, leader = [start(0, stack), start(1, stack)], Leader(lambda owner: start(2, owner))
        stack.callback(leader.life.close)
        wait_until(survivors[0].server, "min(cardinality(voters)) = 3 FROM shanghai.ranges")
        session = Session(survivors[0].server)
        # Otherwise the leadership would follow the clients.
        session.query("ALTER DATABASE shanghai SET leader_localities = 'node=2'")
        session.query("CREATE TABLE accounts (id int PRIMARY KEY, n int); CREATE TABLE history (account int)")
        session.query(f"INSERT INTO accounts SELECT generate_series(0, {CLIENTS * ROWS_PER_CLIENT - 1}), 0")
        session.query("ALTER TABLE history SPLIT APART")
        commits = 0
        for what, fault, goal in (("stops", signal.SIGTERM, 0.5), ("is killed", signal.SIGKILL, 0.5), ("freezes", signal.SIGSTOP, 1.5)):
            commits += measure(f"The leader {what}", [run_event(survivors, leader, fault) for _ in range(EVENTS)], goal)
        session.query("CREATE TABLE idle (id int PRIMARY KEY)")
        for point in range(MANY_RANGES):
            session.query(f"ALTER TABLE idle SPLIT AT VALUES ({point})")
        events = [run_event(survivors, leader, signal.SIGKILL) for _ in range(max(EVENTS // 4, 1))]
        commits += measure(f"The leader of {MANY_RANGES:,} more ranges is killed", events, None)
        if session.query("SELECT sum(n), (SELECT count(*) FROM history) FROM accounts") != [(str(commits), str(commits))]:
            report.problem("Failover", "the tables DIFFER from the acknowledged commits")
