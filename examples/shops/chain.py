"""The machines of the example: nodes on loopback, and links that can be cut."""

import random
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import psycopg  # type: ignore[import-not-found, unused-ignore]

HOST = "127.0.0.1"
WAIT_SECONDS_MAX = 60

Rows = list[tuple[Any, ...]]
DatabaseError: type[Exception] = psycopg.Error

# A port stays reserved while its node is down, because this process holds the UDP port of the same number.
reservations: list[socket.socket] = []


class Failure(Exception):
    """The example did not get the result that it describes."""


class Node:
    def __init__(self, binary: str, directory: Path, *flags: str) -> None:
        self.sql_port, self.rpc_port, http_port = free_port(), free_port(), free_port()
        ports = {"sql": self.sql_port, "rpc": self.rpc_port, "http": http_port}
        addresses = [f"--{name}-addr={HOST}:{port}" for name, port in ports.items()]
        self.command = [binary, "start", f"--data-dir={directory}", *addresses, *flags]
        self.name, self.log = directory.name, directory.with_suffix(".log")
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Returns when the node answers."""
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)
        wait_until(f"{self.name} answers", self.answers)

    def answers(self) -> bool:
        if self.process is None or self.process.poll() is not None:
            raise Failure(f"{self.name} has ended")
        return self.sql("SET consistency = 'eventual'", "SELECT 1") == [(1,)]

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def connect(self, user: str) -> Any:
        return psycopg.connect(host=HOST, port=self.sql_port, user=user, dbname="shanghai", sslmode="disable", autocommit=True)

    def sql(self, *statements: str, user: str = "shanghai") -> Rows:
        """Runs the statements in a new session, and returns the rows of the last."""
        with self.connect(user) as session:
            cursors = [session.execute(statement) for statement in statements]
            return list(cursors[-1]) if cursors[-1].description else []


class Link:
    """Passes TCP connections on to a port. An edge node dials only its --join, so this is its one way to the centre."""

    def __init__(self, target_port: int) -> None:
        self.target_port = target_port
        self.listener = socket.create_server((HOST, free_port()))
        self.address = f"{HOST}:{self.listener.getsockname()[1]}"
        self.lock = threading.Lock()
        self.is_up = True
        self.ends: list[socket.socket] = []
        threading.Thread(target=self.accept, daemon=True).start()

    def cut(self) -> None:
        with self.lock:
            self.is_up = False
            while self.ends:
                hang_up(self.ends.pop())

    def restore(self) -> None:
        with self.lock:
            self.is_up = True

    def accept(self) -> None:
        while True:
            caller, _ = self.listener.accept()
            with self.lock, suppress(OSError):
                if self.is_up:
                    callee = socket.create_connection((HOST, self.target_port))
                    self.ends += [caller, callee]
                    for source, sink in (caller, callee), (callee, caller):
                        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                        threading.Thread(target=pass_on, args=(source, sink), daemon=True).start()
                    continue
            caller.close()


def pass_on(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        while chunk := source.recv(1 << 16):
            sink.sendall(chunk)
    hang_up(sink)


def hang_up(end: socket.socket) -> None:
    with suppress(OSError):
        end.shutdown(socket.SHUT_RDWR)


def free_port() -> int:
    """It is below the ports of outgoing connections."""
    for port in random.sample(range(10_000, 32_000), 1000):
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        with suppress(OSError):
            reservation.bind((HOST, port))
            socket.create_server((HOST, port)).close()
            reservations.append(reservation)
            return port
        reservation.close()
    raise Failure("no port is free")


def wait_until(what: str, is_so: Callable[[], bool]) -> None:
    """An error of the database counts as not yet."""
    deadline, last_error = time.monotonic() + WAIT_SECONDS_MAX, ""
    while time.monotonic() < deadline:
        try:
            if is_so():
                return
        except DatabaseError as error:
            last_error = f": {error}"
        time.sleep(0.2)
    raise Failure(f"timed out waiting until {what}{last_error}")
