"""CREATE INDEX CONCURRENTLY while two clients on each of three nodes insert, update and delete. Each node has its own rows."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event

import pgbench
import report
import rounds
import settings
from processes import Programs, cluster
from servers import Server, Session

CREATE = "CREATE TABLE t (id int PRIMARY KEY, a int, pad text)"
LOAD = f"INSERT INTO t SELECT g, g % 100000, md5(g::text) FROM generate_series(1, {settings.ROWS}) g"
WRITES = rf"""\set id random(0, {settings.ROWS // 3}) * 3 + :node
\set a random(1, 100000)
\set kind random(1, 4)
\if :kind = 1
DELETE FROM t WHERE id = :id;
\elif :kind = 2
INSERT INTO t VALUES (:id, :a, 'x') ON CONFLICT (id) DO UPDATE SET a = excluded.a;
\else
UPDATE t SET a = :a WHERE id = :id;
\endif"""
DIGEST = "SELECT count(*), sum(hashtext(id || '/' || a)::bigint) FROM t"


def run(programs: Programs) -> None:
    with cluster(programs.binary, 3) as nodes, TemporaryDirectory() as directory, ThreadPoolExecutor(3) as pool:
        first, is_built = nodes[0].server, Event()
        first.psql("-c", CREATE, "-c", LOAD)
        options = [pgbench.script(Path(directory, "writes.sql"), WRITES), "-l", f"--log-prefix={directory}/latency"]

        def write(number: int) -> None:
            while not is_built.is_set():
                pgbench.call(nodes[number].server, "-n", "-c2", f"-T{settings.SECONDS_EACH}", f"-Dnode={number}", *options)

        writers = [pool.submit(write, number) for number in range(len(nodes))]
        try:
            seconds = rounds.seconds_of(partial(first.psql, "-c", "CREATE INDEX CONCURRENTLY t_a ON t (a)"))
        finally:
            is_built.set()
        for writer in writers:
            writer.result()
        report.value(f"CREATE INDEX CONCURRENTLY on {settings.ROWS:,} rows", "s", [seconds])
        report_writes(Path(directory))
        check_index(first)


def report_writes(directory: Path) -> None:
    # The third field of pgbench's log is a transaction's microseconds, or that it failed.
    times = [line.split()[2] for log in directory.glob("latency.*") for line in log.read_text().splitlines()]
    microseconds = [int(time) for time in times if time.isdigit()]
    if len(microseconds) < len(times):
        report.problem("Writes during the build", f"{len(times) - len(microseconds)} FAILED")
    report.value("Writes during the build", "writes", [len(times)])
    report.value("The longest of them", "ms", [max(microseconds) / 1000], at_most=1000)


def check_index(server: Server) -> None:
    session, by_index = Session(server), f"{DIGEST} WHERE a >= 0"
    expected = session.query(f"{DIGEST} WHERE pad IS NOT NULL")
    session.query("SET enable_seqscan = off")
    if "using t_a" not in str(session.query(f"EXPLAIN {by_index}")) or session.query(by_index) != expected:
        report.problem("The index", "is not used, or DIFFERS from its table")
