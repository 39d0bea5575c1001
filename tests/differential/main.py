"""Compares Shanghai with PostgreSQL on random schemas, data and queries.

Works in a database of its own on each server, and sends each statement at least twice, with other
integers or parameters. Prints each difference as a short script for psql. Exits with 1 if there
is a difference, and with 2 if the run itself fails.
"""

import argparse
import secrets
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count, islice, product

import psycopg
from compare import ROWS_MAX, compare
from psycopg.conninfo import make_conninfo
from schema import Schema
from session import Result, ServerError, Session, script
from shrink import Case, Shrinker
from statements import random_schema, random_statement
from tree import Statement

UNSUPPORTED = "0A000"
# PostgreSQL's own index scans and merge joins assume that converting a timestamp to timestamptz
# keeps the order, which is false in the hour that daylight saving skips.
REFERENCE_SETTINGS = [
    "enable_indexscan = off",
    "enable_bitmapscan = off",
    "enable_mergejoin = off",
    "jit = off",
    "max_parallel_workers_per_gather = 0",
    "synchronous_commit = off",
    "statement_timeout = '1s'",
]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--reference", required=True, metavar="URL", help="PostgreSQL")
    add("--shanghai", required=True, metavar="URL")
    add("--seed", type=int, default=1, help="the first seed; each gives one schema (default: 1)")
    add("--queries", type=int, default=300, help="how many to compare (default: 300)")
    add("--seeds", type=int, metavar="N", help="run this many seeds, whatever --queries says")
    add("--per-seed", type=int, default=100, metavar="N", help="statements (default: 100)")
    add("--only", type=int, metavar="N", help="run only statement N of the seed")
    add(
        "--executors",
        default="row,vectorized,auto",
        help="values of `executor`; `unset` skips the setting (default: %(default)s)",
    )
    add("--indexscan", default="on,off", help="the same for `enable_indexscan` (default: on,off)")
    add("--differences", type=int, default=3, help="stop after this many (default: 3)")
    add("--shrink-seconds", type=float, default=20, help="for each difference (default: 20)")
    add("--timeout-seconds", type=int, default=20, help="for a Shanghai statement (default: 20)")
    add("--verbose", action="store_true", help="print each statement before it runs")
    return parser.parse_args()


def modes(arguments: argparse.Namespace) -> list[list[str]]:
    """The settings of each of Shanghai's sessions."""
    pairs = product(arguments.executors.split(","), arguments.indexscan.split(","))
    names = ("executor", "enable_indexscan")
    sessions = [[f"{n} = '{v}'" for n, v in zip(names, pair) if v != "unset"] for pair in pairs]
    for own in sessions:
        # The tables are too small for a parallel plan unless it is free, and for the column cache unless it is forced.
        if "executor = 'vectorized'" in own:
            own.append("parallel_setup_cost = 0")
        if "enable_indexscan = 'off'" in own and own[0].startswith("executor"):
            own.append("column_cache = on")
    return sessions


@contextmanager
def scratch_database(url: str, options: str = "") -> Iterator[str]:
    name = f"differential_{secrets.token_hex(4)}"
    session = Session(url, [])
    session.execute(f"CREATE DATABASE {name} {options}")
    try:
        yield make_conninfo(url, dbname=name)
    finally:
        try:
            session.execute(f"DROP DATABASE {name} WITH (FORCE)")
        except (ServerError, psycopg.Error) as error:
            print(f"-- could not drop the database {name}: {error}", file=sys.stderr)


class Run:
    def __init__(self, arguments: argparse.Namespace, reference: str, shanghai: str) -> None:
        self.arguments = arguments
        path = "search_path = generated"
        timeout = f"statement_timeout = '{arguments.timeout_seconds}s'"
        self.reference = Session(reference, [path, *REFERENCE_SETTINGS])
        self.modes = [(m, Session(shanghai, [path, timeout, *m])) for m in modes(arguments)]
        self.seeds = self.compared = self.with_rows = self.differences = 0
        self.unsupported: Counter[str] = Counter()
        self.skipped: Counter[str] = Counter()

    def close(self) -> None:
        for session in [self.reference, *(session for _, session in self.modes)]:
            session.connection.close()

    def is_done(self) -> bool:
        arguments = self.arguments
        has_enough = arguments.seeds is None and self.compared >= arguments.queries
        return bool(has_enough or self.differences >= arguments.differences)

    def run(self) -> None:
        only = self.arguments.only
        for seed in islice(count(self.arguments.seed), self.arguments.seeds):
            schema = random_schema(seed)
            if self.install(schema):
                self.seeds += 1
                for number in range(self.arguments.per_seed) if only is None else [only]:
                    self.check(schema, seed, number)
                    if self.is_done():
                        return
            if only is not None:
                return

    def install(self, schema: Schema) -> bool:
        """Returns whether both servers support the schema, whose views are random queries."""
        sessions = [self.reference, *(session for _, session in self.modes)]
        for session in sessions:
            session.set_zone(schema.zone)
        for session, refusals in zip(sessions, (self.skipped, self.unsupported)):
            try:
                session.install(schema)
            except ServerError as error:
                is_refusal = session is self.reference or error.state == UNSUPPORTED
                if not is_refusal or "CREATE VIEW" not in error.message:
                    raise
                refusals["in a view: " + error.message.split(", in: ")[0]] += 1
                return False
        return True

    def check(self, schema: Schema, seed: int, number: int) -> None:
        statement = random_statement(schema, seed, number)
        if self.arguments.verbose:
            print(f"-- seed {seed}, statement {number}", *script(statement), sep="\n", flush=True)
        try:
            expected = self.reference.answer(statement, ROWS_MAX)
        except ServerError as error:
            if error.state.startswith("08"):
                raise
            self.skipped[f"{error.state} {error.message}"] += 1
            return
        has_rows = finds_rows(statement, expected)
        # Empty answers show little, so three in four of them are left out.
        if not has_rows and number % 4 != 0:
            return
        self.compared += 1
        self.with_rows += has_rows
        refusals = set()
        for settings, session in self.modes:
            difference = compare(statement, expected, session)
            if difference and difference.kind == UNSUPPORTED:
                refusals.add(difference.detail)
            elif difference:
                self.differences += 1
                origin = f"--seed {seed} --only {number}"
                self.report(Case(schema, statement, difference), origin, settings, session)
                if not self.is_done():
                    self.install(schema)
                break
        self.unsupported.update(refusals)

    def report(self, case: Case, origin: str, settings: list[str], session: Session) -> None:
        shrinker = Shrinker(case, self.reference, session, self.arguments.shrink_seconds)
        # If the node has died, the smallest case so far is still worth printing.
        with suppress(psycopg.OperationalError):
            shrinker.run()
        case = shrinker.best
        print(f"-- DIFFERENCE {self.differences}: {origin}; {', '.join(settings) or 'defaults'}")
        for line in f"{case.difference.kind}: {case.difference.detail}".splitlines():
            print(f"-- {line}")
        lines = [f"SET {setting}" for setting in [f"TimeZone = '{case.schema.zone}'", *settings]]
        lines += case.schema.statements() + script(case.statement)
        print(*(f"{line};" for line in lines), "", sep="\n", flush=True)

    def summarize(self, seconds: float) -> None:
        for title, counts in (("skipped, PostgreSQL", self.skipped), ("0A000", self.unsupported)):
            for message, times in counts.most_common(12):
                print(f"-- {title}: {times} x {message}")
        print(
            f"-- {self.compared} queries ({self.with_rows} with rows) of {self.seeds} seeds "
            f"in {len(self.modes)} modes, "
            f"{self.differences} differences, {self.unsupported.total()} unsupported, "
            f"{self.skipped.total()} skipped, {seconds:.0f} s"
        )


def finds_rows(statement: Statement, results: list[Result]) -> bool:
    own = results[:: len(statement.checks) + 1]
    return any(not result.tag.endswith(" 0") for result in own)


def main() -> int:
    arguments = parse_arguments()
    started = time.monotonic()
    # C.UTF-8 as the character type makes lower() and ILIKE know letters beyond ASCII.
    locale = "TEMPLATE template0 ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C.UTF-8'"
    try:
        with ExitStack() as stack:
            reference = stack.enter_context(scratch_database(arguments.reference, locale))
            shanghai = stack.enter_context(scratch_database(arguments.shanghai))
            run = Run(arguments, reference, shanghai)
            stack.callback(run.close)
            stack.callback(lambda: run.summarize(time.monotonic() - started))
            run.run()
    except KeyboardInterrupt:
        return 130
    except (ServerError, psycopg.Error) as error:
        print(f"the run failed: {error}", file=sys.stderr)
        return 2
    return 1 if run.differences else 0
