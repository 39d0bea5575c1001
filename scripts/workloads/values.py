"""Values that are stored outside their rows: their speed on one node, and what the largest cost a cluster."""

import random
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from threading import Event

import overload
import pgbench
import report
import rounds
import usage
from figures import Figure
from processes import Programs, Started, cluster
from psycopg import Connection, connect  # type: ignore[import-not-found, unused-ignore]
from servers import Pair, Server, Session, StatementError, database

MB = 1_000_000
PAGES = 1000
# Each size, and how many values one round has.
SIZES = {"10 kB": (10_000, 500), "1 MB": (MB, 20), "50 MB": (50 * MB, 1)}
HUGE_BYTES = 200 * MB
OBJECT_MEGABYTES = 2000


def text(size: int) -> bytes:
    """Words in random order, which compress about as prose does."""
    dice = random.Random(size)
    words = [dice.randbytes(dice.randint(1, 4)).hex().encode() for _ in range(5000)]
    return b" ".join(dice.choices(words, k=size // 5))[:size]


def load(servers: Pair[Server]) -> None:
    body = text(100_000)
    for server in servers:
        session = Session(server)
        session.query("CREATE TABLE pages (id int PRIMARY KEY, title text, views int DEFAULT 0, body text)")
        session.query("CREATE TABLE files (id int PRIMARY KEY, body text)")
        session.prepare(b"add", b"INSERT INTO pages (id, title, body) VALUES ($1::int, md5($1::text), $2)")
        for page in range(PAGES):
            session.execute_prepared(b"add", [b"%d" % page, body])


def compare(title: str, sessions: Pair[Session], sql: bytes, values: Callable[[Session], list[bytes]], times: int) -> None:
    def microseconds(session: Session) -> float:
        def work() -> None:
            for _ in range(times):
                session.execute_prepared(title.encode(), values(session))

        return 1e6 * rounds.seconds_of(work) / times

    for session in sessions:
        session.prepare(title.encode(), sql)
    took = rounds.on_both(sessions, microseconds)
    report.record(Figure(title, "µs", took.shanghai, took.postgresql), at_most=1.5)


def run_speed(servers: Pair[Server]) -> None:
    with database(servers, "values", load) as loaded:
        sessions = Pair(*map(Session, loaded))
        compare("List 20 titles of pages of 100 kB", sessions, b"SELECT id, title FROM pages ORDER BY title LIMIT 20", lambda _: [], 200)
        view = b"UPDATE pages SET views = views + 1 WHERE id = $1"
        compare("Count a view of such a page", sessions, view, lambda _: [b"%d" % random.randrange(PAGES)], 500)
        for name, (size, times) in SIZES.items():
            write_and_read(sessions, name, text(size), times)


def write_and_read(sessions: Pair[Session], name: str, body: bytes, times: int) -> None:
    for session in sessions:
        session.query("TRUNCATE files")
    written, read = ({session: count() for session in sessions} for _ in range(2))
    insert, select = b"INSERT INTO files VALUES ($1, $2)", b"SELECT body FROM files WHERE id = $1"
    compare(f"Write {name}", sessions, insert, lambda session: [b"%d" % next(written[session]), body], times)
    compare(f"Read {name}", sessions, select, lambda session: [b"%d" % next(read[session])], times)


def peak_growth(nodes: Sequence[Started], work: Callable[[], object]) -> float:
    """In MB, of the node that grows most."""
    before = [usage.megabytes(node.pid) for node in nodes]
    for node in nodes:
        usage.reset_peak(node.pid)
    work()
    return max(usage.megabytes(node.pid, "VmHWM") - earlier for node, earlier in zip(nodes, before, strict=True))


def expect(is_right: bool, what: str) -> None:
    if not is_right:
        raise StatementError("Shanghai", f"{what} came back changed")


def by_parameter(client: Connection, value: bytes) -> None:
    client.execute("INSERT INTO files VALUES (1, %t)", [value])
    expect(client.execute("SELECT body FROM files WHERE id = 1").fetchall() == [(value,)], "the value")


def by_copy(client: Connection, value: bytes) -> None:
    with client.cursor().copy("COPY files FROM STDIN") as copy:
        copy.write_row([2, value])
    with client.cursor().copy("COPY (SELECT body FROM files WHERE id = 2) TO STDOUT") as copy:
        copy.set_types(["bytea"])
        expect(list(copy.rows()) == [(value,)], "the value")


def as_object(client: Connection, megabytes: int) -> None:
    piece = random.randbytes(MB)
    with client.transaction():
        client.execute("SELECT lo_open(lo_create(%s::oid), 393216)", [megabytes])
        for _ in range(megabytes):
            client.execute("SELECT lowrite(0, %b)", [piece])
    with client.transaction():
        client.execute("SELECT lo_open(%s::oid, 262144)", [megabytes])
        for _ in range(megabytes):
            expect(client.execute("SELECT loread(0, %s::int)", [MB], binary=True).fetchall() == [(piece,)], "the large object")


def later_elections(server: Server) -> int:
    """Without the first of each range: a table that grows splits."""
    session = Session(server)
    metrics = [f"http://{http}/metrics" for (http,) in session.query("SELECT http_address FROM shanghai.nodes")]
    return overload.elections(metrics) - len(session.query("SELECT range_id FROM shanghai.ranges"))


def settled_elections(server: Server) -> int:
    """The leaders of a new cluster move for a while, for balance and to follow the workload."""
    counts = [later_elections(server)]
    while len(counts) < 8 or len(set(counts[-8:])) > 1:
        time.sleep(1)
        counts.append(later_elections(server))
    return counts[-1]


def run_cluster(programs: Programs) -> None:
    with cluster(programs.binary, 3, "--set", "cache_memory=32MB") as nodes, ThreadPoolExecutor(1) as pool:
        servers, stop = [node.server for node in nodes], Event()
        pgbench.load(servers[0], 1)
        client = connect(servers[1].connection_string, autocommit=True)
        client.execute("CREATE TABLE files (id int PRIMARY KEY, body bytea)")

        def keep_busy() -> None:
            while not stop.is_set():
                pgbench.drive(servers[0], "--builtin=simple-update", "--rate=200", clients=4, seconds=2)

        busy = pool.submit(keep_busy)
        try:
            before, value = settled_elections(servers[0]), random.randbytes(HUGE_BYTES)
            for how, transfer in {"parameter": by_parameter, "COPY": by_copy}.items():
                grown = peak_growth(nodes, partial(transfer, client, value))
                report.value(f"A node's growth for a `bytea` of 200 MB, in and out as text by {how}", "MB", [grown], at_most=4 * HUGE_BYTES / 2**20)
            report.value("Elections and leader transfers meanwhile", "elections", [later_elections(servers[0]) - before], at_most=0)
        finally:
            stop.set()
        busy.result()
        for megabytes in (OBJECT_MEGABYTES // 4, OBJECT_MEGABYTES):
            grown = peak_growth(nodes, partial(as_object, client, megabytes))
            report.value(f"A node's growth for a large object of {megabytes:,} MB, in and out", "MB", [grown])
