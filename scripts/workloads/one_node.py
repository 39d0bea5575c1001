"""pgbench's own scripts on one node, and the processor time that they cost it."""

import re
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pgbench
import postgresql
import report
import rounds
import settings
import usage
from processes import Programs, Started
from servers import Pair, Server

MANY_CLIENTS = 64
UPDATE = "UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = :aid"


def run(programs: Programs) -> None:
    with postgresql.beside_shanghai(programs) as both, TemporaryDirectory() as directory:
        servers = postgresql.servers_of(both)
        for server in servers:
            pgbench.load(server)
        compare("pgbench select-only", servers, "-bselect-only", is_headline=True)
        compare("pgbench select-only, simple protocol", servers, "-bselect-only", "-Msimple")
        compare("pgbench TPC-B", servers, "-btpcb-like", is_headline=True)
        compare("pgbench TPC-B", servers, "-btpcb-like", clients=MANY_CLIENTS)
        compare("pgbench simple-update", servers, "-bsimple-update", clients=1, at_least=1, is_headline=True)
        compare("pgbench simple-update", servers, "-bsimple-update", clients=MANY_CLIENTS)
        scripts = {
            "a point read": "-bselect-only",
            "a commit of one row": pgbench.script(Path(directory, "update.sql"), pgbench.by_account(UPDATE)),
            "a TPC-B transaction": "-btpcb-like",
        }
        costs = rounds.in_turns(scripts.values(), partial(cpu_microseconds, both.shanghai))
        for name, cost in zip(scripts, costs, strict=True):
            report.value(f"CPU time of {name}", "µs", cost.rounds)
        report.value("Memory after pgbench's runs", "MB", [usage.megabytes(both.shanghai.pid)])


def run_split(servers: Pair[Server]) -> None:
    """On a node alone, a commit over several ranges is still one entry of one log."""
    for server in servers:
        pgbench.load(server)
    pgbench.split_tables(servers.shanghai)
    compare("pgbench TPC-B, tables split into ranges", servers, "-btpcb-like")


def compare(
    name: str,
    servers: Pair[Server],
    *options: str,
    clients: int = settings.CLIENTS,
    at_least: float | None = None,
    is_headline: bool = False,
) -> None:
    rates = rounds.on_both(servers, lambda server: pgbench.throughput(server, *options, clients=clients))
    report.rate(f"{name}, {clients} client{'' if clients == 1 else 's'}", rates, at_least, is_headline=is_headline)


def cpu_microseconds(node: Started, script: str) -> float:
    """For each transaction."""
    before = usage.cpu_seconds(node.pid)
    output = pgbench.drive(node.server, script, seconds=max(1, settings.SECONDS_EACH // 2))
    return 1e6 * (usage.cpu_seconds(node.pid) - before) / int(re.findall(r"actually processed: (\d+)", output)[0])
