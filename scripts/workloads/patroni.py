"""PostgreSQL under Patroni, behind HAProxy. Each of three machines runs Patroni, PostgreSQL and a member of etcd."""

import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import postgresql
import tools
from processes import (
    SETTLE_SECONDS,
    Programs,
    free_ports,
    running,
    wait_for,
    wait_until,
)
from servers import Server

PATRONI_VERSION, PSYCOPG_VERSION = "4.1.6", "3.3.11"
# Debian's. Only root has its directory on the search path.
HAPROXY = "/usr/sbin/haproxy"
SETTINGS = {
    # The least values that Patroni's documentation allows.
    "ttl": 20,
    "loop_wait": 1,
    "retry_timeout": 3,
    "primary_start_timeout": 0,
    # A commit waits for either standby, so the loss of one delays nothing.
    "synchronous_mode": "quorum",
    "synchronous_mode_strict": True,
    "postgresql": {"use_pg_rewind": True, "parameters": {"unix_socket_directories": "", "wal_keep_size": "1GB"}},
}


@dataclass(frozen=True)
class Addresses:
    sql: str
    rest: str
    etcd: str
    etcd_peer: str


class Machine:
    def __init__(self, programs: Programs, shared: Path, number: int, addresses: Sequence[Addresses]) -> None:
        self.shared, self.own, self.name = shared, addresses[number], f"m{number}"
        self.data = shared / self.name
        self.peers = ",".join(f"m{at}=http://{each.etcd_peer}" for at, each in enumerate(addresses))
        self.processes: list[subprocess.Popen[bytes]] = []
        configuration = {
            "scope": "uptime",
            "name": self.name,
            "restapi": {"listen": self.own.rest, "connect_address": self.own.rest},
            # A member of etcd fails together with its machine's Patroni, so no other Patroni should be waiting for it.
            "etcd3": {"host": self.own.etcd, "use_proxies": True},
            "bootstrap": {"dcs": SETTINGS, "initdb": [{"locale": "C.UTF-8"}, {"encoding": "UTF8"}]},
            "postgresql": {
                "listen": self.own.sql,
                "connect_address": self.own.sql,
                "data_dir": str(self.data),
                "bin_dir": str(programs.postgresql),
                "pgpass": f"{self.data}.pgpass",
                "authentication": {"superuser": {"username": "shanghai"}, "replication": {"username": "replicator"}},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "basebackup": [{"checkpoint": "fast"}],
            },
            "watchdog": {"mode": "off"},
        }
        # JSON is also YAML.
        Path(f"{self.data}.yml").write_text(json.dumps(configuration))

    def start(self) -> None:
        self.start_etcd()
        self.start_patroni()

    def start_etcd(self) -> None:
        etcd = ["etcd", f"--name={self.name}", f"--data-dir={self.data}.etcd", f"--initial-cluster={self.peers}"]
        etcd += [f"--{flag}-urls=http://{self.own.etcd}" for flag in ("listen-client", "advertise-client")]
        etcd += [f"--{flag}-urls=http://{self.own.etcd_peer}" for flag in ("listen-peer", "initial-advertise-peer")]
        self.launch(etcd)

    def start_patroni(self) -> None:
        # Otherwise Patroni would end at once.
        wait_for("etcd's version", lambda: '"etcdcluster":"3' in (fetch(self.own.etcd, "/version") or ""))
        self.launch([*postgresql.AS_POSTGRES, sys.executable, "-m", "patroni", f"{self.data}.yml"])

    def launch(self, command: list[str]) -> None:
        environment = {**os.environ, "HOME": str(self.shared), "PYTHONPATH": str(self.shared / "packages")}
        with Path(f"{self.data}.log").open("a") as log:
            self.processes.append(subprocess.Popen(command, cwd=self.shared, env=environment, stdout=log, stderr=log))

    def send(self, fault: signal.Signals) -> None:
        for process in self.processes:
            if process.poll() is None:
                signal_family(process.pid, fault)
        # Patroni detaches PostgreSQL. After a kill, the file names a process that is gone, or somebody else's.
        with suppress(FileNotFoundError, ProcessLookupError, IndexError):
            pid = int((self.data / "postmaster.pid").read_text().split()[0])
            if str(self.data) in Path(f"/proc/{pid}/cmdline").read_text():
                signal_family(pid, fault)

    def stop(self, how: signal.Signals) -> None:
        if how == signal.SIGKILL:
            self.send(how)
        # Patroni first: it stops PostgreSQL, and then needs etcd to give up the leadership.
        for process in reversed(self.processes):
            process.send_signal(how)
            process.wait(SETTLE_SECONDS)
        self.processes.clear()

    def end_patroni(self) -> None:
        """While etcd still has a majority. A killed PostgreSQL would leave its shared memory behind."""
        self.send(signal.SIGCONT)
        for process in self.processes[1:]:
            process.terminate()
            process.wait(SETTLE_SECONDS)

    def answers(self, path: str) -> bool:
        """Whether one of Patroni's health checks passes."""
        return fetch(self.own.rest, path) is not None


def fetch(address: str, path: str) -> str | None:
    connection = HTTPConnection(address, timeout=5)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else None
    except (OSError, HTTPException):
        return None


def signal_family(pid: int, fault: signal.Signals) -> None:
    """A process and its descendants. Each is stopped first, so that it starts no others and sees none of them end."""
    with suppress(FileNotFoundError, ProcessLookupError):
        os.kill(pid, signal.SIGSTOP)
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            for child in children.read_text().split():
                signal_family(int(child), fault)
        os.kill(pid, fault)


@dataclass(frozen=True)
class Cluster:
    # HAProxy, which leads to the primary.
    server: Server
    machines: list[Machine]

    def settle(self) -> None:
        wait_until(self.server, "count(*) = 2 FROM pg_stat_replication WHERE sync_state = 'quorum' AND state = 'streaming'")
        wait_for("Patroni's quorum", lambda: all(each.answers("/primary") or each.answers("/quorum") for each in self.machines))


@contextmanager
def cluster(programs: Programs) -> Iterator[Cluster]:
    environment = tools.installed("patroni", PATRONI_VERSION, "patroni[etcd3]", f"psycopg=={PSYCOPG_VERSION}").parent
    with postgresql.data_directory() as shared, ExitStack() as stack:
        # The user postgres may not be able to read the home directory.
        shutil.copytree(next(environment.glob("lib/*/site-packages")), shared / "packages")
        port, *ports = free_ports(13)
        addresses = [Addresses(*(f"127.0.0.1:{each}" for each in ports[at : at + 4])) for at in (0, 4, 8)]
        machines = [Machine(programs, shared, number, addresses) for number in range(3)]
        for machine in machines:
            stack.callback(machine.stop, signal.SIGKILL)
            machine.start_etcd()
        for machine in machines:
            machine.start_patroni()
            stack.callback(machine.end_patroni)
        (shared / "haproxy.cfg").write_text(haproxy_configuration(port, addresses))
        stack.enter_context(running(HAPROXY, "-q", "-f", shared / "haproxy.cfg"))
        members = Cluster(Server("patroni", f"host=127.0.0.1 port={port} user=shanghai dbname=postgres"), machines)
        try:
            members.settle()
            yield members
        except Exception:
            for log in sorted(shared.glob("*.log")):
                print(log.name, *log.read_text().splitlines()[-20:], sep="\n", file=sys.stderr)
            raise


def haproxy_configuration(port: int, addresses: Sequence[Addresses]) -> str:
    """Patroni's example with more frequent checks. A check outlasts a short freeze, which therefore closes no connection."""
    lines = [
        "global",
        "maxconn 100",
        "listen primary",
        f"bind 127.0.0.1:{port}",
        "mode tcp",
        "timeout client 30m",
        "timeout server 30m",
        "timeout connect 4s",
        "timeout check 5s",
        "option httpchk GET /primary",
        "http-check expect status 200",
        "default-server inter 500ms fastinter 100ms fall 3 rise 1 on-marked-down shutdown-sessions",
        *(f"server m{at} {each.sql} check port {each.rest.split(':')[1]}" for at, each in enumerate(addresses)),
    ]
    return "\n".join(lines) + "\n"
