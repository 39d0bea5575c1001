"""What the parts with edge nodes share: their link, their tables, and how to tell what a copy has."""

import signal
import socket
import subprocess
from contextlib import ExitStack
from typing import Self

import backlog
from backlog import Member
from processes import Node, free_ports, running, wait_for
from servers import HERE, Rows, Session, StatementError

PRICES = 2000
TABLES = ("lines", "stock", "prices")
LOAD = f"""{backlog.LOAD};
    CREATE TABLE prices (product int PRIMARY KEY, cents int NOT NULL);
    INSERT INTO prices SELECT product, 100 + product FROM generate_series(0, {PRICES - 1}) product"""
# The centre raises it after its other work. A copy has whole snapshots, so one that has this price has all of that work.
MARKER = "SELECT cents FROM prices WHERE product = 0"


class Link:
    """A relay to one node of the centre. Edge nodes dial only their --join, so it carries all their bytes."""

    def __init__(self, gateway: Node) -> None:
        self.port, self.meter_port = free_ports(2)
        self.target_port = gateway.rpc_address.rsplit(":", 1)[1]
        self.flags = ["--edge", "--locality=kind=shop", f"--join=127.0.0.1:{self.port}"]
        self.process = ExitStack()
        self.relay: subprocess.Popen[bytes] | None = None
        self.earlier_bytes = 0

    def __enter__(self) -> Self:
        self.connect()
        return self

    def __exit__(self, *_: object) -> None:
        self.process.close()

    def connect(self) -> None:
        self.relay = self.process.enter_context(running(HERE / "relay.py", self.port, self.target_port, 0, self.meter_port))
        wait_for("the relay", self.is_listening)

    def is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.meter_port)) == 0

    def cut(self) -> None:
        """Closes its connections, and refuses new ones."""
        self.earlier_bytes, self.relay = self.bytes_passed(), None
        self.process.close()

    def fall_silent(self) -> None:
        """For good, no byte passes, and neither end is told."""
        if self.relay is not None:
            self.relay.send_signal(signal.SIGSTOP)

    def bytes_passed(self) -> int:
        """In both directions, without the headers of TCP and IP."""
        if self.relay is None:
            return self.earlier_bytes
        with socket.create_connection(("127.0.0.1", self.meter_port)) as meter, meter.makefile() as answer:
            return self.earlier_bytes + int(answer.read())


def load(centre: Node) -> None:
    rules = [f"ALTER TABLE {table} SET (nonvoter_localities = 'kind=shop')" for table in TABLES]
    centre.server.psql("-c", LOAD, "-c", "; ".join(rules))


def await_copy(edge: Member) -> None:
    """Until it has a table, an edge node reads that at the centre. The receipt of a read names the node that served it."""
    session = edge.eventual_session()
    [(node,)] = session.query("SELECT node_id FROM shanghai.nodes WHERE is_local")

    def has_copy(table: str) -> bool:
        session.query(f"SELECT * FROM {table} LIMIT 1")
        return f" replicas=n{node} " in str(session.query("SHOW last_guarantee"))

    wait_for("an edge node's copy", lambda: all(map(has_copy, TABLES)))


def set_marker(centre: Session) -> Rows:
    return centre.query("UPDATE prices SET cents = cents + 1 WHERE product = 0 RETURNING cents")


def has_marker(edge: Session, marker: Rows) -> bool:
    try:
        return edge.query(MARKER) == marker
    except StatementError:
        return False


def checksums(session: Session) -> dict[str, Rows]:
    return {table: session.query(f"SELECT count(*), sum(hashtext(t::text)) FROM {table} t") for table in TABLES}
