"""A role with short transactions beside one that floods the node with heavy queries, with and without resource limits."""

import re
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

import pgbench
import report
import settings
import usage
from figures import Figure, Series
from processes import Node, Programs, cluster
from servers import Server, Session, StatementError

KEPT_MIN = 0.4
QUIET_CLIENTS = 4
# Until the flood's queries have taken their memory.
RAMP_SECONDS = 3
ROUND_SECONDS = 2 * settings.SECONDS_EACH
# The client of a refused query must not take the processor itself.
RETRY_SECONDS = 0.5
ERRORS_SHOWN = 3
LOOP = "DO $$ DECLARE n bigint := 0; BEGIN FOR i IN 1..20000000 LOOP n := n + i % 7; END LOOP; END $$"
SCAN = "SELECT count(*) FROM pgbench_accounts WHERE md5(filler || aid) LIKE '%abc%'"
HEAVY = (
    LOOP,
    SCAN,
    "SELECT count(*) FROM (SELECT md5(aid::text) FROM pgbench_accounts ORDER BY 1 OFFSET 1) sorted",
    "SELECT count(*) FROM (SELECT filler || aid, count(*) FROM pgbench_accounts GROUP BY 1) groups",
    "SELECT count(*) FROM pgbench_accounts a JOIN pgbench_accounts b ON a.filler || a.aid = b.filler || b.aid",
)


def run(programs: Programs) -> None:
    with cluster(programs.binary, 1) as (node,):
        pgbench.load(node.server, settings.OVERLOAD_SCALE)
        admin = Session(node.server)
        for role in ("quiet", "flood", "other"):
            admin.query(f"CREATE ROLE {role} LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}")
        beside_flood(node, admin)
        two_floods(node, admin)


def beside_flood(node: Node, admin: Session) -> None:
    cases = {
        "Equal weights": ["cpu_weight = 100"],
        "Equal weights, and half of the memory": ["cpu_weight = 100", "query_memory_share = 50", "spill_share = 50"],
        "No limits": [],
    }
    alone: list[float] = []
    rates: dict[str, list[float]] = {case: [] for case in cases}
    errors: dict[str, list[str]] = {case: [] for case in cases}
    for _ in range(settings.LONG_ROUNDS):
        limit(admin, "flood", [])
        usage.become_idle([node.pid], 10)
        alone.append(quiet_rate(node.server, []))
        for case, limits in cases.items():
            limit(admin, "flood", limits)
            with flood(node.server, admin, "flood", HEAVY, settings.FLOOD_CLIENTS):
                rates[case].append(quiet_rate(node.server, errors[case]))
    for case, limits in cases.items():
        figure = Figure(case, "transactions/s", Series(rates[case]), Series(alone), "Beside the flood", "Alone")
        report.record(figure, at_least=KEPT_MIN if limits else None)
    for case, limits in cases.items():
        report.value(f"{case}: errors of the quiet role", "errors", [len(errors[case])], at_most=0 if limits else None)
        if limits and errors[case]:
            report.problem("limits", "\n".join(errors[case][:ERRORS_SHOWN]))


def two_floods(node: Node, admin: Session) -> None:
    """The lighter role has three times the sessions, which would give it three times the processor time without weights."""
    limit(admin, "flood", ["cpu_weight = 100"])
    limit(admin, "other", ["cpu_weight = 300"])
    used = "SELECT cpu_seconds FROM shanghai.resource_use WHERE kind = 'role' AND name IN ('flood', 'other') ORDER BY name"
    queries, quarter, ratios = (LOOP, SCAN), settings.FLOOD_CLIENTS // 4, []
    with flood(node.server, admin, "flood", queries, 3 * quarter), flood(node.server, admin, "other", queries, quarter):
        for _ in range(settings.LONG_ROUNDS):
            before = admin.query(used)
            time.sleep(settings.SECONDS_EACH)
            light, heavy = (float(str(now)) - float(str(then)) for (now,), (then,) in zip(admin.query(used), before, strict=True))
            ratios.append(heavy / light)
    report.value("Two floods with weights of 300 and 100: their processor time", "ratio", ratios, at_least=2.5, at_most=3.5)


def limit(admin: Session, role: str, limits: list[str]) -> None:
    admin.query("; ".join([f"ALTER ROLE {role} RESET ALL", *(f"ALTER ROLE {role} SET {each}" for each in limits)]))


def quiet_rate(server: Server, errors: list[str]) -> float:
    """Transactions a second of `simple-update`. Each error ends its client, and is added to `errors`."""
    options = ["-n", "-Mprepared", "-bsimple-update", f"-c{QUIET_CLIENTS}", f"-T{ROUND_SECONDS}"]
    command = ["pgbench", *options, server.with_parameters(user="quiet").connection_string]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    errors.extend(re.findall(r"error: .*", done.stderr))
    errors.extend(re.findall(r"number of failed transactions: [1-9].*", done.stdout))
    rates = re.findall(r"^tps = ([\d.]+)", done.stdout, re.MULTILINE)
    return float(rates[0]) if rates else 0


@contextmanager
def flood(server: Server, admin: Session, role: str, queries: tuple[str, ...], clients: int) -> Iterator[None]:
    """Each client repeats one of the queries. They may run out of memory or time."""
    sessions, is_over = [Session(server.with_parameters(user=role)) for _ in range(clients)], Event()

    def repeat(session: Session, query: str) -> None:
        while not is_over.is_set():
            try:
                session.query(query)
            except StatementError as error:
                if not is_over.wait(RETRY_SECONDS) and error.sqlstate not in ("53100", "53200", "57014"):
                    raise

    with ThreadPoolExecutor(clients) as pool:
        running = [pool.submit(repeat, session, queries[at % len(queries)]) for at, session in enumerate(sessions)]
        try:
            time.sleep(RAMP_SECONDS)
            yield
        finally:
            is_over.set()
            admin.query(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{role}'")
    for client in running:
        client.result()
