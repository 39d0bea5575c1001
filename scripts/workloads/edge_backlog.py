"""The till of `backlog` on an edge node, while the centre writes, migrates and collects garbage. It returns over a link that keeps breaking."""

import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import backlog
import edge_nodes
import report
from backlog import LINES, SALES, STOCK, Member
from edge_nodes import Link
from processes import SETTLE_SECONDS, Programs, cluster, free_ports, wait_for
from servers import Session, StatementError

# The centre makes one sale of its own for so many of the till's.
TILL_SALES_PER_CENTRAL = 100
CHANGES = [
    "ALTER TABLE lines ADD COLUMN note text NOT NULL DEFAULT 'none'",
    "ALTER TABLE stock ALTER n TYPE numeric",
    "DELETE FROM prices WHERE product % 100 = 1; UPDATE prices SET cents = cents + 5 WHERE product % 100 = 2",
]
SNAPSHOT_TOO_OLD = "72000"
UP_SECONDS = 30
DOWN_SECONDS = 2
POLL_SECONDS = 1


class Centre:
    """What the centre does while the till is cut off."""

    def __init__(self, session: Session) -> None:
        self.session, self.sales, self.changes = session, 0, 0

    def keep_pace(self, till_sale: int) -> None:
        """Its sales have negative numbers, and lower the till's counters. Its changes are spread evenly over the absence."""
        if till_sale % TILL_SALES_PER_CENTRAL == 0:
            self.sales += 1
            backlog.sell(self.session, -self.sales, None)
        while self.changes < len(CHANGES) and till_sale >= SALES * (self.changes + 1) // (len(CHANGES) + 1):
            self.session.query(CHANGES[self.changes])
            self.changes += 1

    def await_garbage_collection(self) -> None:
        [(now,)] = self.session.query("SELECT now()")

        def has_passed() -> bool:
            try:
                self.session.query(f"SELECT count(*) FROM prices AS OF SYSTEM TIME '{now}'")
            except StatementError as error:
                return error.sqlstate == SNAPSHOT_TOO_OLD
            return False

        wait_for("garbage collection", has_passed)

    def lines_counted(self) -> int:
        [(lines,)] = self.session.query(f"SELECT sum({STOCK} - n) FROM stock")
        return int(lines or 0)


class Return:
    """Connects the link, and breaks it regularly while the part waits."""

    def __init__(self, link: Link, till: Member) -> None:
        self.link, self.till = link, till
        self.breaks, self.megabytes = 0, till.megabytes()
        link.connect()
        self.began = self.connected = time.monotonic()

    def seconds(self) -> float:
        return time.monotonic() - self.began

    def pause(self) -> None:
        time.sleep(POLL_SECONDS)
        self.megabytes = max(self.megabytes, self.till.megabytes())
        if time.monotonic() - self.connected >= UP_SECONDS:
            self.link.cut()
            time.sleep(DOWN_SECONDS)
            self.link.connect()
            self.breaks, self.connected = self.breaks + 1, time.monotonic()


def run(programs: Programs) -> None:
    with cluster(programs.binary, 1) as [node], Link(node) as link, TemporaryDirectory() as directory, ExitStack() as stack:
        edge_nodes.load(node)
        centre = Centre(Session(node.server))
        edges: list[Member] = []
        for name in "till", "twin":
            edges.append(Member([programs.binary], Path(directory, name), free_ports(3), *link.flags))
            stack.callback(edges[-1].kill)
            edge_nodes.await_copy(edges[-1])
        till, twin = edges
        link.cut()
        centre.session.query("ALTER SYSTEM SET gc_retention = '5s'")
        backlog.sell_alone(till, SALES, centre.keep_pace, twin.eventual_session())
        # Its sales are never merged.
        twin.kill()
        centre.await_garbage_collection()
        lines = (SALES + centre.sales) * LINES
        converge(centre, till, link, lines)
        # Without its link, the edge node can only answer from its own disk.
        link.cut()
        check(centre, till, lines)


def converge(centre: Centre, till: Member, link: Link, lines: int) -> None:
    earlier_bytes, session = link.bytes_passed(), till.eventual_session()
    way_back, counted, progressed = Return(link, till), 0, 0.0
    while counted < lines:
        way_back.pause()
        if (now := centre.lines_counted()) > counted:
            counted, progressed = now, way_back.seconds()
        elif way_back.seconds() - progressed > SETTLE_SECONDS:
            raise TimeoutError(f"the merge stands still after {counted} of {lines} lines")
    merged, marker = way_back.seconds(), edge_nodes.set_marker(centre.session)
    while not edge_nodes.has_marker(session, marker):
        if way_back.seconds() > 2 * merged + SETTLE_SECONDS:
            raise TimeoutError("the edge node's copy does not catch up")
        way_back.pause()
    report.value("From the return until the backlog is merged", "s", [merged])
    report.value("From the return until both are equal", "s", [way_back.seconds()])
    report.value("Breaks of the link meanwhile", "breaks", [way_back.breaks])
    report.value("Bytes on the link meanwhile, in both directions", "MB", [(link.bytes_passed() - earlier_bytes) / 2**20])
    report.value("Most memory of the edge node meanwhile", "MB", [way_back.megabytes])


def check(centre: Centre, till: Member, lines: int) -> None:
    central, copied = edge_nodes.checksums(centre.session), edge_nodes.checksums(till.eventual_session())
    if copied != central:
        report.problem("Checksums", f"WRONG: the edge node has {copied}, and the centre {central}")
    if (count := central["lines"][0][0]) != str(lines):
        report.problem("Lines", f"WRONG: {count} instead of {lines}")
    if (wrong := centre.session.query(backlog.WRONG_COUNTERS)) != [("0",)]:
        report.problem("Counters", f"WRONG: {wrong} differ from their lines")
