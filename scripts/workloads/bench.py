#!/usr/bin/python3 -B
"""Measures Shanghai beside PostgreSQL 18 on this machine, and saves the figures after each part.

docs/performance.md has the method, and the variables that set the sizes. PG_BIN is the directory of PostgreSQL's programs.
The exit status is 1 after an error, a timeout or a wrong answer. A missed goal is printed, but does not change it.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import time
import traceback
from dataclasses import asdict
from pathlib import Path

import conditions
import parts
import publish
import report
import saved_run
from processes import NoMemoryLimit, Programs
from saved_run import Outcome, Run
from servers import StatementError

RUNS = Path.home() / ".cache/shanghai/bench"


def main() -> int:
    arguments = parse_arguments()
    # As after Ctrl-C, the servers are stopped and their files removed.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        run = saved_run.load(arguments.render) if arguments.render else measure(arguments)
        if arguments.render or arguments.publish:
            changed = publish.publish(run, list(parts.STANDARD), arguments.root)
            print(f"Wrote {' and '.join(changed)}." if changed else "No page changed.")
    except publish.Refused as refusal:
        sys.exit(f"Not published: {refusal}")
    except conditions.NoPostgresql as error:
        sys.exit(str(error))
    return 1 if run.remaining() else 0


def parse_arguments() -> argparse.Namespace:
    lists = f"Standard parts: {' '.join(parts.STANDARD)}. Only if named: {' '.join(parts.ONLY_IF_NAMED)}."
    parser = argparse.ArgumentParser(prog="scripts/bench", description=__doc__, epilog=lists)
    parser.add_argument("binary", nargs="?")
    parser.add_argument("parts", nargs="*", metavar="part", help="the standard parts by default; `all` names every part")
    parser.add_argument("--run", type=Path, metavar="FILE", help="where to save the run; if the file exists, resume it")
    parser.add_argument("--publish", action="store_true", help="then write the figures into the page and README")
    parser.add_argument("--render", type=Path, metavar="FILE", help="publish a saved run, and measure nothing")
    parser.add_argument("--root", type=Path, default=conditions.ROOT, help="the checkout whose pages are written")
    arguments = parser.parse_intermixed_args()
    if bool(arguments.binary) == bool(arguments.render):
        parser.error("name either a binary or --render")
    if arguments.render and not arguments.render.is_file():
        parser.error(f"{arguments.render} does not exist")
    if arguments.binary and not shutil.which(arguments.binary):
        parser.error(f"{arguments.binary} is not a program")
    if "all" in arguments.parts:
        arguments.parts = list(parts.ALL)
    if unknown := [part for part in arguments.parts if part not in parts.ALL]:
        parser.error(f"no such part: {' '.join(unknown)}. {lists}")
    return arguments


def measure(arguments: argparse.Namespace) -> Run:
    programs = Programs(os.path.abspath(str(shutil.which(arguments.binary))), conditions.postgresql_directory())
    path: Path = arguments.run or RUNS / time.strftime("run-%Y%m%d-%H%M%S.json")
    run = opened(path, programs, arguments.parts)
    if arguments.publish:
        pages = {page: (arguments.root / page).read_text() for page in publish.PAGES}
        publish.check_plan(run, list(parts.STANDARD), pages)
    if packages := {package for part in run.remaining() for package in parts.PACKAGES.get(part, [])}:
        subprocess.run([conditions.ROOT / "scripts/setup", *packages], check=True)
    # PostgreSQL offers no TLS as initdb leaves it, so Shanghai's clients do without too.
    os.environ["PGSSLMODE"] = "disable"
    run.save(path)
    print(f"Saving to {path}", flush=True)
    try:
        for part in run.remaining():
            run.outcomes[part] = outcome_of(part, programs)
            run.save(path)
    except KeyboardInterrupt:
        sys.exit(f"Interrupted. To resume, add --run={path}")
    if failed := run.remaining():
        print(f"FAILED: {' '.join(failed)}. To measure only these again, add --run={path}")
    return run


def opened(path: Path, programs: Programs, named: list[str]) -> Run:
    """A new run, or the saved one with the named parts added."""
    now, named = conditions.current(programs), list(dict.fromkeys(named))
    if not path.exists():
        return Run(now, conditions.commit(), conditions.has_uncommitted_changes(), named or list(parts.STANDARD))
    run = saved_run.load(path)
    if differing := [name for name, value in asdict(run.conditions).items() if value != getattr(now, name)]:
        sys.exit(f"{path} cannot be resumed, because these differ now: {', '.join(differing)}")
    run.parts += [part for part in named if part not in run.parts]
    return run


def outcome_of(part: str, programs: Programs) -> Outcome:
    print(f"\n== {part}", flush=True)
    started = time.monotonic()
    with report.collecting() as outcome:
        try:
            parts.ALL[part](programs)
        except NoMemoryLimit as error:
            report.line(part, f"SKIPPED: {error}")
            outcome.is_skipped = True
        except StatementError as error:
            report.problem("The part", f"FAILED: {error}")
        except Exception as error:  # noqa: BLE001 - whatever ends one part must not cost the others their hour
            traceback.print_exc()
            report.problem("The part", f"FAILED: {error!r}")
    outcome.seconds = time.monotonic() - started
    print(f"== {part} took {outcome.seconds:.0f} s", flush=True)
    return outcome


if __name__ == "__main__":
    sys.exit(main())
