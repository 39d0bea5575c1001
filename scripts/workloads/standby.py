"""A standby under TPC-B: what it costs its primary, how far it lags, what it shows while nodes die, and how long a switch pauses writes."""

import itertools
import random
import re
import statistics
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pgbench
import report
import settings
import usage
from backlog import Member
from figures import Figure, Series
from processes import Programs, free_ports, wait_for, wait_until
from psycopg import OperationalError  # type: ignore[import-not-found, unused-ignore]
from servers import Server, Session, StatementError

CLIENTS = 4
TELLERS_PER_SCALE = 10
SAMPLE_SECONDS = 0.1
RETRY_SECONDS = 0.02
AGE = "extract(epoch FROM clock_timestamp() - pg_last_xact_replay_timestamp())"
TOTALS = """
    SELECT (SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),
           (SELECT sum(bbalance) FROM pgbench_branches), (SELECT sum(delta) FROM pgbench_history)"""
JOBS = "shanghai.jobs WHERE kind = 'standby' AND finished_at IS NULL"
TPCB = """
    BEGIN;
    UPDATE pgbench_accounts SET abalance = abalance + {delta} WHERE aid = {account};
    SELECT abalance FROM pgbench_accounts WHERE aid = {account};
    UPDATE pgbench_tellers SET tbalance = tbalance + {delta} WHERE tid = {teller};
    UPDATE pgbench_branches SET bbalance = bbalance + {delta} WHERE bid = {branch};
    INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES ({teller}, {branch}, {account}, {delta}, CURRENT_TIMESTAMP);
    COMMIT"""

Cluster = list[Member]


def run(programs: Programs) -> None:
    with TemporaryDirectory() as directory, ExitStack() as stack:
        primary, standby = (start_cluster(programs.binary, Path(directory), name, stack) for name in ("primary", "standby"))
        pgbench.load(primary[0].node.server, settings.STANDBY_SCALE)
        measure_cost(primary, standby)
        before = transactions_in(primary)
        with writing(primary + standby) as commits:
            kill_nodes(primary, standby)
            measure_switches(primary, standby, commits)
        catch_up(standby)
        for name, cluster in (("primary", primary), ("standby", standby)):
            if (stored := transactions_in(cluster) - before) < len(commits):
                report.problem(f"Commits on the {name}", f"WRONG: {stored} of {len(commits)} acknowledged ones")


def start_cluster(binary: str, directory: Path, name: str, stack: ExitStack) -> Cluster:
    ports = free_ports(9)
    join = "--join=" + ",".join(f"127.0.0.1:{port}" for port in ports[1::3])
    members: Cluster = []
    for at in range(0, len(ports), 3):
        members.append(Member([binary], directory / f"{name}{at}", ports[at : at + 3], join))
        stack.callback(members[-1].kill)
    for member in members:
        wait_until(member.node.server, "min(cardinality(voters)) = 3 FROM shanghai.ranges")
    return members


def connection_to(members: Cluster) -> str:
    hosts, ports = ",".join("127.0.0.1" for _ in members), ",".join(str(member.ports[0]) for member in members)
    return f"host={hosts} port={ports} user=shanghai dbname=shanghai sslmode=disable"


def follow(primary: Cluster, standby: Cluster) -> None:
    """The standby's first node runs the job, and dials the primary's first."""
    Session(standby[0].node.server).query(f"SELECT shanghai.standby_follow('{connection_to(primary)}')")
    catch_up(standby)


def catch_up(standby: Cluster) -> None:
    server = standby[0].node.server
    [(now,)] = Session(server).query("SELECT clock_timestamp()")
    wait_until(server, f"pg_last_xact_replay_timestamp() > '{now}'")


def stop_following(standby: Cluster) -> None:
    session = Session(standby[0].node.server)
    for (job,) in session.query(f"SELECT job_id FROM {JOBS}"):
        session.query(f"CANCEL JOB {job}")
    wait_until(standby[0].node.server, f"count(*) = 0 FROM {JOBS}")


def transactions_in(cluster: Cluster) -> int:
    return int(Session(cluster[0].node.server).query("SELECT count(*) FROM pgbench_history")[0][0] or 0)


def lag_at(session: Session) -> float:
    return float(session.query(f"SELECT {AGE}")[0][0] or "inf")


def measure_cost(primary: Cluster, standby: Cluster) -> None:
    follow(primary, standby)
    usage.become_idle([member.node.pid for member in primary + standby], 20)
    alone: list[float] = []
    followed: list[float] = []
    lags: list[float] = []
    with ThreadPoolExecutor() as pool:
        for _ in range(settings.LONG_ROUNDS):
            stop_following(standby)
            alone.append(milliseconds_each(primary))
            follow(primary, standby)
            session, load = Session(standby[1].node.server), pool.submit(milliseconds_each, primary)
            while not load.done():
                lags.append(lag_at(session))
                time.sleep(SAMPLE_SECONDS)
            followed.append(load.result())
    name = "The primary's processor time for a transaction"
    report.record(Figure(name, "ms", Series(followed), Series(alone), "With a standby", "Without"), at_most=1.1)
    report.value("Lag", "s", [statistics.median(lags)], "Median")
    report.value("Lag", "s", [max(lags)], "Worst", at_most=2)


def milliseconds_each(primary: Cluster) -> float:
    """Of processor time on all nodes, for one transaction of a round at the fixed rate."""
    pids = [member.node.pid for member in primary]
    options = ("--builtin=tpcb-like", f"--rate={settings.STANDBY_RATE}")
    before = sum(map(usage.cpu_seconds, pids))
    output = pgbench.drive(primary[0].node.server, *options, clients=CLIENTS, seconds=settings.STANDBY_SECONDS)
    seconds = sum(map(usage.cpu_seconds, pids)) - before
    return 1000 * seconds / int(re.findall(r"actually processed: (\d+)", output)[0])


@contextmanager
def writing(members: Cluster) -> Iterator[list[float]]:
    """TPC-B on whichever of `members` takes writes, which pgbench cannot do. Yields the times of the acknowledged commits."""
    server = Server("shanghai", f"{connection_to(members)} target_session_attrs=read-write")
    commits: list[float] = []
    has_ended = threading.Event()
    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(write, server, commits, has_ended) for _ in range(CLIENTS)]
        try:
            yield commits
        finally:
            has_ended.set()
        for client in clients:
            client.result()


def write(server: Server, commits: list[float], has_ended: threading.Event) -> None:
    scale = settings.STANDBY_SCALE
    session: Session | None = None
    while not has_ended.is_set():
        due = time.monotonic() + CLIENTS / settings.STANDBY_RATE
        sql = TPCB.format(
            account=random.randint(1, scale * pgbench.ACCOUNTS_PER_SCALE),
            teller=random.randint(1, scale * TELLERS_PER_SCALE),
            branch=random.randint(1, scale),
            delta=random.randint(-5000, 5000),
        )
        try:
            session = session or Session(server)
            session.query(sql)
        except (StatementError, OperationalError):
            session, due = None, time.monotonic() + RETRY_SECONDS
        else:
            commits.append(time.monotonic())
        has_ended.wait(max(0.0, due - time.monotonic()))


def kill_nodes(primary: Cluster, standby: Cluster) -> None:
    """First the node that runs the standby's job, and then the one that the next runner dials."""
    session, samples = Session(standby[1].node.server), 0
    for name, member in (("standby", standby[0]), ("primary", primary[0])):
        member.kill()
        lags, ends = [0.0], time.monotonic() + settings.STANDBY_SECONDS
        while time.monotonic() < ends:
            try:
                [totals] = session.query(TOTALS)
                lags.append(lag_at(session))
            except StatementError as error:
                if not error.sqlstate.startswith(("40", "58030")):
                    raise
            else:
                samples += 1
                if len(set(totals)) != 1:
                    report.problem("Totals on the standby", f"WRONG: {totals} differ")
            time.sleep(SAMPLE_SECONDS)
        if len(lags) == 1:
            report.problem("Totals on the standby", f"FAILED: no answer while a node of the {name} was down")
        report.value(f"Worst lag after a node of the {name} is killed", "s", [max(lags)])
    report.value("Totals checked on the standby meanwhile", "", [samples])
    for member in (standby[0], primary[0]):
        member.start()
        wait_until(member.node.server, "count(*) = 3 FROM shanghai.nodes WHERE state = 'live'")
    catch_up(standby)


def measure_switches(primary: Cluster, standby: Cluster, commits: list[float]) -> None:
    pauses = [(switch(primary, standby, commits), switch(standby, primary, commits)) for _ in range(settings.LONG_ROUNDS)]
    for column, seconds in zip(("There", "Back"), zip(*pauses, strict=True), strict=True):
        report.value("Pause of writes in a planned switch", "s", seconds, column, at_most=5)


def switch(old: Cluster, new: Cluster, commits: list[float]) -> float:
    """Returns the longest time without a commit. Afterwards `old` follows `new`."""
    await_commits(commits)
    first = len(commits) - 1
    Session(new[0].node.server).query("SELECT shanghai.standby_switch_over()")
    await_commits(commits)
    pause = max(later - earlier for earlier, later in itertools.pairwise(sorted(commits[first:])))
    follow(new, old)
    return pause


def await_commits(commits: list[float]) -> None:
    """A second's worth, which is more than can have been under way."""
    wanted = len(commits) + CLIENTS + settings.STANDBY_RATE
    wait_for("commits", lambda: len(commits) >= wanted)
