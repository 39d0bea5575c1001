"""The clients of `uptime`, and the comparison of what they were told with what the tables hold. None repeats a transaction.

uptime_django.py and UptimeJdbc.java take a port, a database, a count of connections, and `reconnect` or `once`. They work
until their input ends. Each connection counts its steps. An even step is a transaction that inserts an entry, adds one to
the connection's counter and reads both back. An odd step inserts an entry and reads the counter, both in autocommit.
They print these lines, in which times are microseconds since 1970:

    commit CONNECTION STEP TIME ENTRY_ID ENTRY_TIME
    read CONNECTION STEP COUNTER
    error CONNECTION STEP SQLSTATE|none kept|lost MESSAGE
"""

import re
import signal
import subprocess
import time
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import count, pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event

import pgbench
import tools
from processes import SETTLE_SECONDS, wait_until
from servers import HERE, Server, Session, StatementError

DJANGO_VERSION, PSYCOPG_VERSION = "5.2.20", "3.3.11"
JAVA = ["java", "-XX:TieredStopAtLevel=1", "--class-path", "/usr/share/java/postgresql.jar"]
# Of each client.
CONNECTIONS = 3
# A longer time between two commits of a connection counts as time without writes.
PAUSE_SECONDS = 0.25
RECONNECT_SECONDS = 0.1
NO_SQLSTATE = "no SQLSTATE"


@dataclass
class Tally:
    commits: int = 0
    # By SQLSTATE. An attempt to connect that fails does not count.
    errors: Counter[str] = field(default_factory=Counter)
    messages: list[str] = field(default_factory=list)
    lost_connections: int = 0
    missing: int = 0
    doubled: int = 0
    wrong_answers: list[str] = field(default_factory=list)
    # In seconds, for each connection.
    longest_pauses: list[float] = field(default_factory=list)
    total_pauses: list[float] = field(default_factory=list)

    def add_error(self, code: str, message: str, *, is_lost: bool) -> None:
        self.errors[code] += 1
        self.messages.append(f"{code}: {message}")
        self.lost_connections += is_lost

    def add_commits(self, times: list[float], period: tuple[float, float]) -> None:
        """Of one connection and those that replace it."""
        began, ended = period
        gaps = [later - earlier for earlier, later in pairwise([began, *sorted(at for at in times if began < at < ended), ended])]
        self.commits += len(times)
        self.longest_pauses.append(max(gaps))
        self.total_pauses.append(sum(gap for gap in gaps if gap > PAUSE_SECONDS))


def load(server: Server) -> None:
    pgbench.load(server, scale=1)
    session = Session(server)
    for prefix in ("django", "jdbc"):
        # No constraint refuses a step that is done twice.
        session.query(f"CREATE TABLE {prefix}_entries (id serial PRIMARY KEY, worker int, step int, created timestamptz DEFAULT now())")
        session.query(f"CREATE TABLE {prefix}_counters (id int PRIMARY KEY, total int)")
        session.query(f"INSERT INTO {prefix}_counters SELECT generate_series(0, {CONNECTIONS - 1}), 0")


@contextmanager
def working(server: Server, *, reconnects: bool) -> Iterator[dict[str, Tally]]:
    """All clients commit when the block begins. The tallies are filled in when it ends."""
    python = tools.installed("django", DJANGO_VERSION, f"psycopg=={PSYCOPG_VERSION}") / "python"
    commands = {"Django": [str(python), "-B", str(HERE / "uptime_django.py")], "JDBC": [*JAVA, str(HERE / "UptimeJdbc.java")]}
    arguments = [server.parameter("port"), server.parameter("dbname"), str(CONNECTIONS), "reconnect" if reconnects else "once"]
    tallies: dict[str, Tally] = {}
    with TemporaryDirectory() as directory:
        logs = Path(directory)
        with ExitStack() as stack:
            pool, stop = stack.enter_context(ThreadPoolExecutor(CONNECTIONS)), Event()
            for client, command in commands.items():
                stack.enter_context(until_input_ends([*command, *arguments], logs / client))
            stack.callback(stop.set)
            runs = [pool.submit(run_pgbench, server, logs / f"pgbench{each}", stop, reconnects) for each in range(CONNECTIONS)]
            for client in commands:
                wait_until(server, f"min(total) > 0 FROM {client}_counters")
            began = time.time()
            yield tallies
            period = began, time.time()
        session = Session(server)
        tallies["pgbench"] = tally_pgbench(session, logs, [message for run in runs for message in run.result()], period)
        for client in commands:
            tallies[client] = tally_steps(session, client, (logs / client).read_text().splitlines(), period)


@contextmanager
def until_input_ends(command: list[str], log: Path) -> Iterator[None]:
    with log.open("w") as output, subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output) as process:
        try:
            yield
        finally:
            try:
                process.communicate(timeout=SETTLE_SECONDS)
            finally:
                process.kill()
    if process.returncode != 0:
        raise StatementError(log.name, f"the client ended with status {process.returncode}")


def run_pgbench(server: Server, prefix: Path, stop: Event, reconnects: bool) -> list[str]:
    """One connection. pgbench ends at any error but 40001 and 40P01, and this returns its messages about those."""
    options = ["-n", "--builtin=simple-update", "--max-tries=1", "--failures-detailed", "--time=86400", "--log"]
    messages = []
    for attempt in count():
        command = ["pgbench", *options, f"--log-prefix={prefix}.{attempt}", server.connection_string]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
            try:
                while process.poll() is None and not stop.wait(0.05):
                    pass
                # This is how it learns that its time is up. It finishes its transaction and its log.
                process.send_signal(signal.SIGALRM)
                output = " ".join(process.communicate(timeout=SETTLE_SECONDS)[1].split())
            finally:
                process.kill()
        if "aborted" in output or (process.returncode > 0 and not reconnects):
            messages.append(output)
        if not reconnects or stop.wait(RECONNECT_SECONDS):
            break
    return messages


def tally_pgbench(session: Session, logs: Path, messages: list[str], period: tuple[float, float]) -> Tally:
    """Its transactions have no names, so they are only counted. One that ended a run may or may not have committed."""
    tally = Tally()
    for message in messages:
        tally.add_error(NO_SQLSTATE, message, is_lost=not re.search(r"\bERROR:", message))
    for connection in range(CONNECTIONS):
        times = []
        for log in logs.glob(f"pgbench{connection}.*"):
            for _, _, outcome, _, seconds, microseconds in map(str.split, log.read_text().splitlines()):
                if outcome.isdigit():
                    times.append(int(seconds) + int(microseconds) / 1e6)
                else:
                    tally.add_error({"serialization": "40001", "deadlock": "40P01"}[outcome], f"{outcome} failure", is_lost=False)
        tally.add_commits(times, period)
    [(rows,)] = integers(session, "SELECT count(*) FROM pgbench_history")
    [(distinct,)] = integers(session, "SELECT count(*) FROM (SELECT DISTINCT tid, aid, delta, mtime FROM pgbench_history) AS h")
    tally.missing = max(0, tally.commits - distinct)
    tally.doubled = max(rows - distinct, rows - tally.commits - len(messages))
    if session.query("SELECT sum(abalance) FROM pgbench_accounts") != session.query("SELECT sum(delta) FROM pgbench_history"):
        tally.wrong_answers.append("the balances differ from the history")
    return tally


def tally_steps(session: Session, client: str, lines: Iterable[str], period: tuple[float, float]) -> Tally:
    tally = Tally()
    entries: defaultdict[tuple[int, int], list[tuple[int, int]]] = defaultdict(list)
    columns = "worker, step, id, (extract(epoch FROM created) * 1000000)::bigint"
    for worker, step, entry, created in integers(session, f"SELECT {columns} FROM {client}_entries"):
        entries[worker, step].append((entry, created))
    tally.doubled = sum(len(rows) - 1 for rows in entries.values())
    counted = [sorted(step for owner, step in entries if owner == each and step % 2 == 0) for each in range(CONNECTIONS)]
    times: list[list[float]] = [[] for _ in range(CONNECTIONS)]
    acknowledged = [0] * CONNECTIONS
    for line in lines:
        kind, *words = line.split(maxsplit=5)
        worker, step = int(words[0]), int(words[1])
        rows = entries.get((worker, step))
        if kind == "commit":
            times[worker].append(int(words[2]) / 1e6)
            acknowledged[worker] += step % 2 == 0
            if not rows:
                tally.missing += 1
            elif (int(words[3]), int(words[4])) not in rows:
                tally.wrong_answers.append(f"{line}, but the table has {rows}")
        elif kind == "read":
            # A step whose connection was lost may have committed too.
            if not acknowledged[worker] <= int(words[2]) <= bisect_right(counted[worker], step):
                tally.wrong_answers.append(f"{line}, after {acknowledged[worker]} acknowledged additions")
        else:
            tally.add_error(NO_SQLSTATE if words[2] == "none" else words[2], words[4], is_lost=words[3] == "lost")
            if words[2] == "40001" and step % 2 == 0 and rows:
                tally.wrong_answers.append(f"{line}, but the transaction has committed")
    for worker, total in integers(session, f"SELECT id, total FROM {client}_counters"):
        tally.add_commits(times[worker], period)
        if total != len(counted[worker]):
            tally.wrong_answers.append(f"counter {worker} is {total}, after {len(counted[worker])} transactions")
    return tally


def integers(session: Session, sql: str) -> list[tuple[int, ...]]:
    return [tuple(int(str(value)) for value in row) for row in session.query(sql)]
