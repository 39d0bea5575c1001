"""The memory of a fresh server, of an idle connection and of an idle range. Each round has new servers."""

import time

import postgresql
import report
import settings
import usage
from figures import Figure, Series
from processes import Programs, Started
from servers import Session

CONNECTIONS = 400
RANGES = 100
SETTLE_SECONDS = 3


def run(programs: Programs) -> None:
    fresh, baseline, connections, ranges = [], [], [], []
    for _ in range(settings.LONG_ROUNDS):
        with postgresql.beside_shanghai(programs) as both:
            baseline.append(usage.family_megabytes(both.postgresql.pid))
            fresh.append(usage.megabytes(both.shanghai.pid))
            per_connection, per_range = idle_kilobytes(both.shanghai)
        connections.append(per_connection)
        ranges.append(per_range)
    report.record(Figure("Memory of a fresh server", "MB", Series(fresh), Series(baseline)))
    report.value("Memory of an idle connection", "KB", connections)
    report.value("Memory of an idle range", "KB", ranges)


def idle_kilobytes(node: Started) -> tuple[float, float]:
    """For each connection, and for each range. The connections stay open, or the ranges would reuse their memory."""

    def settled_kilobytes() -> float:
        time.sleep(SETTLE_SECONDS)
        return 1024 * usage.megabytes(node.pid)

    node.server.psql("-c", "CREATE TABLE split (id int PRIMARY KEY)")
    before = settled_kilobytes()
    sessions = [Session(node.server) for _ in range(CONNECTIONS)]
    connected = settled_kilobytes()
    sessions[0].query("ALTER TABLE split SPLIT AT VALUES " + ", ".join(f"({key + 1})" for key in range(RANGES)))
    return (connected - before) / CONNECTIONS, (settled_kilobytes() - connected) / RANGES
