"""Three nodes with ten times the clients that saturate them, beside a backup and an index build."""

import itertools
import re
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from tempfile import TemporaryDirectory
from threading import Event

import pgbench
import report
import settings
from figures import Figure, Series
from servers import Pair, Server, Session, StatementError

# For each node. Ten times the last one fits into max_connections.
CLIENTS = (4, 8, 16, 32, 64)
# The fewest clients that reach this share of the best throughput saturate the cluster.
SATURATED = 0.9
OVERLOAD = 10
RATIO_MIN = 0.8
# A thread of pgbench polls all of its connections after every reply.
CLIENTS_PER_THREAD = 16
ERRORS_SHOWN = 5
# Long enough for the queues to fill.
ROUND_SECONDS = 2 * settings.SECONDS_EACH


def run(servers: Pair[Server]) -> None:
    """`servers.shanghai` is one node of three."""
    first = servers.shanghai
    pgbench.load(first, settings.OVERLOAD_SCALE)
    addresses = Session(first).query("SELECT sql_address, http_address FROM shanghai.nodes")
    nodes = [at_address(first, str(sql)) for sql, _ in addresses]
    metrics = [f"http://{http}/metrics" for _, http in addresses]
    errors: list[str] = []
    # Lets the leaders spread and the caches fill.
    throughput(nodes, CLIENTS[0], errors)
    rates = {clients: throughput(nodes, clients, errors) for clients in CLIENTS}
    best = max(rates, key=lambda clients: rates[clients])
    saturating = min(clients for clients, rate in rates.items() if rate >= SATURATED * rates[best])
    report.line("overload: tps by clients of each node", "   ".join(f"{n}: {rate:.0f}" for n, rate in rates.items()))
    doubt = "   or more: the throughput was still rising" if saturating == CLIENTS[-1] else ""
    report.line("overload: clients of each node that saturate", f"{saturating}{doubt}")
    baseline = Series([throughput(nodes, best, errors) for _ in range(settings.LONG_ROUNDS)])

    before = elections(metrics)
    overloaded, jobs = throughput_beside_jobs(nodes, OVERLOAD * saturating, errors)
    held = elections(metrics) - before
    columns = f"{OVERLOAD * saturating} clients of each node, and jobs", f"{best} clients of each node"
    report.record(Figure("Simple-update", "transactions/s", overloaded, baseline, *columns), at_least=RATIO_MIN)
    report.value("Elections and leader transfers under overload", "elections", [held], at_most=0)
    report.line("overload: seconds until the jobs had ended", f"{jobs:.0f}")
    if errors:
        report.problem("overload", "\n".join([f"{len(errors)} ERRORS, 58030 included", *errors[:ERRORS_SHOWN]]))


def at_address(server: Server, address: str) -> Server:
    host, port = address.rsplit(":", 1)
    return server.with_parameters(host=host, port=port)


def throughput(nodes: list[Server], clients: int, errors: list[str]) -> float:
    """Transactions a second of all nodes together. The script has no hot rows, which would be the limit otherwise.

    Any error but a serialization failure ends its client, and is added to `errors`.
    """
    # pgbench prepares synchronously, so that one queued client would stop all the others of its thread.
    options = ["-n", "-Msimple", "-bsimple-update", "--max-tries=100"]
    threads = max(1, clients // CLIENTS_PER_THREAD)

    def of_node(node: Server) -> float:
        command = ["pgbench", *options, f"-c{clients}", f"-j{threads}", f"-T{ROUND_SECONDS}", node.connection_string]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        rates = re.findall(r"^tps = ([\d.]+)", done.stdout, re.MULTILINE)
        aborted = re.findall(r"client \d+ .*aborted.*", done.stderr)
        if not rates or (done.returncode != 0 and not aborted):
            raise StatementError(node.name, done.stderr[:2000])
        errors.extend(aborted)
        return float(rates[0])

    with ThreadPoolExecutor(len(nodes)) as pool:
        return sum(pool.map(of_node, nodes))


def throughput_beside_jobs(nodes: list[Server], clients: int, errors: list[str]) -> tuple[Series, float]:
    """The throughput while backups and index builds follow each other, and the seconds until the last of them had ended."""
    is_over = Event()

    def repeat(node: Server, statement: str) -> None:
        for number in itertools.takewhile(lambda _: not is_over.is_set(), itertools.count()):
            try:
                node.psql("-c", statement.format(number))
            except StatementError as error:
                errors.append(str(error))
                return

    began = time.monotonic()
    with TemporaryDirectory() as directory, ThreadPoolExecutor(2) as pool:
        jobs = [
            pool.submit(repeat, nodes[1], f"BACKUP INTO 'file://{directory}/{{}}'"),
            pool.submit(repeat, nodes[2], "CREATE INDEX CONCURRENTLY overload_{} ON pgbench_accounts (bid)"),
        ]
        try:
            rates = Series([throughput(nodes, clients, errors) for _ in range(settings.LONG_ROUNDS)])
        finally:
            is_over.set()
        for job in jobs:
            job.result()
    return rates, time.monotonic() - began


def elections(metrics: list[str]) -> int:
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def of_node(url: str) -> int:
        with without_proxy.open(url, timeout=60) as response:
            return int(re.findall(r"^shanghai_elections_total (\d+)", response.read().decode(), re.MULTILINE)[0])

    return sum(map(of_node, metrics))
