"""Runs a command in namespaces of its own, from which it can reach one server and nothing else.

Some tests connect to default sockets, made-up addresses and host names. So the command gets a network that has only
loopback, an empty /run, and a directory of the run as /tmp. A socket that listens inside is passed to this process,
which relays each connection to the server:

    suite -> 127.0.0.1:PORT in the sandbox -> relay -> server

The command also has its own process ids, so that its children end with it. Run as a script, this file is the first
process inside.
"""

import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Thread

# Not PostgreSQL's default, where some tests expect no server.
PORT = 15432


@contextmanager
def sandboxed(
    command: list[str], directory: Path, environment: dict[str, str], scratch: Path, log: Path, server: tuple[str, int]
) -> Iterator[subprocess.Popen[bytes]]:
    """Starts the command, appends its output to `log`, and kills it on leaving."""
    unshare = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
    if os.geteuid() != 0:
        unshare.append("--map-root-user")
    ours, theirs = socket.socketpair()
    with ours, theirs, log.open("a") as output:
        inside = [sys.executable, "-B", __file__, str(theirs.fileno()), str(scratch), *command]
        process = subprocess.Popen(
            [*unshare, *inside],
            cwd=directory,
            env=environment,
            pass_fds=[theirs.fileno()],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
        theirs.close()
        descriptors = socket.recv_fds(ours, 1, 1)[1]
    if not descriptors:
        process.wait()
        sys.exit(f"cannot create the sandbox, which needs root or user namespaces:\n{log.read_text()}")
    with process, socket.socket(fileno=descriptors[0]) as listener:
        Thread(target=accept, args=(listener, server), daemon=True).start()
        try:
            yield process
        finally:
            process.kill()
            listener.shutdown(socket.SHUT_RDWR)


def accept(listener: socket.socket, server: tuple[str, int]) -> None:
    with suppress(OSError):
        while True:
            Thread(target=relay, args=(listener.accept()[0], server), daemon=True).start()


def relay(client: socket.socket, server: tuple[str, int]) -> None:
    with suppress(OSError), client, socket.create_connection(server) as upstream:
        requests = Thread(target=copy, args=(client, upstream), daemon=True)
        requests.start()
        copy(upstream, client)
        requests.join()


def copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 16):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def run_inside(channel: str, scratch: str, *command: str) -> int:
    subprocess.check_call(["ip", "link", "set", "lo", "up"])
    subprocess.check_call(["mount", "--no-mtab", "--bind", scratch, "/tmp"])
    subprocess.check_call(["mount", "--no-mtab", "--types", "tmpfs", "tmpfs", "/run"])
    with socket.socket(fileno=int(channel)) as parent, socket.create_server(("127.0.0.1", PORT)) as listener:
        socket.send_fds(parent, [b"."], [listener.fileno()])
    return subprocess.call(command)


if __name__ == "__main__":
    sys.exit(run_inside(*sys.argv[1:]))
