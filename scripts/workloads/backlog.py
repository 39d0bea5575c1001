"""A till on a node that is cut off: whether it slows down or grows with its backlog, and how long the merge takes afterwards."""

import itertools
import random
import signal
import statistics
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import report
import settings
import usage
from processes import (
    SETTLE_SECONDS,
    Node,
    Programs,
    free_ports,
    starting_node,
    wait_until,
)
from servers import Session

LINES = 20
# Each line is a new row and a change of its product's stock. Index entries are not counted.
CHANGES_PER_SALE = 2 * LINES
PRODUCTS = 1000
STOCK = 1_000_000_000
RESTARTS = 2
SALES = max(RESTARTS + 1, settings.BACKLOG_CHANGES // CHANGES_PER_SALE)
# Sales at the start and at the end whose statements are timed, each after as many that warm the node up.
TIMED_SALES = 1000
LOAD = f"""
    CREATE TABLE lines (sale bigint, line int, product int NOT NULL, PRIMARY KEY (sale, line))
        WITH (conflict_resolution = 'last_write_wins');
    CREATE INDEX ON lines (product, sale);
    CREATE TABLE stock (product int PRIMARY KEY, n bigint NOT NULL) WITH (conflict_resolution = 'merge_columns', merge.n = 'sum');
    INSERT INTO stock SELECT product, {STOCK} FROM generate_series(0, {PRODUCTS - 1}) product"""
# A sale takes one each of the products from `first` on.
SALE = """
    BEGIN;
    INSERT INTO lines SELECT {sale}, line, {first} + line FROM generate_series(0, {lines} - 1) line;
    UPDATE stock SET n = n - 1 WHERE product >= {first} AND product < {first} + {lines};
    COMMIT"""
READS = {
    "Point read": "SELECT product FROM lines WHERE sale = {sale} AND line = 7",
    "Read of a counter": "SELECT n FROM stock WHERE product = {first}",
    "Range scan": "SELECT sum(product) FROM lines WHERE sale = {sale}",
    "Index scan": "SELECT sale, line FROM lines WHERE product = {first} ORDER BY sale DESC LIMIT 5",
}
EVENTUAL = "SET consistency = 'eventual'; SET client_min_messages = warning"
TOTALS = f"SELECT count(*), sum(sale), sum(product), (SELECT sum({STOCK} - n) FROM stock) FROM lines"
WRONG_COUNTERS = f"""
    SELECT count(*) FROM stock LEFT JOIN (SELECT product, count(*) AS sold FROM lines GROUP BY product) s USING (product)
    WHERE n + coalesce(sold, 0) <> {STOCK}"""

Times = dict[str, list[float]]


class Member:
    """A node that can be killed and started again."""

    def __init__(self, command: list[str], directory: Path, ports: list[int], *flags: str) -> None:
        self.command, self.directory, self.ports, self.flags = command, directory, ports, flags
        self.process = ExitStack()
        self.node = self.spawn()

    def spawn(self) -> Node:
        return self.process.enter_context(starting_node(self.command, self.directory, self.ports, *self.flags, stop=signal.SIGKILL))

    def start(self) -> None:
        self.node = self.spawn()

    def kill(self) -> None:
        self.process.close()

    def megabytes(self) -> float:
        return usage.megabytes(self.node.pid, "RssAnon")

    def eventual_session(self) -> Session:
        """Waits until the node reads the stock from its own replica."""
        server = self.node.server.with_parameters(options="-c consistency=eventual")
        wait_until(server, f"count(*) = {PRODUCTS} FROM stock")
        session = Session(server)
        session.query(EVENTUAL)
        return session


def run(programs: Programs) -> None:
    with TemporaryDirectory() as directory, ExitStack() as stack:
        ports = free_ports(9)
        join = "--join=" + ",".join(f"127.0.0.1:{port}" for port in ports[1::3])
        members: list[Member] = []
        for at in range(0, len(ports), 3):
            members.append(Member([programs.binary], Path(directory, str(at)), ports[at : at + 3], join))
            stack.callback(members[-1].kill)
        till, *others = members
        wait_until(till.node.server, "true")
        till.node.server.psql("-c", LOAD)
        for member in members:
            wait_until(member.node.server, "min(cardinality(voters)) = 3 FROM shanghai.ranges")
        till.eventual_session()
        # The node saves its closed timestamps once a second, and its leaderships end a moment after the others are gone.
        time.sleep(3)
        for member in others:
            member.kill()
        time.sleep(3)
        products = sell_alone(till, SALES)
        for member in others:
            member.start()
        await_merge(members, SALES)
        check(members, SALES, products)


def first_product(sale: int) -> int:
    return sale * LINES % PRODUCTS


def sell_alone(till: Member, sales: int, meanwhile: Callable[[int], None] = lambda _: None, twin: Session | None = None) -> int:
    """Calls `meanwhile` with the number of each sale, outside the timing. Returns the sum of the products of all lines.

    `twin` is on an equal node without a backlog. Its first sales then stand for the till's, and take turns with the till's last.
    """
    timed = max(1, min(TIMED_SALES, sales // 12))
    early: Times = defaultdict(list)
    late: Times = defaultdict(list)
    restarts: list[float] = []
    session = till.eventual_session()
    bounds = [sales * part // (RESTARTS + 1) for part in range(RESTARTS + 2)]
    for part, (start, end) in enumerate(itertools.pairwise(bounds)):
        if part > 0:
            till.kill()
            began = time.monotonic()
            till.start()
            session = till.eventual_session()
            restarts.append(time.monotonic() - began)
        memory = till.megabytes()
        for sale in range(start, end):
            is_early, is_late = twin is None and timed <= sale < 2 * timed, sale >= sales - timed
            sell(session, sale, early if is_early else late if is_late else None)
            if twin is not None and (twins_sale := sale - (sales - 2 * timed)) >= 0:
                sell(twin, twins_sale, early if is_late else None)
            meanwhile(sale)
            if sale % 100 == 0:
                memory = max(memory, till.megabytes())
        report.value("Most memory while cut off", "MB", [memory], ("First third", "Second third", "Last third")[part])
    report.value("Restart until the first read", "s", restarts)
    for name, seconds in early.items():
        first, last = statistics.median(seconds), statistics.median(late[name])
        report.value(name, "ms", [1000 * first], "First")
        report.value(name, "ms", [1000 * last], "Last")
        report.value(f"{name}: the last, times the first", "", [last / first], at_most=1.5)
    return sum(first_product(sale) + line for sale in range(sales) for line in range(LINES))


def sell(session: Session, sale: int, times: Times | None) -> None:
    """With `times`, it also reads an earlier sale, and notes how long each statement takes."""
    statements = {"Sale": SALE.format(sale=sale, first=first_product(sale), lines=LINES)}
    if times is not None:
        earlier = random.randint(0, sale)
        statements |= {name: sql.format(sale=earlier, first=first_product(earlier)) for name, sql in READS.items()}
    for name, sql in statements.items():
        began = time.perf_counter()
        rows = session.query(sql)
        if times is not None:
            times[name].append(time.perf_counter() - began)
        if name in READS and not rows:
            report.problem(name, f"WRONG: no row for {sql}")


def await_merge(members: list[Member], sales: int) -> None:
    """Sales are merged in order, so the highest one in the table tells how far the merge is."""
    began, memory = time.monotonic(), 0.0
    server = members[1].node.server
    wait_until(server, "count(*) > 0 FROM stock")
    session, merged, progressed = Session(server), 0, time.monotonic()
    while merged < sales:
        time.sleep(0.5)
        memory = max(memory, *(member.megabytes() for member in members))
        rows = session.query("SELECT sale + 1 FROM lines ORDER BY sale DESC LIMIT 1")
        now = int(rows[0][0] or 0) if rows else 0
        if now > merged:
            merged, progressed = now, time.monotonic()
        elif time.monotonic() - progressed > SETTLE_SECONDS:
            raise TimeoutError(f"the merge stands still after {merged} of {sales} sales")
    report.value("Merge", "s", [time.monotonic() - began])
    report.value("Most memory of a node during the merge", "MB", [memory])


def check(members: list[Member], sales: int, products: int) -> None:
    """Eventual reads use each node's own replicas, with what is left of its overlay."""
    expected = [tuple(map(str, (sales * LINES, LINES * sales * (sales - 1) // 2, products, sales * LINES)))]
    for number, member in enumerate(members, 1):
        wait_until(member.node.server, "count(*) = 0 FROM shanghai.provisional_writes")
        session = member.eventual_session()
        deadline = time.monotonic() + SETTLE_SECONDS
        while (totals := session.query(TOTALS)) != expected and time.monotonic() < deadline:
            time.sleep(1)
        if totals != expected:
            report.problem(f"Totals on node {number}", f"WRONG: {totals} instead of {expected}")
        if (wrong := session.query(WRONG_COUNTERS)) != [("0",)]:
            report.problem(f"Counters on node {number}", f"WRONG: {wrong} differ from their lines")
