"""What the files in `programs` use to drive a program. As a script, it runs the steps of one such file.

A step is a function whose name starts with `test_`. The steps run in the file's order, in one process and on one
database, so each builds on those before it. The working directory is empty at first, and is removed afterwards.
"""

import json
import os
import runpy
import shlex
import signal
import subprocess
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

from events import describe, record

T = TypeVar("T")

HOST, PORT, USER, DATABASE = (os.environ[name] for name in ("PGHOST", "PGPORT", "PGUSER", "PGDATABASE"))
PASSWORD = os.environ.get("PGPASSWORD", "unused")
# The program's installation: see `installation.py`.
PREFIX = Path(os.environ["PROGRAM_PREFIX"])
POSTGRESQL_BIN = Path("/usr/local/lib/shanghai/postgresql-18/bin")
WAIT_SECONDS_MAX = 240


def url(scheme: str = "postgresql", database: str = DATABASE) -> str:
    return f"{scheme}://{quote(USER, safe='')}:{quote(PASSWORD, safe='')}@{HOST}:{PORT}/{database}"


def expect(actual: object, expected: object) -> None:
    assert actual == expected, f"expected {expected!r}, got {actual!r}"


def run(command: str | list[Any], stdin: str = "", status: int | None = 0) -> str:
    """Returns the standard output. A string is split into words, without a shell. A `status` of None accepts any."""
    words = split(command)
    done = subprocess.run(words, input=stdin, capture_output=True, text=True, errors="replace", check=False)
    print(f"$ {shlex.join(words)}\n{done.stdout[-20000:]}{done.stderr[-20000:]}")
    if status not in (None, done.returncode):
        output = done.stdout[-1500:] + done.stderr[-1500:]
        raise AssertionError(f"{shlex.join(words)[:200]} exited with {done.returncode}\n{output}")
    return done.stdout


def sql(statements: str, database: str = DATABASE) -> list[str]:
    """Runs them in psql, on a new connection. One line for each row, with `|` between its values."""
    return run(["psql", "-XqAtw", "--set=ON_ERROR_STOP=1", database], statements).splitlines()


def node(script: str) -> Any:
    """Runs the body of an async JavaScript function, which may `require` the program. Returns what it returns."""
    ending = "result => { require('fs').writeFileSync('result.json', JSON.stringify(result ?? null)); process.exit(); }"
    run(["node", "-"], f"(async () => {{ {script} }})().then({ending});")
    return json.loads(Path("result.json").read_text())


def http(method: str, address: str, body: object = None, headers: dict[str, str] | None = None) -> Any:
    """Sends and returns JSON. An answer of another type is returned as text, and a status from 400 up is raised."""
    data = None if body is None else json.dumps(body).encode()
    content = {} if body is None else {"Content-Type": "application/json"}
    try:
        with urlopen(Request(address, data, content | (headers or {}), method=method)) as answer:
            text = answer.read().decode()
            return json.loads(text) if text and "json" in answer.headers.get_content_type() else text
    except HTTPError as error:
        error.msg = f"{method} {address}: {error.read().decode(errors='replace')[:2000]}"
        raise


def start(command: str | list[Any], ready: str | None = None) -> subprocess.Popen[bytes]:
    """Starts a server, which ends with the sandbox at the latest, and waits until the URL `ready` answers."""
    process = subprocess.Popen(split(command), stdin=subprocess.DEVNULL, start_new_session=True)

    def answers(address: str) -> bool:
        assert process.poll() is None, f"{command} exited with {process.returncode}: see the log"
        with suppress(OSError):
            http("GET", address)
            return True
        return False

    if ready:
        eventually(lambda: answers(ready), f"an answer from {ready}")
    return process


def stop(process: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGTERM)
    process.wait(WAIT_SECONDS_MAX)


@contextmanager
def serving(command: str | list[Any], ready: str | None = None) -> Iterator[None]:
    process = start(command, ready)
    try:
        yield
    finally:
        stop(process)


def eventually(probe: Callable[[], T], what: str, seconds: float = WAIT_SECONDS_MAX) -> T:
    """The first result of `probe` that is true."""
    deadline = time.monotonic() + seconds
    while not (result := probe()):
        assert time.monotonic() < deadline, f"waited {seconds} s for {what}"
        time.sleep(0.5)
    return result


def split(command: str | list[Any]) -> list[str]:
    return shlex.split(command) if isinstance(command, str) else [str(word) for word in command]


def run_steps(file: str) -> None:
    os.mkdir("/tmp/work")
    os.chdir("/tmp/work")
    for name, step in runpy.run_path(file).items():
        if name.startswith("test_"):
            record(name, "started")
            started, outcome = time.monotonic(), ["passed"]
            try:
                step()
            except Exception as error:  # noqa: BLE001
                traceback.print_exc()
                outcome = ["failed", describe(error), traceback.format_exc()]
            print(f"== {name} {outcome[0]} in {time.monotonic() - started:.1f} s")
            record(name, *outcome)


if __name__ == "__main__":
    run_steps(sys.argv[1])
    # A library's threads must not keep the process alive.
    os._exit(0)
