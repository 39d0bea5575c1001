"""Compares Shanghai with PostgreSQL on random schemas, data and queries.

Works in a database of its own on each server, and sends each statement at least twice, with other
integers or parameters. Rows change between the statements. With several nodes, the tables are split
into ranges, and further modes distribute the queries. Each statement also runs with random hints and
`enable_*` settings, and is planned again under the outline of each plan that it gets. Prints each difference as a short script for
psql. Exits with 1 if there is a difference, and with 2 if the run itself fails.
"""

import argparse
import secrets
import signal
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from itertools import count, islice
from random import Random

import psycopg
from cluster import local_cluster
from compare import ROWS_MAX, Difference, compare
from hints import Hinter, Plan, explain, with_settings
from modes import NO_INDEXES, Mode, open_modes
from psycopg.conninfo import make_conninfo
from schema import Schema
from session import Result, ServerError, Session, script
from shrink import Case, Shrinker
from statements import random_schema, random_statement
from tree import Statement
from writer import Writer
from writes import Step, random_steps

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
    add_target = parser.add_mutually_exclusive_group(required=True).add_argument
    add_target("--shanghai", nargs="+", action="extend", metavar="URL", help="one node, or several of a cluster")
    add_target("--binary", metavar="PATH", help="start three nodes of this program, and stop them at the end")
    add("--first-port", type=int, metavar="N", help="the first of those nodes' nine ports (default: free ones)")
    add("--seed", type=int, default=1, help="the first seed; each gives one schema (default: 1)")
    add("--queries", type=int, default=300, help="how many to compare (default: 300)")
    add("--seeds", type=int, metavar="N", help="run this many seeds, whatever --queries says")
    add("--per-seed", type=int, default=100, metavar="N", help="statements (default: 100)")
    add("--only", type=int, metavar="N", help="run only statement N of the seed, after the writes before it")
    add("--writes", type=float, default=0.3, metavar="SHARE", help="of statements that follow a write (default: 0.3)")
    add(
        "--executors",
        default="row,vectorized,auto",
        help="values of `executor`; `unset` skips the setting (default: %(default)s)",
    )
    add("--indexscan", default="on,off", help="the same for `enable_indexscan` (default: on,off)")
    add("--distribution", default="on", help="its value in a cluster's further modes, or `unset` (default: on)")
    add("--hints", type=int, default=2, metavar="N", help="runs with hints or switches for each query (default: 2)")
    add("--differences", type=int, default=3, help="stop after this many (default: 3)")
    add("--shrink-seconds", type=float, default=20, help="for each difference (default: 20)")
    add("--timeout-seconds", type=int, default=20, help="for a Shanghai statement (default: 20)")
    add("--verbose", action="store_true", help="print each statement before it runs")
    return parser.parse_args()


@contextmanager
def scratch_database(url: str, options: str = "") -> Iterator[str]:
    """The name of a new database."""
    name = f"differential_{secrets.token_hex(4)}"
    session = Session(url, [])
    session.execute(f"CREATE DATABASE {name} {options}")
    try:
        yield name
    finally:
        try:
            session.execute(f"DROP DATABASE {name} WITH (FORCE)")
        except (ServerError, psycopg.Error) as error:
            print(f"-- could not drop the database {name}: {error}", file=sys.stderr)


class Run:
    def __init__(self, arguments: argparse.Namespace, reference: str, nodes: list[str]) -> None:
        self.arguments = arguments
        path = "search_path = generated"
        common = [path, f"statement_timeout = '{arguments.timeout_seconds}s'"]
        self.reference = Session(reference, [path, *REFERENCE_SETTINGS])
        self.modes = open_modes(arguments, nodes, common)
        self.writer = Writer(
            Session(reference, [path, *REFERENCE_SETTINGS, "statement_timeout = '60s'"]),
            [Session(url, common, splits=len(nodes) > 1) for url in nodes],
        )
        self.seeds = self.compared = self.with_rows = self.differences = 0
        self.explained = self.gathered = 0
        self.hinter = Hinter()
        self.unsupported: Counter[str] = Counter()
        self.skipped: Counter[str] = Counter()

    def sessions(self) -> list[Session]:
        of_modes = (session for mode in self.modes for session in mode.sessions)
        return [self.reference, *of_modes, self.writer.reference, *self.writer.nodes]

    def close(self) -> None:
        for session in self.sessions():
            session.connection.close()

    def is_done(self) -> bool:
        arguments = self.arguments
        has_enough = arguments.seeds is None and self.compared >= arguments.queries
        return bool(has_enough or self.differences >= arguments.differences)

    def run(self) -> None:
        for seed in islice(count(self.arguments.seed), self.arguments.seeds):
            schema = random_schema(seed)
            if self.install(schema):
                self.seeds += 1
                self.run_seed(schema, seed)
                self.writer.reset()
            if self.is_done() or self.arguments.only is not None:
                return

    def run_seed(self, schema: Schema, seed: int) -> None:
        """Ends at the first difference, after which the servers' rows may differ."""
        only, differences = self.arguments.only, self.differences
        steps = random_steps(schema, seed, self.arguments.writes)
        for number, step in enumerate(islice(steps, self.arguments.per_seed if only is None else only + 1)):
            if self.write(schema, seed, number, step) and only in (None, number):
                self.check(schema, seed, number, step)
            if self.is_done() or self.differences > differences:
                return

    def install(self, schema: Schema) -> bool:
        """Returns whether both servers support the schema, whose views are random queries."""
        for session in self.sessions():
            session.set_zone(schema.zone)
        for session, refusals in ((self.reference, self.skipped), (self.modes[0].sessions[0], self.unsupported)):
            try:
                session.install(schema)
            except ServerError as error:
                is_refusal = session is self.reference or error.state == UNSUPPORTED
                if not is_refusal or "CREATE VIEW" not in error.message:
                    raise
                refusals["in a view: " + error.message.split(", in: ")[0]] += 1
                return False
        self.hinter.read_indexes(self.modes[0].sessions[0])
        return True

    def write(self, schema: Schema, seed: int, number: int, step: Step) -> bool:
        """Returns whether the step's writes did the same on both servers."""
        random = Random(f"writer {seed} {number}")
        for sql in step.writes:
            if self.arguments.verbose:
                print(f"-- seed {seed}, the writer before statement {number}", sql, sep="\n", flush=True)
            lines = [*self.writer.history, *self.writer.open, sql]
            if difference := self.writer.send(sql, random):
                self.report(origin(seed, number), schema, difference, [], self.writer.node, lines)
                return False
        return True

    def check(self, schema: Schema, seed: int, number: int, step: Step) -> None:
        statement = random_statement(schema, seed, number)
        if not statement.checks:
            statement = replace(statement, own_writes=step.own_writes)
        elif step.is_open:
            # It could wait for the writer's locks.
            return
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
        random = Random(f"nodes {seed} {number}")
        refusals = set()
        for mode in self.modes:
            session = random.choice(mode.sessions)
            difference = compare(statement, expected, session)
            if difference and difference.kind == UNSUPPORTED:
                refusals.add(difference.detail)
            elif difference:
                self.shrink_and_report(Case(schema, statement, difference), origin(seed, number), mode, session)
                return
        self.unsupported.update(refusals)
        self.look_for_gather(statement, random)
        if self.arguments.hints and not refusals:
            mode = random.choice([mode for mode in self.modes if NO_INDEXES not in mode.settings] or self.modes)
            self.check_hints(schema, statement, expected, origin(seed, number), mode, random)

    def check_hints(
        self, schema: Schema, statement: Statement, expected: list[Result], flags: str, mode: Mode, random: Random
    ) -> None:
        """Every second run has switches."""
        session = random.choice(mode.sessions)

        def is_reproduced(planned: Statement, plan: Plan) -> bool:
            if wrong := self.hinter.check_outline(session, planned, plan):
                self.report(flags, schema, wrong[1], mode.settings, session, [*self.writer.history, *script(wrong[0])])
            return wrong is None

        own = explain(session, statement)
        if not is_reproduced(statement, own):
            return
        for run in range(self.arguments.hints):
            if not (steered := self.hinter.steer(session, statement, own, random, run % 2 == 1)):
                continue
            hinted, settings, plan = steered
            with with_settings(session, settings):
                if difference := compare(hinted, expected, session):
                    switched = replace(mode, settings=mode.settings + settings)
                    self.shrink_and_report(Case(schema, hinted, difference), flags, switched, session)
                    return
            if not is_reproduced(hinted, plan):
                return

    def look_for_gather(self, statement: Statement, random: Random) -> None:
        """Explains the statement in one of the distributed modes, if there are any."""
        if sessions := [session for mode in self.modes if mode.is_distributed for session in mode.sessions]:
            with suppress(ServerError):
                self.gathered += "Gather" in random.choice(sessions).plan(statement)
                self.explained += 1

    def shrink_and_report(self, case: Case, flags: str, mode: Mode, session: Session) -> None:
        """Shrinks from the rows as they are now. If that hides the difference, prints the seed's writes."""
        uncommitted = [f"-- open in another session: {sql}" for sql in self.writer.open]
        lines = [*self.writer.history, *uncommitted, *script(case.statement)]
        start = replace(case, schema=self.reference.with_current_rows(case.schema))
        shrinker = Shrinker(start, self.reference, session, self.arguments.shrink_seconds)
        # If the node has died, the smallest case so far is still worth printing.
        with suppress(psycopg.OperationalError, ServerError):
            self.writer.reset()
            shrinker.run()
        if shrinker.best is not start:
            case, lines = shrinker.best, script(shrinker.best.statement)
        self.report(flags, case.schema, case.difference, mode.settings, session, lines)

    def report(
        self, flags: str, schema: Schema, difference: Difference, settings: list[str], session: Session, lines: list[str]
    ) -> None:
        """`lines` are the statements that show the difference once the schema is loaded."""
        self.differences += 1
        node = f"; at {session.address}" if session.splits else ""
        print(f"-- DIFFERENCE {self.differences}: {flags}; {', '.join(settings) or 'defaults'}{node}")
        for line in f"{difference.kind}: {difference.detail}".splitlines():
            print(f"-- {line}")
        sets = [f"SET {setting}" for setting in [f"TimeZone = '{schema.zone}'", *settings]]
        print(*(f"{line};" for line in sets + schema.statements(session.splits, shards=True) + lines), "", sep="\n", flush=True)

    def summarize(self, seconds: float) -> None:
        for title, counts in (("skipped, PostgreSQL", self.skipped), ("0A000", self.unsupported)):
            for message, times in counts.most_common(12):
                print(f"-- {title}: {times} x {message}")
        if any(mode.is_distributed for mode in self.modes):
            print(f"-- Gather in {self.gathered} of {self.explained} plans, each from one of the distributed modes")
        if self.arguments.hints:
            print(self.hinter.summary())
        print(
            f"-- {self.compared} queries ({self.with_rows} with rows) of {self.seeds} seeds "
            f"in {len(self.modes)} modes, with {self.writer.count} writes between them, "
            f"{self.differences} differences, {self.unsupported.total()} unsupported, "
            f"{self.skipped.total()} skipped, {seconds:.0f} s"
        )


def origin(seed: int, number: int) -> str:
    """The flags that repeat a seed up to a statement. Earlier statements count, since they fill caches."""
    return f"--seed {seed} --seeds 1 --per-seed {number + 1}"


def finds_rows(statement: Statement, results: list[Result]) -> bool:
    own = results[:: len(statement.checks) + 1]
    return any(not result.tag.endswith(" 0") for result in own)


def main() -> int:
    arguments = parse_arguments()
    # Like an interrupt, so that the nodes are stopped and the databases dropped.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    started = time.monotonic()
    # C.UTF-8 as the character type makes lower() and ILIKE know letters beyond ASCII.
    locale = "TEMPLATE template0 ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C.UTF-8'"
    try:
        with ExitStack() as stack:
            urls = arguments.shanghai or stack.enter_context(local_cluster(arguments.binary, arguments.first_port))
            name = stack.enter_context(scratch_database(arguments.reference, locale))
            reference = make_conninfo(arguments.reference, dbname=name)
            name = stack.enter_context(scratch_database(urls[0]))
            run = Run(arguments, reference, [make_conninfo(url, dbname=name) for url in urls])
            stack.callback(run.close)
            stack.callback(lambda: run.summarize(time.monotonic() - started))
            run.run()
    except KeyboardInterrupt:
        return 130
    except (ServerError, psycopg.Error, OSError) as error:
        print(f"the run failed: {error}", file=sys.stderr)
        return 2
    return 1 if run.differences else 0
