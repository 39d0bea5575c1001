"""Runs other projects' tests, and whole programs, on PostgreSQL and on Shanghai, and counts what only PostgreSQL passes.

Each suite gets a new PostgreSQL and a new cluster, unless an option names a running server. There it needs
a superuser, drops and creates databases whose names contain "suites_", and may leave roles behind.
A running PostgreSQL needs max_prepared_transactions above 0.
PostgreSQL's outcomes are cached until its version, a suite or its configuration changes.
"""

import argparse
import hashlib
import json
import signal
import subprocess
import sys
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path

from execution import CONFIG_SOURCE, Run, Selection, run_suite
from report import compare, losses, read_exclusions, table
from servers import Server, ServerError, new_postgresql, new_shanghai

from catalog import HOME, PYTHON, SOURCES, SUITES, Suite

# Every name contains the empty string.
ALL_TESTS = [""]
POSTGRESQL_18 = "/usr/local/lib/shanghai/postgresql-18/bin"


def main() -> int:
    options = parse_options()
    # Stops the servers and the sandbox on the way out.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    options.output.mkdir(parents=True, exist_ok=True)
    comparisons, status = [], 0
    for suite in options.suites:
        exclusions = read_exclusions(suite.name)
        try:
            if suite.program:
                suite.program.installation.provide()
            passed = passed_on_reference(suite, options)
        except (ServerError, subprocess.CalledProcessError) as error:
            print(f"{suite.name} on PostgreSQL: {error}", file=sys.stderr, flush=True)
            status = 1
            continue
        print(f"{suite.name}: PostgreSQL passes {len(passed)}", flush=True)
        if passed and (options.shanghai or options.binary):
            # Excluded tests do not run, since a failed test can leave state behind that fails later ones.
            run = run_on_shanghai(suite, Selection(options.test, exclusions), options)
            comparison = compare(suite.name, passed, run, exclusions)
            comparisons.append(comparison)
            path = options.output / f"{suite.name}.txt"
            path.write_text(losses(comparison), errors="backslashreplace")
            print(f"{suite.name}: Shanghai loses {len(comparison.lost)}, listed in {path}", flush=True)
    if comparisons:
        print(f"\n{table(comparisons)}")
    return status


def parse_options() -> argparse.Namespace:
    names = [suite.name for suite in SUITES]
    parser = argparse.ArgumentParser(description=__doc__, fromfile_prefix_chars="@")
    add = parser.add_argument
    add("suites", nargs="*", metavar="SUITE", help=f"{', '.join(names)}, or the start of a name (default: all)")
    add("--test", action="append", metavar="TEXT", help="only tests whose name contains this; may be repeated")
    shanghai = parser.add_mutually_exclusive_group().add_argument
    shanghai("--binary", type=Path, help="the Shanghai to start; without this or --shanghai, only PostgreSQL runs")
    shanghai("--shanghai", metavar="URL|PORT", help="a running Shanghai")
    add("--nodes", type=int, default=3, help="more than one stand behind HAProxy, in round robin (default: %(default)s)")
    set_help = "a setting for the new nodes; may be repeated"
    add("-c", "--set", action="append", default=[], dest="settings", metavar="NAME=VALUE", help=set_help)
    reference = parser.add_mutually_exclusive_group().add_argument
    bin_help = "the programs of the PostgreSQL to start (default: %(default)s)"
    reference("--reference-bin", type=Path, metavar="DIRECTORY", default=POSTGRESQL_18, help=bin_help)
    reference("--reference", metavar="URL|PORT", help="a running PostgreSQL")
    add("--refresh", action="store_true", help="run on PostgreSQL even if its outcomes are cached")
    add("--timeout", type=int, default=120, metavar="SECONDS", help="for one test (default: %(default)s)")
    add("--first-port", type=int, metavar="PORT", help="new servers use the ports from this one up (default: free ones)")
    add("--output", type=Path, default=HOME / "reports", help="for lost tests and logs (default: %(default)s)")
    options = parser.parse_args()
    for start in options.suites:
        if not any(name.startswith(start) for name in names):
            parser.error(f"no suite is called {start}")
    options.suites = [suite for suite in SUITES if suite.name.startswith(tuple(options.suites or [""]))]
    options.test = options.test or ALL_TESTS
    if options.test != ALL_TESTS:
        options.suites = [suite for suite in options.suites if not suite.program]
        if not options.suites:
            parser.error("--test does not apply to programs, whose steps build on each other")
    if options.nodes < 1:
        parser.error("--nodes must be at least 1")
    if not all(suite.program or suite.directory.is_dir() for suite in options.suites):
        parser.error("the suites are not installed: run `scripts/setup-tests suites`")
    return options


def passed_on_reference(suite: Suite, options: argparse.Namespace) -> list[str]:
    cache = HOME / "reference" / f"{suite.name}-{reference_key(suite, options)}.json"
    if cache.exists() and not options.refresh:
        return [test for test in json.loads(cache.read_text()) if any(part in test for part in options.test)]
    logs = options.output / f"{suite.name}.postgresql"
    started: AbstractContextManager[Server]
    if options.reference:
        started = nullcontext(Server.parse(options.reference, "postgres"))
    else:
        started = new_postgresql(options.reference_bin, options.first_port, Path(f"{logs}-server.log"))
    with started as server:
        run = run_suite(suite, server, Selection(options.test), options.timeout, Path(f"{logs}.log"))
    if run.interruption:
        raise ServerError(f"{run.interruption} (see {logs}.log)")
    passed = [test for test, outcome in run.outcomes.items() if outcome.outcome == "passed"]
    if suite.program:
        for step, outcome in run.outcomes.items():
            if outcome.outcome != "passed":
                raise ServerError(f"{step}: {outcome.message} (see {logs}.log)")
    if passed and options.test == ALL_TESTS:
        cache.parent.mkdir(exist_ok=True)
        cache.write_text(json.dumps(passed))
    return passed


def reference_key(suite: Suite, options: argparse.Namespace) -> str:
    if options.reference:
        version = Server.parse(options.reference, "postgres").execute("SELECT version()")[0]
    else:
        version = subprocess.check_output([options.reference_bin / "postgres", "--version"], text=True)
    files = [suite.program.source] if suite.program else [PYTHON / "installed", *sorted(SOURCES.glob("*.installed"))]
    files += sorted(CONFIG_SOURCE.glob("*.*"))
    return hashlib.sha256(repr([version, suite, *(file.read_text() for file in files)]).encode()).hexdigest()[:16]


def run_on_shanghai(suite: Suite, selection: Selection, options: argparse.Namespace) -> Run:
    logs = options.output / f"{suite.name}.shanghai"
    started: AbstractContextManager[Server]
    if options.shanghai:
        started = nullcontext(Server.parse(options.shanghai, "shanghai"))
    else:
        started = new_shanghai(options.binary, options.nodes, options.settings, options.first_port, logs)
    with started as server:
        run = run_suite(suite, server, selection, options.timeout, Path(f"{logs}.log"))
    if run.interruption:
        print(f"{suite.name} on Shanghai: {run.interruption} (see {logs}.log)", flush=True)
    return run
