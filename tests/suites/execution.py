"""Runs one suite on one server, and collects each test's outcome.

A reporter from `config` runs inside the suite's process, and shares two files in the sandbox's /tmp with this module:

- `selection.json` says which tests to run: those whose name contains one of `parts`, except the `finished` ones.
- `events.jsonl` gets a line when a test starts, and one or more with its outcome, of which the first counts.

If a test hangs or ends the process, it fails, and the suite starts again on empty databases with the remaining tests.
A program does not start again, since its steps build on each other.
"""

import json
import os
import shutil
import subprocess
import time
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import quote

from sandbox import PORT, sandboxed
from servers import Server, ServerError

from catalog import CONFIG, HOME, PYTHON, Suite

CONFIG_SOURCE = Path(__file__).with_name("config")
RESTARTS_MAX = 20
# Before its first test, a suite may take this many times a test's timeout to create its tables.
SET_UP_TIMEOUTS = 10
# A step of a program, such as all its migrations, may take this many times a test's timeout.
STEP_TIMEOUTS = 5


@dataclass(frozen=True)
class Outcome:
    # "passed", "failed" or "skipped"
    outcome: str
    message: str = ""
    detail: str = ""


@dataclass(frozen=True)
class Selection:
    """The tests whose name contains one of `parts`, except the `excluded` ones."""

    parts: list[str]
    excluded: frozenset[str] = frozenset()


@dataclass
class Run:
    outcomes: dict[str, Outcome] = field(default_factory=dict)
    # Why tests may have no outcome. Empty if the suite ran to its end.
    interruption: str = ""


def run_suite(suite: Suite, server: Server, selection: Selection, timeout_seconds: int, log: Path) -> Run:
    run = Run()
    log.write_text("")
    if suite.program:
        timeout_seconds *= STEP_TIMEOUTS
    try:
        for _ in range(RESTARTS_MAX + 1):
            drop_databases(suite, server)
            for database in suite.databases:
                server.execute(f"CREATE DATABASE {database}")
            for statement in suite.preparation:
                server.execute(statement, suite.databases[0])
            if not attempt(suite, server, selection, timeout_seconds, log, run):
                break
        else:
            run.interruption = f"more than {RESTARTS_MAX} tests hung or ended the suite"
        drop_databases(suite, server)
    except ServerError as error:
        run.interruption = str(error)
    return run


def drop_databases(suite: Suite, server: Server) -> None:
    for database in suite.databases + suite.own_databases:
        server.drop_database(database)


def attempt(suite: Suite, server: Server, selection: Selection, timeout_seconds: int, log: Path, run: Run) -> bool:
    """Adds outcomes to `run`. Returns whether the suite must start again."""
    with TemporaryDirectory(dir=HOME) as directory:
        scratch = Path(directory)
        shutil.copytree(CONFIG_SOURCE, scratch / CONFIG.name)
        if suite.program:
            shutil.copy(suite.program.source, scratch / CONFIG.name / "steps.py")
        finished = [*run.outcomes, *selection.excluded]
        (scratch / "selection.json").write_text(json.dumps({"parts": selection.parts, "finished": finished}))
        events = scratch / "events.jsonl"
        events.touch()
        login = {"port": PORT, "user": server.user, "password": quote(server.password or "unused", safe="")}
        command = [argument.format(**login) for argument in suite.command]
        address = (server.host, server.port)
        with sandboxed(command, suite.directory, environment(suite, server), scratch, log, address) as process:
            ended = wait_while_progressing(process, events, timeout_seconds)
        # A kill may have cut the last line short.
        lines = events.read_text().split("\n")[:-1]

    last_started = None
    for event in map(json.loads, lines):
        test = event.pop("test")
        if event["outcome"] == "started":
            last_started = test
        else:
            run.outcomes.setdefault(test, Outcome(**event))
    if last_started is None:
        if not ended or (process.returncode != 0 and not run.outcomes):
            run.interruption = f"no test started: {last_error(log) if ended else 'the set-up timed out'}"
        return False
    if ended and last_started in run.outcomes:
        return False
    reason = f"The suite ended: {last_error(log)}" if ended else f"Timed out after {timeout_seconds} s"
    run.outcomes.setdefault(last_started, Outcome("failed", reason))
    if suite.program:
        run.interruption = f"{last_started} did not end"
    return not suite.program


def environment(suite: Suite, server: Server) -> dict[str, str]:
    """Nothing else is inherited, so that no proxy or PG variable of the caller applies."""
    own_path = suite.program.installation.path() if suite.program else f"{PYTHON}/bin"
    return {
        "PATH": f"{own_path}:{os.environ['PATH']}:/usr/sbin",
        "HOME": str(CONFIG.parent),
        "LANG": "C.UTF-8",
        "PYTHONPATH": str(CONFIG),
        "PYTHONHASHSEED": "0",
        "PYTHONUNBUFFERED": "1",
        "PGHOST": "127.0.0.1",
        "PGPORT": str(PORT),
        "PGUSER": server.user,
        "PGDATABASE": suite.databases[0],
        **({"PGPASSWORD": server.password} if server.password else {}),
        **suite.environment,
    }


def wait_while_progressing(process: subprocess.Popen[bytes], events: Path, timeout_seconds: int) -> bool:
    """Whether the process ended before `events` stopped growing."""
    size, deadline = 0, time.monotonic() + SET_UP_TIMEOUTS * timeout_seconds
    while time.monotonic() < deadline:
        with suppress(subprocess.TimeoutExpired):
            process.wait(1)
            return True
        if events.stat().st_size != size:
            size, deadline = events.stat().st_size, time.monotonic() + timeout_seconds
    return False


def last_error(log: Path) -> str:
    lines = log.read_text(errors="replace").splitlines() or ["no output"]
    return next((line for line in reversed(lines) if "ERROR: " in line or "Error: " in line), lines[-1]).strip()
