"""`shanghai proxy` and PgBouncer in front of nodes, and what each costs while nothing fails."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection

import pgbench
import postgresql
import report
import settings
import usage
from figures import Figure, Series
from processes import Programs, Started, cluster, free_ports, running, wait_until
from servers import Server, StatementError

# Debian's. Only root has its directory on the search path.
PGBOUNCER = "/usr/sbin/pgbouncer"


@dataclass(frozen=True)
class Proxy(Started):
    http_port: int

    def metrics(self) -> str:
        connection = HTTPConnection("127.0.0.1", self.http_port, timeout=10)
        connection.request("GET", "/metrics")
        response = connection.getresponse()
        if response.status != 200:
            raise StatementError("proxy", f"/metrics has status {response.status}")
        return response.read().decode()


@contextmanager
def shanghai_proxy(binary: str, nodes: Sequence[Server]) -> Iterator[Proxy]:
    sql, http = free_ports(2)
    seeds = ",".join(f"127.0.0.1:{node.parameter('port')}" for node in nodes)
    addresses = [f"--nodes={seeds}", f"--sql-addr=127.0.0.1:{sql}", f"--http-addr=127.0.0.1:{http}"]
    with running(binary, "proxy", *addresses, "--log=error") as process:
        server = nodes[0].with_parameters(port=str(sql))
        wait_until(server, "true")
        yield Proxy(server, process.pid, http)


@contextmanager
def pgbouncer(node: Server) -> Iterator[Started]:
    """In session mode, with a connection to the node for each client."""
    [port] = free_ports(1)
    lines = [
        "[databases]",
        f"shanghai = host=127.0.0.1 port={node.parameter('port')} user=shanghai",
        "[pgbouncer]",
        "listen_addr = 127.0.0.1",
        f"listen_port = {port}",
        "unix_socket_dir =",
        "auth_type = any",
        "pool_mode = session",
        f"default_pool_size = {2 * settings.CLIENTS}",
        f"max_client_conn = {2 * settings.CLIENTS}",
    ]
    with postgresql.data_directory() as directory:
        (directory / "pgbouncer.ini").write_text("\n".join(lines) + "\n")
        # Like PostgreSQL, it refuses to run as root.
        with running(*postgresql.AS_POSTGRES, PGBOUNCER, "--quiet", directory / "pgbouncer.ini") as process:
            server = node.with_parameters(port=str(port))
            wait_until(server, "true")
            yield Started(server, process.pid)


def run_cost(programs: Programs) -> None:
    # With more nodes, the proxy would spread the clients and PgBouncer would not.
    with cluster(programs.binary, 1) as [node], shanghai_proxy(programs.binary, [node.server]) as proxy, pgbouncer(node.server) as bouncer:
        pgbench.load(node.server)
        for script in ("select-only", "simple-update"):
            turns = [[measure(side, script) for side in (node, proxy, bouncer)] for _ in range(settings.ROUNDS)]
            direct, proxied, bounced = (Series([rate for rate, _ in side]) for side in zip(*turns, strict=True))
            _, proxy_time, bouncer_time = (Series([time for _, time in side]) for side in zip(*turns, strict=True))
            name = f"pgbench {script}, {settings.CLIENTS} clients"
            report.record(Figure(name, "transactions/s", proxied, bounced, "Proxy", "PgBouncer"), at_least=1)
            report.record(Figure(f"{name}: CPU time of a transaction", "µs", proxy_time, bouncer_time, "Proxy", "PgBouncer"), at_most=1)
            report.record(Figure(name, "transactions/s", proxied, direct, "Proxy", "Direct"))


def measure(side: Started, script: str) -> tuple[float, float]:
    """Transactions a second, and the microseconds of processor time that the side's own process takes for each."""
    before = usage.cpu_seconds(side.pid)
    output = pgbench.drive(side.server, f"--builtin={script}")
    seconds = usage.cpu_seconds(side.pid) - before
    return pgbench.rate_in(output), seconds * 1e6 / int(re.findall(r"actually processed: (\d+)", output)[0])
