"""Three nodes in three regions, each behind a relay that delays and counts the bytes of the calls to it."""

import itertools
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from tempfile import TemporaryDirectory

from processes import free_ports, running, wait_until
from servers import HERE, Server

ROUND_TRIP_SECONDS = 0.04
REGIONS = "abc"


@dataclass(frozen=True)
class Regions:
    servers: dict[str, Server]
    meter_ports: list[int]

    def bytes_between_nodes(self) -> int:
        """Since the start, in both directions."""
        total = 0
        for port in self.meter_ports:
            with socket.create_connection(("127.0.0.1", port)) as meter, meter.makefile() as answer:
                total += int(answer.read())
        return total


@contextmanager
def cluster(binary: str) -> Iterator[Regions]:
    """The oracle is in region a."""
    ports = iter(free_ports(5 * len(REGIONS)))
    relays = {region: next(ports) for region in REGIONS}
    members = ",".join(f"127.0.0.1:{port}" for port in relays.values())
    with TemporaryDirectory() as directory, ExitStack() as processes:
        servers, meters = {}, []
        for region, relay in relays.items():
            sql, rpc, http, meter = itertools.islice(ports, 4)
            processes.enter_context(running(HERE / "relay.py", relay, rpc, ROUND_TRIP_SECONDS / 2, meter))
            addresses = {"sql": sql, "rpc": rpc, "http": http, "advertise": relay}
            flags = [f"--{name}-addr=127.0.0.1:{port}" for name, port in addresses.items()]
            flags += [f"--data-dir={directory}/{region}", f"--locality=region={region}", f"--join={members}"]
            processes.enter_context(running(binary, "start", "--log=error", *flags))
            servers[region] = Server(f"region {region}", f"host=127.0.0.1 port={sql} user=shanghai sslmode=disable")
            meters.append(meter)
        for server in servers.values():
            wait_until(server, "count(*) = 3 FROM shanghai.nodes")
        servers["a"].psql("-c", "ALTER SYSTEM SET leader_localities = 'region=a'")
        yield Regions(servers, meters)
