"""pgbench, Django and JDBC at one address, while the three machines behind it are killed, frozen and restarted in turn."""

import os
import re
import signal
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Protocol

import patroni
import proxies
import report
import settings
import uptime_clients
from failover import ALL_LIVE
from processes import Node, Programs, free_ports, starting_node, wait_for, wait_until
from servers import Server
from uptime_clients import Tally

# How long a machine is frozen, and the least that a killed one stays down.
FAULT_SECONDS = 3
CALM_SECONDS = 2


class Machine(Protocol):
    def start(self) -> None: ...

    def send(self, fault: signal.Signals) -> None:
        """To all its processes."""

    def stop(self, how: signal.Signals) -> None:
        """Returns when its processes have ended."""


class NodeMachine:
    def __init__(self, launch: Callable[[ExitStack], Node]) -> None:
        self.launch, self.life = launch, ExitStack()
        self.start()

    def start(self) -> None:
        self.node = self.launch(self.life)

    def send(self, fault: signal.Signals) -> None:
        os.kill(self.node.pid, fault)

    def stop(self, how: signal.Signals) -> None:
        self.send(how)
        wait_for("a node's end", lambda: os.waitid(os.P_PID, self.node.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT))
        self.life.close()


def run_shanghai(programs: Programs) -> None:
    with TemporaryDirectory() as directory, ExitStack() as stack:
        ports = free_ports(9)
        join = "--join=" + ",".join(f"127.0.0.1:{port}" for port in ports[1::3])

        def launch(number: int, owner: ExitStack) -> Node:
            own = ports[3 * number : 3 * number + 3]
            return owner.enter_context(starting_node([programs.binary], Path(directory, str(number)), own, join, stop=signal.SIGKILL))

        machines = []
        for number in range(3):
            machines.append(NodeMachine(partial(launch, number)))
            stack.callback(machines[-1].life.close)
        servers = [machine.node.server for machine in machines]
        wait_until(servers[0], "min(cardinality(voters)) = 3 FROM shanghai.ranges")
        proxy = stack.enter_context(proxies.shanghai_proxy(programs.binary, servers))

        def settle() -> None:
            for server in servers:
                wait_until(server, ALL_LIVE)

        report_clients(endure(proxy.server, machines, settle, reconnects=False), goal=0)
        report_moves(proxy.metrics())


def run_patroni(programs: Programs) -> None:
    with patroni.cluster(programs) as members:
        were_primary: list[bool] = []
        tallies = endure(
            members.server,
            members.machines,
            members.settle,
            reconnects=True,
            before_event=lambda number: were_primary.append(members.machines[number].answers("/primary")),
        )
    report_clients(tallies, goal=None)
    report.value("Kills, freezes and restarts that hit the primary", "events", [sum(were_primary)], "Patroni")


def endure(
    server: Server,
    machines: Sequence[Machine],
    settle: Callable[[], None],
    *,
    reconnects: bool,
    before_event: Callable[[int], None] = lambda _: None,
) -> dict[str, Tally]:
    """`settle` waits until all machines are back, so that only one fails at a time."""
    faults = [(signal.SIGKILL, signal.SIGSTOP)[event % 2] for event in range(settings.UPTIME_EVENTS)]
    faults += [signal.SIGTERM] * len(machines)
    uptime_clients.load(server)
    settle()
    with uptime_clients.working(server, reconnects=reconnects) as tallies:
        time.sleep(CALM_SECONDS)
        for event, fault in enumerate(faults):
            number, began = event % len(machines), time.monotonic()
            before_event(number)
            inflict(fault, machines[number], server)
            settle()
            report.line(f"{time.strftime('%X')} {fault.name} for machine {number}", f"all back after {time.monotonic() - began:.1f} s")
            time.sleep(CALM_SECONDS)
    return tallies


def inflict(fault: signal.Signals, machine: Machine, server: Server) -> None:
    if fault == signal.SIGSTOP:
        machine.send(signal.SIGSTOP)
        time.sleep(FAULT_SECONDS)
        machine.send(signal.SIGCONT)
        return
    machine.stop(fault)
    if fault == signal.SIGKILL:
        # A dead machine does not come back within seconds, so the others must take over first.
        time.sleep(FAULT_SECONDS)
        wait_until(server, "count(*) = 1 FROM pgbench_branches")
    machine.start()


def report_clients(tallies: dict[str, Tally], goal: int | None) -> None:
    codes = sorted({code for tally in tallies.values() for code in tally.errors})
    for client, tally in tallies.items():
        for message, count in Counter(tally.messages).most_common(5):
            report.line(client, f"{count} times: {message}")
        figures: list[tuple[str, str, float, int | None]] = [
            ("Acknowledged commits", "commits", tally.commits, None),
            (f"Errors in {settings.UPTIME_EVENTS} events and a rolling restart", "errors", tally.errors.total(), goal),
            *((f"Errors with {code}", "errors", tally.errors[code], None) for code in codes),
            ("Lost connections", "connections", tally.lost_connections, goal),
            ("Acknowledged commits that are missing", "commits", tally.missing, 0),
            ("Doubled commits", "commits", tally.doubled, 0),
            ("Longest pause", "s", max(tally.longest_pauses), None),
            ("Time without writes", "s", max(tally.total_pauses), None),
        ]
        for name, unit, value, at_most in figures:
            report.value(name, unit, [value], client, at_most=at_most)
        if tally.missing or tally.doubled:
            report.problem(client, "the tables DIFFER from the acknowledged commits")
        for wrong in tally.wrong_answers[:5]:
            report.problem(client, f"WRONG ANSWER: {wrong}")


def report_moves(metrics: str) -> None:
    for cause, transaction, count in re.findall(r'^shanghai_proxy_moves_total\{cause="(.*)",transaction="(.*)"\} (\d+)', metrics, re.MULTILINE):
        report.value(f"Moves with cause `{cause}` and transaction `{transaction}`", "sessions", [int(count)], "Proxy")
    [closed] = re.findall(r"^shanghai_proxy_closed_sessions_total (\d+)", metrics, re.MULTILINE)
    report.value("Sessions that could not move", "sessions", [int(closed)], "Proxy", at_most=0)
